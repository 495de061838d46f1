"""The Kubernetes `format` CEL library, as in `!format.dns1123Label().validate(self.name).hasValue()`."""

from collections.abc import Callable
from functools import partial

from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.cel.functions.declarations import FORMAT, Overload, declare_function, declare_method
from kube32_sim.apis.cel.values import NONE, OpaqueValue, OptionalValue
from kube32_sim.apis.string_formats import get_format_checker
from kube32_sim.apis.urls import parse_url


def _validate_uri(text: str) -> list[str]:
    try:
        parse_url(text)
    except ValueError as error:
        return [str(error)]
    return []


def _build_schema_validator(name: str, message: str) -> Callable[[str], list[str]]:
    """Return a validator that accepts what the format of the same name accepts in a CRD's schema."""
    is_valid = get_format_checker(name)
    assert is_valid is not None
    return lambda text: [] if is_valid(text) else [message]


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
    "uuid": _build_schema_validator("uuid", "does not match the UUID format"),
    "byte": _build_schema_validator("byte", "invalid base64"),
    "date": _build_schema_validator("date", "invalid date"),
    "datetime": _build_schema_validator("datetime", "invalid datetime"),
}


def _validate(named_format: OpaqueValue, text: str) -> OptionalValue:
    errors = VALIDATORS[named_format.text](text)
    return OptionalValue(True, errors) if errors else NONE


def _find_format(name: str) -> OptionalValue:
    return OptionalValue(True, OpaqueValue(FORMAT, name)) if name in VALIDATORS else NONE


OVERLOADS: list[Overload] = [
    *(
        declare_function(f"format.{name}", f"format.{name}", (), FORMAT, partial(OpaqueValue, FORMAT, name))
        for name in VALIDATORS
    ),
    declare_method("validate", "format-validate", (FORMAT, "string"), "optional_type<list<string>>", _validate),
    declare_function("format.named", "format-named", ("string",), f"optional_type<{FORMAT}>", _find_format),
]
