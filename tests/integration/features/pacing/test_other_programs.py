"""Test that skipping time neither fails a program that works nor excuses one that has stopped.

A kubelet that must stay alive has a long timeout, which costs nothing because a jump waits only for its next renewal.
A kubelet that must fail has a short one.
"""

import asyncio
import json
import re
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

import aiohttp
import pytest

from kube32_sim import Cluster, ServeOptions
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.clock.uptime import PULSE_SECONDS
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.apis.sim.annotations import get_node_fault
from kube32_sim.cli.commands import clock as clock_command
from kube32_sim.client import EVENTS, JOBS, LEASES, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.features.clock import external_kubelets
from kube32_sim.features.pacing import programs, waits
from tests.support import kubelet_script
from tests.support.handles import get_engine
from tests.support.node_health import set_node_fault
from tests.support.objects import job, node, pod, pod_template
from tests.support.waiting import NEVER, eventually

pytestmark = pytest.mark.usefixtures("short_interval")  # Most scripts here are tasks that do not use HTTP.

PROFILES = ("kube32", "kubernetes")
CRAWL = 1e-9  # a speed at which the clock does not noticeably move by itself
LEASE_NAMESPACE = "kube-node-lease"
ADVANCE_PATH = "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
REAL_CLOCK = RealClock()
LONG = 100  # seconds; the timeout of a kubelet that must not fail on a slow machine


def build_options(timeout: int, **options: Any) -> ServeOptions:
    """Return the options of a cluster whose clock stands still unless it is advanced, although it is ticking."""
    defaults = {"clock": "ticking", "nodes": 0, "start_time": "2026-01-01T00:00:00Z"}
    speed = {"clock_speed": CRAWL} if options.get("clock", "ticking") == "ticking" else {}
    return ServeOptions(
        port=0, not_ready_timeout=timeout, eviction_timeout=timeout + 15, **(defaults | speed | options)
    )


def build_engine(timeout: int, **options: Any) -> Engine:
    return Engine(build_options(timeout, **options))


async def register(cluster: Engine, name: str = "desk", **lease: Any) -> None:
    await cluster.client.create(NODES, "", node(name))
    spec = {"renewTime": format_rfc3339_micro(cluster.clock.now()), **lease}
    await cluster.client.create(LEASES, LEASE_NAMESPACE, {"metadata": {"name": name}, "spec": spec})


async def renew(cluster: Engine, name: str = "desk", now: Callable[[], float] = REAL_CLOCK.now) -> None:
    await cluster.client.patch(LEASES, LEASE_NAMESPACE, name, {"spec": {"renewTime": format_rfc3339_micro(now())}})


@asynccontextmanager
async def repeat(action: Callable[[], Any]) -> AsyncIterator[None]:
    async def run() -> None:
        while True:
            await action()
            await asyncio.sleep(0.02)

    task = asyncio.create_task(run())
    try:
        yield
        assert not task.done()
    finally:
        await cancel_and_wait(task)


def record_failures(cluster: Any) -> dict[str, float]:
    """Return a dict that receives the time at which each node first becomes Unknown."""
    failures: dict[str, float] = {}

    def on_event(event: Any) -> None:
        if find_condition(event.stored.get_object(), "Ready").get("status") == "Unknown":
            failures.setdefault(event.stored.name, event.time)

    cluster.store.subscribe(on_event, [NODES.group_resource])
    return failures


@asynccontextmanager
async def cluster_with_script(timeout: int, **options: Any) -> AsyncIterator[tuple[Engine, dict[str, float]]]:
    """Start a cluster in which a script has registered the node `desk`, and record the failures of its nodes."""
    async with build_engine(timeout, **options) as cluster:
        failures = record_failures(cluster)
        await register(cluster)
        yield cluster, failures


