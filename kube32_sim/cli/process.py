"""Set up the event loop, signal handlers, file limit and logging for long-running commands."""

import asyncio
import logging
import signal
import sys
from contextlib import suppress

from kube32_sim.apimachinery.types import Work
from kube32_sim.apimachinery.util.event_loops import create_event_loop
from kube32_sim.cli.background_output import write_in_background

log = logging.getLogger(__name__)

MACOS_OPEN_MAX = 10_240
LOG_FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s"


def run_until_stopped(work: Work) -> None:
    """Run `work` until it finishes or the process receives SIGTERM or SIGINT, which counts as a clean exit.

    From now until the process exits, writing to `sys.stderr` never blocks.
    """
    sys.stderr = write_in_background(sys.stderr)
    logging.basicConfig(stream=sys.stderr, level=logging.INFO, format=LOG_FORMAT)
    _raise_open_file_limit()
    try:
        with asyncio.Runner(loop_factory=create_event_loop) as runner:
            runner.run(_run_with_signal_handlers(work))
    except KeyboardInterrupt:  # It came before the handlers were installed, or after the loop had removed them.
        return
    log.info("stopped")


async def _run_with_signal_handlers(work: Work) -> None:
    loop = asyncio.get_running_loop()
    task = loop.create_task(work(), name="main")
    stopped = False

    def stop() -> None:
        nonlocal stopped
        stopped = True
        task.cancel()

    if sys.platform == "win32":  # Its event loop has no signal handlers. SIGBREAK is Ctrl-Break.
        for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGBREAK):
            signal.signal(signum, lambda number, frame: loop.call_soon_threadsafe(stop))
    else:
        for signum in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signum, stop)
    try:
        await task
    except asyncio.CancelledError:
        if not stopped:
            raise


def _raise_open_file_limit() -> None:
    """Raise the soft limit on open files to the hard limit, since every watch needs a connection."""
    if sys.platform != "win32":
        # Windows does not have this module.
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        # On macOS, the soft limit starts at 256. The hard limit is infinite, which may be refused as a soft limit.
        for limit in (hard, max(soft, MACOS_OPEN_MAX)):
            with suppress(OSError, ValueError):
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
                return
        log.debug("failed to raise the open file limit")
