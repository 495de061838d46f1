"""Test namespace deletion when admission denies deleting its contents."""

from kube32_sim.client import CONFIG_MAPS, NAMESPACES
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import POLICY_BINDINGS, enforce_policy, list_names
from tests.support.objects import config_map
from tests.support.policies import policy
from tests.support.webhook import rule


async def test_blocked_namespace_reports_failure_and_is_deleted_once_unblocked() -> None:
    async with Engine(nodes=0, clock="virtual") as cluster:
        client = cluster.client
        validation = {"expression": "false", "message": "not now"}
        await enforce_policy(cluster, policy(validation, rules=[rule(["configmaps"], ["DELETE"])]))
        await client.create(NAMESPACES, "", {"metadata": {"name": "ns"}})
        await client.create(CONFIG_MAPS, "ns", config_map("kept"))
        await client.delete(NAMESPACES, "", "ns")
        await cluster.advance("5s")
        status = (await client.get(NAMESPACES, "", "ns"))["status"]
        (failure,) = (item for item in status["conditions"] if item["type"] == "NamespaceDeletionContentFailure")
        assert (failure["status"], failure["reason"]) == ("True", "ContentDeletionFailed")
        assert failure["message"].startswith("Failed to delete all resource types, 1 remaining: ")
        assert "denied request: not now" in failure["message"]
        await client.delete(POLICY_BINDINGS, "", "b")
        await cluster.advance("20m")
        assert "ns" not in await list_names(cluster, NAMESPACES)
