"""Implement `kube32-sim record`, which records the writes and placements of a running simulator."""

from __future__ import annotations

import argparse
import asyncio
import signal
import sys

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.terminal import pluralize, print_stderr
from kube32_sim.client import UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access, find_access
from kube32_sim.features.replay.client import RecordingClient, RecordingStats
from kube32_sim.features.snapshot import files
from kube32_sim.features.snapshot.save import RevisionExpiredError
from kube32_sim.options import CommandError


def run(parsed: argparse.Namespace) -> int:
    """Record until interrupted or until the `--for` duration has passed, and return the exit code."""
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    try:
        stats = asyncio.run(_record(access, parsed.file, parsed.duration))
    except UnreachableError as error:
        raise CommandError(f"cannot reach the server: {error}") from error
    except RevisionExpiredError as error:
        raise CommandError(
            f"{access.server} compacted its history while the state was being read; try again"
        ) from error
    except ApiError as error:
        if error.code == 404:
            raise CommandError(
                f"{access.server} cannot be recorded: it is not kube32-sim, or its version is too old"
            ) from error
        raise CommandError(f"{access.server}: {error.message}") from error
    destination = "" if parsed.file == files.STDIO else f" in {parsed.file}"
    requests = pluralize(stats.requests, "request")
    changes = pluralize(stats.steps, "placement change")
    print_stderr(f"{requests} and {changes} recorded{destination}")
    if stats.lost:
        raise CommandError(f"the recording is incomplete: the recorder fell behind and {stats.lost} lines were lost")
    return 0


async def _record(access: Access, file: str, duration: float | None) -> RecordingStats:
    loop = asyncio.get_running_loop()
    clock = RealClock()
    stopped = asyncio.Event()
    if sys.platform != "win32":
        for signum in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(signum, stopped.set)
    started = clock.monotonic()

    def should_stop() -> bool:
        return stopped.is_set() or (duration is not None and clock.monotonic() - started >= duration)

    async with HttpClient(access, timeout=None) as client:
        with files.open_writer(file) as writer:
            recorder = RecordingClient(client, f"record-{IdGenerator().generate_suffix(10)}", writer.write)
            await recorder.start()
            for warning in recorder.stats.warnings:
                print_stderr(f"kube32-sim: {warning}")
            objects = pluralize(recorder.stats.objects, "initial object")
            print_stderr(f"recording {access.server} ({objects}); press Ctrl-C to stop")
            await recorder.poll_until(should_stop)
            await recorder.finish()
    return recorder.stats
