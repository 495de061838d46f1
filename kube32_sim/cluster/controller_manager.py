"""Create and run the enabled controllers."""

import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from kube32_controllers.common.node_monitor import ExternalHeartbeats, LocalLease, NodeTimeouts, find_no_lease
from kube32_controllers.common.scheduler import COMPONENT as SCHEDULER_COMPONENT
from kube32_controllers.common.scheduler import Scheduler
from kube32_controllers.kube32.endpoints import ComputedEndpoints
from kube32_controllers.kube32.kestrel_scheduler import KestrelScheduler
from kube32_controllers.kube32.scheduler import Kube32Scheduler

from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, Authorizer
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.users import User, build_service_account_user
from kube32_sim.apimachinery.util.metrics import ClusterMetrics, ControllerMetrics, SchedulingMetrics
from kube32_sim.apis.core.service_account_tokens import SigningKey
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.resource_metrics import ResourceMetrics
from kube32_sim.client.runtime.apply import EventSink
from kube32_sim.client.runtime.controller import Controller, Create, Emit
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.cluster.controller_descriptor import ControllerContext, ControllerDescriptor
from kube32_sim.cluster.on_demand_controllers import OnDemandController
from kube32_sim.cluster.profile import Profile, resolve_profile
from kube32_sim.options import ServeOptions
from kube32_sim.scheduler.algorithms import create_algorithm
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.storage.interface import Store

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.certificate_authority import CertificateAuthority

log = logging.getLogger(__name__)


# Field manager names.
CONTROLLER_MANAGER = "kube-controller-manager"
SCHEDULER = "kube-scheduler"


def _build_system_user(component: str) -> User:
    return User(f"system:{component}", "", ("system:authenticated",))


def create_scheduler(options: ServeOptions, profile: Profile, store: Store) -> Scheduler | None:
    """Create the scheduler and subscribe it to the store. Return None if the scheduler is disabled."""
    if "scheduler" not in profile.controllers:
        return None
    algorithm = create_algorithm(
        profile.scheduler, options.scheduler_config, profile.firmware, strict=profile.kubelet.loads_modules
    )
    scheduler = build_scheduler(algorithm, options.reconcile_interval)
    scheduler.writes_sparse_status = profile.kubelet.writes_sparse_status
    scheduler.unbinds_lost_pods = profile.traits.unbinds_lost_pods
    scheduler.keeps_tied_pods = profile.traits.keeps_tied_pods
    scheduler.reruns_finished_pods = profile.traits.reruns_finished_pods
    scheduler.follow(store)
    return scheduler


def build_scheduler(algorithm: SchedulingAlgorithm, interval: float = 1.0) -> Scheduler:
    """Return the scheduler that acts on an algorithm's decisions. Its cache is empty."""
    if algorithm.name == "kubernetes":
        from kube32_controllers.upstream.scheduler import UpstreamScheduler

        return UpstreamScheduler(algorithm, interval)
    return (KestrelScheduler if algorithm.name == "kestrel" else Kube32Scheduler)(algorithm, interval)


def create_recorder(client: LocalClient, clock: Clock) -> EventRecorder:
    """Create the shared event recorder, which writes as kube-controller-manager or kube-scheduler."""
    clients = {
        component: client.with_identity(component, _build_system_user(component), shared_results=True)
        for component in (CONTROLLER_MANAGER, SCHEDULER)
    }
    return EventRecorder(
        clients[CONTROLLER_MANAGER], clock, component_clients={SCHEDULER_COMPONENT: clients[SCHEDULER]}
    )


def build_node_timeouts(
    options: ServeOptions,
    store: Store,
    find_local_lease: Callable[[str], LocalLease | None],
    external: ExternalHeartbeats | None,
    get_api_outage_time: Callable[[], float],
) -> NodeTimeouts:
    not_ready, _ = options.node_timeouts
    return NodeTimeouts(
        not_ready=not_ready,
        eviction=options.taint_delay,
        interval=options.lease_check_interval,
        find_local_lease=find_local_lease,
        external=external,
        get_last_outage_time=lambda: max(store.get_last_outage_time(), get_api_outage_time()),
    )


class SchedulerControllerMetrics(ControllerMetrics):
    """The scheduler's controller metrics. Binding or rejecting a pod also counts as a scheduling attempt."""

    __slots__ = ("_scheduling",)

    def __init__(self, scheduling: SchedulingMetrics) -> None:
        super().__init__()
        self._scheduling = scheduling

    def record(self, actions: Sequence[object], seconds: float, *, done: bool) -> None:
        super().record(actions, seconds, done=done)
        if not any(isinstance(action, Create | Emit) for action in actions):
            return
        if not done:
            result = "error"
        elif any(isinstance(action, Create) for action in actions):  # a Binding
            result = "scheduled"
        else:
            result = "unschedulable"
        self._scheduling.record(result, seconds)


