"""Tests for the fixed limits on request bodies and objects."""

import asyncio
import json

import pytest

from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apiserver.registry import registry
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.server.helpers import MAPS, assert_error_status, create_config_maps
from tests.support.objects import config_map, with_metadata
from tests.support.wire import RawConnection, connected

REVISIONS = "/apis/apps/v1/namespaces/default/controllerrevisions"
JSON, YAML = "application/json", "application/yaml"


def nested(depth: int) -> bytes:
    return b'{"a":' * depth + b"1" + b"}" * depth


def revision(name: str, data: bytes) -> bytes:
    quoted_name = json.dumps(name).encode()
    head = (
        b'{"apiVersion":"apps/v1","kind":"ControllerRevision","metadata":{"name":%b},"revision":1,"data":' % quoted_name
    )
    return head + data + b"}"


def fits(depth: int) -> bool:
    try:
        jsontext.encode_within_limits(json.loads(revision("x", nested(depth))))
    except jsontext.JsonError:
        return False
    return True


@pytest.mark.parametrize("media", [JSON, YAML])
async def test_body_nesting_depth_is_limited(wire: RawConnection, media: str) -> None:
    max_depth = max(depth for depth in range(400) if fits(depth))
    response = await wire("POST", REVISIONS, revision("deep", nested(max_depth)), Content_Type=media)
    assert response.status == 201, response.body
    for depth in (max_depth + 1, 2000, 100_000):
        response = await wire("POST", REVISIONS, revision("deeper", nested(depth)), Content_Type=media)
        message = "max depth" if media == JSON or depth == max_depth + 1 else "nested more than 250 levels deep"
        assert_error_status(response, 400, "BadRequest", message)


@pytest.mark.parametrize(
    "media", ["merge-patch+json", "strategic-merge-patch+json", "json-patch+json", "apply-patch+yaml"]
)
async def test_patch_nesting_depth_is_limited(wire: RawConnection, media: str) -> None:
    assert (await wire("POST", REVISIONS, revision("a", b"{}"))).status == 201
    for depth in (400, 2000, 100_000):
        body = revision("a", nested(depth))
        if media.startswith("json-patch"):
            body = b'[{"op":"add","path":"/data","value":%b}]' % nested(depth)
        query = "?fieldManager=x&force=true" if media.startswith("apply") else ""
        response = await wire("PATCH", f"{REVISIONS}/a{query}", body, Content_Type=f"application/{media}")
        assert response.status in (400, 422), response.body
        assert "dep" in response.json()["message"]


async def test_json_patch_cannot_exceed_depth_incrementally(wire: RawConnection) -> None:
    assert (await wire("POST", REVISIONS, revision("a", b'{"a":{}}'))).status == 201
    steps = [{"op": "add", "path": "/data" + "/a" * number, "value": {}} for number in range(1, 600)]
    response = await wire("PATCH", f"{REVISIONS}/a", steps, Content_Type="application/json-patch+json")
    assert response.status == 422
    assert "max depth" in response.json()["message"]


async def test_json_patch_operation_count_is_limited(wire: RawConnection) -> None:
    await wire("POST", MAPS, config_map("a", k="v"))
    for count, code in ((10_000, 200), (10_001, 413)):
        body = json.dumps([{"op": "add", "path": "/data/k", "value": "x"}] * count).encode()
        response = await wire("PATCH", f"{MAPS}/a", body, Content_Type="application/json-patch+json")
        assert response.status == code, response.body
    assert "maximum operations in a JSON patch is 10000, got 10001" in response.json()["message"]


async def test_json_patch_copy_bomb_is_rejected(wire: RawConnection) -> None:
    await wire("POST", MAPS, config_map("a", k="v" * 1000))
    copies = [{"op": "copy", "from": "/data", "path": f"/data/x{number}"} for number in range(30)]
    response = await wire("PATCH", f"{MAPS}/a", copies, Content_Type="application/json-patch+json")
    assert response.status == 422


async def test_annotation_size_is_limited(wire: RawConnection) -> None:
    for size, code in ((256 * 1024 - 1, 201), (256 * 1024, 422)):
        response = await wire("POST", MAPS, with_metadata(config_map(f"a{code}"), annotations={"k": "x" * size}))
        assert response.status == code
    assert response.json()["message"].endswith("annotations: Too long: may not be more than 262144 bytes")


