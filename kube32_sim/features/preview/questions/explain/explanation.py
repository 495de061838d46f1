"""Find the smallest changes that would let an unschedulable pod run.

`pod_changes` and `node_changes` search for changes with the scheduler alone. A change is reported only if it helps when
it is made in a copy of the cluster (`trials`).
"""

from collections.abc import Awaitable, Callable, Hashable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import islice

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_ready, is_terminating
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.audit import Audit
from kube32_sim.features.preview.accounting.pod_fates import classify_pods
from kube32_sim.features.preview.cluster_copy.opening import reopen_copy
from kube32_sim.features.preview.cluster_copy.pod_moves import needs_moving
from kube32_sim.features.preview.cluster_copy.pod_roles import honors_deletion_cost
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.equal_nodes import fingerprint_nodes
from kube32_sim.features.preview.questions.explain.node_changes import (
    propose_cordon,
    propose_node_additions,
    propose_node_fixes,
    propose_paired_fixes,
    propose_pod_deletions,
)
from kube32_sim.features.preview.questions.explain.pod_changes import (
    compute_request_headroom,
    list_container_requests,
    list_reduction_steps,
    propose_move,
    propose_pod_changes,
    propose_reductions,
    propose_relaxations,
    with_move,
)
from kube32_sim.features.preview.questions.explain.trials import Suggestion, SuggestionTrials
from kube32_sim.features.preview.questions.plans.changes import apply_changes
from kube32_sim.features.preview.questions.plans.steps import ProposedChange
from kube32_sim.features.preview.results import Placement, Prediction
from kube32_sim.features.preview.scheduling.boards import release_pods
from kube32_sim.features.preview.scheduling.dry_run import DryRunScheduler
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.features.why.hardware import HardwareExplainer

# An explanation makes at most this many suggestions of each of these kinds: uncordoning a node, making a node Ready and
# deleting a pod.
MAX_SUGGESTIONS = 3
# At most this many candidates of each kind are tried in the copy. Most of them work, so more are rarely needed.
_MAX_ATTEMPTS = 12
_MAX_PAIRS = 20


@dataclass(frozen=True, slots=True)
class RequestHeadroom:
    """The largest value of one request with which the pod still fits, if nothing else changes."""

    field: str
    resource: str
    current: str
    maximum: str


@dataclass(frozen=True, slots=True)
class Explanation:
    """A pod's placement and the changes that would affect it.

    Attributes:
        suggestions: Single changes that make the pod fit. Empty if it already fits.
        pair: Two changes that work together, if no single change does.
        limits: The headroom of each request, tightest first, if the pod fits.
        is_created: The pod exists in the copy, or did until it was preempted. Changes are tried only then.
        details: Which pins or how much storage the pod lacks, and who has them.
    """

    placement: Placement
    profile: str
    suggestions: Sequence[Suggestion] = ()
    pair: Suggestion | None = None
    limits: tuple[RequestHeadroom, ...] = ()
    is_created: bool = True
    details: Sequence[str] = ()

    @property
    def fits(self) -> bool:
        return self.placement.would_run


async def explain_placement(
    cluster: ClusterCopy, placement: Placement, manifests: Sequence[Manifest] = (), prediction: Prediction | None = None
) -> Explanation:
    """Compute the request headroom of a pod that runs in the copy, or else the changes that would let it run.

    `manifests` have been applied to the copy, with the result `prediction`.

    Raises PreviewError if the profile does not support a node or pod.
    """
    candidate = replace(placement.pod, obj=placement.final_pod)
    stored = cluster.store.get(PODS, candidate.key)
    is_victim = candidate.obj["metadata"].get("uid") in cluster.experiment.log.preemptors
    # Any other pod is absent if admission denied it, or if it belongs to a hook that has been deleted again.
    if stored is None and not (is_victim and manifests):
        return Explanation(placement, cluster.profile.scheduler, is_created=False)
    # The scheduler finds the claims that were generated for a pod through its status.
    current = stored.get_object() if stored else candidate.obj
    claims = get_nested(current, "status.resourceClaimStatuses")
    pod = {**candidate.obj, "status": {"resourceClaimStatuses": claims} if claims else {}}
    state = cluster.capture_state()
    state = replace(state, pods=[other for other in state.pods if get_namespaced_name(other) != candidate.key])
    # If the pod runs on a board, add its requests back to the free resources that the board reports.
    state = release_pods(state, [current] if stored else [])
    scheduler = create_dry_run(
        state, cluster.profile.scheduler, [replace(candidate, obj=pod)], strict=cluster.is_strict
    )
    cluster.warnings.extend(scheduler.warnings)
    if placement.would_run:
        return Explanation(
            placement, cluster.profile.scheduler, limits=tuple(iter_headroom(scheduler, pod, placement.node))
        )
    details = _describe_hardware(cluster, current)
    # A user makes a change before applying the file, so the trials need a copy that does not have the file yet.
    async with reopen_copy(cluster, manifests) if manifests else nullcontext(cluster) as copy:
        trials = SuggestionTrials(
            cluster, pod, cluster=copy, manifests=manifests, prediction=prediction or Prediction(())
        )
        # A pod of the manifests need not move, because it is created only after the change.
        board = placement.node if not manifests and needs_moving(current) else None
        search = _ChangeSearch(cluster, state, scheduler, pod, trials, board=board)
        suggestions = sorted(await search.find_single_changes(placement.node), key=lambda item: item.sort_key)
        pair = None if suggestions else await search.find_pair()
    if trials.lost_race and not any(change.new_node for item in suggestions for change in item.changes):
        cluster.warnings.add(Kind.RACE, f"{candidate.key} on a new node", race=trials.lost_race)
    return Explanation(placement, cluster.profile.scheduler, suggestions=suggestions, pair=pair, details=details)


