"""The one runner of all control loops: observes, asks the loop what to do, does it, and comes back when it is due.

A loop is pure (`controller.Controller`); everything that can go wrong around it is handled here: conflicts, objects
that went meanwhile, refusals, and the loop's own exceptions, none of which stops it.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Iterable, Iterator
from heapq import heapify, heappop, heappush
from math import ceil, floor
from typing import Any, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.clock import Clock, yield_to_loop
from kube32_sim.apimachinery.util.metrics import ControllerMetrics, stopwatch
from kube32_sim.client import Client, Resource
from kube32_sim.client.runtime.apply import Recorder, apply
from kube32_sim.client.runtime.controller import Controller, Lister, ReconcileResult, SweepingController
from kube32_sim.client.runtime.lister import Event, to_group_resource
from kube32_sim.storage.interface import StoreUnavailableError

log = logging.getLogger(__name__)

INITIAL_SYNC_YIELD_EVERY = 64
"""Objects that were there at the start looked at before others get their turn."""
YIELD_EVERY = 16
"""Keys reconciled before others get their turn."""
INITIAL_BACKOFF, MAX_BACKOFF = 0.01, 60.0
"""Back-off of a key that failed: doubled from the first to the longest (seconds)."""
QUOTED_NAME = re.compile('"[^"]*"')
"""The name in the message of a refusal: a generated one is another at every try."""
CLOCK_JUMP_THRESHOLD = 0.5
"""A clock that goes back by more (seconds) was set: all due times were reckoned by another."""
INTERVAL_EPSILON = 1e-5
"""Part of an interval by which times that mean the same may differ."""


class Informer(Lister, Protocol):
    """The view a runner hands to its loop, and where it hears of changes (`lister.StoreLister`)."""

    def stored(self, resource: Resource) -> Iterable[Any]: ...
    def subscribe(
        self, resources: Iterable[Resource], listener: Callable[[Event], None], heartbeats: Iterable[Resource] = ()
    ) -> Callable[[], None]: ...
    async def read(self, resource: Resource, uid: str) -> Lister: ...


class DelayingQueue:
    """When which key is due.  A key has one due time; setting it again replaces it."""

    def __init__(self) -> None:
        self._due_times: dict[str, float] = {}
        self._heap: list[tuple[float, str]] = []

    def set(self, key: str, when: float) -> None:
        self._due_times[key] = when
        heappush(self._heap, (when, key))
        if len(self._heap) > 2 * len(self._due_times) + 64:
            self._heap = [(when, key) for key, when in self._due_times.items()]
            heapify(self._heap)

    def discard(self, key: str) -> None:
        self._due_times.pop(key, None)

    def first(self) -> float | None:
        heap = self._heap
        while heap and self._due_times.get(heap[0][1]) != heap[0][0]:
            heappop(heap)
        return heap[0][0] if heap else None

    def expedite_all(self, now: float) -> None:
        """Whatever is due later is due now."""
        for key, when in tuple(self._due_times.items()):
            if when > now:
                self.set(key, now)

    def postpone(self, now: float, until: Callable[[str, float], float | None]) -> None:
        """Put off the keys due by now that can wait; it ends at the first that cannot."""
        while (when := self.first()) is not None and when <= now:
            key = self._heap[0][1]
            later = until(key, now)
            if later is None or later <= now:
                return
            self.set(key, later)

    def take(self, now: float) -> Iterator[str]:
        """Keys due by now, the longest due first; each is taken off."""
        while (when := self.first()) is not None and when <= now:
            key = heappop(self._heap)[1]
            del self._due_times[key]
            yield key


class ControllerRunner:
    """Runs one loop.  interval: seconds between passes, counted from the first; None: as soon as something changes."""

    def __init__(
        self,
        controller: Controller,
        view: Informer,
        client: Client,
        recorder: Recorder,
        clock: Clock,
        interval: float | None,
        meter: ControllerMetrics | None = None,
    ) -> None:
        self._meter = meter or ControllerMetrics()
        self._controller = controller
        self._informer = view
        self._client = client
        self._recorder = recorder
        self._clock = clock
        self._interval = interval
        self._sweep = controller.sweep if isinstance(controller, SweepingController) else None
        self._resources = {to_group_resource(resource): resource for resource in controller.watches}
        self._dirty: dict[str, None] = {}
        self._initial_objects: list[tuple[Resource, Any]] = []
        self._dirty_since: float | None = None
        self._queue = DelayingQueue()
        self._failures: dict[str, int] = {}
        self._logged_errors: dict[str, str] = {}
        self._signal = clock.signal()
        self._start = clock.now()
        self._last_pass = -1
        self._last_time = self._start
        """The time as last looked at."""
        self._reconcile_count = 0
        self._task: asyncio.Task[None] | None = None
        self._unsubscribe: Callable[[], None] = lambda: None
        self._cancel_timer: Callable[[], None] = lambda: None
        """Cancels the alarm that is set for the next pass."""

    def start(self) -> None:
        """Begin: the first pass, over everything there is, comes at once."""
        self._unsubscribe = self._informer.subscribe(
            self._controller.watches, self._observe, self._controller.heartbeats
        )
        if self._sweep is None:
            for resource in self._controller.watches:
                self._initial_objects += ((resource, stored) for stored in self._informer.stored(resource))
        self._start = self._dirty_since = self._clock.now()
        self._task = self._clock.spawn(self._run(), f"loop {self._controller.name}")

    async def stop(self) -> None:
        self._unsubscribe()
        self._unsubscribe = lambda: None
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
            self._task = None

    # hearing

    def _observe(self, event: Event) -> None:
        """Note what a change concerns, inside the write that made it: the object's states are at hand now.

        Before and after, since an object may have moved away.
        """
        if event.heartbeat and not self._controller.handle_heartbeat(event):
            return
        if self._sweep is None:
            resource = self._resources[event.stored.group_resource]
            keys = self._keys_of(resource, event.previous) if event.previous is not None else ()
            if event.type != "DELETED":  # its last state is the one before
                keys += self._keys_of(resource, event.stored)
            if not keys:
                return
            self._dirty.update(dict.fromkeys(keys))
            self._meter.depth = len(self._dirty)
        if self._dirty_since is None:
            self._dirty_since = self._clock.now()
            self._signal.set()

    def _keys_of(self, resource: Resource, stored: Any) -> tuple[str, ...]:
        try:
            return tuple(self._controller.keys(resource, stored.object(), self._informer))
        except Exception:
            name = self._controller.name
            log.exception("%s: cannot tell what a change of %s %s concerns", name, resource.plural, stored.key)
            return ()

    async def _dirty_keys(self) -> Iterable[str]:
        """What the changes since the last pass concern; at the first pass, what there is."""
        unseen, self._initial_objects = self._initial_objects, []
        for number, (resource, stored) in enumerate(unseen, 1):
            self._dirty.update(dict.fromkeys(self._keys_of(resource, stored)))
            if number % INITIAL_SYNC_YIELD_EVERY == 0:
                await yield_to_loop()
        keys, self._dirty = self._dirty, {}
        self._meter.depth = 0
        return keys

    # waiting

    async def _run(self) -> None:
        while True:
            await self._wait_until_due()
            await self._run_pass()

    async def _wait_until_due(self) -> None:
        while (when := self._next_pass()) is None or when > self._clock.now():
            if when is not None:
                self._cancel_timer = self._clock.call_at(when, self._on_timer)
            try:
                await self._signal.wait()
            finally:
                self._cancel_timer()

    def _on_timer(self) -> None:
        """The time of the next pass has come, unless what is due can wait."""
        now = self._clock.now()
        if self._dirty_since is None:
            self._queue.postpone(now, self._controller.postpone_until)
        when = self._next_pass()
        if when is None or when <= now:
            self._signal.set()
        else:
            self._cancel_timer = self._clock.call_at(when, self._on_timer)

    def _next_pass(self) -> float | None:
        """When the next pass is: None while nothing has changed and nothing is due."""
        now = self._check_clock()
        changed, due = self._dirty_since, self._queue.first()
        wanted = [when for when in (changed, due) if when is not None]
        if not wanted or self._interval is None:
            return min(wanted, default=None)
        if now < self._start + (self._last_pass - 1) * self._interval:  # the clock was set back
            self._start, self._last_pass = now, -1
        places = []
        if changed is not None:  # the pass of this very moment, if any, is over
            places.append(0 if self._last_pass < 0 else floor(self._intervals(changed) + INTERVAL_EPSILON) + 1)
        if due is not None:
            places.append(ceil(self._intervals(due) - INTERVAL_EPSILON))
        return self._start + max(min(places), self._last_pass + 1) * self._interval

    def _check_clock(self) -> float:
        now = self._clock.now()
        if now < self._last_time - CLOCK_JUMP_THRESHOLD:
            self._queue.expedite_all(now)
            if self._dirty_since is not None:
                self._dirty_since = now
        self._last_time = now
        return now

    def _intervals(self, when: float) -> float:
        return (when - self._start) / (self._interval or 1.0)

    # working

    async def _run_pass(self) -> None:
        now = self._clock.now()
        if self._interval is not None:
            self._last_pass = floor(self._intervals(now) + INTERVAL_EPSILON)
        self._dirty_since = None
        self._meter.passes += 1
        if self._sweep is not None:
            await self._run_sweep(self._sweep(self._informer, now))
        for keys in (await self._dirty_keys(), self._queue.take(now)):
            for key in keys:
                await self._reconcile(key)

    async def _run_sweep(self, keys: Iterator[str | None]) -> None:
        try:
            for key in keys:
                if key is None:
                    await yield_to_loop()
                else:
                    await self._reconcile(key)
        except Exception:
            log.exception("%s: cannot tell what needs a look", self._controller.name)

    async def _reconcile(self, key: str) -> None:
        self._reconcile_count += 1
        if self._reconcile_count % YIELD_EVERY == 0:
            await yield_to_loop()
        now, begun = self._clock.now(), stopwatch()
        self._meter.adds += 1
        plan, done = ReconcileResult(), False
        try:
            lister = await self._prefetch(key)
            now = self._clock.now()
            plan = self._controller.reconcile(key, lister, now)
            del lister  # it may hold very much
            surprised = await apply(plan.actions, self._client, self._recorder)
            done = True
        except ApiError as error:
            silent = _is_expected_error(error) or not self._is_new_error(key, error.message)
            log.log(
                logging.DEBUG if silent else logging.WARNING, "%s: %s: %s", self._controller.name, key, error.message
            )
            self._requeue_with_backoff(key, now, plan.requeue_at)
        except Exception as error:
            level = logging.ERROR if self._is_new_error(key, repr(error)) else logging.DEBUG
            log.log(level, "%s: failed on %s", self._controller.name, key, exc_info=True)
            self._requeue_with_backoff(key, now)
        else:
            self._failures.pop(key, None)
            self._logged_errors.pop(key, None)
            due = now if surprised else plan.requeue_at
            if due is None:
                self._queue.discard(key)
            else:
                # Never at once again: a loop that is due all the time would leave no rest in which time can move.
                self._queue.set(key, max(due, now + INITIAL_BACKOFF))
        finally:
            self._meter.record(plan.actions, stopwatch() - begun, done=done)

    async def _prefetch(self, key: str) -> Lister:
        wanted = self._controller.owned_by(key, self._informer)
        return self._informer if wanted is None else await self._informer.read(*wanted)

    def _is_new_error(self, key: str, message: str) -> bool:
        """Whether a failure is another than the last one told of this key, which goes on until it succeeds."""
        told, self._logged_errors[key] = self._logged_errors.get(key), QUOTED_NAME.sub('""', message, count=1)
        return told != self._logged_errors[key]

    def _requeue_with_backoff(self, key: str, now: float, due: float | None = None) -> None:
        """After a failure: the longer it lasts, the later, but not after the moment the loop itself asked for."""
        failures = self._failures[key] = self._failures.get(key, 0) + 1
        self._meter.retries += 1
        when = now + min(INITIAL_BACKOFF * 2.0 ** min(failures - 1, 20), MAX_BACKOFF)
        self._queue.set(key, when if due is None else min(when, max(due, now + INITIAL_BACKOFF)))


def _is_expected_error(error: ApiError) -> bool:
    """What happens all the time, and a store that is away, which says so itself, once for everybody."""
    return isinstance(error, StoreUnavailableError) or error.reason in ("Conflict", "NotFound")
