"""Test that tokens and Secret data never appear in logs, events, metrics or error responses."""

import base64
import json
import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from aiohttp import web

from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import EVENTS
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.webhook import MUTATING, VALIDATING, WebhookServer, rule
from tests.support.wire import RawResponse, connected, request_once

MARKER = "S3cr3tMarker"
ENCODED = base64.b64encode(MARKER.encode()).decode()
MARKER_FORMS = (
    MARKER,
    ENCODED,
    ENCODED[:8],
    base64.b64encode(f"x{MARKER}".encode()).decode()[4:12],
    MARKER.encode().hex(),
)
"""The forms in which the marker could leak: plain, base64 (whole, partial and shifted) and hex."""
SECRETS = "/api/v1/namespaces/default/secrets"
KEPT = f"{SECRETS}/kept"
REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
JSON_PATCH, MERGE, STRATEGIC, APPLY = (
    {"Content_Type": f"application/{kind}"}
    for kind in ("json-patch+json", "merge-patch+json", "strategic-merge-patch+json", "apply-patch+yaml")
)
YAML = {"Content_Type": "application/yaml"}


def secret(name: str = "bad", **fields: Any) -> dict[str, Any]:
    return objects.manifest("Secret", name, **fields)


def secret_yaml(inner: str) -> bytes:
    return f"apiVersion: v1\nkind: Secret\nmetadata: {{name: bad}}\nstringData:\n{inner}\n".encode()


