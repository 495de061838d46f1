"""Start, measure and stop the benchmarked processes (Linux only).

CPU time is the user and system time of all threads, from the process's CPU clock. Memory comes from /proc.
"""

import asyncio
import os
import re
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
START_SECONDS = 300.0  # enough to register 5,000 nodes on a busy machine
ADDRESS = re.compile(rb"https?://127\.0\.0\.1:(\d+)")


def read_cpu_seconds(pid: int) -> float:
    """Return the CPU time that a process has used so far."""
    return time.clock_gettime((~pid << 3) | 2)  # the ID of the process's CPU clock (CPUCLOCK_SCHED)


def find_interpreter(root: Path) -> str:
    """Return the Python for a checkout. Another checkout may need the dependencies in its own virtual environment."""
    own = root / ".run-venv" / "bin" / "python"
    return str(own) if root != ROOT and own.exists() else sys.executable


def build_environment(root: Path) -> dict[str, str]:
    """Return the environment in which Python runs the code of a checkout."""
    paths = [str(root), str(root / "controllers"), os.environ.get("PYTHONPATH", "")]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(path for path in paths if path)}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)  # measure startup with cached bytecode
    return environment


class Process:
    """A child process whose stderr goes to a log file. `port` is 0 until it prints its address."""

    def __init__(self, child: asyncio.subprocess.Process, log: Path, started: float) -> None:
        self._child = child
        self._log = log
        self.started = started
        self.port = 0
        self.pid = child.pid

    def read_cpu_seconds(self) -> float:
        """Return the CPU seconds used so far."""
        return read_cpu_seconds(self.pid)

    def read_memory(self) -> tuple[float, float]:
        """Return the RSS and PSS in megabytes."""
        text = Path(f"/proc/{self._child.pid}/smaps_rollup").read_text()
        sizes = dict(re.findall(r"^(Rss|Pss): +(\d+) kB", text, re.MULTILINE))
        return int(sizes["Rss"]) / 1024, int(sizes["Pss"]) / 1024

    def read_peak_memory(self) -> float:
        """Return the highest RSS so far in megabytes."""
        return int(Path(f"/proc/{self._child.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024

    async def wait_for_address(self) -> None:
        """Wait until the process prints its address, and set `port`."""
        assert self._child.stdout is not None
        while True:
            line = await asyncio.wait_for(self._child.stdout.readline(), START_SECONDS)
            if not line:
                raise RuntimeError(f"the process exited; end of {self._log}:\n{self._log.read_text()[-2000:]}")
            match = ADDRESS.search(line)
            if match is not None:
                self.port = int(match[1])
                return

    def read_log(self) -> str:
        """Return the stderr output so far."""
        return self._log.read_text()

    def send_signal(self, signum: int) -> None:
        """Send a signal to the process."""
        self._child.send_signal(signum)

    async def stop(self) -> None:
        if self._child.returncode is None:
            self._child.terminate()
        await asyncio.wait_for(self._child.wait(), START_SECONDS)


class ProcessManager:
    """The running child processes and a temporary directory for their files.

    Args:
        root: The checkout whose code the processes run.
    """

    def __init__(self, root: Path = ROOT) -> None:
        self._root = root
        self._folder = tempfile.TemporaryDirectory(prefix="benchmarks-")
        self._running: list[Process] = []

    async def start(self, *arguments: str, address: bool = True) -> Process:
        """Run `python -m ARGUMENTS`. If `address` is true, wait until it is listening."""
        log = Path(self._folder.name) / f"{len(os.listdir(self._folder.name))}.log"
        environment = build_environment(self._root)
        started = time.perf_counter()
        with log.open("wb") as stderr:
            child = await asyncio.create_subprocess_exec(
                find_interpreter(self._root),
                "-P",
                "-m",
                *arguments,
                stdout=asyncio.subprocess.PIPE,
                stderr=stderr,
                env=environment,
            )
        process = Process(child, log, started)
        self._running.append(process)
        if address:
            await process.wait_for_address()
        return process

    async def serve(self, *options: str) -> Process:
        """Start a simulator on a free port."""
        kubeconfig = str(Path(tempfile.mkdtemp(dir=self._folder.name), "kubeconfig"))  # Servers cannot share one.
        return await self.start("kube32_sim", "serve", "--port", "0", "--kubeconfig", kubeconfig, *options)

    async def start_kubelets(self, server: Process, count: int, name: str = "board") -> Process:
        """Start `count` simulated kubelets in a separate process."""
        url = f"http://127.0.0.1:{server.port}"
        options = ("--server", url, "--board", "esp32-s3", "--name", name, "--count", str(count))
        return await self.start("kube32_sim", "kubelet", *options, address=False)

    async def stop(self, process: Process) -> None:
        self._running.remove(process)
        await process.stop()

    async def close(self) -> None:
        while self._running:
            await self._running.pop().stop()
        self._folder.cleanup()
