"""Present the scheduler cache as arrays with one row per node, in name order.

A plugin passes a plain function of one node or one pod. The snapshot applies the function to the whole cluster and
caches the array, keyed by the function and its arguments. Later calls recompute only what has changed since.
The functions must be pure, and callers must not modify the arrays.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, cast

import numpy as np
from numpy.typing import NDArray

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.kestrel.bindings import Pod
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.kubernetes.constraints import PodTerm
from kube32_sim.scheduler.kubernetes.model import KubernetesNode, KubernetesPod
from kube32_sim.scheduler.kubernetes.profiles import DEFAULT_PROFILE, KubeSchedulerProfile, SchedulerConfig
from kube32_sim.scheduler.kubernetes.requests import MAX_AMOUNT

Mask = NDArray[np.bool_]
Numbers = NDArray[np.int64]
Rows = Numbers | slice

MAX_SCORE = 100
MAX_CACHED_ARRAYS = 512
MAX_LOG_LENGTH = 8192


class PodChange(NamedTuple):
    """A change in the number of replicas of a pod on the node in `row`."""

    row: int
    pod: KubernetesPod
    delta: int


class Rejection(NamedTuple):
    """Nodes that a filter rejects for one reason.

    `resolvable` means that evicting pods might help. `resource` is set if the nodes have too little of that resource.
    """

    nodes: Mask
    reason: str
    resolvable: bool = False
    resource: str = ""


class Topology(NamedTuple):
    """The grouping of nodes into the domains of one topology key.

    `labeled` marks the nodes that have the label, and `domains` holds the index of each node's domain.
    """

    labeled: Mask
    domains: Numbers
    per_node: bool  # Every node is a domain of its own, as is usual for hostnames.

    def sum_by_domain(self, counts: Numbers) -> Numbers:
        """Return the sum of `counts` over each node's domain, or 0 for a node without the label."""
        if self.per_node:
            return counts
        sums = np.bincount(self.domains, weights=counts * self.labeled).astype(np.int64)
        return sums[self.domains] * self.labeled

    def count_domains(self, nodes: Mask) -> int:
        return int(np.count_nonzero(np.bincount(self.domains[nodes])))