INVALID_REQUESTS: list[tuple[str, str, Any, dict[str, str]]] = [
    *(
        ("POST", f"{SECRETS}?fieldValidation=Strict", secret(**fields), {})
        for fields in (
            {"data": {"k": f"{MARKER}!!"}},
            {"data": {"k": ENCODED[:-1]}},
            {"data": {"k": {"a": MARKER}}},
            {"data": MARKER},
            {"data": [MARKER]},
            {"stringData": {"k": [MARKER]}},
            {"stringData": MARKER},
            {"immutable": MARKER},
            {"type": [MARKER]},
            {"data": {"bad key": ENCODED}},
            {"data": {"k": ENCODED}, "unknown": MARKER},
            {"stringData": {"k": MARKER * 100_000}},
            {"type": "kubernetes.io/dockerconfigjson", "data": {".dockerconfigjson": ENCODED}},
            {"type": "kubernetes.io/dockerconfigjson", "stringData": {".dockerconfigjson": f'{{"auths": {MARKER}'}},
            {"type": "kubernetes.io/dockercfg", "stringData": {".dockercfg": MARKER}},
            {"type": "kubernetes.io/ssh-auth", "stringData": {"x": MARKER}},
            {"type": "kubernetes.io/basic-auth", "stringData": {"x": MARKER}},
            {"type": "kubernetes.io/service-account-token", "stringData": {"token": MARKER}},
        )
    ),
    ("POST", SECRETS, f'{{"stringData":{{"k":"{MARKER}",,'.encode(), {}),
    ("POST", SECRETS, f'{{"stringData":{{"k":{MARKER}}}}}'.encode(), {}),
    ("POST", SECRETS, f'"{MARKER}"'.encode(), {}),
    ("POST", SECRETS, MARKER.encode(), YAML),
    ("POST", SECRETS, secret_yaml(f"  k: {MARKER}: {MARKER}"), YAML),
    ("POST", SECRETS, secret_yaml(f"  k: *{MARKER}"), YAML),
    ("POST", SECRETS, secret_yaml(f"  k: [{MARKER}"), YAML),
    ("POST", SECRETS, f"- {MARKER}\n".encode(), YAML),
    ("POST", SECRETS, f"k8s\0{MARKER}".encode(), {"Content_Type": "application/vnd.kubernetes.protobuf"}),
    ("POST", SECRETS, MARKER.encode(), {"Content_Type": "text/plain"}),
    ("PUT", KEPT, secret("kept", type="other", data={"k": ENCODED}), {}),
    ("PUT", KEPT, secret("other", data={"k": ENCODED}), {}),
    ("PUT", f"{SECRETS}/locked", secret("locked", stringData={"k": f"other{MARKER}"}), {}),
    ("PATCH", KEPT, [{"op": "test", "path": "/data/k", "value": MARKER}], JSON_PATCH),
    ("PATCH", KEPT, [{"op": "add", "path": "/data/k/x", "value": MARKER}], JSON_PATCH),
    ("PATCH", KEPT, [{"op": "add", "path": "/data/k", "value": [MARKER]}], JSON_PATCH),
    ("PATCH", KEPT, [{"op": "add", "path": "/data/x", "value": 7}], JSON_PATCH),
    ("PATCH", KEPT, [{"op": "copy", "from": "/data", "path": "/data/x"}], JSON_PATCH),
    ("PATCH", KEPT, [{"op": "replace", "path": "/kind", "value": "Other"}], JSON_PATCH),
    ("PATCH", KEPT, [{"op": MARKER, "path": "/data/x", "value": MARKER}], JSON_PATCH),
    *(
        ("PATCH", f"{KEPT}?fieldValidation=Strict", [{"op": "copy", "from": "/data/k", "path": path}], JSON_PATCH)
        for path in (
            *("/apiVersion", "/kind", "/type", "/immutable", "/metadata/name", "/metadata/namespace", "/metadata/uid"),
            *("/metadata/resourceVersion", "/metadata/finalizers", "/metadata/labels", "/metadata/creationTimestamp"),
        )
    ),
    ("PATCH", KEPT, [{"op": "move", "from": "/data/k", "path": "/metadata/name"}], JSON_PATCH),
    ("PATCH", KEPT, [{"op": "copy", "from": "/data", "path": "/metadata/labels"}], JSON_PATCH),
    (
        "PATCH",
        KEPT,
        [
            {"op": "add", "path": "/metadata/finalizers", "value": []},
            {"op": "copy", "from": "/data/k", "path": "/metadata/finalizers/-"},
        ],
        JSON_PATCH,
    ),
    ("PATCH", KEPT, {"data": {"k": f"{MARKER}!"}}, MERGE),
    ("PATCH", KEPT, {"data": {"x": 7}}, MERGE),
    ("PATCH", KEPT, {"kind": "Other"}, MERGE),
    ("PATCH", KEPT, MARKER.encode(), MERGE),
    ("PATCH", KEPT, {"data": MARKER}, STRATEGIC),
    ("PATCH", KEPT, {"data": {"$patch": MARKER, "k": MARKER}}, STRATEGIC),
    ("PATCH", KEPT, {"data": {"k": 7}}, STRATEGIC),
    ("PATCH", f"{KEPT}?fieldManager=two", secret("kept", data={"k": ENCODED}), APPLY),
    ("PATCH", f"{KEPT}?fieldManager=two", secret("kept", data=MARKER), APPLY),
    ("PATCH", f"{KEPT}?fieldManager=two", secret("kept", data={"k": [MARKER]}), APPLY),
    ("PATCH", f"{KEPT}?fieldManager=two", secret_yaml(f"  k: *{MARKER}"), APPLY),
    ("PATCH", f"{KEPT}?fieldManager=two", secret_yaml(f"  k: [{MARKER}"), APPLY),
    ("POST", REVIEWS, {"spec": {"token": [MARKER]}}, {}),
    ("POST", REVIEWS, {"spec": {"audiences": MARKER}}, {}),
    ("GET", SECRETS, None, {"Authorization": f"Bearer {MARKER}"}),
    ("GET", SECRETS, None, {"Authorization": f"Basic {ENCODED}"}),
    ("GET", f"{SECRETS}?access_token={MARKER}", None, {"Authorization": ""}),
    ("GET", f"{SECRETS}?fieldSelector=data.k%3Dx", None, {}),
]
"""Invalid requests whose error responses must not contain secret data."""


