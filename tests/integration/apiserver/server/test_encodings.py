"""Tests for request and response encodings other than plain JSON."""

import gzip
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import yaml

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.apimachinery.serializer.protobuf.messages import META, get_message_class
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints.formats import JsonFormat, TableFormat, VersioningCodec
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import config_map_manifest, deployment, manifest
from tests.support.wire import RawConnection, connected

PATH = "/api/v1/namespaces/default/configmaps"
PROTOBUF = "application/vnd.kubernetes.protobuf"
PARTIAL = ";as=PartialObjectMetadata;v=v1;g=meta.k8s.io"
UNKNOWN_FORMAT = "the body of the request was in an unknown format - accepted media types include: "


@pytest.mark.sample(5)
@pytest.mark.parametrize(
    "path",
    [
        f"{PATH}/a",
        PATH,
        f"{PATH}/none",
        f"{PATH}?limit=x",
        "/api/v1/nothings",
        "/api/v1/namespaces/default",
        "/apis/apps/v1/deployments",
        "/apis/coordination.k8s.io/v1/leases",
        "/api",
        "/apis",
        "/api/v1",
        "/apis/apps",
        "/apis/apps/v1",
    ],
)
async def test_protobuf_response_matches_json(bare: Engine, wire: RawConnection, path: str) -> None:
    await bare.client.create(CONFIG_MAPS, "default", config_map_manifest("a", k="v"))
    plain = await wire("GET", path)
    response = await wire("GET", path, Accept=PROTOBUF)
    assert (response.status, response.header("Content-Type")) == (plain.status, PROTOBUF)
    api_version, kind, obj = decode_response(response.body)
    assert (api_version, kind) == (plain.json().get("apiVersion", ""), plain.json()["kind"])
    assert without_nulls(obj) == without_nulls(plain.json())


def decode_response(body: bytes) -> tuple[str, str, JsonObject]:
    """Decode a protobuf response, even if it has no apiVersion."""
    try:
        return protobuf.decode(body)
    except ApiError:
        _, kind, obj = protobuf.decode(body, ("v1", ""))
        del obj["apiVersion"]
        return "", kind, obj


def without_nulls(value: Any) -> Any:
    """Remove the null and zero values that protobuf does not preserve."""
    if isinstance(value, dict):
        return {name: without_nulls(item) for name, item in value.items() if item not in (None, [], "", False)}
    return [without_nulls(item) for item in value] if isinstance(value, list) else value


async def test_writes_accept_and_return_protobuf(wire: RawConnection) -> None:
    body = protobuf.encode("v1", "ConfigMap", config_map_manifest("a", k="v"))
    created = await wire("POST", PATH, body, Content_Type=PROTOBUF, Accept=PROTOBUF)
    assert (created.status, created.header("Content-Type")) == (201, PROTOBUF)
    obj = protobuf.decode(created.body)[2]
    assert (obj["data"], obj["metadata"]["name"]) == ({"k": "v"}, "a")
    duplicate = await wire("POST", PATH, body, Content_Type=PROTOBUF, Accept=PROTOBUF)
    assert (duplicate.status, protobuf.decode(duplicate.body)[2]["reason"]) == (409, "AlreadyExists")
    deleted = await wire("DELETE", f"{PATH}/a", Accept=PROTOBUF)
    assert (deleted.status, protobuf.decode(deleted.body)[2]["status"]) == (200, "Success")


async def test_aggregated_discovery_is_served_as_protobuf(wire: RawConnection) -> None:
    variant = ";g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
    plain = (await wire("GET", "/apis", Accept=f"application/json{variant}")).json()
    response = await wire("GET", "/apis", Accept=f"{PROTOBUF}{variant}")
    assert response.header("Content-Type") == f"{PROTOBUF}{variant}"
    assert without_nulls(protobuf.decode(response.body)[2]) == without_nulls(plain)


@pytest.mark.parametrize("accept", [f"{PROTOBUF},application/json", f"{PROTOBUF}, */*", f"{PROTOBUF};q=1,*/*;q=0.1"])
async def test_json_is_preferred_when_protobuf_and_json_are_accepted(wire: RawConnection, accept: str) -> None:
    response = await wire("GET", PATH, Accept=accept)
    assert (response.header("Content-Type"), response.json()["kind"]) == ("application/json", "ConfigMapList")


