"""Answer `exec` and `attach` for the containers of a cluster's own kubelets."""

from __future__ import annotations

import logging
import shlex
from collections.abc import Awaitable, Callable, Sequence
from copy import deepcopy

from kube32_sim.apimachinery.remote_command import ProcessStreams, RemoteCommandError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.kubelet.runtime.exec_functions import ExecFunction, ExecFunctionCall, ExecResult

log = logging.getLogger(__name__)

NOT_FOUND_EXIT_CODE = 127
REMEDY = "to answer it, add an exec entry to a ContainerBehavior, or use the pytest fixture's on_exec"


class ContainerExecutor:
    """Implements `RemoteCommands`. A command is offered to the Python functions, a ContainerBehavior, then the shell.

    Attributes:
        functions: The functions that tests have registered. The last one is asked first.
        start_kubelets: Set while the start of the kubelets is deferred, as it is in a new fork.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.start_kubelets: Callable[[], Awaitable[None]] | None = None
        self._function_error: Exception | None = None
        self.functions: list[ExecFunction] = []

    async def prepare(self) -> None:
        if self.start_kubelets is not None:
            await self.start_kubelets()
            self.start_kubelets = None

    def check_supported(self, pod: JsonObject, container: str, action: str) -> None:
        pass

    async def exec(self, pod: JsonObject, container: str, command: Sequence[str], streams: ProcessStreams) -> int:
        result = await self._ask_functions(pod, container, command, streams)
        if result is not None:
            result.write_to(streams)
            return result.exit_code
        message = f'exec: "{command[0]}": executable file not found in $PATH: the container is simulated; {REMEDY}'
        raise RemoteCommandError(message, NOT_FOUND_EXIT_CODE)

    async def _ask_functions(
        self, pod: JsonObject, container: str, command: Sequence[str], streams: ProcessStreams
    ) -> ExecResult | None:
        for function in self.functions[::-1]:
            try:
                result = await ExecFunctionCall(function, streams, self._clock).run(
                    deepcopy(pod), container, [*command]
                )
            except Exception as error:
                log.exception("the exec function failed for %s", shlex.join(command))
                self._function_error = self._function_error or error
                raise RemoteCommandError(f"the exec function raised {type(error).__name__}: {error}", 1) from error
            if result is not None:
                return result
        return None

    def raise_function_error(self) -> None:
        """Raise the first exception of an exec function, if any. The code under test may have ignored the failure."""
        if self._function_error is not None:
            self._function_error.add_note("raised by the function that was passed to on_exec")
            raise self._function_error

    async def forward_stdin(self, pod: JsonObject, container: str, streams: ProcessStreams) -> None:
        pass
