"""Test resistance to malformed and forged tokens, proxy headers, path traversal and request smuggling."""

import base64
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.client import Resource
from kube32_sim.cluster.engine import Engine
from tests.support.certificates import WHOAMI
from tests.support.wire import RawResponse, connected, request_once

SECRETS = "/api/v1/namespaces/default/secrets"
REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
ADMIN_TOKEN, USER_TOKEN = "root-token", "ann-token"
ENCODED_TOKEN = base64.b64encode(ADMIN_TOKEN.encode()).decode()


@pytest_asyncio.fixture
async def rbac_cluster(tmp_path: Path) -> AsyncIterator[Engine]:
    """Start an RBAC cluster with an admin, an unprivileged user and a Secret."""
    tokens = tmp_path / "tokens.csv"
    tokens.write_text(f'{ADMIN_TOKEN},admin,1,"system:masters"\n{USER_TOKEN},ann,2\n')
    async with Engine(nodes=0, controllers="none", token_file=tokens, authorization_mode="RBAC") as cluster:
        await cluster.client.create(
            Resource("", "v1", "secrets"), "default", {"metadata": {"name": "s"}, "stringData": {"k": "treasure"}}
        )
        yield cluster


async def send(
    cluster: Engine, path: str, headers: dict[str, str], method: str = "GET", body: Any = None
) -> RawResponse:
    """Send a request without validating or normalizing its headers."""
    return await request_once(cluster.port, method, path, body, **headers)


async def whoami(cluster: Engine, headers: dict[str, str]) -> str:
    response = await send(cluster, WHOAMI, headers, "POST", {})
    return response.json()["status"]["userInfo"]["username"] if response.status == 201 else f"{response.status}"


MALFORMED_AUTHORIZATIONS = [
    "", "Bearer", "Bearer ", "Basic cm9vdC10b2tlbjo=", ADMIN_TOKEN, f"Token {ADMIN_TOKEN}",
    f"Bearer{ADMIN_TOKEN}", f"Bearer={ADMIN_TOKEN}",
    f"Bearer\t{ADMIN_TOKEN}", f"Bearer {ADMIN_TOKEN}x", f"Bearer {ADMIN_TOKEN[:-1]}",
    f"Bearer {ADMIN_TOKEN.upper()}", f'Bearer "{ADMIN_TOKEN}"',
    f"Bearer x, Bearer {ADMIN_TOKEN}", f"Bearer {ADMIN_TOKEN},{ADMIN_TOKEN}",
    f"Bearer {ADMIN_TOKEN} {ADMIN_TOKEN}", f"Bearer \xa0{ADMIN_TOKEN}",
    f"Bearer {ADMIN_TOKEN}\xe9", "Bearer " + "x" * 10_000, "Bearer " + "." * 2_000, "Bearer " + "e30." * 2_000,
    "Bearer null", "Bearer undefined", "Bearer {}", "Bearer *", "Negotiate x", "Digest username=admin",
]  # fmt: skip


async def test_malformed_authorization_headers_are_rejected(rbac_cluster: Engine) -> None:
    for authorization in MALFORMED_AUTHORIZATIONS:
        headers = {"Authorization": authorization}
        response = await send(rbac_cluster, SECRETS, headers)
        assert response.status in (400, 401, 403), authorization
        assert b"treasure" not in response.body
        assert (await send(rbac_cluster, "/api/v1/namespaces", headers, "POST", {})).status in (400, 401, 403), (
            authorization
        )


async def test_first_of_two_authorization_headers_is_used(rbac_cluster: Engine) -> None:
    """This matches Go, so a proxy that checks only the first header cannot be bypassed."""
    async with connected(rbac_cluster.port) as wire:
        for first, second, code in ((USER_TOKEN, ADMIN_TOKEN, 403), (ADMIN_TOKEN, USER_TOKEN, 200)):
            lines = f"Authorization: Bearer {first}\r\nAuthorization: Bearer {second}\r\n"
            await wire.send(f"GET {SECRETS} HTTP/1.1\r\nHost: localhost\r\n{lines}\r\n".encode())
            assert (await wire.read_response()).status == code


def build_jwt(header: Any, claims: Any, signature: bytes = b"") -> str:
    parts = (json.dumps(header).encode(), json.dumps(claims).encode(), signature)
    return ".".join(base64.urlsafe_b64encode(part).rstrip(b"=").decode() for part in parts)


