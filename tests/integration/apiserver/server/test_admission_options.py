"""Test `--enable-admission-plugins`, `--disable-admission-plugins` and the ServiceAccount key options."""

from functools import partial
from pathlib import Path

import pytest

from kube32_sim.apimachinery.users import User
from kube32_sim.client import CONFIG_MAPS, NAMESPACES, NODES, PODS, SERVICES
from kube32_sim.options import OptionError
from tests.support import rbac
from tests.support.apiserver import bare_cluster
from tests.support.objects import node, pod
from tests.support.webhook import MUTATING, VALIDATING, WebhookServer, expect_api_error, rule


async def test_disabled_plugins_neither_mutate_nor_reject() -> None:
    disabled = "NamespaceLifecycle,Priority,DefaultTolerationSeconds,TaintNodesByCondition"
    async with bare_cluster(clock="virtual", disable_admission_plugins=disabled) as cluster:
        spec = {**pod("web")["spec"], "priorityClassName": "missing"}
        created = await cluster.client.create(PODS, "missing", {"metadata": {"name": "web"}, "spec": spec})
        assert not created["spec"].keys() & {"priority", "tolerations"}
        assert "taints" not in (await cluster.client.create(NODES, "", node("a")))["spec"]


async def test_webhook_plugins_are_disabled_separately() -> None:
    cluster = bare_cluster(clock="virtual", disable_admission_plugins="MutatingAdmissionWebhook")
    async with cluster, WebhookServer().serving() as server:
        await server.configure(cluster, MUTATING, "mutate", rule(["pods"], ["CREATE"]))
        await server.configure(cluster, VALIDATING, "validate", rule(["pods"], ["CREATE"]))
        await cluster.client.create(PODS, "default", pod("web"))
        assert server.called == ["validate"]


async def test_service_account_plugin_needs_the_default_account_without_controllers() -> None:
    async with bare_cluster(clock="virtual", enable_admission_plugins="ServiceAccount") as cluster:
        error = await expect_api_error(cluster.client.create(PODS, "default", pod("web")))
        assert 'serviceaccount "default" not found' in error.message


async def test_optional_plugins_run_if_enabled(caplog: pytest.LogCaptureFixture) -> None:
    enabled = "AlwaysPullImages,DenyServiceExternalIPs,NodeRestriction"
    async with bare_cluster(clock="virtual", enable_admission_plugins=enabled) as cluster:
        spec = {"containers": [{"name": "c", "image": "web:1", "imagePullPolicy": "Never"}]}
        created = await cluster.client.create(PODS, "default", {"metadata": {"name": "web"}, "spec": spec})
        assert created["spec"]["containers"][0]["imagePullPolicy"] == "Always"
        service = {"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}], "externalIPs": ["192.0.2.1"]}}
        error = await expect_api_error(cluster.client.create(SERVICES, "default", service))
        assert error.message.endswith("Use of external IPs is denied by admission control")
    assert "enables NodeRestriction, which is not simulated" in caplog.text


async def create_in_annotated_namespace(plugin: str, annotations: dict[str, str], **spec) -> dict:
    """Return the spec of a pod that was created with this plugin, in a namespace with these annotations."""
    async with bare_cluster(
        clock="virtual", enable_admission_plugins=plugin, disable_admission_plugins="DefaultTolerationSeconds"
    ) as cluster:
        prefixed = {f"scheduler.alpha.kubernetes.io/{name}": value for name, value in annotations.items()}
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "team", "annotations": prefixed}})
        return (await cluster.client.create(PODS, "team", pod("web", spec=spec)))["spec"]


async def test_pod_node_selector_adds_the_selector_of_the_namespace_and_rejects_a_conflict() -> None:
    create = partial(create_in_annotated_namespace, "PodNodeSelector", {"node-selector": "pool=team, zone=a"})
    assert (await create(nodeSelector={"os": "linux"}))["nodeSelector"] == {"os": "linux", "pool": "team", "zone": "a"}
    error = await expect_api_error(create(nodeSelector={"pool": "other"}))
    assert error.code == 403
    assert error.message.endswith("conflicts with its namespace node label selector")


async def test_pod_toleration_restriction_adds_defaults_and_rejects_other_tolerations() -> None:
    annotations = {
        "defaultTolerations": '[{"key": "team", "value": "a", "effect": ""}]',
        "tolerationsWhitelist": '[{"key": "team", "operator": "Exists"}]',
    }
    create = partial(create_in_annotated_namespace, "PodTolerationRestriction", annotations)
    assert (await create())["tolerations"] == [{"key": "team", "value": "a"}]
    error = await expect_api_error(create(tolerations=[{"operator": "Exists"}]))
    assert error.message.endswith("conflict with its namespace whitelist")


@pytest.mark.parametrize(
    ("plugin", "annotations"),
    [
        ("PodNodeSelector", {"node-selector": "pool"}),
        ("PodTolerationRestriction", {"defaultTolerations": '[{"key": 1}]'}),
        ("PodTolerationRestriction", {"defaultTolerations": "{}"}),
    ],
)
async def test_malformed_namespace_annotation_rejects_pods_as_upstream_does(plugin, annotations) -> None:
    assert (await expect_api_error(create_in_annotated_namespace(plugin, annotations))).code == 500


async def test_extended_resource_toleration_tolerates_only_extended_resources() -> None:
    containers = [{"name": "c", "image": "i", "resources": {"limits": {"cpu": "1", "example.com/gpu": "1"}}}]
    spec = await create_in_annotated_namespace("ExtendedResourceToleration", {}, containers=containers)
    assert spec["tolerations"] == [{"key": "example.com/gpu", "operator": "Exists", "effect": "NoSchedule"}]


async def test_owner_references_need_permissions() -> None:
    async with bare_cluster(
        clock="virtual", enable_admission_plugins="OwnerReferencesPermissionEnforcement"
    ) as cluster:
        jane = cluster.client.with_identity("test", User("jane", "", ("system:authenticated",)))
        owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "1", "blockOwnerDeletion": True}
        owned = {"metadata": {"name": "owned", "ownerReferences": [owner]}}
        error = await expect_api_error(jane.create(CONFIG_MAPS, "default", owned))
        assert "cannot set blockOwnerDeletion" in error.message
        unblocking = {"name": "unblocking", "ownerReferences": [owner | {"blockOwnerDeletion": False}]}
        await jane.create(CONFIG_MAPS, "default", {"metadata": unblocking})

        await rbac.grant_to_user(cluster.client, "jane", rbac.rule("update", "deployments/finalizers", "apps"))
        await jane.create(CONFIG_MAPS, "default", owned)
        orphan = {"metadata": {"ownerReferences": None}}
        error = await expect_api_error(jane.patch(CONFIG_MAPS, "default", "owned", orphan))
        assert "cannot set an ownerRef on a resource you can't delete" in error.message


async def test_unusable_key_files_stop_the_start(tmp_path: Path) -> None:
    path = tmp_path / "key.pem"
    path.write_text("no key")
    with pytest.raises(OptionError, match=r"--service-account-signing-key-file .*key.pem: no PEM"):
        await bare_cluster(clock="virtual", service_account_signing_key_file=path).start()
    with pytest.raises(OptionError, match=r"--service-account-key-file .*key.pem: no PEM"):
        await bare_cluster(clock="virtual", service_account_key_files=[str(path)]).start()
