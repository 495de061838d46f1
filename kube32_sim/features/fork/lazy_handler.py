"""Defer the start of a fork until its first request."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.endpoints.responses import build_response, encode_status
from kube32_sim.apiserver.endpoints.watch import StreamTracker
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.server.handler import ApiHandler

log = logging.getLogger(__name__)


class LazyHandler:
    """A request handler that starts a fork on the first request and then delegates to its `ApiHandler`.

    The `ensure_started` callback must supply that handler by calling `set_handler`.
    """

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
        except ApiError as error:
            return _build_error_response(error)
        except Exception:
            log.exception("the fork failed to start")
            return _build_error_response(
                errors.service_unavailable("the fork failed to start; see the server log for details")
            )
        if self._handler is None:
            return _build_error_response(errors.service_unavailable("the fork is stopping"))
        return await self._handler(request)


def _build_error_response(error: ApiError) -> web.Response:
    return build_response(encode_status(error), error.code)
