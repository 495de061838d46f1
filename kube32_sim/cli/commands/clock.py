"""Implement `kube32-sim clock`, which shows or advances the clock of a running simulator."""

import argparse
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.output.terminal import print_stderr
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.commands.requests import call_server
from kube32_sim.cli.progress import is_stderr_tty, show_progress_bar
from kube32_sim.client import CLOCKS, Client
from kube32_sim.client.kubeconfig import find_access
from kube32_sim.features.clock.resource import NAME

POLL_INTERVAL = 0.5  # seconds between progress updates
QUIET_WAIT = 5.0  # seconds before asking the server why an advance has not finished

ClientCall = Callable[[Client], Coroutine[Any, Any, JsonObject]]


def run(parsed: argparse.Namespace) -> int:
    """Show or advance the clock, and return the exit code."""
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    call = _get_clock if parsed.action == "show" else _build_advance_call(parsed.duration)
    obj = call_server(access, call, lambda error: _explain_error(access.server, error), timeout=None)
    write_stdout(_render(obj, parsed.output))
    if parsed.action == "advance" and is_stderr_tty():
        _explain_lead(parse_time(obj["status"]["now"]))
    return 0


def _explain_lead(cluster_time: float) -> None:
    """Say how far a cluster is ahead of this host, because kubectl computes some ages from the host's date."""
    if (lead := round(cluster_time - RealClock().now())) > 0:
        print_stderr(
            f"kube32-sim: the cluster is now {format_duration(lead)} ahead of this host, so `kubectl describe` and "
            "`kubectl events` will show some ages as <invalid>"
        )


def _explain_error(server: str, error: ApiError) -> str:
    if error.code == 409:
        return f"cannot advance the real clock of {server}; start the simulator without `--clock real`, and not on etcd"
    if error.code == 404:
        return f"{server} does not serve the Clock API: it is not kube32-sim, or its version is too old"
    return ""


async def _get_clock(client: Client) -> JsonObject:
    return await client.get(CLOCKS, "", NAME)


def _build_advance_call(seconds: float) -> ClientCall:
    async def call(client: Client) -> JsonObject:
        spec = {"duration": format_duration(seconds)}
        body = {"apiVersion": API_VERSION, "kind": "ClockAdvance", "spec": spec}
        real_clock = RealClock()
        tasks = [real_clock.spawn(_explain_long_wait(client, real_clock), "long wait")]
        if is_stderr_tty():
            tasks.append(real_clock.spawn(_show_progress(client, seconds, real_clock), "progress"))
        try:
            return await client.create(CLOCKS, "", body, subresource="advance", name=NAME)
        finally:
            await cancel_and_wait(*tasks)

    return call


async def _explain_long_wait(client: Client, real_clock: RealClock) -> None:
    """Print the server's message if the advance keeps waiting for a node or a program."""
    await real_clock.sleep(QUIET_WAIT)
    with suppress(ApiError):  # A user may be allowed to advance the clock, but not to read it.
        while not (message := (await _get_clock(client))["status"].get("message")):
            await real_clock.sleep(POLL_INTERVAL)
        print_stderr(f"kube32-sim: {message}")


async def _show_progress(client: Client, seconds: float, real_clock: RealClock) -> None:
    """Poll the simulator's clock and update a progress bar until cancelled."""
    start = await _get_time(client)
    reported = 0
    with show_progress_bar(int(seconds), "seconds") as progress:
        while True:
            await real_clock.sleep(POLL_INTERVAL)
            elapsed = int(await _get_time(client) - start)
            progress(elapsed - reported)
            reported = elapsed


async def _get_time(client: Client) -> float:
    return parse_time((await _get_clock(client))["status"]["now"])


def _render(obj: JsonObject, output: str) -> str:
    if output:
        return format_document(obj, output)
    status = obj["status"]
    later = f", {obj['spec']['duration']} later" if obj["kind"] == "ClockAdvance" else ""
    speed = f" at {status['speed']}x speed" if status.get("speed", "1") != "1" else ""
    return f"{status['mode'].lower()} clock{speed}, {status['now']}{later}\n"
