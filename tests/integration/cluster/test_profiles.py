"""Test that API rules follow the profile, and that stores, copies and snapshots remember it."""

import gzip
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.client import ENDPOINT_SLICES, NAMESPACES, NODES, PODS, SERVICES, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import CommandError
from kube32_sim.storage.interface import StoreError
from tests.support.objects import container, namespaced_config_map, node, pod, service
from tests.support.snapshots import load_objects, save_all

BARE: dict[str, Any] = {"nodes": 0, "controllers": "none", "clock": "virtual"}
OLD_STORE = Path(__file__).parents[1] / "storage/store.sqlite.gz"


async def list_names(cluster: Engine, resource: Resource, selector: str = "") -> list[str]:
    return [obj["metadata"]["name"] for obj in (await cluster.client.list(resource, "", label_selector=selector)).items]


@pytest.mark.parametrize(("profile", "is_kube32"), [("kube32", True), ("kubernetes", False)])
async def test_api_rules_follow_profile_without_controllers(profile: str, is_kube32: bool) -> None:
    async with Engine(profile=profile, **BARE) as cluster:
        await cluster.client.create(SERVICES, "default", service("web", {"app": "web"}))
        assert ("web" in await list_names(cluster, ENDPOINT_SLICES)) == is_kube32
        assert ("kube32-cluster" in await list_names(cluster, NAMESPACES)) == is_kube32
        assert ("taints" not in (await cluster.client.create(NODES, "", node("n")))["spec"]) == is_kube32


async def test_numbered_slice_is_renamed_when_new_service_needs_its_name() -> None:
    async with Engine(**BARE) as cluster:
        client, label = cluster.client, "kubernetes.io/service-name"
        for port in (1, 2):
            spec = {"containers": [container(ports=[{"name": "http", "containerPort": port}])]}
            await client.create(PODS, "default", pod(f"p{port}", spec=spec, labels={"app": "web"}))
            await client.patch(PODS, "default", f"p{port}", {"status": {"podIP": "10.0.0.1"}}, subresource="status")
        await client.create(
            SERVICES, "default", service("web", {"app": "web"}, ports=[{"port": 80, "targetPort": "http"}])
        )
        assert await list_names(cluster, ENDPOINT_SLICES, f"{label}=web") == ["web", "web-1"]
        await client.create(SERVICES, "default", service("web-1", {"app": "other"}))
        assert await list_names(cluster, ENDPOINT_SLICES, f"{label}=web") == ["web", "web-2"]
        assert await list_names(cluster, ENDPOINT_SLICES, f"{label}=web-1") == ["web-1"]


async def test_store_and_copy_preserve_profile(tmp_path: Path) -> None:
    path = tmp_path / "store"
    async with Engine(profile="kubernetes", store=f"sqlite:{path}", **BARE):
        pass
    before = path.read_bytes()
    for conflict in ({"profile": "kube32"}, {"strict": True}):
        with pytest.raises(StoreError, match="has the kubernetes profile"):
            await Engine(store=f"sqlite:{path}", **{**BARE, **conflict}).start()
    assert path.read_bytes() == before
    async with Engine(store=f"sqlite:{path}", clock="virtual", nodes=2) as cluster, cluster.copy() as copy:
        await cluster.settle()
        assert await list_names(cluster, NODES) == ["linux-0", "linux-1"]
        assert copy.profile.name == "kubernetes"


async def test_store_without_profile_defaults_to_kube32(tmp_path: Path) -> None:
    path = tmp_path / "store"
    path.write_bytes(gzip.decompress(OLD_STORE.read_bytes()))
    with pytest.raises(StoreError, match="has the kube32 profile"):
        await Engine(profile="kubernetes", store=f"sqlite:{path}", **BARE).start()


async def test_snapshot_of_another_profile_is_rejected() -> None:
    async with Engine(profile="kubernetes", **BARE) as cluster:
        assert (await save_all(cluster))[0]["spec"]["profile"] == "kubernetes"
        for header in ({"profile": "kube32"}, {"foreign": False}):
            with pytest.raises(CommandError, match="start the server with --profile kube32"):
                await load_objects(cluster, [namespaced_config_map("c")], dict(header))
        assert (await load_objects(cluster, [namespaced_config_map("c")], {"foreign": True})).loaded == 1
