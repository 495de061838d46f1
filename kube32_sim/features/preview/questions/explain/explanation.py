"""Find the smallest changes that would let an unschedulable pod run.

`pod_changes` and `node_changes` propose changes. A change is reported only if the scheduler then finds a node, and
if the pod also runs when the change is tried in the simulation (`trials`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.questions.explain.node_changes import (
    propose_node_additions,
    propose_node_fixes,
    propose_paired_fixes,
    propose_pod_deletions,
)
from kube32_sim.features.preview.questions.explain.pod_changes import (
    ProposedChange,
    compute_request_headroom,
    list_container_requests,
    propose_pod_changes,
    propose_reductions,
    propose_relaxations,
    wrap_pod_edit,
)
from kube32_sim.features.preview.results import CandidatePod, Placement, PreviewError
from kube32_sim.features.preview.scheduling.dry_run import DryRunScheduler
from kube32_sim.features.preview.scheduling.placer import create_placer
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.scheduler.kestrel.translation.objects import CachingTranslator, Translator

MAX_SUGGESTIONS = 3  # for each of: uncordon a node, make a node Ready, delete a pod
_MAX_ATTEMPTS = 12  # candidates verified per kind; most of them pass
_MAX_PAIRS = 20

Confirm = Callable[[ClusterState, JsonObject], Awaitable[bool]]
"""Returns whether a changed pod really runs in a changed state."""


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
        changes: Single changes that make the pod fit. Empty if it already fits.
        change_pair: Two changes that work together, if no single change does.
        limits: The headroom of each request, tightest first, if the pod fits.
        is_created: The pod exists in the simulation. Changes are tried only if it does.
    """

    placement: Placement
    profile: str
    changes: tuple[ProposedChange, ...] = ()
    change_pair: tuple[ProposedChange, ...] = ()
    limits: tuple[RequestHeadroom, ...] = ()
    warnings: tuple[str, ...] = ()
    is_created: bool = True

    @property
    def fits(self) -> bool:
        return would_run(self.placement)


async def build_explanation(
    state: ClusterState, candidate: CandidatePod, profile: str, confirm: Confirm
) -> Explanation:
    """Place a pod, and compute either its request headroom or the changes that would make it fit.

    `state` must not contain the pod. Raises PreviewError if the profile does not support a node or pod.
    """
    translator = CachingTranslator()
    placer = create_placer(profile, state, [candidate], translator)
    placement = placer.place(candidate, details=False)
    warnings = tuple(placer.warnings)
    scheduler = create_dry_run(state, profile, [candidate], translator)
    if would_run(placement):
        return Explanation(
            placement, profile, limits=tuple(_compute_headroom(scheduler, candidate.obj)), warnings=warnings
        )
    verifier = ChangeVerifier(state, candidate, profile, scheduler, translator, confirm)
    verified = await verifier.select_verified(_propose_changes(state, scheduler, candidate.obj))
    changes = tuple(sorted(verified, key=lambda change: change.sort_key))
    pair = () if changes else await verifier.find_change_pair()
    return Explanation(placement, profile, changes, pair, warnings=warnings)


def would_run(placement: Placement) -> bool:
    """Return whether a pod is scheduled and admitted. `placement` must not have been through `PodPlacer.finalize`."""
    return bool(placement.node) and not placement.note


def apply_changes(
    changes: Iterable[ProposedChange], state: ClusterState, candidate: CandidatePod
) -> tuple[ClusterState, CandidatePod]:
    """Return the state and the pod with the changes applied, without modifying the arguments."""
    obj = candidate.obj
    for change in changes:
        state, obj = change.edit(state, obj)
    return state, replace(candidate, obj=obj)


def _propose_changes(
    state: ClusterState, scheduler: DryRunScheduler, pod: JsonObject
) -> Iterator[tuple[int | None, Iterator[ProposedChange]]]:
    """Yield a `(limit, changes)` pair for each category of unverified changes.

    `limit` is the maximum number of changes to report from the category, or None to report all of them.
    """
    yield None, propose_pod_changes(scheduler, pod)
    fixes = list(propose_node_fixes(state, scheduler, pod))
    for kind in ("uncordon", "ready"):
        yield MAX_SUGGESTIONS, (change for change in fixes if change.kind == kind)
    yield MAX_SUGGESTIONS, propose_pod_deletions(scheduler, pod)
    yield 1, propose_node_additions(state, scheduler, pod)


