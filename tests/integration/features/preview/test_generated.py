"""Compare previews of generated clusters with what the simulator then really does.

An answer may be too optimistic only if a warning names the assumption, and too pessimistic in under 2% of the cases.
"""

import asyncio
import json
import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager
from urllib.request import Request, urlopen

import pytest

from kube32_sim import Cluster
from kube32_sim.apis.core.pod.state import is_active, is_ready
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.client import PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.integration.features.preview import exports
from tests.integration.features.preview.helpers import (
    HOSTNAME,
    board,
    budget,
    machine,
    quota,
    requesting,
    status_of,
    web,
)
from tests.support import objects
from tests.support.kubectl import Kubectl
from tests.support.objects import named_pod
from tests.support.seeds import choose_size, seeds

ZONE = "topology.kubernetes.io/zone"
BATCH_SIZE = 10  # drains that run at once, because kubectl spends its time waiting
SETTLE_SECONDS = 120
AGENT = exports.workload("agent", kind="DaemonSet", containers=requesting("600m"))


def build_workload(rng, name, replicas):
    selector = {"matchLabels": {"app": name}}
    spec = {"containers": requesting(rng.choice(("200m", "500m", "1", "1500m")))}
    constraint = rng.choice(("", "", "", "apart", "spread", "zone"))
    if constraint == "apart":
        terms = [{"topologyKey": HOSTNAME, "labelSelector": selector}]
        spec["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    elif constraint == "spread":
        spread = {"maxSkew": 1, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector}
        spec["topologySpreadConstraints"] = [spread]
    elif constraint == "zone":
        spec["nodeSelector"] = {ZONE: "z0"}
    return exports.workload(name, replicas, rng.choice(("Deployment", "Deployment", "StatefulSet")), **spec)


def run_preview(run_cli, cluster, *options):
    return run_cli("preview", "--server", cluster.url, "-o", "json", *options)


def check_tally(outcomes, wrong):
    print(dict(outcomes))
    assert not outcomes["optimistic"], wrong
    assert outcomes["pessimistic"] < 0.02 * outcomes.total(), wrong
    assert outcomes["yes"]


def populate_for_drain(cluster, rng):
    for number, node in enumerate(cluster.list("nodes")):
        cluster.patch(f"node/{node['metadata']['name']}", {"metadata": {"labels": {ZONE: f"z{number % 2}"}}})
    if rng.random() < 0.5:
        cluster.apply(AGENT)
    for name in ("one", "two")[: rng.randint(1, 2)]:
        workload = build_workload(rng, name, rng.randint(2, 4))
        template = workload["spec"]["template"]
        if rng.random() < 0.08:
            template["metadata"]["finalizers"] = ["example.com/cleanup"]
        if rng.random() < 0.1:
            template["spec"]["readinessGates"] = [{"conditionType": "example.com/never"}]
        if workload["kind"] == "StatefulSet" and rng.random() < 0.3:
            workload["spec"]["volumeClaimTemplates"] = [objects.claim_manifest("data")]
        cluster.apply(workload)
        for number in range(rng.choices((0, 1, 2), (8, 11, 1))[0]):
            limit = rng.choice(
                ({"maxUnavailable": 1}, {"maxUnavailable": 1}, {"minAvailable": "50%"}, {"minAvailable": 2})
            )
            limit["unhealthyPodEvictionPolicy"] = rng.choice(("IfHealthyBudget", "AlwaysAllow"))
            cluster.apply(
                {**budget(selector={"matchLabels": {"app": name}}, **limit), "metadata": {"name": f"{name}-{number}"}}
            )
    extra = rng.choice(("", "", "", "", "bare", "finished", "finished", "terminating", "quota"))
    if extra == "bare":
        cluster.apply(named_pod("bare", nodeName="linux-0"))
    elif extra == "finished":
        done = [objects.container(command=["true"])]
        cluster.apply(named_pod("done", nodeName="linux-0", restartPolicy="Never", containers=done))
    cluster.advance(SETTLE_SECONDS)
    pods = cluster.list("pods", fields="spec.nodeName=linux-0")
    if extra == "terminating" and pods:
        reference = f"pod/{rng.choice(pods)['metadata']['name']}"
        cluster.patch(reference, {"metadata": {"finalizers": ["example.com/cleanup"]}})
        cluster.delete(reference)
    elif extra == "quota":
        cluster.apply(objects.manifest("ResourceQuota", "q", spec={"hard": {"pods": str(rng.randint(2, 8))}}))
    cluster.advance(SETTLE_SECONDS)


def count_running_pods(cluster):
    """Count the pods whose containers are ready, by app. A readiness gate that nobody sets does not hide a pod."""
    pods = [pod for pod in cluster.list("pods") if is_active(pod) and pod["status"]["phase"] == "Running"]
    running = (pod for pod in pods if all(item["ready"] for item in pod["status"]["containerStatuses"]))
    return Counter(pod["metadata"].get("labels", {}).get("app") for pod in running)


def drain_with_kubectl(cluster, home):
    """Return whether the drain finishes, and whether all workloads then have as many running pods as before."""
    before = count_running_pods(cluster)
    timeout = 15 + 5 * len(cluster.list("pods", fields="spec.nodeName=linux-0"))  # kubectl retries every 5 seconds.
    options = ("--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={timeout}s")
    finishes = Kubectl(cluster.kubeconfig, home).run("drain", "linux-0", *options).returncode == 0
    cluster.advance(SETTLE_SECONDS)
    return finishes, count_running_pods(cluster) >= before


@pytest.mark.slow
def test_drain_agrees_with_kubectl(tmp_path, run_cli):
    outcomes = Counter()
    wrong = []
    for first in range(0, choose_size(BATCH_SIZE, long=100), BATCH_SIZE):
        with ExitStack() as stack:
            clusters = []
            previews = []
            for seed in range(first, first + BATCH_SIZE):
                rng = random.Random(seed)
                cluster = Cluster(profile="kubernetes", nodes=rng.randint(2, 4), clock="ticking", clock_speed=10)
                clusters.append(stack.enter_context(cluster))
                populate_for_drain(clusters[-1], rng)
                previews.append(run_preview(run_cli, clusters[-1], "--drain", "linux-0"))
            with ThreadPoolExecutor(BATCH_SIZE) as pool:
                results = list(pool.map(drain_with_kubectl, clusters, [tmp_path] * BATCH_SIZE))
        for seed, (result, (finishes, recovers)) in enumerate(zip(previews, results, strict=True), first):
            promised = (status_of(result)["drain"]["completes"], result.exit_code == 0)
            actual = (finishes, finishes and recovers)
            if promised == actual:
                outcomes["yes" if all(actual) else "no"] += 1
            else:
                outcomes["optimistic" if promised > actual else "pessimistic"] += 1
                wrong.append((seed, actual, result))
    check_tally(outcomes, wrong)
    assert outcomes["no"]


def build_board_workload(rng, name):
    requests = {"memory": rng.choice(("20Ki", "40Ki", "64Ki", "100Ki"))}
    requests |= rng.choice(({}, {}, {}, {"esp32.io/gpio": "12"}, {"esp32.io/i2c-bus-0": "1"}, {"esp32.io/uart": "1"}))
    container = objects.container(image=rng.choice(("i", "wasm://embedded/echo")), resources={"requests": requests})
    return exports.workload(name, rng.randint(1, 4), containers=[container])


def evict(cluster, name):
    body = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}).encode()
    url = f"{cluster.url}/api/v1/namespaces/default/pods/{name}/eviction"
    urlopen(Request(url, body, {"Content-Type": "application/json"})).close()


