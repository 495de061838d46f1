"""Tests that CRDs are published in OpenAPI as apiextensions-apiserver does."""

import json
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any

import pytest

from kube32_sim.apimachinery.paths import parse, parse_query
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType, Subresource
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.endpoints.openapi.custom import build_crd_definitions, get_published_versions
from kube32_sim.apiserver.endpoints.openapi.handler import OpenAPIHandler
from kube32_sim.apiserver.endpoints.openapi.schemas import OpenAPIVersion

META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
PRESERVES = "x-kubernetes-preserve-unknown-fields"
KIND = {"group": "example.com", "version": "v1", "kind": "Widget"}


def crd(schema: Any, *, list_kind: str = "WidgetList", **spec: Any) -> dict[str, Any]:
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    if schema is None:
        del version["schema"]
    names = {"kind": "Widget", "listKind": list_kind, "plural": "widgets", "singular": "widget"}
    return {
        "metadata": {"name": "widgets.example.com"},
        "spec": {"group": "example.com", "names": names, "scope": "Namespaced", "versions": [version], **spec},
    }


class FakeCrdSource:
    """A source of CRDs that counts how often they are loaded."""

    def __init__(self, *crds: dict[str, Any]) -> None:
        self.crds = list(crds)
        self.load_count = 0

    def __call__(self) -> dict[Hashable, Callable[[], dict[str, Any]]]:
        return {id(item): partial(self._load, item) for item in self.crds}

    def _load(self, definition: dict[str, Any]) -> dict[str, Any]:
        self.load_count += 1
        return definition


def widget_definition(schema: Any, version: OpenAPIVersion, **spec: Any) -> Any:
    """Return the published definition of Widget."""
    (item,) = get_published_versions(crd(schema, **spec)).values()
    return build_crd_definitions(item, version)["com.example.v1.Widget"]


def field(schema: dict[str, Any], version: OpenAPIVersion) -> Any:
    """Return the published schema of a single field."""
    return widget_definition({"type": "object", "properties": {"it": schema}}, version)["properties"]["it"]


def get(path: str, openapi: OpenAPIHandler) -> Any:
    path, _, query = path.partition("?")
    response = openapi.handle(parse("GET", path), parse_query(query))
    assert response.status == 200, path
    return json.loads(response.body)


def widget() -> ResourceType:
    return ResourceType(
        group="example.com",
        version="v1",
        kind="Widget",
        plural="widgets",
        singular="widget",
        namespaced=True,
        schema="",
        subresources=(
            Subresource("scale", ("get", "patch", "update"), "Scale", "autoscaling", "v1"),
            Subresource("status", ("get", "patch", "update"), "Widget"),
        ),
        group_resource=("example.com", "widgets"),
        unstructured=True,
    )


SIZED = {"type": "object", "properties": {"size": {"type": "integer", "maximum": 5}}}


def test_definition_names_use_reversed_group() -> None:
    (item,) = get_published_versions(crd(SIZED, list_kind="WidgetSet")).values()
    for version, prefix in ((2, "#/definitions/"), (3, "#/components/schemas/")):
        published = build_crd_definitions(item, version)  # type: ignore[arg-type]
        assert list(published) == ["com.example.v1.Widget", "com.example.v1.WidgetSet"]
        document, listing = published.values()
        assert document["x-kubernetes-group-version-kind"] == [KIND]
        assert document["properties"]["size"] == {"type": "integer", "maximum": 5}
        assert set(document["properties"]) == {"apiVersion", "kind", "metadata", "size"}
        assert listing["x-kubernetes-group-version-kind"] == [{**KIND, "kind": "WidgetSet"}]
        assert listing["required"] == ["items"]
        assert listing["properties"]["items"]["items"] == {"$ref": f"{prefix}com.example.v1.Widget"}
    assert widget_definition(SIZED, 3)["properties"]["metadata"]["allOf"] == [{"$ref": f"#/components/schemas/{META}"}]
    assert widget_definition(SIZED, 2)["properties"]["metadata"]["$ref"] == f"#/definitions/{META}"


