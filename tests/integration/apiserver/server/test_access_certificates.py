"""Test client certificate authentication and its interaction with tokens."""

import asyncio
import http.client
import json
import re
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import pytest_asyncio
from cryptography.x509.oid import ExtendedKeyUsageOID

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apiserver.authentication.client_certificates import CREDENTIAL_ID_KEY, configure_tls
from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError, ServeOptions
from tests.support.certificates import WHOAMI, CertificateAuthority
from tests.support.kubectl import Kubectl
from tests.support.waiting import WAIT_TIMEOUT


@pytest.fixture
def authority(tmp_path: Path) -> CertificateAuthority:
    return CertificateAuthority(tmp_path)


@pytest_asyncio.fixture
async def rbac_cluster(authority: CertificateAuthority, tmp_path: Path) -> AsyncIterator[Engine]:
    """Start an RBAC cluster that accepts tokens and client certificates."""
    tokens = tmp_path / "tokens.csv"
    tokens.write_text('root,admin,1,"system:masters"\n')
    options = ServeOptions(
        port=0, nodes=0, controllers="none", tls_self_signed=True, client_ca_file=authority.file, token_file=tokens,
        authorization_mode="RBAC",
    )  # fmt: skip
    async with Engine(options) as cluster:
        yield cluster


def send_request(
    cluster: Engine, client: Path | None, path: str = WHOAMI, token: str = "", **tls_settings: Any
) -> tuple[int, Any]:
    """Send a request on a new TLS connection, and return the status code and body."""
    assert cluster.access.ca is not None
    context = ssl.create_default_context(cadata=cluster.access.ca.decode())
    for name, value in tls_settings.items():
        setattr(context, name, value)
    if client is not None:
        context.load_cert_chain(client)
    connection = http.client.HTTPSConnection("127.0.0.1", cluster.port, context=context, timeout=WAIT_TIMEOUT)
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
        connection.request("POST" if path == WHOAMI else "GET", path, json.dumps(review), headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read())
    finally:
        connection.close()


async def whoami(cluster: Engine, client: Path | None, token: str = "") -> Any:
    code, response = await asyncio.to_thread(send_request, cluster, client, token=token)
    return response["status"]["userInfo"] if code == 201 else code


async def test_certificate_subject_becomes_user(rbac_cluster: Engine, authority: CertificateAuthority) -> None:
    info = await whoami(rbac_cluster, authority.client("ann", ["devs", "testers"], uid="u-1"))
    assert (info["username"], info["uid"]) == ("ann", "u-1")
    assert info["groups"] == ["devs", "testers", "system:authenticated"]
    assert info["extra"][CREDENTIAL_ID_KEY][0].startswith("X509SHA256=")


async def test_certificate_user_is_authorized_by_rbac(rbac_cluster: Engine, authority: CertificateAuthority) -> None:
    plain, admin = authority.client("ann", ["devs"]), authority.client("eve", ["system:masters"])
    codes = [
        (await asyncio.to_thread(send_request, rbac_cluster, certificate, "/api/v1/namespaces"))[0]
        for certificate in (plain, admin, None)
    ]
    assert codes == [403, 200, 403]


async def test_certificate_takes_precedence_over_token(rbac_cluster: Engine, authority: CertificateAuthority) -> None:
    ann = authority.client("ann")
    assert (await whoami(rbac_cluster, ann, "root"))["username"] == "ann"
    assert (await whoami(rbac_cluster, ann, "unknown"))["username"] == "ann"
    assert (await whoami(rbac_cluster, None, "root"))["username"] == "admin"
    assert (await whoami(rbac_cluster, None, "unknown"), await whoami(rbac_cluster, None)) == (401, 403)


async def test_certificate_does_not_exempt_websocket_from_origin_check(
    rbac_cluster: Engine, authority: CertificateAuthority
) -> None:
    """A browser presents its client certificate for the requests of any page."""
    context = ssl.create_default_context(cadata=(rbac_cluster.access.ca or b"").decode())
    context.load_cert_chain(authority.client("eve", ["system:masters"]))
    url = f"{rbac_cluster.url}/api/v1/namespaces?watch=1"
    async with aiohttp.ClientSession() as session:
        await (await session.ws_connect(url, ssl=context)).close()
        with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
            await session.ws_connect(url, ssl=context, origin="http://localhost")
        token = {"Authorization": "Bearer root"}
        await (await session.ws_connect(url, ssl=context, origin="http://localhost", headers=token)).close()


async def test_certificate_without_common_name_is_ignored(
    rbac_cluster: Engine, authority: CertificateAuthority
) -> None:
    nameless = authority.client("", ["system:masters"])
    assert await whoami(rbac_cluster, nameless) == 403
    assert (await whoami(rbac_cluster, nameless, "root"))["username"] == "admin"


