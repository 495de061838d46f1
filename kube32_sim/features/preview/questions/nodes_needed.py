"""Answer `--nodes-needed`: add nodes like the existing ones to the copy until all pending pods run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, cycle, groupby, islice
from typing import NamedTuple

from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.new_nodes import NodeTemplate, add_nodes, list_node_templates
from kube32_sim.features.preview.cluster_copy.opening import open_copy
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import UNSETTLED_MESSAGE, ClusterCopy
from kube32_sim.features.preview.questions.apply.containers import find_container_problems
from kube32_sim.features.preview.questions.apply.placements import (
    PlacementReporter,
    describe_startup_problem,
    list_reasons,
)
from kube32_sim.features.preview.questions.apply.prediction import predict
from kube32_sim.features.preview.results import Placement, Prediction
from kube32_sim.storage.objects import StoredObject

MAX_NODES = 2048  # after which the search gives up


@dataclass(frozen=True, slots=True)
class NodeAddition:
    """`count` new nodes that are like the node `like`, and the total number of DaemonSet pods on them."""

    like: str
    count: int
    daemon_pods: int


@dataclass(frozen=True, slots=True)
class NodesNeeded:
    """The nodes to add.

    Attributes:
        unplaced: The pods that would not run even then.
        unhelped: Those of them that stayed pending with further nodes of every type.
        failures: The problems of the manifests other than pods without a node.
    """

    additions: Sequence[NodeAddition]
    unplaced: Sequence[str]
    unhelped: Sequence[str]
    failures: Sequence[str]
    warnings: Sequence[str]


class _Gain(NamedTuple):
    """What new nodes achieve, in pods other than their own. A larger value is better."""

    all_run: bool = False
    running: int = 0
    scheduled: int = 0


async def count_needed_nodes(
    cluster: ClusterCopy, manifests: Sequence[Manifest], prediction: Prediction, progress: Callable[[int], object] = int
) -> NodesNeeded:
    """Add nodes until all pods fit, after `manifests` have been applied. `progress` gets 1 for each trial."""
    new_nodes: dict[str, NodeTemplate] = {}
    warnings: list[str] = []
    # Without `ignored_failures`, this includes the pods that existing workloads cannot create.
    denied = [item for item in PlacementReporter(cluster, {}).list_placements() if _is_absent(cluster, item)]
    for _ in range(len(manifests) + 1):
        pending = _list_pending(cluster)
        added = await _NodeSearch(cluster, progress).run() if _has_movable_pod(pending) else {}
        new_nodes |= added
        experiment = cluster.start_experiment()
        if added:
            await add_nodes(cluster, added)
        warnings += experiment.list_warnings()
        if not added or not prediction.is_interrupted:
            break
        # A hook was waiting for a node, so the rest of the release is still to come.
        prediction = await predict(cluster, manifests)
        warnings += [*prediction.rejections, *prediction.warnings]

    reporter = PlacementReporter(cluster, {})
    retried = filter(None, (cluster.store.get_by_uid(pod.uid) for pod in pending))
    latest = [*map(reporter.describe_existing, retried), *reporter.list_placements()]
    placements = {item.pod.key: item for item in (*denied, *prediction.placements, *latest)}
    failing = {key: item for key, item in placements.items() if not item.would_run}
    failures = list(
        prediction.failures if new_nodes else replace(prediction, placements=(), unstarted=0).list_problems()
    )
    started = [item.pod.obj for item in latest if item.pod.key not in failing and not is_tied_to_node(item.pod.obj)]
    for problem in await find_container_problems(cluster, started):
        (failures if problem.is_fatal else warnings).append(str(problem))
    if not experiment.is_settled:
        failures.append(UNSETTLED_MESSAGE)
    unhelped = [pod.key for pod in _list_pending(cluster) if _has_movable_pod([pod])]
    if unhelped and len(new_nodes) >= MAX_NODES:
        warnings.append(f"the search stopped at {len(new_nodes)} nodes")
        unhelped = []
    # Pods of one size fill the nodes alike in any order.
    if new_nodes and not failing and len({item.pod.workload for item in prediction.placements}) > 1:
        warnings += await _check_adding_nodes_first(cluster, manifests, new_nodes)
    return NodesNeeded(
        _summarize(cluster, new_nodes), list(failing), unhelped, failures, [*warnings, *list_reasons(failing.values())]
    )


async def _check_adding_nodes_first(
    cluster: ClusterCopy, manifests: Sequence[Manifest], new_nodes: Mapping[str, NodeTemplate]
) -> list[str]:
    """Return a warning if the nodes suffice only when they arrive as an autoscaler's do, after the pods."""
    async with open_copy(cluster.state, cluster.profile, cluster.factory, manifests) as fresh:
        await add_nodes(fresh, new_nodes)
        failing = (await predict(fresh, manifests, scripts=False)).list_failing_pods()
    if not failing:
        return []
    return [
        "add the nodes after applying the manifests, or add more; otherwise the scheduler spreads the first pods "
        f"over them and leaves no room for {format_names(failing)}"
    ]


