"""Test the OpenAPI and discovery documents over HTTP."""

import gzip
import json
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime

from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import create_widget_crd
from tests.support.crds import CRDS, version
from tests.support.wire import RawConnection, connected

SCHEMA = {"type": "object", "properties": {"spec": {"type": "object", "properties": {"size": {"type": "integer"}}}}}


async def get_openapi_index(wire: RawConnection) -> dict[str, str]:
    response = await wire("GET", "/openapi/v3")
    return {name: entry["serverRelativeURL"] for name, entry in json.loads(response.body)["paths"].items()}


async def test_hashed_openapi_url_is_cacheable_for_a_year(wire: RawConnection) -> None:
    url = (await get_openapi_index(wire))["apis/apps/v1"]
    response = await wire("GET", url)
    assert response.status == 200
    assert response.header("cache-control") == "public, immutable"
    expires = parsedate_to_datetime(response.header("expires"))
    assert timedelta(days=364) < expires - datetime.now(UTC) < timedelta(days=366)
    etag = response.header("etag")
    assert etag.strip('"') == url.partition("hash=")[2]
    again = await wire("GET", url, If_None_Match=etag)
    assert (again.status, again.body) == (304, b"")
    plain = await wire("GET", url.partition("?")[0])
    assert (plain.status, plain.header("etag"), plain.header("expires")) == (200, etag, "")
    moved = await wire("GET", "/openapi/v3/apis/apps/v1?hash=OTHER")
    assert (moved.status, moved.header("location")) == (301, url)


async def test_root_lists_served_paths(wire: RawConnection) -> None:
    response = await wire("GET", "/")
    assert (response.status, response.header("content-type")) == (200, "application/json")
    paths = response.json()["paths"]
    assert paths == sorted(paths)
    assert {"/api", "/api/v1", "/apis", "/apis/", "/apis/apps", "/apis/apps/v1", "/version"} <= set(paths)
    for path in paths:
        assert (await wire("GET", path)).status == 200, path


async def test_documents_are_compressed(wire: RawConnection) -> None:
    for accept in ("application/json", "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"):
        response = await wire("GET", "/openapi/v2", Accept=accept, Accept_Encoding="gzip")
        assert response.header("content-encoding") == "gzip"
        plain = await wire("GET", "/openapi/v2", Accept=accept)
        assert gzip.decompress(response.body) == plain.body


async def test_head_returns_same_etag_as_get(wire: RawConnection) -> None:
    for path in ("/openapi/v2", "/openapi/v3", "/apis"):
        head, get = await wire("HEAD", path), await wire("GET", path)
        assert (head.status, head.body) == (200, b"")
        assert head.header("etag") == get.header("etag")


async def test_openapi_schemas_track_served_crd_versions(bare: Engine, wire: RawConnection) -> None:
    before = await get_openapi_index(wire)
    await create_widget_crd(bare, version(schema=SCHEMA))
    after = await get_openapi_index(wire)
    assert after.keys() - before.keys() == {"apis/example.com/v1"}
    document = json.loads((await wire("GET", after["apis/example.com/v1"])).body)
    spec = document["components"]["schemas"]["com.example.v1.Widget"]["properties"]["spec"]
    assert spec == SCHEMA["properties"]["spec"]  # type: ignore[index]
    assert b"com.example.v1.WidgetList" in (await wire("GET", "/openapi/v2")).body
    unserved = version(schema=SCHEMA, served=False)
    await bare.client.patch(CRDS, "", "widgets.example.com", {"spec": {"versions": [unserved]}})
    assert await get_openapi_index(wire) == before
    assert b"com.example.v1.Widget" not in (await wire("GET", "/openapi/v2")).body


async def test_discovery_lists_computed_resources_as_read_only() -> None:
    async with Engine(nodes=0, clock="virtual") as cluster, connected(cluster.port) as wire:
        resources = (await wire("GET", "/apis/discovery.k8s.io/v1")).json()["resources"]
        assert [entry["verbs"] for entry in resources] == [["get", "list", "watch"]]


async def test_discovery_lists_endpoint_slices_as_writable_without_controllers(wire: RawConnection) -> None:
    resources = (await wire("GET", "/apis/discovery.k8s.io/v1")).json()["resources"]
    assert "create" in resources[0]["verbs"]
