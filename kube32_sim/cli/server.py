"""Run the cluster for `kube32-sim serve`."""

import asyncio
import gc
import logging
import os
import sys
from contextlib import AsyncExitStack
from dataclasses import replace

from kube32_sim.cli.background_output import drain_stderr, write_in_background
from kube32_sim.cli.banner import format_banner
from kube32_sim.client.kubeconfig import to_absolute_path
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.takeover.nodes import list_simulated_types
from kube32_sim.options import ServeOptions
from kube32_sim.storage.gc_pause import pause_gc

log = logging.getLogger(__name__)


def _tune_gc() -> None:
    """Exclude long-lived startup objects from garbage collection, and collect less often."""
    gc.collect()
    gc.freeze()
    # Every collection scans the store's decoded objects, which are always young, so collect rarely. Every second one
    # includes generation 1, which keeps that generation small and its pauses short.
    gc.set_threshold(50_000, 0, 200)


async def serve(options: ServeOptions) -> None:
    """Start a cluster, and run until cancelled. If the options name a kubeconfig, print how to use it."""
    path = None if options.kubeconfig is None else to_absolute_path(options.kubeconfig)
    cluster = Engine(replace(options, kubeconfig=path))
    cluster.is_only_cluster = True
    async with AsyncExitStack() as stack:
        with pause_gc():  # avoid repeatedly scanning the objects being loaded from the store
            await stack.enter_async_context(cluster)
            _tune_gc()
        if path is not None:
            if os.environ.get("KUBE32_API_TOKEN"):
                log.warning(
                    "KUBE32_API_TOKEN is set, but only kube32 uses it; to require a token here, use --token-file"
                )
            node_types = list_simulated_types(cluster.options, cluster.store, cluster.profile.load_node_types())
            await asyncio.to_thread(drain_stderr)  # Whoever sees the ready line must also see the startup's warnings.
            can_nodes_fail = "node-lifecycle" in cluster.profile.controllers
            banner = "\n".join(
                format_banner(
                    cluster.options, node_types, cluster.url, cluster.port, path, can_nodes_fail=can_nodes_fail
                )
            )
            print(f"{banner}\n", end="", file=write_in_background(sys.stdout), flush=True)
        await asyncio.get_running_loop().create_future()
