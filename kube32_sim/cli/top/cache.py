"""Cache nodes and pods for `top`, and compute free resources the same way as the scheduler."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import pairwise

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import WatchEvent
from kube32_sim.scheduler.cache import SchedulerCache, get_pod_key
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm
from kube32_sim.scheduler.kube32.model import index_amounts_by_name
from kube32_sim.scheduler.kubernetes.requests import compute_pod_requests, parse_amounts

CPU = "cpu"
MEMORY = "memory"
PSRAM = "esp32.io/psram"
PINS = "esp32.io/gpio"
_RESOURCE_BY_SORT_KEY = {"cpu": CPU, "memory": MEMORY, "heap": MEMORY, "psram": PSRAM, "pins": PINS}


@dataclass(frozen=True, slots=True)
class TableLayout:
    """The columns of the node table.

    Attributes:
        noun: The word for a node in headings.
        titles: Column titles by resource name. The lowercase title is the column's sort key.
    """

    noun: str
    titles: dict[str, str]

    def get_next_sort_key(self, current: str) -> str:
        """Return the sort key of the column after `current`, or "name" if `current` is last or not displayed."""
        keys = ["name", *map(str.lower, self.titles.values()), "pods"]
        return dict(pairwise(keys)).get(current, "name")


BOARD_LAYOUT = TableLayout("board", {MEMORY: "HEAP", PSRAM: "PSRAM", PINS: "PINS"})
NODE_LAYOUT = TableLayout("node", {CPU: "CPU", MEMORY: "MEMORY"})


@dataclass(frozen=True, slots=True)
class NodeRow:
    """A row of the node table.

    `free` and `capacity` hold millicores, bytes or pin counts for the displayed resources that the node has.
    """

    name: str
    kind: str
    status: str
    free: dict[str, int]
    capacity: dict[str, int]
    pods: int
    running: int

    @property
    def is_ready(self) -> bool:
        return self.status == "Ready"

    def compute_used_fraction(self, resource: str) -> float:
        """Return the used fraction of a resource from 0 to 1, or 0 if the node lacks the resource."""
        capacity = self.capacity.get(resource, 0)
        return min(1.0, max(0.0, 1 - self.free[resource] / capacity)) if capacity else 0.0


@dataclass(frozen=True, slots=True)
class PendingPod:
    """An unscheduled pod and the scheduler's message about it."""

    pod: str
    message: str


@dataclass(frozen=True, slots=True)
class _NodeSummary:
    kind: str
    status: str
    is_board: bool
    capacity: dict[str, int]
    allocatable: dict[str, int]


@dataclass(frozen=True, slots=True)
class _PodSummary:
    node: str
    running: bool
    pending: PendingPod | None
    finished: bool
    requests: dict[str, int]


