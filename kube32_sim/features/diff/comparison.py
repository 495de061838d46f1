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
from kube32_sim.features.diff.states import Key, State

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
MOST_OWNERS = 8
_RUNNING = ("Pending", "Running")


@dataclass(frozen=True, slots=True)
class Placement:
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


def matched(one: State, other: State) -> Iterator[tuple[Key | None, Key | None]]:
    """Pods of both: those of one name, then those of one owner in the order in which they were made."""
    mine, theirs = one.of("Pod"), other.of("Pod")
    for key in mine:
        if key in theirs:
            yield key, key
    left, right = _by_owner(one, mine.keys() - theirs.keys()), _by_owner(other, theirs.keys() - mine.keys())
    for owner in sorted(left.keys() | right.keys()):
        yield from zip_longest(left[owner], right[owner])


def _by_owner(state: State, keys: Iterable[Key]) -> dict[tuple[str, str, str], list[Key]]:
    found: dict[tuple[str, str, str], list[Key]] = defaultdict(list)
    for key in keys:
        owner = owner_of(state, key)
        # a pod of nobody is nobody else's match
        found[key.namespace, owner or f"Pod/{key.name}", _ordinal(state, key)].append(key)
    for pods in found.values():
        pods.sort(key=lambda key: (state.objects[key]["metadata"].get("creationTimestamp") or "", key.name))
    return found


def owner_of(state: State, key: Key) -> str:
    """`Deployment/web`: the first of a pod's owners that has none itself; "" for a pod of nobody."""
    obj: JsonObject | None = state.objects[key]
    found = ""
    for _ in range(MOST_OWNERS):  # some may own each other
        if obj is None:
            break
        owners = obj["metadata"].get("ownerReferences") or ()
        owner = next((one for one in owners if one.get("controller")), None)
        if owner is None:
            return found
        found = f"{owner.get('kind', '')}/{owner.get('name', '')}"
        group = str(owner.get("apiVersion", "")).rpartition("/")[0]
        obj = state.objects.get(Key(group, owner.get("kind", ""), key.namespace, owner.get("name", "")))
    return found


def _ordinal(state: State, key: Key) -> str:
    """What tells the pods of one owner apart, where that is not only chance: a DaemonSet has one a node."""
    owners = state.objects[key]["metadata"].get("ownerReferences") or ()
    if any(owner.get("kind") == "DaemonSet" for owner in owners):
        return _node(state.objects[key])
    labels = state.objects[key]["metadata"].get("labels") or {}
    return str(labels.get("batch.kubernetes.io/job-completion-index") or "")


def placements(one: State, other: State) -> list[Placement]:
    """Of all pods of both, in the order of their names."""
    made = [_placement(one, other, *keys) for keys in matched(one, other)]
    return sorted(made, key=lambda each: each.pod or each.became)


def _placement(one: State, other: State, mine: Key | None, theirs: Key | None) -> Placement:
    before = one.objects[mine] if mine is not None else None
    after = other.objects[theirs] if theirs is not None else None
    owner = owner_of(other, theirs) if theirs is not None else owner_of(one, mine) if mine is not None else ""
    restarts = 0
    if before is not None and after is not None:
        same = before["metadata"].get("uid") == after["metadata"].get("uid")
        restarts = max(0, _restarts(after) - (_restarts(before) if same else 0))
    return Placement(
        pod=_title(mine),
        became=_title(theirs),
        owner=owner,
        before=_node(before),
        after=_node(after),
        phases=(_phase(before), _phase(after)),
        what=_word(before, after, restarts),
        restarts=restarts,
        at=_when(before, after),
    )


def _word(before: JsonObject | None, after: JsonObject | None, restarts: int) -> str:
    if before is None or after is None:
        if before is not None:
            return LOST
        return NEW if _node(after) else PENDING
    there, now = _node(before), _node(after)
    if not now and _phase(after) in _RUNNING:
        return PENDING if there else ""
    if there != now:
        return MOVED if there else PLACED
    if before["metadata"].get("uid") != after["metadata"].get("uid"):
        return REPLACED
    if restarts:
        return RESTARTED
    return CHANGED if _phase(before) != _phase(after) else ""


def _when(before: JsonObject | None, after: JsonObject | None) -> str:
    """When the pod came to where it is now."""
    if after is None:
        return ""
    status = after.get("status") or {}
    conditions = {one.get("type"): one.get("lastTransitionTime") for one in status.get("conditions") or ()}
    if before is not None and _node(before) == _node(after):
        runs = [((one.get("state") or {}).get("running") or {}).get("startedAt") for one in _containers(after)]
        times: list[str] = [time for time in runs if time]
        return max(times, default=str(conditions.get("Ready") or ""))
    return str(conditions.get("PodScheduled") or after["metadata"].get("creationTimestamp") or "")


