"""Create and run the enabled controllers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from kube32_controllers.common.disruption import DisruptionController
from kube32_controllers.common.event_ttl import EventTTLController
from kube32_controllers.common.garbage_collector import GarbageCollector
from kube32_controllers.common.namespace import NamespaceController
from kube32_controllers.common.node_monitor import NodeTimeouts
from kube32_controllers.common.pod_garbage_collector import CHECK_PERIOD, PodGarbageCollector
from kube32_controllers.common.resource_quota import ResourceQuotaController
from kube32_controllers.common.scheduler import COMPONENT as SCHEDULER_COMPONENT
from kube32_controllers.common.scheduler import Scheduler
from kube32_controllers.common.serviceaccount import ServiceAccountController, ServiceAccountTokenController
from kube32_controllers.common.volume_protection import VolumeProtectionController

from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.users import User, build_service_account_user
from kube32_sim.apimachinery.util.clock import Clock, yield_to_loop
from kube32_sim.apimachinery.util.metrics import ClusterMetrics, ControllerMetrics, SchedulingMetrics, stopwatch
from kube32_sim.apis.core.service_account_tokens import SigningKey
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.computed_endpoints import ComputedEndpoints
from kube32_sim.client.runtime.controller import Controller, Create
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.client.runtime.runner import ControllerRunner, Informer
from kube32_sim.cluster.on_demand_controllers import (
    AUTOSCALER_TRIGGERS,
    KUBE32_GROUP_TRIGGERS,
    OnDemandControllers,
    load_autoscaler,
    load_kube32_group_controllers,
)
from kube32_sim.cluster.profile import Profile, resolve_profile
from kube32_sim.options import ServeOptions
from kube32_sim.scheduler.algorithms import load_algorithm
from kube32_sim.storage.interface import Store

EVENT_TTL_INTERVAL = 60.0  # seconds between checks for expired events
LOAD_BATCH_SIZE = 128  # pods loaded into the scheduler cache between yields to the event loop
CONTROLLER_MANAGER, SCHEDULER = "kube-controller-manager", "kube-scheduler"  # field manager names
_SERVICE_ACCOUNTS = {
    "deployment": "deployment-controller",
    "replicaset": "replicaset-controller",
    "replicationcontroller": "replication-controller",
    "statefulset": "statefulset-controller",
    "persistentvolume-binder": "persistent-volume-binder",
    "ephemeral-volume": "ephemeral-volume-controller",
    "daemonset": "daemon-set-controller",
    "job": "job-controller",
    "cronjob": "cronjob-controller",
    "horizontalpodautoscaling": "horizontal-pod-autoscaler",
    "node-lifecycle": "node-controller",
    "serviceaccount": "service-account-controller",
    "pod-garbage-collector": "pod-garbage-collector",
    "namespace": "namespace-controller",
    "garbage-collector": "generic-garbage-collector",
    "endpoints": "endpoint-controller",
    "service-lb": "service-controller",
    "root-ca-cert-publisher": "root-ca-cert-publisher",
    "disruption": "disruption-controller",
    "resourcequota": "resourcequota-controller",
    "volume-protection": "pvc-protection-controller",
}
"""Upstream's kube-system ServiceAccount for each controller. Webhooks and policies can match on the user."""


def _build_system_user(component: str) -> User:
    return User(f"system:{component}", "", ("system:authenticated",))


def build_controller_user(controller_name: str) -> User:
    """Return the user that a controller writes as: its ServiceAccount, or else its component's system user."""
    if controller_name == "scheduler":
        return _build_system_user(SCHEDULER)
    return (
        build_service_account_user("kube-system", _SERVICE_ACCOUNTS[controller_name])
        if controller_name in _SERVICE_ACCOUNTS
        else _build_system_user(CONTROLLER_MANAGER)
    )


