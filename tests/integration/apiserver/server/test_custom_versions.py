"""Requests for a custom resource follow the rules of the requested version."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import create_widget_crd
from tests.support.crds import custom_object, object_schema, version
from tests.support.wire import RawConnection

SPEC = {"type": "object", "properties": {"size": {"type": "integer"}}}


@pytest.mark.parametrize(
    ("api_version", "warnings"),
    [
        ("example.com/v1beta1", ['299 - "unknown field \\"spec.more\\""']),
        ("example.com/v3", ['299 - "unknown field \\"spec\\""']),
    ],
)
async def test_unknown_field_warnings_use_schema_of_body_version(
    bare: Engine, wire: RawConnection, api_version: str, warnings: list[str]
) -> None:
    versions = [
        version(schema=object_schema(spec=SPEC)),
        version("v1beta1", schema=object_schema(spec=SPEC), stored=False),
    ]
    await create_widget_crd(bare, *versions)
    body = custom_object("a", api_version=api_version, spec={"size": 1, "more": 2})
    response = await wire("POST", "/apis/example.com/v1/namespaces/default/widgets", body)
    assert response.status == 400
    assert f"({api_version}) does not match the expected API version" in response.json()["message"]
    assert response.headers.get("warning", []) == warnings


V1, V2 = (f"/apis/example.com/{name}/namespaces/default/widgets" for name in ("v1", "v2"))


@pytest.fixture
async def two_versions(bare: Engine) -> None:
    """Define a storage version v1 whose default is invalid in v2, and that lacks a field that v2 requires."""
    old = object_schema(size={"type": "integer", "default": 9}, note={"type": "string"})
    new = object_schema(size={"type": "integer", "maximum": 5}, note={"type": "string"}, color={"type": "string"})
    versions = [
        version(schema=object_schema(spec=old)),
        version("v2", schema=object_schema(spec=new | {"required": ["color"]}), stored=False),
    ]
    versions[1]["selectableFields"] = [{"jsonPath": ".spec.size"}]
    await create_widget_crd(bare, *versions)


@pytest.mark.usefixtures("two_versions")
async def test_storage_version_prunes_and_defaults_after_validation(wire: RawConnection) -> None:
    response = await wire("POST", V2, custom_object("a", api_version="example.com/v2", spec={"color": "red"}))
    assert response.status == 201
    assert (await wire("GET", f"{V1}/a")).json()["spec"] == {"size": 9}


@pytest.mark.usefixtures("two_versions")
@pytest.mark.parametrize(("name", "path", "spec"), [("v1", V1, {"size": None}), ("v2", V2, {"color": "red"})])
async def test_apply_rejects_null_that_create_drops(
    wire: RawConnection, name: str, path: str, spec: JsonObject
) -> None:
    body = custom_object("a", api_version=f"example.com/{name}", spec=spec | {"note": None})
    response = await wire("PATCH", f"{path}/a?fieldManager=m", body, Content_Type="application/apply-patch+yaml")
    assert [cause["field"] for cause in response.json()["details"]["causes"]] == ["spec.note"]
    assert (await wire("POST", path, body)).json()["spec"] == {"size": 9}


@pytest.mark.usefixtures("two_versions")
async def test_field_is_selectable_only_in_version_that_declares_it(wire: RawConnection) -> None:
    await wire("POST", V1, custom_object("a", spec={}))
    assert len((await wire("GET", f"{V2}?fieldSelector=spec.size=9")).json()["items"]) == 1
    assert (await wire("GET", f"{V1}?fieldSelector=spec.size=9")).status == 400
    schemas = (await wire("GET", "/openapi/v3/apis/example.com/v2")).json()["components"]["schemas"]
    assert schemas["com.example.v2.Widget"]["x-kubernetes-selectable-fields"] == [{"fieldPath": "spec.size"}]


async def test_applied_list_in_int_or_string_field_fails_schema_validation(bare: Engine, wire: RawConnection) -> None:
    schema = object_schema(spec=object_schema(port={"x-kubernetes-int-or-string": True}))
    await create_widget_crd(bare, version(schema=schema))
    body = custom_object("a", spec={"port": []})
    response = await wire("PATCH", f"{V1}/a?fieldManager=m", body, Content_Type="application/apply-patch+yaml")
    assert response.status == 422
