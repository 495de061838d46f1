"""Match objects against partial expectations and report the differences.

The expected value determines the comparison:

- A dict matches if each of its fields matches. `None` requires an absent or null field, and `...` any other value.
- A list of dicts with distinct names, or with distinct types, is matched by that key. Extra items are allowed.
- Any other list is matched by position. Extra items are allowed only at its end, and only with other names or types.
- Any other value, such as `mock.ANY`, must equal a field that is present. Booleans never equal numbers.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from numbers import Number
from typing import Any, NamedTuple

from kube32_sim.apimachinery.output.terminal import pluralize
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
    elif actual is _ABSENT or not _is_equal(expected, actual):
        yield Difference(path or ".", _format_value(expected), _format_value(actual))


def _is_equal(expected: Any, actual: Any) -> bool:
    are_numbers = isinstance(expected, Number) and isinstance(actual, Number)
    if are_numbers and isinstance(expected, bool) != isinstance(actual, bool):  # In Python, True == 1.
        return False
    return bool(expected == actual)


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


def _index_items(items: Sequence[Any], key: str) -> dict[str, Any]:
    """Return the dicts whose `key` is a string, by that string. As in a container's `env`, the last duplicate wins."""
    return {item[key]: item for item in items if _has_key(item, key)}


def _has_key(item: Any, key: str) -> bool:
    return isinstance(item, Mapping) and isinstance(item.get(key), str)


def _diff_lists(expected: Sequence[Any], actual: Sequence[Any], path: str) -> Iterator[Difference]:
    keys = [key for key in LIST_KEYS if expected and all(_has_key(item, key) for item in expected)]
    if key := next((key for key in keys if len(_index_items(expected, key)) == len(expected)), None):
        by_key = _index_items(actual, key)
        for item in expected:
            item_path = f"{path}[{key}={item[key]}]"
            if item[key] in by_key:
                yield from find_differences(item, by_key[item[key]], item_path)
            else:
                yield Difference(item_path, _format_value(item), f"missing; found: {', '.join(by_key) or 'none'}")
        return
    # Admission appends named items of its own, such as the mount of a pod's token, which its manifest lacks.
    appended = actual[len(expected) :]
    if keys and _index_items(appended, keys[0]).keys().isdisjoint(_index_items(expected, keys[0])):
        actual = actual[: len(expected)]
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
