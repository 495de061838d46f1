"""The Kubernetes `format` CEL library, as in `!format.dns1123Label().validate(self.name).hasValue()`."""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Callable
from datetime import date, datetime

from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.cel.functions.declarations import FORMAT, Overload, declare_function, declare_method
from kube32_sim.apis.cel.functions.urls import parse_request_uri
from kube32_sim.apis.cel.values import (
    NONE,
    OpaqueValue,
    OptionalValue,
)

_UUID = re.compile(r"(?i)[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}")
_DATE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_DATETIME = re.compile(
    r"([0-9]{4}-[0-9]{2}-[0-9]{2})[Tt ]([0-9]{2}):([0-9]{2}):([0-9]{2})(?:\.[0-9]+)?([Zz]|[+-][0-9]{2}:?[0-9]{2})?"
)


def _validate_uri(text: str) -> list[str]:
    try:
        parse_request_uri(text)
    except ValueError as error:
        return [str(error)]
    return []


def _validate_uuid(text: str) -> list[str]:
    return [] if _UUID.fullmatch(text) else ["does not match the UUID format"]


def _validate_base64(text: str) -> list[str]:
    try:
        base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        return ["invalid base64"]
    return []


def is_date(text: str) -> bool:
    try:
        return bool(_DATE.fullmatch(text)) and bool(date.fromisoformat(text))
    except ValueError:
        return False


def _validate_date(text: str) -> list[str]:
    return [] if is_date(text) else ["invalid date"]


def _validate_datetime(text: str) -> list[str]:
    match = _DATETIME.fullmatch(text)
    if match is None or not is_date(match[1]):
        return ["invalid datetime"]
    try:
        datetime(2000, 1, 1, int(match[2]), int(match[3]), int(match[4]))
    except ValueError:
        return ["invalid datetime"]
    return []


VALIDATORS: dict[str, Callable[[str], list[str]]] = {
    "dns1123Label": names.validate_dns1123_label,
    "dns1123Subdomain": names.validate_dns1123_subdomain,
    "dns1035Label": names.validate_dns1035_label,
    "qualifiedName": names.validate_qualified_name,
    "dns1123LabelPrefix": lambda text: names.validate_dns1123_label(text, prefix=True),
    "dns1123SubdomainPrefix": lambda text: names.validate_dns1123_subdomain(text, prefix=True),
    "dns1035LabelPrefix": lambda text: names.validate_dns1035_label(text, prefix=True),
    "labelValue": names.validate_label_value,
    "uri": _validate_uri,
    "uuid": _validate_uuid,
    "byte": _validate_base64,
    "date": _validate_date,
    "datetime": _validate_datetime,
}


def _validate(named_format: OpaqueValue, text: str) -> OptionalValue:
    errors = VALIDATORS[named_format.text](text)
    return OptionalValue(True, errors) if errors else NONE


def _find_format(name: str) -> OptionalValue:
    return OptionalValue(True, OpaqueValue(FORMAT, name)) if name in VALIDATORS else NONE


def _build_format_getter(name: str) -> Callable[[], OpaqueValue]:
    return lambda: OpaqueValue(FORMAT, name)


OVERLOADS: list[Overload] = [
    *(
        declare_function(f"format.{name}", f"format.{name}", (), FORMAT, _build_format_getter(name))
        for name in VALIDATORS
    ),
    declare_method("validate", "format-validate", (FORMAT, "string"), "optional_type<list<string>>", _validate),
    declare_function("format.named", "format-named", ("string",), f"optional_type<{FORMAT}>", _find_format),
]
