"""The types of option values. Each converts and validates the values from every source in the same way."""

import json
import os
import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from numbers import Integral, Real
from pathlib import Path
from typing import Any

from kube32_sim.apimachinery.mock_defenses.unmocked import UTC, datetime, is_file
from kube32_sim.apimachinery.util.durations import format_duration, parse_duration, to_seconds
from kube32_sim.options.errors import format_choices


class ValueType(ABC):
    """The type of an option's value. The methods raise ValueError with a reason such as `must be an integer`.

    Attributes:
        metavar: Placeholder for the value in help texts.
    """

    metavar = "NAME"

    def parse(self, text: str) -> Any:
        """Parse the text of a pytest setting."""
        return self.convert(text)

    def parse_flag(self, text: str) -> Any:
        """Parse the argument of a command-line flag."""
        return self.parse(text)

    @abstractmethod
    def convert(self, value: object) -> Any:
        """Check the type of a Python value, and return the value as it is stored."""

    def load(self, value: Any) -> Any:
        """Replace a converted value that names a file with the file's content, if the option stores that."""
        return value

    def validate(self, value: Any) -> None:  # noqa: B027 (most types allow every value)
        """Check that a converted value is in the allowed range."""

    def format(self, value: object) -> str:
        """Format a default value for help texts."""
        return str(value)


class Text(ValueType):
    """A string."""

    def __init__(self, metavar: str = "NAME") -> None:
        self.metavar = metavar

    def convert(self, value: object) -> str:
        if not isinstance(value, str):
            raise ValueError(f"must be a string, not {type(value).__name__}")
        return value


class Choice(Text):
    """One of a fixed set of strings."""

    def __init__(self, choices: Sequence[str], metavar: str = "NAME") -> None:
        super().__init__(metavar)
        self.choices = choices

    def validate(self, value: str) -> None:
        if value not in self.choices:
            raise ValueError(format_choices(self.choices))


class TextList(ValueType):
    """A list of strings. Its flag can be repeated, and its pytest setting is separated by whitespace."""

    def __init__(self, metavar: str) -> None:
        self.metavar = metavar

    def parse(self, text: str) -> tuple[str, ...]:
        return tuple(text.split())

    def parse_flag(self, text: str) -> str:
        return text

    def convert(self, value: object) -> tuple[str, ...]:
        if not isinstance(value, list | tuple | set | frozenset) or not all(isinstance(item, str) for item in value):
            raise ValueError("must be a list of strings")
        return tuple(value)

    def format(self, value: object) -> str:
        return ""


class File(ValueType):
    """The path of a file."""

    metavar = "FILE"

    def convert(self, value: object) -> Path:
        if not isinstance(value, str | os.PathLike):
            raise ValueError("must be a path")
        return Path(value)


@dataclass(frozen=True, slots=True)
class ConfigDocument:
    """The content of a configuration file, as JSON. `source` names the file in messages."""

    source: str
    json: str


class ConfigFile(File):
    """A YAML or JSON file that holds one object. Python callers may also pass the object itself.

    The file is read once, so copies of a cluster do not depend on it.
    """

    def convert(self, value: object) -> Any:
        if isinstance(value, dict):
            return ConfigDocument("(inline)", json.dumps(value, default=str))
        return value if isinstance(value, ConfigDocument) else super().convert(value)

    def load(self, value: Path | ConfigDocument) -> ConfigDocument:
        if isinstance(value, ConfigDocument):
            return value
        from kube32_sim.apimachinery.inputs.documents import parse_object
        from kube32_sim.apimachinery.inputs.text import read_text

        return ConfigDocument(str(value), json.dumps(parse_object(read_text(value))))


class Boolean(ValueType):
    """True or false. The flag takes a value only if the option's default is not false."""

    metavar = "BOOL"

    def parse(self, text: str) -> bool:
        if text.lower() in ("true", "t", "1"):
            return True
        if text.lower() in ("false", "f", "0"):
            return False
        raise ValueError("must be true or false")

    def convert(self, value: object) -> bool:
        if not isinstance(value, bool):
            raise ValueError("must be a Boolean")
        return value

    def format(self, value: object) -> str:
        return "true" if value else ""


class Integer(ValueType):
    """An integer. `maximum` requires `minimum`, and both are inclusive."""

    metavar = "N"

    def __init__(self, minimum: int | None = None, maximum: int | None = None) -> None:
        self._minimum = minimum
        self._maximum = maximum

    def parse(self, text: str) -> int:
        try:
            return int(text)
        except ValueError:
            raise ValueError("must be an integer") from None

    def convert(self, value: object) -> int:
        if not isinstance(value, Integral) or isinstance(value, bool):  # Python treats True as the integer 1.
            raise ValueError("must be an integer")
        return int(value)

    def validate(self, value: int) -> None:
        if self._minimum is None:
            return
        if self._maximum is not None and not self._minimum <= value <= self._maximum:
            raise ValueError(f"must be between {self._minimum} and {self._maximum}")
        if value < self._minimum:
            raise ValueError(f"must be at least {self._minimum}")


