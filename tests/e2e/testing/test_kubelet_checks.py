"""Test the checks of `check-kubelet` with real scripts. They wait in real time, so one test runs many at once."""

import asyncio
import json
import re
import sys
from contextlib import asynccontextmanager, suppress
from functools import partial
from http.client import HTTPException
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import aiohttp
import pytest

from kube32_sim.cluster.engine import Engine
from kube32_sim.testing.kubelet_checks.bench import Bench, CheckError, CheckSkippedError
from kube32_sim.testing.kubelet_checks.checks import CHECKS, NEED_POD, join
from kube32_sim.testing.kubelet_checks.evidence import describe_failure
from kube32_sim.testing.kubelet_checks.runner import BoardRunner, CheckRunner
from tests.support.documents import Page, blocks
from tests.support.flawed_kubelet import Kubelet
from tests.support.objects import pod
from tests.support.programs import MICROPYTHON
from tests.support.servers import CLONE
from tests.support.waiting import WAIT_TIMEOUT
from tests.support.wire import connected, request_once

PYTHON = [sys.executable, "-I", "-S"]
FLAWED_KUBELET = [*PYTHON, str(CLONE / "tests/support/flawed_kubelet.py"), "{url}"]

# For each flaw: the check that finds it, and parts of the message.
FLAWS = {
    "constant-time": ("lease", ["with a new spec.renewTime", "\nWarning: spec.renewTime is unchanged"]),
    "never-deletes": ("pod", ["DELETE it with ?gracePeriodSeconds=0", "\nExpected: the deleted pod is removed"]),
    "constant-memory": ("memory", ["subtract running pods from status.allocatable.memory"]),
    "leaks-memory": ("memory", ["add its memory back"]),
    "no-hostname": ("daemonset", ["node shelf has no label kubernetes.io/hostname; set it to the node's name"]),
    "never-succeeds": ("job", ["report phase Succeeded"]),
    "no-ip": ("endpoints", ["report the node's IPv4 address as the status.podIP"]),
    "exits-on-409": ("reboot", ["PATCH the existing Node", "\nLast rejected request: create /api/v1/nodes: 409"]),
    "forgets-at-reboot": ("reboot", ["start the pods that are already listed as Running too"]),
    "exits-on-reset": ("outage", ["exited with status 1", "catch connection errors"]),
    "watches-once": ("outage", ["start again after a connection error"]),
    "no-timeout": ("no-response", ["give every request a timeout"]),
    "starts-once": ("eviction", ["start every Pending pod even if you have run it before"]),
    "ready-once": ("eviction", ["report the condition Ready=True in the Node's status"]),
    "ignores-404": ("rejoin", ["register again if the Node or the Lease returns 404"]),
}
# These flaws are tested only on a virtual clock, where the kubelet polls.
POLLING_FLAWS = {
    "no-container-status": ("pod", ["kubectl shows READY 0/1; report status.containerStatuses"]),
    "lowercase-true": ("pod", ['the Ready condition of pod default/check is "true"; write "True"']),
    "adds-runs-as": ("pod", ["has the annotation sim.kube32.io/runs-as, so a simulated kubelet runs its pods"]),
    "first-pod-only": ("pods", ["not Ready; read the whole list"]),
    "reads-1-kib": ("pods", ["read the whole list"]),
    **{f"reads-{size}-kib": ("pods", ["not Ready; read the whole list"]) for size in (2, 3, 4, 8)},
    "no-subresource": ("pod", ["use PUT /api/v1/namespaces/default/pods/check/status"]),
    "only-default": ("pods", ["pod kube-system/twin is Pending and not Ready; use the metadata.namespace of each pod"]),
    "needs-resources": ("pods", ["accept a pod without labels and without resources.requests.memory"]),
    "remembers-names": ("pods", ["remember pods by metadata.uid, not by name"]),
    "has-seven-slots": ("pods", ["only 7 of 8 pods stayed Ready; keep each pod running"]),
    "keeps-vanished": ("memory", ["no more after its forced deletion; stop a pod that has vanished"]),
    "keeps-finished": ("memory", ["add back the memory of a pod that has Succeeded or Failed"]),
    "restarts-finished": ("job", ["finished pod was started again; leave a pod alone"]),
    "exits-on-finished": ("job", ["skip the pods in the list that have Succeeded or Failed"]),
    "deletes-finished": ("job", ["finished pod was deleted; leave a pod alone"]),
    "ignores-image": ("firmware", ["report its digest in kube32.io/firmware-sha256, which is 000000000000"]),
    "never-confirms": ("firmware", ["by setting kube32.io/firmware-state to Confirmed; it is confirmed"]),
    "rejects-image": ("firmware", ["node shelf failed to update"]),
    "trusts-server": ("firmware", ["that it runs image c997e7d20630 after downloading 0 of its 263144 bytes"]),
    "trusts-one-range": ("firmware", ["after downloading 262144 of its 263144 bytes; GET"]),
    "waits-after-one-range": ("firmware", ["after downloading 262144 of its 263144 bytes; GET"]),
    "checks-one-range": ("firmware", ["was intact, and the node gave up after downloading 262144 of its 263144 bytes"]),
    "skips-digest": ("firmware", ["as running, although each download of it was damaged; compare the SHA-256"]),
    "boots-any-bytes": ("firmware", ["as running, although each download of it was damaged"]),
    "reports-before-checking": ("firmware", ["as running, although each download of it was damaged"]),
}
STEPPED_FLAWS = {
    flaw: row for flaw, row in (FLAWS | POLLING_FLAWS).items() if row[0] not in ("reboot", "outage", "no-response")
}


