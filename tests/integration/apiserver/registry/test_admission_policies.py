"""Test which requests admission policies apply to, and when policies are compiled."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.policy import validating
from kube32_sim.apiserver.registry import policies
from kube32_sim.apiserver.registry.prepare import Preparer
from kube32_sim.apiserver.registry.write import Write
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import POLICIES, POLICY_BINDINGS, enforce_policy
from tests.support.objects import config_map
from tests.support.policies import binding, policy
from tests.support.webhook import rule

GROUP = "admissionregistration.k8s.io"
MAP_RULES = [rule(["configmaps"], ["CREATE"])]


def get_resource_type(cluster: Engine, plural: str, group: str = "") -> ResourceType:
    resource_type = cluster.registry.table.get_by_path(group, "v1", plural)
    assert resource_type is not None
    return resource_type


async def test_admission_is_active_only_with_policy_and_binding(cluster: Engine) -> None:
    admission = policies.PolicyDispatcher(cluster.store, cluster.registry.table, cluster.registry.authorizer)
    maps = get_resource_type(cluster, "configmaps")
    assert not admission.is_active
    await cluster.client.create(POLICY_BINDINGS, "", binding())
    assert not admission.is_active
    assert not admission.handles(maps, "", "CREATE")
    await cluster.client.create(POLICIES, "", policy("true", rules=MAP_RULES))
    assert admission.is_active
    assert admission.handles(maps, "", "CREATE")
    assert not admission.handles(maps, "", "DELETE")
    assert not admission.handles(get_resource_type(cluster, "pods"), "", "CREATE")
    await cluster.client.delete(POLICY_BINDINGS, "", "b")
    assert not admission.is_active
    assert not admission.handles(maps, "", "CREATE")


async def test_policies_do_not_apply_to_policies_or_access_reviews(cluster: Engine) -> None:
    await enforce_policy(cluster, policy("false"))
    handles = cluster.registry.dynamic_admission.handles
    for plural in ("policies", "policybindings"):
        assert not handles(get_resource_type(cluster, f"validatingadmission{plural}", GROUP), "", "DELETE")
        assert not handles(get_resource_type(cluster, f"mutatingadmission{plural}", GROUP), "", "DELETE")
    assert handles(get_resource_type(cluster, "validatingwebhookconfigurations", GROUP), "", "DELETE")
    assert not handles(get_resource_type(cluster, "subjectaccessreviews", "authorization.k8s.io"), "", "CREATE")


async def test_policy_is_compiled_once_per_revision(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[str] = []
    original = validating.compile_validating

    def counting_compile(obj: JsonObject) -> validating.ValidatingPolicy:
        seen.append(obj["metadata"]["name"])
        return original(obj)

    monkeypatch.setattr(validating, "compile_validating", counting_compile)
    await enforce_policy(cluster, policy("true", rules=MAP_RULES))
    for name in "abc":
        await cluster.client.create(CONFIG_MAPS, "default", config_map(name))
    assert len(seen) == 1
    await cluster.client.create(POLICY_BINDINGS, "", binding(name="c"))
    await cluster.client.create(CONFIG_MAPS, "default", config_map("d"))
    assert len(seen) == 1
    stored = await cluster.client.get(POLICIES, "", "p")
    stored["spec"]["validations"] = [{"expression": "1 == 1"}]
    await cluster.client.update(POLICIES, "", stored)
    await cluster.client.create(CONFIG_MAPS, "default", config_map("e"))
    assert len(seen) == 2


async def test_recreated_policy_is_recompiled(cluster: Engine) -> None:
    await cluster.client.create(POLICY_BINDINGS, "", binding(actions=["Deny"]))
    for expression, allowed in (("false", False), ("true", True), ("false", False)):
        await cluster.client.create(POLICIES, "", policy(expression, rules=MAP_RULES))
        manifest = config_map(f"a{allowed}".lower())
        if allowed:
            await cluster.client.create(CONFIG_MAPS, "default", manifest)
        else:
            with pytest.raises(Exception, match="denied request: failed expression: false"):
                await cluster.client.create(CONFIG_MAPS, "default", manifest)
        await cluster.client.delete(POLICIES, "", "p")


@pytest.mark.parametrize("operation", ["UPDATE", "DELETE"])
async def test_retry_after_a_conflict_runs_a_policy_that_was_added_meanwhile(
    cluster: Engine, monkeypatch: pytest.MonkeyPatch, operation: str
) -> None:
    client = cluster.client
    await client.create(CONFIG_MAPS, "default", config_map("a"))
    prepare = Preparer.prepare

    async def prepare_and_lose_race(preparer: Preparer, write: Write) -> None:
        monkeypatch.setattr(Preparer, "prepare", prepare)
        await prepare(preparer, write)
        await client.patch(CONFIG_MAPS, "default", "a", {"data": {"winner": "1"}})
        await enforce_policy(cluster, policy("false", rules=[rule(["configmaps"], [operation])]))

    monkeypatch.setattr(Preparer, "prepare", prepare_and_lose_race)
    if operation == "UPDATE":
        request = client.patch(CONFIG_MAPS, "default", "a", {"data": {"loser": "1"}})
    else:
        request = client.delete(CONFIG_MAPS, "default", "a")
    with pytest.raises(ApiError, match="denied request: failed expression: false"):
        await request
