"""Records a running simulator: its state as of one moment, then what happens, until told to stop."""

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

POLL_INTERVAL = 0.5
"""Seconds between two questions for what has happened."""
_PATH = f"/apis/{GROUP}/{VERSION}/recordings"


@dataclass(slots=True)
class RecordingStats:
    """requests, steps: how many were written.  lost: how many lines were not asked for in time."""

    requests: int = 0
    steps: int = 0
    lost: int = 0
    objects: int = 0
    warnings: list[str] = field(default_factory=list)


class RecordingClient:
    """One recording.  name: by which the simulator knows it.  write: takes each object of the file."""

    def __init__(self, client: RestClient, name: str, write: Callable[[JsonObject], None]) -> None:
        self._client, self._name, self._write = client, name, write
        self.stats = RecordingStats()
        self._next = 0
        self._since = 0

    async def start(self) -> None:
        """The header and the state; raises ApiError, Unreachable, `saving.Expired`."""
        status = await self._request()
        self._since = int(status["resourceVersion"])
        self._write(_sim_object(RECORDING_KIND, {"options": status["options"], "begin": status["now"]}))
        saver = SnapshotSaver(self._client)
        saved, types, _ = await saver.prepare()
        saved.header["spec"] |= {"time": status["now"], "resourceVersion": str(self._since)}
        self._write(saved.header)
        for one in types:
            async for page in saver.objects(one, str(self._since)):
                for obj in page:
                    self._write(obj)
                self.stats.objects += len(page)
        self.stats.warnings = saved.warnings

    async def poll_until(self, stopped: Callable[[], bool]) -> None:
        """Write what happens until `stopped` is true."""
        real = RealClock()
        while not stopped():
            await real.sleep(POLL_INTERVAL)
            await self._poll()

    async def finish(self) -> None:
        """The last lines."""
        status = await self._poll(end=True)
        self._write(_sim_object(END_KIND, {"end": status["now"], "lost": self.stats.lost}))

    async def _poll(self, *, end: bool = False) -> JsonObject:
        while True:
            status = await self._request()
            self._write_page(status)
            if not status.get("more"):
                return await self._request(end=True) if end else status

    def _write_page(self, status: JsonObject) -> None:
        self._next = status["next"]
        self.stats.lost += status.get("lost") or 0
        for line in filter(None, status["lines"].split("\n")):  # what else ends a line may be in a text
            obj = orjson.loads(line)
            if obj["kind"] == STEP_KIND:
                self.stats.steps += 1
                self._write(_sim_object(STEP_KIND, obj["spec"]))
            elif int(obj["annotations"].get(REVISION_ANNOTATION) or self._since + 1) > self._since:
                self.stats.requests += 1
                self._write(obj)

    async def _request(self, *, end: bool = False) -> JsonObject:
        spec: JsonObject = {"after": self._next} if self._next else {}
        if end:
            spec["end"] = True
        body = {"apiVersion": API_VERSION, "kind": RECORDING_KIND, "metadata": {"name": self._name}, "spec": spec}
        answer = await self._client.ask("POST", _PATH, body=body)
        status: JsonObject = answer["status"]
        return status


def _sim_object(kind: str, spec: JsonObject) -> JsonObject:
    return {"apiVersion": API_VERSION, "kind": kind, "spec": spec}
