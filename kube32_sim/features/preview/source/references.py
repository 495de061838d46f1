"""Find the objects that a pod needs. Manifests are inspected before validation, so any field may have any type."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from kube32_sim.apimachinery.meta import get_nested, list_or_empty
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import WASM_SHA256
from kube32_sim.features.preview.source.kinds import WORKLOAD_KINDS

_KINDS_BY_FIELD = {
    "configMap": "ConfigMap",
    "configMapRef": "ConfigMap",
    "configMapKeyRef": "ConfigMap",
    "secret": "Secret",
    "nodePublishSecretRef": "Secret",
    "secretRef": "Secret",
    "secretKeyRef": "Secret",
    "persistentVolumeClaim": "PersistentVolumeClaim",
}


class Reference(NamedTuple):
    """An object that a pod refers to, and the `keys` that the pod reads."""

    kind: str
    name: str
    api_version: str = "v1"
    keys: tuple[str, ...] = ()


def find_pod_spec(obj: JsonObject) -> JsonObject:
    """Return the spec of a Pod or of a workload's pod template, or `{}` for other objects."""
    spec: Any = obj.get("spec")
    if obj["kind"] in WORKLOAD_KINDS:
        spec = get_nested(spec, "template.spec")
    elif obj["kind"] == "CronJob":
        spec = get_nested(spec, "jobTemplate.spec.template.spec")
    elif obj["kind"] != "Pod":
        return {}
    return spec if isinstance(spec, dict) else {}


def iter_references(spec: JsonObject) -> Iterator[Reference]:
    """Yield what a pod spec refers to, except optional sources and the default ServiceAccount."""
    named = (
        Reference("ServiceAccount", spec.get("serviceAccountName") or spec.get("serviceAccount") or ""),
        Reference("PriorityClass", spec.get("priorityClassName", ""), "scheduling.k8s.io/v1"),
        Reference("RuntimeClass", spec.get("runtimeClassName", ""), "node.k8s.io/v1"),
    )
    for reference in named:
        if reference.name and isinstance(reference.name, str) and reference[:2] != ("ServiceAccount", "default"):
            yield reference
    for claim in list_or_empty(spec.get("resourceClaims")):
        for kind, field in (
            ("ResourceClaim", "resourceClaimName"),
            ("ResourceClaimTemplate", "resourceClaimTemplateName"),
        ):
            if isinstance(name := get_nested(claim, field), str):
                yield Reference(kind, name, "resource.k8s.io/v1")
    for parent in _iter_source_parents(spec):
        yield from _iter_sources(parent, optional=False)


def iter_optional_references(spec: JsonObject) -> Iterator[Reference]:
    """Yield the ConfigMaps and Secrets that a pod reads if they exist."""
    for parent in _iter_source_parents(spec):
        yield from _iter_sources(parent, optional=True)


def _iter_source_parents(spec: JsonObject) -> Iterator[Any]:
    """Yield the parts of a pod spec that may have a field of `_KINDS_BY_FIELD`."""
    for volume in list_or_empty(spec.get("volumes")):
        yield volume
        yield get_nested(volume, "csi")
        yield from list_or_empty(get_nested(volume, "projected.sources"))
    for container in (*list_or_empty(spec.get("initContainers")), *list_or_empty(spec.get("containers"))):
        yield from list_or_empty(get_nested(container, "envFrom"))
        for variable in list_or_empty(get_nested(container, "env")):
            yield get_nested(variable, "valueFrom")


def _iter_sources(parent: Any, *, optional: bool) -> Iterator[Reference]:
    for field, kind in _KINDS_BY_FIELD.items():
        source = get_nested(parent, field)
        name = get_nested(source, "name") or get_nested(source, "secretName") or get_nested(source, "claimName")
        if isinstance(name, str) and bool(source.get("optional")) == optional:
            keys = [get_nested(item, "key") for item in (source, *list_or_empty(source.get("items")))]
            yield Reference(kind, name, keys=tuple(key for key in keys if isinstance(key, str)))


def needs_stored_module(obj: JsonObject) -> bool:
    """Return whether a manifest, which need not be valid, may name a Wasm module on a card or by its digest."""
    return bool(find_pod_spec(obj)) and any(text in str(obj) for text in ("sd/", WASM_SHA256))
