"""Test admission, subresource and deletion rules that were verified against kube-apiserver."""

import asyncio

import pytest

from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, NAMESPACES, NODES, PODS, QUOTAS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support import crds
from tests.support.apiserver import bare_cluster, create_widget_crd
from tests.support.loop_time import skip_time
from tests.support.objects import container, deployment, node, pod_manifest
from tests.support.webhook import VALIDATING, rule

LIMIT_RANGES = Resource("", "v1", "limitranges")
CORE, APPS = "/api/v1/namespaces/default", "/apis/apps/v1/namespaces/default"
WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"


def named(name: str, **spec):
    return {"metadata": {"name": name}, "spec": spec}


def requesting(cpu: str):
    return {"resources": {"requests": {"cpu": cpu}}}


@pytest.mark.parametrize("controllers", ["*", "*,-node-lifecycle,-serviceaccount", "scheduler"])
async def test_api_rules_do_not_depend_on_controllers(controllers) -> None:
    async with Engine(profile="kubernetes", nodes=0, clock="virtual", controllers=controllers) as cluster:
        client = cluster.client
        assert (await client.create(NODES, "", node("n")))["spec"]["taints"][0]["key"].endswith("/not-ready")
        assert (await client.create(PODS, "default", pod_manifest()))["spec"]["serviceAccountName"] == "default"
        await cluster.advance(1)
        current = await client.get(NODES, "", "n")
        assert await client.update(NODES, "", current, subresource="status") == current
        assert (
            "client-ca-file"
            in (await client.get(CONFIG_MAPS, "kube-system", "extension-apiserver-authentication"))["data"]
        )


async def test_quota_counts_huge_pages_but_not_the_overhead_of_unlimited_pods() -> None:
    async with Engine(profile="kubernetes", nodes=0, clock="virtual") as cluster:
        runtime = {"metadata": {"name": "r"}, "handler": "r", "overhead": {"podFixed": {"cpu": "1"}}}
        await cluster.client.create(Resource("node.k8s.io", "v1", "runtimeclasses"), "", runtime)
        limits = {"resources": {"limits": {"memory": "1Gi", "hugepages-2Mi": "4Mi"}}}
        await cluster.client.create(PODS, "default", pod_manifest(limits, runtimeClassName="r"))
        used = {"hugepages-2Mi": "4Mi", "requests.cpu": "1", "limits.cpu": "0"}
        await cluster.client.create(QUOTAS, "default", named("q", hard=used))
        await cluster.advance(1)
        assert (await cluster.client.get(QUOTAS, "default", "q"))["status"]["used"] == used


@pytest.mark.slow
async def test_replicas_cannot_exceed_a_quota_together(etcd) -> None:
    options = {"profile": "kubernetes", "nodes": 0, "controllers": "none", "store": f"{etcd.url}/shared-quota"}
    async with Engine(**options) as first:
        await first.client.create(QUOTAS, "default", named("q"))
        status = {"status": {"hard": {"configmaps": "3"}, "used": {"configmaps": "0"}}}
        await first.client.patch(QUOTAS, "default", "q", status, subresource="status")
        async with Engine(**options) as second:
            writes = [
                c.client.create(CONFIG_MAPS, "default", {"metadata": {"generateName": "m"}})
                for c in (first, second) * 5
            ]
            results = await asyncio.gather(*writes, return_exceptions=True)
    assert sum(isinstance(result, dict) for result in results) == 3


async def test_resize_is_checked_against_limit_ranges_and_charged_to_quotas(bare, wire) -> None:
    await bare.client.create(PODS, "default", pod_manifest(requesting("2")))
    await bare.client.create(LIMIT_RANGES, "default", named("l", limits=[{"type": "Container", "min": {"cpu": "2"}}]))
    await bare.client.create(QUOTAS, "default", named("q"))
    await wire.merge_patch(f"{CORE}/resourcequotas/q/status", {"status": {"hard": {"cpu": 3}, "used": {"cpu": 2}}})
    for cpu, expected in (("1", b"minimum cpu"), ("3", b'"Pending"'), ("4", b"requested: cpu=1, used: cpu=3")):
        patch = {"spec": {"containers": [container(**requesting(cpu))]}}
        assert expected in (await wire.merge_patch(f"{CORE}/pods/p/resize", patch)).body


async def test_subresources_and_duplicate_creates_return_webhook_warnings(bare, hook, wire) -> None:
    await bare.client.create(PODS, "default", pod_manifest())
    await bare.client.create(DEPLOYMENTS, "default", deployment("d"))
    warning = {"allowed": True, "warnings": ["careful"]}
    await hook.configure(bare, VALIDATING, "w", rule(["*/*"], ["*"], "*"), handler=lambda _: warning)
    for method, path, body in (
        ("POST", f"{CORE}/pods", pod_manifest()),
        ("POST", f"{CORE}/pods/p/exec", None),
        ("POST", f"{CORE}/pods/p/binding", {"metadata": {"name": "p"}, "target": {"name": "n"}}),
        ("POST", f"{CORE}/pods/p/eviction", {"metadata": {"name": "p"}}),
        ("PUT", f"{APPS}/deployments/d/scale", named("d", replicas=2)),
    ):
        assert (await wire(method, path, body)).header("Warning") == '299 - "careful"', path


