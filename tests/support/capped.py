"""Run code in a process with limited memory and CPU time, so that a missing limit cannot hang the machine."""

import json
import subprocess
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any

from tests.support.servers import CLONE, WORKLOAD_TIMEOUT, command_environment

MAX_MEMORY_BYTES = 3 << 30
MAX_CPU_SECONDS = 30


def run_capped(function: Callable[..., Any], *arguments: Any) -> Any:
    """Return the result of a module's function. The arguments and the result must be JSON values."""
    result = _run(function.__module__, function.__name__, arguments)
    assert result.returncode == 0, f"exit status {result.returncode}: {result.stderr}"
    return json.loads(result.stdout)


def run_capped_command(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `kube32-sim ARGUMENTS`."""
    return _run(__name__, _run_command.__name__, arguments)


def _run(module: str, name: str, arguments: tuple[Any, ...]) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", __name__, module, name, json.dumps(arguments)]
    variables = command_environment()
    return subprocess.run(
        command, capture_output=True, text=True, cwd=CLONE, env=variables, check=False, timeout=WORKLOAD_TIMEOUT
    )


def _run_command(*arguments: str) -> None:
    sys.exit(import_module("kube32_sim.cli.main").main(list(arguments)))


def _main(module: str, name: str, arguments: str) -> None:
    import resource  # Windows lacks this module.

    resource.setrlimit(resource.RLIMIT_CPU, (MAX_CPU_SECONDS, MAX_CPU_SECONDS))
    if sys.platform == "linux":  # macOS refuses this limit.
        resource.setrlimit(resource.RLIMIT_AS, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))
    print(json.dumps(getattr(import_module(module), name)(*json.loads(arguments))))


if __name__ == "__main__":
    _main(*sys.argv[1:])