@pytest.mark.slow
@pytest.mark.parametrize("question", ["--survive", "--drain"])
def test_boards_lose_as_many_pods_as_predicted(run_cli, question):
    """On kube32, a failed node's pods are rebound, and evicted WebAssembly pods are moved with their memory."""
    losses = set()
    for seed in range(choose_size(8, long=100)):
        rng = random.Random(seed)
        with Cluster(nodes=rng.choice(("esp32-s3=2", "esp32-s3=1,esp32-c3=2", 3)), clock="virtual") as cluster:
            for name in ("one", "two")[: rng.randint(1, 2)]:
                cluster.apply(build_board_workload(rng, name))
                cluster.advance(15)
            node = cluster.list("nodes", labels="!node-role.kubernetes.io/control-plane")[0]["metadata"]["name"]
            before = count_running_pods(cluster)
            status = status_of(run_preview(run_cli, cluster, question, node if question == "--drain" else "node"))
            if question == "--drain":
                stranded = status["drain"]["stranded"]
                cluster.patch(f"node/{node}", {"spec": {"unschedulable": True}})
                for pod in cluster.list("pods", fields=f"spec.nodeName={node}"):
                    evict(cluster, pod["metadata"]["name"])
            else:
                (stranded,) = (loss["stranded"] for loss in status["survival"]["losses"] if loss["name"] == node)
                cluster.fault(node)
            cluster.advance(400)
            assert (before - count_running_pods(cluster)).total() == len(stranded), seed
            losses.add(bool(stranded))
    assert losses == {True, False}