async def test_scale_with_invalid_label_or_mismatched_name_is_rejected(bare, wire) -> None:
    await bare.client.create(DEPLOYMENTS, "default", deployment("d"))
    scale = {"metadata": {"name": "d", "labels": {"!": ""}}}
    assert [(await wire("PUT", f"{APPS}/deployments/{name}/scale", scale)).status for name in "dx"] == [422, 400]


@pytest.mark.parametrize("number", ["9" * 5000, "0" * 5000 + "1"], ids=["large", "zero-padded"])
async def test_long_integers_cause_no_internal_error(bare, wire, number) -> None:
    labels = {
        "pod-security.kubernetes.io/enforce": "baseline",
        "pod-security.kubernetes.io/enforce-version": f"v1.{number}",
    }
    column = {"name": "A", "type": "string", "jsonPath": f".spec.a[{number}]"}
    crd = crds.definition("widgets", "Widget", crds.version(additionalPrinterColumns=[column]))
    for response in (
        await wire("GET", f"{CORE}/pods?labelSelector=a>{number}"),
        await wire("GET", f"{CORE}/pods/p/portforward?ports={number}"),
        await wire("POST", "/apis/batch/v1/namespaces/default/cronjobs", named("c", schedule=f"*/{number} * * * *")),
        await wire.merge_patch(CORE, {"metadata": {"labels": labels}}),
        await wire("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd),
    ):
        assert response.status < 500


@pytest.mark.parametrize("keyword", ["items", "additionalProperties"])
async def test_defaults_for_nulls_count_against_the_size_budget(bare, wire, monkeypatch, keyword) -> None:
    monkeypatch.setattr("kube32_sim.apis.apiextensions.structural.MAX_VALUES", 2)
    kind, value = ("array", [None] * 3) if keyword == "items" else ("object", dict.fromkeys("abc"))
    schema = crds.object_schema(spec={"type": kind, keyword: {"type": "integer", "default": 1}})
    await create_widget_crd(bare, crds.version(schema=schema))
    assert (await wire("POST", WIDGETS, crds.custom_object("a", spec=value))).status == 413


async def test_status_patch_of_custom_resource_is_defaulted_and_validated_on_its_own(bare, wire) -> None:
    schema = crds.object_schema(status=crds.object_schema(count={"type": "integer", "default": 1, "maximum": 1}))
    version = crds.version(schema=schema, subresources={"status": {}})
    await create_widget_crd(bare, version)
    await wire("POST", WIDGETS, crds.custom_object("a"))
    patched = (await wire.merge_patch(f"{WIDGETS}/a/status", {"metadata": {"labels": {"a": "b"}}, "status": {}})).json()
    assert patched["status"] == {"count": 1}
    assert "f:metadata" not in str(patched)
    assert b"2: count in body" in (await wire.merge_patch(f"{WIDGETS}/a/status", {"status": {"count": 2}})).body


@pytest.mark.parametrize(("timeout", "expected"), [(2, 1), (100, 3)])
async def test_bookmarks_come_every_minute_and_before_and_at_the_timeout(bare, wire, timeout, expected) -> None:
    events = await wire.watch(f"{CORE}/pods?watch=1&allowWatchBookmarks=1&timeoutSeconds={timeout}")
    for seconds in (60, 38, 2):
        await skip_time(seconds)
    assert [event["type"] async for event in events] == ["BOOKMARK"] * expected


async def test_second_delete_changes_a_pod_only_if_it_shortens_the_grace_period(bare, wire) -> None:
    await bare.client.create(PODS, "default", pod_manifest(nodeName="n"))
    assert (await wire("DELETE", f"{CORE}/pods/p?uid=other")).status == 409
    first = await wire("DELETE", f"{CORE}/pods/p?orphanDependents=false")
    assert first.status == 202
    assert (await wire("DELETE", f"{CORE}/pods/p?propagationPolicy=Orphan")).json() == first.json()


async def test_terminating_namespace_rejects_evictions(bare, wire) -> None:
    await bare.client.create(NAMESPACES, "", named("n"))
    assert "deletionGracePeriodSeconds" not in (await bare.client.delete(NAMESPACES, "", "n"))["metadata"]
    assert (await wire("POST", "/api/v1/namespaces/n/pods/p/eviction", {"metadata": {"name": "p"}})).status == 403


async def test_update_that_changes_only_a_manager_timestamp_stores_nothing() -> None:
    async with bare_cluster(clock="virtual") as cluster:
        discarded = {"spec": {"finalizers": ["example.com/a"]}}
        first = await cluster.client.patch(NAMESPACES, "", "default", discarded)
        await cluster.advance(5)
        assert await cluster.client.patch(NAMESPACES, "", "default", discarded) == first
