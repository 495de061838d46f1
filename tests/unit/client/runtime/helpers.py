"""Fake controllers and their environment for the controller runtime tests."""

from kube32_sim.apimachinery.clock.virtual import EPOCH, VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.client.runtime.controller import Controller, ReconcileResult
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.storage.memory import MemoryStore

GROUP_RESOURCE = ("", "configmaps")


class FakeClient:
    """Client and event recorder that records its calls. `fails` maps a verb to the error to raise."""

    def __init__(self):
        self.calls, self.fails = [], {}

    def _record_call(self, verb, *args):
        self.calls.append((verb, *args))
        if verb in self.fails:
            raise self.fails[verb]
        return {"metadata": {"name": "made-up"}}

    async def create(self, resource, namespace, obj, *, subresource="", name=""):
        return self._record_call("create", namespace, obj["metadata"].get("name"), subresource)

    async def update(self, resource, namespace, obj, *, subresource=""):
        return self._record_call("update", namespace, obj["metadata"]["name"], subresource)

    async def patch(self, resource, namespace, name, patch, *, subresource="", kind="merge"):
        return self._record_call("patch", namespace, name, patch)

    async def delete(self, resource, namespace, name, *, options=None):
        return self._record_call("delete", namespace, name, options)

    def record(self, emit):
        self.calls.append(("event", emit.reason, emit.message))

    def repeat(self, emit, times, last_seen):
        self.calls.append(("repeat", emit.reason, times))


class FakeController(Controller):
    """Controller that records (elapsed seconds, key) and delegates to `handler`."""

    watches = (CONFIG_MAPS,)

    def __init__(self, handler=None):
        self.seen, self.handler = [], handler or (lambda key, now: ReconcileResult())

    def map_to_keys(self, resource, obj, lister):
        return (f"{obj['metadata']['namespace']}/{obj['metadata']['name']}",)

    def reconcile(self, key, lister, now):
        self.seen.append((round(now - EPOCH, 6), key))
        return self.handler(key, now)


class RunnerEnvironment:
    def __init__(self, clock=None):
        self.clock = clock or VirtualClock()
        self.store = MemoryStore(build_builtin_table(), self.clock)
        self.client = FakeClient()
        self.runners = []

    def run(self, controller, interval):
        runner = ControllerRunner(
            controller, StoreLister(self.store), self.client, self.client, self.clock, interval, name="fake"
        )
        runner.start()
        self.runners.append(runner)

    async def put(self, name, **data):
        key, obj = f"d/{name}", {"metadata": {"name": name, "namespace": "d", "uid": name}, "data": data}
        if self.store.get(GROUP_RESOURCE, key) is None:
            await self.store.create(GROUP_RESOURCE, key, obj)
        else:
            await self.store.update(GROUP_RESOURCE, key, lambda _: obj)
