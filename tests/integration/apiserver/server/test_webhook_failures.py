"""Test unreachable webhooks, invalid responses, and writes that race with webhook calls."""

import asyncio
import base64
import json
from typing import Any

import orjson
import pytest
from aiohttp import web

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.webhook.client import ServiceResolver, WebhookUnreachableError
from kube32_sim.apiserver.admission.webhook.review import MAX_RESPONSE_BYTES
from kube32_sim.apiserver.registry.registry import MAX_ATTEMPTS
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, NAMESPACES, SERVICES, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from tests.support.loop_time import pace_event_loop
from tests.support.objects import config_map, deployment
from tests.support.ports import reserve_port
from tests.support.webhook import (
    ALLOWED,
    MUTATING,
    VALIDATING,
    WebhookServer,
    certificates,
    expect_api_error,
    label_response,
    patch_response,
    rule,
)
from tests.support.wire import RawConnection

CREATE_MAPS = rule(["configmaps"], ["CREATE"])
ALL_MAPS = rule(["configmaps"], ["*"])
EVERYTHING = rule(["*/*"], ["*"], "*", "*")


async def create_error(cluster: Engine, name: str = "a") -> str:
    """Assert that a create fails with an internal error, and return the message without its prefix."""
    error = await expect_api_error(cluster.client.create(CONFIG_MAPS, "default", config_map(name)))
    assert (error.code, error.reason) == (500, "InternalError")
    assert error.details == {"causes": [{"message": error.message.removeprefix("Internal error occurred: ")}]}
    assert cluster.store.get(("", "configmaps"), f"default/{name}") is None
    return error.message.removeprefix("Internal error occurred: ")


async def configure(cluster: Engine, client: JsonObject, kind: Resource = VALIDATING, **overrides: Any) -> None:
    """Configure the webhook `v` with this `clientConfig`."""
    await WebhookServer().configure(cluster, kind, "v", CREATE_MAPS, clientConfig=client, **overrides)


async def test_connection_errors_match_upstream(bare: Engine, hook: WebhookServer) -> None:
    async def connection_error(client: JsonObject) -> str:
        await configure(bare, client)
        message = await create_error(bare)
        await bare.client.delete(VALIDATING, "", "v")
        return message

    client = hook.client("v")
    other = base64.b64encode(certificates("other.example.com")[0]).decode()
    port = reserve_port()
    down = f"https://127.0.0.1:{port}/v"
    assert await connection_error({"url": down}) == (
        f'failed calling webhook "v.example.com": failed to call webhook: Post "{down}?timeout=10s": '
        f"dial tcp 127.0.0.1:{port}: connect: connection refused"
    )
    untrusted = "tls: failed to verify certificate: x509: certificate signed by unknown authority"
    assert (await connection_error({**client, "caBundle": other})).endswith(untrusted)
    assert (await connection_error({"url": client["url"]})).endswith(untrusted)
    assert (await connection_error({**client, "caBundle": base64.b64encode(b"x").decode()})).endswith(
        "could not get REST client: unable to load root certificates: unable to parse bytes as PEM block"
    )
    plain = f"https://127.0.0.1:{bare.port}/v"
    assert (await connection_error({"url": plain})).endswith("http: server gave HTTP response to HTTPS client")
    assert hook.called == []


INVALID_RESPONSES: dict[str, tuple[Any, str]] = {
    "no JSON": (b"oh", "failed to call webhook: couldn't get version/kind; json parse error: invalid character 'o'"),
    "nothing": (b"", "failed to call webhook: 0-length response with status code: 200"),
    "a list": (b"[]", "failed to call webhook: couldn't get version/kind; json parse error: json: cannot unmarshal"),
    "no kind": (b"{}", "received invalid webhook response: webhook response was absent"),
    "another kind": ({"kind": "Pod", "apiVersion": "v1"}, 'failed to call webhook: no kind "Pod" is registered'),
    "no response": ({"response": None}, "received invalid webhook response: webhook response was absent"),
    "another uid": ({"response": {"uid": "x"}}, "received invalid webhook response: expected response.uid="),
    "allowed is a string": (
        {"response": {"allowed": "yes"}},
        "failed to call webhook: json: cannot unmarshal string into",
    ),
    "another version": (
        {"apiVersion": "admission.k8s.io/v1beta1"},
        "failed to call webhook: converting (v1beta1.AdmissionReview) to (v1.AdmissionReview): unknown conversion",
    ),
    "500": (500, 'failed to call webhook: an error on the server ("broken") has prevented the request from succeeding'),
    "404": (404, "failed to call webhook: the server could not find the requested resource"),
    "302": (302, "failed to call webhook: the server responded with the status code 302"),
    "huge": (b"[" + b" " * (MAX_RESPONSE_BYTES + 1), f"the webhook response is larger than {MAX_RESPONSE_BYTES} bytes"),
}


