"""Test that a server without credentials serves only its own user and root.

Only root can create another user's socket. So most tests make the server trust nobody, which makes this process the
other user.
"""

import json
import os
import socket
import struct
import sys

import pytest

from kube32_sim import Cluster
from kube32_sim.apiserver.authentication import local_users
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.testing.kubelet_checks import runner
from tests.support.handles import run_in_cluster
from tests.support.objects import namespaced_config_map
from tests.support.wire import request_once

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux names the owner of a connection")

SECRETS = "/api/v1/secrets"
CONFIG_MAPS_PATH = "/api/v1/namespaces/default/configmaps"
UNUSED_UID = 54321


@pytest.fixture
def trust_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_users, "list_trusted_users", tuple)


def get_status(client: socket.socket, address: tuple[str, int]) -> int:
    """Connect a socket, and return the status of a request for the Secrets."""
    client.connect(address)
    client.sendall(f"GET {SECRETS} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
    with client.makefile("rb") as response:
        return int(response.readline().split()[1])


@pytest.mark.parametrize("options", [{}, {"strict": True}, {"profile": "kubernetes"}], ids=str)
async def test_other_user_gets_only_the_public_paths(trust_nobody, options) -> None:
    async with Engine(nodes=0, clock="virtual", **options) as cluster:
        for path in ("/healthz", "/livez", "/readyz", "/version"):
            assert (await request_once(cluster.port, "GET", path)).status == 200
        for path in (SECRETS, f"{SECRETS}?watch=true", "/metrics", "/api", "/apis/sim.kube32.io/v1alpha1/clocks"):
            assert (await request_once(cluster.port, "GET", path, Authorization="Bearer any")).status == 403

        refused = await request_once(cluster.port, "POST", CONFIG_MAPS_PATH, namespaced_config_map("a"))
        assert refused.status == 403
        assert "--allow-anonymous" in refused.json()["message"]
        assert "kube32_allow_anonymous = true" in refused.json()["message"]
        assert not (await cluster.client.list(CONFIG_MAPS, "default", field_selector="metadata.name=a")).items


async def test_refused_discovery_has_a_warning_that_kubectl_prints(trust_nobody) -> None:
    async with Engine(nodes=0, clock="virtual") as cluster:
        assert "--allow-anonymous" in (await request_once(cluster.port, "GET", "/api")).header("warning")


@pytest.mark.parametrize("option", ["allow_anonymous", "tls_self_signed"])
async def test_option_or_credentials_admit_another_user(trust_nobody, option) -> None:
    async with Engine(nodes=0, clock="virtual", **{option: True}) as cluster, HttpClient(cluster.access) as client:
        assert (await client.request("GET", SECRETS))["kind"] == "SecretList"


async def test_cluster_of_check_kubelet_admits_another_user(trust_nobody) -> None:
    async with runner._build_cluster() as cluster:
        assert (await request_once(cluster.port, "GET", SECRETS)).status == 200


@pytest.mark.parametrize(
    ("host", "family", "target"),
    [
        ("127.0.0.1", socket.AF_INET, "127.0.0.1"),
        ("127.0.0.2", socket.AF_INET, "127.0.0.2"),
        ("::1", socket.AF_INET6, "::1"),
        ("127.0.0.1", socket.AF_INET6, "::ffff:127.0.0.1"),  # Java connects like this.
    ],
)
def test_owner_is_found_for_each_kind_of_address(monkeypatch, host, family, target) -> None:
    try:
        socket.create_server(("::1" if family == socket.AF_INET6 else host, 0), family=family).close()
    except OSError:
        pytest.skip("this machine has no IPv6")
    with Cluster(nodes=0, host=host) as cluster, socket.socket(family) as client:
        assert get_status(client, (target, cluster.port)) == 200
    monkeypatch.setattr(local_users, "list_trusted_users", tuple)
    with Cluster(nodes=0, host=host) as cluster, socket.socket(family) as client:
        assert get_status(client, (target, cluster.port)) == 403


@pytest.mark.skipif(sys.platform == "linux" and os.geteuid() != 0, reason="only root can give a socket away")
def test_socket_of_another_uid_is_refused() -> None:
    with Cluster(nodes=0) as cluster, socket.socket() as client:
        os.fchown(client.fileno(), UNUSED_UID, -1)
        assert get_status(client, ("127.0.0.1", cluster.port)) == 403


def test_root_is_trusted_by_another_users_server(monkeypatch) -> None:
    monkeypatch.setattr(local_users.unmocked_os, "geteuid", lambda: UNUSED_UID)
    assert local_users.list_trusted_users() == (UNUSED_UID, 0)


def send_write(port: int, name: str) -> socket.socket:
    """Send a request to create a ConfigMap. A server in the caller's event loop cannot accept it meanwhile."""
    body = json.dumps(namespaced_config_map(name))
    head = f"POST {CONFIG_MAPS_PATH} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json\r\n"
    client = socket.create_connection(("127.0.0.1", port), timeout=30)
    client.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
    return client


def close(client: socket.socket, *, is_reset: bool) -> None:
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_reset, 0))
    client.close()