@pytest_asyncio.fixture
async def rbac_cluster(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> AsyncIterator[Engine]:
    """Start an RBAC cluster with two Secrets, an unprivileged user and debug logging."""
    caplog.set_level(logging.DEBUG)
    tokens = tmp_path / "tokens.csv"
    tokens.write_text(f'{MARKER}-root,admin,1,"system:masters"\n{MARKER}-ann,ann,2\n')
    tokens.chmod(0o600)
    async with Engine(
        nodes=0, token_file=tokens, authorization_mode="RBAC", clock="virtual", controllers="*,-scheduler"
    ) as cluster:
        for obj in (
            secret("kept", data={"k": base64.b64encode(f"x{MARKER}".encode()).decode()}),
            secret("locked", stringData={"k": MARKER}, immutable=True),
        ):
            assert (await send_request(cluster, "POST", f"{SECRETS}?fieldManager=one", obj)).status == 201
        yield cluster


async def send_request(
    cluster: Engine, method: str, path: str, body: Any = None, user: str = "root", **headers: str
) -> RawResponse:
    headers = {"Authorization": f"Bearer {MARKER}-{user}", **headers}
    return await request_once(cluster.port, method, path, body, **headers)


def find_leaks(output: str) -> list[str]:
    return [mark for mark in MARKER_FORMS if mark in output]


def dump_response(response: RawResponse) -> str:
    return f"{response.body!r} {response.headers}"


def dump_logs(caplog: pytest.LogCaptureFixture) -> str:
    """Return all captured log output, including tracebacks."""
    formatter = logging.Formatter()
    records = [*caplog.get_records("setup"), *caplog.get_records("call")]
    return "\n".join([formatter.format(record) for record in records])


async def test_rejected_requests_leak_no_secret_data(rbac_cluster: Engine, caplog: pytest.LogCaptureFixture) -> None:
    for method, path, body, headers in INVALID_REQUESTS:
        response = await send_request(rbac_cluster, method, path, body, **headers)
        assert 400 <= response.status < 500, (method, path, body, response)
        assert find_leaks(dump_response(response)) == [], (method, path, str(body)[:200], response.body[:500])
    await rbac_cluster.advance("1h")
    assert find_leaks(dump_logs(caplog)) == []
    for path in (
        "/api/v1/events",
        "/apis/events.k8s.io/v1/events",
        "/metrics",
        "/readyz?verbose",
        "/api/v1/configmaps",
    ):
        response = await send_request(rbac_cluster, "GET", path)
        assert (response.status, find_leaks(dump_response(response))) == (200, [])


async def test_patch_that_copies_secret_data_reports_invalid_field(rbac_cluster: Engine) -> None:
    for path, field in (("/metadata/uid", "metadata.uid"), ("/type", "type")):
        response = await send_request(
            rbac_cluster, "PATCH", KEPT, [{"op": "copy", "from": "/data/k", "path": path}], **JSON_PATCH
        )
        assert response.status == 422
        assert response.json()["message"].startswith(f"{field}: invalid after applying the patch")
    patch = {"metadata": {"labels": {"a": "no label!"}}}  # metadata that the client sent is still echoed
    assert b"no label!" in (await send_request(rbac_cluster, "PATCH", KEPT, patch, **MERGE)).body


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "lines",
    [
        "Authorization: Bearer MARK\0",
        "Authorization: Bearer MARK\x7f\x01",
        "Authorization Bearer MARK",
        "Authoriz\0ation: Bearer MARK",
        "Authorization: Bearer x\r\n MARK",
        "Authorization: Bearer MARK\n\r",
        "Transfer-Encoding: MARK",
        "Content-Length: MARK",
    ],
)
async def test_malformed_headers_are_not_echoed(caplog: pytest.LogCaptureFixture, lines: str) -> None:
    # Only the default profile says what is malformed.
    caplog.set_level("DEBUG")
    async with Engine(nodes=0, controllers="none") as cluster, connected(cluster.port) as wire:
        await wire.send(
            f"GET {SECRETS} HTTP/1.1\r\nHost: localhost\r\n{lines.replace('MARK', MARKER)}\r\n\r\n".encode()
        )
        response = await wire.read_response()
    assert (response.status, find_leaks(dump_response(response))) == (400, [])
    assert response.json()["message"].startswith("malformed HTTP request: ")
    assert find_leaks(dump_logs(caplog)) == []


async def test_forbidden_responses_leak_no_secret_data(rbac_cluster: Engine) -> None:
    for method, path in (
        ("GET", SECRETS),
        ("GET", KEPT),
        ("GET", f"{SECRETS}?watch=1"),
        ("GET", f"{SECRETS}?fieldSelector=type%3DOpaque"),
        ("DELETE", KEPT),
        ("PUT", KEPT),
        ("GET", "/api/v1/watch/namespaces/default/secrets/kept?resourceVersion=0"),
        ("GET", "/api/v1/secrets?limit=1"),
    ):
        response = await send_request(rbac_cluster, method, path, user="ann")
        assert (response.status, find_leaks(dump_response(response))) == (403, []), path


