"""The cluster of a run, which is recorded and gets the fault."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from datetime import timedelta
from functools import partial
from math import inf
from typing import Any, NamedTuple, TypeVar

from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.python_api import BlockingCluster
from kube32_sim.cluster.python_api.operations import ClusterOperations, Objects
from kube32_sim.features.pacing.concurrent_code import THREAD_NAME
from kube32_sim.testing.exploration import damage, reactions
from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.errors import ErrorRecorder
from kube32_sim.testing.exploration.injector import Injector
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import Fault, Outcome
from kube32_sim.testing.exploration.pacer import SLOW_TICK, Pacer, pause
from kube32_sim.testing.exploration.recorder import Recorder

T = TypeVar("T")

RETRY_WINDOW = 3.0  # real seconds after a fault within which a client is expected to try again
QUIET_AFTER_RETRY = 0.5  # real seconds without activity that show that a client has finished its retry
MAX_QUIET_WINDOWS = 3  # after this many retry windows with writes, a client is taken to write periodically
RECOVERY_POLL = 1.0  # real seconds between two comparisons of the final state
# While no object changes, the cluster's clock may skip this many seconds beyond the length of a run without faults.
# That is more than the longest back-off, and than the delay before a lost node's pods are evicted.
MIN_IDLE_SKIP = 900.0
# After the test, the cluster's clock advances by up to this many seconds, so that grace periods and garbage collection
# can finish.
CLEANUP_TIME = 120.0


class RunPlan(NamedTuple):
    """How to run a test.

    Attributes:
        baseline: The runs without faults, if `fault` is set.
        skip_after: The real seconds after which cluster time may be skipped, or None to leave the clock alone.
        is_shown: The user sees this run's output and reports, and may debug it.
        spares_fixtures: Faults begin and end with the test function.
        patience: The real seconds for which a client may be silent after the test and still be expected to recover.
        client_time_skip: The seconds by which the clocks of the code under test jump before the run counts as hung.
    """

    fault: Fault | None = None
    baseline: Baseline | None = None
    skip_after: float | None = 0.0
    is_shown: bool = False
    spares_fixtures: bool = False
    patience: float = RETRY_WINDOW
    client_time_skip: float = 0.0


class ExploredCluster(Cluster):
    """A cluster that is recorded, and that gets the fault of a `RunPlan`.

    Attributes:
        current_wait: Describes the wait of the fixture that is in progress, or is "".
    """

    def __init__(
        self,
        original: Cluster,
        plan: RunPlan,
        outcome: Outcome,
        test: TestObserver,
        errors: ErrorRecorder,
        extend_limit: Callable[[float], None],
    ) -> None:
        """Stand in for `original`, which is not started. `extend_limit` gives the run more seconds to finish."""
        super().__init__(original.options)
        self._template = original._template
        self.plan = plan
        self.outcome = outcome
        self.test = test
        self.extend_limit = extend_limit
        self.current_wait = ""
        self._errors = errors
        self._pacing: asyncio.Task[None] | None = None
        self._threads_at_start = set(threading.enumerate())

    async def start(self) -> None:
        await super().start()
        plan = self.plan
        self.recording = Recorder(self, self.outcome, self.test, self._errors, spares_fixtures=plan.spares_fixtures)
        self.recording.start()
        self._injector = None if plan.fault is None else Injector(plan.fault, self.recording)
        self.recording.listener = self._injector
        self.pacer = Pacer(self.recording, self._injector, plan.skip_after)
        if plan.baseline is not None:
            # Limit how far the clock skips while no object changes. Otherwise, hours of cluster time would pass during
            # a hang, and a pod that was meant to outlast the test would finish.
            self.pacer.max_idle_skip = MIN_IDLE_SKIP + max(
                (time for time, _ in plan.baseline.first.timeline), default=0
            )
        self._pacing = asyncio.create_task(self.pacer.run(), name="exploration pacer")
        self.clock.crashes.watch(self._pacing)

    async def stop(self) -> None:
        if self._pacing is not None:
            self._pacing.cancel()
            await asyncio.gather(self._pacing, return_exceptions=True)
        if self._ready and not self.plan.spares_fixtures:
            self.outcome.end_step = len(self.outcome.timeline)
            self.recording.listener = None
            if isinstance(self.clock, VirtualClock) and any(record.state != "Gone" for record in self.outcome.objects):
                with suppress(BackgroundTaskError):  # The fixture's teardown raises this error again.
                    await self.clock.advance(CLEANUP_TIME)
        await super().stop()

    def note_active_client(self) -> None:
        """Record whether a client has used the API in the second half of the time since the fault."""
        pacer = self.pacer
        self.outcome.has_active_client = pacer.client_seen_at >= (pacer.fault_at + pacer.elapsed) / 2

    async def finish_test(self) -> None:
        """Let the clients and the cluster finish their work after the test function, and take the final state."""
        outcome = self.outcome
        baseline = self.plan.baseline
        outcome.quiet_step = self.recording.add_to_timeline("the test function ends")
        outcome.has_active_client = False
        outcome.threads = {thread.name for thread in threading.enumerate()}
        await self._finish_deletions()
        if self._has_background_work():
            ended_at = self.pacer.elapsed
            await (self._wait_until_quiet() if baseline is None else self._wait_for_recovery(baseline))
            outcome.has_active_client = self.pacer.client_seen_at > ended_at + RETRY_WINDOW / 4
            await self._finish_deletions()
        self._take_final_state()
        if self.plan.spares_fixtures:
            outcome.end_step = len(outcome.timeline)
        if self._injector is not None:
            await self._injector.end_lasting_fault()

    def _take_final_state(self) -> None:
        outcome = self.outcome
        usual = set() if self.plan.baseline is None else self.plan.baseline.first.written_resources
        self.recording.objects.take_final_state(outcome.written_resources | usual)
        if outcome.writes:
            outcome.quiet_step = max(outcome.quiet_step, outcome.writes[-1].step)

    def _has_background_work(self) -> bool:
        """Return whether the code under test may still be running, now that the test function has ended."""
        new_threads = set(threading.enumerate()) - self._threads_at_start
        has_thread = any(not thread.name.startswith(THREAD_NAME) for thread in new_threads)
        return has_thread or self.pacer.has_child_process()

    async def _finish_deletions(self) -> None:
        """Skip ahead until no object is terminating, so that the final state does not depend on grace periods."""
        if not isinstance(self.clock, VirtualClock) or self.external_kubelets.list_live_nodes():
            return
        with suppress(BackgroundTaskError):  # The fixture's teardown raises this error again.
            await self.clock.settle()
            await ClockDriver(self.clock).skip(
                CLEANUP_TIME, is_done=lambda: all(record.state != "Terminating" for record in self.outcome.objects)
            )

    async def _wait(self, condition: Callable[[], bool], seconds: float) -> None:
        """Wait until a condition holds or the time is up. The wait does not count toward the run's limit."""
        deadline = self.pacer.elapsed + seconds
        while not condition() and self.pacer.elapsed < deadline:
            self.extend_limit(1.0)
            await self.pacer.wait_until(condition, min(1.0, deadline - self.pacer.elapsed))

    async def wait_for_retries(self) -> bool:
        """Wait until a client that backs off after the fault has had time to retry. Return whether it waited."""
        pacer = self.pacer
        started_at = pacer.elapsed
        if self.outcome.fault_step is not None:
            await self._wait(self._has_had_time_to_retry, inf)
        return pacer.elapsed > started_at

    def _has_had_time_to_retry(self) -> bool:
        pacer = self.pacer
        retries = [request.retry_step for request in self.outcome.disrupted]
        if retries and None not in retries and pacer.elapsed >= pacer.quiet_since + QUIET_AFTER_RETRY:
            return True
        return pacer.elapsed >= pacer.fault_at + RETRY_WINDOW

    async def _wait_until_quiet(self) -> None:
        """Wait until clients have stopped writing, or else note the fields that they keep changing."""
        writes = self.outcome.writes
        for _ in range(MAX_QUIET_WINDOWS):
            count = len(writes)
            await self._wait(lambda: False, RETRY_WINDOW)
            if len(writes) == count:
                return
        self.outcome.periodic_fields = {(write.resource, write.path) for write in writes[count:]}

    async def _wait_for_recovery(self, baseline: Baseline) -> None:
        """Wait until more time could not change the verdict, or clients have made no progress for too long."""
        pacer = self.pacer
        # Wait for retries even if the cluster already looks right. A retry can still do damage, as when a lost response
        # makes the client repeat a write that had succeeded.
        await self.wait_for_retries()
        if self.outcome.failure is not None:
            # Let a whole retry window pass, so that a client that is still polling has time to send another request.
            await self._wait(lambda: False, RETRY_WINDOW)
        progress = -1
        deadline = inf
        while self._may_still_recover(baseline):
            if (current := len(baseline.list_progress(self.outcome))) > progress:
                progress = current
                deadline = pacer.elapsed + self.plan.patience
            if pacer.elapsed >= deadline:
                self.outcome.was_cut_short = True
                return
            if not self._has_background_work():
                return
            await self._wait(lambda: False, RECOVERY_POLL)

    def _may_still_recover(self, baseline: Baseline) -> bool:
        outcome = self.outcome
        failure = outcome.failure
        if failure is None:
            self._take_final_state()
            has_more_objects = outcome.objects_after_test > baseline.first.objects_after_test
            return has_more_objects or bool(damage.compare_final_state(baseline, outcome))
        assert self.plan.fault is not None
        if not failure.is_in_test_code or reactions.was_still_recovering(self.plan.fault, baseline, outcome, failure):
            return False
        return baseline.has_work_left(outcome) or any(request.retry_step is None for request in outcome.disrupted)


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
        cluster.pacer.fixture_waits += 1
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
            cluster.pacer.fixture_waits -= 1

    def _repeats_waits(self) -> bool:
        # An ordinary wait gives other programs up to a minute of real time, which is more than a run's limit. After
        # the fault, each wait is short instead, and `_wait_patiently` repeats it while the code may still recover.
        return self.cluster.outcome.fault_step is not None

    def _may_succeed_later(self) -> bool:
        cluster = self.cluster
        fault = cluster.plan.fault
        baseline = cluster.plan.baseline
        if fault is None or baseline is None or cluster.outcome.fault_step is None:
            return False
        if cluster.test.get_line() in baseline.first.expected_timeouts:
            return False
        cluster.note_active_client()
        # Code that has reported a failure may still retry, as an operator does after it has set a condition. So a
        # report ends the wait only once `patience` seconds have passed since the fault.
        has_reported = bool(reactions.find_final_report(fault, baseline, cluster.outcome))
        if has_reported and cluster.pacer.elapsed > cluster.pacer.fault_at + cluster.plan.patience:
            return False
        return not fault.is_pod_fault or cluster.outcome.has_active_client

    async def settle(
        self, *, quiet: str | float | timedelta | None = None, timeout: str | float | timedelta | None = None
    ) -> None:
        pacer = self.cluster.pacer
        # The pacer skips ahead when clients are idle, but a test that calls `settle` does not expect time to jump.
        pacer.holds += 1
        pacer.fixture_waits += 1
        try:
            await super().settle(quiet=quiet, timeout=timeout)
            if quiet is not None and await self.cluster.wait_for_retries():
                await super().settle(quiet=quiet, timeout=timeout)
        finally:
            pacer.holds -= 1
            pacer.fixture_waits -= 1


class PatientFixture(BlockingCluster):
    """The `kube32` fixture during a run."""

    _operations_class = PatientOperations
