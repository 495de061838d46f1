"""Record what a session learns from outside, so that a fork can run it again to the same point."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

from kube32_sim.shell.system.limits import MAX_HISTORY_BYTES, Quota

T = TypeVar("T")

_SLOT_BYTES = 8
_OBJECT_BYTES = 56


class _Failure(NamedTuple):
    type: type[Exception]
    arguments: tuple[object, ...]


class _Note(NamedTuple):
    value: Any


class History:
    """The results of a session's calls to anything that it shares, such as files.

    A session is deterministic apart from these results. During a replay the calls are not made, so nothing is
    written twice. The results must be immutable, because forks share them.
    """

    __slots__ = ("_position", "_quota", "_results", "_size", "is_lost")

    def __init__(self, quota: Quota) -> None:
        self._quota = quota
        self._results: list[Any] = []
        self._position = 0
        self._size = 0
        self.is_lost = False

    @property
    def is_replaying(self) -> bool:
        return self._position < len(self._results)

    def call(self, function: Callable[[], T], errors: tuple[type[Exception], ...] = ()) -> T:
        """Call a function and record its result or one of `errors`. During a replay, repeat the recorded outcome."""
        if self._position < len(self._results):
            recorded = self._results[self._position]
            self._position += 1
            if isinstance(recorded, _Failure):
                raise recorded.type(*recorded.arguments)
            result: T = recorded
            return result
        try:
            result = function()
        except errors as error:
            self._append(_Failure(type(error), error.args))
            raise
        self._append(result)
        return result

    def annotate(self, note: T | None) -> T | None:
        """Record a side effect of the latest call, and return it. During a replay, return the recorded one instead.

        Most calls have none, so None takes no space in the history.
        """
        if self._position < len(self._results):
            recorded = self._results[self._position]
            if not isinstance(recorded, _Note):
                return None
            self._position += 1
            note = recorded.value
        elif note is not None:
            self._append(_Note(note))
        return note

    def discard(self) -> None:
        """Stop recording, and give the memory back."""
        self._quota.take(-self._size)
        self._results = []
        self._size = 0
        self.is_lost = True

    def copy_from(self, original: History) -> None:
        """Prepare to replay another history from its start."""
        self._results = original._results.copy()
        self._size = original._size
        self._quota.used += self._size

    def _append(self, result: object) -> None:
        if self.is_lost:
            return
        size = _measure(result)
        if self._size + size > MAX_HISTORY_BYTES or not self._quota.take(size):
            self.discard()
            return
        self._size += size
        self._results.append(result)
        self._position += 1


def _measure(value: object) -> int:
    """Estimate the bytes that a recorded result keeps alive."""
    if isinstance(value, str):
        return _OBJECT_BYTES + len(value)
    if isinstance(value, tuple):
        return _OBJECT_BYTES + sum(map(_measure, value))
    return _SLOT_BYTES
