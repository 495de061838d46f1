"""Compare the pod placements, nodes and objects of two cluster states."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from itertools import zip_longest
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.features.diff.states import ClusterSnapshot, ObjectKey

MOVED = "moved"
PENDING = "pending"
LOST = "lost"
NEW = "new"
PLACED = "placed"
REPLACED = "replaced"
RESTARTED = "restarted"
CHANGED = "changed"
MAX_OWNER_DEPTH = 8
_ACTIVE_PHASES = ("Pending", "Running")


@dataclass(frozen=True, slots=True)
class PlacementDiff:
    """The change in one pod's placement. The field names are keys in the JSON output.

    Attributes:
        pod, became: `namespace/name` in the first and second state, or "" if the pod is absent.
        before, after: Node names, or "" if the pod has no node.
        what: The type of change, such as `MOVED`, or "" if nothing changed.
        restarts: Number of additional container restarts.
        at: RFC 3339 time of the change, or "" if unknown.
    """

    pod: str
    became: str
    owner: str
    before: str
    after: str
    phases: tuple[str, str]
    what: str
    restarts: int = 0
    at: str = ""


def pair_pods(first: ClusterSnapshot, second: ClusterSnapshot) -> Iterator[tuple[ObjectKey | None, ObjectKey | None]]:
    """Yield the keys of corresponding pods in two states, with None for a missing counterpart.

    Pods are matched by name first. The remaining pods of each owner are matched in creation order.
    """
    old_pods = first.select_kind("Pod")
    new_pods = second.select_kind("Pod")
    for key in old_pods:
        if key in new_pods:
            yield key, key
    left = _group_by_owner(first, old_pods.keys() - new_pods.keys())
    right = _group_by_owner(second, new_pods.keys() - old_pods.keys())
    for owner in sorted(left.keys() | right.keys()):
        yield from zip_longest(left[owner], right[owner])


def _group_by_owner(state: ClusterSnapshot, keys: Iterable[ObjectKey]) -> dict[tuple[str, str, str], list[ObjectKey]]:
    groups: dict[tuple[str, str, str], list[ObjectKey]] = defaultdict(list)
    for key in keys:
        owner = find_root_owner(state, key)
        # A pod without an owner is paired only by name.
        groups[key.namespace, owner or f"Pod/{key.name}", _get_replica_identity(state, key)].append(key)
    for pods in groups.values():
        pods.sort(key=lambda key: (state.objects[key]["metadata"].get("creationTimestamp") or "", key.name))
    return groups


def find_root_owner(state: ClusterSnapshot, key: ObjectKey) -> str:
    """Return a pod's top-level controller, such as `Deployment/web`, or "" if it has none."""
    obj: JsonObject | None = state.objects[key]
    root = ""
    for _ in range(MAX_OWNER_DEPTH):  # owner references may form a cycle
        if obj is None:
            break
        owners = obj["metadata"].get("ownerReferences") or ()
        owner = next((ref for ref in owners if ref.get("controller")), None)
        if owner is None:
            return root
        root = f"{owner.get('kind', '')}/{owner.get('name', '')}"
        group = str(owner.get("apiVersion", "")).rpartition("/")[0]
        obj = state.objects.get(ObjectKey(group, owner.get("kind", ""), key.namespace, owner.get("name", "")))
    return root


def _get_replica_identity(state: ClusterSnapshot, key: ObjectKey) -> str:
    """Return the node name of a DaemonSet pod, the completion index of an indexed Job's pod, or else ""."""
    owners = state.objects[key]["metadata"].get("ownerReferences") or ()
    if any(owner.get("kind") == "DaemonSet" for owner in owners):
        return _get_node_name(state.objects[key])
    labels = state.objects[key]["metadata"].get("labels") or {}
    return str(labels.get("batch.kubernetes.io/job-completion-index") or "")


def diff_placements(first: ClusterSnapshot, second: ClusterSnapshot) -> list[PlacementDiff]:
    """Compare the placements of all pods in both states, sorted by pod name."""
    diffs = [_diff_pod(first, second, *keys) for keys in pair_pods(first, second)]
    return sorted(diffs, key=lambda diff: diff.pod or diff.became)


