"""Test the checks of `check-kubelet` with real scripts. They wait in real time, so one test runs many at once."""

import asyncio
import json
import re
import sys
from contextlib import suppress
from http.client import HTTPException
from types import SimpleNamespace
from unittest.mock import AsyncMock

import aiohttp
import pytest

from kube32_sim import Cluster
from kube32_sim.testing.kubelet_checks.bench import Bench, CheckError
from kube32_sim.testing.kubelet_checks.checks import CHECKS, join
from kube32_sim.testing.kubelet_checks.runner import CheckRunner
from tests.support.documents import Page, blocks
from tests.support.flawed_kubelet import PODS, Kubelet
from tests.support.programs import MICROPYTHON
from tests.support.servers import CLONE
from tests.support.waiting import WAIT_TIMEOUT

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
    "exits-on-reset": ("outage", ["exited with status 1", "catch connection errors"]),
    "watches-once": ("outage", ["start again after a connection error"]),
    "no-timeout": ("no-response", ["give every request a timeout"]),
    "starts-once": ("eviction", ["start every Pending pod even if you have run it before"]),
    "ready-once": ("eviction", ["report the condition Ready=True in the Node's status"]),
    "ignores-404": ("rejoin", ["register again if the Node or the Lease returns 404"]),
}


@pytest.mark.slow
async def test_each_check_fails_a_script_that_breaks_its_rule_and_names_the_remedy():
    assert {check for check, _ in FLAWS.values()} == set(CHECKS)
    runs = [CheckRunner([*FLAWED_KUBELET, flaw], timeout=20).run([check]) for flaw, (check, _) in FLAWS.items()]
    for (flaw, (_, texts)), (outcome,) in zip(FLAWS.items(), await asyncio.gather(*runs), strict=True):
        assert outcome.result == "Failed", flaw
        for text in texts:
            assert text in outcome.message


@pytest.mark.slow
async def test_correct_scripts_pass(tmp_path):
    python = [*PYTHON, str(CLONE / "examples/esp32_kubelet.py"), "--server={url}", "--name={name}"]
    micropython = [str(MICROPYTHON.path()), "-X", "heapsize=100K", str(CLONE / "examples/micropython_kubelet.py")]
    (readme,) = (block for block in blocks(Page("README.md").text, "python") if block.startswith("# kubelet.py"))
    (tmp_path / "kubelet.py").write_text(readme, encoding="utf-8")
    readme_checks = ["lease", "pod", "memory", "daemonset", "endpoints"]
    runs = {
        "python": CheckRunner(python, WAIT_TIMEOUT, strict=True).run(list(CHECKS)),
        "micropython": CheckRunner([*micropython, "{url}", "{name}"], WAIT_TIMEOUT, strict=True).run(list(CHECKS)),
        "another style": CheckRunner(FLAWED_KUBELET, WAIT_TIMEOUT).run(list(CHECKS)),
        "readme": CheckRunner([*PYTHON, str(tmp_path / "kubelet.py"), "{url}"], WAIT_TIMEOUT).run(readme_checks),
    }
    for script, results in zip(runs, await asyncio.gather(*runs.values()), strict=True):
        assert [each for each in results if each.result != "Passed"] == [], script


async def run_check(name, bench):
    await join(bench)
    await CHECKS[name](bench)


class SteppedBench(Bench):
    """Takes turns between the flawed kubelet, which runs in this process, and a virtual clock."""

    def __init__(self, cluster, flaw):
        self.kubelet = Kubelet(cluster.url, flaw)
        script = AsyncMock(exit_code=None, start=lambda: asyncio.to_thread(self.kubelet.register))
        super().__init__(cluster, script, timeout=6)

    def sync_kubelet(self):
        with suppress(HTTPException):
            for pod in json.load(self.kubelet.send("GET", PODS))["items"]:
                self.kubelet.handle("MODIFIED", pod)
            self.kubelet.heartbeat()

    async def poll(self, condition, seconds):
        for _ in range(3):
            if not condition():
                await asyncio.to_thread(self.sync_kubelet)
                await self.cluster.advance(seconds / 3)
        return await super().poll(condition, 0)


