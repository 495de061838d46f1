"""Keep a thread that a test has left running away from the clusters of later tests.

A thread belongs to the test during which it was started. The threads that it starts belong to that test too, whenever
it starts them. A thread from import or from a fixture with a wider scope belongs to no test, and neither does a pool's.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from errno import ECONNREFUSED
from threading import Thread, current_thread
from weakref import WeakKeyDictionary, ref

from kube32_sim.apimachinery.util.threads import THREAD_NAME, get_thread_name
from kube32_sim.testing.isolation.address import ProcessAddress

# A pool's thread works for whichever test calls the pool. It has its type or its target in one of these modules.
_POOL_MODULES = ("concurrent.futures.", "multiprocessing.", "anyio._backends.", "anyio.from_thread", "trio._core.")
_POOL_NAMES = (THREAD_NAME, "Kr8sSyncRunnerThread")


@dataclass(slots=True)
class Owner:
    """A test, as the owner of threads."""

    test: str
    has_ended: bool = False
    cluster: ref[object] | None = None  # where the process's address led when the test ended


class LeftoverThreads:
    """Knows which test has started each thread.

    Attributes:
        owner: The test that is running, unless a fixture with a wider scope is being set up.
    """

    def __init__(self, address: ProcessAddress, warn: Callable[[str], None]) -> None:
        self.owner: Owner | None = None
        self._address = address
        self._warn = warn
        self._owners: WeakKeyDictionary[Thread, Owner | None] = WeakKeyDictionary()

    def start_thread(self, start: Callable[[Thread], None], thread: Thread) -> None:
        """Stand in for `Thread.start`."""
        __tracebackhide__ = True
        if not _belongs_to_pool(thread):
            self._owners.setdefault(thread, self._owners.get(current_thread(), self.owner))
        start(thread)

    def end_test(self) -> None:
        if self.owner is not None:
            self.owner.cluster = self._refer_to_cluster()
            self.owner.has_ended = True
        self.owner = None

    def _refer_to_cluster(self) -> ref[object] | None:
        """Return a weak reference, because a thread that never ends must not keep a closed cluster in memory."""
        cluster = self._address.cluster
        return None if cluster is None else ref(cluster)

    def check_current_thread(self) -> None:
        """Warn and raise ConnectionRefusedError if the calling thread would reach the cluster of a later test."""
        thread = current_thread()
        owner = self._owners.get(thread)
        if owner is not None and owner.has_ended and owner.cluster != self._refer_to_cluster():
            text = (
                f"thread {get_thread_name(thread)!r} was refused, because {owner.test} left it running, and it would "
                "reach the cluster of another test; stop it in that test, or in a fixture that depends on kube32. "
                "If all tests need it, start it in a session's fixture"
            )
            self._warn(text)
            raise ConnectionRefusedError(ECONNREFUSED, f"kube32-sim: {text}")


def _belongs_to_pool(thread: Thread) -> bool:
    modules = (str(getattr(each, "__module__", "")) for each in (type(thread), getattr(thread, "_target", None)))
    return getattr(thread, "_name", "") in _POOL_NAMES or any(module.startswith(_POOL_MODULES) for module in modules)
