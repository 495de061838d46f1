"""Find the workloads whose new or displaced pods run or not, depending on the order in which the scheduler sees them.

The copy runs one order. A cluster's order depends on generated names, and on the timers of controllers and kubelets.
Other orders are tried with the scheduler alone, which is much quicker than a trial.

Other searches use `DryRunScheduler`. This one has its own loop, because it preempts, and works on the copy's cache: it
schedules displaced pods in up to 42 other orders. `--survive` does that for each failure, so a trial or a new cache for
each order would multiply its time.
"""

import functools
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import batched, islice, product
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.features.preview.cluster_copy.change_log import find_workload, without_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.scheduling.boards import copy_nodes_without_pods, find_node_type, is_running
from kube32_sim.kestrel.models import PodSpec
from kube32_sim.kubelet.board.ledger import BoardLedger
from kube32_sim.kubelet.state.rejection import Rejection

# At most this many workloads are tried in another position, because each order schedules all new pods.
_MAX_REORDERED = 8
# Random orders follow, up to this number of different ones, or until they have this many pods.
_MAX_SHUFFLES = 32
_MAX_SHUFFLED_PODS = 500


class _Pod(NamedTuple):
    key: str
    workload: Workload
    obj: JsonObject
    spec: PodSpec


def list_order_dependent_workloads(cluster: ClusterCopy, *, in_turn: Sequence[Workload]) -> list[Workload]:
    """Return the workloads that run more or fewer pods if the new pods are scheduled in the order `in_turn`."""
    return _list_differing_workloads(_try_orders(cluster, in_turn))


class ReplacementRace(NamedTuple):
    """The workloads whose number of running pods depends on the order, and the pods without room in each order."""

    workloads: list[Workload]
    outcomes: list[Counter[Workload]]


def find_replacement_race(cluster: ClusterCopy, displaced: Collection[str], *, is_staggered: bool) -> ReplacementRace:
    """Schedule the experiment's pods in other orders. If none makes a difference, the race has no outcomes.

    `displaced` has the UIDs of the pods that have lost their nodes, because kube32 does not replace the pods of a
    failed node, but binds them again if it can. With `is_staggered`, they can arrive seconds apart, as they do from
    several nodes, so that boards report in between.
    """
    results = _try_orders(cluster, (), displaced, is_staggered and cluster.scores_by_reports)
    workloads = _list_differing_workloads(results)
    return ReplacementRace(workloads, results if workloads else [])


def _list_differing_workloads(results: Sequence[Counter[Workload]]) -> list[Workload]:
    return sorted({workload for result in results for workload in (result - results[0]) + (results[0] - result)})


def fits_only_in_turn(cluster: ClusterCopy, workloads: Sequence[Workload]) -> bool:
    """Return whether some of the experiment's pods lack room, but none does in the order of these workloads."""
    results = _try_orders(cluster, workloads)
    return bool(results and results[0] and not results[-1])


def is_room_tight(cluster: ClusterCopy) -> bool:
    """Return whether another order could leave one of the experiment's new pods without room."""
    created = filter(None, map(cluster.store.get_by_uid, cluster.experiment.log.created))
    return bool(_list_tight_pods(cluster, {pod.key: pod.get_object() for pod in created if not pod.deleting}))


def _try_orders(
    cluster: ClusterCopy, in_turn: Sequence[Workload], displaced: Collection[str] = (), may_report: bool = False
) -> list[Counter[Workload]]:
    """Count the pods without room in the copy's order, and then in others. Return [] if the order cannot matter."""
    store = cluster.store
    cache = cluster.scheduler.cache
    log = cluster.experiment.log
    unbound = (uid for uid in displaced if (pod := store.get_by_uid(uid)) and pod.key in cache.waiting)
    changed = filter(None, map(store.get_by_uid, (*log.created, *log.decisions, *unbound)))
    objects = {stored.key: stored.get_object() for stored in changed if not stored.deleting}
    workloads = {key: find_workload(store, pod) for key, pod in objects.items()}
    if len(set(workloads.values())) < 2:
        return []
    placed = {key: entry for key in objects if (entry := cache.get_assigned_pod(key))}
    contested = dict.fromkeys(workloads[key] for key in _list_tight_pods(cluster, objects))
    if not contested or not placed:
        return []
    pods = [
        _Pod(key, workloads[key], pod, cache.model.read_pod(without_node(pod), None).spec)
        for key, pod in objects.items()
        if key in placed or key in cache.waiting
    ]
    without_room = {pod.workload for pod in pods if pod.key not in placed}
    get_ledger = functools.cache(functools.partial(_build_ledger, cluster, without={pod.key for pod in pods}))
    results = []
    with cache.transaction():
        _drop_from_reports(cluster, {key: objects[key] for key in placed})
        if not without_room and _fit_in_any_order(cluster, pods):
            return []
        if in_turn:
            positions = {workload: index for index, workload in enumerate(in_turn)}
            others = [sorted(pods, key=lambda pod: positions.get(pod.workload, len(positions)))]
        else:
            others = list(_iter_other_orders(pods, contested, without_room))
        orders = (*_list_usual_orders(pods, log.decisions), *others)
        for reports, order in product((False, True) if may_report else (False,), orders):
            with cache.transaction():
                results.append(_count_pods_without_room(cluster, order, get_ledger, reports=reports))
    return results


