"""Test that an advance skips idle time, and that the result equals that of firing every timer."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random

import pytest
from kube32_controllers.upstream.autoscaler.controller import AutoscalerController

from kube32_sim import Cluster
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_event_time
from kube32_sim.apimachinery.quantity import parse_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import CPU_USAGE
from kube32_sim.client import (
    AUTOSCALERS,
    CONFIG_MAPS,
    CRON_JOBS,
    DEPLOYMENTS,
    EVENTS,
    JOBS,
    LEASES,
    NODES,
    PODS,
    QUOTAS,
    Resource,
)
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.kubelet.pods.admission_retry import AdmissionRetries
from kube32_sim.storage.objects import Event
from tests.support.handles import BlockingClient
from tests.support.node_health import set_node_fault
from tests.support.objects import container, deployment, job, pod, pod_spec
from tests.support.policies import binding, policy
from tests.support.seeds import seeds

PROFILES = ("kube32", "kubernetes")
MONTH = 30 * 86400
STEPS = 16
LEASE_NAMESPACE = "kube-node-lease"
POLICIES = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies")
BINDINGS = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings")
FAULTS = ("stopped", "partitioned", "brownout:90s", "slow:2s", "slow:9s")
REVISION = re.compile(r'"resourceVersion":"\d*",?')


def build_web(replicas: int) -> JsonObject:
    web = deployment("web", replicas)
    web["spec"]["template"]["spec"]["containers"] = [container(resources={"requests": {"cpu": "100m"}})]
    web["spec"]["template"]["metadata"]["annotations"] = {CPU_USAGE: "100m"}
    return web


def build_job(**spec: int) -> JsonObject:
    return job("work", {"spec": pod_spec(restartPolicy="Never")}, **spec)


def build_autoscaler() -> JsonObject:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    return {"metadata": {"name": "web"}, "spec": {"scaleTargetRef": target, "maxReplicas": 6}}


async def list_node_names(cluster: Engine) -> list[str]:
    return [node["metadata"]["name"] for node in (await cluster.client.list(NODES)).items]


class Scenario:
    """Random changes and advances, with a transcript of the states and of every write that is never skipped."""

    def __init__(self, cluster: Engine, seed: int, nodes: list[str], *, skips: bool) -> None:
        self.cluster = cluster
        self.client = cluster.client
        self.rng = Random(seed)
        self.nodes = nodes
        self.skips = skips
        self.transcript: list[str] = []
        self.pods = 0
        self.tasks: list[asyncio.Task[None]] = []

    async def set_fault(self) -> None:
        await set_node_fault(self.cluster, self.rng.choice(self.nodes), self.rng.choice(FAULTS))

    async def heal(self) -> None:
        for name in self.nodes:
            with suppress(ApiError):
                await set_node_fault(self.cluster, name, None)

    async def set_fault_during_advance(self) -> None:
        name = self.rng.choice(self.nodes)
        fault = self.rng.choice((*FAULTS, None))
        delay = self.rng.randrange(1, 600) / 2
        looks = self.rng.random() < 0.5  # Otherwise, the fault meets a node whose heartbeats are deferred.

        async def inject() -> None:
            await self.cluster.clock.sleep(delay)
            if looks:
                self.cluster.clock.deferred_writes.flush()
                await self.cluster.clock.task_counter.wait_for_others()
                self.record_state()
            with suppress(ApiError):
                await set_node_fault(self.cluster, name, fault)

        self.tasks.append(self.cluster.clock.spawn(inject(), "delayed fault"))

    async def change_lease(self) -> None:
        name = self.rng.choice(self.nodes)
        if self.rng.random() < 0.5:
            await self.client.delete(LEASES, LEASE_NAMESPACE, name)
        else:
            await self.client.patch(LEASES, LEASE_NAMESPACE, name, {"spec": {"leaseDurationSeconds": 2}})

    async def reject_leases_for_a_while(self) -> None:
        await self.client.create(BINDINGS, "", binding())
        await self.advance(self.rng.choice((7, 22)))
        await self.client.delete(BINDINGS, "", "b")

    async def delete_node(self) -> None:
        await self.client.delete(NODES, "", self.nodes[-1])

    async def create_pod(self) -> None:
        self.pods += 1
        annotations = {"sim.kube32.io/run-seconds": str(self.rng.randrange(1, 400))}
        memory = self.rng.choice(("0", "16Ki", "200Ki", "1Ti"))
        spec = {
            "restartPolicy": self.rng.choice(("Never", "Always")),
            "containers": [container(resources={"requests": {"memory": memory}})],
        }
        await self.client.create(PODS, "default", pod(f"p-{self.pods}", spec=spec, annotations=annotations))

    async def create_script(self) -> None:
        self.pods += 1
        script = self.rng.choice(("sleep 10; exit 1", "while true; do sleep 5; done", "sleep 100"))
        spec = {"containers": [container(command=["sh", "-c", script])]}
        await self.client.create(PODS, "default", pod(f"p-{self.pods}", spec=spec))

    async def label_pods_during_advance(self) -> None:
        delay = self.rng.randrange(1, 300)

        async def label() -> None:
            await self.cluster.clock.sleep(delay)
            for item in self.cluster.store.list(PODS.group_resource):
                with suppress(ApiError):
                    await self.client.patch(PODS, "default", item.name, {"metadata": {"labels": {"at": str(delay)}}})

        self.tasks.append(self.cluster.clock.spawn(label(), "delayed labels"))

    async def delete_pod(self) -> None:
        await self.client.delete(PODS, "default", f"p-{self.rng.randrange(self.pods + 1)}")

    async def change_load(self) -> None:
        patch = {"metadata": {"annotations": {CPU_USAGE: self.rng.choice(("10m", "80m", "150m"))}}}
        for item in (await self.client.list(PODS, "default", label_selector="app=web")).items:
            await self.client.patch(PODS, "default", item["metadata"]["name"], patch)

    async def scale(self) -> None:
        await self.client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": self.rng.randrange(6)}})

    async def advance(self, seconds: float) -> None:
        waits = self.rng.random() < 0.3
        if self.skips and waits and seconds:
            with pytest.raises(TimeoutError):
                await ClusterOperations(self.cluster).wait_for("configmap/missing", "create", timeout=seconds)
            await self.cluster.settle()
            return
        if self.skips:
            await self.cluster.advance(seconds)
            return
        until = self.cluster.clock.now() + seconds
        while await self.cluster.clock.step(until):
            pass

    def record_write(self, event: Event) -> None:
        if event.stored.group_resource == EVENTS.group_resource and event.type != "ADDED":
            return  # Repeats are merged and expiry is put off, which `record_state` must not reveal.
        self.transcript.append(f"{event.time:.6f} {event.type} {event.stored.key} {event.stored.raw.decode()}")

    def record_state(self) -> None:
        for resource in (PODS, NODES, LEASES, EVENTS):
            self.transcript += [item.raw.decode() for item in self.cluster.store.list(resource[::2])]

    async def create_objects(self) -> None:
        await self.client.create(DEPLOYMENTS, "default", build_web(3))
        rules = [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["leases"]}]
        await self.client.create(POLICIES, "", policy("false", rules=rules))
        if self.cluster.options.profile == "kubernetes":
            template = {"spec": {"template": {"spec": pod_spec(restartPolicy="Never")}}}
            cron_job = {"metadata": {"name": "cron"}, "spec": {"schedule": "*/7 * * * *", "jobTemplate": template}}
            await self.client.create(CRON_JOBS, "default", cron_job)
        if self.cluster.options.profile == "kubernetes" and self.rng.random() < 0.4:  # It leaves little idle time.
            await self.client.create(AUTOSCALERS, "default", build_autoscaler())

    async def run(self) -> None:
        weights: dict[Callable[[], Awaitable[None]], int] = {
            self.set_fault: 4,
            self.set_fault_during_advance: 4,
            self.heal: 6,
            self.change_lease: 3,
            self.reject_leases_for_a_while: 1,
            self.delete_node: 1,
            self.create_pod: 4,
            self.create_script: 3,
            self.label_pods_during_advance: 2,
            self.delete_pod: 2,
            self.change_load: 4,
            self.scale: 2,
        }
        await self.create_objects()
        self.cluster.store.subscribe(self.record_write)
        for _ in range(STEPS):
            (action,) = self.rng.choices(list(weights), list(weights.values()))
            self.transcript.append(action.__name__)
            with suppress(ApiError):  # The object may not exist.
                await action()
            await self.advance(self.rng.choice((0, 0.3, 5, 12.25, 60, 170.5, 400)))
            self.record_state()
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)


async def run_scenario(profile: str, seed: int, *, skips: bool) -> tuple[list[str], int]:
    """Return the transcript and the number of writes."""
    report_interval = Random(seed).choice((10, 10, 3, 45))
    options = {"profile": profile, "seed": seed, "node_status_update_frequency": report_interval}
    async with Engine(nodes=4, clock="virtual", **options) as cluster:
        scenario = Scenario(cluster, seed, await list_node_names(cluster), skips=skips)
        await scenario.run()
        return [REVISION.sub("", line) for line in scenario.transcript], cluster.store.revision


@pytest.mark.sample(1)
@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize("seed", seeds(range(8)))
async def test_skipping_gives_the_same_result_as_firing_every_timer(profile: str, seed: int) -> None:
    skipped, skipped_writes = await run_scenario(profile, seed, skips=True)
    stepped, stepped_writes = await run_scenario(profile, seed, skips=False)
    for skipped_line, stepped_line in zip(skipped, stepped, strict=True):
        assert skipped_line == stepped_line
    assert skipped_writes < stepped_writes


@pytest.mark.sample(2)
@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize("clock", ["virtual", "ticking"])
async def test_idle_month_writes_only_the_last_heartbeats(profile: str, clock: str) -> None:
    async with Engine(profile=profile, clock=clock, nodes=3) as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", build_web(3))
        await cluster.advance("2h")  # Events expire.
        before = cluster.store.revision
        start = cluster.clock.now()
        await cluster.advance(MONTH)
        assert cluster.store.revision - before <= 3 * 2 * (1 if clock == "virtual" else 3)
        for lease in (await cluster.client.list(LEASES, LEASE_NAMESPACE)).items:
            assert parse_time(lease["spec"]["renewTime"]) > start + MONTH - cluster.options.heartbeat.renew_interval


@pytest.mark.sample(3)
@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize("fault", [None, "stopped", "partitioned"])
async def test_idle_cluster_has_no_timers_other_than_heartbeats(profile: str, fault: str | None) -> None:
    async with Engine(profile=profile, clock="virtual", nodes=3) as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", build_web(3))
        if profile == "kubernetes":
            await cluster.client.create(AUTOSCALERS, "default", build_autoscaler())
        await cluster.advance("1m")
        name = (await list_node_names(cluster))[-1]
        await set_node_fault(cluster, name, fault)
        await cluster.advance("3h")
        fired = []
        run_timer = cluster.clock.crashes.run_timer
        cluster.clock.crashes.run_timer = lambda callback: (fired.append(callback), run_timer(callback))
        await cluster.advance("24h")
        assert len(fired) <= 10, fired[:10]


def test_wait_for_skips_idle_time() -> None:
    with Cluster(clock="virtual") as cluster:
        start = cluster.now
        long_pod = pod("p", spec={"restartPolicy": "Never"}, annotations={"sim.kube32.io/run-seconds": "86400"})
        BlockingClient(cluster).create(PODS, "default", long_pod)
        (finished,) = cluster.wait_for("pod/p", "jsonpath={.status.phase}=Succeeded", timeout="48h")
        assert (cluster.now - start).total_seconds() == 86400.5  # including the start latency
        assert int(finished["metadata"]["resourceVersion"]) < 1000


async def record_autoscaling() -> list[tuple[float, int]]:
    """Change the load after long idle periods, and return the times and values of the Deployment's replica counts."""
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        replicas: list[tuple[float, int]] = []

        def record(event: Event) -> None:
            replicas.append((event.time, event.stored.get_object()["spec"]["replicas"]))

        cluster.store.subscribe(record, [("apps", "deployments")])
        await cluster.client.create(DEPLOYMENTS, "default", build_web(2))
        await cluster.client.create(AUTOSCALERS, "default", build_autoscaler())
        for usage in ("10m", "300m"):
            await cluster.advance(3007)
            for item in (await cluster.client.list(PODS, "default")).items:
                patch = {"metadata": {"annotations": {CPU_USAGE: usage}}}
                await cluster.client.patch(PODS, "default", item["metadata"]["name"], patch)
        await cluster.advance(100)
        return replicas


