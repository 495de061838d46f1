"""Serialize the updates of an object that would otherwise keep invalidating each other's work."""

import asyncio
from weakref import WeakValueDictionary

from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apiserver.admission.request import UPDATE
from kube32_sim.apiserver.registry.write import Write

_ObjectKey = tuple[GroupResource, str]


class UpdateQueue:
    """A FIFO queue for each object.

    An update that may suspend always waits for its turn. A cheap update passes the queue, unless it has had a conflict
    itself or the update at the head has had one: a stream of cheap updates could otherwise starve that update.
    """

    def __init__(self) -> None:
        self._locks: WeakValueDictionary[_ObjectKey, asyncio.Lock] = WeakValueDictionary()
        self._contended: set[_ObjectKey] = set()

    def must_wait(self, write: Write, conflicts: int) -> bool:
        """Return whether a write that has had a number of conflicts must `acquire` its object."""
        # A webhook may itself update the object, and would wait forever for the write that called it.
        if write.plan.operation != UPDATE or write.plan.calls_webhooks:
            return False
        if write.may_suspend or conflicts:
            return True
        return bool(self._contended) and _get_key(write) in self._contended

    async def acquire(self, write: Write) -> asyncio.Lock:
        """Wait for the earlier updates of the object, and return the lock to pass to `release`."""
        lock = self._locks.setdefault(_get_key(write), asyncio.Lock())
        await lock.acquire()
        return lock

    def mark_contended(self, write: Write) -> None:
        """Make all other updates of the object wait until `write`, which holds the lock, has finished."""
        self._contended.add(_get_key(write))

    def release(self, write: Write, lock: asyncio.Lock) -> None:
        self._contended.discard(_get_key(write))
        lock.release()


def _get_key(write: Write) -> _ObjectKey:
    return write.request.resource_type.group_resource, write.request.key
