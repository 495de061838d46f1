"""Check that CRDs, webhooks, policies and roles apply immediately after a restart."""

from __future__ import annotations

from pathlib import Path

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import API_SERVICES, CLUSTER_ROLES, NAMESPACES, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.storage.objects import StoredObject
from tests.support.crds import CRDS, crd_resource, custom_object, definition, object_schema, version
from tests.support.objects import MAPS, config_map
from tests.support.restart import RestartableCluster
from tests.support.webhook import VALIDATING, WebhookServer, rule

WIDGETS = crd_resource()
BARE: JsonObject = {"nodes": 0, "clock": "real"}
POLICIES = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies")
BINDINGS = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings")


async def names(cluster: Cluster, resource: Resource, namespace: str = "") -> list[str]:
    return [item["metadata"]["name"] for item in (await cluster.client.list(resource, namespace)).items]


def without(stored: StoredObject, part: str) -> JsonObject:
    return {name: value for name, value in stored.copy().items() if name != part}


SIZED = object_schema(spec=object_schema(size={"type": "integer", "maximum": 10}))


async def test_custom_resources_are_served_after_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE) as server:
        client = server.cluster.client
        columns = [{"name": "Size", "type": "integer", "jsonPath": ".spec.size"}]
        await client.create(
            CRDS,
            "",
            definition(
                "widgets",
                "Widget",
                version(schema=SIZED, additionalPrinterColumns=columns, subresources={"status": {}}),
            ),
        )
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
        assert "v1.example.com" not in await names(cluster, API_SERVICES)


async def test_crd_deletion_resumes_after_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE) as server:
        client = server.cluster.client
        await client.create(CRDS, "", definition())
        await client.create(WIDGETS, "default", custom_object("held", metadata={"finalizers": ["me.io/x"]}))
        await client.create(WIDGETS, "default", custom_object("free"))
        await client.delete(CRDS, "", "widgets.example.com")
        cluster = await server.restart()
        assert await names(cluster, CRDS) == ["widgets.example.com"]
        assert await names(cluster, WIDGETS) == ["held"]
        await cluster.client.patch(WIDGETS, "default", "held", {"metadata": {"finalizers": None}})
        await cluster.clock.settle()
        assert await names(cluster, CRDS) == []
        with pytest.raises(ApiError):
            await names(cluster, WIDGETS)


async def test_startup_repairs_crd_status_and_apiservices(tmp_path: Path) -> None:
    """Simulate a crash between a CRD write and the dependent status and APIService writes."""
    async with RestartableCluster(tmp_path, **BARE) as server:
        client, store = server.cluster.client, server.cluster.store
        await client.create(CRDS, "", definition())
        await client.create(CRDS, "", definition("gadgets", "Gadget", group="gone.com"))
        crds = ("apiextensions.k8s.io", "customresourcedefinitions")
        await store.update(crds, "widgets.example.com", lambda stored: without(stored, "status"))
        await store.delete(("apiregistration.k8s.io", "apiservices"), "v1.example.com", lambda _: None)
        await store.delete(crds, "gadgets.gone.com", lambda _: None)
        cluster = await server.restart()
        (crd,) = (await cluster.client.list(CRDS)).items
        assert {item["type"]: item["status"] for item in crd["status"]["conditions"]}["Established"] == "True"
        assert await names(cluster, WIDGETS) == []
        services = await names(cluster, API_SERVICES)
        assert ("v1.example.com" in services, "v1.gone.com" in services) == (True, False)


