"""Find races, and name them. A race needs a witness: two timings, or two orders of pods, whose outcomes differ."""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from kube32_sim.apimachinery.group_resources import DAEMONSETS
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import Timing
from kube32_sim.features.preview.questions.pod_order import fits_only_in_turn, list_order_dependent_workloads
from kube32_sim.features.preview.results import Placement, Workload

REPLACEMENT_RACE = "replacements race for the remaining room"


@dataclass(slots=True)
class Comparison[T]:
    """The results of a plan under the timings that were tried, in that order.

    Attributes:
        won, lost: The first timing under which the plan holds, and the first under which it does not.
    """

    results: dict[Timing, T] = field(default_factory=dict)
    won: Timing | None = None
    lost: Timing | None = None

    @property
    def decisive(self) -> T:
        """The result that defeats the plan, or else the last one."""
        return self.results[self.lost or next(reversed(self.results))]

    def find_race(self, cluster: ClusterCopy) -> str | None:
        """Return the race that decides whether the plan holds, if there is one."""
        return describe_race(cluster, self.won, self.lost) if self.won and self.lost else None


async def compare_timings[T](
    timings: Iterable[Timing],
    attempt: Callable[[Timing], Awaitable[T]],
    holds: Callable[[T], bool],
    *,
    witnesses: Collection[Timing] = (),
) -> Comparison[T]:
    """Attempt a plan under each timing, until one defeats it.

    If it has not held under any by then, go on through the timings that are also `witnesses`, to find a race.
    """
    comparison = Comparison[T]()
    for timing in timings:
        if comparison.lost and (comparison.won or timing not in witnesses):
            break
        result = comparison.results[timing] = await attempt(timing)
        if holds(result):
            comparison.won = comparison.won or timing
        else:
            comparison.lost = comparison.lost or timing
    return comparison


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
