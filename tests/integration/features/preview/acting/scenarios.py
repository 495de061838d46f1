"""Generate a small, nearly full cluster and a file to apply to it."""

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32

HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
RUNS_AS = "sim.kube32.io/runs-as"
SETTLE_SECONDS = 90
WASM_IMAGE = "wasm://embedded/echo"  # A strict board runs only modules.
RELEASE_0_2 = "kube32-0.2"
HARDWARE = "kube32-0.2-hardware"  # The same release, with pods that compete for pins and flash instead of memory
RELEASES_0_2 = (RELEASE_0_2, HARDWARE)
WIRED_BOARDS = ("generic", "generic", "s31-coreboard", "atoms3r-cam")
# The options of a cluster and its types of node, by scheduler.
SETUPS: dict[str, list[tuple[dict[str, Any], tuple[str, ...]]]] = {
    "kube32": [
        ({}, ("esp32", "esp32", "cardputer")),
        ({"firmware": "0.1"}, ("esp32",)),
        ({"strict": True}, ("esp32",)),
    ],
    "kestrel": [
        ({"profile": "kestrel"}, ("esp32", "esp32", "cardputer")),
        ({"profile": "kestrel"}, ("linux",)),
        ({"profile": "kubernetes", "scheduler_profile": "kestrel"}, ("linux",)),
    ],
    "kubernetes": [({"profile": "kubernetes"}, ("linux",))],
    RELEASE_0_2: [({"firmware": "0.2"}, ("generic",)), ({"firmware": "0.2", "strict": True}, ("generic",))],
    HARDWARE: [
        ({"firmware": "0.2"}, WIRED_BOARDS),
        ({"firmware": "0.2", "strict": True}, WIRED_BOARDS),
        ({"firmware": "0.2", "profile": "kestrel"}, WIRED_BOARDS),
    ],
}
TAINT = {"key": "battery", "effect": "NoSchedule"}


@dataclass(frozen=True)
class Scenario:
    """A cluster in which the `existing` objects were applied in turn, and a file that has not been applied."""

    options: dict[str, Any]
    nodes: Sequence[JsonObject]
    existing: Sequence[JsonObject]
    manifests: Sequence[JsonObject]

    @contextmanager
    def start(self) -> Iterator[Kube32]:
        """Run the cluster. It is in the same state each time."""
        with Cluster(clock="virtual", nodes=0, **self.options) as cluster:
            if not self.options.get("strict"):  # kube32 has no priorities.
                cluster.apply(build_priority_class("urgent", 100))
            cluster.apply(self.nodes)
            cluster.advance(10)
            for obj in self.existing:
                cluster.apply(obj)
                cluster.advance(11)
            cluster.advance(30)
            yield cluster


def apply(cluster: Kube32, objects: Sequence[JsonObject]) -> None:
    if objects:
        cluster.apply(objects)
    cluster.advance(SETTLE_SECONDS)


def count_pods(cluster: Kube32, *, without_nodes: Sequence[str] = ()) -> tuple[Counter[str], Counter[str]]:
    """Return the numbers of ready pods and of other pods by workload. Ignore those on the nodes `without_nodes`."""
    ready: Counter[str] = Counter()
    unready: Counter[str] = Counter()
    for pod in cluster.list("pods"):
        # A DaemonSet's failed pod shows that its node lacks one. For other workloads, the number of replicas does.
        is_daemon = any(owner["kind"] == "DaemonSet" for owner in pod["metadata"].get("ownerReferences", ()))
        has_ended = pod["status"]["phase"] in ("Succeeded", "Failed") and not is_daemon
        if pod["spec"].get("nodeName") not in without_nodes and not has_ended:
            conditions = {item["type"]: item["status"] for item in pod["status"].get("conditions", ())}
            is_ready = conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
            (ready if is_ready else unready)[pod["metadata"]["labels"]["app"]] += 1
    return ready, unready


def list_waiting_pods(cluster: Kube32) -> list[str]:
    """Return the names of the pods that are bound to a board, and wait there for memory."""
    return [pod["metadata"]["name"] for pod in cluster.list("pods") if "InsufficientMemory" in str(pod["status"])]


def count_replicas(objects: Sequence[JsonObject]) -> Counter[str]:
    """Return the number of pods that each workload other than a DaemonSet asks for."""
    return Counter(
        {
            obj["metadata"]["name"]: obj["spec"].get("replicas", obj["spec"].get("parallelism", 1))
            for obj in objects
            if obj["kind"] in ("Pod", "Deployment", "StatefulSet", "Job")
        }
    )


def build_priority_class(name: str, value: int) -> JsonObject:
    return {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name}, "value": value}


def build_node(name: str, node_type: str, zone: str = "a") -> JsonObject:
    metadata = {"name": name, "labels": {ZONE: zone}, "annotations": {RUNS_AS: node_type}}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata}