@pytest.mark.slow
async def test_each_check_fails_a_script_that_breaks_its_rule_and_names_the_remedy():
    assert {check for check, _ in (FLAWS | POLLING_FLAWS).values()} == set(CHECKS)
    runs = [CheckRunner([*FLAWED_KUBELET, flaw], timeout=20).run([check]) for flaw, (check, _) in FLAWS.items()]
    for (flaw, (_, texts)), (outcome,) in zip(FLAWS.items(), await asyncio.gather(*runs), strict=True):
        assert outcome.result == "Failed", flaw
        for text in texts:
            assert text in outcome.message


@pytest.mark.slow
@pytest.mark.parametrize("firmware", ["baseline", "0.2"])
async def test_correct_scripts_pass(tmp_path, firmware):
    build_runner = partial(CheckRunner, timeout=WAIT_TIMEOUT, firmware=firmware)
    python = [*PYTHON, str(CLONE / "examples/esp32_kubelet.py"), "--server={url}", "--name={name}"]
    micropython = [str(MICROPYTHON.path()), "-X", "heapsize=100K", str(CLONE / "examples/micropython_kubelet.py")]
    boards = [sys.executable, str(CLONE / "examples/aiohttp_kubelet/three_boards.py"), "{url}", "{name}"]
    (readme,) = (block for block in blocks(Page("README.md").text, "python") if block.startswith("# kubelet.py"))
    (tmp_path / "kubelet.py").write_text(readme, encoding="utf-8")
    runs = {
        "python": build_runner(python, strict=True).run(list(CHECKS)),
        "micropython": build_runner([*micropython, "{url}", "{name}"], strict=True).run(list(CHECKS)),
        "aiohttp": build_runner(boards, strict=True).run(list(CHECKS)),
        "another style": build_runner(FLAWED_KUBELET).run(list(CHECKS)),
        "readme": build_runner([*PYTHON, str(tmp_path / "kubelet.py"), "{url}"]).run(["lease"]),
    }
    skipped = {"micropython": {"firmware": "Skipped"}, "aiohttp": {"firmware": "Skipped"}}
    if firmware == "0.2":
        skipped["another style"] = {"pods": "Skipped"}  # It has only 32Ki.
    for script, results in zip(runs, await asyncio.gather(*runs.values()), strict=True):
        others = {each.name: each.result for each in results if each.result != "Passed"}
        assert others == skipped.get(script, {}), (script, results)


async def run_check(name, bench):
    await join(bench)
    await CHECKS[name](bench)


class SteppedBench(Bench):
    """Takes turns between the flawed kubelet, which runs in this process, and a virtual clock."""

    def __init__(self, cluster, flaw, *, memory=32, timeout=6):
        self.kubelet = Kubelet(cluster.url, flaw)
        self.kubelet.memory = memory
        script = AsyncMock(exit_code=None, output=b"", start=lambda: asyncio.to_thread(self.kubelet.register))
        super().__init__(cluster, script, timeout=timeout)

    def sync_kubelet(self):
        try:
            with suppress(HTTPException, json.JSONDecodeError):
                self.kubelet.sync()
        except SystemExit:
            self.script.exit_code = 1
        with suppress(HTTPException):
            self.kubelet.heartbeat()

    async def poll(self, condition, seconds):
        for _ in range(3):
            if not condition():
                await asyncio.to_thread(self.sync_kubelet)
                await self.cluster.advance(seconds / 3)
        return await super().poll(condition, 0)


