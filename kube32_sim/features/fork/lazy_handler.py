"""A handler that is made when the first request comes: until then its server only listens."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.endpoints.responses import build_response, status_body
from kube32_sim.apiserver.endpoints.watch import StreamTracker
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.server.handler import ApiHandler

log = logging.getLogger(__name__)


class LazyHandler:
    """Stands for a `ApiHandler`.  ensure_started: awaited with every request before the handler is there, and hands it
    to `set_handler`."""

    ensure_started: Callable[[], Awaitable[object]]

    def __init__(self) -> None:
        self.rejections = RejectionCounter()
        self._handler: ApiHandler | None = None

    @property
    def streams(self) -> StreamTracker | None:
        return self._handler.streams if self._handler is not None else None

    def set_handler(self, handler: ApiHandler) -> None:
        self._handler = handler

    async def __call__(self, request: web.BaseRequest) -> web.StreamResponse:
        try:
            await self.ensure_started()
        except asyncio.CancelledError:
            raise
        except ApiError as error:
            return _error_response(error)
        except Exception:
            log.exception("the fork cannot begin")
            return _error_response(errors.unavailable("the fork cannot begin; the log of the simulator says why"))
        if self._handler is None:
            return _error_response(errors.unavailable("the fork is ending"))
        return await self._handler(request)


def _error_response(error: ApiError) -> web.Response:
    return build_response(status_body(error), error.code)
