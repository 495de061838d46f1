"""Test that examples/operators/test_with_pytest.py works when copied out of this repository."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.operators import OPERATORS
from tests.support.servers import command_environment
from tests.support.waiting import WORKLOAD_TIMEOUT

DISABLE_PLUGINS = [
    word for plugin in ("cacheprovider", "schemathesis", "kube32_sim") for word in ("-p", f"no:{plugin}")
]
"""Our own plugin is disabled because the example does not use it and one test shadows the package."""


def run_copy(directory: Path) -> tuple[int, str]:
    """Copy the example to `directory`, run it, and return the exit code and output."""
    shutil.copy(OPERATORS / "test_with_pytest.py", directory)
    shutil.copytree(OPERATORS / "blinky", directory / "blinky", dirs_exist_ok=True)
    result = subprocess.run(
        [sys.executable, "-m", "pytest", *DISABLE_PLUGINS, "test_with_pytest.py"],
        check=False,
        capture_output=True,
        text=True,
        cwd=directory,
        env=command_environment(),
        timeout=WORKLOAD_TIMEOUT,
    )
    return result.returncode, result.stdout


@pytest.mark.slow
def test_example_passes_outside_the_repository(tmp_path: Path) -> None:
    code, output = run_copy(tmp_path)
    assert (code, "1 passed" in output) == (0, True), output


@pytest.mark.slow
def test_example_reports_server_startup_error(tmp_path: Path) -> None:
    (tmp_path / "kube32_sim.py").write_text("raise SystemExit('out of order today')\n")
    code, output = run_copy(tmp_path)
    assert (code, "AssertionError: out of order today" in output) == (1, True), output
