"""Test that workloads converge after the server is repeatedly killed with SIGKILL.

Pod state that a watcher has seen must not regress: pods are bound once, do not restart, and stay finished.
"""

import asyncio
import os
import random
import signal
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS, SERVICES, Client, UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.objects import service
from tests.support.scenario import template, workload
from tests.support.seeds import choose_size
from tests.support.servers import killable_server, running_server
from tests.support.stores import check_consistency
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

FAST = ("--reconcile-interval", "50ms", "--lease-check-interval", "100ms", "--nodes", "linux=3")
LINUX_SELECTOR = {"kubernetes.io/os": "linux"}
DEPLOYMENT_NAMES, JOB_NAMES = [f"d{number}" for number in range(4)], [f"j{number}" for number in range(4)]
COMPLETIONS = 4
KILLS = choose_size(12, long=25)


@dataclass
class ObservedPod:
    """The observed state of one pod."""

    node: str = ""
    phase: str = ""
    started: dict[str, str] = field(default_factory=dict)  # start time by node
    restarts: int = 0

    def observe(self, pod: JsonObject) -> None:
        node, status = pod["spec"].get("nodeName", ""), pod.get("status") or {}
        assert not (self.node and node and node != self.node), f"bound to {self.node}, and to {node}"
        assert self.phase not in ("Succeeded", "Failed") or status["phase"] == self.phase, f"left phase {self.phase}"
        if node and status.get("startTime"):
            assert self.started.setdefault(node, status["startTime"]) == status["startTime"], "start time changed"
        restarts = sum(item["restartCount"] for item in status.get("containerStatuses") or ())
        assert not restarts, "containers restarted"
        self.node, self.phase = node, status["phase"]


@dataclass
class DesiredState:
    """The workloads that the test has requested and the pods that it has observed."""

    deployments: dict[str, tuple[int, str]] = field(default_factory=dict)
    jobs: set[str] = field(default_factory=set)
    pods: dict[str, ObservedPod] = field(default_factory=dict)
    actions: int = 0


async def perform_random_action(client: Client, desired: DesiredState, rng: random.Random) -> None:
    """Perform a random user action and update `desired` to match."""
    name, job = rng.choice(DEPLOYMENT_NAMES), rng.choice(JOB_NAMES)
    action = rng.choice(("deploy", "deploy", "deploy", "remove", "run", "run", "forget"))
    if action == "deploy":
        target = desired.deployments[name] = rng.randrange(1, 6), rng.choice("abc")
        await deploy(client, name, *target)
    elif action == "remove":
        await ignore_not_found(client.delete(DEPLOYMENTS, "default", name))
        desired.deployments.pop(name, None)
    elif action == "run":
        desired.jobs.add(job)
        await create_job(client, job)
    else:
        policy = rng.choice(("Foreground", "Background"))
        await ignore_not_found(client.delete(JOBS, "default", job, options={"propagationPolicy": policy}))
        desired.jobs.discard(job)
    desired.actions += 1


async def ignore_not_found(deletion: Any) -> None:
    try:
        await deletion
    except ApiError as error:
        if error.code != 404:
            raise


async def deploy(client: Client, name: str, replicas: int, image: str) -> None:
    manifest = workload(name, template(name, image, nodeSelector=LINUX_SELECTOR), replicas=replicas)
    try:
        await client.create(DEPLOYMENTS, "default", manifest)
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise
        await client.patch(DEPLOYMENTS, "default", name, {"spec": manifest["spec"]})


async def create_job(client: Client, name: str) -> None:
    short = template(
        name, annotations={"sim.kube32.io/run-seconds": "0.2"}, restartPolicy="Never", nodeSelector=LINUX_SELECTOR
    )
    job = {"metadata": {"name": name}, "spec": {"completions": COMPLETIONS, "parallelism": 2, "template": short}}
    with suppress(ApiError):  # the Job already exists or is being deleted
        await client.create(JOBS, "default", job)


async def watch_pods(client: Client, since: str, desired: DesiredState) -> None:
    with suppress(UnreachableError):
        async with client.watch(PODS, "default", resource_version=since) as events:
            async for event in events:
                observe_pod(desired, event.object)


def observe_pod(desired: DesiredState, pod: JsonObject) -> None:
    uid = pod["metadata"]["uid"]
    try:
        desired.pods.setdefault(uid, ObservedPod()).observe(pod)
    except AssertionError as error:
        raise AssertionError(f"pod {pod['metadata']['name']} ({uid}): {error}") from None


