"""Test the results, side effects, validation and authorization of the SchedulingPreview API."""

import random
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import orjson
import pytest
import pytest_asyncio

from kube32_sim import ServeOptions
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview import resource
from kube32_sim.features.preview.output.placements import build_document
from kube32_sim.features.preview.source.reading import read_cluster
from tests.integration.features.preview.helpers import PREVIEWS, named, preview, simulate, to_manifests
from tests.integration.features.preview.random_cluster import ONLY_SCHEDULER, RandomCluster
from tests.support.objects import named_pod, node, pod, sized_deployment, sized_pod, with_kind
from tests.support.rbac import grant_to_user, rule
from tests.support.seeds import seeds
from tests.support.stores import check_consistency
from tests.support.wire import RawResponse, connected

PATH = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"
SMALL = {"memory": "20Ki"}
WEB_POD = pod("web", requests=SMALL)


def nodes_by_pod(status: JsonObject) -> dict[str, str | None]:
    return {placement["pod"]: placement["node"] for placement in status["placements"]}


async def add_node(cluster: Engine, name: str, memory: str = "100Ki") -> None:
    resources = {"memory": memory, "esp32.io/gpio": "8", "cpu": "2"}
    body = node(name, capacity=resources, allocatable=resources)
    await cluster.client.create(NODES, "", body)
    await cluster.client.patch(NODES, "", name, {"status": body["status"]}, subresource="status")


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Engine]:
    """Start a cluster with two nodes and no controller except the scheduler."""
    async with Engine(ONLY_SCHEDULER) as running:
        for name in ("a", "b"):
            await add_node(running, name)
        yield running


def fingerprint(cluster: Engine) -> bytes:
    """Serialize the store revision and the scheduler cache, which a preview must not change."""
    check_consistency(cluster.store)
    scheduler: Any = cluster.registry.pod_binding.binder
    nodes = {
        name: (node.free, node.capacity, node.unschedulable_reason)
        for name, node in scheduler.cache.table.nodes.items()
    }
    return orjson.dumps([cluster.store.revision, nodes])


async def cli_preview(cluster: Engine, pods: list[JsonObject], profile: str) -> JsonObject:
    """Compute the status by simulation, which the API's shortcut for standalone pods must match."""
    manifests = to_manifests(*({"apiVersion": "v1", "kind": "Pod", **item} for item in pods))
    state = await read_cluster(cluster.access, manifests)
    return build_document(await simulate(state, manifests, profile, details=True), profile)["status"]


@pytest.mark.parametrize("seed", seeds(range(30)))
async def test_api_preview_matches_cli_and_actual_placement(seed: int) -> None:
    async with Engine(ONLY_SCHEDULER) as cluster:
        generator = RandomCluster(cluster, seed)
        await generator.populate()
        await cluster.advance(2)  # A preview lets pending pods go first.
        pods = generator.new_pods()
        before = fingerprint(cluster)
        result = await preview(cluster, pods=pods)
        assert result["placements"] == (await cli_preview(cluster, pods, "kube32"))["placements"]
        assert fingerprint(cluster) == before
        assert await preview(cluster, pods=pods) == result, "a preview must not change the cache"
        for placement, obj in zip(result["placements"], pods, strict=True):
            created = await cluster.client.create(PODS, "default", obj)
            assert created["spec"].get("nodeName") == placement["node"]
            if placement["node"] is None:
                assert find_condition(created, "PodScheduled")["message"] == placement["message"]


@pytest.mark.parametrize("seed", seeds(range(10)))
async def test_kestrel_profile_matches_cli(seed: int) -> None:
    async with Engine(ONLY_SCHEDULER) as cluster:
        generator = RandomCluster(cluster, seed)
        await generator.populate()
        await cluster.advance(2)  # A preview lets pending pods go first.
        pods = [sized_pod(f"new-{number}", f"{10 + number}Ki") for number in range(4)]
        before = fingerprint(cluster)
        for _ in range(2):
            result = await preview(cluster, profile="kestrel", pods=pods)
            assert result["placements"] == (await cli_preview(cluster, pods, "kestrel"))["placements"]
        assert fingerprint(cluster) == before


