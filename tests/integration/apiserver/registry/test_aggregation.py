"""Test ClusterRole aggregation."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CLUSTER_ROLES
from kube32_sim.cluster.engine import Engine
from tests.support.rbac import rule


def make_cluster(controllers: str = "job", mode: str = "AlwaysAllow") -> Engine:
    return Engine(nodes=0, controllers=controllers, profile="kubernetes", clock="virtual", authorization_mode=mode)


def role(name: str, *rules: JsonObject, source: str = "") -> JsonObject:
    """Build a ClusterRole labeled with its name that aggregates the role named `source`."""
    obj: JsonObject = {"metadata": {"name": name, "labels": {name: ""}}, "rules": list(rules)}
    if source:
        selector = {"matchExpressions": [{"key": source, "operator": "Exists"}]}
        obj["aggregationRule"] = {"clusterRoleSelectors": [selector]}
    return obj


async def rules(cluster: Engine, name: str) -> list[JsonObject]:
    result: list[JsonObject] | None = (await cluster.client.get(CLUSTER_ROLES, "", name))["rules"]
    return result or []


@pytest.mark.slow
async def test_one_write_propagates_through_long_aggregation_chain() -> None:
    async with make_cluster() as cluster:
        for number in range(60, 0, -1):
            await cluster.client.create(CLUSTER_ROLES, "", role(f"r{number:03}", source=f"r{number - 1:03}"))
        await cluster.client.create(CLUSTER_ROLES, "", role("r000", rule("get", "pods")))
        assert await rules(cluster, "r060") == [rule("get", "pods")]
        await cluster.client.patch(CLUSTER_ROLES, "", "r000", {"rules": [rule("list", "pods")]})
        assert await rules(cluster, "r060") == [rule("list", "pods")]


async def test_aggregation_cycle_converges() -> None:
    async with make_cluster() as cluster:
        for name, source in (("a", "b"), ("b", "c"), ("c", "a")):
            await cluster.client.create(CLUSTER_ROLES, "", role(name, rule("get", name), source=source))
        before = cluster.store.revision
        await cluster.client.create(CLUSTER_ROLES, "", role("d"))
        assert cluster.store.revision - before < 20


@pytest.mark.parametrize(
    ("controllers", "mode", "aggregates"),
    [("none", "AlwaysAllow", False), ("none", "RBAC", False), ("job", "RBAC", True)],
)
async def test_aggregation_runs_only_if_controllers_are_enabled(controllers: str, mode: str, aggregates: bool) -> None:
    async with make_cluster(controllers, mode) as cluster:
        await cluster.client.create(CLUSTER_ROLES, "", role("whole", rule("get", "own"), source="part"))
        await cluster.client.create(CLUSTER_ROLES, "", role("part", rule("get", "pods")))
        assert await rules(cluster, "whole") == [rule("get", "pods" if aggregates else "own")]


async def test_aggregation_failure_does_not_fail_triggering_write(caplog: pytest.LogCaptureFixture) -> None:
    async with make_cluster() as cluster:
        await cluster.client.create(CLUSTER_ROLES, "", role("whole", source="part"))
        invalid_rule = {"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "nonResourceURLs": ["/x"]}
        await cluster.store.create(("rbac.authorization.k8s.io", "clusterroles"), "part", role("part", invalid_rule))
        await cluster.client.create(CLUSTER_ROLES, "", role("other"))
        assert "failed to aggregate ClusterRole whole" in caplog.text
        assert await rules(cluster, "whole") == []
