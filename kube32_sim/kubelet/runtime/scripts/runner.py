"""Run the sessions of a cluster on its clock, one at a time and in a fixed order."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from math import inf
from typing import Protocol

from kube32_sim.apimachinery.clock.activity import Signal
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, yield_to_loop
from kube32_sim.kubelet.runtime.scripts.network import ClusterNetwork
from kube32_sim.shell import Budget, NotSimulated, Output, Session, Volume

log = logging.getLogger(__name__)

# Scripts run for this many steps, which take a few milliseconds, before the event loop gets control again.
SLICE_STEPS = 300
# Once a turn has taken this many steps, API requests may be served before it ends. See `_run_until_blocked`.
LONG_TURN_STEPS = 3000
# Each call of `Session.run` counts as at least this many steps, so that many short turns also yield to the event loop.
_MIN_STEPS = 10
# A command that needs an answer from an unavailable API server asks again after this many seconds.
API_RETRY_SECONDS = 1.0


class SessionOwner(Protocol):
    """The container in which a session runs. `ContainerShell` implements this."""

    async def fill_volume(self, session: Session, volume: Volume) -> bool:
        """Fill a volume that a session waits for and clear its `is_stale`, or give the session up.

        Return False if the session must wait, because the API server is unavailable.
        """

    def end_turn(self, session: Session) -> None: ...


class ScheduledSession:
    """A session that the runner resumes whenever it has work.

    Attributes:
        write: Receives the output. By default, it is discarded.
        is_congested: Returns True while `write` should not be called. The session then blocks, until `flush` is called.
        on_turn_end: Called whenever the session has run until it blocks or ends.
        has_client: The session is an `exec` command, whose client may send other requests while it runs.
        has_read_api_objects: The session has needed a ConfigMap, a Secret or a token.
        awaits_server: The session's last turn ended early, because the API server could not fill a volume.
    """

    def __init__(self, runner: ScriptRunner, session: Session, owner: SessionOwner) -> None:
        self.session = session
        self.owner = owner
        self.write: Callable[[Sequence[Output]], None] = lambda outputs: None
        self.is_congested: Callable[[], bool] = lambda: False
        self.on_turn_end: Callback = do_nothing
        self.has_client = False
        self.has_read_api_objects = False
        self.awaits_server = False
        self._is_due = False
        self._runner = runner
        self._cancel_timer: Callback = do_nothing
        self._waiters: list[Signal] = []
        session.on_wake = self.wake
        self.wake()

    @property
    def is_waiting(self) -> bool:
        """Whether the session has blocked or ended, rather than having work to do."""
        return not self._runner.has_work_for(self) and not self.awaits_server

    def wake(self) -> None:
        self._runner.enqueue(self)

    def flush(self) -> None:
        """Pass on the output so far, unless its reader is congested."""
        if not self.is_congested() and (outputs := self.session.read_output()):
            self.write(outputs)

    async def wait_for_turn_end(self, until: float = inf) -> None:
        """Wait until the session has had another turn, or until a Unix time."""
        signal = self._runner.clock.new_signal()
        self._waiters.append(signal)
        cancel = do_nothing if until == inf else self._runner.clock.call_at(until, signal.set)
        try:
            await signal.wait()
        finally:
            cancel()
            self._waiters.remove(signal)

    def begin_turn(self) -> float:
        """Return the Unix time up to which the session may run.

        That is never later than its own `wake_time`. If a turn came late and the script caught up with the clock,
        it would act before other scripts that were due in between.
        """
        self._cancel_timer()
        self.awaits_server = False
        wake_time = self.session.wake_time
        # The clock rounds the times of timers, so this session's timer can fire just before `wake_time`. It must wake
        # the session anyway.
        now = wake_time if self._is_due else min(self._runner.clock.now(), wake_time)
        self._is_due = False
        return now

    def end_turn(self) -> None:
        self.owner.end_turn(self.session)
        if self.awaits_server:
            self._cancel_timer = self._runner.clock.call_at(self._runner.clock.now() + API_RETRY_SECONDS, self.wake)
        elif self.session.wake_time < inf:
            self._cancel_timer = self._runner.clock.call_at(self.session.wake_time, self._on_timer)
        self.on_turn_end()
        for signal in self._waiters:
            signal.set()

    def close(self) -> None:
        """Kill the session's processes, and give it no more turns."""
        self.session.on_wake = do_nothing
        self.session.kill()
        self._runner.dequeue(self)
        self._cancel_timer()
        self.awaits_server = False
        self.end_turn()

    def _on_timer(self) -> None:
        self._is_due = True
        self.wake()