@pytest.mark.slow
async def test_paused_autoscaler_scales_at_the_same_times_as_a_polling_one(monkeypatch: pytest.MonkeyPatch) -> None:
    paused = await record_autoscaling()
    monkeypatch.setattr(AutoscalerController, "_can_pause", lambda *_: False)
    assert paused == await record_autoscaling()
    assert {1, 2, 6} <= {count for _, count in paused}


async def list_warnings(cluster: Engine) -> list[JsonObject]:
    return (await cluster.client.list(EVENTS, "default", field_selector="type=Warning")).items


async def create_quota_for_no_pods(cluster: Engine) -> None:
    await cluster.client.create(QUOTAS, "default", {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "0"}}})


@pytest.mark.parametrize(("profile", "period"), [("kube32", 10), ("kubernetes", 300)])
async def test_month_with_unschedulable_pod_counts_every_retry_in_few_writes(profile: str, period: int) -> None:
    async with Engine(profile=profile, clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", pod("p", spec={"nodeSelector": {"disk": "ssd"}}))
        await cluster.advance("10m")
        (before,) = await list_warnings(cluster)
        revision = cluster.store.revision
        await cluster.advance(MONTH)
        assert cluster.store.revision - revision < 200
        (after,) = await list_warnings(cluster)
        assert after["metadata"]["uid"] == before["metadata"]["uid"]
        first = "eventTime" if profile == "kubernetes" else "firstTimestamp"
        assert after[first] == before[first]
        assert after.get("series", after)["count"] == before.get("series", before)["count"] + MONTH // period
        assert parse_time(get_event_time(after)) == parse_time(get_event_time(before)) + MONTH

        name = (await list_node_names(cluster))[-1]
        await cluster.client.patch(NODES, "", name, {"metadata": {"labels": {"disk": "ssd"}}})
        await cluster.advance("1s")
        assert (await cluster.client.get(PODS, "default", "p"))["spec"]["nodeName"] == name
        await cluster.advance("61m")
        assert await list_warnings(cluster) == []


async def test_skip_expires_only_the_events_that_do_not_repeat() -> None:
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", pod("runs"))
        for number in range(40):  # more than the recorder writes without yielding
            await cluster.client.create(PODS, "default", pod(f"p-{number}", spec={"nodeSelector": {"disk": "ssd"}}))
            await cluster.advance(1)
        before = {event["metadata"]["uid"] for event in await list_warnings(cluster)}
        await cluster.advance(MONTH)
        assert {event["metadata"]["uid"] for event in (await cluster.client.list(EVENTS, "default")).items} == before
        assert len(before) == 40


@pytest.mark.sample(3)
@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize("resource", [DEPLOYMENTS, JOBS], ids=["deployment", "job"])
async def test_month_over_quota_counts_every_retry_in_few_writes(profile: str, resource: Resource) -> None:
    async with Engine(profile=profile, clock="virtual") as cluster:
        await create_quota_for_no_pods(cluster)
        await cluster.client.create(resource, "default", build_web(1) if resource == DEPLOYMENTS else build_job())
        await cluster.advance(MONTH)
        assert cluster.store.revision < 1000
        warnings = await list_warnings(cluster)
        assert {event["reason"] for event in warnings} == {"FailedCreate"}
        assert sum(event["count"] for event in warnings) == pytest.approx(MONTH / 60, abs=20)
        assert max(parse_time(event["lastTimestamp"]) for event in warnings) >= cluster.clock.now() - 61

        await cluster.client.patch(QUOTAS, "default", "q", {"spec": {"hard": {"pods": "1"}}})
        await cluster.advance("2s")
        assert len((await cluster.client.list(PODS, "default")).items) == 1


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize("obstacle", ["room", "quota"])
async def test_pod_starts_when_its_obstacle_disappears_in_the_middle_of_an_advance(profile: str, obstacle: str) -> None:
    async with Engine(profile=profile, clock="virtual", nodes=1) as cluster:
        (node,) = (await cluster.client.list(NODES)).items
        memory = parse_value(node["status"]["allocatable"]["memory"]) * 2 // 3 if obstacle == "room" else 1024
        containers = [container(resources={"requests": {"memory": str(memory)}})]
        if obstacle == "quota":
            await cluster.client.create(QUOTAS, "default", {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "1"}}})
        ends_after = 10 * 86400 + 7
        spec = {"restartPolicy": "Never", "containers": containers}
        annotations = {"sim.kube32.io/run-seconds": str(ends_after)}
        await cluster.client.create(PODS, "default", pod("first", spec=spec, annotations=annotations))
        await cluster.advance("5s")
        web = build_web(1)
        web["spec"]["template"]["spec"]["containers"] = containers
        await cluster.client.create(DEPLOYMENTS, "default", web)
        await cluster.advance(MONTH)
        (second,) = (await cluster.client.list(PODS, "default", label_selector="app=web")).items
        started = parse_time(second["status"]["containerStatuses"][0]["state"]["running"]["startedAt"])
        assert 0 <= started - (EPOCH + ends_after) <= 3


