"""Run one attempt of a container: its program, its probes and its lifecycle hooks."""

import asyncio
from collections.abc import Coroutine, Sequence
from typing import TYPE_CHECKING, Protocol

from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.remote_command import ProcessStreams
from kube32_sim.kubelet.runtime import commands, sources, unsimulated
from kube32_sim.kubelet.runtime.interface import HookKind, HookResult, ProbeKind, ProbeResult, get_hook
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.program import SIGTERM, Program, ProgramExit
from kube32_sim.kubelet.runtime.records import AttemptRecord, ProbeRun
from kube32_sim.kubelet.runtime.timers import call_after_scripts
from kube32_sim.kubelet.runtime.unsimulated import PROBE_SUCCESS
from kube32_sim.storage.logs import LogChunk

if TYPE_CHECKING:
    from kube32_sim.kubelet.runtime.local.manager import LocalPrograms
    from kube32_sim.kubelet.runtime.local.probes import Prober
    from kube32_sim.kubelet.runtime.local.program import LocalProgram
    from kube32_sim.kubelet.runtime.scripts.container_shell import ContainerShell
    from kube32_sim.kubelet.runtime.scripts.runner import ScriptRunner


class AttemptOwner(PodHandle, Protocol):
    """The pod of an attempt. `pod_runtime.PodRuntime` implements this."""

    def get_script_runner(self) -> ScriptRunner: ...

    def get_local_programs(self) -> LocalPrograms | None: ...

    def find_shell_obstacle(self, name: str) -> str: ...

    def find_exec_exit_code(self, name: str, command: Sequence[str]) -> int | None: ...

    def write_program_output(self, record: AttemptRecord, chunks: Sequence[LogChunk]) -> None: ...

    def handle_given_up(self, record: AttemptRecord) -> None: ...


