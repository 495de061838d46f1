"""Stream a container's log for `kubectl logs -f`. The log text comes from `apiserver/registry/logs.py`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from aiohttp import HttpVersion11, web

from kube32_sim.apiserver.endpoints.non_resource import TEXT_CONTENT_TYPE
from kube32_sim.apiserver.endpoints.watch import StreamTracker
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.logs import ContainerLog, ContainerRun, current_run
from kube32_sim.storage.objects import StoredObject
from kube32_sim.storage.watch import PassthroughEncoder, Selection, WatchBroadcaster


class LogStream:
    """A response that sends a container's log and stays open until the container exits or the pod is deleted."""

    def __init__(self, request: web.BaseRequest, target: WriteRequest, log: ContainerLog, run: ContainerRun) -> None:
        self._request = request
        self._target = target
        self.group_resource = target.resource_type.group_resource
        self._log = log
        self._run = run
        self._sent = False
        self._done: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def run(self, broadcaster: WatchBroadcaster, streams: StreamTracker) -> web.StreamResponse:
        """Stream the log. Call this in the event loop iteration that read it, so that no exit is missed."""
        selection = Selection(namespace=self._target.namespace, name=self._target.name)
        watcher = broadcaster.add_watcher(
            self._target.resource_type.group_resource, selection, PassthroughEncoder(), self._on_events, self.end
        )
        watcher.go_live()
        streams.add(self)
        try:
            response = web.StreamResponse(
                headers={"Content-Type": TEXT_CONTENT_TYPE, "Cache-Control": "no-cache, private"}
            )
            if self._request.version >= HttpVersion11:
                response.enable_chunked_encoding()
            await response.prepare(self._request)
            await response.write(self._log.body)
            self._sent = True
            await self._done
            await response.write_eof()
            return response
        finally:
            streams.discard(self)
            watcher.stop()

    def close(self) -> None:
        """End the stream for server shutdown, without waiting for a slow client."""
        self.end()
        if not self._sent and self._request.transport is not None:
            self._request.transport.abort()

    def _on_events(self, events: Sequence[tuple[str, StoredObject]]) -> None:
        for kind, stored in events:
            if kind == "DELETED" or current_run(stored.object(), self._run.container) != self._run:
                self.end()

    def end(self) -> None:
        if not self._done.done():
            self._done.set_result(None)
