"""Name the keyword-only parameters of a method to a caller who has passed too many arguments by position."""

import inspect
from collections.abc import Callable, Sequence
from functools import wraps


def describe_extra_arguments(method: Callable[..., object], args: Sequence[object]) -> str | None:
    """Return an error message if `args`, which exclude `self`, reach into a method's keyword-only parameters."""
    _, *parameters = inspect.signature(method).parameters.values()
    keywords = [parameter.name for parameter in parameters if parameter.kind is parameter.KEYWORD_ONLY]
    positional_count = len(parameters) - len(keywords)
    if not keywords or len(args) <= positional_count:
        return None
    options = ", ".join(f"{keyword}=" for keyword in keywords)
    return f"{method.__name__}() got too many positional arguments, and takes {options} only by keyword"


def explain_extra_arguments[**P, T](method: Callable[P, T]) -> Callable[P, T]:
    """Make a method raise a TypeError with the message of `describe_extra_arguments`, instead of Python's."""

    @wraps(method)
    def checked(*args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        if problem := describe_extra_arguments(method, args[1:]):
            raise TypeError(problem)
        return method(*args, **kwargs)

    return checked
