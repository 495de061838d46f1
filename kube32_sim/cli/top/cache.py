"""What is known of the boards and pods of a cluster, with what is free as the scheduler counts it.

Pure: objects and events in, rows out.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import WatchEvent
from kube32_sim.scheduler import kube32
from kube32_sim.scheduler.cache import SchedulerCache, pod_key
from kube32_sim.scheduler.kube32 import amounts_by_name

MEMORY, PSRAM, PINS = "memory", "esp32.io/psram", "esp32.io/gpio"
DISPLAYED_RESOURCES = (MEMORY, PSRAM, PINS)
SORT_KEYS = ("name", "heap", "psram", "pins", "pods")
_RESOURCE_BY_SORT_KEY = {"heap": MEMORY, "psram": PSRAM, "pins": PINS}


@dataclass(frozen=True, slots=True)
class NodeRow:
    """One row.  free, capacity: of each resource of DISPLAYED_RESOURCES that it has, in bytes or pieces.  pods,
    running: how many."""

    name: str
    kind: str
    status: str
    free: dict[str, int]
    capacity: dict[str, int]
    pods: int
    running: int

    @property
    def ready(self) -> bool:
        return self.status == "Ready"

    def used(self, resource: str) -> float:
        """The part that is not free, from 0 to 1; of what the board has not, 0."""
        capacity = self.capacity.get(resource, 0)
        return min(1.0, max(0.0, 1 - self.free[resource] / capacity)) if capacity else 0.0


@dataclass(frozen=True, slots=True)
class PendingPod:
    """A pod without a node, and why."""

    pod: str
    message: str


@dataclass(frozen=True, slots=True)
class _NodeSummary:
    kind: str
    status: str


@dataclass(frozen=True, slots=True)
class _PodSummary:
    node: str
    running: bool
    pending: PendingPod | None
    finished: bool


class ClusterCache:
    """namespace: whose pods are counted and told of; "": all.  changes: how often something to be seen has changed."""

    def __init__(self, namespace: str = "") -> None:
        self._namespace = namespace
        self._cache = SchedulerCache(kube32.PLUGINS.model)
        self._nodes: dict[str, _NodeSummary] = {}
        self._pods: dict[str, _PodSummary] = {}
        self.changes = 0

    # what is told

    def replace_nodes(self, items: Iterable[JsonObject]) -> None:
        found = {item["metadata"]["name"]: item for item in items}
        for name in self._nodes.keys() - found.keys():
            self._drop_node(name)
        for item in found.values():
            self._put_node(item)
        self.changes += 1

    def replace_pods(self, items: Iterable[JsonObject]) -> None:
        found = {pod_key(item): item for item in items}
        for key in self._pods.keys() - found.keys():
            self._drop_pod(key)
        for item in found.values():
            self._put_pod(item)
        self.changes += 1

    def on_node_event(self, event: WatchEvent) -> None:
        name = event.object["metadata"]["name"]
        before = self._node_fingerprint(name)
        if event.type == "DELETED":
            self._drop_node(name)
        else:
            self._put_node(event.object)
        self.changes += (
            self._node_fingerprint(name) != before
        )  # a heartbeat is another revision, and nothing to be drawn

    def on_pod_event(self, event: WatchEvent) -> None:
        if event.type == "DELETED":
            self._drop_pod(pod_key(event.object))
        else:
            self._put_pod(event.object)
        self.changes += 1

    def _node_fingerprint(self, name: str) -> object:
        node = self._cache.table.nodes.get(name)
        return self._nodes.get(name), node and (node.free, node.capacity)

    def _put_node(self, node: JsonObject) -> None:
        metadata = node["metadata"]
        labels = metadata.get("labels") or {}
        kind = labels.get("esp32.io/board") or labels.get("node.kubernetes.io/instance-type") or ""
        self._nodes[metadata["name"]] = _NodeSummary(kind, _format_node_status(node))
        self._cache.put_node(node, int(metadata.get("resourceVersion") or 0))

    def _drop_node(self, name: str) -> None:
        self._nodes.pop(name, None)
        self._cache.drop_node(name)

    def _put_pod(self, pod: JsonObject) -> None:
        self._pods[pod_key(pod)] = _summarize_pod(pod)
        self._cache.put_pod(pod, int(pod["metadata"].get("resourceVersion") or 0))

    def _drop_pod(self, key: str) -> None:
        self._pods.pop(key, None)
        self._cache.drop_pod(key)

    # what there is to see

    def _visible_pods(self) -> Iterable[_PodSummary]:
        start = f"{self._namespace}/" if self._namespace else ""
        return (pod for key, pod in self._pods.items() if key.startswith(start))

    def node_rows(self, sort: str = "name") -> list[NodeRow]:
        """By name, or what has least left first (of pods: most of them first)."""
        pods = [pod for pod in self._visible_pods() if not pod.finished]
        count, running = Counter(pod.node for pod in pods), Counter(pod.node for pod in pods if pod.running)
        found = []
        for name in sorted(self._nodes, key=_natural_sort_key):
            node, figures = self._nodes[name], self._cache.table.nodes[name]
            capacity, free = amounts_by_name(figures.capacity), amounts_by_name(figures.free)
            has = [resource for resource in DISPLAYED_RESOURCES if capacity[resource]]
            found.append(
                NodeRow(
                    name,
                    node.kind,
                    node.status,
                    {resource: free[resource] for resource in has},
                    {resource: capacity[resource] for resource in has},
                    count[name],
                    running[name],
                )
            )
        if sort == "pods":
            found.sort(key=lambda board: -board.pods)
        elif sort in _RESOURCE_BY_SORT_KEY:
            found.sort(key=lambda board: -board.used(_RESOURCE_BY_SORT_KEY[sort]))
        return found

    def pending(self) -> list[PendingPod]:
        """By name."""
        found = [pod.pending for pod in self._visible_pods() if pod.pending is not None]
        return sorted(found, key=lambda one: _natural_sort_key(one.pod))

    def pods(self) -> tuple[int, int]:
        """(how many run and are ready, how many there are)."""
        pods = [pod for pod in self._visible_pods() if not pod.finished]
        return sum(pod.running for pod in pods), len(pods)


def _format_node_status(node: JsonObject) -> str:
    """As kubectl has it, and what is wrong with the board."""
    conditions = (node.get("status") or {}).get("conditions") or ()
    ready = next((one.get("status") for one in conditions if one.get("type") == "Ready"), "Unknown")
    parts = ["Ready" if ready == "True" else "NotReady"]
    if (node.get("spec") or {}).get("unschedulable"):
        parts.append("SchedulingDisabled")
    fault = (node["metadata"].get("annotations") or {}).get(FAULT)
    return ",".join([*parts, fault] if fault else parts)


def _summarize_pod(pod: JsonObject) -> _PodSummary:
    spec, status = pod.get("spec") or {}, pod.get("status") or {}
    node, done = spec.get("nodeName") or "", is_finished(pod)
    conditions = {one.get("type"): one for one in status.get("conditions") or ()}
    ready = conditions.get("Ready", {}).get("status") == "True"
    message = conditions.get("PodScheduled", {}).get("message") or status.get("message") or ""
    waits = not node and not done
    return _PodSummary(
        node, ready and status.get("phase") == "Running", PendingPod(pod_key(pod), message) if waits else None, done
    )


def _natural_sort_key(name: str) -> tuple[object, ...]:
    """`esp32-2` before `esp32-10`."""
    head = name.rstrip("0123456789")
    number = name[len(head) :]
    return head, len(number.lstrip("0")), number
