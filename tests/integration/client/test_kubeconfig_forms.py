"""Test kubeconfigs in the forms that kubectl accepts, by the credentials that reach a server."""

import asyncio
import base64
import json
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kube32_sim.apimachinery.inputs.pem import load_key_pair
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import KubeconfigError, read_access
from tests.support.certificates import certificates_for
from tests.support.programs import DEFAULT_KUBECTL

CA, CERTIFICATE, KEY = certificates_for("127.0.0.1")
WRAPPED_CA = base64.encodebytes(CA).decode()
EMPTY_CLUSTER = {"proxy-url": "", "tls-server-name": None, "certificate-authority": "", "extensions": None}
EMPTY_USER = {"as": "", "as-uid": None, "as-groups": [], "auth-provider": None, "exec": None, "tokenFile": ""}
CREDENTIAL = {"apiVersion": "client.authentication.k8s.io/v1beta1", "kind": "ExecCredential", "status": {"token": "x"}}
PLUGIN = {"apiVersion": CREDENTIAL["apiVersion"], "command": "echo", "args": [json.dumps(CREDENTIAL)]}

FORMS = {
    "base64 with line breaks": ({"certificate-authority-data": WRAPPED_CA}, {}, "Bearer inline"),
    "base64 with CRLF": ({"certificate-authority-data": WRAPPED_CA.replace("\n", "\r\n")}, {}, "Bearer inline"),
    "empty and null fields": (EMPTY_CLUSTER, EMPTY_USER, "Bearer inline"),
    "tokenFile and token": ({}, {"tokenFile": "token"}, "Bearer from-file"),
    "empty tokenFile and token": ({}, {"tokenFile": "empty"}, "Bearer inline"),
    "missing tokenFile and token": ({}, {"tokenFile": "missing"}, "Bearer inline"),
    "variable without a value": ({}, {"token": "", "exec": PLUGIN | {"env": [{"name": "A"}]}}, "Bearer x"),
}
"""The changes to the cluster and to the user, and the Authorization header that kubectl 1.34 then sends."""


async def echo_authorization(request: web.BaseRequest) -> web.Response:
    """Respond with the impersonation headers, or else the credentials."""
    identity = sorted(f"{name.lower()}: {value}" for name, value in request.headers.items() if "Impersonate" in name)
    return web.json_response({"authorization": "; ".join(identity) or request.headers.get("Authorization")})


@pytest_asyncio.fixture
async def url() -> AsyncIterator[str]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, CERTIFICATE, KEY)
    server = RawTestServer(echo_authorization)
    await server.start_server(ssl=context)
    yield f"https://127.0.0.1:{server.port}"
    await server.close()


def write_kubeconfig(directory: Path, cluster: dict[str, object], users: dict[str, object]) -> Path:
    (directory / "token").write_text("from-file\n")
    (directory / "empty").touch()
    document = {
        "current-context": "a",
        "clusters": [{"name": "a", "cluster": {"certificate-authority-data": base64.b64encode(CA).decode()} | cluster}],
        "users": [{"name": name, "user": user} for name, user in users.items()],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
    }
    (directory / "config").write_text(json.dumps(document))
    return directory / "config"


async def ask_as_simulator(path: Path) -> str | None:
    async with HttpClient(read_access([path])) as client:
        return (await client.request("GET", "/who"))["authorization"]


async def ask_as_kubectl(path: Path) -> str | None:
    command = DEFAULT_KUBECTL.path(), "--kubeconfig", path, "get", "--raw", "/who"
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    return json.loads((await process.communicate())[0])["authorization"]


each_client = pytest.mark.parametrize("ask", [ask_as_simulator, pytest.param(ask_as_kubectl, marks=pytest.mark.slow)])


@each_client
@pytest.mark.parametrize("form", FORMS)
async def test_form_sends_the_expected_credentials(tmp_path: Path, url: str, form: str, ask) -> None:
    cluster, user, expected = FORMS[form]
    path = write_kubeconfig(tmp_path, {"server": url} | cluster, {"a": {"token": "inline"} | user})
    assert await ask(path) == expected


@each_client
@pytest.mark.parametrize(("scheme", "users"), [("", {"a": {"token": "inline"}}), ("http://", {})])
async def test_no_credentials_are_sent_without_a_scheme_or_a_user(tmp_path: Path, scheme: str, users, ask) -> None:
    async with RawTestServer(echo_authorization) as server:
        assert await ask(write_kubeconfig(tmp_path, {"server": f"{scheme}127.0.0.1:{server.port}"}, users)) is None


@each_client
async def test_scheme_may_be_in_capitals(tmp_path: Path, url: str, ask) -> None:
    assert await ask(write_kubeconfig(tmp_path, {"server": url.upper()}, {"a": {"token": "inline"}})) == "Bearer inline"


def test_server_option_in_capitals_keeps_the_credentials(tmp_path: Path) -> None:
    path = write_kubeconfig(tmp_path, {"server": "https://a"}, {"a": {"token": "inline"}})
    assert read_access([path], server="HTTPS://b").token == "inline"


@each_client
async def test_impersonation_fields_become_headers(tmp_path: Path, url: str, ask) -> None:
    user = {"token": "t", "as": "ann", "as-uid": "1", "as-groups": ["a", "b"], "as-user-extra": {"x.io/k": ["c", "d"]}}
    assert (await ask(write_kubeconfig(tmp_path, {"server": url}, {"a": user}))).split("; ") == [
        "impersonate-extra-x.io%2fk: c",
        "impersonate-extra-x.io%2fk: d",
        "impersonate-group: a",
        "impersonate-group: b",
        "impersonate-uid: 1",
        "impersonate-user: ann",
    ]


@each_client
@pytest.mark.parametrize("scheme", ["", "http://"])
async def test_impersonation_also_applies_without_tls(tmp_path: Path, scheme: str, ask) -> None:
    async with RawTestServer(echo_authorization) as server:
        path = write_kubeconfig(tmp_path, {"server": f"{scheme}127.0.0.1:{server.port}"}, {"a": {"as": "ann"}})
        assert await ask(path) == "impersonate-user: ann"


@pytest.mark.parametrize("line", ["token: *s3cret", "token: s3cret: x", "\ttoken: s3cret"])
def test_syntax_error_has_the_line_and_no_token(tmp_path: Path, line: str) -> None:
    path = tmp_path / "config"
    path.write_text(f"kind: Config\nusers: []\n{line}\n")
    with pytest.raises(KubeconfigError) as error:
        read_access([path])
    assert str(error.value) == f"the kubeconfig {path} is not valid YAML at line 3"


def test_second_document_is_ignored_with_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = write_kubeconfig(tmp_path, {"server": "https://a"}, {"a": {}})
    path.write_text(path.read_text() + "\n---\ncurrent-context: b\n")
    assert read_access([path]).server == "https://a"
    assert "line 2: like kubectl, kube32-sim reads only a kubeconfig's first document" in caplog.text


def test_data_that_is_not_ascii_is_refused(tmp_path: Path) -> None:
    with pytest.raises(KubeconfigError, match="not valid base64"):
        read_access([write_kubeconfig(tmp_path, {"server": "https://a", "certificate-authority-data": "é"}, {"a": {}})])
