"""Validation helpers for numbers, percentages, label selectors and immutable fields, with upstream's messages."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
    too_many,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import IMMUTABLE_MSG

PROTOCOLS = ("SCTP", "TCP", "UDP")
_PATH_PATTERN = r"[A-Za-z0-9/\-._~%!$&'()*+,;=:]+"
_MAX_DIGITS = 18  # longer numbers are truncated to limit parsing time
INVALID_OPERATOR_MSG = "not a valid selector operator"


def validate_format(value: Any, rule: Callable[[Any], Iterable[str]], path: str) -> list[FieldError]:
    """Return an "Invalid value" error for each reason that `rule` gives for rejecting the value."""
    reasons = rule(value)
    return [invalid_value(path, value, reason) for reason in reasons] if reasons else []


def validate_optional_subdomain(name: Any, path: str) -> list[FieldError]:
    """Return the errors for the name of another object, which may be left out."""
    return validate_format(name, names.validate_dns1123_subdomain, path) if name else []


def validate_required(
    value: Any, rule: Callable[[Any], Iterable[str]], path: str, missing_detail: str = ""
) -> list[FieldError]:
    """Require a non-empty value that satisfies `rule`."""
    return validate_format(value, rule, path) if value else [required(path, missing_detail)]


def validate_optional(value: Any, rule: Callable[[Any], Iterable[str]], path: str) -> list[FieldError]:
    """Validate that a value is either None or satisfies `rule`. An empty value is checked like any other."""
    return [] if value is None else validate_format(value, rule, path)


def validate_each(
    items: Iterable[Any] | None, check: Callable[[Any, str], list[FieldError]], path: str
) -> list[FieldError]:
    """Call `check` with each item of a list and its indexed path, and return all errors."""
    return [error for index, item in enumerate(items or ()) for error in check(item, f"{path}[{index}]")]


def validate_max_items(items: Sequence[Any], path: str, maximum: int) -> list[FieldError]:
    return [too_many(path, len(items), maximum)] if len(items) > maximum else []


def validate_enum(value: str | None, supported: Sequence[str], path: str) -> list[FieldError]:
    """Validate that a required value is one of `supported`."""
    if value in supported:
        return []
    return [not_supported(path, value, supported)] if value else [required(path)]


def validate_pointer_enum(value: str | None, supported: Sequence[str], path: str) -> list[FieldError]:
    """Validate a required enum field that is a pointer in Go.

    Unlike `validate_enum`, this reports "" as an unsupported value. Only None counts as missing.
    """
    return [not_supported(path, value, supported)] if value == "" else validate_enum(value, supported, path)


def validate_optional_enum(value: str | None, supported: Sequence[str], path: str) -> list[FieldError]:
    """Validate that a value is either None or one of `supported`."""
    return [] if value is None or value in supported else [not_supported(path, value, supported)]


def validate_non_negative(
    parent: JsonObject, path: str, *fields: str, detail: str = NON_NEGATIVE_MSG
) -> list[FieldError]:
    """Return an error for each of `fields` that is set to a negative value."""
    return [
        invalid_value(f"{path}.{field}", parent[field], detail)
        for field in fields
        if parent.get(field) is not None and parent[field] < 0
    ]


def validate_path_segment_fields(parent: JsonObject, path: str, *fields: str) -> list[FieldError]:
    """Require each of the fields, and check that it can be a segment of a URL path."""
    errors: list[FieldError] = []
    for field in fields:
        errors += validate_required(parent.get(field), names.validate_path_segment, f"{path}.{field}")
    return errors


def validate_token_expiration(seconds: int) -> list[str]:
    """Return the reasons why a service account token may not be requested with this lifetime."""
    if seconds < 600:
        return ["may not specify a duration less than 10 minutes"]
    return ["may not specify a duration larger than 2^32 seconds"] if seconds > 1 << 32 else []


def validate_port(port: int | str, path: str) -> list[FieldError]:
    """Validate a port number or name."""
    reasons = names.validate_port_name(port) if isinstance(port, str) else names.validate_port_number(port)
    return [invalid_value(path, port, reason) for reason in reasons]


def validate_kind(kind: str) -> list[str]:
    """Return the reasons why a name cannot be a kind."""
    reasons = names.validate_dns1035_label(kind.lower())
    return [f"may have mixed case, but should otherwise match: {','.join(reasons)}"] if reasons else []


def validate_lone_wildcard(items: Sequence[str], path: str, noun: str) -> list[FieldError]:
    """Reject a list that combines `*` with other values. `noun` names the values in the error."""
    if len(items) < 2 or "*" not in items:
        return []
    return [invalid_value(path, list(items), f"if '*' is present, must not specify other {noun}")]


def validate_domain_prefixed_path(value: str, path: str) -> list[FieldError]:
    """Validate a `domain/path` value, like upstream's `IsDomainPrefixedPath`."""
    if not value:
        return [required(path)]
    domain, _, rest = value.partition("/")
    if not domain or not rest:
        return [invalid_value(path, value, 'must be a domain-prefixed path (such as "acme.io/foo")')]
    errors = validate_format(domain, names.validate_dns1123_subdomain, path)
    if not re.fullmatch(_PATH_PATTERN, rest):
        errors.append(invalid_value(path, rest, f"Invalid path (regex used for validation is '{_PATH_PATTERN}')"))
    return errors


