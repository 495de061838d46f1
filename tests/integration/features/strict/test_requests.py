"""Test that `--strict` rejects the requests that kube32 rejects, and that the default mode warns about them."""

import json
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import CONFIG_MAPS, EVENTS, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.features.strict import surface
from kube32_sim.features.strict.ignored_fields import WarningRules, describe_ignored_fields
from kube32_sim.features.strict.warnings import add_board_warning
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm
from tests.support.objects import (
    config_map,
    config_map_manifest,
    deployment,
    named_pod,
    pod,
    pod_manifest,
    pod_template,
    replica_set,
    service,
    with_kind,
)
from tests.support.servers import admin_token_file
from tests.support.snapshots import load_objects, save_all
from tests.support.wire import RawConnection, RawResponse, connected

CORE, APPS = "/api/v1/namespaces/default", "/apis/apps/v1/namespaces/default"
MAPS = f"{CORE}/configmaps"
MERGE = {"Content_Type": "application/merge-patch+json"}
APPLY = {"Content_Type": "application/apply-patch+yaml"}
PROTOBUF = {"Content_Type": "application/vnd.kubernetes.protobuf"}
NAMED_PROTOBUF = b"k8s\0\x12\x05\x0a\x03\x0a\x01p"  # an object of any kind with the name p
REJECTED_WRITES: list[tuple[int, str, str, Any, dict[str, str]]] = [
    (404, "POST", f"{APPS}/replicasets", replica_set("r"), {}),
    (404, "PATCH", f"{CORE}/status", {}, MERGE),
    (415, "PATCH", f"{MAPS}/a?fieldManager=m", config_map_manifest("a"), APPLY),
    (415, "POST", "/api/v1/nodes", NAMED_PROTOBUF, PROTOBUF),
    (405, "DELETE", MAPS, None, {}),
    (400, "POST", MAPS, {"metadata": {"generateName": "a-"}}, {}),
    (400, "POST", MAPS, b"metadata: {name: yaml}", {"Content_Type": "application/yaml"}),
    (431, "POST", MAPS, config_map("head"), {"Padding": "x" * 4096}),
    (500, "POST", MAPS, config_map("large", text="x" * 65536), {}),
    (413, "POST", MAPS, json.dumps(config_map("body")).encode() + b" " * (2 << 20), {}),
]


@pytest.fixture
async def cluster() -> AsyncIterator[Engine]:
    async with Engine(clock="virtual", nodes=0, strict=True) as cluster:
        yield cluster


@asynccontextmanager
async def serving(**options: Any) -> AsyncIterator[tuple[Engine, RawConnection]]:
    async with (
        Engine(**{"clock": "virtual", "nodes": 0, "strict": True, **options}) as cluster,
        connected(cluster.port) as api,
    ):
        yield cluster, api


async def send_rejected_writes(api: RawConnection) -> list[RawResponse]:
    return [await api(method, path, body, **headers) for _, method, path, body, headers in REJECTED_WRITES]


@pytest.mark.parametrize(("size", "expected"), [(2 << 20, 201), ((2 << 20) + 1, 413)])
async def test_chunked_body_is_accepted_up_to_the_size_limit(api: RawConnection, size: int, expected: int) -> None:
    body = b'{"metadata":{"name":"c"}}'.ljust(size)
    await api.send_request("POST", MAPS, Transfer_Encoding="chunked", Content_Type="application/json")
    await api.send(b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body))
    assert (await api.read_response()).status == expected


@pytest.mark.parametrize(("size", "expected"), [(4096, 200), (4097, 431)])
async def test_head_is_accepted_up_to_4_kib(api: RawConnection, size: int, expected: int) -> None:
    head = b"GET /version HTTP/1.1\r\nHost: localhost\r\nPadding: ".ljust(size - 4, b"x") + b"\r\n\r\n"
    await api.send(head)
    assert (await api.read_response()).status == expected


