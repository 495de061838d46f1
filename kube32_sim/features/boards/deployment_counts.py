"""Keep the zero counts in a Deployment's status, which kube32 writes and Kubernetes omits."""

from __future__ import annotations

from kube32_sim.apimachinery.group_resources import DEPLOYMENTS
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apiserver.registry.write import KindHook, Write

COUNTS = ("replicas", "updatedReplicas", "readyReplicas", "availableReplicas")


class DeploymentCountHook(KindHook):
    """Hook that restores the zero counts, which decoding drops as it does for every `omitempty` field."""

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource == DEPLOYMENTS

    async def commit(self, write: Write) -> None:
        status = write.obj.get("status") or {}
        if write.request.strict or "observedGeneration" in status:
            # The counts come first whether or not they were dropped, so that an unchanged status encodes equally.
            write.obj["status"] = dict.fromkeys(COUNTS, 0) | status
