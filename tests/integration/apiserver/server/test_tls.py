"""Test TLS serving, certificate trust and handshake errors."""

import asyncio
import base64
import json
import logging
import re
import ssl
import stat
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import uvloop
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import serialization

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.server import acceptor
from kube32_sim.apiserver.server.acceptor import PLAIN_HTTP_RESPONSE
from kube32_sim.client import NODES, UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access, KubeconfigError, read_access
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Limits, OptionError, ServeOptions
from tests.support.certificates import certificates_for
from tests.support.kubectl import Kubectl
from tests.support.servers import Server
from tests.support.waiting import NEVER, WAIT_TIMEOUT


def self_signed_cluster(**options: Any) -> Engine:
    return Engine(nodes=0, controllers="none", tls_self_signed=True, **options)


async def assert_can_connect(access: Access) -> None:
    async with HttpClient(access) as client:
        assert (await client.list(NODES)).items == []


def fetch(url: str, authority: bytes | None, token: str = "") -> Any:
    context = ssl.create_default_context(cadata=authority.decode() if authority is not None else None)
    context.verify_flags |= ssl.VERIFY_X509_STRICT  # The default since Python 3.13.
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"} if token else {})
    with urllib.request.urlopen(request, context=context, timeout=WAIT_TIMEOUT) as response:
        return json.load(response)


def certificate_files(directory: Path) -> tuple[Path, Path, bytes]:
    """Write a certificate and key for 127.0.0.1, and return their paths and the CA certificate."""
    authority, chain, key = certificates_for("127.0.0.1")
    (directory / "cert.pem").write_bytes(chain)
    (directory / "key.pem").write_bytes(key)
    return directory / "cert.pem", directory / "key.pem", authority


def test_a_self_signed_server_is_trusted_by_its_kubeconfig(
    start_server: Callable[..., AbstractContextManager[Server]], tmp_path: Path
) -> None:
    with start_server("--tls-self-signed", "--nodes", "0") as server:
        assert server.url.startswith("https://127.0.0.1:")
        assert stat.S_IMODE(server.kubeconfig.stat().st_mode) == 0o600
        document = yaml.safe_load(server.kubeconfig.read_text())
        authority = base64.b64decode(document["clusters"][0]["cluster"]["certificate-authority-data"])
        token = document["users"][0]["user"]["token"]
        assert fetch(f"{server.url}/version", authority)["major"] == "1"
        assert fetch(f"{server.url}/api/v1/nodes", authority, token)["items"] == []
        assert fetch(f"{server.url}/api/v1/nodes".replace("127.0.0.1", "localhost"), authority, token)["items"] == []
        with pytest.raises(urllib.error.HTTPError, match="403") as rejected:
            fetch(f"{server.url}/api/v1/nodes", authority)
        rejected.value.close()
        home = tmp_path / "home"
        home.mkdir()
        kubectl = Kubectl(server.kubeconfig, home)
        assert "kube-system" in kubectl("get", "namespaces")
        assert kubectl("auth", "whoami", "-o", "jsonpath={.status.userInfo.username}") == "system:admin"


async def test_client_with_wrong_ca_cannot_connect(tmp_path: Path) -> None:
    _, _, other = certificate_files(tmp_path)
    async with self_signed_cluster() as cluster:
        for authority in (other, None):
            access = Access(cluster.url, cluster.access.token, authority)
            async with HttpClient(access) as client:
                with pytest.raises(UnreachableError, match="certificate verify failed"):
                    await client.list(NODES)
        await assert_can_connect(cluster.access)


async def test_certificate_validity_uses_real_time() -> None:
    async with self_signed_cluster(clock="virtual") as cluster:
        await assert_can_connect(cluster.access)
        ca = cluster.access.ca
    assert ca is not None
    not_before = x509.load_pem_x509_certificate(ca).not_valid_before_utc
    assert abs(datetime.now(UTC) - not_before) < timedelta(hours=2)