async def test_yaml_alias_bomb_is_rejected(wire: RawConnection) -> None:
    levels = "".join(f"  l{n}: &l{n} [{', '.join([f'*l{n - 1}'] * 10)}]\n" for n in range(1, 9))
    bomb = f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata:\n  l0: &l0 [lol]\n{levels}".encode()
    for method, path, media in (
        ("POST", MAPS, YAML),
        ("PATCH", f"{MAPS}/a?fieldManager=x", "application/apply-patch+yaml"),
    ):
        assert_error_status(await wire(method, path, bomb, Content_Type=media), 400, "BadRequest", "excessive aliasing")


@pytest.mark.parametrize(
    ("method", "path", "media"),
    [
        ("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", YAML),
        ("POST", "/api/v1/namespaces/default/secrets", YAML),
        ("PUT", f"{MAPS}/a", YAML),
        ("DELETE", f"{MAPS}/a", YAML),
        ("PATCH", f"{MAPS}/a?fieldManager=x", "application/apply-patch+yaml"),
    ],
)
async def test_aliases_of_long_string_are_rejected(wire: RawConnection, method: str, path: str, media: str) -> None:
    bomb = b"s: &s %b\nspec: [%b]" % (b"x" * 100_000, b"*s," * 100)
    response = await wire(method, path, bomb, Content_Type=media)
    assert_error_status(response, 400, "BadRequest", "aliases expand to more than 3145728 bytes")


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "metadata",
    [
        {"name": "\x01" * 400_000},
        {"name": "a", "labels": {"a": "x" * 2_000_000}},
        {"name": "a", "labels": {f"a{number}": "\x01" * 400 for number in range(1000)}},
        {"name": "a", "creationTimestamp": "x" * 2_000_000},
        {"name": "!", **{f"{number}{'x' * 20_000}": 1 for number in range(100)}},
    ],
    ids=["name", "one cause", "many causes", "decoding", "warnings"],
)
async def test_error_response_is_small(wire: RawConnection, metadata: dict[str, object]) -> None:
    response = await wire("POST", MAPS, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    assert response.status in (400, 422)
    assert len(response.body) < 1 << 19
    assert len(str(response.headers)) < 8192


@pytest.mark.parametrize("number", [b"1" + b"0" * 400, b"1e999", b"-1e999", b"9" * 100_000, b"0." + b"1" * 100_000])
async def test_oversized_numbers_cause_no_server_error(wire: RawConnection, number: bytes) -> None:
    body = b'{"apiVersion":"apps/v1","kind":"ControllerRevision","metadata":{"name":"n"},"revision":%b}' % number
    assert (await wire("POST", REVISIONS, body)).status == 400
    response = await wire("POST", REVISIONS, revision("d", b'{"a":%b}' % number))
    assert response.status in (201, 400)
    assert (await wire("GET", REVISIONS)).json()["items"] is not None


async def test_generate_name_exhaustion_returns_retryable_conflict(
    bare: Engine, wire: RawConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    tries: list[int] = []
    monkeypatch.setattr(IdGenerator, "generate_suffix", lambda self, length, *_: tries.append(length) or "xxxxx")
    manifest = {"metadata": {"generateName": "a-"}}
    assert (await wire("POST", MAPS, manifest)).status == 201
    tries.clear()
    response = await wire("POST", MAPS, manifest)
    assert_error_status(response, 409, "AlreadyExists", "")
    status = response.json()
    assert status["message"] == (
        'configmaps "a-xxxxx" already exists, the server was not able to generate a unique name for the object'
    )
    assert status["details"] == {"name": "a-xxxxx", "kind": "configmaps", "retryAfterSeconds": 1}
    assert response.header("retry-after") == "1"
    assert len(tries) == 8


async def test_delete_collection_does_not_block_other_requests(
    bare: Engine, wire: RawConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(registry, "YIELD_EVERY", 10)
    await create_config_maps(bare, 500, 0)
    async with connected(bare.port) as other:
        await wire.send_request("DELETE", MAPS)
        seen: list[int] = []
        while not seen or seen[-1] > 1:
            seen.append(len((await other("GET", MAPS)).json()["items"]))
            await asyncio.sleep(0)
        assert (await wire.read_response()).status == 200
    assert any(1 < count < 500 for count in seen), seen