def build_node(name, cpu, zone, has_static_pod):
    """Build a node, followed by its mirror pod if it has one."""
    node = machine(name, {ZONE: zone}, {"cpu": cpu, "memory": f"{cpu}Gi", "pods": "10"})
    node["metadata"]["annotations"] = {RUNS_AS: json.dumps(node["status"]["allocatable"])}  # It gets a kubelet.
    proxy = named_pod(f"proxy-{name}", nodeName=name, containers=requesting("300m"))
    proxy["metadata"]["annotations"] = {"kubernetes.io/config.mirror": "hash"}
    return [node, proxy] if has_static_pod else [node]


async def create(cluster, obj):
    resource = Resource("apps" if obj["apiVersion"] == "apps/v1" else "", "v1", f"{obj['kind'].lower()}s")
    await cluster.client.create(resource, "" if obj["kind"] == "Node" else "default", obj)


@asynccontextmanager
async def running_cluster(nodes, existing):
    """Yield a settled cluster with these nodes, by name."""
    async with Engine(profile="kubernetes", nodes=0, clock="virtual") as cluster:
        await cluster.advance(1)
        for obj in (*(obj for name, shape in nodes.items() for obj in build_node(name, *shape)), *existing):
            await create(cluster, obj)
        await cluster.advance(10)
        yield cluster


async def runs_with(nodes, added, existing, workload):
    """Return whether all pods run if the nodes `added`, a count by the name of the original, are there in advance."""
    copies = {f"{like}-new-{number + 1}": nodes[like] for like in added for number in range(added[like])}
    async with running_cluster(nodes | copies, existing) as cluster:
        await create(cluster, workload)
        await cluster.advance(60)
        pods = (await cluster.client.list(PODS, "default")).items
    return (
        sum(is_ready(pod) and pod["metadata"]["name"].startswith("app-") for pod in pods)
        == workload["spec"]["replicas"]
    )


