"""Map dataclass fields to command-line options, and format usage errors."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import fields
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

    T = TypeVar("T", bound=DataclassInstance)


def flag(name: str) -> str:
    """Return the command-line option for a field name."""
    return f"--{name.replace('_', '-')}"


def invalid_value(option: str, value: object, reason: str) -> str:
    """Format the usage error for an invalid option value."""
    escaped = repr(str(value))[1:-1]  # Keeps control characters out of terminals and logs.
    return f'invalid value "{escaped}" for {option}: {reason}'


def one_of(choices: Iterable[str]) -> str:
    """Format a list of valid values as the reason for `invalid_value`."""
    return f"must be one of {', '.join(choices)}"


def taken(kind: type[T], values: dict[str, Any]) -> T:
    """Build a dataclass from parsed options, removing its fields from `values`."""
    return kind(**{each.name: values.pop(each.name) for each in fields(kind)})
