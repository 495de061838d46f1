"""Test the kr8s client against the simulator."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any

import kr8s.asyncio
import pytest
import pytest_asyncio
from kr8s.asyncio.objects import ConfigMap, Deployment, Pod

from kube32_sim.version import KUBERNETES
from tests.support.objects import config_map_manifest, deployment_manifest, named_pod, with_metadata
from tests.support.servers import Server
from tests.support.waiting import WAIT_TIMEOUT, eventually

pytestmark = pytest.mark.filterwarnings("ignore:Kubernetes version .* is not supported. Supported versions for kr8s")


@pytest_asyncio.fixture
async def api(full_server: Server, namespace: str) -> AsyncIterator[Any]:
    client = await kr8s.asyncio.api(kubeconfig=str(full_server.kubeconfig), namespace=namespace)
    yield client
    await client._session.aclose()  # kr8s has no public close method


async def test_config_map_can_be_created_patched_listed_and_deleted(api):
    assert (await api.version())["gitVersion"].startswith(KUBERNETES)
    body = with_metadata(config_map_manifest("a", led="1"), namespace=api.namespace, labels={"app": "test"})
    obj = await ConfigMap(body, api=api)
    await obj.create()
    assert await obj.exists()
    await obj.patch({"data": {"led": "2"}})
    await obj.patch([{"op": "add", "path": "/data/pin", "value": "4"}], type="json")
    await obj.label({"more": "yes"})
    await obj.annotate(told="this")
    await obj.refresh()
    assert obj.data == {"led": "2", "pin": "4"}
    assert obj.labels == {"app": "test", "more": "yes"}
    names = [item.name async for item in api.get("configmaps", label_selector={"app": "test"})]
    assert names == ["a"]
    await obj.delete()
    assert not await obj.exists()
    assert "deployments" in {resource["name"] for resource in await api.api_resources()}


async def test_watch_receives_added_modified_and_deleted_events(api):
    seen: list[tuple[str, str]] = []

    async def watch() -> None:
        async with aclosing(api.watch("configmaps", label_selector={"app": "test"})) as events:
            async for event, item in events:
                seen.append((event, item.name))
                if event == "DELETED":
                    return

    body = with_metadata(config_map_manifest("a", led="1"), namespace=api.namespace, labels={"app": "test"})
    first = await ConfigMap(body, api=api)
    await first.create()
    watch_task = asyncio.create_task(watch())
    await eventually(lambda: seen, "the first event")
    await first.patch({"data": {"led": "2"}})
    await first.delete()
    await asyncio.wait_for(watch_task, WAIT_TIMEOUT)
    assert seen == [("ADDED", "a"), ("MODIFIED", "a"), ("DELETED", "a")]


async def test_deployment_can_be_scaled_awaited_and_deleted(api):
    web = await Deployment(with_metadata(deployment_manifest("web"), namespace=api.namespace), api=api)
    await web.create()
    await web.scale(2)
    await web.wait("condition=Available", timeout=WAIT_TIMEOUT)
    assert await web.ready()
    pods = await web.pods()
    assert len(pods) == 2
    await web.delete(propagation_policy="Foreground")
    await web.wait("delete", timeout=WAIT_TIMEOUT)


async def test_logs_of_ready_pod_can_be_read(api):
    body = with_metadata(named_pod("one"), namespace=api.namespace, annotations={"sim.kube32.io/log": "LED on"})
    pod = await Pod(body, api=api)
    await pod.create()
    await pod.wait("condition=Ready", timeout=WAIT_TIMEOUT)
    assert [line async for line in pod.logs()] == ["LED on"]
    await pod.delete()
