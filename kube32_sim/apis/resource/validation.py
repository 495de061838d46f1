"""Validation rules that claims, device classes and slices share."""

import re
from collections.abc import Callable, Sequence
from typing import Any

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    invalid_value,
    required,
    too_long,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.core.volume.sources import validate_driver_name
from kube32_sim.apis.validation import (
    record_unique,
    validate_each,
    validate_format,
    validate_max_items,
)

Validator = Callable[[Any, str], list[FieldError]]
TAINT_EFFECTS = ("NoExecute", "NoSchedule", "None")
_MAX_BINDING_CONDITIONS = 4
_MAX_IDENTIFIER_LENGTH = 32
_MAX_POOL_LENGTH = 253
_IDENTIFIER = "[A-Za-z_][A-Za-z0-9_]*"
_IDENTIFIER_MSG = names.format_regex_error(
    "a valid C identifier must start with alphabetic character or '_', followed by a string of alphanumeric "
    "characters or '_'",
    _IDENTIFIER,
    "my_name",
    "MY_NAME",
    "MyName",
)


def validate_list(items: Sequence[Any] | None, maximum: int, check: Validator, path: str) -> list[FieldError]:
    """Validate each item with `check`. If there are more than `maximum` items, return only a "Too many" error."""
    return validate_max_items(items or (), path, maximum) or validate_each(items, check, path)


def validate_set(
    items: Sequence[Any] | None, maximum: int, check: Validator, path: str, key: str = ""
) -> list[FieldError]:
    """Validate like `validate_list`, and also reject duplicates. Items are compared by the field `key`, if given."""
    keys = [item.get(key, "") if key else item for item in items or ()]
    return validate_max_items(keys, path, maximum) or validate_each(items, check, path) + validate_unique(keys, path)


def validate_unique(keys: Sequence[str], path: str) -> list[FieldError]:
    """Return an error for each key that equals an earlier one."""
    first: dict[str, int] = {}
    return [duplicate(f"{path}[{i}]", key) for i, key in enumerate(keys) if first.setdefault(key, i) != i]


def validate_dns_label(name: str, path: str) -> list[FieldError]:
    """Validate the name of a request, device or counter, which must be a DNS label."""
    return validate_format(name, names.validate_dns1123_label, path)


def validate_length(text: str, maximum: int, path: str) -> list[FieldError]:
    """Return a "Too long" error if `text` has more than `maximum` bytes in UTF-8."""
    return [too_long(path, maximum)] if names.count_utf8_bytes(text) > maximum else []


def validate_pool_name(name: str, path: str) -> list[FieldError]:
    """Require one or more DNS subdomains, separated by slashes."""
    if not name:
        return [required(path)]
    errors = validate_length(name, _MAX_POOL_LENGTH, path)
    for part in name.split("/"):
        errors += validate_format(part, names.validate_dns1123_subdomain, path)
    return errors


def validate_attribute_name(name: str, path: str) -> list[FieldError]:
    """Validate `identifier` or `domain/identifier`. As in upstream, a name with more slashes is accepted."""
    domain, slash, identifier = name.rpartition("/")
    if "/" in domain:
        return []
    errors = []
    if slash:
        errors = (
            validate_driver_name(domain, path) if domain else [invalid_value(path, "", "the domain must not be empty")]
        )
        if not identifier:
            return [*errors, invalid_value(path, "", "the name must not be empty")]
    errors += validate_length(identifier, _MAX_IDENTIFIER_LENGTH, path)
    if not re.fullmatch(_IDENTIFIER, identifier):
        errors.append(invalid_value(path, identifier, _IDENTIFIER_MSG))
    return errors


def validate_binding_conditions(device: JsonObject, path: str) -> list[FieldError]:
    """Validate the `bindingConditions` and `bindingFailureConditions` of a device or allocation result.

    Either both lists or neither must be set. Each holds up to four condition types, and no type may appear twice in one
    list or appear in both.
    """
    success = "bindingConditions"
    failure = "bindingFailureConditions"
    errors = []
    for field in (success, failure):
        errors += validate_list(device.get(field), _MAX_BINDING_CONDITIONS, _validate_condition_type, f"{path}.{field}")
    errors += validate_unique(device.get(success, ()), f"{path}.{success}")
    successes = set(device.get(success, ()))
    seen: set[str] = set()
    for index, name in enumerate(device.get(failure, ())):
        item_path = f"{path}.{failure}[{index}]"
        errors += record_unique(name, seen, item_path)
        if name in successes:
            errors.append(invalid_value(item_path, name, f"{failure} must not overlap with {success}"))
    for field, other in ((success, failure), (failure, success)):
        if other in device and field not in device:
            errors.append(invalid_value(f"{path}.{field}", None, f"{field} are required to use {other}"))
    return errors


def _validate_condition_type(name: str, path: str) -> list[FieldError]:
    return validate_format(name, names.validate_qualified_name, path)
