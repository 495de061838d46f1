"""Keep the zero counts in a workload's status, which kube32 writes and Kubernetes omits."""

from kube32_sim.apimachinery.group_resources import DAEMONSETS, DEPLOYMENTS, JOBS
from kube32_sim.apiserver.registry.write import KindHook, Write

COUNTS = {
    DEPLOYMENTS: ("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"),
    DAEMONSETS: ("updatedNumberScheduled", "numberAvailable"),
    JOBS: ("active", "succeeded", "failed"),
}


class WorkloadCountHook(KindHook):
    """Hook that restores the zero counts, which decoding drops as it does for every `omitempty` field."""

    resources = COUNTS.keys()

    async def commit(self, write: Write) -> None:
        status = write.obj.get("status") or {}
        resource = write.request.resource_type.group_resource
        is_reconciled = "observedGeneration" in status or "startTime" in status
        if is_reconciled or (write.request.strict and resource == DEPLOYMENTS):
            # The counts come first whether or not they were dropped, so that an unchanged status encodes equally.
            write.obj["status"] = dict.fromkeys(COUNTS[resource], 0) | status
