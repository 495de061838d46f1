"""Set up the event loop, signal handlers, file limit and logging for long-running commands."""

from __future__ import annotations

import asyncio
import logging
import signal
import sys
from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.types import Work

log = logging.getLogger(__name__)


LOG_FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s"


def run_until_stopped(work: Work) -> None:
    """Run `work` until it finishes or the process receives SIGTERM or SIGINT, which counts as a clean exit."""
    logging.basicConfig(stream=sys.stderr, level=logging.INFO, format=LOG_FORMAT)
    _raise_open_file_limit()
    try:
        with asyncio.Runner(loop_factory=_get_loop_factory()) as runner:
            runner.run(_run_with_signal_handlers(work))
    except KeyboardInterrupt:  # on platforms without event loop signal handlers
        return
    log.info("stopped")


def _handle_loop_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    # If a connection is cancelled just as its TLS handshake ends, uvloop still writes to the closed socket.
    if context["message"] == "Fatal error on SSL protocol" and "the handler is closed" in str(context.get("exception")):
        return
    loop.default_exception_handler(context)


async def _run_with_signal_handlers(work: Work) -> None:
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(_handle_loop_error)
    task = loop.create_task(work(), name="main")
    stopped = False

    def stop() -> None:
        nonlocal stopped
        stopped = True
        task.cancel()

    if sys.platform != "win32":
        for signum in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signum, stop)
    try:
        await task
    except asyncio.CancelledError:
        if not stopped:
            raise


def _get_loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """Return uvloop's event loop factory if uvloop is installed."""
    try:
        import uvloop
    except ImportError:
        return None
    return uvloop.new_event_loop


def _raise_open_file_limit() -> None:
    """Raise the soft limit on open files to the hard limit, since every watch needs a connection."""
    if sys.platform == "win32":
        return
    import resource

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    except (OSError, ValueError):
        log.debug("failed to raise the open file limit")
