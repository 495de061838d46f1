"""Compare the pod placements, nodes and objects of two cluster states."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from itertools import zip_longest
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time, rfc3339_micro
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.features.diff.states import ClusterSnapshot, ObjectKey

MOVED, PENDING, LOST, NEW, PLACED, REPLACED, RESTARTED, CHANGED = (
    "moved",
    "pending",
    "lost",
    "new",
    "placed",
    "replaced",
    "restarted",
    "changed",
)
MAX_OWNER_DEPTH = 8
_ACTIVE_PHASES = ("Pending", "Running")


@dataclass(frozen=True, slots=True)
class PlacementDiff:
    """One pod on both sides; what: the word for the difference, "" where there is none.

    before, after: nodes, "" for none.  restarts: how many more there were.  at: when, RFC 3339, "" where nothing says.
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


def pair_pods(one: ClusterSnapshot, other: ClusterSnapshot) -> Iterator[tuple[ObjectKey | None, ObjectKey | None]]:
    """Pods of both: those of one name, then those of one owner in the order in which they were made."""
    mine, theirs = one.of_kind("Pod"), other.of_kind("Pod")
    for key in mine:
        if key in theirs:
            yield key, key
    left, right = _group_by_owner(one, mine.keys() - theirs.keys()), _group_by_owner(other, theirs.keys() - mine.keys())
    for owner in sorted(left.keys() | right.keys()):
        yield from zip_longest(left[owner], right[owner])


def _group_by_owner(state: ClusterSnapshot, keys: Iterable[ObjectKey]) -> dict[tuple[str, str, str], list[ObjectKey]]:
    found: dict[tuple[str, str, str], list[ObjectKey]] = defaultdict(list)
    for key in keys:
        owner = root_owner(state, key)
        # a pod of nobody is nobody else's match
        found[key.namespace, owner or f"Pod/{key.name}", _ordinal(state, key)].append(key)
    for pods in found.values():
        pods.sort(key=lambda key: (state.objects[key]["metadata"].get("creationTimestamp") or "", key.name))
    return found


def root_owner(state: ClusterSnapshot, key: ObjectKey) -> str:
    """`Deployment/web`: the first of a pod's owners that has none itself; "" for a pod of nobody."""
    obj: JsonObject | None = state.objects[key]
    found = ""
    for _ in range(MAX_OWNER_DEPTH):  # some may own each other
        if obj is None:
            break
        owners = obj["metadata"].get("ownerReferences") or ()
        owner = next((one for one in owners if one.get("controller")), None)
        if owner is None:
            return found
        found = f"{owner.get('kind', '')}/{owner.get('name', '')}"
        group = str(owner.get("apiVersion", "")).rpartition("/")[0]
        obj = state.objects.get(ObjectKey(group, owner.get("kind", ""), key.namespace, owner.get("name", "")))
    return found


def _ordinal(state: ClusterSnapshot, key: ObjectKey) -> str:
    """What tells the pods of one owner apart, where that is not only chance: a DaemonSet has one a node."""
    owners = state.objects[key]["metadata"].get("ownerReferences") or ()
    if any(owner.get("kind") == "DaemonSet" for owner in owners):
        return _node(state.objects[key])
    labels = state.objects[key]["metadata"].get("labels") or {}
    return str(labels.get("batch.kubernetes.io/job-completion-index") or "")


def diff_placements(one: ClusterSnapshot, other: ClusterSnapshot) -> list[PlacementDiff]:
    """Of all pods of both, in the order of their names."""
    made = [_diff_pod(one, other, *keys) for keys in pair_pods(one, other)]
    return sorted(made, key=lambda each: each.pod or each.became)


