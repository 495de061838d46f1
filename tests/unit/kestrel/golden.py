"""Load and compare golden operation sequences: small ones in `golden/cases`, large ones in `golden/bulk`."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

GOLDEN = Path(__file__).parent / "golden"

Run = Callable[[list[Any]], list[Any]]


@dataclass(frozen=True)
class Case:
    operations: list[Any]
    expected: list[Any]


def names(kind: str) -> list[str]:
    return sorted(file.stem for file in (GOLDEN / kind).glob("*.json"))


def load(kind: str, name: str) -> Case:
    content = json.loads((GOLDEN / kind / f"{name}.json").read_text(encoding="utf-8"))
    return Case(content["ops"], content["expected"])


def as_text(result: Any) -> str:
    """Serialize a result for comparison, distinguishing True, 1 and 1.0 but ignoring key order."""
    return json.dumps(result, sort_keys=True)


def first_difference(operations: list[Any], results: list[Any], expected: list[Any]) -> str:
    """Describe the first unexpected result, or return "" if all results match."""
    if as_text(results) == as_text(expected):
        return ""
    for number, operation in enumerate(operations):
        got, want = (as_text(values[number]) if number < len(values) else "nothing" for values in (results, expected))
        if got != want:
            return f"operation {number}, {json.dumps(operation)}:\n  returned {got}\n  expected {want}"
    return f"{len(results)} results instead of {len(expected)}"
