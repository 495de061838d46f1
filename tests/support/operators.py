"""Run the example operators as subprocesses that authenticate as ServiceAccounts."""

import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.support.kubectl import Kubectl
from tests.support.servers import CLONE, command_environment
from tests.support.waiting import WAIT_TIMEOUT, until

OPERATORS = CLONE / "examples/operators"
OPERATOR_SERVER_OPTIONS = (
    *("--profile", "kubernetes"),
    *("--authorization-mode", "RBAC", "--tls-self-signed", "--nodes", "esp32-s3=2,esp32-c3=1"),
    *("--reconcile-interval", "100ms", "--lease-check-interval", "100ms"),
)
"""Server options with RBAC, TLS and short reconcile intervals."""


@dataclass
class Operator:
    """A running operator process and its log file."""

    process: subprocess.Popen[bytes]
    log: Path

    def read_log(self) -> str:
        return self.log.read_text()

    def wait_for_log(self, text: str) -> None:
        """Wait until the log contains `text`."""
        until(lambda: text in self.read_log() or self._has_exited(), f"{text!r} is logged")
        assert text in self.read_log(), self.read_log()

    def _has_exited(self) -> bool:
        return self.process.poll() is not None

    def stop(self) -> int:
        """Send SIGTERM and return the exit code."""
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(WAIT_TIMEOUT)

    def kill(self) -> None:
        """Send SIGKILL, so that the operator cannot clean up."""
        self.process.kill()
        self.process.wait(WAIT_TIMEOUT)


def kubeconfig_of(kubectl: Kubectl, account: str) -> Path:
    """Write a kubeconfig whose only credential is a token for the ServiceAccount."""
    config = yaml.safe_load(kubectl.kubeconfig.read_text())
    config["users"] = [{"name": account, "user": {"token": kubectl("create", "token", account).strip()}}]
    for context in config["contexts"]:
        context["context"]["user"] = account
    path = kubectl.home / f"{account}.kubeconfig"
    path.write_text(yaml.safe_dump(config))
    return path


@contextmanager
def running_operator(kubeconfig: Path, *arguments: str, log: str = "operator") -> Iterator[Operator]:
    """Run `python ARGUMENTS` for the duration of the block, with its output in `<log>.log`."""
    path = kubeconfig.parent / f"{log}.log"
    environment = command_environment(KUBECONFIG=str(kubeconfig), PYTHONUNBUFFERED="1")
    environment.setdefault("USER", "operator")  # kopf fails under a user ID without a name.
    with path.open("wb") as output:
        process = subprocess.Popen(
            [sys.executable, *arguments],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            env=environment,
            cwd=CLONE,
        )
    try:
        yield Operator(process, path)
    finally:
        if process.poll() is None:
            process.terminate()
            try:
                process.wait(WAIT_TIMEOUT)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def kopf(file: str, *options: str) -> Sequence[str]:
    """Return the arguments that run a kopf operator in the `default` namespace, standalone by default."""
    return ("-m", "kopf", "run", "--namespace", "default", *(options or ("--standalone",)), str(OPERATORS / file))
