"""Validation of nodes: taints, what they hold, their ranges of addresses, and what never changes."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_label_value, validate_qualified_name
from kube32_sim.apis.core.pod.validation import formatting
from kube32_sim.apis.core.pod.validation.resources import validate_quantity
from kube32_sim.apis.core.pod.validation.scheduling import TAINT_EFFECTS
from kube32_sim.apis.ip_validation import cidr_warnings, validate_cidr

_MAX_FEATURE_LENGTH = 253
_FEATURE = re.compile(r"[A-Z][A-Za-z0-9]*(/[A-Za-z][A-Za-z0-9]*)*").fullmatch
_FEATURE_MSG = (
    "must start with an UpperCamelCase segment, with subsequent segments separated by '/' (e.g., MyFeature or "
    "MyFeature/mySubFeature), and contain only alphanumeric characters and slashes"
)


def validate_node(node: JsonObject) -> list[FieldError]:
    """Failures of a new node, apart from those of its metadata."""
    spec = node["spec"]
    found = _validate_taints(spec.get("taints") or (), "metadata.taints")
    status = node.get("status", {})
    found += _validate_amounts(status) + _validate_features(status)
    return found + _validate_pod_cidrs(spec.get("podCIDRs") or [], "spec.podCIDRs")


def validate_node_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Failures of a changed node, or of a report about it."""
    spec, before, status = new["spec"], old["spec"], new.get("status", {})
    found = _validate_amounts(status) + _validate_features(status)
    seen: set[tuple[str, str]] = set()
    for index, address in enumerate(status.get("addresses") or ()):
        key = (address.get("type", ""), address.get("address", ""))
        if key in seen:
            found.append(duplicate(f"status.addresses[{index}]", formatting.format_node_address(address)))
        seen.add(key)
    found += _validate_pod_cidrs_update(spec.get("podCIDRs") or [], before.get("podCIDRs") or [])
    if before.get("providerID") and spec.get("providerID", "") != before["providerID"]:
        reason = 'node updates may not change providerID except from "" to valid'
        found.append(forbidden_field("spec.providerID", reason))
    found += _validate_taints(spec.get("taints") or (), "metadata.taints")
    if spec.get("externalID", "") != before.get("externalID", ""):
        found.append(forbidden_field("spec.externalID", "may not be updated"))
    return found


def _validate_pod_cidrs_update(new: Sequence[str], old: Sequence[str]) -> list[FieldError]:
    reason = 'node updates may not change podCIDR except from "" to valid'
    if not old:
        return []
    if len(new) != len(old):
        return [forbidden_field("spec.podCIDRs", reason)]
    return [forbidden_field("spec.podCIDRs", reason) for now, then in zip(new, old, strict=True) if now != then]


def _validate_pod_cidrs(ranges: list[str], path: str) -> list[FieldError]:
    found = [wrong for index, text in enumerate(ranges) for wrong in validate_cidr(text, f"{path}[{index}]")]
    if len(ranges) < 2:
        return found
    if len(ranges) > 2 or len({":" in text for text in ranges}) != 2:
        found.append(invalid_value(path, ranges, "may specify no more than one CIDR for each IP family"))
    return found


def _validate_amounts(status: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    for field in ("capacity", "allocatable"):
        for name, amount in (status.get(field) or {}).items():
            found += validate_quantity(name, parse(amount), f"status.{field}.{name}")
    return found


def _validate_features(status: JsonObject) -> list[FieldError]:
    """The names of what a node declares to have: in order, each of them once."""
    features = status.get("declaredFeatures") or ()
    found: list[FieldError] = []
    for index, feature in enumerate(features):
        at = f"status.declaredFeatures[{index}]"
        if index and features[index - 1] == feature:
            found.append(duplicate(at, feature))
        elif index and features[index - 1] > feature:
            found.append(invalid_value(at, feature, "list must be sorted alphabetically"))
        if reason := _feature_name_error(feature):
            found.append(invalid_value(at, feature, f"invalid feature name {json.dumps(feature)}: {reason}"))
    return found


def _feature_name_error(name: str) -> str:
    if len(name.encode()) > _MAX_FEATURE_LENGTH:
        return f"must be no more than {_MAX_FEATURE_LENGTH} characters"
    return "" if _FEATURE(name) else _FEATURE_MSG


def _validate_taints(taints: Sequence[JsonObject], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    seen: set[tuple[str, str]] = set()
    for index, taint in enumerate(taints):
        at = f"{path}[{index}]"
        key, value, effect = taint.get("key", ""), taint.get("value", ""), taint.get("effect", "")
        found += [invalid_value(f"{at}.key", key, reason) for reason in validate_qualified_name(key)]
        if reasons := validate_label_value(value):
            found.append(invalid_value(f"{at}.value", value, ";".join(reasons)))
        if not effect:
            found.append(required(f"{at}.effect"))
        elif effect not in TAINT_EFFECTS:
            found.append(not_supported(f"{at}.effect", effect, TAINT_EFFECTS))
        if (key, effect) in seen:
            wrong = duplicate(at, formatting.format_taint(taint))
            text = f"{wrong.message}: taints must be unique by key and effect pair"
            found.append(FieldError(wrong.reason, at, text))
        seen.add((key, effect))
    return found


def node_warnings(node: JsonObject) -> list[str]:
    """Fields that mean nothing any more, and ranges that are written oddly."""
    spec = node["spec"]
    found: list[str] = []
    if spec.get("configSource") is not None:
        found.append("spec.configSource: the feature is no longer available")
    if spec.get("externalID"):
        found.append("spec.externalID: this field is deprecated, and is unused by Kubernetes")
    for index, text in enumerate(spec.get("podCIDRs") or ()):
        found += cidr_warnings(text, f"spec.podCIDRs[{index}]")
    return found