def _diff_pod(
    first: ClusterSnapshot, second: ClusterSnapshot, old_key: ObjectKey | None, new_key: ObjectKey | None
) -> PlacementDiff:
    before = first.objects[old_key] if old_key is not None else None
    after = second.objects[new_key] if new_key is not None else None
    state, key = (first, old_key) if new_key is None else (second, new_key)
    owner = "" if key is None else find_root_owner(state, key)
    restarts = 0
    if before is not None and after is not None:
        same = before["metadata"].get("uid") == after["metadata"].get("uid")
        restarts = max(0, _count_restarts(after) - (_count_restarts(before) if same else 0))
    return PlacementDiff(
        pod=_format_key(old_key),
        became=_format_key(new_key),
        owner=owner,
        before=_get_node_name(before),
        after=_get_node_name(after),
        phases=(_get_phase(before), _get_phase(after)),
        what=_classify_change(before, after, restarts),
        restarts=restarts,
        at=_get_change_time(before, after),
    )


def _classify_change(before: JsonObject | None, after: JsonObject | None, restarts: int) -> str:
    if before is None or after is None:
        if before is not None:
            return LOST
        return NEW if _get_node_name(after) else PENDING
    old_node = _get_node_name(before)
    new_node = _get_node_name(after)
    if not new_node and _get_phase(after) in _ACTIVE_PHASES:
        return PENDING if old_node else ""
    if old_node != new_node:
        return MOVED if old_node else PLACED
    if before["metadata"].get("uid") != after["metadata"].get("uid"):
        return REPLACED
    if restarts:
        return RESTARTED
    return CHANGED if _get_phase(before) != _get_phase(after) else ""


def _get_change_time(before: JsonObject | None, after: JsonObject | None) -> str:
    """Return the RFC 3339 time of a pod's change, or "" if the pod was deleted or the time is unknown.

    For a new or moved pod, this is the scheduling time. Otherwise, it is the latest start of a running container, or
    else the last transition of the Ready condition.
    """
    if after is None:
        return ""
    status = after.get("status") or {}
    conditions = {entry.get("type"): entry.get("lastTransitionTime") for entry in status.get("conditions") or ()}
    if before is not None and _get_node_name(before) == _get_node_name(after):
        start_times = [
            ((entry.get("state") or {}).get("running") or {}).get("startedAt")
            for entry in _get_container_statuses(after)
        ]
        times: list[str] = [time for time in start_times if time]
        return max(times, default=str(conditions.get("Ready") or ""))
    return str(conditions.get("PodScheduled") or after["metadata"].get("creationTimestamp") or "")


def _format_key(key: ObjectKey | None) -> str:
    return f"{key.namespace}/{key.name}" if key is not None else ""


def _get_node_name(pod: JsonObject | None) -> str:
    return str(((pod or {}).get("spec") or {}).get("nodeName") or "")


def _get_phase(pod: JsonObject | None) -> str:
    return str(((pod or {}).get("status") or {}).get("phase") or "")


def _get_container_statuses(pod: JsonObject) -> list[JsonObject]:
    return list((pod.get("status") or {}).get("containerStatuses") or ())


def _count_restarts(pod: JsonObject) -> int:
    return sum(int(status.get("restartCount") or 0) for status in _get_container_statuses(pod))


GONE = "gone"


@dataclass(frozen=True, slots=True)
class NodeChange:
    """The change in one node's status.

    Attributes:
        before, after: The status as kubectl prints it, such as `Ready,SchedulingDisabled`, or `gone`.
        fault: The node's fault annotation in the second state.
        at: RFC 3339 time of the last readiness transition, or "" if it is unknown or the status did not change.
    """

    name: str
    before: str
    after: str
    fault: str
    at: str


def diff_nodes(first: ClusterSnapshot, second: ClusterSnapshot) -> list[NodeChange]:
    """Return the nodes whose status or injected fault differs, sorted by name."""
    old_nodes = first.select_kind("Node")
    new_nodes = second.select_kind("Node")
    changes = []
    for key in sorted(old_nodes.keys() | new_nodes.keys()):
        before = _format_status(old_nodes.get(key))
        after = _format_status(new_nodes.get(key))
        fault = _get_fault(new_nodes.get(key))
        if before != after or fault != _get_fault(old_nodes.get(key)):
            at = (
                str(_find_ready_condition(new_nodes.get(key)).get("lastTransitionTime") or "")
                if before != after
                else ""
            )
            changes.append(NodeChange(key.name, before, after, fault, at))
    return changes


def _find_ready_condition(node: JsonObject | None) -> JsonObject:
    conditions = ((node or {}).get("status") or {}).get("conditions") or ()
    return next((condition for condition in conditions if condition.get("type") == "Ready"), {})


def _format_status(node: JsonObject | None) -> str:
    if node is None:
        return GONE
    ready = _find_ready_condition(node).get("status")
    status = "Ready" if ready == "True" else "NotReady"
    return f"{status},SchedulingDisabled" if (node.get("spec") or {}).get("unschedulable") else status


