"""Test the reconcile keys of workload controllers."""

import pytest
from kube32_controllers.common.util.pod_control import WorkloadKey


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("default/web", WorkloadKey("default", "web")),
        ("default/web/1", WorkloadKey("default", "web", deleted_uid="1")),
        ("default/web/1/2", WorkloadKey("default", "web", deleted_uid="1/2")),  # An owner reference can have any UID.
        ("default//web-0", WorkloadKey("default", pod_name="web-0")),
    ],
)
def test_workload_key_converts_to_and_from_text(text, key):
    assert WorkloadKey.parse(text) == key
    assert str(key) == text
