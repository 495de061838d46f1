"""Test how forks interact with the journal, API faults, clock advances and concurrent requests."""

from __future__ import annotations

import asyncio
from pathlib import Path

import orjson

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CLOCKS, DEPLOYMENTS, FORKS, PODS, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.fork.resource import MAX_FORKS
from tests.support.faults import SCENARIOS, rule, scenario
from tests.support.objects import restarting_pod
from tests.support.scenario import template, workload
from tests.support.waiting import eventually
from tests.support.wire import connected

EXPLANATIONS = Resource("sim.kube32.io", "v1alpha1", "explanations")


def access_of(cluster: Cluster, created: JsonObject) -> Access:
    return Access(created["status"]["server"], cluster.access.token, cluster.access.ca)


async def get_causes(cluster: Cluster, pod: str) -> list[tuple[str, str]]:
    explanation = await cluster.client.create(EXPLANATIONS, "", {"spec": {"pod": {"name": pod}}})
    return [(cause["reason"], cause["source"]) for cause in explanation["status"]["causes"]]


async def test_fork_inherits_journal_without_writing_to_parent() -> None:
    async with Cluster(nodes=2, clock="virtual") as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=1))
        await cluster.advance("10s")
        name = (await cluster.client.list(PODS, "default")).items[0]["metadata"]["name"]
        before, journal_size = await get_causes(cluster, name), len(cluster.journal)
        assert [reason for reason, _ in before] == ["Created", "ScaledUp", "Scheduled"]
        async with cluster.fork() as fork:
            assert await get_causes(fork, name) == before
            await fork.client.delete(PODS, "default", name)
            await fork.advance("10s")
            replacement = (await fork.client.list(PODS, "default")).items[0]["metadata"]["name"]
            assert (await get_causes(fork, replacement))[:2] == [("Deleted", "Recorded"), ("Missing", "Recorded")]
            async with fork.fork() as nested:
                assert await get_causes(nested, replacement) == await get_causes(fork, replacement)
        assert len(cluster.journal) == journal_size


async def test_fork_does_not_inherit_api_faults(tmp_path: Path) -> None:
    file = tmp_path / "faults.json"
    file.write_bytes(orjson.dumps(scenario(rule(effect={"status": 503}))))
    async with Cluster(nodes=0, clock="virtual", faults=file) as cluster, cluster.fork() as fork:
        file.unlink()
        async with connected(cluster.port) as wire, connected(fork.port) as fork_wire:
            assert (await wire("GET", "/api/v1/nodes")).status == 503
            assert (await fork_wire("GET", "/api/v1/nodes")).status == 200
            assert (await fork_wire("GET", SCENARIOS)).json()["items"] == []


async def test_deleting_fork_fails_pending_advance() -> None:
    async with Cluster(nodes=2, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        created = await client.create(FORKS, "", {"metadata": {"name": "one"}})
        async with HttpClient(access_of(cluster, created)) as fork_client:
            await fork_client.create(PODS, "default", restarting_pod())
            advance = {"spec": {"duration": "8760h"}}
            task = asyncio.create_task(fork_client.create(CLOCKS, "", advance, name="cluster", subresource="advance"))
            handle = cluster._components.forks._forks.get_handle("one")
            clock = (await handle.ensure_started()).clock
            await eventually(lambda: clock.now() > handle.forked_at, "the clock of the fork moves")
            await client.delete(FORKS, "", "one")
            (error,) = await asyncio.gather(task, return_exceptions=True)
            assert isinstance(error, ApiError)
            assert "the server is stopping; the clock stopped at" in error.message


class HangingCluster:
    """A cluster whose `start` never returns."""

    async def start(self) -> None:
        await asyncio.Event().wait()

    async def stop(self) -> None:
        return


async def test_request_to_starting_fork_gets_503_if_fork_is_deleted() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster:
        created = await cluster.client.create(FORKS, "", {"metadata": {"name": "one"}})
        handle = cluster._components.forks._forks.get_handle("one")
        handle._cluster = HangingCluster()  # type: ignore[assignment]
        async with HttpClient(access_of(cluster, created)) as fork_client:
            request = asyncio.create_task(fork_client.list(PODS))
            await eventually(lambda: handle._start_task is not None, "the request starts the fork")
            await cluster.client.delete(FORKS, "", "one")
            for pending in (request, handle.ensure_started()):
                (error,) = await asyncio.gather(pending, return_exceptions=True)
                assert isinstance(error, ApiError)
                assert (error.code, error.message) == (503, "the fork is stopping")
        assert cluster._components.forks.quota.remaining == MAX_FORKS


async def test_concurrent_creates_generate_unique_names() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, HttpClient(cluster.access) as client:
        manifest = {"metadata": {"generateName": "f-"}}
        created = await asyncio.gather(*(client.create(FORKS, "", manifest) for _ in range(8)))
        assert sorted(obj["metadata"]["name"] for obj in created) == [f"f-{number}" for number in range(1, 9)]