async def run_stepped_check(check, flaw, *, memory=32, **options):
    async with Engine(nodes=0, clock="virtual", eviction_timeout=15, **options) as cluster:
        await run_check(check, SteppedBench(cluster, flaw, memory=memory))


@pytest.mark.parametrize("check", dict.fromkeys(check for check, _ in STEPPED_FLAWS.values()))
async def test_check_that_needs_no_real_process_passes_a_correct_kubelet(check):
    await run_stepped_check(check, "")


@pytest.mark.parametrize("flaw", STEPPED_FLAWS)
async def test_check_that_needs_no_real_process_fails_a_kubelet_with_its_flaw(flaw):
    check, (remedy, *_) = STEPPED_FLAWS[flaw]
    with pytest.raises(CheckError, match=re.escape(remedy)):
        await run_stepped_check(check, flaw)


@pytest.mark.sample(6)
@pytest.mark.parametrize("flaw", [flaw for flaw, row in STEPPED_FLAWS.items() if row[0] in NEED_POD])
async def test_flaw_is_also_found_on_a_node_that_gets_larger_pods(flaw):
    check, (remedy, *_) = STEPPED_FLAWS[flaw]
    with pytest.raises(CheckError, match=re.escape(remedy)):
        await run_stepped_check(check, flaw, memory=8192)


@pytest.mark.parametrize(
    ("check", "memory", "requests"),
    [
        ("job", 32, {"4Ki"}),
        ("job", 42, {"9Ki"}),
        ("pods", 32, {"1Ki", None}),
        ("pods", 512, {"1Ki", None}),
        ("pods", 1024, {"1Ki", None}),
    ],
)
async def test_script_gets_only_echo_in_a_size_that_its_node_has_room_for(check, memory, requests):
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "", memory=memory)
        bench.kubelet.start = Mock(wraps=bench.kubelet.start)
        await run_check(check, bench)
    containers = [call.args[1]["spec"]["containers"][0] for call in bench.kubelet.start.call_args_list]
    assert {each["image"] for each in containers} == {"wasm://embedded/echo"}
    assert {each["resources"].get("requests", {}).get("memory") for each in containers} == requests


async def test_eight_pods_pass_on_a_script_with_psram_that_adds_its_own_overhead():
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "no-firmware", memory=128)
        send = bench.kubelet.send

        def send_with_free_memory(method, path, body=None, **options):
            if method != "GET" and path.startswith("/api/v1/nodes"):
                free = 128 - 18 * len(bench.kubelet.running)  # The eighth pod finds 2Ki.
                resources = {"allocatable": {"memory": f"{max(0, free)}Ki"}, "capacity": {"esp32.io/psram": "8Mi"}}
                body = body | {"status": body.get("status", {}) | resources}
                body["metadata"] = body.get("metadata", {}) | {"annotations": {}}
            return send(method, path, body, **options)

        bench.kubelet.send = send_with_free_memory
        await run_check("pods", bench)


async def test_job_that_outlasts_the_lease_is_not_replaced_on_a_script():
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "never-succeeds", memory=80, timeout=30)
        fail_starts(bench, "wasm://inline/true")
        handle = bench.kubelet.handle
        start_times = {}

        def handle_and_end_after_25_seconds(event_type, pod):
            name = pod["metadata"]["name"]
            age = cluster.clock.now() - start_times.setdefault(name, cluster.clock.now())
            if pod["status"]["phase"] == "Running" and age >= 25:  # Its Lease lasts 20 seconds.
                path = f"/api/v1/namespaces/default/pods/{name}/status"
                bench.kubelet.send("PATCH", path, {"status": {"phase": "Succeeded"}})
            else:
                handle(event_type, pod)

        bench.kubelet.handle = handle_and_end_after_25_seconds
        await run_check("job", bench)


