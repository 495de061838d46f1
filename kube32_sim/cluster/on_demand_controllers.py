"""Start the controllers of the `kube32.io` kinds on demand, so that they cost nothing in other clusters."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from kube32_controllers.scheduler import Scheduler

from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.kube32 import GROUP, I2C_DEVICES, I2C_LABEL_PREFIX
from kube32_sim.client.runtime.controller import Controller
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

_NODES = ("", "nodes")
_TRIGGERS = (
    ("networking.k8s.io", "ingresses"),
    _NODES,
    (GROUP, "checkpoints"),
    (GROUP, "devices"),
    (GROUP, "firmwarerollouts"),
)
_I2C_LABEL, _I2C_ANNOTATION = I2C_LABEL_PREFIX.encode(), I2C_DEVICES.encode()


class OnDemandControllers:
    """Controllers that start with the first `kube32.io` object, Ingress, or node that reports an I2C chip."""

    def __init__(
        self,
        store: Store,
        clock: Clock,
        scheduler: Scheduler | None,
        create_runner: Callable[[Controller], ControllerRunner],
    ) -> None:
        self._store, self._clock, self._scheduler, self._create_runner = store, clock, scheduler, create_runner
        self._needed = clock.signal()
        self._task: asyncio.Task[None] | None = None
        self._runners: list[ControllerRunner] = []

    def start(self) -> None:
        self._task = self._clock.spawn(self._start_when_needed(), "kube32.io controllers")

    async def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        for runner in self._runners:
            await runner.stop()

    def _observe(self, stored: StoredObject) -> None:
        if stored.group_resource != _NODES or _I2C_LABEL in stored.raw or _I2C_ANNOTATION in stored.raw:
            self._needed.set()

    async def _start_when_needed(self) -> None:
        for group_resource in _TRIGGERS:
            for stored in self._store.list_unordered(group_resource):
                self._observe(stored)
        unsubscribe = self._store.subscribe(lambda event: self._observe(event.stored), _TRIGGERS)
        try:
            await self._needed.wait()
        finally:
            unsubscribe()

        from kube32_controllers.checkpoint import CheckpointController
        from kube32_controllers.device.controller import DeviceController
        from kube32_controllers.device.discovery import DeviceDiscoveryController
        from kube32_controllers.firmware_rollout import FirmwareRolloutController
        from kube32_controllers.ingress import IngressController

        checkpoints = CheckpointController(self._scheduler.framework if self._scheduler else None)
        for controller in (
            checkpoints,
            DeviceController(),
            DeviceDiscoveryController(),
            FirmwareRolloutController(),
            IngressController(),
        ):
            self._runners.append(self._create_runner(controller))
            self._runners[-1].start()
