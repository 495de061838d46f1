"""Compatibility with the official Python client, including its dynamic client and informer."""

import queue
from collections.abc import Iterator

import pytest
from kubernetes import client, config, dynamic, watch
from kubernetes.informer import ADDED, DELETED, MODIFIED, SharedInformer

from kube32_sim.version import KUBERNETES
from tests.support import objects
from tests.support.objects import config_map_model
from tests.support.servers import Server
from tests.support.waiting import WAIT_TIMEOUT, until


@pytest.fixture
def api(full_server: Server) -> Iterator[client.ApiClient]:
    with config.new_client_from_config(str(full_server.kubeconfig)) as api_client:
        yield api_client


@pytest.fixture
def core(api: client.ApiClient) -> client.CoreV1Api:
    return client.CoreV1Api(api)


def pod(name: str) -> client.V1Pod:
    return client.V1Pod(
        metadata=client.V1ObjectMeta(name=name, annotations={"sim.kube32.io/log": "LED on"}),
        spec=client.V1PodSpec(containers=[client.V1Container(name="c", image="i")]),
    )


def test_config_map_can_be_created_replaced_patched_and_deleted(core, namespace):
    created = core.create_namespaced_config_map(namespace, config_map_model(client, "a", led="1"))
    assert created.metadata.uid
    read = core.read_namespaced_config_map("a", namespace)
    assert read.data == {"led": "1"}
    read.data["led"] = "2"
    replaced = core.replace_namespaced_config_map("a", namespace, read)
    assert int(replaced.metadata.resource_version) > int(created.metadata.resource_version)
    with pytest.raises(client.ApiException) as caught:
        core.replace_namespaced_config_map("a", namespace, created)
    assert (caught.value.status, caught.value.reason) == (409, "Conflict")
    patched = core.patch_namespaced_config_map("a", namespace, {"data": {"pin": "4"}})
    assert patched.data == {"led": "2", "pin": "4"}
    listed = core.list_namespaced_config_map(namespace, label_selector="app=test")
    assert [item.metadata.name for item in listed.items] == ["a"]
    core.delete_namespaced_config_map("a", namespace)
    with pytest.raises(client.ApiException) as caught:
        core.read_namespaced_config_map("a", namespace)
    assert caught.value.status == 404


def test_watch_from_list_revision_replays_later_events(core, namespace):
    core.create_namespaced_config_map(namespace, config_map_model(client, "before"))
    start = core.list_namespaced_config_map(namespace, label_selector="app=test")
    assert [item.metadata.name for item in start.items] == ["before"]
    core.create_namespaced_config_map(namespace, config_map_model(client, "a"))
    core.patch_namespaced_config_map("a", namespace, {"data": {"x": "y"}})
    core.delete_namespaced_config_map("a", namespace)
    stream = watch.Watch().stream(
        core.list_namespaced_config_map,
        namespace,
        label_selector="app=test",
        resource_version=start.metadata.resource_version,
        timeout_seconds=1,
    )
    assert [(event["type"], event["object"].metadata.name) for event in stream] == [
        ("ADDED", "a"),
        ("MODIFIED", "a"),
        ("DELETED", "a"),
    ]


def test_watch_reports_pod_until_running(core, namespace):
    core.create_namespaced_pod(namespace, pod("blinky"))
    watcher = watch.Watch()
    for event in watcher.stream(core.list_namespaced_pod, namespace, timeout_seconds=WAIT_TIMEOUT):
        if event["object"].status.phase == "Running":
            watcher.stop()
    running = core.read_namespaced_pod("blinky", namespace)
    assert running.status.container_statuses[0].ready
    assert running.status.pod_ip
    assert core.read_namespaced_pod_log("blinky", namespace) == "LED on\n"


def test_deployment_scales_through_scale_subresource(api, core, namespace):
    apps = client.AppsV1Api(api)
    template = client.V1PodTemplateSpec(metadata=client.V1ObjectMeta(labels={"app": "web"}), spec=pod("x").spec)
    spec = client.V1DeploymentSpec(
        replicas=1, selector=client.V1LabelSelector(match_labels={"app": "web"}), template=template
    )
    apps.create_namespaced_deployment(
        namespace, client.V1Deployment(metadata=client.V1ObjectMeta(name="web"), spec=spec)
    )
    apps.patch_namespaced_deployment_scale("web", namespace, {"spec": {"replicas": 2}})
    assert apps.read_namespaced_deployment_scale("web", namespace).status.selector == "app=web"
    until(lambda: apps.read_namespaced_deployment("web", namespace).status.ready_replicas == 2, "two ready pods")
    assert len(core.list_namespaced_pod(namespace, label_selector="app=web").items) == 2
    apps.delete_namespaced_deployment("web", namespace)
    until(lambda: not core.list_namespaced_pod(namespace).items, "no pods")


