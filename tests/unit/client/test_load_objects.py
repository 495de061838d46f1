"""Test the forms in which a test can pass manifests."""

import json
from datetime import UTC, datetime
from textwrap import indent

import pytest
import yaml
from kubernetes import client

from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client.manifests import load_objects
from tests.support.objects import manifest, with_kind

POD = manifest("Pod", "p")


@pytest.mark.parametrize(
    ("source", "objects"),
    [
        pytest.param({"kind": "List", "items": [POD, POD]}, [POD, POD], id="list"),
        pytest.param(with_kind("PodList", {"items": [{"metadata": {"name": "p"}}]}), [POD], id="typed list"),
        pytest.param(json.dumps(POD) * 2, [POD, POD], id="JSON stream"),
        pytest.param(json.dumps({"kind": "List", "items": [POD]}), [POD], id="list as text"),
        pytest.param(client.V1PodList(items=[client.V1Pod(metadata={"name": "p"})]), [POD], id="model"),
        pytest.param(POD | {"metadata": client.V1ObjectMeta(name="p")}, [POD], id="nested model"),
        pytest.param(
            client.EventsV1Event(event_time=datetime(2026, 1, 1, tzinfo=UTC)),
            [{"apiVersion": "events.k8s.io/v1", "kind": "Event", "eventTime": "2026-01-01T00:00:00+00:00"}],
            id="model with a group and a time",
        ),
        pytest.param(indent(yaml.safe_dump_all([POD, None, POD]), "  "), [POD, POD], id="indented YAML stream"),
    ],
)
def test_source_is_expanded_to_its_objects(source, objects):
    assert list(load_objects(source, build_builtin_table())) == objects


def test_custom_resource_may_have_a_field_with_a_python_name() -> None:
    gateway = {"apiVersion": "example.com/v1", "kind": "Gateway", "metadata": {"name": "a"}, "api_version": "2"}
    assert list(load_objects(gateway, ())) == [gateway]


@pytest.mark.parametrize("items", [[], ["10.0.0.1"]])
def test_named_object_with_items_is_not_taken_for_a_list(items: list[str]) -> None:
    obj = {"apiVersion": "example.com/v1", "kind": "AllowList", "metadata": {"name": "a"}, "items": items}
    assert list(load_objects(obj, ())) == [obj]


def test_single_line_is_read_as_a_path(tmp_path):
    (tmp_path / "pod.json").write_text(json.dumps(POD))
    assert list(load_objects(str(tmp_path), ())) == [POD]


@pytest.mark.parametrize(
    ("source", "error", "message"),
    [
        (b"{}", TypeError, "not bytes"),
        ({"api_version": "v1"}, ValueError, "pass the model, not its to_dict"),
        ({"kind": "Pod"}, ValueError, "has no apiVersion"),
        ("a: [\n", ValueError, "document 1: yaml"),
        ("- 1\n", ValueError, "document 1 is not an object"),
        ("-", ValueError, "standard input is not supported"),
    ],
)
def test_unusable_source_is_explained(source, error, message):
    with pytest.raises(error, match=message):
        list(load_objects(source, ()))