def _describe_hardware(cluster: ClusterCopy, pod: JsonObject) -> list[str]:
    cache = cluster.scheduler.cache
    info = cache.waiting.get(get_namespaced_name(pod))
    if info is None or cache.model.read_hardware is None:
        return []
    explainer = HardwareExplainer(
        cache, lambda name: stored.get_object() if (stored := cluster.store.get(NODES, name)) else None
    )
    return explainer.explain(info, cluster.scheduler.explain_by_node(pod))


def audit_pending_pod(cluster: ClusterCopy, placement: Placement) -> None:
    """Warn about what the explanation of an existing pending pod leaves out, given a copy that has only settled."""
    Audit(cluster).report(classify_pods(cluster), {placement.pod.key, *(victim.pod for victim in placement.victims)})
    if node := get_nested(placement.pod.obj, "status.nominatedNodeName"):
        stopping = (pod for pod in cluster.state.pods if pod["spec"].get("nodeName") == node and is_terminating(pod))
        cluster.warnings.add(Kind.VICTIMS_STOPPING, map(get_namespaced_name, stopping), node=node)


def iter_headroom(scheduler: DryRunScheduler, pod: JsonObject, node: str) -> Iterator[RequestHeadroom]:
    for request, maximum in compute_request_headroom(scheduler, pod, node):
        yield RequestHeadroom(
            request.field, request.resource, request.format_amount(request.amount), request.format_amount(maximum)
        )


async def _count_working_steps(
    steps: Sequence[ProposedChange], works: Callable[[ProposedChange], Awaitable[bool]]
) -> int:
    """Bisect for the number of leading steps that work. If the first does not, try no other."""
    working = 0
    first_failing = len(steps)
    while working < first_failing:
        index = (working + first_failing) // 2 if working else 0
        if await works(steps[index]):
            working = index + 1
        else:
            first_failing = index
    return working


