"""Test that a huge workload stops at a limit with an Event, and that clients can still read and undo."""

import asyncio

import aiohttp
import pytest
from kube32_controllers.common.util import pod_control

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.filters.idle import BUSY_WARNING
from kube32_sim.client import DEPLOYMENTS, EVENTS, JOBS, PODS, REPLICATION_CONTROLLERS, STATEFUL_SETS, Resource
from kube32_sim.client.runtime import creation_limits
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Limits

MAX_INT32 = 2**31 - 1
LIMIT = 10
SELECTOR = {"matchLabels": {"app": "huge"}}
REPLICAS = {"replicas": MAX_INT32, "selector": SELECTOR}
PARALLELISM = {"parallelism": MAX_INT32, "completions": MAX_INT32}


def build_workload(spec: JsonObject, **pod_spec: str) -> JsonObject:
    containers = [{"name": "app", "image": "app"}]
    template = {"metadata": {"labels": SELECTOR["matchLabels"]}, "spec": {"containers": containers, **pod_spec}}
    return {"metadata": {"name": "huge"}, "spec": {**spec, "template": template}}


async def list_failures(cluster: Engine) -> list[str]:
    events = await cluster.client.list(EVENTS, "default", field_selector="reason=FailedCreate,type=Warning")
    return [event["message"] for event in events.items]


async def count_pods(cluster: Engine) -> int:
    return len((await cluster.client.list(PODS, "default")).items)


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("profile", "resource", "workload"),
    [
        ("kube32", DEPLOYMENTS, build_workload(REPLICAS)),
        ("kube32", JOBS, build_workload(PARALLELISM, restartPolicy="Never")),
        ("kubernetes", DEPLOYMENTS, build_workload(REPLICAS)),
        ("kubernetes", DEPLOYMENTS, build_workload(REPLICAS, nodeName="missing")),
        ("kubernetes", JOBS, build_workload(PARALLELISM, restartPolicy="Never")),
        (
            "kubernetes",
            JOBS,
            build_workload({**PARALLELISM, "parallelism": 100_000, "completionMode": "Indexed"}, restartPolicy="Never"),
        ),
        (
            "kubernetes",
            STATEFUL_SETS,
            build_workload({**REPLICAS, "podManagementPolicy": "Parallel"}),
        ),
        ("kubernetes", REPLICATION_CONTROLLERS, build_workload({"replicas": MAX_INT32})),
    ],
)
async def test_workload_stops_at_unscheduled_pod_limit(
    profile: str, resource: Resource, workload: JsonObject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pod_control, "BURST", LIMIT)
    monkeypatch.setattr(pod_control, "MAX_UNSCHEDULED_PODS", LIMIT)
    async with Engine(profile=profile, clock="virtual", nodes=0) as cluster:
        await cluster.client.create(resource, "default", workload)
        await cluster.advance("10s")
        assert await count_pods(cluster) == LIMIT
        (failure,) = await list_failures(cluster)
        assert f"limit of {LIMIT} pods" in failure
        await cluster.client.delete(resource, "default", "huge", options={"propagationPolicy": "Background"})
        await cluster.advance("2m")
        assert await count_pods(cluster) == 0


async def test_controllers_stop_at_cluster_limit_and_resume(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(creation_limits, "MAX_OBJECTS", LIMIT)
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", build_workload({**REPLICAS, "replicas": LIMIT + 2}))
        await cluster.advance("10s")
        pods = (await cluster.client.list(PODS, "default")).items
        assert [pod["status"]["phase"] for pod in pods] == ["Running"] * LIMIT
        (failure,) = await list_failures(cluster)
        assert f"the cluster has reached the simulator's limit of {LIMIT} pods" in failure
        monkeypatch.undo()
        await cluster.advance("1m")
        assert await count_pods(cluster) == LIMIT + 2


async def test_busy_server_answers_with_warning_until_it_is_idle_again() -> None:
    path = "/apis/apps/v1/namespaces/default/deployments"
    async with (
        Engine(profile="kubernetes", clock="virtual", nodes=0, limits=Limits(request_timeout=3.0)) as cluster,
        aiohttp.ClientSession(cluster.url, raise_for_status=True) as session,
    ):

        async def is_warned(method: str, path: str) -> bool:
            async with session.request(method, path) as response:
                return BUSY_WARNING in response.headers.get("Warning", "")

        await cluster.client.create(DEPLOYMENTS, "default", build_workload({**REPLICAS, "replicas": 1}))
        assert not await is_warned("GET", path)
        done = asyncio.Event()

        async def stay_busy() -> None:
            await done.wait()

        cluster.clock.spawn(stay_busy(), "endless work")
        assert await is_warned("GET", f"{path}/huge")
        assert await is_warned("GET", path)
        assert await is_warned("DELETE", f"{path}/huge")
        done.set()
        await cluster.settle()
        await cluster.client.create(DEPLOYMENTS, "default", build_workload({**REPLICAS, "replicas": 20}))
        assert not await is_warned("GET", "/api/v1/pods")