class AttemptRuntime:
    """A running attempt. It is the `ProgramListener` of its program, and keeps what it learns in `record`."""

    __slots__ = ("_cancel_sigterm", "_owner", "_program", "_shell", "_tasks", "local_program", "record")

    def __init__(self, owner: AttemptOwner, record: AttemptRecord) -> None:
        self.record = record
        self._owner = owner
        self._program: Program | None = None
        self.local_program: LocalProgram | None = None
        self._shell: ContainerShell | None = None
        self._tasks: dict[ProbeKind | HookKind, asyncio.Task[None]] = {}
        self._cancel_sigterm: Callback = do_nothing

    @property
    def name(self) -> str:
        return self.record.attempt.name

    def get_shell(self) -> ContainerShell:
        """Return the container's shell, which is created on first use."""
        if self._shell is None:
            from kube32_sim.kubelet.runtime.scripts.container_shell import ContainerShell

            self._shell = ContainerShell(self._owner, self.record, self._owner.get_script_runner(), self)
            image = self._owner.get_container_spec(self.name).get("image", "")
            if commands.lacks_shell(image) and not sources.has_script(self.record.behavior):
                self._owner.notices.add(self.name, "image", unsimulated.format_missing_shell_notice(image))
                self._owner.wake()
        return self._shell

    def start(self) -> None:
        """Start or continue the container's program, if it has one that is simulated and has not exited."""
        record = self.record
        spec = self._owner.get_container_spec(self.name)
        if record.exit is not None or not sources.runs_program(spec, record):
            return
        if record.local_rule is None:
            self._program = self._create_shell_program()
        else:
            local_programs = self._owner.get_local_programs()
            assert local_programs is not None
            self._program = self.local_program = local_programs.create_program(self._owner, record, self)
        self._program.start()

    def _create_shell_program(self) -> Program:
        from kube32_sim.kubelet.runtime.scripts.program import ShellProgram

        return ShellProgram(self._owner, self.record, self.get_shell(), self)

    def send_sigterm(self, time: float) -> None:
        """Signal the program at a Unix time. A later call replaces the time, and never repeats the signal."""
        if self._program is None or self.record.sigterm_at is not None:
            return
        self._cancel_sigterm()
        clock = self._owner.clock
        if time > clock.now():
            self._cancel_sigterm = call_after_scripts(clock, time, self._send_sigterm_now)
        else:
            self._send_sigterm_now()

    def _send_sigterm_now(self) -> None:
        self.record.sigterm_at = self._owner.clock.now()
        if self._program is not None:
            self._program.signal(SIGTERM)

    async def forward_input(self, streams: ProcessStreams, *, close: bool) -> None:
        """Pass an attached client's input to the program. With `close`, close the program's input afterwards."""
        if self._program is not None:
            await self._program.forward_input(streams, close=close)
        while await streams.read_stdin():
            pass

    def complete_log(self) -> None:
        """Log the rounds that a waiting loop has skipped so far, because the attempt ends now."""
        if self._shell is not None:
            self._shell.complete_log()

    def stop(self) -> None:
        """End all processes and free the container's own files."""
        self.complete_log()
        self.record.is_running = False
        self._cancel_sigterm()
        for task in self._tasks.values():
            task.cancel()
        if self._program is not None:
            self._program.kill()
        if self._shell is not None:
            self._shell.close()

    # The methods through which the attempt's program reports what it does.

    def write_log(self, chunks: Sequence[LogChunk]) -> None:
        if self.record.is_running:
            self._owner.write_program_output(self.record, chunks)

    def report_exit(self, ended: ProgramExit) -> None:
        if self.record.is_running and self.record.exit is None:
            self.record.exit = ended
            self._owner.wake()

    def give_up(self, reason: str) -> None:
        record = self.record
        if record.is_running and record.exit is None and not record.obstacle:
            record.obstacle = reason
            record.given_up_at = self._owner.clock.now()
            record.sent_probes = ()
            record.is_readiness_held = False
            # The rest of the script will not run, but it might have updated its files. Make them unknown, so that a
            # probe does not fail on a stale heartbeat file.
            if record.shell is not None:
                record.shell.root.forget_written_files()
            self._owner.handle_given_up(record)
            self._owner.wake()

    # Probes and hooks.

    def get_probe_result(self, kind: ProbeKind, due: float | None) -> ProbeResult | None:
        """Return the result of the probe that was due at `due`, or an earlier one that still holds, or None."""
        probe = self.record.probes.get(kind)
        if probe is None or probe.result is None:
            return None
        return probe.result if probe.due == due or (probe.result.stable and not probe.is_outdated) else None

    def outdate_probes(self) -> bool:
        """Record that files have changed, and return whether that outdates the result of a probe."""
        current = [probe for probe in self.record.probes.values() if not probe.is_outdated]
        for probe in current:
            probe.is_outdated = True
        return bool(current)

    def start_probe(self, kind: ProbeKind, due: float) -> None:
        """Start a probe. The kubelet is woken when it has finished."""
        probe = ProbeRun(due)
        self.record.probes = {**self.record.probes, kind: probe}
        if self.local_program is not None and kind in self.record.sent_probes:
            self._spawn_in_real_time(kind, self._send_probe(self.local_program.prober, kind, probe))
        else:
            self._tasks[kind] = self._owner.clock.spawn(self._run_probe(kind, probe), f"{kind} probe")

    def _spawn_in_real_time(self, kind: ProbeKind | HookKind, work: Coroutine[None, None, None]) -> None:
        """Start a task for which the cluster's clock does not wait, because it depends on a local program."""
        self._tasks[kind] = asyncio.create_task(work, name=f"{kind} request")
        self._owner.clock.crashes.watch(self._tasks[kind])

    async def _send_probe(self, prober: Prober, kind: ProbeKind, probe: ProbeRun) -> None:
        probe.result = await prober.probe(kind)
        self._owner.wake()

    async def _run_probe(self, kind: ProbeKind, probe: ProbeRun) -> None:
        settings = self._owner.get_container_spec(self.name)[f"{kind}Probe"]
        if "exec" not in settings:
            # A network probe is not sent. Its result is known now that the pod's containers have started, or else after
            # their scripts' first turns, which wake the kubelet too.
            self._owner.wake()
            return
        command = settings["exec"]["command"]
        result: ProbeResult | str = self._find_obstacle(command)
        if not result:
            result = await self.get_shell().run_probe(command, settings.get("timeoutSeconds") or 1)
        if not isinstance(result, str):
            probe.result = result
            if result.success and kind == self.record.failed_probe:
                self.record.failed_probe = None
        elif kind == self.record.failed_probe:
            probe.result = unsimulated.STILL_FAILING
            self._owner.notices.add(self.name, f"{kind} probe", unsimulated.format_lost_probe_notice(kind, result))
        elif unsimulated.assume_probe_result(self.record, kind) == unsimulated.CRASHED:
            probe.result = unsimulated.CRASHED
        else:
            probe.result = PROBE_SUCCESS
            self._owner.notices.report_assumed_success(self.name, f"{kind} probe", command, result)
        self._tasks.pop(kind, None)
        self._owner.wake()

    def start_hook(self, kind: HookKind) -> None:
        """Start a hook, at most once. The kubelet is woken when it has ended."""
        if kind in self._tasks:
            return
        hook = get_hook(self._owner.get_container_spec(self.name), kind)
        if self.local_program is not None and not sources.find_request_obstacle(self.record, hook):
            self._spawn_in_real_time(kind, self._send_hook(self.local_program.prober, kind))
        else:
            self._tasks[kind] = self._owner.clock.spawn(self._run_hook(kind), f"{kind} hook")

    async def _send_hook(self, prober: Prober, kind: HookKind) -> None:
        self._finish_hook(kind, success=await prober.run_hook(kind))

    async def _run_hook(self, kind: HookKind) -> None:
        hook = get_hook(self._owner.get_container_spec(self.name), kind)
        success = True
        if "sleep" in hook:
            await self._owner.clock.sleep(hook["sleep"].get("seconds") or 0)
        elif "tcpSocket" in hook:
            success = False  # The API accepts this handler, but no kubelet implements it.
        elif "exec" not in hook:
            notice = unsimulated.format_request_notice(f"{kind} hook", sources.find_request_obstacle(self.record, hook))
            self._owner.notices.add(self.name, f"{kind} hook", notice)
        elif command := hook["exec"].get("command"):
            success = await self._run_hook_command(kind, command)
        self._finish_hook(kind, success=success)

    def _finish_hook(self, kind: HookKind, *, success: bool) -> None:
        self.record.hooks = {**self.record.hooks, kind: HookResult(success, self._owner.clock.now())}
        self._owner.wake()

    async def _run_hook_command(self, kind: HookKind, command: Sequence[str]) -> bool:
        if (code := self._owner.find_exec_exit_code(self.name, command)) is not None:
            self._note_skipped_hook(kind)
            return code == 0
        result = self._find_obstacle(command) or await self.get_shell().run_hook(kind, command)
        if isinstance(result, bool):
            return result
        self._owner.notices.report_assumed_success(self.name, f"{kind} hook", command, result)
        self._note_skipped_hook(kind)
        # The hook was not simulated, but is assumed to have succeeded. It might have written to any file of the
        # container or its writable volumes, so mark their contents as unknown.
        self._owner.volumes.forget_written(self.name)
        self.record.forget_files()
        return True

    def _note_skipped_hook(self, kind: HookKind) -> None:
        if kind == "postStart":  # It may have started a daemon.
            self._owner.note_possible_server(self.record)

    def _find_obstacle(self, command: Sequence[str]) -> str:
        obstacle = self._owner.find_shell_obstacle(self.name)
        # If the container's shell has already run a command, that command may have created the program. Skip the check
        # below, which knows only the spec, and let the shell look for the program.
        if obstacle or self.record.shell is not None:
            return obstacle
        return commands.find_program_obstacle(self._owner.get_container_spec(self.name), command[0])
