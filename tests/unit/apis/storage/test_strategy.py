"""Test the defaults, initial status and updates of storage kinds."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import claim_manifest, with_metadata
from tests.support.strategies import (
    NOW,
    builtin_object,
    create_errors,
    create_valid,
    create_warnings,
    fields_of,
    run_create,
    run_update,
    update_errors,
    update_valid,
)


def volume(**spec: Any) -> JsonObject:
    base = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"}}
    return builtin_object("PersistentVolume", spec=base | spec)


def test_new_claim_is_pending() -> None:
    obj, errors, warnings = run_create(claim_manifest("x"))
    assert (errors, warnings) == ([], [])
    assert (obj["spec"]["volumeMode"], obj["status"]) == ("Filesystem", {"phase": "Pending"})


def test_fractional_bytes_produce_warning() -> None:
    assert create_warnings(claim_manifest("x", resources={"requests": {"storage": "500m"}})) == [
        'spec.resources.requests[storage]: fractional byte value "500m" is invalid, must be an integer'
    ]


def test_empty_claim_is_rejected() -> None:
    assert create_errors(builtin_object("PersistentVolumeClaim")) == [
        "spec.accessModes: Required value: at least 1 access mode is required",
        "spec.resources[storage]: Required value",
    ]


def test_volume_records_last_phase_transition_time() -> None:
    obj = create_valid(volume())
    assert obj["status"] == {"phase": "Pending", "lastPhaseTransitionTime": NOW}
    assert obj["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
    obj["status"]["lastPhaseTransitionTime"] = "2025-01-01T00:00:00Z"
    bound = update_valid(obj, volume() | {"status": {"phase": "Bound"}}, "status")
    assert bound["status"] == {"phase": "Bound", "lastPhaseTransitionTime": NOW}
    unchanged = update_valid(obj, volume() | {"status": {"phase": "Pending"}}, "status")
    assert unchanged["status"]["lastPhaseTransitionTime"] == "2025-01-01T00:00:00Z"


def test_volume_has_one_immutable_source() -> None:
    both = volume(csi={"driver": "d.example.com", "volumeHandle": "h"})
    assert create_errors(both) == ["spec.csi: Forbidden: may not specify more than 1 volume type"]
    old = create_valid(volume())
    assert fields_of(update_errors(old, volume(hostPath={"path": "/other"}))) == ["spec.persistentvolumesource"]
    assert update_errors(old, volume(capacity={"storage": "3Gi"})) == []


def test_storage_class_parameters_are_immutable() -> None:
    def storage_class(**fields: Any) -> JsonObject:
        return builtin_object("StorageClass", **({"provisioner": "example.com/p"} | fields))

    old = create_valid(storage_class())
    assert old["reclaimPolicy"] == "Delete"
    assert old["volumeBindingMode"] == "Immediate"
    assert update_errors(old, storage_class(allowVolumeExpansion=True)) == []
    assert update_errors(old, storage_class(parameters={"a": "b"})) == [
        'parameters: Invalid value: {"a":"b"}: field is immutable'
    ]


def test_csi_driver_gets_defaults() -> None:
    spec = create_valid(builtin_object("CSIDriver"))["spec"]
    assert (spec["attachRequired"], spec["volumeLifecycleModes"]) == (True, ["Persistent"])
    assert spec["fsGroupPolicy"] == "ReadWriteOnceWithFSType"


@pytest.mark.parametrize("kind", ["VolumeAttachment", "ResourceClaim", "APIService"])
def test_status_update_ignores_metadata_changes(kind: str) -> None:
    body = builtin_object(kind)
    update = with_metadata(body, labels={"a": "b"}, finalizers=["a/b"])
    old, _, _ = run_create(body)
    new, _ = run_update(old, update, "status")
    assert not new["metadata"].keys() & {"labels", "finalizers"}
