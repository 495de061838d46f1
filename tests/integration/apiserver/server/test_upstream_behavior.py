"""Behavior observed on kube-apiserver that the recorded conformance cases do not cover."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.cluster.cluster import Cluster
from tests.support.apiserver import create_widget_crd
from tests.support.crds import custom_object, version
from tests.support.objects import pod
from tests.support.wire import RawConnection

CORE = "/api/v1/namespaces/default"
GROUP = "/apis/example.com"
WIDGETS = f"{GROUP}/v1/namespaces/default/widgets"
LIMIT_RANGES = f"{CORE}/limitranges"
MERGE = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"
PAST = "2020-01-01T00:00:00Z"


@pytest.fixture(autouse=True)
async def _widgets(bare: Cluster) -> None:
    versions = (
        version("v1beta1", stored=False),
        version("v1", subresources={"status": {}}),
        version("v1alpha1", stored=False, deprecated=True),
        version("v2", stored=False, deprecated=True),
        version("v3", stored=False, served=False),
    )
    await create_widget_crd(bare, *versions)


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


@pytest.mark.parametrize("value", [None, "0", "00"])
async def test_patch_cannot_clear_a_required_resource_version(wire: RawConnection, value: str | None) -> None:
    for path, body, status in ((LIMIT_RANGES, limit_range(), 200), (WIDGETS, custom_object("a"), 422)):
        await wire("POST", path, body)
        response = await wire.merge_patch(f"{path}/a", {"metadata": {"resourceVersion": value}})
        assert response.status == status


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


@pytest.mark.parametrize(
    ("path", "timestamp", "grace_period"),
    [
        (f"{CORE}/status", 422, 422),
        (f"{CORE}/pods/a/status", 200, 422),
        (f"{CORE}/pods/a/resize", 200, 422),
        (f"{WIDGETS}/a/status", 200, 200),
    ],
)
async def test_subresources_never_start_a_deletion(
    wire: RawConnection, path: str, timestamp: int, grace_period: int
) -> None:
    await wire("POST", f"{CORE}/pods", pod("a"))
    await wire("POST", WIDGETS, custom_object("a"))
    for field, value, code in (("deletionTimestamp", PAST, timestamp), ("deletionGracePeriodSeconds", 5, grace_period)):
        assert (await wire.merge_patch(path, {"metadata": {field: value}})).status == code
        assert field not in (await wire("GET", path)).json()["metadata"]


@pytest.mark.parametrize("value", [None, PAST])
async def test_update_preserves_an_existing_deletion_timestamp(wire: RawConnection, value: str | None) -> None:
    await wire("POST", LIMIT_RANGES, limit_range(finalizers=["example.com/hold"]))
    deleted = (await wire("DELETE", f"{LIMIT_RANGES}/a")).json()
    patched = await wire.merge_patch(f"{LIMIT_RANGES}/a", limit_range(deletionTimestamp=value))
    assert patched.json()["metadata"]["deletionTimestamp"] == deleted["metadata"]["deletionTimestamp"]


async def test_custom_resource_warns_only_about_new_unqualified_finalizers(wire: RawConnection) -> None:
    created = await wire("POST", WIDGETS, custom_object("a", metadata={"finalizers": ["hold.example.com"]}))
    assert created.status == 201
    assert "prefer a domain-qualified finalizer name including a path (/)" in created.header("Warning")
    patched = await wire.merge_patch(f"{WIDGETS}/a", {"metadata": {"labels": {"a": "b"}}})
    assert (patched.status, patched.header("Warning")) == (200, "")


async def test_disruption_budget_accepts_path_segment_names_and_unqualified_finalizers(wire: RawConnection) -> None:
    body = {"metadata": {"name": "A_b", "finalizers": ["hold"]}}
    assert (await wire("POST", "/apis/policy/v1/namespaces/default/poddisruptionbudgets", body)).status == 201


@pytest.mark.parametrize(("name", "advice"), [("v1alpha1", "; use example.com/v1 Widget"), ("v2", "")])
async def test_deprecation_warning_recommends_only_a_newer_served_version(
    wire: RawConnection, name: str, advice: str
) -> None:
    response = await wire("GET", f"{GROUP}/{name}/widgets")
    assert response.header("Warning") == f'299 - "example.com/{name} Widget is deprecated{advice}"'


async def test_unserved_custom_resource_paths_return_upstream_errors(wire: RawConnection) -> None:
    for path in ("v3", "v3/widgets", "v1/gadgets", "v1/widgets/a"):
        assert (await wire("GET", f"{GROUP}/{path}")).body == b"404 page not found\n", path
    assert (await wire("GET", f"{WIDGETS}/a/scale")).json()["message"] == 'widgets.example.com "a" not found'
    message = (await wire("DELETE", f"{WIDGETS}/a/status")).json()["message"]
    assert message == 'delete is not supported on resources of kind "widgets.example.com"'


@pytest.mark.parametrize("labels", [{}, {"a": "b"}])
async def test_only_an_unlabeled_job_inherits_generated_labels(wire: RawConnection, labels: dict[str, str]) -> None:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod("a")["spec"] | {"restartPolicy": "Never"}}
    body = {"metadata": {"name": "a", "labels": labels}, "spec": {"template": template}}
    job = (await wire("POST", "/apis/batch/v1/namespaces/default/jobs", body)).json()
    assert job["metadata"]["labels"] == (labels or job["spec"]["template"]["metadata"]["labels"])


async def test_external_name_service_drops_internal_traffic_policy(wire: RawConnection) -> None:
    spec = {"type": "ExternalName", "externalName": "example.com", "internalTrafficPolicy": "Local"}
    response = await wire("POST", f"{CORE}/services", {"metadata": {"name": "a"}, "spec": spec})
    assert "internalTrafficPolicy" not in response.json()["spec"]
