"""Which control loops run, and how each is started."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kube32_controllers.daemonset import DaemonSetController
from kube32_controllers.deployment.controller import DeploymentController
from kube32_controllers.disruption import DisruptionController
from kube32_controllers.event_ttl import EventTTLController
from kube32_controllers.garbage_collector import GarbageCollector
from kube32_controllers.job.controller import JobController
from kube32_controllers.namespace import NamespaceController
from kube32_controllers.node_lifecycle.controller import NodeLifecycleController, NodeTimeouts
from kube32_controllers.pod_garbage_collector import CHECK_PERIOD, PodGarbageCollector
from kube32_controllers.resource_quota import ResourceQuotaController
from kube32_controllers.scheduler import COMPONENT as SCHEDULING
from kube32_controllers.scheduler import Scheduler
from kube32_controllers.serviceaccount import ServiceAccountController, ServiceAccountTokenController
from kube32_controllers.volume_protection import VolumeProtectionController

from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.users import User, service_account_user
from kube32_sim.apimachinery.util.clock import Clock, yield_to_loop
from kube32_sim.apimachinery.util.metrics import ClusterMetrics, ControllerMetrics, SchedulingMetrics, stopwatch
from kube32_sim.apis.core.service_account_tokens import PROCESS_SIGNING_KEY, SigningKey
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.computed_endpoints import ComputedEndpoints
from kube32_sim.client.runtime.controller import Controller, Create
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.client.runtime.runner import ControllerRunner, Informer
from kube32_sim.cluster.profile import Profile, resolve_profile
from kube32_sim.options import ServeOptions
from kube32_sim.storage.interface import Store

EVENT_TTL_INTERVAL = 60.0
"""Seconds between two looks for events that have been kept long enough."""
LOAD_BATCH_SIZE = 128
"""Pods that the scheduler takes note of before others have their turn."""
CONTROLLER_MANAGER, SCHEDULER = "kube-controller-manager", "kube-scheduler"
"""The programs that loops are parts of: the field managers of what they write."""
_SERVICE_ACCOUNTS = {
    "deployment": "deployment-controller",
    "daemonset": "daemon-set-controller",
    "job": "job-controller",
    "node-lifecycle": "node-controller",
    "serviceaccount": "service-account-controller",
    "pod-garbage-collector": "pod-garbage-collector",
    "namespace": "namespace-controller",
    "garbage-collector": "generic-garbage-collector",
    "disruption": "disruption-controller",
    "resourcequota": "resourcequota-controller",
    "volume-protection": "pvc-protection-controller",
}
"""The ServiceAccounts (of kube-system) as which Kubernetes runs the loops: webhooks and policies go by who writes."""


def _system_user(program: str) -> User:
    return User(f"system:{program}", "", ("system:authenticated",))


def controller_user(loop: str) -> User:
    """As whom a loop writes; those without an account of their own as the program that they are a part of."""
    if loop == "scheduler":
        return _system_user(SCHEDULER)
    return (
        service_account_user("kube-system", _SERVICE_ACCOUNTS[loop])
        if loop in _SERVICE_ACCOUNTS
        else _system_user(CONTROLLER_MANAGER)
    )


async def create_scheduler(
    options: ServeOptions, profile: Profile, store: Store, *, still: bool = False
) -> Scheduler | None:
    """The scheduler, following the store; None where it is switched off.

    still: nobody writes yet, so others may have their turns while it looks at what there is.
    """
    if "scheduler" not in profile.controllers:
        return None
    scheduler = Scheduler(profile.scheduler_plugins, options.reconcile_interval)
    if still and scheduler.cache.model.load_order is None:  # Sorted pods cannot be loaded in batches.
        scheduler.cache.load(store.list(("", "nodes")), ())
        pods = store.list(("", "pods"))
        for start in range(0, len(pods), LOAD_BATCH_SIZE):
            scheduler.cache.load((), pods[start : start + LOAD_BATCH_SIZE])
            await yield_to_loop()
    else:
        scheduler.load(store)
    store.subscribe(scheduler.cache.observe, [("", "nodes"), ("", "pods")], [("", "nodes")])
    return scheduler


def create_recorder(client: LocalClient, clock: Clock) -> EventRecorder:
    """What writes the events of all loops, each as the program that it is a part of."""
    programs = {
        program: client.with_identity(program, _system_user(program)) for program in (CONTROLLER_MANAGER, SCHEDULER)
    }
    return EventRecorder(programs[CONTROLLER_MANAGER], clock, others={SCHEDULING: programs[SCHEDULER]})


def node_timeouts(options: ServeOptions) -> NodeTimeouts:
    return NodeTimeouts(options.not_ready_timeout, options.eviction_timeout, options.lease_check_interval)


class MeteredBinder:
    """The scheduler inside the create request, with its attempts counted (a `hooks.Binder`)."""

    def __init__(self, scheduler: Scheduler, meter: SchedulingMetrics) -> None:
        self._scheduler, self._meter = scheduler, meter

    def bind_on_create(self, pod: dict[str, object], now: str) -> object:
        begun = stopwatch()
        events = self._scheduler.bind_on_create(pod, now)
        if events:
            self._meter.record("scheduled" if events[0].type == "Normal" else "unschedulable", stopwatch() - begun)
        return events

    def check_fit(self, pod: dict[str, object], node: str) -> str:
        return self._scheduler.check_fit(pod, node)


class RetryMeter(ControllerMetrics):
    """The scheduler's loop: its work is attempts."""

    __slots__ = ("_scheduling",)

    def __init__(self, scheduling: SchedulingMetrics) -> None:
        super().__init__()
        self._scheduling = scheduling

    def record(self, actions: Sequence[object], seconds: float, *, done: bool) -> None:
        super().record(actions, seconds, done=done)
        if actions:
            binds = any(isinstance(one, Create) for one in actions)
            self._scheduling.record("error" if not done else "scheduled" if binds else "unschedulable", seconds)


