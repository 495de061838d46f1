"""Add the disruption controller's checks of individual pods, which kube32 does not have.

Follows `pkg/controller/disruption` of Kubernetes 1.36.
"""

from collections.abc import Iterable

from kube32_controllers.common.disruption import COMPONENT, DELETION_TIMEOUT, DisruptionController
from kube32_controllers.common.util.pod_conditions import build_pod_condition_update
from kube32_controllers.common.util.pod_control import WorkloadKey
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_optional_time
from kube32_sim.apimachinery.meta import get_conditions, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.client import PODS, Resource
from kube32_sim.client.runtime.controller import Action, Emit, Lister, ReconcileResult, Update, build_object_reference


class UpstreamDisruptionController(DisruptionController):
    """Also warns about pods that have several budgets, and resets DisruptionTarget if no deletion follows it.

    A `WorkloadKey` names a budget or such a pod.
    """

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        keys = list(super().map_to_keys(resource, obj, lister))
        if resource == PODS and (len(keys) > 1 or _find_pending_disruption(obj)):
            keys.append(str(WorkloadKey(obj["metadata"]["namespace"], pod_name=get_name(obj))))
        return keys

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        target = WorkloadKey.parse(key)
        if not target.pod_name:
            return super().reconcile(key, lister, now)
        pod = lister.get(PODS, target.namespace, target.pod_name)
        if pod is None:
            return ReconcileResult()
        actions: list[Action] = []
        budgets = [WorkloadKey.parse(budget).name for budget in super().map_to_keys(PODS, pod, lister)]
        if len(budgets) > 1:
            choice = f'Chose "{budgets[0]}" arbitrarily.'
            message = f'Pod "{target.namespace}"/"{target.pod_name}" matches multiple PodDisruptionBudgets.  {choice}'
            reference = build_object_reference("v1", "Pod", pod)
            actions.append(Emit(reference, "Warning", "MultiplePodDisruptionBudgets", message, COMPONENT))
        if condition := _find_pending_disruption(pod):
            stale_at = (parse_optional_time(condition.get("lastTransitionTime")) or 0) + DELETION_TIMEOUT
            if now < stale_at:
                return ReconcileResult(tuple(actions), stale_at)
            actions.append(_build_disruption_reset(pod, now))
        return ReconcileResult(tuple(actions))


def _find_pending_disruption(pod: JsonObject) -> JsonObject | None:
    """Return the DisruptionTarget condition of an active pod if it announces a deletion through the API."""
    for condition in get_conditions(pod) if is_active(pod) else ():
        if condition.get("type") == "DisruptionTarget" and condition.get("status") == "True":
            return None if condition.get("reason") == "TerminationByKubelet" else condition
    return None


def _build_disruption_reset(pod: JsonObject, now: float) -> Update:
    condition = {
        "type": "DisruptionTarget",
        "status": "False",
        "lastTransitionTime": format_rfc3339(now),
        "observedGeneration": pod["metadata"].get("generation"),
    }
    cause = Cause(COMPONENT, "NotDeleted", "the pod was marked for disruption, but was not deleted")
    return build_pod_condition_update(pod, condition, cause)
