"""RuntimeClass admission: apply the class's overhead, node selector and tolerations to a new pod."""

from kube32_sim.apimachinery.group_resources import RUNTIME_CLASSES
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error
from kube32_sim.apiserver.admission.plugins.tolerations import merge_tolerations


def _get_runtime_class(obj: JsonObject, context: WriteContext) -> JsonObject:
    """Return the pod's RuntimeClass, or {} if the pod names none. Raise a 403 ApiError if the class is missing."""
    name = obj["spec"].get("runtimeClassName")
    if name is None:
        return {}
    runtime_class = context.cluster.get(RUNTIME_CLASSES, "", name)
    if runtime_class is None:
        raise build_forbidden_error(context, obj, f'pod rejected: RuntimeClass "{name}" not found')
    return runtime_class


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    if verb != "create" or not config.resolve_classes:
        return
    spec = obj["spec"]
    runtime_class = _get_runtime_class(obj, context)
    overhead = _get_overhead(runtime_class)
    if overhead and not config.sets_overhead:
        if spec.get("overhead") and not _are_quantities_equal(spec["overhead"], overhead):
            raise build_forbidden_error(context, obj, _OVERHEAD_MISMATCH)
        spec["overhead"] = dict(overhead)
    scheduling = runtime_class.get("scheduling") or {}
    _merge_node_selector(obj, scheduling.get("nodeSelector") or {}, context)
    if "scheduling" in runtime_class:
        merge_tolerations(spec, scheduling.get("tolerations") or [])


_OVERHEAD_MISMATCH = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
_OVERHEAD_WITHOUT_CLASS = "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"


def _get_overhead(runtime_class: JsonObject) -> JsonObject:
    overhead: JsonObject = (runtime_class.get("overhead") or {}).get("podFixed") or {}
    return overhead


def _are_quantities_equal(left: JsonObject, right: JsonObject) -> bool:
    return {name: parse(text).nanos for name, text in left.items()} == {
        name: parse(text).nanos for name, text in right.items()
    }


def _merge_node_selector(obj: JsonObject, selector: JsonObject, context: WriteContext) -> None:
    spec = obj["spec"]
    if not selector:
        return
    existing = spec.get("nodeSelector") or {}
    for key, value in sorted(selector.items()):
        if existing.get(key, value) != value:
            reason = (
                f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; pod.spec.nodeSelector[{key}] = "
                f"{existing[key]}"
            )
            raise build_forbidden_error(context, obj, reason)
    spec["nodeSelector"] = {**existing, **selector}


def validate(obj: JsonObject, context: WriteContext) -> None:
    """Raise a 403 ApiError if the pod's overhead differs from that of its RuntimeClass."""
    existing = obj["spec"].get("overhead") or {}
    overhead = _get_overhead(_get_runtime_class(obj, context))
    if overhead and not _are_quantities_equal(existing, overhead):
        raise build_forbidden_error(context, obj, _OVERHEAD_MISMATCH)
    if existing and not overhead:
        raise build_forbidden_error(context, obj, _OVERHEAD_WITHOUT_CLASS)