class ClusterCache:
    """Summaries of a cluster's nodes and pods, updated from lists and watch events.

    Only pods in `namespace` are shown, or all pods if it is "". `changes` increases whenever a redraw may be needed.
    """

    def __init__(self, namespace: str = "") -> None:
        self._namespace = namespace
        self._cache = SchedulerCache(Kube32Algorithm.model)
        self._nodes: dict[str, _NodeSummary] = {}
        self._pods: dict[str, _PodSummary] = {}
        self.changes = 0

    def replace_nodes(self, items: Iterable[JsonObject]) -> None:
        by_key = {item["metadata"]["name"]: item for item in items}
        for name in self._nodes.keys() - by_key.keys():
            self._drop_node(name)
        for item in by_key.values():
            self._put_node(item)
        self.changes += 1

    def replace_pods(self, items: Iterable[JsonObject]) -> None:
        by_key = {get_pod_key(item): item for item in items}
        for key in self._pods.keys() - by_key.keys():
            self._drop_pod(key)
        for item in by_key.values():
            self._put_pod(item)
        self.changes += 1

    def on_node_event(self, event: WatchEvent) -> None:
        name = event.object["metadata"]["name"]
        before = self._get_node_fingerprint(name)
        if event.type == "DELETED":
            self._drop_node(name)
        else:
            self._put_node(event.object)
        self.changes += self._get_node_fingerprint(name) != before  # Heartbeats need no redraw.

    def on_pod_event(self, event: WatchEvent) -> None:
        if event.type == "DELETED":
            self._drop_pod(get_pod_key(event.object))
        else:
            self._put_pod(event.object)
        self.changes += 1

    def _get_node_fingerprint(self, name: str) -> object:
        node = self._cache.table.nodes.get(name)
        return self._nodes.get(name), node and (node.free, node.capacity)

    def _put_node(self, node: JsonObject) -> None:
        metadata = node["metadata"]
        labels = metadata.get("labels") or {}
        kind = labels.get("kube32.io/board") or labels.get("node.kubernetes.io/instance-type") or ""
        status = node.get("status") or {}
        capacity, allocatable = (parse_amounts(status.get(field) or {}) for field in ("capacity", "allocatable"))
        self._nodes[metadata["name"]] = _NodeSummary(
            kind,
            _format_node_status(node),
            reports_free_resources(node),
            allocatable | capacity,
            allocatable or capacity,
        )
        self._cache.put_node(node, int(metadata.get("resourceVersion") or 0))

    def _drop_node(self, name: str) -> None:
        self._nodes.pop(name, None)
        self._cache.drop_node(name)

    def _put_pod(self, pod: JsonObject) -> None:
        self._pods[get_pod_key(pod)] = _summarize_pod(pod)
        self._cache.put_pod(pod, int(pod["metadata"].get("resourceVersion") or 0))

    def _drop_pod(self, key: str) -> None:
        self._pods.pop(key, None)
        self._cache.drop_pod(key)

    def _iter_visible_pods(self) -> Iterable[_PodSummary]:
        prefix = f"{self._namespace}/" if self._namespace else ""
        return (pod for key, pod in self._pods.items() if key.startswith(prefix))

    def select_layout(self) -> TableLayout:
        """Return the columns for boards if the cluster has any, and otherwise the CPU and memory columns."""
        return BOARD_LAYOUT if any(node.is_board for node in self._nodes.values()) else NODE_LAYOUT

    def _compute_free_by_node(self, layout: TableLayout) -> Mapping[str, Mapping[str, int]]:
        """Return each node's free resources, by kube32's rules for the board layout and kube-scheduler's otherwise."""
        if layout is BOARD_LAYOUT:
            return {name: index_amounts_by_name(node.free) for name, node in self._cache.table.nodes.items()}
        free = {name: Counter(node.allocatable) for name, node in self._nodes.items()}
        for pod in self._pods.values():
            if pod.node in free and not pod.finished:
                free[pod.node].subtract(pod.requests)
        return free

    def build_node_rows(self, sort: str = "name") -> list[NodeRow]:
        """Return the node rows, sorted by name, by highest resource usage or by most pods."""
        pods = [pod for pod in self._iter_visible_pods() if not pod.finished]
        count = Counter(pod.node for pod in pods)
        running = Counter(pod.node for pod in pods if pod.running)
        layout = self.select_layout()
        free_by_node = self._compute_free_by_node(layout)
        rows = []
        for name in sorted(self._nodes, key=_build_natural_sort_key):
            node = self._nodes[name]
            amounts = self._cache.table.nodes[name]
            capacity = index_amounts_by_name(amounts.capacity) if layout is BOARD_LAYOUT else node.capacity
            capacity = {resource: capacity[resource] for resource in layout.titles if capacity.get(resource)}
            free = {resource: free_by_node[name][resource] for resource in capacity}
            rows.append(NodeRow(name, node.kind, node.status, free, capacity, count[name], running[name]))
        if sort == "pods":
            rows.sort(key=lambda row: -row.pods)
        elif sort in _RESOURCE_BY_SORT_KEY:
            rows.sort(key=lambda row: -row.compute_used_fraction(_RESOURCE_BY_SORT_KEY[sort]))
        return rows

    def list_pending_pods(self) -> list[PendingPod]:
        """Return the pending pods, sorted by name."""
        pending = [pod.pending for pod in self._iter_visible_pods() if pod.pending is not None]
        return sorted(pending, key=lambda entry: _build_natural_sort_key(entry.pod))

    def count_pods(self) -> tuple[int, int]:
        """Return the number of ready pods and the total number of unfinished pods."""
        pods = [pod for pod in self._iter_visible_pods() if not pod.finished]
        return sum(pod.running for pod in pods), len(pods)


def _format_node_status(node: JsonObject) -> str:
    """Format a node's status like kubectl, followed by any injected fault."""
    conditions = (node.get("status") or {}).get("conditions") or ()
    ready = next((condition.get("status") for condition in conditions if condition.get("type") == "Ready"), "Unknown")
    parts = ["Ready" if ready == "True" else "NotReady"]
    if (node.get("spec") or {}).get("unschedulable"):
        parts.append("SchedulingDisabled")
    fault = (node["metadata"].get("annotations") or {}).get(FAULT)
    return ",".join([*parts, fault] if fault else parts)


def _summarize_pod(pod: JsonObject) -> _PodSummary:
    spec = pod.get("spec") or {}
    status = pod.get("status") or {}
    node = spec.get("nodeName") or ""
    done = is_finished(pod)
    conditions = {condition.get("type"): condition for condition in status.get("conditions") or ()}
    ready = conditions.get("Ready", {}).get("status") == "True"
    message = conditions.get("PodScheduled", {}).get("message") or status.get("message") or ""
    pending = not node and not done
    return _PodSummary(
        node,
        ready and status.get("phase") == "Running",
        PendingPod(get_pod_key(pod), message) if pending else None,
        done,
        compute_pod_requests(spec),
    )


def _build_natural_sort_key(name: str) -> tuple[object, ...]:
    """Return a key that sorts `esp32-2` before `esp32-10`."""
    head = name.rstrip("0123456789")
    number = name[len(head) :]
    return head, len(number.lstrip("0")), number
