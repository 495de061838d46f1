"""Fake controllers and their environment for the controller runtime tests."""

from __future__ import annotations

from contextlib import asynccontextmanager

from kube32_sim.apimachinery.util.clock import EPOCH, VirtualClock
from kube32_sim.apis.builtin import builtin_table
from kube32_sim.client import Resource
from kube32_sim.client.runtime.controller import Controller, ReconcileResult
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.storage.memory import MemoryStore

MAPS = Resource("", "v1", "configmaps")
STORAGE = ("", "configmaps")


class Noted:
    """A client and recorder that notes what it is asked for; `fails` maps a verb to the error it answers."""

    def __init__(self):
        self.calls, self.fails = [], {}

    def _answer(self, verb, *args):
        self.calls.append((verb, *args))
        if verb in self.fails:
            raise self.fails[verb]
        return {"metadata": {"name": "made-up"}}

    async def create(self, resource, namespace, obj, *, subresource="", name=""):
        return self._answer("create", namespace, obj["metadata"].get("name"), subresource)

    async def update(self, resource, namespace, obj, *, subresource=""):
        return self._answer("update", namespace, obj["metadata"]["name"], subresource)

    async def patch(self, resource, namespace, name, patch, *, subresource="", kind="merge"):
        return self._answer("patch", namespace, name, patch)

    async def delete(self, resource, namespace, name, *, options=None):
        return self._answer("delete", namespace, name, options)

    def record(self, emit):
        self.calls.append(("event", emit.reason, emit.message))


class Looking(Controller):
    """A loop that notes (seconds since the start, key) and answers what `answer` says."""

    name = "looking"
    watches = (MAPS,)

    def __init__(self, answer=None):
        self.seen, self.answer = [], answer or (lambda key, now: ReconcileResult())

    def keys(self, resource, obj, view):
        return (f"{obj['metadata']['namespace']}/{obj['metadata']['name']}",)

    def reconcile(self, key, view, now):
        self.seen.append((round(now - EPOCH, 6), key))
        return self.answer(key, now)


class Stage:
    def __init__(self):
        self.clock = VirtualClock()
        self.store = MemoryStore(builtin_table(), self.clock)
        self.client = Noted()
        self.runners = []

    def run(self, loop, interval):
        runner = ControllerRunner(loop, StoreLister(self.store), self.client, self.client, self.clock, interval)
        runner.start()
        self.runners.append(runner)

    async def put(self, name, **data):
        key, obj = f"d/{name}", {"metadata": {"name": name, "namespace": "d", "uid": name}, "data": data}
        if self.store.get(STORAGE, key) is None:
            await self.store.create(STORAGE, key, obj)
        else:
            await self.store.update(STORAGE, key, lambda _: obj)


@asynccontextmanager
async def stage():
    built = Stage()
    try:
        yield built
    finally:
        for runner in built.runners:
            await runner.stop()