async def test_forged_service_account_tokens_are_rejected(rbac_cluster: Engine) -> None:
    path = "/api/v1/namespaces/kube-system/serviceaccounts"
    admin = {"Authorization": f"Bearer {ADMIN_TOKEN}"}
    assert (await send(rbac_cluster, path, admin, "POST", {"metadata": {"name": "robot"}})).status == 201
    issued = await send(rbac_cluster, f"{path}/robot/token", admin, "POST", {"spec": {}})
    valid: str = issued.json()["status"]["token"]
    assert await whoami(rbac_cluster, {"Authorization": f"Bearer {valid}"}) == "system:serviceaccount:kube-system:robot"
    parts = valid.split(".")
    header, claims = (json.loads(base64.urlsafe_b64decode(part + "==")) for part in parts[:2])
    other = {**claims, "sub": "system:serviceaccount:kube-system:admin"}
    forged = [
        build_jwt({**header, "alg": "none"}, claims),
        build_jwt({**header, "alg": "None"}, claims),
        build_jwt({"alg": "none"}, claims),
        build_jwt({**header, "alg": "HS256"}, claims, b"x" * 32),
        build_jwt({**header, "alg": ["RS256"]}, claims, b"x" * 256),
        build_jwt({**header, "kid": "../../etc/passwd"}, claims, b"x" * 256),
        build_jwt({**header, "kid": None}, claims, b"x" * 256),
        build_jwt({**header, "jwk": {"kty": "oct"}}, claims, b""),
        build_jwt(header, other, base64.urlsafe_b64decode(parts[2] + "==")),
        build_jwt(header, {**claims, "exp": 9e99}, base64.urlsafe_b64decode(parts[2] + "==")),
        build_jwt([], claims), build_jwt(header, []), build_jwt(header, {"iss": claims["iss"]}),
        f"{valid}.", f".{valid}", f"{valid}x", f"{valid}=", f"{parts[0]}.{parts[1]}.", f"{parts[0]}.{parts[1]}",
        f"{parts[0]}..{parts[2]}", f"{parts[0]}\xa0.{parts[1]}.{parts[2]}",
        f"{parts[0]}.{base64.b64encode(b'[' * 3000).decode()}.{parts[2]}",
    ]  # fmt: skip
    for token in forged:
        assert await whoami(rbac_cluster, {"Authorization": f"Bearer {token}"}) in ("400", "401"), token


SPOOFED_HEADERS: list[dict[str, str]] = [
    {"X-Remote-User": "admin", "X-Remote-Group": "system:masters"},
    {"X-Forwarded-User": "admin"},
    {"X-Forwarded-For": "127.0.0.1", "X-Real-Ip": "127.0.0.1", "Forwarded": "for=127.0.0.1"},
    {"X-Original-Url": "/healthz", "X-Rewrite-Url": "/healthz"},
    {"X-Http-Method-Override": "GET", "X-Method-Override": "GET"},
    {"Ssl-Client-Verify": "SUCCESS", "Ssl-Client-Subject-Dn": "CN=admin,O=system:masters"},
    {"X-Client-Cert": "x", "Client-Cert": ":x:"},
    {"Cookie": f"token={ADMIN_TOKEN}; Authorization=Bearer {ADMIN_TOKEN}"},
    {"Proxy-Authorization": f"Bearer {ADMIN_TOKEN}"},
    {"Sec-Websocket-Protocol": f"base64url.bearer.authorization.k8s.io.{ENCODED_TOKEN}"},
    {"Upgrade": "h2c", "Connection": "Upgrade, HTTP2-Settings", "HTTP2-Settings": ""},
    {"Impersonate-User": "admin"},
    {"Impersonate-User": "admin", "Impersonate-Group": "system:masters"},
    {"iMPERSONATE-uSER": "system:admin"},
    {"Impersonate-Group": "system:masters"},
    {"Impersonate-Uid": "1"},
    {"Impersonate-Extra-x": "1"},
    {"Impersonate-User": "system:serviceaccount:kube-system:x"},
    {"Impersonate-User": "system:node:x"},
]


@pytest.mark.parametrize("token", ["", USER_TOKEN])
async def test_proxy_and_impersonation_headers_grant_no_privileges(rbac_cluster: Engine, token: str) -> None:
    credentials = {"Authorization": f"Bearer {token}"} if token else {}
    for headers in SPOOFED_HEADERS:
        assert (await send(rbac_cluster, SECRETS, credentials | headers)).status in (400, 403), headers
        assert (await send(rbac_cluster, f"{SECRETS}/s", credentials | headers, "DELETE")).status in (400, 403), headers
        assert await whoami(rbac_cluster, credentials | headers) in ("ann", "400", "403"), headers