def _diff_pod(
    one: ClusterSnapshot, other: ClusterSnapshot, mine: ObjectKey | None, theirs: ObjectKey | None
) -> PlacementDiff:
    before = one.objects[mine] if mine is not None else None
    after = other.objects[theirs] if theirs is not None else None
    owner = root_owner(other, theirs) if theirs is not None else root_owner(one, mine) if mine is not None else ""
    restarts = 0
    if before is not None and after is not None:
        same = before["metadata"].get("uid") == after["metadata"].get("uid")
        restarts = max(0, _restarts(after) - (_restarts(before) if same else 0))
    return PlacementDiff(
        pod=_format_key(mine),
        became=_format_key(theirs),
        owner=owner,
        before=_node(before),
        after=_node(after),
        phases=(_phase(before), _phase(after)),
        what=_classify_change(before, after, restarts),
        restarts=restarts,
        at=_change_time(before, after),
    )


def _classify_change(before: JsonObject | None, after: JsonObject | None, restarts: int) -> str:
    if before is None or after is None:
        if before is not None:
            return LOST
        return NEW if _node(after) else PENDING
    there, now = _node(before), _node(after)
    if not now and _phase(after) in _ACTIVE_PHASES:
        return PENDING if there else ""
    if there != now:
        return MOVED if there else PLACED
    if before["metadata"].get("uid") != after["metadata"].get("uid"):
        return REPLACED
    if restarts:
        return RESTARTED
    return CHANGED if _phase(before) != _phase(after) else ""


def _change_time(before: JsonObject | None, after: JsonObject | None) -> str:
    """When the pod came to where it is now."""
    if after is None:
        return ""
    status = after.get("status") or {}
    conditions = {one.get("type"): one.get("lastTransitionTime") for one in status.get("conditions") or ()}
    if before is not None and _node(before) == _node(after):
        runs = [((one.get("state") or {}).get("running") or {}).get("startedAt") for one in _container_statuses(after)]
        times: list[str] = [time for time in runs if time]
        return max(times, default=str(conditions.get("Ready") or ""))
    return str(conditions.get("PodScheduled") or after["metadata"].get("creationTimestamp") or "")


def _format_key(key: ObjectKey | None) -> str:
    return f"{key.namespace}/{key.name}" if key is not None else ""


def _node(pod: JsonObject | None) -> str:
    return str(((pod or {}).get("spec") or {}).get("nodeName") or "")


def _phase(pod: JsonObject | None) -> str:
    return str(((pod or {}).get("status") or {}).get("phase") or "")


def _container_statuses(pod: JsonObject) -> list[JsonObject]:
    return list((pod.get("status") or {}).get("containerStatuses") or ())


def _restarts(pod: JsonObject) -> int:
    return sum(int(one.get("restartCount") or 0) for one in _container_statuses(pod))


GONE = "gone"


@dataclass(frozen=True, slots=True)
class NodeChange:
    """before, after: as kubectl words it (`Ready`, `NotReady`, `Unknown`, with `,SchedulingDisabled`), `gone`.

    fault: of its board, by the annotation, afterwards.  at: when readiness changed, RFC 3339, or "".
    """

    name: str
    before: str
    after: str
    fault: str
    at: str


def diff_nodes(one: ClusterSnapshot, other: ClusterSnapshot) -> list[NodeChange]:
    """Those whose state differs, by name."""
    mine, theirs = one.of_kind("Node"), other.of_kind("Node")
    found = []
    for key in sorted(mine.keys() | theirs.keys()):
        before, after = _format_status(mine.get(key)), _format_status(theirs.get(key))
        fault = _fault(theirs.get(key))
        if before != after or fault != _fault(mine.get(key)):
            at = str(_ready_condition(theirs.get(key)).get("lastTransitionTime") or "") if before != after else ""
            found.append(NodeChange(key.name, before, after, fault, at))
    return found


def _ready_condition(node: JsonObject | None) -> JsonObject:
    conditions = ((node or {}).get("status") or {}).get("conditions") or ()
    return next((one for one in conditions if one.get("type") == "Ready"), {})


def _format_status(node: JsonObject | None) -> str:
    if node is None:
        return GONE
    ready = _ready_condition(node).get("status")
    word = "Ready" if ready == "True" else "NotReady"
    return f"{word},SchedulingDisabled" if (node.get("spec") or {}).get("unschedulable") else word


def _fault(node: JsonObject | None) -> str:
    return str((((node or {}).get("metadata") or {}).get("annotations") or {}).get(FAULT) or "")


