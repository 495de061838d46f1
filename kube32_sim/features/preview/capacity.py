"""How many more pods fit: of one template, or of a mix in which each has its share.

Pods are placed one after the other by the rules of the profile until one finds no node or is refused by its board, as
if they were created so.  Nobody is evicted: a pod that pushes another out is no pod more.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from math import gcd

from kube32_sim.apimachinery.quantity import QuantityError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, PreviewError
from kube32_sim.features.preview.profiles import create_simulation
from kube32_sim.features.preview.simulation import BoundPod, SchedulingSimulation, count_shortages, resource_totals
from kube32_sim.scheduler.translation.resources import pod_limit

MAX_PODS = 50_000
"""Pods that are tried at most; more is told as no bound that was found."""
_MAX_EMPTY_ROUNDS = 2
"""After so many rounds in which nothing is taken the next one cannot differ: where the first pod went they all go."""


@dataclass(frozen=True, slots=True)
class Template:
    """What pods are made from.  name: `Deployment/web`, or `pod/web`.  count: how many are wanted."""

    name: str
    pod: CandidatePod
    count: int = 1


@dataclass(frozen=True, slots=True)
class StopReason:
    """Why no more fit.  template: the first one of which a pod found no place.  rejection: of the board that the
    scheduler would give it to, or "".

    reasons: how many nodes fail, by their first filter that fails.  lacking: on how many nodes there is too little, by
    the resource, among those that nothing else rules out.
    """

    template: str
    rejection: str
    reasons: Mapping[str, int]
    lacking: Mapping[str, int]

    @property
    def first(self) -> tuple[str, int]:
        """(what binds first, on how many nodes)."""
        if self.rejection:
            return self.rejection, 1
        found = self.lacking or self.reasons
        return max(found.items(), key=lambda item: item[1]) if found else ("no nodes", 0)


@dataclass(frozen=True, slots=True)
class Usage:
    """Of one resource: what nodes have, and what was free of it before and is free after, in whole units."""

    resource: str
    capacity: int
    before: int
    after: int


@dataclass(frozen=True, slots=True)
class Capacity:
    """wanted: of each template, or None where only one was asked about.  fits: how many of those have a place.

    share: pods of each template in a round, the wanted counts without what they have in common.  rounds: how many
    complete rounds fit from the state as it is; None where no bound was found.  stop: why not more; None: no bound.

    nodes: by name how many pods of each template come to it; usage, by_node: of the wanted pods where there are such,
    else of all rounds.  tried: so many pods were placed in rounds.
    """

    profile: str
    templates: tuple[Template, ...]
    wanted: tuple[int, ...] | None
    fits: tuple[int, ...]
    share: tuple[int, ...]
    rounds: int | None
    stop: StopReason | None
    nodes: Mapping[str, tuple[int, ...]]
    usage: tuple[Usage, ...]
    by_node: Mapping[str, tuple[Usage, ...]]
    tried: int
    warnings: tuple[str, ...] = ()

    @property
    def more(self) -> tuple[int, ...] | None:
        """How many of each template fit, in rounds; None where there is no bound."""
        return None if self.rounds is None else tuple(each * self.rounds for each in self.share)


def group_templates(wanted: Sequence[CandidatePod], counts: Mapping[str, int]) -> list[Template]:
    """One for each owner and each pod of its own, in order of their pods; counts: by name or KIND/NAME.

    PreviewError for a count of what is not there, and for DaemonSets, of which every node has its own pod.
    """
    found: dict[str, list[CandidatePod]] = {}
    for pod in wanted:
        found.setdefault(pod.owner or f"pod/{pod.name}", []).append(pod)
    for name in found:
        if name.startswith("DaemonSet/"):
            raise PreviewError(f"--how-many: {name}: a DaemonSet has one pod on each node, and cannot have more")
    given = dict(counts)
    templates = []
    for name, pods in found.items():
        keys = [key for key in given if key.lower() in (name.lower(), name.partition("/")[2])]
        count = given.pop(keys[0]) if keys else len(pods)
        templates.append(Template(name, _without_preemption(pods[0]), count))
    total = sum(template.count for template in templates)
    if not 0 < total <= MAX_PODS:
        raise PreviewError(f"--count: {total} pods are wanted, and from 1 to {MAX_PODS} can be tried")
    if given:
        raise PreviewError(f"--count: {', '.join(given)}: not among the manifests, which have {', '.join(found)}")
    return templates


def _without_preemption(pod: CandidatePod) -> CandidatePod:
    return replace(pod, obj={**pod.obj, "spec": {**pod.obj["spec"], "preemptionPolicy": "Never"}})


def estimate_capacity(
    state: ClusterState,
    templates: Sequence[Template],
    profile: str,
    *,
    mix: bool = False,
    progress: Callable[[int], object] = int,
) -> Capacity:
    """How many pods of one template fit, or of several in the proportion of their counts.

    state: with all its pods, also those of the same owners: they stay.  mix: whether the counts are wanted ones, of
    which it is told how many fit; where several templates are given they are.  progress: called with 1 for each pod.
    Raises PreviewError where the profile cannot say what there is, or is wanted.
    """
    return CapacityPlanner(state, templates, profile, progress).result(mix=mix or len(templates) > 1)


class CapacityPlanner:
    """A trial on which rounds of templates are placed.  rounds: the pods of each that is complete, after `fill`."""

    def __init__(
        self,
        state: ClusterState,
        templates: Sequence[Template],
        profile: str,
        progress: Callable[[int], object] = int,
    ) -> None:
        self.state, self.templates = state, tuple(templates)
        self.simulation: SchedulingSimulation = create_simulation(
            state, profile, [template.pod for template in templates]
        )
        self._progress = progress
        self.before = _free_by_node(self.simulation)
        common = gcd(*(template.count for template in templates)) or 1
        self.share = tuple(template.count // common for template in templates)
        self.rounds: list[list[BoundPod]] = []
        self.stop: StopReason | None = None
        self.bounded = True

    def result(self, *, mix: bool) -> Capacity:
        """The trial is left with all rounds placed."""
        fits: tuple[int, ...] = ()
        bound_pods: list[BoundPod] = []
        if mix:
            with self.simulation.cache.transaction():
                bound_pods, fits = self._place_candidates()
                shown = self._summarize(bound_pods)
        self.fill()
        if not mix:
            shown = self._summarize([bound_pod for bound_pods in self.rounds for bound_pod in bound_pods])
        nodes, usage, by_node = shown
        return Capacity(
            self.simulation.policy.name,
            self.templates,
            tuple(template.count for template in self.templates) if mix else None,
            fits,
            self.share,
            len(self.rounds) if self.bounded else None,
            self.stop,
            nodes,
            usage,
            by_node,
            sum(map(len, self.rounds)),
            (*self.simulation.warnings, *self._pod_limit_warnings(nodes)),
        )

    def _place_candidates(self) -> tuple[list[BoundPod], tuple[int, ...]]:
        """All wanted pods in their order; after the first of a template that has no place no other of it has."""
        bound_pods, fits = list[BoundPod](), []
        for template in self.templates:
            number = 0
            while number < min(template.count, MAX_PODS):
                bound_pod = self.simulation.schedule(template.pod.obj)
                if isinstance(bound_pod, str):
                    break
                bound_pods.append(bound_pod)
                number += 1
                self._progress(1)
            fits.append(number)
        return bound_pods, tuple(fits)

    def fill(self) -> None:
        """Place complete rounds until a pod finds no place; what an incomplete one has placed is taken away."""
        size = sum(self.share)
        if not size:
            return
        while (len(self.rounds) + 1) * size <= MAX_PODS:
            bound_pods = self._round()
            if bound_pods is None:
                return
            self.rounds.append(bound_pods)
            if len(self.rounds) == _MAX_EMPTY_ROUNDS and not any(map(self._consumes_capacity, self.templates)):
                break
        self.bounded = False

    def _round(self) -> list[BoundPod] | None:
        bound_pods: list[BoundPod] = []
        for template, number in zip(self.templates, self.share, strict=True):
            for _ in range(number):
                bound_pod = self.simulation.schedule(template.pod.obj)
                if isinstance(bound_pod, str):
                    self.stop = self._stop_reason(template, bound_pod)
                    for one in reversed(bound_pods):
                        self.simulation.remove(one)
                    return None
                bound_pods.append(bound_pod)
                self._progress(1)
        return bound_pods

    def _consumes_capacity(self, template: Template) -> bool:
        spec = self.simulation.spec(template.pod.obj)
        return any(spec.request.amounts) or bool(spec.anti_terms)

    def _stop_reason(self, template: Template, refusal: str) -> StopReason:
        obj = template.pod.obj
        reasons = (
            {} if refusal else dict(self.simulation.framework.count_rejections(self.simulation.spec(obj)).most_common())
        )
        return StopReason(template.name, refusal, reasons, {} if refusal else count_shortages(self.simulation, obj))

    # how full it is

    def _summarize(
        self, bound_pods: Sequence[BoundPod]
    ) -> tuple[dict[str, tuple[int, ...]], tuple[Usage, ...], dict[str, tuple[Usage, ...]]]:
        """(pods by node and template, the usage of all nodes, that of each node)."""
        places = {id(template.pod.obj): place for place, template in enumerate(self.templates)}
        counted = Counter((bound_pod.node, places[id(bound_pod.obj)]) for bound_pod in bound_pods)
        names = sorted({bound_pod.node for bound_pod in bound_pods})
        nodes = {name: tuple(counted[name, place] for place in range(len(self.templates))) for name in names}
        by_node = {name: self._usage([name]) for name in sorted(self.simulation.table.nodes)}
        return nodes, self._usage(None), by_node

    def _usage(self, names: Sequence[str] | None) -> tuple[Usage, ...]:
        capacity, after = resource_totals(self.simulation, names)
        chosen = self.before if names is None else {name: self.before[name] for name in names}
        before = [sum(column) for column in zip(*chosen.values(), strict=True)] or [0] * len(capacity)
        rows = zip(self.simulation.resources, capacity, before, after, strict=True)
        return tuple(Usage(*row) for row in rows)

    def _pod_limit_warnings(self, nodes: Mapping[str, tuple[int, ...]]) -> list[str]:
        """The profiles do not count pods; a kubelet does."""
        room = {_name(node): _pod_limit(node) for node in self.state.nodes}
        there = {name: len(bound_pods) for name, bound_pods in self.simulation.existing_pods.items()}
        over = [
            name
            for name, counts in nodes.items()
            if (maximum := room.get(name)) is not None and sum(counts) + there.get(name, 0) > maximum
        ]
        if not over:
            return []
        which = over[0] if len(over) == 1 else f"{over[0]} and {len(over) - 1} more"
        profile = self.simulation.policy.name
        return [f"node {which} gets more pods than its `pods` allows, which the profile {profile} does not count"]


def _free_by_node(simulation: SchedulingSimulation) -> dict[str, tuple[int, ...]]:
    zeros = (0,) * len(simulation.resources)
    return {
        name: zeros if node.barred else tuple(max(0, amount) for amount in node.free)
        for name, node in simulation.table.nodes.items()
    }


def _pod_limit(node: JsonObject) -> int | None:
    try:
        return pod_limit(node)
    except QuantityError:
        return None


def _name(node: JsonObject) -> str:
    return str(node["metadata"]["name"])