def _compute_headroom(scheduler: DryRunScheduler, pod: JsonObject) -> Iterator[RequestHeadroom]:
    for request, maximum in compute_request_headroom(scheduler, pod):
        yield RequestHeadroom(
            request.field, request.resource, request.format_amount(request.amount), request.format_amount(maximum)
        )


class ChangeVerifier:
    """Verifier that tests whether proposed changes let a pod run, by applying them and scheduling the pod."""

    def __init__(
        self,
        state: ClusterState,
        candidate: CandidatePod,
        profile: str,
        scheduler: DryRunScheduler,
        translator: Translator,
        confirm: Confirm,
    ) -> None:
        self._confirm = confirm
        self._translator = translator
        self._state = state
        self._candidate = candidate
        self._profile = profile
        self._scheduler = scheduler

    async def select_verified(
        self, candidates: Iterable[tuple[int | None, Iterator[ProposedChange]]]
    ) -> list[ProposedChange]:
        """Return the changes that let the pod run, up to the limit of each category (None for no limit)."""
        selected = []
        for limit, changes in candidates:
            verified = 0
            for attempt, change in enumerate(changes, 1):
                if (result := await self.verify((change,))) is not None:
                    verified += 1
                    selected.append(result[-1])
                if limit is not None and (verified == limit or attempt == _MAX_ATTEMPTS):
                    break
        return selected

    async def verify(self, changes: tuple[ProposedChange, ...]) -> tuple[ProposedChange, ...] | None:
        """Return the changes annotated with the resulting nodes and victims, or None if the pod cannot run."""
        state, candidate = apply_changes(changes, self._state, self._candidate)
        try:
            placement = create_placer(self._profile, state, [candidate], self._translator).place(
                candidate, details=False
            )
        except PreviewError:
            return None
        if not would_run(placement) or not await self._confirm(state, candidate.obj):
            return None
        victims = tuple(victim.pod for victim in placement.victims)
        nodes: Sequence[str] = [placement.node]
        if state is self._state and not victims:
            nodes = sorted(self._scheduler.iter_feasible_nodes(candidate.obj)) or nodes
        return tuple(replace(change, nodes=tuple(nodes), victims=victims) for change in changes)

    async def find_change_pair(self) -> tuple[ProposedChange, ...]:
        """Return two changes that together let the pod run, or an empty tuple if no such pair is found.

        Only the `_MAX_ATTEMPTS` least disruptive pairs are tried, in that order.
        """
        pairs = sorted(
            self._iter_candidate_pairs(),
            key=lambda pair: (*(change.sort_key[0] for change in pair), sum(change.reduction for change in pair)),
        )
        for pair in pairs[:_MAX_ATTEMPTS]:
            if (result := await self.verify(pair)) is not None:
                return result
        return ()

    def _iter_candidate_pairs(self) -> Iterator[tuple[ProposedChange, ProposedChange]]:
        """Yield unverified pairs of changes that together might let the pod run.

        A pair either reduces two resource requests, or combines a relaxed constraint or a node fix with a second
        change.
        """
        scheduler = self._scheduler
        pod = self._candidate.obj
        resources = {change.field: change for change in self._propose_zeroed_requests()}
        for zeroed in resources.values():
            zeroed_pod = zeroed.edit(self._state, pod)[1]
            for second in propose_reductions(scheduler, zeroed_pod):
                changed = second.edit(self._state, pod)[1]
                for first in propose_reductions(scheduler, changed, only=_get_changed_resource(zeroed)):
                    if first.field != second.field:
                        yield first, second
        for first in list(propose_relaxations(scheduler, pod))[:_MAX_PAIRS]:
            changed = first.edit(self._state, pod)[1]
            for second in propose_pod_changes(scheduler, changed):
                yield (first, second) if first.sort_key[0] <= second.sort_key[0] else (second, first)
        yield from propose_paired_fixes(self._state, scheduler, pod)

    def _propose_zeroed_requests(self) -> Iterator[ProposedChange]:
        for request in list_container_requests(self._candidate.obj, defaults=bool(self._scheduler.policy.defaults)):
            edit = wrap_pod_edit(partial(request.with_amount, amount=0))
            yield ProposedChange("request", "", request.field, request.text, None, "", edit)


def _get_changed_resource(change: ProposedChange) -> str:
    return change.field.partition("requests[")[2].removesuffix("]")
