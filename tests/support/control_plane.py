"""Run the store, registry and controllers on a virtual clock without an HTTP server."""

from contextlib import asynccontextmanager

from kube32_controllers.common.util.unbinding import UNBIND
from kube32_controllers.kube32.scheduler import Kube32Scheduler, build_creation_event

from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.builtin import build_builtin_table, enable_leniency
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.apiserver.admission.webhook.client import WebhookClient
from kube32_sim.apiserver.admission.webhook.dispatcher import WebhookDispatcher
from kube32_sim.apiserver.bootstrap import SYSTEM_NAMESPACES
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.dynamic_admission import DynamicAdmission
from kube32_sim.apiserver.registry.interfaces import WriteRules
from kube32_sim.apiserver.registry.kinds.pods import PodBindingHook
from kube32_sim.apiserver.registry.kinds.services import ServiceAllocationHook
from kube32_sim.apiserver.registry.policies import PolicyDispatcher
from kube32_sim.apiserver.registry.reader import StoreObjectReader
from kube32_sim.apiserver.registry.registry import Registry, RegistryExtensions
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators
from kube32_sim.apiserver.registry.subresources import unbind
from kube32_sim.client import NAMESPACES
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.features.why.journal import Journal
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.watch import WatchBroadcaster


class Client(LocalClient):
    async def update(self, resource, namespace, obj, *, subresource=""):
        if subresource == UNBIND:
            request = self._build_request(self._resolve_type(resource), namespace, obj["metadata"]["name"], subresource)
            return await unbind(self._registry, request, obj)
        return await super().update(resource, namespace, obj, subresource=subresource)


class ControlPlane:
    """A minimal control plane. Start controllers with `run`, and drive them through `clock`."""

    def __init__(self, binds=True):
        self.clock = VirtualClock()
        table = build_builtin_table()
        enable_leniency(table)
        self.store = MemoryStore(table, self.clock)
        self.view = StoreLister(self.store)
        self.scheduler = Kube32Scheduler(Kube32Algorithm())
        self.scheduler.follow(self.store)
        ids = IdGenerator(0)
        broadcaster = WatchBroadcaster(self.store, self.clock)
        self.journal = Journal(self.clock)
        addresses = ServiceAllocators(ids, "10.96.0.0/16", (30000, 32767))
        config = AdmissionConfig(plugins=AdmissionConfig().plugins - {"TaintNodesByCondition"})
        reader = StoreObjectReader(self.store)
        policies = PolicyDispatcher(self.store, table, ALWAYS_ALLOW)
        webhooks = WebhookDispatcher(
            table,
            self.store,
            reader,
            ALWAYS_ALLOW,
            self.clock,
            ids,
            WebhookClient(reader, self.store),
            skip_simulated=False,
        )
        extensions = RegistryExtensions(
            dynamic_admission=DynamicAdmission(table, reader, policies, webhooks, config.plugins),
            pod_binding=PodBindingHook(self.store, self.scheduler, self._record_creation_event, self.clock.crashes)
            if binds
            else None,
            service_allocation=ServiceAllocationHook(self.store, self.clock, ids, addresses),
            observers=[self.journal],
        )
        registry = Registry(
            table=table,
            store=self.store,
            clock=self.clock,
            ids=ids,
            config=config,
            extensions=extensions,
            rules=WriteRules(),
        )
        self.client = Client(registry, broadcaster)
        self.recorder = EventRecorder(self.client, self.clock)
        self._running = []

    def _record_creation_event(self, pod):
        if event := build_creation_event(pod):
            self.recorder.record(event)

    def run(self, controller, interval):
        runner = ControllerRunner(controller, self.view, self.client, self.recorder, self.clock, interval)
        runner.start()
        self._running.append(runner)
        return runner

    async def start(self):
        for name in SYSTEM_NAMESPACES:
            await self.client.create(NAMESPACES, "", {"metadata": {"name": name}})
        self.recorder.start()
        self._running.append(self.recorder)

    async def stop(self):
        while self._running:
            await self._running.pop().stop()


@asynccontextmanager
async def control_plane(**options):
    plane = ControlPlane(**options)
    await plane.start()
    try:
        yield plane
    finally:
        await plane.stop()
