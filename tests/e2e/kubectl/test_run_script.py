"""Test which cluster `run.py kubectl` reaches."""

import subprocess
import sys
from pathlib import Path

from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from tests.support.documents import user_environment
from tests.support.servers import CLONE

PRINT_SERVER = ("config", "view", "--output=jsonpath={..server}")


def run_kubectl(home: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the command as a user whose $KUBECONFIG leads to another cluster."""
    environment = user_environment(home, write_kubeconfig(home / "work", Access("http://127.0.0.1:1")))
    command = [sys.executable, CLONE / "run.py", "kubectl", *arguments]
    return subprocess.run(command, env=environment, cwd=home, capture_output=True, text=True, check=False)


def test_simulators_kubeconfig_overrides_the_variable(tmp_path: Path) -> None:
    write_kubeconfig(tmp_path / ".kube/kube32-sim", Access("http://127.0.0.1:2"))
    assert run_kubectl(tmp_path, *PRINT_SERVER).stdout == "http://127.0.0.1:2"


def test_option_selects_another_kubeconfig(tmp_path: Path) -> None:
    write_kubeconfig(tmp_path / "second", Access("http://127.0.0.1:3"))
    result = run_kubectl(tmp_path, "--kubeconfig", "second", *PRINT_SERVER)
    assert result.stdout == "http://127.0.0.1:3"
    assert result.stderr == ""


def test_no_other_server_is_tried_before_serve_has_run(tmp_path: Path) -> None:
    result = run_kubectl(tmp_path, "get", "nodes")
    assert result.returncode == 1
    assert "serve` first" in result.stderr
    assert result.stderr.endswith("kube32-sim: no such file or directory\n")
