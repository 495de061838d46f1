"""Test the decoding of stored objects."""

import pytest

from tests.support.stores import MakeStore

ENTRIES = [{"manager": "test", "fieldsV1": {"f:data": {}}}]


@pytest.mark.parametrize("managed", [{}, {"managedFields": ENTRIES}])
async def test_copy_can_omit_only_the_managed_fields(make_store: MakeStore, managed: dict[str, object]) -> None:
    metadata = {"name": "a", **managed, "namespace": "d", "uid": "a", "annotations": {"a": ',"managedFields":['}}
    obj = {"metadata": metadata, "template": {"name": "b", "managedFields": ENTRIES}}
    stored = (await make_store().create(("", "configmaps"), "d/a", obj)).stored
    expected = stored.copy()
    expected["metadata"].pop("managedFields", None)
    assert stored.copy_without_managed_fields() == expected
