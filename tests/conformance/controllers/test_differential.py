"""The controllers of the `kubernetes` profile reach the same states as a running kube-controller-manager.

Set `KUBE32_SIM_CONTROLLER_SCENARIOS` to a regular expression to run only the scenarios whose names match.
"""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path

import pytest

from kube32_sim.client import read_access
from kube32_sim.client.http import HttpClient
from tests.conformance.controllers import (  # noqa: F401
    batch_scenarios,
    cluster_scenarios,
    service_scenarios,
    storage_scenarios,
    workload_scenarios,
)
from tests.conformance.controllers.lockstep import SCENARIOS, WatchCache, lockstep
from tests.support.crds import ANY_OBJECT_SCHEMA, CRDS, definition, version
from tests.support.real_control_plane import NEED_CONTROLLERS, running_control_plane
from tests.support.waiting import NEVER, WAIT_TIMEOUT

pytestmark = pytest.mark.slow

SELECTED = [name for name in SCENARIOS if re.search(os.environ.get("KUBE32_SIM_CONTROLLER_SCENARIOS", ""), name)]
FLAGS = (
    "--controllers=*,-ttl,-attachdetach",
    f"--node-monitor-grace-period={NEVER}s",
    "--node-startup-grace-period=1s",
    "--node-monitor-period=200ms",
    "--node-eviction-rate=100",
    "--pvclaimbinder-sync-period=3s",
    "--horizontal-pod-autoscaler-sync-period=1s",
)
_numbers = count()


@asynccontextmanager
async def real_cluster(directory: Path) -> AsyncIterator[WatchCache]:
    """Run a control plane in which a custom resource stands in for the metrics API."""
    metrics = definition("pods", "PodMetrics", version("v1beta1", schema=ANY_OBJECT_SCHEMA), group="metrics.k8s.io")
    metrics["metadata"]["annotations"] = {"api-approved.kubernetes.io": "unapproved"}
    with running_control_plane(directory, enabled_admission=NEED_CONTROLLERS) as plane:
        async with HttpClient(read_access([plane.kubeconfig])) as client, asyncio.TaskGroup() as tasks:
            await client.create(CRDS, "", metrics)
            with plane.running_controller_manager(*FLAGS):
                cache = WatchCache(client)
                watching = tasks.create_task(cache.run())
                yield cache
                watching.cancel()


async def run_scenario(cache: WatchCache, name: str, timeout: float) -> None:
    async with lockstep(cache, f"scenario{next(_numbers):03d}", timeout) as both:
        await SCENARIOS[name](both)


async def test_scenarios_agree_with_kube_controller_manager(tmp_path: Path) -> None:
    """Real controllers occasionally act on stale caches, so a scenario that differs is repeated, finally on its own."""
    assert SELECTED
    async with real_cluster(tmp_path) as cache:
        remaining = SELECTED
        for timeout in (WAIT_TIMEOUT / 2, WAIT_TIMEOUT):
            errors = await asyncio.gather(
                *(run_scenario(cache, name, timeout) for name in remaining), return_exceptions=True
            )
            remaining = {name: error for name, error in zip(remaining, errors, strict=True) if error}
            for name, error in remaining.items():
                print(f"Repeating {name} after {type(error).__name__}: {error}")
        for name in remaining:
            await run_scenario(cache, name, WAIT_TIMEOUT)
