"""Decide whether an object from a file would make a controller crash or loop.

The snapshot importer and the preview's loader store objects without validation, and controllers assume valid objects.
Full validation would be too strict: it rejects objects that older servers have stored, and handwritten objects that
leave out what does not matter, such as an image. So this module lists the fields that the simulator relies on. Every
version of Kubernetes requires them too.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from kube32_sim.apimachinery.errors import FieldError, invalid_value, required
from kube32_sim.apimachinery.leniency import run_validation
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apps.validation import validate_template_labels
from kube32_sim.options import Traits

# In these tables, a path has no list indexes and applies to each item. It does not apply if its parent is absent.
# `a|b` requires one of the two fields.
_POD_FIELDS = ("spec.containers", "spec.containers.name")
_WORKLOAD_FIELDS = ("spec", "spec.template", "spec.template.spec", *(f"spec.template.{path}" for path in _POD_FIELDS))
_POLICY_FIELDS = ("spec.matchConstraints", "spec.paramKind.apiVersion", "spec.paramKind.kind")
_CLAIM_FIELDS = (
    "spec.devices.requests.exactly|firstAvailable",
    "spec.devices.requests.exactly.selectors.cel",
    "spec.devices.requests.firstAvailable.selectors.cel",
)
_APPS_KINDS = ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")
_REQUIRED_FIELDS: Mapping[str, Sequence[str]] = {
    **dict.fromkeys((*_APPS_KINDS, "Job", "ReplicationController"), _WORKLOAD_FIELDS),
    "CronJob": [f"spec.jobTemplate.{path}" for path in _WORKLOAD_FIELDS],
    "CustomResourceDefinition": ["spec.versions"],
    "DeviceClass": ["spec.selectors.cel"],
    "IPAddress": ["spec.parentRef"],
    "MutatingAdmissionPolicy": [
        *_POLICY_FIELDS,
        "spec.mutations.patchType",
        "spec.mutations.applyConfiguration|jsonPatch",
        "spec.mutations.applyConfiguration.expression",
        "spec.mutations.jsonPatch.expression",
    ],
    "MutatingAdmissionPolicyBinding": ["spec.policyName"],
    "Pod": _POD_FIELDS,
    "ResourceClaim": _CLAIM_FIELDS,
    "ServiceCIDR": ["spec.cidrs"],
    "ValidatingAdmissionPolicy": _POLICY_FIELDS,
    "ValidatingAdmissionPolicyBinding": ["spec.policyName"],
}
_UPSTREAM_REQUIRED_FIELDS: Mapping[str, Sequence[str]] = {
    **dict.fromkeys((*_APPS_KINDS, "ReplicationController"), ("spec.selector",)),
    "CertificateSigningRequest": ["spec.request", "spec.usages"],
    "PersistentVolume": ["spec.accessModes", "spec.capacity"],
}
"""The further fields that upstream's controllers need."""
_UPSTREAM_VALID_FIELDS: Mapping[str, Sequence[str]] = {
    "CronJob": ["spec.schedule"],
    "HorizontalPodAutoscaler": [
        "spec.maxReplicas",
        "spec.metrics.containerResource",
        "spec.metrics.containerResource.target.averageUtilization",
        "spec.metrics.resource",
        "spec.metrics.resource.target.averageUtilization",
    ],
}
"""The fields for which being present is not the whole rule, so that the kind's own validation must accept them."""
_ROLLING_LIMITS = ("rollingUpdate.maxSurge", "rollingUpdate.maxUnavailable")
_UPSTREAM_INT_OR_PERCENT_FIELDS: Mapping[str, Sequence[str]] = {
    "DaemonSet": [f"spec.updateStrategy.{path}" for path in _ROLLING_LIMITS],
    "Deployment": [f"spec.strategy.{path}" for path in _ROLLING_LIMITS],
    "PodDisruptionBudget": ["spec.maxUnavailable", "spec.minAvailable"],
}
"""The fields that controllers parse as a number or a percentage. Unlike validation, they accept a quoted number."""
_INDEX = re.compile(r"\[\d+\]")


def check_invariants(
    obj: JsonObject, resource_type: ResourceType, cluster: ObjectReader, *, traits: Traits
) -> list[FieldError]:
    """Return the errors for which an object must not be stored. It must be defaulted, and in its storage version."""
    if resource_type.custom is not None:  # A custom kind may have the name of a built-in one.
        return []
    kind = resource_type.kind
    paths = list(_REQUIRED_FIELDS.get(kind, ()))
    if traits.has_upstream_workloads:
        paths += _UPSTREAM_REQUIRED_FIELDS.get(kind, ())
    errors = [error for path in paths for error in _find_missing(obj, path.split("."), "")]
    if errors or not traits.has_upstream_workloads:
        return errors
    if kind in _UPSTREAM_VALID_FIELDS:
        # Validate an update that changes nothing, because that tolerates what an older server has accepted.
        context = WriteContext(resource_type, "", obj["metadata"]["name"], "", cluster)
        found = run_validation(lambda: resource_type.strategy.validate_update(obj, obj, context), resource_type.lenient)
        errors = [error for error in found if _INDEX.sub("", error.field) in _UPSTREAM_VALID_FIELDS[kind]]
    for path in _UPSTREAM_INT_OR_PERCENT_FIELDS.get(kind, ()):
        value = get_nested(obj, path)
        if isinstance(value, str) and not re.fullmatch(r"[+-]?[0-9]+%?", value):
            errors.append(invalid_value(path, value, "must be an integer or a whole percentage, such as 25%"))
    if kind == "Job" and obj["spec"].get("completionMode") == "Indexed" and "completions" not in obj["spec"]:
        errors.append(required("spec.completions", "when completion mode is Indexed"))
    # Validation requires 600 seconds, but only a negative lifetime can crash the signer.
    if kind == "CertificateSigningRequest" and (seconds := get_nested(obj, "spec.expirationSeconds") or 0) < 0:
        errors.append(invalid_value("spec.expirationSeconds", seconds, "must be at least 600"))
    # If the selector misses the template, these kinds create pods without end. The other workloads do not.
    if kind in ("Deployment", "ReplicaSet", "ReplicationController"):
        selector = obj["spec"]["selector"]
        selector = {"matchLabels": selector} if kind == "ReplicationController" else selector
        errors += validate_template_labels(obj["spec"]["template"], selector, "spec.template")
    return errors


def _find_missing(parent: Any, path: Sequence[str], location: str) -> Iterator[FieldError]:
    """Yield an error for each place below `parent`, which is at `location`, that lacks the last field of a path."""
    if isinstance(parent, list):
        for index, item in enumerate(parent):
            yield from _find_missing(item, path, f"{location}[{index}]")
        return
    name, *rest = path
    first, *alternatives = name.split("|")
    field = f"{location}.{first}".removeprefix(".")
    if rest:
        if parent.get(name) is not None:
            yield from _find_missing(parent[name], rest, field)
    elif all(parent.get(each) in (None, "", []) for each in (first, *alternatives)):
        yield required(field, "".join(f"set this or {each}" for each in alternatives))
