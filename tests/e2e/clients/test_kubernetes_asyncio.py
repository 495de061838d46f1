"""Compatibility with the kubernetes_asyncio client."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from kubernetes_asyncio import client, config, dynamic, watch

from tests.support.objects import config_map_manifest, config_map_model, deployment_manifest
from tests.support.servers import Server
from tests.support.waiting import WAIT_TIMEOUT


@pytest_asyncio.fixture
async def api(full_server: Server) -> AsyncIterator[client.ApiClient]:
    async with await config.new_client_from_config(str(full_server.kubeconfig)) as api_client:
        yield api_client


@pytest.fixture
def core(api: client.ApiClient) -> client.CoreV1Api:
    return client.CoreV1Api(api)


async def test_config_map_can_be_created_patched_listed_and_deleted(core, namespace):
    await core.create_namespaced_config_map(namespace, config_map_model(client, "a", led="1"))
    for body, kind in (
        ({"data": {"x": "y"}}, "application/strategic-merge-patch+json"),
        ({"data": {"x": None}}, "application/merge-patch+json"),
        ([{"op": "replace", "path": "/data/led", "value": "2"}], "application/json-patch+json"),
    ):
        patched = await core.patch_namespaced_config_map("a", namespace, body, _content_type=kind)
    assert patched.data == {"led": "2"}
    listed = await core.list_namespaced_config_map(namespace, label_selector="app=test")
    assert [item.metadata.name for item in listed.items] == ["a"]
    await core.delete_namespaced_config_map("a", namespace)
    with pytest.raises(client.ApiException) as caught:
        await core.read_namespaced_config_map("a", namespace)
    assert caught.value.status == 404


async def test_server_side_apply_conflicts_unless_forced(core, namespace):

    async def apply(led: str, **options: object) -> client.V1ConfigMap:
        manifest = config_map_manifest("a", led=led)
        return await core.patch_namespaced_config_map(
            "a", namespace, manifest, _content_type="application/apply-patch+yaml", **options
        )

    applied = await apply("1", field_manager="one")
    assert [entry.manager for entry in applied.metadata.managed_fields] == ["one"]
    with pytest.raises(client.ApiException) as caught:
        await apply("2", field_manager="two")
    assert caught.value.status == 409
    assert (await apply("2", field_manager="two", force=True)).data == {"led": "2"}


async def test_watch_delivers_added_modified_and_deleted_events(core, namespace):
    start = await core.list_namespaced_config_map(namespace, label_selector="app=test")
    seen = []

    async def collect_events() -> None:
        options = {"label_selector": "app=test", "resource_version": start.metadata.resource_version}
        async with watch.Watch().stream(core.list_namespaced_config_map, namespace, **options) as events:
            async for event in events:
                seen.append((event["type"], event["object"].metadata.name))
                if event["type"] == "DELETED":
                    return

    watch_task = asyncio.create_task(collect_events())
    await core.create_namespaced_config_map(namespace, config_map_model(client, "a"))
    await core.patch_namespaced_config_map("a", namespace, {"data": {"x": "y"}})
    await core.delete_namespaced_config_map("a", namespace)
    await asyncio.wait_for(watch_task, WAIT_TIMEOUT)
    assert seen == [("ADDED", "a"), ("MODIFIED", "a"), ("DELETED", "a")]


async def test_dynamic_client_discovers_and_applies_deployments(api, namespace):
    async with dynamic.DynamicClient(api) as dynamic_client:
        deployments = await dynamic_client.resources.get(api_version="apps/v1", kind="Deployment")
        body = deployment_manifest("web")
        applied = await deployments.server_side_apply(body, "web", namespace, field_manager="dynamic")
        assert applied.metadata.managedFields[0].manager == "dynamic"
        await deployments.delete("web", namespace)
