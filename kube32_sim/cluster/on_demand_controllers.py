"""Defer importing and starting a controller until the cluster contains an object that needs it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.cluster.controller_descriptor import Triggers
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject


class OnDemandController:
    """A controller that is created and started once a stored object matches one of its triggers."""

    def __init__(
        self, name: str, triggers: Triggers, store: Store, clock: Clock, create_runner: Callable[[], ControllerRunner]
    ) -> None:
        self._name = name
        self._triggers = triggers
        self._store = store
        self._clock = clock
        self._create_runner = create_runner
        self._needed = clock.new_signal()
        self._task: asyncio.Task[None] | None = None
        self._runner: ControllerRunner | None = None

    def start(self) -> None:
        self._task = self._clock.spawn(self._start_when_needed(), f"start of controller {self._name}")

    async def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        if self._runner is not None:
            await self._runner.stop()

    def _signal_if_triggered(self, stored: StoredObject) -> None:
        trigger = self._triggers[stored.group_resource]
        if callable(trigger):
            if trigger(stored.raw, self._store):
                self._needed.set()
        elif not trigger or any(marker in stored.raw for marker in trigger):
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
        self._runner = self._create_runner()
        self._runner.start()
