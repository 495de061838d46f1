"""Run one pod on every eligible node and roll out template changes.

Follows `pkg/controller/daemon/daemon_controller.go` and `pkg/controller/daemon/update.go` of Kubernetes 1.36.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from kube32_controllers.common.util.backoff import TIED_POD_DELAYS, Backoffs
from kube32_controllers.common.util.daemons import (
    COMPONENT,
    HASH_LABEL,
    NodeTracker,
    build_creation_cause,
    build_deletion_cause,
    compute_max_unavailable,
    get_node_pinned_by_hostname,
    get_target_node,
)
from kube32_controllers.common.util.history import RevisionHistory
from kube32_controllers.common.util.ownership import MIN_AGE, PodSetController
from kube32_controllers.common.util.pod_control import (
    BURST,
    build_pod_creation,
    build_pod_deletion_with_event,
    compute_template_hash,
    find_earliest_after,
    is_namespace_terminating,
    resolve_int_or_percent,
)
from kube32_controllers.common.util.pod_summaries import WorkloadPod, list_available_times, summarize_workload_pod
from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.upstream.daemonset.pods import (
    build_daemon_pod,
    build_revision_labels,
    match_nodes,
)
from kube32_sim.apimachinery.meta import get_controller_of, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import build_cause_ref
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import CONTROLLER_REVISIONS, DAEMONSETS, NODES, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules

MAX_BACKOFF = 900.0  # seconds
MAX_CREATIONS = 10
"""Maximum number of pods that a DaemonSet creates on one node per second.

