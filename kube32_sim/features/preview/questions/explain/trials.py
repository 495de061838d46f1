"""Try the changes that `--explain` is about to suggest as a user would: make them, wait, and then apply the file."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_namespaced_name, get_revision
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.pod_fates import Fate, classify_pods
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import describe_startup_problem, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.replicas import get_owner, list_replicas
from kube32_sim.features.preview.cluster_copy.running import MAX_FAILED_PODS, ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import DEFAULT_TIMING, Timing
from kube32_sim.features.preview.cluster_copy.waiting_pods import (
    list_contested_boards,
    list_pending_pods,
    list_waiting_pods,
)
from kube32_sim.features.preview.questions.apply.manifests import list_workloads
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter, count_desired_pods
from kube32_sim.features.preview.questions.plans.changes import InapplicableChangeError, edit_template
from kube32_sim.features.preview.questions.plans.races import compare_timings
from kube32_sim.features.preview.questions.plans.steps import (
    AddNodes,
    ApplyManifests,
    DeletePods,
    MakeChanges,
    Plan,
    ProposedChange,
    Step,
)
from kube32_sim.features.preview.questions.plans.timing import list_timings
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.results import Placement, Prediction, Workload


class Suggestion(NamedTuple):
    """Changes that have been tried together, and what they achieve.

    Attributes:
        plan: The steps that were tried.
        nodes: The nodes on which the pod then fits. A trial finds one: that of the pod, or of another replica if the
            changes rename the pods or do not help them all.
        victims: `namespace/name` of each pod that is preempted on the way, in any of the orders that were tried.
        helped: The number of the workload's pods that run only with the changes.
        still_pending: The number of those that do not run even then.
    """

    changes: Sequence[ProposedChange]
    plan: Plan
    nodes: Sequence[str]
    victims: tuple[str, ...]
    helped: int
    still_pending: int

    @property
    def sort_key(self) -> tuple[int, float, int, str]:
        """A key that sorts by the least disruption, and then by the most nodes."""
        return *self.changes[0].disruption, -len(self.nodes), self.changes[0].text


class _HarmfulChangeError(Exception):
    """A change has done harm even before the manifests are applied."""


class SuggestionTrials:
    """Trials of changes that may let a pod run.

    Args:
        explained: The copy in which `pod` does not run.
        pod: The pod as it was admitted.
        cluster: The copy for the trials, to which the `manifests` have not been applied.
        prediction: The result of applying the `manifests` without a change.

    Attributes:
        missing: The number of the workload's pods that do not run without a change.
        lost_race: The description of the race that decides whether a new node helps, if there is one.
    """

    def __init__(
        self,
        explained: ClusterCopy,
        pod: JsonObject,
        *,
        cluster: ClusterCopy,
        manifests: Sequence[Manifest],
        prediction: Prediction,
    ) -> None:
        self.cluster = cluster
        self._pod = pod
        self._manifests = manifests
        self._workload = find_workload(explained.store, pod)
        # Without the workload's object, as in an export of pods, only its pods tell how many it wants.
        self._known_replicas = max(1, sum(map(is_active, list_replicas(explained, self._workload))))
        self.missing = self._count_missing_pods(explained)
        self._failing = Counter(item.pod.workload for item in prediction.placements if not item.would_run)
        self._problems = _list_other_problems(prediction).union(prediction.implied_failures)
        self._outages = set(explained.experiment.outages)
        self._endless_preemptors = _count_endless_preemptors(explained)
        self._contested_boards = list_contested_boards(cluster)
        self._baselines = {DEFAULT_TIMING: self._count_other_workloads(explained)}
        self._results: dict[tuple[tuple[str, ...], Timing], Suggestion | None] = {}
        self.lost_race: str | None = None

    def can_delete(self, pod: JsonObject) -> bool:
        """Return whether a pod is another workload's, exists before the manifests do, and frees uncontested room."""
        store = self.cluster.store
        exists = store.get(PODS, get_namespaced_name(pod)) is not None
        is_own = find_workload(store, pod) == self._workload
        return exists and not is_own and pod["spec"]["nodeName"] not in self._contested_boards

    async def may_help_all(self, change: ProposedChange) -> bool:
        """Return whether a change lets all pods of the workload run under the default timing, which is a quick test."""
        result = await self.run([change], timings=[DEFAULT_TIMING])
        return result is not None and not result.still_pending

    async def run(self, changes: Sequence[ProposedChange], timings: Sequence[Timing] = ()) -> Suggestion | None:
        """Return what the changes achieve at worst, or None unless more pods of the workload then run, without harm."""
        try:
            plan = _build_plan(changes, self._pod, self._workload, self._manifests)
        except InapplicableChangeError:
            return None
        # The user expects a new node to help, and is therefore told about a race that rules it out.
        adds_node = any(change.new_node for change in changes)
        timings = timings or list_timings(self.cluster, plan, explained=self._workload)

        async def attempt(timing: Timing) -> Suggestion | None:
            key = tuple(change.text for change in changes), timing
            if key not in self._results:
                self._results[key] = await self._try(changes, plan, timing)
            return self._results[key]

        if adds_node:
            # A node that does not help in the usual order of arrival gets only one more trial.
            usual = sum(timing.arrival is DEFAULT_TIMING.arrival for timing in timings)
            comparison = await compare_timings(timings, attempt, bool, witnesses=timings[: usual + 1])
            self.lost_race = self.lost_race or comparison.find_race(self.cluster)
        else:
            # The change was proposed for the outcome of the default timing, so the others are likelier to rule it out.
            comparison = await compare_timings(reversed(timings), attempt, bool)
        if comparison.lost:
            return None
        ordered = list(filter(None, map(comparison.results.get, timings)))
        victims = dict.fromkeys(victim for result in ordered for victim in result.victims)
        return max(ordered, key=lambda result: result.still_pending)._replace(victims=tuple(victims))

    async def _try(self, changes: Sequence[ProposedChange], plan: Plan, timing: Timing) -> Suggestion | None:
        cluster = self.cluster
        # Without a change, there is no new room to which pods could arrive in any order.
        baseline_timing = timing._replace(arrival=DEFAULT_TIMING.arrival, last=None)
        if baseline_timing not in self._baselines:
            self._baselines[baseline_timing] = await self._measure_baseline(baseline_timing)
        async with cluster.trial():
            try:
                return await self._rehearse(changes, plan, timing, self._baselines[baseline_timing])
            except ApiError, InapplicableChangeError, _HarmfulChangeError:
                cluster.scheduler.hold_back(cluster.has_given_up_preempting)  # The end of a trial releases no pods.
                return None

    async def _measure_baseline(self, timing: Timing) -> Counter[Workload]:
        if not self._manifests:
            return Counter()
        async with self.cluster.trial():
            await carry_out(self.cluster, [ApplyManifests(self._manifests)], timing)
            return self._count_other_workloads(self.cluster)

    def _count_other_workloads(self, cluster: ClusterCopy) -> Counter[Workload]:
        """Return the number of running pods of each other workload to which the unchanged manifests gave a node."""
        placed = classify_pods(cluster).list_pods(Fate.PLACED) if self._manifests else []
        workloads = {find_workload(cluster.store, pod) for pod in placed} - {self._workload}
        return Counter({workload: _count_running_pods(cluster, workload) for workload in workloads})

    def _takes_room_of_others(self, changes: Sequence[ProposedChange], baseline: Counter[Workload]) -> bool:
        """Return whether a workload now runs fewer pods than with the manifests alone, and is not named for that."""
        cluster = self.cluster
        log = cluster.experiment.log
        victims = (log.deleted[uid] for uid in log.preemptors if uid in log.deleted)
        deleted = (change.deleted_pod for change in changes if change.deleted_pod)
        named = {find_workload(cluster.store, pod) for pod in (*victims, *deleted)}
        return any(_count_running_pods(cluster, workload) < baseline[workload] for workload in baseline.keys() - named)

    def _check_changes(self, changes: Sequence[ProposedChange]) -> None:
        """Raise _HarmfulChangeError if the steps before the manifests have done harm."""
        # A controller that could not create pods before the changes reports that again, through no fault of theirs.
        created = [item for item in PlacementReporter(self.cluster, {}).list_placements() if self._exists(item.pod.obj)]
        is_harmful = self._has_done_harm(changes, created, allowed=Counter())
        if is_harmful or self._has_won_race_on_board() or self._is_failing_job():
            raise _HarmfulChangeError

    async def _rehearse(
        self, changes: Sequence[ProposedChange], plan: Plan, timing: Timing, baseline: Counter[Workload]
    ) -> Suggestion | None:
        cluster = self.cluster
        outcome = await carry_out(cluster, plan, timing, before_manifests=partial(self._check_changes, changes))
        prediction = outcome.prediction
        if self._manifests:
            has_new_problem = not _list_other_problems(prediction) <= self._problems
            if has_new_problem or self._has_done_harm(changes, prediction.placements, allowed=self._failing):
                return None
            if self._takes_room_of_others(changes, baseline) or self._has_won_race_on_board():
                return None
        else:
            self._check_changes(changes)
        # A deletion is useless if the pod comes back, or if scaling down removes another pod. A StatefulSet removes its
        # last pod, and a ReplicaSet prefers one that is not ready.
        if any(change.deleted_pod and self._exists(change.deleted_pod) for change in changes):
            return None
        still_pending = self._count_missing_pods(cluster)
        node = self._find_node(changes)
        if node is None or still_pending >= self.missing or self._is_failing_job():
            return None
        names = dict.fromkeys(victim.pod for victim in outcome.victims if victim.pod != get_namespaced_name(self._pod))
        return Suggestion(
            changes,
            plan,
            nodes=[node],
            victims=tuple(names),
            helped=self.missing - still_pending,
            still_pending=still_pending,
        )

    def _has_done_harm(
        self, changes: Sequence[ProposedChange], placements: Iterable[Placement], *, allowed: Counter[Workload]
    ) -> bool:
        """Return whether the current experiment has cost other workloads a pod, or a backend such as DNS its last.

        Starting an endless preemption is harm too. `allowed` counts the new pods that do not run without the changes
        either.
        """
        cluster = self.cluster
        log = cluster.experiment.log
        if any(backend.name in cluster.experiment.outages - self._outages for backend in cluster.backends):
            return True
        if _count_endless_preemptors(cluster) > self._endless_preemptors:
            return True
        lost = {victim.pod: victim for victim in PlacementReporter(cluster, {}).list_victims() if not victim.node}
        for uid, pod in ((uid, log.deleted[uid]) for uid in log.preemptors if uid in log.deleted):
            victim = lost.get(get_namespaced_name(pod))
            if victim is None or find_workload(cluster.store, pod) == self._workload:
                continue
            was_pending = uid in log.decisions and uid not in log.created
            if was_pending and victim.phase == "Pending":
                continue  # Its workload is no worse off than without the changes.
            # A changed pod may take the place of the victims that the suggestion names, but a node needs its daemons.
            if is_tied_to_node(pod) or not any(change.edit for change in changes):
                return True
        failing = Counter(item.pod.workload for item in placements if not item.would_run and item.pod.key not in lost)
        return any(workload != self._workload for workload in failing - allowed)

    def _is_failing_job(self) -> bool:
        """Return whether the copy has stopped replacing the pods of the workload, which is a Job.

        In a cluster, the Job goes on to its backoff limit, and then loses its running pods too.
        """
        job = get_owner(self.cluster, self._workload) if self._workload.kind == "Job" else None
        return job is not None and self.cluster.experiment.failed_pods[job.uid] >= MAX_FAILED_PODS

    def _has_won_race_on_board(self) -> bool:
        """Return whether a pod of the workload has started in freed room for which another workload's pod waits.

        A board retries its waiting pods periodically, so the other pod could as well have come first.
        """
        cluster = self.cluster
        log = cluster.experiment.log
        freed = {pod["spec"].get("nodeName") for pod in log.deleted.values() if _runs(pod)}
        created = (pod for pod in list_replicas(cluster, self._workload) if pod["metadata"]["uid"] in log.created)
        boards = freed.intersection(pod["spec"]["nodeName"] for pod in filter(_runs, created))
        waiting = (pod.get_object() for pod in list_waiting_pods(cluster)) if boards else ()
        return any(
            pod["spec"]["nodeName"] in boards and find_workload(cluster.store, pod) != self._workload for pod in waiting
        )

    def _exists(self, pod: JsonObject) -> bool:
        return self.cluster.store.get(PODS, get_namespaced_name(pod)) is not None

    def _count_missing_pods(self, cluster: ClusterCopy) -> int:
        owner = get_owner(cluster, self._workload)
        desired = count_desired_pods(self._workload.kind, owner.get_object()) if owner else self._known_replicas
        replicas = list_replicas(cluster, self._workload)
        # During a rollout, old pods can make up the desired number while the new ones wait.
        waiting = sum(is_active(pod) and not _runs(pod) for pod in replicas)
        return max(desired - sum(map(_runs, replicas)), waiting)

    def _find_node(self, changes: Sequence[ProposedChange]) -> str | None:
        """Return the node that runs the pod. Of interchangeable replicas, prefer one on a node that was changed."""
        running = list(filter(_runs, list_replicas(self.cluster, self._workload)))
        same = [pod for pod in running if get_namespaced_name(pod) == get_namespaced_name(self._pod)]
        targets = {change.target for change in changes}
        on_target = [pod for pod in running if f"node/{pod['spec']['nodeName']}" in targets]
        pods = same if self._workload.kind == "StatefulSet" else on_target or same or running
        return max(pods, key=get_revision)["spec"]["nodeName"] if pods else None