def test_object_is_accepted_up_to_64_kib_without_its_bookkeeping() -> None:
    assert surface.check_object_size(65536) is None
    assert surface.check_object_size(65537) is not None
    obj = {"metadata": {"resourceVersion": "7", "managedFields": []}}
    assert surface.estimate_stored_size(obj) == len('{"metadata":{}}')


async def test_strict_mode_rejects_writes_and_stores_nothing(cluster: Engine, api: RawConnection) -> None:
    await cluster.settle()
    revision = cluster.store.revision
    assert (await api("POST", f"{CORE}/pods", {"metadata": {"name": "p"}})).status == 400
    assert (await api("POST", f"{MAPS}?fieldValidation=Strict", config_map("a") | {"typo": 1})).status == 400
    codes = [response.json()["code"] for response in await send_rejected_writes(api)]
    assert codes == [row[0] for row in REJECTED_WRITES]
    assert cluster.store.revision == revision


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_only_kube32_profile_adds_one_warning(profile: str) -> None:
    async with serving(strict=False, profile=profile) as (_, api):
        created = await api("POST", f"{APPS}/deployments", deployment("plain", 0))
        replaced = await api("PUT", f"{APPS}/deployments/plain", created.json())
        exempt = await api("POST", f"{APPS}/deployments", deployment("ui", 0, paused=True), Sim_Kube32_Client="ui")
        assert created.header("Warning") == replaced.header("Warning") == exempt.header("Warning") == ""
        ignored = await api("POST", f"{APPS}/deployments", deployment("d", paused=True, minReadySeconds=1))
        for response in (ignored, *await send_rejected_writes(api)):
            assert response.status in (200, 201), response
            mentions = ["kube32 " in text for text in response.headers.get("warning", ())]
            assert mentions == [True] if profile == "kube32" else not any(mentions), response.headers


WARNED_OBJECTS = {
    "real kube32 ignores spec.schedulerName; use --profile kubernetes": named_pod("p", schedulerName="other"),
    "names no stored module": with_kind("Pod", pod("p", annotations={"kube32.io/wasm-sha256": "0" * 64})),
    "does not support generateName": with_kind("Pod", pod(generateName="p-")),
    "limits an object to 65536 bytes": pod_manifest({"args": ["x" * 65536]}),
}


@pytest.mark.parametrize(("message", "obj"), WARNED_OBJECTS.items(), ids=WARNED_OBJECTS)
async def test_requests_and_in_process_writes_get_the_same_warning(message: str, obj: Any) -> None:
    async with serving(strict=False) as (cluster, api):
        response = await api("POST", f"{CORE}/pods", obj)
        (warning,) = response.headers["warning"]
        assert message in warning
        pods = cluster.registry.table.get_by_group_resource(PODS.group_resource)
        (warning,) = add_board_warning(
            [], "create", pods, obj, response.json(), blobs=cluster.registry.blobs, rules=WarningRules(Kube32Algorithm)
        )
        assert message in warning


ONLY_AVAILABLE = "decides only the Available condition, and not how pods are replaced"


