"""Caches whose size a client cannot grow without limit."""

import hashlib
import sys
from collections import OrderedDict
from collections.abc import Callable
from threading import Lock

MAX_ENTRIES = 1024
MAX_KEY_LENGTH = 256
ENTRY_BYTES = 256  # approximate memory use of a ContentCache's entry without its result


class BoundedDict[K, T](OrderedDict[K, T]):
    """A dict that drops the least recently stored entry when it has more than `limit`."""

    def __init__(self, limit: int = sys.maxsize) -> None:  # `copy` passes no limit, and restores it afterwards.
        super().__init__()
        self._limit = limit

    def __setitem__(self, key: K, value: T) -> None:
        self.pop(key, None)
        super().__setitem__(key, value)
        if len(self) > self._limit:
            self.popitem(last=False)


class _ResultCache[T](BoundedDict[str, T]):
    """The results of a function by argument, computed on first access."""

    def __init__(self, function: Callable[[str], T], limit: int) -> None:
        super().__init__(limit)
        self._function = function

    def __missing__(self, text: str) -> T:
        result = self._function(text)
        if len(text) <= MAX_KEY_LENGTH:
            self[text] = result
        return result


def memoize_short_strings[T](function: Callable[[str], T], limit: int = MAX_ENTRIES) -> Callable[[str], T]:
    """Cache a pure function of one string. Callers share the results and must not modify them.

    Unlike `functools.lru_cache`, this does not retain long arguments, with which a client could fill the memory.
    """
    return _ResultCache(function, limit).__getitem__


class ContentCache:
    """A thread-safe cache by the hash of a function's input, which drops the least recently used results.

    It shares the results of expensive pure functions between the clusters of a process, as a test suite gives each of
    its clusters the same CRDs. Results are bytes, so no cluster can change what another one gets.

    The `content` of an entry must include everything that its result depends on.
    """

    def __init__(self, max_bytes: int) -> None:
        self._free_bytes = max_bytes
        self._results: OrderedDict[bytes, bytes] = OrderedDict()
        self._lock = Lock()

    def get(self, content: bytes) -> bytes | None:
        key = hashlib.sha256(content).digest()
        with self._lock:
            if key in self._results:
                self._results.move_to_end(key)
            return self._results.get(key)

    def add(self, content: bytes, result: bytes) -> None:
        key = hashlib.sha256(content).digest()
        with self._lock:
            if key not in self._results:
                self._results[key] = result
                self._free_bytes -= ENTRY_BYTES + len(result)
            while self._free_bytes < 0:
                self._free_bytes += ENTRY_BYTES + len(self._results.popitem(last=False)[1])
