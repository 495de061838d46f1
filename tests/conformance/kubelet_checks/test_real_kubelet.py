"""Run `check-kubelet` on kube32's own kubelet. Without `KUBE32_BIN`, only its recorded requests are replayed."""

import json
import subprocess
import sys
from collections import deque
from unittest.mock import AsyncMock

import pytest

from kube32_sim.cluster.engine import Engine
from kube32_sim.options.firmware import FIRMWARES
from kube32_sim.testing.kubelet_checks.bench import Bench, CheckSkippedError
from kube32_sim.testing.kubelet_checks.checks import CHECKS, join
from tests.conformance.kubelet_checks.recordings import CASES, follow_new_pods, load_recordings
from tests.support.real_worker import build_worker_command, find_program, in_private_network, read_firmware
from tests.support.wire import request_once

RECORD_AGAIN = "if that is intended, run python -m tools.record_kubelet_checks for each firmware"
NO_ROOM = "node desk has no PSRAM and only"
HOST_MEMORY = "node desk reports the free memory of its computer"
NO_FIRMWARE = "node desk has no annotation kube32.io/firmware-sha256"


class ReplayBench(Bench):
    """Sends the recorded requests at their times on a virtual clock, for as long as a check waits."""

    def __init__(self, cluster, recording):
        super().__init__(cluster, AsyncMock(exit_code=None, start=self.begin_run), timeout=None)
        self.pods = follow_new_pods(cluster)
        self.recorded_pods = recording["pods"]
        self.runs = deque(recording["runs"])
        self.start_time = cluster.clock.now()

    async def begin_run(self):
        run = self.runs.popleft()
        self.unsent = deque(run["requests"])
        self.recorded_exit_code = run["exitCode"]
        self.script.exit_code = None

    async def poll(self, condition, seconds):
        deadline = self.cluster.clock.now() + seconds
        while not await super().poll(condition, 0):
            if not self.unsent:
                self.script.exit_code = self.recorded_exit_code
            if not self.unsent or self.start_time + self.unsent[0]["time"] > deadline:
                await self.advance_to(deadline if self.exit_code is None else 0)
                return await super().poll(condition, 0)
            await self.advance_to(self.start_time + self.unsent[0]["time"])
            await self.send(self.unsent.popleft())
        return True

    async def advance_to(self, time):
        await self.cluster.advance(max(0, time - self.cluster.clock.now()))

    async def send(self, request):
        text = json.dumps(request)
        for recorded, pod in zip(self.recorded_pods, self.pods, strict=False):
            assert pod["workload"] == recorded["workload"], f"pod {pod['name']} has changed; {RECORD_AGAIN}"
            text = text.replace(recorded["uid"], pod["uid"]).replace(recorded["name"], pod["name"])
        request = json.loads(text)
        method, uri, body = request["method"], request["uri"], request["body"]
        headers = {"Content_Type": "application/json", "User_Agent": request["userAgent"]}
        response = await request_once(self.cluster.port, method, uri, body, **headers)
        assert response.status == request["code"], f"{method} {uri} got {response.body[:300]}; {RECORD_AGAIN}"
        await self.cluster.advance(0)


async def replay(firmware, case):
    check, _ = CASES[case]
    async with Engine(nodes=0, clock="virtual", firmware=firmware) as cluster:
        bench = ReplayBench(cluster, load_recordings(firmware)[case])
        await join(bench)
        await CHECKS[check](bench)
    assert len(bench.pods) == len(bench.recorded_pods)


@pytest.mark.parametrize("firmware", FIRMWARES)
@pytest.mark.parametrize("case", ["pod", "pods", "memory-without-psram", "job", "reboot"])
async def test_recorded_kubelet_passes(firmware, case):
    await replay(firmware, case)


@pytest.mark.parametrize("firmware", ["0.1", "0.2"])
async def test_recorded_kubelet_passes_the_firmware_check_although_it_exits_to_reboot(firmware):
    await replay(firmware, "firmware")


@pytest.mark.parametrize("firmware", FIRMWARES)
@pytest.mark.parametrize(("case", "reason"), [("pods-without-psram", NO_ROOM), ("memory-of-the-host", HOST_MEMORY)])
async def test_check_that_the_recorded_kubelet_cannot_run_is_skipped_with_the_reason(firmware, case, reason):
    with pytest.raises(CheckSkippedError, match=reason):
        await replay(firmware, case)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("names_firmware", "options", "worker_options", "skipped"),
    [
        pytest.param(False, [], [], {"memory": HOST_MEMORY}, id="defaults"),
        pytest.param(True, ["--strict"], ["--psram", "0"], {"pods": NO_ROOM}, id="strict-without-psram"),
    ],
)
def test_real_kubelet_fails_no_check_except_by_its_own_bug(names_firmware, options, worker_options, skipped):
    program = find_program()
    firmware = read_firmware(program)
    if names_firmware:
        options = [*options, "--firmware", firmware]
    if firmware == "baseline":
        skipped = skipped | {"firmware": NO_FIRMWARE}
    # Each copy keeps its firmware beside its own kubeconfig, in a directory that the check removes.
    in_own_directory = ["sh", "-c", 'cd "${KUBECONFIG%/*}" && exec "$@"', "sh"]
    worker = [*in_own_directory, *build_worker_command(program, "{url}", "{name}", "data"), *worker_options]
    command = [sys.executable, "-m", "kube32_sim", "check-kubelet", "-o", "json", *options, "--", *worker]
    output = subprocess.run(in_private_network(command), capture_output=True, text=True, check=False)
    assert output.stdout, output.stderr
    checks = json.loads(output.stdout)["checks"]
    assert [each["name"] for each in checks] == list(CHECKS)
    for each in checks:
        if each["name"] in skipped:
            assert each["result"] == "Skipped", each
            assert each["message"].startswith(skipped[each["name"]])
        elif each["name"] == "eviction" and firmware != "0.2" and each["result"] == "Failed":
            # These versions ignore a pod that has left and returned between two syncs, on their own server too.
            assert "start every Pending pod even if you have run it before" in each["message"]
        else:
            assert each["result"] == "Passed", each
