"""Test namespace deletion when admission denies deleting its contents."""

from __future__ import annotations

from kube32_sim.client import NAMESPACES, Resource
from kube32_sim.cluster.cluster import Cluster
from tests.support.objects import MAPS, config_map

POLICIES = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies")
BINDINGS = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings")
RULE = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["DELETE"]}


async def test_blocked_namespace_reports_failure_and_is_deleted_once_unblocked() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster:
        client = cluster.client
        spec = {
            "matchConstraints": {"resourceRules": [RULE]},
            "validations": [{"expression": "false", "message": "not now"}],
        }
        await client.create(POLICIES, "", {"metadata": {"name": "keep"}, "spec": spec})
        binding_spec = {"policyName": "keep", "validationActions": ["Deny"]}
        await client.create(BINDINGS, "", {"metadata": {"name": "keep"}, "spec": binding_spec})
        await client.create(NAMESPACES, "", {"metadata": {"name": "ns"}})
        await client.create(MAPS, "ns", config_map("kept"))
        await client.delete(NAMESPACES, "", "ns")
        await cluster.advance("5s")
        status = (await client.get(NAMESPACES, "", "ns"))["status"]
        (failure,) = (item for item in status["conditions"] if item["type"] == "NamespaceDeletionContentFailure")
        assert (failure["status"], failure["reason"]) == ("True", "ContentDeletionFailed")
        assert failure["message"].startswith("Failed to delete all resource types, 1 remaining: ")
        assert "denied request: not now" in failure["message"]
        await client.delete(BINDINGS, "", "keep")
        await cluster.advance("20m")
        assert "ns" not in [item["metadata"]["name"] for item in (await client.list(NAMESPACES)).items]
