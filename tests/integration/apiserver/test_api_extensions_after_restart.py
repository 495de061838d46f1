"""Check that CRDs, webhooks, policies and roles apply immediately after a restart."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import (
    API_SERVICES,
    CLUSTER_ROLE_BINDINGS,
    CLUSTER_ROLES,
    CONFIG_MAPS,
    NAMESPACES,
    SERVICE_ACCOUNTS,
)
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.storage.objects import StoredObject
from tests.support.apiserver import POLICIES, add_unreachable_webhook, create_widget_crd, enforce_policy, list_names
from tests.support.crds import CRDS, crd_resource, custom_object, definition, object_schema, version
from tests.support.objects import config_map
from tests.support.policies import policy
from tests.support.ports import reserve_port
from tests.support.rbac import binding
from tests.support.restart import RestartableCluster
from tests.support.webhook import VALIDATING, WebhookServer, rule

WIDGETS = crd_resource()
BARE: JsonObject = {"nodes": 0, "clock": "real"}


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[RestartableCluster]:
    async with RestartableCluster(tmp_path, **BARE, port=reserve_port()) as running:
        yield running


def without(stored: StoredObject, part: str) -> JsonObject:
    return {name: value for name, value in stored.copy().items() if name != part}


SIZED = object_schema(spec=object_schema(size={"type": "integer", "maximum": 10}))


async def test_custom_resources_are_served_after_restart(server: RestartableCluster) -> None:
    client = server.cluster.client
    columns = [{"name": "Size", "type": "integer", "jsonPath": ".spec.size"}]
    served = version(schema=SIZED, additionalPrinterColumns=columns, subresources={"status": {}})
    await create_widget_crd(server.cluster, served)
    created = await client.create(WIDGETS, "default", custom_object("one", spec={"size": 3}))
    crd, revision = await client.get(CRDS, "", "widgets.example.com"), server.cluster.store.revision
    cluster = await server.restart(port=server.cluster.port)
    assert await cluster.client.get(WIDGETS, "default", "one") == created
    assert await cluster.client.get(CRDS, "", "widgets.example.com") == crd
    with pytest.raises(ApiError, match="should be less than or equal to 10"):
        await cluster.client.create(WIDGETS, "default", custom_object("two", spec={"size": 11}))
    async with HttpClient(cluster.access) as http:
        assert [item["metadata"]["name"] for item in (await http.list(WIDGETS)).items] == ["one"]
    assert cluster.store.revision - revision < 5  # Nothing was recreated.
    await cluster.client.delete(CRDS, "", "widgets.example.com")
    assert "v1.example.com" not in await list_names(cluster, API_SERVICES)


async def test_crd_deletion_resumes_after_restart(server: RestartableCluster) -> None:
    client = server.cluster.client
    await client.create(CRDS, "", definition())
    await client.create(WIDGETS, "default", custom_object("held", metadata={"finalizers": ["me.io/x"]}))
    await client.create(WIDGETS, "default", custom_object("free"))
    await client.delete(CRDS, "", "widgets.example.com")
    cluster = await server.restart()
    assert await list_names(cluster, CRDS) == ["widgets.example.com"]
    assert await list_names(cluster, WIDGETS) == ["held"]
    await cluster.client.patch(WIDGETS, "default", "held", {"metadata": {"finalizers": None}})
    await cluster.clock.settle()
    assert await list_names(cluster, CRDS) == []
    with pytest.raises(ApiError):
        await list_names(cluster, WIDGETS)


async def test_startup_repairs_crd_status_and_apiservices(server: RestartableCluster) -> None:
    """Simulate a crash between a CRD write and the dependent status and APIService writes."""
    client, store = server.cluster.client, server.cluster.store
    await client.create(CRDS, "", definition())
    await client.create(CRDS, "", definition("gadgets", "Gadget", group="gone.com"))
    await store.update(CRDS.group_resource, "widgets.example.com", lambda stored: without(stored, "status"))
    await store.delete(("apiregistration.k8s.io", "apiservices"), "v1.example.com", lambda _: None)
    await store.delete(CRDS.group_resource, "gadgets.gone.com", lambda _: None)
    cluster = await server.restart()
    (crd,) = (await cluster.client.list(CRDS)).items
    assert {item["type"]: item["status"] for item in crd["status"]["conditions"]}["Established"] == "True"
    assert await list_names(cluster, WIDGETS) == []
    services = await list_names(cluster, API_SERVICES)
    assert "v1.example.com" in services
    assert "v1.gone.com" not in services


async def test_webhook_blocking_crd_sync_does_not_block_startup(
    server: RestartableCluster, caplog: pytest.LogCaptureFixture
) -> None:
    client, store = server.cluster.client, server.cluster.store
    await client.create(CRDS, "", definition())
    await client.create(CRDS, "", definition("gadgets", "Gadget", group="gone.com"))
    await client.create(CRDS, "", definition("things", "Thing", group="fine.com"))
    await add_unreachable_webhook(server.cluster, rule(["*/*"], ["*"], "*", "*"))
    await store.update(CRDS.group_resource, "widgets.example.com", lambda stored: without(stored, "status"))
    await store.delete(CRDS.group_resource, "gadgets.gone.com", lambda _: None)
    cluster = await server.restart()
    assert await list_names(cluster, crd_resource("things", group="fine.com")) == []
    assert "failed to sync CRD widgets.example.com" in caplog.text
    assert "failed to delete stale APIServices of group gone.com" in caplog.text
    await cluster.client.delete(VALIDATING, "", "unreachable")
    cluster = await server.restart()
    assert await list_names(cluster, WIDGETS) == []
    assert "v1.gone.com" not in await list_names(cluster, API_SERVICES)


async def test_webhooks_and_policies_are_enforced_after_restart(
    server: RestartableCluster, hook: WebhookServer
) -> None:
    client = server.cluster.client
    await hook.configure(
        server.cluster, VALIDATING, "maps", rule(["configmaps"], ["CREATE"]), handler=lambda _: {"allowed": False}
    )
    validation = {"expression": "object.metadata.name.startsWith('ok-')", "message": "not ok"}
    await enforce_policy(server.cluster, policy(validation, rules=[rule(["namespaces"], ["CREATE"])]))
    stored_policy = await client.get(POLICIES, "", "p")
    assert stored_policy["status"]["observedGeneration"] == 1
    cluster = await server.restart()
    with pytest.raises(ApiError, match="denied the request"):
        await cluster.client.create(CONFIG_MAPS, "default", config_map("m"))
    with pytest.raises(ApiError, match="not ok"):
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "wrong"}})
    await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "ok-1"}})
    assert await cluster.client.get(POLICIES, "", "p") == stored_policy


async def test_startup_repairs_policy_status_and_aggregated_roles(server: RestartableCluster) -> None:
    client, store = server.cluster.client, server.cluster.store
    await client.create(CRDS, "", definition("widgets", "Widget", version(schema=SIZED)))
    misspelled = policy("object.spec.sizes > 1", rules=[rule(["widgets"], ["*"], "example.com")])
    stored_policy = await client.create(POLICIES, "", misspelled)
    type_checking = (await client.get(POLICIES, "", "p"))["status"]["typeChecking"]
    assert "undefined field 'sizes'" in type_checking["expressionWarnings"][0]["warning"]
    rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
    await client.create(CLUSTER_ROLES, "", {"metadata": {"name": "part", "labels": {"in": "all"}}, "rules": rules})
    aggregated = {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"in": "all"}}]}, "rules": []}
    await client.create(CLUSTER_ROLES, "", {"metadata": {"name": "whole"}, **aggregated})
    assert (await client.get(CLUSTER_ROLES, "", "whole"))["rules"] == rules
    await store.update(POLICIES.group_resource, "p", lambda stored: without(stored, "status"))
    await store.update(CLUSTER_ROLES.group_resource, "whole", lambda stored: {**stored.copy(), "rules": []})
    cluster = await server.restart()
    assert (await cluster.client.get(POLICIES, "", "p"))["status"]["typeChecking"] == type_checking
    assert (await cluster.client.get(CLUSTER_ROLES, "", "whole"))["rules"] == rules
    assert stored_policy["metadata"]["uid"] == (await cluster.client.get(POLICIES, "", "p"))["metadata"]["uid"]


async def test_rbac_permissions_survive_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE, tls_self_signed=True) as server:
        client = server.cluster.client
        for name in ("reader", "nobody"):
            await client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": name}})
        await client.create(CLUSTER_ROLE_BINDINGS, "", binding("reader", "view", "ServiceAccount:default/reader"))
        tokens = {}
        for name in ("reader", "nobody"):
            response = await client.create(SERVICE_ACCOUNTS, "default", {"spec": {}}, subresource="token", name=name)
            tokens[name] = response["status"]["token"]
        cluster = await server.restart()
        async with HttpClient(Access(cluster.url, tokens["reader"], cluster.access.ca)) as http:
            assert (await http.list(CONFIG_MAPS, "default")).items is not None
        async with HttpClient(Access(cluster.url, tokens["nobody"], cluster.access.ca)) as http:
            with pytest.raises(ApiError, match="forbidden"):
                await http.list(CONFIG_MAPS, "default")
