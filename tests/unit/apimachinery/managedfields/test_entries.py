"""Test the encoding of managedFields entries."""

from kube32_sim.apimachinery.managedfields.entries import decode_managed_fields, encode_managed_fields
from tests.unit.apimachinery.managedfields.helpers import T1, T2


def test_entries_are_sorted_by_operation_time_manager_version_and_subresource():
    keys = ("operation", "time", "manager", "apiVersion", "subresource")
    rows = [
        ("Apply", T1, "z", "v2", "status"),
        ("Apply", T2, "a", "v2", "status"),
        ("Update", T1, "z", "v2", "status"),
        ("Update", T2, "a", "v2", "status"),
        ("Update", T2, "b", "v1", "status"),
        ("Update", T2, "b", "v2", "scale"),
        ("Update", T2, "b", "v2", "status"),
    ]
    fields = {"fieldsType": "FieldsV1", "fieldsV1": {"f:spec": {}}}
    entries = [dict(zip(keys, row, strict=True)) | fields for row in rows]
    assert encode_managed_fields(decode_managed_fields(entries[::-1])) == entries
