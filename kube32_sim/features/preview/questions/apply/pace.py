"""List the timings that a cluster can have while kubectl applies manifests."""

from collections.abc import Iterable, Sequence
from itertools import combinations
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.cluster_copy.retries import RetryTiming, list_rollout_rivals
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.warnings import Kind

# Each combination of groups takes a trial. So if more boards than this get a new bare pod, some report together.
_MAX_BOARD_GROUPS = 3

REPORT_RACE = (
    "the controllers race with the status reports of the boards that get the bare Pods, and the answer depends on "
    "which come first; apply the Pods first, and ask again"
)
_APPLY_RACE = (
    "the workloads of the manifests race for the nodes, and the answer is yes only for some orders of their pods; "
    "apply them first, and ask again"
)
_RETRY_RACE = (
    "pods that wait for room on their boards race with the rollout for the room that it frees, and the answer depends "
    "on which come first"
)


class Pace(NamedTuple):
    """What happens in the cluster between kubectl's requests and the controllers' reactions. By default, nothing does.

    Attributes:
        in_turn: The controllers create each workload's pods before kubectl sends the next manifest.
        early_groups: The groups of boards that report their new bare pods before the controllers create any pod.
        retries: The timing of the retries of waiting pods on the boards where a rollout frees room.
    """

    in_turn: bool = False
    early_groups: tuple[int, ...] = ()
    retries: RetryTiming | None = None

    @property
    def race(self) -> Kind:
        """The warning for new nodes that help at another pace, but not at this one."""
        if self.retries:
            return Kind.RETRY_RACE
        return Kind.REPORT_RACE if self.early_groups else Kind.ROOM_RACE

    @property
    def race_message(self) -> str:
        """The reason for a no, if the answer at this pace differs from that at the default one."""
        if self.retries:
            return _RETRY_RACE
        return REPORT_RACE if self.early_groups else _APPLY_RACE

    def list_early_boards(self, applied: Iterable[JsonObject]) -> list[str]:
        """Return the boards that report early. Those that the `applied` Pods are bound to take the groups in turn."""
        boards = {get_nested(obj, "spec.nodeName") for obj in applied if obj["kind"] == "Pod"}
        names = sorted(filter(None, boards))
        return [name for index, name in enumerate(names) if index % _MAX_BOARD_GROUPS in self.early_groups]


DEFAULT_PACE = Pace()


def list_report_paces(cluster: ClusterCopy, kinds: Sequence[str]) -> list[Pace]:
    """Return the paces at which boards report early, given the kinds of the workloads in the manifests.

    kube32 binds a bare pod at once, whereas its controllers wait for their next pass. A board whose periodic report
    falls in between has another score for the controllers' pods.
    """
    bare_pods = kinds.count("Pod")
    if cluster.is_upstream or not cluster.scores_by_reports or bare_pods == len(kinds):
        return []
    groups = range(min(bare_pods, _MAX_BOARD_GROUPS))
    return [Pace(early_groups=early) for size in groups for early in combinations(groups, size + 1)]


def list_retry_paces(cluster: ClusterCopy, workloads: Iterable[Workload]) -> list[Pace]:
    """Return the paces at which boards retry their waiting pods during an update of the workloads."""
    return [Pace(retries=timing) for timing in RetryTiming] if list_rollout_rivals(cluster, workloads) else []
