"""Defer importing and starting a controller until the cluster contains an object that needs it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from importlib import import_module
from typing import NamedTuple

from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.kube32 import GROUP, I2C_DEVICES, I2C_LABEL_PREFIX
from kube32_sim.client.runtime.controller import Controller
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

Triggers = Mapping[GroupResource, tuple[bytes, ...]]
"""The resources whose objects cause a controller to start, each mapped to marker byte strings.

If a resource has markers, only an object whose JSON contains one of them starts the controller.
"""


class LazyController(NamedTuple):
    """The import path (`module:class`) of an on-demand controller, and the triggers that start it."""

    path: str
    triggers: Triggers

    def load(self) -> Iterable[Controller]:
        module, _, name = self.path.partition(":")
        return (getattr(import_module(module), name)(),)


UPSTREAM_ON_DEMAND = {
    "daemonset": LazyController(
        "kube32_controllers.upstream.daemonset.controller:DaemonSetController", {("apps", "daemonsets"): ()}
    ),
    "job": LazyController(
        "kube32_controllers.upstream.job:UpstreamJobController",
        {("batch", "jobs"): (), ("", "pods"): (b"/job-tracking",)},
    ),
    "cronjob": LazyController(
        "kube32_controllers.upstream.cronjob.controller:CronJobController", {("batch", "cronjobs"): ()}
    ),
    "endpoints": LazyController("kube32_controllers.upstream.endpoints:EndpointsController", {("", "services"): ()}),
    "service-lb": LazyController(
        "kube32_controllers.upstream.load_balancer:LoadBalancerController", {("", "services"): (b'"LoadBalancer"',)}
    ),
    "serviceaccount": LazyController(
        "kube32_controllers.upstream.assumed_secrets:AssumedSecretsController",
        {("rbac.authorization.k8s.io", "roles"): (b'"secrets"', b'"*"'), ("batch", "jobs"): (b'"serviceAccountName"',)},
    ),
    "horizontalpodautoscaling": LazyController(
        "kube32_controllers.upstream.metrics_api_service:MetricsApiServiceController",
        {("apiregistration.k8s.io", "apiservices"): (b'"metrics.k8s.io"',)},
    ),
    "statefulset": LazyController(
        "kube32_controllers.upstream.statefulset.controller:StatefulSetController", {("apps", "statefulsets"): ()}
    ),
    "persistentvolume-binder": LazyController(
        "kube32_controllers.upstream.volume.binder:PersistentVolumeBinder",
        {("", "persistentvolumes"): (), ("", "persistentvolumeclaims"): ()},
    ),
    "ephemeral-volume": LazyController(
        "kube32_controllers.upstream.volume.ephemeral:EphemeralVolumeController", {("", "pods"): (b'"ephemeral":',)}
    ),
}
BOARD_SCHEDULER_OVERRIDES = {
    name: UPSTREAM_ON_DEMAND[name]._replace(path=path)
    for name, path in {
        "daemonset": "kube32_controllers.upstream.daemonset.controller:SelfBindingDaemonSetController",
        "persistentvolume-binder": "kube32_controllers.upstream.volume.binder:ScheduledPodVolumeBinder",
    }.items()
}
"""Replacement controllers for the schedulers that lack full node affinity and volume binding."""
AUTOSCALER_TRIGGERS: Triggers = {("autoscaling", "horizontalpodautoscalers"): ()}
KUBE32_GROUP_TRIGGERS: Triggers = {
    ("", "nodes"): (I2C_LABEL_PREFIX.encode(), I2C_DEVICES.encode()),
    ("networking.k8s.io", "ingresses"): (),
    **{(GROUP, plural): () for plural in ("checkpoints", "devices", "firmwarerollouts")},
}


def load_autoscaler(table: ResourceTable) -> Iterable[Controller]:
    """Import and create the HorizontalPodAutoscaler controller, which reads simulated usage."""
    from kube32_controllers.upstream.autoscaler.controller import AutoscalerController

    from kube32_sim.kubelet.usage import is_reporting_usage, simulate_pod_usage

    return (AutoscalerController(table, simulate_pod_usage, is_reporting_usage),)


def load_kube32_group_controllers(algorithm: SchedulingAlgorithm | None) -> Iterable[Controller]:
    """Import and create the controllers of the `kube32.io` kinds and of kube32's Ingresses."""
    from kube32_controllers.kube32.checkpoint import CheckpointController
    from kube32_controllers.kube32.device.controller import DeviceController
    from kube32_controllers.kube32.device.discovery import DeviceDiscoveryController
    from kube32_controllers.kube32.firmware_rollout import FirmwareRolloutController
    from kube32_controllers.kube32.ingress import IngressController

    return (
        CheckpointController(algorithm),
        DeviceController(),
        DeviceDiscoveryController(),
        FirmwareRolloutController(),
        IngressController(),
    )


class OnDemandControllers:
    """A group of controllers that are loaded and started once a stored object matches one of the triggers."""

    def __init__(
        self,
        store: Store,
        clock: Clock,
        triggers: Triggers,
        load: Callable[[], Iterable[Controller]],
        create_runner: Callable[[Controller], ControllerRunner],
    ) -> None:
        self._store, self._clock, self._triggers = store, clock, triggers
        self._load, self._create_runner = load, create_runner
        self._needed = clock.new_signal()
        self._task: asyncio.Task[None] | None = None
        self._runners: list[ControllerRunner] = []

    def start(self) -> None:
        self._task = self._clock.spawn(self._start_when_needed(), "on-demand controllers")

    async def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        for runner in self._runners:
            await runner.stop()

    def _signal_if_triggered(self, stored: StoredObject) -> None:
        markers = self._triggers[stored.group_resource]
        if not markers or any(marker in stored.raw for marker in markers):
            self._needed.set()

    async def _start_when_needed(self) -> None:
        for group_resource in self._triggers:
            for stored in self._store.list_unordered(group_resource):
                self._signal_if_triggered(stored)
        unsubscribe = self._store.subscribe(lambda event: self._signal_if_triggered(event.stored), self._triggers)
        try:
            await self._needed.wait()
        finally:
            unsubscribe()
        for controller in self._load():
            self._runners.append(self._create_runner(controller))
            self._runners[-1].start()
