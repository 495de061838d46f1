"""Test the binding, provisioning and reclaiming of volumes."""

import pytest

from kube32_sim.client import CLAIMS, PODS, STORAGE_CLASSES, VOLUMES
from kube32_sim.cluster.engine import Engine
from tests.integration.controllers.upstream_cluster import upstream_cluster
from tests.support import objects
from tests.support.objects import claim_manifest

CLAIMED_VOLUMES = [{"name": "data", "persistentVolumeClaim": {"claimName": "files"}}]


def volume(name, size="2Gi", path="/data", **spec):
    defaults = {"storageClassName": "manual", "accessModes": ["ReadWriteOnce"], "hostPath": {"path": path}}
    return objects.manifest("PersistentVolume", name, spec={**defaults, "capacity": {"storage": size}, **spec})


def claim(name="files", **spec):
    return claim_manifest(name, storageClassName="manual", **spec)


async def test_claim_binds_to_smallest_matching_volume(sim):
    others = [volume("big", "3Gi"), volume("small", "1Mi"), volume("block", volumeMode="Block")]
    others += [volume("class", storageClassName="x"), volume("access", accessModes=["ReadOnlyMany"])]
    others += [volume("booked", claimRef={"namespace": "default", "name": "x"})]
    others += [volume("versatile", "1Gi", accessModes=["ReadWriteOnce", "ReadWriteMany"])]
    for obj in (*others, volume("disk-a")):
        await sim.create(VOLUMES, obj, wait=1)
    await sim.create(CLAIMS, claim())
    assert await sim.phases(VOLUMES) == {obj["metadata"]["name"]: "Available" for obj in others} | {"disk-a": "Bound"}
    status = {"phase": "Bound", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "2Gi"}}
    assert await sim.read(CLAIMS, "status") == {"files": status}
    await sim.create(CLAIMS, claim("x"))
    await sim.create(CLAIMS, claim("y", volumeName="big"))
    assert await sim.read(CLAIMS, "spec", "volumeName") == {"files": "disk-a", "x": "booked", "y": "big"}
    await sim.create(CLAIMS, claim("taken", volumeName="big"))
    await sim.create(CLAIMS, claim("large", volumeName="small"))
    assert [name for name, phase in (await sim.phases(CLAIMS)).items() if phase != "Bound"] == ["large", "taken"]
    assert {"FailedBinding", "VolumeMismatch"} <= await sim.reasons()


@pytest.mark.parametrize(
    ("policy", "path", "phase"),
    [("Retain", "/a", "Released"), ("Recycle", "/a", "Bound"), ("Delete", "/a", "Failed"), ("Delete", "/tmp/a", None)],
)
async def test_released_volume_follows_reclaim_policy(sim, policy, path, phase):
    await sim.create(CLAIMS, claim("first"))
    await sim.create(CLAIMS, claim("second"))
    await sim.create(VOLUMES, volume("disk", path=path, persistentVolumeReclaimPolicy=policy))
    assert await sim.phases(CLAIMS) == {"first": "Bound", "second": "Pending"}
    await sim.delete(CLAIMS, "first")
    assert (await sim.phases(VOLUMES)).get("disk") == phase
    assert await sim.phases(CLAIMS) == {"second": "Bound" if policy == "Recycle" else "Pending"}
    assert ("VolumeRecycled" in await sim.reasons()) == (policy == "Recycle")


async def test_delayed_claim_binds_for_its_pod_and_is_lost_with_its_volume(sim):
    await sim.create(VOLUMES, volume("disk", storageClassName="standard"))
    await sim.create(CLAIMS, claim_manifest("files"))
    assert await sim.phases(CLAIMS) == {"files": "Pending"}
    await sim.create(PODS, objects.pod_manifest(volumes=CLAIMED_VOLUMES))
    assert await sim.phases(VOLUMES) == {"disk": "Bound"}
    await sim.client.patch(VOLUMES, "", "disk", {"metadata": {"finalizers": None}})
    await sim.delete(VOLUMES, "disk")
    assert await sim.phases(CLAIMS) == {"files": "Lost"}


@pytest.mark.parametrize("policy", ["Background", "Foreground"])
async def test_ephemeral_volume_is_provisioned_on_the_node_and_deleted_with_its_pod(sim, policy):
    ephemeral = {"volumeClaimTemplate": {"spec": claim_manifest("x")["spec"]}}
    await sim.create(PODS, objects.pod_manifest(volumes=[{"name": "data", "ephemeral": ephemeral}]))
    assert (await sim.phases(PODS), await sim.phases(CLAIMS)) == ({"p": "Running"}, {"p-data": "Bound"})
    (term,) = (await sim.read(VOLUMES, "spec", "nodeAffinity", "required", "nodeSelectorTerms", 0)).values()
    assert term["matchExpressions"][0]["values"] == [(await sim.read(PODS, "spec", "nodeName"))["p"]]
    await sim.delete(PODS, "p", propagationPolicy=policy)
    assert await sim.read(VOLUMES) == {}


async def test_new_default_class_provisions_the_classless_claims_that_it_supports(sim):
    standard = (await sim.read(STORAGE_CLASSES))["standard"]
    await sim.delete(STORAGE_CLASSES, "standard")
    await sim.create(STORAGE_CLASSES, {"metadata": {"name": "cloud"}, "provisioner": "example.com/disk"})
    unsupported = {
        "none": {"storageClassName": ""},
        "cloud": {"storageClassName": "cloud"},
        "shared": {"accessModes": ["ReadWriteMany"]},
        "block": {"volumeMode": "Block"},
        "tuned": {"volumeAttributesClassName": "fast"},
        "selective": {"selector": {"matchLabels": {"a": "b"}}},
    }
    for name, spec in {"files": {}, **unsupported}.items():
        await sim.create(CLAIMS, claim_manifest(name, **spec), wait=1)
    metadata = {"name": "fast", "annotations": standard["metadata"]["annotations"]}
    await sim.create(STORAGE_CLASSES, {"metadata": metadata, "provisioner": standard["provisioner"]})
    assert await sim.phases(CLAIMS) == {"files": "Bound", **dict.fromkeys(unsupported, "Pending")}
    assert {"ExternalProvisioning", "ProvisioningFailed", "ProvisioningSucceeded"} <= await sim.reasons()


@pytest.mark.parametrize("options", [{}, {"profile": "kubernetes", "controllers": "none"}])
async def test_no_storage_class_exists_without_the_binder(options):
    async with Engine(nodes=0, clock="virtual", **options) as cluster:
        assert not (await cluster.client.list(STORAGE_CLASSES)).items


@pytest.mark.parametrize("operator", ["Exists", "DoesNotExist"])
async def test_delayed_claim_binds_to_an_accessible_volume_under_the_kube32_scheduler(operator):
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": operator}]}
    async with upstream_cluster(scheduler_profile="kube32") as sim:
        await sim.create(
            VOLUMES,
            volume("disk", storageClassName="standard", nodeAffinity={"required": {"nodeSelectorTerms": [term]}}),
        )
        await sim.create(CLAIMS, claim_manifest("files"))
        assert await sim.phases(CLAIMS) == {"files": "Pending"}
        await sim.create(PODS, objects.pod_manifest(volumes=CLAIMED_VOLUMES))
        assert await sim.phases(CLAIMS) == {"files": "Bound"}
        assert (await sim.phases(VOLUMES))["disk"] == ("Bound" if operator == "Exists" else "Available")
