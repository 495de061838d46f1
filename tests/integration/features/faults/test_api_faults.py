"""Tests for injected API faults as seen by an HTTP client."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import CONFIG_MAPS, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.faults.named import build_effect, build_rule
from kube32_sim.kubelet.kubelet import Kubelet
from kube32_sim.kubelet.node_types import get_builtin_node_types
from kube32_sim.options import HeartbeatConfig, OptionError
from tests.support.faults import SCENARIO, SCENARIOS, rule, scenario
from tests.support.loop_time import fast_forward, skip_time
from tests.support.objects import pod
from tests.support.stores import check_consistency
from tests.support.waiting import NEVER, Stopwatch, eventually
from tests.support.wire import RawConnection, RawResponse, connected

MAPS_PATH = "/api/v1/namespaces/default/configmaps"
FAULT_HEADER = "Sim-Kube32-Fault"
BARE = {"nodes": 0, "controllers": "none", "profile": "kubernetes"}
INITIAL_EVENTS = "&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan"


@pytest_asyncio.fixture
async def other(bare: Engine) -> AsyncIterator[RawConnection]:
    """A second connection."""
    async with connected(bare.port) as opened:
        yield opened


async def set_faults(wire: RawConnection, *rules: JsonObject, seed: int = 0) -> None:
    response = await wire("PUT", SCENARIO, scenario(*rules, seed=seed))
    assert response.status == 200, response.body


async def create(wire: RawConnection, name: str) -> RawResponse:
    return await wire("POST", MAPS_PATH, {"metadata": {"name": name}})


async def exists(cluster: Engine, name: str) -> bool:
    return any(item["metadata"]["name"] == name for item in (await cluster.client.list(CONFIG_MAPS, "default")).items)


async def test_scenario_can_be_created_listed_and_deleted(wire: RawConnection) -> None:
    assert (await wire("GET", SCENARIO)).status == 404
    assert (await wire("GET", SCENARIOS)).json()["items"] == []
    assert (await wire("POST", SCENARIOS, scenario(rule()))).status == 201
    duplicate = await wire("POST", SCENARIOS, scenario(rule()))
    assert (duplicate.status, duplicate.json()["reason"]) == (409, "AlreadyExists")
    (item,) = (await wire("GET", SCENARIOS)).json()["items"]
    assert item["spec"]["rules"][0]["effect"] == {"status": 503}
    assert (await wire("DELETE", SCENARIO)).json()["status"] == "Success"
    assert (await wire("DELETE", SCENARIO)).status == 404
    assert (await wire("GET", MAPS_PATH)).status == 200


async def test_patch_updates_scenario_and_resets_counters(wire: RawConnection) -> None:
    await set_faults(wire, rule(effect={"status": 503}))
    assert (await wire("GET", MAPS_PATH)).status == 503
    patch = {"spec": {"rules": [rule(effect={"status": 429})]}}
    response = await wire("PATCH", SCENARIO, patch, Content_Type="application/merge-patch+json")
    assert (response.status, response.json()["status"]["requests"]) == (200, 0)
    assert (await wire("GET", MAPS_PATH)).status == 429
    applied = await wire(
        "PATCH", f"{SCENARIO}?fieldManager=x", scenario(rule()), Content_Type="application/apply-patch+yaml"
    )
    assert applied.status == 415
    assert "server-side apply" in applied.json()["message"]


async def test_dry_run_does_not_change_scenario(wire: RawConnection) -> None:
    assert (await wire("PUT", f"{SCENARIO}?dryRun=All", scenario(rule()))).status == 200
    assert (await wire("GET", SCENARIO)).status == 404
    await set_faults(wire, rule())
    assert (await wire("DELETE", f"{SCENARIO}?dryRun=All")).status == 200
    assert (await wire("GET", SCENARIO)).status == 200


@pytest.mark.parametrize("method", ["POST", "PUT"])
async def test_invalid_scenario_is_rejected_with_field_path(wire: RawConnection, method: str) -> None:
    path = SCENARIOS if method == "POST" else SCENARIO
    rejected = await wire(method, path, scenario(rule("a"), rule("b", {"status": 418})))
    assert rejected.status == 422
    (cause,) = rejected.json()["details"]["causes"]
    assert cause["field"] == "spec.rules[1].effect.status"
    unknown = await wire(method, path, scenario(rule(bogus=0.5)))
    assert unknown.status == 400
    assert 'unknown field "spec.rules[0].bogus"' in unknown.json()["message"]
    assert (await wire("GET", SCENARIO)).status == 404


async def test_scenario_name_must_be_cluster(wire: RawConnection) -> None:
    body = scenario(rule())
    body["metadata"]["name"] = "mine"
    assert (await wire("POST", SCENARIOS, body)).status == 422
    assert (await wire("PUT", f"{SCENARIOS}/mine", body)).status == 404


async def test_simulator_api_health_and_discovery_are_exempt_from_faults(wire: RawConnection) -> None:
    await set_faults(wire, rule(effect={"reset": True}))
    for path in (SCENARIO, SCENARIOS, "/healthz", "/readyz", "/api", "/apis/sim.kube32.io/v1alpha1/clocks"):
        assert (await wire("GET", path)).status == 200, path
    assert (await wire("GET", MAPS_PATH, User_Agent="kube32-sim/1.0 (kube32-sim)")).status == 200
    assert (await wire("DELETE", SCENARIO)).status == 200


UNAVAILABLE_MESSAGE = "the server is currently unable to handle the request"
FORBIDDEN = (
    'configmaps "a" is forbidden: User "system:admin" cannot update resource "configmaps" in API group "" in the '
    'namespace "default"'
)
CONFLICT = (
    'Operation cannot be fulfilled on configmaps "a": the object has been modified; please apply your changes to the '
    "latest version and try again"
)


@pytest.mark.parametrize(
    ("effect", "reason", "message", "retry_after"),
    [
        ({"status": 401}, "Unauthorized", "Unauthorized", ""),
        ({"status": 403}, "Forbidden", FORBIDDEN, ""),
        ({"status": 409}, "Conflict", CONFLICT, ""),
        ({"status": 429}, "TooManyRequests", "Too many requests, please try again later.", "1"),
        ({"status": 429, "retryAfter": 7}, "TooManyRequests", "Too many requests, please try again later.", "7"),
        ({"status": 500}, "InternalError", "Internal error occurred: etcdserver: leader changed", ""),
        ({"status": 503}, "ServiceUnavailable", UNAVAILABLE_MESSAGE, ""),
        ({"status": 503, "retryAfter": 2}, "ServiceUnavailable", UNAVAILABLE_MESSAGE, "2"),
        ({"status": 504}, "Timeout", "Timeout: request did not complete within the allotted timeout", ""),
    ],
)  # fmt: skip
async def test_injected_error_is_a_status_with_the_message_of_kubernetes(
    effect: JsonObject, reason: str, message: str, retry_after: str
) -> None:
    async with Engine(nodes=0, controllers="none") as bare, connected(bare.port) as wire:
        before = (await create(wire, "a")).json()
        await set_faults(wire, rule("on-purpose", effect))
        response = await wire("PUT", f"{MAPS_PATH}/a", {**before, "data": {"led": "on"}})
        status = response.json()
        assert (response.status, status["code"], status["kind"]) == (effect["status"], effect["status"], "Status")
        assert (status["reason"], status["message"]) == (reason, message)
        assert response.header("Retry-After") == retry_after
        assert response.header(FAULT_HEADER) == "on-purpose"
        assert (await bare.client.get(CONFIG_MAPS, "default", "a")) == before  # nothing was written


@pytest.mark.parametrize("effect", [{"status": 500}, {"status": 502}, {"status": 504}, {"reset": True}])
async def test_fault_after_write_persists_the_object(
    bare: Engine, wire: RawConnection, other: RawConnection, effect: JsonObject
) -> None:
    await set_faults(wire, rule(effect={**effect, "when": "After"}, match={"verbs": ["create"]}))
    if "reset" in effect:
        with pytest.raises((ConnectionError, AssertionError)):
            await create(other, "a")
    else:
        assert (await create(other, "a")).status == effect["status"]
    assert await exists(bare, "a")
    await wire("DELETE", SCENARIO)
    assert (await create(wire, "a")).json()["reason"] == "AlreadyExists"
    check_consistency(bare.store)


async def test_injected_502_is_not_a_status(wire: RawConnection) -> None:
    await set_faults(wire, rule("proxy", {"status": 502}))
    response = await wire("GET", MAPS_PATH)
    assert (response.status, response.body, response.header(FAULT_HEADER)) == (502, b"Bad Gateway\n", "proxy")


async def test_rule_that_can_never_match_returns_422(wire: RawConnection) -> None:
    response = await wire("PUT", SCENARIO, scenario(rule(match={"resources": ["pod"]})))
    assert response.status == 422
    assert "can never match" in response.json()["message"]


async def test_rule_for_unserved_resource_gets_a_warning(wire: RawConnection) -> None:
    response = await wire("PUT", SCENARIO, scenario(rule(match={"resources": ["pods", "podz"]})))
    assert response.status == 200
    (warning,) = response.headers["warning"]
    assert 'podz\\" is served' in warning


async def test_rules_that_can_match_now_or_later_are_accepted(wire: RawConnection) -> None:
    await set_faults(
        wire,
        rule("a", match={"resources": ["widgets", "widgets/status"]}),
        rule("b", match={"resources": ["nodes"], "groups": ["example.com"], "namespaces": ["default"]}),
        rule("c", match={"resources": ["pods/eviction"], "verbs": ["create"], "names": ["web"]}),
        rule("d", match={"groups": ["example.com"]}),
        rule("e", match={"resources": ["pods"], "names": ["web"], "namespaces": ["default"]}),
        rule("f", match={"resources": ["widgets"], "groups": ["networking.k8s.io"]}),
    )


async def test_reset_closes_connection_without_writing(bare: Engine, wire: RawConnection, other: RawConnection) -> None:
    await set_faults(wire, rule(effect={"reset": True}))
    with pytest.raises(ConnectionResetError):
        await create(other, "a")
    assert not await exists(bare, "a")


async def test_latency_uses_real_time_with_virtual_clock(virtual_cluster: Engine) -> None:
    async with connected(virtual_cluster.port) as wire:
        await set_faults(wire, rule("late", {"latency": "60ms"}))
        for send in (lambda: create(wire, "a"), lambda: wire("GET", f"{MAPS_PATH}/a"), lambda: wire("GET", MAPS_PATH)):
            stopwatch = Stopwatch()
            response = await send()
            assert stopwatch.reached(0.06)
            assert response.status < 300
            assert response.header(FAULT_HEADER) == "late"
        assert virtual_cluster.clock.now() == pytest.approx(1767225600.0)


async def test_latency_does_not_block_other_clients(bare: Engine, wire: RawConnection, other: RawConnection) -> None:
    await set_faults(wire, rule(effect={"latency": "10m"}, match={"userAgents": ["patient"]}))
    await other.send_request("GET", MAPS_PATH, User_Agent="patient")
    assert (await wire("GET", MAPS_PATH)).status == 200
    assert (await wire("DELETE", SCENARIO)).status == 200


async def test_injected_410_affects_only_historical_lists(wire: RawConnection) -> None:
    for name in ("a", "b", "c"):
        await create(wire, name)
    first = (await wire("GET", f"{MAPS_PATH}?limit=1")).json()
    token = first["metadata"]["continue"]
    await set_faults(wire, rule("compacted", {"status": 410}))
    assert (await wire("GET", f"{MAPS_PATH}?limit=1")).status == 200  # reads the latest revision
    expired = await wire("GET", f"{MAPS_PATH}?limit=1&continue={token}")
    status = expired.json()
    assert (expired.status, status["reason"]) == (410, "Expired")
    assert status["message"].startswith(
        "The provided continue parameter is too old to display a consistent list result"
    )
    rest = (await wire("GET", f"{MAPS_PATH}?continue={status['metadata']['continue']}")).json()
    assert [item["metadata"]["name"] for item in rest["items"]] == ["b", "c"]
    exact = await wire(
        "GET", f"{MAPS_PATH}?resourceVersion={first['metadata']['resourceVersion']}&resourceVersionMatch=Exact"
    )
    assert (exact.status, exact.json()["message"]) == (410, "The resourceVersion for the provided list is too old.")
    at_revision = f"{MAPS_PATH}?resourceVersion={first['metadata']['resourceVersion']}"
    assert (await wire("GET", at_revision)).status == 200
    assert (await wire("GET", f"{at_revision}&limit=1&resourceVersionMatch=NotOlderThan")).status == 200
    assert (await wire("GET", f"{at_revision}&limit=1")).status == 410  # A limit implies an exact match.
    assert (await wire("GET", f"{MAPS_PATH}?resourceVersion=0&limit=1")).status == 200
    assert (await wire("GET", f"{MAPS_PATH}?continue=nonsense")).status == 400


async def test_injected_410_ends_watch_with_error_event(wire: RawConnection, other: RawConnection) -> None:
    revision = (await create(wire, "a")).json()["metadata"]["resourceVersion"]
    await set_faults(wire, rule("compacted", {"status": 410}, {"verbs": ["watch"]}))
    response = await other("GET", f"{MAPS_PATH}?watch=1&resourceVersion={revision}")
    event = response.json()
    assert (response.status, response.header(FAULT_HEADER), event["type"]) == (200, "compacted", "ERROR")
    assert (event["object"]["code"], event["object"]["reason"]) == (410, "Expired")
    assert event["object"]["message"].startswith("too old resource version: ")
    fresh = await wire.watch(f"{MAPS_PATH}?watch=1&resourceVersion={revision}{INITIAL_EVENTS}")
    assert (await anext(fresh))["type"] == "ADDED"


async def collect_events(wire: RawConnection, query: str = "") -> list[JsonObject]:
    return [event async for event in await wire.watch(f"{MAPS_PATH}?watch=1{query}")]


@pytest.mark.parametrize("accept", ["application/json", "application/json;as=Table;g=meta.k8s.io;v=v1"])
async def test_watch_event_limit_counts_initial_events(wire: RawConnection, other: RawConnection, accept: str) -> None:
    for number in range(5):
        await create(wire, f"a{number}")
    await set_faults(wire, rule("cut", {"watch": {"afterEvents": 3}}))
    seen = [event async for event in await other.watch(f"{MAPS_PATH}?watch=1", Accept=accept)]
    assert [event["type"] for event in seen] == ["ADDED"] * 3


@pytest.mark.parametrize(("ending", "last"), [("Close", []), ("Expired", ["ERROR"])])
async def test_watch_event_limit_counts_live_events(
    bare: Engine, wire: RawConnection, other: RawConnection, ending: str, last: list[str]
) -> None:
    await set_faults(wire, rule("cut", {"watch": {"afterEvents": 3, "ending": ending}}))
    seen = []
    async for event in await other.watch(f"{MAPS_PATH}?watch=1{INITIAL_EVENTS}"):
        seen.append(event)
        if event["type"] == "BOOKMARK":
            for number in range(5):
                await bare.client.create(CONFIG_MAPS, "default", {"metadata": {"name": f"a{number}"}})
    assert [event["type"] for event in seen] == ["BOOKMARK", "ADDED", "ADDED", "ADDED", *last]
    assert [event["object"]["metadata"]["name"] for event in seen[1:4]] == ["a0", "a1", "a2"]
    if last:
        assert seen[-1]["object"]["code"] == 410


@pytest.mark.parametrize("ending", ["Close", "Expired"])
async def test_watch_and_after_write_faults_work_with_sqlite(tmp_path: Path, ending: str) -> None:
    """SQLite delivers events in a later event loop iteration, once they are durable."""
    store = f"sqlite:{tmp_path / 'store'}"
    async with (
        Engine(**BARE, store=store) as cluster,
        connected(cluster.port) as wire,
        connected(cluster.port) as other,
    ):
        lost = rule("lost", {"status": 500, "when": "After"}, {"verbs": ["create"]})
        await set_faults(wire, lost, rule("cut", {"watch": {"afterEvents": 2, "ending": ending}}))
        watch = await other.watch(f"{MAPS_PATH}?watch=1")
        assert [(await create(wire, name)).status for name in ("a", "b", "c")] == [500] * 3
        seen = [event async for event in watch]
        assert [event["object"].get("metadata", {}).get("name") for event in seen[:2]] == ["a", "b"]
        assert [event["type"] for event in seen[2:]] == ["ERROR"] * (ending == "Expired")
        assert await exists(cluster, "c")
        check_consistency(cluster.store)


async def test_watch_fault_resets_connection(wire: RawConnection, other: RawConnection) -> None:
    await create(wire, "a")
    await set_faults(wire, rule("cut", {"watch": {"afterEvents": 1, "ending": "Reset"}}))
    with pytest.raises((ConnectionError, AssertionError)):
        await collect_events(other)


async def test_watch_fault_ends_stream_after_duration(wire: RawConnection, other: RawConnection) -> None:
    await set_faults(wire, rule("cut", {"watch": {"after": "50ms", "ending": "Expired"}}))
    response = await other("GET", f"{MAPS_PATH}?watch=1")
    assert response.header(FAULT_HEADER) == "cut"
    assert response.json()["type"] == "ERROR"


async def test_late_watch_delivers_old_states_in_order(bare: Engine, wire: RawConnection, other: RawConnection) -> None:
    await set_faults(wire, rule("late", {"watch": {"delay": f"{NEVER}s", "afterEvents": 2}}))
    watch = await other.watch(f"{MAPS_PATH}?watch=1&timeoutSeconds={10 * NEVER}")
    await create(wire, "a")
    await wire("DELETE", f"{MAPS_PATH}/a")
    with pytest.raises(TimeoutError, match="watch"):
        await bare.settle(quiet=0, timeout=0)
    await skip_time(NEVER)
    assert [event["type"] async for event in watch] == ["ADDED", "DELETED"]


async def test_silent_watch_expires_and_cannot_be_resumed(wire: RawConnection, other: RawConnection) -> None:
    seen_revision = (await create(wire, "a")).json()["metadata"]["resourceVersion"]
    await set_faults(wire, rule("gone", {"watch": {"silence": f"{NEVER}s", "ending": "Expired"}}, times=1))
    watch = await other.watch(f"{MAPS_PATH}?watch=1&timeoutSeconds={10 * NEVER}")
    await create(wire, "missed")
    await skip_time(NEVER)
    assert [event["type"] async for event in watch] == ["ADDED", "ERROR"]

    resumed = await wire("GET", f"{MAPS_PATH}?watch=1&resourceVersion={seen_revision}")
    assert resumed.json()["object"]["code"] == 410
    listed_revision = (await wire("GET", MAPS_PATH)).json()["metadata"]["resourceVersion"]
    await create(wire, "b")
    event = await anext(await wire.watch(f"{MAPS_PATH}?watch=1&resourceVersion={listed_revision}"))
    assert event["object"]["metadata"]["name"] == "b"


async def test_watch_that_closes_before_an_event_can_be_resumed(wire: RawConnection, other: RawConnection) -> None:
    await create(wire, "a")
    await set_faults(wire, rule("cut", build_effect("close-before:3"), times=1))
    watch = await other.watch(f"{MAPS_PATH}?watch=1")
    for name in ("b", "missed"):
        await create(wire, name)
    seen = [event["object"]["metadata"] async for event in watch]
    assert [metadata["name"] for metadata in seen] == ["a", "b"]
    event = await anext(await wire.watch(f"{MAPS_PATH}?watch=1&resourceVersion={seen[-1]['resourceVersion']}"))
    assert event["object"]["metadata"]["name"] == "missed"


async def test_watch_that_expires_before_a_deletion_cannot_get_it(wire: RawConnection, other: RawConnection) -> None:
    await set_faults(wire, rule("gone", build_effect("expire-before:DELETED"), times=1))
    watch = await other.watch(f"{MAPS_PATH}?watch=1")
    await skip_time(2)  # The second of silence must not begin before the event.
    seen_revision = (await create(wire, "a")).json()["metadata"]["resourceVersion"]
    await wire("DELETE", f"{MAPS_PATH}/a")
    await create(wire, "b")
    await skip_time(2)
    assert [event["type"] async for event in watch] == ["ADDED", "ERROR"]
    resumed = await wire("GET", f"{MAPS_PATH}?watch=1&resourceVersion={seen_revision}")
    assert resumed.json()["object"]["code"] == 410


@pytest.mark.parametrize("limit", [{"beforeEvent": 2}, {"afterEvents": 1}])
async def test_incomplete_initial_events_get_no_end_bookmark(wire: RawConnection, limit: JsonObject) -> None:
    for name in ("a", "b"):
        await create(wire, name)
    await set_faults(wire, rule("cut", {"watch": limit}))
    assert [event["type"] for event in await collect_events(wire, INITIAL_EVENTS)] == ["ADDED"]


async def test_outage_ends_streams_and_fails_requests_until_it_is_over(
    bare: Engine, wire: RawConnection, other: RawConnection
) -> None:
    seen_revision = (await wire("GET", MAPS_PATH)).json()["metadata"]["resourceVersion"]
    watch = await other.watch(f"{MAPS_PATH}?watch=1")
    await set_faults(wire, rule("restart", {"outage": f"{NEVER}s", "status": 503}, {"verbs": ["create"]}, times=1))
    assert (await wire("GET", "/api/v1/secrets")).status == 200
    assert (await create(wire, "a")).status == 503
    for path in ("/api/v1/secrets", "/api", "/apis/apps/v1", "/openapi/v3", "/version"):
        response = await wire("GET", path)
        assert (response.status, response.header(FAULT_HEADER)) == (503, "restart"), path
    for path in (SCENARIO, "/apis/sim.kube32.io/v1alpha1", "/readyz"):
        assert (await wire("GET", path)).status == 200, path
    assert (await wire("GET", "/api", User_Agent="kube32-sim/1.0")).status == 200
    with pytest.raises(ConnectionError):
        await anext(watch)
    await bare.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "missed"}})

    await skip_time(NEVER)
    async with connected(bare.port) as later:
        resumed = await later("GET", f"{MAPS_PATH}?watch=1&resourceVersion={seen_revision}")
        assert resumed.json()["object"]["code"] == 410
        listed_revision = (await later("GET", MAPS_PATH)).json()["metadata"]["resourceVersion"]
        assert (await create(later, "a")).status == 201
        event = await anext(await later.watch(f"{MAPS_PATH}?watch=1&resourceVersion={listed_revision}"))
        assert event["object"]["metadata"]["name"] == "a"


async def test_outage_spares_clients_that_its_rule_does_not_select(
    bare: Engine, wire: RawConnection, other: RawConnection
) -> None:
    await set_faults(wire, rule("restart", build_effect(f"outage:{NEVER}s"), {"userAgents": ["unlucky"]}, times=1))
    revision = bare.store.revision
    watch = await other.watch(f"{MAPS_PATH}?watch=1")
    for path in (MAPS_PATH, MAPS_PATH, "/api"):
        async with connected(bare.port) as unlucky:
            with pytest.raises(ConnectionError):
                await unlucky("GET", path, User_Agent="unlucky")
    assert (await wire("GET", "/api")).status == 200
    assert (await create(wire, "a")).status == 201
    assert (await anext(watch))["type"] == "ADDED"
    await skip_time(NEVER)
    assert (await anext(await wire.watch(f"{MAPS_PATH}?watch=1&resourceVersion={revision}")))["type"] == "ADDED"


async def test_drop_bookmarks_keeps_initial_events_end_bookmark(wire: RawConnection, other: RawConnection) -> None:
    await create(wire, "a")
    query = f"{INITIAL_EVENTS}&timeoutSeconds=1"
    usual = [event["type"] for event in await fast_forward(collect_events(other, query))]
    assert usual[:2] == ["ADDED", "BOOKMARK"]
    assert len(usual) > 2
    await set_faults(wire, rule("quiet", {"watch": {"dropBookmarks": True}}))
    assert [event["type"] for event in await fast_forward(collect_events(other, query))] == ["ADDED", "BOOKMARK"]


async def test_watch_fault_does_not_affect_other_watchers(
    bare: Engine, wire: RawConnection, other: RawConnection
) -> None:
    await set_faults(wire, rule("cut", {"watch": {"afterEvents": 1}}, {"userAgents": ["unlucky"]}))
    watch = f"{MAPS_PATH}?watch=1&timeoutSeconds={NEVER}"
    cut, whole = await other.watch(watch, User_Agent="unlucky"), await wire.watch(watch)
    for number in range(3):
        await bare.client.create(CONFIG_MAPS, "default", {"metadata": {"name": f"a{number}"}})
    assert len([event async for event in cut]) == 1
    await skip_time(NEVER)
    assert len([event async for event in whole]) == 3


async def test_unauthorized_user_cannot_set_scenario(wire: RawConnection) -> None:
    rejected = await wire("PUT", SCENARIO, scenario(rule()), Impersonate_User="bob")
    assert rejected.status == 403
    assert "faultscenarios.sim.kube32.io" in rejected.json()["message"]


async def test_transcript_records_requests_with_malformed_user_agents(
    wire: RawConnection, other: RawConnection
) -> None:
    await set_faults(wire, rule(match={"userAgents": ["*"]}))
    agents = (b"\xff\xfe\x80", "\u00e9".encode(), b"a" * 5000, b'"; drop')
    for agent in agents:
        await other.send(b"GET %b HTTP/1.1\r\nHost: localhost\r\nUser-Agent: %b\r\n\r\n" % (MAPS_PATH.encode(), agent))
        assert (await other.read_response()).status == 503
    await other.send(b"GET %b/%%ff%%00 HTTP/1.1\r\nHost: localhost\r\n\r\n" % MAPS_PATH.encode())
    assert (await other.read_response()).status in (400, 503)
    response = await wire("GET", SCENARIO)
    assert response.status == 200
    assert len(response.json()["status"]["transcript"]) >= 4


async def test_http_kubelet_recovers_from_faults() -> None:
    async with Engine(nodes=0, reconcile_interval=0.1) as cluster:
        kubelets = {"userAgents": ["kubelet/*"]}
        cluster.faults.set(
            scenario(
                rule("broken", {"status": 500}, {**kubelets, "verbs": ["create", "update", "patch"]}, times=1),
                rule("lost", {"status": 504, "when": "After"}, {**kubelets, "verbs": ["create", "patch"]}, times=2),
                rule("reset", {"reset": True}, {**kubelets, "verbs": ["list"]}, times=1),
                rule("cut", {"watch": {"afterEvents": 1, "after": "300ms", "ending": "Expired"}}, kubelets),
            )
        )
        async with HttpClient(cluster.access, program="kubelet") as client:
            board = get_builtin_node_types()["esp32-s3"]
            heartbeat = HeartbeatConfig(report_interval=0.5)
            kubelet = Kubelet(client, cluster.clock, IdGenerator(1), "esp32-node-01", board, heartbeat)
            kubelet.start()
            await cluster.client.create(PODS, "default", pod("p"))

            def is_running() -> bool:
                stored = cluster.store.get(("", "pods"), "default/p")
                return stored is not None and stored.get_object()["status"]["phase"] == "Running"

            await eventually(is_running, "the pod runs")
            await kubelet.stop()
        counts = {item["name"]: item["hit"] for item in next(iter(cluster.faults.list_objects()))["status"]["rules"]}
        assert all(counts[name] for name in ("broken", "lost", "reset")), counts
        check_consistency(cluster.store)


async def test_in_process_controllers_and_kubelets_are_exempt() -> None:
    async with Engine(nodes=1, clock="virtual") as cluster:
        cluster.faults.set(scenario(rule(effect={"status": 500})))
        await cluster.client.create(PODS, "default", pod("p"))
        await cluster.advance(60)
        assert (await cluster.client.get(PODS, "default", "p"))["status"]["phase"] == "Running"
        status = next(iter(cluster.faults.list_objects()))["status"]
        assert status["requests"] == 0


async def test_python_api_sets_and_clears_faults(bare: Engine, wire: RawConnection) -> None:
    assert (await wire("GET", MAPS_PATH)).status == 200
    bare.faults.set(scenario(rule()))
    assert (await wire("GET", MAPS_PATH)).status == 503
    bare.faults.clear()
    assert (await wire("GET", MAPS_PATH)).status == 200


async def test_unused_rules_are_reported_even_after_their_removal(bare: Engine, wire: RawConnection) -> None:
    assert (await wire("GET", SCENARIO)).status == 404
    bare.faults.add_rule(build_rule("create", "configmaps", "conflict"))
    assert 'on resourcequotas "injected-quota"' in (await create(wire, "a")).json()["message"]
    bare.faults.add_rule(build_rule("list", "pods", "500"))
    (unused,) = bare.faults.describe_unused_rules()
    assert unused == "fault rule fault-2 (500 for list pods) injected nothing: 0 requests matched"
    bare.faults.clear()
    assert bare.faults.describe_unused_rules() == [unused]


async def test_faults_option_loads_file_at_startup(tmp_path: Any) -> None:
    file = tmp_path / "faults.yaml"
    file.write_text(json.dumps(scenario(rule("a"))))
    async with Engine(**BARE, faults=file) as cluster, connected(cluster.port) as wire:
        assert (await wire("GET", MAPS_PATH)).header(FAULT_HEADER) == "a"
    file.write_text(file.read_text().replace("503", "302"))
    with pytest.raises(OptionError, match=r"--faults .*: spec.rules\[0\].effect.status: Unsupported value: 302"):
        await Engine(**BARE, faults=file).start()
    with pytest.raises(OptionError, match=r"--faults .*missing: No such file"):
        await Engine(**BARE, faults=tmp_path / "missing").start()


async def run_requests(seed: int) -> tuple[list[int], JsonObject]:
    """Send a fixed request sequence, and return the status codes and the scenario's status."""
    rules = (
        rule("late", {"latency": "1ms", "latencyMost": "3ms"}, probability=0.2),
        rule("lost", {"status": 500, "when": "After"}, {"resources": ["configmaps"]}, probability=0.3),
        rule("busy", {"status": 429}, {"userAgents": ["teller/*"]}, every=5),
    )
    async with Engine(**BARE, clock="virtual", seed=1) as cluster:
        async with connected(cluster.port) as wire:
            await set_faults(wire, *rules, seed=seed)
            statuses = []
            for number in range(40):
                name, method = f"a{number % 7}", ("POST", "GET", "DELETE")[number % 3]
                path = MAPS_PATH if method == "POST" else f"{MAPS_PATH}/{name}"
                body = {"metadata": {"name": name}} if method == "POST" else None
                statuses.append((await wire(method, path, body, User_Agent="teller/1.0")).status)
                if number % 10 == 0:
                    await cluster.advance(1)
            status = (await wire("GET", SCENARIO)).json()["status"]
        check_consistency(cluster.store)
    return statuses, status


async def test_same_seed_produces_same_transcript() -> None:
    statuses, status = await run_requests(5)
    assert await run_requests(5) == (statuses, status)
    assert (await run_requests(6))[1]["transcript"] != status["transcript"]
    assert {429, 500} <= set(statuses)
    item = next(entry for entry in status["transcript"] if entry["rule"] == "lost")
    assert item.keys() == {"n", "time", "verb", "path", "userAgent", "rule", "effect"}
    assert (item["userAgent"], item["effect"]) == ("teller/1.0", "500 after")
