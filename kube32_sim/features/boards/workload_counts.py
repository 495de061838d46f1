"""Keep the zeros and generations that kube32 writes and Kubernetes omits."""

from collections.abc import Mapping

from kube32_sim.apimachinery.group_resources import (
    AUTOSCALERS,
    CLAIMS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    JOBS,
    LIMIT_RANGES,
    QUOTAS,
    REPLICA_SETS,
    SERVICES,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.meta import omit_fields
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apiserver.registry.write import KindHook, Write

_FIRST_ZEROS: Mapping[GroupResource, JsonObject] = {
    DEPLOYMENTS: dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"), 0),
    DAEMONSETS: dict.fromkeys(("updatedNumberScheduled", "numberAvailable"), 0),
    JOBS: dict.fromkeys(("active", "succeeded", "failed"), 0),
}
ZEROS: Mapping[GroupResource, JsonObject] = {
    **_FIRST_ZEROS,
    DEPLOYMENTS: _FIRST_ZEROS[DEPLOYMENTS] | {"observedGeneration": 0},
    REPLICA_SETS: dict.fromkeys(("fullyLabeledReplicas", "readyReplicas", "availableReplicas"), 0),
    STATEFUL_SETS: dict.fromkeys(("readyReplicas", "currentReplicas", "updatedReplicas"), 0),
    AUTOSCALERS: {"currentReplicas": 0, "currentMetrics": []},
    CRON_JOBS: {"active": []},
}
"""The fields that are always in a reconciled status, where kube32 has Kubernetes' workloads."""
_SIGNS_OF_A_CONTROLLER = frozenset(("observedGeneration", "startTime", "uncountedTerminatedPods"))


class WorkloadCountHook(KindHook):
    """Hook that restores the zeros in a status, which decoding drops as it does for every `omitempty` field."""

    def __init__(self, *, has_upstream_workloads: bool) -> None:
        self._has_indexed_jobs = has_upstream_workloads
        self._zeros = ZEROS if has_upstream_workloads else _FIRST_ZEROS
        self.resources = self._zeros.keys()

    async def commit(self, write: Write) -> None:
        status = write.obj.get("status") or {}
        resource = write.request.resource_type.group_resource
        # The controller of an idle CronJob has nothing to write.
        is_reconciled = resource == CRON_JOBS or not _SIGNS_OF_A_CONTROLLER.isdisjoint(status)
        if not is_reconciled and not (write.request.strict and resource == DEPLOYMENTS):
            return
        zeros = self._zeros[resource]
        if resource == JOBS and self._has_indexed_jobs and write.obj["spec"].get("completionMode") == "Indexed":
            zeros = zeros | {"completedIndexes": ""}
        # The zeros come first whether or not they were dropped, so that an unchanged status encodes equally.
        write.obj["status"] = zeros | {name: value for name, value in status.items() if value is not None}


class GenerationHook(KindHook):
    """Hook that counts a client's changes of a spec, for the kinds that have a generation only on kube32."""

    resources = (AUTOSCALERS, CLAIMS, LIMIT_RANGES, QUOTAS, SERVICES)

    async def commit(self, write: Write) -> None:
        generation = 1
        if (old := write.old) is not None:
            # The scheduler's binding of a claim is no new generation.
            before, after = (omit_fields(each.get("spec") or {}, ("volumeName",)) for each in (old, write.obj))
            generation = old["metadata"].get("generation", 1) + (after != before)
        write.obj["metadata"]["generation"] = generation
