"""Server-side apply with the official Python client."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from kubernetes import client, config, dynamic

from tests.support import objects
from tests.support.servers import Server


@pytest.fixture
def api(full_server: Server) -> Iterator[client.ApiClient]:
    with config.new_client_from_config(str(full_server.kubeconfig)) as api_client:
        yield api_client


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
