"""Cache functions of client-supplied strings in bounded memory."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

MAX_ENTRIES = 1024
MAX_KEY_LENGTH = 256


class _ResultCache(dict[str, T]):
    """The results of a function by argument, computed on first access and cleared when full."""

    def __init__(self, function: Callable[[str], T]) -> None:
        self._function = function

    def __missing__(self, text: str) -> T:
        result = self._function(text)
        if len(text) <= MAX_KEY_LENGTH:
            if len(self) >= MAX_ENTRIES:
                self.clear()
            self[text] = result
        return result


def memoize_short_strings(function: Callable[[str], T]) -> Callable[[str], T]:
    """Cache a pure function of one string. Callers share the results and must not modify them.

    Unlike `functools.lru_cache`, this does not retain long arguments, with which a client could fill the memory.
    """
    return _ResultCache(function).__getitem__