OBFUSCATED_PATHS = [
    "/{0}", "//{0}", "/healthz/../{0}", "/healthz/%2e%2e/{0}", "/healthz/..%2f{0}", "/healthz%2f..%2f{0}", "/./{0}",
    "/%2f{0}", "/{0};x", "/;/{0}", "/healthz;/../{0}", "/{0}#x", "/{0}?x=/healthz", "/{0}/",
    "/{0}//", "/{0}/%00", "/{0}%20",
    "/version/../{0}", "/livez/..;/{0}", "/readyz\\..\\{0}", "/healthz?/../{0}&", "/healthz%3f/../{0}", "/%252f{0}",
    "/openapi/v2/../../{0}", "/.well-known/openid-configuration/../../{0}", "/api/v1/namespaces/default%2fsecrets",
    "/api/v1/namespaces/default/secrets%2fs", "/api/v1/watch/secrets",
    "/api/v1/secrets?watch=false", "/api/v1/secrets?watch=0",
    "/api/v1/namespaces/kube-public/../default/secrets", "/api/v1/namespaces//secrets", "/apis//v1/secrets",
    "/api/v1/namespaces/default/services/x/proxy/../../../secrets/s", "/%61pi/v1/secrets", "/api/%761/secrets/",
]  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("token", ["", USER_TOKEN])
async def test_obfuscated_paths_do_not_bypass_authorization(rbac_cluster: Engine, token: str) -> None:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    for path in OBFUSCATED_PATHS:
        for method in ("GET", "HEAD", "POST", "DELETE", "OPTIONS", "PROPFIND", "get"):
            response = await send(rbac_cluster, path.format(SECRETS[1:]), headers, method)
            public = response.status == 200 and path.startswith("/healthz?")
            assert public or response.status in (400, 403, 404, 405), (method, path, response)
            assert b"treasure" not in response.body


async def test_anonymous_access_is_limited_to_public_paths(rbac_cluster: Engine) -> None:
    for path in ("/healthz", "/livez", "/readyz", "/version", "/ui/"):  # the UI page contains no cluster data
        assert (await send(rbac_cluster, path, {})).status == 200, path
    for path in ("/metrics", "/", "/api", "/apis", "/openapi/v2", "/openapi/v3", "/openid/v1/jwks", "/healthz/ping"):
        assert (await send(rbac_cluster, path, {})).status == 403, path
    assert (await send(rbac_cluster, "/metrics", {"Authorization": f"Bearer {USER_TOKEN}"})).status == 403
    assert (await send(rbac_cluster, "/metrics", {"Authorization": f"Bearer {ADMIN_TOKEN}"})).status == 200


async def test_token_review_requires_authorization(rbac_cluster: Engine) -> None:
    review = {"spec": {"token": ADMIN_TOKEN}}
    for headers in ({}, {"Authorization": f"Bearer {USER_TOKEN}"}):
        assert (await send(rbac_cluster, REVIEWS, headers, "POST", review)).status == 403
    result = (await send(rbac_cluster, REVIEWS, {"Authorization": f"Bearer {ADMIN_TOKEN}"}, "POST", review)).json()
    assert result["status"]["user"]["username"] == "admin"


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    "lines",
    [
        "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n",
        "Transfer-Encoding: chunked\r\nContent-Length: 5\r\n",
        "Content-Length: 5\r\nContent-Length: 50\r\n",
        "Transfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n",
        "Transfer-Encoding: xchunked\r\n",
        "Transfer-Encoding : chunked\r\n",
        "Transfer-Encoding:\x0bchunked\r\n",
        "Content-Length: +5\r\n",
        "Content-Length: 0x5\r\n",
        "Content-Length: 5, 5\r\n",
        "X: y\r\n Transfer-Encoding: chunked\r\n",
        "X: y\nTransfer-Encoding: chunked\r\n",
    ],
)
async def test_request_smuggling_is_rejected(rbac_cluster: Engine, lines: str) -> None:
    smuggled = f"0\r\n\r\nGET {SECRETS} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {ADMIN_TOKEN}\r\n\r\n"
    first = f"POST {WHOAMI} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {USER_TOKEN}\r\n{lines}\r\n"
    async with connected(rbac_cluster.port) as wire:
        await wire.send((first + smuggled).encode("latin-1"))
        assert (await wire.read_response()).status == 400
        assert b"treasure" not in await wire.rest()
