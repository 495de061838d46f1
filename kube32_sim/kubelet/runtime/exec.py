"""Answer `exec`, `attach` and `portforward` for the pods of a cluster's own kubelets."""

import asyncio
import logging
import shlex
from collections.abc import Sequence
from copy import deepcopy

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.remote_command import KILLED_EXIT_CODE, ProcessStreams, RemoteCommandError, Sender
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime import sources, unsimulated
from kube32_sim.kubelet.runtime.attempt import AttemptRuntime
from kube32_sim.kubelet.runtime.exec_functions import ExecFunction, ExecFunctionCall, ExecResult, write_result
from kube32_sim.kubelet.runtime.explain import explain_containers
from kube32_sim.kubelet.runtime.interface import find_container
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.port_forward import forward_port

log = logging.getLogger(__name__)


class ContainerExecutor:
    """Implements `RemoteCommands`. A command is offered to the Python functions, a ContainerBehavior, then the shell.

    Attributes:
        functions: The functions that tests have registered. The last one is asked first.
    """

    def __init__(self, runtime: ContainerRuntime) -> None:
        self._runtime = runtime
        self._function_error: Exception | None = None
        self.functions: list[ExecFunction] = []

    def find_attempt(self, pod: JsonObject, container: str) -> tuple[int, float] | None:
        running = self._find_running(pod, container)
        return None if running is None else (running.record.attempt.restart_count, running.record.attempt.started_at)

    def check_supported(self, pod: JsonObject, action: str) -> None:
        if pod["metadata"]["uid"] not in self._runtime.pods:
            raise errors.not_implemented(
                f"{action} is not supported: this server does not simulate the node {pod['spec']['nodeName']}; "
                "the node has an external kubelet or none, or another replica is the leader"
            )

    async def exec(self, pod: JsonObject, container: str, command: Sequence[str], streams: ProcessStreams) -> int:
        spec, _ = find_container(pod, container)
        result = await self._ask_functions(pod, container, command, streams)
        if result is None:
            result = self._ask_behavior(pod, spec, command)
        if result is not None:
            await write_result(result, streams)
            return result.exit_code
        outcome = sources.find_shell_obstacle(pod, spec, strict=self._runtime.strict) or await self._run_in_shell(
            pod, container, command, streams
        )
        if isinstance(outcome, str):
            raise _report_not_simulated(self._runtime, pod, command, outcome)
        return outcome

    def _ask_behavior(self, pod: JsonObject, spec: JsonObject, command: Sequence[str]) -> ExecResult | None:
        behavior = self._runtime.find_behavior(pod, spec)
        answer = None if behavior is None else behavior.find_exec_answer(command)
        return None if answer is None else ExecResult(answer.stdout, answer.stderr, answer.exit_code)

    async def _run_in_shell(
        self, pod: JsonObject, name: str, command: Sequence[str], streams: ProcessStreams
    ) -> int | str:
        attempt = self._find_running(pod, name)
        if attempt is None:
            raise RemoteCommandError(f'container "{name}" is not running', KILLED_EXIT_CODE)
        return await attempt.get_shell().exec(command, streams)

    def _find_running(self, pod: JsonObject, name: str) -> AttemptRuntime | None:
        """Return a container's attempt, or None if it has exited since its status was written."""
        pod_runtime = self._runtime.pods.get(pod["metadata"]["uid"])
        return None if pod_runtime is None else pod_runtime.running.get(name)

    async def _ask_functions(
        self, pod: JsonObject, container: str, command: Sequence[str], streams: ProcessStreams
    ) -> ExecResult | None:
        for function in self.functions[::-1]:
            try:
                result = await ExecFunctionCall(function, streams, self._runtime.clock).run(
                    deepcopy(pod), container, [*command]
                )
            except Exception as error:
                log.exception("the exec function failed for %s", shlex.join(command))
                self._function_error = error if self._function_error is None else self._function_error
                raise RemoteCommandError(f"the exec function raised {type(error).__name__}: {error}", 1) from error
            if result is not None:
                return result
        return None

    def raise_function_error(self) -> None:
        """Raise the first exception of an exec function, if any. The code under test may have ignored the failure."""
        if self._function_error is not None:
            self._function_error.add_note("raised by the function that was passed to on_exec")
            raise self._function_error

    async def forward_port(self, pod: JsonObject, port: int, reader: asyncio.StreamReader, send: Sender) -> None:
        await forward_port(self._runtime, pod, port, reader, send)

    async def forward_stdin(self, pod: JsonObject, container: str, streams: ProcessStreams) -> None:
        # If the container's command is not run, say so. Otherwise, `kubectl run -i` would print nothing and succeed.
        for explanation in explain_containers(pod, self._runtime):
            if explanation.name == container and explanation.source == "Default":
                notice = f"kube32-sim: container {container}: {explanation.message}\n"
                streams.write_stderr(notice.encode(errors="replace"))
        if attempt := self._find_running(pod, container):
            await attempt.forward_input(streams, close=bool(find_container(pod, container)[0].get("stdinOnce")))


def _report_not_simulated(
    runtime: ContainerRuntime, pod: JsonObject, command: Sequence[str], obstacle: str
) -> RemoteCommandError:
    """Warn that a command is not simulated, and return the error for the client.

    The log and pytest's warning are the only evidence if the client reads neither stderr nor the exit code.
    """
    message = (
        f"kube32-sim: the command is not simulated: {obstacle}; "
        "to answer it, add an exec entry to a ContainerBehavior, or use the pytest fixture's on_exec"
    )
    metadata = pod["metadata"]
    runtime.warning_log.warn(
        f"`{shlex.join(command):.200}` in pod {metadata['namespace']}/{metadata['name']}: {message}"
    )
    if runtime.on_warning is not None:
        runtime.on_warning(f"pod/{metadata['name']}", f"exec of `{shlex.join(command):.200}`: {message}")
    return RemoteCommandError(message, unsimulated.EXIT_CODE)