def fail_starts(bench, image):
    """Make the kubelet report that an image's module cannot start, as a board does."""
    start = bench.kubelet.start

    def start_or_fail(path, pod):
        if pod["spec"]["containers"][0]["image"] != image:
            return start(path, pod)
        container = {"name": "main", "state": {"terminated": {"exitCode": 128, "reason": "StartError"}}}
        status = {"phase": "Failed", "containerStatuses": [container]}
        return bench.kubelet.send("PATCH", f"{path}/status", {"status": status})

    bench.kubelet.start = start_or_fail


@pytest.mark.parametrize("check", ["job", "memory"])
async def test_job_is_skipped_if_a_board_without_psram_cannot_start_its_module(check):
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "never-succeeds", memory=80)
        fail_starts(bench, "wasm://inline/true")
        with pytest.raises(CheckSkippedError, match="node shelf has no PSRAM, which a board needs for a module"):
            await run_check(check, bench)


async def test_job_fails_if_a_board_with_psram_cannot_start_its_module():
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "never-succeeds", memory=80)
        fail_starts(bench, "wasm://inline/true")
        await join(bench)
        psram = {"status": {"capacity": {"esp32.io/psram": "8Mi"}}}
        await asyncio.to_thread(bench.kubelet.send, "PATCH", "/api/v1/nodes/shelf/status", psram)
        with pytest.raises(CheckError, match="is Failed and not Ready"):
            await CHECKS["job"](bench)


@pytest.mark.parametrize(("memory", "outcome"), [(32, CheckError), (80, CheckSkippedError), (8192, CheckError)])
async def test_crash_skips_eight_pods_only_if_they_had_to_be_smaller_than_the_others(memory, outcome):
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "", memory=memory)
        fail_starts(bench, "wasm://embedded/echo")
        with pytest.raises(outcome):
            await run_check("pods", bench)


async def test_eight_pods_are_skipped_if_their_overhead_exceeds_the_node():
    with pytest.raises(CheckSkippedError, match=r"only 166Ki, but eight pods take 167Ki under --firmware 0\.2"):
        await run_stepped_check("pods", "", memory=166, firmware="0.2")


async def test_eight_pods_pass_on_a_node_that_just_holds_their_overhead():
    await run_stepped_check("pods", "", memory=167, firmware="0.2")


async def test_script_that_subtracts_its_pods_under_newer_firmware_is_told_to_report_constant_memory():
    async with Engine(nodes=0, clock="virtual", firmware="0.2") as cluster:
        bench = SteppedBench(cluster, "")
        await join(bench)
        report = {"status": {"allocatable": {"memory": "8Ki"}}}
        await asyncio.to_thread(bench.kubelet.send, "PATCH", "/api/v1/nodes/shelf/status", report)
        with pytest.raises(CheckError, match=r"was not scheduled .*; keep status\.allocatable\.memory constant"):
            await CHECKS["pod"](bench)


async def test_strict_lease_check_fails_a_kubelet_that_stays_ready_without_renewing_its_lease():
    with pytest.raises(CheckError, match=r"with a new spec\.renewTime"):
        await run_stepped_check("lease", "constant-time", strict=True)


@pytest.mark.slow
async def test_pods_check_passes_a_watching_script_whose_deletions_arrive_late():
    (result,) = await CheckRunner([*FLAWED_KUBELET, "deletes-slowly"], WAIT_TIMEOUT).run(["pods"])
    assert result.result == "Passed", result.message


@pytest.mark.parametrize("style", ["retries-image", "downloads-slowly"])
async def test_firmware_check_passes_another_correct_way_to_download(style):
    await run_stepped_check("firmware", style)


async def test_firmware_check_replaces_the_damaged_image_after_one_retry():
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "retries-image")
        bench.kubelet.install = Mock(wraps=bench.kubelet.install)
        await run_check("firmware", bench)
    assert bench.kubelet.install.call_count == 3  # the damaged image twice, and then the good one


async def test_firmware_check_fails_a_kubelet_that_reports_the_damaged_image_only_after_its_replacement():
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "")
        install = bench.kubelet.install

        def boot_the_previous_download_first(target):
            if damaged := bench.kubelet.firmware.get("failed"):
                bench.kubelet.report_firmware({"sha256": damaged})
            install(target)

        bench.kubelet.install = boot_the_previous_download_first
        with pytest.raises(CheckError, match="each download of it was damaged"):
            await run_check("firmware", bench)


