"""Classify a workload's pods by the few facts that its controller counts."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from kube32_controllers.common.util.pod_summaries import WorkloadPod
from kube32_sim.apimachinery.selectors import LabelSelector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.storage.objects import StoredObject


class PodState(NamedTuple):
    """What many pods of a workload have in common.

    Attributes:
        is_selected: The pod matches its owner's selector.
        is_fully_labeled: The pod has all the labels of its owner's template.
    """

    is_terminating: bool
    is_finished: bool
    is_bound: bool
    is_ready: bool
    is_available: bool
    is_selected: bool
    is_fully_labeled: bool

    @property
    def is_active(self) -> bool:
        return not self.is_terminating and not self.is_finished

    @property
    def awaits_availability(self) -> bool:
        """Whether time alone can change this state, so that it must be computed again for each reconciliation."""
        return self.is_ready and not self.is_available


@dataclass(frozen=True, slots=True)
class PodClassifier:
    """Returns the state of a pod whose controller has the UID `owner_uid`, and None for any other."""

    summarize: Callable[[JsonObject], WorkloadPod]
    owner_uid: str
    selector: LabelSelector
    template_labels: frozenset[tuple[str, str]]
    min_ready_seconds: int
    now: float = field(compare=False)

    def __call__(self, stored: StoredObject) -> PodState | None:
        pod = stored.summarize(self.summarize)
        if pod.owner_uid != self.owner_uid:
            return None
        return PodState(
            is_terminating=pod.is_terminating,
            is_finished=pod.is_finished,
            is_bound=bool(pod.node),
            is_ready=pod.is_ready,
            is_available=pod.is_available(self.min_ready_seconds, self.now),
            is_selected=self.selector.matches(pod.labels),
            is_fully_labeled=pod.labels.items() >= self.template_labels,
        )
