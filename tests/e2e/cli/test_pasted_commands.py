"""Paste the commands that the product advises into a shell whose KUBECONFIG and ~/.kube/config select a decoy."""

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.client.kubeconfig import CONTEXT_NAME, build_kubeconfig, read_access, write_kubeconfig
from kube32_sim.testing import Kube32
from tests.support import objects
from tests.support.decoy import Decoy, running_decoy
from tests.support.documents import user_environment
from tests.support.servers import CLONE
from tests.support.waiting import WAIT_TIMEOUT

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs a POSIX shell")

ODD_NAME = "Ann's team (dev) $HOME"
EXPLANATIONS = "/apis/sim.kube32.io/v1alpha1/explanations"


@dataclass(frozen=True)
class Shell:
    decoy: Decoy
    environment: dict[str, str]

    def run(self, line: str, *, succeeds: bool = True) -> str:
        result = subprocess.run(
            ["sh", "-c", line], capture_output=True, text=True, env=self.environment, check=False, timeout=WAIT_TIMEOUT
        )
        assert (result.returncode == 0) == succeeds, f"{line}\n{result.stderr}"
        return result.stdout + result.stderr

    def paste(self, message: str) -> str:
        """Run the last command in a message, which must not reach the decoy."""
        output = self.run(find_command(message))
        assert self.decoy.requests == []
        return output


def find_command(message: str) -> str:
    return str(re.findall(r"`([^`]+)`", message)[-1])


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    program = tmp_path / "bin/kube32-sim"
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m kube32_sim "$@"\n')
    program.chmod(0o755)
    with running_decoy(tmp_path / "home") as decoy:
        environment = user_environment(tmp_path / "home", decoy.kubeconfig)
        yield Shell(decoy, environment | {"PATH": f"{program.parent}{os.pathsep}{environment['PATH']}"})