@pytest.mark.parametrize("flaw", [flaw for flaw in FLAWS if FLAWS[flaw][0] not in ("reboot", "outage", "no-response")])
async def test_check_that_needs_no_real_process_fails_only_a_kubelet_with_its_flaw(flaw):
    check, (remedy, *_) = FLAWS[flaw]
    async with Cluster(nodes=0, clock="virtual", eviction_timeout=15) as cluster:
        await run_check(check, SteppedBench(cluster, ""))
    async with Cluster(nodes=0, clock="virtual", eviction_timeout=15) as cluster:
        with pytest.raises(CheckError, match=re.escape(remedy)):
            await run_check(check, SteppedBench(cluster, flaw))


async def create_bench_with_lease(cluster, seconds):
    bench = Bench(cluster, SimpleNamespace(exit_code=None), timeout=None)
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "desk"}}
    await bench.api.create(lease | {"spec": {"leaseDurationSeconds": seconds}}, "kube-node-lease")
    await bench.expect("a Lease exists", lambda: bench.lease)
    return bench


async def test_default_timeout_follows_a_long_lease_even_after_its_deletion():
    async with Cluster(nodes=0) as cluster:
        bench = await create_bench_with_lease(cluster, 100)
        await bench.api.delete("lease/desk", "kube-node-lease")
        assert bench.timeout == 100


async def test_lease_check_refuses_to_wait_for_hours():
    async with Cluster(nodes=0) as cluster:
        bench = await create_bench_with_lease(cluster, 15000)
        with pytest.raises(CheckError, match=r"lower spec\.leaseDurationSeconds"):
            await CHECKS["lease"](bench)


JSON = "application/json"
DESK = {"metadata": {"name": "desk"}}
READY = {"status": {"conditions": [{"type": "Ready", "status": "True"}], "allocatable": {"memory": "64Ki"}}}
REGISTER = ("POST", "/api/v1/nodes", JSON, DESK)
REGISTER_AS_TEXT = ("POST", "/api/v1/nodes", "text/plain", DESK)
HEARTBEAT = ("PATCH", "/api/v1/nodes/desk", JSON, READY)
HEARTBEAT_AS_TEXT = ("PATCH", "/api/v1/nodes/desk", "text/plain", READY)
LEASE_AS_TEXT = ("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/desk", "text/plain", DESK)
STATUS_AS_TEXT = ("PATCH", "/api/v1/namespaces/default/pods/check/status", "text/plain", {})


@pytest.mark.parametrize(
    ("check", "requests", "remedy"),
    [
        ("pod", [REGISTER_AS_TEXT, HEARTBEAT_AS_TEXT], "Content-Type: application/json.* POST /api/v1/nodes with 415"),
        ("pod", [("POST", "/api/v1/nodes", JSON, {"metadata": {"name": "A B"}}), HEARTBEAT], "422: .*metadata.name"),
        ("pod", [], "no request arrived"),
        ("lease", [REGISTER, HEARTBEAT], "has no Lease; create and renew it with PUT"),
        ("pod", [HEARTBEAT], "POST a Node"),
        ("pod", [REGISTER_AS_TEXT, REGISTER], "Ready=True .* PATCH /api/v1/nodes/NAME"),
        ("pod", [REGISTER, HEARTBEAT_AS_TEXT], "Content-Type: application/merge-patch"),
        ("lease", [REGISTER, HEARTBEAT, LEASE_AS_TEXT], "leases/desk with 415"),
        ("pod", [REGISTER, HEARTBEAT, STATUS_AS_TEXT], "check/status with 415"),
        ("pod", [REGISTER, HEARTBEAT], "PATCH /api/v1/namespaces/default/pods/NAME/status .*containerStatuses"),
    ],
)
async def test_remedy_names_the_rejected_or_missing_request(check, requests, remedy):
    async with Cluster(nodes=0) as cluster, aiohttp.ClientSession(cluster.url) as session:
        bench = Bench(cluster, AsyncMock(exit_code=None), timeout=0.001)
        for method, path, content_type, body in requests:
            (await session.request(method, path, json=body, headers={"Content-Type": content_type})).release()
        with pytest.raises(CheckError, match=remedy):
            await run_check(check, bench)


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
    assert result.message.startswith("the script exited with status 0; fix any error in its output")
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
