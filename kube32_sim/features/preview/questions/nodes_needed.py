"""Answer `--nodes-needed`: add nodes like the existing ones to the copy until all pending pods run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, cycle, groupby, islice, zip_longest
from typing import NamedTuple

from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.new_pods import list_persistent_volumes
from kube32_sim.features.preview.cluster_copy.change_log import ChangeLog, PodRecord
from kube32_sim.features.preview.cluster_copy.new_nodes import (
    ArrivalOrder,
    NodeTemplate,
    add_nodes,
    list_arrival_orders,
    list_node_templates,
)
from kube32_sim.features.preview.cluster_copy.opening import reopen_copy
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    describe_startup_problem,
    is_driver_pod,
    is_refused_by_kubelet,
    is_tied_to_node,
    is_waiting_for_room,
)
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.containers import check_containers
from kube32_sim.features.preview.questions.apply.placements import (
    PlacementReporter,
    report_moved_victims,
    report_reasons,
)
from kube32_sim.features.preview.questions.apply.prediction import Application, predict
from kube32_sim.features.preview.results import Placement, PreviewError
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.storage.objects import StoredObject

# The search gives up at this many new nodes.
MAX_NODES = 2048
# A trial with plenty of nodes may always add this many, so that each pod of a small change can have a node of its own.
_MIN_PLENTY = 16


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
        unhelped: Those of them that stayed pending with further nodes of every type, other than drivers.
        failures: The problems of the manifests other than pods without a node.
        must_arrive_together: Pending pods could fill a node that is added before the others, ahead of its daemons.
    """

    additions: Sequence[NodeAddition]
    unplaced: Sequence[str]
    unhelped: Sequence[str]
    failures: Sequence[str]
    warnings: Warnings
    must_arrive_together: bool = False


class _Gain(NamedTuple):
    """What new nodes achieve, in pods other than their own. A larger value is better."""

    all_run: bool = False
    running: int = 0
    scheduled: int = 0


async def count_needed_nodes(
    cluster: ClusterCopy, manifests: Sequence[Manifest], progress: Callable[[int], object] = int
) -> NodesNeeded:
    """Apply the manifests, and find the fewest nodes with which all pods run. `progress` gets 1 for each trial.

    The answer is for a user who adds the nodes, waits, and then applies the manifests. The first search adds the nodes
    last, which is quicker, because its trials need not apply the manifests. Its result is then tried in the user's
    order, and the search is repeated in that order if it fails, or if fewer nodes may do.

    A search stops when further nodes do not help at once, although many more of them may. So before the answer is no,
    one trial adds plenty of nodes first, unless a pod would not fit even then.

    Raises PreviewError if a manifest is rejected.
    """
    new_nodes: dict[str, NodeTemplate] = {}
    application, pending = await _apply_and_add_nodes(cluster, manifests, new_nodes, progress)
    result = await _describe(cluster, application, pending, new_nodes)
    depends_on_order = _may_depend_on_order(cluster, result, new_nodes)
    # `list_node_templates` groups nodes by the labels that pending pods select. Call it on `cluster`, because the
    # manifests have not been applied to `fresh`, which therefore lacks their pending pods.
    kinds = list_node_templates(cluster) if result.unplaced else ()
    templates = [item for item in (*kinds, *new_nodes.values()) if item.name not in new_nodes]
    plenty = _count_plenty_of_nodes(cluster, len({item.name for item in templates})) if templates else 0
    has_another_chance = bool(depends_on_order or plenty) if result.unplaced else bool(new_nodes)
    if not has_another_chance:
        return result

    async with reopen_copy(cluster, manifests) as fresh:
        orders = list_arrival_orders(fresh)
        if not result.unplaced and not manifests and len(orders) == 1:
            return result  # The first search has already done what the user will do.
        search = _NodeSearch(fresh, templates, progress, manifests, orders)
        if result.unplaced:
            found = await search.run() if depends_on_order else {}
            if plenty and not search.has_succeeded:
                found = await search.try_plenty(plenty) or found
            if manifests:
                fresh.warnings.add(Kind.NODE_ORDER, result.unplaced, outcome="there is no room for")
            better = await search.describe(found) if found else result
            return result if better.unplaced else better
        if await search.suffice(new_nodes):
            found = (
                await search.reduce(new_nodes)
                if depends_on_order and _has_spare_node(cluster, new_nodes)
                else new_nodes
            )
            if len(found) >= len(new_nodes):
                return replace(result, must_arrive_together=len(orders) > 1)
            fresh.warnings.add(Kind.NODE_ORDER, f"{len(new_nodes)} nodes", outcome="you need")
            return await search.describe(found)
        found = await search.run()
        if not search.has_succeeded:
            found = await search.try_plenty(max(len(new_nodes), _MIN_PLENTY)) or new_nodes
        return await search.describe(found)


