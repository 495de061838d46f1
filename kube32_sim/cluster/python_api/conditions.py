"""Parse and evaluate the conditions of `wait_for`, which decide as `kubectl wait` and `kubectl rollout status` do."""

import json
import re
import traceback
from collections.abc import Callable, Coroutine, Iterator, Mapping
from functools import partial
from typing import Any, Protocol

from kube32_sim.apimachinery.meta import find_condition, get_conditions, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.usage_errors import UsageTypeError, UsageValueError
from kube32_sim.apis.apiextensions.jsonpath import JSONPath, JSONPathError
from kube32_sim.apis.sim.annotations import get_preemption
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, STATEFUL_SETS
from kube32_sim.cluster.python_api import single_object
from kube32_sim.cluster.python_api.outcomes import may_be_recreated
from kube32_sim.cluster.python_api.single_object import NotAListError, call_with_single_object

ROLLOUT_RESOURCES = (DEPLOYMENTS, DAEMONSETS, STATEFUL_SETS)
_MAX_FIELD_LENGTH = 2000  # characters in a message; a ConfigMap can have a megabyte of data
_PHASES = ("Pending", "Running", "Succeeded", "Failed", "Bound")
_WAITING_REASONS = (
    "CrashLoopBackOff",
    "ErrImagePull",
    "ImagePullBackOff",
    "CreateContainerConfigError",
    "CreateContainerError",
)
# What to wait for instead of a condition that a kind does not have.
_INTENDED_CONDITIONS = {
    ("apps/v1", "DaemonSet", "available"): "rollout",
    ("apps/v1", "DaemonSet", "ready"): "rollout",
    ("apps/v1", "Deployment", "ready"): "rollout",
    ("apps/v1", "StatefulSet", "available"): "rollout",
    ("apps/v1", "StatefulSet", "ready"): "rollout",
    ("batch/v1", "Job", "completed"): "condition=Complete",
    ("batch/v1", "Job", "succeeded"): "condition=Complete",
    ("v1", "Node", "notready"): "condition=Ready=Unknown",
}
# What a predicate raises for a field that is not set yet. `next` raises StopIteration if a list lacks the item.
_UNSET_FIELD_ERRORS = (LookupError, TypeError, StopIteration)


class WaitCondition(Protocol):
    """A condition to wait for. `text` is the condition as the user wrote it."""

    text: str

    def is_met(self, obj: JsonObject | None) -> bool:
        """Return whether the condition holds. `obj` is None if the object does not exist."""

    def describe(self, obj: JsonObject) -> str:
        """Describe the relevant state of the object for a timeout message."""


class _DeleteCondition:
    text = "delete"

    def is_met(self, obj: JsonObject | None) -> bool:
        return obj is None

    def describe(self, obj: JsonObject) -> str:
        metadata = obj["metadata"]
        if "deletionTimestamp" not in metadata:
            advice = "; if it is a replacement, pass the old object itself" if may_be_recreated(obj) else ""
            if preemption := get_preemption(obj):
                advice = f"; pod {preemption.preemptor} preempted it, but Kestrel keeps a victim that has no controller"
            return f"the object exists and has no deletionTimestamp{advice}"
        finalizers = ", ".join(metadata.get("finalizers") or ())
        text = f"terminating since {metadata['deletionTimestamp']}"
        return f"{text}; finalizers: {finalizers}" if finalizers else text


class _CreateCondition:
    text = "create"

    def is_met(self, obj: JsonObject | None) -> bool:
        return obj is not None

    def describe(self, obj: JsonObject) -> str:
        return "the object exists"


class _StatusCondition:
    """A wait condition that requires an entry in `status.conditions` to have a given status.

    The entry must not be of an older generation, according to its own `observedGeneration` or else the status's.
    """

    def __init__(self, text: str, kind: str, value: str) -> None:
        self.text = text
        self._kind = kind.lower()
        self._value = value.lower()

    def _find(self, obj: JsonObject) -> Mapping[str, Any] | None:
        conditions = get_conditions(obj)
        return next(
            (condition for condition in conditions if str(condition.get("type", "")).lower() == self._kind), None
        )

    def is_met(self, obj: JsonObject | None) -> bool:
        condition = self._find(obj) if obj is not None else None
        if obj is None or condition is None or str(condition.get("status", "")).lower() != self._value:
            return False
        return not _describe_staleness(obj, condition)

    def describe(self, obj: JsonObject) -> str:
        condition = self._find(obj)
        if condition is None:
            kinds = [str(item.get("type")) for item in get_conditions(obj)]
            text = f"condition not found; existing conditions: {', '.join(kinds) or 'none'}"
            if (phase := self._kind.capitalize()) in _PHASES and get_nested(obj, "status.phase"):
                text += f"; {phase} is a phase, so use jsonpath={{.status.phase}}={phase}"
            elif advice := _INTENDED_CONDITIONS.get((obj.get("apiVersion", ""), obj.get("kind", ""), self._kind)):
                text += f'; a {obj["kind"]} never has this condition, so use "{advice}"'
            return text
        if (self._kind, self._value) == ("ready", "false") and condition.get("reason") == "NodeStatusUnknown":
            return f"{format_condition(condition)}; for an unreachable node, use condition=Ready=Unknown"
        return "; ".join(filter(None, (format_condition(condition), _describe_staleness(obj, condition))))


