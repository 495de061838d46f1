"""Validate lists of `metav1.Condition`, following upstream's `ValidateConditions`."""

import re
from collections.abc import Iterable

from kube32_sim.apimachinery.errors import FieldError, duplicate, invalid_value, not_supported, required, too_long
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names

STATUSES = ("False", "True", "Unknown")
_REASON = "[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?"
_is_reason = re.compile(_REASON).fullmatch
_REASON_MSG = names.format_regex_error(
    "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric "
    "characters or '_,:', and must end with an alphanumeric character or '_'",
    _REASON,
    "my_name",
    "MY_NAME",
    "MyName",
    "ReasonA,ReasonB",
    "ReasonA:ReasonB",
)
_MAX_REASON_LENGTH = 1024
_MAX_MESSAGE_LENGTH = 32 * 1024


def validate_conditions(conditions: Iterable[JsonObject] | None, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, condition in enumerate(conditions or ()):
        item_path = f"{path}[{index}]"
        kind = condition.get("type", "")
        if kind in seen:
            errors.append(duplicate(f"{item_path}.type", kind))
        seen.add(kind)
        errors += _validate_condition(condition, item_path)
    return errors


def _validate_condition(condition: JsonObject, path: str) -> list[FieldError]:
    kind = condition.get("type", "")
    status = condition.get("status", "")
    errors = [invalid_value(f"{path}.type", kind, reason) for reason in names.validate_qualified_name(kind)]
    if status not in STATUSES:
        errors.append(not_supported(f"{path}.status", status, STATUSES))
    generation = condition.get("observedGeneration", 0)
    if generation < 0:
        errors.append(invalid_value(f"{path}.observedGeneration", generation, "must be greater than or equal to zero"))
    if not condition.get("lastTransitionTime"):
        errors.append(required(f"{path}.lastTransitionTime"))
    return errors + _validate_reason(condition.get("reason", ""), condition.get("message", ""), path)


def _validate_reason(reason: str, message: str, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if not reason:
        errors.append(required(f"{path}.reason"))
    elif not _is_reason(reason):
        errors.append(invalid_value(f"{path}.reason", reason, _REASON_MSG))
    if names.count_utf8_bytes(reason) > _MAX_REASON_LENGTH:
        errors.append(too_long(f"{path}.reason", _MAX_REASON_LENGTH))
    if names.count_utf8_bytes(message) > _MAX_MESSAGE_LENGTH:
        errors.append(too_long(f"{path}.message", _MAX_MESSAGE_LENGTH))
    return errors
