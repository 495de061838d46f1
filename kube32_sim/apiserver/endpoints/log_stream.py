"""Stream a container's log for `kubectl logs -f`. The log text comes from `apiserver/registry/logs.py`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from aiohttp import HttpVersion11, web

from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apiserver.endpoints.non_resource import TEXT_CONTENT_TYPE
from kube32_sim.apiserver.endpoints.watch import StreamTracker
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.log_store import LogLine, LogStore
from kube32_sim.apiserver.registry.logs import ContainerLog, ContainerRun, format_lines, get_current_run
from kube32_sim.storage.objects import StoredObject
from kube32_sim.storage.watch import PassthroughEncoder, Selection, WatchBroadcaster

MAX_PENDING_BYTES = 2 << 20  # a client that falls further behind is disconnected
EXIT_GRACE_SECONDS = 1.0  # real time to wait for the last lines, which a board uploads just after reporting the exit


class LogStream:
    """A response that sends a container's log and then streams new lines.

    The stream ends when the container exits, the pod is deleted, `limitBytes` is reached, or the client falls too far
    behind.
    """

    def __init__(
        self,
        request: web.BaseRequest,
        target: WriteRequest,
        log: ContainerLog,
        container_run: ContainerRun,
        options: LogOptions,
    ) -> None:
        self._request = request
        self._target = target
        self.group_resource = target.resource_type.group_resource
        self._container_run = container_run
        self._timestamps = options.timestamps
        self._remaining = None if options.limit_bytes is None else options.limit_bytes - len(log.body)
        self._pending = log.body
        self._uploaded = log.uploaded
        self._sent = self._exited = self._done = False
        self._wake = asyncio.Event()

    async def run(self, broadcaster: WatchBroadcaster, logs: LogStore, streams: StreamTracker) -> web.StreamResponse:
        """Send the log to the client until the stream ends, and return the response.

        The caller must not yield to the event loop between reading the log and this call, or a container exit could be
        missed.
        """
        selection = Selection(namespace=self._target.namespace, name=self._target.name)
        watcher = broadcaster.add_watcher(
            self._target.resource_type.group_resource, selection, PassthroughEncoder(), self._on_events, self.end
        )
        watcher.go_live()
        streams.add(self)
        logs.followers.add(self._on_upload)
        try:
            response = web.StreamResponse(
                headers={"Content-Type": TEXT_CONTENT_TYPE, "Cache-Control": "no-cache, private"}
            )
            if self._request.version >= HttpVersion11:
                response.enable_chunked_encoding()
            await response.prepare(self._request)
            while True:
                self._wake.clear()
                data, self._pending, self._sent = self._pending, b"", False
                await response.write(data)
                self._sent = True
                if self._done and not self._pending:
                    break
                await self._wake.wait()
            await response.write_eof()
            return response
        finally:
            streams.discard(self)
            logs.followers.discard(self._on_upload)
            watcher.stop()

    def close(self) -> None:
        """End the stream for server shutdown, without waiting for a slow client."""
        self.end()
        if not self._sent and self._request.transport is not None:
            self._request.transport.abort()

    def _on_events(self, events: Sequence[tuple[str, StoredObject]]) -> None:
        for kind, stored in events:
            if kind == "DELETED":
                self.end()
            elif (
                not self._exited
                and get_current_run(stored.get_object(), self._container_run.container) != self._container_run
            ):
                self._exited = True
                if self._uploaded:
                    asyncio.get_running_loop().call_later(EXIT_GRACE_SECONDS, self.end)
                else:
                    self.end()

    def _on_upload(self, uid: str, container: str, lines: Sequence[LogLine]) -> None:
        if self._done or (uid, container) != (self._container_run.uid, self._container_run.container):
            return
        data = format_lines(lines, self._timestamps)[: self._remaining]
        self._uploaded = True
        self._pending += data
        self._wake.set()
        if self._remaining is not None:
            self._remaining -= len(data)
        if len(self._pending) > MAX_PENDING_BYTES:
            self.close()
        elif self._exited or self._remaining == 0:
            self.end()

    def end(self) -> None:
        self._done = True
        self._wake.set()
