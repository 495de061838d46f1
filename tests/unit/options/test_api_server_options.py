"""Test the options for the API server's addresses, authentication, admission and limits."""

import dataclasses
from pathlib import Path

import pytest

from kube32_sim.options import Limits, OptionError, ServeOptions, format_flag_name, parse_webhook_routes


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "192.0.2.1", "example.org"])
def test_non_loopback_host_requires_authentication(host: str, tmp_path: Path) -> None:
    ServeOptions(host=host, allow_anonymous=True)
    ServeOptions(host=host, token_file=tmp_path / "tokens.csv")
    ServeOptions(host=host, tls_self_signed=True)
    ServeOptions(host=host, tls_self_signed=True, client_ca_file=tmp_path / "ca.pem")
    problem = "would give other machines administrator access without authentication"
    with pytest.raises(OptionError, match=f"^--host {host} {problem}.*--allow-anonymous"):
        ServeOptions(host=host)


@pytest.mark.parametrize("host", ["", " ", "http://a", "a:80", "*", "*.example.com", "[::1]:80", "a b", "a/b"])
def test_invalid_allowed_host_is_rejected(host: str) -> None:
    with pytest.raises(OptionError, match="--allowed-host"):
        ServeOptions(allowed_hosts=[host])


def test_route_accepts_ipv6_address() -> None:
    assert parse_webhook_routes(["a/b:1=[::1]:2"]) == {("a", "b", 1): ("::1", 2)}


@pytest.mark.parametrize("routes", ["b=h:1", "a/b=h", "a/b=https://h:1", "a/b:0=h:1", "a/b=h:70000", "a/b=h:1 a/b=h:2"])
def test_invalid_route_is_rejected(routes: str) -> None:
    with pytest.raises(OptionError, match="--webhook-route"):
        ServeOptions(webhook_routes=routes.split())


@pytest.mark.parametrize("name", [limit.name for limit in dataclasses.fields(Limits)])
def test_zero_limit_is_rejected(name: str) -> None:
    with pytest.raises(ValueError, match=rf'^invalid value "0" for {format_flag_name(name)}: must be at least '):
        Limits(**{name: 0})
