"""Test the protection finalizers of claims, volumes and VolumeAttributesClasses."""

import pytest
from kube32_controllers.common.volume_protection import (
    AttributesClassProtectionController,
    ClaimProtectionController,
    PodsByClaim,
    VolumeProtectionController,
)

from kube32_sim.client import CLAIMS, PODS, VOLUME_ATTRIBUTES_CLASSES, VOLUMES
from kube32_sim.client.runtime.controller import Patch
from tests.support import objects
from tests.support.workload_objects import NOW, FakeLister

DELETED = "2026-01-01T00:00:00Z"


def protected(name, finalizer, deleting=True, namespace="", **spec):
    metadata = {"name": name, "uid": f"uid-{name}", "resourceVersion": "5", "finalizers": ["mine/too", finalizer]}
    if namespace:
        metadata["namespace"] = namespace
    if deleting:
        metadata["deletionTimestamp"] = DELETED
    return {"metadata": metadata, "spec": spec}


def claim(deleting=True, **spec):
    return protected("disk", "kubernetes.io/pvc-protection", deleting, "default", **spec)


def pod_with_volumes(volumes, node="a"):
    return objects.stored_pod("web", uid="u", spec={"nodeName": node, "volumes": volumes})


MOUNTED = [{"name": "v", "persistentVolumeClaim": {"claimName": "disk"}}]


def release_actions(resource, obj, namespace=""):
    metadata = {"uid": obj["metadata"]["uid"], "resourceVersion": "5", "finalizers": ["mine/too"]}
    return (Patch(resource, namespace, obj["metadata"]["name"], {"metadata": metadata}),)


def test_unused_claim_is_released():
    lister = FakeLister({CLAIMS: [claim()]})
    controller = ClaimProtectionController()
    assert list(controller.map_to_keys(CLAIMS, claim(), lister)) == ["default/disk"]
    assert controller.reconcile("default/disk", lister, NOW).actions == release_actions(CLAIMS, claim(), "default")


@pytest.mark.parametrize(
    ("volumes", "node", "is_released"),
    [
        (MOUNTED, "a", False),
        (MOUNTED, "", True),
        ([{"name": "v", "persistentVolumeClaim": {"claimName": "other"}}], "a", True),
        ([{"name": "v", "emptyDir": {}}], "a", True),
    ],
)
def test_claim_is_protected_only_by_scheduled_pod_that_mounts_it(volumes, node, is_released):
    lister = FakeLister({CLAIMS: [claim()], PODS: [pod_with_volumes(volumes, node)]})
    controller = ClaimProtectionController()
    list(controller.map_to_keys(PODS, pod_with_volumes(volumes, node), lister))
    assert bool(controller.reconcile("default/disk", lister, NOW).actions) is is_released


def test_late_event_for_replaced_pod_does_not_release_its_claim():
    lister, controller = FakeLister({CLAIMS: [claim()], PODS: [pod_with_volumes(MOUNTED)]}), ClaimProtectionController()
    for observed in (pod_with_volumes(MOUNTED), pod_with_volumes([]), pod_with_volumes(MOUNTED, node="")):
        list(controller.map_to_keys(PODS, observed, lister))
        assert controller.reconcile("default/disk", lister, NOW).actions == ()


@pytest.mark.parametrize("pods", [[], [pod_with_volumes([])]], ids=["deleted", "replaced"])
def test_index_omits_former_user_of_claim_before_its_event_arrives(pods):
    index = PodsByClaim()
    user = pod_with_volumes(MOUNTED)
    index.observe(user, FakeLister({PODS: [user]}))
    assert list(index.iter_pods("default", "disk", FakeLister({PODS: pods}))) == []


def test_pod_deletion_enqueues_its_claims():
    controller = ClaimProtectionController()
    existing = pod_with_volumes(MOUNTED)
    assert list(controller.map_to_keys(PODS, existing, FakeLister({PODS: [existing]}))) == []
    deleted = pod_with_volumes([*MOUNTED, {"name": "cache", "ephemeral": {}}])
    assert list(controller.map_to_keys(PODS, deleted, FakeLister({}))) == ["default/disk", "default/web-cache"]


def test_non_terminating_claim_keeps_finalizer():
    lister = FakeLister({CLAIMS: [claim(deleting=False)]})
    assert ClaimProtectionController().reconcile("default/disk", lister, NOW).actions == ()
    assert ClaimProtectionController().reconcile("default/none", lister, NOW).actions == ()
    lister.objects[CLAIMS][0]["metadata"]["finalizers"] = ["mine/too"]
    (patch,) = ClaimProtectionController().reconcile("default/disk", lister, NOW).actions
    assert patch.patch["metadata"]["finalizers"] == ["mine/too", "kubernetes.io/pvc-protection"]


@pytest.mark.parametrize(("phase", "is_released"), [("Bound", False), ("Released", True), ("", True)])
def test_bound_volume_keeps_finalizer(phase, is_released):
    volume = protected("v", "kubernetes.io/pv-protection") | {"status": {"phase": phase}}
    actions = VolumeProtectionController().reconcile("v", FakeLister({VOLUMES: [volume]}), NOW).actions
    assert actions == (release_actions(VOLUMES, volume) if is_released else ())


@pytest.mark.parametrize("name", ["fast", "missing"])
def test_attributes_class_that_is_not_terminating_is_left_alone(name):
    lister = FakeLister(
        {VOLUME_ATTRIBUTES_CLASSES: [protected("fast", "kubernetes.io/vac-protection", deleting=False)]}
    )
    assert AttributesClassProtectionController().reconcile(name, lister, NOW).actions == ()


@pytest.mark.parametrize(("grace_period", "is_released"), [(30, False), (0, True)])
def test_ephemeral_claim_is_protected_until_its_pod_has_shut_down(grace_period, is_released):
    user = pod_with_volumes([{"name": "disk", "ephemeral": {}}])
    user["metadata"] |= {"deletionTimestamp": DELETED, "deletionGracePeriodSeconds": grace_period}
    owned = claim()
    owned["metadata"] |= {"name": "web-disk", "ownerReferences": [{"kind": "Pod", "uid": "u", "controller": True}]}
    lister = FakeLister({CLAIMS: [owned], PODS: [user]})
    controller = ClaimProtectionController()
    list(controller.map_to_keys(PODS, user, lister))
    assert bool(controller.reconcile("default/web-disk", lister, NOW).actions) is is_released
