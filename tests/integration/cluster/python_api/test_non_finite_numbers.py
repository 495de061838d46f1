"""Test that the handle refuses NaN and infinity, which would otherwise become null."""

import math

import pytest

from kube32_sim.testing import Kube32
from tests.support.objects import config_map_manifest, deployment_manifest, named_pod


@pytest.mark.parametrize("number", [math.nan, math.inf, -math.inf])
def test_patch_refuses_a_non_finite_number(kube32: Kube32, number: float) -> None:
    kube32.create(deployment_manifest("web", 3))
    with pytest.raises(ValueError, match=r"deployment/web: spec\.replicas must be a finite number"):
        kube32.patch("deployment/web", {"spec": {"replicas": number}})
    assert kube32.get("deployment/web")["spec"]["replicas"] == 3


def test_create_names_the_item_of_a_list(kube32: Kube32) -> None:
    tolerations = ({"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": math.inf},)
    with pytest.raises(ValueError, match=r"spec\.tolerations\[0\]\.tolerationSeconds must be a finite number"):
        kube32.create(named_pod("p", tolerations=tolerations))


def test_apply_with_a_non_finite_number_applies_nothing(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match=r"Pod p: spec\.activeDeadlineSeconds must be a finite number"):
        kube32.apply([config_map_manifest("first"), named_pod("p", activeDeadlineSeconds=math.nan)])
    assert "first" not in [item["metadata"]["name"] for item in kube32.list("configmaps")]


@pytest.mark.parametrize("number", [".nan", ".inf"])
def test_apply_refuses_a_non_finite_number_in_yaml(kube32: Kube32, number: str) -> None:
    with pytest.raises(ValueError, match=r"(?i)nan|inf"):
        kube32.apply(f"apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web}}\nspec: {{replicas: {number}}}")
