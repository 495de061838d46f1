"""Delete abandoned pods, with the rules and limits of the Kubernetes podgc controller.

Follows `pkg/controller/podgc` of Kubernetes 1.36.

These are pods whose node has been missing for 40 s, terminating pods without a node, and finished pods in excess of
12,500. The keys are `node/NAME`, `pod/NAMESPACE/NAME` and `finished`.
"""

from collections.abc import Iterable, Iterator
from heapq import nsmallest

from kube32_controllers.common.util.pod_conditions import build_disruption_condition, with_condition
from kube32_controllers.common.util.pod_control import get_creation_time
from kube32_controllers.common.util.unbinding import is_tied_pod
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client import NODES, PODS, Resource
from kube32_sim.client.runtime.controller import Action, Controller, Delete, Lister, Patch, ReconcileResult

COMPONENT = "pod-garbage-collector"
CHECK_PERIOD = 20.0  # seconds
QUARANTINE_SECONDS = 40.0  # time for a deleted node to register again
TERMINATED_POD_THRESHOLD = 12_500
REASON = "DeletionByPodGC"
MESSAGE = "PodGC: node no longer exists"

_Rank = tuple[bool, float, str, str]


def plan_orphaned_pod_cleanup(pods: Iterable[JsonObject], missing_since: float, now: float) -> ReconcileResult:
    """Return the actions that fail and delete the pods of a node that no longer exists.

    Until the node has been missing for `QUARANTINE_SECONDS`, the result only requests a requeue.
    """
    due = missing_since + QUARANTINE_SECONDS
    bound = list(pods)
    if not bound:
        return ReconcileResult()
    if now < due:
        return ReconcileResult((), due)
    actions: list[Action] = []
    for pod in bound:
        target = build_disruption_condition(REASON, MESSAGE, format_rfc3339(now), pod["metadata"].get("generation"))
        conditions = with_condition(pod.get("status") or {}, target)["conditions"]
        node = pod["spec"]["nodeName"]
        cause = Cause(COMPONENT, "NodeGone", f"its node {node} no longer exists", ObjectRef("Node", "", node))
        actions += plan_force_deletion(pod, cause, conditions=conditions)
    return ReconcileResult(tuple(actions))


def plan_force_deletion(pod: JsonObject, cause: Cause, **status: object) -> Iterator[Action]:
    """Yield the actions that delete a pod with a grace period of zero, unless that has been done.

    A pod that has not finished is first marked as Failed in place of its kubelet, and gets the given status fields. A
    Job then sees how the pod ended, and a controller that keeps its finalizer until then can remove it.
    """
    metadata = pod["metadata"]
    if not is_finished(pod):
        status |= {"phase": "Failed", "observedGeneration": metadata.get("generation")}
        # The UID guards against a recreated pod of the same name.
        patch = {"metadata": {"uid": metadata["uid"]}, "status": status}
        yield Patch(PODS, metadata["namespace"], metadata["name"], patch, "status")
    if not _is_force_deleted(pod):
        yield Delete(
            PODS, metadata["namespace"], metadata["name"], metadata["uid"], grace_period_seconds=0, cause=cause
        )


def _is_force_deleted(pod: JsonObject) -> bool:
    """Return whether the pod is terminating with a grace period of zero."""
    return is_terminating(pod) and pod["metadata"].get("deletionGracePeriodSeconds") == 0


def plan_unscheduled_pod_cleanup(pod: JsonObject | None) -> ReconcileResult:
    """Return a result that fails and force-deletes the pod if it is terminating and unscheduled."""
    if pod is None or not is_terminating(pod) or pod["spec"].get("nodeName"):
        return ReconcileResult()
    cause = Cause(COMPONENT, "NeverBound", "the pod was terminating and had no node")
    return ReconcileResult(tuple(plan_force_deletion(pod, cause)))


def plan_terminated_pod_cleanup(excess: Iterable[JsonObject], threshold: int) -> ReconcileResult:
    """Return a result that force-deletes the pods in `excess`. `threshold` is used only in the cause's message."""
    cause = Cause(
        COMPONENT, "TooManyEnded", f"the pod has finished, and the cluster has more than {threshold} finished pods"
    )
    return ReconcileResult(tuple(action for pod in excess for action in plan_force_deletion(pod, cause)))


def _rank_for_deletion(pod: JsonObject) -> _Rank:
    """Return a sort key for finished pods that puts evicted pods first, then the oldest."""
    metadata = pod["metadata"]
    return pod["status"].get("reason") != "Evicted", get_creation_time(pod), metadata["name"], metadata["namespace"]


class PodGarbageCollector(Controller):
    """Deletes pods that no kubelet or owner will clean up. `Traits` explains `keeps_tied_pods`."""

    watches = (PODS, NODES)

    def __init__(self, terminated_threshold: int = TERMINATED_POD_THRESHOLD, *, keeps_tied_pods: bool = False) -> None:
        self._keeps_tied_pods = keeps_tied_pods
        self._terminated_threshold = terminated_threshold
        self._missing_since: dict[str, float] = {}  # by node name
        self._finished: dict[tuple[str, str], _Rank] = {}  # by namespace and name; omits terminating pods

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        metadata = obj["metadata"]
        if resource == NODES:
            return (f"node/{metadata['name']}",)
        return self._iter_pod_keys(obj, lister.get(PODS, metadata["namespace"], metadata["name"]), lister)

    def _iter_pod_keys(self, obj: JsonObject, current: JsonObject | None, lister: Lister) -> Iterable[str]:
        namespace = obj["metadata"]["namespace"]
        name = obj["metadata"]["name"]
        if current is None or not is_finished(current) or is_terminating(current):
            self._finished.pop((namespace, name), None)
        else:
            self._finished[namespace, name] = _rank_for_deletion(current)
            if len(self._finished) > self._terminated_threshold:
                yield "finished"
        if current is None:
            node = (obj.get("spec") or {}).get("nodeName")
            if node in self._missing_since:  # this may have been the node's last pod
                yield f"node/{node}"
            return
        node = current["spec"].get("nodeName")
        if node and not lister.exists(NODES, "", node):
            yield f"node/{node}"
        elif not node and is_terminating(current):
            yield f"pod/{namespace}/{name}"

    def _iter_excess_pods(self, lister: Lister) -> Iterable[JsonObject]:
        """Yield the finished pods in excess of the threshold, choosing evicted pods first and then the oldest."""
        finished = [(namespace, name) for namespace, name in self._finished if lister.exists(PODS, namespace, name)]
        excess = max(0, len(finished) - self._terminated_threshold)
        for namespace, name in nsmallest(excess, finished, key=self._finished.__getitem__):
            pod = lister.get(PODS, namespace, name)
            assert pod is not None
            yield pod

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        kind, _, rest = key.partition("/")
        if kind == "finished":
            return plan_terminated_pod_cleanup(self._iter_excess_pods(lister), self._terminated_threshold)
        if kind == "pod":
            return plan_unscheduled_pod_cleanup(lister.get_by_key(PODS, rest))
        if lister.exists(NODES, "", rest):
            self._missing_since.pop(rest, None)
            return ReconcileResult()
        since = min(now, self._missing_since.get(rest, now))  # the clock can go back
        self._missing_since[rest] = since
        pods = lister.list_by_field(PODS, "spec.nodeName", rest)
        if self._keeps_tied_pods:
            pods = [pod for pod in pods if not is_tied_pod(pod)]
        result = plan_orphaned_pod_cleanup(pods, since, now)
        if result == ReconcileResult():  # No pods are left to wait for.
            self._missing_since.pop(rest, None)
        return result