async def _apply_and_add_nodes(
    cluster: ClusterCopy,
    manifests: Sequence[Manifest],
    new_nodes: dict[str, NodeTemplate],
    progress: Callable[[int], object],
) -> tuple[Application, list[StoredObject]]:
    """Apply the manifests, and add nodes to the copy and to `new_nodes`. Also return the pods that waited for them."""
    while True:
        application = Application(cluster, manifests, expects_room=True)
        await application.run()
        if application.rejections:
            raise PreviewError("\n".join(application.rejections))
        pending = _list_pending(cluster)
        if not _has_movable_pod(pending):
            return application, pending
        if added := await _NodeSearch(cluster, list_node_templates(cluster), progress).run():
            new_nodes |= added
            await add_nodes(cluster, added)
        # A Helm hook that gets no node interrupts the release. If nodes were added for it, apply the manifests again,
        # because the rest of the release may need further nodes.
        if not added or not application.is_interrupted or len(new_nodes) >= MAX_NODES:
            return application, pending


async def _describe(
    cluster: ClusterCopy,
    application: Application,
    pending: Iterable[StoredObject],
    new_nodes: Mapping[str, NodeTemplate],
) -> NodesNeeded:
    """Describe the copy as it is with the new nodes. `pending` holds the pods that waited for them."""
    prediction = await application.describe()
    reporter = PlacementReporter(cluster, {})
    # The prediction lacks the pods that other workloads were already unable to create.
    denied = [item for item in reporter.list_placements() if _is_absent(cluster, item)]
    # It also lacks the pods of other workloads that were pending before the manifests were applied.
    described = {item.pod.key for item in prediction.placements}
    others = (
        cluster.store.get_by_uid(pod.uid) for pod in (*pending, *_list_stuck(cluster)) if pod.key not in described
    )
    retried = list(map(reporter.describe_existing, filter(None, others)))
    placements = {item.pod.key: item for item in (*denied, *retried, *prediction.placements)}
    failing = {key: item for key, item in placements.items() if not item.would_run}
    failures = replace(prediction, placements=(), unstarted=0).list_problems()
    failures += await check_containers(cluster, [item.final_pod for item in retried if item.would_run])
    report_reasons(cluster, failing.values())
    report_moved_victims(cluster, placements.values())
    # Another board could still help a driver, if the pods that take its room went there.
    unhelped = [
        pod.key for pod in _list_pending(cluster) if _has_movable_pod([pod]) and not is_driver_pod(pod.get_object())
    ]
    if unhelped and len(new_nodes) >= MAX_NODES:
        cluster.warnings.add(Kind.SEARCH_STOPPED, unhelped, count=len(new_nodes))
        unhelped = []
    pinned = (key for key in unhelped if key in failing and _has_local_volume(cluster, failing[key]))
    cluster.warnings.add(Kind.LOCAL_VOLUME, pinned)
    unplaced = list(dict.fromkeys((*failing, *_list_lost_victims(cluster))))
    return NodesNeeded(_summarize(cluster, new_nodes), unplaced, unhelped, failures, cluster.warnings)


def _has_local_volume(cluster: ClusterCopy, placement: Placement) -> bool:
    """Return whether a pod is bound to a volume whose node affinity lists nodes by name."""
    return any(
        item["key"] in ("kubernetes.io/hostname", "metadata.name") and item["operator"] == "In"
        for volume in list_persistent_volumes(cluster.store, placement.pod.obj)
        for term in get_nested(volume, "spec.nodeAffinity.required.nodeSelectorTerms") or ()
        for item in (*(term.get("matchExpressions") or ()), *(term.get("matchFields") or ()))
    )


def _may_depend_on_order(cluster: ClusterCopy, result: NodesNeeded, new_nodes: Mapping[str, NodeTemplate]) -> bool:
    """Return whether the result could differ if the nodes existed before the manifests were applied."""
    records = cluster.experiment.log.created.values()
    has_affinity = any(get_nested(record.admitted, "spec.affinity.podAffinity") for record in records)
    if result.unplaced:
        # The scheduler can overfill a board, and a pod that waits there for room never moves to a later node.
        is_overfilled = cluster.is_strict or any(
            pod.uid in cluster.experiment.log.created for pod in _list_stuck(cluster)
        )
        # A driver starts after its subscribers, which may have filled its board for lack of another.
        has_unplaced_driver = any(
            is_driver_pod(record.admitted) and record.latest.key in result.unplaced for record in records
        )
        return is_overfilled or has_unplaced_driver or (has_affinity and bool(result.unhelped))
    # Without affinity, the pods of one workload fill the nodes alike in any order.
    workloads = {record.workload for record in records if not _is_for_new_node(record, new_nodes)}
    return bool(new_nodes) and (has_affinity or len(workloads) > 1)


