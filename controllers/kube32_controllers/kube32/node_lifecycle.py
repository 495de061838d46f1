"""Mark and taint nodes that stop renewing their Lease, and restore them when they resume, as kube32 does.

lease expires           Ready=Unknown, taint unreachable:NoSchedule with timeAdded, event NodeNotReady
                        since 0.2, also Ready=False for its pods
+ eviction delay        taint unreachable:NoExecute with timeAdded
+ pod's toleration      eviction (see `eviction`)
lease is renewed        both taints removed, event NodeReady
"""

from collections.abc import Callable
from math import inf

from kube32_controllers.common.node_monitor import (
    NodeMonitorBase,
    NodeObservation,
    NodeTimeouts,
    build_node_cause,
    build_status_event,
    build_unknown_status_update,
    is_marked_unknown,
)
from kube32_controllers.common.util.pod_conditions import build_pod_condition_update
from kube32_controllers.kube32.eviction import build_eviction_actions, compute_eviction_time, plan_failure_of_held_pod
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_optional_time, parse_time
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.apis.core.pod.state import find_true_ready_condition, is_terminating
from kube32_sim.apis.core.taints import NO_EXECUTE, NO_SCHEDULE, UNREACHABLE
from kube32_sim.client import NODES
from kube32_sim.client.runtime.controller import (
    Action,
    Patch,
    ReconcileResult,
)
from kube32_sim.options import KUBE32_TRAITS, Traits


def find_unreachable_taint(node: JsonObject, effect: str) -> JsonObject | None:
    taints: list[JsonObject] = (node.get("spec") or {}).get("taints") or []
    return next((taint for taint in taints if taint.get("key") == UNREACHABLE and taint.get("effect") == effect), None)


def has_unreachable_taint(node: JsonObject) -> bool:
    return any(find_unreachable_taint(node, effect) for effect in (NO_SCHEDULE, NO_EXECUTE))


def get_taint_time_added(node: JsonObject) -> float | None:
    """Return the timeAdded of the unreachable:NoExecute taint, or None."""
    return parse_optional_time((find_unreachable_taint(node, NO_EXECUTE) or {}).get("timeAdded"))


def _build_taint_patch(node: JsonObject, effects: dict[str, JsonObject], cause: Cause) -> tuple[Patch, ...]:
    """Return a tuple with the patch that replaces the node's unreachable taints with those in `effects`.

    The tuple is empty if the taints already match.
    """
    old = (node.get("spec") or {}).get("taints") or []
    others = [taint for taint in old if taint.get("key") != UNREACHABLE]
    new = [*others, *effects.values()]
    if sorted(map(repr, new)) == sorted(map(repr, old)):  # A different order is not worth a write.
        return ()
    return (Patch(NODES, "", node["metadata"]["name"], {"spec": {"taints": new or None}}, cause=cause),)


def _plan_recovery(node: JsonObject) -> tuple[Action, ...]:
    """Return the actions that untaint a node after its lease is renewed."""
    cause = build_node_cause(node, "LeaseRenewed", f"node {node['metadata']['name']} resumed renewing its lease")
    return *_build_taint_patch(node, {}, cause), build_status_event(node, "NodeReady")


def _build_taint(effect: str, now: float) -> JsonObject:
    return {"key": UNREACHABLE, "effect": effect, "timeAdded": format_rfc3339(now)}


def _build_desired_taints(node: JsonObject, *, execute: bool, now: float) -> dict[str, JsonObject]:
    """Return the taints that an unreachable node should have, by effect.

    NoExecute is included if `execute` is true or the node already has that taint with a timeAdded. A timeAdded in the
    future, caused by a clock change, is reset to `now`.
    """
    taints = {NO_SCHEDULE: find_unreachable_taint(node, NO_SCHEDULE) or _build_taint(NO_SCHEDULE, now)}
    added = get_taint_time_added(node)
    if added is not None and added <= now:
        taints[NO_EXECUTE] = find_unreachable_taint(node, NO_EXECUTE) or {}
    elif execute or added is not None:
        taints[NO_EXECUTE] = _build_taint(NO_EXECUTE, now)
    return taints


def _get_toleration_start(taint: JsonObject | None, due: float) -> float:
    """Return the time from which tolerationSeconds count, or infinity if there is no taint.

    This is the taint's timeAdded. Because that is truncated to seconds, `due` (the exact time for which the taint was
    scheduled) is returned instead if it falls in the same second.
    """
    if taint is None:
        return inf
    added = parse_time(taint["timeAdded"])
    return due if added < due < added + 1 else added