def _describe_staleness(obj: JsonObject, condition: Mapping[str, Any]) -> str:
    """Say that a status condition is of an older generation than its object, or return "" if it is not."""
    generation = obj["metadata"].get("generation", 0)
    # Like kubectl, ignore a value that is not an integer. Argo Rollouts, for example, writes a string.
    values = (condition.get("observedGeneration"), obj["status"].get("observedGeneration"), generation)
    observed = next(value for value in values if isinstance(value, int))
    return f"that is for generation {observed}, but the object is at {generation}" if observed < generation else ""


class _RolloutCondition:
    """A wait condition that holds when `kubectl rollout status` would succeed."""

    text = "rollout"

    def is_met(self, obj: JsonObject | None) -> bool:
        if obj is not None and get_nested(obj, "spec.updateStrategy.type") == "OnDelete":
            raise UsageValueError(
                f"{obj['metadata']['name']} has no rollout to wait for, because its spec.updateStrategy.type is "
                "OnDelete and not RollingUpdate; wait for its pods instead"
            )
        return obj is not None and not self.describe(obj) and not find_rollout_failure(obj)

    def describe(self, obj: JsonObject) -> str:
        """Say what the rollout is waiting for, or return "" if there is nothing."""
        status = obj.get("status") or {}
        if not _is_observed(obj):
            return f"no controller has observed generation {obj['metadata']['generation']}"
        for field, minimum in _get_rollout_minimums(obj["kind"], obj["spec"], status).items():
            if status.get(field, 0) < minimum:
                return f"{field} is {status.get(field, 0)} of {minimum}"
        # Only a StatefulSet has these revisions. With a partition, they may differ for good.
        is_partitioned = get_nested(obj, "spec.updateStrategy.rollingUpdate") is not None
        if not is_partitioned and status.get("currentRevision") != status.get("updateRevision"):
            return f"not all pods are at revision {status.get('updateRevision')}"
        return ""


def _get_rollout_minimums(kind: str, spec: JsonObject, status: JsonObject) -> dict[str, int]:
    """Return the value that each count in a workload's status has to reach."""
    if kind == "DaemonSet":
        return dict.fromkeys(
            ("updatedNumberScheduled", "numberAvailable"), int(status.get("desiredNumberScheduled", 0))
        )
    if kind == "Deployment":  # `status.replicas` includes the old pods, which have to go.
        return dict.fromkeys(("updatedReplicas", "availableReplicas"), max(spec["replicas"], status.get("replicas", 0)))
    partition = get_nested(spec, "updateStrategy.rollingUpdate.partition")
    return {
        "readyReplicas": spec["replicas"],
        "updatedReplicas": 0 if partition is None else spec["replicas"] - partition,
    }


def _is_observed(workload: JsonObject) -> bool:
    return bool((get_nested(workload, "status.observedGeneration") or 0) >= workload["metadata"]["generation"])


def find_rollout_failure(workload: JsonObject) -> str:
    """Return why `kubectl rollout status` would give up on a workload, or "" if it would not."""
    is_late = find_condition(workload, "Progressing").get("reason") == "ProgressDeadlineExceeded"
    return (
        f"{workload['metadata']['name']} exceeded its progress deadline" if is_late and _is_observed(workload) else ""
    )


class _JsonPathCondition:
    """A wait condition that requires a JSONPath expression to select a single result equal to `value`.

    If `value` is None, any single result satisfies the condition, even an empty one.
    """

    def __init__(self, text: str, path: str, value: str | None) -> None:
        self.text = text
        self._path = JSONPath(re.sub(r"^(\{?)(?=\w)", r"\1.", path))
        self._value = value

    def is_met(self, obj: JsonObject | None) -> bool:
        try:
            values = self._path.find(obj) if obj is not None else []
        except JSONPathError as error:
            raise UsageValueError(f"{self.text!r}: {error}") from None
        if len(values) > 1 or (values and self._value is not None and isinstance(values[0], dict | list)):
            problem = "more than one value" if len(values) > 1 else "an object or a list"
            raise UsageValueError(f"{self._path.text} matches {problem}; select a single value, or pass a function")
        return bool(values) and (self._value is None or _format_value(values[0]).strip() == self._value.strip())

    def describe(self, obj: JsonObject) -> str:
        return f"{self._path.text} is {', '.join(map(_format_value, self._path.find(obj))) or 'not set'}"


