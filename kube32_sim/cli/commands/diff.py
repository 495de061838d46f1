"""Implement `kube32-sim diff`, which compares two cluster states."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apimachinery.util.terminal import print_stderr
from kube32_sim.cli.commands.fork import build_fork_access
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.progress import show_percent_bar
from kube32_sim.client import FORKS, UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access, find_access, read_access
from kube32_sim.features.diff.comparison import compare
from kube32_sim.features.diff.printer import format_comparison
from kube32_sim.features.diff.states import ClusterSnapshot, is_kubeconfig, load_from_file, load_from_server
from kube32_sim.features.snapshot.files import STDIO
from kube32_sim.options import CommandError

MAIN_CLUSTER_NAMES = (".", "main")
EXIT_ERROR = 2


def run(parsed: argparse.Namespace) -> int:
    """Print the comparison. Return 0 if the states are equal, 1 if they differ, or 2 on error."""
    try:
        comparison = compare(_load_state(parsed.first, parsed), _load_state(parsed.second, parsed))
        if parsed.output in ("json", "yaml"):
            write_stdout(format_document(comparison.to_api_object(), parsed.output))
        else:
            write_stdout("\n".join([*format_comparison(comparison, wide=parsed.output == "wide"), ""]))
    except CommandError as error:
        for line in str(error).splitlines():
            print_stderr(f"kube32-sim: {line}")
        return EXIT_ERROR
    return 0 if comparison.is_equal else 1


def _load_state(name: str, parsed: argparse.Namespace) -> ClusterSnapshot:
    if "://" in name:
        return asyncio.run(_load_server_state(name, find_access(name)))
    if name not in MAIN_CLUSTER_NAMES and (name == STDIO or Path(name).expanduser().is_file()):
        if name != STDIO and is_kubeconfig(name):
            return asyncio.run(_load_server_state(name, read_access([Path(name).expanduser()], parsed.context)))
        return load_from_file(name)
    if name in MAIN_CLUSTER_NAMES:
        return asyncio.run(
            _load_server_state(name, find_access(parsed.server, parsed.kubeconfig, context=parsed.context))
        )
    try:
        access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    except CommandError as error:
        raise CommandError(f"{name}: no such file, and the lookup of a fork with this name failed: {error}") from error
    return asyncio.run(_load_fork_state(name, access))


async def _load_fork_state(name: str, access: Access) -> ClusterSnapshot:
    async with HttpClient(access, timeout=None) as client:
        try:
            fork = await client.get(FORKS, "", name)
        except UnreachableError as error:
            raise CommandError(
                f"{name}: no such file, and the lookup of a fork with this name failed: {error}"
            ) from error
        except ApiError as error:
            if error.code != 404:
                raise CommandError(f"{name}: {access.server}: {error.message}") from error
            raise CommandError(f"{name}: no such file, and {access.server} has no fork with this name") from error
    state = await _load_server_state(name, build_fork_access(access, fork))
    state.forked_at = parse_time(fork["status"]["forkedAt"])
    return state


async def _load_server_state(name: str, access: Access) -> ClusterSnapshot:
    with show_percent_bar(f"percent of {name}") as report_progress:
        async with HttpClient(access, timeout=None) as client:
            try:
                return await load_from_server(name, client, report_progress)
            except UnreachableError as error:
                raise CommandError(f"{name}: cannot reach the server: {error}") from error
            except ApiError as error:
                source = name if name == access.server else f"{name}: {access.server}"
                raise CommandError(f"{source}: {error.message}") from error