def test_only_served_versions_are_published() -> None:
    definition = crd(SIZED)
    definition["spec"]["versions"] += [
        {"name": "v2", "served": False, "storage": False, "schema": {"openAPIV3Schema": SIZED}},
        {"name": "v3", "served": True, "storage": False, "schema": {"openAPIV3Schema": SIZED}},
    ]
    assert [version for _, version, _ in get_published_versions(definition)] == ["v1", "v3"]


def test_unestablished_crd_is_not_published() -> None:
    definition = crd(SIZED)
    for status, count in (("False", 0), ("True", 1)):
        definition["status"] = {"conditions": [{"type": "NamesAccepted", "status": status}]}
        assert len(get_published_versions(definition)) == 1
        definition["status"]["conditions"].append({"type": "Established", "status": status})
        assert len(get_published_versions(definition)) == count


@pytest.mark.parametrize("version", [2, 3])
def test_crd_without_schema_lists_no_properties(version: OpenAPIVersion) -> None:
    """Any list of properties would look complete to kubectl."""
    assert widget_definition(None, version) == {"type": "object", "x-kubernetes-group-version-kind": [KIND]}


def test_v2_omits_properties_when_unknown_fields_are_preserved() -> None:
    bare = {"type": "object", "x-kubernetes-group-version-kind": [KIND]}
    preserving = {**SIZED, PRESERVES: True}
    assert widget_definition(preserving, 2) == bare
    assert widget_definition(SIZED, 2, preserveUnknownFields=True) == bare
    assert widget_definition(preserving, 3)[PRESERVES] is True
    assert "size" in widget_definition(preserving, 3)["properties"]
    inner = {"type": "object", "description": "x", PRESERVES: True, "properties": {"a": {"type": "string"}}}
    assert field(inner, 2) == {"description": "x", PRESERVES: True}
    assert field(inner, 3) == inner
    retained = {"type": "array", PRESERVES: True, "items": {"type": "string"}}
    assert field(retained, 2) == {PRESERVES: True}


def test_v2_omits_type_of_nullable_fields() -> None:
    nullable = {"type": "object", "nullable": True, "properties": {"a": {"type": "string"}}, "maxProperties": 3}
    assert field(nullable, 2) == {"maxProperties": 3}
    assert field(nullable, 3) == nullable
    assert field({"type": "array", "nullable": True, "items": {"type": "string"}}, 2) == {}
    document = {
        "type": "object",
        "required": ["a", "b"],
        "properties": {"a": {"type": "string", "nullable": True}, "b": {"type": "string"}},
    }
    assert field(document, 2)["required"] == ["b"]
    assert field(document, 3)["required"] == ["a", "b"]
    values = {"type": "object", "required": ["a"], "additionalProperties": {"type": "string", "nullable": True}}
    assert field(values, 2) == {"type": "object", "additionalProperties": {}}


def test_v2_omits_combinators_and_defaults() -> None:
    schema = {
        "type": "integer",
        "default": 0,
        "minimum": 0,
        "anyOf": [{"minimum": 1}, {"maximum": 3}],
        "allOf": [{"maximum": 9}],
        "oneOf": [{"enum": [0, 1]}],
        "not": {"enum": [7]},
        "x-kubernetes-validations": [{"rule": "self < 5", "message": "too large"}],
    }
    assert field(schema, 3) == schema
    retained = ("type", "minimum", "x-kubernetes-validations")
    assert field(schema, 2) == {name: schema[name] for name in retained}
    deep = {"type": "object", "properties": {"list": {"type": "array", "items": {"type": "string", "default": "x"}}}}
    assert field(deep, 2)["properties"]["list"]["items"] == {"type": "string"}


