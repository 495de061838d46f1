"""As in kubectl, any certificate of the server's chain can serve as the kubeconfig's CA."""

import asyncio
import ssl
import subprocess
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from kube32_sim.apimachinery.inputs.pem import load_key_pair
from kube32_sim.client import UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from tests.support.certificates import DAY, NOW, PEM
from tests.support.programs import DEFAULT_KUBECTL

KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("root", "intermediate", "server", "sibling")}


def issue(name: str, issuer: str) -> bytes:
    names = [x509.Name.from_rfc4514_string(f"CN={text}") for text in (issuer, name)]
    builder = x509.CertificateBuilder(
        *names, KEYS[name].public_key(), x509.random_serial_number(), NOW - DAY, NOW + DAY
    )
    builder = builder.add_extension(x509.BasicConstraints(ca=name != "server", path_length=None), critical=True)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    return builder.sign(KEYS[issuer], hashes.SHA256()).public_bytes(PEM)


CERTIFICATES = {
    "root": issue("root", "root"),
    "intermediate": issue("intermediate", "root"),
    "server": issue("server", "intermediate"),
    "sibling": issue("sibling", "root"),
}
CHAIN = ["root", "intermediate", "server"]


@pytest_asyncio.fixture
async def access() -> AsyncIterator[Access]:
    async def handle(request: web.BaseRequest) -> web.Response:
        return web.json_response({"major": "1"})

    key = KEYS["server"].private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, CERTIFICATES["server"] + CERTIFICATES["intermediate"], key)
    server = RawTestServer(handle)
    await server.start_server(ssl=context)
    yield Access(f"https://127.0.0.1:{server.port}", server_name="server")
    await server.close()


@pytest.mark.parametrize("anchor", CHAIN)
async def test_certificate_of_the_chain_is_trusted(access: Access, anchor: str) -> None:
    async with HttpClient(replace(access, ca=CERTIFICATES[anchor])) as client:
        assert await client.request("GET", "/version") == {"major": "1"}


async def test_other_intermediate_of_the_same_root_is_not_trusted(access: Access) -> None:
    async with HttpClient(replace(access, ca=CERTIFICATES["sibling"])) as client:
        with pytest.raises(UnreachableError, match="certificate verify failed"):
            await client.request("GET", "/version")


async def test_trusted_server_certificate_must_still_match_the_name(access: Access) -> None:
    async with HttpClient(replace(access, ca=CERTIFICATES["server"], server_name="other")) as client:
        with pytest.raises(UnreachableError, match="Hostname mismatch"):
            await client.request("GET", "/version")


@pytest.mark.slow
@pytest.mark.parametrize(("anchor", "exit_code"), [("root", 0), ("intermediate", 0), ("server", 0), ("sibling", 1)])
async def test_kubectl_trusts_the_same_certificates(
    access: Access, tmp_path: Path, anchor: str, exit_code: int
) -> None:
    (tmp_path / "ca.pem").write_bytes(CERTIFICATES[anchor])
    (tmp_path / "config").touch()
    command = [DEFAULT_KUBECTL.path(), "get", "--raw=/version", f"--server={access.server}", "--token=x"]
    command += [f"--kubeconfig={tmp_path}/config", f"--certificate-authority={tmp_path}/ca.pem"]
    result = await asyncio.to_thread(subprocess.run, [*command, "--tls-server-name=server"], capture_output=True)
    assert result.returncode == exit_code, result.stderr
