"""The shells and files of one pod."""

from __future__ import annotations

import asyncio
import math
import posixpath
import zlib
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property, partial

from kube32_sim.apimachinery.remote_command import ProcessStreams
from kube32_sim.apimachinery.util.clock import Clock, Signal
from kube32_sim.client import Client
from kube32_sim.kubelet.runtime.container import START_ERROR, Container, PodHandle, ProbeResult
from kube32_sim.kubelet.runtime.interface import DiskUsage, get_security_setting
from kube32_sim.kubelet.runtime.shell.commands import (
    PROGRAMS,
    describe_missing_executable,
    describe_unknown_program,
    find_start_error,
    get_command,
    get_idle_seconds,
    get_program_name,
    may_have_program,
)
from kube32_sim.kubelet.runtime.shell.environment import (
    PodData,
    expand_references,
    get_hostname,
    get_runtime_variables,
    list_hostnames,
)
from kube32_sim.kubelet.runtime.shell.execution import Abandoned, Execution, Exited, Outcome, ProcessContext
from kube32_sim.kubelet.runtime.shell.files import ContainerFiles, normalize_path
from kube32_sim.kubelet.runtime.shell.process import Process, ShellHost
from kube32_sim.kubelet.runtime.shell.volumes import PodVolumes, get_termination_log_path
from kube32_sim.storage.logs import Stream

MAX_TERMINATION_MESSAGE_BYTES = 4096
MAX_PROBE_OUTPUT_BYTES = 10 << 10
START_ERROR_EXIT_CODE = 128
SIGTERM_EXIT_CODE = 143
_START_ERROR_PREFIX = (
    "failed to create containerd task: failed to create shim task: OCI runtime create failed: runc create failed: "
    "unable to start container process: "
)


class UnknownProgramError(Exception):
    """The sandbox does not have the program that an `exec` names."""

    def __init__(self, program: str) -> None:
        super().__init__(describe_unknown_program(program))
        self.program = program


class SandboxLimitError(Exception):
    """An `exec` might have had another result in a real container. Its exit code can still be 0."""

    def __init__(self, reason: str, exit_code: int) -> None:
        super().__init__(reason)
        self.exit_code = exit_code


class _InputPipe:
    """Carries the input of attached clients to a container's main process."""

    def __init__(self, signal: Signal) -> None:
        self._signal = signal
        self._data = bytearray()
        self._closed = False

    def write(self, data: bytes) -> None:
        """Add input. Empty data marks the end."""
        self._data += data
        self._closed |= not data
        self._signal.set()

    async def read(self) -> bytes:
        while not self._data and not self._closed:
            await self._signal.wait()
        data = bytes(self._data)
        self._data.clear()
        return data


@dataclass(slots=True)
class _Attempt:
    """The sandbox's state for one attempt of a container. An idle command has at most `cancel`.

    Attributes:
        variables: The container's own variables, to which `$(VAR)` can refer.
        missing_source: A Secret or ConfigMap whose values the container needs but the cluster does not have.
        cancel: Ends the main process.
    """

    container: Container
    context: ProcessContext | None = None
    variables: dict[str, str] = field(default_factory=dict)
    missing_source: str = ""
    process: Process | None = None
    stdin: _InputPipe | None = None
    cancel: Callable[[], object] | None = None
    process_count: int = 0
    sigterm_at: float | None = None
    got_sigterm: bool = False


def _fail_to_start(container: Container, error: str) -> None:
    container.exit(START_ERROR_EXIT_CODE, container.started_at, _START_ERROR_PREFIX + error, START_ERROR)


async def _read_nothing() -> bytes:
    return b""


