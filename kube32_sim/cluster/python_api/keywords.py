"""Show the right call to a caller who has passed a keyword-only argument by position."""

from __future__ import annotations

import inspect
import json
import re
from collections.abc import Callable, Sequence
from functools import wraps
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")

# What the `repr` of each keyword's value looks like. The first match wins, because "30s" is a valid namespace too.
_VALUE_PATTERNS = {
    "timeout": r"'?\d[\d.hms]*'?|datetime\.timedelta.*",
    "fields": r"'(metadata|spec|status)\..*=.*'",
    "labels": r"'.*=.*'",
    "subresource": r"'status'|'scale'",
    "namespace": r"'[a-z0-9-]+'|None",
}


def describe_extra_arguments(method: Callable[..., object], args: Sequence[object]) -> str | None:
    """Return an error message if `args`, which exclude `self`, reach into a method's keyword-only parameters."""
    _, *parameters = inspect.signature(method).parameters.values()
    keywords = [parameter.name for parameter in parameters if parameter.kind is parameter.KEYWORD_ONLY]
    positional_count = len(parameters) - len(keywords)
    if not keywords or len(args) <= positional_count:
        return None
    options = ", ".join(f"{keyword}=" for keyword in keywords)
    problem = f"{method.__name__}() got too many positional arguments, and takes {options} only by keyword"
    # A manifest is long and may hold a Secret, so it is not repeated. As YAML or JSON text, it has a colon.
    shown = [json.dumps(arg) if isinstance(arg, str) and ":" not in arg else "..." for arg in args[:positional_count]]
    for value in map(repr, args[positional_count:]):
        fitting = [key for key, pattern in _VALUE_PATTERNS.items() if key in keywords and re.fullmatch(pattern, value)]
        if not fitting:
            return problem
        keywords.remove(fitting[0])
        shown.append(f"{fitting[0]}={value}".replace("'", '"'))
    return f"{problem}; did you mean {method.__name__}({', '.join(shown)})?"


def explain_extra_arguments(method: Callable[P, T]) -> Callable[P, T]:
    """Make a method raise a TypeError with the message of `describe_extra_arguments`, instead of Python's."""

    @wraps(method)
    def checked(*args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        if problem := describe_extra_arguments(method, args[1:]):
            raise TypeError(problem)
        return method(*args, **kwargs)

    return checked
