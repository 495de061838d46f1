"""Search for the fewest nodes with which all pods run, by adding nodes to the copy in trials."""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import count, cycle, groupby, islice
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.change_log import ChangeLog
from kube32_sim.features.preview.cluster_copy.new_nodes import (
    ArrivalOrder,
    NodeTemplate,
    add_nodes,
)
from kube32_sim.features.preview.cluster_copy.pod_moves import move_pods
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    describe_startup_problem,
    is_refused_by_kubelet,
    is_tied_to_node,
)
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.pace import DEFAULT_PACE, Pace
from kube32_sim.features.preview.questions.apply.placements import (
    PlacementReporter,
)
from kube32_sim.features.preview.questions.apply.prediction import list_other_paces, predict
from kube32_sim.features.preview.questions.survive import FailureAnalysis
from kube32_sim.storage.objects import StoredObject

# The search gives up at this many new nodes.
MAX_NODES = 2048


class Timing(NamedTuple):
    """One outcome of the races in a cluster."""

    order: ArrivalOrder = ArrivalOrder.DAEMONS_FIRST
    pace: Pace = DEFAULT_PACE


class _Gain(NamedTuple):
    """What new nodes achieve, in pods other than their own. A larger value is better.

    Attributes:
        survival: Zero, less one for each pod that a failure strands. Failures are tried only if all pods run.
    """

    all_run: bool = False
    running: int = 0
    scheduled: int = 0
    survival: int = 0

    @property
    def is_enough(self) -> bool:
        return self.all_run and self.survival == 0


def list_pending(cluster: ClusterCopy) -> list[StoredObject]:
    return list(filter(None, (cluster.store.get(PODS, key) for key in sorted(cluster.scheduler.cache.waiting))))


def list_lost_victims(cluster: ClusterCopy) -> list[str]:
    """Return the preempted pods for which no replacement runs or waits."""
    victims = PlacementReporter(cluster, {}).list_victims()
    return [victim.pod for victim in victims if victim.phase != "Pending"]


def count_types(nodes: Mapping[str, NodeTemplate]) -> Counter[str]:
    return Counter(template.name for template in nodes.values())


def has_movable_pod(pods: Iterable[StoredObject]) -> bool:
    return any(not is_tied_to_node(pod.get_object()) for pod in pods)


