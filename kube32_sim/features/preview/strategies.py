"""Predict which pods a workload's controller creates and deletes at each step of a rollout.

Every pod that is scheduled and admitted is assumed to become ready.
"""

from __future__ import annotations

from collections.abc import Sequence

from kube32_controllers.common.util.daemons import compute_max_unavailable
from kube32_controllers.common.util.pod_control import resolve_int_or_percent
from kube32_controllers.upstream.deployment.replica_sets import (
    compute_max_total_replicas,
    compute_min_available,
    uses_recreate_strategy,
)
from kube32_controllers.upstream.replicaset import rank_for_deletion

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.features.preview.placements import CandidatePod, WorkloadUpdate, get_object_key
from kube32_sim.scheduler.cache import HOSTNAME_LABEL
from kube32_sim.scheduler.kestrel.translation.unsupported import find_pinned_node


class Rollout:
    """The progress of one workload. This base class creates all missing pods at once.

    Attributes:
        missing: Pods that have not been created.
        pending: Created pods that have no node.
        unready: Created pods that are pending or that their kubelet rejects, by name.
        bound: Created pods that have a node.
        kept, outdated: Existing pods that stay, and those that the update replaces.
        surplus: Existing pods to delete without a replacement.
    """

    def __init__(self, pods: Sequence[CandidatePod], update: WorkloadUpdate | None = None) -> None:
        self.update, self.obj = update, update.obj if update else {}
        self.missing, self.pending = list(pods), list[CandidatePod]()
        self.unready: dict[str, CandidatePod] = {}
        # An up-to-date pod that is still pending is placed like a new one.
        self.kept = [pod for pod in update.current if pod["spec"].get("nodeName")] if update else []
        self.outdated = sorted(update.outdated, key=get_object_key) if update else []
        self.surplus, self.bound, self.deleted = list[JsonObject](), list[JsonObject](), list[JsonObject]()
        if update:
            self._account_for_existing_pods(update)

    def _account_for_existing_pods(self, update: WorkloadUpdate) -> None:
        """Adjust the pods to create and delete, based on the workload's existing pods.

        For a Pod or Job that is applied again, only pods that are still pending need to be placed.
        """
        del self.missing[len(update.current) - len(self.kept) :]

    def list_old_template_creations(self) -> Sequence[JsonObject]:
        """Return the pods that are created from the old template before the rollout starts."""
        return ()

    def get_next_creations(self) -> Sequence[CandidatePod]:
        return self.missing

    def get_next_deletions(self) -> Sequence[JsonObject]:
        """Return the outdated pods that may be deleted now."""
        return ()


class ReplicaRollout(Rollout):
    """The rollout of a Deployment, ReplicaSet or ReplicationController under kube-controller-manager."""

    def _account_for_existing_pods(self, update: WorkloadUpdate) -> None:
        excess, ranked = max(0, len(self.kept) - len(self.missing)), self._sort_for_deletion(self.kept)
        self.surplus, self.kept = ranked[:excess], ranked[excess:]
        del self.missing[len(self.missing) - len(self.kept) :]

    def _sort_for_deletion(self, pods: Sequence[JsonObject]) -> list[JsonObject]:
        times = filter(None, (pod["metadata"].get("creationTimestamp") for pod in pods))
        now = max(map(parse_time, times), default=0.0)  # Not the real time, so that results are reproducible.
        return rank_for_deletion(pods, [*self.kept, *self.outdated, *self.bound], now)

    @property
    def _pod_count(self) -> int:
        return len(self.kept) + len(self.outdated) + len(self.bound) + len(self.pending)

    def get_next_creations(self) -> Sequence[CandidatePod]:
        if not self.outdated:
            return self.missing
        return (
            ()
            if uses_recreate_strategy(self.obj)
            else self.missing[: max(0, compute_max_total_replicas(self.obj) - self._pod_count)]
        )

    def get_next_deletions(self) -> Sequence[JsonObject]:
        if not self.outdated or uses_recreate_strategy(self.obj):
            return self.outdated
        return self._sort_for_deletion(self.outdated)[
            : max(0, self._pod_count - len(self.unready) - compute_min_available(self.obj))
        ]


class DeploymentRollout(ReplicaRollout):
    """The rollout of an upstream Deployment, which scales to a new replica count before changing templates."""

    def list_old_template_creations(self) -> Sequence[JsonObject]:
        if not self.outdated or uses_recreate_strategy(self.obj) or (self.update and self.update.current):
            return ()
        namespace, name = get_object_key(self.obj)
        model = self.outdated[0]
        metadata = {key: value for key, value in model["metadata"].items() if key in ("labels", "ownerReferences")}
        spec = {key: value for key, value in model["spec"].items() if key != "nodeName"}
        if any("ephemeral" in volume for volume in spec.get("volumes") or ()):
            spec["volumes"] = []  # The claims of these pods are not predicted.
        return [
            {"metadata": {**metadata, "namespace": namespace, "name": f"{name}-old-{index}"}, "spec": spec}
            for index in range(len(self.missing) - len(self.outdated))
        ]


