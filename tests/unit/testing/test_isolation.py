"""Test which addresses the isolation of tests refuses, and its private home directory."""

from __future__ import annotations

import asyncio
import json
import os
import socket
import sys
import tempfile
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock, patch

import pytest
import uvloop

from kube32_sim.client.kubeconfig import Access
from kube32_sim.testing.isolation import connections
from kube32_sim.testing.isolation.connections import ConnectionGuard, IsolationError
from kube32_sim.testing.isolation.defaults import Defaults, Target


@pytest.fixture
def guard(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ConnectionGuard:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", os.pathsep.join(["missing", "other", "config"]))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "::1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "6")
    # The guard never removes its patches, so let `monkeypatch` make them.
    monkeypatch.setattr(connections, "setattr", monkeypatch.setattr, raising=False)
    return ConnectionGuard()


@pytest.fixture
def defaults(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Defaults]:
    """Defaults that leave the client libraries of this process alone, and whose variables are restored."""
    (tmp_path / "notes").touch()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr("kube32_sim.testing.isolation.defaults.sys", Namespace(modules={}, platform="linux"))
    with patch.dict(os.environ, HOME=str(tmp_path)):
        yield Defaults(Namespace())


@pytest.fixture
def port() -> Iterator[int]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener.getsockname()[1]


def protect(guard: ConnectionGuard, url: str, field: str = "server") -> None:
    clusters = [None, {"cluster": {"server": "https://[:bad"}}, {"cluster": {field: url}}]
    users = [{"name": "user", "user": {"exec": {"command": "touch", "args": ["logged-in"]}}}]
    Path("config").write_text(json.dumps({"clusters": clusters, "users": users}, indent="\t"))
    guard.install()
    assert not Path("logged-in").exists()


@pytest.mark.parametrize("listed", ["https://localhost", "127.0.0.1", "https://0.0.0.0"])
@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
def test_server_is_refused_under_each_of_its_names(guard: ConnectionGuard, port: int, listed: str, host: str) -> None:
    with socket.create_connection((host, port)) as earlier:
        protect(guard, f"{listed}:{port}")
        with pytest.raises(IsolationError):
            earlier.sendall(b"request")
    with pytest.raises(IsolationError):
        socket.socket().connect_ex((host, port))


@pytest.mark.parametrize(
    ("field", "url", "port"),
    [
        ("server", "https://Prod.invalid/k8s", 443),
        ("proxy-url", "socks5://me:hunter2@prod.invalid", 1080),
        ("server", "https://prod.invalid.", 443),
    ],
)
def test_name_is_refused_before_it_is_resolved(guard: ConnectionGuard, field: str, url: str, port: int) -> None:
    protect(guard, url, field)
    with pytest.raises(IsolationError):
        socket.getaddrinfo(b"prod.invalid", port)
    assert "hunter2" not in guard.pop_refusals()


def test_address_of_the_surrounding_cluster_is_refused(guard: ConnectionGuard) -> None:
    guard.install()
    with pytest.raises(IsolationError, match="KUBERNETES_SERVICE_HOST"):
        socket.create_connection(("::1", 6))


def test_uvloop_cannot_connect(guard: ConnectionGuard, port: int) -> None:
    protect(guard, f"https://localhost:{port}")
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner, pytest.raises(IsolationError):
        runner.run(asyncio.open_connection("127.0.0.1", port))


@pytest.mark.parametrize("line", [b"CONNECT prod.invalid:80 HTTP/1.1", b"GET http://prod.invalid/api HTTP/1.1"])
def test_request_through_a_general_proxy_is_refused(guard: ConnectionGuard, port: int, line: bytes) -> None:
    protect(guard, "http://prod.invalid")
    with socket.create_connection(("127.0.0.1", port)) as proxy, pytest.raises(IsolationError):
        proxy.sendall(line)


def test_own_cluster_is_allowed_on_a_listed_port(guard: ConnectionGuard, port: int) -> None:
    protect(guard, f"https://127.0.0.1:{port}")
    guard.own_ports.add(port)
    with socket.create_connection(("localhost", port)) as connection:
        connection.sendall(b"request")


def test_other_host_is_allowed_on_a_listed_port(guard: ConnectionGuard, port: int) -> None:
    protect(guard, f"https://a..invalid:{port}")  # This name fails to resolve without a DNS query.
    socket.create_connection(("127.0.0.1", port)).close()
    assert guard.pop_refusals() == ""


