"""Objects and delayed connections for the etcd store tests."""

import asyncio

from kube32_sim.apimachinery.types import JsonObject
from tests.support.waiting import eventually


def increment_counter(current) -> JsonObject:
    obj = current.copy()
    obj["data"]["n"] = str(int(obj["data"].get("n", "0")) + 1)
    return obj


class PausedWatch:
    """Buffers a store's etcd watch responses until `resume` is called."""

    def __init__(self, store) -> None:
        self._store = store
        self._watcher = store._watcher
        self._on_response = self._watcher._on_response
        self._missed: list = []
        self._watcher._on_response = self._missed.append

    def has_waiters(self) -> bool:
        """Return whether the store is waiting for a watch response."""
        return bool(self._store._revision_waiters or self._store._updated._waiters)

    def resume(self) -> None:
        for response in self._missed:
            self._on_response(response)
        self._watcher._on_response = self._on_response


async def await_after_resume(paused: PausedWatch, work):
    """Assert that `work` blocks on the paused watch, then resume the watch and return the result."""
    task = asyncio.ensure_future(work)
    await eventually(lambda: paused.has_waiters() or task.done(), "the store waits for its watch")
    assert not task.done(), "the store returned before catching up"
    paused.resume()
    return await task
