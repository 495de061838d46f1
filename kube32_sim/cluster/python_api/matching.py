"""Match objects against partial expectations and report the differences.

The expected value determines the comparison:

- A dict matches if each of its fields matches. `None` requires an absent or null field, and `...` any other value.
- A list of dicts that all have a `name`, or all have a `type`, is matched by that key. Extra items are allowed.
- Any other list must have the same length and match item by item.
- Other values must be equal. Booleans never equal numbers.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from kube32_sim.apimachinery.util.terminal import pluralize
from kube32_sim.client.models import convert_models, is_model

_ABSENT = object()
LIST_KEYS = ("name", "type")  # fields that identify list items
MAX_DIFFERENCES = 20  # further differences are only counted
MAX_VALUE_LENGTH = 300  # characters; longer values are truncated in messages


class Difference(NamedTuple):
    """A mismatch at one field path, with both values formatted for display."""

    path: str
    expected: str
    actual: str


class Matching:
    """A partial expectation that compares equal to every object that satisfies it."""

    __hash__ = None  # type: ignore[assignment]

    def __init__(self, expected: Any) -> None:
        self.expected = expected

    def __eq__(self, actual: object) -> bool:
        return not any(find_differences(self.expected, actual))

    def __repr__(self) -> str:
        return f"matching({self.expected!r})"


def matching(expected: Any) -> Matching:
    """Return a value that equals any object with the fields in `expected`, whatever its other fields are.

    If `assert kube32.get("pod/x") == matching({...})` fails, pytest shows the differing fields.
    """
    return Matching(expected)


def find_differences(expected: Any, actual: Any, path: str = "") -> Iterator[Difference]:
    """Yield each mismatch between `actual` and `expected`, in the field order of `expected`."""
    if is_model(expected) or is_model(actual):
        yield from find_differences(convert_models(expected), convert_models(actual), path)
    elif expected is ...:
        if actual is _ABSENT or actual is None:
            yield Difference(path or ".", "anything", _format_value(actual))
    elif expected is None:
        if actual is not _ABSENT and actual is not None:
            yield Difference(path or ".", "nothing", _format_value(actual))
    elif isinstance(expected, Mapping) and isinstance(actual, Mapping):
        yield from _diff_mappings(expected, actual, path)
    elif _is_list(expected) and _is_list(actual):
        yield from _diff_lists(convert_models(expected), convert_models(actual), path)
    elif isinstance(expected, Matching):
        yield from find_differences(expected.expected, actual, path)
    elif expected != actual or isinstance(expected, bool) != isinstance(actual, bool):  # In Python, True == 1.
        yield Difference(path or ".", _format_value(expected), _format_value(actual))


def _diff_mappings(expected: Mapping[Any, Any], actual: Mapping[Any, Any], path: str) -> Iterator[Difference]:
    for name, value in expected.items():
        location = f"{path}{_format_path_segment(name)}"
        field = (
            None
            if name in actual
            else _find_camel_case_field(str(name), (key for key in actual if key not in expected))
        )
        if field and value is None and "_" in str(name):  # `node_name: None` must not pass for a pod that has a node.
            yield Difference(location, "nothing", f"{_format_value(actual[field])} in {field}")
        for difference in find_differences(value, actual.get(name, _ABSENT), location):
            yield difference._replace(actual=f"missing; did you mean {field}?") if field else difference


def _find_camel_case_field(name: str, fields: Iterable[Any]) -> str | None:
    """Return the field that a snake_case name stands for, such as `podIP` for `pod_ip`, if it is among `fields`."""
    letters = name.replace("_", "").lower()
    return next((field for field in map(str, fields) if field.lower() == letters), None)


def _is_list(value: Any) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str | bytes)


def _find_list_key(expected: Sequence[Any]) -> str:
    """Return the first of `LIST_KEYS` that every expected item has, or ""."""
    if not expected or not all(isinstance(entry, Mapping) for entry in expected):
        return ""
    return next((key for key in LIST_KEYS if all(key in entry for entry in expected)), "")


def _diff_lists(expected: Sequence[Any], actual: Sequence[Any], path: str) -> Iterator[Difference]:
    if key := _find_list_key(expected):
        by_key = {
            entry[key]: entry for entry in actual if isinstance(entry, Mapping) and isinstance(entry.get(key), str)
        }
        for item in expected:
            item_path = f"{path}[{key}={item[key]}]"
            if item[key] in by_key:
                yield from find_differences(item, by_key[item[key]], item_path)
            else:
                yield Difference(item_path, _format_value(item), f"missing; found: {', '.join(by_key) or 'none'}")
        return
    if len(expected) != len(actual):
        yield Difference(
            path or ".",
            f"{pluralize(len(expected), 'item')}: {_format_value(expected)}",
            f"{pluralize(len(actual), 'item')}: {_format_value(actual)}",
        )
        return
    for index, (entry, actual_entry) in enumerate(zip(expected, actual, strict=True)):
        yield from find_differences(entry, actual_entry, f"{path}[{index}]")


def _format_path_segment(name: object) -> str:
    text = str(name)
    return f".{text}" if text.replace("-", "").replace("_", "").isalnum() else f"[{text!r}]"


def _format_value(value: Any) -> str:
    if value is _ABSENT:
        return "missing"
    text = json.dumps(value, default=repr, ensure_ascii=False)
    return text if len(text) <= MAX_VALUE_LENGTH else f"{text[:MAX_VALUE_LENGTH]}... ({len(text)} characters)"


def format_differences(differences: Sequence[Difference]) -> list[str]:
    """Format each difference as three lines: path, expected value and actual value."""
    lines = []
    for difference in differences[:MAX_DIFFERENCES]:
        lines += [difference.path, f"  expected: {difference.expected}", f"  actual:   {difference.actual}"]
    if len(differences) > MAX_DIFFERENCES:
        lines.append(f"and {len(differences) - MAX_DIFFERENCES} more differences")
    return lines