async def test_firmware_check_passes_a_kubelet_that_still_runs_the_image_of_an_earlier_check():
    firmware = {"sha256": "0" * 64, "state": "Confirmed"}
    for _ in range(2):
        async with Engine(nodes=0, clock="virtual") as cluster:
            bench = SteppedBench(cluster, "")
            bench.kubelet.firmware = firmware
            await run_check("firmware", bench)
        assert bench.kubelet.firmware["sha256"] != firmware["sha256"]
        firmware = bench.kubelet.firmware


async def test_firmware_check_fails_a_kubelet_that_exits_instead_of_booting_each_time():
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "")
        await join(bench)
        install = bench.kubelet.install

        def install_and_lose_the_image(target):
            install(target)
            if bench.kubelet.firmware["sha256"] == target:
                bench.kubelet.firmware["sha256"] = "0" * 64
                bench.script.exit_code = 1

        bench.kubelet.install = install_and_lose_the_image
        bench.script.start = AsyncMock(side_effect=lambda: setattr(bench.script, "exit_code", None))
        with pytest.raises(CheckError, match="the rollout still waits for node shelf"):
            await CHECKS["firmware"](bench)
    assert bench.script.start.call_count == 1


async def test_firmware_check_is_skipped_for_a_kubelet_that_reports_no_firmware():
    with pytest.raises(CheckSkippedError, match=r"no annotation kube32\.io/firmware-sha256"):
        await run_stepped_check("firmware", "no-firmware")


async def test_pods_check_fails_a_kubelet_that_skips_only_the_replacement():
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "starts-once")
        bench.kubelet.get_key = lambda pod: (pod["metadata"]["namespace"], pod["metadata"]["name"])
        with pytest.raises(CheckError, match="has replaced one of the same name"):
            await run_check("pods", bench)


async def test_pods_check_fails_a_kubelet_whose_lease_expires_while_it_starts_pods():
    loop = asyncio.get_running_loop()
    async with Engine(nodes=0, clock="virtual") as cluster:
        bench = SteppedBench(cluster, "")
        start = bench.kubelet.start

        def start_slowly(path, pod):
            start(path, pod)
            asyncio.run_coroutine_threadsafe(cluster.advance(5), loop).result()

        bench.kubelet.start = start_slowly
        with pytest.raises(CheckError, match="did not stay Ready while it started its pods"):
            await run_check("pods", bench)


class SteppedRunner(CheckRunner):
    """Runs each check on a `SteppedBench`. Its command is a list of flaws, one for each check that starts."""

    @asynccontextmanager
    async def _open_bench(self):
        flaw = self.command.pop(0)
        async with Engine(nodes=0, clock="virtual") as cluster:
            yield SteppedBench(cluster, flaw)


@pytest.mark.parametrize(("first", "jobs"), [("pods", None), ("job", 1)])
async def test_kubelet_that_starts_no_pod_fails_once(first, jobs):
    results = await SteppedRunner(["starts-nothing"] * 4, jobs=jobs).run([first, "daemonset", "endpoints", "rejoin"])
    assert [each.result for each in results] == ["Failed", "Skipped", "Skipped", "Passed"]
    assert "is Pending and not Ready; list or watch the node's pods" in results[0].message


async def test_script_that_registers_with_runs_as_fails_once_and_passes_nothing():
    results = await SteppedRunner(["runs-as"] * 3).run(["pod", "job", "endpoints"])
    assert [each.result for each in results] == ["Failed", "Skipped", "Skipped"]
    assert results[0].message.startswith(
        "node shelf has the annotation sim.kube32.io/runs-as, so a simulated kubelet runs its pods; register the Node "
        "without that annotation"
    )


async def test_no_failure_is_hidden_if_any_check_has_seen_a_pod_start():
    results = await SteppedRunner(["starts-nothing", "no-ip"]).run(["job", "endpoints"])
    assert [each.result for each in results] == ["Failed", "Failed"]


async def create_bench_with_lease(cluster, seconds):
    bench = Bench(cluster, SimpleNamespace(exit_code=None), timeout=None)
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "desk"}}
    await bench.api.create(lease | {"spec": {"leaseDurationSeconds": seconds}}, namespace="kube-node-lease")
    await bench.expect("a Lease exists", lambda: bench.lease)
    return bench


async def test_default_timeout_follows_a_long_lease_even_after_its_deletion():
    async with Engine(nodes=0) as cluster:
        bench = await create_bench_with_lease(cluster, 100)
        await bench.api.delete("lease/desk", namespace="kube-node-lease")
        assert bench.timeout == 100


