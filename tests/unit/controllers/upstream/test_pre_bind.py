"""Test the scheduler's checks of volumes and its reservation of ResourceClaims before it binds a pod."""

import pytest
from kube32_controllers.upstream.claim_reservation import plan_reservation
from kube32_controllers.upstream.pre_bind import PreBindError, Reservation, check_volumes_bound

from kube32_sim.apimachinery.util.causes import Cause, Placement
from kube32_sim.apis.resource.pod_claims import FINALIZER
from kube32_sim.client import CLAIMS, NODES, VOLUMES
from kube32_sim.scheduler.interface import Decision
from tests.support.objects import claim_manifest, manifest, node, stored_pod, with_metadata
from tests.support.workload_objects import NOW, FakeLister

CAUSE = Cause("default-scheduler", "DynamicResources")
CONSUMER = {"resource": "pods", "name": "p", "uid": "uid-p"}
NEEDS_SSD = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "ssd", "operator": "Exists"}]}]}}


@pytest.mark.parametrize(
    ("node_name", "claim", "volume", "error"),
    [
        ("gone", "c", "free", 'failed to get node "gone": node "gone" not found'),
        ("n", "gone", "free", 'failed to check binding: could not find v1.PersistentVolumeClaim "default/gone"'),
        ("n", "gone", "", 'failed to check provisioning pvc: could not find v1.PersistentVolumeClaim "default/gone"'),
        ("n", "c", "gone", 'failed to check binding: could not find v1.PersistentVolume "gone"'),
        ("n", "c", "ssd", 'pv "ssd" node affinity doesn\'t match node "n": no matching NodeSelectorTerms'),
        ("n", "c", "free", 'ClaimRef got reset for pv "free"'),
    ],
)
def test_reservation_that_can_no_longer_be_bound_fails_before_its_deadline(node_name, claim, volume, error):
    claims = [with_metadata(claim_manifest("c"), namespace="default")]
    volumes = [
        manifest("PersistentVolume", "free", spec={}),
        manifest("PersistentVolume", "ssd", spec={"nodeAffinity": NEEDS_SSD}),
    ]
    lister = FakeLister({NODES: [node("n")], CLAIMS: claims, VOLUMES: volumes})
    reservation = Reservation(Decision(node_name, volumes=((claim, volume),)), Placement(node_name), deadline=NOW + 1)
    with pytest.raises(PreBindError, match=error):
        check_volumes_bound("default", reservation, lister, NOW)


def test_resource_claim_is_not_reserved_twice_for_one_pod():
    claim = {"status": {"reservedFor": [CONSUMER]}}
    assert list(plan_reservation(claim, None, stored_pod("p"), CAUSE)) == []


def test_resource_claim_that_has_the_finalizer_is_allocated_in_one_conditional_write():
    claim = {"metadata": {"name": "c", "namespace": "default", "resourceVersion": "5", "finalizers": [FINALIZER]}}
    (write,) = plan_reservation(claim, {"devices": {}}, stored_pod("p"), CAUSE)
    assert write.patch["metadata"] == {"resourceVersion": "5"}
    assert write.patch["status"] == {"reservedFor": [CONSUMER], "allocation": {"devices": {}}}
