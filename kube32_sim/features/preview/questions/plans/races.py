"""Put races into words. A race needs a witness: two timings, or two orders of pods, whose outcomes differ."""

from collections.abc import Iterable, Iterator, Sequence

from kube32_sim.apimachinery.group_resources import DAEMONSETS
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.plans.timing import Timing
from kube32_sim.features.preview.questions.pod_order import fits_only_in_turn, list_order_dependent_workloads
from kube32_sim.features.preview.results import Placement, Workload

REPLACEMENT_RACE = "replacements race for the remaining room"


def describe_race(cluster: ClusterCopy, one: Timing, other: Timing) -> str:
    """Return which race decides, given two timings under which a plan has had different outcomes."""
    if one.retries != other.retries:
        return "pods that wait for room on their boards race with the rollout for the room that it frees"
    if one.early_groups != other.early_groups:
        return (
            "the controllers race with the status reports of the boards that get the bare Pods; "
            "apply the Pods first, and ask again"
        )
    if one.in_turn != other.in_turn:
        return "the workloads of the manifests race for the nodes; apply them first, and ask again"
    if cluster.store.count(DAEMONSETS):
        return (
            "pending pods race with DaemonSet pods, and with each other, for new room; "
            "delete the pending pods until the new nodes run their DaemonSet pods"
        )
    return "the pods of several workloads race for their room"


def iter_rollout_races(cluster: ClusterCopy) -> Iterator[str]:
    """Yield a failure for each Deployment whose old and new ReplicaSets both grow, and compete for what is left.

    The simulation shows only one order. On a real cluster, the rollout stops if the old pods win.
    """
    log = cluster.experiment.log
    with_new_pods: set[Workload] = set()
    contested: dict[Workload, str] = {}
    for uid, record in log.created.items():
        if not record.is_outdated:
            with_new_pods.add(record.workload)
        elif record.workload in log.delayed_by_quota:
            contested[record.workload] = "quota"
        elif record.workload in with_new_pods and uid not in log.decisions:
            contested[record.workload] = "room on the nodes"
    for workload, subject in contested.items():
        yield (
            f"the rollout of {workload.display_name} can be stuck, because it also scales up its old pods, which may "
            f"use up the {subject}; change the template and the replicas separately"
        )


def iter_races_for_room(
    cluster: ClusterCopy, workloads: Sequence[Workload], placements: Sequence[Placement]
) -> Iterator[str]:
    """Yield failures if the answer is another one when the controllers keep up with kubectl, unlike in the copy."""
    if all(item.would_run for item in placements):
        for workload in list_order_dependent_workloads(cluster, in_turn=workloads):
            if _precedes_more_urgent_pods(workload, workloads, placements):
                others = "the more urgent ones of later workloads, and may be preempted; apply it last"
            else:
                others = "those of earlier workloads, and may get none; apply it first"
            yield f"the pods of {workload.display_name} race for room with {others}"
    elif workloads and fits_only_in_turn(cluster, workloads):
        yield "the workloads of the manifests race for room; apply them one at a time, in their present order"


def _precedes_more_urgent_pods(
    workload: Workload, workloads: Sequence[Workload], placements: Iterable[Placement]
) -> bool:
    priorities = {item.pod.workload: item.pod.obj["spec"].get("priority") or 0 for item in placements}
    later = workloads[workloads.index(workload) + 1 :] if workload in workloads else ()
    return any(priorities.get(other, 0) > priorities.get(workload, 0) for other in later)