class Snapshot:
    """Array view of a scheduler cache. Call `update` after the cache changes.

    Attributes:
        bound: Bound and assumed pods by node name.
        nominated: Nominated pods by node name, for the nodes that have any.
        anti_affinity: The required anti-affinity terms of bound pods.
        scored_terms: All other affinity terms of bound pods.
    """

    def __init__(self, cache: SchedulerCache, config: SchedulerConfig) -> None:
        self.cache = cache
        self.config = config
        self.names: list[str] = []
        self.rows: dict[str, int] = {}
        self.nodes: dict[str, KubernetesNode] = {}
        self.bound: dict[str, dict[Pod, KubernetesPod]] = {}
        self.nominated: dict[str, dict[Pod, KubernetesPod]] = {}
        self.anti_affinity: Counter[PodTerm] = Counter()
        self.scored_terms: Counter[PodTerm] = Counter()
        self._replicas: dict[KubernetesPod, Counter[str]] = {}
        self._node_arrays: dict[tuple[Callable[..., int], tuple[Hashable, ...]], NDArray[Any]] = BoundedDict(
            MAX_CACHED_ARRAYS
        )
        self._node_results: dict[Hashable, Any] = BoundedDict(MAX_CACHED_ARRAYS)
        self._pod_sums: dict[Hashable, tuple[Numbers, int]] = BoundedDict(
            MAX_CACHED_ARRAYS
        )  # (sums, log position when last updated)
        self._log: list[tuple[str, KubernetesPod, int]] = []
        self._log_start = 0  # position of the first entry that has not been trimmed
        self._position = self._layout = -1
        self._indexes: dict[Hashable, tuple[int, Any]] = {}  # (object version, index)
        self._free: Numbers | None = None
        self._free_position = -1

    def update(self) -> None:
        """Update the snapshot with the nodes and pod assignments that have changed since the last call."""
        table = self.cache.table
        changed = table.list_changed_since(self._position)
        if self._layout != table.layout:
            self._node_arrays.clear()
        for name in {*self.nodes, *table.nodes} if changed is None else changed:
            self._update_node(name)
        if self._layout != table.layout:
            self.names = sorted(self.nodes)
            self.rows = {name: row for row, name in enumerate(self.names)}
            self._node_results.clear()
            self._pod_sums.clear()
            self._free = None
            self._log = []
        if len(self._log) > MAX_LOG_LENGTH:
            trimmed = len(self._log) - MAX_LOG_LENGTH // 2
            self._log = self._log[trimmed:]
            self._log_start = self._log_start + trimmed
        self._position = table.position
        self._layout = table.layout

    def _update_node(self, name: str) -> None:
        old_node = self.nodes.pop(name, None)
        old_pods = self.bound.pop(name, {})
        self.nominated.pop(name, None)
        if node := self.cache.table.nodes.get(name):
            self.nodes[name] = replace(cast(KubernetesNode, node), free=())
            self.bound[name] = {}
            if self.nodes[name] != old_node:
                self._node_results.clear()
                for (function, args), values in self._node_arrays.items():
                    values[self.rows[name]] = function(self.nodes[name], *args)
            for key, entry in self.cache.bindings.get_pods_on_node(name).items():
                waiting = self.cache.waiting.get(key)
                group = self.nominated if waiting and waiting.nominated == name else self.bound
                group.setdefault(name, {})[entry] = cast(KubernetesPod, entry.spec)
        pods = self.bound.get(name, {})
        for entry in pods.keys() - old_pods.keys():
            self._count_pod(name, pods[entry], 1)
        for entry in old_pods.keys() - pods.keys():
            self._count_pod(name, old_pods[entry], -1)

    def _count_pod(self, node: str, pod: KubernetesPod, sign: int) -> None:
        self._log.append((node, pod, sign))
        _adjust_count(self._replicas.setdefault(pod, Counter()), node, sign)
        if not self._replicas[pod]:
            del self._replicas[pod]
        for term in pod.anti_affinity:
            _adjust_count(self.anti_affinity, term, sign)
        for term in pod.affinity + pod.preferred_pods:
            _adjust_count(self.scored_terms, term, sign)

    def get_or_compute[T](self, compute: Callable[..., T], *args: Hashable) -> T:
        """Return `compute(snapshot, *args)`, which is cached until a node changes and must not depend on pods."""
        key = compute, args
        result: T | None = self._node_results.pop(key, None)
        if result is None:
            result = compute(self, *args)
        self._node_results[key] = result
        return result

    def index_objects[T](self, kind: str, build: Callable[[list[JsonObject]], T]) -> T:
        """Return `build(objects)` for all objects of a related kind, which is cached until one of them changes."""
        version = self.cache.object_versions[kind]
        if self._indexes.get(build, (None,))[0] != version:
            self._indexes[build] = version, build(self.cache.list_objects(kind))
        index: T = self._indexes[build][1]
        return index

    def select_nodes(self, predicate: Callable[..., bool], *args: Hashable) -> Mask:
        """Return `predicate(node, *args)` for each node."""
        return self._get_node_array(np.bool_, predicate, args)

    def map_nodes(self, function: Callable[..., int], *args: Hashable) -> Numbers:
        """Return `function(node, *args)` for each node."""
        return self._get_node_array(np.int64, function, args)

    def _get_node_array(self, dtype: type, function: Callable[..., int], args: tuple[Hashable, ...]) -> NDArray[Any]:
        values = self._node_arrays.pop((function, args), None)
        if values is None:
            values = np.array([function(self.nodes[name], *args) for name in self.names], dtype)
        self._node_arrays[function, args] = values
        return values

    def get_topology(self, key: str) -> Topology:
        return self.get_or_compute(_build_topology, key)

    def sum_pods(self, function: Callable[..., int], *args: Hashable) -> Numbers:
        """Return the sum of `function(pod, *args)` over the bound pods of each node."""
        key = function, args
        sums, position = self._pod_sums.pop(key, (None, 0))
        if sums is None or position < self._log_start:
            sums = self.create_zero_array()
            for pod, nodes in self._replicas.items():
                if value := function(pod, *args):
                    for name, count in nodes.items():
                        sums[self.rows[name]] += value * count
        else:
            for name, pod, sign in self._log[position - self._log_start :]:
                if value := function(pod, *args):
                    sums[self.rows[name]] += value * sign
        self._pod_sums[key] = (sums, self._log_start + len(self._log))
        return sums

    def map_rows(self, compute: Callable[..., Numbers], *args: Hashable) -> Numbers:
        """Return `compute(snapshot, rows, *args)` for all rows, recomputing only those whose pods have changed.

        The value in a row must depend only on that row's node and its bound pods.
        """
        key = compute, args
        values: Numbers | None
        values, position = self._node_results.pop(key, (None, 0))
        if values is None or position < self._log_start:
            values = compute(self, slice(None), *args)
        elif changes := self._log[position - self._log_start :]:
            rows = np.array([self.rows[name] for name, _, _ in changes])
            values[rows] = compute(self, rows, *args)
        self._node_results[key] = (values, self._log_start + len(self._log))
        return values

    def get_free_amounts(self) -> Numbers:
        """Return `Node.free`, from 0 to `MAX_AMOUNT`, as an array of the nodes for each resource of the model."""
        table = self.cache.table
        changed = table.list_changed_since(self._free_position)
        if self._free is None or changed is None:
            self._free = np.zeros((len(table.policy.fitted), len(self.names)), np.int64)
            changed = self.names
        for name in changed:
            self._free[:, self.rows[name]] = [min(max(amount, 0), MAX_AMOUNT) for amount in table.nodes[name].free]
        self._free_position = table.position
        return self._free

    def create_zero_array(self) -> Numbers:
        return np.zeros(len(self.names), np.int64)

    def select_all_nodes(self) -> Mask:
        return ~np.zeros(len(self.names), np.bool_)

    def select_all_nodes_except(self, names: Iterable[str]) -> Mask:
        nodes = self.select_all_nodes()
        nodes[[self.rows[name] for name in names if name in self.rows]] = False
        return nodes


