"""Share the results of expensive pure functions between the clusters of a process.

A test suite starts a cluster for each test, and gives each the same CRDs. Results are bytes, so no cluster can change
what another one gets.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from threading import Lock

ENTRY_BYTES = 256  # approximate memory use of an entry without its result


class ContentCache:
    """A thread-safe cache by the hash of a function's input, which drops the least recently used results.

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