@pytest.mark.sample(2)
@pytest.mark.parametrize("case", ["foreign", "expired", "not-yet-valid", "server", "same-ca-name"])
async def test_invalid_certificate_fails_handshake(
    rbac_cluster: Engine, authority: CertificateAuthority, tmp_path: Path, case: str, caplog: pytest.LogCaptureFixture
) -> None:
    other = tmp_path / "other"
    other.mkdir()
    bad = {
        "foreign": lambda: CertificateAuthority(tmp_path, "authority2").client("eve", ["system:masters"]),
        "expired": lambda: authority.client("eve", ["system:masters"], days=(-3, -2)),
        "not-yet-valid": lambda: authority.client("eve", ["system:masters"], days=(1, 2)),
        "server": lambda: authority.client("eve", ["system:masters"], usage=ExtendedKeyUsageOID.SERVER_AUTH),
        # An untrusted CA with the same name as the trusted one.
        "same-ca-name": lambda: CertificateAuthority(other).client("eve", ["system:masters"]),
    }[case]()
    with pytest.raises((ssl.SSLError, ConnectionError, http.client.RemoteDisconnected)):
        await asyncio.to_thread(send_request, rbac_cluster, bad)
    with pytest.raises((ssl.SSLError, ConnectionError, http.client.RemoteDisconnected)):
        await asyncio.to_thread(send_request, rbac_cluster, bad, maximum_version=ssl.TLSVersion.TLSv1_2)
    message = r"TLS handshake error from 127\.0\.0\.1:\d+: the client certificate is invalid: .+ \(--client-ca-file\)"
    assert re.fullmatch(message, caplog.messages[-1]) or case not in ("foreign", "expired")  # logging is rate-limited


async def test_certificate_expiry_is_checked_after_handshake(
    rbac_cluster: Engine, authority: CertificateAuthority, monkeypatch: pytest.MonkeyPatch
) -> None:
    ann = authority.client("ann")
    later = RealClock().now() + 3 * 86400
    assert (await whoami(rbac_cluster, ann))["username"] == "ann"
    monkeypatch.setattr(RealClock, "now", lambda self: later)
    assert await whoami(rbac_cluster, ann) == 401
    assert (await whoami(rbac_cluster, ann, "root"))["username"] == "admin"


async def test_certificate_grants_full_access_without_rbac(
    authority: CertificateAuthority,
) -> None:
    async with Engine(nodes=0, controllers="none", tls_self_signed=True, client_ca_file=authority.file) as cluster:
        ann = authority.client("ann")
        assert (await asyncio.to_thread(send_request, cluster, ann, "/api/v1/namespaces"))[0] == 200
        assert (await asyncio.to_thread(send_request, cluster, None, "/api/v1/namespaces"))[0] == 403
        assert (await whoami(cluster, None, cluster.access.token))["username"] == "system:admin"


async def test_certificate_is_ignored_without_client_ca(authority: CertificateAuthority) -> None:
    async with Engine(nodes=0, controllers="none", tls_self_signed=True) as cluster:
        assert await whoami(cluster, authority.client("eve", ["system:masters"])) == 403


async def test_kubectl_authenticates_with_certificate(
    rbac_cluster: Engine, authority: CertificateAuthority, tmp_path: Path
) -> None:

    ann = authority.client("ann", ["devs"])
    access = Access(rbac_cluster.url, ca=rbac_cluster.access.ca)
    kubectl = Kubectl(write_kubeconfig(tmp_path / "config", access), tmp_path)
    arguments = ["--client-certificate", str(ann), "--client-key", str(ann), "auth", "whoami", "-o"]
    groups = await asyncio.to_thread(lambda: kubectl(*arguments, "jsonpath={.status.userInfo.groups}"))
    assert groups == '["devs","system:authenticated"]'


def test_configure_tls_requires_tls_1_2_and_disables_renegotiation() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.MINIMUM_SUPPORTED
    configure_tls(context, None)
    assert context.minimum_version == ssl.TLSVersion.TLSv1_2
    assert context.options & ssl.OP_NO_RENEGOTIATION


async def test_self_signed_server_applies_tls_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[object] = []
    monkeypatch.setattr(
        "kube32_sim.cluster.credentials.configure_tls", lambda context, authorities: seen.append(authorities)
    )
    async with Engine(nodes=0, controllers="none", tls_self_signed=True):
        assert seen == [None]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (None, "No such file or directory"),
        ("nothing", "no PEM-encoded certificate found"),
        ("-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----\n", "the certificate is malformed"),
    ],
)
async def test_unusable_client_ca_file_is_reported(tmp_path: Path, text: str | None, message: str) -> None:
    path = tmp_path / "ca.pem"
    if text is not None:
        path.write_text(text)
    options = ServeOptions(port=0, nodes=0, controllers="none", tls_self_signed=True, client_ca_file=path)
    with pytest.raises(OptionError) as caught:
        await Engine(options).start()
    assert str(caught.value) == f"--client-ca-file {path}: {message}"
