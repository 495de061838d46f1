"""The official Python client, which rejects missing required fields, can read everything that our components write."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import orjson
import pytest
from kubernetes import client

from kube32_sim import Cluster
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.options import PROFILES
from tests.support.http import Http

OBJECTS = Path(__file__).with_name("everything.yaml")


def find_model(resource_type: ResourceType) -> str | None:
    """Return the name of the client's class for a type, or None if the type is not part of Kubernetes."""
    if resource_type.group.endswith("kube32.io"):
        return None
    name = resource_type.version.capitalize() + resource_type.kind
    group = (resource_type.group.partition(".")[0] or "core").capitalize()
    return next((model for model in (group + name, name) if hasattr(client, model)), None)


def list_everything(http: Http) -> Iterator[tuple[str, JsonObject]]:
    for resource_type in build_builtin_table():
        model = find_model(resource_type)
        if model is not None and "list" in resource_type.verbs:
            root = "apis" if resource_type.group else "api"
            for obj in http.get(f"/{root}/{resource_type.api_version}/{resource_type.plural}")["items"]:
                yield model, obj


def fails_on_a_real_cluster_too(model: str, obj: JsonObject, profile: str) -> bool:
    # The client requires eventTime, which only kube-scheduler sets.
    is_from_scheduler = profile == "kubernetes" and obj.get("reportingController") == "default-scheduler"
    return model == "EventsV1Event" and not is_from_scheduler


@pytest.mark.slow
@pytest.mark.parametrize("profile", PROFILES)
def test_every_object_passes_the_clients_validation(profile: str) -> None:
    with Cluster(profile=profile, board="linux", clock="virtual") as cluster:
        cluster.apply(OBJECTS)
        cluster.advance("90s")
        with closing(Http(cluster.url)) as http:
            objects = list(list_everything(http))
    assert {"CoreV1Event", "V1EndpointSlice", "V1Node", "V1Pod"} <= {model for model, _ in objects}

    failures = []
    with client.ApiClient() as api:
        for model, obj in objects:
            try:
                api.deserialize(orjson.dumps(obj).decode(), model, "application/json")
            except ValueError as error:
                if not fails_on_a_real_cluster_too(model, obj, profile):
                    failures.append(f"{model} {obj['metadata']['name']}: {error}")
    assert failures == []
