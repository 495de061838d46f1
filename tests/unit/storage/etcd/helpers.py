"""Objects and delayed connections for the etcd store tests."""

from __future__ import annotations

import asyncio

from kube32_sim.apimachinery.types import JsonObject
from tests.support.waiting import eventually


def config_map(name: str, **data: str) -> JsonObject:
    return {"metadata": {"name": name, "namespace": "a", "uid": f"uid-{name}"}, "data": data}


def counted(current) -> JsonObject:
    obj = current.copy()
    obj["data"]["n"] = str(int(obj["data"].get("n", "0")) + 1)
    return obj


class Deaf:
    """A store that does not hear what etcd tells it, until it is told again."""

    def __init__(self, store) -> None:
        self._store = store
        self._watcher = store._watcher
        self._on_response = self._watcher._on_response
        self._missed: list = []
        self._watcher._on_response = self._missed.append

    def waits(self) -> bool:
        """For something to be heard."""
        return bool(self._store._waiting or self._store._event_waiters)

    def hears_again(self) -> None:
        for response in self._missed:
            self._on_response(response)
        self._watcher._on_response = self._on_response


async def answered_late(deaf: Deaf, work):
    """The outcome of what a store can answer only when it has heard what it missed."""
    task = asyncio.ensure_future(work)
    await eventually(lambda: deaf.waits() or task.done(), "it waits")
    assert not task.done(), "it did not know what it answered"
    deaf.hears_again()
    return await task