async def test_lease_check_refuses_to_wait_for_hours():
    async with Engine(nodes=0) as cluster:
        bench = await create_bench_with_lease(cluster, 15000)
        with pytest.raises(CheckError, match=r"lower spec\.leaseDurationSeconds"):
            await CHECKS["lease"](bench)


JSON = "application/json"
DESK = {"metadata": {"name": "desk"}}
READY = {"status": {"conditions": [{"type": "Ready", "status": "True"}], "allocatable": {"memory": "64Ki"}}}
REGISTER = ("POST", "/api/v1/nodes", JSON, DESK)
REGISTER_AS_XML = ("POST", "/api/v1/nodes", "text/xml", DESK)
HEARTBEAT = ("PATCH", "/api/v1/nodes/desk", JSON, READY)
HEARTBEAT_AS_XML = ("PATCH", "/api/v1/nodes/desk", "text/xml", READY)
LEASE_AS_XML = ("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/desk", "text/xml", DESK)
STATUS_AS_XML = ("PATCH", "/api/v1/namespaces/default/pods/check/status", "text/xml", {})
STATUS_IN_POD = ("PATCH", "/api/v1/namespaces/default/pods/check", JSON, {"status": {"phase": "Running"}})
LOWERCASE_TRUE = (
    "PATCH",
    "/api/v1/nodes/desk",
    JSON,
    {"status": {"conditions": [{"type": "Ready", "status": "true"}]}},
)


@pytest.mark.parametrize(
    ("check", "requests", "remedy"),
    [
        ("pod", [REGISTER_AS_XML, HEARTBEAT_AS_XML], "POST /api/v1/nodes with 415; .*Content-Type: application/json"),
        (
            "pod",
            [("POST", "/api/v1/nodes", JSON, {"metadata": {"name": "A B"}}), HEARTBEAT],
            "metadata.name: .* with 422",
        ),
        ("pod", [], "no request arrived"),
        ("lease", [REGISTER, HEARTBEAT], "has no Lease; create and renew it with PUT"),
        ("pod", [HEARTBEAT], "POST a Node"),
        ("pod", [REGISTER_AS_XML, REGISTER], "Ready=True .* PATCH /api/v1/nodes/NAME"),
        ("pod", [REGISTER, HEARTBEAT_AS_XML], "Content-Type: application/merge-patch"),
        ("lease", [REGISTER, HEARTBEAT, LEASE_AS_XML], "leases/desk with 415"),
        ("pod", [REGISTER, HEARTBEAT, STATUS_AS_XML], "check/status with 415"),
        ("pod", [REGISTER, HEARTBEAT, STATUS_IN_POD], "use PATCH /api/v1/namespaces/default/pods/check/status$"),
        ("pod", [REGISTER, HEARTBEAT], "containerStatuses with PATCH /api/v1/namespaces/NAMESPACE/pods/NAME/status"),
        ("pod", [REGISTER, LOWERCASE_TRUE], 'Ready condition of node desk is "true"; write "True"'),
    ],
)
async def test_remedy_names_the_rejected_or_missing_request(check, requests, remedy):
    async with Engine(nodes=0) as cluster, aiohttp.ClientSession(cluster.url) as session:
        bench = Bench(cluster, AsyncMock(exit_code=None), timeout=0.001)
        for method, path, content_type, body in requests:
            (await session.request(method, path, json=body, headers={"Content-Type": content_type})).release()
        with pytest.raises(CheckError, match=remedy):
            await run_check(check, bench)


async def fail_pod_check(bench):
    with pytest.raises(CheckError) as raised:
        await run_check("pod", bench)
    return describe_failure(bench, raised.value)


async def test_request_without_a_host_header_is_the_reason_and_evidence():
    async with Engine(nodes=0) as cluster, connected(cluster.port) as wire:
        bench = Bench(cluster, AsyncMock(exit_code=None, output=b""), timeout=0.001)
        await wire.send(b"GET /api/v1/pods HTTP/1.1\r\n\r\n")
        await wire.read_response()
        summary, *evidence = (await fail_pod_check(bench)).splitlines()
    assert re.match("the server answered 400: .*'Host' header.*; send plain HTTP with a Host header", summary)
    assert evidence[-1].startswith("Last request that the HTTP parser rejected: 400")