async def test_job_over_its_quota_fails_at_its_deadline() -> None:
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await create_quota_for_no_pods(cluster)
        await cluster.client.create(JOBS, "default", build_job(activeDeadlineSeconds=86400))
        await cluster.advance(MONTH)
        conditions = (await cluster.client.get(JOBS, "default", "work"))["status"]["conditions"]
        assert parse_time(conditions[-1]["lastTransitionTime"]) == pytest.approx(EPOCH + 86400, abs=2)
        assert cluster.store.revision < 1000


async def start_pod_after_config_map(profile: str, spec: JsonObject) -> tuple[JsonObject, int]:
    """Create a pod's ConfigMap late, and return the state of its container and the number of writes."""
    async with Engine(profile=profile, clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", pod("p", spec=spec))
        with cluster.clock.deferred_writes.forbid():  # Every retry then shows in the heartbeats of all nodes.
            await cluster.advance(200.5)
            await cluster.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "unrelated"}})
            await cluster.advance(402.75)
        await cluster.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "settings"}})
        await cluster.advance(30)
        status = (await cluster.client.get(PODS, "default", "p"))["status"]
        return status["containerStatuses"][0]["state"], cluster.store.revision


NEEDS_VARIABLES = {"containers": [container(envFrom=[{"configMapRef": {"name": "settings"}}])]}
NEEDS_VOLUME = {
    "containers": [container(volumeMounts=[{"name": "settings", "mountPath": "/etc/settings"}])],
    "volumes": [{"name": "settings", "configMap": {"name": "settings"}}],
}