async def test_types_without_protobuf_support_return_406(wire: RawConnection) -> None:
    for path, accept in (
        (PATH, f"{PROTOBUF};as=Table;v=v1;g=meta.k8s.io"),
        ("/apis/sim.kube32.io/v1alpha1/clocks", PROTOBUF),
    ):
        response = await wire("GET", path, Accept=accept)
        assert response.status == 406
        assert b"only the following media types are accepted" in response.body


async def read_frames(wire: RawConnection) -> AsyncIterator[tuple[str, JsonObject]]:
    """Yield the type and object of each event of a protobuf watch."""
    rest = b""
    async for chunk in wire.chunks():
        rest += chunk
        while len(rest) >= 4 and len(rest) >= 4 + int.from_bytes(rest[:4], "big"):
            size = int.from_bytes(rest[:4], "big")
            event: Any = get_message_class(f"{META}.WatchEvent").FromString(rest[4 : 4 + size])
            rest = rest[4 + size :]
            yield event.f1, protobuf.decode(event.f2.f1)[2]
    assert rest == b""


async def test_watch_streams_protobuf_events(bare: Engine, wire: RawConnection) -> None:
    await bare.client.create(CONFIG_MAPS, "default", config_map_manifest("a", k="v"))
    query = "watch=1&allowWatchBookmarks=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
    await wire.send_request("GET", f"{PATH}?{query}", Accept=f"{PROTOBUF};stream=watch")
    head = await wire.read_head()
    assert head.header("Content-Type") == f"{PROTOBUF};stream=watch"
    events = read_frames(wire)
    kind, obj = await anext(events)
    assert (kind, obj["kind"], obj["metadata"]["name"], obj["data"]) == ("ADDED", "ConfigMap", "a", {"k": "v"})
    kind, obj = await anext(events)
    assert (kind, obj["kind"]) == ("BOOKMARK", "ConfigMap")
    assert obj["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}
    await bare.client.delete(CONFIG_MAPS, "default", "a")
    kind, obj = await anext(events)
    assert (kind, obj["metadata"]["name"]) == ("DELETED", "a")


@pytest.mark.parametrize("media", ["application/json", PROTOBUF])
async def test_bookmarks_use_the_format_of_their_watch(bare: Engine, media: str) -> None:
    query = "watch=1&allowWatchBookmarks=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
    for variant, kind in ((PARTIAL, "PartialObjectMetadata"), (";as=Table;v=v1;g=meta.k8s.io", "Table"), ("", "Pod")):
        if media == PROTOBUF and kind == "Table":
            continue
        async with connected(bare.port) as wire:
            await wire.send_request("GET", f"/api/v1/pods?{query}", Accept=media + variant)
            assert (await wire.read_head()).status == 200
            if media == PROTOBUF:
                event, obj = await anext(read_frames(wire))
            else:
                event, obj = (await anext(wire.events())).values()
            assert (event, obj["kind"]) == ("BOOKMARK", kind)
            assert obj["metadata"]["resourceVersion"]


def test_bookmark_object_is_the_go_zero_value(bare: Engine) -> None:
    variant, table = JsonFormat(VersioningCodec(bare.registry.table)), bare.registry.table
    template = {"metadata": {}, "spec": {"containers": None}}
    for path, parts in {
        ("", "v1", "pods"): {"spec": {"containers": None}, "status": {}},
        ("", "v1", "configmaps"): {},
        ("apps", "v1", "deployments"): {
            "spec": {"selector": None, "strategy": {}, "template": template},
            "status": {},
        },
        ("rbac.authorization.k8s.io", "v1", "roles"): {"rules": None},
        ("networking.k8s.io", "v1", "networkpolicies"): {"spec": {"podSelector": {}}},
    }.items():
        resource_type = table.get_by_path(*path)
        assert resource_type is not None
        bookmark = json.loads(variant.encode_bookmark(resource_type, {"resourceVersion": "1"}))
        identity = {
            "kind": resource_type.kind,
            "apiVersion": resource_type.api_version,
            "metadata": {"resourceVersion": "1"},
        }
        assert bookmark == identity | parts


async def test_every_table_can_show_a_bookmark(bare: Engine) -> None:
    variant = TableFormat(VersioningCodec(bare.registry.table), bare.clock, "Object", "v1")
    for resource_type in bare.registry.table:
        if resource_type.columns is not None:
            assert b'"kind":"Table"' in variant.encode_bookmark(resource_type, {"resourceVersion": "1"}), (
                resource_type.kind
            )


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("query", "headers", "indented"),
    [
        ("", {}, False),
        ("", {"User_Agent": "curl/8.5.0"}, True),
        ("", {"User_Agent": "Wget/1.21"}, True),
        ("", {"User_Agent": "Mozilla/5.0 (X11)"}, True),
        ("", {"User_Agent": "kubectl/v1.36.0"}, False),
        ("?pretty=true", {}, True),
        ("?pretty=1", {}, True),
        ("?pretty=yes", {"User_Agent": "curl/8"}, False),
        ("?pretty=false", {"User_Agent": "curl/8"}, False),
        ("?pretty=", {"User_Agent": "curl/8"}, True),
        ("", {"Accept": "application/json;pretty=1"}, True),
    ],
)
async def test_json_is_indented_for_browsers_curl_and_pretty_requests(
    bare: Engine, wire: RawConnection, query: str, headers: dict[str, str], indented: bool
) -> None:
    await bare.client.create(CONFIG_MAPS, "default", config_map_manifest("a", k="v"))
    for path in (f"{PATH}/a", PATH, f"{PATH}/none", "/api/v1"):
        response = await wire("GET", path + query, **headers)
        assert response.body.startswith(b'{\n  "kind": "') == indented, path
        assert response.json()["kind"]


