"""Run the real helm binary with an isolated home directory."""

import json
import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.programs import SINGLE_THREADED
from tests.support.waiting import WAIT_TIMEOUT

_WATCH_CANCELED_PATTERN = re.compile(
    r"^[IE]\d{4} .* reflector\.go:\d+\] .*: context canceled(\\\"\)|\") .*\n?", re.MULTILINE
)


def filter_stderr(stderr: str) -> str:
    """Remove the `context canceled` lines that client-go sometimes logs when it stops its own watch."""
    return _WATCH_CANCELED_PATTERN.sub("", stderr)


@dataclass(frozen=True)
class Helm:
    """A callable helm command with a fixed kubeconfig, namespace and home directory."""

    binary: str
    major: int
    kubeconfig: Path
    home: Path
    namespace: str

    def __call__(self, *arguments: str) -> str:
        """Run helm, require success and return stdout."""
        result = self.run(*arguments)
        assert result.returncode == 0, (
            f"helm {' '.join(arguments)}: {result.returncode}\n{result.stdout}{result.stderr}"
        )
        return result.stdout

    def run_without_warnings(self, *arguments: str) -> str:
        """Run helm, require success without warnings and return stdout."""
        result = self.run(*arguments)
        warnings = filter_stderr(result.stderr)
        assert (result.returncode, warnings) == (0, ""), f"helm {' '.join(arguments)}\n{result.stdout}{result.stderr}"
        return result.stdout

    def fails(self, *arguments: str) -> str:
        """Run helm, require failure and return stderr."""
        result = self.run(*arguments)
        assert result.returncode != 0, f"helm {' '.join(arguments)} succeeded:\n{result.stdout}"
        return result.stderr

    def json(self, *arguments: str) -> Any:
        return json.loads(self.run_without_warnings(*arguments, "-o", "json"))

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        environment = {
            name: value for name, value in os.environ.items() if not name.startswith(("KUBE", "HELM", "XDG"))
        }
        return subprocess.run(
            [self.binary, f"--kubeconfig={self.kubeconfig}", f"--namespace={self.namespace}", *arguments],
            check=False,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=environment | SINGLE_THREADED | {"HOME": str(self.home)},
            cwd=self.home,
            timeout=WAIT_TIMEOUT,
        )
