"""Answer `--nodes-needed`: add nodes like the existing ones to the copy until all pending pods run."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import zip_longest

from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.control_plane_hosts import ControlPlaneHosts
from kube32_sim.features.preview.accounting.new_pods import list_persistent_volumes
from kube32_sim.features.preview.cluster_copy.change_log import PodRecord
from kube32_sim.features.preview.cluster_copy.new_nodes import (
    NodeTemplate,
    add_nodes,
    has_daemon_race,
    list_arrival_orders,
    list_node_templates,
)
from kube32_sim.features.preview.cluster_copy.opening import reopen_copy
from kube32_sim.features.preview.cluster_copy.pod_moves import needs_moving
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    is_driver_pod,
    is_refused_by_kubelet,
    is_tied_to_node,
)
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.waiting_pods import list_stuck_pods, list_waiting_pods
from kube32_sim.features.preview.questions.apply.containers import check_containers
from kube32_sim.features.preview.questions.apply.pace import DEFAULT_PACE
from kube32_sim.features.preview.questions.apply.placements import (
    PlacementReporter,
    report_moved_victims,
    report_reasons,
)
from kube32_sim.features.preview.questions.apply.prediction import Application, list_other_paces, predict
from kube32_sim.features.preview.questions.node_search import (
    MAX_NODES,
    NodeSearch,
    Timing,
    count_types,
    has_movable_pod,
    list_lost_victims,
    list_pending,
)
from kube32_sim.features.preview.questions.survive import NODE, FailureAnalysis, analyze_failures, find_failure_domains
from kube32_sim.features.preview.results import Placement, PreviewError
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.storage.objects import StoredObject

# A trial with plenty of nodes may always add this many, so that each pod of a small change can have a node of its own.
_MIN_PLENTY = 16


@dataclass(frozen=True, slots=True)
class NodeAddition:
    """`count` new nodes that are like the node `like`, and the total number of DaemonSet pods on them."""

    like: str
    count: int
    daemon_pods: int
    zone: str | None


@dataclass(frozen=True, slots=True)
class NodesNeeded:
    """The nodes to add.

    Attributes:
        unplaced: The pods that would not run even then.
        unhelped: Those of them that stayed pending with further nodes of every type, other than drivers.
        failures: The problems of the manifests other than pods without a node.
        must_arrive_together: Pending pods could fill a node that is added before the others, ahead of its daemons.
        pods_to_move: The pods that wait on their boards, and must be deleted once the nodes are there.
        survival: The outcome of failures with the new nodes, if that was asked for.
    """

    additions: Sequence[NodeAddition]
    unplaced: Sequence[str]
    unhelped: Sequence[str]
    failures: Sequence[str]
    warnings: Warnings
    must_arrive_together: bool = False
    pods_to_move: Sequence[str] = ()
    survival: FailureAnalysis | None = None

    @property
    def is_enough(self) -> bool:
        return not self.unplaced and (self.survival is None or self.survival.is_survivable)


async def count_needed_nodes(
    cluster: ClusterCopy, manifests: Sequence[Manifest], progress: Callable[[int], object] = int
) -> NodesNeeded:
    """Apply the manifests, and find the fewest nodes with which all pods run. `progress` gets 1 for each trial.

    The answer is for a user who adds the nodes, deletes the pods that wait on full boards, and then applies the
    manifests. The first search only adds nodes, and does so last, because its trials are then quicker. Its result is
    tried in the user's order, and the search is repeated in that order if it fails, or if fewer nodes may do.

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
    waiting = list_stuck_pods(cluster)
    # Pods that fit without a new node may need one at another pace.
    may_need_first_node = not new_nodes and bool(list_other_paces(cluster, manifests))
    kinds = list_node_templates(cluster, waiting) if result.unplaced or may_need_first_node else ()
    templates = [item for item in (*kinds, *new_nodes.values()) if item.name not in new_nodes]
    plenty = _count_plenty_of_nodes(cluster, len({item.name for item in templates})) if templates else 0
    if result.unplaced:
        has_another_chance = bool(depends_on_order or plenty or waiting)
    else:
        has_another_chance = bool(new_nodes) or may_need_first_node
    if not has_another_chance:
        return result

    async with reopen_copy(cluster, manifests) as fresh:
        orders = list_arrival_orders(fresh)
        if not result.unplaced and not manifests and len(orders) == 1:
            return result  # The first search has already done what the user will do.
        pods_to_move = _list_pods_to_move(fresh, waiting)
        search = NodeSearch(fresh, templates, progress, pods_to_move=pods_to_move, manifests=manifests, orders=orders)
        if result.unplaced:
            found = await search.run() if depends_on_order or pods_to_move else {}
            if plenty and not search.has_succeeded:
                found = await search.try_plenty(plenty) or found
            if not found and not pods_to_move:
                return result
            if manifests and not pods_to_move:
                fresh.warnings.add(Kind.NODE_ORDER, result.unplaced, outcome="there is no room for")
            better = await _carry_out(fresh, search, found)
            return result if better.unplaced else better
        if await search.suffice(new_nodes):
            may_need_fewer = depends_on_order and _has_spare_node(cluster, new_nodes)
            found = await search.reduce(new_nodes) if may_need_fewer else new_nodes
            if len(found) >= len(new_nodes):
                return replace(result, must_arrive_together=has_daemon_race(fresh))
            fresh.warnings.add(Kind.NODE_ORDER, f"{len(new_nodes)} nodes", outcome="you need")
            return await _carry_out(fresh, search, found)
        found = await search.run()
        if not search.has_succeeded:
            found = await search.try_plenty(max(len(new_nodes), _MIN_PLENTY)) or new_nodes
        return await _carry_out(fresh, search, found)


