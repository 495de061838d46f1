"""Build the writes that allocate and deallocate ResourceClaims.

Follows `pkg/scheduler/framework/plugins/dynamicresources` of Kubernetes 1.36.
"""

from collections.abc import Iterator

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.apis.resource.pod_claims import FINALIZER, build_consumer, get_consumers, is_reserved_for
from kube32_sim.client import RESOURCE_CLAIMS
from kube32_sim.client.runtime.controller import Action, Patch, Update


def plan_reservation(
    claim: JsonObject, allocation: JsonObject | None, pod: JsonObject, cause: Cause
) -> Iterator[Action]:
    """Yield the writes that reserve a claim for a pod. `allocation` is None if the claim already has one.

    The first write fails if the claim has changed.
    """
    if is_reserved_for(claim, pod["metadata"]["uid"]):
        return
    metadata = claim["metadata"]
    namespace = metadata["namespace"]
    status: JsonObject = {"reservedFor": [*get_consumers(claim), build_consumer(pod)]}
    precondition = {"resourceVersion": metadata["resourceVersion"]}
    if allocation is not None:
        status["allocation"] = allocation
        if FINALIZER not in metadata.get("finalizers", ()):
            protected = {**metadata, "finalizers": [*metadata.get("finalizers", ()), FINALIZER]}
            yield Update(RESOURCE_CLAIMS, namespace, {**claim, "metadata": protected})
            precondition = {"uid": metadata["uid"]}
    patch = {"metadata": precondition, "status": status}
    yield Patch(RESOURCE_CLAIMS, namespace, metadata["name"], patch, "status", cause=cause)


def build_deallocation(claim: JsonObject, cause: Cause) -> Update:
    """Build the write that removes a claim's allocation, consumers and device statuses."""
    return Update(RESOURCE_CLAIMS, claim["metadata"]["namespace"], {**claim, "status": {}}, "status", cause=cause)
