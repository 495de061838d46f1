"""Test the forms in which a test can pass manifests."""

from __future__ import annotations

import json
from textwrap import indent

import pytest
import yaml

from kube32_sim.client.manifests import load_objects
from tests.support.objects import manifest, with_kind

POD = manifest("Pod", "p")
ALLOW_LIST = manifest("AllowList", "a", items=["x"])


@pytest.mark.parametrize(
    ("source", "objects"),
    [
        pytest.param({"kind": "List", "items": [POD, POD]}, [POD, POD], id="list"),
        pytest.param(with_kind("PodList", {"items": [{"metadata": {"name": "p"}}]}), [POD], id="typed list"),
        pytest.param(ALLOW_LIST, [ALLOW_LIST], id="named object with items"),
        pytest.param(json.dumps(POD) * 2, [POD, POD], id="JSON stream"),
        pytest.param(indent(yaml.safe_dump_all([POD, None, POD]), "  "), [POD, POD], id="indented YAML stream"),
    ],
)
def test_source_is_expanded_to_its_objects(source, objects):
    assert list(load_objects(source, ())) == objects
