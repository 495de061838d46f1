"""Test that a write does not take ownership of its endpoint's reset fields."""

import pytest

from kube32_sim.apimachinery.managedfields.fieldset import format_path, iter_paths
from kube32_sim.apimachinery.managedfields.update import get_field_filter
from tests.unit.apimachinery.managedfields.helpers import TABLE, resource_type_of

META = {"f:annotations": {}, "f:deletionTimestamp": {}, "f:labels": {}, "f:ownerReferences": {}}
CONTAINER = {'k:{"name":"a"}': {".": {}, "f:image": {}, "f:name": {}, "f:resources": {}, "f:resizePolicy": {}}}
FIELDS = {
    "f:metadata": {**META, "f:name": {}, "f:uid": {}, "f:generation": {}},
    "f:spec": {"f:containers": CONTAINER, "f:ephemeralContainers": CONTAINER, "f:finalizers": {}},
    "f:status": {"f:certificate": {}, "f:conditions": {}},
}
ALL_META = [f".metadata.{name[2:]}" for name in META]
STATUS = [".status.certificate", ".status.conditions"]


def ownable_paths(kind: str, subresource: str) -> list[str]:
    fields = get_field_filter(resource_type_of(kind), subresource).apply(FIELDS)
    return [format_path(path) for path in iter_paths(fields) if "containers" not in format_path(path).lower()]


@pytest.mark.parametrize(
    ("kind", "subresource", "expected"),
    [
        ("ConfigMap", "", [*ALL_META, ".spec.finalizers", *STATUS]),
        ("Pod", "", [*ALL_META, ".spec.finalizers"]),
        ("Pod", "status", [".metadata.annotations", ".metadata.labels", *STATUS]),
        ("Deployment", "status", [name for name in ALL_META if "labels" not in name] + STATUS),
        ("StatefulSet", "status", ALL_META + STATUS),
        ("Node", "", [*ALL_META, ".spec.finalizers"]),
        ("Node", "status", ALL_META + STATUS),
        ("Namespace", "", [*ALL_META, ".spec.finalizers"]),
        ("Namespace", "status", ALL_META + STATUS),
        ("Namespace", "finalize", [*ALL_META, ".spec.finalizers"]),
        ("CertificateSigningRequest", "", ALL_META),
        ("CertificateSigningRequest", "status", [*ALL_META, ".status.certificate"]),
        ("CertificateSigningRequest", "approval", [*ALL_META, ".status.conditions"]),
        ("APIService", "status", STATUS),
        ("CustomResourceDefinition", "status", STATUS),
        ("FlowSchema", "status", STATUS),
        ("PriorityLevelConfiguration", "status", STATUS),
        ("ValidatingAdmissionPolicy", "status", STATUS),
        ("VolumeAttachment", "status", STATUS),
        ("ServiceCIDR", "", [*ALL_META, ".spec.finalizers"]),
        ("ServiceCIDR", "status", STATUS),
        ("Pod", "ephemeralcontainers", [*ALL_META, ".spec.finalizers", *STATUS]),
        ("Pod", "resize", [*ALL_META, ".spec.finalizers", *STATUS]),
    ],
)
def test_field_filter_excludes_reset_fields(kind, subresource, expected):
    assert sorted(ownable_paths(kind, subresource)) == sorted(expected)


def test_status_subresource_separates_spec_and_status_ownership():
    for resource_type in TABLE:
        if resource_type.get_subresource("status") is None:
            continue
        assert "f:status" not in get_field_filter(resource_type, "").apply(FIELDS), resource_type.kind
        assert "f:spec" not in get_field_filter(resource_type, "status").apply(FIELDS), resource_type.kind
