"""Convert the models of the official Python client and of kubernetes_asyncio to JSON, without importing either."""

import dataclasses
import math
import re
from collections.abc import Iterable, Mapping
from enum import Enum
from typing import Any, ClassVar, Protocol

from kube32_sim.apimachinery.mock_defenses.unmocked import date
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.util.usage_errors import UsageValueError

# The generator adds the first word of the group if two groups have a kind of that name, as in CoreV1Event.
_CLASS_NAME = re.compile(r"(?P<group>[A-Z][a-z]+)?(?P<version>V\d+(?:(?:alpha|beta)\d+)?)(?P<kind>[A-Z]\w*)")


class Model(Protocol):
    """An instance of a generated class such as `V1Pod`."""

    attribute_map: ClassVar[dict[str, str]]


def is_model(value: object) -> bool:
    return hasattr(type(value), "attribute_map")


def convert_models(value: Any) -> Any:
    """Replace the models in a value, at any depth, with the JSON that their client would send."""
    if is_model(value):
        fields = {name: getattr(value, attribute) for attribute, name in value.attribute_map.items()}
        return {
            name: field.isoformat() if isinstance(field, date) else convert_models(field)
            for name, field in fields.items()
            if field is not None
        }
    if isinstance(value, Mapping):
        return {key: convert_models(item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return [convert_models(item) for item in value]
    return value


def check_finite_numbers(value: Any, subject: str) -> None:
    """Raise ValueError if a value contains NaN or infinity. orjson would write null, which removes a field."""
    if (path := _find_non_finite_number(value)) is not None:
        raise UsageValueError(f"{subject}: {path.lstrip('.')} must be a finite number; JSON has no NaN or infinity")


def _find_non_finite_number(value: Any) -> str | None:
    """Return the path of the first NaN or infinity, such as `.spec.replicas`, in anything that orjson can write."""
    items: Iterable[tuple[Any, Any]]
    if isinstance(value, float):
        return None if math.isfinite(value) else ""
    if isinstance(value, Enum):
        return _find_non_finite_number(value.value)
    if isinstance(value, dict):
        items = value.items()
    elif isinstance(value, list | tuple):
        items = enumerate(value)
    elif dataclasses.is_dataclass(value):
        items = ((field.name, getattr(value, field.name)) for field in dataclasses.fields(value))
    else:
        return None
    for key, item in items:
        if type(item) is not str and (path := _find_non_finite_number(item)) is not None:
            return f"[{key}]{path}" if isinstance(key, int) else f".{key}{path}"
    return None


def infer_type_meta(model: object, resource_types: Iterable[ResourceType]) -> dict[str, str]:
    """Return the apiVersion and kind that a model's class stands for, or {} if it is not a resource or a list of one.

    Models leave both unset by default, because the client's API method implies them.
    """
    match = next(filter(None, (_CLASS_NAME.fullmatch(cls.__name__) for cls in type(model).__mro__)), None)
    if match is None:
        return {}
    for resource_type in resource_types:
        group = resource_type.group.partition(".")[0] or "core"
        if (
            match["kind"] in (resource_type.kind, f"{resource_type.kind}List")
            and match["version"].lower() == resource_type.version
            and (match["group"] or group).lower() == group
        ):
            return {"apiVersion": resource_type.api_version, "kind": match["kind"]}
    return {}