class ScriptRunner:
    """Gives turns to sessions in the order in which they got work. In a turn, a session runs until it blocks.

    A turn is cut into slices so that the event loop can serve requests. The results must not depend on where those
    slices end. So on a virtual clock, a turn begins only when all other tasks are idle, and the kubelet hears of the
    turn's effects only when it has ended.
    """

    def __init__(self, clock: Clock, network: ClusterNetwork | None = None) -> None:
        self.clock = clock
        self.network = network
        self.budget = Budget()
        self._ready: dict[ScheduledSession, None] = {}
        self._current: ScheduledSession | None = None
        self._deferred: dict[Callback, None] = {}
        self._task: asyncio.Task[None] | None = None
        self._steps_since_yield = 0

    def enqueue(self, scheduled: ScheduledSession) -> None:
        self._ready[scheduled] = None
        if self._task is None:
            self._task = self.clock.spawn(self._run(), "scripts")

    def dequeue(self, scheduled: ScheduledSession) -> None:
        self._ready.pop(scheduled, None)

    def has_work_for(self, scheduled: ScheduledSession) -> bool:
        return scheduled is self._current or scheduled in self._ready

    def call_after_turn(self, callback: Callback) -> None:
        """Call `callback` once when the current turn has ended, or at once if no session is running."""
        if self._current is None:
            callback()
        else:
            self._deferred[callback] = None

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    async def _run(self) -> None:
        try:
            while self._ready:
                if self.clock.speed == 0:
                    await self.clock.task_counter.wait_for_others()
                if scheduled := next(iter(self._ready), None):
                    await self._give_turn(scheduled)
                if self._ready and self._steps_since_yield >= SLICE_STEPS:
                    await self._yield(serves_requests=False)
        finally:
            self._task = None

    async def _give_turn(self, scheduled: ScheduledSession) -> None:
        del self._ready[scheduled]
        self._current = scheduled
        try:
            await self._run_until_blocked(scheduled)
        finally:
            self._current = None
        deferred = self._deferred
        self._deferred = {}
        for callback in deferred:
            callback()
        scheduled.end_turn()

    async def _run_until_blocked(self, scheduled: ScheduledSession) -> None:
        session = scheduled.session
        now = scheduled.begin_turn()
        turn_steps = 0
        while True:
            before = session.steps
            has_more = _run_slice(session, now)
            steps = max(session.steps - before, _MIN_STEPS)
            turn_steps += steps
            self._steps_since_yield += steps
            scheduled.flush()
            if not has_more:
                return
            if session.stale_volume is not None:
                scheduled.has_read_api_objects = True
                if not await scheduled.owner.fill_volume(session, session.stale_volume):
                    # End the turn, so that the other sessions do not wait for the server too. This session may have
                    # been closed during the request.
                    scheduled.awaits_server = not session.is_finished
                    return
            if self._steps_since_yield >= SLICE_STEPS:
                # On a clock that stands still, a request normally waits for running scripts, so that a test sees the
                # effects of its previous request. That is pointless if the clock is moving or the script is an exec
                # command, because requests are then concurrent with the script anyway.
                is_concurrent = scheduled.has_client or self.clock.is_moving
                await self._yield(serves_requests=is_concurrent and turn_steps >= LONG_TURN_STEPS)

    async def _yield(self, *, serves_requests: bool) -> None:
        """Let the event loop run. Requests on a virtual clock wait for busy tasks, unless `serves_requests` is set."""
        self._steps_since_yield = 0
        if serves_requests:
            with self.clock.track_external_wait():
                await yield_to_loop()
        else:
            await yield_to_loop()


def _run_slice(session: Session, now: float) -> bool:
    try:
        return session.run(now, SLICE_STEPS)
    except Exception as error:  # Users write the scripts, so a bug in the shell must not stop the cluster.
        log.exception("the simulated shell failed to run %.200r; please report this", session.command)
        session.give_up(NotSimulated(f"the simulated shell raised {type(error).__name__}"))
        return False