class Kube32Rollout(ReplicaRollout):
    """The rollout of a kube32 Deployment, which replaces one pod at a time regardless of availability."""

    def _account_for_existing_pods(self, update: WorkloadUpdate) -> None:
        super()._account_for_existing_pods(update)
        excess, ranked = max(0, len(self.outdated) - len(self.missing)), self._sort_for_deletion(self.outdated)
        self.surplus += ranked[:excess]
        self.outdated = sorted(ranked[excess:], key=get_object_key)

    def _sort_for_deletion(self, pods: Sequence[JsonObject]) -> list[JsonObject]:
        return sorted(sorted(pods, key=get_object_key, reverse=True), key=_is_available)

    def get_next_creations(self) -> Sequence[CandidatePod]:
        return self.missing[: len(self.missing) - len(self.outdated)]

    def get_next_deletions(self) -> Sequence[JsonObject]:
        return self.outdated[:1]


class DaemonRollout(Rollout):
    """The rollout of a DaemonSet without maxSurge, which deletes each pod before creating its replacement.

    A pod and its replacement share a slot, which for a DaemonSet is the node name.
    """

    def _get_slot(self, pod: JsonObject) -> str:
        spec = pod["spec"]
        return str(spec.get("nodeName") or find_pinned_node(spec) or spec.get("nodeSelector", {}).get(HOSTNAME_LABEL))

    def _account_for_existing_pods(self, update: WorkloadUpdate) -> None:
        strategy = self.obj["spec"].get("updateStrategy", {})
        self._limits = strategy.get("rollingUpdate", {})
        self._slots = {self._get_slot(pod.obj): index for index, pod in enumerate(self.missing)}
        partition = len(self._slots) if strategy.get("type") == "OnDelete" else self._limits.get("partition", 0)
        existing, outdated = self.kept + self.outdated, set(map(id, self.outdated))
        self.kept, self.outdated = [], []
        for pod in existing:
            index = self._slots.get(self._get_slot(pod))
            if index is None:
                (self.kept if id(pod) not in outdated and self.obj["kind"] == "DaemonSet" else self.surplus).append(pod)
            else:
                (self.outdated if id(pod) in outdated and index >= partition else self.kept).append(pod)
        self.outdated.sort(key=lambda pod: self._slots[self._get_slot(pod)])
        self.missing = self._list_missing_except(self.kept)

    def _list_missing_except(self, pods: Sequence[JsonObject]) -> list[CandidatePod]:
        taken = set(map(self._get_slot, pods))
        return [pod for pod in self.missing if self._get_slot(pod.obj) not in taken]

    @property
    def _unavailable_count(self) -> int:
        """The number of slots that are empty or have an unready new pod."""
        return len(self._list_missing_except(self.outdated)) + len(self.unready)

    def get_next_creations(self) -> Sequence[CandidatePod]:
        return self._list_missing_except(self.outdated)

    def get_next_deletions(self) -> Sequence[JsonObject]:
        budget = max(0, compute_max_unavailable(self.obj["spec"], len(self._slots)) - self._unavailable_count)
        return [pod for pod in self.outdated if not _is_available(pod)] or self.outdated[:budget]


class SurgingDaemonRollout(DaemonRollout):
    """The rollout of a DaemonSet with maxSurge, which keeps a ready pod until its replacement runs."""

    def get_next_creations(self) -> Sequence[CandidatePod]:
        surge = resolve_int_or_percent(self._limits["maxSurge"], len(self._slots), up=True)
        return super().get_next_creations() or self.missing[: max(0, surge - len(self.unready))]

    def get_next_deletions(self) -> Sequence[JsonObject]:
        waiting = {self._get_slot(pod.obj) for pod in (*self.missing, *self.unready.values())}
        return [pod for pod in self.outdated if self._get_slot(pod) not in waiting or not _is_available(pod)]


class StatefulRollout(DaemonRollout):
    """The rollout of a StatefulSet, which replaces pods one at a time from the highest ordinal down."""

    def _get_slot(self, pod: JsonObject) -> str:
        return str(pod["metadata"]["name"])

    def get_next_creations(self) -> Sequence[CandidatePod]:
        free = super().get_next_creations()
        if self.obj["spec"].get("podManagementPolicy") == "Parallel":
            return free
        return () if self.unready else free[:1]

    def get_next_deletions(self) -> Sequence[JsonObject]:
        return () if self._unavailable_count else self.outdated[-1:]


def create_rollout(pods: Sequence[CandidatePod], update: WorkloadUpdate | None, *, upstream: bool) -> Rollout:
    """Create the `Rollout` that matches a workload's kind and update strategy.

    `pods` is the workload's full set of desired pods. `update` is None if the workload does not exist yet.
    """
    if update is None or update.obj["kind"] in ("Pod", "Job"):
        return Rollout(pods, update)
    surge = update.obj["spec"].get("updateStrategy", {}).get("rollingUpdate", {}).get("maxSurge", 0)
    by_kind: dict[str, type[Rollout]] = {
        "Deployment": DeploymentRollout if upstream else Kube32Rollout,
        "DaemonSet": SurgingDaemonRollout if upstream and surge not in (0, "0%") else DaemonRollout,
        "StatefulSet": StatefulRollout,
    }
    return by_kind.get(update.obj["kind"], ReplicaRollout)(pods, update)


def _is_available(pod: JsonObject) -> bool:
    """Return whether a pod is bound, unfinished and ready. A missing Ready condition counts as ready."""
    conditions = (pod.get("status") or {}).get("conditions") or ()
    unready = any(item.get("type") == "Ready" and item.get("status") != "True" for item in conditions)
    return bool(pod["spec"].get("nodeName")) and not unready and not is_finished(pod)
