"""RuntimeClass: what the class of its container runtime adds to a new pod: overhead, a node selector, tolerations."""

from __future__ import annotations

from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import forbidden_error

RUNTIME_CLASSES = ("node.k8s.io", "runtimeclasses")


def _get_runtime_class(obj: JsonObject, context: WriteContext) -> JsonObject:
    """The pod's class; empty where it names none.  403 for a name that is none's."""
    name = obj["spec"].get("runtimeClassName")
    if name is None:
        return {}
    found = context.cluster.get(RUNTIME_CLASSES, "", name)
    if found is None:
        raise forbidden_error(context, obj, f'pod rejected: RuntimeClass "{name}" not found')
    return found


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    if verb != "create":
        return
    spec, found = obj["spec"], _get_runtime_class(obj, context)
    fixed = _get_overhead(found)
    if fixed:
        if spec.get("overhead") and not _quantities_equal(spec["overhead"], fixed):
            raise forbidden_error(context, obj, _OVERHEAD_MISMATCH)
        spec["overhead"] = dict(fixed)
    scheduling = found.get("scheduling") or {}
    _merge_node_selector(obj, scheduling.get("nodeSelector") or {}, context)
    _merge_tolerations(spec, scheduling.get("tolerations") or [])


_OVERHEAD_MISMATCH = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
_OVERHEAD_WITHOUT_CLASS = "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"


def _get_overhead(found: JsonObject) -> JsonObject:
    fixed: JsonObject = (found.get("overhead") or {}).get("podFixed") or {}
    return fixed


def _quantities_equal(one: JsonObject, other: JsonObject) -> bool:
    return {name: parse(text).nanos for name, text in one.items()} == {
        name: parse(text).nanos for name, text in other.items()
    }


def _merge_node_selector(obj: JsonObject, selector: JsonObject, context: WriteContext) -> None:
    spec = obj["spec"]
    if not selector:
        return
    given = spec.get("nodeSelector") or {}
    for key, value in sorted(selector.items()):
        if given.get(key, value) != value:
            reason = (
                f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; pod.spec.nodeSelector[{key}] = "
                f"{given[key]}"
            )
            raise forbidden_error(context, obj, reason)
    spec["nodeSelector"] = {**given, **selector}


def _merge_tolerations(spec: JsonObject, tolerations: list[JsonObject]) -> None:
    given = spec.get("tolerations") or []
    added = [toleration for toleration in tolerations if toleration not in given]
    if added:
        spec["tolerations"] = [*given, *added]


def validate(obj: JsonObject, context: WriteContext) -> None:
    """403 for overhead that is not the class's."""
    given, fixed = obj["spec"].get("overhead") or {}, _get_overhead(_get_runtime_class(obj, context))
    if fixed and not _quantities_equal(given, fixed):
        raise forbidden_error(context, obj, _OVERHEAD_MISMATCH)
    if given and not fixed:
        raise forbidden_error(context, obj, _OVERHEAD_WITHOUT_CLASS)
