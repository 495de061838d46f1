"""Compute the sequence of pod deletions and placements that applying the manifests would cause.

The sequence is found on a scratch simulation. Scheduling is deterministic, so the preview, `--verify` and the analyses
can each replay it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.admission import QuotaLedger, find_restricted_namespaces
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, WorkloadOutcome, get_object_key
from kube32_sim.features.preview.placer import PodPlacer, create_placer
from kube32_sim.features.preview.profiles import has_upstream_controllers
from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm

if TYPE_CHECKING:
    from kube32_sim.features.preview.strategies import Rollout


def needs_rollout_plan(pods: Sequence[CandidatePod], state: ClusterState, profile: str) -> bool:
    """Return whether the preview must simulate rollouts instead of placing each pod once, in order.

    This is necessary if an existing workload is updated, if a ResourceQuota or Pod Security may deny a pod, or if,
    under the kubernetes profile, a pod may have an affinity to a later pod.
    """
    limited = find_restricted_namespaces(state)
    retries = profile == KubernetesAlgorithm.name and len(pods) > 1
    return bool(state.updates) or any(
        pod.namespace in limited or (retries and "podAffinity" in (pod.obj["spec"].get("affinity") or ()))
        for pod in pods
    )


def plan_changes(
    pods: Sequence[CandidatePod], state: ClusterState, profile: str
) -> tuple[Sequence[CandidatePod], ClusterState]:
    """Return the pods that applying the manifests would create, in order, and the state to place them on.

    `pods` and `state` are the result of `expand_manifests`, and are returned unchanged unless `needs_rollout_plan`
    is true. In a planned sequence, pods that stay pending or are denied by admission come last.
    """
    if not needs_rollout_plan(pods, state, profile):
        return pods, state
    from kube32_sim.features.preview.strategies import create_rollout

    upstream = has_upstream_controllers(state, profile)
    by_source: dict[str, list[CandidatePod]] = {}
    for pod in pods:
        by_source.setdefault(pod.source, []).append(pod)
    updates = {update.source: update for update in state.updates}
    rollouts = [
        create_rollout(by_source.get(source, ()), updates.get(source), upstream=upstream)
        for source in by_source | updates
    ]
    existing = {id(pod): pod for rollout in rollouts for pod in rollout.kept + rollout.outdated + rollout.surplus}
    gone = [pod for pod in state.replaced if id(pod) not in existing]
    state = replace(state, pods=[*state.pods, *existing.values()], replaced=gone, updates=())
    for rollout in rollouts:
        state = _scale_old_revision(rollout, state, profile)
    placer = create_placer(profile, state, [pod for rollout in rollouts for pod in rollout.missing])
    sequence = _RolloutPlanner(placer, QuotaLedger(state)).run(rollouts)
    return sequence, replace(state, outcomes=[_summarize(rollout) for rollout in rollouts if rollout.update])


def _scale_old_revision(rollout: Rollout, state: ClusterState, profile: str) -> ClusterState:
    """Return the state with the pods that a Deployment creates from its old template before rolling out.

    The pods are also added to `rollout.outdated`.
    """
    pods = rollout.list_old_template_creations()
    if not pods:
        return state
    placer, quotas = create_placer(profile, state), QuotaLedger(state)
    added = []
    for pod in pods:
        if quotas.charge(pod):
            break
        bound = placer.simulation.schedule(pod)
        added.append(pod if isinstance(bound, str) else {**pod, "spec": {**pod["spec"], "nodeName": bound.node}})
    rollout.outdated += added
    warning = f"Deployment/{get_object_key(rollout.obj)[1]} scales up with its old template before the rollout starts"
    return replace(state, pods=[*state.pods, *added], warnings=[*state.warnings, warning])


def _summarize(rollout: Rollout) -> WorkloadOutcome:
    namespace, name = get_object_key(rollout.obj)
    kept = sorted(rollout.kept + rollout.outdated, key=get_object_key)
    return WorkloadOutcome(
        f"{rollout.obj['kind']}/{name}", namespace, kept, rollout.deleted, len(rollout.bound), bool(rollout.outdated)
    )


class _RolloutPlanner:
    """Planner that determines the order in which rollouts create and delete pods.

    It advances the rollouts in turn until none makes progress, so that each can use resources freed by the others.
    """

    def __init__(self, placer: PodPlacer, quotas: QuotaLedger) -> None:
        self._placer, self._quotas = placer, quotas
        self._sequence: list[CandidatePod] = []
        self._deleted: list[JsonObject] = []  # since the last pod in the sequence
        self._progress = True

    def run(self, rollouts: Sequence[Rollout]) -> list[CandidatePod]:
        for rollout in rollouts:
            self._delete(rollout, rollout.surplus)
        while self._progress:
            self._progress = False
            for rollout in rollouts:
                self._create(rollout)
                rollout.pending = list(self._schedule(rollout))
                self._delete(rollout, rollout.get_next_deletions())
        for rollout in rollouts:
            for pod in rollout.pending:
                self._append(pod)
            for pod in rollout.get_next_creations():
                self._append(replace(pod, denied=self._quotas.charge(pod.obj)))
        return self._sequence

    def _create(self, rollout: Rollout) -> None:
        for pod in rollout.get_next_creations():
            if self._quotas.charge(pod.obj):
                break
            rollout.pending.append(pod)
            rollout.unready[pod.name], self._progress = pod, True
        rollout.missing = [pod for pod in rollout.missing if pod.name not in rollout.unready]

    def _schedule(self, rollout: Rollout) -> Iterator[CandidatePod]:
        """Place the pending pods, and yield those that do not fit."""
        failed = None  # Identical replicas share their spec.
        for pod in rollout.pending:
            if pod.obj["spec"] is failed or not (placement := self._placer.place(pod, details=False)).node:
                failed = pod.obj["spec"]
                yield pod
                continue
            self._append(pod)
            rollout.bound.append({**pod.obj, "spec": {**pod.obj["spec"], "nodeName": placement.node}})
            if not placement.note:
                del rollout.unready[pod.name]

    def _append(self, pod: CandidatePod) -> None:
        self._sequence.append(replace(pod, after_deleting=self._deleted))
        self._deleted, self._progress = [], True

    def _delete(self, rollout: Rollout, pods: Sequence[JsonObject]) -> None:
        self._placer.simulation.delete_existing(pods)
        for pod in pods:
            self._quotas.release(pod)
            self._progress = True
        self._deleted += pods
        rollout.deleted += pods
        deleted = set(map(id, pods))
        rollout.outdated = [pod for pod in rollout.outdated if id(pod) not in deleted]
