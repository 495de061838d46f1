"""Test that the fixture accepts the models of the official client and of kubernetes_asyncio."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest
from kubernetes import client as official
from kubernetes_asyncio import client as asynchronous

from kube32_sim import Cluster
from kube32_sim.testing import Kube32, matching


@pytest.fixture(params=[official, asynchronous], ids=["kubernetes", "kubernetes_asyncio"])
def models(request: pytest.FixtureRequest) -> Any:
    return request.param


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="virtual", nodes=0, controllers="none") as started:
        yield started


def build_pod_spec(models: Any) -> Any:
    return models.V1PodSpec(restart_policy="Never", containers=[models.V1Container(name="main", image="etl:1")])


def test_api_version_and_kind_follow_from_the_class(cluster: Kube32, models: Any) -> None:
    metadata = models.V1ObjectMeta(name="etl")
    template = models.V1PodTemplateSpec(spec=build_pod_spec(models))
    job = models.V1Job(metadata=metadata, spec=models.V1JobSpec(template=template, backoff_limit=0))
    event = models.CoreV1Event(
        metadata=metadata,
        involved_object=models.V1ObjectReference(namespace="default"),
        last_timestamp=datetime(2026, 1, 2, tzinfo=UTC),
    )
    maps = models.V1ConfigMapList(items=[models.V1ConfigMap(metadata=metadata, data={"snake_case": "kept"})])
    assert cluster.apply([job, event, maps]) == matching(
        [
            {"apiVersion": "batch/v1", "kind": "Job", "spec": {"backoffLimit": 0}},
            {"apiVersion": "v1", "kind": "Event", "lastTimestamp": "2026-01-02T00:00:00Z"},
            {"kind": "ConfigMap", "data": {"snake_case": "kept"}},
        ]
    )


async def test_every_method_that_takes_an_object_accepts_models(cluster: Kube32, models: Any) -> None:
    spec = build_pod_spec(models)
    await cluster.aio.create(models.V1Pod(metadata=models.V1ObjectMeta(name="a"), spec=spec))
    cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "b"}, "spec": spec})
    labeled = models.V1Pod(metadata=models.V1ObjectMeta(labels={"app": "etl"}))
    cluster.patch("pod/a", labeled)
    cluster.assert_object("pod/a", labeled)
    cluster.assert_object("pod/b", {"spec": {"containers": spec.containers}})
    with pytest.raises(AssertionError, match=r"\.metadata\.labels"):
        cluster.assert_object("pod/b", labeled)


def test_model_that_is_not_a_manifest_is_explained(cluster: Kube32) -> None:
    with pytest.raises(ValueError, match="pass the model, not its to_dict"):
        cluster.apply(official.V1Pod(api_version="v1", kind="Pod").to_dict())
    with pytest.raises(ValueError, match="has no apiVersion"):
        cluster.apply(build_pod_spec(official))


def test_wait_for_takes_a_model_in_its_own_namespace(cluster: Kube32) -> None:
    model = official.V1ConfigMap(metadata=official.V1ObjectMeta(name="settings", namespace="kube-system"))
    assert cluster.wait_for(model, "delete") == []
    created = cluster.create(model)
    assert cluster.wait_for(model, "create") == [created]
