"""Declare an option as a dataclass field, from which its flag, settings, documentation and validation are derived."""

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import field, fields
from difflib import get_close_matches
from enum import Enum
from functools import cache
from typing import Any, NamedTuple, Self

from kube32_sim.options.errors import OptionError, UnknownOptionError, format_flag_name, format_invalid_value
from kube32_sim.options.values import Duration, Group, ValueType


class Section(Enum):
    """The headings of `serve --help`, in order."""

    SERVING = "serving"
    NODES = "nodes"
    SIMULATION = "simulation"
    CONTROLLERS = "controllers and scheduling"
    NODE_FAILURE = "node failure and eviction"
    SERVICES = "service networking"
    ACCESS = "TLS, authentication and authorization"
    ADMISSION = "admission"
    STORAGE = "storage"
    LEADER_ELECTION = "leader election (provisional)"
    LIMITS = "request and watch limits (provisional)"


class Option(NamedTuple):
    """The declaration of an option.

    Attributes:
        type: Converts and validates values.
        help: One or more sentences, without the default.
        default: The value as it is stored. If it is None, None is also a valid value.
        default_text: Describes the default in help texts, if it depends on other options.
        section: The option's heading in the help. The options in a `Group` are listed under that of the group.
        common: Whether `serve --help` shows the option. `serve --help-all` shows all options.
        check: Further validates a converted value other than None, and raises OptionError.
        flag: The command-line flag. Defaults to the field's name with dashes.
    """

    type: ValueType
    help: str
    default: Any = None
    default_text: str = ""
    section: Section = Section.SIMULATION
    common: bool = False
    check: Callable[[Any], object] | None = None
    flag: str = ""

    def field(self) -> Any:
        """Return the dataclass field for this option."""
        return field(default=self.default, metadata={"option": self})

    def format_default(self) -> str:
        """Describe the default for help texts. Return "" if there is nothing to say."""
        if self.default_text or self.default is None:
            return self.default_text
        return self.type.format(self.default)

    def resolve(self, value: object) -> Any:
        """Convert and validate a value, and return it as it is stored. Raise OptionError if it is invalid."""
        if value is None and self.default is None:
            return None
        try:
            converted = self.type.load(self.type.convert(value))
            self.type.validate(converted)
        except ValueError as error:
            is_seconds = isinstance(self.type, Duration) and isinstance(value, float) and math.isfinite(value)
            shown = f"{value:g}s" if is_seconds else value
            raise OptionError(format_invalid_value(self.flag, shown, str(error))) from None
        if self.check is not None:
            self.check(converted)
        return converted


class OptionSet:
    """Base class of frozen dataclasses whose fields are declared with `Option`."""

    __slots__ = ()

    def __new__(cls, *_: object, **values: object) -> Self:
        # Runs before the generated __init__, whose error for a misspelled keyword would suggest nothing.
        check_option_names(cls, values)
        return super().__new__(cls)

    def __post_init__(self) -> None:
        options_class: type = type(self)
        for name, option in get_options(options_class).items():
            value = getattr(self, name)
            if value is not option.default:  # Every fixture copies its options several times.
                object.__setattr__(self, name, option.resolve(value))
        self._check_combinations()

    def _check_combinations(self) -> None:
        """Raise OptionError if options that are valid by themselves conflict."""


@cache
def get_options(options_class: type) -> Mapping[str, Option]:
    """Return the options of an `OptionSet` class by field name, in the order of their declaration."""
    options = {}
    for declared in fields(options_class):
        option: Option = declared.metadata["option"]
        # A group has no flag, so its errors name the keyword argument.
        flag = declared.name if isinstance(option.type, Group) else format_flag_name(declared.name)
        options[declared.name] = option._replace(flag=option.flag or flag)
    return options


def check_option_names(options_class: type, names: Iterable[str]) -> None:
    """Raise UnknownOptionError, with a suggestion, unless each name is an option of an `OptionSet` class."""
    options = get_options(options_class)
    for name in names:
        if name not in options:
            raise UnknownOptionError(f"unknown option {name}; {_suggest_option(name, options)}")


def _suggest_option(name: str, options: Mapping[str, Option]) -> str:
    spellings = {known: known for known in options}
    for group_name, option in options.items():
        if isinstance(option.type, Group):
            group = option.type.options_class
            spellings |= {member: f"{group_name}={group.__name__}({member}=...)" for member in get_options(group)}
    if closest := get_close_matches(name, spellings, n=1):
        return f"did you mean {spellings[closest[0]]}?"
    return f"valid options: {', '.join(options)}"