def test_other_host_is_refused_on_the_port_of_an_own_cluster(guard: ConnectionGuard, port: int) -> None:
    protect(guard, f"https://127.0.0.2:{port}")
    guard.own_ports.add(port)
    with pytest.raises(IsolationError):
        socket.socket().connect_ex(("127.0.0.2", port))


def test_server_is_foreign_unless_the_plugin_started_it(guard: ConnectionGuard, port: int) -> None:
    Path("config").write_text(json.dumps({"clusters": [{"cluster": {"server": f"https://localhost:{port}"}}]}))
    assert guard.has_foreign_servers()
    guard.own_ports.add(port)
    assert not guard.has_foreign_servers()


def test_unix_socket_is_allowed(guard: ConnectionGuard) -> None:
    guard.install()
    with socket.create_server("socket", family=socket.AF_UNIX), socket.socket(socket.AF_UNIX) as connection:
        assert connection.connect_ex("socket") == 0


@pytest.mark.parametrize("content", [b"", b"\xff\x00", b"{", b"[]", b"clusters: 3", b"a: 2020-99-99"])
def test_malformed_file_does_not_hide_the_next_one(guard: ConnectionGuard, content: bytes) -> None:
    Path("other").write_bytes(content)
    protect(guard, "https://prod.invalid")
    with pytest.raises(IsolationError):
        socket.getaddrinfo("prod.invalid", 443)


@pytest.mark.parametrize("method", ["connect", "send"])
def test_event_loop_of_windows_is_guarded(
    guard: ConnectionGuard, port: int, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    proactor = type("IocpProactor", (), {method: lambda *_: None})
    monkeypatch.setitem(sys.modules, "asyncio.windows_events", Namespace(IocpProactor=proactor))
    with socket.create_connection(("127.0.0.1", port)) as connection:
        protect(guard, f"https://127.0.0.1:{port}")
        with pytest.raises(IsolationError):
            getattr(proactor(), method)(connection, ("127.0.0.1", port))


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("pathlib.Path.symlink_to", Mock(side_effect=PermissionError)),
        ("kube32_sim.testing.isolation.defaults.sys.platform", "win32"),
    ],
)
def test_home_is_unchanged_without_links(
    defaults: Defaults, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, value: object
) -> None:
    monkeypatch.setattr(name, value)
    defaults.enter()
    assert os.environ["HOME"] == str(tmp_path)
    assert "no-simulated-cluster" in Path(os.environ["KUBECONFIG"]).read_text()


def test_fork_does_not_change_the_home_of_its_parent(defaults: Defaults, tmp_path: Path) -> None:
    defaults.enter()
    parent_config = Path.home() / ".kube/config"
    with patch("os.getpid", return_value=-1), defaults.lead_to(Target(tmp_path / "notes")):
        assert (Path.home() / ".kube/config").readlink() == tmp_path / "notes"
        assert "no-simulated-cluster" in parent_config.read_text()


def test_library_that_is_still_being_imported_is_configured(defaults: Defaults) -> None:
    module = Namespace(Configuration=type("Configuration", (), {"_default": None}))
    with patch("kube32_sim.testing.isolation.defaults.sys.modules", {"kubernetes.client.configuration": module}):
        defaults.enter()
    assert module.Configuration._default.host == connections.NOWHERE


def test_library_gets_the_credentials_of_a_cluster_only_while_it_runs(defaults: Defaults, tmp_path: Path) -> None:
    module = Namespace(Configuration=type("Configuration", (), {"_default": None}))
    access = Access("https://127.0.0.1:1", token="secret", ca=b"certificate")
    with patch("kube32_sim.testing.isolation.defaults.sys.modules", {"kubernetes.client.configuration": module}):
        with defaults.lead_to(Target(tmp_path / "notes", access)):
            configuration = module.Configuration._default
        assert module.Configuration._default.api_key == {}
    assert configuration.host == "https://127.0.0.1:1"
    assert configuration.api_key == {"authorization": "Bearer secret", "BearerToken": "Bearer secret"}
    assert Path(configuration.ssl_ca_cert).read_bytes() == b"certificate"


@pytest.mark.parametrize(
    "name",
    ["KUBERNETES_MASTER", "HELM_KUBEAPISERVER", "K8S_AUTH_HOST", "KUBE_CONFIG_PATH", "KUBE_CONFIG_PATHS", "KUBE_HOST"],
)
def test_variable_that_selects_a_cluster_is_removed(defaults: Defaults, name: str) -> None:
    os.environ[name] = "production"
    defaults.enter()
    assert name not in os.environ
