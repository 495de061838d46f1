"""Rank purchases by arithmetic, so that the search spends its trials on the most promising ones.

Pods can only run if the nodes that they may use have enough room between them. That gives one condition for each kind
of pod, each resource and each failure. The conditions ignore how the scheduler packs pods, so the scheduler alone
then narrows the count. Only a trial can say yes.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import compress
from math import inf
from operator import mul
from typing import NamedTuple

from kube32_controllers.upstream.node_lifecycle import TAINT_INTERVAL
from kube32_controllers.upstream.node_zones import LARGE_ZONE_SIZE, ZoneRateLimiter

from kube32_sim.apimachinery.meta import get_controller_of, get_labels, get_name, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import is_node_ready, reports_free_resources
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.apis.kube32.memory import compute_charge, select_overhead
from kube32_sim.features.preview.accounting.room import make_schedulable
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import is_refused_by_kubelet, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.nodes_needed.rehearsal import Rehearsal
from kube32_sim.features.preview.scheduling.boards import find_node_type, release_pods
from kube32_sim.features.preview.scheduling.dry_run import DryRunScheduler
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.scheduler.cache import ZONE_LABEL

type Purchase = tuple[int, ...]
"""The number of new nodes of each template."""

# The ranking keeps this many purchases of each size, and only the best one once they have more nodes than that.
_BEAM_WIDTH = 32


class _Shape(NamedTuple):
    """What a kind of pod needs: the amount of each resource, on one of these nodes."""

    amounts: tuple[int, ...]
    nodes: frozenset[str]


class _Condition(NamedTuple):
    """Some pods need `demand` units of room. The existing nodes have `existing`, and each new one adds `per_node`.

    Attributes:
        loses_new_node: The new node that adds the most has failed.
    """

    demand: int
    existing: int
    per_node: tuple[int, ...]
    loses_new_node: bool

    def compute_coverage(self, purchase: Purchase) -> float:
        """Return the share of the demand for which there is room. Below 1, the condition is not met."""
        supply = self.existing + sum(map(mul, self.per_node, purchase))
        if self.loses_new_node:
            supply -= max(room if count else 0 for room, count in zip(self.per_node, purchase, strict=True))
        return supply / self.demand


class Estimate:
    """The conditions for a purchase.

    Args:
        cluster: The copy with the manifests, and with one sample node of each template.
        samples: The names of those nodes, in the order of the templates.
        changed: The UIDs of the pods that have been created or scheduled since the question was asked, in that order.
        failures: The nodes of each failure that the pods must survive, by the name of its node or zone.
        unusable: The samples of further templates, which no purchase has.
        fails_single_nodes: The failures are those of nodes, and not of zones.

    Attributes:
        hopeless_pods: The number of pods that fit on no node, even if no other new pod gets in their way.
        zone_limits: By zone, which templates are in it, and how many new nodes there would be too many.
    """

    def __init__(
        self,
        cluster: ClusterCopy,
        samples: Sequence[str],
        changed: Collection[str],
        failures: Mapping[str, Sequence[str]],
        *,
        unusable: Collection[str],
        fails_single_nodes: bool,
    ) -> None:
        self._cluster = cluster
        self._samples = samples
        self._unusable = unusable
        self._fails_single_nodes = fails_single_nodes
        state = cluster.capture_state()
        waiting = cluster.scheduler.cache.waiting
        pods = [pod for pod in state.pods if is_active(pod) and (_get_node(pod) or get_namespaced_name(pod) in waiting)]
        to_place = [pod for pod in pods if _lacks_room(pod) or (_get_uid(pod) in changed and not is_tied_to_node(pod))]
        uids = set(map(_get_uid, to_place))
        staying = [pod for pod in pods if _get_uid(pod) not in uids]
        state = release_pods(replace(state, pods=staying), to_place, strict=cluster.is_strict)
        self._scheduler: DryRunScheduler = create_dry_run(
            state, cluster.profile.scheduler, (), strict=cluster.is_strict
        )
        self._has_only_boards = all(reports_free_resources(node) and find_node_type(node) for node in state.nodes)
        self._shapes: dict[object, _Shape] = {}
        positions = {uid: index for index, uid in enumerate(changed)}
        queue = sorted(
            to_place, key=lambda pod: (-(pod["spec"].get("priority") or 0), positions.get(_get_uid(pod), -1))
        )
        movable = [make_schedulable(cluster, pod) for pod in queue if not is_tied_to_node(pod)]
        self._rehearsal = Rehearsal(
            self._scheduler,
            movable,
            nodes={get_name(node): node for node in state.nodes},
            samples=samples,
            unusable=unusable,
            failures=failures,
            by_node=fails_single_nodes,
        )
        self.hopeless_pods = sum(map(self._is_hopeless, filter(_lacks_room, to_place)))

        needed = Counter(self._find_shape(pod) for pod in to_place if not is_tied_to_node(pod))
        conditions = list(self._iter_conditions(needed, ()))
        for nodes in failures.values():
            displaced = (pod for pod in staying if _get_node(pod) in nodes and not is_tied_to_node(pod))
            conditions += self._iter_conditions(needed + Counter(map(self._find_shape, displaced)), nodes)
        # Of the conditions to which new nodes contribute alike, only the one that lacks the most room matters.
        conditions.sort(key=lambda item: item.demand - item.existing)
        self._conditions = {(item.per_node, item.loses_new_node): item for item in conditions}.values()
        zones = failures if cluster.traits.limits_zone_evictions and not fails_single_nodes else {}
        self.zone_limits = dict(self._iter_zone_limits(state.nodes, zones))
        failing = {node for nodes in failures.values() for node in nodes}
        self._loses_bare_pod = any(
            _get_node(pod) in failing and not is_tied_to_node(pod) and get_controller_of(pod) is None for pod in pods
        )
        self._ranked: list[list[Purchase]] = [[(0,) * len(samples)]]

    def may_suffice(self, purchase: Purchase) -> bool:
        return all(condition.compute_coverage(purchase) >= 1 for condition in self._conditions)

    def rank(self, total: int) -> list[Purchase]:
        """Return purchases of `total` nodes, starting with the one that leaves the most room where it is scarcest."""
        while len(self._ranked) <= total:
            grown = {add(item, index, 1) for item in self._ranked[-1] for index in range(len(self._samples))}
            width = _BEAM_WIDTH if len(self._ranked) <= _BEAM_WIDTH else 1
            self._ranked.append(sorted(grown, key=self._rate, reverse=True)[:width])
        return self._ranked[total]

    def narrow(self, fewest: int, most: int) -> int:
        """Return the lowest total from `fewest` up with which the scheduler alone places all pods, or else `fewest`."""

        def places_all(total: int) -> bool:
            return self._rehearsal.places_all(self.rank(total)[0])

        most = min(most, len(self._rehearsal.pods))
        low = high = fewest
        while not places_all(high):
            if high >= most or self.hopeless_pods:
                return fewest
            low, high = high + 1, min(most, 2 * high - fewest + 1)
        return low + bisect_left(range(low, high), True, key=places_all)

    def is_worth_a_trial(self, purchase: Purchase) -> bool:
        """Return whether the scheduler alone finds room for all pods, also after each failure, if nodes come first."""
        return self._rehearsal.places_all(purchase, with_failures=True)

    def list_limiting_zones(self, plenty: int) -> list[str]:
        """Return the zones with limits, unless pods would be stranded even with `plenty` nodes of each template."""
        if not self.zone_limits or self._loses_bare_pod:
            return []
        count = len(self._samples)
        return list(self.zone_limits) if self.is_worth_a_trial((plenty,) * count) else []

    def _rate(self, purchase: Purchase) -> tuple[bool, list[float], int, Purchase]:
        """Among equals, prefer an even mix, which suits pods that spread over zones, and then smaller nodes."""
        coverages = sorted(condition.compute_coverage(purchase) for condition in self._conditions)
        keeps_evicting = all(
            sum(compress(purchase, in_zone)) < too_many for in_zone, too_many in self.zone_limits.values()
        )
        return keeps_evicting, coverages, -sum(map(mul, purchase, purchase)), purchase

    def _is_hopeless(self, pod: JsonObject) -> bool:
        if is_tied_to_node(pod) and _get_node(pod):
            return bool(self._scheduler.find_kubelet_rejection(pod, _get_node(pod)))
        return not self._find_shape(pod).nodes

    def _find_shape(self, pod: JsonObject) -> _Shape:
        # The pods of a workload are alike, unless a node or a volume of their own ties them down.
        claims = [get_nested(item, "persistentVolumeClaim.claimName") for item in pod["spec"].get("volumes") or ()]
        owner = _get_uid(pod) if is_tied_to_node(pod) else find_workload(self._cluster.store, pod)
        key = owner, *filter(None, claims)
        if key not in self._shapes:
            self._shapes[key] = self._measure(pod)
        return self._shapes[key]

    def _measure(self, pod: JsonObject) -> _Shape:
        cluster = self._cluster
        scheduler = self._scheduler
        pod = make_schedulable(cluster, pod)
        # Leave out the constraints whose effect depends on where the other new pods go.
        affinity = {**(pod["spec"].get("affinity") or {}), "podAffinity": {}}
        pod["spec"] |= {"affinity": affinity, "topologySpreadConstraints": [], "resourceClaims": []}
        amounts = dict(zip(scheduler.resources, scheduler.get_request(pod).amounts, strict=False))
        if self._has_only_boards:
            overhead = select_overhead(is_in_spec=cluster.state.firmware.sets_overhead, strict=cluster.is_strict)
            amounts["memory"] = compute_charge(pod["spec"], overhead).memory
        return _Shape(tuple(amounts.values()), frozenset(scheduler.iter_feasible_nodes(pod)).difference(self._unusable))

    def _iter_conditions(self, pods: Counter[_Shape], failed: Collection[str]) -> Iterator[_Condition]:
        """Yield the conditions for placing `pods` without the `failed` nodes, if new nodes can help to meet them."""
        nodes = self._scheduler.table.nodes
        # Any new node can fail, but a sample stands for all nodes of its template.
        loses_new_node = self._fails_single_nodes and any(name in self._samples for name in failed)
        for shape in pods:
            usable = shape.nodes if loses_new_node else shape.nodes.difference(failed)
            confined = {other: count for other, count in pods.items() if other.nodes and other.nodes <= shape.nodes}
            resources = [index for index, amount in enumerate(shape.amounts) if amount > 0]
            # Measure room in each resource, and in whole pods of this shape, which leaves out the gaps between them.
            units: list[Mapping[int, int]] = [{index: 1} for index in resources]
            units.append({index: shape.amounts[index] for index in resources})
            for unit in filter(None, units):
                count_units = partial(_count_units, unit)
                room = {name: count_units(nodes[name].free) for name in usable}
                per_node = tuple(room.pop(name, 0) for name in self._samples)
                if any(per_node):
                    demand = sum(count * count_units(other.amounts) for other, count in confined.items())
                    yield _Condition(demand, sum(room.values()), per_node, loses_new_node)

    def _iter_zone_limits(
        self, nodes: Sequence[JsonObject], failures: Mapping[str, Sequence[str]]
    ) -> Iterator[tuple[str, tuple[list[bool], int]]]:
        """Yield the limits of the zones whose failure would stop Kubernetes' evictions if they had more workers.

        Those stop if most but not all nodes of a zone fail, as can happen beside a control plane that is spared.
        """
        compute_interval = ZoneRateLimiter(TAINT_INTERVAL).compute_interval
        for zone, failed in failures.items():
            in_zone = (node for node in nodes if get_labels(node).get(ZONE_LABEL) == zone)
            spared = sum(is_node_ready(node) and get_name(node) not in failed for node in in_zone)
            workers = len(set(failed).difference(self._samples, self._unusable))
            if stops := [new for new in range(1, LARGE_ZONE_SIZE) if compute_interval(spared, workers + new) == inf]:
                yield zone, ([name in failed for name in self._samples], min(stops))


def add(purchase: Purchase, index: int, number: int) -> Purchase:
    """Return a purchase with `number` more nodes of one template."""
    return (*purchase[:index], purchase[index] + number, *purchase[index + 1 :])


def _count_units(unit: Mapping[int, int], amounts: Sequence[int]) -> int:
    return max(0, min(amounts[index] // amount for index, amount in unit.items()))


def _lacks_room(pod: JsonObject) -> bool:
    return not _get_node(pod) or is_refused_by_kubelet(pod)


def _get_node(pod: JsonObject) -> str:
    return str(pod["spec"].get("nodeName", ""))


def _get_uid(pod: JsonObject) -> str:
    return str(pod["metadata"]["uid"])