async def run_round(url: str, pid: int, desired: DesiredState, seed: str) -> None:
    rng = random.Random(seed)
    async with HttpClient(Access(url)) as client:
        existing = await client.list(PODS, "default")
        for pod in existing.items:
            observe_pod(desired, pod)
        watching = asyncio.create_task(watch_pods(client, existing.resource_version, desired))
        for _ in range(rng.randrange(1, 25)):
            await perform_random_action(client, desired, rng)
            if rng.random() < 0.2:
                count = len(desired.pods)
                with suppress(AssertionError):  # not every action creates a pod
                    await eventually(lambda: len(desired.pods) > count or watching.done(), "a new pod", 0.5)  # noqa: B023
        last = asyncio.create_task(perform_random_action(client, desired, rng))
        for _ in range(rng.randrange(40)):
            await asyncio.sleep(0)
        os.kill(pid, signal.SIGKILL)
        with suppress(UnreachableError):
            await last
        await watching


async def assert_converges(url: str, desired: DesiredState) -> None:
    async with HttpClient(Access(url)) as client:
        for name, target in desired.deployments.items():  # the last request may have been lost
            await deploy(client, name, *target)
        for name in sorted({item["metadata"]["name"] for item in (await client.list(DEPLOYMENTS)).items}):
            if name not in desired.deployments:
                await ignore_not_found(client.delete(DEPLOYMENTS, "default", name))

        async def converged() -> bool:
            return not await differences(client, desired)

        await eventually(converged, "the cluster reaches the desired state")


async def differences(client: Client, desired: DesiredState) -> list[str]:
    """Return the differences between the cluster and the desired state."""
    pods = (await client.list(PODS, "default")).items
    for pod in pods:
        observe_pod(desired, pod)
    by_app: dict[str, list[JsonObject]] = {}
    for pod in pods:
        by_app.setdefault(pod["metadata"]["labels"]["app"], []).append(pod)
    problems = [f"{pod['metadata']['name']} is terminating" for pod in pods if "deletionTimestamp" in pod["metadata"]]
    for name in DEPLOYMENT_NAMES:
        replicas, image = desired.deployments.get(name, (0, ""))
        actual = [(item["spec"]["containers"][0]["image"], item["status"]["phase"]) for item in by_app.get(name, ())]
        if actual != [(image, "Running")] * replicas:
            problems.append(f"{name} is {actual}, and not {replicas} of {image}")
    jobs = {item["metadata"]["name"]: item for item in (await client.list(JOBS, "default")).items}
    for name in JOB_NAMES:
        phases = Counter(item["status"]["phase"] for item in by_app.get(name, ()))
        if phases != ({"Succeeded": COMPLETIONS} if name in jobs else {}):
            problems.append(f"the pods of {name} are {phases}")
        if name in jobs and jobs[name]["status"].get("succeeded") != COMPLETIONS:
            problems.append(f"{name}: {jobs[name]['status']}")
    nodes = {item["metadata"]["name"] for item in (await client.list(NODES)).items}
    if Counter(item["spec"].get("nodeName") for item in by_app.get("agent", ())) != dict.fromkeys(nodes, 1):
        problems.append("expected exactly one agent per node")
    return problems


async def crash_repeatedly(directory: Path, rounds: int) -> DesiredState:
    desired = DesiredState()
    options = (*FAST, "--store", f"sqlite:{directory / 'store'}")
    for number in range(rounds):
        with killable_server(directory, *options) as server:
            if number == 0:
                async with HttpClient(Access(server.url)) as client:
                    agent = workload("agent", template("agent", nodeSelector=LINUX_SELECTOR))
                    await client.create(DAEMONSETS, "default", agent)
                    for name in DEPLOYMENT_NAMES:
                        await client.create(SERVICES, "default", service(name, {"app": name}))
            await run_round(server.url, server.pid, desired, f"round {number}")
    with running_server(directory, *options) as server:
        await assert_converges(server.url, desired)
    store = SqliteStore(directory / "store", build_builtin_table(), RealClock())
    try:
        assert_store_consistent(store)
    finally:
        await store.close()
    return desired


def assert_store_consistent(store: SqliteStore) -> None:
    check_consistency(store)
    addresses = Counter(item.get_object()["spec"]["clusterIP"] for item in store.list(("", "services")))
    assert max(addresses.values()) == 1
    pods = [item.get_object() for item in store.list(("", "pods"))]
    running = Counter(pod["status"]["podIP"] for pod in pods if pod["status"]["phase"] == "Running")
    assert max(running.values()) == 1
    for pod in pods:
        for owner in pod["metadata"]["ownerReferences"]:
            assert store.get_by_uid(owner["uid"]) is not None, f"{pod['metadata']['name']} has lost its owner"


async def test_workloads_converge_after_many_crashes(tmp_path: Path) -> None:
    desired = await crash_repeatedly(tmp_path, KILLS)
    assert desired.actions > 20
    assert len(desired.pods) > 4 * KILLS