class PodSandbox:
    """Runs a pod's commands, exec probes, hooks and `exec` requests."""

    def __init__(self, owner: PodHandle, client: Client, clock: Clock, host: ShellHost) -> None:
        self._owner = owner
        self._client = client
        self._clock = clock
        self._host = host
        self._attempts: dict[str, _Attempt] = {}
        self._overrides: dict[str, bool] = {}  # whether a container counts as run, where `runs_script` does not tell
        self._replay: asyncio.Task[None] | None = None

    @cached_property
    def _data(self) -> PodData:
        return PodData(self._owner, self._client)

    @cached_property
    def _volumes(self) -> PodVolumes:
        return PodVolumes(self._owner, self._data, self._clock.now, self._is_run)

    def start(self, container: Container) -> None:
        """Start a container's script without waiting for it, or call `container.fall_back`."""
        command = get_command(container.spec)
        if isinstance(command, str):
            container.fall_back(command)
        elif "$(" not in command[0] and (error := find_start_error(command[0])):
            # Without a delay, so that the container is never reported as ready.
            _fail_to_start(container, error)
        elif (seconds := get_idle_seconds(command)) is None:
            task = self._clock.spawn(self._run_main(container, command), f"shell/{container.name}")
            self._get_attempt(container).cancel = task.cancel
        else:
            self._exit_at(container, 0, container.started_at + seconds)

    def get_disk_usage(self) -> DiskUsage:
        layers = {
            name: attempt.context.files.find_mount("/").volume.root.count_bytes()
            for name, attempt in self._attempts.items()
            if attempt.context is not None
        }
        return DiskUsage(self._volumes.measure_empty_dirs(), layers)

    def handles_sigterm(self, container: Container) -> bool:
        """Return whether a container's script decides how the container ends after SIGTERM."""
        attempt = self._attempts.get(container.name)
        if attempt is None or attempt.container is not container:
            return False
        return attempt.got_sigterm or (attempt.process is not None and "TERM" in attempt.process.execution.traps)

    def send_sigterm(self, container: Container, time: float) -> None:
        """Signal a container's script at a Unix time. A later call replaces the time, and never repeats the signal."""
        if not self.handles_sigterm(container) or self._attempts[container.name].got_sigterm:
            return
        attempt = self._attempts[container.name]
        attempt.sigterm_at = time

        def send() -> None:
            if attempt.sigterm_at == time and attempt.process is not None and not attempt.got_sigterm:
                attempt.got_sigterm = True
                attempt.process.send_signal("TERM")

        if time <= self._clock.now():
            send()
        else:
            self._clock.call_at(time, send)

    def stop(self, container: Container) -> None:
        """End the processes of an attempt that has ended, whether or not its script was run."""
        if not container.runs_script:
            self._overrides[container.name] = False  # It stays unknown what this attempt wrote to the volumes.
        attempt = self._attempts.get(container.name)
        if attempt is None or attempt.container is not container:
            return
        del self._attempts[container.name]
        if attempt.cancel is not None:
            attempt.cancel()
        if attempt.context is not None:
            self._volumes.recount_usage()

    def close(self) -> None:
        for attempt in self._attempts.values():
            if attempt.cancel is not None:
                attempt.cancel()
        self._attempts.clear()
        if self._replay is not None:
            self._replay.cancel()

    async def run_probe(self, container: Container, command: Sequence[str], timeout: float) -> ProbeResult:
        """Run an exec probe for at most `timeout` seconds. A probe that cannot be run succeeds."""
        if not command or not may_have_program(container.spec, command[0]):
            return ProbeResult(success=True)
        attempt = await self._prepare(container)
        if attempt.missing_source:
            return ProbeResult(success=True)
        output = bytearray()
        expanded = [expand_references(word, attempt.variables) for word in command]
        if error := await self._check_executable(attempt, expanded[0]):
            return ProbeResult(success=False, output=error, stable=False)
        process = self._create_process(attempt, expanded, lambda data, _stream, _time: output.extend(data))
        deadline = self._clock.now() + timeout
        outcome = await process.run(deadline)
        if isinstance(outcome, Abandoned):
            return ProbeResult(success=True)
        if outcome is None or process.execution.time + outcome.delay > deadline:
            message = f'command timed out: "{" ".join(command)}" timed out after {timeout:g}s'
            return ProbeResult(success=False, output=message, stable=False)
        text = output[:MAX_PROBE_OUTPUT_BYTES].decode(errors="replace")
        return ProbeResult(success=outcome.code == 0, output=text, stable=process.execution.repeatable)

    async def run_hook(self, container: Container, command: Sequence[str]) -> bool:
        """Run a lifecycle hook's command, and return whether it succeeded. One that cannot be run succeeds."""
        if not may_have_program(container.spec, command[0]):
            return True
        attempt = await self._prepare(container)
        if attempt.missing_source:
            return True
        if await self._check_executable(attempt, command[0]):
            return False
        outcome = await self._create_process(attempt, command, lambda _data, _stream, _time: None).run()
        if not isinstance(outcome, Exited):
            return True
        await self._sleep(outcome.delay)
        return outcome.code == 0

    async def exec(self, container: Container, command: Sequence[str], streams: ProcessStreams) -> int:
        """Run a command in a running container and return its exit code.

        Raises:
            UnknownProgramError: The command starts with neither a standard utility nor a file in the container.
            SandboxLimitError: The command was stopped, or it depended on files that only a real container has.
        """
        attempt = await self._prepare(container)
        if get_program_name(command[0]) not in PROGRAMS and not await self._has_file(attempt, command[0]):
            raise UnknownProgramError(command[0])

        def write_output(data: bytes, stream: Stream, _time: float) -> None:
            (streams.write_stdout if stream == "stdout" else streams.write_stderr)(data)

        read_input = partial(_read_client_input, streams) if streams.has_stdin else None
        process = self._create_process(attempt, command, write_output, read_input, interactive=True)
        outcome = await process.run()
        assert outcome is not None
        if isinstance(outcome, Abandoned):
            raise SandboxLimitError(outcome.reason, 1)
        await self._sleep(outcome.delay)
        if path := process.execution.unknown_path:
            raise SandboxLimitError(f"the sandbox does not know the contents of {path}", outcome.code)
        return outcome.code

    async def _sleep(self, seconds: float) -> None:
        if seconds == math.inf:
            await self._clock.new_signal().wait()
        elif seconds:
            await self._clock.sleep(seconds)

    async def forward_stdin(self, container: Container, streams: ProcessStreams) -> None:
        """Pass an attached client's input to the main process. With `stdinOnce`, close its input afterwards."""
        attempt = self._get_attempt(container)
        pipe = self._get_stdin(attempt)
        close = container.spec.get("stdinOnce")
        try:
            while data := await _read_client_input(streams):
                if attempt.process is not None or attempt.cancel is not None:
                    pipe.write(data)
        finally:
            if close:
                pipe.write(b"")

    async def open_files(self, container: Container) -> ContainerFiles:
        """Return a running container's files, with the current contents of ConfigMaps and Secrets."""
        attempt = await self._prepare(container)
        assert attempt.context is not None
        for mount in attempt.context.files.mounts:
            if mount.volume.projected:
                await self._volumes.refresh(mount.volume)
        return attempt.context.files

    async def _has_file(self, attempt: _Attempt, word: str) -> bool:
        files = await self.open_files(attempt.container)
        assert attempt.context is not None
        directories = [files.working_directory] if "/" in word else attempt.context.variables["PATH"].split(":")
        for directory in directories:
            with suppress(OSError):
                files.stat(normalize_path(posixpath.join(directory, word)))
                return True
        return False

    async def _check_executable(self, attempt: _Attempt, word: str) -> str:
        """Return a container runtime's error if it cannot start the program `word`, whatever the image is, or ""."""
        # What a relative path means depends on the image's working directory.
        if (error := find_start_error(word)) or not word.startswith("/") or get_program_name(word) in PROGRAMS:
            return error
        files = await self.open_files(attempt.container)
        path = normalize_path(word)
        volume = files.find_mount(path).volume
        if not volume.name or not volume.is_known():
            return ""
        try:
            return "" if files.stat(path).mode & 0o111 else f'exec: "{word}": permission denied'
        except NotADirectoryError:  # a symbolic link on the way
            return ""
        except FileNotFoundError:
            return describe_missing_executable(word) if files.is_known(path) else ""

    def _is_run(self, name: str) -> bool:
        """Return whether the sandbox has seen everything that a container wrote. That holds before it starts."""
        container = self._owner.containers.get(name)
        return self._overrides.get(name, container is None or container.runs_script)

    def _get_attempt(self, container: Container) -> _Attempt:
        attempt = self._attempts.get(container.name)
        if attempt is None or attempt.container is not container:
            attempt = self._attempts[container.name] = _Attempt(container)
        return attempt

    def _get_stdin(self, attempt: _Attempt) -> _InputPipe:
        attempt.stdin = attempt.stdin or _InputPipe(self._clock.new_signal())
        return attempt.stdin

    async def _prepare(self, container: Container, *, starting: bool = False) -> _Attempt:
        """Return a container's attempt, reading its environment and mounting its volumes on first use."""
        attempt = self._get_attempt(container)
        if attempt.context is not None:
            return attempt
        if container.resumed and container.running:
            await self._restore_volumes()
        spec = container.spec
        # A container's variables do not follow updates, however late they are first needed.
        sources = None if starting else container.environment_sources
        attempt.variables, attempt.missing_source = await self._data.read_environment(spec, sources)
        files = await self._volumes.mount(container, attempt.variables)
        pod = self._owner.pod
        user = get_security_setting(pod, spec, "runAsUser")
        if user is None and not get_security_setting(pod, spec, "runAsNonRoot"):
            user = 0  # The image's own user is unknown, but is root in most images.
        group = get_security_setting(pod, spec, "runAsGroup") or 0
        security = pod["spec"].get("securityContext") or {}
        extra_groups = {security.get("fsGroup", group), *(security.get("supplementalGroups") or ())}
        # Another process may have prepared the attempt in the meantime, and may have written to its files.
        attempt.context = attempt.context or ProcessContext(
            variables=get_runtime_variables(get_hostname(pod), user) | attempt.variables,
            files=files,
            hostname=get_hostname(pod),
            full_hostname=list_hostnames(pod)[0],
            user=user,
            groups=(group, *sorted(extra_groups - {group})),
        )
        return attempt

    def _create_process(
        self,
        attempt: _Attempt,
        command: Sequence[str],
        write_output: Callable[[bytes, Stream, float], None],
        read_input: Callable[[], Awaitable[bytes]] | None = None,
        *,
        main: bool = False,
        interactive: bool = False,
    ) -> Process:
        container = attempt.container
        assert attempt.context is not None
        attempt.process_count += not main
        number = 0 if main else attempt.process_count
        identity = f"{self._owner.pod['metadata']['uid']}/{container.name}/{container.restart_count}/{number}"
        execution = Execution(
            command,
            attempt.context,
            time=container.started_at if main else self._clock.now(),
            seed=zlib.crc32(identity.encode()),
            container_name=container.name if main else "",
            interactive=interactive,
            has_stdin=read_input is not None,
        )
        return Process(
            execution,
            host=self._host,
            clock=self._clock,
            write_output=write_output,
            write_log=container.write,
            read_input=read_input or _read_nothing,
            refresh_volume=self._volumes.refresh,
            signal_container=lambda name: attempt.process.send_signal(name) if attempt.process else None,
            notify_files_changed=self._on_files_changed,
        )

    def _on_files_changed(self) -> None:
        self._volumes.warn_about_size_limits()
        self._owner.notify_files_changed()

    async def _run_script(
        self, container: Container, command: Sequence[str], write_output: Callable[[bytes, Stream, float], None]
    ) -> tuple[Outcome, float]:
        """Run a container's own command. Return its outcome and the Unix time of that outcome."""
        attempt = await self._prepare(container, starting=True)
        if attempt.missing_source:
            return Abandoned(f'the values in "{attempt.missing_source}" are unknown'), container.started_at
        expanded = [expand_references(word, attempt.variables) for word in command]
        if error := await self._check_executable(attempt, expanded[0]):
            return Exited(START_ERROR_EXIT_CODE, start_error=error), container.started_at
        read_input = self._get_stdin(attempt).read if container.running and container.spec.get("stdin") else None
        process = self._create_process(attempt, expanded, write_output, read_input, main=True)
        attempt.process = process
        try:
            outcome = await process.run(math.inf if container.running else self._clock.now())
        finally:
            attempt.process = None
        if isinstance(outcome, Exited) and outcome.code and (path := process.execution.assumed_missing_path):
            self._owner.warn(
                f'container "{container.name}" failed after the sandbox assumed that {path} did not exist; files '
                "from the image or from earlier pods are not simulated, so set the result with a ContainerBehavior"
            )
        return outcome or Abandoned("the script did not end"), process.execution.time

    async def _run_main(self, container: Container, command: Sequence[str]) -> None:
        outcome, time = await self._run_script(container, command, container.write)
        attempt = self._get_attempt(container)
        attempt.cancel = None
        if isinstance(outcome, Exited):
            if outcome.start_error:
                _fail_to_start(container, outcome.start_error)
            else:
                self._exit_at(container, outcome.code, time + outcome.delay)
            return
        self._overrides[container.name] = False
        self._owner.notify_files_changed()
        if outcome.endless:
            container.fallback_reason = outcome.reason  # The defaults would let a Job's endless loop succeed.
        elif attempt.got_sigterm:
            self._exit_at(container, SIGTERM_EXIT_CODE, time)
        else:
            container.fall_back(outcome.reason)
            if not attempt.process_count and not container.hooks and time == container.started_at:
                del self._attempts[container.name]  # Most pods of real charts end up here, and need no files.

    def _exit_at(self, container: Container, code: int, time: float) -> None:
        def report() -> None:
            container.exit(code, time, self._read_termination_message(container))

        if time <= self._clock.now():
            report()
        elif time < math.inf:
            self._get_attempt(container).cancel = self._clock.call_at(time, report)

    def _read_termination_message(self, container: Container) -> str:
        attempt = self._attempts.get(container.name)
        if attempt is None or attempt.context is None:
            return ""
        try:
            data = attempt.context.files.read(get_termination_log_path(container.spec))
        except OSError:
            return ""
        return data[-MAX_TERMINATION_MESSAGE_BYTES:].decode(errors="replace")

    async def _restore_volumes(self) -> None:
        """After a fork or a restart, run the containers that had ended again, for what they wrote to the volumes."""
        self._replay = self._replay or self._clock.spawn(self._replay_ended_containers(), "shell/replay")
        await asyncio.shield(self._replay)

    async def _replay_ended_containers(self) -> None:
        for container in list(self._owner.containers.values()):
            if container.running or not container.resumed or not container.spec.get("volumeMounts"):
                continue
            if container.fallback_reason:
                continue
            command = get_command(container.spec)
            if isinstance(command, str):
                continue
            self._overrides[container.name] = True
            outcome, _ = await self._run_script(container, command, lambda _data, _stream, _time: None)
            self._overrides[container.name] = not isinstance(outcome, Abandoned)


async def _read_client_input(streams: ProcessStreams) -> bytes:
    data = await streams.read_stdin()
    return data.replace(b"\r\n", b"\n").replace(b"\r", b"\n") if streams.tty else data
