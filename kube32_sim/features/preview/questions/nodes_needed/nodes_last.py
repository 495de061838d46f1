"""Search among the plans that apply the manifests before they add nodes.

Applying the manifests is the slowest step of such a plan, and the same in all of them. So the trials start from a copy
that has the manifests, unless that would hide something.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace

from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import Timing
from kube32_sim.features.preview.questions.nodes_needed.assessment import Assessment, assess
from kube32_sim.features.preview.questions.nodes_needed.estimate import Estimate, Purchase
from kube32_sim.features.preview.questions.nodes_needed.search import (
    EXPECTS_ROOM,
    PlanTrials,
    PurchaseSearch,
)
from kube32_sim.features.preview.questions.plans.races import compare_timings
from kube32_sim.features.preview.questions.plans.steps import Plan
from kube32_sim.features.preview.questions.plans.timing import list_timings
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.results import Workload


class NodesLastSearch:
    """The search, whose `trials` have a copy without the manifests. `build_rest` returns the steps after those."""

    def __init__(
        self,
        trials: PlanTrials,
        estimate: Estimate,
        templates: Sequence[NodeTemplate],
        build_rest: Callable[[Purchase], Plan],
    ) -> None:
        self._trials = trials
        self._estimate = estimate
        self._templates = templates
        self._build_rest = build_rest

    async def find_fewer_than(self, total: int, *, applied: ClusterCopy, assessment: Assessment) -> Assessment | None:
        """Return the fewest nodes that are enough, if they are fewer than `total`.

        The copy `applied` has the manifests, and the `assessment` of that.
        """
        if total < 2 or not any(map(self._estimate.may_suffice, self._estimate.rank(total - 1))):
            return None
        is_shared = await self._is_only_outcome(applied, assessment)
        trials = self._trials.for_copy(applied) if is_shared else self._trials

        def build_plan(purchase: Purchase) -> Plan:
            return self._build_rest(purchase) if is_shared else [*assessment.plan, *self._build_rest(purchase)]

        found = await PurchaseSearch(trials, self._estimate, self._templates, build_plan).find_fewer_than(total)
        if found is None:
            return None
        return (
            replace(found.assessment, plan=[*assessment.plan, *found.assessment.plan])
            if is_shared
            else found.assessment
        )

    async def _is_only_outcome(self, applied: ClusterCopy, assessment: Assessment) -> bool:
        """Return whether the manifests give the same places under each timing, and at worst leave pods pending."""
        copy = self._trials.cluster
        plan = assessment.plan
        expected = _count_places(applied, assessment)
        if expected is None:
            return False

        async def has_same_places(timing: Timing) -> bool:
            async with copy.trial():
                outcome = await carry_out(copy, plan, timing, EXPECTS_ROOM)
                places = _count_places(copy, assess(copy, plan, outcome))
            return places == expected

        _, *other_timings = list_timings(copy, plan)
        return (await compare_timings(other_timings, has_same_places, bool)).lost is None


def _count_places(cluster: ClusterCopy, assessment: Assessment) -> Counter[tuple[Workload, str]] | None:
    """Count the new pods by workload and node. Return None if there is any other problem than pods without a node."""
    has_victims = any(item.victims for item in assessment.placements.values())
    if has_victims or assessment.failures or not cluster.scheduler.cache.waiting.keys() >= set(assessment.unplaced):
        return None
    return Counter((item.pod.workload, item.node) for item in assessment.placements.values())
