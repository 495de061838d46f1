"""Set a context variable for a block, which `ContextVar.set` itself supports only from Python 3.14."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar


@contextmanager
def set_temporarily[T](variable: ContextVar[T], value: T) -> Iterator[None]:
    """Give the variable a value within the block, and in the tasks that the block creates."""
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)
