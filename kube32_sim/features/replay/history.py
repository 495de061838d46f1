"""Track pod placements so that two runs can be compared.

Generated names differ between runs, so a pod's key is its owner and a sequence number, such as
`default/Deployment/web#3`. A standalone pod with a fixed name is keyed by that name.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any, NamedTuple

from kube32_sim.apimachinery.types import JsonObject

BOUND, EVICTED, GONE, UNSCHEDULABLE = (
    "Bound",
    "Evicted",
    "Gone",
    "Waits",
)  # GONE: deleted or finished
_TERMINAL_PHASES = ("Succeeded", "Failed")


@dataclass(frozen=True, slots=True)
class PlacementStep:
    """One change in a pod's placement. The field names are keys in recording files.

    Attributes:
        after: Seconds since the start of the run.
        pod: The pod's key, which is stable across runs.
        what: The type of step, such as `BOUND`.
        name: The pod's `namespace/name` in this run.
        why: The reason from the pod's status.
    """

    after: float
    pod: str
    what: str
    node: str = ""
    name: str = ""
    why: str = ""

    def to_json(self) -> JsonObject:
        return {key: value for key, value in asdict(self).items() if value != ""}


def parse_step(obj: Mapping[str, Any]) -> PlacementStep:
    """Parse a placement step. Raise ValueError if it is invalid."""
    after = obj.get("after")
    pod = obj.get("pod")
    step_type = obj.get("what")
    if (
        not isinstance(after, int | float)
        or not isinstance(pod, str)
        or step_type not in (BOUND, EVICTED, GONE, UNSCHEDULABLE)
    ):
        raise ValueError(f"invalid placement step: {dict(obj)!r}; it must have valid `after`, `pod` and `what` fields")
    return PlacementStep(
        float(after), pod, str(step_type), *(str(obj.get(key) or "") for key in ("node", "name", "why"))
    )


class ExistingPod(NamedTuple):
    """A summary of a pod that existed before the run started. Summaries sort by creation time, then by name."""

    created: str
    namespace: str
    name: str
    uid: str
    identity: str
    state: tuple[str, str]


def summarize_existing_pod(pod: JsonObject) -> ExistingPod:
    meta = pod["metadata"]
    names = meta["namespace"], meta["name"], meta["uid"]
    return ExistingPod(
        meta.get("creationTimestamp") or "", *names, compute_pod_identity(pod), _get_placement_state(pod)
    )


class PlacementTracker:
    """Tracker that converts pod changes into placement steps and gives each pod a key that is stable across runs."""

    def __init__(self, start_time: float) -> None:
        self._start_time = start_time
        self._sequence_numbers: Counter[str] = Counter()
        self._keys_by_uid: dict[str, str] = {}
        self._names: dict[str, str] = {}
        self._states: dict[str, tuple[str, str]] = {}

    def add_existing(self, pods: Iterable[ExistingPod]) -> None:
        """Register the pods that existed before the run started."""
        for pod in sorted(pods):
            self._states[pod.uid] = pod.state
            self._assign_key(pod.uid, pod.name, pod.identity)

    def observe(self, pod: JsonObject, now: float, *, deleted: bool = False) -> PlacementStep | None:
        """Process a pod's creation, update or deletion. Return a step if its placement changed."""
        metadata = pod["metadata"]
        uid = metadata["uid"]
        key = self._keys_by_uid.get(uid) or self._assign_key(uid, metadata["name"], compute_pod_identity(pod))
        before = self._states.get(uid, ("", ""))
        after = (GONE, "") if deleted else _get_placement_state(pod)
        if before == after or before[0] == GONE:
            return None
        self._states[uid] = after
        step_type, node = after
        if not step_type:
            if before[0] != BOUND:
                return None
            step_type = EVICTED
        name = f"{metadata['namespace']}/{metadata['name']}"
        return PlacementStep(
            round(now - self._start_time, 6), key, step_type, node, name, _describe_step_reason(pod, step_type)
        )

    def _assign_key(self, uid: str, name: str, identity: str) -> str:
        key = identity
        if identity.endswith("#"):
            self._sequence_numbers[identity] += 1
            key += str(self._sequence_numbers[identity])
        self._keys_by_uid[uid] = key
        self._names[key] = name
        return key

    def peek_next_key(self, pod: JsonObject) -> str:
        """Return the key that a pod would get if it were created now."""
        owner = compute_pod_identity(pod)
        return f"{owner}{self._sequence_numbers[owner] + 1}" if owner.endswith("#") else owner

    def get_pod_name(self, key: str) -> str | None:
        """Return the name of a pod in this run, or None if its key has not been seen."""
        return self._names.get(key)


