"""Test the content, caching and encodings of the OpenAPI documents."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from kube32_sim.apimachinery.paths import parse, parse_query
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.endpoints.openapi.handler import OpenAPIHandler
from kube32_sim.apiserver.endpoints.responses import NonResourceResponse

OPENAPI = OpenAPIHandler(build_builtin_table())


def get(path: str, openapi: OpenAPIHandler = OPENAPI, accept: str = "", if_none_match: str = "") -> NonResourceResponse:
    path, _, query = path.partition("?")
    return openapi.handle(parse("GET", path), parse_query(query), accept, if_none_match)


def document(path: str, openapi: OpenAPIHandler = OPENAPI) -> Any:
    response = get(path, openapi)
    assert response.status == 200
    return json.loads(response.body)


def index(openapi: OpenAPIHandler = OPENAPI) -> dict[str, str]:
    return {name: entry["serverRelativeURL"] for name, entry in document("/openapi/v3", openapi)["paths"].items()}


def walk_dicts(value: Any) -> Iterator[dict[str, Any]]:
    """Yield every dict in a document, recursively."""
    if isinstance(value, dict):
        yield value
        for part in value.values():
            yield from walk_dicts(part)
    elif isinstance(value, list):
        for part in value:
            yield from walk_dicts(part)


def test_every_index_entry_is_served() -> None:
    names = index()
    assert {"api", "api/v1", "apis", "apis/apps", "apis/apps/v1", "apis/autoscaling/v2", "version"} <= set(names)
    assert get("/openapi/v3").content_type == "text/plain; charset=utf-8"
    for name, url in names.items():
        response = get(url)
        assert (response.status, response.content_type) == (200, "application/json"), name
        assert response.headers["Cache-Control"] == "public, immutable"


@pytest.mark.parametrize("path", ["/openapi/v2", *(f"/openapi/v3/{name}" for name in index())])
def test_references_resolve_and_types_are_not_lists(path: str) -> None:
    root = document(path)
    definitions = root.get("definitions") or root["components"]["schemas"]
    prefix = "#/definitions/" if "swagger" in root else "#/components/schemas/"
    for schema in walk_dicts(root):
        reference = schema.get("$ref")
        if isinstance(reference, str):
            assert reference.startswith(prefix)
            assert reference.removeprefix(prefix) in definitions
        assert not isinstance(schema.get("type"), list)


def test_operation_ids_are_unique() -> None:
    paths = document("/openapi/v2")["paths"]
    ids = [op["operationId"] for entry in paths.values() for op in entry.values() if isinstance(op, dict)]
    assert len(ids) == len(set(ids))
    assert {
        "createAppsV1NamespacedDeployment",
        "listAppsV1DeploymentForAllNamespaces",
        "readCoreV1NamespacedPodStatus",
        "replaceCoreV1NodeStatus",
        "deleteCoreV1CollectionNamespacedPod",
        "connectCoreV1PostNamespacedPodExec",
        "createRbacAuthorizationV1ClusterRole",
    } <= set(ids)


def test_empty_parameter_lists_are_omitted() -> None:
    assert "'parameters': []" not in str(document("/openapi/v3/apis/apps/v1")["paths"])


def test_patch_operation_has_fields_that_kubectl_needs() -> None:
    patch = document("/openapi/v3/apis/apps/v1")["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"][
        "patch"
    ]
    assert patch["x-kubernetes-action"] == "patch"
    assert patch["x-kubernetes-group-version-kind"] == {"group": "apps", "version": "v1", "kind": "Deployment"}
    assert {"dryRun", "fieldValidation", "fieldManager", "force"} <= {p["name"] for p in patch["parameters"]}
    assert "application/apply-patch+yaml" in patch["requestBody"]["content"]


def test_schemas_keep_kubernetes_extensions() -> None:
    definitions = document("/openapi/v3/api/v1")["components"]["schemas"]
    containers = definitions["io.k8s.api.core.v1.PodSpec"]["properties"]["containers"]
    assert containers["x-kubernetes-patch-merge-key"] == "name"
    assert containers["x-kubernetes-list-map-keys"] == ["name"]
    pod = definitions["io.k8s.api.core.v1.Pod"]
    assert pod["x-kubernetes-group-version-kind"] == [{"group": "", "version": "v1", "kind": "Pod"}]
    assert pod["properties"]["kind"]["type"] == "string"
    assert "enum" not in pod["properties"]["kind"]
    assert pod["properties"]["spec"]["allOf"] == [{"$ref": "#/components/schemas/io.k8s.api.core.v1.PodSpec"}]
    quantity = definitions["io.k8s.apimachinery.pkg.api.resource.Quantity"]
    assert quantity["oneOf"] == [{"type": "string"}, {"type": "number"}]
    assert document("/openapi/v2")["definitions"]["io.k8s.apimachinery.pkg.api.resource.Quantity"]["type"] == "string"


def test_shared_types_have_descriptions() -> None:
    """`kubectl explain` prints the type's description after the field's."""
    for definition in (document("/openapi/v2")["definitions"], document("/openapi/v3/api/v1")["components"]["schemas"]):
        for name in ("api.resource.Quantity", "util.intstr.IntOrString", "apis.meta.v1.Time", "apis.meta.v1.FieldsV1"):
            assert definition[f"io.k8s.apimachinery.pkg.{name}"]["description"], name


def test_documents_are_cacheable() -> None:
    response = get("/openapi/v3/apis/apps/v1")
    etag = response.headers["ETag"]
    assert get("/openapi/v3/apis/apps/v1", if_none_match=etag).status == 304
    assert get("/openapi/v3/apis/apps/v1", if_none_match='"other"').status == 200
    stale = get("/openapi/v3/apis/apps/v1?hash=OLD")
    assert (stale.status, stale.headers["Location"]) == (301, index()["apis/apps/v1"])


@pytest.mark.parametrize("path", ["/openapi", "/openapi/v1", "/openapi/v3/apis/nosuch/v1", "/openapi/v2/x"])
def test_unknown_document_returns_404(path: str) -> None:
    assert get(path).status == 404


def test_v3_is_served_as_json_only() -> None:
    assert get("/openapi/v3/api/v1", accept="application/com.github.proto-openapi.spec.v3@v1.0+protobuf").status == 406
    assert get("/openapi/v3", accept="application/com.github.proto-openapi.spec.v3@v1.0+protobuf").status == 200


V2_PROTOBUF = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
V2_OLD_PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"


@pytest.mark.parametrize(
    ("accept", "content_type"),
    [
        ("", "application/json"),
        ("*/*", "application/json"),
        ("application/*", "application/json"),
        ("application/json, */*", "application/json"),
        (V2_PROTOBUF, V2_PROTOBUF),
        (V2_OLD_PROTOBUF, V2_PROTOBUF),
        (f"text/html, {V2_OLD_PROTOBUF}", V2_PROTOBUF),
        (f"application/json;q=0.5,{V2_PROTOBUF};q=0.9", V2_PROTOBUF),
        (f"{V2_PROTOBUF};q=0.1, application/json", "application/json"),
        ("text/html", None),
        ("application/yaml", None),
    ],
)
def test_v2_content_type_is_negotiated(accept: str, content_type: str | None) -> None:
    response = get("/openapi/v2", accept=accept)
    assert (response.status, response.headers["Vary"]) == (200 if content_type else 406, "Accept")
    assert content_type is None or response.content_type == content_type


def test_hashed_url_is_immutable_and_v2_encodings_share_etag() -> None:
    assert "Expires" in get(index()["apis/apps/v1"]).headers
    assert "Expires" not in get("/openapi/v3/apis/apps/v1").headers
    assert get("/openapi/v3/apis/apps/v1", if_none_match="*").status == 304
    etags = {get("/openapi/v2", accept=accept).headers["ETag"] for accept in ("", V2_PROTOBUF)}
    assert len(etags) == 1
    assert get("/openapi/v2", accept=V2_PROTOBUF, if_none_match=etags.pop()).status == 304


def fields(message: bytes) -> list[tuple[int, Any]]:
    """Parse a protobuf message into (field number, value) pairs. Values are bytes or varints."""
    parsed, offset = [], 0

    def varint() -> int:
        nonlocal offset
        number = shift = 0
        while True:
            byte = message[offset]
            offset += 1
            number |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return number

    while offset < len(message):
        number, wire_type = divmod(varint(), 8)
        assert wire_type in (0, 2)
        value: Any = varint()
        if wire_type == 2:
            value, offset = message[offset : offset + value], offset + value
            assert offset <= len(message)
        parsed.append((number, value))
    return parsed


def test_v2_protobuf_definitions_match_json() -> None:
    response = get("/openapi/v2", accept="application/com.github.proto-openapi.spec.v2@v1.0+protobuf")
    assert response.content_type == "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
    root = fields(response.body)
    assert root[0] == (1, b"2.0")
    expected = document("/openapi/v2")["definitions"]
    entries = [dict(fields(entry)) for _, entry in fields(dict(root)[9])]
    assert [entry[1].decode() for entry in entries] == list(expected)
    named = {entry[1].decode(): fields(entry[2]) for entry in entries}
    for name, schema in expected.items():
        written = named[name]
        properties = [
            dict(fields(entry))[1].decode() for number, child in written if number == 25 for _, entry in fields(child)
        ]
        assert properties == list(schema.get("properties", ()))
        assert [value.decode() for number, value in written if number == 19] == schema.get("required", [])
        values = [json.loads(dict(fields(value))[2]) for number, value in written if number == 20]
        assert values == schema.get("enum", [])
        extensions = {
            (part := dict(fields(child)))[1].decode(): json.loads(dict(fields(part[2]))[2])
            for n, child in written
            if n == 31
        }
        assert extensions == {key: value for key, value in schema.items() if key.startswith("x-")}


def test_v2_protobuf_operations_match_json() -> None:
    """Up to 1.26, kubectl reads these to learn which kinds support dryRun and fieldValidation."""
    response = get("/openapi/v2", accept="application/com.github.proto-openapi.spec.v2@v1.0+protobuf")
    paths = [dict(fields(entry)) for number, entry in fields(dict(fields(response.body))[8]) if number == 2]
    expected = document("/openapi/v2")["paths"]
    assert [path[1].decode() for path in paths] == list(expected)
    numbers = {"get": 2, "put": 3, "post": 4, "delete": 5, "options": 6, "head": 7, "patch": 8}
    for path, path_item in zip(paths, expected.values(), strict=True):
        item = dict(fields(path[2]))
        assert {number for number in item if number != 9} == {
            numbers[name] for name in path_item if name != "parameters"
        }
        for name, operation in path_item.items():
            if name != "parameters":
                assert parse_operation(item[numbers[name]]) == {
                    "names": [parameter["name"] for parameter in operation.get("parameters", ())],
                    "kind": operation.get("x-kubernetes-group-version-kind"),
                    "codes": list(operation["responses"]),
                }


def parse_operation(message: bytes) -> dict[str, Any]:
    """Extract the parts of a protobuf Operation that Go clients use."""
    names = []
    parsed = fields(message)
    for child in (value for number, value in parsed if number == 8):
        ((kind, parameter),) = fields(dict(fields(child))[1])
        names.append(dict(fields(parameter))[2] if kind == 1 else dict(fields(fields(parameter)[0][1]))[4])
    extensions = [dict(fields(value)) for number, value in parsed if number == 13]
    by_name = {entry[1].decode(): json.loads(dict(fields(entry[2]))[2]) for entry in extensions}
    codes = [dict(fields(entry))[1].decode() for _, entry in fields(dict(parsed)[9])]
    kind = by_name.get("x-kubernetes-group-version-kind")
    return {"names": [name.decode() for name in names], "kind": kind, "codes": codes}
