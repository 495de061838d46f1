"""Scenarios for volume binding, attachment, expansion, reclaiming and protection."""

from kube32_controllers.common.util.ownership import build_controller_reference

from tests.conformance.controllers.lockstep import Lockstep, Side, scenario
from tests.support.objects import claim_manifest, manifest, pod, workload


def volume(name: str, size: str = "1Gi", **spec):
    defaults = {"accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/nonexistent"}, "storageClassName": "$NS-class"}
    return manifest("PersistentVolume", f"$NS-{name}", spec={"capacity": {"storage": size}, **defaults, **spec})


def claim(name: str, **spec):
    return claim_manifest(name, **{"storageClassName": "$NS-class", **spec})


def pod_with_claim(name: str, claim_name: str, **spec):
    return pod(name, spec={"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": claim_name}}], **spec})


def csi_volume(name: str, driver: str = "example.com", **spec):
    return volume(name, hostPath=None, csi={"driver": driver, "volumeHandle": f"$NS-{name}"}, **spec)


@scenario
async def volume_binding_and_protection(both: Lockstep) -> None:
    await both.create("PersistentVolume", volume("small", "1Mi"), volume("medium", "2Gi"), volume("large", "3Gi"))
    await both.create("PersistentVolumeClaim", claim("a"), claim("b"), claim("c"))
    await both.patch("PersistentVolume", "$NS-large", spec={"accessModes": ["ReadWriteOnce", "ReadOnlyMany"]})
    await both.create("Pod", pod_with_claim("p", "a"))
    await both.run_pods()
    await both.delete("PersistentVolumeClaim", "a")
    await both.exit_pod(0)
    await both.delete("Pod", "p")
    await both.patch("PersistentVolume", "$NS-medium", spec={"claimRef": None})
    await both.delete("PersistentVolume", "$NS-large")
    await both.delete("PersistentVolumeClaim", "b")
    await both.delete("PersistentVolume", "$NS-medium")
    await both.patch("PersistentVolume", "$NS-medium", metadata={"finalizers": None})


@scenario
async def volume_prebinding(both: Lockstep) -> None:
    await both.create(
        "PersistentVolume", volume("reserved", claimRef={"namespace": "$NS", "name": "b"}), volume("free")
    )
    await both.create("PersistentVolumeClaim", claim("a", volumeName="$NS-reserved"), claim("b"))
    for name, spec in {
        "size": {"resources": {"requests": {"storage": "2Gi"}}},
        "class": {"storageClassName": "other"},
        "access": {"accessModes": ["ReadWriteMany"]},
        "mode": {"volumeMode": "Block"},
    }.items():
        await both.create("PersistentVolumeClaim", claim(name, volumeName="$NS-free", **spec))
    await both.create("PersistentVolumeClaim", claim("fits", volumeName="$NS-free"))
    await both.create("PersistentVolumeClaim", claim("early", volumeName="$NS-missing"))
    await both.patch("PersistentVolume", "$NS-free", wait=15, spec={"claimRef": {"uid": "other"}})


@scenario
async def volume_deletion(both: Lockstep) -> None:
    for name, source in {
        "host": {},
        "nfs": {"hostPath": None, "nfs": {"server": "s", "path": "/"}},
        "csi": {"hostPath": None, "csi": {"driver": "example.com", "volumeHandle": "h"}},
    }.items():
        await both.create("PersistentVolume", volume(name, persistentVolumeReclaimPolicy="Delete", **source))
        await both.create("PersistentVolumeClaim", claim(name))
        await both.delete("PersistentVolumeClaim", name)


@scenario
async def volume_provisioning(both: Lockstep) -> None:
    delayed = {
        "metadata": {"name": "$NS-class"},
        "provisioner": "example.com/p",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    await both.create(
        "StorageClass", delayed, {"metadata": {"name": "$NS-static"}, "provisioner": "kubernetes.io/no-provisioner"}
    )
    await both.create("PersistentVolume", volume("unused"))
    await both.create("PersistentVolumeClaim", claim("a"), claim("b", storageClassName="$NS-static"))
    await both.create("Pod", pod_with_claim("p", "a"), wait=15)
    await both.patch(
        "PersistentVolumeClaim", "a", metadata={"annotations": {"volume.kubernetes.io/selected-node": "$NS-a"}}
    )


@scenario
async def volume_attachment_moves_with_its_pod(both: Lockstep) -> None:
    await both.add_node("b")
    await both.create("PersistentVolume", csi_volume("disk"))
    await both.create("PersistentVolumeClaim", claim("data"))
    await both.create("Pod", pod_with_claim("first", "data", nodeName="$NS-a"))
    await both.patch("VolumeAttachment", "*", status={"attached": True})
    await both.patch("Node", "$NS-a", status={"volumesInUse": ["kubernetes.io/csi/example.com^$NS-disk"]})
    await both.create("Pod", pod_with_claim("second", "data", nodeName="$NS-b"))
    await both.delete("Pod", "first", gracePeriodSeconds=0)
    await both.patch("Node", "$NS-a", status={"volumesInUse": None})
    await both.patch("VolumeAttachment", "*", status={"attached": True})
    await both.start_pod()
    await both.exit_pod(0)


@scenario
async def volume_attachment_is_shared_or_skipped(both: Lockstep) -> None:
    await both.add_node("b")
    await both.create("CSIDriver", {"metadata": {"name": "$NS-nfs"}, "spec": {"attachRequired": False}})
    for name, driver in (("shared", "example.com"), ("mounted", "$NS-nfs")):
        await both.create("PersistentVolume", csi_volume(name, driver, accessModes=["ReadWriteMany"]))
        await both.create("PersistentVolumeClaim", claim(name, accessModes=["ReadWriteMany"]))
        await both.create("Pod", *(pod_with_claim(f"{name}-{node}", name, nodeName=f"$NS-{node}") for node in "ab"))


@scenario
async def volume_expansion(both: Lockstep) -> None:
    expandable = {"metadata": {"name": "$NS-class"}, "provisioner": "example.com", "allowVolumeExpansion": True}
    await both.create("StorageClass", expandable)
    for name, source in (("csi", csi_volume("csi")), ("host", volume("host"))):
        await both.create("PersistentVolume", source)
        await both.create("PersistentVolumeClaim", claim(name))
        await both.patch("PersistentVolumeClaim", name, spec={"resources": {"requests": {"storage": "2Gi"}}})


@scenario
async def volume_provisioner_is_migrated_to_csi(both: Lockstep) -> None:
    await both.create("StorageClass", {"metadata": {"name": "$NS-class"}, "provisioner": "kubernetes.io/aws-ebs"})
    await both.create("PersistentVolumeClaim", claim("a"))


@scenario
async def ephemeral_volumes(both: Lockstep) -> None:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": claim("")["spec"]}
    spec = {"volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": template}}]}
    await both.create("PersistentVolumeClaim", claim("taken-v"))
    await both.create("Pod", pod("p", spec=spec), pod("taken", spec=spec))
    await both.run_pods()
    await both.delete("Pod", "p", propagationPolicy="Foreground")
    await both.exit_pod(0, "p")
    await both.run_pods()
    await both.delete("PersistentVolumeClaim", "taken-v", wait=10)


