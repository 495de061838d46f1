"""Why a pod fits nowhere, as the smallest changes with which it would: each is tried before it is told.

`pod_changes` and `node_changes` find what may help; here the placer is run on the changed state and pod, and what does
not get a node then, or is refused by its board, is not told.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.node_changes import node_additions, node_fixes, paired_node_fixes, removals
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, Placement, PreviewError
from kube32_sim.features.preview.placer import create_placer
from kube32_sim.features.preview.pod_changes import (
    Change,
    container_requests,
    pod_changes,
    pod_edit,
    reductions,
    relaxations,
    request_headroom,
)
from kube32_sim.features.preview.profiles import create_simulation
from kube32_sim.features.preview.simulation import SchedulingSimulation
from kube32_sim.scheduler.kestrel import CachingTranslator, Translator
from kube32_sim.scheduler.translation.affinity import namespaced_name

MAX_SUGGESTIONS = 3
"""Nodes to be cured, and pods to be deleted, are told so many at most; changes of the pod all, and one board."""
_MAX_ATTEMPTS = 12
"""Of one kind so many are run at most: what the trial finds, the placer mostly bears out."""
_MAX_PAIRS = 20


@dataclass(frozen=True, slots=True)
class Limit:
    """How much of a resource a pod that fits may ask for at most, alone, before it fits nowhere."""

    field: str
    resource: str
    now: str
    maximum: str


@dataclass(frozen=True, slots=True)
class Explanation:
    """placement: of the pod as it is.  changes: empty where it fits.  pair: two changes that help together, where none
    does by itself and such a pair is found at once.  limits: of a pod that fits, the tightest first.
    """

    placement: Placement
    profile: str
    changes: tuple[Change, ...] = ()
    pair: tuple[Change, ...] = ()
    limits: tuple[Limit, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def fits(self) -> bool:
        return would_run(self.placement)


def explain(state: ClusterState, wanted: CandidatePod, profile: str) -> Sequence[Change]:
    """The single changes with which a pod would run, smallest first; none for one that does, and where none helps.

    state: what there is, the pod not among it.  profile: kube32 or kestrel.  Every change has been applied and the
    placer run on the outcome.  Raises PreviewError where the profile cannot say what there is, or is wanted.
    """
    return build_explanation(state, wanted, profile).changes


def build_explanation(state: ClusterState, wanted: CandidatePod, profile: str) -> Explanation:
    """The same with everything around it."""
    translator = CachingTranslator()
    placer = create_placer(profile, state, [wanted], translator)
    placement = placer.place(wanted, details=False)
    warnings = tuple(placer.warnings)
    simulation = create_simulation(state, profile, [wanted], translator)
    if would_run(placement):
        return Explanation(placement, profile, limits=tuple(_limits(simulation, wanted.obj)), warnings=warnings)
    verifier = ChangeVerifier(state, wanted, profile, simulation, translator)
    changes = tuple(sorted(verifier.verify_all(_candidates(state, simulation, wanted.obj)), key=lambda one: one.order))
    pair = () if changes else verifier.pair()
    return Explanation(placement, profile, changes, pair, warnings=warnings)


def would_run(placement: Placement) -> bool:
    """Whether a pod has a node, whose board does not refuse it; of a placement before the next pod's."""
    return bool(placement.node) and not placement.note


def apply_changes(
    changes: Iterable[Change], state: ClusterState, wanted: CandidatePod
) -> tuple[ClusterState, CandidatePod]:
    """The state and the pod with all changes; the given ones stay as they are."""
    obj = wanted.obj
    for change in changes:
        state, obj = change.edit(state, obj)
    return state, replace(wanted, obj=obj)


def state_after_placing(
    state: ClusterState, earlier: Sequence[CandidatePod], wanted: CandidatePod, profile: str
) -> ClusterState:
    """The state with the wanted pods that are placed before another one, each on its node, and what they evict gone.

    One that has no node, or is refused by its board, takes nothing.
    """
    if not earlier:
        return state
    placer = create_placer(profile, state, [*earlier, wanted])
    first = [placer.place(pod, details=False) for pod in earlier]
    moved = {victim.pod: victim.node for placement in first for victim in placement.victims}
    there = [_bound(pod, moved[name]) if (name := namespaced_name(pod)) in moved else pod for pod in state.pods]
    last = placer.finalize(first)
    there += [_bound(then.pod.obj, then.node) for now, then in zip(first, last, strict=True) if would_run(now)]
    return replace(state, pods=[pod for pod in there if pod["spec"].get("nodeName") != ""])


