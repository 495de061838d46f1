"""Test that a claim of kube32 0.2 belongs to the board of its first pod, under both of the boards' schedulers."""

import pytest

from kube32_sim.client import CLAIMS, NODES, PODS
from tests.support.objects import pod
from tests.support.rules.environment import condition
from tests.support.rules.scheduling import add_node, container, get_pod, node_of

BOARD = {"memory": "1Mi", "cpu": "2", "esp32.io/gpio": "8"}
SELECTED_NODE = "volume.kubernetes.io/selected-node"
kube32_only = pytest.mark.parametrize("env", ["kube32"], indirect=True)


@pytest.fixture(params=["kube32", "kestrel"])
async def env(make_env, request):
    env = await make_env(nodes=0, controllers="scheduler", firmware="0.2", scheduler_profile=request.param)
    await add_board(env, "a", "flash")
    await add_board(env, "b", "sd")
    return env


async def add_board(env, name, medium):
    await add_node(env, name, BOARD)
    await set_medium(env, name, medium)


async def set_medium(env, name, medium):
    storage = {"medium": medium, "capacity": medium and "384Ki", "free": medium and "384Ki"}
    annotations = {f"kube32.io/storage-{key}": value for key, value in storage.items()}
    await env.client.patch(NODES, "", name, {"metadata": {"annotations": annotations}})


async def create_claim(env, mode="ReadWriteOnce", **spec):
    spec |= {"accessModes": [mode], "resources": {"requests": {"storage": "4Ki"}}}
    return await env.client.create(CLAIMS, "default", {"metadata": {"name": "data"}, "spec": spec})


async def get_claim(env):
    return await env.client.get(CLAIMS, "default", "data")


def writer(name, *, mounts=True):
    volume_mounts = [{"name": "v", "mountPath": "/data"}] if mounts else []
    volume = {"name": "v", "persistentVolumeClaim": {"claimName": "data"}}
    containers = [container({"memory": "64Ki"}, volumeMounts=volume_mounts)]
    return pod(name, spec={"containers": containers, "volumes": [volume]})


async def place_writer(env, name):
    """Return the node of a new pod that mounts the claim, or the scheduler's message."""
    await env.client.create(PODS, "default", writer(name))
    await env.wait(2)
    return await node_of(env, name) or condition(await get_pod(env, name), "PodScheduled")["message"]


async def test_a_claim_is_pending_until_its_first_pod_is_placed(env):
    uid = (await create_claim(env))["metadata"]["uid"]
    await env.wait(2)
    assert (await get_claim(env))["status"]["phase"] == "Pending"

    assert await place_writer(env, "first") == "a"

    claim = await get_claim(env)
    assert claim["status"] == {"phase": "Bound", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "4Ki"}}
    assert claim["spec"]["volumeName"] == f"pvc-{uid}"
    assert claim["metadata"]["annotations"][SELECTED_NODE] == "a"
    assert (await get_pod(env, "first"))["metadata"]["annotations"] == {
        "kube32.io/volume-uid": uid,
        "kube32.io/volume-medium": "flash",
        "kube32.io/volume-access": "ReadWriteOnce",
        "kube32.io/volume-capacity": "4096",
    }


async def test_pods_that_are_created_together_follow_the_first(env):
    await create_claim(env)
    await env.client.create(PODS, "default", writer("first"))
    assert await place_writer(env, "second") == "a"
    assert await node_of(env, "first") == "a"


async def test_a_pod_waits_for_the_board_of_its_claim(env):
    await create_claim(env)
    await place_writer(env, "first")
    await env.client.delete(PODS, "default", "first", options={"gracePeriodSeconds": 0})
    await env.client.delete(NODES, "", "a")
    expected = "0/1 nodes are available: 1 node(s) had volume node affinity conflict."
    assert await place_writer(env, "second") == expected

    await add_board(env, "a", "flash")
    await env.wait(2)
    assert await node_of(env, "second") == "a"


async def test_a_pod_waits_for_a_missing_claim(env):
    assert await place_writer(env, "p") == '0/2 nodes are available: 2 persistentvolumeclaim "data" not found.'
    await create_claim(env)
    await env.wait(2)
    assert await node_of(env, "p") == "a"


async def test_a_claim_that_is_being_deleted_gets_no_pod(env):
    await create_claim(env)
    await env.client.patch(CLAIMS, "default", "data", {"metadata": {"finalizers": ["example.com/keep"]}})
    await env.client.delete(CLAIMS, "default", "data")
    assert await place_writer(env, "p") == '0/2 nodes are available: 2 persistentvolumeclaim "data" is being deleted.'


async def test_a_read_write_once_pod_claim_has_one_pod_at_a_time(env):
    await create_claim(env, "ReadWriteOncePod")
    await place_writer(env, "first")
    assert "is already used by a Pod with ReadWriteOncePod access" in await place_writer(env, "second")
    await env.client.delete(PODS, "default", "first", options={"gracePeriodSeconds": 0})
    await env.wait(2)
    assert await node_of(env, "second") == "a"


async def test_a_dry_run_does_not_bind_the_claim(env):
    await create_claim(env)
    await env.client.with_dry_run().create(PODS, "default", writer("p"))
    await env.wait(2)
    assert (await get_claim(env))["status"]["phase"] == "Pending"


async def test_a_volume_without_a_mount_needs_no_claim(env):
    created = await env.client.create(PODS, "default", writer("p", mounts=False))
    assert created["spec"]["nodeName"] == "a"


async def test_a_claim_of_the_card_class_goes_to_a_board_with_a_card(env):
    await create_claim(env, storageClassName="kube32-sd")
    assert await place_writer(env, "p") == "b"
    assert (await get_claim(env))["metadata"]["annotations"]["kube32.io/volume-medium"] == "sd"


@kube32_only
async def test_a_board_that_reports_no_storage_gets_no_claim(env):
    await set_medium(env, "a", None)
    await create_claim(env)
    assert await place_writer(env, "p") == "b"
