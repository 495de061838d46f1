"""Serialize writes that depend on more than one object, within and across processes.

Each guarded subject has a local lock and a key in etcd. A guarded write checks the key's revision and rewrites the key,
so if two processes race on the same subject, one of them gets a conflict.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from weakref import WeakValueDictionary

from kube32_sim.storage.etcd.connection import REQUEST_TIMEOUT
from kube32_sim.storage.etcd.keys import KeyLayout
from kube32_sim.storage.interface import StoreUnavailableError


class GuardScope:
    """The etcd guard keys of a `guard` or `invalidate_guards` block.

    Each write in the block also rewrites the keys in `revisions`. If `conditional` is true, the write commits only if
    each key still has the revision recorded there.
    """

    def __init__(self, revisions: dict[bytes, int], *, conditional: bool = True) -> None:
        self.revisions = revisions
        self.conditional = conditional
        self.open = True

    def record_write(self, revision: int) -> None:
        """Advance all guard revisions after a write from this scope."""
        self.revisions = dict.fromkeys(self.revisions, revision)


_CURRENT_SCOPE: ContextVar[GuardScope | None] = ContextVar("guard_scope", default=None)


def get_current_scope() -> GuardScope | None:
    """Return the guard scope of the current context, or None if there is none or its block has exited."""
    scope = _CURRENT_SCOPE.get()
    return scope if scope is not None and scope.open else None


async def _acquire_lock(lock: asyncio.Lock, subject: str) -> None:
    """Acquire the lock with a timeout, so that requests do not pile up while etcd is down."""
    try:
        async with asyncio.timeout(REQUEST_TIMEOUT):
            await lock.acquire()  # acquire in this task, so that cancellation cannot leak the lock
    except TimeoutError:
        reason = f"timed out waiting for the lock on {subject} (high load, or etcd is down); nothing was written"
        raise StoreUnavailableError(reason) from None


class GuardManager:
    """Holds the local locks and the last seen revision of each guard key."""

    def __init__(self, keys: KeyLayout) -> None:
        self.revisions: dict[bytes, int] = {}
        self._keys = keys
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    @asynccontextmanager
    async def guard(self, subjects: Iterable[str]) -> AsyncIterator[None]:
        """Lock the subjects locally, and make enclosed writes conflict with other processes' writes to them.

        This implements `Store.guard`. Guards must not be nested, so pass all subjects at once.
        """
        async with AsyncExitStack() as stack:
            ordered = sorted(set(subjects))
            for subject in ordered:
                lock = self._locks.setdefault(subject, asyncio.Lock())
                await _acquire_lock(lock, subject)
                stack.callback(lock.release)
            scope = GuardScope({})
            self.refresh(scope, map(self._keys.build_guard_key, ordered))
            try:
                with _CURRENT_SCOPE.set(scope):
                    yield
            finally:
                scope.open = False

    @asynccontextmanager
    async def invalidate_guards(self, subjects: Iterable[str]) -> AsyncIterator[None]:
        """Make the enclosed writes update the subjects' guard keys, so that concurrent guarded writes conflict.

        This implements `Store.invalidate_guards` and takes no lock.
        """
        scope = GuardScope(dict.fromkeys(map(self._keys.build_guard_key, subjects), 0), conditional=False)
        try:
            with _CURRENT_SCOPE.set(scope):
                yield
        finally:
            scope.open = False

    def refresh(self, scope: GuardScope, names: Iterable[bytes] | None = None) -> None:
        """Set a scope's guard revisions to the latest known ones. If given, `names` replaces the scope's guard keys."""
        scope.revisions = {name: self.revisions.get(name, 0) for name in (scope.revisions if names is None else names)}
