"""Run the script in docs/install.md.

The server inherits the script's stderr, so a test would time out if the script left the server running.
"""

import subprocess
from pathlib import Path

import pytest

from tests.support.documents import Page, blocks, user_environment
from tests.support.servers import CLONE
from tests.support.waiting import WAIT_TIMEOUT

pytestmark = pytest.mark.slow


def run_recipe(home: Path, changes: dict[str, str]) -> subprocess.CompletedProcess[str]:
    [script] = blocks(Page("docs/install.md").text, "bash")
    for old, new in changes.items():
        assert old in script
        script = script.replace(old, new)
    environment = user_environment(home, home / "none") | {"TMPDIR": str(home)}
    command = ["bash", "-c", script]
    return subprocess.run(
        command, capture_output=True, text=True, cwd=CLONE, env=environment, check=False, timeout=WAIT_TIMEOUT
    )


def test_recipe_runs_its_commands_once_the_server_is_ready(tmp_path: Path) -> None:
    result = run_recipe(tmp_path, {})
    assert result.returncode == 0, result.stderr
    assert result.stdout == "deployment.apps/blinky created\ndeployment.apps/blinky condition met\n"


def test_recipe_fails_if_a_command_fails(tmp_path: Path) -> None:
    result = run_recipe(tmp_path, {"blinky.yaml": "missing.yaml"})
    assert result.returncode == 1
    assert 'the path "manifests/missing.yaml" does not exist' in result.stderr


def test_recipe_fails_without_waiting_if_the_server_exits(tmp_path: Path) -> None:
    result = run_recipe(tmp_path, {"--port 0": "--port 0 --board abacus", "-t 60": "-t 86400"})
    assert result.returncode == 1
    assert "abacus" in result.stderr
    assert "kube32-sim did not start" in result.stderr


def test_recipe_fails_if_the_server_never_becomes_ready(tmp_path: Path) -> None:
    result = run_recipe(tmp_path, {"kube32-sim serve": "python -c 'import signal; signal.pause()'", "-t 60": "-t 1"})
    assert result.returncode == 1
    assert result.stderr == "kube32-sim did not start\n"
