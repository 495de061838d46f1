"""Search for the purchase with the fewest nodes whose plan holds under every timing.

More nodes do not always help. They can draw small pods apart, so that a large one finds no room. So the search calls a
purchase sufficient only after its own trials, and gives up only after a trial with a node for every pod.

Trials are slow, so the scheduler alone proposes the count with which to start, and screens other mixes of nodes.

Most timings make no difference. The search therefore uses the default one, and tries the others only on its result. If
one of them defeats that result, the search starts again with that timing too.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice, product
from typing import NamedTuple

from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import DEFAULT_TIMING, Timing
from kube32_sim.features.preview.questions.apply.application import ApplyOptions
from kube32_sim.features.preview.questions.nodes_needed.assessment import (
    ENOUGH,
    Assessment,
    Failures,
    Shortfall,
    assess,
)
from kube32_sim.features.preview.questions.nodes_needed.estimate import Estimate, Purchase, add
from kube32_sim.features.preview.questions.plans.races import compare_timings
from kube32_sim.features.preview.questions.plans.steps import Plan
from kube32_sim.features.preview.questions.plans.timing import list_timings
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.questions.survive import (
    DomainFailure,
    FailureAnalysis,
    iter_failures,
    summarize_failures,
)
from kube32_sim.features.preview.warnings import PreviewWarning

# The search gives up at this many new nodes.
MAX_NODES = 2048
# Before it concludes that a number of nodes is too low, it tries this many purchases that the estimate allows.
_MAX_ALTERNATIVES = 8
# Up to this step, the number of nodes grows slowly even if the losses strand no fewer pods.
_PATIENT_STEP = 4
EXPECTS_ROOM = ApplyOptions(expects_room=True)


class Result(NamedTuple):
    """The outcome of a plan under one timing.

    Attributes:
        pods: The number of movable pods that needed a node, in the plan and in its largest failure.
        luckier: Another timing, with which the plan was enough although it is not with this one.
        survival: The outcome of the failures, if all were tried.
        warnings: Those of the trial.
    """

    shortfall: Shortfall
    assessment: Assessment
    timing: Timing
    pods: int
    luckier: Timing | None = None
    survival: FailureAnalysis | None = None
    warnings: Iterable[PreviewWarning] = ()


class PlanTrials:
    """Trials of plans in a copy that they leave unchanged. `progress` gets 1 for each.

    A failure that has defeated one plan is likely to defeat the next. So its node or zone goes to the front of
    `hard_domains`, which are tried first.
    """

    def __init__(
        self,
        cluster: ClusterCopy,
        failures: Failures | None,
        progress: Callable[[int], object],
        hard_domains: list[str],
    ) -> None:
        self.cluster = cluster
        self._failures = failures
        self._progress = progress
        self._hard_domains = hard_domains

    def for_copy(self, cluster: ClusterCopy) -> PlanTrials:
        return PlanTrials(cluster, self._failures, self._progress, self._hard_domains)

    async def run(self, plan: Plan, timing: Timing, goal: Shortfall | None) -> Result:
        """Try a plan, and then the failures. Leave out the remaining ones once it has missed the `goal`, if any."""
        cluster = self.cluster
        self._progress(1)
        async with cluster.trial() as trial:
            assessment = assess(cluster, plan, await carry_out(cluster, plan, timing, EXPECTS_ROOM))
            movable = sum(not is_tied_to_node(item.pod.obj) for item in assessment.placements.values())
            result = Result(assessment.shortfall, assessment, timing, movable, warnings=trial.warnings)
            if self._failures and result.shortfall == ENOUGH:
                result = await self._try_failures(result, self._failures, goal)
        return result

    async def _try_failures(self, result: Result, failures: Failures, goal: Shortfall | None) -> Result:
        tried: list[DomainFailure] = []
        movable = result.pods
        domain_type, spared = failures
        async for failure in iter_failures(self.cluster, domain_type, spared=spared, first=self._hard_domains):
            tried.append(failure)
            stranded = result.shortfall.stranded + len(failure.stranded) + len(failure.control_plane)
            pods = max(result.pods, movable + failure.moved)
            result = result._replace(shortfall=Shortfall(stranded=stranded), pods=pods)
            if goal is not None and result.shortfall > goal:
                self._hard_domains.insert(0, failure.domain)
                return result
        return result._replace(survival=summarize_failures(domain_type, tried, spared))

    async def find_defeat(self, plan: Plan, timings: Iterable[Timing]) -> Timing | None:
        """Return the first of the timings under which a plan is not enough."""
        attempt = partial(self.run, plan, goal=ENOUGH)
        return (await compare_timings(timings, attempt, lambda result: result.shortfall == ENOUGH)).lost


class PurchaseSearch:
    """The search among the plans that `build_plan` makes of purchases. The `templates` start with the smallest.

    `is_rehearsed` means that the pods come after the nodes, as they do when the estimate runs the scheduler alone.
    """

    def __init__(
        self,
        trials: PlanTrials,
        estimate: Estimate,
        templates: Sequence[NodeTemplate],
        build_plan: Callable[[Purchase], Plan],
        *,
        is_rehearsed: bool = False,
    ) -> None:
        self._trials = trials
        self._estimate = estimate
        self._templates = templates
        self._build_plan = build_plan
        self._goal = ENOUGH
        self._is_rehearsed = is_rehearsed
        self._results: dict[Purchase, dict[Timing, Result]] = defaultdict(dict)
        self._all_timings = list_timings(trials.cluster, build_plan(estimate.rank(1)[0]))
        self._timings = [DEFAULT_TIMING]
        totals = range(1, MAX_NODES + 1)
        self._fewest_possible = next((total for total in totals if any(self._iter_promising(total))), 1)
        self._likely_total = self._fewest_possible

    async def find_fewest(self) -> Result:
        """Return the fewest nodes that are enough.

        If none are, return a purchase that only a race defeats, or else the fewest nodes that achieve the most.
        """
        self._likely_total = self._estimate.narrow(self._fewest_possible, MAX_NODES)
        if found := await self._search(self._find_any) or self._find_race():
            return found
        # The two largest purchases are the best one by the estimate, and the one with plenty of every type.
        largest = sorted(self._results, key=sum)[-2:]
        for purchase, timing in product(largest, self._all_timings):
            self._results[purchase][timing] = await self._trials.run(self._build_plan(purchase), timing, None)
        if race := self._find_race():
            return race
        best = min(largest, key=lambda purchase: self._get_worst(purchase).shortfall)
        self._goal = self._get_worst(best).shortfall
        if self._goal.stranded:  # The other trials have stopped at the first failure that stranded a pod.
            self._results = defaultdict(dict, {purchase: self._results[purchase] for purchase in largest})
        return await self._search(partial(self._find_among, [best])) or self._get_worst(best)

    async def find_fewer_than(self, total: int) -> Result | None:
        """Return the fewest nodes that are enough, if they are fewer than `total`."""
        promising = list(self._iter_promising(total - 1)) if total > 1 else []
        return await self._search(partial(self._find_among, promising))

    async def _search(self, find_start: Callable[[], Awaitable[Purchase | None]]) -> Result | None:
        while (start := await find_start()) is not None:
            purchase = await self._shrink(start)
            if (timing := await self._find_defeat(purchase, self._all_timings)) is None:
                return self._get_worst(purchase)
            self._timings.insert(0, timing)
        return None

    async def _find_any(self) -> Purchase | None:
        """Try ever larger purchases, and return the first that holds."""
        total = self._likely_total
        step = 1
        previous = None
        while not await self._holds(purchase := self._estimate.rank(total)[0]):
            result = self._get_worst(purchase)
            if len(result.assessment.without_room) <= self._estimate.hopeless_pods and not result.shortfall.stranded:
                return None
            most = min(result.pods + 1, MAX_NODES)  # Each pod has a node of its own, and one more can fail.
            if total >= most:
                # The estimate cannot see every reason why pods need a certain type of node, such as its devices.
                plenty = (min(most, MAX_NODES // len(purchase)),) * len(purchase)
                return await self._find_among([plenty, *self._iter_promising(self._fewest_possible)])
            if previous is not None:
                # A trial ends at its first failed loss, so a few more nodes may show no progress although they help.
                is_promising = result.shortfall < previous or (result.shortfall.stranded and step < _PATIENT_STEP)
                step *= 2 if is_promising else 8
            previous = result.shortfall
            total = min(total + step, most)
        return purchase

    async def _shrink(self, purchase: Purchase) -> Purchase:
        """Return a purchase that holds like the given one, with as few nodes as possible, and then with small ones."""
        nothing = self._estimate.rank(0)[0]
        if self._goal != ENOUGH and await self._holds(nothing):
            return nothing
        totals = range(self._fewest_possible, sum(purchase))
        if totals and sum(purchase) == self._likely_total:
            # If the scheduler was right, this one fails, which leaves nothing to bisect.
            await self._holds(self._estimate.rank(totals[-1])[0])
        purchase = await self._bisect([self._estimate.rank(total)[0] for total in totals]) or purchase
        while smaller := await self._remove_nodes(purchase) or await self._replace_nodes(purchase):
            purchase = smaller
        for index, count in reversed(list(enumerate(purchase))):
            smaller_types = self._list_smaller_types(index) if count else ()
            exchanged = (add(add(purchase, index, -count), other, count) for other in smaller_types)
            purchase = await self._find_among(self._screen(filter(self._estimate.may_suffice, exchanged))) or purchase
        return purchase

    def _list_smaller_types(self, index: int) -> list[int]:
        """Return the templates before one that are in its zone, or whose type has no template there."""
        zone = self._templates[index].zone
        sizes = {item.size for item in self._templates if item.zone == zone}
        earlier = enumerate(self._templates[:index])
        return [other for other, item in earlier if item.zone == zone or item.size not in sizes]

    async def _remove_nodes(self, purchase: Purchase) -> Purchase | None:
        """Return a purchase without some of the nodes of one type that holds too, whatever the estimate says."""
        for index, count in reversed(list(enumerate(purchase))):
            fewer = list(filter(any, (add(purchase, index, number - count) for number in range(count))))
            if fewer and await self._holds(fewer[-1]):
                return await self._bisect(fewer)
        return None

    async def _replace_nodes(self, purchase: Purchase) -> Purchase | None:
        """Return any mix of one node fewer that holds too."""
        is_worth_trying = self._goal == ENOUGH and sum(purchase) > 1
        return (
            await self._find_among(self._screen(self._iter_promising(sum(purchase) - 1))) if is_worth_trying else None
        )

    def _screen(self, alternatives: Iterable[Purchase]) -> Iterable[Purchase]:
        """Leave out the alternatives that the scheduler alone expects to fail.

        Do not trust it if it would have ruled out a purchase that has held.
        """
        held = (purchase for purchase, results in self._results.items() if results and not self._has_failed(purchase))
        if not self._is_rehearsed or self._goal != ENOUGH or not all(map(self._estimate.is_worth_a_trial, held)):
            return alternatives
        return filter(self._estimate.is_worth_a_trial, islice(alternatives, _MAX_ALTERNATIVES))

    def _iter_promising(self, total: int) -> Iterator[Purchase]:
        return filter(self._estimate.may_suffice, self._estimate.rank(total))

    async def _find_among(self, purchases: Iterable[Purchase]) -> Purchase | None:
        for purchase in islice(purchases, _MAX_ALTERNATIVES):
            if await self._holds(purchase):
                return purchase
        return None

    async def _bisect(self, purchases: Sequence[Purchase]) -> Purchase | None:
        """Return the first of the growing purchases that holds, assuming that all later ones do too."""
        too_few = max((index for index, purchase in enumerate(purchases) if self._has_failed(purchase)), default=-1)
        enough = len(purchases)
        while enough - too_few > 1:
            middle = (too_few + enough) // 2
            if await self._holds(purchases[middle]):
                enough = middle
            else:
                too_few = middle
        return purchases[enough] if enough < len(purchases) else None

    async def _holds(self, purchase: Purchase) -> bool:
        return not self._has_failed(purchase) and await self._find_defeat(purchase, self._timings) is None

    async def _find_defeat(self, purchase: Purchase, timings: Iterable[Timing]) -> Timing | None:
        """Return the first of the timings under which a purchase misses the goal."""
        results = self._results[purchase]

        async def attempt(timing: Timing) -> Result:
            if timing not in results:
                results[timing] = await self._trials.run(self._build_plan(purchase), timing, self._goal)
            return results[timing]

        return (await compare_timings(timings, attempt, lambda result: result.shortfall <= self._goal)).lost

    def _has_failed(self, purchase: Purchase) -> bool:
        return purchase in self._results and self._get_worst(purchase).shortfall > self._goal

    def _get_worst(self, purchase: Purchase) -> Result:
        """Return the worst result so far. Among equal ones, that of the default timing comes first."""
        return max(self._results[purchase].values(), key=lambda item: (item.shortfall, item.timing == DEFAULT_TIMING))

    def _find_race(self) -> Result | None:
        for purchase, results in self._results.items():
            for timing, result in results.items():
                if result.shortfall == ENOUGH and self._has_failed(purchase):
                    return self._get_worst(purchase)._replace(luckier=timing)
        return None