def _count_plenty_of_nodes(cluster: ClusterCopy, types: int) -> int:
    """Return how many nodes of each type leave ample room, or 0 if the pods lack something other than room."""
    log = cluster.experiment.log
    pods = list(filter(None, map(cluster.store.get_by_uid, {**log.created, **log.decisions})))
    displaced = len(log.preemptors) + sum(is_refused_by_kubelet(pod.get_object()) for pod in pods)
    if not (displaced or cluster.scheduler.cache.waiting) or not _would_pending_pods_fit(cluster, without=pods):
        return 0
    movable = [pod for pod in pods if _has_movable_pod([pod])]
    hosts = {pod.get_field_value("spec.nodeName") for pod in movable} - {""}
    # A node for every pod would make a large trial slow, so add one for each node that the pods use and for each pod
    # that has lost its place. Every type gets that many, because only one of them may help.
    number = min(max(len(hosts) + displaced, _MIN_PLENTY), max(1, MAX_NODES // types))
    return min(len(movable) + len(log.preemptors), number)


def _would_pending_pods_fit(cluster: ClusterCopy, *, without: Iterable[StoredObject]) -> bool:
    """Return whether all pending pods would get a node if the other pods had gone elsewhere."""
    cache = cluster.scheduler.cache
    with cache.transaction():
        for entry in filter(None, (cache.get_assigned_pod(pod.key) for pod in without)):
            cache.forget(entry)
        for pod in cache.waiting.values():
            best = cluster.scheduler.algorithm.select_node(pod.requirements.spec)
            if best is None:
                return False
            cache.assume(cache.new_pod(pod.requirements.spec), best[1].name)
    return True


def _is_for_new_node(record: PodRecord, new_nodes: Collection[str]) -> bool:
    return is_tied_to_node(record.admitted) and record.latest.get_field_value("spec.nodeName") in new_nodes


def _has_spare_node(cluster: ClusterCopy, new_nodes: Iterable[str]) -> bool:
    """Return whether the other nodes together have enough free resources for the pods of one of the new nodes."""
    cache = cluster.scheduler.cache
    nodes = cache.table.nodes
    for name in new_nodes:
        pods = cluster.store.list_by_field(PODS, "spec.nodeName", name)
        entries = filter(None, (cache.get_assigned_pod(pod.key) for pod in pods if _has_movable_pod([pod])))
        requested = _sum_amounts(entry.spec.request.amounts[: len(cache.model.resources)] for entry in entries)
        free = _sum_amounts(node.free for node in nodes.values() if node.name != name)
        if all(amount <= available for amount, available in zip(requested, free, strict=False)):
            return True
    return False


def _sum_amounts(rows: Iterable[Sequence[int]]) -> list[int]:
    """Return the total of each resource. An overcommitted node has a negative amount, which counts as 0."""
    return [sum(max(amount, 0) for amount in column) for column in zip_longest(*rows, fillvalue=0)]


def _summarize(cluster: ClusterCopy, new_nodes: Mapping[str, NodeTemplate]) -> list[NodeAddition]:
    daemon_pods: Counter[str] = Counter()
    for name, template in new_nodes.items():
        pods = cluster.store.list_by_field(PODS, "spec.nodeName", name)
        daemon_pods[template.name] += sum(is_daemon_pod(pod.get_object()) for pod in pods)
    counts = _count_types(new_nodes)
    return [NodeAddition(like, number, daemon_pods[like]) for like, number in counts.items()]


def _is_absent(cluster: ClusterCopy, placement: Placement) -> bool:
    return not placement.node and cluster.store.get(PODS, placement.pod.key) is None


def _list_pending(cluster: ClusterCopy) -> list[StoredObject]:
    return list(filter(None, (cluster.store.get(PODS, key) for key in sorted(cluster.scheduler.cache.waiting))))


def _list_lost_victims(cluster: ClusterCopy) -> list[str]:
    """Return the preempted pods for which no replacement runs or waits."""
    victims = PlacementReporter(cluster, {}).list_victims()
    return [victim.pod for victim in victims if victim.phase != "Pending"]


def _count_types(nodes: Mapping[str, NodeTemplate]) -> Counter[str]:
    return Counter(template.name for template in nodes.values())


def _list_stuck(cluster: ClusterCopy) -> list[StoredObject]:
    """Return the pods that have a board, but no room on it."""
    unstarted = (pod for pod in cluster.store.list(PODS) if pod.get_field_value("status.phase") == "Pending")
    return [pod for pod in unstarted if is_waiting_for_room(pod.get_object())]


def _has_movable_pod(pods: Iterable[StoredObject]) -> bool:
    return any(not is_tied_to_node(pod.get_object()) for pod in pods)


class _NodeSearch:
    """The search for the fewest nodes of the smallest types. A trial adds all nodes of a candidate at once.

    Args:
        templates: The types of node, smallest first.
        manifests: If given, each trial applies them after it has added the nodes.
        orders: Nodes achieve only what they do in the worst of these.
    """

    def __init__(
        self,
        cluster: ClusterCopy,
        templates: Iterable[NodeTemplate],
        progress: Callable[[int], object],
        manifests: Sequence[Manifest] = (),
        orders: Sequence[ArrivalOrder] = (ArrivalOrder.DAEMONS_FIRST,),
    ) -> None:
        self._cluster = cluster
        self._progress = progress
        self._manifests = manifests
        self._orders = orders
        self._templates = {template.name: template for template in templates}
        # The results of trials, by the number of nodes added from each template. If there are no manifests to apply,
        # adding no nodes changes nothing, so that result is known without a trial.
        self._gains: dict[frozenset[tuple[str, int]], _Gain] = {} if manifests else {frozenset(): _Gain()}
        # The trials in which all pods ran only if the DaemonSet pods came first.
        self._lost_races: set[frozenset[tuple[str, int]]] = set()

    @property
    def has_succeeded(self) -> bool:
        """Whether all pods ran in some trial."""
        return any(gain.all_run for gain in self._gains.values())

    async def try_plenty(self, number: int) -> dict[str, NodeTemplate] | None:
        """Try `number` nodes of every type at once. If all pods run, return as few of the nodes as possible."""
        counts = Counter(dict.fromkeys(self._templates, number))
        return self._name_nodes(await self._prune(counts)) if (await self._try(counts)).all_run else None

    async def suffice(self, nodes: Mapping[str, NodeTemplate]) -> bool:
        """Return whether all pods run with these nodes."""
        return (await self._try(_count_types(nodes))).all_run

    async def reduce(self, nodes: Mapping[str, NodeTemplate]) -> dict[str, NodeTemplate]:
        """Return as few of the nodes as possible, given that they `suffice`."""
        return self._name_nodes(await self._prune(_count_types(nodes)))

    async def describe(self, nodes: Mapping[str, NodeTemplate]) -> NodesNeeded:
        """Add the nodes for good, in the order that makes them fail if there is one, and apply the manifests."""
        cluster = self._cluster
        loses_race = frozenset(_count_types(nodes).items()) in self._lost_races
        pending = _list_pending(cluster)
        cluster.start_experiment()
        await add_nodes(cluster, nodes, ArrivalOrder.PENDING_FIRST if loses_race else ArrivalOrder.DAEMONS_FIRST)
        pending += (record.latest for record in cluster.experiment.log.created.values() if not record.is_deleted)
        lost = _list_lost_victims(cluster)
        application = Application(cluster, self._manifests, expects_room=True)
        await application.run()
        result = await _describe(cluster, application, pending, nodes)
        unplaced = list(dict.fromkeys((*result.unplaced, *lost)))
        if loses_race:
            cluster.warnings.add(Kind.DAEMON_RACE, unplaced)
        return replace(result, unplaced=unplaced, must_arrive_together=len(self._orders) > 1)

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
            gains = [await self._rehearse(self._name_nodes(counts), order) for order in self._orders]
            self._gains[key] = min(gains)
            if gains[0].all_run and not gains[-1].all_run:
                self._lost_races.add(key)
            self._progress(1)
        return self._gains[key]

    async def _rehearse(self, nodes: Mapping[str, NodeTemplate], order: ArrivalOrder) -> _Gain:
        cluster = self._cluster
        async with cluster.trial():
            await add_nodes(cluster, nodes, order)
            logs = [cluster.experiment.log]
            is_complete = not _list_lost_victims(cluster)
            if self._manifests:
                prediction = await predict(cluster, self._manifests, scripts=False)
                logs.append(cluster.experiment.log)
                is_complete &= not prediction.list_problems() and not _list_lost_victims(cluster)
            return self._measure(logs, is_complete=is_complete)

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
        is_waiting = lacks_daemon or _has_movable_pod(_list_pending(self._cluster))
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