def _list_usual_orders(pods: Sequence[_Pod], placed: Iterable[str]) -> list[list[_Pod]]:
    """Return the copy's order, given the UIDs of the pods as it `placed` them, and the order of the scheduler's queue.

    The queue starts with the highest priority. The two differ if a pod was placed before a more urgent one existed.
    """
    queued = sorted(pods, key=lambda pod: -pod.spec.priority)
    if queued[0].spec.priority == queued[-1].spec.priority:
        return [queued]
    positions = {uid: index for index, uid in enumerate(placed)}
    return [sorted(queued, key=lambda pod: positions.get(pod.obj["metadata"]["uid"], len(positions))), queued]


def _fit_in_any_order(cluster: ClusterCopy, pods: Sequence[_Pod]) -> bool:
    """Return whether each of the pods has more nodes to choose from than the others can take from it.

    That is proof only if a pod affects no node but its own, and if no board can refuse what the scheduler gives it.
    """
    cache = cluster.scheduler.cache
    nodes = cache.table.nodes
    if any(map(cache.is_board, nodes)) or any(reaches_beyond_its_node(pod.obj["spec"]) for pod in pods):
        return False
    specs = {pod.workload: pod.spec for pod in pods}.values()
    rejections = (cluster.scheduler.algorithm.run_filters(spec, nodes.values()) for spec in specs)
    return all(len(nodes) - len(rejected) >= len(pods) for rejected in rejections)


def reaches_beyond_its_node(spec: JsonObject) -> bool:
    """Return whether a pod's place can depend on, or decide, what the pods of other nodes do."""
    has_claim = any("persistentVolumeClaim" in item or "ephemeral" in item for item in spec.get("volumes") or ())
    return has_claim or any(map(spec.get, ("affinity", "topologySpreadConstraints", "resourceClaims")))


def _drop_from_reports(cluster: ClusterCopy, pods: Mapping[str, JsonObject]) -> None:
    """Remove pods from the scheduler's cache, and give their boards the reports that they had before these started."""
    cache = cluster.scheduler.cache
    reported = [pod for key, pod in pods.items() if _is_reported(cluster, key)]
    for key in pods:
        cache.drop_pod(key)
    names = sorted({pod["spec"]["nodeName"] for pod in reported})
    boards = (stored.get_object() for name in names if (stored := cluster.store.get(NODES, name)))
    for board in copy_nodes_without_pods(boards, reported, strict=cluster.is_strict):
        cache.put_node(board, cache.get_node_info(get_name(board)).revision)


def _is_reported(cluster: ClusterCopy, key: str) -> bool:
    cache = cluster.scheduler.cache
    pod = cache.pods[key]
    return bool(pod.node) and cache.get_node_info(pod.node).accounts_for(pod)


