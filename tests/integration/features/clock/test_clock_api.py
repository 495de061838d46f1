"""The `clocks/cluster` resource and its `advance` subresource over HTTP."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apiserver.endpoints.openapi import handler
from kube32_sim.client import CLOCKS, LEASES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options.serve import ClockMode
from tests.support.loop_time import skip_time
from tests.support.objects import pod, restarting_pod
from tests.support.servers import ADMIN_TOKEN, Server, admin_token_file
from tests.support.stores import check_consistency
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually
from tests.support.wire import RawConnection, RawResponse, connected

GROUP = "/apis/sim.kube32.io/v1alpha1"
CLOCK = f"{GROUP}/clocks/cluster"
ADVANCE = f"{CLOCK}/advance"
TEN_YEARS = "87600h"  # never completes during a test


def advance(duration: Any, **fields: Any) -> dict[str, Any]:
    return {
        "apiVersion": "sim.kube32.io/v1alpha1",
        "kind": "ClockAdvance",
        "spec": {"duration": duration},
        **fields,
    }


@pytest_asyncio.fixture
async def virtual(virtual_cluster: Engine) -> AsyncIterator[RawConnection]:
    """Connect to a cluster with two nodes, all controllers and a virtual clock."""
    async with connected(virtual_cluster.port) as opened:
        yield opened


async def elapsed_seconds(wire: RawConnection) -> float:
    """Return the virtual seconds since `EPOCH`, read over HTTP."""
    return parse_time((await wire("GET", CLOCK)).json()["status"]["now"]) - EPOCH


async def test_clock_is_read_and_listed_without_a_write(virtual: RawConnection, virtual_cluster: Engine) -> None:
    before = virtual_cluster.store.revision
    clock = (await virtual("GET", CLOCK)).json()
    assert (clock["apiVersion"], clock["kind"]) == ("sim.kube32.io/v1alpha1", "Clock")
    assert clock["status"] == {"mode": "Virtual", "now": "2026-01-01T00:00:00.000000Z"}
    metadata = clock["metadata"]
    assert (metadata["name"], metadata["creationTimestamp"]) == ("cluster", "2026-01-01T00:00:00Z")
    assert metadata.keys() == {"name", "uid", "labels", "resourceVersion", "creationTimestamp"}

    listed = (await virtual("GET", f"{GROUP}/clocks")).json()
    assert (listed["kind"], listed["metadata"]) == ("ClockList", {"resourceVersion": metadata["resourceVersion"]})
    assert listed["items"] == [{key: clock[key] for key in ("metadata", "status")}]
    assert (await virtual("GET", f"{GROUP}/clocks?fieldSelector=metadata.name%3Dother")).json()["items"] == []
    assert await virtual("GET", CLOCK) == await virtual("GET", CLOCK)
    assert virtual_cluster.store.revision == before


async def test_clock_table_shows_mode_and_time(virtual: RawConnection) -> None:
    table = (await virtual("GET", CLOCK, Accept="application/json;as=Table;v=v1;g=meta.k8s.io")).json()
    assert [column["name"] for column in table["columnDefinitions"]] == ["Name", "Mode", "Now"]
    assert [row["cells"] for row in table["rows"]] == [["cluster", "Virtual", "2026-01-01T00:00:00.000000Z"]]


@pytest.mark.parametrize(("clock", "mode"), [("real", "Real"), (None, "Ticking")])
async def test_real_and_default_clocks_report_system_time(clock: ClockMode | None, mode: str) -> None:
    async with Engine(clock=clock, nodes=0) as cluster, connected(cluster.port) as wire:
        before = RealClock().now()
        status = (await wire("GET", CLOCK)).json()["status"]
    assert status["mode"] == mode
    assert before - 1e-6 <= parse_time(status["now"]) <= RealClock().now() + 1e-6


async def test_clock_appears_in_discovery_and_openapi(wire: RawConnection) -> None:
    groups = (await wire("GET", "/apis")).json()["groups"]
    assert groups[-1]["name"] == "sim.kube32.io"
    clocks, advances, *_ = (await wire("GET", GROUP)).json()["resources"]
    assert (clocks["name"], clocks["kind"], clocks["verbs"]) == ("clocks", "Clock", ["get", "list"])
    assert (advances["name"], advances["kind"], advances["verbs"]) == ("clocks/advance", "ClockAdvance", ["create"])
    assert not clocks["namespaced"]

    schemas = (await wire("GET", f"/openapi/v3{GROUP}")).json()["components"]["schemas"]
    for kind in ("Clock", "ClockList", "ClockAdvance"):
        (gvk,) = schemas[f"io.kube32.sim.v1alpha1.{kind}"]["x-kubernetes-group-version-kind"]
        assert gvk == {"group": "sim.kube32.io", "version": "v1alpha1", "kind": kind}
    old = await wire("GET", "/openapi/v2")
    assert "io.kube32.sim.v1alpha1.ClockAdvanceSpec" in old.json()["definitions"]
    assert (await wire("GET", "/openapi/v2", Accept=handler.PROTOBUF)).status == 200


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        *((method, CLOCK, 405) for method in ("PUT", "PATCH", "DELETE")),
        *((method, f"{GROUP}/clocks", 405) for method in ("POST", "DELETE")),
        ("GET", f"{GROUP}/clocks?watch=true", 405),
        ("GET", ADVANCE, 405),
        ("GET", f"{CLOCK}/status", 404),
        ("GET", f"{GROUP}/clocks/other", 404),
        ("GET", f"{GROUP}/namespaces/default/clocks", 404),
        ("GET", f"{GROUP}/clocks?limit=1&continue=x", 400),
    ],
)
async def test_unsupported_clock_requests_are_rejected(
    wire: RawConnection, method: str, path: str, status: int
) -> None:
    response = await wire(method, path, {})
    assert (response.status, response.json()["kind"]) == (status, "Status")


async def test_anonymous_user_cannot_advance_clock(tmp_path: Path) -> None:
    options = {"nodes": 0, "controllers": "none", "token_file": admin_token_file(tmp_path)}
    async with Engine(clock="virtual", **options) as cluster, connected(cluster.port) as wire:
        response = await wire("POST", ADVANCE, advance("1s"))
        allowed = await wire("POST", ADVANCE, advance("1s"), Authorization=f"Bearer {ADMIN_TOKEN}")
    assert (response.status, response.json()["reason"], allowed.status) == (403, "Forbidden", 201)
    target = 'resource "clocks/advance" in API group "sim.kube32.io" at the cluster scope'
    assert response.json()["message"].endswith(f'User "system:anonymous" cannot create {target}')


async def test_in_process_client_can_read_and_advance_clock(virtual_cluster: Engine) -> None:
    client = virtual_cluster.client
    created = await client.create(CLOCKS, "", advance("90"), subresource="advance", name="cluster")
    clock = await client.get(CLOCKS, "", "cluster")
    assert created["status"] == clock["status"] == {"mode": "Virtual", "now": "2026-01-01T00:01:30.000000Z"}
    assert [item["status"] for item in (await client.list(CLOCKS)).items] == [clock["status"]]


async def test_advance_responds_after_due_timers_have_run(virtual: RawConnection, virtual_cluster: Engine) -> None:
    response = await virtual("POST", ADVANCE, advance("1m1.5s"))
    assert response.status == 201
    created = response.json()
    assert created["kind"] == "ClockAdvance"
    assert created["spec"] == {"duration": "1m1.5s"}
    assert created["metadata"]["name"] == "cluster"
    assert created["status"] == {"mode": "Virtual", "now": "2026-01-01T00:01:01.500000Z"}
    assert await elapsed_seconds(virtual) == 61.5
    lease = await virtual_cluster.client.get(LEASES, "kube-node-lease", "esp32-node-01")
    assert parse_time(lease["spec"]["renewTime"]) - EPOCH > 55


async def test_dry_run_advance_returns_target_time_without_advancing(virtual: RawConnection) -> None:
    response = await virtual("POST", f"{ADVANCE}?dryRun=All", advance("1h"))
    assert (response.status, response.json()["status"]["now"]) == (201, "2026-01-01T01:00:00.000000Z")
    assert await elapsed_seconds(virtual) == 0


async def test_real_clock_cannot_be_advanced() -> None:
    async with Engine(clock="real", nodes=0) as cluster, connected(cluster.port) as wire:
        response = await wire("POST", ADVANCE, advance("1s"))
    status = response.json()
    assert (response.status, status["reason"]) == (409, "Conflict")
    assert status["message"] == (
        'Operation cannot be fulfilled on clocks.sim.kube32.io "cluster": '
        "the real clock cannot be advanced; only a ticking or virtual clock can, and not with etcd"
    )


MAX_TIME_MESSAGE = "the clock cannot advance past 9999-12-31T23:59:59Z"


@pytest.mark.parametrize(
    ("body", "reason", "message"),
    [
        (advance(None), "FieldValueRequired", "Required value: must specify how far to advance, such as 330s"),
        ({"spec": {}}, "FieldValueRequired", "Required value: must specify how far to advance, such as 330s"),
        ({}, "FieldValueRequired", "Required value: must specify how far to advance, such as 330s"),
        (advance("-5s"), "FieldValueInvalid", "Invalid value: \"-5s\": invalid duration '-5s': use a value"),
        (advance("soon"), "FieldValueInvalid", "Invalid value: \"soon\": invalid duration 'soon': use a value"),
        (advance("9" * 400), "FieldValueInvalid", "too large"),
        (advance("90000000h"), "FieldValueInvalid", f'Invalid value: "90000000h": {MAX_TIME_MESSAGE}'),
    ],
)
async def test_invalid_duration_returns_field_error(
    virtual: RawConnection, body: Any, reason: str, message: str
) -> None:
    response = await virtual("POST", ADVANCE, body)
    assert response.status == 422
    (cause,) = response.json()["details"]["causes"]
    assert (cause["field"], cause["reason"]) == ("spec.duration", reason)
    assert message in cause["message"]
    assert await elapsed_seconds(virtual) == 0


@pytest.mark.parametrize(
    ("path", "body", "status", "message"),
    [
        (ADVANCE, advance(330), 400, "cannot unmarshal number into Go struct field ClockAdvanceSpec.spec.duration"),
        (ADVANCE, advance("1s", kind="Clock"), 400, "Clock in version"),
        (ADVANCE, advance("1s", apiVersion="v1"), 400, 'no kind "ClockAdvance" is registered for version "v1"'),
        (ADVANCE, advance("1s", metadata={"name": "other"}), 400, "name in URL does not match name in ClockAdvance"),
        (ADVANCE, b"soon", 400, "invalid character 's'"),
        (f"{ADVANCE}?fieldValidation=Strict", advance("1s", speck=1), 400, 'unknown field "speck"'),
        (f"{GROUP}/clocks/other/advance", advance("1s"), 404, 'clocks.sim.kube32.io "other" not found'),
    ],
)
async def test_malformed_advance_request_is_rejected(
    virtual: RawConnection, path: str, body: Any, status: int, message: str
) -> None:
    response = await virtual("POST", path, body)
    assert response.status == status
    assert message in response.json()["message"]
    assert await elapsed_seconds(virtual) == 0


async def test_concurrent_advances_are_serialized(virtual: RawConnection, virtual_cluster: Engine) -> None:
    async with connected(virtual_cluster.port) as second:
        await virtual.send_request("POST", ADVANCE, advance("1h"))
        await second.send_request("POST", ADVANCE, advance("30m"))
        responses = [(await wire.read_response()).json()["status"]["now"] for wire in (virtual, second)]
    assert sorted(responses)[1] == "2026-01-01T01:30:00.000000Z"
    assert sorted(responses)[0] in ("2026-01-01T01:00:00.000000Z", "2026-01-01T00:30:00.000000Z")


async def test_queued_advance_past_maximum_time_is_rejected(virtual: RawConnection, virtual_cluster: Engine) -> None:
    """Each advance would be valid on its own."""
    virtual_cluster.clock._now = parse_time("9999-12-31T23:50:00Z")  # type: ignore[attr-defined]
    async with connected(virtual_cluster.port) as second:
        for wire in (virtual, second):
            await wire.send_request("POST", ADVANCE, advance("6m"))
        responses = [await wire.read_response() for wire in (virtual, second)]
    assert sorted(response.status for response in responses) == [201, 422]
    (rejected,) = (response.json() for response in responses if response.status == 422)
    assert MAX_TIME_MESSAGE in rejected["message"]


async def test_long_advance_allows_other_requests_and_stops_on_disconnect(
    virtual: RawConnection, virtual_cluster: Engine
) -> None:
    requester = await start_long_advance(virtual_cluster)
    first = await elapsed_seconds(virtual)
    await eventually(lambda: virtual_cluster.clock.now() - EPOCH > first + 60, "time passes")
    created = await virtual("POST", "/api/v1/namespaces/default/pods", pod("p"))
    assert created.status == 201
    assert "nodeName" in created.json()["spec"]

    requester.abort()
    await eventually(lambda: not advance_tasks(), "the advance ends")
    await virtual_cluster.settle()
    stopped_at = await elapsed_seconds(virtual)
    assert (await virtual("POST", ADVANCE, advance("1s"))).status == 201
    assert await elapsed_seconds(virtual) == stopped_at + 1
    check_consistency(virtual_cluster.store)


async def start_long_advance(cluster: Engine) -> RawConnection:
    """Start a years-long advance and return the connection that awaits it."""
    await cluster.client.create(PODS, "default", restarting_pod())
    reader, writer = await asyncio.open_connection("127.0.0.1", cluster.port)
    wire = RawConnection(reader, writer)
    await wire.send_request("POST", ADVANCE, advance(TEN_YEARS))
    await eventually(lambda: cluster.clock.now() > EPOCH + 10, "time passes")
    return wire


def advance_tasks() -> list[asyncio.Task[Any]]:
    return [task for task in asyncio.all_tasks() if task.get_name() == "advance"]


async def test_watches_receive_events_during_advance(virtual: RawConnection, virtual_cluster: Engine) -> None:
    async with connected(virtual_cluster.port) as watcher:
        events = await watcher.watch("/api/v1/namespaces/default/pods?watch=true")
        await virtual("POST", "/api/v1/namespaces/default/pods", pod("p"))
        requester = await start_long_advance(virtual_cluster)
        phases = set()
        async for event in events:
            phases.add(event["object"]["status"]["phase"])
            if "Running" in phases:
                break
        assert phases == {"Pending", "Running"}
        assert advance_tasks(), "the advance is still running"
        requester.abort()
        await eventually(lambda: not advance_tasks(), "the advance ends")


async def test_watch_timeouts_use_real_time(virtual: RawConnection, virtual_cluster: Engine) -> None:
    pods = "/api/v1/namespaces/default/pods"
    async with connected(virtual_cluster.port) as short, connected(virtual_cluster.port) as long:
        brief = await short.watch(f"{pods}?watch=true&timeoutSeconds={NEVER}")
        lasting = await long.watch(f"{pods}?watch=true&timeoutSeconds=3600")
        await virtual("POST", ADVANCE, advance("2h"))
        await virtual("POST", pods, pod("p"))
        assert (await anext(lasting))["type"] == "ADDED"
        await skip_time(NEVER)
        assert "ADDED" in [event["type"] async for event in brief], "the watch times out in real time"
        assert await elapsed_seconds(virtual) == 7200


async def test_shutdown_during_advance_reports_clock_time() -> None:
    cluster = Engine(nodes=1, clock="virtual")
    await cluster.start()
    requester = await start_long_advance(cluster)
    await asyncio.wait_for(cluster.stop(), WAIT_TIMEOUT)
    response: RawResponse = await requester.read_response()
    await requester.close()
    assert response.status == 503
    message = response.json()["message"]
    assert message.startswith("the server is stopping; the clock stopped at 2026-")
    assert parse_time(message.rpartition(" ")[2]) > EPOCH + 10


@pytest.mark.slow
def test_sigterm_during_advance_exits_cleanly(start_server: Callable[..., AbstractContextManager[Server]]) -> None:
    with start_server("--clock", "virtual") as server:
        http, other = server.http(), server.http()
        other.post("/api/v1/namespaces/default/pods", restarting_pod())
        body = json.dumps(advance(TEN_YEARS))
        http._connection.request("POST", ADVANCE, body, {"Content-Type": "application/json"})
        while other.get(CLOCK)["status"]["now"] < "2026-01-01T00:01":
            pass
    response = http._connection.getresponse()
    assert response.status == 503
    assert "the clock stopped at" in response.read().decode()
    http.close()
    other.close()


async def test_immediate_effects_of_write_are_visible_to_next_request(
    virtual: RawConnection, virtual_cluster: Engine
) -> None:
    """This must hold even for pipelined requests, or runs would not be deterministic."""
    await virtual_cluster.client.create(PODS, "default", pod("p"))
    await virtual_cluster.advance("1s")
    running = await virtual_cluster.client.get(PODS, "default", "p")
    crashing = running | {"metadata": running["metadata"] | {"annotations": {"sim.kube32.io/fault": "crash"}}}
    await virtual.send_request("PUT", "/api/v1/namespaces/default/pods/p", crashing)
    await virtual.send_request("GET", "/api/v1/namespaces/default/events")
    assert (await virtual.read_response()).status == 200
    listed = (await virtual.read_response()).json()
    events = [event for event in listed["items"] if event["involvedObject"]["name"] == "p"]
    assert {event["reason"] for event in events} == {"Scheduled", "Pulled", "Created", "Started", "BackOff"}
    await virtual_cluster.clock.task_counter.wait_until_settled()
    assert listed["metadata"]["resourceVersion"] == str(virtual_cluster.store.revision)