@contextmanager
def run_in_thread(port: int, lease_seconds: int, renews: bool) -> Iterator[None]:
    stop = threading.Event()
    thread = threading.Thread(target=kubelet_script.run, args=(port, lease_seconds, renews, stop))
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@pytest.mark.parametrize("renews", [True, False])
@pytest.mark.parametrize("run", [run_in_thread, kubelet_script.run_in_process])
def test_background_script_keeps_its_node_only_if_it_renews(
    run: Any, renews: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(programs, "RECENT_SECONDS", NEVER)  # A slow machine may take long to start the script.
    monkeypatch.setattr(waits, "RECENT_SECONDS", NEVER)
    with Cluster(clock="ticking", nodes=0) as kube32, run(kube32.port, LONG if renews else 1, renews):
        failures = record_failures(get_engine(kube32))
        kube32.wait_for("lease/desk", "create", namespace=LEASE_NAMESPACE)
        for duration in ("1h", "720h", "90s", "90s"):
            kube32.advance(duration)
        assert bool(failures) != renews


@pytest.mark.parametrize("renews", [True, False])
@pytest.mark.parametrize("clock", ["ticking", "virtual"])
def test_script_that_the_test_drives_keeps_its_node_only_if_it_renews(
    clock: str, renews: bool, caplog: pytest.LogCaptureFixture
) -> None:
    lease_seconds = LONG if renews else 1
    with Cluster(build_options(15, clock=clock)) as kube32:
        failures = record_failures(get_engine(kube32))
        script = kubelet_script.Script(kube32.port, lease_seconds)
        script.register()
        for _ in range(6):
            kube32.advance(lease_seconds * 0.6)
            if renews:
                script.renew()
        assert bool(failures) != renews
    assert ("has to renew its Lease between advances" in caplog.text) != renews
    assert ("if the script is still running" in caplog.text) != renews


async def describe_after_failure(profile: str, clock: str) -> list[JsonObject]:
    async with build_engine(1, profile=profile, clock=clock, nodes=1, lease_interval="500ms") as cluster:
        await cluster.settle()
        await register(cluster)
        await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "desk"}))
        await cluster.settle()
        await cluster.advance("10m")
        items = [item for resource in (NODES, PODS, EVENTS) for item in (await cluster.client.list(resource)).items]
    # Only the virtual clock starts at the same resourceVersion in every run, so count them from the oldest one.
    oldest = min(int(item["metadata"]["resourceVersion"]) for item in items)
    version = re.compile(r'(?<="resourceVersion": ")\d+')
    return list(json.loads(version.sub(lambda match: str(int(match[0]) - oldest), json.dumps(items))))


@pytest.mark.parametrize("profile", PROFILES)
async def test_dead_script_leaves_the_same_objects_as_on_a_virtual_clock(profile: str) -> None:
    objects = await describe_after_failure(profile, "ticking")
    assert objects == await describe_after_failure(profile, "virtual")
    assert {"Evicted", "TaintManagerEviction"} & {item.get("reason") for item in objects}


async def test_jump_waits_once_and_fails_only_the_dead_nodes() -> None:
    async with build_engine(LONG) as cluster:
        failures = record_failures(cluster)
        await register(cluster, "alive")
        for name in ("dead-1", "dead-2"):
            await register(cluster, name, leaseDurationSeconds=1)
        async with repeat(lambda: renew(cluster, "alive")):
            await cluster.advance("1h")
        assert failures == {"dead-1": EPOCH + 1, "dead-2": EPOCH + 1}
        assert cluster.clock.now() == EPOCH + 3600