async def test_webhook_blocking_crd_sync_does_not_block_startup(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with RestartableCluster(tmp_path, **BARE) as server:
        client, store = server.cluster.client, server.cluster.store
        await client.create(CRDS, "", definition())
        await client.create(CRDS, "", definition("gadgets", "Gadget", group="gone.com"))
        await client.create(CRDS, "", definition("things", "Thing", group="fine.com"))
        hook = {
            "name": "away.example.com",
            "clientConfig": {"url": "https://127.0.0.1:1/"},
            "rules": [rule(["*/*"], ["*"], "*", "*")],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        await client.create(VALIDATING, "", {"metadata": {"name": "away"}, "webhooks": [hook]})
        crds = ("apiextensions.k8s.io", "customresourcedefinitions")
        await store.update(crds, "widgets.example.com", lambda stored: without(stored, "status"))
        await store.delete(crds, "gadgets.gone.com", lambda _: None)
        cluster = await server.restart()
        assert await names(cluster, crd_resource("things", group="fine.com")) == []
        assert "failed to sync CRD widgets.example.com" in caplog.text
        assert "failed to delete stale APIServices of group gone.com" in caplog.text
        await cluster.client.delete(VALIDATING, "", "away")
        cluster = await server.restart()
        assert await names(cluster, WIDGETS) == []
        assert "v1.gone.com" not in await names(cluster, API_SERVICES)


async def test_webhooks_and_policies_are_enforced_after_restart(tmp_path: Path) -> None:
    hook = WebhookServer()
    async with hook.serving(), RestartableCluster(tmp_path, **BARE) as server:
        client = server.cluster.client
        await hook.configure(
            server.cluster, VALIDATING, "maps", rule(["configmaps"], ["CREATE"]), handler=lambda _: {"allowed": False}
        )
        spec = {
            "matchConstraints": {
                "resourceRules": [
                    {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["namespaces"]}
                ]
            },
            "validations": [{"expression": "object.metadata.name.startsWith('ok-')", "message": "not ok"}],
        }
        await client.create(POLICIES, "", {"metadata": {"name": "p"}, "spec": spec})
        await client.create(
            BINDINGS, "", {"metadata": {"name": "p"}, "spec": {"policyName": "p", "validationActions": ["Deny"]}}
        )
        policy = await client.get(POLICIES, "", "p")
        assert policy["status"]["observedGeneration"] == 1
        cluster = await server.restart()
        with pytest.raises(ApiError, match="denied the request"):
            await cluster.client.create(MAPS, "default", config_map("m"))
        with pytest.raises(ApiError, match="not ok"):
            await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "wrong"}})
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "ok-1"}})
        assert await cluster.client.get(POLICIES, "", "p") == policy


async def test_startup_repairs_policy_status_and_aggregated_roles(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE) as server:
        client, store = server.cluster.client, server.cluster.store
        await client.create(CRDS, "", definition("widgets", "Widget", version(schema=SIZED)))
        constraints = {
            "resourceRules": [
                {"apiGroups": ["example.com"], "apiVersions": ["v1"], "operations": ["*"], "resources": ["widgets"]}
            ]
        }
        spec = {"matchConstraints": constraints, "validations": [{"expression": "object.spec.sizes > 1"}]}
        policy = await client.create(POLICIES, "", {"metadata": {"name": "p"}, "spec": spec})
        type_checking = (await client.get(POLICIES, "", "p"))["status"]["typeChecking"]
        assert "undefined field 'sizes'" in type_checking["expressionWarnings"][0]["warning"]
        rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
        await client.create(CLUSTER_ROLES, "", {"metadata": {"name": "part", "labels": {"in": "all"}}, "rules": rules})
        aggregated = {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"in": "all"}}]}, "rules": []}
        await client.create(CLUSTER_ROLES, "", {"metadata": {"name": "whole"}, **aggregated})
        assert (await client.get(CLUSTER_ROLES, "", "whole"))["rules"] == rules
        policies = ("admissionregistration.k8s.io", "validatingadmissionpolicies")
        await store.update(policies, "p", lambda stored: without(stored, "status"))
        await store.update(
            ("rbac.authorization.k8s.io", "clusterroles"), "whole", lambda stored: {**stored.copy(), "rules": []}
        )
        cluster = await server.restart()
        assert (await cluster.client.get(POLICIES, "", "p"))["status"]["typeChecking"] == type_checking
        assert (await cluster.client.get(CLUSTER_ROLES, "", "whole"))["rules"] == rules
        assert policy["metadata"]["uid"] == (await cluster.client.get(POLICIES, "", "p"))["metadata"]["uid"]


async def test_rbac_permissions_survive_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE, tls_self_signed=True) as server:
        client = server.cluster.client
        accounts = Resource("", "v1", "serviceaccounts")
        bindings = Resource("rbac.authorization.k8s.io", "v1", "clusterrolebindings")
        for name in ("reader", "nobody"):
            await client.create(accounts, "default", {"metadata": {"name": name}})
        subject = {"kind": "ServiceAccount", "name": "reader", "namespace": "default"}
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
        await client.create(bindings, "", {"metadata": {"name": "reader"}, "subjects": [subject], "roleRef": role})
        tokens = {}
        for name in ("reader", "nobody"):
            response = await client.create(accounts, "default", {"spec": {}}, subresource="token", name=name)
            tokens[name] = response["status"]["token"]
        cluster = await server.restart()
        async with HttpClient(Access(cluster.url, tokens["reader"], cluster.access.ca)) as http:
            assert (await http.list(MAPS, "default")).items is not None
        async with HttpClient(Access(cluster.url, tokens["nobody"], cluster.access.ca)) as http:
            with pytest.raises(ApiError, match="forbidden"):
                await http.list(MAPS, "default")