def compute_pod_identity(pod: JsonObject) -> str:
    """Return an identifier for a pod that does not depend on its generated name.

    For a pod with a controller or `generateName`, this is a prefix ending in `#`, to which the caller appends a
    sequence number. For any other pod, it is `namespace/name`.
    """
    metadata = pod["metadata"]
    for owner in metadata.get("ownerReferences") or ():
        if owner.get("controller"):
            return f"{metadata['namespace']}/{owner['kind']}/{owner['name']}#"
    if metadata.get("generateName"):
        return f"{metadata['namespace']}/{metadata['generateName']}#"
    return f"{metadata['namespace']}/{metadata['name']}"


def _get_placement_state(pod: JsonObject) -> tuple[str, str]:
    """Return a pod's step type and node name, or two empty strings if the pod awaits a scheduling attempt."""
    status = pod.get("status") or {}
    if status.get("phase") in _TERMINAL_PHASES:
        return GONE, ""
    node = pod["spec"].get("nodeName") or ""
    if node:
        return BOUND, node
    return (UNSCHEDULABLE, "") if _find_condition(status, "PodScheduled").get("reason") == "Unschedulable" else ("", "")


def _describe_step_reason(pod: JsonObject, step_type: str) -> str:
    status = pod.get("status") or {}
    if step_type == UNSCHEDULABLE:
        return str(_find_condition(status, "PodScheduled").get("message") or "")
    if step_type == EVICTED:
        return str(_find_condition(status, "DisruptionTarget").get("message") or "")
    if status.get("reason"):
        return str(status["reason"])
    finished = (
        step_type == GONE and "deletionTimestamp" not in pod["metadata"] and status.get("phase") in _TERMINAL_PHASES
    )
    return f"its phase is {status['phase']}" if finished else ""


def _find_condition(status: JsonObject, kind: str) -> JsonObject:
    return next((condition for condition in status.get("conditions") or () if condition.get("type") == kind), {})


@dataclass(frozen=True, slots=True)
class Difference:
    """The first step at which one pod's history differs between two runs.

    `before` or `now` is None if that run has no such step. If `now` is None, `last` is the pod's final step in the new
    run.
    """

    pod: str
    before: PlacementStep | None
    now: PlacementStep | None
    last: PlacementStep | None = None

    def format_lines(self) -> Iterator[str]:
        """Yield the lines that describe the difference."""
        if self.before is None and self.now is not None:
            yield f"{self.pod}: unexpected step: {_format_step(self.now)}"
        elif self.now is None and self.before is not None:
            yield f"{self.pod}: missing step: {_format_step(self.before)}"
            if self.last is not None:
                yield f"{' ' * len(self.pod)}  last step in this run: {_format_step(self.last)}"
        elif self.before is not None and self.now is not None:
            yield f"{self.pod}: {_format_step(self.before)}"
            yield f"{' ' * len(self.pod)}  now {_format_step(self.now)}"


def _format_step(step: PlacementStep) -> str:
    label = {BOUND: f"bound to {step.node}", EVICTED: "evicted", GONE: "gone", UNSCHEDULABLE: "unschedulable"}[
        step.what
    ]
    reason = f": {step.why}" if step.why else ""
    return f"{label} at +{step.after:.3f}s{reason}"


def compare(before: Iterable[PlacementStep], now: Iterable[PlacementStep]) -> Sequence[Difference]:
    """Return the first differing step of each pod, in time order.

    Step times are ignored, and so are failed scheduling attempts that precede a binding, because both vary between
    real-time runs.
    """
    differences = []
    old_steps = _group_by_pod(before)
    new_steps = _group_by_pod(now)
    for pod in dict.fromkeys((*old_steps, *new_steps)):
        difference = _find_first_difference(pod, old_steps.get(pod, []), new_steps.get(pod, []))
        if difference is not None:
            differences.append(difference)
    return sorted(differences, key=lambda item: min(step.after for step in (item.before, item.now) if step is not None))


def _group_by_pod(steps: Iterable[PlacementStep]) -> Mapping[str, list[PlacementStep]]:
    by_pod: dict[str, list[PlacementStep]] = defaultdict(list)
    for step in steps:
        pod_steps = by_pod[step.pod]
        if pod_steps and pod_steps[-1].what == UNSCHEDULABLE and step.what in (BOUND, UNSCHEDULABLE):
            pod_steps.pop()
        pod_steps.append(step)
    return by_pod


def _find_first_difference(
    pod: str, before: Sequence[PlacementStep], now: Sequence[PlacementStep]
) -> Difference | None:
    for old, new in zip(before, now, strict=False):
        if (old.what, old.node) != (new.what, new.node):
            return Difference(pod, old, new)
    if len(before) > len(now):
        return Difference(pod, before[len(now)], None, now[-1] if now else None)
    return Difference(pod, None, now[len(before)]) if len(now) > len(before) else None