@pytest.mark.parametrize("profile", PROFILES)
async def test_clock_is_paused_until_a_renewal_which_counts_as_made_at_the_end_of_the_jump(profile: str) -> None:
    async with (
        cluster_with_script(NEVER, profile=profile, clock_speed=1) as (cluster, failures),
        aiohttp.ClientSession() as http,
    ):
        advance = asyncio.create_task(cluster.advance("1h"))
        await asyncio.sleep(0)
        paused_at = cluster.clock.now()
        for _ in range(3):
            async with http.get(f"{cluster.url}/api/v1/nodes/desk") as response:
                assert response.status == 200
        assert (cluster.clock.now(), advance.done()) == (paused_at, False)

        await renew(cluster, now=cluster.clock.now)
        await advance
        await set_node_fault(cluster, "desk", "stopped")
        await cluster.advance("1h")
        assert failures["desk"] == pytest.approx(paused_at + 3600 + NEVER + 0.25, abs=0.3, rel=0)


@pytest.mark.parametrize("operation", ["advance", "wait_for", "command"])
async def test_long_wait_for_a_heartbeat_is_announced_once(
    operation: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    printed: list[str] = []
    monkeypatch.setattr(external_kubelets, "QUIET_WAIT", 0)
    monkeypatch.setattr(external_kubelets, "MAX_REQUEST_DELAY", 0)
    monkeypatch.setattr(clock_command, "QUIET_WAIT", 0)
    monkeypatch.setattr(clock_command, "print_stderr", printed.append)
    monkeypatch.setattr(waits, "MAX_REAL_WAIT", 0)
    async with build_engine(LONG) as cluster:
        await register(cluster, leaseDurationSeconds=3600)
        await register(cluster, "outlasts-the-jump", leaseDurationSeconds=36000)
        start: dict[str, Callable[[], Any]] = {
            "advance": lambda: cluster.advance("2h"),
            "wait_for": lambda: ClusterOperations(cluster).wait_for("pod/p", "create", timeout="2h"),
            "command": lambda: clock_command._build_advance_call(7200)(cluster.client),
        }
        monkeypatch.setattr(waits, "MAX_SPEEDUP", 1e6)
        task = asyncio.create_task(start[operation]())
        await eventually(lambda: printed if operation == "command" else caplog.messages, "the wait is announced")
        await asyncio.wait([task], timeout=0.1)
        await cancel_and_wait(task)
        [message] = caplog.messages
        assert re.search(r'from node desk, for up to (1h|5\dm).* fault\("desk", "stopped"\)', message)
        assert printed == ([f"kube32-sim: {message}"] if operation == "command" else [])
        assert not cluster.external_kubelets.wait_notice


@pytest.mark.parametrize(("earlier", "silence", "is_announced"), [(0, 5.5, False), (20, 20.5, False), (20, 22, True)])
async def test_wait_for_a_heartbeat_is_announced_only_once_it_is_overdue(
    earlier: float, silence: float, is_announced: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 0.0
    async with build_engine(LONG) as cluster:
        monkeypatch.setattr(cluster.external_kubelets, "read_uptime", lambda: now)
        await register(cluster)
        now = earlier
        await renew(cluster)
        now = earlier + silence
        assert bool(cluster.external_kubelets.announce_long_wait(since=earlier, until=EPOCH + 3600)) == is_announced


@pytest.mark.parametrize("profile", PROFILES)
async def test_suspending_the_server_neither_moves_the_clock_nor_fails_a_script(
    profile: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster_with_script(LONG, profile=profile, clock_speed=1) as (cluster, failures):
        monotonic = RealClock.monotonic
        monkeypatch.setattr(RealClock, "monotonic", lambda clock: monotonic(clock) + 10 * LONG)
        assert cluster.external_kubelets.list_live_nodes() == ["desk"]
        resumed_at = cluster.clock.now()
        await eventually(lambda: cluster.clock.now() > resumed_at + PULSE_SECONDS, "the clock ticks again")
        assert cluster.clock.now() < EPOCH + LONG
        assert not failures


async def test_renewal_that_repeats_the_time_of_the_paused_clock_counts() -> None:
    async with cluster_with_script(LONG) as (cluster, failures):
        async with repeat(lambda: renew(cluster, now=cluster.clock.now)):
            await asyncio.gather(cluster.advance("1h"), cluster.advance("1h"))
        assert (failures, cluster.clock.now()) == ({}, EPOCH + 7200)


async def test_write_that_repeats_an_old_renew_time_is_no_heartbeat(caplog: pytest.LogCaptureFixture) -> None:
    async with build_engine(1) as cluster:
        failures = record_failures(cluster)
        await register(cluster, renewTime="2020-01-01T00:00:00.000000Z")
        await renew(cluster, now=lambda: parse_time("2020-01-01T00:00:00Z"))
        async with repeat(lambda: renew(cluster, now=lambda: parse_time("2020-01-01T00:00:00Z"))):
            await cluster.advance("1h")
        assert failures == {"desk": EPOCH + 1}
    assert "failed because the spec.renewTime of its Lease did not change" in caplog.text


async def test_script_that_never_updates_a_recent_renew_time_loses_its_node() -> None:
    async with build_engine(1) as cluster:
        failures = record_failures(cluster)
        await cluster.advance("500ms")
        await register(cluster)
        await cluster.advance("250ms")
        async with repeat(lambda: renew(cluster, now=lambda: EPOCH + 0.5)):
            await cluster.advance("1h")
        assert "desk" in failures


@pytest.mark.parametrize("clock", ["ticking", "virtual"])
async def test_reports_within_one_second_of_the_system_time_all_count(
    clock: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(external_kubelets, "MAX_REQUEST_DELAY", NEVER)
    ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": format_rfc3339(REAL_CLOCK.now())}
    async with build_engine(1, profile="kubernetes", clock=clock) as cluster:
        failures = record_failures(cluster)
        await cluster.client.create(NODES, "", node("desk"))
        for _ in range(6):
            await cluster.client.patch(NODES, "", "desk", {"status": {"conditions": [ready]}}, subresource="status")
            await cluster.advance("600ms")
        assert not failures


@pytest.mark.parametrize(("profile", "timeout", "fails"), [("kubernetes", LONG, False), ("kube32", 1, True)])
async def test_status_reports_count_only_in_the_kubernetes_profile(profile: str, timeout: int, fails: bool) -> None:
    async with build_engine(timeout, profile=profile) as cluster:
        failures = record_failures(cluster)
        await cluster.client.create(NODES, "", node("desk"))

        async def report() -> None:
            ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": cluster.clock.now_rfc3339()}
            await cluster.client.patch(NODES, "", "desk", {"status": {"conditions": [ready]}}, subresource="status")

        async with repeat(report):
            await cluster.advance("2m")
        assert bool(failures) == fails


async def test_marking_a_node_that_never_reported_is_no_heartbeat() -> None:
    async with build_engine(1, profile="kubernetes") as cluster:
        await cluster.client.create(NODES, "", {"metadata": {"name": "desk"}})
        await cluster.advance("2s")
        failed = await cluster.client.get(NODES, "", "desk")
        assert find_condition(failed, "Ready")["reason"] == "NodeStatusNeverUpdated"
        assert cluster.external_kubelets.list_live_nodes() == []
        forecast = cluster.loops.create_forecast()
        assert forecast is not None
        assert forecast.describe(nodes=[failed]) == []


async def test_jump_does_not_wait_for_a_node_that_cannot_renew() -> None:
    async with build_engine(NEVER) as cluster:
        failures = record_failures(cluster)
        for name in ("stopped", "deleted"):
            await register(cluster, name)
        await set_node_fault(cluster, "stopped", "stopped")
        advance = asyncio.create_task(cluster.advance("1h"))
        await asyncio.sleep(0)
        await cluster.client.delete(NODES, "", "deleted")
        await advance
        assert failures == {"stopped": EPOCH + NEVER}


@pytest.mark.parametrize("renews", [True, False])
@pytest.mark.parametrize("profile", PROFILES)
async def test_jump_after_healing_keeps_the_pods_only_of_a_script_that_reports_back(profile: str, renews: bool) -> None:
    timeout = LONG if renews else 1
    async with cluster_with_script(timeout, profile=profile, nodes=1, lease_interval="500ms") as (cluster, _):
        await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "desk"}))
        await set_node_fault(cluster, "desk", "partitioned")
        await cluster.advance("2m")
        await set_node_fault(cluster, "desk", None)
        await cluster.settle()
        # Its real timeout has not passed, but healing a node is not a heartbeat.
        assert (await cluster.client.get(NODES, "", "desk"))["spec"]["taints"]

        advance = asyncio.create_task(cluster.advance("10m"))
        if renews:
            for _ in range(2):  # The jump waits for a renewal, and then for the status too.
                await asyncio.wait([advance], timeout=0.1)
                assert not advance.done()
                await renew(cluster)
            await cluster.client.patch(NODES, "", "desk", {"status": node("desk")["status"]}, subresource="status")
        await advance
        pods = (await cluster.client.list(PODS, field_selector="spec.nodeName=desk")).items
        assert any("deletionTimestamp" not in item["metadata"] for item in pods) == renews


async def report_unless_cut_off(cluster: Engine) -> None:
    if not get_node_fault(await cluster.client.get(NODES, "", "desk")).silences_node:
        await renew(cluster)
        await cluster.client.patch(NODES, "", "desk", {"status": node("desk")["status"]}, subresource="status")


@pytest.mark.parametrize(
    ("profile", "fault", "effects"),
    [
        ("kube32", "partitioned:2m", []),
        ("kubernetes", "stopped:2m", []),
        ("kube32", "flapping:1m", []),
        ("kubernetes", "flapping:1m", []),
        ("kube32", "flapping:3m", ["NoSchedule", "NoExecute"]),
    ],
)
async def test_jump_over_short_outages_keeps_the_pods_of_a_script(profile: str, fault: str, effects: list[str]) -> None:
    async with cluster_with_script(LONG, profile=profile, nodes=1) as (cluster, _):
        await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "desk"}))
        await set_node_fault(cluster, "desk", fault)
        async with repeat(lambda: report_unless_cut_off(cluster)):
            await cluster.advance("14m30s")
        await cluster.advance(1)
        [survivor] = (await cluster.client.list(PODS, field_selector="spec.nodeName=desk")).items
        assert "deletionTimestamp" not in survivor["metadata"]
        taints = (await cluster.client.get(NODES, "", "desk"))["spec"].get("taints", [])
        assert [taint["effect"] for taint in taints] == effects


