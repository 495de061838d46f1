"""`kube32-sim record`: a file of what happens to a running simulator."""

from __future__ import annotations

import argparse
import asyncio
import signal
import sys

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.terminal import print_stderr
from kube32_sim.client import UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access, find_access
from kube32_sim.features.replay.client import RecordingClient, RecordingStats
from kube32_sim.features.snapshot import files
from kube32_sim.features.snapshot.save import RevisionExpiredError
from kube32_sim.options import CommandError


def run(parsed: argparse.Namespace) -> int:
    """The exit code; CommandError where nothing can be recorded."""
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    try:
        taken = asyncio.run(_record(access, parsed.file, parsed.lasts))
    except UnreachableError as error:
        raise CommandError(f"cannot reach the server: {error}") from error
    except RevisionExpiredError as error:
        raise CommandError(f"{access.server} forgets what it was faster than it can be read; try again") from error
    except ApiError as error:
        if error.code == 404:
            raise CommandError(f"{access.server} cannot be recorded: it is no simulator, or an older one") from error
        raise CommandError(f"{access.server}: {error.message}") from error
    where = "" if parsed.file == files.STDIO else f" in {parsed.file}"
    print_stderr(f"{taken.requests} requests and {taken.steps} steps of pods recorded{where}")
    if taken.lost:
        raise CommandError(f"{taken.lost} lines were lost: more happened than could be read in time")
    return 0


async def _record(access: Access, file: str, lasts: float | None) -> RecordingStats:
    loop, real, stopped = asyncio.get_running_loop(), RealClock(), asyncio.Event()
    if sys.platform != "win32":
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, stopped.set)
    begun = real.monotonic()

    def is_over() -> bool:
        return stopped.is_set() or (lasts is not None and real.monotonic() - begun >= lasts)

    async with HttpClient(access, timeout=None) as client:
        with files.open_writer(file) as writer:
            taking = RecordingClient(client, f"record-{IdGenerator().suffix(10)}", writer.write)
            await taking.start()
            for warning in taking.stats.warnings:
                print_stderr(f"kube32-sim: {warning}")
            print_stderr(f"recording {access.server}, {taking.stats.objects} objects at the start; Ctrl-C ends it")
            await taking.poll_until(is_over)
            await taking.finish()
    return taking.stats
