"""Implement `kube32-sim top`, which shows each node's free resources and pods."""

from __future__ import annotations

import argparse
import asyncio
import sys
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.cli.commands.output import format_document, require_stdout, write_stdout
from kube32_sim.cli.top.cache import ClusterCache
from kube32_sim.cli.top.watch import ClusterWatcher
from kube32_sim.client import UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access, find_access
from kube32_sim.options import CommandError

if TYPE_CHECKING:
    from rich.console import Console


def run(parsed: argparse.Namespace) -> int:
    """Print the table once or show the live view, and return the exit code."""
    require_stdout()
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    asyncio.run(_run_top(access, parsed))
    return 0


async def _run_top(access: Access, parsed: argparse.Namespace) -> None:
    console = None if parsed.once or parsed.output else _create_interactive_console()
    async with HttpClient(access) as client:
        cache = ClusterCache(parsed.namespace)
        watcher = ClusterWatcher(client, cache)
        try:
            await watcher.load_initial_state()
        except UnreachableError as error:
            raise CommandError(f"cannot reach the simulator: {error}") from error
        except ApiError as error:
            raise CommandError(f"{access.server}: {error.message}") from error
        if console is not None:
            from kube32_sim.cli.top.screen import show

            await show(cache, watcher, console, parsed.sort)
            return
    write_stdout(_render(cache, watcher, parsed.sort, parsed.output))


def _create_interactive_console() -> Console | None:
    """Return a console if standard output is a terminal that supports redrawing, otherwise None."""
    if not sys.stdout.isatty():
        return None
    from rich.console import Console

    console = Console(highlight=False, emoji=False, markup=False)
    return None if console.is_dumb_terminal else console


def _render(cache: ClusterCache, watcher: ClusterWatcher, sort: str, output: str) -> str:
    if not output:
        from kube32_sim.cli.top.render import render_plain

        return render_plain(cache, sort)
    return format_document(_to_json(cache, watcher, sort), output)


def _to_json(cache: ClusterCache, watcher: ClusterWatcher, sort: str) -> dict[str, Any]:
    """Build the JSON output. CPU is in millicores, memory is in bytes, and pins are a count."""
    nodes = [
        {
            "name": node.name,
            "kind": node.kind,
            "status": node.status,
            "free": node.free,
            "capacity": node.capacity,
            "pods": node.pods,
            "running": node.running,
        }
        for node in cache.build_node_rows(sort)
    ]
    pending = [{"pod": entry.pod, "message": entry.message} for entry in cache.list_pending_pods()]
    return {"now": watcher.get_timestamp(), "boards": nodes, "pending": pending}