@pytest.mark.slow
async def test_nodes_needed_agrees_with_adding_that_many_nodes_and_one_fewer(tmp_path, run_cli):
    outcomes = Counter()
    wrong = []
    for seed in range(choose_size(12, long=100)):
        rng = random.Random(seed)
        has_static_pods = rng.random() < 0.4
        nodes = {f"n{n}": (rng.choice("2224"), f"z{n % 3}", has_static_pods) for n in range(rng.randint(1, 4))}
        existing = [AGENT] if rng.random() < 0.5 else []
        workload = build_workload(rng, "app", rng.randint(3, 12))
        (tmp_path / "app.json").write_text(json.dumps(workload))
        async with running_cluster(nodes, existing) as cluster:
            options = ("-f", str(tmp_path / "app.json"), "--nodes-needed")
            result = await asyncio.to_thread(run_preview, run_cli, cluster, *options)
        added = Counter({item["like"]: item["count"] for item in status_of(result)["nodesNeeded"]["nodes"]})
        if not status_of(result)["nodesNeeded"]["fits"]:
            plenty = Counter(dict.fromkeys(nodes, workload["spec"]["replicas"]))
            outcome = "pessimistic" if await runs_with(nodes, plenty, existing, workload) else "no"
        elif not await runs_with(nodes, added, existing, workload):
            outcome = "optimistic"
        elif True in [await runs_with(nodes, added - Counter([like]), existing, workload) for like in added]:
            outcome = "pessimistic"
        else:
            outcome = "yes"
        outcomes[outcome] += 1
        if outcome not in ("yes", "no"):
            wrong.append((seed, outcome, nodes, result))
    check_tally(outcomes, wrong)


POD_SPECS = (
    {},
    {"containers": requesting("3")},
    {"containers": requesting("3"), "serviceAccountName": "absent"},
    {"securityContext": {"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}},
    {"containers": [objects.container(command=["sleep", "1"])]},
    {"containers": [objects.container(image="Not An Image")]},
    {"containers": [objects.container(envFrom=[{"configMapRef": {"name": "settings"}}])]},
    {"containers": [objects.container(securityContext={"runAsNonRoot": True, "runAsUser": 0})]},
    {"initContainers": [objects.container(name="wait", command=["sleep", "infinity"])]},
    {"nodeSelector": {"kubernetes.io/os": "windows"}},
    {"readinessGates": [{"conditionType": "example.com/never"}]},
    {"runtimeClassName": "absent"},
)
BOARD_POD_SPECS = tuple(
    {"containers": [objects.container(resources={"requests": requests})]}
    for requests in ({"memory": "20Ki"}, {"memory": "150Ki"}, {"memory": "250Ki"}, {"esp32.io/i2c": "2"})
)
UNRELATED = (
    objects.config_map_manifest("unrelated"),
    {**objects.manifest("ConfigMap", ""), "metadata": {"name": "settings", "namespace": "kube-public"}},
    objects.manifest("Namespace", "unrelated"),
    objects.manifest("Secret", "unrelated"),
    objects.manifest("ServiceAccount", "unrelated"),
    objects.with_kind("Service", objects.service("unrelated", {"app": "unrelated"})),
    objects.with_metadata(quota(pods="0"), namespace="kube-public"),
)


@pytest.mark.parametrize("seed", seeds(range(choose_size(24, long=200))))
@pytest.mark.parametrize("profile", ["kubernetes", "kube32"])
def test_unrelated_object_never_changes_the_verdict(preview_files, profile, seed):
    rng = random.Random(seed)
    choices = POD_SPECS if profile == "kubernetes" else (*BOARD_POD_SPECS, *POD_SPECS)
    specs = [choices[seed % len(choices)], *rng.sample(choices[:4], rng.choice((0, 0, 1, 2)))]
    manifests = [named_pod(f"p{number}", **spec) for number, spec in enumerate(specs)]
    if rng.random() < 0.3:
        manifests.insert(0, web(1, **rng.choice(choices)))
    extended = list(manifests)
    extended.insert(rng.randint(0, len(manifests)), rng.choice(UNRELATED))
    nodes = [machine("a")] if profile == "kubernetes" else [objects.with_kind("Node", board(name)) for name in "ab"]
    existing = [*nodes, objects.manifest("Namespace", "kube-public")]
    existing += rng.sample(
        [objects.config_map_manifest("other"), objects.manifest("ServiceAccount", "other")], rng.randint(0, 2)
    )

    def judge(items):
        result = preview_files(existing, items, "--profile", profile)
        placements = status_of(result)["placements"] if result.stdout else ()
        return result.exit_code, [(item["pod"], item["node"], "note" in item) for item in placements]

    assert judge(extended) == judge(manifests)