def test_v3_expands_int_or_string_to_any_of() -> None:
    either = [{"type": "integer"}, {"type": "string"}]
    mark = {"x-kubernetes-int-or-string": True}
    assert field(mark, 2) == mark
    assert field(mark, 3) == {**mark, "anyOf": either}
    assert field({**mark, "anyOf": either}, 3) == {**mark, "anyOf": either}
    assert field({**mark, "allOf": [{"anyOf": either}]}, 3) == {**mark, "allOf": [{"anyOf": either}]}
    others = [{"maximum": 1}, {"pattern": "x"}]
    assert field({**mark, "anyOf": others}, 3) == {**mark, "anyOf": others, "allOf": [{"anyOf": either}]}


def test_embedded_resources_get_type_and_object_metadata() -> None:
    inner = {"type": "object", "x-kubernetes-embedded-resource": True, "properties": {"spec": {"type": "string"}}}
    for version in (2, 3):
        published = field(inner, version)  # type: ignore[arg-type]
        assert set(published["properties"]) == {"apiVersion", "kind", "metadata", "spec"}
        assert published["required"] == ["kind", "apiVersion"]
    preserving = {**inner, PRESERVES: True}
    assert "properties" not in field(preserving, 2)
    assert "metadata" in field(preserving, 3)["properties"]
    listed = {"type": "array", "items": inner}
    assert "metadata" in field(listed, 3)["items"]["properties"]


def test_non_structural_keywords_are_omitted() -> None:
    assert field({"type": "string", "example": "x", "nullable": False, "uniqueItems": False}, 3) == {"type": "string"}
    assert field({"type": "string", "default": "", "enum": ["", "a"]}, 3)["default"] == ""
    assert field({"type": "object", "additionalProperties": False}, 3)["additionalProperties"] is False
    named = {"type": "object", "properties": {"default": {"type": "string"}, "$ref": {"type": "string"}}}
    assert field(named, 3) == named
    assert field(named, 2) == named


def nested(depth: int, name: str) -> dict[str, Any]:
    schema: dict[str, Any] = {"x-kubernetes-int-or-string": True, "x-kubernetes-embedded-resource": True}
    for _ in range(depth):
        schema = {"type": "object", name: {"a": schema} if name == "properties" else [schema]}
    return schema


@pytest.mark.parametrize(
    ("schema", "published_as"),
    [
        ({"type": "array", "items": [{"type": "string"}]}, None),
        ({"type": "array", "items": None}, None),
        (nested(110, "allOf"), None),
        (nested(98, "allOf"), "allOf"),
        (nested(98, "properties"), "properties"),
        ({"type": "string", "minLength": -5, "maxLength": 2**63 - 1, "minimum": 1e308}, "minLength"),
        ({"type": "object", "default": {"$ref": "#/components/schemas/nowhere"}}, "default"),
    ],
)
def test_unusual_crd_schema_does_not_break_documents(schema: Any, published_as: str | None) -> None:
    openapi = OpenAPIHandler(ResourceTable(), FakeCrdSource(crd({"type": "object", "properties": {"it": schema}})))
    protobuf = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
    assert openapi.handle(parse("GET", "/openapi/v2"), {}, protobuf).status == 200
    for version, path in ((2, "/openapi/v2"), (3, "/openapi/v3/apis/example.com/v1")):
        document = get(path, openapi)
        published = document["definitions"] if version == 2 else document["components"]["schemas"]
        listed = published["com.example.v1.Widget"].get("properties", {})
        assert ("it" in listed) == (published_as is not None)
        if version == 3 and published_as is not None:
            assert published_as in listed["it"]