_IGNORED_KINDS = frozenset((("coordination.k8s.io", "Lease"), ("", "Event"), ("events.k8s.io", "Event")))
"""Heartbeats, and what is counted by itself."""
_IGNORED_METADATA = frozenset(("resourceVersion", "managedFields", "generation"))
"""Metadata that tell of writes, not of what an object is."""
_APISERVER_SERVICE_KINDS = frozenset((("", "Endpoints"), ("discovery.k8s.io", "EndpointSlice"), ("", "Service")))
"""Types whose object default/kubernetes says where the server itself is."""
_VOLATILE_FIELDS = frozenset(("lastHeartbeatTime", "lastProbeTime", "observedGeneration"))
MAX_FIELDS = 20


@dataclass(slots=True)
class KindDiff:
    """Of one kind, by `namespace/name`.  changed: with the fields that differ, as paths."""

    added: list[str] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    changed: dict[str, list[str]] = field(default_factory=dict)


def diff_objects(one: ClusterSnapshot, other: ClusterSnapshot) -> dict[str, KindDiff]:
    """By `kind.group`, those of which anything differs."""
    found: dict[str, KindDiff] = {}
    for mine, theirs in _pair_objects(one, other):
        key = mine or theirs
        if key is None or _is_ignored(key):
            continue
        title = f"{key.kind}.{key.group}" if key.group else key.kind
        called = f"{key.namespace}/{key.name}" if key.namespace else key.name
        if theirs is None:
            found.setdefault(title, KindDiff()).removed.append(called)
        elif mine is None:
            found.setdefault(title, KindDiff()).added.append(called)
        elif fields := diff_fields(_normalize(one.objects[mine]), _normalize(other.objects[theirs])):
            found.setdefault(title, KindDiff()).changed[called] = fields
    return {title: found[title] for title in sorted(found)}


def _pair_objects(one: ClusterSnapshot, other: ClusterSnapshot) -> Iterator[tuple[ObjectKey | None, ObjectKey | None]]:
    for key in sorted(one.objects.keys() | other.objects.keys()):
        if (key.group, key.kind) != ("", "Pod"):
            yield key if key in one.objects else None, key if key in other.objects else None
    yield from pair_pods(one, other)


def _is_ignored(key: ObjectKey) -> bool:
    kind = key.group, key.kind
    return kind in _IGNORED_KINDS or (
        kind in _APISERVER_SERVICE_KINDS and (key.namespace, key.name) == ("default", "kubernetes")
    )


def _normalize(obj: JsonObject) -> JsonObject:
    """Without what tells of writes only."""
    metadata = {name: value for name, value in (obj.get("metadata") or {}).items() if name not in _IGNORED_METADATA}
    return {**obj, "metadata": metadata, "apiVersion": ""}


def diff_fields(one: Any, other: Any, path: str = "") -> list[str]:
    """Paths of the fields that differ, `spec.template.spec.containers[0].image`; no values: they may be secret."""
    found: list[str] = []
    for place in _walk(one, other, path):
        found.append(place)
        if len(found) > MAX_FIELDS:
            return [*found[:MAX_FIELDS], "…"]
    return found


def _walk(one: Any, other: Any, path: str) -> Iterator[str]:
    if isinstance(one, dict) and isinstance(other, dict):
        for name in sorted(one.keys() | other.keys()):
            if name not in _VOLATILE_FIELDS:
                yield from _walk(one.get(name), other.get(name), f"{path}.{name}" if path else name)
    elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        for number, pair in enumerate(zip(one, other, strict=True)):
            yield from _walk(*pair, f"{path}[{number}]")
    elif one != other:
        yield path


def diff_events(one: ClusterSnapshot, other: ClusterSnapshot) -> tuple[Counter[str], Counter[str]]:
    """How often what was told on one side only, by reason: (the first, the second)."""
    mine, theirs = _count_events(one), _count_events(other)
    return _subtract_counts(mine, theirs), _subtract_counts(theirs, mine)


