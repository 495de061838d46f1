"""Decisions that rest on more than one object: one at a time here, and only if nobody elsewhere decided meanwhile.

Each subject has a key in etcd.  A write within `deciding` is made only if the key was last written as far as this
process has heard, and writes it too: so of two processes that decide on the same subject at once, one is outrun.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from weakref import WeakValueDictionary

from kube32_sim.storage.etcd.connection import REQUEST_TIMEOUT
from kube32_sim.storage.etcd.keys import KeyLayout
from kube32_sim.storage.interface import StoreUnavailableError


class GuardScope:
    """One decision under way.  at: of each guard's key, the revision of the last write that the decision rests on.

    rests: whether it rests on them at all, or is only one that others have to know of.
    """

    def __init__(self, at: dict[bytes, int], *, rests: bool = True) -> None:
        self.revisions = at
        self.conditional = rests
        self.open = True

    def record_write(self, revision: int) -> None:
        """The decision's own write."""
        self.revisions = dict.fromkeys(self.revisions, revision)


_CURRENT_SCOPE: ContextVar[GuardScope | None] = ContextVar("block", default=None)


def current_scope() -> GuardScope | None:
    """The decision under way in this task; tasks that it has started are not part of it once it is over."""
    found = _CURRENT_SCOPE.get()
    return found if found is not None and found.open else None


async def _acquire_lock(lock: asyncio.Lock, subject: str) -> None:
    """Wait for it, but not behind all those who wait for an etcd that does not answer."""
    try:
        async with asyncio.timeout(REQUEST_TIMEOUT):
            await lock.acquire()  # here and in no other task: who is called off in this moment must not keep it
    except TimeoutError:
        reason = f"too many decide on {subject} at once, or etcd does not answer; nothing was written"
        raise StoreUnavailableError(reason) from None


class GuardManager:
    """heard: the revision of the last write of each guard's key that this process has heard of."""

    def __init__(self, keys: KeyLayout) -> None:
        self.revisions: dict[bytes, int] = {}
        self._keys = keys
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    @asynccontextmanager
    async def guard(self, subjects: Iterable[str]) -> AsyncIterator[None]:
        """Not within itself: who decides on "a" and "b" says so at once.  Raises StoreUnavailableError."""
        async with AsyncExitStack() as stack:
            wanted = sorted(set(subjects))
            for subject in wanted:
                lock = self._locks.setdefault(subject, asyncio.Lock())
                await _acquire_lock(lock, subject)
                stack.callback(lock.release)
            made = GuardScope({})
            self.refresh(made, map(self._keys.guard, wanted))
            token = _CURRENT_SCOPE.set(made)
            try:
                yield
            finally:
                made.open = False
                _CURRENT_SCOPE.reset(token)

    @asynccontextmanager
    async def invalidate_guards(self, subjects: Iterable[str]) -> AsyncIterator[None]:
        """Writes that others' decisions may not overlook; there may be many at once."""
        made = GuardScope(dict.fromkeys(map(self._keys.guard, subjects), 0), rests=False)
        token = _CURRENT_SCOPE.set(made)
        try:
            yield
        finally:
            made.open = False
            _CURRENT_SCOPE.reset(token)

    def refresh(self, made: GuardScope, names: Iterable[bytes] | None = None) -> None:
        """The decision is made anew, on what is known now."""
        made.revisions = {name: self.revisions.get(name, 0) for name in (made.revisions if names is None else names)}