async def test_flapping_does_not_excuse_a_script_that_has_stopped() -> None:
    async with cluster_with_script(1) as (cluster, _):
        await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "desk"}))
        await set_node_fault(cluster, "desk", "flapping")
        await cluster.advance("6m")
        assert (await cluster.client.list(PODS, field_selector="spec.nodeName=desk")).items == []


async def test_jump_after_a_long_fault_waits_for_a_script_that_kept_trying(monkeypatch: pytest.MonkeyPatch) -> None:
    async with build_engine(LONG) as cluster:
        script = kubelet_script.Script(cluster.port, LONG)
        await asyncio.to_thread(script.register)
        await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "desk"}))
        await set_node_fault(cluster, "desk", "partitioned")
        read_uptime = cluster.external_kubelets.read_uptime
        monkeypatch.setattr(cluster.external_kubelets, "read_uptime", lambda: read_uptime() + 2 * LONG)
        with pytest.raises(AssertionError, match="partitioned by an injected fault"):
            await asyncio.to_thread(script.renew)
        await cluster.advance("2m")
        await set_node_fault(cluster, "desk", None)

        assert cluster.external_kubelets.get_unproven_expiry(read_uptime() + 2 * LONG) < cluster.clock.now()
        advance = asyncio.create_task(cluster.advance("10m"))
        await asyncio.wait([advance], timeout=0.1)
        assert not advance.done()
        await renew(cluster)
        await cluster.client.patch(NODES, "", "desk", {"status": node("desk")["status"]}, subresource="status")
        await advance
        assert (await cluster.client.get(PODS, "default", "p"))["spec"]["nodeName"] == "desk"


