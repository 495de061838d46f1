"""Behavior observed on kube-apiserver that the recorded conformance cases do not cover."""

from typing import Any

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import create_widget_crd
from tests.support.crds import custom_object, version
from tests.support.wire import RawConnection

CORE = "/api/v1/namespaces/default"
GROUP = "/apis/example.com"
WIDGETS = f"{GROUP}/v1/namespaces/default/widgets"
LIMIT_RANGES = f"{CORE}/limitranges"
MERGE = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"
PAST = "2020-01-01T00:00:00Z"


@pytest.fixture(autouse=True)
async def _widgets(bare: Engine) -> None:
    await create_widget_crd(bare, version(subresources={"status": {}}))


def limit_range(name: str = "a", **metadata: Any) -> dict[str, Any]:
    return custom_object(name, "LimitRange", "v1", metadata=metadata)


async def test_only_compact_api_objects_end_with_a_newline(wire: RawConnection) -> None:
    for path in (CORE, f"{CORE}/pods", f"{CORE}/pods/missing", WIDGETS, "/api", "/apis", "/apis/apps/v1"):
        assert (await wire("GET", path)).body.endswith(b"}\n"), path
        assert (await wire("GET", f"{path}?pretty=true")).body.endswith(b"\n}"), path
    for path in ("/", "/version", "/openapi/v3", "/.well-known/openid-configuration", "/openid/v1/jwks"):
        assert (await wire("GET", path)).body.endswith(b"}"), path
    assert (await wire("GET", CORE, Accept="text/html")).body.endswith(b"\n}")


@pytest.mark.sample(5)
@pytest.mark.parametrize(
    ("value", "post", "upsert"),
    [
        *((value, 201, 201) for value in ("0", "00")),
        *((value, 400, 201) for value in ("5", "05", str(2**64 - 1))),
        *((value, 201, 422) for value in ("v1", "-1", "+1", "1_0", "\u0663", str(2**64))),
    ],
)
async def test_create_ignores_or_rejects_client_resource_version(
    wire: RawConnection, value: str, post: int, upsert: int
) -> None:
    metadata = {"resourceVersion": value}
    for path, body in ((LIMIT_RANGES, limit_range(**metadata)), (WIDGETS, custom_object("a", metadata=metadata))):
        assert (await wire("POST", f"{path}?dryRun=All", body)).json()["metadata"]["resourceVersion"] == value
        response = await wire("POST", path, body)
        assert response.status == post
        assert response.json()["metadata"].get("resourceVersion") != value
    assert (await wire("POST", LIMIT_RANGES, limit_range("INVALID", **metadata))).status == 422
    assert (await wire("PUT", f"{LIMIT_RANGES}/b", limit_range("b", **metadata))).status == upsert
    applied = await wire(
        "PATCH", f"{WIDGETS}/b?fieldManager=m", custom_object("b", metadata=metadata), Content_Type=APPLY
    )
    assert applied.status == upsert


@pytest.mark.parametrize(("field", "value"), [("deletionTimestamp", PAST), ("deletionGracePeriodSeconds", 5)])
async def test_deletion_metadata_is_dropped_on_create_and_rejected_later(
    wire: RawConnection, field: str, value: Any
) -> None:
    for path, body, causes in ((LIMIT_RANGES, limit_range(), 1), (WIDGETS, custom_object("a"), 2)):
        body["metadata"][field] = value
        created = await wire("POST", path, body)
        assert field.encode() not in created.body
        body["metadata"]["resourceVersion"] = created.json()["metadata"]["resourceVersion"]
        for method, content_type in (("PUT", "application/json"), ("PATCH", MERGE), ("PATCH", APPLY)):
            response = await wire(method, f"{path}/a?fieldManager=m", body, Content_Type=content_type)
            assert response.status == 422
            assert [cause["field"] for cause in response.json()["details"]["causes"]] == [f"metadata.{field}"] * causes


@pytest.mark.parametrize("value", [None, PAST])
async def test_update_preserves_an_existing_deletion_timestamp(wire: RawConnection, value: str | None) -> None:
    await wire("POST", LIMIT_RANGES, limit_range(finalizers=["example.com/hold"]))
    deleted = (await wire("DELETE", f"{LIMIT_RANGES}/a")).json()
    patched = await wire.merge_patch(f"{LIMIT_RANGES}/a", limit_range(deletionTimestamp=value))
    assert patched.json()["metadata"]["deletionTimestamp"] == deleted["metadata"]["deletionTimestamp"]