def _build_plan(
    changes: Sequence[ProposedChange], pod: JsonObject, workload: Workload, manifests: Sequence[Manifest]
) -> Plan:
    """Return the steps that make changes for a pod of a workload, and then apply the manifests.

    Raises InapplicableChangeError if the workload's manifest lacks a field that is to be changed.
    """
    own = next((item for item in manifests if list_workloads([item]) == [workload]), None)
    if own is not None and any(change.edit for change in changes):
        manifests = [replace(own, obj=edit_template(own.obj, changes)) if item is own else item for item in manifests]
    plan: list[Step] = []
    if nodes := {change.target.removeprefix("node/"): change.new_node for change in changes if change.new_node}:
        plan.append(AddNodes(nodes))
    if others := [change for change in changes if change.edit or change.fixed_node or change.deleted_pod]:
        plan.append(MakeChanges(others, pod, workload, own))
    if keys := [change.moved_pod for change in changes if change.moved_pod]:
        plan.append(DeletePods(keys))
    return [*plan, ApplyManifests(manifests)] if manifests else plan


def _runs(pod: JsonObject) -> bool:
    return bool(pod["spec"].get("nodeName")) and not describe_startup_problem(pod)


def _count_running_pods(cluster: ClusterCopy, workload: Workload) -> int:
    return sum(map(_runs, list_replicas(cluster, workload)))


def _count_endless_preemptors(cluster: ClusterCopy) -> int:
    return sum(cluster.has_given_up_preempting(pod.get_object()) for pod in list_pending_pods(cluster))


def _list_other_problems(prediction: Prediction) -> set[str]:
    """Return the problems of a prediction other than its pods that do not run."""
    return {
        *map(str, prediction.rejections),
        *prediction.failures,
        *(item.name for item in prediction.outcomes if item.stuck),
    }
