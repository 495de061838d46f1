"""Test previews of pods for which a controller creates ResourceClaims or PersistentVolumeClaims."""

import pytest

from kube32_sim.cluster.engine import Engine
from tests.integration.features.preview.helpers import machine, nodes_of, preview, requesting, status_of, web
from tests.support import objects

CLAIMS = [{"name": "gpu", "resourceClaimTemplateName": "gpu"}]


def device_object(kind, name, **spec):
    return {"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def one_gpu_on(*nodes):
    """Build a DeviceClass, a ResourceClaimTemplate and a ResourceSlice for each node."""
    request = {"name": "gpu", "exactly": {"deviceClassName": "gpu"}}
    built = [
        device_object("DeviceClass", "gpu"),
        device_object("ResourceClaimTemplate", "gpu", spec={"devices": {"requests": [request]}}),
    ]
    for node in nodes:
        pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
        devices = [{"name": "gpu-0"}]
        built.append(
            device_object("ResourceSlice", node, driver="gpu.example.com", nodeName=node, pool=pool, devices=devices)
        )
    return built


ONE_GPU_NODE = [machine("a"), machine("b"), *one_gpu_on("b")]


@pytest.mark.parametrize(("replicas", "code", "nodes"), [(1, 0, ["b"]), (2, 1, ["b", None])])
def test_each_pod_needs_a_free_device(preview_files, replicas, code, nodes):
    result = preview_files(ONE_GPU_NODE, [web(replicas, resourceClaims=CLAIMS)])
    assert result.exit_code == code
    assert nodes_of(status_of(result)) == nodes


def test_nodes_needed_copies_the_devices_of_a_node(preview_files):
    needed = status_of(preview_files(ONE_GPU_NODE, [web(3, resourceClaims=CLAIMS)], "--nodes-needed"))["nodesNeeded"]
    assert needed["fits"] is True
    assert needed["nodes"] == [{"like": "b", "count": 2, "daemonSetPods": 0}]


def test_replacement_of_a_running_pod_gets_a_new_claim(preview_simulator):
    existing = [*one_gpu_on("linux-0", "linux-1"), web(1, resourceClaims=CLAIMS)]
    result = preview_simulator(existing, [], "--survive", "node", "-o", "json")
    survival = status_of(result)["survival"]
    assert survival["survives"] is True
    assert sum(loss["moved"] for loss in survival["losses"]) == 1


async def test_first_pod_with_an_ephemeral_volume_gets_its_claim():
    volume = {"name": "data", "ephemeral": {"volumeClaimTemplate": {"spec": objects.claim_manifest("data")["spec"]}}}
    async with Engine(profile="kubernetes", nodes=1, clock="virtual") as cluster:
        await cluster.advance(5)
        assert nodes_of(await preview(cluster, objects=[web(1, volumes=[volume])])) == ["linux-0"]


def test_explain_works_for_a_pod_that_claims_a_device(preview_files):
    app = web(1, resourceClaims=CLAIMS, containers=requesting("5"))
    changes = status_of(preview_files(ONE_GPU_NODE, [app], "--explain", "web-0"))["changes"]
    assert [(change["text"], change["nodes"]) for change in changes] == [("request 1 less cpu", ["b"])]
    assert status_of(preview_files(ONE_GPU_NODE, [web(1, resourceClaims=CLAIMS)], "--explain", "web-0"))["node"] == "b"