def build_workload(
    kind: str, name: str, memory: str, replicas: int = 1, image: str = "app:1", **spec: Any
) -> JsonObject:
    """Build a workload whose pods have its name in the label `app`, and keep running."""
    container = {"name": "main", "image": image, "resources": {"requests": {"memory": memory}}}
    labels = {"app": name}
    template: JsonObject = {"metadata": {"labels": labels}, "spec": {"containers": [container], **spec}}
    if kind == "Pod":
        return {"apiVersion": "v1", "kind": kind, **template, "metadata": {"name": name, "labels": labels}}
    if kind == "Job":
        template["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "forever"}
        template["spec"]["restartPolicy"] = "Never"
        job = {"parallelism": replicas, "completions": replicas, "template": template}
        return {"apiVersion": "batch/v1", "kind": kind, "metadata": {"name": name}, "spec": job}
    size: JsonObject = {"replicas": replicas} if kind != "DaemonSet" else {}
    size |= {"serviceName": name} if kind == "StatefulSet" else {}
    workload = {**size, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": workload}


def get_pod_spec(workload: JsonObject) -> JsonObject:
    return workload["spec"].get("template", workload)["spec"]


def _add_needs_of_release_0_2(rng: random.Random, workload: JsonObject) -> None:
    """Give some workloads a CPU request, a toleration or claims, which earlier releases of kube32 ignore."""
    spec = get_pod_spec(workload)
    container = spec["containers"][0]
    if rng.random() < 0.4:
        container["resources"]["requests"]["cpu"] = rng.choice(("300m", "750m", "1100m"))
    if rng.random() < 0.2:
        spec["tolerations"] = [{**TAINT, "operator": "Exists"}]
    if workload["kind"] == "StatefulSet" and rng.random() < 0.5:
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Ki"}}}
        workload["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]


def add_hardware(rng: random.Random, workload: JsonObject) -> None:
    """Give most workloads a peripheral, and each StatefulSet claims of which a small flash holds three at most."""
    spec = get_pod_spec(workload)
    container = spec["containers"][0]
    name, amount = rng.choice(
        [
            *((name, 1) for name in ("gpio-2", "gpio-8", "gpio-20", "gpio-input-0", "adc1-channel-1")),
            *((name, 1) for name in ("i2c-bus-0", "uart-1", "i2c")),
            *(("gpio", 4), ("gpio", 12), ("adc", 3), (None, 0), (None, 0)),
        ]
    )
    if name is not None:
        container["resources"]["requests"][f"esp32.io/{name}"] = str(amount)
    elif rng.random() < 0.5:
        annotations = workload["spec"].get("template", workload)["metadata"].setdefault("annotations", {})
        annotations["kube32.io/i2c-device"] = f"bus=0,addr={rng.choice(('0x76', '0x77'))}"
    if workload["kind"] == "StatefulSet":
        size = rng.choice(("128Ki", "200Ki", "384Ki", "2Mi"))
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
        workload["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]


def generate_scenario(
    rng: random.Random, scheduler: str, *, spare_nodes: int = 0, limit_chance: float = 0.1
) -> Scenario:
    options, node_types = rng.choice(SETUPS[scheduler])
    count = rng.randint(1, 3) + spare_nodes
    nodes = [build_node(f"n{number}", rng.choice(node_types), "ab"[number % 2]) for number in range(count)]
    if spare_nodes and rng.random() < 0.3:
        nodes[0]["metadata"]["labels"][CONTROL_PLANE] = ""

    image = WASM_IMAGE if options.get("strict") else "app:1"

    def format_share(percent: int) -> str:
        """Return about that much of a node's memory."""
        if scheduler == HARDWARE:
            return f"{4 * percent}Ki"
        if node_types == ("generic",):
            return f"{14 * percent}Ki"
        return f"{160 * percent}Mi" if node_types == ("linux",) else f"{2 * percent}Ki"

    def generate_workload(name: str) -> JsonObject:
        kind = rng.choice(("Pod", "Pod", "Deployment", "Deployment", "Deployment", "Job", "DaemonSet"))
        if (
            scheduler in RELEASES_0_2
            and kind == "Deployment"
            and rng.random() < (0.5 if scheduler == HARDWARE else 0.25)
        ):
            kind = "StatefulSet"
        share = rng.choice((8, 15, 25) if kind == "DaemonSet" else (10, 20, 30, 45, 60, 80))
        spec: JsonObject = {}
        if scheduler not in ("kube32", *RELEASES_0_2) and rng.random() < 0.25:
            spec["priorityClassName"] = "urgent"
        if rng.random() < 0.12:
            spec["nodeSelector"] = rng.choice(({HOSTNAME: "n0"}, {ZONE: "a"}))
        elif scheduler != "kube32" and kind == "Deployment" and rng.random() < 0.15:
            terms = [{"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": name}}}]
            spec["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
        workload = build_workload(kind, name, format_share(share), rng.randint(1, 3), image, **spec)
        if rng.random() < limit_chance:  # A board charges the limit, which its scheduler does not count.
            get_pod_spec(workload)["containers"][0]["resources"]["limits"] = {
                "memory": format_share(share + rng.choice((10, 30)))
            }
        if scheduler == RELEASE_0_2:
            _add_needs_of_release_0_2(rng, workload)
        elif scheduler == HARDWARE:
            add_hardware(rng, workload)
        return workload

    existing = [generate_workload(f"old{number}") for number in range(rng.randint(0, 4 - spare_nodes))]
    if rng.random() < 0.2:  # Fleets often run an agent on each node.
        existing.insert(0, build_workload("DaemonSet", "agent", format_share(rng.choice((8, 25))), image=image))
    if count > 1 and rng.random() < 0.1:
        existing.append({**nodes[-1], "spec": {"unschedulable": True}})
    if scheduler == RELEASE_0_2 and count > 1 and rng.random() < 0.2:
        nodes[-1]["spec"] = {"taints": [TAINT]}
    return Scenario(
        options, nodes, existing, [generate_workload(f"new{number}") for number in range(rng.randint(1, 3))]
    )
