"""Run commands among the files of one attempt: exec probes, lifecycle hooks and `exec` requests."""

from collections.abc import Sequence
from functools import partial
from math import inf

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.remote_command import KILLED_EXIT_CODE, ProcessStreams, RemoteCommandError
from kube32_sim.client import UnreachableError
from kube32_sim.kubelet.runtime import unsimulated
from kube32_sim.kubelet.runtime.container_ids import compute_digest
from kube32_sim.kubelet.runtime.interface import HookKind, ProbeResult
from kube32_sim.kubelet.runtime.pod_data import PodData
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.program import ProgramListener
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.references import expand_words, find_expansion_obstacle
from kube32_sim.kubelet.runtime.scripts.files import create_shell_state
from kube32_sim.kubelet.runtime.scripts.inputs import ShellInputs
from kube32_sim.kubelet.runtime.scripts.network import ContainerNetwork
from kube32_sim.kubelet.runtime.scripts.projections import read_projection
from kube32_sim.kubelet.runtime.scripts.runner import API_RETRY_SECONDS, ScheduledSession, ScriptRunner
from kube32_sim.kubelet.runtime.scripts.state import ShellState
from kube32_sim.shell import NotSimulated, Output, Session, StartError, Volume
from kube32_sim.storage.logs import LogChunk

# Upstream's kubelet keeps this much of a probe's output for its Event.
MAX_PROBE_OUTPUT_BYTES = 10 << 10
# The limit on an exec command's output between two waits. It is high because `kubectl cp` reads whole volumes at once.
MAX_EXEC_OUTPUT_BYTES = 256 << 20