def respond_with(content: Any) -> Any:
    """Build a webhook handler that returns an entry of INVALID_RESPONSES."""

    def handle(request: JsonObject) -> web.Response:
        if isinstance(content, int):
            return web.Response(status=content, text="broken", headers={"Location": "/v"})
        if isinstance(content, bytes):
            return web.Response(body=content)
        response = {"uid": request["uid"], "allowed": True, **(content.get("response") or {})}
        review = {"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", **content}
        return web.json_response({**review, "response": response if content.get("response", 1) is not None else None})

    return handle


@pytest.mark.slow
@pytest.mark.parametrize("kind", [MUTATING, VALIDATING], ids=["mutating", "validating"])
async def test_invalid_responses_follow_failure_policy(bare: Engine, hook: WebhookServer, kind: Resource) -> None:
    await hook.configure(bare, kind, "v", CREATE_MAPS)
    for name, (response, message) in INVALID_RESPONSES.items():
        hook.handlers["v"] = respond_with(response)
        assert message in await create_error(bare), name
    await bare.client.delete(kind, "", "v")
    await hook.configure(bare, kind, "v", CREATE_MAPS, failurePolicy="Ignore")
    for number, (response, _) in enumerate(INVALID_RESPONSES.values()):
        hook.handlers["v"] = respond_with(response)
        await bare.client.create(CONFIG_MAPS, "default", config_map(f"a{number}"))
    hook.handlers["v"] = lambda _: {"allowed": False}  # Ignore does not apply to denials.
    assert (await expect_api_error(bare.client.create(CONFIG_MAPS, "default", config_map("b")))).code == 400


async def test_invalid_patch_fails_regardless_of_failure_policy(bare: Engine, hook: WebhookServer) -> None:
    await hook.configure(bare, MUTATING, "m", ALL_MAPS, failurePolicy="Ignore")
    hook.handlers["m"] = lambda _: patch_response({"op": "remove", "path": "/nothing"})
    key = "error in remove for path: '/nothing': Unable to remove nonexistent key: nothing: missing value"
    assert await create_error(bare) == key
    hook.handlers["m"] = lambda _: patch_response({"op": "add", "path": "/metadata/annotations/a", "value": "b"})
    path = 'add operation does not apply: doc is missing path: "/metadata/annotations/a": missing value'
    assert await create_error(bare) == path
    hook.handlers["m"] = lambda _: patch_response({"op": "add", "path": "/data", "value": 3})
    assert "cannot unmarshal number" in await create_error(bare)
    hook.handlers["m"] = lambda _: ALLOWED
    await bare.client.create(CONFIG_MAPS, "default", config_map("a"))
    hook.handlers["m"] = lambda _: label_response("m")
    error = await expect_api_error(bare.client.delete(CONFIG_MAPS, "default", "a"))
    assert error.message.endswith("attempted to modify the object, which is not supported for this operation")


