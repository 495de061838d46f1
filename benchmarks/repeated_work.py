"""Benchmark the work that could be repeated for every test, every idle node or every step of a rollout.

Each result is the ratio of two CPU times from this process, in which the clusters run as they do in a test.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable
from functools import partial
from statistics import median
from typing import Literal

import yaml

from benchmarks.measurement import Bench, Measurement
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import ENDPOINT_SLICES, ENDPOINTS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations

Profile = Literal["kube32", "kubernetes"]
Pair = tuple[float, float]  # the CPU seconds of a workload and of its baseline
PAIRS = 5
PROFILES: tuple[Profile, ...] = ("kube32", "kubernetes")
HALF_A_NODE = {"kube32": "600Ki", "kubernetes": "6Gi"}  # memory requests of which two fit on a node
NOT_RECONCILED = {("kube32", "cronjob"), ("kube32", "statefulset")}
_crd_numbers = itertools.count()


def create_cluster(profile: Profile, nodes: int, clock: Literal["virtual", "ticking"] = "virtual") -> Engine:
    if profile == "kube32":
        return Engine(nodes=nodes, clock=clock, board="generic")
    return Engine(profile=profile, nodes=nodes, clock=clock)


async def time_cpu(*steps: Awaitable[object]) -> float:
    """Await the steps in order, and return the CPU seconds that they took."""
    start = time.process_time()
    for step in steps:
        await step
    return time.process_time() - start


async def repeat_pair(bench: Bench, measure: Callable[[int], Awaitable[float]], sizes: tuple[int, int]) -> list[Pair]:
    """Measure the two `sizes` alternately, because a shared machine's speed changes from one second to the next."""
    return [(await measure(sizes[0]), await measure(sizes[1])) for _ in range(1 if bench.quick else PAIRS)]


def compare(name: str, title: str, profile: Profile, pairs: list[Pair], goal: float | None) -> Measurement:
    """Return the median ratio of the pairs."""
    ratios = [seconds / baseline for seconds, baseline in pairs]
    seconds, baseline = map(median, zip(*pairs, strict=True))
    note = f"{min(ratios):.2f} to {max(ratios):.2f}; {1000 * seconds:.1f} ms over {1000 * baseline:.1f} ms of CPU"
    return Measurement(f"{name}-{profile}", f"{title}, {profile}", median(ratios), "x", goal, note=note)


def build_template(
    script: str = "", *, image: str = "app:1", memory: str = "16Ki", restart: str = "Always"
) -> JsonObject:
    container: JsonObject = {"name": "app", "image": image, "resources": {"requests": {"memory": memory}}}
    if script:
        container["command"] = ["sh", "-c", script]
    return {"metadata": {"labels": {"app": "app"}}, "spec": {"containers": [container], "restartPolicy": restart}}


def build_pod(name: str, template: JsonObject) -> JsonObject:
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": template["spec"]}


def build_workload(kind: str, image: str, **spec: object) -> JsonObject:
    spec |= {"selector": {"matchLabels": {"app": "app"}}, "template": build_template(image=image)}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "app"}, "spec": spec}


def build_large_crd() -> JsonObject:
    """Build a CRD that this process has not seen before, with about as many fields as one that embeds a pod spec."""
    number = next(_crd_numbers)

    def build_schema(depth: int) -> JsonObject:
        description = f"A field of the widget {number}, which is described at the length that is usual for one. " * 2
        if depth == 0:
            return {"type": "string", "description": description}
        properties = {f"field{index}": build_schema(depth - 1) for index in range(6)}
        return {"type": "object", "description": description, "properties": properties}

    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": build_schema(4)}}
    names = {"plural": f"widget{number}s", "kind": f"Widget{number}"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"widget{number}s.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]},
    }


async def time_apply(profile: Profile, manifests: str) -> float:
    async with create_cluster(profile, 2) as cluster:
        return await time_cpu(ClusterOperations(cluster).apply(manifests), cluster.settle())


async def measure_repeated_crds(bench: Bench) -> list[Measurement]:
    """Compare applying 12 large CRDs to a second cluster with applying them to the first."""
    results = []
    for profile in PROFILES:
        pairs = []
        for _ in range(1 if bench.quick else PAIRS):
            crds = [build_large_crd() for _ in range(1 if bench.quick else 12)]
            manifests = yaml.dump_all(crds, Dumper=yaml.CSafeDumper)
            first = await time_apply(profile, manifests)
            pairs.append((await time_apply(profile, manifests), first))
        results.append(compare("repeated-crds", "12 large CRDs, later over first test", profile, pairs, 0.3))
    return results


CRON_JOB = {
    "apiVersion": "batch/v1",
    "kind": "CronJob",
    "metadata": {"name": "app"},
    "spec": {"schedule": "*/5 * * * *", "jobTemplate": {"spec": {"template": build_template("true", restart="Never")}}},
}
ACTIVITIES: dict[str, JsonObject] = {
    "crash": build_pod("app", build_template("sleep 10; exit 1")),
    "loop": build_pod("app", build_template("while true; do echo tick; sleep 5; done")),
    "cronjob": CRON_JOB,
}


