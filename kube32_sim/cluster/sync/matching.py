"""Whether an object holds what is expected of it, and where not: path, expected, actual.

Expected are only the fields that are named:

- a dict: each of its fields; others may be there.  `None`: the field is not there, or is null.  `...`: it is there.
- a list of dicts that all have a `name`, or all a `type`: each is looked for by that; others may be there.
- any other list: as long, and item by item.
- anything else: equal.  Booleans are no numbers.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

_ABSENT = object()
LIST_KEYS = ("name", "type")
"""By which items of lists are known."""
MAX_DIFFERENCES = 20
"""Differences that are told one by one."""
MAX_VALUE_LENGTH = 300
"""Characters of a value that are shown."""


class Difference(NamedTuple):
    path: str
    expected: str
    actual: str


class Matching:
    """Equal to every object that holds what is expected: `assert kube32.get("pod/x") == matching({...})`."""

    __hash__ = None  # type: ignore[assignment]

    def __init__(self, expected: Any) -> None:
        self.expected = expected

    def __eq__(self, actual: object) -> bool:
        return not any(find_differences(self.expected, actual))

    def __repr__(self) -> str:
        return f"matching({self.expected!r})"


def matching(expected: Any) -> Matching:
    """Compare with `==` by the rules of this module; pytest shows where an object differs."""
    return Matching(expected)


def find_differences(expected: Any, actual: Any, path: str = "") -> Iterator[Difference]:
    """Where the actual value does not hold what is expected, in the order of what is expected."""
    if expected is ...:
        if actual is _ABSENT or actual is None:
            yield Difference(path or ".", "anything", _format_value(actual))
    elif expected is None:
        if actual is not _ABSENT and actual is not None:
            yield Difference(path or ".", "nothing", _format_value(actual))
    elif isinstance(expected, Mapping) and isinstance(actual, Mapping):
        for name, value in expected.items():
            yield from find_differences(value, actual.get(name, _ABSENT), f"{path}{_path_segment(name)}")
    elif _is_list(expected) and _is_list(actual):
        yield from _diff_lists(expected, actual, path)
    elif isinstance(expected, Matching):
        yield from find_differences(expected.expected, actual, path)
    elif expected != actual or isinstance(expected, bool) != isinstance(actual, bool):
        yield Difference(path or ".", _format_value(expected), _format_value(actual))


def _is_list(value: Any) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str | bytes)


def _diff_lists(expected: Sequence[Any], actual: Sequence[Any], path: str) -> Iterator[Difference]:
    key = next(
        (key for key in LIST_KEYS if expected and all(isinstance(one, Mapping) and key in one for one in expected)), ""
    )
    if key:
        found = {one[key]: one for one in actual if isinstance(one, Mapping) and isinstance(one.get(key), str)}
        for item in expected:
            place = f"{path}[{key}={item[key]}]"
            if item[key] in found:
                yield from find_differences(item, found[item[key]], place)
            else:
                yield Difference(place, _format_value(item), f"not there; there are: {', '.join(found) or 'none'}")
        return
    if len(expected) != len(actual):
        yield Difference(
            path or ".", f"{len(expected)} items: {_format_value(expected)}", f"{len(actual)}: {_format_value(actual)}"
        )
        return
    for number, (one, other) in enumerate(zip(expected, actual, strict=True)):
        yield from find_differences(one, other, f"{path}[{number}]")


def _path_segment(name: object) -> str:
    text = str(name)
    return f".{text}" if text.replace("-", "").replace("_", "").isalnum() else f"[{text!r}]"


def _format_value(value: Any) -> str:
    if value is _ABSENT:
        return "not there"
    text = json.dumps(value, default=repr, ensure_ascii=False)
    return text if len(text) <= MAX_VALUE_LENGTH else f"{text[:MAX_VALUE_LENGTH]}... ({len(text)} characters)"


def format_differences(found: Sequence[Difference]) -> list[str]:
    """Three lines for each difference."""
    lines = []
    for one in found[:MAX_DIFFERENCES]:
        lines += [one.path, f"  expected: {one.expected}", f"  actual:   {one.actual}"]
    if len(found) > MAX_DIFFERENCES:
        lines.append(f"and {len(found) - MAX_DIFFERENCES} more differences")
    return lines