async def test_kestrel_server_previews_with_both_profiles() -> None:
    async with Engine(replace(ONLY_SCHEDULER, scheduler_profile="kestrel")) as cluster:
        await add_node(cluster, "a")
        for profile in ("kube32", "kestrel"):
            pods = [sized_pod("one", "60Ki"), sized_pod("two", "60Ki")]
            result = await preview(cluster, profile=profile, pods=pods)
            assert result == await cli_preview(cluster, pods, profile)
            assert profile == "kestrel" or nodes_by_pod(result) == {"one": "a", "two": None}


async def test_preview_works_without_scheduler() -> None:
    async with Engine(ServeOptions(port=0, nodes=0, controllers="none", clock="virtual")) as cluster:
        await add_node(cluster, "a")
        result = await preview(cluster, pods=[sized_pod("x", "60Ki"), sized_pod("y", "60Ki")])
        assert nodes_by_pod(result) == {"x": "a", "y": None}


async def test_workload_pods_are_placed_after_standalone_pods(cluster: Engine) -> None:
    result = await preview(cluster, objects=[sized_deployment("web", 3)], pods=[sized_pod("first", "90Ki")])
    assert nodes_by_pod(result) == {"first": "a", "web-0": "b", "web-1": "b", "web-2": "b"}
    assert {item.get("owner") for item in result["placements"]} == {None, "Deployment/web"}


async def test_pods_of_existing_workload_are_replaced(virtual_cluster: Engine) -> None:
    client = virtual_cluster.client
    await client.create(DEPLOYMENTS, "default", sized_deployment("web", 4, "70Ki"))
    await virtual_cluster.advance("30s")
    assert len((await client.list(PODS, namespace="default")).items) == 4
    result = await preview(virtual_cluster, objects=[sized_deployment("web", 4, "71Ki")])
    assert Counter(nodes_by_pod(result).values()) == {"esp32-node-01": 2, "esp32-node-02": 2}
    assert len(result["workloads"][0]["deleted"]) == 4
    assert await preview(virtual_cluster, objects=[sized_deployment("web", 4, "71Ki")]) == result


async def test_hypothetical_node_applies_to_one_request_only(cluster: Engine) -> None:
    resources = {"memory": "500Ki", "esp32.io/gpio": "8"}
    extra_node = with_kind("Node", node("paper", capacity=resources, allocatable=resources))
    before = fingerprint(cluster)
    assert nodes_by_pod(await preview(cluster, objects=[extra_node], pods=[sized_pod("x", "300Ki")])) == {"x": "paper"}
    assert nodes_by_pod(await preview(cluster, pods=[sized_pod("x", "300Ki")])) == {"x": None}
    assert fingerprint(cluster) == before


async def test_limit_returns_only_best_nodes(cluster: Engine) -> None:
    await add_node(cluster, "c", "10Ki")
    result = await preview(cluster, pods=[WEB_POD, sized_pod("large", "200Ki")], limit=1)
    assert [[item["name"] for item in placement["nodes"]] for placement in result["placements"]] == [["a"], ["a"]]
    assert [placement["nodesOmitted"] for placement in result["placements"]] == [2, 2]
    unlimited = await preview(cluster, pods=[WEB_POD], limit=3)
    assert [item["name"] for item in unlimited["placements"][0]["nodes"]] == ["a", "b", "c"]
    assert "nodesOmitted" not in unlimited["placements"][0]


