"""Compare a response with a recording that contains placeholders such as `<uid:1>` or `<time>`.

A numbered placeholder must have the same value throughout a case.
"""

import fnmatch
import json
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

UUID = r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"
SHAPES = {
    "uid": UUID,
    "rv": r"[1-9][0-9]*",
    "time": r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ",
    "microtime": r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z",
    "age": r"(?:(?:\d+[smhdy]){1,2}|<invalid>)",
    "ip": r"(?:\d{1,3}\.){3}\d{1,3}",
    "port": r"3[0-2]\d{3}",
    "rand": r"[bcdfghjklmnpqrstvwxz2456789]{5}",
    "continue": r"[A-Za-z0-9_\-+/=]{8,}",
    "token": r"[A-Za-z0-9_\-]+\.[A-Za-z0-9_\-]+\.[A-Za-z0-9_\-]+",
    "any": r"[\s\S]*",
}
PLACEHOLDER = re.compile(r"<(" + "|".join(SHAPES) + r")(?::(\d+))?>")
DISTINCT = ("uid", "rv", "ip")  # `<uid:1>` and `<uid:2>` must differ

TIME_WINDOW = 36 * 3600  # maximum seconds between a `<time>` and now


class Bindings:
    """The values bound to a case's numbered placeholders."""

    def __init__(self) -> None:
        self.values: dict[tuple[str, str], str] = {}

    def bind(self, kind: str, number: str, value: str) -> bool:
        """Bind a placeholder, and return whether the value is consistent with earlier bindings."""
        known = self.values.get((kind, number))
        if known is not None:
            return known == value
        if kind in DISTINCT and any(key[0] == kind and other == value for key, other in self.values.items()):
            return False
        self.values[kind, number] = value
        return True


class Comparison:
    """Collector of the differences between a response and its recording."""

    def __init__(self, bindings: Bindings, unordered: Sequence[str] = ()) -> None:
        self.differences: list[str] = []
        self._bindings = bindings
        self._unordered = unordered

    def compare(self, expected: Any, got: Any, path: str = "") -> None:
        """Compare recursively. Field order is ignored, list order matters, and null equals absent."""
        if isinstance(expected, dict) and isinstance(got, dict):
            self._compare_maps(without_nulls(expected), without_nulls(got), path)
        elif isinstance(expected, list) and isinstance(got, list):
            self._compare_lists(expected, got, path)
        elif isinstance(expected, str) and PLACEHOLDER.search(expected):
            if not self._has_shape(expected, got):
                self._add_difference(
                    path or "/", format_value(expected) + self._known_values(expected), format_value(got)
                )
        elif not same_scalar(expected, got):
            self._add_difference(path or "/", format_value(expected), format_value(got))

    def _add_difference(self, path: str, expected: str, got: str) -> None:
        self.differences.append(f"{path}: expected {expected}, got {got}")

    def _compare_maps(self, expected: dict[str, Any], got: dict[str, Any], path: str) -> None:
        unused = dict(got)
        for key in sorted(expected):
            actual = (
                key
                if key in got
                else next((k for k in got if k not in expected and self._matches_pattern(key, k)), None)
            )
            field_path = f"{path}/{key.replace('~', '~0').replace('/', '~1')}"
            if actual is None:
                self._add_difference(field_path, format_value(expected[key]), "nothing")
            else:
                self.compare(expected[key], unused.pop(actual), field_path)
        for key in sorted(unused):
            self._add_difference(f"{path}/{key}", "nothing", format_value(unused[key]))

    def _compare_lists(self, expected: list[Any], got: list[Any], path: str) -> None:
        # Servers sort managedFields by timestamps in whole seconds, so their order depends on when a write arrives.
        # A list that a step picks has its whole JSON pointer as one key, in which each slash is escaped.
        is_managed_fields = path.endswith(("/managedFields", "~1managedFields"))
        in_any_order = is_managed_fields or any(fnmatch.fnmatchcase(path, p) for p in self._unordered)
        if in_any_order and len(expected) == len(got):
            self._compare_unordered(expected, got, path)
            return
        for index, (item, other) in enumerate(zip(expected, got, strict=False)):
            self.compare(item, other, f"{path}/{index}")
        for index in range(len(got), len(expected)):
            self._add_difference(f"{path}/{index}", format_value(expected[index]), "nothing")
        for index in range(len(expected), len(got)):
            self._add_difference(f"{path}/{index}", "nothing", format_value(got[index]))

    def _compare_unordered(self, expected: list[Any], got: list[Any], path: str) -> None:
        rest = list(got)
        for index, item in enumerate(expected):
            match = next((number for number, other in enumerate(rest) if self._matches(item, other)), None)
            if match is None:
                self._add_difference(f"{path}/{index}", f"(in any order) {format_value(item)}", format_value(rest))
            else:
                del rest[match]

    def _matches(self, expected: Any, got: Any) -> bool:
        trial = Comparison(self._bindings, self._unordered)
        saved = dict(self._bindings.values)
        trial.compare(expected, got)
        if trial.differences:
            self._bindings.values = saved
        return not trial.differences

    def _has_shape(self, expected: str, got: Any) -> bool:
        whole = PLACEHOLDER.fullmatch(expected)
        if whole and whole[1] == "port" and isinstance(got, int) and not isinstance(got, bool):
            got = str(got)
        return isinstance(got, str) and self._matches_pattern(expected, got)

    def _matches_pattern(self, expected: str, got: str) -> bool:
        placeholders = list(PLACEHOLDER.finditer(expected))
        texts = re.split(PLACEHOLDER.pattern, expected)[::3]
        pattern = "".join(re.escape(text) + f"({SHAPES[p[1]]})" for text, p in zip(texts, placeholders, strict=False))
        match = re.fullmatch(pattern + re.escape(texts[-1]), got)
        return match is not None and all(
            (p[1] not in ("time", "microtime") or is_recent(value))
            and (p[2] is None or self._bindings.bind(p[1], p[2], value))
            for p, value in zip(placeholders, match.groups(), strict=True)
        )

    def _known_values(self, expected: str) -> str:
        known = [
            f"{p[0]} = {self._bindings.values[p[1], p[2]]}"
            for p in PLACEHOLDER.finditer(expected)
            if (p[1], p[2]) in self._bindings.values
        ]
        return f" ({', '.join(known)})" if known else ""


def without_nulls(value: dict[str, Any]) -> dict[str, Any]:
    return {key: item for key, item in value.items() if item is not None}


def same_scalar(expected: Any, got: Any) -> bool:
    """Compare JSON scalars, treating 1 as equal to 1.0 but not to true."""
    if isinstance(expected, bool) or isinstance(got, bool) or not isinstance(expected, int | float):
        return type(expected) is type(got) and expected == got
    return isinstance(got, int | float) and expected == got


def format_value(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, sort_keys=True)
    return text if len(text) <= 300 else f"{text[:140]} ... {text[-140:]}"


def is_recent(stamp: str) -> bool:
    return abs((datetime.now(UTC) - datetime.fromisoformat(stamp)).total_seconds()) < TIME_WINDOW