def _plan_pod_actions(
    observed: NodeObservation, added: float, now: float, traits: Traits
) -> tuple[tuple[Action, ...], float]:
    """Return the actions for the pods of an unreachable node, and the time of the next eviction.

    Tolerations are counted from the Unix time `added`. The returned time is infinity if no eviction is pending.
    """
    actions: list[Action] = []
    next_eviction = inf
    name = observed.node["metadata"]["name"]
    due = [(compute_eviction_time(pod, added, keeps_tied_pods=traits.keeps_tied_pods), pod) for pod in observed.pods]
    for when, pod in sorted(due, key=lambda entry: entry[0]):
        if when <= now:
            if traits.updates_lost_pods:
                actions += plan_failure_of_held_pod(pod)
            actions += build_eviction_actions(pod, name, "EvictionByNodeLifecycleController", now)
        else:
            next_eviction = min(next_eviction, when)
            if traits.updates_lost_pods:
                actions += plan_loss_of_readiness(pod, f"node {name} has not renewed its Lease", format_rfc3339(now))
    return tuple(actions), next_eviction


def plan_loss_of_readiness(pod: JsonObject, message: str, now: str) -> tuple[Action, ...]:
    """Return the update that takes a pod of a lost node out of its Services, if it still counts as ready."""
    ready = find_true_ready_condition(pod)
    if ready is None or is_terminating(pod):
        return ()
    condition = ready | {"status": "False", "reason": "NodeNotReady", "message": message, "lastTransitionTime": now}
    return (build_pod_condition_update(pod, condition),)


def reconcile_node(
    observed: NodeObservation,
    eviction_timeout: float,
    now: float,
    *,
    traits: Traits = KUBE32_TRAITS,
    trusts_ready_reports: bool = False,
) -> ReconcileResult:
    """Compute the actions for a node and the time of its next check.

    A node whose lease has expired is marked Unknown and tainted NoSchedule. After `eviction_timeout` seconds, it is
    also tainted NoExecute, which starts the eviction of its pods. Renewing the lease removes both taints.

    A node that reports Ready without renewing its lease is marked again at once. With `trusts_ready_reports`, it is
    marked only together with a new taint, as on a board.
    """
    node = observed.node
    if now < observed.expires:
        recovery = _plan_recovery(node) if has_unreachable_taint(node) else ()
        return ReconcileResult(recovery, requeue_at=observed.expires)
    unknown = is_marked_unknown(node)
    since = now if observed.unknown_since is None else min(now, observed.unknown_since)
    due = since + eviction_timeout
    taints = _build_desired_taints(node, execute=now >= due, now=now)
    name = node["metadata"]["name"]
    effects = " and ".join(taints)
    cause = build_node_cause(node, "Tainted", f"node {name} is not Ready and was tainted {UNREACHABLE}:{effects}")
    taint_patch = _build_taint_patch(node, taints, cause)
    actions: list[Action] = []
    if not unknown and (taint_patch or not trusts_ready_reports):
        actions.append(build_unknown_status_update(observed, now))
    actions += taint_patch
    # An Unknown node without taints means that an earlier pass stopped before it recorded the event.
    if not has_unreachable_taint(node) or not (unknown or trusts_ready_reports):
        actions.append(build_status_event(node, "NodeNotReady", "Warning", " (lease not renewed)"))
    added = _get_toleration_start(taints.get(NO_EXECUTE), due)
    pod_actions, next_eviction = _plan_pod_actions(observed, added, now, traits)
    requeue_at = next_eviction if NO_EXECUTE in taints else due
    return ReconcileResult((*actions, *pod_actions), None if requeue_at == inf else requeue_at)


class NodeLifecycleController(NodeMonitorBase):
    """Taints the nodes whose Lease has expired, and evicts their pods. `reconcile_node` has the rules."""

    def __init__(
        self,
        now: Callable[[], float],
        timeouts: NodeTimeouts | None = None,
        *,
        traits: Traits = KUBE32_TRAITS,
        trusts_ready_reports: bool = False,
    ) -> None:
        super().__init__(now, timeouts)
        self._traits = traits
        self._trusts_ready_reports = trusts_ready_reports

    def forecast_taint_time(self, node: JsonObject, now: float) -> float:
        """Return the Unix time at which a node got the NoExecute taint, or gets it if it sends no heartbeat."""
        if (added := get_taint_time_added(node)) is not None:
            return added
        if not self._is_down(node):
            return max(self.get_expiry(node), now) + self._timeouts.eviction
        if not is_marked_unknown(node):  # It has reported Ready since its Lease expired.
            return self.get_expiry(node) + self._timeouts.eviction
        lost_at = parse_optional_time(find_condition(node, "Ready").get("lastTransitionTime"))
        # A renewal without a status report leaves the condition as it is, so the Lease may have expired again since.
        return max(now if lost_at is None else lost_at, self.get_expiry(node)) + self._timeouts.eviction

    def forecast_eviction_time(self, pod: JsonObject, tainted_at: float) -> float:
        """Return the Unix time of a pod's eviction, or infinity, if its node is tainted NoExecute at `tainted_at`."""
        return compute_eviction_time(pod, tainted_at, keeps_tied_pods=self._traits.keeps_tied_pods)

    def _is_down(self, node: JsonObject) -> bool:
        return is_marked_unknown(node) or has_unreachable_taint(node)

    def _reconcile_node(self, observed: NodeObservation, now: float) -> ReconcileResult:
        return reconcile_node(
            observed, self._timeouts.eviction, now, traits=self._traits, trusts_ready_reports=self._trusts_ready_reports
        )
