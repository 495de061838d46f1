"""Run checks of `check-kubelet` on kube32's host simulator, and save its requests for the regular tests to replay.

KUBE32_BIN names the program, whose version decides which firmware is recorded. It runs only in a network namespace
that has nothing but loopback, so this tool needs Linux with user namespaces.
"""

import asyncio
import json
import logging
import platform
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.history.request_log import ClientRequest
from kube32_sim.options.serve import FirmwareName
from kube32_sim.testing.kubelet_checks.bench import WRITE_METHODS, Bench
from kube32_sim.testing.kubelet_checks.runner import CheckRunner
from tests.conformance.kubelet_checks.recordings import CASES, follow_new_pods, save_recordings
from tests.support.real_worker import build_worker_command
from tools.worker_setup import prepare_recording

METHODS = WRITE_METHODS | {"get": "GET", "list": "GET", "delete": "DELETE"}


class RecordingBench(Bench):
    """Divides the kubelet's requests by the start of its process."""

    def start_recording(self) -> None:
        self._pods = follow_new_pods(self.cluster)
        self._start_time = self.cluster.clock.now()
        self._runs: list[JsonObject] = []
        self._saved_count = 0

    async def start_script(self) -> None:
        if self.name:
            self._end_run()
        await super().start_script()

    def _end_run(self) -> None:
        requests = _select_requests(self.requests.list_requests(self._saved_count))
        self._saved_count = self.requests.count
        self._runs.append({"requests": [self._describe(each) for each in requests], "exitCode": self.exit_code})

    def _describe(self, request: ClientRequest) -> JsonObject:
        return {
            "time": round(request.time - self._start_time, 2),
            "method": METHODS[request.verb],
            "uri": request.uri,
            "userAgent": request.user_agent,
            "body": request.body,
            "code": request.code,
        }

    def finish_recording(self) -> JsonObject:
        self._end_run()
        return {"pods": self._pods, "runs": self._runs}


class Recorder(CheckRunner):
    """Runs one check, and keeps its recording."""

    recording: JsonObject

    @asynccontextmanager
    async def _open_bench(self) -> AsyncIterator[Bench]:
        async with super()._open_bench() as plain:
            bench = RecordingBench(plain.cluster, plain.script, self.timeout)
            bench.start_recording()
            yield bench
            self.recording = bench.finish_recording()


def _select_requests(requests: Sequence[ClientRequest]) -> list[ClientRequest]:
    """Leave out the reads that only repeat an earlier one, and the uploads of logs, whose bodies are not kept."""
    selected = []
    reads = set()
    for request in requests:
        if request.verb in ("get", "list"):
            if (request.uri, request.code) in reads:
                continue
            reads.add((request.uri, request.code))
        if request.code is not None and request.subresource != "log":
            selected.append(request)
    return selected


async def record(program: Path, firmware: FirmwareName, check: str, options: Sequence[str]) -> JsonObject:
    with TemporaryDirectory() as directory:
        recorder = Recorder([*build_worker_command(program, "{url}", "{name}", directory), *options], firmware=firmware)
        (result,) = await recorder.run([check])
    if result.result == "Failed":
        sys.exit(f"{check} failed: {result.message}")
    # The Node names the kernel of the computer that made the recording.
    recording: JsonObject = json.loads(json.dumps(recorder.recording).replace(platform.release(), "6.0.0"))
    return recording


async def update_recordings(program: Path, firmware: FirmwareName) -> None:
    recordings = await asyncio.gather(*(record(program, firmware, *case) for case in CASES.values()))
    save_recordings(firmware, dict(zip(CASES, recordings, strict=True)))
    print(f"recorded {len(CASES)} checks of firmware {firmware}")


def main() -> None:
    program, firmware = prepare_recording()
    logging.disable(logging.WARNING)  # A board ignores the command of each pod, which gets a warning.
    asyncio.run(update_recordings(program, firmware))


if __name__ == "__main__":
    main()
