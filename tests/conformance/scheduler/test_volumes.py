"""Volume rules that the recorded cases do not cover."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.scheduler.results import build_algorithm, simulate
from tests.support import objects
from tests.support.objects import claim_manifest, manifest, node, with_kind


def pod_with_volume(name: str, source: JsonObject, **spec: object) -> JsonObject:
    return with_kind("Pod", objects.stored_pod(name, uid=name, spec={"volumes": [{"name": "v", **source}], **spec}))


def bound_claim(name: str, mode: str) -> list[JsonObject]:
    claim = claim_manifest(name, accessModes=[mode], volumeName="disk")
    claim["metadata"] |= {"namespace": "default", "annotations": {"pv.kubernetes.io/bind-completed": "yes"}}
    return [claim, manifest("PersistentVolume", "disk", spec={})]


@pytest.mark.parametrize(
    ("source", "conflicts"),
    [
        ({"gcePersistentDisk": {"pdName": "disk"}}, True),
        ({"gcePersistentDisk": {"pdName": "disk", "readOnly": True}}, False),
        ({"awsElasticBlockStore": {"volumeID": "disk", "readOnly": True}}, True),
    ],
)
def test_pods_on_one_node_share_an_inline_disk_only_for_reading(source: JsonObject, conflicts: bool) -> None:
    algorithm = build_algorithm([with_kind("Node", node("n")), pod_with_volume("a", source, nodeName="n")])
    message = simulate(algorithm, pod_with_volume("b", source)).get("message", "")
    assert ("1 node(s) had no available disk" in message) == conflicts


def test_preemption_counts_an_exclusive_claim_once() -> None:
    source = {"persistentVolumeClaim": {"claimName": "data"}}
    objects = bound_claim("data", "ReadWriteOncePod")
    for name in "ab":
        objects += [with_kind("Node", node(name)), pod_with_volume(name, source, nodeName=name)]
    assert simulate(build_algorithm(objects), pod_with_volume("c", source, priority=1))["victims"] == ["default/a"]


@pytest.mark.parametrize(
    ("metadata", "reason"),
    [
        ({"ownerReferences": []}, "PVC default/a-v was not created for pod default/a (pod is not owner)"),
        ({"deletionTimestamp": "2026-01-01T00:00:00Z"}, 'persistentvolumeclaim "a-v" is being deleted'),
        ({"annotations": {}}, "pod has unbound immediate PersistentVolumeClaims"),
    ],
)
def test_pod_waits_while_its_ephemeral_claim_is_unusable(metadata: JsonObject, reason: str) -> None:
    claim, volume = bound_claim("a-v", "ReadWriteOnce")
    claim["metadata"] |= {"ownerReferences": [{"uid": "a", "controller": True}], **metadata}
    algorithm = build_algorithm([with_kind("Node", node("n")), claim, volume])
    result = simulate(algorithm, pod_with_volume("a", {"ephemeral": {"volumeClaimTemplate": {}}}))
    assert result["message"].startswith(f"0/1 nodes are available: {reason}.")