def _count_events(state: ClusterSnapshot) -> dict[tuple[str, str], int]:
    """By uid and reason."""
    found: dict[tuple[str, str], int] = {}
    for key, obj in state.objects.items():
        if key.kind == "Event":
            series = (obj.get("series") or {}).get("count")
            reason = str(obj.get("reason") or "")
            found[str(obj["metadata"].get("uid")), reason] = int(series or obj.get("count") or 1)
    return found


def _subtract_counts(these: Mapping[tuple[str, str], int], those: Mapping[tuple[str, str], int]) -> Counter[str]:
    counted: Counter[str] = Counter()
    for event, count in these.items():
        if count > those.get(event, 0):
            counted[event[1]] += count - those.get(event, 0)
    return counted


EVICTION_REASONS = ("Evicted", "TaintManagerEviction", "Preempted", "EvictionByEvictionAPI")
KILL_REASONS = ("Killing",)


@dataclass(frozen=True, slots=True)
class Comparison:
    """pods: those of which anything differs.  events: by reason, (of the first only, of the second only)."""

    left: ClusterSnapshot
    right: ClusterSnapshot
    pods: Sequence[PlacementDiff]
    nodes: Sequence[NodeChange]
    events: tuple[Counter[str], Counter[str]]
    kinds: Mapping[str, KindDiff]

    @property
    def equal(self) -> bool:
        return not (self.pods or self.nodes or self.kinds or any(self.events))

    @property
    def diverged_at(self) -> float | None:
        """When their ways parted, as far as is known."""
        known = [state.forked_at for state in (self.left, self.right) if state.forked_at is not None]
        return max(known) if known else self.left.time

    @property
    def elapsed(self) -> float | None:
        """Seconds from there to the second state; None where that is not known."""
        if self.diverged_at is None or self.right.time is None:
            return None
        return max(0.0, self.right.time - self.diverged_at)

    def count(self, *words: str) -> int:
        return sum(pod.what in words for pod in self.pods)

    @property
    def restarts(self) -> int:
        return sum(pod.restarts for pod in self.pods)

    def count_events(self, reasons: Sequence[str]) -> int:
        """How often any of these was told on the second side only."""
        return sum(self.events[1][reason] for reason in reasons)

    def format_offset(self, at: str) -> str:
        """How long after their ways parted something was: `50s`; "" where that is not known, or it was before."""
        if not at or self.diverged_at is None:
            return ""
        passed = parse_time(at) - self.diverged_at
        return format_duration(round(passed, 3)) if passed >= 0 else ""

    def summary(self) -> JsonObject:
        return {
            "moved": self.count(MOVED),
            "pending": self.count(PENDING),
            "lost": self.count(LOST),
            "new": self.count(NEW),
            "replaced": self.count(REPLACED),
            "restarts": self.restarts,
            "evicted": self.count_events(EVICTION_REASONS),
            "killed": self.count_events(KILL_REASONS),
            "nodes": len(self.nodes),
        }

    def object(self) -> JsonObject:
        """With apiVersion and kind, for programs."""
        return {
            "apiVersion": API_VERSION,
            "kind": "Comparison",
            "first": _describe_state(self.left),
            "second": _describe_state(self.right),
            "equal": self.equal,
            "after": format_duration(round(self.elapsed, 3)) if self.elapsed is not None else None,
            "summary": self.summary(),
            "pods": [{**asdict(pod), "phases": list(pod.phases)} for pod in self.pods],
            "nodes": [asdict(node) for node in self.nodes],
            "events": {"first": dict(self.events[0]), "second": dict(self.events[1])},
            "objects": {title: asdict(kind) for title, kind in self.kinds.items()},
        }


def _describe_state(state: ClusterSnapshot) -> JsonObject:
    return {"name": state.name, "time": rfc3339_micro(state.time) if state.time is not None else None}


def compare(one: ClusterSnapshot, other: ClusterSnapshot) -> Comparison:
    """What is different in the second."""
    changed = [pod for pod in diff_placements(one, other) if pod.what]
    return Comparison(one, other, changed, diff_nodes(one, other), diff_events(one, other), diff_objects(one, other))