def test_list_is_paginated(core, namespace):
    for number in range(5):
        core.create_namespaced_config_map(namespace, config_map_model(client, f"c{number}"))
    names, token, pages = [], None, 0
    while token != "":
        page = core.list_namespaced_config_map(namespace, label_selector="app=test", limit=2, _continue=token)
        names += [item.metadata.name for item in page.items]
        token, pages = page.metadata._continue or "", pages + 1
    assert names == [f"c{number}" for number in range(5)]
    assert pages == 3


# The classes are named by strings, because loading them takes seconds, which every worker would spend on collection.
# events.k8s.io is omitted: the client rejects the null eventTime of legacy events, also on a real cluster.
LISTS = [
    ("CoreV1Api", "list_pod_for_all_namespaces"),
    ("CoreV1Api", "list_service_for_all_namespaces"),
    ("CoreV1Api", "list_endpoints_for_all_namespaces"),
    ("CoreV1Api", "list_event_for_all_namespaces"),
    ("CoreV1Api", "list_node"),
    ("CoreV1Api", "list_namespace"),
    ("CoreV1Api", "list_service_account_for_all_namespaces"),
    ("CoreV1Api", "list_persistent_volume"),
    ("AppsV1Api", "list_deployment_for_all_namespaces"),
    ("AppsV1Api", "list_daemon_set_for_all_namespaces"),
    ("BatchV1Api", "list_job_for_all_namespaces"),
    ("CoordinationV1Api", "list_lease_for_all_namespaces"),
    ("DiscoveryV1Api", "list_endpoint_slice_for_all_namespaces"),
    ("NetworkingV1Api", "list_ingress_for_all_namespaces"),
    ("RbacAuthorizationV1Api", "list_role_for_all_namespaces"),
    ("StorageV1Api", "list_storage_class"),
    ("SchedulingV1Api", "list_priority_class"),
    ("PolicyV1Api", "list_pod_disruption_budget_for_all_namespaces"),
    ("AutoscalingV2Api", "list_horizontal_pod_autoscaler_for_all_namespaces"),
    ("CertificatesV1Api", "list_certificate_signing_request"),
    ("AdmissionregistrationV1Api", "list_validating_webhook_configuration"),
    ("ApiextensionsV1Api", "list_custom_resource_definition"),
    ("FlowcontrolApiserverV1Api", "list_flow_schema"),
]


@pytest.mark.parametrize(("group", "method"), LISTS, ids=[method for _, method in LISTS])
def test_list_response_deserializes(api, core, namespace, group, method):
    """The client raises an exception if a required list field is null."""
    core.create_namespaced_service(namespace, client.V1Service(
        metadata=client.V1ObjectMeta(name="nobody"),
        spec=client.V1ServiceSpec(selector={"app": "nobody"}, ports=[client.V1ServicePort(port=80)]),
    ))  # fmt: skip
    assert isinstance(getattr(getattr(client, group)(api), method)().items, list)


def test_discovery_responses_deserialize(api):
    assert {"apps", "batch", "coordination.k8s.io"} <= {
        group.name for group in client.ApisApi(api).get_api_versions().groups
    }
    assert client.CoreApi(api).get_api_versions().versions == ["v1"]
    assert any(resource.name == "pods/log" for resource in client.CoreV1Api(api).get_api_resources().resources)
    assert client.VersionApi(api).get_code().git_version.startswith(KUBERNETES)