async def test_webhook_cannot_corrupt_identity_or_managed_fields(
    bare: Engine, wire: RawConnection, hook: WebhookServer
) -> None:
    await hook.configure(bare, MUTATING, "m", ALL_MAPS)
    path = "/api/v1/namespaces/default/configmaps"
    entry = [{"manager": "m", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": 1}]
    garbled = patch_response(
        {"op": "replace", "path": "/metadata/managedFields", "value": [{**entry[0], "fieldsV1": {"x": {}}}]}
    )
    hook.handlers["m"] = lambda _: garbled
    response = await wire("POST", path, config_map("a", k="v"))
    assert response.json()["metadata"]["managedFields"][0]["fieldsV1"]["f:data"] == {".": {}, "f:k": {}}
    assert "managedFields was in an invalid state after admission" in response.header("warning")
    for field, value, code in (("namespace", "other", 400), ("uid", "x", 201), ("resourceVersion", "1", 201)):
        operation = {"op": "add", "path": f"/metadata/{field}", "value": value}
        hook.handlers["m"] = lambda _, one=operation: patch_response(one)
        created = await wire("POST", path, config_map(field.lower()))
        assert created.status == code
        assert created.json()["metadata"].get(field) != value
    hook.handlers["m"] = lambda _: patch_response({"op": "replace", "path": "/metadata/name", "value": "other"})
    assert (await wire("PUT", f"{path}/a", config_map("a", k="w"))).status == 422
    assert (await wire("POST", path, config_map("b"))).json()["metadata"]["name"] == "other"


async def test_webhook_times_out_without_blocking_other_writes(bare: Engine, hook: WebhookServer) -> None:
    await hook.configure(bare, VALIDATING, "v", CREATE_MAPS, timeoutSeconds=1)
    hook.handlers["v"] = lambda _: asyncio.Event().wait()
    waiting = asyncio.create_task(create_error(bare))
    await bare.client.create(NAMESPACES, "", {"metadata": {"name": "meanwhile"}})
    assert not waiting.done()
    url = f"{hook.client('v')['url']}?timeout=1s"
    assert await waiting == (
        f'failed calling webhook "v.example.com": failed to call webhook: Post "{url}": context deadline exceeded'
    )


async def test_v1beta1_review_skips_uid_and_patch_type_checks(bare: Engine, hook: WebhookServer) -> None:
    await hook.configure(bare, MUTATING, "m", CREATE_MAPS, admissionReviewVersions=["v2", "v1beta1"])
    hook.handlers["m"] = lambda _: {**label_response("m"), "patchType": None, "uid": "x"}
    created = await bare.client.create(CONFIG_MAPS, "default", config_map("a"))
    assert created["metadata"]["labels"] == {"m": "1"}
    assert hook.bodies[0]["apiVersion"] == "admission.k8s.io/v1beta1"


async def test_validating_webhooks_are_called_concurrently(bare: Engine, hook: WebhookServer) -> None:
    both = asyncio.Barrier(2)

    async def handle(request: JsonObject) -> JsonObject:
        await both.wait()
        return ALLOWED

    for name in ("v", "w"):
        await hook.configure(bare, VALIDATING, name, CREATE_MAPS, handler=handle)
    await bare.client.create(CONFIG_MAPS, "default", config_map("a"))
    assert sorted(hook.called) == ["v", "w"]


async def test_webhook_can_call_api_server_on_virtual_clock(hook: WebhookServer) -> None:
    """This must not deadlock, even if a controller made the original request."""
    pace_event_loop()
    async with (
        Engine(nodes=0, controllers="deployment", clock="virtual") as cluster,
        HttpClient(cluster.access) as client,
    ):

        async def handle(request: JsonObject) -> JsonObject:
            name = request["object"]["metadata"].get("generateName") or request["name"]
            await client.create(CONFIG_MAPS, "default", config_map(f"made-for-{name.strip('-')}"))
            return ALLOWED

        rules = (rule(["pods"], ["CREATE"]), rule(["deployments"], ["CREATE"], "apps"))
        await hook.configure(cluster, MUTATING, "m", *rules, handler=handle)
        await client.create(DEPLOYMENTS, "default", deployment("d"))
        await cluster.advance("10s")
        names = [item["metadata"]["name"] for item in (await client.list(CONFIG_MAPS, "default")).items]
        assert [name.rpartition("-")[0] for name in names] == ["made-for", "made-for-d"]
        assert hook.called == ["m", "m"]


async def test_concurrent_change_during_admission_restarts_write(bare: Engine, hook: WebhookServer) -> None:
    """A write that specifies a resourceVersion gets a conflict instead."""
    await bare.client.create(CONFIG_MAPS, "default", config_map("a", k="v"))
    others = [{"data": {"other": "1"}}]

    async def handle(request: JsonObject) -> JsonObject:
        if others and request["userInfo"]["username"] == "system:admin":
            await bare.client.patch(CONFIG_MAPS, "default", "a", others.pop())
        return ALLOWED

    await hook.configure(bare, VALIDATING, "v", rule(["configmaps"], ["UPDATE", "DELETE"]), handler=handle)
    await bare.client.patch(CONFIG_MAPS, "default", "a", {"data": {"mine": "1"}})
    assert [item["object"]["data"] for item in hook.reviews] == [
        {"k": "v", "mine": "1"},
        {"k": "v", "other": "1"},
        {"k": "v", "other": "1", "mine": "1"},
    ]
    current = await bare.client.get(CONFIG_MAPS, "default", "a")
    assert current["data"] == {"k": "v", "other": "1", "mine": "1"}
    others.append({"data": {"other": "2"}})
    error = await expect_api_error(bare.client.update(CONFIG_MAPS, "default", {**current, "data": {}}))
    assert error.code == 409
    others.append({"data": {"other": "3"}})
    put = await bare.client.update(CONFIG_MAPS, "default", config_map("a", k="w"))
    assert (put["data"], len(put["metadata"]["managedFields"])) == ({"k": "w"}, 1)
    others.append({"data": {"other": "4"}})
    await bare.client.delete(CONFIG_MAPS, "default", "a")
    assert hook.reviews[-1]["oldObject"]["data"]["other"] == "4"


async def test_repeated_concurrent_changes_end_in_conflict(bare: Engine, hook: WebhookServer) -> None:
    await bare.client.create(CONFIG_MAPS, "default", config_map("a"))
    count = iter(range(1000))

    def handle(request: JsonObject) -> JsonObject:
        stored = bare.store.get(("", "configmaps"), "default/a")
        assert stored is not None
        obj = {**stored.copy(), "data": {"n": str(next(count))}}
        asyncio.get_running_loop().create_task(bare.store.update(stored.group_resource, stored.key, lambda _: obj))
        return ALLOWED

    await hook.configure(bare, VALIDATING, "v", rule(["configmaps"], ["UPDATE"]), handler=handle)
    error = await expect_api_error(bare.client.patch(CONFIG_MAPS, "default", "a", {"data": {"mine": "1"}}))
    assert (error.code, len(hook.reviews)) == (409, MAX_ATTEMPTS)


async def test_concurrent_delete_or_create_during_admission_fails_write(bare: Engine, hook: WebhookServer) -> None:
    await bare.client.create(NAMESPACES, "", {"metadata": {"name": "n"}})
    await bare.client.create(CONFIG_MAPS, "n", config_map("a"))

    async def handle(request: JsonObject) -> JsonObject:
        if request["operation"] == "UPDATE":
            await bare.client.delete(CONFIG_MAPS, "n", "a")
        elif request["name"] == "twice":
            stored = bare.store.get(("", "configmaps"), "n/twice")
            if stored is None:
                await bare.store.create(("", "configmaps"), "n/twice", orjson.loads(json.dumps(request["object"])))
        elif request["operation"] == "CREATE":
            await bare.client.delete(NAMESPACES, "", "n")
        return ALLOWED

    await hook.configure(bare, VALIDATING, "v", ALL_MAPS, handler=handle)
    assert (await expect_api_error(bare.client.patch(CONFIG_MAPS, "n", "a", {"data": {"k": "v"}}))).code == 404
    assert (await expect_api_error(bare.client.create(CONFIG_MAPS, "n", config_map("twice")))).reason == "AlreadyExists"
    assert (await expect_api_error(bare.client.create(CONFIG_MAPS, "n", config_map("c")))).code in (403, 404)
    assert bare.store.get(("", "configmaps"), "n/c") is None


async def test_unreachable_catch_all_webhook_can_be_deleted(bare: Engine) -> None:
    for kind in (MUTATING, VALIDATING):
        await configure(bare, {"url": f"https://127.0.0.1:{reserve_port()}"}, kind, rules=[EVERYTHING])
    assert "connection refused" in await create_error(bare)
    for kind in (MUTATING, VALIDATING):
        await bare.client.patch(kind, "", "v", {"metadata": {"labels": {"a": "b"}}})
        await bare.client.delete(kind, "", "v")
    await bare.client.create(CONFIG_MAPS, "default", config_map("a"))


async def test_delete_collection_calls_webhook_per_object(
    bare: Engine, wire: RawConnection, hook: WebhookServer
) -> None:
    for name in ("a", "b"):
        await bare.client.create(CONFIG_MAPS, "default", config_map(name))
    await hook.configure(bare, VALIDATING, "v", rule(["configmaps"], ["DELETE"]))
    hook.handlers["v"] = lambda request: {"allowed": request["name"] != "b"}
    response = await wire(
        "DELETE", "/api/v1/namespaces/default/configmaps?fieldSelector=metadata.name!=kube-root-ca.crt"
    )
    assert (response.status, [item["name"] for item in hook.reviews]) == (400, ["a", "b"])
    assert [item.name for item in bare.store.list(("", "configmaps"), "default")] == ["b"]


async def test_webhook_is_reachable_through_external_name_service(bare: Engine) -> None:
    """The certificate is verified against the Service's name."""
    async with WebhookServer("hook.default.svc").serving() as hook:
        bundle = base64.b64encode(hook.bundle).decode()
        service = {"name": "hook", "namespace": "default", "path": "/v", "port": hook.port}
        hook.handlers["v"] = lambda _: ALLOWED
        await configure(bare, {"service": service, "caBundle": bundle})
        prefix = f'failed calling webhook "v.example.com": failed to call webhook: Post "https://hook.default.svc:{hook.port}/v'
        assert await create_error(bare) == f'{prefix}?timeout=10s": service "hook" not found'
        ports = [{"port": hook.port, "targetPort": 1}]
        spec = {"ports": ports, "selector": {"app": "x"}}
        await bare.client.create(SERVICES, "default", {"metadata": {"name": "hook"}, "spec": spec})
        assert "simulated pods do not accept connections" in await create_error(bare)
        await bare.client.delete(SERVICES, "default", "hook")
        external = {"type": "ExternalName", "externalName": "localhost"}
        await bare.client.create(SERVICES, "default", {"metadata": {"name": "hook"}, "spec": external})
        await bare.client.create(CONFIG_MAPS, "default", config_map("a"))
        assert hook.called == ["v"]
        other = {"metadata": {"name": "other"}, "spec": external}
        await bare.client.create(SERVICES, "default", other)
        await bare.client.delete(VALIDATING, "", "v")
        await configure(bare, {"service": {**service, "name": "other"}, "caBundle": bundle})
        name = "x509: certificate is valid for other names, not other.default.svc"
        assert (await create_error(bare, "b")).endswith(f"tls: failed to verify certificate: {name}")


async def test_service_resolver_uses_manual_endpoints(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("socket.getaddrinfo")  # It would fail on a machine that has only a loopback interface.
    stored: JsonObject = {
        "services": {"spec": {"ports": [{"name": "a", "port": 1}, {"name": "b", "port": 443}]}},
        "endpoints": {
            "subsets": [
                {"notReadyAddresses": [{"ip": "127.0.0.4"}], "ports": [{"name": "b", "port": 8}]},
                {"addresses": [{"ip": "127.0.0.2"}], "ports": [{"name": "a", "port": 7}]},
                {"addresses": [{"ip": "127.0.0.3"}], "ports": [{"name": "b", "port": 8}]},
            ]
        },
    }

    class Cluster:
        def get(self, group_resource: tuple[str, str], namespace: str, name: str) -> JsonObject | None:
            return stored[group_resource[1]] if (namespace, name) == ("default", "hook") else None

        def list(self, group_resource: tuple[str, str], namespace: str = "") -> list[JsonObject]:
            return []

    [address] = await ServiceResolver(Cluster()).resolve("hook.default.svc", 443)
    assert (address["hostname"], address["host"], address["port"]) == ("hook.default.svc", "127.0.0.3", 8)
    with pytest.raises(WebhookUnreachableError, match='no service port 8443 found for service "hook"'):
        await ServiceResolver(Cluster()).resolve("hook.default.svc", 8443)
    stored["endpoints"] = {}
    with pytest.raises(WebhookUnreachableError, match='no endpoints available for service "hook"'):
        await ServiceResolver(Cluster()).resolve("hook.default.svc", 443)
