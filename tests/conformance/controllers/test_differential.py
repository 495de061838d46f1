"""The controllers of the `kubernetes` profile reach the same states as a running kube-controller-manager.

Set `KUBE32_SIM_CONTROLLER_SCENARIOS` to a regular expression to run only the scenarios whose names match.
Set `UPDATE_CONTROLLER_RESULTS=1` to record them. The regular suite compares the simulator with that recording.
"""

import asyncio
import os
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.server.certificate_authority import generate_ca
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import read_access
from tests.conformance.controllers import (  # noqa: F401
    batch_scenarios,
    certificate_scenarios,
    cluster_scenarios,
    device_scenarios,
    service_scenarios,
    storage_scenarios,
    workload_scenarios,
)
from tests.conformance.controllers.lockstep import SCENARIOS, STABLE_SECONDS, WatchCache, lockstep
from tests.conformance.controllers.recording import load_recording, record
from tests.support.certificates import NOW
from tests.support.crds import ANY_OBJECT_SCHEMA, CRDS, definition, version
from tests.support.objects import deployment, pod_template, replica_set, workload
from tests.support.real_control_plane import NEED_CONTROLLERS, running_control_plane
from tests.support.waiting import NEVER, WAIT_TIMEOUT

SELECTED = [name for name in SCENARIOS if re.search(os.environ.get("KUBE32_SIM_CONTROLLER_SCENARIOS", ""), name)]
FLAGS = (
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
        async with (
            HttpClient(read_access([plane.kubeconfig]), allow_real_cluster=True) as client,
            asyncio.TaskGroup() as tasks,
        ):
            await client.create(CRDS, "", metrics)
            authority = generate_ca(NOW.timestamp())
            (directory / "signer.crt").write_bytes(authority.certificate)
            (directory / "signer.key").write_bytes(authority.key)
            signing_flags = (
                f"--cluster-signing-cert-file={directory / 'signer.crt'}",
                f"--cluster-signing-key-file={directory / 'signer.key'}",
            )
            with plane.running_controller_manager(*FLAGS, *signing_flags):
                cache = WatchCache(client)
                watching = tasks.create_task(cache.run())
                # On a busy machine, starting all the clusters blocks the loop for longer than a connect may take.
                await asyncio.gather(*(event.wait() for event in cache.connected.values()))
                yield cache
                watching.cancel()


async def run_scenario(cache: WatchCache, name: str, timeout: float) -> None:
    async with lockstep(cache, f"scenario{next(_numbers):03d}", timeout) as both:
        await SCENARIOS[name](both)
    if os.environ.get("UPDATE_CONTROLLER_RESULTS") == "1":
        record(name, both.namespace, both.changes)


@pytest.fixture(scope="module")
def recording() -> JsonObject:
    return load_recording()


@pytest.mark.parametrize("name", SELECTED)
async def test_scenario_agrees_with_recording(recording: JsonObject, name: str) -> None:
    assert name in recording, "record the scenario, as this module's docstring describes"
    async with lockstep(None, recording[name]["namespace"], WAIT_TIMEOUT) as both:
        await SCENARIOS[name](both)
    for actual, expected in zip(both.changes, recording[name]["changes"], strict=True):
        assert actual == expected


@pytest.mark.slow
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


@pytest.mark.slow
async def test_comparison_fails_without_simulated_workload_controllers(tmp_path: Path) -> None:
    """Both clusters match right after a workload is created, until the real controller reacts."""
    workloads = {
        "DaemonSet": workload_scenarios.daemon_set(),
        "Deployment": deployment("web"),
        "Job": {"metadata": {"name": "web"}, "spec": {"template": pod_template("web", restartPolicy="Never")}},
        "ReplicaSet": replica_set("web"),
        "StatefulSet": workload("web", template=pod_template("web")),
    }

    async def expect_difference(cache: WatchCache, kind: str) -> None:
        async with lockstep(cache, f"scenario{next(_numbers):03d}", WAIT_TIMEOUT, f"*,-{kind.lower()}") as both:
            both.timeout = 6 * STABLE_SECONDS
            with pytest.raises(AssertionError, match="real"):
                await both.create(kind, workloads[kind])

    async with real_cluster(tmp_path) as cache:
        await asyncio.gather(*(expect_difference(cache, kind) for kind in workloads))