async def test_client_accepts_a_ca_without_key_usage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    add_extension = x509.CertificateBuilder.add_extension

    def add_unless_key_usage(builder: Any, extension: Any, critical: bool) -> Any:
        return builder if isinstance(extension, x509.KeyUsage) else add_extension(builder, extension, critical)

    monkeypatch.setattr(x509.CertificateBuilder, "add_extension", add_unless_key_usage)
    cert, key, authority = certificate_files(tmp_path)
    async with Engine(nodes=0, controllers="none", tls_cert=cert, tls_key=key) as cluster:
        await assert_can_connect(Access(cluster.url, cluster.access.token, authority))


async def test_server_uses_provided_certificate_and_key(tmp_path: Path) -> None:
    cert, key, authority = certificate_files(tmp_path)
    async with Engine(nodes=0, controllers="none", tls_cert=cert, tls_key=key) as cluster:
        assert (await asyncio.to_thread(fetch, f"{cluster.url}/version", authority))["major"] == "1"
        await assert_can_connect(Access(cluster.url, cluster.access.token, authority))
        with pytest.raises(urllib.error.HTTPError, match="401") as rejected:
            await asyncio.to_thread(fetch, f"{cluster.url}/api/v1/nodes", authority, "made-up")
        rejected.value.close()


@pytest.mark.parametrize(
    ("cert", "key", "message"),
    [
        ("none.pem", "key.pem", "--tls-cert {cert}: No such file or directory"),
        ("cert.pem", "none.pem", "--tls-key {key}: No such file or directory"),
        (".", "key.pem", "--tls-cert {cert}: Is a directory"),
        ("key.pem", "cert.pem", "--tls-cert {cert}: no PEM-encoded certificate found"),
        ("cert.pem", "cert.pem", "--tls-key {key}: no PEM-encoded private key found"),
        ("cert.pem", "other.pem", "--tls-cert {cert}, --tls-key {key}: the key does not match the certificate"),
        ("damaged.pem", "key.pem", "--tls-cert {cert}: the certificate is malformed"),
        ("cert.pem", "encrypted.pem", "--tls-key {key}: encrypted keys are not supported"),
    ],
)
async def test_invalid_certificate_or_key_error_names_the_file(
    tmp_path: Path, cert: str, key: str, message: str
) -> None:
    _, _, other = certificates_for("127.0.0.1")
    _, private, _ = certificate_files(tmp_path)
    (tmp_path / "other.pem").write_bytes(other)
    (tmp_path / "damaged.pem").write_text("-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----\n")
    loaded = serialization.load_pem_private_key(private.read_bytes(), None)
    encryption = serialization.BestAvailableEncryption(b"secret")
    form = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8)
    (tmp_path / "encrypted.pem").write_bytes(loaded.private_bytes(*form, encryption))
    options = ServeOptions(port=0, nodes=0, tls_cert=tmp_path / cert, tls_key=tmp_path / key)
    with pytest.raises(OptionError) as caught:
        await Engine(options).start()
    assert str(caught.value) == message.format(cert=tmp_path / cert, key=tmp_path / key)


async def test_cluster_writes_private_kubeconfig_to_requested_path(tmp_path: Path) -> None:
    path = tmp_path / "deep" / "kubeconfig"
    async with self_signed_cluster(kubeconfig=path):
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        await assert_can_connect(read_access([path]))


async def test_refused_kubeconfig_leaves_the_store_untouched(tmp_path: Path) -> None:
    (path := tmp_path / "package.json").write_text('{"name": "app"}')
    with pytest.raises(KubeconfigError, match="is not a simulator's kubeconfig"):
        await self_signed_cluster(kubeconfig=path, store=f"sqlite:{tmp_path / 'store'}").start()
    assert not (tmp_path / "store").exists()


LOOPS = [None, uvloop.new_event_loop]