def _title(key: Key | None) -> str:
    return f"{key.namespace}/{key.name}" if key is not None else ""


def _node(pod: JsonObject | None) -> str:
    return str(((pod or {}).get("spec") or {}).get("nodeName") or "")


def _phase(pod: JsonObject | None) -> str:
    return str(((pod or {}).get("status") or {}).get("phase") or "")


def _containers(pod: JsonObject) -> list[JsonObject]:
    return list((pod.get("status") or {}).get("containerStatuses") or ())


def _restarts(pod: JsonObject) -> int:
    return sum(int(one.get("restartCount") or 0) for one in _containers(pod))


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


def nodes(one: State, other: State) -> list[NodeChange]:
    """Those whose state differs, by name."""
    mine, theirs = one.of("Node"), other.of("Node")
    found = []
    for key in sorted(mine.keys() | theirs.keys()):
        before, after = _state(mine.get(key)), _state(theirs.get(key))
        fault = _fault(theirs.get(key))
        if before != after or fault != _fault(mine.get(key)):
            at = str(_ready(theirs.get(key)).get("lastTransitionTime") or "") if before != after else ""
            found.append(NodeChange(key.name, before, after, fault, at))
    return found


def _ready(node: JsonObject | None) -> JsonObject:
    conditions = ((node or {}).get("status") or {}).get("conditions") or ()
    return next((one for one in conditions if one.get("type") == "Ready"), {})


def _state(node: JsonObject | None) -> str:
    if node is None:
        return GONE
    ready = _ready(node).get("status")
    word = "Ready" if ready == "True" else "NotReady"
    return f"{word},SchedulingDisabled" if (node.get("spec") or {}).get("unschedulable") else word


def _fault(node: JsonObject | None) -> str:
    return str((((node or {}).get("metadata") or {}).get("annotations") or {}).get(FAULT) or "")


_LEFT_OUT = frozenset((("coordination.k8s.io", "Lease"), ("", "Event"), ("events.k8s.io", "Event")))
"""Heartbeats, and what is counted by itself."""
_OF_WRITES = frozenset(("resourceVersion", "managedFields", "generation"))
"""Metadata that tell of writes, not of what an object is."""
_HERE = frozenset((("", "Endpoints"), ("discovery.k8s.io", "EndpointSlice"), ("", "Service")))
"""Types whose object default/kubernetes says where the server itself is."""
_BEATS = frozenset(("lastHeartbeatTime", "lastProbeTime", "observedGeneration"))
MOST_FIELDS = 20


@dataclass(slots=True)
class Kind:
    """Of one kind, by `namespace/name`.  changed: with the fields that differ, as paths."""

    added: list[str] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    changed: dict[str, list[str]] = field(default_factory=dict)


def kinds(one: State, other: State) -> dict[str, Kind]:
    """By `kind.group`, those of which anything differs."""
    found: dict[str, Kind] = {}
    for mine, theirs in _pairs(one, other):
        key = mine or theirs
        if key is None or _is_left_out(key):
            continue
        title = f"{key.kind}.{key.group}" if key.group else key.kind
        called = f"{key.namespace}/{key.name}" if key.namespace else key.name
        if theirs is None:
            found.setdefault(title, Kind()).removed.append(called)
        elif mine is None:
            found.setdefault(title, Kind()).added.append(called)
        elif fields := differing(_shown(one.objects[mine]), _shown(other.objects[theirs])):
            found.setdefault(title, Kind()).changed[called] = fields
    return {title: found[title] for title in sorted(found)}


def _pairs(one: State, other: State) -> Iterator[tuple[Key | None, Key | None]]:
    for key in sorted(one.objects.keys() | other.objects.keys()):
        if (key.group, key.kind) != ("", "Pod"):
            yield key if key in one.objects else None, key if key in other.objects else None
    yield from matched(one, other)


def _is_left_out(key: Key) -> bool:
    kind = key.group, key.kind
    return kind in _LEFT_OUT or (kind in _HERE and (key.namespace, key.name) == ("default", "kubernetes"))


def _shown(obj: JsonObject) -> JsonObject:
    """Without what tells of writes only."""
    metadata = {name: value for name, value in (obj.get("metadata") or {}).items() if name not in _OF_WRITES}
    return {**obj, "metadata": metadata, "apiVersion": ""}


def differing(one: Any, other: Any, path: str = "") -> list[str]:
    """Paths of the fields that differ, `spec.template.spec.containers[0].image`; no values: they may be secret."""
    found: list[str] = []
    for place in _walk(one, other, path):
        found.append(place)
        if len(found) > MOST_FIELDS:
            return [*found[:MOST_FIELDS], "…"]
    return found


