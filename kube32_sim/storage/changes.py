"""Remember which objects of a type have changed lately, so that a reader can catch up without listing them all."""

from collections import deque
from itertools import islice

MAX_CHANGES = 4096


class ChangeLog:
    """The keys of the latest changes. Unlike the watch history, it includes rollbacks and conversions.

    Attributes:
        position: The number of changes so far.
    """

    __slots__ = ("_keys", "position")

    def __init__(self) -> None:
        self._keys: deque[str] = deque(maxlen=MAX_CHANGES)
        self.position = 0

    def add(self, key: str) -> None:
        self._keys.append(key)
        self.position += 1

    def forget(self) -> None:
        self._keys.clear()

    def reaches(self, position: int) -> bool:
        """Return whether no change since `position` has been forgotten."""
        return self.position - position <= len(self._keys)

    def list_since(self, position: int) -> list[str] | None:
        """Return the keys that have changed since `position`, oldest first, or None if some have been forgotten."""
        if not self.reaches(position):
            return None
        newest_first = list(islice(reversed(self._keys), self.position - position))
        return list(dict.fromkeys(reversed(newest_first)))
