"""Validate a server-side apply configuration against the shape of its target."""

from collections.abc import Sequence
from typing import Any

from kube32_sim.apimachinery.managedfields import gotext
from kube32_sim.apimachinery.managedfields.compare import build_path_element
from kube32_sim.apimachinery.managedfields.fieldset import format_path
from kube32_sim.apimachinery.managedfields.shapes import FREE_SHAPE, KEYED, MAP, SET, Shape

_SCALARS: dict[str, tuple[type, ...]] = {
    "string": (str,),
    "boolean": (bool,),
    "number": (int, float),
    "scalar": (str, int, float, bool),
}


def validate_value(shape: Shape, value: Any, path: str = "", *, allow_duplicates: bool = False) -> list[str]:
    """Return error messages for undeclared fields, wrong types and duplicate list items.

    As in upstream, validation of a map stops at its first unknown field, and of a list at its first item without keys.
    """
    if value is None:
        return []
    if shape.kind == MAP or shape.expected_type == "map":
        return _validate_map(shape, value, path, allow_duplicates)
    if shape.kind in (KEYED, SET) or shape.expected_type == "list":
        return _validate_list(shape, value, path, allow_duplicates)
    return _validate_scalar(shape.expected_type, value, path) if shape.expected_type else []


def _prefix_with_path(path: str, reason: str) -> str:
    return f"{path}: {reason}" if path else reason


def _validate_map(shape: Shape, value: Any, path: str, allow_duplicates: bool) -> list[str]:
    if not isinstance(value, dict):
        return [_prefix_with_path(path, f"expected map, got &{{{gotext.format_value(value)}}}")]
    errors: list[str] = []
    for name, item in value.items():
        child = shape.get_child(name)
        child_path = f"{path}.{name}"
        if child is None:
            return [*errors, _prefix_with_path(child_path, "field not declared in schema")]
        errors += validate_value(child, item, child_path, allow_duplicates=allow_duplicates)
    return errors


def _validate_scalar(expects: str, value: Any, path: str) -> list[str]:
    if isinstance(value, _SCALARS[expects]) and not (expects == "number" and isinstance(value, bool)):
        return []
    if expects == "number":
        return [_prefix_with_path(path, f"expected numeric (int or float), got {gotext.get_type_name(value)}")]
    if expects == "string":
        actual = f"&value.valueUnstructured{{Value:{gotext.format_go_syntax(value)}}}"
        return [_prefix_with_path(path, f"expected string, got {actual}")]
    expected = "any scalar" if expects == "scalar" else expects
    return [_prefix_with_path(path, f"expected {expected}, got &{{{gotext.format_value(value)}}}")]


def _validate_list(shape: Shape, values: Any, path: str, allow_duplicates: bool) -> list[str]:
    if not isinstance(values, list):
        return [_prefix_with_path(path, f"expected list, got &{{{gotext.format_value(values)}}}")]
    if shape.kind not in (KEYED, SET):
        return _validate_items(shape, values, path, allow_duplicates)
    errors: list[str] = []
    seen: set[str] = set()
    for index, value in enumerate(values):
        reason = _find_item_type_error(shape, value)
        element = build_path_element(shape, value) if reason is None else None
        if element is None:
            return [
                *errors,
                _prefix_with_path(path, f"element {index}: {reason or _format_missing_keys_message(shape)}"),
            ]
        key = format_path((element,))
        if element in seen and not allow_duplicates:
            errors.append(_prefix_with_path(path, f"duplicate entries for key {key}"))
        seen.add(element)
        errors += validate_value(shape.item or FREE_SHAPE, value, path + key, allow_duplicates=allow_duplicates)
    return errors


def _validate_items(shape: Shape, values: Sequence[Any], path: str, allow_duplicates: bool) -> list[str]:
    item = shape.item or FREE_SHAPE
    return [
        error
        for index, value in enumerate(values)
        for error in validate_value(item, value, f"{path}[{index}]", allow_duplicates=allow_duplicates)
    ]


def _find_item_type_error(shape: Shape, value: Any) -> str | None:
    if shape.kind == KEYED:
        if value is None:
            return "associative list with keys may not have a null element"
        return None if isinstance(value, dict) else "associative list with keys may not have non-map elements"
    if isinstance(value, dict):
        return "associative list without keys has an element that's a map type"
    if isinstance(value, list):
        return "not supported: associative list with lists as elements"
    return "associative list without keys has an element that's an explicit null" if value is None else None


def _format_missing_keys_message(shape: Shape) -> str:
    keys = " ".join(f'"{name}"' for name in shape.keys)
    element = f"an element that omits all key fields [{keys}]"
    return f"associative list with keys has {element} (and doesn't have default values for any key fields)"