def test_stored_crd_schema_is_published_before_type_is_served() -> None:
    stored = FakeCrdSource()
    table = build_builtin_table()
    openapi = OpenAPIHandler(table, stored)
    before = get("/openapi/v3", openapi)["paths"]
    stored.crds.append(crd(SIZED))
    after = get("/openapi/v3", openapi)["paths"]
    assert after.keys() - before.keys() == {"apis/example.com/v1"}
    assert {name: after[name] for name in before} == before
    document = get(after["apis/example.com/v1"]["serverRelativeURL"], openapi)
    assert document["info"] == {"title": "Kubernetes CRD Swagger", "version": "v0.1.0"}
    assert document["paths"] == {}
    assert {"com.example.v1.Widget", "com.example.v1.WidgetList", META} <= set(document["components"]["schemas"])
    assert "com.example.v1.Widget" in get("/openapi/v2", openapi)["definitions"]
    stored.crds.clear()
    assert get("/openapi/v3", openapi)["paths"] == before
    assert "com.example.v1.Widget" not in get("/openapi/v2", openapi)["definitions"]


def test_only_changed_documents_are_rebuilt() -> None:
    other = crd(SIZED, group="other.example")
    stored = FakeCrdSource(crd(SIZED), other)
    openapi = OpenAPIHandler(build_builtin_table(), stored)
    for path in ("/openapi/v3", "/openapi/v3", "/openapi/v3/apis/example.com/v1", "/openapi/v2"):
        get(path, openapi)
    assert stored.load_count == 2
    core = openapi.handle(parse("GET", "/openapi/v3/api/v1"), {}).body
    hashes = get("/openapi/v3", openapi)["paths"]
    stored.crds[0] = crd({"type": "object", "properties": {"colour": {"type": "string"}}})
    assert openapi.handle(parse("GET", "/openapi/v3/api/v1"), {}).body is core
    now = get("/openapi/v3", openapi)["paths"]
    assert [name for name in now if now[name] != hashes[name]] == ["apis/example.com/v1"]
    assert stored.load_count == 3
    published = get("/openapi/v2", openapi)["definitions"]["com.example.v1.Widget"]["properties"]
    assert "colour" in published
    assert "size" not in published


def test_served_custom_type_has_paths() -> None:
    table = build_builtin_table()
    openapi = OpenAPIHandler(table, FakeCrdSource(crd(SIZED, list_kind="WidgetSet")))
    table.add(widget())
    for path in ("/openapi/v2", "/openapi/v3/apis/example.com/v1"):
        paths = {path: item for path, item in get(path, openapi)["paths"].items() if "example.com" in path}
        base = "/apis/example.com/v1/namespaces/{namespace}/widgets"
        assert set(paths) == {
            base,
            f"{base}/{{name}}",
            f"{base}/{{name}}/scale",
            f"{base}/{{name}}/status",
            "/apis/example.com/v1/widgets",
        }
        patch = paths[f"{base}/{{name}}"]["patch"]
        media_types = patch.get("consumes") or list(patch["requestBody"]["content"])
        assert "application/strategic-merge-patch+json" not in media_types
        assert "application/apply-patch+yaml" in media_types
        assert patch["x-kubernetes-group-version-kind"] == KIND
        assert paths[base]["get"]["operationId"] == "listExampleComV1NamespacedWidget"
        listed = json.dumps(paths[base]["get"]["responses"]["200"])
        assert "com.example.v1.WidgetSet" in listed
        assert "protobuf" not in json.dumps(paths)
    document = get("/openapi/v3/apis/example.com/v1", openapi)["components"]["schemas"]
    assert "io.k8s.api.autoscaling.v1.Scale" in document
    index = get("/openapi/v3", openapi)["paths"]
    assert "apis/example.com" not in index


def test_custom_type_without_crd_is_published_as_plain_object() -> None:
    table = build_builtin_table()
    openapi = OpenAPIHandler(table)
    before = get("/openapi/v3", openapi)["paths"]
    table.add(widget())
    after = get("/openapi/v3", openapi)["paths"]
    assert {name: after[name] for name in before} == before
    document = get("/openapi/v3/apis/example.com/v1", openapi)["components"]["schemas"]
    assert document["com.example.v1.Widget"] == {"type": "object", "x-kubernetes-group-version-kind": [KIND]}