def _iter_other_orders(
    pods: Sequence[_Pod], contested: Collection[Workload], without_room: Collection[Workload]
) -> Iterator[list[_Pod]]:
    # Try to reverse one workload's result: it goes first if it lacks room, and otherwise last.
    for workload in islice(contested, _MAX_REORDERED):
        own = [pod for pod in pods if pod.workload == workload]
        others = [pod for pod in pods if pod.workload != workload]
        yield own + others if workload in without_room else others + own
    # Small pods that come first can leave gaps that no large one fits.
    *smaller, largest = sorted(pods, key=lambda pod: pod.spec.request.amounts)
    yield [*smaller, largest]
    # If the other large pods come first, the small ones crowd on the few nodes that could still take the last.
    yield [*reversed(smaller), largest]
    ids = IdGenerator("orders")  # It is seeded, so the same question always gets the same answer.
    shuffles = (sorted(pods, key=lambda pod: ids.generate_uid()) for _ in range(_MAX_SHUFFLED_PODS // len(pods)))
    yield from islice({tuple(pod.workload for pod in order): order for order in shuffles}.values(), _MAX_SHUFFLES)


def _schedule(cluster: ClusterCopy, pods: Sequence[_Pod]) -> tuple[list[tuple[_Pod, str]], list[_Pod]]:
    """Assume pods in the scheduler's cache in turn. Return those that get a node, with its name, and the others.

    A pod may preempt those before it, which come back if anything recreates them. One that would evict any
    other pod, which may then be lost, gets no node.
    """
    cache = cluster.scheduler.cache
    algorithm = cluster.scheduler.algorithm
    assumed: dict[str, tuple[_Pod, str]] = {}  # by the pod's name in the cache
    waiting = list(pods)
    lost: list[_Pod] = []
    has_progressed = True
    # Retry for as long as that helps, because a pod may have an affinity to a later one.
    while has_progressed:
        has_progressed = False
        queue, waiting = waiting, []
        for pod in queue:
            best = algorithm.select_node(pod.spec)
            node = best[1].name if best else ""
            if not node and any(other.spec.priority < pod.spec.priority for other, _ in assumed.values()):
                target, victims = algorithm.find_preemption(pod.spec) or ("", ())
                if victims and assumed.keys() >= set(victims):
                    node = target
                    for victim in victims:
                        cache.forget(cache.bindings.get_pods_on_node(node)[victim])
                        evicted, _ = assumed.pop(victim)
                        comes_back = cache.model.requeues_victims or get_controller_of(evicted.obj) is not None
                        (waiting if comes_back else lost).append(evicted)
            if node:
                entry = cache.new_pod(pod.spec)
                cache.assume(entry, node)
                assumed[entry.name] = pod, node
                has_progressed = True
            else:
                waiting.append(pod)
    return list(assumed.values()), waiting + lost


def _count_pods_without_room(
    cluster: ClusterCopy, pods: Sequence[_Pod], get_ledger: Callable[[str], BoardLedger | None], *, reports: bool
) -> Counter[Workload]:
    """Schedule pods in turn, and count those that get no node, or that their board refuses.

    With `reports`, a board reports each pod before the next one is scheduled.
    """
    unplaced: list[_Pod] = []
    for batch in batched(pods, 1 if reports else len(pods), strict=True):
        scheduled, waiting = _schedule(cluster, batch)
        unplaced += waiting
        for pod, node in scheduled:
            if (ledger := get_ledger(node)) is None:
                continue
            if isinstance(grant := ledger.check(pod.obj), Rejection):
                unplaced.append(pod)
                continue
            ledger.add(grant)
            cluster.scheduler.cache.on_rollback(ledger.remove, grant)
            if reports:
                _add_to_report(cluster, node, pod, grant.amounts)
    return Counter(pod.workload for pod in unplaced)


def _add_to_report(cluster: ClusterCopy, node: str, pod: _Pod, charges: Mapping[str, int]) -> None:
    """Have a board report the charges of a pod that is assumed on it, unless its firmware reports constant amounts."""
    cache = cluster.scheduler.cache
    info = cache.get_node_info(node)
    if not info.constant_indexes:
        reported = zip(cache.model.resources, info.node.free, strict=True)
        free = tuple(amount - charges.get(name, 0) for name, amount in reported)
        credits = {**info.changed_pods, pod.key: pod.spec.request.amounts}
        cache.set_node(replace(info, node=replace(info.node, free=free, allocatable=free), changed_pods=credits))


def _build_ledger(cluster: ClusterCopy, node: str, *, without: Collection[str] = ()) -> BoardLedger | None:
    """Return what a board's running pods hold, which can be more than the scheduler counts. Other nodes have none."""
    stored = cluster.store.get(NODES, node)
    if stored is None or not cluster.scheduler.cache.is_board(node):
        return None
    pods = cluster.store.list_by_field(PODS, "spec.nodeName", node)
    running = {pod.key: pod.get_object() for pod in pods if is_running(pod.get_object())}
    if (node_type := find_node_type(stored.get_object(), running.values())) is None:
        return None
    ledger = BoardLedger(node_type.with_firmware(cluster.state.firmware), strict=cluster.is_strict)
    ledger.restore_all((pod for key, pod in running.items() if key not in without), stored.get_object())
    return ledger


def _list_tight_pods(cluster: ClusterCopy, pods: Mapping[str, JsonObject]) -> list[str]:
    """Return the keys of the pods that are pending, or whose node could not take the largest of the pods as well.

    Another order is unlikely to leave out any of the others.
    """
    cache = cluster.scheduler.cache
    entries = {key: entry for key in pods if (entry := cache.get_assigned_pod(key))}
    requests = (entry.spec.request.amounts[: len(cache.model.resources)] for entry in entries.values())
    largest = [max(amounts) for amounts in zip(*requests, strict=False)]

    def is_tight(key: str) -> bool:
        node = entries[key].node if key in entries else None
        if node is None:
            return key in cache.waiting
        ledger = _build_ledger(cluster, node.name)
        if ledger and isinstance(ledger.check(pods[key]), Rejection):
            return True
        return any(amount > max(free, 0) for amount, free in zip(largest, node.free, strict=False))

    return list(filter(is_tight, pods))
