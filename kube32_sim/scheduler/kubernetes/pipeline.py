"""Run the filter and score plugins that a pod's profile enables, in kube-scheduler's order."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from kube32_sim.kestrel.filters import format_fit_error
from kube32_sim.scheduler.kubernetes.plugins import (
    inter_pod_affinity,
    node_constraints,
    node_resources,
    topology_spread,
    volume_limits,
    volumes,
)
from kube32_sim.scheduler.kubernetes.profiles import VOLUME_PLUGINS, KubeSchedulerProfile
from kube32_sim.scheduler.kubernetes.snapshot import Mask, Numbers, PodChange, Rejection, SchedulingCycle

if TYPE_CHECKING:
    from kube32_sim.scheduler.kubernetes.plugins.dynamic_resources import DynamicResources

Filter = Callable[[SchedulingCycle], Iterable[Rejection]]
Score = Callable[[SchedulingCycle, Mask], Numbers | None]

# Each table maps the name of a plugin in `profiles.PLUGINS` to its steps.
NODE_FILTERS: dict[str, tuple[Filter, ...]] = {
    "NodeUnschedulable": (node_constraints.filter_unschedulable,),
    "NodeName": (node_constraints.filter_node_name,),
    "TaintToleration": (node_constraints.filter_taints,),
    "NodeAffinity": (node_constraints.filter_node_affinity,),
}
"""Filters that run first. They do not depend on other pods, so preemption does not repeat them."""
CAPACITY_FILTERS: dict[str, tuple[Filter, ...]] = {
    "NodePorts": (node_resources.filter_host_ports,),
    "NodeResourcesFit": (node_resources.filter_resources,),
}
"""Filters that run after `NODE_FILTERS`.

A node's result depends only on its own pods, so one pass can include the nominated pods of all nodes.
"""
TOPOLOGY_FILTERS: dict[str, tuple[Filter, ...]] = {
    "VolumeRestrictions": (volumes.filter_disk_conflicts, volumes.filter_exclusive_claims),
    "NodeVolumeLimits": (volume_limits.filter_volume_limits,),
    "VolumeBinding": (volumes.filter_volume_binding,),
    "VolumeZone": (volumes.filter_volume_zone,),
    "PodTopologySpread": (topology_spread.filter_topology_spread,),
    "InterPodAffinity": (
        inter_pod_affinity.filter_affinity,
        inter_pod_affinity.filter_anti_affinity,
        inter_pod_affinity.filter_existing_anti_affinity,
    ),
}
SCORES: dict[str, Score] = {
    "TaintToleration": node_constraints.score_taints,
    "NodeAffinity": node_constraints.score_node_affinity,
    "NodeResourcesFit": node_resources.score_resources,
    "PodTopologySpread": topology_spread.score_topology_spread,
    "InterPodAffinity": inter_pod_affinity.score_inter_pod_affinity,
    "NodeResourcesBalancedAllocation": node_resources.score_balanced_allocation,
    "ImageLocality": node_resources.score_image_locality,
}


class Steps(NamedTuple):
    """The steps of the plugins that a profile enables. `scores` has each score plugin and its weight, by name."""

    pre_filters: list[Callable[[SchedulingCycle], str]]
    node: list[Filter]
    capacity: list[Filter]
    topology: list[Filter]
    scores: dict[str, tuple[Score, int]]


@lru_cache(maxsize=64)
def select_steps(profile: KubeSchedulerProfile) -> Steps:
    """Return the steps of kube-scheduler's plugins."""

    def select(table: Mapping[str, tuple[Filter, ...]]) -> list[Filter]:
        return [step for name in profile.filters for step in table.get(name, ())]

    steps = Steps(
        pre_filters=[],
        node=[node_constraints.filter_restricted, *select(NODE_FILTERS)],
        capacity=select(CAPACITY_FILTERS),
        topology=select(TOPOLOGY_FILTERS),
        scores={name: (SCORES[name], weight) for name, weight in profile.scores.items() if name in SCORES},
    )
    if "NodeAffinity" in profile.pre_filters:
        steps.pre_filters.append(node_constraints.check_named_nodes)
        steps.node.insert(0, node_constraints.filter_named_nodes)
    if not VOLUME_PLUGINS.isdisjoint(profile.pre_filters):
        steps.pre_filters.append(volumes.check_claims)
    return steps


