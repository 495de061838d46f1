"""Record a running simulator: save its initial state, then poll for writes and placements."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apis.sim import API_VERSION, GROUP, VERSION
from kube32_sim.features.replay.audit import REVISION_ANNOTATION
from kube32_sim.features.replay.files import END_KIND, RECORDING_KIND, STEP_KIND
from kube32_sim.features.snapshot.save import RestClient, SnapshotSaver

POLL_INTERVAL = 0.5  # seconds
_PATH = f"/apis/{GROUP}/{VERSION}/recordings"


@dataclass(slots=True)
class RecordingStats:
    """Counts of recorded items. `lost` counts lines that the server dropped before they were polled."""

    requests: int = 0
    steps: int = 0
    lost: int = 0
    objects: int = 0
    warnings: list[str] = field(default_factory=list)


class RecordingClient:
    """The client side of one named recording. It passes each object of the output file to `write`."""

    def __init__(self, client: RestClient, name: str, write: Callable[[JsonObject], None]) -> None:
        self._client = client
        self._name = name
        self._write = write
        self.stats = RecordingStats()
        self._cursor = 0
        self._start_revision = 0

    async def start(self) -> None:
        """Start the recording, and write its header and the initial state.

        Raises ApiError, UnreachableError or RevisionExpiredError.
        """
        status = await self._request()
        self._start_revision = int(status["resourceVersion"])
        self._write(_build_sim_object(RECORDING_KIND, {"options": status["options"], "begin": status["now"]}))
        saver = SnapshotSaver(self._client)
        saved, types, _ = await saver.prepare()
        saved.header["spec"] |= {"time": status["now"], "resourceVersion": str(self._start_revision)}
        self._write(saved.header)
        for resource_type in types:
            async for page in saver.iter_object_pages(resource_type, str(self._start_revision)):
                for obj in page:
                    self._write(obj)
                self.stats.objects += len(page)
        self.stats.warnings = saved.warnings

    async def poll_until(self, stopped: Callable[[], bool]) -> None:
        """Poll and write new entries until `stopped` returns true."""
        clock = RealClock()
        while not stopped():
            await clock.sleep(POLL_INTERVAL)
            await self._poll()

    async def finish(self) -> None:
        """Write the remaining entries and the end marker, and stop the recording."""
        await self._poll()
        status = await self._request(end=True)
        self._write_page(status)
        self._write(_build_sim_object(END_KIND, {"end": status["now"], "lost": self.stats.lost}))

    async def _poll(self) -> None:
        while True:
            status = await self._request()
            self._write_page(status)
            if not status.get("more"):
                return

    def _write_page(self, status: JsonObject) -> None:
        self._cursor = status["next"]
        self.stats.lost += status.get("lost") or 0
        for line in filter(None, status["lines"].split("\n")):  # splitlines() would also split inside strings
            obj = orjson.loads(line)
            if obj["kind"] == STEP_KIND:
                self.stats.steps += 1
                self._write(_build_sim_object(STEP_KIND, obj["spec"]))
            elif int(obj["annotations"].get(REVISION_ANNOTATION) or self._start_revision + 1) > self._start_revision:
                self.stats.requests += 1
                self._write(obj)

    async def _request(self, *, end: bool = False) -> JsonObject:
        spec: JsonObject = {"after": self._cursor} if self._cursor else {}
        if end:
            spec["end"] = True
        body = {"apiVersion": API_VERSION, "kind": RECORDING_KIND, "metadata": {"name": self._name}, "spec": spec}
        response = await self._client.request("POST", _PATH, body=body)
        status: JsonObject = response["status"]
        return status


def _build_sim_object(kind: str, spec: JsonObject) -> JsonObject:
    return {"apiVersion": API_VERSION, "kind": kind, "spec": spec}
