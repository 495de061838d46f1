"""Storage class names and default-class annotations."""

from typing import Any

import pytest

from kube32_sim.apis.default_classes import (
    BETA_STORAGE_CLASS_ANNOTATION,
    DEFAULT_STORAGE_CLASS_KEYS,
    get_storage_class,
    is_default,
)


@pytest.mark.parametrize(
    ("annotations", "spec", "name"),
    [
        (None, {}, ""),
        (None, {"storageClassName": None}, ""),
        ({"a": "b"}, {"storageClassName": "fast"}, "fast"),
        ({BETA_STORAGE_CLASS_ANNOTATION: "slow"}, {"storageClassName": "fast"}, "slow"),
        ({BETA_STORAGE_CLASS_ANNOTATION: ""}, {"storageClassName": "fast"}, ""),
    ],
)
def test_beta_annotation_overrides_storage_class_name(
    annotations: dict[str, str] | None, spec: dict[str, Any], name: str
) -> None:
    assert get_storage_class({"metadata": {"annotations": annotations}, "spec": spec}) == name


def test_default_class_annotation_must_be_exactly_true() -> None:
    keys = DEFAULT_STORAGE_CLASS_KEYS
    assert is_default({"metadata": {"annotations": {keys[1]: "true"}}}, keys)
    assert not is_default({"metadata": {"annotations": {keys[1]: "True"}}}, keys)
    assert not is_default({"metadata": {"annotations": {keys[1]: ""}}}, keys)
    assert not is_default({"metadata": {}}, keys)