async def time_activity(profile: Profile, activity: str, method: str, seconds: int, nodes: int) -> float:
    """Return the CPU seconds for passing time with `advance`, or with `wait_for` on the fixture's ticking clock."""
    async with create_cluster(profile, nodes, "virtual" if method == "advance" else "ticking") as cluster:
        await cluster.advance("2h")  # The Events of the nodes' registration expire, which is a cost of starting them.
        timer = build_pod("timer", build_template(f"sleep {seconds}", restart="Never"))
        await ClusterOperations(cluster).apply([ACTIVITIES[activity], timer])
        if method == "advance":
            return await time_cpu(cluster.advance(seconds))
        return await time_cpu(
            ClusterOperations(cluster).wait_for("pod/timer", "jsonpath={.status.phase}=Succeeded", timeout=2 * seconds)
        )


async def measure_idle_nodes(bench: Bench) -> list[Measurement]:
    """Compare three hours with one active workload on 200 nodes and on 2."""
    many, seconds = (4, 300) if bench.quick else (200, 3 * 3600)
    results = []
    for profile, activity, method in itertools.product(PROFILES, ACTIVITIES, ("advance", "wait_for")):
        if (profile, activity) in NOT_RECONCILED:
            continue
        await time_activity(profile, activity, method, 300, 2)  # Keep imports out of the baseline.
        pairs = await repeat_pair(bench, partial(time_activity, profile, activity, method, seconds), (many, 2))
        title = f"3 hours of a {activity} with {method}, 200 over 2 nodes"
        results.append(compare(f"idle-{activity}-{method}", title, profile, pairs, 1.5))
    return results


async def time_flapping(seconds: int, has_daemons: bool, nodes: int) -> float:
    """Return the CPU seconds for passing time while one board flaps."""
    async with create_cluster("kube32", nodes) as cluster:
        operations = ClusterOperations(cluster)
        if has_daemons:
            await operations.apply(build_workload("DaemonSet", "app:1"))
        await cluster.advance("2h")  # The Events of the start expire, which is not a cost of flapping.
        await operations.fault("esp32-node-02", "flapping")
        cpu_seconds = await time_cpu(cluster.advance(seconds))
        if not await operations.list("events", namespace=None, fields="reason=NodeReady"):
            raise RuntimeError("the board did not fail and recover")
        return cpu_seconds


async def measure_flapping(bench: Bench) -> list[Measurement]:
    """Compare an hour with one flapping board among 200 boards and among 2."""
    many, seconds = (4, 60) if bench.quick else (200, 3600)
    results = []
    for name, has_daemons in (("flapping", False), ("flapping-daemonset", True)):
        await time_flapping(60, has_daemons, 2)  # Keep imports out of the baseline.
        pairs = await repeat_pair(bench, partial(time_flapping, seconds, has_daemons), (many, 2))
        title = f"an hour of a flapping board{' with a DaemonSet' if has_daemons else ''}, 200 over 2 nodes"
        results.append(compare(name, title, "kube32", pairs, 1.5))
    return results


async def time_short_pods(profile: Profile, count: int, batch: int) -> float:
    """Return the CPU seconds for running pods on two nodes. Each batch is created when the previous one has ended."""
    template = build_template("sleep 30", memory=HALF_A_NODE[profile], restart="Never")
    async with create_cluster(profile, 2) as cluster:
        operations = ClusterOperations(cluster)
        seconds = 0.0
        for first in range(0, count, batch):
            pods = [build_pod(f"app-{number:03}", template) for number in range(first, first + batch)]
            seconds += await time_cpu(operations.apply(pods), cluster.advance(15 * batch))
        if await operations.list("pods", fields="status.phase!=Succeeded"):
            raise RuntimeError("the queued pods did not all succeed")
        return seconds


async def measure_queued_pods(bench: Bench) -> list[Measurement]:
    """Compare 100 short pods that queue for two nodes with the same pods created five at a time."""
    count = 10 if bench.quick else 100
    results = []
    for profile in PROFILES:
        await time_short_pods(profile, 5, 5)  # Keep imports out of the measurement.
        pairs = await repeat_pair(bench, partial(time_short_pods, profile, count), (count, 5))
        results.append(compare("queued-pods", "100 pods, queued over five at a time", profile, pairs, 1.5))
    return results


async def time_idle_cluster(seconds: int, victims: int) -> float:
    """Return the CPU seconds for some real time in which Kestrel's victims wait for room, and nothing changes."""
    async with Engine(profile="kestrel", nodes="linux=5", clock="ticking") as cluster:
        operations = ClusterOperations(cluster)
        await operations.apply([build_pod(f"low-{number}", build_template(memory="64Mi")) for number in range(victims)])
        await cluster.advance("1m")
        for node in await operations.list("nodes"):
            urgent = build_pod(node["metadata"]["name"], build_template(memory=node["status"]["allocatable"]["memory"]))
            urgent["spec"]["priorityClassName"] = "system-cluster-critical"
            await operations.apply(urgent)
        await cluster.advance("5m")
        if len(await operations.list("pods", fields="status.phase=Pending")) != victims:
            raise RuntimeError("not all victims are waiting")
        return await time_cpu(asyncio.sleep(seconds))


