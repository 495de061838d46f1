"""Run a controller: watch for changes, reconcile keys, apply the actions and requeue.

Controllers only compute actions. The runner handles conflicts, deleted objects, API errors and exceptions from the
controller, none of which stops it. An exception other than an API error is reported as a crash.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import nullcontext
from functools import partial
from math import inf
from typing import Any

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.metrics import ControllerMetrics, stopwatch
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, yield_to_loop
from kube32_sim.client import PODS, QUOTAS, Client, Resource
from kube32_sim.client.runtime.apply import EventSink, apply
from kube32_sim.client.runtime.controller import (
    Controller,
    ReconcileResult,
    SweepError,
    SweepingController,
)
from kube32_sim.client.runtime.creation_limits import CreationLimits
from kube32_sim.client.runtime.failures import INITIAL_BACKOFF, MAX_BACKOFF, Failures, is_rejected_by_stored_objects
from kube32_sim.client.runtime.lister import DECODE_BATCH_SIZE, MAX_DECODE_ROUNDS, StoreLister
from kube32_sim.client.runtime.pass_timing import PassSchedule, SlowReconcilePause
from kube32_sim.client.runtime.retries import FutileRetries
from kube32_sim.client.runtime.workqueue import WorkQueue
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.objects import Event, StoredObject

INITIAL_SYNC_YIELD_EVERY = 64  # initial objects processed between yields to the event loop
YIELD_EVERY = 16  # keys reconciled between yields to the event loop
REVISIT_SECONDS = 2.0  # how long a pass works on waiting keys before it returns to those that have changed again
MANY_PODS = 32  # from this number on, recounting pods after every change is too expensive


class ControllerRunner:
    """The reconcile loop of one controller, which begins at `_run`.

    Passes are aligned to multiples of `interval` seconds from the start. If `interval` is None, a pass runs as soon as
    something changes. The runner is the clock's `RoutineWork` for futile retries and for housekeeping.
    """

    def __init__(
        self,
        controller: Controller,
        informer: StoreLister,
        client: Client,
        recorder: EventSink,
        clock: Clock,
        interval: float | None,
        metrics: ControllerMetrics | None = None,
        name: str = "",
    ) -> None:
        self._name = name or type(controller).__name__
        self._metrics = metrics or ControllerMetrics()
        self._controller = controller
        self._informer = informer
        self._client = client
        self._retries = FutileRetries(informer, recorder)
        self._clock = clock
        self._sweep = controller.sweep if isinstance(controller, SweepingController) else None
        self._resources = {resource.group_resource: resource for resource in controller.watches}
        self._list_initial: Callable[[Resource], Iterable[Any]] = informer.list_stored
        self._accepts_key: Callable[[str], bool] | None = None
        self._initial_objects: list[tuple[Resource, Any]] = []
        self._queue = WorkQueue(clock)
        self._schedule = PassSchedule(interval, clock.now())
        self._pause = SlowReconcilePause(clock)
        self._failures = Failures(self._name)
        self._creation_limits = CreationLimits(informer, clock)
        self._reconcile_count = 0
        self._task: asyncio.Task[None] | None = None
        self._unsubscribe: Callable[[], None] = lambda: None

    def skip_first_pass(self) -> None:
        """Make a periodic controller wait for one interval after `start`."""
        self._schedule.skip_first_pass()

    def restrict(
        self,
        *,
        list_initial: Callable[[Resource], Iterable[Any]],
        list_observed: Callable[[Resource], Iterable[Any]],
        accepts_key: Callable[[str], bool] | None,
        errors: dict[str, str],
    ) -> None:
        """Limit the objects of the first pass and, unless `accepts_key` is None, the keys that are ever reconciled.

        The controller is shown the objects of `list_observed` now, so that it can index them, but they cause no work.
        Instead of being logged, the API error of each key that is failing is kept in `errors`.
        """
        self._list_initial = list_initial
        self._accepts_key = accepts_key
        self._failures = Failures(self._name, errors)
        for resource in self._controller.watches if self._sweep is None else ():
            for stored in list_observed(resource):
                self._map_to_keys(resource, stored)

    def start(self) -> None:
        """Start watching, and schedule the first reconciliation pass over all existing objects."""
        self._unsubscribe = self._informer.subscribe(
            self._controller.watches, self._mark_keys_dirty, self._controller.heartbeats
        )
        self._schedule.start = self._queue.dirty_since = self._clock.now()
        if self._sweep is None:
            for resource in self._controller.watches:
                self._initial_objects += ((resource, stored) for stored in self._list_initial(resource))
        self._task = self._clock.spawn(self._run(), f"controller {self._name}")

    async def stop(self) -> None:
        self._unsubscribe()
        self._unsubscribe = lambda: None
        await cancel_and_wait(self._task)
        self._task = None
        self._queue.cancel_triggers()
        self._retries.stop()

    async def _run(self) -> None:
        while True:
            await self._wait_until_due()
            if self._schedule.interval is None and self._queue.dirty and self._informer.count(PODS) >= MANY_PODS:
                # Otherwise, a workload would recount all of its pods after each timer that starts one.
                await self._clock.wait_for_timer_burst()
            await self._run_pass()

    async def _run_pass(self) -> None:
        await self._informer.wait_until_complete()
        now = self._clock.now()
        self._schedule.record_pass(now)
        self._queue.dirty_since = None
        self._creation_limits.begin_pass()
        self._metrics.passes += 1
        if self._sweep is not None:
            await self._run_sweep(self._sweep(self._informer, now))
        await self._reconcile_all(await self._pop_dirty_keys())
        for key in self._queue.delayed.pop_due(now):
            await self._reconcile(key)

    async def _wait_until_due(self) -> None:
        signal = self._queue.signal
        while (when := self._compute_next_pass_time()) is None or when > self._clock.now():
            if when is None:
                await signal.wait()
                continue
            if self._retries.attempts or self._controller.is_housekeeping:
                cancel_timer = self._clock.call_for_routine_work(when, signal.set, self)
            else:
                cancel_timer = self._clock.call_at(when, signal.set)
            try:
                await signal.wait()
            finally:
                cancel_timer()

    def _compute_next_pass_time(self) -> float | None:
        now = self._queue.follow_clock()
        return self._schedule.compute_next_pass_time(
            now, changed=self._queue.dirty_since, due=self._queue.delayed.get_next_due_time()
        )

    async def _reconcile_all(self, keys: Iterable[str]) -> None:
        """Reconcile the keys of a pass. If that takes long, also return to the earlier ones that have changed again.

        A pass that creates the pods of a hundred large workloads takes minutes. Without the revisits, none of them
        would report a ready pod until the pods of the last one had been created.
        """
        period = max(REVISIT_SECONDS, self._schedule.interval or 0.0)
        revisit_at = self._clock.monotonic() + period
        visited = set()
        for key in keys:
            if self._clock.monotonic() >= revisit_at:
                for changed in [other for other in self._queue.dirty if other in visited]:
                    del self._queue.dirty[changed]
                    await self._reconcile(changed)
                revisit_at = self._clock.monotonic() + period
            await self._reconcile(key)
            visited.add(key)

    async def _run_sweep(self, keys: Iterator[str | None]) -> None:
        try:
            for key in keys:
                if key is None:
                    await yield_to_loop()
                else:
                    await self._reconcile(key)
                await self._informer.wait_until_complete()
        except SweepError as failure:
            self._report_crash(f"evaluating {failure.key}", failure.error)
        except Exception as error:
            self._report_crash("looking for work", error)

    async def _reconcile(self, key: str) -> None:
        if self._accepts_key is not None and not self._accepts_key(key):
            return
        self._reconcile_count += 1
        if self._reconcile_count % YIELD_EVERY == 0:
            await yield_to_loop()
        await self._pause.wait()
        if key:  # A node's key is its name. Its controllers must not take deferred heartbeats for missed ones.
            self._clock.deferred_writes.flush(key)
        now = self._clock.now()
        started = stopwatch()
        self._metrics.adds += 1
        result = ReconcileResult()
        done = False
        self._retries.begin_attempt(key)
        try:
            await self._prepare(key)
            select = partial(self._controller.select_prefetched, key, self._informer)
            is_large = len(select()) > DECODE_BATCH_SIZE
            # A collection that scans thousands of prefetched objects would block for seconds and free none of them.
            with pause_gc() if is_large else nullcontext():
                lister = await self._informer.prefetch(select) if is_large else self._informer
                await self._informer.wait_until_complete()
                now, before = self._clock.now(), self._clock.monotonic()
                result = self._controller.reconcile(key, lister, now)
                del lister
            self._queue.set_trigger(key, result.requeue_on)  # before any other task can run
            self._pause.record_reconcile(before)
            # Lazy, so that each creation sees the objects that the earlier ones added.
            actions = map(self._creation_limits.enforce, result.actions)
            stale = await apply(actions, self._client, self._retries, on_created=self._creation_limits.count)
            done = True
        except ApiError as error:
            self._requeue_after_api_error(key, error, now, result.requeue_at)
        except Exception as error:
            self._report_crash(f"reconciling {key or 'the cluster'}", error)
            self._requeue_with_backoff(key, now)
        else:
            self._requeue_after_success(key, result, now, is_stale=stale)
        finally:
            self._retries.end_attempt()
            self._metrics.record(result.actions, stopwatch() - started, done=done)

    async def _prepare(self, key: str) -> None:
        for _round in range(MAX_DECODE_ROUNDS):
            number = 0
            for number, _ in enumerate(self._controller.prepare(key, self._informer), 1):
                if number % DECODE_BATCH_SIZE == 0:
                    await yield_to_loop()
            if number < DECODE_BATCH_SIZE:
                break

    def _requeue_after_success(self, key: str, result: ReconcileResult, now: float, *, is_stale: bool) -> None:
        self._failures.forget(key)
        due = now if is_stale else result.requeue_at
        if due is None:
            self._queue.delayed.discard(key)
            return
        # Always delay a requeue. A controller that is never idle would stall the virtual clock.
        self._queue.delayed.set(key, max(due, now + INITIAL_BACKOFF))
        if result.is_futile and not is_stale:
            self._retries.mark_attempt_futile(key, now, self._schedule.round_up(due - now), inf)

    def _requeue_after_api_error(self, key: str, error: ApiError, now: float, due: float | None) -> None:
        self._failures.log_error(key, error)
        backoff = self._requeue_with_backoff(key, now, due)
        if backoff == MAX_BACKOFF and is_rejected_by_stored_objects(error):
            self._retries.mark_attempt_futile(key, now, self._schedule.round_up(backoff), inf if due is None else due)
            if error.denied_by == "quota" and not self._queue.has_trigger(key):
                self._queue.set_trigger(key, partial(self._watch_quotas, key))

    def _requeue_with_backoff(self, key: str, now: float, due: float | None = None) -> float:
        """Requeue a failed key with exponential backoff, but no later than `due`. Return the backoff."""
        self._metrics.retries += 1
        backoff = self._failures.count(key)
        self._queue.delayed.set(
            key, now + backoff if due is None else min(now + backoff, max(due, now + INITIAL_BACKOFF))
        )
        return backoff

    def _watch_quotas(self, key: str, notify: Callable[[], None]) -> Callable[[], None]:
        """Call `notify` when a quota changes in a key's namespace. Return a function that stops this."""

        def on_change(event: Event) -> None:
            if key.startswith(f"{event.stored.namespace}/"):
                notify()

        return self._informer.subscribe([QUOTAS], on_change)

    def get_busy_time(self) -> float:
        if self._controller.is_housekeeping:
            return inf
        if self._queue.dirty_since is not None:
            return self._queue.dirty_since
        attempts = self._retries.attempts
        deadline = min((attempt.deadline for attempt in attempts.values()), default=inf)
        return min(deadline, self._queue.delayed.get_next_due_time_except(attempts))

    def get_period(self) -> float:
        if self._controller.is_housekeeping:
            return 2 * (self._schedule.interval or 0.0)  # The writes of one pass cause another.
        return max((attempt.period for attempt in self._retries.attempts.values()), default=0.0)

    def skip_until(self, time: float) -> None:
        for key, due in self._retries.skip_until(time):
            self._queue.delayed.set(key, due)
        # This also keeps expiry from deleting an Event before its skipped occurrences have been written.
        self._schedule.record_pass(time)
        self._queue.signal.set()

    def _mark_keys_dirty(self, event: Event) -> None:
        """Mark the keys that a store event affects as dirty, and request a reconciliation pass.

        Both the old and the new version of the object are mapped to keys, because their keys may differ. A sweeping
        controller tracks its own keys, so it only gets the pass.
        """
        if event.heartbeat and not self._controller.handle_heartbeat(event):
            return
        if self._sweep is not None:
            self._queue.add()
            return
        resource = self._resources[event.stored.group_resource]
        keys = self._map_to_keys(resource, event.previous) if event.previous is not None else ()
        if event.type != "DELETED":  # a deletion carries no new state
            keys += self._map_to_keys(resource, event.stored)
        if keys:
            self._queue.add(*keys)
            self._metrics.depth = len(self._queue.dirty)

    def _map_to_keys(self, resource: Resource, stored: StoredObject) -> tuple[str, ...]:
        try:
            return tuple(self._controller.map_to_keys(resource, stored.get_object(), self._informer))
        except Exception as error:
            self._report_crash(f"observing {resource.plural} {stored.key}", error)
            return ()

    def _report_crash(self, activity: str, error: Exception) -> None:
        self._clock.crashes.report(f"the {self._name} controller ({activity})", error)

    async def _pop_dirty_keys(self) -> Iterable[str]:
        """Return and clear the dirty keys. The first call includes the keys of all initial objects."""
        unseen = self._initial_objects
        self._initial_objects = []
        for number, (resource, stored) in enumerate(unseen, 1):
            self._queue.dirty.update(dict.fromkeys(self._map_to_keys(resource, stored)))
            if number % INITIAL_SYNC_YIELD_EVERY == 0:
                await yield_to_loop()
        keys = self._queue.dirty
        self._queue.dirty = {}
        self._metrics.depth = 0
        return keys
