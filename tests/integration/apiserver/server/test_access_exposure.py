"""Test that files, listen addresses, token comparison and response headers expose nothing sensitive."""

import asyncio
import logging
from pathlib import Path

import pytest

from kube32_sim.apis.core.service_account_tokens import SigningKey
from kube32_sim.apiserver.authentication.authenticator import read_tokens, select_kubeconfig_token
from kube32_sim.apiserver.filters.security_headers import DENY_ALL_CSP
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator
from kube32_sim.apiserver.server.exposure import check_exposure
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError, ServeOptions
from tests.support.wire import RawConnection

TOKENS = 'root,admin,1,"system:masters"\nother,ann,2\nroot,eve,3\n'


def write_token_file(directory: Path, mode: int) -> Path:
    path = directory / "tokens.csv"
    path.write_text(TOKENS)
    path.chmod(mode)
    return path


@pytest.mark.parametrize(("mode", "warned"), [(0o600, False), (0o640, False), (0o644, True), (0o666, True)])
def test_world_readable_token_file_logs_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, mode: int, warned: bool
) -> None:
    path = write_token_file(tmp_path, mode)
    read_tokens(path)
    warning = f"--token-file {path}: the file is world-readable; protect it with `chmod 600`"
    assert (warning in caplog.messages) is warned


def test_duplicate_token_logs_warning_and_last_entry_wins(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = write_token_file(tmp_path, 0o600)
    assert read_tokens(path)[b"root"].name == "eve"
    assert caplog.messages == [f"--token-file {path}, line 3: duplicates the token of admin"]


def test_rbac_token_file_without_admin_logs_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "tokens.csv"
    for tokens, mode, warns in (
        ("t,ann,1\nu,ben,2,devs\n", "RBAC", True),
        ("t,ann,1\nu,ben,2,devs\n", "", False),
        ("t,ann,1\nu,ben,2,devs\n", "AlwaysAllow,RBAC", False),
        ('t,ann,1\nu,ben,2,"devs,system:masters"\n', "RBAC", False),
    ):
        path.write_text(tokens)
        path.chmod(0o600)
        caplog.clear()
        token = select_kubeconfig_token(read_tokens(path), ServeOptions(token_file=path, authorization_mode=mode))
        assert token == (b"u" if "masters" in tokens else b"t")
        expected = f"--token-file {path}: no user is in the group system:masters; the kubeconfig uses the token of"
        assert [message.startswith(expected) for message in caplog.messages] == [True] * warns
        ending = f"the token of ann, who may lack permissions with --authorization-mode={mode}"
        assert all(message.endswith(ending) for message in caplog.messages)


def test_tokens_are_compared_by_digest_only(tmp_path: Path) -> None:
    tokens = BearerTokenAuthenticator(read_tokens(write_token_file(tmp_path, 0o600)), lambda: 0.0, None, SigningKey())  # type: ignore[arg-type]
    assert not any(b"root" in digest or b"other" in digest for digest in tokens._users)
    results = [
        tokens.authenticate_token(token) for token in ("other", "othe", "other2", "OTHER", "", "\udce9", "x" * 60_000)
    ]
    assert [result.user.name if result and result.user else None for result in results] == ["ann", *[None] * 6]
    other = BearerTokenAuthenticator(
        {b"other": read_tokens(tmp_path / "tokens.csv")[b"other"]}, lambda: 0.0, None, SigningKey()
    )  # type: ignore[arg-type]
    assert not set(other._users) & set(tokens._users)  # each authenticator has its own digest key


def test_localhost_resolving_to_public_address_is_rejected() -> None:
    options = ServeOptions(host="localhost")
    check_exposure(options, ["127.0.0.1", "::1"])
    with pytest.raises(
        OptionError, match=r"--host: localhost resolves to 192\.0\.2\.1, which other machines can reach"
    ):
        check_exposure(options, ["127.0.0.1", "192.0.2.1"])


def test_public_address_without_tls_logs_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    check_exposure(ServeOptions(host="0.0.0.0", allow_anonymous=True), ["0.0.0.0"])
    check_exposure(ServeOptions(host="0.0.0.0", token_file=tmp_path), ["0.0.0.0"])
    check_exposure(ServeOptions(host="0.0.0.0", tls_self_signed=True), ["0.0.0.0"])
    check_exposure(ServeOptions(), ["127.0.0.1"])
    assert [message.partition(" ")[0] for message in caplog.messages] == ["anyone", "remote"]


async def test_loopback_server_logs_no_warning(caplog: pytest.LogCaptureFixture) -> None:
    options = ServeOptions(host="127.0.0.1", port=0, nodes=0, controllers="none")
    caplog.set_level(logging.WARNING)
    async with Engine(options):
        await asyncio.to_thread(lambda: None)
    assert caplog.messages == []


@pytest.mark.sample(5)
@pytest.mark.parametrize(
    "path",
    [
        "/", "/api", "/apis/apps/v1", "/healthz", "/readyz?verbose", "/metrics", "/version", "/openapi/v2", "/nowhere",
        "/openid/v1/jwks", "/api/v1/namespaces", "/api/v1/namespaces/nobody", "/api/v1/namespaces/default/pods/p/log",
        "/favicon.ico",
    ],
)  # fmt: skip
async def test_responses_have_security_headers(wire: RawConnection, path: str) -> None:
    response = await wire("GET", path)
    assert response.header("Content-Security-Policy") == DENY_ALL_CSP
    assert response.header("X-Content-Type-Options") == "nosniff"
    assert {"cache-control", "server"} & set(response.headers) == {"cache-control"}
    assert "html" not in response.header("Content-Type")
    assert not [name for name in response.headers if name.startswith("access-control-")]


async def test_errors_and_watches_have_security_headers(wire: RawConnection) -> None:
    rejected = await wire("GET", "/api", Host="evil.example", Origin="http://evil.example")
    assert (rejected.status, rejected.header("Content-Security-Policy")) == (403, DENY_ALL_CSP)
    await wire.send_request("GET", "/api/v1/namespaces?watch=1")
    assert (await wire.read_head()).header("X-Content-Type-Options") == "nosniff"


@pytest.mark.parametrize("junk", [b"<script>x</script>\r\n\r\n", b"GET /<b>x HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n"])
async def test_malformed_request_response_has_security_headers(wire: RawConnection, junk: bytes) -> None:
    await wire.send(junk)
    response = await wire.read_response()
    assert (response.status, response.header("Content-Security-Policy")) == (400, DENY_ALL_CSP)
    assert response.header("Content-Type").startswith(("text/plain", "application/json"))
