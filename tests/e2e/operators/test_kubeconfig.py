"""Test examples/operators/kubeconfig.sh."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
import yaml

from tests.support.documents import user_environment
from tests.support.kubectl import Kubectl
from tests.support.operators import OPERATORS
from tests.support.waiting import WAIT_TIMEOUT

SCRIPT = OPERATORS / "kubeconfig.sh"


def run_script(admin: Path, home: Path, *arguments: str) -> tuple[int, str]:
    """Run the script in `home` and return its exit code and stderr."""
    result = subprocess.run(
        ["sh", str(SCRIPT), *arguments],
        check=False,
        capture_output=True,
        text=True,
        cwd=home,
        env=user_environment(home, admin),
        timeout=WAIT_TIMEOUT,
    )
    return result.returncode, result.stderr


@pytest.mark.slow
def test_kubeconfig_contains_only_the_service_account(admin: Kubectl) -> None:
    before = admin.kubeconfig.read_text()
    assert run_script(admin.kubeconfig, admin.home, "-n", "kube-public", "default", "it") == (0, "")
    kubeconfig = admin.home / "it"
    assert kubeconfig.stat().st_mode & 0o777 == 0o600
    config = yaml.safe_load(kubeconfig.read_text())
    assert [user["name"] for user in config["users"]] == ["default"]
    assert [context["context"]["namespace"] for context in config["contexts"]] == ["kube-public"]
    name = "-o=jsonpath={.status.userInfo.username}"
    assert Kubectl(kubeconfig, admin.home)("auth", "whoami", name) == "system:serviceaccount:kube-public:default"
    assert admin.kubeconfig.read_text() == before


def test_script_writes_no_file_for_missing_service_account(admin: Kubectl) -> None:
    result = run_script(admin.kubeconfig, admin.home, "nobody", "it")
    assert result == (1, 'error: failed to create token: serviceaccounts "nobody" not found\n')
    assert not list(admin.home.glob("it*"))


def test_script_writes_no_file_for_plain_http_server(admin: Kubectl) -> None:
    config = yaml.safe_load(admin.kubeconfig.read_text())
    config["clusters"][0]["cluster"] = {"server": "http://127.0.0.1:1"}
    plain = admin.home / "plain"
    plain.write_text(yaml.safe_dump(config))
    code, stderr = run_script(plain, admin.home, "default", "it")
    assert (code, stderr.endswith("start the simulator with --tls-self-signed\n")) == (1, True), stderr
    assert not list(admin.home.glob("it*"))
