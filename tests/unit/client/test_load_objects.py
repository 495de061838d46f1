"""Test the forms in which a test can pass manifests."""

from __future__ import annotations

import json
from textwrap import indent

import pytest
import yaml

from kube32_sim.client.manifests import load_objects
from tests.support.objects import manifest, with_kind

POD = manifest("Pod", "p")


@pytest.mark.parametrize(
    ("source", "objects"),
    [
        pytest.param({"kind": "List", "items": [POD, POD]}, [POD, POD], id="list"),
        pytest.param(with_kind("PodList", {"items": [{"metadata": {"name": "p"}}]}), [POD], id="typed list"),
        pytest.param(json.dumps(POD) * 2, [POD, POD], id="JSON stream"),
        pytest.param(indent(yaml.safe_dump_all([POD, None, POD]), "  "), [POD, POD], id="indented YAML stream"),
    ],
)
def test_source_is_expanded_to_its_objects(source, objects):
    assert list(load_objects(source, ())) == objects


def test_custom_resource_may_have_a_field_with_a_python_name() -> None:
    gateway = {"apiVersion": "example.com/v1", "kind": "Gateway", "metadata": {"name": "a"}, "api_version": "2"}
    assert list(load_objects(gateway, ())) == [gateway]


@pytest.mark.parametrize("items", [[], ["10.0.0.1"]])
def test_named_object_with_items_is_not_taken_for_a_list(items: list[str]) -> None:
    obj = {"apiVersion": "example.com/v1", "kind": "AllowList", "metadata": {"name": "a"}, "items": items}
    assert list(load_objects(obj, ())) == [obj]
