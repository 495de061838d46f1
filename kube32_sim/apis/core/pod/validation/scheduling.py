"""Validate a pod's affinity, tolerations, topology spread constraints and gates."""

from collections import Counter
from collections.abc import Sequence
from functools import partial

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import (
    validate_dns1123_label,
    validate_dns1123_subdomain,
    validate_label_value,
    validate_qualified_name,
)
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.apis.validation import (
    INVALID_OPERATOR_MSG,
    record_unique,
    validate_each,
    validate_format,
    validate_label_selector,
    validate_optional_enum,
    validate_requirement,
)

TAINT_EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
_NO_SELECTOR_MSG = "must not be specified when labelSelector is not set"
_DUPLICATE_KEY_MSG = "exists in both matchLabelKeys and labelSelector"


def validate_tolerations(tolerations: Sequence[JsonObject], path: str) -> list[FieldError]:
    return validate_each(tolerations, _validate_toleration, path)


def _validate_toleration(toleration: JsonObject, path: str) -> list[FieldError]:
    key = toleration.get("key", "")
    operator = toleration.get("operator", "")
    effect = toleration.get("effect", "")
    value = toleration.get("value", "")
    errors: list[FieldError] = []
    if key:
        errors += validate_format(key, validate_qualified_name, f"{path}.key")
    elif operator != "Exists":
        reason = 'operator must be Exists when `key` is empty, which means "match all values and all keys"'
        errors.append(invalid_value(f"{path}.operator", operator, reason))
    if "tolerationSeconds" in toleration and effect != "NoExecute":
        reason = "effect must be 'NoExecute' when `tolerationSeconds` is set"
        errors.append(invalid_value(f"{path}.effect", effect, reason))
    if operator == "Exists":
        if value:
            errors.append(invalid_value(f"{path}.operator", value, "value must be empty when `operator` is 'Exists'"))
    elif operator in ("", "Equal"):
        if reasons := validate_label_value(value):
            errors.append(invalid_value(f"{path}.operator", value, ";".join(reasons)))
    else:
        supported = ("Equal", "Exists", "Lt", "Gt") if operator in ("Lt", "Gt") else ("Equal", "Exists")
        errors.append(not_supported(f"{path}.operator", operator, supported))
    errors += validate_optional_enum(effect or None, TAINT_EFFECTS, f"{path}.effect")
    return errors