async def create_scheduler(
    options: ServeOptions, profile: Profile, store: Store, *, may_yield: bool = False
) -> Scheduler | None:
    """Create the scheduler and subscribe it to the store. Return None if the scheduler is disabled.

    Set `may_yield` only if the store has no writers yet. It lets the initial load yield to the event loop.
    """
    if "scheduler" not in profile.controllers:
        return None
    scheduler = Scheduler(load_algorithm(profile.scheduler)(), options.reconcile_interval)
    if may_yield and scheduler.cache.model.load_order is None:  # Sorted pods cannot be loaded in batches.
        scheduler.cache.load(store.list(("", "nodes")), ())
        pods = store.list(("", "pods"))
        for start in range(0, len(pods), LOAD_BATCH_SIZE):
            scheduler.cache.load((), pods[start : start + LOAD_BATCH_SIZE])
            await yield_to_loop()
    else:
        scheduler.load(store)
    related = scheduler.cache.model.related_kinds
    for group_resource, kind in related.items():
        for stored in store.list(group_resource):
            scheduler.cache.put_object(kind, stored.get_object())
    store.subscribe(scheduler.cache.observe, [("", "nodes"), ("", "pods"), *related], [("", "nodes")])
    return scheduler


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
    options: ServeOptions, next_renewal_time: Callable[[str], float | None] | None = None
) -> NodeTimeouts:
    not_ready, eviction = options.node_timeouts
    return NodeTimeouts(
        not_ready, max(0.0, eviction - not_ready), options.lease_check_interval, next_renewal_time=next_renewal_time
    )


class MeteredBinder:
    """A `hooks.Binder` that records metrics for scheduling attempts made during pod creation."""

    def __init__(self, scheduler: Scheduler, metrics: SchedulingMetrics) -> None:
        self._scheduler, self._metrics = scheduler, metrics

    def bind_on_create(self, pod: dict[str, object], now: str) -> object:
        started = stopwatch()
        events = self._scheduler.bind_on_create(pod, now)
        if events:
            self._metrics.record("scheduled" if events[0].type == "Normal" else "unschedulable", stopwatch() - started)
        return events

    def check_fit(self, pod: dict[str, object], node: str) -> str:
        return self._scheduler.check_fit(pod, node)


class SchedulerControllerMetrics(ControllerMetrics):
    """The scheduler's controller metrics. A reconcile that produces actions also counts as a scheduling attempt."""

    __slots__ = ("_scheduling",)

    def __init__(self, scheduling: SchedulingMetrics) -> None:
        super().__init__()
        self._scheduling = scheduling

    def record(self, actions: Sequence[object], seconds: float, *, done: bool) -> None:
        super().record(actions, seconds, done=done)
        if actions:
            binds = any(isinstance(action, Create) for action in actions)
            self._scheduling.record("error" if not done else "scheduled" if binds else "unschedulable", seconds)