async def test_cancelled_advance_lets_the_clock_run_and_shutdown_ends_the_wait() -> None:
    async with cluster_with_script(NEVER, clock_speed=1) as (cluster, _):
        advance = asyncio.create_task(cluster.advance("1h"))
        await asyncio.sleep(0)
        paused_at = cluster.clock.now()
        await cancel_and_wait(advance)
        await eventually(lambda: paused_at < cluster.clock.now() < paused_at + 3600, "the clock ticks again")
        advance = asyncio.create_task(cluster.advance("1h"))
        await asyncio.sleep(0)
    with pytest.raises(RuntimeError, match="stopped while an advance waited"):
        await advance


async def test_advance_over_http_waits_and_warns_about_a_failed_node() -> None:
    async with cluster_with_script(1) as (cluster, failures), aiohttp.ClientSession(cluster.url) as http:
        async with http.post(ADVANCE_PATH, json={"spec": {"duration": "1h"}}) as response:
            assert "node desk failed because its Lease was not renewed for 1s" in response.headers["Warning"]
        assert failures == {"desk": EPOCH + 1}


@pytest.mark.parametrize("profile", PROFILES)
async def test_live_node_stays_ready_at_a_high_speed(profile: str) -> None:
    async with cluster_with_script(LONG, profile=profile, clock_speed=100_000) as (cluster, failures):
        end = cluster.clock.now() + 10 * LONG
        await eventually(lambda: cluster.clock.now() > end, "ten timeouts pass")
        assert not failures