@pytest.fixture
def denials(monkeypatch: pytest.MonkeyPatch) -> list[str | None]:
    """The decision about each connection. Its client has left, and may do so before a handler could tell."""
    found, find = [], local_users.LocalUsers.find_denial

    def record(*args: object) -> str | None:
        found.append(find(*args))
        return found[-1]

    monkeypatch.setattr(local_users.LocalUsers, "find_denial", record)
    return found


@pytest.mark.parametrize("is_reset", [False, True])
def test_write_on_a_closed_connection_is_refused_with_one_warning(caplog, denials, is_reset) -> None:
    async def send_and_leave() -> None:
        for number in range(20):
            close(send_write(cluster.port, f"lost-{number}"), is_reset=is_reset)

    with Cluster(nodes=0) as cluster:
        run_in_cluster(cluster, send_and_leave())
        with send_write(cluster.port, "kept") as client:
            assert client.recv(12) == b"HTTP/1.0 201"
        assert [each["metadata"]["name"] for each in cluster.list("configmaps") if "lost" in str(each)] == []
    assert denials == [local_users.CLOSED_DENIAL] * 20 + [None]
    (warning,) = caplog.messages
    assert warning.startswith(f"POST {CONFIG_MAPS_PATH} was refused: the client closed its connection")
    assert "read the response" in warning


async def test_allow_anonymous_admits_a_closed_connection(caplog) -> None:
    async with Engine(nodes=0, clock="virtual", allow_anonymous=True) as cluster:
        send_write(cluster.port, "sent").close()
        await request_once(cluster.port, "GET", "/version")
        assert (await cluster.client.list(CONFIG_MAPS, "default", field_selector="metadata.name=sent")).items
    assert caplog.messages == []


async def test_closed_probe_or_read_gets_no_warning(caplog) -> None:
    async with Engine(nodes=0, clock="virtual") as cluster:
        for data in (b"", f"GET {SECRETS} HTTP/1.0\r\n\r\n".encode()):
            with socket.create_connection(("127.0.0.1", cluster.port)) as client:
                client.sendall(data)
        await request_once(cluster.port, "GET", "/version")
    assert caplog.messages == []


async def test_client_that_can_still_read_has_an_owner(denials) -> None:
    async with Engine(nodes=0, clock="virtual") as cluster:
        with socket.socket() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
            client.connect(("127.0.0.1", cluster.port))
            client.shutdown(socket.SHUT_WR)
            await request_once(cluster.port, "GET", "/version")
    assert denials == [None, None]


async def test_client_that_the_kernel_does_not_know_is_admitted_only_while_it_is_connected(
    trust_nobody, denials, monkeypatch
) -> None:
    build_request = local_users._build_request
    monkeypatch.setattr(local_users, "_build_request", lambda _, server: build_request("127.0.0.99", server))
    async with Engine(nodes=0, clock="virtual") as cluster:
        send_write(cluster.port, "lost").close()
        assert (await request_once(cluster.port, "GET", SECRETS)).status == 200
    assert denials == [local_users.CLOSED_DENIAL, None]


async def test_system_that_cannot_tell_admits_everyone(trust_nobody, monkeypatch) -> None:
    monkeypatch.setattr(local_users, "_NETLINK_SOCK_DIAG", 999)
    async with Engine(nodes=0, clock="virtual") as cluster:
        assert (await request_once(cluster.port, "GET", SECRETS)).status == 200
