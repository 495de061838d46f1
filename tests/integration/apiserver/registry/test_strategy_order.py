"""Test rules that depend on the order in which the registry runs a strategy's steps."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import NAMESPACES, SERVICES
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request


async def test_duplicate_node_port_error_takes_precedence_on_create(cluster: Engine) -> None:
    ports = [{"name": name, "port": port, "nodePort": 30001} for name, port in (("a", 80), ("b", 81))]
    service = {"metadata": {"name": "web"}, "spec": {"type": "NodePort", "ports": ports, "sessionAffinity": "x"}}
    with pytest.raises(ApiError, match="provided port is already allocated") as raised:
        await cluster.client.create(SERVICES, "default", service)
    assert "sessionAffinity" not in raised.value.message


async def test_terminating_namespace_has_no_deletion_grace_period(cluster: Engine) -> None:
    await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "old"}})
    await cluster.client.delete(NAMESPACES, "", "old")
    metadata = (await cluster.client.get(NAMESPACES, "", "old"))["metadata"]
    assert "deletionTimestamp" in metadata
    assert "deletionGracePeriodSeconds" not in metadata


async def test_warnings_about_a_service_accompany_only_errors_that_follow_validation(cluster: Engine) -> None:
    warnings: list[str] = []
    request = write_request(cluster, SERVICES)

    async def create(name: str, **spec: str) -> None:
        warnings.clear()
        service = {"metadata": {"name": name}, "spec": {"ports": [{"port": 80}], "externalName": "a.example", **spec}}
        await cluster.registry.create(request._replace(warn=warnings.extend), service)

    with pytest.raises(ApiError, match="already exists"):
        await create("kubernetes")
    assert len(warnings) == 1
    with pytest.raises(ApiError, match="failed to allocate"):
        await create("web", clusterIP="192.0.2.1")
    assert warnings == []