async def test_dead_node_fails_at_a_high_speed() -> None:
    async with cluster_with_script(1, clock_speed=1000) as (_, failures):
        await eventually(lambda: failures, "the node fails")


@pytest.mark.parametrize("profile", PROFILES)
async def test_wait_sees_a_dead_node_fail_when_its_timeout_passes(profile: str) -> None:
    async with cluster_with_script(1, profile=profile) as (cluster, failures):
        await ClusterOperations(cluster).wait_for("node/desk", "condition=Ready=Unknown", timeout="1m")
        assert failures == {"desk": EPOCH + 1}


@pytest.mark.parametrize("skip", ["advance", "wait"])
async def test_skip_does_not_overtake_the_real_timeout_of_a_node(skip: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RealClock, "call_at", lambda *_: lambda: None)  # Real timers can fire late.
    async with cluster_with_script(1) as (cluster, failures):
        await cluster.clock.advance(10)  # As at a high speed, the timeout passes on the cluster's clock first.
        if skip == "advance":
            await cluster.advance("1h")
        else:
            await ClusterOperations(cluster).wait_for("node/desk", "condition=Ready=Unknown")
        assert failures["desk"] <= EPOCH + 11


async def test_fast_clock_does_not_use_up_a_wait_before_a_dead_node_fails() -> None:
    async with cluster_with_script(1, clock_speed=10_000) as (cluster, _):
        await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "desk"}))
        await cluster.clock.advance(10)  # The timeout passes on the cluster's clock first.
        await ClusterOperations(cluster).wait_for(
            "pod/p", lambda obj: obj["spec"].get("nodeName") != "desk", timeout="10m"
        )


async def test_live_node_stays_ready_during_a_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waits, "MAX_SPEEDUP", 10_000)
    async with cluster_with_script(LONG, nodes=1) as (cluster, failures):
        template = pod_template("j", restartPolicy="Never", nodeName="esp32-node-01")
        template["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "500"}
        await cluster.client.create(JOBS, "default", job("j", template))
        async with repeat(lambda: renew(cluster)):
            await ClusterOperations(cluster).wait_for("job/j", "condition=Complete")
        assert not failures
