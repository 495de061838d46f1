"""Validate the taints, resources, pod CIDRs and immutable fields of nodes."""

import re
from collections.abc import Sequence

from kube32_sim.apimachinery.errors import FieldError, duplicate, forbidden_field, format_go_value, invalid_value
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_label_value, validate_qualified_name
from kube32_sim.apis.core.pod.validation import formatting
from kube32_sim.apis.core.pod.validation.resources import validate_quantity
from kube32_sim.apis.core.pod.validation.scheduling import TAINT_EFFECTS
from kube32_sim.apis.ip_validation import get_cidr_warnings, parse_cidr_sloppy, validate_cidr
from kube32_sim.apis.validation import validate_enum, validate_format

_MAX_FEATURE_LENGTH = 253
_FEATURE = re.compile(r"[A-Z][A-Za-z0-9]*(/[A-Za-z][A-Za-z0-9]*)*").fullmatch
_FEATURE_MSG = (
    "must start with an UpperCamelCase segment, with subsequent segments separated by '/' (e.g., MyFeature or "
    "MyFeature/mySubFeature), and contain only alphanumeric characters and slashes"
)


def validate_node(node: JsonObject) -> list[FieldError]:
    """Validate a node, excluding its metadata."""
    spec = node["spec"]
    errors = _validate_taints(spec.get("taints") or (), "metadata.taints")
    status = node.get("status", {})
    errors += _validate_resources(status)
    swap = ((status.get("nodeInfo") or {}).get("swap") or {}).get("capacity", 1)
    if swap <= 0:
        errors.append(invalid_value("metadata.nodeSwapStatus.capacity", swap, "must be greater than zero"))
    errors += _validate_features(status)
    return errors + _validate_pod_cidrs(spec.get("podCIDRs") or [], "spec.podCIDRs")


def validate_node_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate an update of a node or of its status."""
    spec = new["spec"]
    old_spec = old["spec"]
    status = new.get("status", {})
    errors = _validate_resources(status) + _validate_features(status)
    seen: set[tuple[str, str]] = set()
    for index, address in enumerate(status.get("addresses") or ()):
        key = (address.get("type", ""), address.get("address", ""))
        if key in seen:
            errors.append(duplicate(f"status.addresses[{index}]", formatting.to_go_node_address(address)))
        seen.add(key)
    errors += _validate_pod_cidrs_update(spec.get("podCIDRs") or [], old_spec.get("podCIDRs") or [])
    if old_spec.get("providerID") and spec.get("providerID", "") != old_spec["providerID"]:
        reason = 'node updates may not change providerID except from "" to valid'
        errors.append(forbidden_field("spec.providerID", reason))
    errors += _validate_taints(spec.get("taints") or (), "metadata.taints")
    if spec.get("externalID", "") != old_spec.get("externalID", ""):
        errors.append(forbidden_field("spec.externalID", "may not be updated"))
    return errors


def _validate_pod_cidrs_update(new: Sequence[str], old: Sequence[str]) -> list[FieldError]:
    reason = 'node updates may not change podCIDR except from "" to valid'
    if not old:
        return []
    if len(new) != len(old):
        return [forbidden_field("spec.podCIDRs", reason)]
    return [
        forbidden_field("spec.podCIDRs", reason) for cidr, previous in zip(new, old, strict=True) if cidr != previous
    ]


def _validate_pod_cidrs(cidrs: list[str], path: str) -> list[FieldError]:
    errors = [error for index, text in enumerate(cidrs) for error in validate_cidr(text, f"{path}[{index}]")]
    if len(cidrs) < 2:
        return errors
    networks = [parse_cidr_sloppy(text) for text in cidrs]
    if len(cidrs) > 2 or len({network.version for network in networks if network is not None}) != 2:
        errors.append(invalid_value(path, cidrs, "may specify no more than one CIDR for each IP family"))
    return errors


def _validate_resources(status: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    for field in ("capacity", "allocatable"):
        for name, amount in (status.get(field) or {}).items():
            errors += validate_quantity(name, parse(amount), f"status.{field}.{name}")
    return errors


def _validate_features(status: JsonObject) -> list[FieldError]:
    """Validate that `status.declaredFeatures` is a sorted list of unique, well-formed names."""
    features = status.get("declaredFeatures") or ()
    errors: list[FieldError] = []
    for index, feature in enumerate(features):
        item_path = f"status.declaredFeatures[{index}]"
        if index and features[index - 1] == feature:
            errors.append(duplicate(item_path, feature))
        elif index and features[index - 1] > feature:
            errors.append(invalid_value(item_path, feature, "list must be sorted alphabetically"))
        if reason := _find_feature_name_error(feature):
            errors.append(
                invalid_value(item_path, feature, f"invalid feature name {format_go_value(feature)}: {reason}")
            )
    return errors


def _find_feature_name_error(name: str) -> str:
    if len(name.encode()) > _MAX_FEATURE_LENGTH:
        return f"must be no more than {_MAX_FEATURE_LENGTH} characters"
    return "" if _FEATURE(name) else _FEATURE_MSG


def _validate_taints(taints: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[tuple[str, str]] = set()
    for index, taint in enumerate(taints):
        item_path = f"{path}[{index}]"
        key = taint.get("key", "")
        value = taint.get("value", "")
        effect = taint.get("effect", "")
        errors += validate_format(key, validate_qualified_name, f"{item_path}.key")
        if reasons := validate_label_value(value):
            errors.append(invalid_value(f"{item_path}.value", value, ";".join(reasons)))
        errors += validate_enum(taint.get("effect"), TAINT_EFFECTS, f"{item_path}.effect")
        if (key, effect) in seen:
            error = duplicate(item_path, formatting.to_go_taint(taint))
            text = f"{error.message}: taints must be unique by key and effect pair"
            errors.append(FieldError(error.reason, item_path, text))
        seen.add((key, effect))
    return errors


def get_node_warnings(node: JsonObject) -> list[str]:
    """Return warnings for deprecated fields and non-canonical pod CIDRs."""
    spec = node["spec"]
    warnings: list[str] = []
    if spec.get("configSource") is not None:
        warnings.append("spec.configSource: the feature is removed")
    if spec.get("externalID"):
        warnings.append("spec.externalID: this field is deprecated, and is unused by Kubernetes")
    for index, text in enumerate(spec.get("podCIDRs") or ()):
        warnings += get_cidr_warnings(text, f"spec.podCIDRs[{index}]")
    return warnings