class ControllerManager:
    """Manager that creates, starts and stops the runners of all enabled controllers."""

    def __init__(
        self,
        options: ServeOptions,
        scheduler: Scheduler | None,
        table: ResourceTable,
        store: Store,
        client: LocalClient,
        recorder: EventRecorder,
        clock: Clock,
        ca: str,
        key: SigningKey,
        cluster_metrics: ClusterMetrics | None = None,
        next_renewal_time: Callable[[str], float | None] | None = None,
    ) -> None:
        """Create the runners. `ca` (PEM, or empty) and `key` are used to populate ServiceAccount token Secrets."""
        self._options, self._profile, self._scheduler = options, resolve_profile(options), scheduler
        self._table, self._store, self._lister = table, store, StoreLister(store)
        self._client, self._recorder, self._clock = client, recorder, clock
        self._metrics = cluster_metrics or ClusterMetrics()
        self._runners: list[ControllerRunner | OnDemandControllers] = []
        self._add(EventTTLController(), EVENT_TTL_INTERVAL)
        if scheduler is not None:
            interval = None if scheduler.algorithm.event_driven else options.reconcile_interval
            self._add(scheduler, interval).skip_first_pass()
        if self._profile.controllers:
            self._add_auxiliary_controllers()
            self._add_on_demand_controllers()
            self._add_core_controllers(ca, key, build_node_timeouts(options, next_renewal_time))
            self._add_cleanup_controllers()

    def _add_auxiliary_controllers(self) -> None:
        """Add the controllers that `--controllers` cannot select individually."""
        quota = ResourceQuotaController(self._store, self._table)
        self._add(DisruptionController(self._table))
        self._add(quota, source=quota.source)
        self._add(VolumeProtectionController())

    def _add_on_demand_controllers(self) -> None:
        profile = self._profile
        on_demand = partial(OnDemandControllers, self._store, self._clock, create_runner=self._create_runner)
        lazy = profile.controller_rules.on_demand.items()
        self._runners += [on_demand(item.triggers, item.load) for name, item in lazy if name in profile.controllers]
        if "horizontalpodautoscaling" in profile.controllers:
            self._runners.append(on_demand(AUTOSCALER_TRIGGERS, partial(load_autoscaler, self._table)))
        if profile.api.kube32_group:
            algorithm = self._scheduler.algorithm if self._scheduler else None
            self._runners.append(on_demand(KUBE32_GROUP_TRIGGERS, partial(load_kube32_group_controllers, algorithm)))

    def _add_core_controllers(self, ca: str, key: SigningKey, timeouts: NodeTimeouts) -> None:
        """Add the enabled controllers for workloads, nodes, ServiceAccounts and the root CA ConfigMap."""
        enabled, rules = self._profile.controllers, self._profile.controller_rules
        if "serviceaccount" in enabled:
            self._add(ServiceAccountTokenController(ca, key))
        for controller in rules.load_workloads():
            if controller.name in enabled:
                self._add(controller, None if controller.event_driven else self._options.reconcile_interval)
        if "node-lifecycle" in enabled:
            for controller in rules.load_node_lifecycle(self._clock.now, timeouts):
                self._add(controller, None if controller.event_driven else timeouts.interval)
        if "root-ca-cert-publisher" in enabled:
            from kube32_controllers.upstream.root_ca_publisher import RootCAPublisher

            self._add(RootCAPublisher(ca))
        if "serviceaccount" in enabled:
            self._add(ServiceAccountController())

    def _add_cleanup_controllers(self) -> None:
        """Add the garbage collectors and the namespace controller, if they are enabled."""
        enabled, rules = self._profile.controllers, self._profile.controller_rules
        computed = ComputedEndpoints.group_resources if self._profile.api.computed_endpoints else ()
        if "pod-garbage-collector" in enabled:
            self._add(PodGarbageCollector(), CHECK_PERIOD)
        if "namespace" in enabled:
            delay, pods_first = rules.namespace_deletion_delay, rules.ordered_namespace_deletion
            namespaces = NamespaceController(self._store, self._table, computed, delay, pods_first=pods_first)
            self._add(namespaces, source=namespaces.source)
        if "garbage-collector" in enabled:
            collector = GarbageCollector(self._store, self._table, computed)
            self._add(collector, source=collector.source)

    def _add(
        self, controller: Controller, interval: float | None = None, source: Informer | None = None
    ) -> ControllerRunner:
        runner = self._create_runner(controller, interval, source)
        self._runners.append(runner)
        return runner

    def _create_runner(
        self, controller: Controller, interval: float | None = None, source: Informer | None = None
    ) -> ControllerRunner:
        """Create a runner that writes as the controller's user.

        If `interval` is None, the runner reconciles as soon as an event arrives instead of periodically.
        """
        name, is_scheduler = controller.name, controller is self._scheduler
        field_manager = SCHEDULER if is_scheduler else CONTROLLER_MANAGER
        client = self._client.with_identity(field_manager, build_controller_user(name), shared_results=True)
        metrics = self._metrics.controllers.setdefault(
            name, SchedulerControllerMetrics(self._metrics.scheduling) if is_scheduler else ControllerMetrics()
        )
        return ControllerRunner(
            controller, source or self._lister, client, self._recorder, self._clock, interval, metrics
        )

    def start(self) -> None:
        for runner in self._runners:
            runner.start()

    async def stop(self) -> None:
        for runner in reversed(self._runners):
            await runner.stop()