class ContainerShell:
    """The shell of one attempt. Its files are created when the first command needs them.

    Attributes:
        on_open: Called when the files have been created.
    """

    def __init__(self, owner: PodHandle, record: AttemptRecord, runner: ScriptRunner, log: ProgramListener) -> None:
        self.on_open: Callback = do_nothing
        self._owner = owner
        self._record = record
        self._runner = runner
        self._log = log
        self._data = PodData(owner)
        self._scheduled: dict[Session, ScheduledSession] = {}
        self._network: ContainerNetwork | None = None
        self._filled: list[Volume] = []
        self._hooks: dict[Session, HookKind] = {}

    async def read_inputs(self, *, is_starting: bool = False) -> ShellInputs:
        """Return what the container takes from the API, which is read only once.

        While the server is unavailable, this waits. `is_starting` says that the attempt has only just started, so its
        variables have their current values.
        """
        record = self._record
        while record.shell_inputs is None:
            try:
                inputs = await self._request_inputs(is_starting=is_starting)
            except errors.ApiError, UnreachableError:
                await self._owner.clock.sleep(API_RETRY_SECONDS)
            else:
                # Another command may have stored its inputs while this one waited for the API. Keep those, so that all
                # commands see the same values.
                record.shell_inputs = record.shell_inputs or inputs
        return record.shell_inputs

    async def _request_inputs(self, *, is_starting: bool) -> ShellInputs:
        record = self._record
        spec = self._owner.get_container_spec(record.attempt.name)
        environment = await self._data.read_environment(spec, None if is_starting else record)
        projections = {}
        for mount in spec.get("volumeMounts") or ():
            name = mount["name"]
            if (mount.get("subPath") or mount.get("subPathExpr")) and not self._owner.volumes.find_writable(name):
                projections[name] = await read_projection(self._data, self._owner, name, record.original_sources)
        return ShellInputs(environment, projections)

    def open(self, inputs: ShellInputs) -> ShellState:
        """Return the container's files and processes. Raise RemoteCommandError if the attempt has ended."""
        record = self._record
        if record.shell is None and record.is_running:
            if self._runner.network is not None:
                self._network = ContainerNetwork(self._runner.network, self._owner)
            record.shell = create_shell_state(self._owner, record, self._runner.budget, inputs, self._network)
            if record.has_unknown_files:
                record.shell.add_unknown_writer()
            record.shell.container.watch(self._on_file_change)
            self.on_open()
        if record.shell is None:
            raise RemoteCommandError(f'container "{record.attempt.name}" is not running', KILLED_EXIT_CODE)
        return record.shell

    def schedule(self, session: Session) -> ScheduledSession:
        """Give a new session turns until its processes have ended, and return its handle."""
        scheduled = self._scheduled[session] = ScheduledSession(self._runner, session, self)
        if session.is_main:
            scheduled.write = self._write_log
        return scheduled

    def complete_log(self) -> None:
        """Pass on the output that is due by now. The sessions must not run afterwards."""
        for scheduled in self._scheduled.values():
            scheduled.session.release_output(self._owner.clock.now())
            scheduled.flush()

    def close(self) -> None:
        """End all commands and free the container's own files, because the attempt has ended."""
        for scheduled in tuple(self._scheduled.values()):
            scheduled.close()
        if self._network is not None:
            self._network.close()
        self._record.shell_inputs = None
        if (state := self._record.shell) is not None:
            self._record.shell = None
            state.container.unwatch(self._on_file_change)
            state.release()

    async def run_probe(self, command: Sequence[str], timeout: float) -> ProbeResult | str:
        """Run an exec probe for at most `timeout` seconds. Return its result, or why it is not simulated."""
        state = self.open(await self.read_inputs())
        if obstacle := find_expansion_obstacle(command, state.variables):
            return obstacle
        now = self._owner.clock.now()
        deadline = now + timeout
        output = bytearray()
        expanded = expand_words(command, state.variables)
        session = Session(state.container, expanded, now, template=command)
        session.needs_exit_code = False
        scheduled = self.schedule(session)
        scheduled.write = partial(_collect_probe_output, output)
        while session.result is None:
            # A probe times out only if it is blocked until the deadline. Otherwise a busy cluster could fail a probe
            # that merely had to wait for its turn.
            is_late = scheduled.is_waiting and session.wake_time >= deadline
            if is_late and self._owner.clock.now() >= deadline - 1e-6:
                session.time_out()
                if isinstance(session.result, NotSimulated):
                    return str(session.result)
                message = f'command timed out: "{" ".join(command)}" timed out after {timeout:g}s'
                return ProbeResult(success=False, output=message, stable=False)
            await scheduled.wait_for_turn_end(deadline if is_late else inf)
        if isinstance(session.result, NotSimulated):
            return str(session.result)
        is_stable = session.is_repeatable and not scheduled.has_read_api_objects
        if isinstance(session.result, StartError):
            # The kubelet gets an error instead of an exit code, and never restarts a container because of an error.
            message = f"rpc error: code = Unknown desc = {self._describe_start_error(session)}"
            return ProbeResult(success=False, output=message, stable=is_stable, errored=True)
        return ProbeResult(success=session.result == 0, output=output.decode(errors="replace"), stable=is_stable)

    async def run_hook(self, kind: HookKind, command: Sequence[str]) -> bool | str:
        """Run a lifecycle hook. Return whether it succeeded, or why it is not simulated."""
        state = self.open(await self.read_inputs())
        session = Session(state.container, command, self._owner.clock.now())
        session.needs_exit_code = False
        self._hooks[session] = kind
        scheduled = self.schedule(session)
        while session.result is None:
            await scheduled.wait_for_turn_end()
        return str(session.result) if isinstance(session.result, NotSimulated) else session.result == 0

    async def exec(self, command: Sequence[str], streams: ProcessStreams) -> int | str:
        """Run a client's command. Return its exit code, or why it is not simulated.

        Raises:
            ApiError: The command cannot be started. As with containerd, it then has neither output nor an exit code.
            RemoteCommandError: The container is no longer running.
        """
        state = self.open(await self.read_inputs())
        session = Session(
            state.container,
            command,
            self._owner.clock.now(),
            has_input=streams.has_stdin,
            has_terminal=streams.tty,
            max_burst_output=MAX_EXEC_OUTPUT_BYTES,
        )
        scheduled = self.schedule(session)
        scheduled.has_client = True
        scheduled.write = partial(_write_to_client, streams)
        scheduled.is_congested = lambda: streams.is_congested
        forwarder = self._owner.clock.spawn(forward_input(streams, scheduled, close=True), "exec input")
        try:
            while session.result is None or streams.is_congested or not scheduled.is_waiting:
                await (streams.drain() if streams.is_congested else scheduled.wait_for_turn_end())
                scheduled.flush()
        finally:
            forwarder.cancel()
            # The command's background processes may keep running after the client has gone, so discard their output
            # from now on.
            scheduled.write = lambda outputs: None
            scheduled.is_congested = lambda: False
        if isinstance(session.result, StartError):
            raise errors.internal_error(f"error executing command in container: {self._describe_start_error(session)}")
        return str(session.result) if isinstance(session.result, NotSimulated) else session.result

    def _describe_start_error(self, session: Session) -> str:
        """Return containerd's message for a command whose result is a StartError."""
        exec_id = compute_digest(self._record.attempt.container_id, *map(ascii, session.template))
        return (
            f'failed to exec in container: failed to start exec "{exec_id}": OCI runtime exec failed: exec failed: '
            f"unable to start container process: {session.result}: unknown"
        )

    # The methods of `SessionOwner`, which the runner calls.

    async def fill_volume(self, session: Session, volume: Volume) -> bool:
        state = self._record.shell
        assert state is not None
        lazy = state.lazy_volumes[volume]
        if self._owner.volumes.find_writable(lazy.name) is not None:
            session.give_up(NotSimulated(f'it needs the host path of the volume "{lazy.name}", which is unknown'))
            return True
        try:
            projection = await read_projection(self._data, self._owner, lazy.name)
        except errors.ApiError, UnreachableError:
            # As on a real node, a volume keeps its files during an outage. Only one that has none yet must wait.
            if lazy.digest is None:
                return False
        else:
            if hash(projection) != lazy.digest:
                state.lazy_volumes[volume] = lazy._replace(digest=hash(projection))
                volume.created = self._owner.clock.now()
                projection.write_to(volume, with_links=True)
        volume.is_stale = False
        self._filled.append(volume)
        return True

    def end_turn(self, session: Session) -> None:
        # Mark the volumes that were filled during this turn as stale, so that the next turn sees changes to their
        # ConfigMaps and Secrets.
        for volume in self._filled:
            volume.is_stale = True
        self._filled.clear()
        if scheduled := self._scheduled.get(session):
            self._report_assumptions(scheduled)
            self._report_background_error(scheduled)
            self._report_unseen_writes(scheduled)
        if session.is_finished:
            self._scheduled.pop(session, None)

    def _report_assumptions(self, scheduled: ScheduledSession) -> None:
        """Give the pod one Event for each kind of assumption that a command has made about the image."""
        session = scheduled.session
        if not session.assumptions or isinstance(session.result, NotSimulated):
            # A command that is not simulated gets an Event that says so, which makes its assumptions irrelevant.
            return
        # Wait until a probe or hook has ended. If it turned out not to be simulated, it would get two Events.
        if session.result is None and not (session.is_main or scheduled.has_client):
            return
        # With another value of the variable, the script might have taken a branch that starts a server.
        if "variable" in session.assumptions and (session.is_main or self._hooks.get(session) == "postStart"):
            self._owner.note_possible_server(self._record)
        subject = self._describe(scheduled)
        for kind, clauses in session.assumptions.items():
            notice = unsimulated.format_assumption_notice(subject, kind, clauses)
            self._add_notice(f"{kind} assumption of the {subject}", notice)

    def _report_background_error(self, scheduled: ScheduledSession) -> None:
        """Report a process that is not simulated after its command has exited, as in `(sleep 5; agent) &`."""
        error = scheduled.session.background_error
        if error is None:
            return
        subject = f"background process of its {self._describe(scheduled)}"
        self._add_notice(subject, unsimulated.Notice(f"a {subject} is not run: {error}"))
        # The real process could be a server, and write to any of the container's files.
        self._owner.note_possible_server(self._record)
        self._owner.volumes.forget_written(self._record.attempt.name)
        self._record.forget_files()

    def _report_unseen_writes(self, scheduled: ScheduledSession) -> None:
        """Report a change that a local program may be waiting for, as from the preStop hook `touch /tmp/drain`."""
        session = scheduled.session
        has_process = self._record.local_rule is not None and not self._record.obstacle
        if has_process and session.has_written and not isinstance(session.result, NotSimulated):
            subject = self._describe(scheduled)
            notice = f"its {subject} is not run on the host, so its local program does not see the changes to files"
            self._add_notice(f"files of the {subject}", unsimulated.Notice(notice))

    def _describe(self, scheduled: ScheduledSession) -> str:
        """Return what a session is to its container, such as "command" or "preStop hook"."""
        session = scheduled.session
        if session.is_main:
            return "script" if self._record.behavior and self._record.behavior.script else "command"
        if scheduled.has_client:
            return "exec command"
        return f"{self._hooks[session]} hook" if session in self._hooks else "exec probe"

    def _add_notice(self, subject: str, notice: unsimulated.Notice) -> None:
        # Only the first notice about a subject becomes an Event. Do not overwrite it, so that `kube32-sim why` shows
        # the same text as that Event.
        name = self._record.attempt.name
        if (name, subject) not in self._owner.record.notices:
            self._owner.notices.add(name, subject, notice)
            self._owner.wake()

    def _on_file_change(self) -> None:
        self._runner.call_after_turn(self._owner.notify_files_changed)

    def _write_log(self, outputs: Sequence[Output]) -> None:
        chunks = [LogChunk(data, time, "stdout" if descriptor == 1 else "stderr") for descriptor, data, time in outputs]
        self._log.write_log(chunks)


async def forward_input(streams: ProcessStreams, scheduled: ScheduledSession, *, close: bool) -> None:
    """Pass a client's input to a session as fast as it reads. With `close`, close its input afterwards."""
    session = scheduled.session
    try:
        while data := await streams.read_stdin():
            pending = memoryview(data)
            while pending:
                # Offer a byte more than fits, so that a full session that has finished still discards the input.
                accepted = session.write_input(bytes(pending[: session.input_space + 1]))
                pending = pending[accepted:]
                if pending:
                    await scheduled.wait_for_turn_end()
    finally:
        if close:
            session.close_input()


def _collect_probe_output(collected: bytearray, outputs: Sequence[Output]) -> None:
    for output in outputs:
        collected += output.data[: MAX_PROBE_OUTPUT_BYTES - len(collected)]


def _write_to_client(streams: ProcessStreams, outputs: Sequence[Output]) -> None:
    for output in outputs:
        (streams.write_stdout if output.descriptor == 1 else streams.write_stderr)(output.data)