def _summarize(cluster: ClusterCopy, new_nodes: Mapping[str, NodeTemplate]) -> list[NodeAddition]:
    daemon_pods: Counter[str] = Counter()
    for name, template in new_nodes.items():
        pods = cluster.store.list_by_field(PODS, "spec.nodeName", name)
        daemon_pods[template.name] += sum(is_daemon_pod(pod.get_object()) for pod in pods)
    counts = Counter(template.name for template in new_nodes.values())
    return [NodeAddition(like, number, daemon_pods[like]) for like, number in counts.items()]


def _is_absent(cluster: ClusterCopy, placement: Placement) -> bool:
    return not placement.node and cluster.store.get(PODS, placement.pod.key) is None


def _list_pending(cluster: ClusterCopy) -> list[StoredObject]:
    return list(filter(None, (cluster.store.get(PODS, key) for key in sorted(cluster.scheduler.cache.waiting))))


def _has_movable_pod(pods: Iterable[StoredObject]) -> bool:
    return any(not is_tied_to_node(pod.get_object()) for pod in pods)


class _NodeSearch:
    """The search for the fewest nodes of the smallest types. A trial adds all nodes of a candidate at once."""

    def __init__(self, cluster: ClusterCopy, progress: Callable[[int], object]) -> None:
        self._cluster = cluster
        self._progress = progress
        self._templates = {template.name: template for template in list_node_templates(cluster)}
        self._gains: dict[frozenset[tuple[str, int]], _Gain] = {frozenset(): _Gain()}

    async def run(self) -> dict[str, NodeTemplate]:
        """Return the nodes that achieve the most, by name. Unless there are `MAX_NODES`, no further node helps."""
        counts: Counter[str] = Counter()
        while counts.total() < MAX_NODES and not (await self._try(counts)).all_run:
            best = counts
            for pool in self._iter_pools():
                grown = await self._grow(counts, pool)
                if await self._try(grown) > await self._try(best):
                    best = grown
                if (await self._try(best)).all_run:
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
        """Add nodes of the pool's types in turn, for as long as that helps."""

        def add(number: int) -> Counter[str]:
            return counts + Counter(islice(cycle(pool), number))

        enough = len(pool)
        if await self._try(add(enough)) <= await self._try(counts):
            return counts
        while enough < MAX_NODES and not (gain := await self._try(add(enough))).all_run:
            if await self._try(add(2 * enough)) <= gain:
                break
            enough *= 2
        return await self._bisect(add, enough)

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
            async with self._cluster.trial():
                await add_nodes(self._cluster, self._name_nodes(counts))
                self._gains[key] = self._measure()
            self._progress(1)
        return self._gains[key]

    def _measure(self) -> _Gain:
        log = self._cluster.experiment.log
        bound = (stored.get_object() for stored in map(self._cluster.store.get_by_uid, log.decisions) if stored)
        scheduled = [pod for pod in bound if pod["spec"].get("nodeName") and not is_tied_to_node(pod)]
        running = sum(not describe_startup_problem(pod) for pod in scheduled)
        pending = _list_pending(self._cluster)
        # A node that is too small for its own DaemonSet pods does not count as a solution.
        if running < len(scheduled) or _has_movable_pod(pending) or any(pod.uid in log.created for pod in pending):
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