async def test_response_contains_metadata_spec_and_status(cluster: Engine) -> None:
    unnamed = {**WEB_POD, "metadata": {"generateName": "w-"}}
    request = {"metadata": {"name": "mine"}, "spec": {"pods": [unnamed]}}
    result = await cluster.client.create(PREVIEWS, "", request)
    assert (result["apiVersion"], result["kind"]) == ("sim.kube32.io/v1alpha1", "SchedulingPreview")
    assert result["metadata"] == {"name": "mine"}
    assert result["spec"] == {"profile": "kube32", "pods": [{**unnamed, "status": {}}]}
    (placement,) = result["status"]["placements"]
    nodes = placement.pop("nodes")
    assert placement == {
        "pod": "w-0",
        "namespace": "default",
        "node": "a",
        "score": 90,
        "message": "Successfully assigned default/w-0 to a",
        "result": "Starts",
        "tieBreak": ["a", "b"],
    }
    percentages = {"memory": 80, "esp32.io/gpio": 100}
    assert nodes[0] == {"name": "a", "feasible": True, "reason": "", "score": 90, "percentages": percentages}


async def test_preview_with_pending_pod_causes_no_writes(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", sized_pod("hopeless", "900Ki"))
    await cluster.advance("5s")
    revision = cluster.store.revision
    for _ in range(3):
        result = await preview(cluster, pods=[pod("x", requests=SMALL), pod("y", requests=SMALL)])
    assert nodes_by_pod(result) == {"x": "a", "y": "b"}
    assert cluster.store.revision == revision


async def preview_errors(cluster: Engine, **spec: Any) -> dict[str, str]:
    """Expect a 422 response and return its messages by field."""
    with pytest.raises(ApiError) as caught:
        await preview(cluster, **spec)
    assert caught.value.code == 422, caught.value
    causes = caught.value.details["causes"]
    return {cause["field"]: cause["message"] for cause in causes}


INVALID_SPECS: list[tuple[JsonObject, str, str]] = [
    ({}, "spec.pods", "Required value"),
    ({"profile": "fast", "pods": [WEB_POD]}, "spec.profile", 'supported values: "kestrel", "kube32"'),
    ({"limit": -1, "pods": [WEB_POD]}, "spec.limit", "greater than or equal to 0"),
    ({"pods": [{"spec": WEB_POD["spec"]}]}, "spec.pods[0].metadata.name", "name or generateName is required"),
    ({"pods": [WEB_POD, {**WEB_POD, "kind": "Node"}]}, "spec.pods[1].kind", "Unsupported value"),
    ({"pods": [{"metadata": {"name": "x"}}]}, "spec.pods[0].spec.containers", "Required value"),
    ({"pods": [pod("No Name", requests=SMALL)]}, "spec.pods[0].metadata.name", "RFC 1123"),
    ({"pods": [WEB_POD, WEB_POD]}, "spec.pods[1]", "duplicate of the object in spec.pods[0]"),
    ({"pods": [named_pod("p", priorityClassName="none")]}, "spec.pods[0]", "no PriorityClass with name none was found"),
    ({"objects": [{"kind": "Pod"}]}, "spec.objects[0].apiVersion", "not set"),
    ({"objects": [{"apiVersion": "v1", "kind": "Pod"}]}, "spec.objects[0].metadata.name", "not set"),
    ({"objects": [with_kind("List", {"items": [3]})]}, "spec.objects[0].items[0]", "must be an object"),
    ({"objects": [named("v1", "Deployment", "x")]}, "spec.objects[0]", "no match"),
    ({"pods": [pod("p")], "profile": "kubernetes", "strict": True}, "spec.strict", "cannot be used with"),
    ({"objects": [sized_deployment("web", 2_000_000_000)]}, "spec.objects[0]", "a preview is limited to 5000"),
    ({"objects": [sized_deployment("web", 1) | {"spec": {}}]}, "spec.objects[0].spec.selector", "Required value"),
    (
        {
            "profile": "kestrel",
            "pods": [pod("web", requests=SMALL, spec={"topologySpreadConstraints": []})],
            "objects": [sized_deployment("web", -1)],
        },
        "spec.objects[0].spec.replicas",
        "greater than or equal to 0",
    ),
    (
        {"profile": "kestrel", "pods": [pod("web", requests=SMALL, spec={"hostNetwork": True, "nodeName": "a"})]},
        "spec.pods[0].spec.nodeName",
        "Kestrel",
    ),
]


@pytest.mark.parametrize(("spec", "field", "message"), INVALID_SPECS)
async def test_invalid_spec_is_rejected_with_field_path(
    cluster: Engine, spec: JsonObject, field: str, message: str
) -> None:
    before = fingerprint(cluster)
    messages = await preview_errors(cluster, **spec)
    assert message in messages.get(field, ""), messages
    assert fingerprint(cluster) == before


async def test_names_that_mimic_error_syntax_are_rejected(cluster: Engine) -> None:
    for name in ("a (Pod b): spec.x: y", "a\nspec.pods[7]: b", "a, items[3]", "\x1b[2J"):
        assert set(await preview_errors(cluster, pods=[pod(name, requests=SMALL)])) == {"spec.pods[0].metadata.name"}


async def test_node_result_limit_caps_pod_count(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "MAX_NODE_RESULTS", 6)
    assert len((await preview(cluster, objects=[sized_deployment("web", 3)]))["placements"]) == 3
    messages = await preview_errors(cluster, objects=[sized_deployment("web", 4)])
    assert "a preview is limited to 3" in messages["spec.objects[0]"]


@pytest.mark.slow
async def test_fuzzed_request_causes_no_server_error(cluster: Engine) -> None:
    rng = random.Random(8)
    odd_values = [None, 0, -1, 2**40, 1.5, True, "", "x", [], {}, [None], {"a": None}, [[]], "\ud800"]
    good = {"spec": {"profile": "kube32", "limit": 1, "pods": [WEB_POD], "objects": [sized_deployment("web", 2)]}}
    async with connected(cluster.port) as wire:
        for _ in range(400):
            obj = orjson.loads(orjson.dumps(good))
            mutate_randomly(obj, rng, odd_values)
            result = await wire("POST", PATH, obj)
            assert result.status == 201 or 400 <= result.status < 500, (obj, result.body)
        assert (await wire("POST", PATH, good)).status == 201


def mutate_randomly(obj: Any, rng: random.Random, odd_values: list[Any]) -> None:
    """Replace a randomly chosen nested value in place."""
    while True:
        key = rng.choice(list(obj) if isinstance(obj, dict) else range(len(obj)))
        child = obj[key]
        if not isinstance(child, dict | list) or not child or rng.random() < 0.15:
            obj[key] = rng.choice(odd_values)
            return
        obj = child


async def test_preview_requires_create_and_list_permissions(tmp_path: Path) -> None:
    (tmp_path / "tokens.csv").write_text('admin,admin,1,"system:masters"\nann,ann,2\n')
    options = ServeOptions(port=0, nodes=0, controllers="none", clock="virtual", authorization_mode="RBAC")
    async with Engine(options, token_file=tmp_path / "tokens.csv") as cluster:
        assert (await post_preview(cluster, "admin")).status == 201
        for granted, missing in (
            (rule("create", "schedulingpreviews", "sim.kube32.io"), 'cannot create resource "schedulingpreviews"'),
            (rule("list", "nodes"), 'cannot list resource "nodes"'),
            (rule("list", "pods"), 'cannot list resource "pods"'),
        ):
            result = await post_preview(cluster, "ann")
            assert result.status == 403
            assert missing in result.json()["message"]
            await grant_to_user(cluster.client, "ann", granted)
        assert (await post_preview(cluster, "ann")).status == 201


async def post_preview(cluster: Engine, token: str) -> RawResponse:
    async with connected(cluster.port) as wire:
        return await wire("POST", PATH, {"spec": {"pods": [WEB_POD]}}, Authorization=f"Bearer {token}")
