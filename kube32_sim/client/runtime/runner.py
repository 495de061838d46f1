"""Run a controller: watch for changes, reconcile keys, apply the actions and requeue.

Controllers only compute actions. The runner handles conflicts, deleted objects, API errors and exceptions from the
controller, none of which stops it. An exception other than an API error is reported as a crash.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from heapq import heapify, heappop, heappush
from math import ceil, floor, inf
from typing import Any

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.metrics import ControllerMetrics, stopwatch
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, yield_to_loop
from kube32_sim.client import PODS, QUOTAS, Client, Resource
from kube32_sim.client.runtime.apply import EventSink, apply
from kube32_sim.client.runtime.controller import (
    MAX_OBJECTS,
    Action,
    Controller,
    Create,
    ReconcileResult,
    SweepError,
    SweepingController,
    Trigger,
)
from kube32_sim.client.runtime.lister import DECODE_BATCH_SIZE, MAX_DECODE_ROUNDS, StoreLister
from kube32_sim.client.runtime.retries import FutileRetries
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.objects import Event, StoredObject

log = logging.getLogger(__name__)

INITIAL_SYNC_YIELD_EVERY = 64  # initial objects processed between yields to the event loop
YIELD_EVERY = 16  # keys reconciled between yields to the event loop
# A controller pauses after a slow reconciliation, or recounting a large namespace would starve its deletion.
SLOW_RECONCILE_SECONDS = 0.005
SLOW_RECONCILE_PAUSE_FACTOR = 3
MAX_PAUSE_SECONDS = 3.0  # A reconciliation also seems slow if the process was suspended during it.
REVISIT_SECONDS = 2.0  # how long a pass works on waiting keys before it returns to those that have changed again
MANY_PODS = 32  # from this number on, recounting pods after every change is too expensive
INITIAL_BACKOFF, MAX_BACKOFF = 0.01, 60.0  # seconds; doubles after each failure of a key
MAX_RECREATIONS = 100  # how often one object may be created while no time passes and the cluster is never idle
RECREATION_PAUSE = 300.0  # seconds for which such an object is then not created
QUOTED_NAME = re.compile(' ?"[^"]*"')  # ignored when comparing errors, as generated names differ on every attempt
CLOCK_JUMP_THRESHOLD = 0.5  # seconds; a larger backward jump invalidates all due times
INTERVAL_EPSILON = 1e-5  # rounding tolerance, as a fraction of the interval


class DelayingQueue:
    """A queue of keys ordered by due time. Setting a key again replaces its due time."""

    def __init__(self) -> None:
        self.due_times: dict[str, float] = {}
        self._heap: list[tuple[float, str]] = []

    def set(self, key: str, when: float) -> None:
        self.due_times[key] = when
        heappush(self._heap, (when, key))
        if len(self._heap) > 2 * len(self.due_times) + 64:
            self._heap = [(when, key) for key, when in self.due_times.items()]
            heapify(self._heap)

    def discard(self, key: str) -> None:
        self.due_times.pop(key, None)

    def get_next_due_time(self) -> float | None:
        heap = self._heap
        while heap and self.due_times.get(heap[0][1]) != heap[0][0]:
            heappop(heap)
        return heap[0][0] if heap else None

    def get_next_due_time_except(self, keys: Container[str]) -> float:
        return min((when for key, when in self.due_times.items() if key not in keys), default=inf)

    def expedite_all(self, now: float) -> None:
        """Make all keys due immediately."""
        for key, when in tuple(self.due_times.items()):
            if when > now:
                self.set(key, now)

    def pop_due(self, now: float) -> Iterator[str]:
        """Remove and yield the keys that are due, earliest first."""
        while (when := self.get_next_due_time()) is not None and when <= now:
            key = heappop(self._heap)[1]
            del self.due_times[key]
            yield key


class ControllerRunner:
    """The work queue and reconcile loop of one controller.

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
        self._interval = interval
        self._sweep = controller.sweep if isinstance(controller, SweepingController) else None
        self._resources = {resource.group_resource: resource for resource in controller.watches}
        self._list_initial: Callable[[Resource], Iterable[Any]] = informer.list_stored
        self._accepts_key: Callable[[str], bool] | None = None
        self._is_silent = False
        self._dirty: dict[str, None] = {}
        self._initial_objects: list[tuple[Resource, Any]] = []
        self._dirty_since: float | None = None
        self._queue = DelayingQueue()
        self._cancel_triggers: dict[str, Callable[[], None]] = {}  # by key; see `ReconcileResult.requeue_on`
        self._failures: dict[str, int] = {}
        self._logged_errors: dict[str, str] = {}
        self._busy_period = (0, 0.0)  # the clock's `times_idle` and monotonic time, for which `_creations` counts
        self._creations: Counter[str] = Counter()  # by `_identify_creation`
        self._recreate_at: dict[str, float] = {}  # the Unix time at which each pause ends, by `_identify_creation`
        self._signal = clock.new_signal()
        self._start = clock.now()
        self._last_pass = -1
        self._last_time = self._start
        self._reconcile_count = 0
        self._paused_until = 0.0  # monotonic time
        self._task: asyncio.Task[None] | None = None
        self._unsubscribe: Callable[[], None] = lambda: None
        self._cancel_timer: Callable[[], None] = lambda: None

    def skip_first_pass(self) -> None:
        """Make a periodic controller wait for one interval after `start`."""
        self._last_pass = 0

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
        self._logged_errors = errors
        self._is_silent = True
        for resource in self._controller.watches if self._sweep is None else ():
            for stored in list_observed(resource):
                self._map_to_keys(resource, stored)

    def start(self) -> None:
        """Start watching, and schedule the first reconciliation pass over all existing objects."""
        self._unsubscribe = self._informer.subscribe(
            self._controller.watches, self._mark_keys_dirty, self._controller.heartbeats
        )
        self._start = self._dirty_since = self._clock.now()
        if self._sweep is None:
            for resource in self._controller.watches:
                self._initial_objects += ((resource, stored) for stored in self._list_initial(resource))
        self._task = self._clock.spawn(self._run(), f"controller {self._name}")

    async def stop(self) -> None:
        self._unsubscribe()
        self._unsubscribe = lambda: None
        await cancel_and_wait(self._task)
        self._task = None
        while self._cancel_triggers:
            self._cancel_triggers.popitem()[1]()
        self._retries.stop()

    def get_busy_time(self) -> float:
        if self._controller.is_housekeeping:
            return inf
        if self._dirty_since is not None:
            return self._dirty_since
        attempts = self._retries.attempts
        deadline = min((attempt.deadline for attempt in attempts.values()), default=inf)
        return min(deadline, self._queue.get_next_due_time_except(attempts))

    def get_period(self) -> float:
        if self._controller.is_housekeeping:
            return 2 * (self._interval or 0.0)  # The writes of one pass cause another.
        return max((attempt.period for attempt in self._retries.attempts.values()), default=0.0)

    def skip_until(self, time: float) -> None:
        for key, due in self._retries.skip_until(time):
            self._queue.set(key, due)
        if self._interval is not None:
            # This also keeps expiry from deleting an Event before its skipped occurrences have been written.
            self._last_pass = floor(self._compute_intervals_since_start(time) + INTERVAL_EPSILON)
        self._signal.set()

    def _mark_keys_dirty(self, event: Event) -> None:
        """Mark the keys that a store event affects as dirty, and request a reconciliation pass.

        Both the old and the new version of the object are mapped to keys, because their keys may differ. A sweeping
        controller tracks its own keys, so it only gets the pass.
        """
        if event.heartbeat and not self._controller.handle_heartbeat(event):
            return
        if self._sweep is None:
            resource = self._resources[event.stored.group_resource]
            keys = self._map_to_keys(resource, event.previous) if event.previous is not None else ()
            if event.type != "DELETED":  # a deletion carries no new state
                keys += self._map_to_keys(resource, event.stored)
            if not keys:
                return
            self._dirty.update(dict.fromkeys(keys))
            self._metrics.depth = len(self._dirty)
        self._request_pass()

    def _on_trigger(self, key: str) -> None:
        self._dirty[key] = None
        self._request_pass()

    def _set_trigger(self, key: str, trigger: Trigger | None) -> None:
        if cancel := self._cancel_triggers.pop(key, None):
            cancel()
        if trigger is not None:
            self._cancel_triggers[key] = trigger(partial(self._on_trigger, key))

    def _request_pass(self) -> None:
        if self._dirty_since is None:
            self._dirty_since = self._clock.now()
            self._signal.set()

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
            self._dirty.update(dict.fromkeys(self._map_to_keys(resource, stored)))
            if number % INITIAL_SYNC_YIELD_EVERY == 0:
                await yield_to_loop()
        keys = self._dirty
        self._dirty = {}
        self._metrics.depth = 0
        return keys

    async def _run(self) -> None:
        while True:
            await self._wait_until_due()
            if self._interval is None and self._dirty and self._informer.count(PODS) >= MANY_PODS:
                # Otherwise, a workload would recount all of its pods after each timer that starts one.
                await self._clock.wait_for_timer_burst()
            await self._run_pass()

    async def _wait_until_due(self) -> None:
        while (when := self._compute_next_pass_time()) is None or when > self._clock.now():
            if when is not None and (self._retries.attempts or self._controller.is_housekeeping):
                self._cancel_timer = self._clock.call_for_routine_work(when, self._signal.set, self)
            elif when is not None:
                self._cancel_timer = self._clock.call_at(when, self._signal.set)
            try:
                await self._signal.wait()
            finally:
                self._cancel_timer()

    def _compute_next_pass_time(self) -> float | None:
        """Return the Unix time of the next pass, or None if no change is pending and no key is queued."""
        now = self._handle_clock_jump()
        changed = self._dirty_since
        due = self._queue.get_next_due_time()
        times = [when for when in (changed, due) if when is not None]
        if not times or self._interval is None:
            return min(times, default=None)
        if now < self._start + (self._last_pass - 1) * self._interval:  # the clock was set back
            self._start = now
            self._last_pass = -1
        pass_numbers = []
        if changed is not None:  # a change always waits for the next tick
            pass_numbers.append(
                0 if self._last_pass < 0 else floor(self._compute_intervals_since_start(changed) + INTERVAL_EPSILON) + 1
            )
        if due is not None:
            pass_numbers.append(ceil(self._compute_intervals_since_start(due) - INTERVAL_EPSILON))
        return self._start + max(min(pass_numbers), self._last_pass + 1) * self._interval

    def _handle_clock_jump(self) -> float:
        now = self._clock.now()
        if now < self._last_time - CLOCK_JUMP_THRESHOLD:
            self._queue.expedite_all(now)
            if self._dirty_since is not None:
                self._dirty_since = now
        self._last_time = now
        return now

    def _compute_intervals_since_start(self, when: float) -> float:
        return (when - self._start) / (self._interval or 1.0)

    async def _run_pass(self) -> None:
        await self._informer.wait_until_complete()
        now = self._clock.now()
        if self._interval is not None:
            self._last_pass = floor(self._compute_intervals_since_start(now) + INTERVAL_EPSILON)
        self._dirty_since = None
        period = self._clock.task_counter.times_idle, self._clock.monotonic()
        if period != self._busy_period:
            self._busy_period = period
            self._creations.clear()
        self._metrics.passes += 1
        if self._sweep is not None:
            await self._run_sweep(self._sweep(self._informer, now))
        await self._reconcile_all(await self._pop_dirty_keys())
        for key in self._queue.pop_due(now):
            await self._reconcile(key)

    async def _reconcile_all(self, keys: Iterable[str]) -> None:
        """Reconcile the keys of a pass. If that takes long, also return to the earlier ones that have changed again.

        A pass that creates the pods of a hundred large workloads takes minutes. Without the revisits, none of them
        would report a ready pod until the pods of the last one had been created.
        """
        period = max(REVISIT_SECONDS, self._interval or 0.0)
        revisit_at = self._clock.monotonic() + period
        visited = set()
        for key in keys:
            if self._clock.monotonic() >= revisit_at:
                for changed in [other for other in self._dirty if other in visited]:
                    del self._dirty[changed]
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
        await self._pause_after_slow_reconcile()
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
            owned = self._controller.get_prefetch_target(key, self._informer)
            # A collection that scans thousands of prefetched objects would block for seconds and free none of them.
            with nullcontext() if owned is None else pause_gc():
                lister = self._informer if owned is None else await self._informer.prefetch_owned(*owned)
                await self._informer.wait_until_complete()
                now, before = self._clock.now(), self._clock.monotonic()
                result = self._controller.reconcile(key, lister, now)
                del lister
            self._set_trigger(key, result.requeue_on)  # before any other task can run
            if (duration := self._clock.monotonic() - before) > SLOW_RECONCILE_SECONDS:
                self._paused_until = before + duration + min(duration * SLOW_RECONCILE_PAUSE_FACTOR, MAX_PAUSE_SECONDS)
            # Lazy, so that each creation sees the objects that the earlier ones added.
            actions = map(self._enforce_creation_limits, result.actions)
            stale = await apply(actions, self._client, self._retries, on_created=self._count_creation)
            done = True
        except ApiError as error:
            silent = _is_expected_error(error) or not self._record_error(key, error.message)
            log.log(logging.DEBUG if silent else logging.WARNING, "%s: %s: %s", self._name, key, error.message)
            backoff = self._requeue_with_backoff(key, now, result.requeue_at)
            if backoff == MAX_BACKOFF and _is_rejected_by_stored_objects(error):
                self._mark_futile(key, now, backoff, deadline=result.requeue_at)
                if error.denied_by == "quota" and key not in self._cancel_triggers:
                    self._retry_when_quota_changes(key)
        except Exception as error:
            self._report_crash(f"reconciling {key or 'the cluster'}", error)
            self._requeue_with_backoff(key, now)
        else:
            self._failures.pop(key, None)
            self._logged_errors.pop(key, None)
            due = now if stale else result.requeue_at
            if due is None:
                self._queue.discard(key)
            else:
                # Always delay a requeue. A controller that is never idle would stall the virtual clock.
                self._queue.set(key, max(due, now + INITIAL_BACKOFF))
                if result.is_futile and not stale:
                    self._mark_futile(key, now, due - now)
        finally:
            self._retries.end_attempt()
            self._metrics.record(result.actions, stopwatch() - started, done=done)

    async def _pause_after_slow_reconcile(self) -> None:
        """Leave most of the CPU time to other tasks if reconciling is slow, which it never is on a virtual clock.

        Otherwise, a stream of changes to a large set of pods would trigger one reconciliation per event loop iteration.

        The task counts as busy during the pause, because its pending key keeps the cluster from being settled. So it
        must not sleep on the cluster's clock, which an advance holds until no task is busy. It sleeps on a
        separate clock instead, which has its own task counter and so leaves the task busy on the cluster's.
        """
        if (remaining := self._paused_until - self._clock.monotonic()) > 0:
            self._paused_until = 0.0  # Otherwise, each later key would pause too while the cluster's clock is held.
            # Limit the pause again, in case the host's date has been set back since the reconciliation.
            await RealClock().sleep(min(remaining, MAX_PAUSE_SECONDS))

    async def _prepare(self, key: str) -> None:
        for _round in range(MAX_DECODE_ROUNDS):
            number = 0
            for number, _ in enumerate(self._controller.prepare(key, self._informer), 1):
                if number % DECODE_BATCH_SIZE == 0:
                    await yield_to_loop()
            if number < DECODE_BATCH_SIZE:
                break

    def _record_error(self, key: str, message: str) -> bool:
        """Record a key's latest error, and return whether it differs from the key's previous error.

        The first quoted name in each message is left out, because generated names change with every attempt.
        """
        previous = self._logged_errors.get(key)
        self._logged_errors[key] = QUOTED_NAME.sub("", message, count=1)
        return not self._is_silent and previous != self._logged_errors[key]

    def _count_creation(self, action: Create) -> None:
        """Count a successful creation, and pause that of an object which keeps being deleted at once.

        For example, the garbage collector deletes each claim of a StatefulSet whose claim template names an absent
        owner. A large rollout creates each name only once, and a client's deletions find a virtual clock idle.
        """
        if identity := _identify_creation(action):
            self._creations[identity] += 1
            if self._creations[identity] >= MAX_RECREATIONS:
                self._recreate_at[identity] = self._clock.now() + RECREATION_PAUSE

    def _enforce_creation_limits(self, action: Action) -> Action:
        """Return the action, with a rejection if it would exceed `MAX_RECREATIONS` or `MAX_OBJECTS`."""
        if not isinstance(action, Create) or action.subresource:
            return action
        if (identity := _identify_creation(action)) and self._clock.now() < self._recreate_at.get(identity, 0.0):
            rejection = (
                f'{action.resource.plural} "{action.obj["metadata"]["name"]}" was created and deleted '
                f"{MAX_RECREATIONS} times while no time passed; check that the owners in its ownerReferences exist"
            )
            return replace(action, rejection=rejection)
        if self._informer.count(action.resource) < MAX_OBJECTS:
            return action
        rejection = (
            f"the cluster has reached the simulator's limit of {MAX_OBJECTS} {action.resource.plural}; "
            "delete some or scale down"
        )
        return replace(action, rejection=rejection)

    def _requeue_with_backoff(self, key: str, now: float, due: float | None = None) -> float:
        """Requeue a failed key with exponential backoff, but no later than `due`. Return the backoff."""
        failures = self._failures[key] = self._failures.get(key, 0) + 1
        self._metrics.retries += 1
        backoff = min(INITIAL_BACKOFF * 2.0 ** min(failures - 1, 20), MAX_BACKOFF)
        self._queue.set(key, now + backoff if due is None else min(now + backoff, max(due, now + INITIAL_BACKOFF)))
        return backoff

    def _mark_futile(self, key: str, now: float, delay: float, deadline: float | None = None) -> None:
        # A retry waits for the next pass.
        period = delay if self._interval is None else ceil(delay / self._interval - INTERVAL_EPSILON) * self._interval
        self._retries.mark_attempt_futile(key, now, period, inf if deadline is None else deadline)

    def _retry_when_quota_changes(self, key: str) -> None:
        def on_change(event: Event) -> None:
            if key.startswith(f"{event.stored.namespace}/"):
                self._on_trigger(key)

        self._cancel_triggers[key] = self._informer.subscribe([QUOTAS], on_change)


def _identify_creation(action: Create) -> str | None:
    """Return a key for the object that an action creates, or None unless it creates one with a fixed name.

    The key includes the owners, so that a corrected or new workload does not have to wait for its predecessor's pause.
    """
    metadata = action.obj.get("metadata", {})
    if action.subresource or "name" not in metadata:
        return None
    return f"{action.resource.plural}/{action.namespace}/{metadata['name']}/{metadata.get('ownerReferences')}"


def _is_rejected_by_stored_objects(error: ApiError) -> bool:
    """Return whether a request fails until an object changes, such as a quota. A webhook may change its mind."""
    return error.reason in ("Forbidden", "Invalid") and error.denied_by != "webhook"


def _is_expected_error(error: ApiError) -> bool:
    """Return whether an error needs no warning.

    Conflict and NotFound result from routine races, and the store logs its own outages.
    """
    return isinstance(error, StoreUnavailableError) or error.reason in ("Conflict", "NotFound")
