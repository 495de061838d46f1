"""List the timings that can give a plan different outcomes."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import combinations

from kube32_sim.apimachinery.group_resources import DAEMONSETS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.new_nodes import ArrivalOrder, fills_nodes_one_by_one
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.retries import RetryTiming, list_pods_waiting_for_rollout
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import DEFAULT_TIMING, MAX_BOARD_GROUPS, Timing
from kube32_sim.features.preview.cluster_copy.waiting_pods import list_pending_pods
from kube32_sim.features.preview.questions.apply.manifests import is_workload, list_workloads
from kube32_sim.features.preview.questions.plans.steps import AddNodes, ApplyManifests, MakeChanges, Plan
from kube32_sim.features.preview.results import Workload


def list_timings(cluster: ClusterCopy, plan: Plan, *, explained: Workload | None = None) -> list[Timing]:
    """Return the timings that can give a plan different outcomes in the copy as it is now, the default one first.

    `explained` is the workload that the plan is to help, if it need not help the other pending pods.
    """
    manifests: Sequence[Manifest] = ()
    updated: list[Workload] = []
    arrivals = [DEFAULT_TIMING]
    for step in plan:
        match step:
            case ApplyManifests():
                manifests = step.manifests
                updated += list_workloads(manifests)
            case AddNodes(nodes) if nodes:
                arrivals += _iter_arrivals(cluster, manifests, explained)
            case MakeChanges(changes, _, workload):
                if any(change.edit for change in changes):
                    updated.append(workload)
                if any(change.fixed_node or change.deleted_pod for change in changes):
                    arrivals += (item for item in _iter_arrivals(cluster, (), explained) if item.arrival.is_by_size)
    reactions = [DEFAULT_TIMING, *_iter_early_reports(cluster, manifests)]
    if _races_with_controllers(cluster, manifests):
        reactions.append(Timing(in_turn=True))
    if list_pods_waiting_for_rollout(cluster, updated):
        reactions += (Timing(retries=retries) for retries in RetryTiming)
    return [item._replace(arrival=first.arrival, last=first.last) for first in arrivals for item in reactions]


def _iter_arrivals(cluster: ClusterCopy, applied: Sequence[Manifest], explained: Workload | None) -> Iterator[Timing]:
    """Yield the other orders in which pods can get to new room. Any pod of the `applied` manifests may be pending."""
    pending = [pod.get_object() for pod in list_pending_pods(cluster)]
    new_workloads = list_workloads(applied)
    has_daemons = cluster.store.count(DAEMONSETS) > 0 or any(item.kind == "DaemonSet" for item in new_workloads)
    has_movable_pods = bool(new_workloads) or not all(map(is_tied_to_node, pending))
    is_one_by_one = fills_nodes_one_by_one(cluster)
    has_daemon_race = has_daemons and has_movable_pods
    # Even a single pod takes the first node that arrives, and not the best, which decides the room for later pods.
    if has_daemon_race or (is_one_by_one and (pending or new_workloads)):
        yield Timing(ArrivalOrder.PENDING_FIRST)
    if not is_one_by_one:
        return
    sizes = {pod.requirements.spec.request.amounts for pod in cluster.scheduler.cache.waiting.values()}
    if len(sizes) + len(new_workloads) > 1:
        yield from (Timing(ArrivalOrder.SMALL_PENDING_FIRST), Timing(ArrivalOrder.LARGE_PENDING_FIRST))
        if has_daemon_race:
            yield Timing(ArrivalOrder.TIGHTEST_PENDING_FIRST)
    # No order by size puts a workload behind another of its own size, or behind both smaller and larger ones.
    if explained and {find_workload(cluster.store, pod) for pod in pending} > {explained}:
        yield Timing(ArrivalOrder.LARGE_PENDING_FIRST, last=explained)


def _iter_early_reports(cluster: ClusterCopy, manifests: Sequence[Manifest]) -> Iterator[Timing]:
    """Yield the timings in which boards report their new bare pods early.

    kube32 binds a bare pod at once, whereas its controllers wait for their next pass. A board whose periodic report
    falls in between has another score for the controllers' pods.
    """
    kinds = [workload.kind for workload in list_workloads(manifests)]
    bare_pods = kinds.count("Pod")
    if cluster.scores_by_reports and not cluster.traits.has_upstream_workloads and bare_pods < len(kinds):
        groups = range(min(bare_pods, MAX_BOARD_GROUPS))
        yield from (Timing(early_groups=early) for size in groups for early in combinations(groups, size + 1))


def _races_with_controllers(cluster: ClusterCopy, manifests: Iterable[Manifest]) -> bool:
    """Return whether a controller may or may not create a workload's pods before kubectl sends the next workload.

    Likewise, the scheduler may or may not have placed a bare pod before a more urgent one overtakes it in the queue.
    kube32's controllers wait for their next pass, and so always come last.
    """
    workloads = list(filter(is_workload, manifests))
    has_early_controller = any(manifest.kind != "Pod" for manifest in workloads[:-1])
    priorities = [_get_declared_priority(manifest) for manifest in workloads]
    has_mixed_priorities = any(priority != priorities[0] for priority in priorities)
    return cluster.traits.has_upstream_workloads and (has_early_controller or has_mixed_priorities)


def _get_declared_priority(manifest: Manifest) -> tuple[object, object]:
    """Return the priority class and the priority of a workload's pods. The manifest has not been validated."""
    spec = "spec" if manifest.kind == "Pod" else "spec.template.spec"
    return get_nested(manifest.obj, f"{spec}.priorityClassName"), get_nested(manifest.obj, f"{spec}.priority")
