"""A mounted ConfigMap or Secret changes at its pod's next sync."""

import pytest

from kube32_sim.client import CONFIG_MAPS, PODS, SECRETS
from tests.support.pod_cluster import PodCluster
from tests.support.pod_starts import SECRET, create_sources, mount, unnamed_pod
from tests.support.scripts import execute


@pytest.fixture(autouse=True)
async def pod_with_mounts(pods: PodCluster) -> None:
    await create_sources(pods)
    optional = mount("/optional", {"configMap": {"name": "later", "optional": True}})
    pod = unnamed_pod(mount("/secret", SECRET), mount("/fixed", SECRET, subPath="password"), optional)
    await pods.create(**pod["spec"])


async def set_password(pods: PodCluster, value: str) -> None:
    await pods.client.patch(SECRETS, "default", "app", {"stringData": {"password": value}})


async def read(pods: PodCluster, path: str = "/secret/password") -> str:
    return (await execute(pods, f"cat {path}")).output


async def test_volume_has_the_version_of_the_latest_sync_even_if_nothing_read_it(pods: PodCluster) -> None:
    await set_password(pods, "first")
    await set_password(pods, "second")
    await pods.advance(90)
    await set_password(pods, "third")
    assert await read(pods) == "second"
    await pods.advance(90)
    assert await read(pods) == "third"
    await set_password(pods, "fourth")
    assert (await read(pods), await read(pods, "/fixed")) == ("third", "example")


async def test_change_of_the_pod_causes_a_sync_unless_it_is_in_the_status(pods: PodCluster) -> None:
    await set_password(pods, "new")
    await pods.client.patch(PODS, "default", "p", {"status": {"message": "a"}}, subresource="status")
    await pods.advance(1)
    assert await read(pods) == "example"
    await pods.client.patch(PODS, "default", "p", {"metadata": {"annotations": {"a": "b"}}})
    await pods.cluster.settle()
    assert await read(pods) == "new"


async def test_restarted_container_has_the_current_files(pods: PodCluster) -> None:
    await set_password(pods, "new")
    await pods.fault("pod/p", "crash")
    assert (await read(pods), await read(pods, "/fixed")) == ("new", "new")


async def test_files_outlive_a_required_source_but_not_an_optional_one(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "later"}, "data": {"a": "b"}})
    assert "No such file" in await read(pods, "/optional/a")
    await pods.advance(90)
    await pods.client.delete(CONFIG_MAPS, "default", "later")
    await pods.client.delete(SECRETS, "default", "app")
    assert await read(pods, "/optional/a") == "b"
    await pods.advance(90)
    assert "No such file" in await read(pods, "/optional/a")
    assert await read(pods) == "example"


async def test_pending_update_needs_no_timer(pods: PodCluster) -> None:
    await set_password(pods, "new")
    await pods.cluster.settle()
    kubelet = pods.cluster.loops.latest.kubelets._kubelets.get("linux-0")
    assert kubelet.state.get_next_deadline() == float("inf")