@pytest.mark.parametrize(
    ("resource", "body", "expected"),
    [
        ("pods", pod(spec={"schedulerName": "other"}), "real kube32 ignores spec.schedulerName"),
        ("pods", pod(spec={"schedulerName": "default-scheduler", "affinity": {}}), ""),
        ("pods", pod(requests={"esp32.io/gpio": 5, "cpu": 1}), "must quote esp32.io/gpio"),
        ("pods", pod(requests={"esp32.io/gpio": "5"}), ""),
        ("pods", {"spec": {"containers": [1, {"resources": []}]}}, ""),
        ("nodes", {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}}, "spec.taints"),
        ("nodes", {"spec": {"taints": [{"key": "a", "effect": "PreferNoSchedule"}]}}, "spec.taints"),
        ("nodes", {"status": {"allocatable": {"memory": 1024, "esp32.io/gpio": 0}}}, "must quote memory"),
        (
            "nodes",
            {"status": {"capacity": {"esp32.io/gpio": 20}}},
            "the simulator counts an unquoted number, but real kube32 before 0.2 reads it as 0; for real boards, "
            "you must "
            "quote esp32.io/gpio",
        ),
        ("pods", [{"op": "replace", "path": "/spec/containers/0/resources/limits/esp.io~1i2c", "value": 1}], "i2c"),
        ("apps/deployments", deployment("d", revisionHistoryLimit=10), "spec.revisionHistoryLimit"),
        ("nodes", {"spec": {"taints": [{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}]}}, ""),
        ("apps/deployments", deployment("d", strategy={"type": "Recreate"}), f"spec.strategy.type {ONLY_AVAILABLE}"),
        (
            "apps/deployments",
            deployment("d", strategy={"rollingUpdate": {"maxUnavailable": 0}}),
            f"maxUnavailable {ONLY_AVAILABLE}",
        ),
        ("apps/deployments", deployment("d", template=pod_template("d", priority=1)), "spec.template.spec.priority"),
        ("apps/deployments", [{"op": "add", "path": "/spec/paused", "value": True}], "spec.paused"),
        ("apps/deployments", [{"op": "test", "path": "/spec/paused", "value": True}], ""),
        ("batch/jobs", {"spec": {"template": pod_template("j", nodeName="a")}}, "spec.template.spec.nodeName"),
        ("apps/daemonsets", {"spec": {"updateStrategy": {"type": "OnDelete"}}}, ""),
        ("batch/jobs", {"spec": {"ttlSecondsAfterFinished": 0}}, "spec.ttlSecondsAfterFinished"),
        ("nodes", {"spec": {"taints": [{"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}]}}, ""),
        ("nodes", [{"op": "add", "path": "/spec/taints/-", "value": {"effect": "NoSchedule"}}], "spec.taints"),
    ],
)
def test_warning_names_ignored_fields(resource: str, body: Any, expected: str) -> None:
    group, _, plural = resource.rpartition("/")
    messages = describe_ignored_fields((group, plural), body, WarningRules(Kube32Algorithm)).messages
    assert [message[-len(expected) :] for message in messages] == ([expected] if expected else [])


async def test_strict_mode_describes_and_serves_only_kube32_api(api: RawConnection) -> None:
    assert (await api("GET", "/version")).json()["gitVersion"] == "v1.33.0-kube32"
    groups = {group["name"].split(".")[0] for group in (await api("GET", "/apis")).json()["groups"]}
    assert groups == {
        *("apps", "authorization", "batch", "coordination", "discovery"),
        *("events", "kube32", "metrics", "networking", "sim"),
    }
    verbs = {entry["name"]: entry["verbs"] for entry in (await api("GET", "/api/v1")).json()["resources"]}
    assert verbs["endpoints"] == ["get", "list"]
    assert {name for name in verbs if name.startswith("pods/")} == {"pods/eviction", "pods/log", "pods/status"}
    openapi = (await api("GET", "/openapi/v3/api/v1")).json()
    assert openapi["components"] == {"schemas": {}}
    assert {"/api/v1/nodes/{name}", "/api/v1/namespaces/{namespace}/pods/{name}"} <= openapi["paths"].keys()
    for path in ("/", "/openapi/v2", "/openapi/v3/apis/policy/v1", "/apis/policy/v1", "/api/v1/serviceaccounts"):
        assert (await api("GET", path)).status == 404, path
    assert (await api("GET", f"{CORE}/endpoints?watch=true")).status == 405
    assert (await api("GET", "/apis/discovery.k8s.io/v1/endpointslices?watch=true")).status == 405
    assert (await api("POST", MAPS, NAMED_PROTOBUF, **PROTOBUF)).status == 201
    assert (await api("PUT", f"{APPS}/deployments/p/scale", NAMED_PROTOBUF, **PROTOBUF)).status == 415
    assert (await api("GET", "/api/v1/watch/pods?timeoutSeconds=1")).status == 404
    assert (await api("GET", MAPS, Accept="text/html")).json()["kind"] == "ConfigMapList"
    assert (await api("GET", MAPS, Accept="text/html;as=Table")).json()["kind"] == "Table"
    assert (await api("POST", "/api/v1", {})).status == 405
    assert (await api("GET", "/apis/policy/v1", Sim_Kube32_Client="ui")).status == 200
    assert "apis/policy/v1" not in (await api("GET", "/openapi/v3")).json()["paths"]
    event = {"metadata": {"generateName": "e-"}, "involvedObject": {"namespace": "default"}}
    assert (await api("POST", f"{CORE}/events", event)).status == 201
    assert (await api("PATCH", f"{MAPS}/p", [], Content_Type="application/json-patch+json")).status == 200


async def test_strict_mode_requires_token_except_for_version_and_health(tmp_path: Path) -> None:
    async with serving(token_file=admin_token_file(tmp_path)) as (_, api):
        assert [(await api("GET", path)).status for path in ("/version", "/readyz", "/api")] == [200, 200, 401]


async def test_strict_mode_ignores_stale_versions_finalizers_and_propagation() -> None:
    async with serving(nodes=1) as (cluster, api):
        web = f"{APPS}/deployments/web"
        stale = (await api("POST", f"{APPS}/deployments", deployment("web"))).json()
        await cluster.advance(2)
        assert (await api("PUT", web, stale)).status == 200
        patch = {"metadata": {"resourceVersion": "1", "finalizers": ["example.com/hold"]}}
        assert (await api("PATCH", web, patch, **MERGE)).status == 200
        scale = {"metadata": {"name": "web", "resourceVersion": "1"}, "spec": {"replicas": 2}}
        assert (await api("PUT", f"{web}/scale", scale)).status == 200
        await api("POST", f"{CORE}/pods", pod("p", finalizers=["example.com/hold"]))
        await api("DELETE", f"{CORE}/pods/p")
        await api("DELETE", web, {"propagationPolicy": "Orphan"})
        assert (await api("GET", web)).status == 404
        await cluster.advance(5)
        assert not (await cluster.client.list(PODS, "default")).items


async def test_strict_objects_do_not_depend_on_their_namespace() -> None:
    async with serving(nodes=1) as (cluster, api):
        namespace = "/api/v1/namespaces/n"
        assert (await api("POST", f"{namespace}/pods", pod("p", spec={"serviceAccountName": "a"}))).status == 201
        await api("POST", "/api/v1/namespaces", {"metadata": {"name": "n"}})
        assert (await api("DELETE", namespace)).status == 200
        assert (await api("GET", namespace)).status == 404
        await cluster.advance(30)
        assert (await api("GET", f"{namespace}/pods/p")).status == 200


async def test_strict_pod_may_name_classes_that_cannot_be_created(api: RawConnection) -> None:
    spec = {"priorityClassName": "high", "runtimeClassName": "wasm", "overhead": {"memory": "1Ki"}}
    response = await api("POST", f"{CORE}/pods", pod("p", spec=spec))
    assert response.status == 201
    assert "ignores spec.priorityClassName, spec.runtimeClassName" in response.header("warning")


async def test_strict_services_have_no_addresses(api: RawConnection) -> None:
    await api("POST", f"{CORE}/services", service("web", {"app": "web"}, type="NodePort"))
    spec = (await api("PATCH", f"{CORE}/services/web", {"spec": {"selector": {"a": "b"}}}, **MERGE)).json()["spec"]
    assert "clusterIP" not in spec
    assert "nodePort" not in spec["ports"][0]
    for plural in ("services", "endpoints"):
        (only,) = (await api("GET", f"{CORE}/{plural}")).json()["items"]
        assert only["metadata"]["name"] == "web"


async def test_full_store_rejects_growth_until_space_is_freed(cluster: Engine, api: RawConnection) -> None:
    responses = [await api("POST", MAPS, config_map(f"c{number}", text="x" * 60_000)) for number in range(9)]
    assert [response.status for response in responses] == [201] * 8 + [500]
    assert responses[-1].json()["message"].startswith("object store is full: ")
    await api("POST", f"{APPS}/deployments", deployment("web", 30))
    await cluster.advance(2)
    assert 0 < len((await cluster.client.list(PODS, "default")).items) < 30
    async with cluster.copy() as copy, connected(copy.port) as copied:
        assert (await copied("PATCH", f"{MAPS}/c0", {"data": {"more": "x" * 4000}}, **MERGE)).status == 500
    assert (await api("PATCH", f"{MAPS}/c0", {"data": {"text": "x" * 50_000}}, **MERGE)).status == 200
    await api("DELETE", f"{MAPS}/c1")
    assert (await api("POST", MAPS, config_map("c8", text="x" * 60_000))).status == 201


async def test_inline_module_uses_space_once_until_its_last_pod_is_deleted(api: RawConnection) -> None:
    async def create_pod(name: str, content: bytes) -> int:
        annotations = {"kube32.io/wasm-base64": b64encode(content * 250_000).decode()}
        return (await api("POST", f"{CORE}/pods", pod(name, annotations=annotations))).status

    assert await create_pod("first", b"a") == 201
    assert await create_pod("second", b"a") == 201
    await api("DELETE", f"{CORE}/pods/first")
    assert await create_pod("other", b"b") == 500
    await api("DELETE", f"{CORE}/pods/second")
    assert await create_pod("other", b"b") == 201


async def test_strict_mode_drops_least_recently_written_event(cluster: Engine) -> None:
    for number in range(65):
        event = {"metadata": {"name": f"e{number}"}, "involvedObject": {"namespace": "default"}}
        await cluster.client.create(EVENTS, "default", event)
        if number == 10:
            await cluster.client.patch(EVENTS, "default", "e0", {"count": 2})
    names = {event["metadata"]["name"] for event in (await cluster.client.list(EVENTS, "default")).items}
    assert names == {f"e{number}" for number in range(65)} - {"e1"}


async def test_ninth_stream_is_rejected_and_simulator_clients_do_not_count(cluster: Engine, api: RawConnection) -> None:
    async with AsyncExitStack() as stack:
        own = [{"User_Agent": "kube32-sim/1 (kube32-sim)"}, {"Sim_Kube32_Client": "ui"}]
        for headers in own + [{}] * 8 + own:
            await (await stack.enter_async_context(connected(cluster.port))).watch(f"{MAPS}?watch=1", **headers)
        for path in (f"{MAPS}?watch=1", f"{CORE}/pods/p/log?follow=true"):
            assert (await api("GET", path)).status == 429
        assert (await api("GET", f"{CORE}/pods/p/log")).status == 404


async def test_watch_expires_after_32_changes_of_any_resource(cluster: Engine, api: RawConnection) -> None:
    path = f"{MAPS}?watch=1&resourceVersion={cluster.store.revision}"
    for number in range(32):
        await cluster.client.create(CONFIG_MAPS, "default", config_map(f"c{number}"))
    async with connected(cluster.port) as other:
        assert (await anext(await other.watch(path)))["type"] == "ADDED"
    await api("POST", f"{CORE}/secrets", config_map("s"))
    for _ in range(9):  # A finished watch frees its slot.
        event = (await api("GET", path)).json()
        assert (event["type"], event["object"]["code"]) == ("ERROR", 410)


async def test_watch_expires_if_client_does_not_read(cluster: Engine) -> None:
    async with connected(cluster.port, receive_buffer=16384) as slow:
        events = await slow.watch(f"{MAPS}?watch=1")
        for number in range(40):
            await cluster.client.create(CONFIG_MAPS, "default", config_map(f"c{number}", text="x" * 50_000))
            await cluster.settle()
        *added, last = [event async for event in events]
        assert len(added) > 16
        assert (last["type"], last["object"]["code"]) == ("ERROR", 410)


async def test_helpers_snapshots_and_clock_work_in_strict_mode() -> None:
    async with serving() as (cluster, api), serving() as (other, other_api):
        await ClusterOperations(cluster).apply(config_map_manifest("c"), namespace="missing")
        advance = "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
        assert (await api("POST", advance, {"spec": {"duration": "1s"}})).status == 201
        header, *objects = await save_all(cluster)
        await load_objects(other, objects, header["spec"])
        assert (await other_api("GET", "/api/v1/namespaces/missing/configmaps/c")).status == 200


async def test_helpers_reject_objects_that_kube32_rejects(cluster: Engine) -> None:
    helpers = ClusterOperations(cluster)
    await helpers.apply(config_map_manifest("c"))
    await cluster.settle()
    revision, text = cluster.store.revision, "x" * 65536
    for write in (helpers.apply, helpers.create):
        with pytest.raises(ApiError, match="does not serve replicasets"):
            await write(replica_set("r") | {"apiVersion": "apps/v1", "kind": "ReplicaSet"})
        with pytest.raises(ApiError, match="limits an object"):
            await write(config_map_manifest("large", text=text))
    with pytest.raises(ApiError, match="generateName"):
        await helpers.create(with_kind("ConfigMap", {"metadata": {"generateName": "a-"}}))
    with pytest.raises(ApiError, match="limits an object"):
        await helpers.apply(config_map_manifest("c", text=text))
    with pytest.raises(ApiError, match="limits an object"):
        await helpers.patch("configmap/c", {"data": {"text": text}})
    with pytest.raises(ApiError, match="does not serve namespaces/status"):
        await helpers.patch("namespace/default", {}, subresource="status")
    assert cluster.store.revision == revision


async def test_full_store_rejects_apply_but_accepts_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    async with serving(nodes=1) as (cluster, _):
        helpers = ClusterOperations(cluster)
        await helpers.create(config_map_manifest("old", led="1"))
        monkeypatch.setattr(surface, "MAX_STORE_BYTES", 0)
        await helpers.patch("configmap/old", {"data": {"led": "2"}})  # This needs no more space.
        with pytest.raises(ApiError, match="object store is full"):
            await helpers.apply(config_map_manifest("c"))
        await helpers.fault("esp32-node-01")


@pytest.mark.parametrize(("query", "seconds"), [("", 1800), ("&timeoutSeconds=5", 5)])
async def test_watch_ends_after_30_minutes_by_default(
    monkeypatch: pytest.MonkeyPatch, query: str, seconds: int
) -> None:
    clock = VirtualClock()
    monkeypatch.setattr("kube32_sim.apiserver.endpoints.watch.RealClock", lambda: clock)
    async with serving() as (cluster, api), connected(cluster.port) as other:
        events = await other.watch(f"{MAPS}?watch=1{query}")
        for name, step in (("first", seconds - 1), ("last", 1), ("late", 3600)):
            await api("POST", MAPS, config_map(name))
            await clock.advance(step)
        assert [event["object"]["metadata"]["name"] async for event in events] == ["first", "last"]


async def test_watch_gets_a_bookmark_every_30_seconds(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = VirtualClock()
    monkeypatch.setattr("kube32_sim.apiserver.endpoints.watch.RealClock", lambda: clock)
    async with serving() as (cluster, api), connected(cluster.port) as other:
        events = await other.watch(f"{MAPS}?watch=1&allowWatchBookmarks=true")
        for number, step in enumerate((29, 1, 29, 1, 1800)):
            await api("POST", MAPS, config_map(f"c{number}"))
            await clock.advance(step)
        assert [event["type"] async for event in events][:6] == ["ADDED", "ADDED", "BOOKMARK"] * 2