Without a limit, a pod that is always evicted immediately would stall a virtual clock.
"""

# Stored pods cache their summary by the identity of the function, so each one is created only once.
_summarize_affinity_pin = partial(summarize_workload_pod, get_target_node=get_target_node)
_summarize_hostname_pin = partial(summarize_workload_pod, get_target_node=get_node_pinned_by_hostname)


@dataclass(slots=True)
class NodeBackoff:
    """Per-node state that limits how quickly one DaemonSet deletes and recreates pods.

    Attributes:
        failures: Maps a node name to the time of the last deletion of a finished pod and the delay before the next.
        held: Replaces `failures` under `WorkloadRules.deletes_finished_replicas`. A place is a node and a revision.
        creations: Maps a node name to the number of attempts to create a pod during the Unix second `second`.
    """

    failures: dict[str, tuple[float, float]] = field(default_factory=dict)
    held: Backoffs[tuple[str, str]] = field(default_factory=lambda: Backoffs(TIED_POD_DELAYS))
    creations: Counter[str] = field(default_factory=Counter)
    second: int = 0

    def expire(self, now: float) -> None:
        # As in client-go's Backoff, a node starts afresh after twice the maximum delay without a failure.
        self.failures = {
            node: (since, delay) for node, (since, delay) in self.failures.items() if now - since <= 2 * MAX_BACKOFF
        }
        if self.second != int(now):
            self.second = int(now)
            self.creations = Counter()


class DaemonNodes(NamedTuple):
    """The names of all nodes, and the result of `match_nodes` for one DaemonSet."""

    existing: frozenset[str]
    matching: dict[str, bool]


def find_daemon_nodes(daemonset: JsonObject, nodes: Sequence[JsonObject]) -> DaemonNodes:
    return DaemonNodes(frozenset(map(get_name, nodes)), match_nodes(daemonset, nodes))


def reconcile_daemonset(
    daemonset: JsonObject,
    pods: Sequence[WorkloadPod],
    nodes: DaemonNodes,
    now: float,
    revision_hash: str | None = None,
    backoff: NodeBackoff | None = None,
    *,
    rules: WorkloadRules = UPSTREAM_WORKLOADS,
    cleans_up_deleted_nodes: bool = False,
) -> ReconcileResult:
    """Compute the actions for a DaemonSet, given the pods that it controls and all nodes."""
    revision_hash = revision_hash or compute_template_hash(daemonset["spec"]["template"])
    sync = _DaemonSetSync(
        daemonset,
        pods,
        nodes,
        now,
        revision_hash,
        backoff or NodeBackoff(),
        rules=rules,
        cleans_up_deleted_nodes=cleans_up_deleted_nodes,
    )
    return sync.run()


class _DaemonSetSync:
    """One reconciliation of a DaemonSet."""

    def __init__(
        self,
        daemonset: JsonObject,
        pods: Sequence[WorkloadPod],
        nodes: DaemonNodes,
        now: float,
        revision_hash: str,
        backoff: NodeBackoff,
        *,
        rules: WorkloadRules,
        cleans_up_deleted_nodes: bool,
    ) -> None:
        self._rules = rules
        self._cleans_up_deleted_nodes = cleans_up_deleted_nodes
        self._daemonset = daemonset
        self._now = now
        self._hash = revision_hash
        self._backoff = backoff
        self._reference = build_object_reference("apps/v1", "DaemonSet", daemonset)
        labels = build_revision_labels(daemonset, revision_hash).items()
        self._updated = {pod.name for key, value in labels for pod in pods if pod.labels.get(key) == value}
        self._nodes, self._matching = nodes
        self._desired = [node for node, should_run in self._matching.items() if should_run]
        self._pods: dict[str, list[WorkloadPod]] = {node: [] for node in self._desired}
        for pod in pods:
            if not (pod.is_terminating and pod.is_finished):
                self._pods.setdefault(pod.target_node, []).append(pod)
        strategy = daemonset["spec"].get("updateStrategy", {})
        self._rolling = strategy.get("type") != "OnDelete"
        surge = strategy.get("rollingUpdate", {}).get("maxSurge", 0) if self._rolling else 0
        self._max_surge = resolve_int_or_percent(surge, len(self._desired), up=True)
        self._min_ready = daemonset["spec"].get("minReadySeconds", 0)
        self._available = {pod.name for pod in pods if pod.is_available(self._min_ready, now)}
        self._due = list_available_times(pods, self._min_ready)
        self._to_create: list[str] = []
        self._to_delete: list[tuple[WorkloadPod, str]] = []

    def run(self) -> ReconcileResult:
        self._backoff.expire(self._now)
        self._backoff.held.retain(lambda place: self._is_failing(*place))
        for node, pods in self._pods.items():
            # Nearly every node of a large DaemonSet has the one pod that it should have.
            if len(pods) != 1 or pods[0].is_terminating or pods[0].is_finished or node not in self._matching:
                # Of several pods, the first is kept: a scheduled pod before an unscheduled one, then the oldest.
                pods.sort(key=lambda pod: (not pod.node, pod.created, pod.name))
                self._manage_node(node, pods)
        # Pending deletions would make the budget of the rollout wrong. They trigger another reconciliation.
        if self._rolling and not self._to_delete:
            self._roll_out()
        actions = self._build_pod_actions()
        status = self._build_status_patch()
        if status.patch:
            actions.append(status)
        return ReconcileResult(tuple(actions), find_earliest_after(self._now, self._due))

    def _manage_node(self, node: str, pods: Sequence[WorkloadPod]) -> None:
        remaining = [pod for pod in pods if not pod.is_terminating]
        if node not in self._matching:
            if node not in self._nodes and not self._cleans_up_deleted_nodes:
                remaining = [pod for pod in remaining if not pod.node]
            self._to_delete += ((pod, "NotWanted") for pod in remaining)
            return
        for pod in (pod for pod in remaining if pod.is_finished):
            if self._rules.deletes_finished_replicas:
                self._delete_unless_held(node, pod)
            else:
                self._delete_after_backoff(node, pod)
        # Without surge, a node never has two pods, so a replacement also waits for a terminating pod.
        blocking = remaining if self._max_surge else pods
        if self._matching[node] and not blocking:
            self._to_create.append(node)
        running = [pod for pod in remaining if not pod.is_finished]
        surplus = running[1:]
        if surplus and self._max_surge:
            new = [pod for pod in running if pod.name in self._updated]
            old = [pod for pod in running if pod.name not in self._updated]
            surplus = new[1:] + old[1:]  # One old and one new pod may overlap until the new one is available.
            if new and old and (not old[0].is_ready or new[0].name in self._available):
                self._to_delete.append((old[0], "OldTemplate"))
        self._to_delete += ((pod, "TooMany") for pod in surplus)

    def _is_failing(self, node: str, revision_hash: str) -> bool:
        pods = [pod for pod in self._pods.get(node, ()) if not pod.is_finished]
        has_recovered = any(pod.name in self._updated and pod.name in self._available for pod in pods)
        return revision_hash == self._hash and node in self._matching and not has_recovered

    def _delete_unless_held(self, node: str, pod: WorkloadPod) -> None:
        """Queue the deletion of a finished pod, unless it has failed with the current template a short time ago."""
        would_fail_again = pod.phase == "Failed" and pod.name in self._updated
        if would_fail_again and (end := self._backoff.held.hold((node, self._hash), [pod], self._now)):
            self._due.append(end)
        else:
            self._to_delete.append((pod, "Finished"))

    def _delete_after_backoff(self, node: str, pod: WorkloadPod) -> None:
        since, delay = self._backoff.failures.get(node, (0.0, 0.5))  # doubled below, so the first delay is 1s
        if self._now < since + delay:
            self._due.append(since + delay)
        else:
            self._backoff.failures[node] = self._now, min(MAX_BACKOFF, 2 * delay)
            self._to_delete.append((pod, "Finished"))

    def _roll_out(self) -> None:
        """Queue the pod creations and deletions for the next step of a rolling update.

        Outdated pods that are unavailable are replaced without a limit. Those that are available are replaced only as
        far as maxSurge or maxUnavailable allows.
        """
        in_progress = 0
        broken: list[WorkloadPod] = []
        candidates: list[WorkloadPod] = []
        # Like upstream, count a node against maxUnavailable for as long as it has a pod, even if it should not have
        # one. A pod that stays Terminating on an unreachable node therefore blocks a rollout with the default of 1.
        nodes = self._desired if self._max_surge else [node for node in self._pods if node in self._nodes]
        for node in nodes:
            pods = self._pods[node]
            if len(pods) != 1 or pods[0].is_terminating:  # Copying every node's list would double the cost of the loop.
                pods = [pod for pod in pods if not pod.is_terminating]
            is_outdated = len(pods) == 1 and pods[0].name not in self._updated
            if is_outdated and pods[0].name in self._available:
                candidates.append(pods[0])
            elif is_outdated:
                broken.append(pods[0])
            elif self._max_surge:
                if len(pods) > 1:  # The node is surging.
                    in_progress += 1
            elif len(pods) != 1 or pods[0].name not in self._available:  # The node is unavailable.
                in_progress += 1
        if self._max_surge:
            budget = max(0, self._max_surge - in_progress)
            self._to_create += (pod.target_node for pod in broken + candidates[:budget])
            self._clear_tainted_nodes()
        else:
            max_unavailable = compute_max_unavailable(self._daemonset["spec"], len(self._desired))
            budget = max(0, max_unavailable - in_progress - len(broken))
            for pod in broken + candidates[:budget]:
                self._to_delete.append((pod, "OldTemplate" if self._matching[pod.target_node] else "NotWanted"))

    def _clear_tainted_nodes(self) -> None:
        """Queue the deletion of outdated pods that cannot surge, because of an untolerated NoSchedule taint."""
        tainted_nodes = [node for node, eligible in self._matching.items() if not eligible]
        for node in tainted_nodes:
            for pod in self._pods.get(node, ()):
                if not pod.is_terminating and pod.name not in self._updated:
                    self._to_delete.append((pod, "NotWanted"))

    def _build_pod_actions(self) -> list[Action]:
        trigger = build_cause_ref("DaemonSet", self._daemonset)
        actions: list[Action] = []
        for node in self._to_create[:BURST]:
            self._backoff.creations[node] += 1
            if self._backoff.creations[node] > MAX_CREATIONS:
                self._due.append(self._now + 1)
                continue
            by_hostname = self._rules.pins_daemons_by_hostname
            new_pod = build_daemon_pod(self._daemonset, node, self._hash, by_hostname=by_hostname)
            cause = build_creation_cause(trigger, node)
            actions.append(build_pod_creation(new_pod, self._reference, COMPONENT, emit_success=True, cause=cause))
        for pod, reason in self._to_delete[:BURST]:
            if reason == "Finished":
                phase = pod.phase
                event_type = "Warning" if phase == "Failed" else "Normal"
                verb = "kill" if phase == "Failed" else "delete"
                location = f"{trigger.namespace}/{pod.name} on node {pod.target_node}"
                message = f"Found {phase.lower()} daemon pod {location}, will try to {verb} it"
                actions.append(Emit(self._reference, event_type, f"{phase}DaemonPod", message, COMPONENT))
            cause = build_deletion_cause(trigger, reason)
            actions.append(build_pod_deletion_with_event(pod.to_partial_object(), self._reference, COMPONENT, cause))
        return actions

    def _build_status_patch(self) -> Patch:
        # The status counts nodes, each of which is represented by its first pod.
        counted = self._pods
        if self._rules.counts_only_live_pods:
            counted = {
                node: bound
                for node, pods in counted.items()
                if (bound := [pod for pod in pods if pod.node and not pod.is_terminating and not pod.is_finished])
            }
        oldest = [pods[0] for node in self._desired if (pods := counted.get(node))]
        names = {pod.name for pod in oldest}
        available = len(names & self._available)
        return build_status_patch(
            DAEMONSETS,
            self._daemonset,
            observedGeneration=self._daemonset["metadata"].get("generation"),
            desiredNumberScheduled=len(self._desired),
            currentNumberScheduled=len(oldest),
            numberMisscheduled=len(self._nodes.intersection(counted).difference(self._desired)),
            numberReady=sum(pod.is_ready for pod in oldest),
            updatedNumberScheduled=len(names & self._updated) or None,
            numberAvailable=available or None,
            numberUnavailable=len(self._desired) - available or None,
        )


class DaemonSetController(PodSetController):
    """Reconciles DaemonSets when they, their pods, their revisions or the nodes change.

    With `cleans_up_deleted_nodes`, it also deletes its pods on a node that no longer exists. Otherwise it leaves them
    to the pod garbage collector.
    """

    component = COMPONENT
    resource = DAEMONSETS
    api_version = "apps/v1"
    kind = "DaemonSet"

    def __init__(self, rules: WorkloadRules = UPSTREAM_WORKLOADS, *, cleans_up_deleted_nodes: bool = False) -> None:
        super().__init__()
        self.summarize = _summarize_hostname_pin if rules.pins_daemons_by_hostname else _summarize_affinity_pin
        self._reconcile = partial(reconcile_daemonset, rules=rules, cleans_up_deleted_nodes=cleans_up_deleted_nodes)
        self.watches += (NODES, CONTROLLER_REVISIONS)
        self._nodes = NodeTracker(find_daemon_nodes, taints=True)
        self._backoffs: dict[str, NodeBackoff] = {}

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == NODES:
            return self._nodes.observe_node(obj, lister)
        if resource == CONTROLLER_REVISIONS and get_controller_of(obj) is None:
            return ()
        return super().map_to_keys(resource, obj, lister)

    def get_backoff_ends(self, key: str) -> dict[str, float]:
        """Return `Backoffs.get_ends` for one workload."""
        return self._backoffs[key].held.get_ends() if key in self._backoffs else {}

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        owner = lister.get(DAEMONSETS, namespace, name)
        if owner is None or is_terminating(owner):
            self._backoffs.pop(key, None)
            return ReconcileResult()
        history = RevisionHistory(DAEMONSETS, self.kind, owner, lister, HASH_LABEL)
        if is_namespace_terminating(lister, namespace):  # Pods can no longer be created, so only update the status.
            pods = self.list_pods(owner, lister)
            nodes = self._nodes.match(owner, lister)
            plan = self._reconcile(owner, pods, nodes, now, _get_revision_hash(history.latest))
            patches = (action for action in plan.actions if isinstance(action, Patch))
            return ReconcileResult(tuple(patch for patch in patches if patch.resource == DAEMONSETS))
        # Pods are labeled with the hash of the latest revision, so that revision must exist first.
        if actions := history.sync():
            return ReconcileResult(tuple(actions))
        pods = self.list_pods(owner, lister)
        orphans, mismatched = self.find_pod_ownership_changes(owner, pods, lister)
        if claims := self.build_pod_ownership_patches(owner, orphans, mismatched, now):
            return ReconcileResult(claims)
        backoff = self._backoffs.setdefault(key, NodeBackoff())
        if owner["metadata"].get("generation") != owner.get("status", {}).get("observedGeneration"):
            backoff.failures.clear()  # The new spec may fix the failures.
        nodes = self._nodes.match(owner, lister)
        result = self._reconcile(owner, pods, nodes, now, _get_revision_hash(history.latest), backoff)
        result = self.reject_mismatched_creations(owner, result)
        live = {pod.labels.get(HASH_LABEL, "") for pod in pods}
        pruning = history.truncate(lambda revision: _get_revision_hash(revision) in live, count_live=True)
        requeue_at = now + MIN_AGE if mismatched else result.requeue_at  # Mismatched pods are too new to be released.
        return ReconcileResult((*result.actions, *pruning), requeue_at)


def _get_revision_hash(obj: JsonObject) -> str:
    return str(obj["metadata"].get("labels", {}).get(HASH_LABEL, ""))