def validate_int_or_percent(value: Any, path: str) -> list[FieldError]:
    if isinstance(value, str):
        return validate_format(value, names.validate_percent, path)
    return [invalid_value(path, value, NON_NEGATIVE_MSG)] if isinstance(value, int) and value < 0 else []


def get_int_or_percent_value(value: Any) -> int:
    """Return the number in an integer or percentage value, or 0 if it is neither."""
    if isinstance(value, str):
        digits = value.removesuffix("%")
        return int(digits[:_MAX_DIGITS]) if digits.isascii() and digits.isdigit() else 0
    return value if isinstance(value, int) else 0


def validate_max_100_percent(value: Any, path: str) -> list[FieldError]:
    is_percent = isinstance(value, str) and not names.validate_percent(value)
    if is_percent and get_int_or_percent_value(value) > 100:
        return [invalid_value(path, value, "must not be greater than 100%")]
    return []


def validate_immutable(new: Any, old: Any, path: str, display_value: Any = None) -> list[FieldError]:
    """Return an error if the value changed. If given, `display_value` replaces `new` in the message."""
    if is_json_equal(new, old):
        return []
    return [invalid_value(path, new if display_value is None else display_value, IMMUTABLE_MSG)]


def order_fields(value: Mapping[str, Any], *keys: str) -> JsonObject:
    """Return the fields named in `keys`, in that order, to match how Go prints a struct.

    Fields that are missing, None, an empty list or an empty dict are omitted.
    """
    return {key: value[key] for key in keys if value.get(key) not in (None, [], {})}


def format_map(labels: Mapping[str, str] | None) -> Any:
    """Return a copy of a map sorted by key, or None for an empty map, to match upstream's error messages."""
    return dict(sorted(labels.items())) if labels else None


def format_selector(selector: Mapping[str, Any] | None) -> Any:
    """Return a label selector as a dict with the key order of upstream's error messages. None is returned as is."""
    if selector is None:
        return None
    formatted: JsonObject = {}
    if labels := selector.get("matchLabels"):
        formatted["matchLabels"] = format_map(labels)
    if expressions := selector.get("matchExpressions"):
        formatted["matchExpressions"] = [
            {"key": expression.get("key", ""), "operator": expression.get("operator", "")}
            | order_fields(expression, "values")
            for expression in expressions
        ]
    return formatted


def validate_label_selector(selector: Mapping[str, Any] | None, path: str) -> list[FieldError]:
    if selector is None:
        return []
    errors: list[FieldError] = []
    for key, value in sorted((selector.get("matchLabels") or {}).items()):
        errors += validate_format(key, names.validate_qualified_name, f"{path}.matchLabels")
        errors += validate_format(value, names.validate_label_value, f"{path}.matchLabels")
    return errors + validate_each(selector.get("matchExpressions"), validate_requirement, f"{path}.matchExpressions")


def validate_requirement(
    requirement: Mapping[str, Any], path: str, *, allow_comparison: bool = False, check_values: bool = True
) -> list[FieldError]:
    """Validate an item of `matchExpressions`. `allow_comparison` permits Gt and Lt, which node selectors support."""
    key = requirement.get("key", "")
    operator = requirement.get("operator", "")
    values = requirement.get("values") or ()
    errors: list[FieldError] = []
    if operator in ("In", "NotIn"):
        if not values:
            errors.append(required(f"{path}.values", "must be specified when `operator` is 'In' or 'NotIn'"))
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            reason = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            errors.append(forbidden_field(f"{path}.values", reason))
    elif allow_comparison and operator in ("Gt", "Lt"):
        if len(values) != 1:
            reason = "must be specified single value when `operator` is 'Lt' or 'Gt'"
            errors.append(required(f"{path}.values", reason))
    else:
        errors.append(invalid_value(f"{path}.operator", operator, INVALID_OPERATOR_MSG))
    errors += validate_format(key, names.validate_qualified_name, f"{path}.key")
    if check_values:
        for index, value in enumerate(values):
            errors += validate_format(value, names.validate_label_value, f"{path}.values[{index}]")
    return errors


def is_empty_selector(selector: Mapping[str, Any]) -> bool:
    return not selector.get("matchLabels") and not selector.get("matchExpressions")


def record_unique(value: Any, seen: set[Any], path: str) -> list[FieldError]:
    """Add a value to `seen`, and return a "Duplicate value" error if it was already there."""
    errors = [duplicate(path, value)] if value in seen else []
    seen.add(value)
    return errors