@dataclass(slots=True)
class Diagnosis:
    """The feasible nodes and, for each remaining node, the rejections from the first filter that it failed.

    `devices` is the DynamicResources plugin's state, if the pod has resource claims and the plugin has run.
    """

    feasible: Mask
    rejections: list[Rejection] = field(default_factory=list)
    pre_filter_reason: str = ""
    devices: DynamicResources | None = None

    def reject(self, rejections: Iterable[Rejection]) -> None:
        """Record the result of one filter for the nodes that are still feasible."""
        candidates = self.feasible
        for nodes, reason, resolvable, resource in rejections:
            if np.count_nonzero(nodes):
                self.rejections.append(Rejection(nodes & candidates, reason, resolvable, resource))
                self.feasible = self.feasible & ~nodes

    def select_resolvable_nodes(self) -> Mask:
        """Return the rejected nodes on which evicting pods might help."""
        nodes = ~self.feasible
        for rejection in self.rejections:
            if not rejection.resolvable:
                nodes &= ~rejection.nodes
        return nodes

    def format_message(self) -> str:
        if self.pre_filter_reason:
            return f"0/{len(self.feasible)} nodes are available: {self.pre_filter_reason}."
        counts = Counter[str]()
        for nodes, reason, _, _ in self.rejections:
            counts[reason] += int(np.count_nonzero(nodes))
        return format_fit_error(counts, len(self.feasible))


def run_filters(cycle: SchedulingCycle, steps: Steps) -> Diagnosis:
    """Run the filter plugins on all nodes, and return the feasible nodes and the rejections.

    A node must pass twice: with and without the pods of equal or higher priority that are nominated to it.
    """
    snapshot = cycle.snapshot
    diagnosis = _run_pre_filters(cycle, steps)
    if diagnosis.pre_filter_reason:
        return diagnosis
    with_nominated = SchedulingCycle(snapshot, cycle.pod, _build_nominated_pod_changes(cycle, snapshot.nominated))
    for plugin in steps.node + steps.capacity:
        diagnosis.reject(plugin(with_nominated))
    for row in map(snapshot.rows.__getitem__, snapshot.nominated):
        if diagnosis.feasible[row] and (rejections := _filter_with_nominated_pods(cycle, row)):
            node = np.arange(len(snapshot.names)) == row
            diagnosis.reject([rejection._replace(nodes=node) for rejection in rejections])
    for plugin in steps.topology:
        diagnosis.reject(plugin(cycle))
    if diagnosis.devices is not None:
        diagnosis.reject(diagnosis.devices.filter(diagnosis.feasible))
    return diagnosis


def _run_pre_filters(cycle: SchedulingCycle, steps: Steps) -> Diagnosis:
    """Return a diagnosis in which all nodes are feasible, or none if a plugin rejects the pod itself."""
    reason = cycle.pod.blocked_reason
    devices = None
    if not reason and cycle.pod.resource_claims and "DynamicResources" in cycle.profile.filters:
        from kube32_sim.scheduler.kubernetes.plugins.dynamic_resources import DynamicResources

        devices = DynamicResources(cycle.snapshot, cycle.pod)
        reason = devices.waiting_reason
    if not reason and (reason := next(filter(None, (plugin(cycle) for plugin in steps.pre_filters)), "")):
        devices = None  # It is the last plugin, so it does not run.
    if not reason and devices is not None:
        reason = devices.pre_filter()
    nodes = cycle.snapshot.select_all_nodes()
    if reason:
        return Diagnosis(~nodes, [Rejection(nodes, reason)], pre_filter_reason=reason, devices=devices)
    return Diagnosis(nodes, devices=devices)


def refilter_node(cycle: SchedulingCycle, row: int) -> list[Rejection]:
    """Rerun the capacity and topology filters for one node. Return its rejections, or [] if the pod fits.

    The node must already have passed `NODE_FILTERS`.
    """
    return _filter_with_nominated_pods(cycle, row) or _find_first_rejections(cycle, row)


def _build_nominated_pod_changes(cycle: SchedulingCycle, nodes: Iterable[str]) -> tuple[PodChange, ...]:
    """Return changes that add the pods nominated to `nodes` whose priority is at least the incoming pod's."""
    return tuple(
        PodChange(cycle.snapshot.rows[node], pod, 1)
        for node in nodes
        for pod in cycle.snapshot.nominated.get(node, {}).values()
        if pod.priority >= cycle.pod.priority
    )


def _filter_with_nominated_pods(cycle: SchedulingCycle, row: int) -> list[Rejection]:
    added = _build_nominated_pod_changes(cycle, [cycle.snapshot.names[row]])
    return (
        _find_first_rejections(SchedulingCycle(cycle.snapshot, cycle.pod, cycle.changes + added), row) if added else []
    )


def _find_first_rejections(cycle: SchedulingCycle, row: int) -> list[Rejection]:
    steps = select_steps(cycle.profile)
    for plugin in steps.capacity + steps.topology:
        if rejections := [rejection for rejection in plugin(cycle) if rejection.nodes[row]]:
            return rejections
    return []


def run_scores(cycle: SchedulingCycle, steps: Steps, feasible: Mask) -> dict[str, Numbers]:
    """Return the weighted scores of the plugins that apply to the pod. At least one node must be feasible."""
    return {
        name: scores if weight == 1 else scores * weight
        for name, (plugin, weight) in steps.scores.items()
        if (scores := plugin(cycle, feasible)) is not None
    }