def _get_fault(node: JsonObject | None) -> str:
    return str((((node or {}).get("metadata") or {}).get("annotations") or {}).get(FAULT) or "")


_IGNORED_KINDS = frozenset((("coordination.k8s.io", "Lease"), ("", "Event"), ("events.k8s.io", "Event")))
"""Kinds that `diff_objects` skips. Leases change with every heartbeat, and Events are compared separately."""
_IGNORED_METADATA = frozenset(("resourceVersion", "managedFields", "generation"))
_APISERVER_SERVICE_KINDS = frozenset((("", "Endpoints"), ("discovery.k8s.io", "EndpointSlice"), ("", "Service")))
"""Kinds whose `default/kubernetes` object is not compared, because it holds the API server's own address."""
_VOLATILE_FIELDS = frozenset(("lastHeartbeatTime", "lastProbeTime", "observedGeneration"))
MAX_FIELDS = 20


@dataclass(slots=True)
class KindDiff:
    """The differing objects of one kind, by `namespace/name`. `changed` lists the differing field paths."""

    added: list[str] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    changed: dict[str, list[str]] = field(default_factory=dict)


def diff_objects(first: ClusterSnapshot, second: ClusterSnapshot) -> dict[str, KindDiff]:
    """Return the added, removed and changed objects, keyed by `kind.group`."""
    diffs: dict[str, KindDiff] = {}
    for old_key, new_key in _pair_objects(first, second):
        key = old_key or new_key
        if key is None or _is_ignored(key):
            continue
        title = f"{key.kind}.{key.group}" if key.group else key.kind
        name = f"{key.namespace}/{key.name}" if key.namespace else key.name
        if new_key is None:
            diffs.setdefault(title, KindDiff()).removed.append(name)
        elif old_key is None:
            diffs.setdefault(title, KindDiff()).added.append(name)
        elif fields := diff_fields(
            _strip_ignored_fields(first.objects[old_key]), _strip_ignored_fields(second.objects[new_key])
        ):
            diffs.setdefault(title, KindDiff()).changed[name] = fields
    return {title: diffs[title] for title in sorted(diffs)}


def _pair_objects(
    first: ClusterSnapshot, second: ClusterSnapshot
) -> Iterator[tuple[ObjectKey | None, ObjectKey | None]]:
    for key in sorted(first.objects.keys() | second.objects.keys()):
        if (key.group, key.kind) != ("", "Pod"):
            yield key if key in first.objects else None, key if key in second.objects else None
    yield from pair_pods(first, second)


def _is_ignored(key: ObjectKey) -> bool:
    kind = key.group, key.kind
    return kind in _IGNORED_KINDS or (
        kind in _APISERVER_SERVICE_KINDS and (key.namespace, key.name) == ("default", "kubernetes")
    )


def _strip_ignored_fields(obj: JsonObject) -> JsonObject:
    metadata = {name: value for name, value in (obj.get("metadata") or {}).items() if name not in _IGNORED_METADATA}
    return {**obj, "metadata": metadata, "apiVersion": ""}


def diff_fields(first: Any, second: Any) -> list[str]:
    """Return the paths of up to `MAX_FIELDS` differing fields, followed by "…" if there are more.

    Volatile fields such as heartbeat times are ignored. Values are omitted because they may be secret.
    """
    paths: list[str] = []
    for field_path in _iter_differing_paths(first, second, ""):
        paths.append(field_path)
        if len(paths) > MAX_FIELDS:
            return [*paths[:MAX_FIELDS], "…"]
    return paths


def _iter_differing_paths(first: Any, second: Any, path: str) -> Iterator[str]:
    if isinstance(first, dict) and isinstance(second, dict):
        for name in sorted(first.keys() | second.keys()):
            if name not in _VOLATILE_FIELDS:
                yield from _iter_differing_paths(first.get(name), second.get(name), f"{path}.{name}" if path else name)
    elif isinstance(first, list) and isinstance(second, list) and len(first) == len(second):
        for index, pair in enumerate(zip(first, second, strict=True)):
            yield from _iter_differing_paths(*pair, f"{path}[{index}]")
    elif first != second:
        yield path


def diff_events(first: ClusterSnapshot, second: ClusterSnapshot) -> tuple[Counter[str], Counter[str]]:
    """Count, by reason, the event occurrences that only one of the two states contains.

    Return one counter for `first` and one for `second`.
    """
    old_counts = _count_events(first)
    new_counts = _count_events(second)
    return _subtract_counts(old_counts, new_counts), _subtract_counts(new_counts, old_counts)