class ControllerManager:
    """The runners of all loops that are switched on."""

    def __init__(
        self,
        options: ServeOptions,
        scheduler: Scheduler | None,
        table: ResourceTable,
        store: Store,
        client: LocalClient,
        recorder: EventRecorder,
        clock: Clock,
        ca: str = "",
        key: SigningKey = PROCESS_SIGNING_KEY,
        meters: ClusterMetrics | None = None,
    ) -> None:
        """ca: the certificate by which clients know the server, PEM; "" for none.  key: signs tokens.

        meters: of the loops' work.
        """
        lister, profile = StoreLister(store), resolve_profile(options)
        computed = ComputedEndpoints.group_resources if profile.api.computed_endpoints else ()
        every, at_once = options.reconcile_interval, None
        meters = meters or ClusterMetrics()

        def runner(controller: Controller, interval: float | None, source: Informer = lister) -> ControllerRunner:
            writer = client.with_identity(
                SCHEDULER if controller is scheduler else CONTROLLER_MANAGER, controller_user(controller.name)
            )
            meter = meters.loops.get(controller.name)
            if meter is None:
                meter = RetryMeter(meters.scheduling) if controller is scheduler else ControllerMetrics()
                meters.loops[controller.name] = meter
            return ControllerRunner(controller, source, writer, recorder, clock, interval, meter)

        def sweeping(controller: NamespaceController | GarbageCollector | ResourceQuotaController) -> ControllerRunner:
            return runner(controller, at_once, controller.source)

        makers: dict[str, Callable[[], ControllerRunner]] = {
            "deployment": lambda: runner(DeploymentController(), every),
            "daemonset": lambda: runner(DaemonSetController(), every),
            "job": lambda: runner(JobController(), every),
            "node-lifecycle": lambda: runner(
                NodeLifecycleController(clock.now, node_timeouts(options)), options.lease_check_interval
            ),
            "serviceaccount": lambda: runner(ServiceAccountController(), at_once),
            "pod-garbage-collector": lambda: runner(PodGarbageCollector(), CHECK_PERIOD),
            "namespace": lambda: sweeping(NamespaceController(store, table, computed)),
            "garbage-collector": lambda: sweeping(GarbageCollector(store, table, computed)),
        }
        self._runners = [runner(EventTTLController(), EVENT_TTL_INTERVAL)]
        if scheduler is not None:
            self._runners.append(runner(scheduler, every))
        if profile.controllers:  # with others to act, what only tells of it or clears up is not to be missing either
            self._runners.append(runner(DisruptionController(table), at_once))
            self._runners.append(sweeping(ResourceQuotaController(store, table)))
            self._runners.append(runner(VolumeProtectionController(), at_once))
        if "serviceaccount" in profile.controllers:
            self._runners.append(runner(ServiceAccountTokenController(ca, key), at_once))
        self._runners += [make() for name, make in makers.items() if name in profile.controllers]

    def start(self) -> None:
        for runner in self._runners:
            runner.start()

    async def stop(self) -> None:
        for runner in reversed(self._runners):
            await runner.stop()
