"""The cluster behind the `kube32` fixture during a run."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Any, NamedTuple, TypeVar

from kube32_sim.apimachinery.util.clock import VirtualClock
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.sync import BlockingCluster
from kube32_sim.cluster.sync.operations import ClientRequests, ClusterOperations, Objects
from kube32_sim.options import ServeOptions
from kube32_sim.testing.exploration.injector import Injector
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import Fault, Outcome
from kube32_sim.testing.exploration.pacer import SLOW_TICK, Pacer, pause
from kube32_sim.testing.exploration.recorder import Recorder
from kube32_sim.testing.exploration.verdicts import may_recover_from_lost_pod

T = TypeVar("T")

RETRY_WINDOW = 3.0  # real seconds after a fault within which a client is expected to try again
CLEANUP_TIME = 120.0  # seconds on the cluster's clock for grace periods and garbage collection


class RunPlan(NamedTuple):
    """How to run a test.

    Attributes:
        baseline: The outcome without faults, if `fault` is set.
        skip_after: The real seconds after which cluster time may be skipped, or None to leave the clock alone.
        is_shown: The user sees this run's output and reports, and may debug it.
    """

    fault: Fault | None = None
    baseline: Outcome | None = None
    skip_after: float | None = 0.0
    is_shown: bool = False


class ExploredCluster(Cluster):
    """A cluster that is recorded, and that gets the fault of a `RunPlan`.

    Attributes:
        current_wait: Describes the wait of the fixture that is in progress, or is "".
        last_wait_ended_at: When such a wait last ended, as the pacer counts time.
    """

    def __init__(
        self,
        options: ServeOptions,
        plan: RunPlan,
        outcome: Outcome,
        test: TestObserver,
        extend_limit: Callable[[float], None],
    ) -> None:
        """Create a cluster. `extend_limit` gives the run more seconds before it counts as hung."""
        super().__init__(options)
        self.plan = plan
        self.outcome = outcome
        self.test = test
        self.extend_limit = extend_limit
        self.current_wait = ""
        self.last_wait_ended_at = 0.0
        self._pacing: asyncio.Task[None] | None = None
        self._threads_at_start = set(threading.enumerate())

    async def start(self) -> None:
        await super().start()
        self.recording = Recorder(self, self.outcome, self.test)
        self.recording.start()
        injector = None if self.plan.fault is None else Injector(self.plan.fault, self.recording)
        self.recording.listener = injector
        self.pacer = Pacer(self.recording, injector, self.plan.skip_after or 0.0)
        if self.plan.skip_after is not None:
            self._pacing = asyncio.create_task(self.pacer.run(), name="exploration pacer")
            self.clock.crashes.watch(self._pacing)

    async def stop(self) -> None:
        if self._pacing is not None:
            self._pacing.cancel()
            await asyncio.gather(self._pacing, return_exceptions=True)
        if self._ready:
            self.outcome.end_step = len(self.outcome.timeline)
            self.recording.listener = None
            if isinstance(self.clock, VirtualClock) and self._count_objects():
                with suppress(BackgroundTaskError):  # The fixture reports it.
                    await self.clock.advance(CLEANUP_TIME)
        await super().stop()

    def _count_objects(self) -> int:
        return sum(record.state != "Gone" for record in self.outcome.objects)

    def note_active_client(self) -> None:
        """Record whether a client has used the API in the second half of the time since the fault."""
        pacer = self.pacer
        self.outcome.has_active_client = pacer.client_seen_at >= (pacer.fault_at + pacer.elapsed) / 2

    async def finish_test(self) -> None:
        """Note the end of the test function, and let a client that is still recovering from the fault finish."""
        outcome = self.outcome
        pacer = self.pacer
        baseline = self.plan.baseline
        self.note_active_client()
        if baseline is not None and outcome.fault_step is not None and self._has_background_work():
            ended_at = pacer.elapsed
            changes = self.recording.client_changes
            self.extend_limit(RETRY_WINDOW)
            await pacer.wait_until(partial(self._has_caught_up, baseline), RETRY_WINDOW)
            outcome.was_still_working = self.recording.client_changes != changes

            # An assertion that fails late, while the client carries on, is a timeout, as after `thread.join(10)`.
            has_waited = ended_at - max(pacer.fault_at, self.last_wait_ended_at) > RETRY_WINDOW
            carries_on = pacer.client_seen_at > ended_at + RETRY_WINDOW / 2
            if outcome.failure is not None and outcome.failure.kind == "check" and has_waited and carries_on:
                outcome.failure = outcome.failure._replace(kind="timeout")
        outcome.objects_after_test = self._count_objects()

    def _has_background_work(self) -> bool:
        new_threads = set(threading.enumerate()) - self._threads_at_start - {threading.current_thread()}
        return bool(new_threads or self.recording.open_streams or self.pacer.has_child_process())

    def _has_caught_up(self, baseline: Outcome) -> bool:
        return self.outcome.failure is None and self._count_objects() <= baseline.objects_after_test


class PatientOperations(ClusterOperations):
    """The fixture's methods during a run. Their timeouts were chosen for a run without faults, so they are extended."""

    cluster: ExploredCluster

    async def wait_for(self, *args: Any, timeout: str | float | timedelta | None = None, **options: Any) -> Objects:
        return await self._wait_patiently(partial(super().wait_for, *args, **options), timeout)

    async def wait_for_watch(self, kind: str, timeout: str | float | timedelta = 10.0) -> None:
        await self._wait_patiently(partial(super().wait_for_watch, kind), timeout)

    async def _wait_patiently(self, wait: partial[Coroutine[Any, Any, T]], timeout: object) -> T:
        """Repeat a wait until it succeeds, it has become pointless, or the run is ended."""
        cluster = self.cluster
        arguments = ", ".join(repr(argument) if isinstance(argument, str) else "..." for argument in wait.args)
        cluster.current_wait = f"{wait.func.__name__}({arguments}) did not end in time"
        try:
            return await wait(timeout=timeout)
        except TimeoutError as error:
            cluster.current_wait = str(error)
            while self._may_succeed_later():
                await pause(SLOW_TICK)
                with suppress(TimeoutError):
                    return await wait(timeout=SLOW_TICK)
            cluster.outcome.expected_timeouts.add(cluster.test.get_line())
            raise
        finally:
            cluster.current_wait = ""
            cluster.last_wait_ended_at = cluster.pacer.elapsed

    def _repeats_waits(self) -> bool:
        # A full minute of real time would outlast the run's limit, so code that has given up would seem to hang.
        return self.cluster.outcome.fault_step is not None

    def _may_succeed_later(self) -> bool:
        cluster = self.cluster
        fault = cluster.plan.fault
        baseline = cluster.plan.baseline
        if fault is None or baseline is None or cluster.outcome.fault_step is None:
            return False
        if cluster.test.get_line() in baseline.expected_timeouts:
            return False
        cluster.note_active_client()
        return not fault.is_pod_fault or may_recover_from_lost_pod(cluster.outcome)

    async def settle(
        self, *, quiet: str | float | timedelta | None = None, timeout: str | float | timedelta | None = None
    ) -> None:
        pacer = self.cluster.pacer
        pacer.holds += 1  # The test is waiting for the client here, not the client for the cluster.
        try:
            await super().settle(quiet=quiet, timeout=timeout)
            remaining = pacer.fault_at + RETRY_WINDOW - pacer.elapsed
            if quiet is not None and self.cluster.outcome.fault_step is not None and remaining > 0:
                self.cluster.extend_limit(remaining)
                await pacer.wait_until(lambda: False, remaining)  # A client that backs off only seems quiet.
                await super().settle(quiet=quiet, timeout=timeout)
        finally:
            pacer.holds -= 1
            self.cluster.last_wait_ended_at = pacer.elapsed

    async def requests(self, verb: str = "", reference: str = "", namespace: str | None = None) -> ClientRequests:
        self.cluster.outcome.inspected_requests = True
        return await super().requests(verb, reference, namespace)


class PatientFixture(BlockingCluster):
    """The `kube32` fixture during a run."""

    _operations_class = PatientOperations