@dataclass(slots=True)
class SchedulingCycle:
    """Plugin input for one pod. `changes` are hypothetical: removed victims and added nominated pods."""

    snapshot: Snapshot
    pod: KubernetesPod
    changes: tuple[PodChange, ...] = ()
    profile: KubeSchedulerProfile = field(init=False)

    def __post_init__(self) -> None:
        # Callers may ask where a pod of another scheduler would fit.
        self.profile = self.snapshot.config.profiles.get(self.pod.scheduler_name, DEFAULT_PROFILE)

    def sum_pods(self, function: Callable[..., int], *args: Hashable) -> Numbers:
        """Return `Snapshot.sum_pods` with the hypothetical changes applied."""
        return self.apply_changes(self.snapshot.sum_pods(function, *args), function, *args)

    def apply_changes(self, sums: Numbers, function: Callable[..., int], *args: Hashable) -> Numbers:
        if self.changes:
            sums = sums.copy()
            for row, pod, delta in self.changes:
                sums[row] += delta * function(pod, *args)
        return sums


def _build_topology(snapshot: Snapshot, key: str) -> Topology:
    values = [snapshot.nodes[name].labels.get(key) for name in snapshot.names]
    numbers = dict[str, int]()
    domains = [numbers.setdefault(value or "", len(numbers)) for value in values]
    labeled = np.array([value is not None for value in values], np.bool_)
    return Topology(labeled, np.array(domains, np.int64), len(numbers) == len(values) and None not in values)


def _adjust_count[T](counts: Counter[T], key: T, amount: int) -> None:
    counts[key] += amount
    if not counts[key]:
        del counts[key]
