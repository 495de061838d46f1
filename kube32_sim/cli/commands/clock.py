"""`kube32-sim clock`: what time it is in a running simulator, and moving it on."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock, parse_time
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.commands.requests import call_server
from kube32_sim.cli.progress import progress_bar, stderr_is_tty
from kube32_sim.client import CLOCKS, Client
from kube32_sim.client.kubeconfig import find_access
from kube32_sim.features.clock import NAME

POLL_INTERVAL = 0.5
"""Seconds between two looks at how far an advance has come, for who watches."""

ClientCall = Callable[[Client], Coroutine[Any, Any, JsonObject]]


def run(parsed: argparse.Namespace) -> int:
    """The exit code; CommandError where there is no answer."""
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    work = _get_clock if parsed.action == "show" else _advance(parsed.duration)
    obj = call_server(access, work, lambda error: _explain_error(access.server, error), timeout=None)
    write_stdout(_render(obj, parsed.output))
    return 0


def _explain_error(server: str, error: ApiError) -> str:
    if error.code == 409:
        return f"the clock of {server} is real: time moves by itself; `serve --clock virtual` has one to advance"
    if error.code == 404:
        return f"{server} has no clock to look at: it is no simulator, or one of an older version"
    return ""


async def _get_clock(client: Client) -> JsonObject:
    return await client.get(CLOCKS, "", NAME)


def _advance(seconds: float) -> ClientCall:
    async def work(client: Client) -> JsonObject:
        spec = {"duration": format_duration(seconds)}
        body = {"apiVersion": API_VERSION, "kind": "ClockAdvance", "spec": spec}
        if not stderr_is_tty():
            return await client.create(CLOCKS, "", body, subresource="advance", name=NAME)
        real = RealClock()
        watching = real.spawn(_show_progress(client, seconds, real), "progress")
        try:
            return await client.create(CLOCKS, "", body, subresource="advance", name=NAME)
        finally:
            watching.cancel()
            await asyncio.gather(watching, return_exceptions=True)

    return work


async def _show_progress(client: Client, seconds: float, real: RealClock) -> None:
    """Show how far the clock has come, again and again."""
    start = await _get_time(client)
    shown = 0
    with progress_bar(int(seconds), "seconds") as progress:
        while True:
            await real.sleep(POLL_INTERVAL)
            passed = int(await _get_time(client) - start)
            progress(passed - shown)
            shown = passed


async def _get_time(client: Client) -> float:
    return parse_time((await _get_clock(client))["status"]["now"])


def _render(obj: JsonObject, output: str) -> str:
    if output:
        return format_document(obj, output)
    status = obj["status"]
    later = f", {obj['spec']['duration']} later" if obj["kind"] == "ClockAdvance" else ""
    return f"{status['mode'].lower()} clock, {status['now']}{later}\n"
