"""Compatibility with the lightkube client."""

from collections.abc import Iterator

import pytest
from lightkube import ApiError, Client, KubeConfig, codecs
from lightkube.models.core_v1 import Container, PodSpec
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import ConfigMap, Node, Pod
from lightkube.types import CascadeType, PatchType

from tests.support.objects import deployment_manifest
from tests.support.servers import Server

pytestmark = pytest.mark.slow


@pytest.fixture
def client(full_server: Server, namespace: str) -> Iterator[Client]:
    api_client = Client(
        KubeConfig.from_file(str(full_server.kubeconfig)), namespace=namespace, field_manager="lightkube"
    )
    yield api_client
    api_client.close()


def test_config_map_can_be_created_replaced_patched_and_deleted(client):
    created = client.create(ConfigMap(metadata=ObjectMeta(name="a", labels={"app": "test"}), data={"led": "1"}))
    assert [item.metadata.name for item in client.list(ConfigMap, labels={"app": "test"})] == ["a"]
    created.data["led"] = "2"
    replaced = client.replace(created)
    assert replaced.metadata.resourceVersion != created.metadata.resourceVersion
    with pytest.raises(ApiError) as caught:
        client.replace(created)
    assert (caught.value.status.code, caught.value.status.reason) == (409, "Conflict")
    assert client.patch(ConfigMap, "a", {"data": {"x": "y"}}, patch_type=PatchType.MERGE).data == {"led": "2", "x": "y"}
    steps = [{"op": "remove", "path": "/data/x"}]
    assert client.patch(ConfigMap, "a", steps, patch_type=PatchType.JSON).data == {"led": "2"}
    assert client.patch(ConfigMap, "a", {"metadata": {"labels": {"b": "c"}}}).metadata.labels["b"] == "c"
    client.delete(ConfigMap, "a")
    with pytest.raises(ApiError, match='configmaps "a" not found'):
        client.get(ConfigMap, "a")
    assert {item.metadata.name for item in client.list(Node)} == {"linux-0", "linux-1"}


def test_server_side_apply_conflicts_unless_forced(client):
    web = codecs.from_dict(deployment_manifest("web"))
    assert isinstance(client.apply(web), Deployment)
    web.spec.template.spec.containers[0].image = "web:2"
    with pytest.raises(ApiError) as caught:
        client.apply(web, field_manager="other")
    assert caught.value.status.code == 409
    assert 'conflict with "lightkube"' in caught.value.status.message
    applied = client.apply(web, field_manager="other", force=True)
    managers = [entry.manager for entry in applied.metadata.managedFields if entry.operation == "Apply"]
    assert sorted(managers) == ["lightkube", "other"]
    assert (
        client.patch(Deployment.Scale, "web", {"spec": {"replicas": 2}}, patch_type=PatchType.MERGE).spec.replicas == 2
    )
    assert client.get(Deployment.Scale, "web").status.selector == "app=web"
    client.delete(Deployment, "web", cascade=CascadeType.FOREGROUND)


def test_watch_reports_pod_until_running(client):
    pod = Pod(metadata=ObjectMeta(name="one"), spec=PodSpec(containers=[Container(name="led", image="blinky:1")]))
    created = client.create(pod)
    phases = []
    for event, item in client.watch(Pod, resource_version=created.metadata.resourceVersion):
        phases.append((event, item.status.phase))
        if item.status.phase == "Running":
            break
    assert {event for event, _ in phases} == {"MODIFIED"}
    client.wait(Pod, "one", for_conditions=["Ready"])
    client.deletecollection(Pod)
