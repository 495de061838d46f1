"""Exec credential plugins and `--context`."""

import asyncio
import json
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.cli import main
from kube32_sim.client import UnreachableError
from kube32_sim.client.exec_credentials import ExecPlugin, ExecPluginError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access, build_kubeconfig, find_access, read_access, write_kubeconfig
from kube32_sim.cluster.engine import Engine
from tests.support.certificates import WHOAMI, CertificateAuthority

API_VERSION = "client.authentication.k8s.io/v1beta1"


class FakePlugin:
    """A shell script that logs its input and prints a prepared credential."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        script = directory / "login"
        script.write_text('#!/bin/sh\ncd "$DIR"\necho "$KUBERNETES_EXEC_INFO" >> calls\ncat "$1"\n')
        script.chmod(0o700)

    def set_status(self, **status: Any) -> None:
        credential = {"apiVersion": API_VERSION, "kind": "ExecCredential", "status": status}
        (self.directory / "response").write_text(json.dumps(credential))

    def read_calls(self) -> list[Any]:
        return [json.loads(line) for line in (self.directory / "calls").read_text().splitlines()]

    def write_config(self, access: Access | None = None, **overrides: Any) -> Path:
        env = [{"name": "DIR", "value": str(self.directory)}]
        config = {"apiVersion": API_VERSION, "command": "./login", "args": ["response"], "env": env, **overrides}
        access = replace(access or Access("https://cluster"), token="", exec_plugin=ExecPlugin(config, {}))
        return write_kubeconfig(self.directory / "kubeconfig", access)


@pytest.fixture
def plugin(tmp_path: Path) -> FakePlugin:
    return FakePlugin(tmp_path)


@pytest.fixture
def authority(tmp_path: Path) -> CertificateAuthority:
    return CertificateAuthority(tmp_path)


@pytest.fixture
async def cluster(tmp_path: Path, authority: CertificateAuthority) -> AsyncIterator[Engine]:
    tokens = tmp_path / "tokens.csv"
    tokens.write_text("ann,ann,1,system:masters\nben,ben,2\n")
    async with Engine(nodes=0, tls_self_signed=True, token_file=tokens, client_ca_file=authority.file) as cluster:
        yield cluster


async def whoami(client: HttpClient) -> str:
    return (await client.request("POST", WHOAMI, body={}))["status"]["userInfo"]["username"]


@pytest.mark.parametrize("certificate", [False, True])
async def test_expired_credential_is_refreshed_once_and_cached(
    cluster: Engine, plugin: FakePlugin, authority: CertificateAuthority, certificate: bool
) -> None:
    def issue(user: str, lifetime: int) -> None:
        pem = authority.client(user).read_text()
        status = {"clientCertificateData": pem, "clientKeyData": pem} if certificate else {"token": user}
        plugin.set_status(**status, expirationTimestamp=format_rfc3339(cluster.clock.now() + lifetime))

    issue("ann", -1)
    async with HttpClient(read_access([plugin.write_config(cluster.access)])) as client:
        assert await whoami(client) == "ann"
        before = len(plugin.read_calls())
        issue("ben", 86400)
        assert await asyncio.gather(*(whoami(client) for _ in range(5))) == ["ben"] * 5
        assert await whoami(client) == "ben"
        assert len(plugin.read_calls()) == before + 1


async def test_client_refreshes_after_401_and_recovers_from_plugin_failure(cluster: Engine, plugin: FakePlugin) -> None:
    plugin.set_status(token="revoked")
    async with HttpClient(read_access([plugin.write_config(cluster.access)])) as client:
        with pytest.raises(ApiError, match="Unauthorized"):
            await whoami(client)
        assert len(plugin.read_calls()) == 2
        plugin.set_status()
        with pytest.raises(UnreachableError, match="credential plugin"):
            await whoami(client)
        plugin.set_status(token="ann")
        assert await whoami(client) == "ann"


async def test_refresh_runs_off_the_loop_and_survives_a_cancelled_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    plugin, release = ExecPlugin({}, {}), threading.Event()
    monkeypatch.setattr(plugin, "run", lambda: threading.current_thread().daemon and release.wait())
    first, second = (asyncio.create_task(plugin.get_credential()) for _ in range(2))
    asyncio.get_running_loop().call_soon(first.cancel)
    await asyncio.wait([first])
    release.set()
    assert await second


@pytest.mark.parametrize(
    ("config", "status", "message"),
    [
        ({"command": "no-such-plugin", "installHint": "ask Ann"}, {}, '"no-such-plugin" was not found: ask Ann'),
        ({"command": "./response"}, {}, "Permission denied"),
        ({"command": "sh", "args": ["-c", "echo log in first >&2; exit 3"]}, {}, "returned 3. log in first"),
        ({"command": "echo"}, {}, "failed to decode"),
        ({"command": "echo", "args": ["null"]}, {}, "not an ExecCredential"),
        ({"command": "echo", "args": ["{}"]}, {}, "not an ExecCredential"),
        ({"apiVersion": "client.authentication.k8s.io/v1"}, {}, "does not match"),
        ({"args": "x"}, {}, "exec.args must be"),
        ({"args": [1]}, {}, "exec.args must be"),
        ({"command": 1}, {}, "exec.command must be"),
        ({"env": 1}, {}, "exec.env must be"),
        ({"env": [{}]}, {}, "exec.env must be"),
        ({"interactiveMode": "Always"}, {}, "not a terminal"),
        ({"interactiveMode": "never"}, {}, "exec.interactiveMode must be"),
        ({}, {"token": "t\n"}, "status.token must not contain newlines"),
        ({}, {}, "neither a token nor a client certificate"),
        ({}, {"token": 1}, "status.token must be a string"),
        ({}, {"clientCertificateData": "x"}, "matching PEM pair"),
        ({}, {"clientKeyData": "x"}, "matching PEM pair"),
        ({}, {"token": "t", "expirationTimestamp": "soon"}, "not an RFC 3339 time"),
    ],
)
def test_plugin_errors_end_the_command_with_a_message(
    plugin: FakePlugin, capsys: pytest.CaptureFixture[str], config: Any, status: Any, message: str
) -> None:
    plugin.set_status(**status)
    assert main.run(["why", "p", "--kubeconfig", str(plugin.write_config(**config))]) == 1
    assert message in capsys.readouterr().err


def test_plugin_failure_on_a_terminal_is_reported(plugin: FakePlugin, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setattr(sys, "stdin", None)
    with pytest.raises(ExecPluginError, match='"false" failed'):
        read_access([plugin.write_config(command="false")])


@pytest.mark.slow
def test_plugin_does_not_consume_piped_input(plugin: FakePlugin) -> None:
    plugin.set_status(token="t")
    config = plugin.write_config(command="sh", args=["-c", 'cat >/dev/null; cat "$DIR/response"'])
    code = (
        f"from kube32_sim.client.kubeconfig import find_access; find_access(kubeconfig={str(config)!r}); print(input())"
    )
    assert subprocess.check_output([sys.executable, "-c", code], input=b"manifest\n") == b"manifest\n"


def test_plugin_receives_cluster_info(plugin: FakePlugin) -> None:
    plugin.set_status(token="t")
    read_access([plugin.write_config(Access("https://gke", ca=b"ca"), provideClusterInfo=True)])
    assert plugin.read_calls()[0]["spec"]["cluster"] == {"server": "https://gke", "certificate-authority-data": "Y2E="}


def test_context_selects_cluster_user_and_namespace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    document = build_kubeconfig(Access("http://current"))
    document["clusters"].append({"name": "c", "cluster": {"server": "https://prod"}})
    document["users"].append({"name": "u", "user": {"token": "t", "exec": {"command": "unused"}}})
    document["contexts"].append({"name": "prod", "context": {"cluster": "c", "user": "u", "namespace": "n"}})
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/config").write_text(json.dumps(document))
    assert find_access("", "", {}, context="prod") == Access("https://prod", token="t", namespace="n")
    assert find_access("other", "", {}, context="prod") == Access("https://other", token="t", namespace="n")
    in_the_clear = find_access("http://other", "", {}, context="prod")
    assert in_the_clear == Access("http://other", namespace="n", has_withheld_credentials=True)


@pytest.mark.parametrize(
    "command",
    [
        "clock show",
        "faults show",
        "kubelet --name n",
        "preview -f x",
        "preview --explain p",
        "snapshot save x",
        "snapshot load x",
        "why p",
    ],
)
def test_every_command_rejects_an_unknown_context(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", str(write_kubeconfig(tmp_path / "config", Access("http://current"))))
    assert main.run([*command.split(), "--context", "missing"]) != 0
    assert "has no context 'missing'" in capsys.readouterr().err