def _walk(one: Any, other: Any, path: str) -> Iterator[str]:
    if isinstance(one, dict) and isinstance(other, dict):
        for name in sorted(one.keys() | other.keys()):
            if name not in _BEATS:
                yield from _walk(one.get(name), other.get(name), f"{path}.{name}" if path else name)
    elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        for number, pair in enumerate(zip(one, other, strict=True)):
            yield from _walk(*pair, f"{path}[{number}]")
    elif one != other:
        yield path


def told(one: State, other: State) -> tuple[Counter[str], Counter[str]]:
    """How often what was told on one side only, by reason: (the first, the second)."""
    mine, theirs = _counts(one), _counts(other)
    return _more(mine, theirs), _more(theirs, mine)


def _counts(state: State) -> dict[tuple[str, str], int]:
    """By uid and reason."""
    found: dict[tuple[str, str], int] = {}
    for key, obj in state.objects.items():
        if key.kind == "Event":
            series = (obj.get("series") or {}).get("count")
            reason = str(obj.get("reason") or "")
            found[str(obj["metadata"].get("uid")), reason] = int(series or obj.get("count") or 1)
    return found


def _more(these: Mapping[tuple[str, str], int], those: Mapping[tuple[str, str], int]) -> Counter[str]:
    counted: Counter[str] = Counter()
    for event, count in these.items():
        if count > those.get(event, 0):
            counted[event[1]] += count - those.get(event, 0)
    return counted


EVICTIONS = ("Evicted", "TaintManagerEviction", "Preempted", "EvictionByEvictionAPI")
KILLS = ("Killing",)


@dataclass(frozen=True, slots=True)
class Comparison:
    """pods: those of which anything differs.  events: by reason, (of the first only, of the second only)."""

    one: State
    other: State
    pods: Sequence[Placement]
    nodes: Sequence[NodeChange]
    events: tuple[Counter[str], Counter[str]]
    kinds: Mapping[str, Kind]

    @property
    def equal(self) -> bool:
        return not (self.pods or self.nodes or self.kinds or any(self.events))

    @property
    def begun(self) -> float | None:
        """When their ways parted, as far as is known."""
        known = [state.begun for state in (self.one, self.other) if state.begun is not None]
        return max(known) if known else self.one.time

    @property
    def passed(self) -> float | None:
        """Seconds from there to the second state; None where that is not known."""
        if self.begun is None or self.other.time is None:
            return None
        return max(0.0, self.other.time - self.begun)

    def count(self, *words: str) -> int:
        return sum(pod.what in words for pod in self.pods)

    @property
    def restarts(self) -> int:
        return sum(pod.restarts for pod in self.pods)

    def happened(self, reasons: Sequence[str]) -> int:
        """How often any of these was told on the second side only."""
        return sum(self.events[1][reason] for reason in reasons)

    def after(self, at: str) -> str:
        """How long after their ways parted something was: `50s`; "" where that is not known, or it was before."""
        if not at or self.begun is None:
            return ""
        passed = parse_time(at) - self.begun
        return format_duration(round(passed, 3)) if passed >= 0 else ""

    def summary(self) -> JsonObject:
        return {
            "moved": self.count(MOVED),
            "pending": self.count(PENDING),
            "lost": self.count(LOST),
            "new": self.count(NEW),
            "replaced": self.count(REPLACED),
            "restarts": self.restarts,
            "evicted": self.happened(EVICTIONS),
            "killed": self.happened(KILLS),
            "nodes": len(self.nodes),
        }

    def object(self) -> JsonObject:
        """With apiVersion and kind, for programs."""
        return {
            "apiVersion": API_VERSION,
            "kind": "Comparison",
            "first": _side(self.one),
            "second": _side(self.other),
            "equal": self.equal,
            "after": format_duration(round(self.passed, 3)) if self.passed is not None else None,
            "summary": self.summary(),
            "pods": [{**asdict(pod), "phases": list(pod.phases)} for pod in self.pods],
            "nodes": [asdict(node) for node in self.nodes],
            "events": {"first": dict(self.events[0]), "second": dict(self.events[1])},
            "objects": {title: asdict(kind) for title, kind in self.kinds.items()},
        }


def _side(state: State) -> JsonObject:
    return {"name": state.name, "time": rfc3339_micro(state.time) if state.time is not None else None}


def compare(one: State, other: State) -> Comparison:
    """What is different in the second."""
    changed = [pod for pod in placements(one, other) if pod.what]
    return Comparison(one, other, changed, nodes(one, other), told(one, other), kinds(one, other))