class _ChangeSearch:
    """The search for changes that let `pod` run. `state` and `scheduler` hold the copy without that pod.

    `board` is the node on which the pod waits for room, if it stays there until the user deletes it.
    """

    def __init__(
        self,
        cluster: ClusterCopy,
        state: ClusterState,
        scheduler: DryRunScheduler,
        pod: JsonObject,
        trials: SuggestionTrials,
        *,
        board: str | None,
    ) -> None:
        self._cluster = cluster
        self._state = state
        self._scheduler = scheduler
        self._pod = pod
        self._trials = trials
        self._board = board

    async def find_single_changes(self, node: str) -> list[Suggestion]:
        """Return every change to the pod that works, and a few of each kind of change to the cluster.

        `node` is the one that the pod has got, or "".
        """
        scheduler = self._scheduler
        pod = self._pod
        if self._board and (moved := await self._confirm(propose_move(pod))):
            return [moved]  # Another board has room already, so any other change would only seem to help.
        found: list[Suggestion] = []
        fixes = list(propose_node_fixes(self._state, scheduler, pod))
        for limit, changes in (
            (MAX_SUGGESTIONS, (change for change in fixes if change.kind == "uncordon")),
            (MAX_SUGGESTIONS, (change for change in fixes if change.kind == "ready")),
            (1, propose_cordon(self._state, scheduler, pod, node)),
            (MAX_SUGGESTIONS, propose_pod_deletions(scheduler, pod, self._trials.can_delete)),
            (1, propose_node_additions(self._cluster, scheduler, pod)),
        ):
            enough = len(found) + limit
            failed: set[Hashable] = set()
            for change in islice((item for item in changes if self._get_effect(item) not in failed), _MAX_ATTEMPTS):
                if suggestion := await self._try(change):
                    found.append(suggestion)
                else:
                    failed.add(self._get_effect(change))
                if len(found) == enough:
                    break
        proposals = list(propose_pod_changes(scheduler, pod))
        # The scheduler alone finds only the request with which one more replica fits beside unchanged ones.
        for resource, steps in list_reduction_steps(scheduler, pod).items() if self._trials.missing > 1 else ():
            reductions = [change for change in proposals if change.field.endswith(f".requests[{resource}]")]
            best = await self._find_full_reduction(reductions) or await self._find_full_reduction(steps)
            if best:
                found.append(best)
                proposals = [change for change in proposals if change not in reductions]
        for change in proposals:
            if suggestion := await self._try(change):
                found.append(suggestion)
        return found

    @cached_property
    def _node_fingerprints(self) -> list[dict[str, Hashable]]:
        """The fingerprints before and after the manifests. A deletion comes first, but a manifest may name a node."""
        return [fingerprint_nodes(cluster) for cluster in {self._trials.cluster, self._cluster}]

    def _get_effect(self, change: ProposedChange) -> Hashable:
        """Return a value that is equal for the deletions of a ReplicaSet's pods on interchangeable nodes."""
        pod = change.deleted_pod
        if pod is None or not honors_deletion_cost(pod):
            return change.text
        nodes = (item.get(pod["spec"]["nodeName"], change.text) for item in self._node_fingerprints)
        # Scaling down removes pending and unready pods first, whatever the deletion cost of the others.
        rank = pod["status"].get("phase"), is_ready(pod)
        return get_nested(get_controller_of(pod), "uid"), rank, *nodes

    async def _find_full_reduction(self, steps: Sequence[ProposedChange]) -> Suggestion | None:
        """Return the last of the `steps` with which all replicas run.

        Search under the default timing. Only if another one defeats the result, search below it under all timings.
        """

        async def helps_all(change: ProposedChange) -> bool:
            result = await self._trials.run([change])
            return result is not None and not result.still_pending

        count = await _count_working_steps(steps, self._trials.may_help_all)
        if count and not await helps_all(steps[count - 1]):
            count = await _count_working_steps(steps[: count - 1], helps_all)
        return await self._confirm(steps[count - 1]) if count else None

    async def find_pair(self) -> Suggestion | None:
        """Return the least disruptive of the first `_MAX_ATTEMPTS` pairs of changes that works."""
        pairs = sorted(
            self._iter_pairs(),
            key=lambda pair: (*(change.disruption[0] for change in pair), sum(change.reduction for change in pair)),
        )
        for pair in pairs[:_MAX_ATTEMPTS]:
            if confirmed := await self._try(*pair):
                return confirmed
        return None

    async def _try(self, *changes: ProposedChange) -> Suggestion | None:
        """Like `_confirm`, but add the deletion of a pod that waits on a board. A changed pod is replaced anyway."""
        if not self._board or any(change.edit for change in changes):
            return await self._confirm(*changes)
        *others, last = changes
        frees_board = last.deleted_pod is not None and last.deleted_pod["spec"]["nodeName"] == self._board
        if frees_board and (confirmed := await self._confirm(*changes)):
            return confirmed
        return await self._confirm(*others, with_move(last, self._pod))

    async def _confirm(self, *changes: ProposedChange) -> Suggestion | None:
        """Return what the changes achieve, with all nodes that a changed pod fits, or None if they do not help."""
        suggestion = await self._trials.run(changes)
        if suggestion is None or suggestion.victims or not all(change.edit for change in changes):
            return suggestion
        feasible = sorted(self._scheduler.iter_feasible_nodes(apply_changes(changes, self._pod)))
        return suggestion._replace(nodes=feasible or suggestion.nodes)

    def _iter_pairs(self) -> Iterator[tuple[ProposedChange, ProposedChange]]:
        """Yield two reduced requests, or a relaxed constraint or a node fix together with a second change."""
        scheduler = self._scheduler
        pod = self._pod
        for request in list_container_requests(pod, defaults=scheduler.policy.defaults):
            for second in propose_reductions(scheduler, request.with_amount(pod, 0)):
                for first in propose_reductions(scheduler, second.apply_to(pod), only=request.resource):
                    if first.field != second.field:
                        yield first, second
        for first in list(propose_relaxations(scheduler, pod))[:_MAX_PAIRS]:
            for second in propose_pod_changes(scheduler, first.apply_to(pod)):
                yield (first, second) if first.disruption[0] <= second.disruption[0] else (second, first)
        yield from propose_paired_fixes(self._state, scheduler, pod)