async def test_value_of_the_wrong_type_is_named_first_without_the_whole_object():
    async with Engine(nodes=0) as cluster, connected(cluster.port) as wire:
        bench = Bench(cluster, AsyncMock(exit_code=None, output=b""), timeout=0.001)
        await wire("POST", "/api/v1/nodes", DESK | READY)
        await wire("POST", "/api/v1/namespaces/default/pods", pod("other"))
        status = {"containerStatuses": [{"name": "main", "ready": "true"}]}
        await wire("PATCH", "/api/v1/namespaces/default/pods/other/status", {"status": status})
        message = await fail_pod_check(bench)
    assert message.startswith("status.containerStatuses.ready must be of type bool, not string; correct that")
    assert len(message) < 500


async def test_strict_check_suggests_decoding_chunks_to_a_script_that_lists_pods_but_runs_none():
    async with Engine(nodes=0, strict=True) as cluster, connected(cluster.port) as wire:
        bench = Bench(cluster, AsyncMock(exit_code=None, output=b""), timeout=0.001)
        await wire("POST", "/api/v1/nodes", DESK | READY)
        await wire("GET", "/api/v1/pods")
        assert "Transfer-Encoding: chunked" in await fail_pod_check(bench)


@pytest.mark.slow
async def test_board_is_awaited_without_a_timeout_and_told_once_that_it_did_not_register_again():
    notices = asyncio.Queue()
    runner = BoardRunner("127.0.0.1", 0, timeout=0.001, notify=notices.put_nowait)
    run = asyncio.create_task(runner.run(["pod", "job", "lease", "rejoin"]))
    assert await notices.get() == f"Waiting for a board to register at http://127.0.0.1:{runner.port}"
    await request_once(runner.port, "POST", "/api/v1/nodes", DESK, Content_Type="text/xml")
    assert "rejected POST /api/v1/nodes with 415" in await notices.get()
    response = await request_once(runner.port, "POST", "/api/v1/nodes", DESK | READY, Host="laptop.local:6443")
    assert response.status == 201
    first, needs_pod, second, third = await run
    assert first.message.startswith("pod default/check is Pending")
    assert needs_pod.result == "Skipped"
    assert second.message.startswith("the board did not register again")
    assert third.result == "Skipped"


async def test_missing_program_is_reported_once():
    first, *others = await CheckRunner(["no-such-program", "{url}"], jobs=1).run(list(CHECKS))
    assert re.match(r"the command cannot start: .*no-such-program", first.message)
    assert {each.result for each in others} == {"Skipped"}


@pytest.mark.slow
async def test_endless_output_is_cut():
    (result,) = await CheckRunner(["yes", "{url}"], timeout=0.5).run(["pod"])
    assert result.message.startswith("no request arrived")
    assert len(result.message) < 1000


async def test_script_is_pointed_only_at_its_own_cluster(monkeypatch):
    for name in ("KUBERNETES_SERVICE_HOST", "KUBERNETES_MASTER", "HELM_KUBEAPISERVER"):
        monkeypatch.setenv(name, "production.example")
    script = 'grep -q {url} "$KUBECONFIG" && echo "{name} $(env | grep production.example || echo unset)"'
    (result,) = await CheckRunner(["sh", "-c", script]).run(["pod"])
    assert result.message.startswith("the script exited with status 0, and no node registered; fix any error")
    assert result.message.endswith("Last output:\n  desk unset")


@pytest.mark.slow
async def test_script_that_locks_a_file_passes_with_one_job(tmp_path):
    command = ["flock", "--nonblock", str(tmp_path / "lock"), *FLAWED_KUBELET]
    results = await CheckRunner(command, jobs=1).run(["pod", "job"])
    assert [each.result for each in results] == ["Passed", "Passed"]


@pytest.mark.slow
async def test_failure_of_only_some_copies_suggests_one_job(tmp_path):
    command = ["sh", "-c", 'mkdir "$0" && exec "$@"', str(tmp_path / "lock"), *FLAWED_KUBELET]
    (failure,) = [each for each in await CheckRunner(command).run(["pod", "job"]) if each.result == "Failed"]
    assert "use --jobs 1" in failure.message


async def test_memory_check_says_what_an_unfinished_job_leaves_unchecked():
    with pytest.raises(CheckError, match=r"^cannot check that a finished pod's memory is freed.*phase Succeeded"):
        await run_stepped_check("memory", "never-succeeds")