async def test_tables_and_metadata_do_not_show_values(rbac_cluster: Engine) -> None:
    for kind in ("Table", "PartialObjectMetadataList"):
        response = await send_request(
            rbac_cluster, "GET", SECRETS, Accept=f"application/json;as={kind};g=meta.k8s.io;v=v1"
        )
        assert (response.status, find_leaks(dump_response(response))) == (200, []), kind


@pytest.mark.parametrize("policy", ["Ignore", "Fail"])
async def test_webhook_echoing_secret_does_not_leak_it(
    hook: WebhookServer, rbac_cluster: Engine, caplog: pytest.LogCaptureFixture, policy: str
) -> None:
    echoes = {
        "whole": web.json_response,
        "broken": lambda request: web.Response(status=500, text=json.dumps(request["object"]["data"])),
        "odd": lambda request: {"allowed": True, "patchType": "JSONPatch", "patch": request["object"]["data"]["k"]},
    }
    for name, responder in echoes.items():
        kind = MUTATING if name == "odd" else VALIDATING
        settings: Any = {"handler": responder, "failurePolicy": policy}
        await hook.configure(rbac_cluster, kind, name, rule(["secrets"], ["CREATE"]), **settings)
    response = await send_request(rbac_cluster, "POST", SECRETS, secret("new", stringData={"k": MARKER}))
    assert response.status == (201 if policy == "Ignore" else 500)
    assert hook.called
    assert policy == "Ignore" or find_leaks(dump_response(response)) == []
    assert find_leaks(dump_logs(caplog)) == []
    assert ("failing open" in dump_logs(caplog)) is (policy == "Ignore")


@pytest.mark.logs_exception
async def test_internal_error_for_secret_is_redacted(
    rbac_cluster: Engine, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fails(*_: Any) -> Any:
        try:
            raise KeyError(MARKER)
        except KeyError as error:
            raise ValueError(f"cannot digest {MARKER}") from error

    monkeypatch.setattr(Registry, "create", fails)
    response = await send_request(rbac_cluster, "POST", SECRETS, secret("new", stringData={"k": MARKER}))
    assert (response.status, find_leaks(dump_response(response))) == (503, [])
    assert find_leaks(dump_logs(caplog)) == []
    assert f"POST {SECRETS} failed\nTraceback" in dump_logs(caplog)
    assert "in fails" in dump_logs(caplog)  # the stack trace is still logged
    await send_request(rbac_cluster, "POST", "/api/v1/namespaces/default/configmaps", {"metadata": {"name": "m"}})
    assert f"cannot digest {MARKER}" in dump_logs(caplog)


async def test_service_account_tokens_are_not_in_logs_events_or_metrics(
    rbac_cluster: Engine, caplog: pytest.LogCaptureFixture
) -> None:
    path = "/api/v1/namespaces/default/serviceaccounts/default/token"
    token = (await send_request(rbac_cluster, "POST", path, {"spec": {}})).json()["status"]["token"]
    for variant in (token, f"{token[:-2]}", token.replace(".", "..")):
        await send_request(rbac_cluster, "GET", SECRETS, Authorization=f"Bearer {variant}")
        await send_request(rbac_cluster, "POST", REVIEWS, {"spec": {"token": variant}})
    await rbac_cluster.advance("1h")
    events = (await rbac_cluster.client.list(EVENTS, "")).items
    metrics = (await send_request(rbac_cluster, "GET", "/metrics")).body.decode()
    for part in token.split("."):
        assert part not in dump_logs(caplog) + json.dumps(events) + metrics


async def test_newline_in_path_cannot_forge_log_lines(rbac_cluster: Engine, caplog: pytest.LogCaptureFixture) -> None:
    await send_request(rbac_cluster, "GET", "/api/v1/namespaces/default%0aERROR forged/pods".replace(" ", "%20"))
    assert not any("\nERROR forged" in record.getMessage() for record in caplog.records)
