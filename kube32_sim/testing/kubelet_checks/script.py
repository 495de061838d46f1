"""Run one copy of a kubelet script, keep the end of its output, and kill it with all its descendants."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from pathlib import Path

from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from kube32_sim.testing.environment import build_proxy_exemption, is_cluster_selector

if sys.platform == "win32":
    from kube32_sim.testing.windows_jobs import CREATE_SUSPENDED, kill_job, resume_in_job
else:
    from kube32_sim.kubelet.runtime.local.helper.supervisor import Launch
    from kube32_sim.kubelet.runtime.local.process import SupervisedProcess

NODE_NAME = "desk"
MAX_OUTPUT_BYTES = 2000


def _build_environment(kubeconfig: Path) -> dict[str, str]:
    inherited = {name: value for name, value in os.environ.items() if not is_cluster_selector(name)}
    return inherited | {
        "KUBECONFIG": str(kubeconfig),
        "PYTHONUNBUFFERED": "1",  # Otherwise, a Python script that hangs would keep its last lines in a buffer.
        **build_proxy_exemption(inherited),
    }


def has_url(command: list[str]) -> bool:
    return any("{url}" in word for word in command)


class Script:
    """A command that is pointed at one cluster. `directory` must be temporary, because it may be removed.

    Attributes:
        output: The end of its standard output and standard error.
        gets_url: Whether the server's URL is among its arguments, and not only in its kubeconfig.
    """

    def __init__(self, command: list[str], access: Access, directory: Path) -> None:
        self.output = b""
        self.gets_url = has_url(command)
        self._command = [word.replace("{url}", access.server).replace("{name}", NODE_NAME) for word in command]
        self._directory = directory / "script"
        self._directory.mkdir()
        write_kubeconfig(directory / "kubeconfig", access)
        self._environment = _build_environment(directory / "kubeconfig")
        self._ended: asyncio.Future[int] | None = None

    @property
    def exit_code(self) -> int | None:
        """The exit code, or None unless the script has ended."""
        return self._ended.result() if self._ended is not None and self._ended.done() else None

    async def kill(self) -> None:
        """Kill the script and its descendants without notice, like a power loss, and wait until they have ended."""
        if self._ended is not None and not self._ended.done():
            self._kill_processes()
            await asyncio.shield(self._ended)

    def _record_output(self, data: bytes, stream: str = "") -> None:
        self.output = (self.output + data)[-MAX_OUTPUT_BYTES:]

    if sys.platform != "win32":

        async def start(self) -> None:
            """Start the script, or raise OSError. Its supervisor cleans up even if this process is killed."""
            launch = Launch(command=self._command, cwd=".", hostname="", env=self._environment, view=None, network=None)
            self._process = SupervisedProcess(self._directory, launch, self._record_output)
            self._ended = self._process.ended
            await asyncio.shield(self._process.started)
            if self._process.start_error:
                self._ended = None
                raise OSError(self._process.start_error)

        def _kill_processes(self) -> None:
            self._process.send_signal(signal.SIGKILL)

    else:

        async def start(self) -> None:
            """Start the script, or raise OSError."""
            process = await asyncio.create_subprocess_exec(
                *self._command,
                env={name.upper(): value for name, value in self._environment.items()},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                creationflags=CREATE_SUSPENDED,
            )
            self._job = resume_in_job(process.pid)
            self._ended = asyncio.create_task(self._follow(process))

        async def _follow(self, process: asyncio.subprocess.Process) -> int:
            assert process.stdout is not None
            while data := await process.stdout.read(1 << 16):
                self._record_output(data)
            return await process.wait()

        def _kill_processes(self) -> None:
            kill_job(self._job)