async def test_errors_and_missing_paths_are_reported_as_yaml(wire: RawConnection) -> None:
    for path, code in ((f"{PATH}/none", 404), ("/api/v1/nothings", 404), (f"{PATH}?watch=1", 406)):
        response = await wire("GET", path, Accept="application/yaml")
        assert (response.status, response.header("Content-Type")) == (code, "application/yaml")
        assert yaml.safe_load(response.body)["code"] == code


async def test_request_content_encoding_is_ignored(wire: RawConnection) -> None:
    body = gzip.compress(json.dumps(config_map_manifest("a")).encode())
    response = await wire("POST", PATH, body, Content_Encoding="gzip")
    assert response.status == 400
    expected = (
        "the object provided is unrecognized (must be of type ConfigMap): couldn't get version/kind; json parse error"
    )
    assert response.json()["message"].startswith(expected)
    plain = await wire("POST", PATH, config_map_manifest("a"), Content_Encoding="gzip")
    assert plain.status == 201


@pytest.mark.parametrize(
    ("method", "content_type", "message"),
    [
        ("POST", "application/cbor", UNKNOWN_FORMAT),
        ("PUT", "application/cbor", UNKNOWN_FORMAT),
        ("DELETE", "application/cbor", UNKNOWN_FORMAT),
        ("PATCH", "application/apply-patch+cbor", "415: Unsupported Media Type"),
        ("PATCH", "application/cbor", "415: Unsupported Media Type"),
    ],
)
async def test_cbor_is_rejected(
    bare: Engine, wire: RawConnection, method: str, content_type: str, message: str
) -> None:
    await bare.client.create(CONFIG_MAPS, "default", config_map_manifest("a"))
    path = PATH if method == "POST" else f"{PATH}/a"
    response = await wire(method, path, b"\xd9\xd9\xf7\xa0", Content_Type=content_type)
    assert (response.status, response.json()["reason"]) == (415, "UnsupportedMediaType")
    assert response.json()["message"].startswith(message)
    accepted = await wire("GET", PATH, Accept="application/cbor")
    assert (accepted.status, accepted.json()["reason"]) == (406, "NotAcceptable")
    both = await wire("GET", PATH, Accept="application/cbor, application/json")
    assert (both.status, both.header("Content-Type")) == (200, "application/json")


