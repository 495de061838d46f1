"""Compatibility with kubernetes_asyncio, and with its counterpart in the official Python client."""

import asyncio
from importlib import import_module
from types import ModuleType

import pytest
import pytest_asyncio

from tests.support.objects import config_map_manifest, config_map_model, deployment, deployment_manifest
from tests.support.waiting import WAIT_TIMEOUT


@pytest.fixture(params=["kubernetes_asyncio", pytest.param("kubernetes.aio", marks=pytest.mark.slow)])
def library(request: pytest.FixtureRequest) -> ModuleType:
    for module in ("client", "config", "dynamic", "watch"):
        import_module(f"{request.param}.{module}")
    return import_module(request.param)


@pytest_asyncio.fixture
async def api(library, full_server):
    async with await library.config.new_client_from_config(str(full_server.kubeconfig)) as api_client:
        yield api_client


@pytest.fixture
def core(library, api):
    return library.client.CoreV1Api(api)


async def test_config_map_can_be_created_replaced_patched_and_deleted(library, core, namespace):
    created = await core.create_namespaced_config_map(namespace, config_map_model(library.client, "a"))
    patched = await core.patch_namespaced_config_map("a", namespace, {"data": {"led": "1"}})
    assert patched.metadata.uid == created.metadata.uid
    patched.data["led"] = "2"
    await core.replace_namespaced_config_map("a", namespace, patched)
    listed = await core.list_namespaced_config_map(namespace, label_selector="app=test")
    assert [(item.metadata.name, item.data) for item in listed.items] == [("a", {"led": "2"})]
    with pytest.raises(library.client.ApiException) as caught:
        await core.replace_namespaced_config_map("a", namespace, patched)
    assert caught.value.status == 409
    for body, kind in (
        ({"data": {"x": "y"}}, "application/strategic-merge-patch+json"),
        ({"data": {"x": None}}, "application/merge-patch+json"),
        ([{"op": "replace", "path": "/data/led", "value": "3"}], "application/json-patch+json"),
    ):
        patched = await core.patch_namespaced_config_map("a", namespace, body, _content_type=kind)
    assert patched.data == {"led": "3"}
    await core.delete_namespaced_config_map("a", namespace)
    with pytest.raises(library.client.ApiException) as caught:
        await core.read_namespaced_config_map("a", namespace)
    assert caught.value.status == 404


async def test_watch_sees_concurrent_writes(library, core, namespace):
    start = (await core.list_namespaced_config_map(namespace)).metadata.resource_version

    async def write() -> None:
        await core.create_namespaced_config_map(namespace, config_map_model(library.client, "a"))
        await core.patch_namespaced_config_map("a", namespace, {"data": {"x": "y"}})
        await core.delete_namespaced_config_map("a", namespace)

    writer = asyncio.create_task(write())
    seen = []
    async with library.watch.Watch() as watcher:
        events = watcher.stream(
            core.list_namespaced_config_map,
            namespace,
            label_selector="app=test",
            resource_version=start,
            timeout_seconds=WAIT_TIMEOUT,
        )
        async for event in events:
            seen.append((event["type"], event["object"].metadata.name))
            if event["type"] == "DELETED":
                break
    await writer
    assert seen == [("ADDED", "a"), ("MODIFIED", "a"), ("DELETED", "a")]


@pytest.mark.slow
async def test_pod_runs_and_is_deleted(library, core, namespace):
    client = library.client
    spec = client.V1PodSpec(containers=[client.V1Container(name="c", image="i")], termination_grace_period_seconds=1)
    await core.create_namespaced_pod(namespace, client.V1Pod(metadata=client.V1ObjectMeta(name="p"), spec=spec))
    phases = []
    async with library.watch.Watch() as watcher:
        async for event in watcher.stream(core.list_namespaced_pod, namespace, timeout_seconds=WAIT_TIMEOUT):
            phases.append(event["object"].status.phase)
            if phases[-1] == "Running" and phases.count("Running") == 1:
                await core.delete_namespaced_pod("p", namespace)
            if event["type"] == "DELETED":
                break
    assert "Running" in phases, phases
    assert (await core.list_namespaced_pod(namespace)).items == []


@pytest.mark.slow
async def test_concurrent_creates_get_distinct_revisions(library, core, namespace):
    names = [f"c{number:02}" for number in range(40)]
    created = await asyncio.gather(
        *(core.create_namespaced_config_map(namespace, config_map_model(library.client, name)) for name in names)
    )
    assert len({item.metadata.resource_version for item in created}) == 40
    listed = await core.list_namespaced_config_map(namespace, label_selector="app=test")
    assert [item.metadata.name for item in listed.items] == names
    await core.delete_collection_namespaced_config_map(namespace, label_selector="app=test")
    assert (await core.list_namespaced_config_map(namespace, label_selector="app=test")).items == []


async def test_dynamic_client_supports_crud(library, api, namespace):
    dynamic_client = await library.dynamic.DynamicClient(api)
    deployments = await dynamic_client.resources.get(api_version="apps/v1", kind="Deployment")
    created = await deployments.create(body=deployment("web", 0), namespace=namespace)
    assert created.spec.strategy.type == "RollingUpdate"
    patched = await deployments.patch(
        name="web",
        namespace=namespace,
        body={"metadata": {"labels": {"room": "attic"}}},
        content_type="application/merge-patch+json",
    )
    assert patched.metadata.labels.room == "attic"
    listed = await deployments.get(namespace=namespace, label_selector="room=attic")
    assert [item.metadata.name for item in listed.items] == ["web"]
    applied = await deployments.server_side_apply(deployment_manifest("db", 0), "db", namespace, field_manager="one")
    assert applied.metadata.managedFields[0].manager == "one"
    await deployments.delete(name="web", namespace=namespace)


async def test_server_side_apply_conflicts_unless_forced(library, core, namespace):

    async def apply(led: str, **options: object):
        manifest = config_map_manifest("a", led=led)
        return await core.patch_namespaced_config_map(
            "a", namespace, manifest, _content_type="application/apply-patch+yaml", **options
        )

    applied = await apply("1", field_manager="one")
    assert [entry.manager for entry in applied.metadata.managed_fields] == ["one"]
    with pytest.raises(library.client.ApiException) as caught:
        await apply("2", field_manager="two")
    assert caught.value.status == 409
    assert (await apply("2", field_manager="two", force=True)).data == {"led": "2"}
