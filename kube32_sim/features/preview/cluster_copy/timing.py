"""Describe what a user cannot control while carrying out a plan: which of the cluster's components reacts first."""

from collections.abc import Iterable
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.cluster_copy.new_nodes import ArrivalOrder
from kube32_sim.features.preview.cluster_copy.retries import RetryTiming
from kube32_sim.features.preview.results import Workload

# Each combination of groups takes a trial. So if more boards than this get a new bare pod, some report together.
MAX_BOARD_GROUPS = 3


class Timing(NamedTuple):
    """One way in which all races can end. By default, kubectl is the quickest, and DaemonSets come next.

    Attributes:
        arrival: The order in which pods get to a new node, or to other room that a step makes.
        last: The workload whose pending pods come last despite that order.
        in_turn: The controllers create each workload's pods before kubectl sends the next manifest.
        early_groups: The groups of boards that report their new bare pods before the controllers create any pod.
        retries: When the boards on which a rollout frees room retry their waiting pods.
    """

    arrival: ArrivalOrder = ArrivalOrder.DAEMONS_FIRST
    last: Workload | None = None
    in_turn: bool = False
    early_groups: tuple[int, ...] = ()
    retries: RetryTiming | None = None

    def list_early_boards(self, applied: Iterable[JsonObject]) -> list[str]:
        """Return the boards that report early. Those that the `applied` Pods are bound to take the groups in turn."""
        boards = {get_nested(obj, "spec.nodeName") for obj in applied if obj["kind"] == "Pod"}
        names = sorted(filter(None, boards))
        return [name for index, name in enumerate(names) if index % MAX_BOARD_GROUPS in self.early_groups]


DEFAULT_TIMING = Timing()