@pytest.fixture(autouse=True)
def no_handshake_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the timeout from closing a connection that the server must close immediately."""
    monkeypatch.setattr(acceptor, "HANDSHAKE_TIMEOUT", NEVER)


@pytest.mark.parametrize("loop", LOOPS, ids=["asyncio", "uvloop"])
def test_plain_http_on_tls_port_returns_explanation(loop: Any, caplog: Any) -> None:
    async def run() -> None:
        async with self_signed_cluster() as cluster:
            for _ in range(2):
                reader, writer = await asyncio.open_connection("127.0.0.1", cluster.port)
                writer.write(b"GET /api HTTP/1.1\r\nHost: localhost\r\n\r\n")
                async with asyncio.timeout(WAIT_TIMEOUT):
                    assert await reader.read() == PLAIN_HTTP_RESPONSE
                writer.close()
            await assert_can_connect(cluster.access)

    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(run())
    (logged,) = (record for record in caplog.records if record.levelno >= logging.WARNING)
    assert logged.levelname == "WARNING"
    assert re.fullmatch(
        r"TLS handshake error from 127\.0\.0\.1:\d+: the client sent plain HTTP; .*https:// URL", logged.getMessage()
    )


@pytest.fixture
def tokens(tmp_path: Path) -> Path:
    (path := tmp_path / "tokens.csv").touch(0o600)
    path.write_text("secret,ann,1,system:masters\n")
    return path


@pytest.mark.parametrize("loop", LOOPS, ids=["asyncio", "uvloop"])
def test_port_with_only_a_token_file_serves_both_protocols_despite_a_silent_client(loop: Any, tokens: Path) -> None:
    limits = Limits(read_header_timeout=NEVER)

    async def run() -> None:
        async with Engine(nodes=0, controllers="none", token_file=tokens, limits=limits) as cluster:
            reader, writer = await asyncio.open_connection("127.0.0.1", cluster.port)
            assert cluster.access.server == f"https://127.0.0.1:{cluster.port}"
            await assert_can_connect(cluster.access)
            assert cluster.url == f"http://127.0.0.1:{cluster.port}"
            await assert_can_connect(Access(cluster.url, "secret"))
            with pytest.raises(ApiError, match="system:anonymous"):
                await assert_can_connect(Access(cluster.url))
        async with asyncio.timeout(WAIT_TIMEOUT):
            assert await reader.read() == b""
        writer.close()

    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(run())


async def test_silent_client_is_disconnected_after_the_header_timeout(tokens: Path) -> None:
    limits = Limits(read_header_timeout=0.1)
    async with Engine(nodes=0, controllers="none", token_file=tokens, limits=limits) as cluster:
        reader, writer = await asyncio.open_connection("127.0.0.1", cluster.port)
        async with asyncio.timeout(WAIT_TIMEOUT):
            assert await reader.read() == b""
        writer.close()


async def test_kubectl_authenticates_to_a_server_with_only_a_token_file(tokens: Path, tmp_path: Path) -> None:
    async with Engine(nodes=0, controllers="none", token_file=tokens, kubeconfig=tmp_path / "config"):
        kubectl = Kubectl(tmp_path / "config", tmp_path)
        assert await asyncio.to_thread(kubectl, "auth", "whoami", "-o=jsonpath={.status.userInfo.username}") == "ann"


@pytest.mark.parametrize("loop", LOOPS, ids=["asyncio", "uvloop"])
def test_failed_handshakes_are_logged(loop: Any, caplog: Any, tmp_path: Path) -> None:
    """Port probes are not logged, and a silent connection does not block shutdown."""
    _, _, other = certificate_files(tmp_path)

    async def run() -> None:
        async with self_signed_cluster() as cluster:
            reader, writer = await asyncio.open_connection("127.0.0.1", cluster.port)
            writer.close()
            with pytest.raises(urllib.error.URLError, match="certificate verify failed"):
                await asyncio.to_thread(fetch, cluster.url, other)
            reader, writer = await asyncio.open_connection("127.0.0.1", cluster.port)
            writer.write(b"\x00" * 20)
            async with asyncio.timeout(WAIT_TIMEOUT):
                with suppress(ConnectionError):
                    await reader.read()
            writer.close()
            reader, writer = await asyncio.open_connection("127.0.0.1", cluster.port)
            await assert_can_connect(cluster.access)
        async with asyncio.timeout(WAIT_TIMEOUT):
            with suppress(ConnectionError):
                assert await reader.read() == b""
        writer.close()

    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(run())
    logged = [record.getMessage().partition(": ")[2] for record in caplog.records if record.levelno >= logging.WARNING]
    assert logged[0] == "the client does not trust the server certificate"
    assert len(logged) == 2, logged
