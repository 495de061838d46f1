"""List kube-scheduler's plugins, and define the settings of one of its profiles. `config.py` reads them from a file."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.scheduler.kubernetes.constraints import NodeTerm

DEFAULT_SCHEDULER = "default-scheduler"


class Plugin(NamedTuple):
    """The extension points that a plugin implements, and its default score weight."""

    points: tuple[str, ...]
    weight: int = 0


_FILTER = ("preFilter", "filter")
_SCORE = ("preScore", "score")
PLUGINS = {
    "SchedulingGates": Plugin(("preEnqueue",)),
    "PrioritySort": Plugin(("queueSort",)),
    "NodeUnschedulable": Plugin(("filter",)),
    "NodeName": Plugin(("filter",)),
    "TaintToleration": Plugin(("filter", *_SCORE), weight=3),
    "NodeAffinity": Plugin((*_FILTER, *_SCORE), weight=2),
    "NodePorts": Plugin(_FILTER),
    "NodeResourcesFit": Plugin((*_FILTER, *_SCORE), weight=1),
    "VolumeRestrictions": Plugin(_FILTER),
    "NodeVolumeLimits": Plugin(_FILTER),
    "VolumeBinding": Plugin((*_FILTER, *_SCORE, "reserve", "preBind")),
    "VolumeZone": Plugin(_FILTER),
    "PodTopologySpread": Plugin((*_FILTER, *_SCORE), weight=2),
    "InterPodAffinity": Plugin((*_FILTER, *_SCORE), weight=2),
    "DynamicResources": Plugin(("preEnqueue", *_FILTER, "postFilter", "reserve", "preBind")),
    "DefaultPreemption": Plugin(("preEnqueue", "postFilter")),
    "NodeResourcesBalancedAllocation": Plugin(_SCORE, weight=1),
    "ImageLocality": Plugin(("score",), weight=1),
    "DefaultBinder": Plugin(("bind",)),
}
"""The plugins of kube-scheduler 1.34, in its order. All are enabled by default, and all are simulated."""
VOLUME_PLUGINS = frozenset({"VolumeRestrictions", "NodeVolumeLimits", "VolumeBinding", "VolumeZone"})


def list_default_plugins(point: str) -> dict[str, int]:
    """Return the weights of the plugins that run at an extension point by default, by name and in order."""
    return {name: plugin.weight or 1 for name, plugin in PLUGINS.items() if point in plugin.points}


class ScoringStrategy(NamedTuple):
    """How NodeResourcesFit scores a node.

    Attributes:
        resources: (name, weight) pairs.
        curve: For RequestedToCapacityRatio, the score for each utilization from 0 to 100 percent.
    """

    type: Literal["LeastAllocated", "MostAllocated", "RequestedToCapacityRatio"] = "LeastAllocated"
    resources: tuple[tuple[str, int], ...] = (("cpu", 1), ("memory", 1))
    curve: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class KubeSchedulerProfile:
    """The plugins that schedule the pods with one `schedulerName`, and their arguments. Compared by identity.

    Attributes:
        scores: The weights of the score plugins.
        ignored_resources: Extended resources, and groups of them, that NodeResourcesFit does not check.
        added_required_nodes: Node affinity that applies to all pods, as does `added_preferred_nodes`.
        default_constraints: Spread constraints for pods that have none. None selects the system defaults.
    """

    pre_filters: tuple[str, ...] = tuple(list_default_plugins("preFilter"))
    filters: tuple[str, ...] = tuple(list_default_plugins("filter"))
    post_filters: tuple[str, ...] = tuple(list_default_plugins("postFilter"))
    scores: Mapping[str, int] = field(default_factory=lambda: list_default_plugins("score"))
    scoring_strategy: ScoringStrategy = field(default_factory=ScoringStrategy)
    ignored_resources: frozenset[str] = frozenset()
    balanced_resources: tuple[str, ...] = ("cpu", "memory")
    added_required_nodes: tuple[NodeTerm, ...] | None = None
    added_preferred_nodes: tuple[tuple[int, NodeTerm], ...] = ()
    default_constraints: tuple[JsonObject, ...] | None = None
    hard_pod_affinity_weight: int = 1
    ignore_preferred_terms_of_existing_pods: bool = False
    min_candidate_nodes_percentage: int = 10
    min_candidate_nodes_absolute: int = 100


class SchedulerConfig(NamedTuple):
    """A KubeSchedulerConfiguration: its profiles by scheduler name, and warnings about settings that have no effect."""

    profiles: Mapping[str, KubeSchedulerProfile]
    warnings: tuple[str, ...] = ()


DEFAULT_PROFILE = KubeSchedulerProfile()
DEFAULT_CONFIG = SchedulerConfig({DEFAULT_SCHEDULER: DEFAULT_PROFILE})
