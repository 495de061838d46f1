"""Try a purchase with the scheduler alone. That is much quicker than a trial, but only a forecast of it."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence

from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.features.preview.cluster_copy.node_templates import rename_labels
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.scheduling.dry_run import BoundPod, DryRunScheduler


class Rehearsal:
    """The placement of `pods` in a `scheduler` that lacks them. See `Estimate` for the other arguments."""

    def __init__(
        self,
        scheduler: DryRunScheduler,
        pods: Sequence[JsonObject],
        *,
        nodes: Mapping[str, JsonObject],
        samples: Sequence[str],
        unusable: Collection[str],
        failures: Mapping[str, Sequence[str]],
        by_node: bool,
    ) -> None:
        self.pods = pods
        self._scheduler = scheduler
        self._nodes = nodes
        self._samples = samples
        self._all_samples = {*samples, *unusable}
        self._failures = failures
        self._by_node = by_node

    def places_all(self, purchase: Sequence[int], *, with_failures: bool = False) -> bool:
        """Return whether all pods get room, given the number of new nodes like each sample."""
        scheduler = self._scheduler
        with scheduler.cache.transaction():
            added = {
                sample: [self._add_node_like(sample, f"{sample}-{number}") for number in range(count)]
                for sample, count in zip(self._samples, purchase, strict=True)
            }
            self._close(self._all_samples)
            placed, refused = scheduler.schedule_in_turn(self.pods)
            if refused or not with_failures:
                return not refused
            by_node = defaultdict(list, {node: list(pods) for node, pods in scheduler.existing_pods.items()})
            for pod in placed:
                by_node[pod.node].append(pod)
            return all(self._survives(nodes, by_node) for nodes in self._iter_failures(added))

    def _add_node_like(self, sample: str, name: str) -> str:
        cache = self._scheduler.cache
        node = self._nodes[sample]
        metadata = {**node["metadata"], "name": name, "labels": rename_labels(get_labels(node), sample, name)}
        cache.put_node({**node, "metadata": metadata}, 0)
        if not reports_free_resources(node):  # A board has subtracted its DaemonSet pods itself.
            for pod in self._scheduler.existing_pods.get(sample, ()):
                cache.assume(cache.new_pod(pod.entry.spec), name)
        return name

    def _close(self, nodes: Collection[str]) -> None:
        cache = self._scheduler.cache
        for node in nodes:
            cache.restrict_node(node, "node(s) were not available", cache.table.nodes[node].taints)

    def _iter_failures(self, added: Mapping[str, Sequence[str]]) -> Iterator[Sequence[str]]:
        """Yield the nodes of each failure, with the `added` nodes in place of their samples."""
        for failed in self._failures.values():
            nodes = [node for name in failed for node in added.get(name, [name]) if node not in self._all_samples]
            yield from ([node] for node in nodes) if self._by_node else [nodes]

    def _survives(self, nodes: Sequence[str], by_node: Mapping[str, Sequence[BoundPod]]) -> bool:
        scheduler = self._scheduler
        displaced = [pod for node in nodes for pod in by_node[node] if not is_tied_to_node(pod.obj)]
        # The pods must find room in any order, and small ones that come first are the likeliest to leave gaps.
        displaced.sort(key=lambda pod: pod.entry.spec.request.amounts)
        with scheduler.cache.transaction():
            for pod in displaced:
                scheduler.remove(pod)
            self._close(nodes)
            return not scheduler.schedule_in_turn(pod.obj for pod in displaced).refused