class NodeSearch:
    """The search for the fewest nodes of the smallest types. A trial adds all nodes of a candidate at once.

    Args:
        templates: The types of node, smallest first.
        pods_to_move: The keys of pods that wait on their boards. Each trial deletes them after it has added the nodes.
        manifests: Each trial applies them last.
        check_failures: Runs the failures that the pods must also survive.
        orders: Nodes achieve only what they do in the worst of these.
    """

    def __init__(
        self,
        cluster: ClusterCopy,
        templates: Iterable[NodeTemplate],
        progress: Callable[[int], object],
        *,
        pods_to_move: Sequence[str] = (),
        manifests: Sequence[Manifest] = (),
        check_failures: Callable[[], Awaitable[FailureAnalysis]] | None = None,
        orders: Sequence[ArrivalOrder] = (ArrivalOrder.DAEMONS_FIRST,),
    ) -> None:
        self._cluster = cluster
        self._progress = progress
        self.pods_to_move = pods_to_move
        self.manifests = manifests
        self._orders = orders
        self._check_failures = check_failures
        self._templates = {template.name: template for template in templates}
        # The results of trials, by the number of nodes added from each template.
        self._gains: dict[frozenset[tuple[str, int]], _Gain] = {}
        if not (pods_to_move or manifests or check_failures):
            self._gains[frozenset()] = _Gain()  # A trial without nodes would change nothing.
        # The timing that fails, for each trial whose nodes were enough with another.
        self._lost_races: dict[frozenset[tuple[str, int]], Timing] = {}

    @property
    def has_succeeded(self) -> bool:
        """Whether the nodes of some trial were enough."""
        return any(gain.is_enough for gain in self._gains.values())

    async def try_plenty(self, number: int) -> dict[str, NodeTemplate] | None:
        """Try `number` nodes of every type at once. If that is enough, return as few of the nodes as possible."""
        counts = Counter(dict.fromkeys(self._templates, number))
        return self._name_nodes(await self._prune(counts)) if (await self._try(counts)).is_enough else None

    async def suffice(self, nodes: Mapping[str, NodeTemplate]) -> bool:
        """Return whether all pods run with these nodes."""
        return (await self._try(count_types(nodes))).is_enough

    async def reduce(self, nodes: Mapping[str, NodeTemplate]) -> dict[str, NodeTemplate]:
        """Return as few of the nodes as possible, given that they `suffice`."""
        return self._name_nodes(await self._prune(count_types(nodes)))

    def find_losing_timing(self, nodes: Mapping[str, NodeTemplate]) -> Timing | None:
        """Return a timing with which these nodes failed, if they were enough with another."""
        return self._lost_races.get(frozenset(count_types(nodes).items()))

    async def add(self, nodes: Mapping[str, NodeTemplate], order: ArrivalOrder) -> list[str]:
        """Add nodes and move the waiting pods. Return the keys of the pods that are lost on the way."""
        await add_nodes(self._cluster, nodes, order)
        unreplaced = await move_pods(self._cluster, self.pods_to_move)
        return [*unreplaced, *list_lost_victims(self._cluster)]

    async def run(self) -> dict[str, NodeTemplate]:
        """Return the nodes that achieve the most, by name. Unless there are `MAX_NODES`, no further node helps."""
        counts: Counter[str] = Counter()
        while counts.total() < MAX_NODES and not (await self._try(counts)).is_enough:
            best = counts
            for pool in self._iter_pools():
                grown = await self._grow(counts, pool)
                if await self._try(grown) > await self._try(best):
                    best = grown
                if (await self._try(best)).is_enough:
                    break
            if best is counts:
                break
            counts = best
        return self._name_nodes(await self._prune(counts))

    def _iter_pools(self) -> Iterator[list[str]]:
        """Yield the types to grow together: each one, those of one size, and finally all.

        A spread constraint needs nodes in every zone at once, and each zone has types of its own.
        """
        for _, group in groupby(self._templates.values(), key=lambda template: template.size):
            names = [template.name for template in group]
            yield from ([name] for name in names)
            yield names
        yield list(self._templates)

    async def _grow(self, counts: Counter[str], pool: Sequence[str]) -> Counter[str]:
        """Return `counts` plus the fewest nodes of the types in `pool` beyond which more do not help.

        Start with one node of each type, double the number while that achieves more, and then bisect for the lowest
        number that achieves the same.
        """

        def with_more(number: int) -> Counter[str]:
            """Return `counts` plus `number` nodes, which take the types in turn."""
            return counts + Counter(islice(cycle(pool), number))

        number = len(pool)
        gain = await self._try(with_more(number))
        if gain <= await self._try(counts):
            return counts
        while number < MAX_NODES and not gain.is_enough:
            doubled_gain = await self._try(with_more(2 * number))
            if doubled_gain <= gain:
                break
            number *= 2
            gain = doubled_gain
        return await self._bisect(with_more, number)

    async def _prune(self, counts: Counter[str]) -> Counter[str]:
        """Remove nodes, the largest first, until one fewer of any type achieves less."""
        for name in reversed(self._templates):
            if counts[name] and await self._try(counts - Counter([name])) >= await self._try(counts):
                others = counts - Counter({name: counts[name]})
                fewer = await self._bisect(partial(_with_count, others, name), counts[name] - 1)
                return await self._prune(fewer)
        return counts

    async def _bisect(self, build: Callable[[int], Counter[str]], enough: int) -> Counter[str]:
        """Return `build(number)` for the smallest number that achieves as much as `enough`."""
        goal = await self._try(build(enough))
        too_few = -1
        while enough - too_few > 1:
            middle = (too_few + enough + 1) // 2
            if await self._try(build(middle)) >= goal:
                enough = middle
            else:
                too_few = middle
        return build(enough)

    async def _try(self, counts: Counter[str]) -> _Gain:
        key = frozenset(counts.items())
        if key not in self._gains:
            nodes = self._name_nodes(counts)
            gains = {}
            for order in self._orders:
                gain = gains[Timing(order)] = await self._rehearse(nodes, Timing(order))
                for pace in list_other_paces(self._cluster, self.manifests) if gain.is_enough else ():
                    timing = Timing(order, pace)
                    gains[timing] = await self._rehearse(nodes, timing)
            worst = min(gains, key=gains.__getitem__)
            self._gains[key] = gains[worst]
            if not gains[worst].is_enough and any(gain.is_enough for gain in gains.values()):
                self._lost_races[key] = worst
            self._progress(1)
        return self._gains[key]

    async def _rehearse(self, nodes: Mapping[str, NodeTemplate], timing: Timing) -> _Gain:
        cluster = self._cluster
        async with cluster.trial():
            is_complete = not await self.add(nodes, timing.order)
            logs = [cluster.experiment.log]
            if self.manifests:
                prediction = await predict(cluster, self.manifests, scripts=False, pace=timing.pace)
                logs.append(cluster.experiment.log)
                is_complete &= not prediction.list_problems() and not list_lost_victims(cluster)
            gain = self._measure(logs, is_complete=is_complete)
            if not gain.all_run or self._check_failures is None:
                return gain
            failures = (await self._check_failures()).failures
            return gain._replace(survival=-sum(len(item.stranded) + len(item.control_plane) for item in failures))

    def _measure(self, logs: Sequence[ChangeLog], *, is_complete: bool) -> _Gain:
        """Return the gain of the current trial. Without `is_complete`, pods may be missing rather than pending."""
        store = self._cluster.store
        decided = {uid for log in logs for uid in log.decisions}
        created = {uid for log in logs for uid in log.created}
        bound = (stored.get_object() for stored in map(store.get_by_uid, decided) if stored)
        scheduled = [pod for pod in bound if pod["spec"].get("nodeName") and not is_tied_to_node(pod)]
        running = sum(not describe_startup_problem(pod) for pod in scheduled)
        new_pods = (stored.get_object() for stored in map(store.get_by_uid, created) if stored)
        # A node that is too small for its own DaemonSet pods does not count as a solution.
        lacks_daemon = any(
            not pod["spec"].get("nodeName") or is_refused_by_kubelet(pod) for pod in filter(is_tied_to_node, new_pods)
        )
        is_waiting = lacks_daemon or has_movable_pod(list_pending(self._cluster))
        if running < len(scheduled) or is_waiting or not is_complete:
            return _Gain(running=running, scheduled=len(scheduled))
        return _Gain(all_run=True)

    def _name_nodes(self, counts: Counter[str]) -> dict[str, NodeTemplate]:
        nodes: dict[str, NodeTemplate] = {}
        for like, template in self._templates.items():
            names = (f"{like}-new-{index}" for index in count(1))
            unused = (name for name in names if self._cluster.store.get(NODES, name) is None)
            nodes |= dict.fromkeys(islice(unused, counts[like]), template)
        return nodes


def _with_count(counts: Counter[str], name: str, number: int) -> Counter[str]:
    return counts + Counter({name: number})
