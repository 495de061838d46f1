"""Errors of commands and options, and the wording of their messages."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from kube32_sim.apimachinery.util.usage_errors import UsageValueError


class CommandError(Exception):
    """A command failed. The message is shown to the user and may have several lines."""


class OptionError(UsageValueError):
    """An option has an invalid value or conflicts with another option."""


class UnknownOptionError(OptionError, TypeError):
    """A keyword argument is not an option. It is also a TypeError, as for any other Python function."""


def format_flag_name(name: str) -> str:
    """Return the command-line option for a field name."""
    return f"--{name.replace('_', '-')}"


def format_invalid_value(option: str, value: object, reason: str) -> str:
    """Format the usage error for an invalid option value."""
    escaped = repr(str(value))[1:-1]  # Keeps control characters out of terminals and logs.
    return f'invalid value "{escaped}" for {option}: {reason}'


def format_choices(choices: Iterable[str]) -> str:
    """Format a list of valid values as the reason for `format_invalid_value`."""
    return f"must be one of {', '.join(choices)}"


@contextmanager
def blame_option(option: str) -> Iterator[None]:
    """Turn a ValueError, such as that of an unreadable file, into an OptionError that starts with `option`."""
    try:
        yield
    except ValueError as error:
        raise OptionError(f"{option}: {error}") from error