@pytest.mark.parametrize(
    ("profile", "spec"), [("kube32", NEEDS_VARIABLES), ("kubernetes", NEEDS_VARIABLES), ("kubernetes", NEEDS_VOLUME)]
)
async def test_pod_with_paused_retries_starts_at_the_same_time_as_a_polling_one(
    profile: str, spec: JsonObject, monkeypatch: pytest.MonkeyPatch
) -> None:
    paused, paused_writes = await start_pod_after_config_map(profile, spec)
    monkeypatch.setattr(AdmissionRetries, "pause_if_futile", lambda *_: None)
    polling, polling_writes = await start_pod_after_config_map(profile, spec)
    assert "running" in paused
    assert paused == polling
    assert paused_writes < polling_writes - 100


async def test_pod_that_waits_for_memory_starts_during_a_partition() -> None:
    async with Engine(clock="virtual") as cluster:
        spec = {"nodeName": "esp32-node-02", "restartPolicy": "Never"}
        for name, seconds in (("first", "200"), ("second", "1000")):
            annotations = {"sim.kube32.io/run-seconds": seconds}
            await cluster.client.create(PODS, "default", pod(name, spec=spec, annotations=annotations))
        await cluster.advance(100)
        assert (await cluster.client.get(PODS, "default", "second"))["status"]["phase"] == "Pending"
        await set_node_fault(cluster, "esp32-node-02", "partitioned")
        await cluster.advance(200)
        await set_node_fault(cluster, "esp32-node-02", None)
        await cluster.advance(10)
        (status,) = (await cluster.client.get(PODS, "default", "second"))["status"]["containerStatuses"]
        assert parse_time(status["state"]["running"]["startedAt"]) <= EPOCH + 205
