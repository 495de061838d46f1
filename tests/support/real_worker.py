"""Find kube32's host simulator, which `KUBE32_BIN` names, and build the commands that run it as a worker.

The program listens on every address without authentication. So a test runs it, together with its server, in a command
that `in_private_network` has wrapped. That needs Linux with user namespaces, `unshare` and `ip`.
"""

import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import cast

import pytest

from kube32_sim.options.serve import FirmwareName
from tests.support.waiting import WAIT_TIMEOUT


def find_program() -> Path:
    """Return the program's path. Skip the calling test if `KUBE32_BIN` is not set, and fail it if that is wrong."""
    if not os.environ.get("KUBE32_BIN"):
        pytest.skip("set KUBE32_BIN to the path of kube32's host simulator")
    program = Path(os.environ["KUBE32_BIN"]).absolute()
    if not (program.is_file() and os.access(program, os.X_OK)):
        pytest.fail(f"KUBE32_BIN names {program}, which is not an executable file", pytrace=False)
    return program


def in_private_network(command: Sequence[str]) -> list[str]:
    """Return a command that runs `command` in a new network namespace, which has only loopback."""
    return ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *command]


def read_firmware(program: Path) -> FirmwareName:
    """Return the value of `--firmware` that goes with the program. The baseline has no `--version`."""
    command = in_private_network([str(program), "--version"])
    result = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_TIMEOUT, check=False)
    if "Usage: kube32-sim" in result.stdout + result.stderr:
        return "baseline"
    release = re.search(r"(\d+\.\d+)\.\d+", result.stdout)
    assert release, f"{program} did not print its version: {result.stdout}{result.stderr}"
    return cast("FirmwareName", release[1])


def build_worker_command(program: Path, url: str, name: str, data_directory: Path | str) -> list[str]:
    """Return the command of a worker that joins the server at `url`, and serves its pods on a free port."""
    options = {"role": "worker", "join": url, "node-name": name, "data-dir": data_directory, "pod-port": 0}
    return [str(program), *(word for option, value in options.items() for word in (f"--{option}", str(value)))]
