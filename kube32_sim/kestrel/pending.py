"""Hold the evicted pods that wait for a node, and select those that are worth another attempt.

A pod that fitted nowhere can fit later in only two ways: a node has gained room, or a pod that is related to it by an
affinity or anti-affinity term has been bound or removed.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from heapq import heappop, heappush
from operator import le

from kube32_sim.kestrel.affinity import PodAffinityInfo, SelectorEntry, satisfies_affinity
from kube32_sim.kestrel.bindings import Pod, get_reschedule_sort_key
from kube32_sim.kestrel.models import Amounts, Node, PodSpec

MAX_COMPARED_NODES = 16  # Beyond this, comparing a pod with each freed node costs more than an attempt.


@dataclass(slots=True, eq=False)
class _EqualPods:
    """The pending pods that have one spec. Where one of them does not fit, none does.

    Attributes:
        needs_freed_node: One of them has fitted nowhere, and no related pod has changed since.
    """

    amounts: Amounts
    affinity_info: PodAffinityInfo
    pods: list[Pod] = field(default_factory=list)  # by priority and then age
    needs_freed_node: bool = False

    def may_fit(self, node: Node) -> bool:
        return all(map(le, self.amounts, node.free)) and satisfies_affinity(self.affinity_info, node)


class PendingPods:
    """The pending pods. A retry costs little for those that nothing has helped."""

    def __init__(self) -> None:
        self._groups: dict[PodSpec, _EqualPods] = {}
        self._freed: dict[str, Node] = {}  # the nodes that have gained room since the last retry
        self._failed_by_selector: dict[SelectorEntry, set[_EqualPods]] = {}
        self._helped: set[_EqualPods] = set()  # by the changes since the last attempt began

    def list_in_order(self) -> list[Pod]:
        """Return the pods by priority and then age."""
        return sorted((pod for group in self._groups.values() for pod in group.pods), key=get_reschedule_sort_key)

    def add(self, pod: Pod) -> None:
        group = self._groups.setdefault(pod.spec, _EqualPods(pod.spec.request.amounts, pod.affinity_info))
        insort(group.pods, pod, key=get_reschedule_sort_key)

    def remove(self, pod: Pod) -> None:
        pods = self._groups[pod.spec].pods
        del pods[bisect_left(pods, get_reschedule_sort_key(pod), key=get_reschedule_sort_key)]
        if not pods:
            del self._groups[pod.spec]

    def record_freed_room(self, node: Node) -> None:
        self._freed[node.name] = node

    def record_change(self, pod: Pod) -> None:
        """Note that a pod has been bound or removed, so that the pods that are related to it may fit on any node."""
        if not self._failed_by_selector:
            return
        for selector in _iter_selectors(pod.affinity_info):
            for group in self._failed_by_selector.pop(selector, ()):
                group.needs_freed_node = False
                self._helped.add(group)

    def iter_attempts(self) -> Iterator[Pod]:
        """Yield the pods that may fit, by priority and then age. The caller binds each one or leaves it pending."""
        freed, self._freed = list(self._freed.values()), {}
        most_room = tuple(map(max, zip(*(node.free for node in freed), strict=True)))
        queue = _AttemptQueue()
        queue.add(
            group
            for group in self._groups.values()
            if not group.needs_freed_node or (freed and all(map(le, group.amounts, most_room)))
        )
        for pod, group in queue:
            is_comparable = group.needs_freed_node and len(freed) <= MAX_COMPARED_NODES
            if not is_comparable or any(map(group.may_fit, freed)):
                self._helped.clear()
                yield pod
            if pod.node is None:
                self._record_failure(group)
            else:
                queue.add({group, *self._helped}, after=pod)

    def _record_failure(self, group: _EqualPods) -> None:
        group.needs_freed_node = True
        for selector in _iter_selectors(group.affinity_info):
            self._failed_by_selector.setdefault(selector, set()).add(group)


class _AttemptQueue:
    """The next pod of each group in one pass over the pending pods. It can grow while it is iterated."""

    def __init__(self) -> None:
        self._heap: list[tuple[tuple[int, int], Pod, _EqualPods]] = []
        self._queued: set[_EqualPods] = set()

    def add(self, groups: Iterable[_EqualPods], after: Pod | None = None) -> None:
        for group in groups:
            pods = group.pods
            index = bisect_right(pods, get_reschedule_sort_key(after), key=get_reschedule_sort_key) if after else 0
            if index < len(pods) and group not in self._queued:
                self._queued.add(group)
                heappush(self._heap, (get_reschedule_sort_key(pods[index]), pods[index], group))

    def __iter__(self) -> Iterator[tuple[Pod, _EqualPods]]:
        while self._heap:
            _, pod, group = heappop(self._heap)
            self._queued.remove(group)
            yield pod, group


def _iter_selectors(info: PodAffinityInfo) -> Iterator[SelectorEntry]:
    """Yield the selectors that match a pod, and those of its terms. Two pods are related only if they share one."""
    yield from info.label_set.selected_by
    yield from (term.selected for term in info.affinity_terms)
    yield from (selector for _, selector in info.anti_affinity_terms)