class _PredicateCondition:
    """A wait condition that calls a user-supplied predicate with the object.

    If the predicate raises one of the `_UNSET_FIELD_ERRORS`, the condition is not met.
    """

    def __init__(self, predicate: Callable[[JsonObject], object], *, is_for_type: bool) -> None:
        self._predicate = partial(call_with_single_object, predicate) if is_for_type else predicate
        self.text = getattr(predicate, "__name__", repr(predicate))

    def is_met(self, obj: JsonObject | None) -> bool:
        try:
            result = obj is not None and self._predicate(obj)
        except NotAListError:
            raise
        except _UNSET_FIELD_ERRORS:
            return False
        except AttributeError as error:
            if isinstance(error.obj, dict) and error.obj == obj:
                error.args = (f'{error}; the function gets a dict, so write obj["status"]["phase"]',)
            raise
        # These objects are always true, so the wait would end without having checked anything.
        if isinstance(result, Coroutine):
            result.close()
            raise UsageTypeError(f"the wait condition {self.text} must be a plain function, not an async one")
        if isinstance(result, Iterator):
            raise UsageTypeError(f"the wait condition {self.text} returned an iterator; wrap it in any() or all()")
        return bool(result)

    def describe(self, obj: JsonObject) -> str:
        description = _describe_content(obj)
        try:
            result = self._predicate(obj)
        except _UNSET_FIELD_ERRORS as error:
            frames = traceback.extract_tb(error.__traceback__)
            frame = [each for each in frames if each.filename != single_object.__file__][-1]
            problem = f"{type(error).__name__}: {error}" if error.args else type(error).__name__
            return f"{problem}; {description}\n  raised at: {frame.filename}:{frame.lineno}"
        return f"the function returned None; {description}" if result is None else description


def _describe_content(obj: JsonObject) -> str:
    """Show an object's status or, if it has none, its other fields. Of a Secret, show only the keys."""
    if obj.get("kind") == "Secret":
        return f"data has the keys {json.dumps(sorted(obj.get('data') or ()))}"
    if "status" in obj:
        return f"status is {json.dumps(obj['status'], default=repr)}"
    fields = {name: value for name, value in obj.items() if name not in ("apiVersion", "kind", "metadata")}
    texts = (f"{name} is {json.dumps(value, default=repr, ensure_ascii=False)}" for name, value in fields.items())
    return "; ".join(map(_shorten, texts)) or "the object has only metadata"


def _shorten(text: str) -> str:
    return text if len(text) <= _MAX_FIELD_LENGTH else f"{text[:_MAX_FIELD_LENGTH]}..."


def _format_value(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


# As in kubectl, the braces and the first dot are optional, and a filter's `==` does not start the value.
_JSONPATH_PATTERN = re.compile(r"""['"]?(\{.*?\}|(?:==|[^{}=])+?)['"]?(?:=(?!=)(.+))?""", re.S)
_KEYWORDS: dict[str, WaitCondition] = {
    "create": _CreateCondition(),
    "delete": _DeleteCondition(),
    "rollout": _RolloutCondition(),
}
SYNTAX_HINT = (
    "condition=NAME[=VALUE], jsonpath={PATH}[=VALUE], rollout, delete or create, "
    "as in condition=Ready or jsonpath={.status.phase}=Succeeded"
)


def parse_condition(condition: str | Callable[[JsonObject], object], *, is_for_type: bool = False) -> WaitCondition:
    """Parse a `kubectl wait --for` expression or wrap a predicate. Raise ValueError if it is invalid.

    `is_for_type` says that the wait is for all objects of a type, so that a predicate might expect a list.
    """
    if callable(condition):
        return _PredicateCondition(condition, is_for_type=is_for_type)
    if not isinstance(condition, str):
        raise UsageTypeError(f"invalid wait condition {condition!r}: must be a function, or {SYNTAX_HINT}")
    kind, _, rest = condition.partition("=")
    if condition.lower() in _KEYWORDS:
        return _KEYWORDS[condition.lower()]
    if kind == "condition" and rest:
        name, equals, value = rest.partition("=")
        return _StatusCondition(condition, name, value if equals else "True")
    match = _JSONPATH_PATTERN.fullmatch(rest) if kind == "jsonpath" else None
    if match is not None:
        try:
            return _JsonPathCondition(condition, match[1], None if match[2] is None else _unquote(match[2]))
        except JSONPathError as error:
            raise UsageValueError(f"{condition!r}: {error}") from None
    replacement = _find_replacement(condition)
    advice = f'; use "{replacement}"' if replacement else ""
    raise UsageValueError(f"invalid wait condition {condition!r}: must be {SYNTAX_HINT}{advice}")


def _find_replacement(condition: str) -> str:
    """Return the valid form of a condition such as `phase=Succeeded` or `Ready`, or "" if its meaning is unclear."""
    field, _, value = condition.rpartition("=")
    if value.capitalize() in _PHASES and condition.capitalize() != "Failed":  # Failed is also a condition of Jobs.
        return f"jsonpath={{.status.phase}}={value.capitalize()}"
    if value in _WAITING_REASONS:
        return f"jsonpath={{.status.containerStatuses[0].state.waiting.reason}}={value}"
    if not field and value.capitalize() in ("Ready", "Available", "Complete", "Established"):
        return f"condition={value.capitalize()}"
    return ""


def _unquote(text: str) -> str:
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"" else text


def format_condition(condition: Mapping[str, Any]) -> str:
    reason = ": ".join(part for part in (condition.get("reason"), condition.get("message")) if part)
    return f"{condition.get('type')}={condition.get('status')}" + (f" ({reason})" if reason else "")
