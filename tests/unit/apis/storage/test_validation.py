"""Test the validation of volumes, claims, storage classes and CSI objects."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import claim_manifest
from tests.support.strategies import (
    builtin_object,
    create_errors,
    create_valid,
    create_warnings,
    update_errors,
    update_valid,
)
from tests.support.validation_messages import BAD_NAME_PART, BAD_SUBDOMAIN

MODE_IMMUTABLE = 'volumeMode: Invalid value: "Block": field is immutable'
CSI = {"driver": "d.example.com", "volumeHandle": "h"}


def volume(**spec: Any) -> JsonObject:
    base = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}}
    given = {key: value for key, value in (base | spec).items() if value is not None}
    return builtin_object("PersistentVolume", spec=given)


def sized(size: str) -> JsonObject:
    return {"requests": {"storage": size}}


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (
            volume(accessModes=None, capacity=None),
            [
                "spec.accessModes: Required value",
                "spec.capacity: Required value",
                'spec.capacity: Unsupported value: null: supported values: "storage"',
                "spec: Required value: must specify a volume type",
            ],
        ),
        (
            volume(accessModes=["ReadWriteOncePod", "ReadOnlyMany"], capacity={"storage": "-1"}, csi=CSI),
            [
                "spec.accessModes: Forbidden: may not use ReadWriteOncePod with other access modes",
                "spec.capacity[storage]: Invalid value: -1: must be a valid resource quantity",
                'spec.capacity[storage]: Invalid value: "-1": must be greater than zero',
            ],
        ),
        (
            volume(hostPath={"path": "/a/../b", "type": "Odd"}),
            [
                "spec.hostPath.path: Invalid value: \"/a/../b\": must not contain '..'",
                'spec.hostPath.type: Unsupported value: "Odd": supported values: "", "BlockDevice", "CharDevice", '
                '"Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket"',
            ],
        ),
        (
            volume(hostPath={"path": "//"}, persistentVolumeReclaimPolicy="Recycle"),
            ["spec.persistentVolumeReclaimPolicy: Forbidden: may not be 'recycle' for a hostPath mount of '/'"],
        ),
        (
            volume(csi={"nodePublishSecretRef": {"name": "s"}}),
            [
                "spec.csi.driver: Required value",
                "spec.csi.volumeHandle: Required value",
                "spec.csi.nodePublishSecretRef.namespace: Required value",
            ],
        ),
        (
            volume(nfs={}),
            [
                "spec.nfs.server: Required value",
                "spec.nfs.path: Required value",
                'spec.nfs.path: Invalid value: "": must be an absolute path',
            ],
        ),
        (
            volume(gcePersistentDisk={"pdName": "d", "partition": 300}),
            ["spec.persistentDisk.partition: Invalid value: 300: must be between 1 and 255, inclusive"],
        ),
        (
            volume(fc={"targetWWNs": ["w"]}, flexVolume={"driver": "d", "options": {"k8s.io/a": "b"}}),
            [
                "spec.fc.lun: Required value: lun is required if targetWWNs is specified",
                'spec.flexVolume.options[k8s.io/a]: Invalid value: "k8s.io/a": kubernetes.io and k8s.io namespaces are '
                "reserved",
            ],
        ),
        (
            volume(iscsi={"targetPortal": "t" * 64, "iqn": "odd", "initiatorName": "q", "lun": 256, "secretRef": {}}),
            [
                f'spec.iscsi.targetportal: Invalid value: "{"t" * 64}": Total length of <volume name>:'
                "<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.",
                'spec.iscsi.iqn: Invalid value: "odd": must be valid format',
                "spec.iscsi.lun: Invalid value: 256: must be between 0 and 255, inclusive",
                "spec.iscsi.secretRef.name: Required value",
                'spec.iscsi.initiatorname: Invalid value: "q": must be valid format',
            ],
        ),
        (
            volume(glusterfs={"endpoints": "e", "path": "p", "endpointsNamespace": ""}),
            [
                'spec.glusterfs.endpointsNamespace: Invalid value: "": if the endpointnamespace is set, it must be a '
                "valid namespace name"
            ],
        ),
        (
            volume(azureFile={"secretName": "s", "shareName": "s", "secretNamespace": ""}),
            ["spec.azureFile.secretNamespace: Required value"],
        ),
        (
            volume(cinder={"volumeID": "v", "secretRef": {"name": "s"}}),
            ["spec.cinder.secretRef.namespace: Required value"],
        ),
        (
            volume(storageos={"volumeName": "v", "secretRef": {}}),
            ["spec.storageos.secretRef.name: Required value", "spec.storageos.secretRef.namespace: Required value"],
        ),
        (
            volume(local={"path": "/x"}),
            ["spec.nodeAffinity: Required value: Local volume requires node affinity"],
        ),
        (
            volume(csi=CSI, nodeAffinity={}),
            ["spec.nodeAffinity.required: Required value: must specify required node constraints"],
        ),
        (
            volume(hostPath={"path": "/x"}, volumeAttributesClassName=""),
            [
                "spec.volumeAttributesClassName: Required value: an empty string is disallowed",
                "spec.csi: Required value: has to be specified when using volumeAttributesClassName",
            ],
        ),
        (
            claim_manifest("o", accessModes=["Odd"], resources=sized("0"), storageClassName="A_B", volumeMode="Odd"),
            [
                'spec.accessModes: Unsupported value: "Odd": supported values: "ReadOnlyMany", "ReadWriteMany", '
                '"ReadWriteOnce", "ReadWriteOncePod"',
                'spec.resources[storage]: Invalid value: "0": must be greater than zero',
                f'spec.storageClassName: Invalid value: "A_B": {BAD_SUBDOMAIN}',
                'spec.volumeMode: Unsupported value: "Odd": supported values: "Block", "Filesystem"',
            ],
        ),
        (
            claim_manifest("o", dataSourceRef={"kind": "Pod", "name": "p"}),
            [
                "spec.dataSource: Invalid value: \"Pod\": must be 'PersistentVolumeClaim' when referencing the default "
                "apiGroup",
                "spec.dataSourceRef: Invalid value: \"Pod\": must be 'PersistentVolumeClaim' when referencing the "
                "default apiGroup",
            ],
        ),
        (
            claim_manifest(
                "o",
                dataSource={"kind": "PersistentVolumeClaim", "name": "a"},
                dataSourceRef={"kind": "PersistentVolumeClaim", "name": "b"},
            ),
            ["spec: Invalid value: {}: must match dataSourceRef"],
        ),
        (builtin_object("StorageClass"), ["provisioner: Required value"]),
        (
            builtin_object("StorageClass", provisioner="a b", reclaimPolicy="Recycle", volumeBindingMode="Odd"),
            [
                f'provisioner: Invalid value: "a b": {BAD_NAME_PART}',
                'reclaimPolicy: Unsupported value: "Recycle": supported values: "Delete", "Retain"',
                'volumeBindingMode: Unsupported value: "Odd": supported values: "Immediate", "WaitForFirstConsumer"',
            ],
        ),
        (
            builtin_object(
                "StorageClass",
                provisioner="p",
                allowedTopologies=[{"matchLabelExpressions": [{"key": "z", "values": []}]}],
            ),
            ["allowedTopologies[0].matchLabelExpressions[0].values: Required value"],
        ),
        (
            builtin_object("VolumeAttributesClass"),
            ["driverName: Required value", "parameters: Required value: must contain at least one key/value pair"],
        ),
        (
            builtin_object("VolumeAttachment", spec={"source": {}}),
            [
                "spec.attacher: Required value",
                "spec.source: Required value: must specify exactly one of inlineVolumeSpec and persistentVolumeName",
                f'spec.nodeName: Invalid value: "": {BAD_SUBDOMAIN}',
            ],
        ),
        (
            builtin_object(
                "CSIDriver",
                spec={
                    "fsGroupPolicy": "Odd",
                    "volumeLifecycleModes": ["Odd"],
                    "tokenRequests": [{"audience": "a", "expirationSeconds": 5}, {"audience": "a"}],
                },
            ),
            [
                'spec.fsGroupPolicy: Unsupported value: "Odd": supported values: "File", "None", '
                '"ReadWriteOnceWithFSType"',
                "spec.tokenRequests[0].expirationSeconds: Invalid value: 5: may not specify a duration less than 10 "
                "minutes",
                'spec.tokenRequests[1].audience: Duplicate value: "a"',
                'spec.volumeLifecycleModes: Unsupported value: "Odd": supported values: "Persistent", "Ephemeral"',
            ],
        ),
        (
            builtin_object("CSINode", spec={"drivers": [{"name": "d", "nodeID": "", "allocatable": {"count": -1}}]}),
            [
                "spec.drivers[0].nodeID: Required value",
                "spec.drivers[0].allocatable.count: Invalid value: -1: must be greater than or equal to 0",
            ],
        ),
        (
            builtin_object("CSIStorageCapacity", storageClassName="", capacity="-1"),
            [
                f'storageClassName: Invalid value: "": {BAD_SUBDOMAIN}',
                'capacity: Invalid value: "-1": must be greater than or equal to 0',
            ],
        ),
    ],
)
def test_create_reports_expected_field_errors(body: JsonObject, expected: list[str]) -> None:
    assert create_errors(body) == expected


def volume_attachment(node: str) -> JsonObject:
    spec = {"attacher": "d", "nodeName": node, "source": {"persistentVolumeName": "v"}}
    return builtin_object("VolumeAttachment", spec=spec)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (
            volume(csi=CSI),
            volume(csi=CSI | {"volumeHandle": "other"}, volumeMode="Block"),
            [
                "spec.persistentvolumesource: Forbidden: spec.persistentvolumesource is immutable after creation",
                'volumeMode: Invalid value: "Block": field is immutable',
            ],
        ),
        (
            volume(csi=CSI),
            volume(csi=CSI | {"controllerExpandSecretRef": {"name": "s", "namespace": "n"}}),
            [],
        ),
        (
            builtin_object("StorageClass", provisioner="p", parameters={"a": "b"}),
            builtin_object(
                "StorageClass", provisioner="q", reclaimPolicy="Retain", volumeBindingMode="WaitForFirstConsumer"
            ),
            [
                "parameters: Invalid value: null: field is immutable",
                'provisioner: Invalid value: "q": field is immutable',
                'reclaimPolicy: Invalid value: "Retain": field is immutable',
                'volumeBindingMode: Invalid value: "WaitForFirstConsumer": field is immutable',
            ],
        ),
        (
            builtin_object("VolumeAttributesClass", driverName="d", parameters={"a": "b"}),
            builtin_object("VolumeAttributesClass", driverName="e", parameters={"a": "c"}),
            [
                "driverName: Forbidden: updates to driverName are forbidden.",
                "parameters: Forbidden: updates to parameters are forbidden.",
            ],
        ),
        (
            volume_attachment("n"),
            volume_attachment("m"),
            [
                'spec: Invalid value: {"Attacher":"d","Source":{"PersistentVolumeName":"v","InlineVolumeSpec":null},'
                '"NodeName":"m"}: field is immutable'
            ],
        ),
        (
            builtin_object("CSIDriver", spec={}),
            builtin_object("CSIDriver", spec={"attachRequired": False}),
            ["spec.attachedRequired: Invalid value: false: field is immutable"],
        ),
    ],
)
def test_update_rejects_immutable_field_changes(before: JsonObject, after: JsonObject, expected: list[str]) -> None:
    assert update_errors(create_valid(before), after) == expected


SPEC_IMMUTABLE = (
    "spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for "
    "bound claims"
)


@pytest.mark.parametrize(
    ("status", "spec", "expected"),
    [
        ({"phase": "Pending"}, {"volumeName": "v"}, []),
        ({"phase": "Pending"}, {"storageClassName": "fast"}, []),
        ({"phase": "Pending"}, {"resources": sized("2Gi")}, [SPEC_IMMUTABLE]),
        ({"phase": "Bound"}, {"resources": sized("2Gi")}, []),
        ({"phase": "Bound", "capacity": {"storage": "1Gi"}}, {"resources": sized("2Gi")}, []),
        ({"phase": "Bound"}, {"resources": sized("2Gi") | {"limits": {"storage": "3Gi"}}}, [SPEC_IMMUTABLE]),
        ({"phase": "Bound"}, {"accessModes": ["ReadOnlyMany"]}, [SPEC_IMMUTABLE]),
        (
            {"phase": "Bound", "capacity": {"storage": "1Gi"}},
            {"resources": sized("512Mi")},
            ["spec.resources.requests.storage: Forbidden: field can not be less than status.capacity"],
        ),
        ({"phase": "Bound", "capacity": {"storage": "256Mi"}}, {"resources": sized("512Mi")}, []),
        ({"phase": "Bound"}, {"volumeAttributesClassName": "gold"}, []),
        (
            {"phase": "Bound"},
            {"volumeMode": "Block"},
            [SPEC_IMMUTABLE, MODE_IMMUTABLE],
        ),
    ],
)
def test_allowed_claim_updates_depend_on_phase(status: JsonObject, spec: JsonObject, expected: list[str]) -> None:
    old = create_valid(claim_manifest("o")) | {"status": status}
    assert update_errors(old, claim_manifest("o", **spec)) == expected


def test_unsupported_data_source_is_dropped() -> None:
    spec = create_valid(claim_manifest("o", dataSource={"kind": "Pod", "name": "p"}))["spec"]
    assert "dataSource" not in spec
    assert "dataSourceRef" not in spec


def test_deprecated_volume_fields_produce_warnings() -> None:
    body = volume(rbd={"monitors": ["m"], "image": "i"}, persistentVolumeReclaimPolicy="Recycle")
    assert create_warnings(body) == [
        "spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the recommended "
        "approach is to use dynamic provisioning.",
        "spec.rbd: deprecated in v1.28, non-functional in v1.31+",
    ]


def test_attach_error_message_length_is_limited() -> None:
    old = create_valid(volume_attachment("n"))
    report = volume_attachment("n") | {"status": {"attached": False, "attachError": {"message": "x" * 1025}}}
    assert update_errors(old, report, "status") == [
        "status.attachError.message: Too long: may not be more than 262144 bytes"
    ]


@pytest.mark.parametrize(
    ("source", "added"),
    [
        ({"hostPath": {"path": "/x"}}, {"type": ""}),
        ({"rbd": {"monitors": ["m"], "image": "i"}}, {"pool": "rbd", "user": "admin", "keyring": "/etc/ceph/keyring"}),
        ({"iscsi": {"targetPortal": "t", "iqn": "iqn.2001-04.a:b", "lun": 1}}, {"iscsiInterface": "default"}),
    ],
)
def test_volume_sources_get_defaults(source: JsonObject, added: JsonObject) -> None:
    kind = next(iter(source))
    assert create_valid(volume(**source))["spec"][kind] == source[kind] | added


def test_empty_status_defaults_to_pending() -> None:
    for body in (claim_manifest("o"), volume(csi=CSI)):
        old = create_valid(body) | {"status": {"phase": "Bound"}}
        assert update_valid(old, body | {"status": {}}, "status")["status"]["phase"] == "Pending"