async def measure_waiting_victims(bench: Bench) -> list[Measurement]:
    """Measure the share of one CPU that an idle cluster uses while 500 victims wait, and while none does."""
    seconds, victims = (1, 10) if bench.quick else (60, 500)
    busy, idle = [100 * await time_idle_cluster(seconds, count) / seconds for count in (victims, 0)]
    title = f"an idle cluster with {victims} waiting victims, kestrel"
    return [Measurement("waiting-victims", title, busy, "% CPU", None, note=f"{idle:.2f}% without victims")]


async def time_daemonset_update(profile: Profile, nodes: int) -> float:
    """Return the CPU seconds for each node."""
    async with create_cluster(profile, nodes) as cluster:
        operations = ClusterOperations(cluster)
        await operations.apply(build_workload("DaemonSet", "app:1"))
        await cluster.advance(60)
        seconds = await time_cpu(operations.apply(build_workload("DaemonSet", "app:2")), cluster.advance(10 * nodes))
        if (await operations.get("daemonset/app"))["status"].get("updatedNumberScheduled") != nodes:
            raise RuntimeError("the DaemonSet was not updated")
        return seconds / nodes


async def time_pod_replacement(profile: Profile, replicas: int) -> float:
    """Return the CPU seconds for each pod that a rollout replaces, one at a time."""
    strategy = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
    spec = {"replicas": replicas, "strategy": strategy, "minReadySeconds": 1}  # Without a delay, it would replace all.
    async with create_cluster(profile, 1 + replicas // 15) as cluster:
        operations = ClusterOperations(cluster)
        await operations.apply(build_workload("Deployment", "app:1", **spec))
        await cluster.advance(60)
        await operations.apply(build_workload("Deployment", "app:2", **spec))
        seconds = await time_cpu(cluster.advance(20))
        return seconds / int((await operations.get("deployment/app"))["status"]["updatedReplicas"])


async def measure_rollout_after_read(bench: Bench) -> list[Measurement]:
    """Compare a rollout of 2,000 pods behind a Service after one read of its endpoints, and without any."""
    replicas = 4 if bench.quick else 2000
    results = []
    for resource in (ENDPOINTS, ENDPOINT_SLICES):
        await time_rollout_behind_service(resource, 2, 1)  # Keep imports out of the measurement.
        pairs = await repeat_pair(bench, partial(time_rollout_behind_service, resource, replicas), (1, 0))
        title = f"a rollout of {replicas:,} pods, after one read of {resource.plural} over none"
        results.append(compare(f"rollout-after-{resource.plural}", title, "kube32", pairs, 1.15))
    return results


async def time_rollout_behind_service(resource: Resource, replicas: int, reads: int) -> float:
    """Return the CPU seconds for replacing all pods, after a client has listed a resource `reads` times."""
    spec = {"selector": {"app": "app"}, "ports": [{"port": 80}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "app"}, "spec": spec}
    async with create_cluster("kube32", 1 + replicas // 15) as cluster:
        operations = ClusterOperations(cluster)
        await operations.apply([service, build_workload("Deployment", "app:1", replicas=replicas)])
        await cluster.advance(60)
        for _ in range(reads):
            await cluster.client.list(resource, "default")
        await operations.apply(build_workload("Deployment", "app:2", replicas=replicas))
        seconds = await time_cpu(cluster.advance("1h"))
        status = (await operations.get("deployment/app"))["status"]
        if status["updatedReplicas"] != replicas:
            raise RuntimeError(f"the rollout did not finish: {status}")
        return seconds


async def time_new_statefulset(profile: Profile, replicas: int) -> float:
    """Return the CPU seconds for each pod."""
    async with create_cluster(profile, 1 + replicas // 15) as cluster:
        operations = ClusterOperations(cluster)
        await operations.apply(build_workload("StatefulSet", "app:1", replicas=replicas))
        seconds = await time_cpu(cluster.advance(5 * replicas))
        return seconds / int((await operations.get("statefulset/app"))["status"]["readyReplicas"])


async def measure_rollouts(bench: Bench) -> list[Measurement]:
    """Compare the cost of one step of a rollout in a large and a small workload."""
    cases = [
        ("daemonset", "updating a DaemonSet's pod", time_daemonset_update, (240, 30), 1.4),
        ("deployment", "replacing a Deployment's pod", time_pod_replacement, (1500, 750), 2.0),
        ("statefulset", "creating a StatefulSet's pod", time_new_statefulset, (240, 30), None),
    ]
    results = []
    for profile, (name, subject, measure, sizes, goal) in itertools.product(PROFILES, cases):
        if (profile, name) in NOT_RECONCILED:
            continue
        await measure(profile, 2)  # Keep imports out of the measurement.
        pairs = await repeat_pair(bench, partial(measure, profile), (4, 2) if bench.quick else sizes)
        title = f"{subject}, among {sizes[0]:,} over {sizes[1]}"
        results.append(compare(f"rollout-{name}", title, profile, pairs, goal))
    return results