class ControllerManager:
    """Manager that creates, starts and stops the runners of all enabled controllers."""

    def __init__(
        self,
        *,
        options: ServeOptions,
        scheduler: Scheduler | None,
        table: ResourceTable,
        store: Store,
        client: LocalClient,
        recorder: EventSink,
        clock: Clock,
        ca: str,
        key: SigningKey,
        authority: CertificateAuthority | None = None,
        authorizer: Authorizer = ALWAYS_ALLOW,
        cluster_metrics: ClusterMetrics | None = None,
        resource_metrics: ResourceMetrics | None = None,
        find_local_lease: Callable[[str], LocalLease | None] = find_no_lease,
        external_heartbeats: ExternalHeartbeats | None = None,
        get_api_outage_time: Callable[[], float] = lambda: -inf,
    ) -> None:
        """Create the runners. `ca` (PEM, or empty) and `key` are used to populate ServiceAccount token Secrets."""
        profile = resolve_profile(options)
        self._context = ControllerContext(
            options=options,
            store=store,
            table=table,
            clock=clock,
            enabled=profile.controllers,
            scheduler=scheduler,
            node_timeouts=build_node_timeouts(
                options, store, find_local_lease, external_heartbeats, get_api_outage_time
            ),
            computed_resources=ComputedEndpoints.group_resources if profile.traits.computes_endpoints else (),
            ca=ca,
            signing_key=key,
            authority=authority,
            authorizer=authorizer,
            real_now=RealClock().now,
            resource_metrics=resource_metrics if profile.api.lenient else None,
        )
        self._lister = StoreLister(store)
        self._client = client
        self._recorder = recorder
        self._metrics = cluster_metrics or ClusterMetrics()
        for name in profile.unavailable_controllers:
            log.warning("--controllers enables %s, which the %s profile does not simulate", name, profile.name)
        # A list without `*`, such as `none`, omits the controller without asking for Endpoints to stop.
        disables_endpoints = "*" in options.controllers and "endpoints" not in profile.controllers
        if profile.traits.computes_endpoints and disables_endpoints:
            log.warning("--controllers disables endpoints, but the %s profile always computes Endpoints", profile.name)

        self._controllers: list[Controller] = []
        self._runners: list[ControllerRunner | OnDemandController] = []
        factories = set()
        for row in self._select_rows(profile):
            if row.create is None or row.create in factories:
                continue
            factories.add(row.create)
            create_runner = partial(self._create_runner, row)
            if row.triggers:
                self._runners.append(OnDemandController(row.name, row.triggers, store, clock, create_runner))
            else:
                self._runners.append(create_runner())

    def _select_rows(self, profile: Profile) -> Iterable[ControllerDescriptor]:
        return profile.controllers.values()

    def _create_runner(self, row: ControllerDescriptor) -> ControllerRunner:
        """Create a row's controller, and a runner that writes as that controller's user."""
        assert row.create is not None
        controller = row.create(self._context)
        self._controllers.append(controller)
        is_scheduler = controller is self._context.scheduler
        component = SCHEDULER if is_scheduler else CONTROLLER_MANAGER
        if row.service_account:
            user = build_service_account_user("kube-system", row.service_account)
        else:
            user = _build_system_user(component)
        metrics = SchedulerControllerMetrics(self._metrics.scheduling) if is_scheduler else ControllerMetrics()
        runner = ControllerRunner(
            controller=controller,
            informer=controller.source or self._lister,
            client=self._client.with_identity(component, replace(user, is_builtin=True), shared_results=True),
            recorder=self._recorder,
            clock=self._context.clock,
            interval=row.interval(self._context),
            # A replica that becomes the leader again continues its earlier counters.
            metrics=self._metrics.controllers.setdefault(row.name, metrics),
            name=row.name,
        )
        if is_scheduler:
            runner.skip_first_pass()
        return runner

    def find_controller[C: Controller](self, kind: type[C]) -> C | None:
        """Return the controller of a class, or None if it is disabled or has not been needed yet."""
        return next((controller for controller in self._controllers if isinstance(controller, kind)), None)

    def start(self) -> None:
        for runner in self._runners:
            runner.start()

    async def stop(self) -> None:
        for runner in reversed(self._runners):
            await runner.stop()
