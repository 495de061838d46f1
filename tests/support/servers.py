"""Run `kube32-sim serve` in a subprocess."""

import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.http import Http
from tests.support.waiting import WAIT_TIMEOUT, WORKLOAD_TIMEOUT

FAST = ("--reconcile-interval", "100ms", "--lease-check-interval", "100ms")

CLONE = Path(__file__).resolve().parents[2]

ADMIN_TOKEN = "admin-token"


@dataclass(frozen=True)
class Server:
    """A running server. `log` is the file that receives its stderr."""

    url: str
    kubeconfig: Path
    log: Path
    pid: int
    token: str = ""

    def http(self) -> Http:
        return Http(self.url, self.token)


def command_environment(**extra: str) -> dict[str, str]:
    """Return an environment that imports this checkout and ignores the caller's kubeconfig."""
    environment = {name: value for name, value in os.environ.items() if name not in ("KUBECONFIG", "KUBECACHEDIR")}
    folders = (str(CLONE), str(CLONE / "controllers"), os.environ.get("PYTHONPATH"))
    environment["PYTHONPATH"] = os.pathsep.join(filter(None, folders))
    return environment | extra


def run_python(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run Python in `command_environment`, and capture its output."""
    command = [sys.executable, *arguments]
    return subprocess.run(
        command, capture_output=True, text=True, env=command_environment(), check=False, timeout=WAIT_TIMEOUT
    )


def run_to_completion(command: Sequence[str | Path], cwd: Path = CLONE, **environment: str) -> str:
    """Run a long command that must succeed in `command_environment`, and return its stdout."""
    variables = command_environment(**environment)
    result = subprocess.run(
        command, capture_output=True, text=True, cwd=cwd, env=variables, check=False, timeout=WORKLOAD_TIMEOUT
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def start_command(arguments: Sequence[str], log: Path) -> subprocess.Popen[str]:
    """Start `kube32-sim ARGUMENTS` with stdout as a pipe and stderr into a file."""
    with log.open("w") as stderr:
        return subprocess.Popen(
            [sys.executable, "-m", "kube32_sim", *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
            env=command_environment(),
            cwd=log.parent,
        )


@contextmanager
def running_server(directory: Path, *options: str, token: str = "") -> Iterator[Server]:
    """Run a server on a free port and assert that it exits cleanly. `token` is the admin token, if needed."""
    kubeconfig, log = directory / "kubeconfig", directory / "server.log"
    process = start_command(["serve", "--port", "0", "--kubeconfig", str(kubeconfig), *options], log)
    try:
        url = wait_for_server_url(process, log)
        yield Server(url, kubeconfig, log, process.pid, token)
        _stop(process, log)
    finally:
        clean_up_process(process)


@contextmanager
def killable_server(directory: Path, *options: str) -> Iterator[Server]:
    """Run a server that is killed with SIGKILL during or at the end of the block."""
    kubeconfig, log = directory / "kubeconfig", directory / "server.log"
    process = start_command(["serve", "--port", "0", "--kubeconfig", str(kubeconfig), *options], log)
    try:
        url = wait_for_server_url(process, log)
        yield Server(url, kubeconfig, log, process.pid)
        process.kill()
        code = process.wait(timeout=WAIT_TIMEOUT)
        assert code == -signal.SIGKILL, f"the server exited early with code {code}; its log:\n{log.read_text()}"
        assert "Traceback" not in log.read_text(), f"the server logged a traceback; its log:\n{log.read_text()}"
    finally:
        clean_up_process(process)


def clean_up_process(process: subprocess.Popen[str]) -> None:
    """Kill the process if it is still running, and close its stdout pipe."""
    if process.poll() is None:
        process.kill()
        process.wait()
    assert process.stdout is not None
    process.stdout.close()


def wait_for_server_url(process: subprocess.Popen[str], log: Path) -> str:
    """Wait for the server's ready line and return the URL in it."""
    assert process.stdout is not None
    watchdog = threading.Timer(WAIT_TIMEOUT, process.kill)
    watchdog.start()
    try:
        line = process.stdout.readline()
    finally:
        watchdog.cancel()
    match = re.fullmatch(r"kube32-sim is serving on (https?://\S+)\n", line)
    assert match, f"expected the ready line, got {line!r}; its log:\n{log.read_text()}"
    return match[1]


def _stop(process: subprocess.Popen[str], log: Path) -> None:
    process.send_signal(signal.SIGTERM)
    code = process.wait(timeout=WAIT_TIMEOUT)
    text = log.read_text()
    assert code == 0, f"unclean shutdown on SIGTERM: exit code {code}; its log:\n{text}"
    assert "Traceback" not in text, f"the server logged a traceback; its log:\n{text}"


def admin_token_file(directory: Path) -> Path:
    """Write a token file in which `ADMIN_TOKEN` authenticates an administrator."""
    path = directory / "tokens.csv"
    path.write_text(f'{ADMIN_TOKEN},admin,1,"system:masters"\n')
    return path