async def count_nodes_to_survive(
    cluster: ClusterCopy,
    manifests: Sequence[Manifest],
    domain_type: str,
    progress: Callable[[int], object] = int,
    *,
    spared: Collection[str] = (),
) -> NodesNeeded:
    """Like `count_needed_nodes`, but the pods must also survive the loss of any node or zone, new nodes included."""
    async with cluster.trial():
        prediction = await predict(cluster, manifests, scripts=False)
        if prediction.rejections:
            raise PreviewError("\n".join(prediction.rejections))
        pods = cluster.store.list(PODS)
        # A node without a zone would seem to be the best buy, only because no failure of a zone takes it.
        templates = [item for item in list_node_templates(cluster, pods) if domain_type == NODE or item.zone]
        waiting = list_stuck_pods(cluster)
        domains = find_failure_domains(cluster.capture_state(), domain_type, cluster.warnings, spared=spared)
        loses_control_plane = any(map(ControlPlaneHosts(cluster).would_stop, domains.values()))
    check_failures = partial(analyze_failures, cluster, domain_type, spared=spared)
    search = NodeSearch(
        cluster,
        templates,
        progress,
        pods_to_move=() if loses_control_plane else _list_pods_to_move(cluster, waiting),
        manifests=manifests,
        check_failures=check_failures,
        orders=list_arrival_orders(cluster),
    )
    found: dict[str, NodeTemplate] = {}
    if templates and not loses_control_plane:
        found = await search.run()
        if not search.has_succeeded:
            plenty = min(len(pods), max(cluster.store.count(NODES), _MIN_PLENTY), MAX_NODES // len(templates))
            found = await search.try_plenty(plenty) or found
    result = await _carry_out(cluster, search, found)
    return replace(result, survival=await check_failures())


def _list_pods_to_move(cluster: ClusterCopy, waiting: Iterable[StoredObject]) -> list[str]:
    """Return the keys of those `waiting` pods that already wait in `cluster`, which does not have the manifests."""
    pods = filter(None, (cluster.store.get(PODS, pod.key) for pod in waiting))
    return [pod.key for pod in pods if needs_moving(pod.get_object())]


async def _carry_out(cluster: ClusterCopy, search: NodeSearch, nodes: Mapping[str, NodeTemplate]) -> NodesNeeded:
    """Add the nodes for good, with the timing that makes them fail if there is one, and apply the manifests."""
    losing = search.find_losing_timing(nodes)
    timing = losing or Timing()
    has_race = has_daemon_race(cluster)
    pending = list_pending(cluster)
    cluster.start_experiment()
    lost = await search.add(nodes, timing.order)
    pending += (record.latest for record in cluster.experiment.log.created.values() if not record.is_deleted)
    application = Application(cluster, search.manifests, expects_room=True)
    await application.run(pace=timing.pace)
    pending += list_pending(cluster)  # The manifests may have preempted pods, whose replacements need room too.
    result = await _describe(cluster, application, pending, nodes)
    unplaced = list(dict.fromkeys((*result.unplaced, *lost)))
    if losing:
        kind = Kind.DAEMON_RACE if has_race and losing.pace == DEFAULT_PACE else losing.pace.race
        cluster.warnings.add(kind, unplaced or "all pods")
    return replace(result, unplaced=unplaced, must_arrive_together=has_race, pods_to_move=search.pods_to_move)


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
        pending = list_pending(cluster)
        if not has_movable_pod(pending):
            return application, pending
        if added := await NodeSearch(cluster, list_node_templates(cluster), progress).run():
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
        cluster.store.get_by_uid(pod.uid) for pod in (*pending, *list_stuck_pods(cluster)) if pod.key not in described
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
        pod.key for pod in list_pending(cluster) if has_movable_pod([pod]) and not is_driver_pod(pod.get_object())
    ]
    if unhelped and len(new_nodes) >= MAX_NODES:
        cluster.warnings.add(Kind.SEARCH_STOPPED, unhelped, count=len(new_nodes))
        unhelped = []
    pinned = (key for key in unhelped if key in failing and _has_local_volume(cluster, failing[key]))
    cluster.warnings.add(Kind.LOCAL_VOLUME, pinned)
    unplaced = list(dict.fromkeys((*failing, *list_lost_victims(cluster))))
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
            pod.uid in cluster.experiment.log.created for pod in list_waiting_pods(cluster)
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
    movable = [pod for pod in pods if has_movable_pod([pod])]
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
        entries = filter(None, (cache.get_assigned_pod(pod.key) for pod in pods if has_movable_pod([pod])))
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
    counts = count_types(new_nodes)
    zones = {template.name: template.zone for template in new_nodes.values()}
    return [NodeAddition(like, number, daemon_pods[like], zones[like]) for like, number in counts.items()]


def _is_absent(cluster: ClusterCopy, placement: Placement) -> bool:
    return not placement.node and cluster.store.get(PODS, placement.pod.key) is None