def _count_events(state: ClusterSnapshot) -> dict[tuple[str, str], int]:
    """Return the occurrence count of each event, keyed by UID and reason."""
    counts: dict[tuple[str, str], int] = {}
    for key, obj in state.objects.items():
        if key.kind == "Event":
            series = (obj.get("series") or {}).get("count")
            reason = str(obj.get("reason") or "")
            counts[str(obj["metadata"].get("uid")), reason] = int(series or obj.get("count") or 1)
    return counts


def _subtract_counts(counts: Mapping[tuple[str, str], int], baseline: Mapping[tuple[str, str], int]) -> Counter[str]:
    excess: Counter[str] = Counter()
    for event, count in counts.items():
        if count > baseline.get(event, 0):
            excess[event[1]] += count - baseline.get(event, 0)
    return excess


EVICTION_REASONS = ("Evicted", "TaintManagerEviction", "Preempted", "EvictionByEvictionAPI")
KILL_REASONS = ("Killing",)


@dataclass(frozen=True, slots=True)
class Comparison:
    """The differences between two cluster states. `events` is the result of `diff_events`."""

    left: ClusterSnapshot
    right: ClusterSnapshot
    pods: Sequence[PlacementDiff]
    nodes: Sequence[NodeChange]
    events: tuple[Counter[str], Counter[str]]
    kinds: Mapping[str, KindDiff]

    @property
    def is_equal(self) -> bool:
        return not (self.pods or self.nodes or self.kinds or any(self.events))

    @property
    def diverged_at(self) -> float | None:
        """The Unix time at which the two states diverged, or None if it is unknown.

        This is the most recent fork time if either state is a fork, and the time of the first state otherwise.
        """
        fork_times = [state.forked_at for state in (self.left, self.right) if state.forked_at is not None]
        return max(fork_times) if fork_times else self.left.time

    @property
    def elapsed(self) -> float | None:
        """Seconds from `diverged_at` to the second state, or None if unknown."""
        if self.diverged_at is None or self.right.time is None:
            return None
        return max(0.0, self.right.time - self.diverged_at)

    def count_pod_changes(self, *change_types: str) -> int:
        return sum(pod.what in change_types for pod in self.pods)

    @property
    def restarts(self) -> int:
        return sum(pod.restarts for pod in self.pods)

    def count_events(self, reasons: Sequence[str]) -> int:
        """Count the events with one of these reasons that occurred only in the second state."""
        return sum(self.events[1][reason] for reason in reasons)

    def format_offset(self, at: str) -> str:
        """Format the time from `diverged_at` to the RFC 3339 timestamp `at` as a duration.

        Return "" if either time is unknown or if `at` is before `diverged_at`.
        """
        if not at or self.diverged_at is None:
            return ""
        offset = parse_time(at) - self.diverged_at
        return format_duration(round(offset, 3)) if offset >= 0 else ""

    def build_summary(self) -> JsonObject:
        return {
            "moved": self.count_pod_changes(MOVED),
            "pending": self.count_pod_changes(PENDING),
            "lost": self.count_pod_changes(LOST),
            "new": self.count_pod_changes(NEW),
            "replaced": self.count_pod_changes(REPLACED),
            "restarts": self.restarts,
            "evicted": self.count_events(EVICTION_REASONS),
            "killed": self.count_events(KILL_REASONS),
            "nodes": len(self.nodes),
        }

    def to_api_object(self) -> JsonObject:
        """Return the comparison as an API object for JSON or YAML output."""
        return {
            "apiVersion": API_VERSION,
            "kind": "Comparison",
            "first": _describe_state(self.left),
            "second": _describe_state(self.right),
            "equal": self.is_equal,
            "after": format_duration(round(self.elapsed, 3)) if self.elapsed is not None else None,
            "summary": self.build_summary(),
            "pods": [{**asdict(pod), "phases": list(pod.phases)} for pod in self.pods],
            "nodes": [asdict(node) for node in self.nodes],
            "events": {"first": dict(self.events[0]), "second": dict(self.events[1])},
            "objects": {title: asdict(kind) for title, kind in self.kinds.items()},
        }


def _describe_state(state: ClusterSnapshot) -> JsonObject:
    return {"name": state.name, "time": format_rfc3339_micro(state.time) if state.time is not None else None}


def compare(first: ClusterSnapshot, second: ClusterSnapshot) -> Comparison:
    """Compute the changes from the first state to the second."""
    changed = [pod for pod in diff_placements(first, second) if pod.what]
    return Comparison(
        first, second, changed, diff_nodes(first, second), diff_events(first, second), diff_objects(first, second)
    )