@pytest.fixture(params=[False, True], ids=["plain", "tls"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Kube32]:
    with Cluster(clock="virtual", tls_self_signed=request.param) as started:
        yield hold_node(started)


def hold_node(cluster: Kube32) -> Kube32:
    """Leave the Node `held` waiting for a finalizer, for which `why` advises a command."""
    cluster.create(objects.with_metadata(objects.manifest("Node", "held"), finalizers=["example.com/hold"]))
    cluster.delete("node/held")
    return cluster


def has_held_node(cluster: Kube32) -> bool:
    return "held" in [node["metadata"]["name"] for node in cluster.list("nodes")]


def ask_as_dashboard(shell: Shell, kubeconfig: str | Path) -> str:
    """Return the hint about the Node `held`, as the server words it."""
    body = shlex.quote(json.dumps({"spec": {"object": {"kind": "Node", "name": "held"}}}))
    output = shell.run(f"echo {body} | kubectl --kubeconfig {kubeconfig} create --raw {EXPLANATIONS} -f -")
    return str(json.loads(output)["status"]["hints"][0])


def test_command_without_a_cluster_reaches_the_decoy(shell: Shell) -> None:
    shell.run("kubectl get --raw /apis")
    assert shell.decoy.requests == ["GET /apis"]


@pytest.mark.parametrize(
    "why",
    [
        pytest.param("env -u KUBECONFIG kube32-sim why node/held", id="default"),
        pytest.param("kube32-sim why node/held --kubeconfig {file}", id="option"),
        pytest.param("cd ~ && kube32-sim why node/held --kubeconfig .kube/kube32-sim", id="relative"),
        pytest.param("KUBECONFIG=$KUBECONFIG:{file} kube32-sim why node/held --context {name}", id="list"),
        pytest.param("KUBECONFIG={file} kube32-sim why node/held --context {name} --server {url}", id="other address"),
    ],
)
def test_command_of_why_connects_as_why_did(shell: Shell, cluster: Kube32, tmp_path: Path, why: str) -> None:
    access = read_access([Path(cluster.kubeconfig)])
    write_kubeconfig(tmp_path / "home/.kube/kube32-sim", access)
    (tmp_path / ODD_NAME).write_text(json.dumps(build_kubeconfig(access, ODD_NAME)))
    file, name = shlex.quote(str(tmp_path / ODD_NAME)), shlex.quote(ODD_NAME)

    shell.paste(shell.run(why.format(file=file, name=name, url=cluster.url)))
    assert not has_held_node(cluster)


def test_command_of_why_with_only_a_url_reads_no_kubeconfig(shell: Shell) -> None:
    with Cluster(clock="virtual") as cluster:
        output = shell.run(f"kube32-sim why node/held --server {hold_node(cluster).url}")
        shell.decoy.kubeconfig.write_text("not a kubeconfig")
        shell.paste(output)
        assert not has_held_node(cluster)


def test_command_stays_with_its_cluster_when_the_current_context_changes(shell: Shell, cluster: Kube32) -> None:
    output = shell.run(f"kube32-sim why node/held --kubeconfig {cluster.kubeconfig}")
    merged = shell.run(f"KUBECONFIG=$KUBECONFIG:{cluster.kubeconfig} kubectl config view --raw")
    Path(cluster.kubeconfig).write_text(merged)
    shell.paste(output)
    assert not has_held_node(cluster)


def test_command_in_the_dashboard_reaches_the_cluster(shell: Shell, cluster: Kube32) -> None:
    shell.paste(ask_as_dashboard(shell, cluster.kubeconfig))
    assert not has_held_node(cluster)


def test_command_of_a_failed_wait_reaches_only_its_own_cluster(shell: Shell, cluster: Kube32) -> None:
    pod = objects.with_metadata(objects.named_pod("held"), finalizers=["example.com/hold"])
    with cluster.copy() as other:
        for each in cluster, other:
            each.create(pod)
            each.delete("pod/held")
        with pytest.raises(TimeoutError) as failure:
            cluster.wait_for("pod/held", "delete", timeout="1m")
        shell.paste(str(failure.value))
        assert cluster.list("pods") == []
        assert len(other.list("pods")) == 1


def test_command_in_a_warning_reaches_the_cluster(shell: Shell, cluster: Kube32) -> None:
    cluster.create(objects.named_pod("silent"))
    cluster.advance("5s")
    warning = shell.run(f"kubectl --kubeconfig {cluster.kubeconfig} logs silent")
    assert shell.paste(warning).startswith("pod/silent in default: ")


def test_other_user_of_a_shared_server_learns_no_path_or_token(shell: Shell, tmp_path: Path) -> None:
    tokens = tmp_path / "tokens.csv"
    tokens.write_text("secret-of-ann,ann,1,system:masters\nsecret-of-ben,ben,2,developers\n")
    tokens.chmod(0o600)
    with Cluster(clock="virtual", token_file=tokens, kubeconfig=tmp_path / "private") as cluster:
        access = replace(read_access([Path(hold_node(cluster).kubeconfig)]), token="secret-of-ben")
        kubeconfig = write_kubeconfig(tmp_path / "ben", access)
        command = find_command(ask_as_dashboard(shell, kubeconfig))
        assert command.startswith(f"kubectl --context kube32-sim --server {access.server} patch node held ")

        assert CONTEXT_NAME in shell.run(command, succeeds=False)
        assert shell.decoy.requests == []
        shell.run(f"KUBECONFIG={kubeconfig} {command}")
        assert not has_held_node(cluster)


def test_command_in_the_log_quotes_a_context(shell: Shell, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    kubeconfig = tmp_path / "my config"
    with Cluster(clock="virtual", kubeconfig=kubeconfig):
        kubectl = f"kubectl --kubeconfig {shlex.quote(str(kubeconfig))} config"
        shell.run(f"{kubectl} set-context {shlex.quote(ODD_NAME)} --cluster kube32-sim --namespace dev")
    with Cluster(clock="virtual", kubeconfig=kubeconfig):
        assert shell.paste(caplog.text) == f'Context "{ODD_NAME}" modified.\n'


@pytest.mark.slow
def test_commands_in_the_manifests_reach_the_default_simulator(shell: Shell, tmp_path: Path) -> None:
    paths = [CLONE / f"manifests/{name}.yaml" for name in ("i2c-scan", "oversized-pod", "sensor", "services", "blinky")]
    with Cluster(clock="virtual", kubeconfig=tmp_path / "home/.kube/kube32-sim") as cluster:
        cluster.apply(paths)
        cluster.advance("1m")
        for path in paths:
            for command in re.findall(r"^# +(kubectl .*)", path.read_text(), re.M):
                shell.run(command.removesuffix(" -w"))
        assert cluster.list("deployments") == []
    assert shell.decoy.requests == []