@scenario
async def attributes_class_protection(both: Lockstep) -> None:
    names = ("old", "new", "newest", "unused")
    for name in names:
        await both.create(
            "VolumeAttributesClass", {"metadata": {"name": f"$NS-{name}"}, "driverName": "d", "parameters": {"a": "b"}}
        )
    await both.create("PersistentVolume", volume("v"))
    await both.create("PersistentVolumeClaim", claim("a"))
    modification = {"targetVolumeAttributesClassName": "$NS-new", "status": "InProgress"}
    await both.patch(
        "PersistentVolumeClaim",
        "a",
        status={"currentVolumeAttributesClassName": "$NS-old", "modifyVolumeStatus": modification},
    )
    await both.patch("PersistentVolumeClaim", "a", spec={"volumeAttributesClassName": "$NS-newest"})
    for name in names:
        await both.delete("VolumeAttributesClass", f"$NS-{name}")
    await both.delete("PersistentVolumeClaim", "a")


@scenario
async def volume_protection_is_restored(both: Lockstep) -> None:
    await both.create("PersistentVolume", csi_volume("disk", persistentVolumeReclaimPolicy="Recycle"))
    await both.create("PersistentVolumeClaim", claim("a"))
    await both.patch("PersistentVolume", "$NS-disk", metadata={"finalizers": None})
    await both.patch("PersistentVolumeClaim", "a", metadata={"finalizers": None})
    await both.delete("PersistentVolumeClaim", "a")


@scenario
async def stateful_set_waits_for_terminating_claim(both: Lockstep) -> None:
    await both.create("PersistentVolumeClaim", claim("data-web-0"))
    await both.patch("PersistentVolumeClaim", "*", metadata={"finalizers": ["example.com/hold"]})
    await both.delete("PersistentVolumeClaim", "*")
    await both.create("StatefulSet", workload("web", volumeClaimTemplates=[claim("data")]))


@scenario
async def stateful_set_keeps_surplus_claim_while_unhealthy(both: Lockstep) -> None:
    policy = {"whenScaled": "Delete"}
    owner = workload("web", volumeClaimTemplates=[claim("data")], persistentVolumeClaimRetentionPolicy=policy)
    await both.create("StatefulSet", owner)
    await both.run_pods()
    await both.patch("StatefulSet", "web", spec={"ordinals": {"start": 1}})


@scenario
async def volume_mode_of_reserved_volume(both: Lockstep) -> None:
    def build(side: Side):
        uid = side.find("PersistentVolumeClaim", "a")[0]["metadata"]["uid"]
        return volume("raw", volumeMode="Block", claimRef={"namespace": "$NS", "name": "a", "uid": uid})

    await both.create("PersistentVolumeClaim", claim("a"))
    await both.create("PersistentVolume", build)
    await both.create("PersistentVolume", volume("fitting"), wait=15)


@scenario
async def stateful_set_with_rejected_claim(both: Lockstep) -> None:
    await both.deny("CREATE", "persistentvolumeclaims")
    await both.create("StatefulSet", workload("web", volumeClaimTemplates=[claim("data")]))


@scenario
async def stateful_set_with_foreign_claim(both: Lockstep) -> None:
    def build(side: Side):
        owner = side.find("ServiceAccount", "default")[0]
        obj = claim("data-web-0")
        obj["metadata"]["ownerReferences"] = [build_controller_reference("v1", "ServiceAccount", owner)]
        return obj

    await both.create("PersistentVolumeClaim", build)
    spec = {"volumeClaimTemplates": [claim("data")], "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}
    await both.create("StatefulSet", workload("web", **spec))