@pytest.mark.sample(3)
@pytest.mark.parametrize(
    ("path", "accept", "status", "message"),
    [
        ("/version", "application/yaml", 406, "Available representations: application/json"),
        ("/version", "application/yaml, */*", 200, ""),
        ("/version", "", 200, ""),
        ("/api", "text/html", 406, "Available representations: application/json, application/yaml, application/vnd"),
        ("/apis/apps/v1", "text/html", 406, "Available representations: application/json, application/yaml, applic"),
        ("/apis", "text/html", 406, "only the following media types are accepted: application/json, application/yaml"),
        ("/apis/apps", "text/html", 406, "only the following media types are accepted: application/json, application"),
        ("/apis", "application/*", 200, ""),
        ("/api/v1/namespaces/default/pods/p/log", "text/html", 406, "text/plain, application/json, application/yaml, "),
        ("/api/v1/namespaces/default/pods/p/log", "application/yaml", 404, 'pods "p" not found'),
    ],
)
async def test_discovery_version_and_logs_negotiate_accept_header(
    wire: RawConnection, path: str, accept: str, status: int, message: str
) -> None:
    response = await wire("GET", path, Accept=accept)
    assert response.status == status
    if status != 200:
        assert message in yaml.safe_load(response.body)["message"]


TABLE = ";as=Table;v=v1;g=meta.k8s.io"
REVIEW = {
    "apiVersion": "authorization.k8s.io/v1",
    "kind": "SelfSubjectAccessReview",
    "spec": {"nonResourceAttributes": {"path": "/", "verb": "get"}},
}


async def test_scale_supports_table_and_partial_metadata(bare: Engine, wire: RawConnection) -> None:
    created = await bare.client.create(DEPLOYMENTS, "default", deployment("d", 2))
    path = "/apis/apps/v1/namespaces/default/deployments/d/scale"
    table = (await wire("GET", path, Accept=f"application/json{TABLE}")).json()
    assert table["metadata"] == {"resourceVersion": created["metadata"]["resourceVersion"]}
    assert [column["name"] for column in table["columnDefinitions"]] == ["Name", "Desired", "Available", "Age"]
    assert table["rows"][0]["cells"][:3] == ["d", 2, 0]
    assert table["rows"][0]["object"]["metadata"]["name"] == "d"
    whole = (await wire("GET", f"{path}?includeObject=Object", Accept=f"application/json{TABLE}")).json()
    assert whole["rows"][0]["object"] == (await wire("GET", path)).json()
    metadata = (await wire("GET", path, Accept=f"application/json{PARTIAL}")).json()
    assert (metadata["kind"], metadata["metadata"]["name"]) == ("PartialObjectMetadata", "d")


async def test_create_only_resources_do_not_support_tables(bare: Engine, wire: RawConnection) -> None:
    review = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
    assert (await wire("POST", review, REVIEW, Accept=f"application/json{TABLE}")).status == 406
    either = await wire("POST", review, REVIEW, Accept=f"application/json{TABLE},application/json")
    assert (either.status, either.json()["kind"]) == (201, "SelfSubjectAccessReview")
    metadata = await wire("POST", review, REVIEW, Accept=f"application/json{PARTIAL}")
    assert (metadata.status, metadata.json()["kind"]) == (201, "PartialObjectMetadata")
    binding = manifest("Binding", "p", target={"kind": "Node", "name": "n"})
    path = "/api/v1/namespaces/default/pods/p/binding"
    assert (await wire("POST", path, binding, Accept=f"application/json{TABLE}")).status == 406


async def test_status_is_not_converted_to_table_or_partial_metadata(bare: Engine, wire: RawConnection) -> None:
    for variant in (TABLE, PARTIAL):
        await bare.client.create(CONFIG_MAPS, "default", config_map_manifest("a"))
        deleted = await wire("DELETE", f"{PATH}/a", Accept=f"application/json{variant}")
        assert (deleted.status, deleted.json()["kind"]) == (200, "Status")
