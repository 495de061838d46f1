"""Validation and conversion of custom resources that have a scale subresource."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.resource_types import build_resource_types
from kube32_sim.apis.apiextensions.version import CrdState
from kube32_sim.apis.autoscaling.scale import UNSET_REPLICAS, apply_scale, to_scale
from tests.support.crds import ANY_OBJECT_SCHEMA, definition, version

PATHS = {
    "specReplicasPath": ".spec.workers",
    "statusReplicasPath": ".status.workers",
    "labelSelectorPath": ".status.selector",
}


def widget_type() -> ResourceType:
    scaled = definition(
        "widgets", "Widget", version(schema=ANY_OBJECT_SCHEMA, subresources={"status": {}, "scale": PATHS})
    )
    return build_resource_types(scaled, CrdState("widgets.example.com"))[0]


def widget(spec: Any, status: Any = None) -> JsonObject:
    return {"metadata": {"name": "a"}, "spec": spec, "status": status or {}}


@pytest.mark.parametrize(
    ("spec", "status", "message"),
    [
        ({"workers": -1}, {}, ".spec.workers: Invalid value: -1: should be a non-negative integer"),
        (
            {"workers": 1 << 31},
            {},
            ".spec.workers: Invalid value: 2147483648: should be less than or equal to 2147483647",
        ),
        (
            {"workers": "x"},
            {},
            ".spec.workers: Invalid value: 0: .spec.workers accessor error: x is of the type string, expected int64",
        ),
        (
            {"workers": None},
            {},
            ".spec.workers: Invalid value: 0: .spec.workers accessor error: <nil> is of the type <nil>, expected int64",
        ),
        ({}, {"workers": -1}, ".status.workers: Invalid value: -1: should be a non-negative integer"),
        (
            {},
            {"selector": {"a": "b"}},
            '.status.selector: Invalid value: "": .status.selector accessor error: map[a:b] is of the type '
            "map[string]interface {}, expected string",
        ),
        (
            ["x"],
            {},
            ".spec.workers: Invalid value: 0: .spec.workers accessor error: [x] is of the type []interface {}, "
            "expected map[string]interface{}",
        ),
    ],
)
def test_invalid_replicas_or_selector_is_rejected(spec: Any, status: Any, message: str) -> None:
    custom = widget_type().custom
    assert custom is not None
    assert [str(error) for error in custom.validate(widget(spec, status), None)] == [message]
    wrong_status = message.startswith(".status")
    assert bool(custom.validate(widget(spec, status), None, only_status=True)) == wrong_status


def test_object_without_replicas_is_valid_but_has_no_scale() -> None:
    custom = widget_type().custom
    assert custom is not None
    assert custom.validate(widget({}), None) == []
    assert custom.validate(widget(None), None) == []
    with pytest.raises(ApiError, match="the spec replicas field"):
        to_scale(widget_type(), widget({}))


@pytest.mark.parametrize("spec", [{}, None])
def test_scale_update_sets_missing_replicas(spec: Any) -> None:
    obj = widget(spec)
    scale = to_scale(widget_type(), obj, UNSET_REPLICAS)
    scale["spec"]["replicas"] = 3
    assert apply_scale(widget_type(), obj, scale)["spec"] == {"workers": 3}


def test_scale_update_requires_replicas() -> None:
    with pytest.raises(ApiError) as caught:
        apply_scale(widget_type(), widget({}), to_scale(widget_type(), widget({}), UNSET_REPLICAS))
    assert (caught.value.code, caught.value.message) == (400, 'the spec replicas field ".spec.workers" cannot be empty')


def test_to_scale_rejects_non_integer_replicas() -> None:
    with pytest.raises(ApiError, match=r"x is of the type string, expected int64"):
        to_scale(widget_type(), widget({"workers": "x"}))
