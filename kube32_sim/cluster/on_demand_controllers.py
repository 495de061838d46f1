"""Defer importing and starting a controller until the cluster contains an object that needs it."""

import asyncio
from collections.abc import Callable
from contextvars import Context, copy_context
from functools import partial

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.cluster.controller_descriptor import Triggers
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject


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
        self._unsubscribe: Callable[[], None] | None = None
        self._task: asyncio.Task[None] | None = None
        self._runner: ControllerRunner | None = None

    def start(self) -> None:
        context = copy_context()
        self._unsubscribe = self._store.subscribe(partial(self._on_event, context), self._triggers)
        objects = (stored for resource in self._triggers for stored in self._store.list_unordered(resource))
        if any(map(self._is_triggered_by, objects)):
            self._schedule_start()

    async def stop(self) -> None:
        self._stop_watching()
        await cancel_and_wait(self._task)
        if self._runner is not None:
            await self._runner.stop()

    def _on_event(self, context: Context, event: Event) -> None:
        if self._is_triggered_by(event.stored):
            # The controller must inherit the leadership term from `start`, and nothing from the writer's request.
            context.run(self._schedule_start)

    def _is_triggered_by(self, stored: StoredObject) -> bool:
        trigger = self._triggers[stored.group_resource]
        if callable(trigger):
            return trigger(stored.raw, self._store)
        return not trigger or any(map(stored.raw.__contains__, trigger))

    def _stop_watching(self) -> None:
        if self._unsubscribe is not None:
            self._unsubscribe()
            self._unsubscribe = None

    def _schedule_start(self) -> None:
        """Start the controller in a task, because a store listener runs in the middle of a write."""
        self._stop_watching()
        self._task = self._clock.spawn(self._start_runner(), f"start of controller {self._name}")

    async def _start_runner(self) -> None:
        self._runner = self._create_runner()
        self._runner.start()
