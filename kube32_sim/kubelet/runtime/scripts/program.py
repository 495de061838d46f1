"""Run a container's own command, or the script that stands in for it, in the simulated shell."""

import asyncio
from collections.abc import Container, Sequence
from functools import partial
from math import inf

from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.remote_command import ProcessStreams
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.kubelet.runtime import commands
from kube32_sim.kubelet.runtime.interface import START_ERROR
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.program import RUNC_ERROR_PREFIX, START_ERROR_EXIT_CODE, ProgramExit, ProgramListener
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.references import expand_words, find_expansion_obstacle
from kube32_sim.kubelet.runtime.scripts.container_shell import ContainerShell, forward_input
from kube32_sim.kubelet.runtime.scripts.runner import ScheduledSession
from kube32_sim.kubelet.runtime.scripts.state import ShellState
from kube32_sim.shell import NotSimulated, Session, StartError

# After a restart, a script is run again from its start to the present, unless that takes more steps than this.
MAX_CATCH_UP_STEPS = 5000
LOST_HISTORY = "what it did before the server restarted or the snapshot was taken is unknown"


class ShellProgram:
    """The `Program` of a container whose command, or whose behavior's script, the simulated shell runs."""

    def __init__(
        self, owner: PodHandle, record: AttemptRecord, shell: ContainerShell, listener: ProgramListener
    ) -> None:
        self._owner = owner
        self._record = record
        self._shell = shell
        self._listener = listener
        self._starting: asyncio.Task[None] | None = None
        self._scheduled: ScheduledSession | None = None
        self._early_signals: tuple[int, ...] = ()
        self._words: Sequence[str] = ()  # the command before `$(VAR)` is expanded
        self._is_deferred = False
        self._cancel_timer: Callback = do_nothing

    @property
    def _stand_in(self) -> str | None:
        return None if self._record.behavior is None else self._record.behavior.script

    def start(self) -> None:
        record = self._record
        spec = self._owner.get_container_spec(record.attempt.name)
        if self._stand_in is not None:
            self._words = [*(spec.get("command") or ["sh"]), *(spec.get("args") or ())]
        else:
            self._words = commands.find_command(spec) or []
        self._starting = self._owner.clock.spawn(self._start(self._words), f"script of {record.attempt.name}")

    def signal(self, number: int) -> None:
        self._wake()
        if self._scheduled is None:
            self._early_signals += (number,)
        else:
            self._scheduled.session.send_signal(number)

    def kill(self) -> None:
        self._cancel_timer()
        if self._starting is not None:
            self._starting.cancel()
        if self._scheduled is not None:
            self._scheduled.close()

    async def forward_input(self, streams: ProcessStreams, *, close: bool) -> None:
        if self._starting is not None:
            await asyncio.wait([self._starting])
        self._wake()
        if self._scheduled is not None:
            await forward_input(streams, self._scheduled, close=close)

    async def _start(self, words: Sequence[str]) -> None:
        record = self._record
        inputs = await self._shell.read_inputs(is_starting=not record.lacks_history)
        self._starting = None
        variables = inputs.environment.variables
        if obstacle := find_expansion_obstacle(words, variables):
            self._end_startup(is_waiting=False)
            self._listener.give_up(obstacle)
            return
        command = expand_words(words, variables)
        seconds = commands.find_sleep_time(command)
        if seconds is not None and self._can_defer(variables):
            self._defer(command, record.attempt.started_at + seconds)
        else:
            self._run(command, self._shell.open(inputs))

    def _can_defer(self, variables: Container[str]) -> bool:
        """Return whether `_defer` is safe: the `sleep` is certain to start, and its start has no visible effects."""
        record = self._record
        # With a behavior's script or another PATH, the command may not run the standard `sleep`.
        if self._stand_in is not None or "PATH" in variables:
            return False
        # Another command or a signal has reached the container already, and must find the process running.
        if record.shell is not None or self._early_signals:
            return False
        # After a restart, `_catch_up` must decide at once whether the command can continue.
        if record.lacks_history:
            return False
        # Mounting a writable volume creates its `subPath` directory and applies `fsGroup`, which other containers see.
        mounts = self._owner.get_container_spec(record.attempt.name).get("volumeMounts") or ()
        return not any(self._owner.volumes.find_writable(mount["name"]) for mount in mounts)

    def _defer(self, command: Sequence[str], until: float) -> None:
        """Postpone running a `sleep` until it ends at the Unix time `until`, or a signal or command reaches it.

        It then runs as if it had started with the container. Large clusters are often filled with containers that only
        sleep, and creating their files and processes would double the cluster's memory.
        """
        self._is_deferred = True
        self._shell.on_open = partial(self._run_deferred, command)
        self._end_startup(is_waiting=True)
        if until < inf:
            self._cancel_timer = self._owner.clock.call_at(until, self._wake)

    def _wake(self) -> None:
        if self._is_deferred and self._record.shell_inputs is not None:
            self._shell.open(self._record.shell_inputs)

    def _run_deferred(self, command: Sequence[str]) -> None:
        self._is_deferred = False
        self._cancel_timer()
        state = self._record.shell
        assert state is not None
        self._run(command, state)
        assert self._scheduled is not None
        # Run the command up to its sleep now. The signal or command that ended the deferral must find a process that
        # has been sleeping since the container started.
        self._scheduled.session.run(self._record.attempt.started_at)

    def _run(self, command: Sequence[str], state: ShellState) -> None:
        spec = self._owner.get_container_spec(self._record.attempt.name)
        session = Session(
            state.container,
            command if self._stand_in is None else ["sh", "-c", self._stand_in, *command],
            self._record.attempt.started_at,
            template=[self._stand_in or "", *self._words],
            is_main=True,
            has_input=bool(spec.get("stdin")),
            has_terminal=bool(spec.get("tty")),
        )
        if self._record.lacks_history and not self._catch_up(session, state):
            session.give_up(NotSimulated(LOST_HISTORY))
            self._listener.give_up(LOST_HISTORY)
            return
        self._scheduled = self._shell.schedule(session)
        self._scheduled.on_turn_end = self._report_result
        # Only the output of `_catch_up` can be in the log already. All that follows is new.
        self._scheduled.flush()
        self._record.repeated_log_bytes = 0
        for number in self._early_signals:
            session.send_signal(number)

    def _catch_up(self, session: Session, state: ShellState) -> bool:
        """Run a script from its start to the present, after a restart. Return whether it can continue from there.

        That is so only if the script has depended on nothing but time. Files, and variables whose sources may have
        changed, are unknown after a restart, so a script that reads them is stopped by the shell as not simulated.
        """
        # In these cases, the script's past depended on something that the restart has lost: the behavior's script as it
        # was then, the input that arrived, or the time of the SIGTERM.
        if self._stand_in is not None or session.has_input or is_terminating(self._owner.pod):
            return False
        version = state.container.version
        has_more = session.run(self._owner.clock.now(), MAX_CATCH_UP_STEPS)
        has_failed = isinstance(session.result, NotSimulated | StartError)
        if session.has_used_network:  # The Services may have answered differently then.
            return False
        # A script with a trap cannot be continued, because an exec command may have sent it a signal before the
        # restart.
        return not (has_more or has_failed or session.handles_signals or state.container.version != version)

    def _report_result(self) -> None:
        assert self._scheduled is not None
        session = self._scheduled.session
        result = session.result
        self._record.failed_request = session.failed_request
        self._end_startup(is_waiting=result is None)
        if isinstance(result, StartError):
            started_at = self._record.attempt.started_at
            message = f"{RUNC_ERROR_PREFIX}{result}"
            self._listener.report_exit(ProgramExit(START_ERROR_EXIT_CODE, started_at, START_ERROR, message))
        elif isinstance(result, NotSimulated):
            self._listener.give_up(str(result))
        elif result is not None:
            self._listener.report_exit(ProgramExit(result, session.time))

    def _end_startup(self, *, is_waiting: bool) -> None:
        """Let the container's network probes be answered, now that its script has had its first turn.

        If the script `is_waiting`, tell the user which of them succeed although it listens on no port. That cannot
        be said earlier, because many scripts start a real server, and are given up in their first turn.
        """
        if self._record.is_script_starting:
            self._record.is_script_starting = False
            if is_waiting and self._stand_in is None:
                self._owner.ports.report_probes(self._record)
            self._owner.wake()
