"""Column definitions and cell formatters that all table printers share."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.tables import Age, Cell, ColumnDefinition, Columns
from kube32_sim.apimachinery.types import JsonObject

NAME = ColumnDefinition("Name", "The object's name, unique among its kind in its namespace.", format="name")
AGE = ColumnDefinition("Age", "Time since the object was created.")
CONTAINERS = ColumnDefinition("Containers", "The names of the template's containers.", priority=1)
IMAGES = ColumnDefinition("Images", "The images of the template's containers.", priority=1)
SELECTOR = ColumnDefinition("Selector", "The label selector for the object's pods.", priority=1)


def build_columns(cells: Callable[[JsonObject], Sequence[Cell]], *definitions: ColumnDefinition) -> Columns:
    return Columns(definitions, cells)


def build_string_column(name: str, description: str, *, wide: bool = False) -> ColumnDefinition:
    return ColumnDefinition(name, description, priority=1 if wide else 0)


def build_integer_column(name: str, description: str) -> ColumnDefinition:
    return ColumnDefinition(name, description, type="integer")


def build_boolean_column(name: str, description: str) -> ColumnDefinition:
    return ColumnDefinition(name, description, type="boolean")


def build_age_cell(obj: JsonObject) -> Age:
    return Age(obj["metadata"].get("creationTimestamp") or "")


def get_nested_map(obj: Mapping[str, Any], *path: str) -> JsonObject:
    """Return the nested dict at a path, or an empty dict if it is missing."""
    value: Any = obj
    for name in path:
        value = value.get(name) or {}
    return value  # type: ignore[no-any-return]


def format_containers_and_images(template: JsonObject) -> tuple[str, str]:
    containers = get_nested_map(template, "spec").get("containers") or ()
    return (
        ",".join(container.get("name", "") for container in containers),
        ",".join(container.get("image", "") for container in containers),
    )


def format_labels(labels: Mapping[str, str] | None) -> str:
    """Format labels as `a=b,c=d`, or as `<none>` if there are none."""
    return ",".join(f"{key}={labels[key]}" for key in sorted(labels)) if labels else "<none>"


def format_selector(selector: JsonObject | None) -> str:
    """Format a label selector in `kubectl -l` syntax. A null or empty selector becomes ""."""
    return compile_label_selector(selector or {}).text


def format_selector_or_none(selector: JsonObject | None) -> str:
    return format_selector(selector) or "<none>"


def format_truncated(items: Sequence[str], maximum: int = 3, placeholder: str = "<unset>") -> str:
    """Join the first `maximum` items with commas, and append `+ N more...` if any were omitted.

    Return `placeholder` if the text would be empty.
    """
    if len(items) > maximum:
        return f"{','.join(items[:maximum])} + {len(items) - maximum} more..."
    return ",".join(items) or placeholder


def get_int_or_zero(value: Any) -> int:
    return value or 0


def format_bool(value: bool | None) -> str:
    if value is None:
        return "<unset>"
    return "True" if value else "False"


def build_name_and_age_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), build_age_cell(obj)
