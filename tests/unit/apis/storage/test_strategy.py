"""Test the defaults, initial status and updates of storage, policy and autoscaling kinds."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import claim_manifest
from tests.support.strategies import NOW, create_errors, run_create, run_update, update_errors


def manifest(api_version: str, kind: str, **fields: Any) -> JsonObject:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "x"}} | fields


def volume(**spec: Any) -> JsonObject:
    base = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"}}
    return manifest("v1", "PersistentVolume", spec=base | spec)


def test_new_claim_is_pending() -> None:
    obj, errors, warnings = run_create(claim_manifest("x"))
    assert (errors, warnings) == ([], [])
    assert (obj["spec"]["volumeMode"], obj["status"]) == ("Filesystem", {"phase": "Pending"})


def test_fractional_bytes_produce_warning() -> None:
    assert run_create(claim_manifest("x", resources={"requests": {"storage": "500m"}}))[2] == [
        'spec.resources.requests[storage]: fractional byte value "500m" is invalid, must be an integer'
    ]


def test_invalid_claims_are_rejected() -> None:
    assert create_errors(manifest("v1", "PersistentVolumeClaim")) == [
        "spec.accessModes: Required value: at least 1 access mode is required",
        "spec.resources[storage]: Required value",
    ]
    assert create_errors(claim_manifest("x", accessModes=["Odd"])) == [
        'spec.accessModes: Unsupported value: "Odd": supported values: "ReadOnlyMany", "ReadWriteMany", '
        '"ReadWriteOnce", "ReadWriteOncePod"'
    ]


def test_only_bound_claim_can_grow() -> None:
    old = run_create(claim_manifest("x"))[0]
    larger = claim_manifest("x", resources={"requests": {"storage": "2Gi"}})
    assert [error.field for error in run_update(old, larger)[1]] == ["spec"]
    assert run_update(old, claim_manifest("x", volumeName="pv"))[1] == []
    old["status"] = {"phase": "Bound", "capacity": {"storage": "1Gi"}}
    assert run_update(old, larger)[1] == []
    smaller = claim_manifest("x", resources={"requests": {"storage": "1Mi"}})
    assert [error.field for error in run_update(old, smaller)[1]] == ["spec.resources.requests.storage"]


def test_volume_records_last_phase_transition_time() -> None:
    obj, errors, _ = run_create(volume())
    assert errors == []
    assert obj["status"] == {"phase": "Pending", "lastPhaseTransitionTime": NOW}
    assert obj["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
    obj["status"]["lastPhaseTransitionTime"] = "2025-01-01T00:00:00Z"
    bound, _ = run_update(obj, volume() | {"status": {"phase": "Bound"}}, "status")
    assert bound["status"] == {"phase": "Bound", "lastPhaseTransitionTime": NOW}
    unchanged, _ = run_update(obj, volume() | {"status": {"phase": "Pending"}}, "status")
    assert unchanged["status"]["lastPhaseTransitionTime"] == "2025-01-01T00:00:00Z"


def test_volume_has_one_immutable_source() -> None:
    both = volume(csi={"driver": "d.example.com", "volumeHandle": "h"})
    assert create_errors(both) == ["spec.csi: Forbidden: may not specify more than 1 volume type"]
    old = run_create(volume())[0]
    assert [error.field for error in run_update(old, volume(hostPath={"path": "/other"}))[1]] == [
        "spec.persistentvolumesource"
    ]
    assert run_update(old, volume(capacity={"storage": "3Gi"}))[1] == []


def test_storage_class_parameters_are_immutable() -> None:
    def storage_class(**fields: Any) -> JsonObject:
        return manifest("storage.k8s.io/v1", "StorageClass", **({"provisioner": "example.com/p"} | fields))

    old, errors, _ = run_create(storage_class())
    assert (errors, old["reclaimPolicy"], old["volumeBindingMode"]) == ([], "Delete", "Immediate")
    assert run_update(old, storage_class(allowVolumeExpansion=True))[1] == []
    assert update_errors(old, storage_class(parameters={"a": "b"})) == [
        'parameters: Invalid value: {"a":"b"}: field is immutable'
    ]


def test_csi_driver_gets_defaults() -> None:
    spec = run_create(manifest("storage.k8s.io/v1", "CSIDriver"))[0]["spec"]
    assert (spec["attachRequired"], spec["volumeLifecycleModes"]) == (True, ["Persistent"])
    assert spec["fsGroupPolicy"] == "ReadWriteOnceWithFSType"


def test_disruption_budget_is_validated_and_starts_with_zero_status() -> None:
    def budget(**spec: Any) -> JsonObject:
        return manifest("policy/v1", "PodDisruptionBudget", spec=spec)

    obj, errors, _ = run_create(budget(minAvailable="50%"))
    assert errors == []
    assert obj["status"] == {"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0}
    assert run_create(budget(maxUnavailable="101%"))[1] != []
    assert [e.message.rpartition(": ")[2] for e in run_create(budget(minAvailable=1, maxUnavailable=1))[1]] == [
        "minAvailable and maxUnavailable cannot be both set"
    ]
    assert run_update(obj, budget(minAvailable=2))[0]["metadata"]["generation"] == 2


def test_autoscaler_defaults_to_cpu_utilization() -> None:
    reference = {"kind": "Deployment", "name": "web", "apiVersion": "apps/v1"}
    spec = {"maxReplicas": 3, "scaleTargetRef": reference, "behavior": {"scaleUp": {}}}
    obj, errors, _ = run_create(manifest("autoscaling/v2", "HorizontalPodAutoscaler", spec=spec))
    assert errors == []
    assert obj["spec"]["minReplicas"] == 1
    target = {"type": "Utilization", "averageUtilization": 80}
    assert obj["spec"]["metrics"] == [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    assert obj["spec"]["behavior"]["scaleUp"]["policies"] == [
        {"type": "Pods", "value": 4, "periodSeconds": 15},
        {"type": "Percent", "value": 100, "periodSeconds": 15},
    ]
    invalid = manifest("autoscaling/v2", "HorizontalPodAutoscaler", spec={"minReplicas": 5, "maxReplicas": 3})
    assert create_errors(invalid) == [
        "spec.maxReplicas: Invalid value: 3: must be greater than or equal to `minReplicas`",
        "spec.scaleTargetRef.kind: Required value",
        "spec.scaleTargetRef.name: Required value",
        'spec.scaleTargetRef.apiVersion: Invalid value: "": apiVersion must specify API group',
    ]


@pytest.mark.parametrize(
    ("api_version", "kind"), [("storage.k8s.io/v1", "VolumeAttachment"), ("resource.k8s.io/v1", "ResourceClaim")]
)
def test_status_update_ignores_metadata_changes(api_version: str, kind: str) -> None:
    body = manifest(api_version, kind)
    update = body | {"metadata": {"name": "x", "labels": {"a": "b"}, "finalizers": ["a/b"]}}
    metadata = run_update(run_create(body)[0], update, "status")[0]["metadata"]
    assert not metadata.keys() & {"labels", "finalizers"}
