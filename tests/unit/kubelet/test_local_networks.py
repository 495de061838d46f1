"""Test which addresses and Service names lead to local programs."""

import socket
import sys
from typing import Any

import pytest

from kube32_sim.kubelet.runtime.local import host_network
from kube32_sim.kubelet.runtime.local.host_network import HostNetwork, describe_port_user
from kube32_sim.kubelet.runtime.local.listeners import Listener, find_own_addresses
from kube32_sim.kubelet.runtime.local.services import Backend, LocalService, find_local_service, format_hosts_entries

OWN, OTHER = 1, 2
CONTAINER = {"name": "main", "ports": [{"name": "http", "containerPort": 80}]}
POD = {
    "metadata": {"namespace": "shop", "name": "db-0", "uid": "1", "labels": {"app": "db"}},
    "spec": {"hostname": "db-0", "subdomain": "db", "containers": [CONTAINER]},
}
SAME = {"port": 80, "targetPort": "http"}
MAPPED = {"port": 443, "targetPort": 8443}


@pytest.mark.parametrize(
    ("sockets", "expected"),
    [
        ([], []),
        ([("0.0.0.0", OWN)], ["127.0.0.1"]),
        ([("::", OWN)], ["127.0.0.1", "::1"]),
        ([("192.0.2.1", OWN)], []),
        ([("::", OWN), ("0.0.0.0", None)], ["::1"]),
        ([("0.0.0.0", OWN), ("127.0.0.1", OTHER)], []),
        ([("0.0.0.0", OWN), ("0.0.0.0", OTHER)], []),
        ([("127.0.0.1", OWN), ("0.0.0.0", OTHER)], ["127.0.0.1"]),
    ],
)
def test_address_is_used_only_if_nothing_else_can_answer(
    sockets: list[tuple[str, int | None]], expected: list[str]
) -> None:
    assert find_own_addresses([Listener(address, 80, owner) for address, owner in sockets], 80, [OWN]) == expected


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("10:22:22 listen tcp :9443: bind: address already in use", "port 9443"),
        ("error while attempting to bind on address ('0.0.0.0', 9443): address already in use", "port 9443"),
        ("cannot reach db:9443", ""),
    ],
)
def test_clash_on_an_undeclared_port_is_found_in_the_log(
    output: str, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host_network, "list_listeners", lambda _: [Listener("::", port, None) for port in (22, 9443)])
    explanation = HostNetwork().explain_failure(describe_port_user(POD, CONTAINER), output)
    assert explanation.partition(" is in use")[0] == expected


@pytest.mark.skipif(sys.platform != "linux", reason="Other systems scan for each connection.")
async def test_owner_of_a_port_is_looked_up_once_for_each_socket(monkeypatch: pytest.MonkeyPatch) -> None:
    network = HostNetwork()
    network.users[OWN] = describe_port_user(POD, CONTAINER)
    owners = [OWN, None]
    monkeypatch.setattr(host_network, "list_listeners", lambda _: [Listener("127.0.0.1", port, owners.pop(0))])
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        for _ in range(3):
            (await network.connect("1", port)).close()
            server.accept()[0].close()
    with socket.create_server(("127.0.0.1", port)), pytest.raises(ConnectionRefusedError, match="outside this cluster"):
        await network.connect("1", port)


def find_service(namespace: str = "shop", *, is_isolated: bool = False, **spec: Any) -> LocalService | None:
    service = {"metadata": {"namespace": namespace, "name": "db"}, "spec": {"selector": {"app": "db"}, **spec}}
    return find_local_service(service, [Backend(POD, is_isolated)])


@pytest.mark.parametrize(
    ("fields", "names", "problem"),
    [
        ({"ports": [SAME]}, ["db"], ""),
        ({"ports": [SAME, MAPPED]}, ["db"], "its port 443 differs from its target port 8443"),
        ({"ports": [MAPPED]}, [], "its port 443 differs from its target port 8443"),
        ({"ports": [MAPPED], "clusterIP": "None"}, ["db", "db-0.db"], ""),
        ({"ports": [SAME], "is_isolated": True}, [], "its pods have `network: isolated`"),
    ],
)
def test_service_resolves_if_one_of_its_ports_works(fields: dict[str, Any], names: list[str], problem: str) -> None:
    local = find_service(**fields)
    assert local is not None
    assert (list(local.names), local.problem) == (names, problem)


@pytest.mark.parametrize("fields", [{"namespace": "other"}, {"selector": {}}, {"type": "ExternalName"}])
def test_service_that_selects_no_local_program_is_ignored(fields: dict[str, Any]) -> None:
    assert find_service(ports=[SAME], **fields) is None


def test_short_name_resolves_only_in_the_services_namespace() -> None:
    local = find_service(ports=[SAME])
    assert local is not None
    outsider = {"metadata": {"namespace": "other", "name": "client"}, "spec": {}}
    names = {"db", "db.shop", "db.shop.svc", "db.shop.svc.cluster.local"}
    assert names - set(format_hosts_entries(POD, [local]).split()) == set()
    assert names - set(format_hosts_entries(outsider, [local]).split()) == {"db"}