def _bound(pod: JsonObject, node: str) -> JsonObject:
    return {**pod, "spec": {**pod["spec"], "nodeName": node}, "status": {"phase": "Pending"}}


def _candidates(
    state: ClusterState, simulation: SchedulingSimulation, pod: JsonObject
) -> Iterator[tuple[int | None, Iterator[Change]]]:
    """(how many of them are told, None for all, and the changes), one sort after the other."""
    yield None, pod_changes(simulation, pod)
    found = list(node_fixes(state, simulation, pod))
    for kind in ("uncordon", "ready"):
        yield MAX_SUGGESTIONS, (change for change in found if change.kind == kind)
    yield MAX_SUGGESTIONS, removals(simulation, pod)
    yield 1, node_additions(state, simulation, pod)


def _limits(simulation: SchedulingSimulation, pod: JsonObject) -> Iterator[Limit]:
    for one, maximum in request_headroom(simulation, pod):
        yield Limit(one.field, one.resource, one.format_amount(one.amount), one.format_amount(maximum))


class ChangeVerifier:
    """Runs the placer on what changes make of a state and a pod."""

    def __init__(
        self,
        state: ClusterState,
        wanted: CandidatePod,
        profile: str,
        simulation: SchedulingSimulation,
        translator: Translator,
    ) -> None:
        self._translator = translator
        self._state, self._wanted, self._profile, self._simulation = state, wanted, profile, simulation

    def verify_all(self, candidates: Iterable[tuple[int | None, Iterator[Change]]]) -> Iterator[Change]:
        for told, changes in candidates:
            proven = 0
            for tried, change in enumerate(changes, 1):
                if (found := self.verify((change,))) is not None:
                    proven += 1
                    yield found[-1]
                if told is not None and (proven == told or tried == _MAX_ATTEMPTS):
                    break

    def verify(self, changes: tuple[Change, ...]) -> tuple[Change, ...] | None:
        """The changes, with where the pod fits after all of them; None where it does not run."""
        state, wanted = apply_changes(changes, self._state, self._wanted)
        try:
            placement = create_placer(self._profile, state, [wanted], self._translator).place(wanted, details=False)
        except PreviewError:
            return None
        if not would_run(placement):
            return None
        victims = tuple(victim.pod for victim in placement.victims)
        nodes: Sequence[str] = [placement.node]
        if state is self._state and not victims:
            nodes = sorted(self._simulation.feasible_nodes(wanted.obj)) or nodes
        return tuple(replace(change, nodes=tuple(nodes), victims=victims) for change in changes)

    def pair(self) -> tuple[Change, ...]:
        """The smallest two changes that help together, of those that the trial finds; () for none."""
        found = sorted(
            self._pairs(), key=lambda pair: (*(one.order[0] for one in pair), sum(one.share for one in pair))
        )
        proofs = (self.verify(pair) for pair in found[:_MAX_ATTEMPTS])
        return next((proof for proof in proofs if proof is not None), ())

    def _pairs(self) -> Iterator[tuple[Change, Change]]:
        """Two amounts; a condition dropped, or a node cured, and another change."""
        simulation, pod = self._simulation, self._wanted.obj
        resources = {change.field: change for change in self._zero_requests()}
        for nothing in resources.values():
            without = nothing.edit(self._state, pod)[1]
            for second in reductions(simulation, without):
                changed = second.edit(self._state, pod)[1]
                for first in reductions(simulation, changed, only=_resource(nothing)):
                    if first.field != second.field:
                        yield first, second
        for first in list(relaxations(simulation, pod))[:_MAX_PAIRS]:
            changed = first.edit(self._state, pod)[1]
            for second in pod_changes(simulation, changed):
                yield (first, second) if first.order[0] <= second.order[0] else (second, first)
        yield from paired_node_fixes(self._state, simulation, pod)

    def _zero_requests(self) -> Iterator[Change]:
        for one in container_requests(self._wanted.obj, defaults=bool(self._simulation.policy.defaults)):
            edit = pod_edit(partial(one.set, amount=0))
            yield Change("request", "", one.field, one.text, None, "", edit)


def _resource(change: Change) -> str:
    return change.field.partition("requests[")[2].removesuffix("]")