def test_dynamic_client_supports_crud_and_watch(api, namespace):
    config_maps = dynamic.DynamicClient(api).resources.get(api_version="v1", kind="ConfigMap")
    body = {"metadata": {"name": "a", "labels": {"app": "test"}}, "data": {"led": "1"}}
    created = config_maps.create(body=body, namespace=namespace)
    assert created.data.led == "1"
    patched = config_maps.patch(
        name="a", namespace=namespace, body={"data": {"led": "2"}}, content_type="application/merge-patch+json"
    )
    assert patched.data.led == "2"
    listed = config_maps.get(namespace=namespace, label_selector="app=test")
    assert [item.metadata.name for item in listed.items] == ["a"]
    seen = config_maps.watch(namespace=namespace, name="a", timeout=1)
    assert [(event["type"], event["object"].data.led) for event in seen] == [("ADDED", "2")]
    config_maps.delete(name="a", namespace=namespace)
    with pytest.raises(dynamic.exceptions.NotFoundError):
        config_maps.get(name="a", namespace=namespace)


def test_dynamic_client_finds_resources_by_name_and_kind(api, namespace):
    dynamic_client = dynamic.DynamicClient(api)
    assert dynamic_client.resources.get(api_version="apps/v1", name="deployments").kind == "Deployment"
    nodes = dynamic_client.resources.get(api_version="v1", kind="Node").get()
    assert {"linux-0", "linux-1"} <= {node.metadata.name for node in nodes.items}
    assert nodes.items[0].status.nodeInfo.kubeletVersion.startswith(KUBERNETES)


def test_informer_keeps_cache_in_sync(core, namespace):
    core.create_namespaced_config_map(namespace, config_map_model(client, "before"))
    informer = SharedInformer(core.list_namespaced_config_map, namespace=namespace, label_selector="app=test")
    received: queue.SimpleQueue[tuple[str, str]] = queue.SimpleQueue()
    for kind in (ADDED, MODIFIED, DELETED):
        informer.add_event_handler(kind, lambda obj, kind=kind: received.put((kind, obj.metadata.name)))
    informer.start()
    try:
        assert received.get(timeout=WAIT_TIMEOUT) == (ADDED, "before")
        core.create_namespaced_config_map(namespace, config_map_model(client, "a"))
        core.patch_namespaced_config_map("a", namespace, {"data": {"x": "y"}})
        core.delete_namespaced_config_map("before", namespace)
        events = [received.get(timeout=WAIT_TIMEOUT) for _ in range(3)]
        assert events == [(ADDED, "a"), (MODIFIED, "a"), (DELETED, "before")]
        assert [item.metadata.name for item in informer.cache.list()] == ["a"]
        assert informer.cache.get_by_key(f"{namespace}/a").data == {"x": "y"}
    finally:
        informer.stop()


def service(port: int) -> dict[str, object]:
    return objects.with_kind(
        "Service", objects.service("web", {"app": "web"}, ports=[{"name": f"http-{port}", "port": port}])
    )


def test_dynamic_client_apply_merges_ports_and_detects_conflicts(api, namespace):
    services = dynamic.DynamicClient(api).resources.get(api_version="v1", kind="Service")
    applied = services.server_side_apply(body=service(80), name="web", namespace=namespace, field_manager="one")
    assert [entry.manager for entry in applied.metadata.managedFields] == ["one"]
    other = service(81)
    applied = services.server_side_apply(body=other, name="web", namespace=namespace, field_manager="two")
    assert [port.port for port in applied.spec.ports] == [80, 81]  # Ports are keyed by number and protocol.
    other["spec"]["selector"] = {"app": "other"}
    with pytest.raises(dynamic.exceptions.ConflictError, match=r'conflict with \\"one\\": \.spec\.selector'):
        services.server_side_apply(body=other, name="web", namespace=namespace, field_manager="two")
    forced = services.server_side_apply(
        body=other, name="web", namespace=namespace, field_manager="two", force_conflicts=True
    )
    assert forced.spec.selector.to_dict() == {"app": "other"}
    services.delete(name="web", namespace=namespace)


def test_typed_client_apply_requires_field_manager(api, namespace):
    core = client.CoreV1Api(api)
    kind = {"_content_type": "application/apply-patch+yaml"}
    created = core.patch_namespaced_service("web", namespace, service(80), field_manager="one", **kind)
    assert created.metadata.managed_fields[0].operation == "Apply"
    with pytest.raises(client.ApiException) as caught:
        core.patch_namespaced_service("web", namespace, service(80), **kind)
    assert caught.value.status == 422
    core.delete_namespaced_service("web", namespace)