class CountsOrFile(ValueType):
    """An integer, a string of counts that the option's user parses, or a path.

    A string is a path if it looks like one, or if it is no integer and a file has that name. `usage` completes the
    error for any other value.
    """

    metavar = "N|FILE"

    def __init__(self, usage: str) -> None:
        self._usage = usage

    def convert(self, value: object) -> int | str | Path:
        if isinstance(value, str):
            is_path = re.search(r"[/\\]|\.[A-Za-z]+$", value) or (not value.isdecimal() and is_file(value))
            return Path(value) if is_path else value
        if isinstance(value, os.PathLike):
            return Path(value)
        if not isinstance(value, Integral) or isinstance(value, bool):
            raise ValueError(f"must be an integer, a string or a path, {self._usage}")
        return int(value)


class Duration(ValueType):
    """A finite, non-negative duration, stored in seconds. Accepts a Go duration, a number of seconds or a timedelta.

    The limits are Go durations. `maximum` requires `minimum`, and both are inclusive.
    """

    metavar = "DURATION"

    def __init__(self, minimum: str = "0s", maximum: str | None = None) -> None:
        self._minimum = minimum
        self._maximum = maximum

    def parse(self, text: str) -> float:
        return _convert_duration(text, "seconds")

    def convert(self, value: object) -> float:
        return self.parse(value) if isinstance(value, str) else _convert_duration(value, "seconds")

    def validate(self, value: float) -> None:
        too_short = value < parse_duration(self._minimum)
        if self._maximum is not None and (too_short or value > parse_duration(self._maximum)):
            raise ValueError(f"must be between {self._minimum} and {self._maximum}")
        if too_short:
            raise ValueError(f"must be at least {self._minimum}")

    def format(self, value: Any) -> str:
        return format_duration(value)


class Kube32Duration(Duration):
    """The duration of a flag that kube32 also has. As in kube32, an argument without a unit means milliseconds.

    A Python number is in seconds. A Python string or a pytest setting could be taken for either, so it needs a unit,
    unless it is zero.
    """

    def parse(self, text: str) -> float:
        try:
            value = to_seconds(text)
        except ValueError:
            raise ValueError("must be a non-negative duration such as 500ms, 15s or 1m30s") from None
        if value and not text[-1].isalpha():
            raise ValueError(f"a bare number could mean seconds or milliseconds; add a unit, as in {text}s or {text}ms")
        return value

    def parse_flag(self, text: str) -> float:
        value = _convert_duration(text, "milliseconds")
        if text[-1].isalpha():
            return value
        if 0 < value < 100:  # Probably meant as seconds.
            raise ValueError(f"a bare number means milliseconds; add a unit, as in {text}s or {text}ms")
        return value / 1000


def _convert_duration(value: Any, bare_unit: str) -> float:
    try:
        return to_seconds(value)
    except ValueError:
        reason = f"must be a non-negative duration such as 500ms, 15s or 1m30s, or a number of {bare_unit}"
        raise ValueError(reason) from None


class PositiveNumber(ValueType):
    """A number above 0 and up to `maximum`, stored as a float."""

    metavar = "X"

    def __init__(self, maximum: int) -> None:
        self._maximum = maximum

    def parse(self, text: str) -> float:
        try:
            return float(text)
        except ValueError:
            raise ValueError("must be a number") from None

    def convert(self, value: object) -> float:
        if not isinstance(value, Real) or isinstance(value, bool):
            raise ValueError("must be a number")
        return float(value)

    def validate(self, value: float) -> None:
        if not 0 < value <= self._maximum:  # also true for NaN
            raise ValueError(f"must be above 0 and at most {self._maximum}")

    def format(self, value: Any) -> str:
        return f"{value:g}"


class Time(ValueType):
    """An RFC 3339 timestamp or `now`, stored as a string. Also accepts a datetime that has a time zone."""

    metavar = "TIME"
    _REASON = "must be `now` or an RFC 3339 time with a time zone, such as 2026-01-01T00:00:00Z"
    _PATTERN = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)"

    def convert(self, value: object) -> str:
        if isinstance(value, datetime):
            return value.isoformat()
        if not isinstance(value, str):
            raise ValueError(self._REASON)
        return value

    def validate(self, value: str) -> None:
        if value == "now":
            return
        if not re.fullmatch(self._PATTERN, value):
            raise ValueError(self._REASON)
        try:
            time = datetime.fromisoformat(value)
        except ValueError as error:
            raise ValueError(f"must be a valid time: {error}") from None
        if not datetime(1970, 1, 1, tzinfo=UTC) <= time < datetime(9999, 1, 1, tzinfo=UTC):
            raise ValueError("must be in one of the years 1970 to 9998")


class Group(ValueType):
    """A dataclass of related options. Each has its own flag, and the group has none."""

    def __init__(self, options_class: type) -> None:
        self.options_class = options_class

    def convert(self, value: object) -> object:
        if not isinstance(value, self.options_class):
            raise ValueError(f"must be an instance of kube32_sim.options.{self.options_class.__name__}")
        return value