def validate_affinity(affinity: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if node := affinity.get("nodeAffinity"):
        errors += validate_node_affinity(node, f"{path}.nodeAffinity")
    for kind in ("podAffinity", "podAntiAffinity"):
        if terms := affinity.get(kind):
            errors += _validate_pod_affinity(terms, f"{path}.{kind}")
    return errors


def validate_node_affinity(affinity: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if REQUIRED in affinity:
        errors += validate_node_selector(affinity[REQUIRED] or {}, f"{path}.{REQUIRED}")
    for index, term in enumerate(affinity.get(PREFERRED) or ()):
        item_path = f"{path}.{PREFERRED}[{index}]"
        errors += _validate_weight(term, item_path)
        errors += _validate_node_term(term.get("preference") or {}, f"{item_path}.preference", check_values=False)
    return errors


def validate_node_selector(selector: JsonObject, path: str) -> list[FieldError]:
    terms = selector.get("nodeSelectorTerms")
    if not terms:
        return [required(f"{path}.nodeSelectorTerms", "must have at least one node selector term")]
    return validate_each(terms, partial(_validate_node_term, check_values=True), f"{path}.nodeSelectorTerms")


def _validate_weight(term: JsonObject, path: str) -> list[FieldError]:
    weight = term.get("weight", 0)
    return [] if 1 <= weight <= 100 else [invalid_value(f"{path}.weight", weight, "must be in the range 1-100")]


def _validate_node_term(term: JsonObject, path: str, *, check_values: bool) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, requirement in enumerate(term.get("matchExpressions") or ()):
        item_path = f"{path}.matchExpressions[{index}]"
        errors += validate_requirement(requirement, item_path, allow_comparison=True, check_values=check_values)
    return errors + validate_each(term.get("matchFields"), _validate_field_requirement, f"{path}.matchFields")


def _validate_field_requirement(requirement: JsonObject, path: str) -> list[FieldError]:
    key = requirement.get("key", "")
    operator = requirement.get("operator", "")
    values = requirement.get("values") or ()
    errors: list[FieldError] = []
    if operator not in ("In", "NotIn"):
        errors.append(invalid_value(f"{path}.operator", operator, INVALID_OPERATOR_MSG))
    elif len(values) != 1:
        reason = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector"
        errors.append(required(f"{path}.values", reason))
    if key != "metadata.name":
        errors.append(invalid_value(f"{path}.key", key, "not a valid field selector key"))
        return errors
    for index, value in enumerate(values):
        errors += validate_format(value, validate_dns1123_subdomain, f"{path}.values[{index}]")
    return errors


def _validate_pod_affinity(affinity: JsonObject, path: str) -> list[FieldError]:
    errors = validate_each(affinity.get(REQUIRED), _validate_pod_term, f"{path}.{REQUIRED}")
    for index, weighted in enumerate(affinity.get(PREFERRED) or ()):
        item_path = f"{path}.{PREFERRED}[{index}]"
        errors += _validate_weight(weighted, item_path)
        errors += _validate_pod_term(weighted.get("podAffinityTerm") or {}, f"{item_path}.podAffinityTerm")
    return errors


def _validate_pod_term(term: JsonObject, path: str) -> list[FieldError]:
    errors = validate_label_selector(term.get("labelSelector"), f"{path}.labelSelector")
    errors += validate_label_selector(term.get("namespaceSelector"), f"{path}.namespaceSelector")
    for namespace in term.get("namespaces") or ():
        errors += validate_format(namespace, validate_dns1123_label, f"{path}.namespace")
    keys = term.get("matchLabelKeys") or ()
    mismatch_keys = term.get("mismatchLabelKeys") or ()
    errors += _validate_label_keys(keys, term.get("labelSelector"), f"{path}.matchLabelKeys")
    errors += _validate_label_keys(mismatch_keys, term.get("labelSelector"), f"{path}.mismatchLabelKeys")
    errors += _validate_merged_label_keys(keys, term.get("labelSelector"), path)
    reason = "exists in both matchLabelKeys and mismatchLabelKeys"
    excluded = set(mismatch_keys)
    errors += [
        invalid_value(f"{path}.matchLabelKeys[{i}]", key, reason) for i, key in enumerate(keys) if key in excluded
    ]
    topology = term.get("topologyKey", "")
    if not topology:
        errors.append(required(f"{path}.topologyKey", "can not be empty"))
    return errors + validate_format(topology, validate_qualified_name, f"{path}.topologyKey")


def _validate_merged_label_keys(keys: Sequence[str], selector: JsonObject | None, path: str) -> list[FieldError]:
    """Reject `matchLabelKeys` entries that occur more than once in the label selector.

    One occurrence is allowed, because `merge_label_keys` adds a requirement for the key before validation.
    """
    if not keys or selector is None:
        return []
    errors: list[FieldError] = []
    indexes = {key: index for index, key in enumerate(keys)}
    seen = set(selector.get("matchLabels") or ())
    for expression in selector.get("matchExpressions") or ():
        key = expression.get("key", "")
        if key in indexes and key in seen:
            errors.append(invalid_value(f"{path}[{indexes[key]}]", key, _DUPLICATE_KEY_MSG))
        seen.add(key)
    return errors


def _validate_label_keys(keys: Sequence[str], selector: JsonObject | None, path: str) -> list[FieldError]:
    if keys and selector is None:
        return [forbidden_field(path, _NO_SELECTOR_MSG)]
    return [
        invalid_value(f"{path}[{index}]", key, reason)
        for index, key in enumerate(keys)
        for reason in validate_qualified_name(key)
    ]


def validate_spread_constraints(constraints: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    remaining = Counter((item.get("topologyKey", ""), item.get("whenUnsatisfiable", "")) for item in constraints)
    for index, constraint in enumerate(constraints):
        item_path = f"{path}[{index}]"
        key = constraint.get("topologyKey", "")
        action = constraint.get("whenUnsatisfiable", "")
        skew = constraint.get("maxSkew", 0)
        if skew <= 0:
            errors.append(invalid_value(f"{item_path}.maxSkew", skew, "must be greater than zero"))
        if not key:
            errors.append(required(f"{item_path}.topologyKey", "can not be empty"))
        errors += validate_optional_enum(action, ("DoNotSchedule", "ScheduleAnyway"), f"{item_path}.whenUnsatisfiable")
        remaining[key, action] -= 1
        if remaining[key, action]:
            errors.append(duplicate(f"{item_path}.{{topologyKey, whenUnsatisfiable}}", f"{{{key}, {action}}}"))
        errors += _validate_spread_options(constraint, action, item_path)
    return errors


def _validate_spread_options(constraint: JsonObject, action: str, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    minimum = constraint.get("minDomains")
    if minimum is not None:
        if minimum <= 0:
            errors.append(invalid_value(f"{path}.minDomains", minimum, "must be greater than zero"))
        if action != "DoNotSchedule":
            reason = f"can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}"
            errors.append(invalid_value(f"{path}.minDomains", minimum, reason))
    for field in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
        errors += validate_optional_enum(constraint.get(field), ("Honor", "Ignore"), f"{path}.{field}")
    keys = constraint.get("matchLabelKeys") or ()
    selector = constraint.get("labelSelector")
    errors += _validate_label_keys(keys, selector, f"{path}.matchLabelKeys")
    errors += _validate_merged_label_keys(keys, selector, path)
    return errors + validate_label_selector(constraint.get("labelSelector"), f"{path}.labelSelector")


def validate_readiness_gates(gates: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, gate in enumerate(gates):
        kind = gate.get("conditionType", "")
        errors += validate_format(kind, validate_qualified_name, f"{path}[{index}].conditionType")
    return errors


def validate_scheduling_gates(gates: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, gate in enumerate(gates):
        name = gate.get("name", "")
        errors += validate_format(name, validate_qualified_name, f"{path}[{index}]")
        errors += record_unique(name, seen, f"{path}[{index}]")
    return errors
