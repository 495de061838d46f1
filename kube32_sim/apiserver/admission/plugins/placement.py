"""Optional admission plugins that decide on which nodes a pod may run. The messages are upstream's."""

import orjson

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import NAMESPACES
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.resources import compute_qos_class
from kube32_sim.apis.core.pod.validation.resources import is_extended_resource
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error
from kube32_sim.apiserver.admission.plugins.tolerations import covers_toleration, merge_tolerations

NODE_SELECTOR = "scheduler.alpha.kubernetes.io/node-selector"
DEFAULT_TOLERATIONS = "scheduler.alpha.kubernetes.io/defaultTolerations"
ALLOWED_TOLERATIONS = "scheduler.alpha.kubernetes.io/tolerationsWhitelist"
_MEMORY_PRESSURE = {"key": "node.kubernetes.io/memory-pressure", "operator": "Exists", "effect": "NoSchedule"}


def add_node_selector(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """PodNodeSelector: add the namespace's node selector to a new pod, and reject a pod that contradicts it."""
    if verb != "create" or not (text := _read_annotation(context, NODE_SELECTOR)):
        return
    selector = obj["spec"].get("nodeSelector") or {}
    for term in text.split(","):
        if term.count("=") != 1:
            raise _build_plain_error(f"invalid selector: [{term.replace('=', ' ')}]")
        key, value = (part.strip() for part in term.split("="))
        if selector.get(key, value) != value:
            reason = "pod node label selector conflicts with its namespace node label selector"
            raise build_forbidden_error(context, obj, reason)
        selector = {**selector, key: value}
    obj["spec"]["nodeSelector"] = selector


def restrict_tolerations(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """PodTolerationRestriction: add the namespace's default tolerations, and reject those that it does not allow."""
    spec = obj["spec"]
    added = _read_tolerations(context, DEFAULT_TOLERATIONS) if verb == "create" else []
    if compute_qos_class(spec) != "BestEffort":
        added.append(dict(_MEMORY_PRESSURE))
    if added:
        merge_tolerations(spec, added)
    allowed = _read_tolerations(context, ALLOWED_TOLERATIONS)
    for toleration in spec.get("tolerations") or () if allowed else ():
        if not any(covers_toleration(entry, toleration) for entry in allowed):
            raise _build_plain_error(
                "pod tolerations (possibly merged with namespace default tolerations) conflict with its namespace "
                "whitelist"
            )


def tolerate_extended_resources(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """ExtendedResourceToleration: let a pod tolerate the taints that are named after its extended resources."""
    spec = obj["spec"]
    for toleration in list_resource_tolerations(spec):
        if toleration not in (existing := spec.get("tolerations") or []):
            spec["tolerations"] = [*existing, toleration]


def list_resource_tolerations(spec: JsonObject) -> list[JsonObject]:
    """Return the tolerations that ExtendedResourceToleration gives a pod with this spec."""
    names: set[str] = set()
    for container in (*(spec.get("initContainers") or ()), *(spec.get("containers") or ())):
        resources = container.get("resources") or {}
        names.update(resources.get("requests") or resources.get("limits") or ())
    extended = sorted(filter(is_extended_resource, names))
    return [{"key": name, "operator": "Exists", "effect": "NoSchedule"} for name in extended]


def _build_plain_error(message: str) -> ApiError:
    """Return the response to a Go error that is not an API status, which is what these plugins return upstream."""
    return ApiError(500, "", message)


def _read_annotation(context: WriteContext, name: str) -> str:
    namespace = context.cluster.get(NAMESPACES, "", context.namespace)
    return get_annotations(namespace).get(name, "") if namespace else ""


def _read_tolerations(context: WriteContext, annotation: str) -> list[JsonObject]:
    try:
        tolerations = orjson.loads(_read_annotation(context, annotation) or "[]")
    except orjson.JSONDecodeError:
        tolerations = None
    if not isinstance(tolerations, list) or not all(map(_is_toleration, tolerations)):
        raise _build_plain_error(
            f"the annotation {annotation} of namespace {context.namespace} is not a list of tolerations"
        )
    return [{field: value for field, value in item.items() if value not in ("", None)} for item in tolerations]


def _is_toleration(item: object) -> bool:
    return isinstance(item, dict) and all(
        value is None or isinstance(value, int if field == "tolerationSeconds" else str)
        for field, value in item.items()
    )
