"""Test the discovery of the machine's addresses and hostname."""

import socket

import pytest

from kube32_sim.apimachinery.util import hosts
from kube32_sim.apimachinery.util.hosts import parse_address


def test_local_addresses_exclude_loopback_link_local_and_duplicates(monkeypatch: pytest.MonkeyPatch) -> None:
    addresses = ["192.0.2.9", "127.0.0.1", "fe80::1", "192.0.2.8", "192.0.2.9"]
    monkeypatch.setattr(hosts, "_list_outbound_addresses", lambda: iter(addresses[:3]))
    monkeypatch.setattr(hosts, "_list_interface_addresses", lambda: iter(addresses[3:]))
    assert hosts.list_local_addresses() == ["192.0.2.9", "192.0.2.8"]


def test_address_discovery_returns_valid_addresses() -> None:
    assert all(
        parse_address(address) for address in (*hosts._list_outbound_addresses(), *hosts._list_interface_addresses())
    )
    assert "127.0.0.1" in hosts._list_interface_addresses() or not hasattr(socket, "AF_PACKET")


@pytest.mark.parametrize(("name", "expected"), [("Bench", "bench"), ("localhost", ""), ("a b", ""), ("", "")])
def test_local_hostname_is_normalized_or_empty(name: str, expected: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: name)
    assert hosts.get_local_hostname() == expected


@pytest.mark.parametrize(("header", "host"), [("A.b.:80", "a.b"), ("[0::1]:80", "::1"), ("a@b", ""), ("127.1", "")])
def test_host_header_is_normalized_or_empty(header: str, host: str) -> None:
    assert hosts.parse_host(header) == host


@pytest.mark.parametrize(("bound", "host"), [("0.0.0.0", "127.0.0.1"), ("::", "[::1]"), ("192.0.2.1", "192.0.2.1")])
def test_clients_reach_a_wildcard_address_on_loopback(bound: str, host: str) -> None:
    assert hosts.get_client_host(bound) == host
