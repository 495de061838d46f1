"""Validate the `pluginConfig` arguments of a KubeSchedulerConfiguration, and apply them to a profile."""

from dataclasses import replace
from itertools import pairwise

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_INT32
from kube32_sim.apimachinery.validation.names import validate_qualified_name
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.apis.core.pod.validation.scheduling import validate_node_affinity, validate_spread_constraints
from kube32_sim.scheduler.kubernetes.config_schema import ConfigError, check_range
from kube32_sim.scheduler.kubernetes.constraints import parse_node_selector, parse_preferred_nodes
from kube32_sim.scheduler.kubernetes.profiles import KubeSchedulerProfile, ScoringStrategy

_STRATEGIES = ("LeastAllocated", "MostAllocated", "RequestedToCapacityRatio")
_MAX_SHAPE_SCORE = 10
_SHAPE_SCALE = 10  # from a shape's scores to node scores


def apply_plugin_args(profile: KubeSchedulerProfile, plugin: str, args: JsonObject, path: str) -> KubeSchedulerProfile:
    """Return `profile` with a plugin's decoded arguments. Raise ConfigError if they are invalid."""
    match plugin:
        case "NodeResourcesFit":
            return _apply_fit_args(profile, args, path)
        case "NodeResourcesBalancedAllocation":
            return _apply_balanced_allocation_args(profile, args, path)
        case "NodeAffinity":
            return _apply_node_affinity_args(profile, args, path)
        case "InterPodAffinity":
            return _apply_pod_affinity_args(profile, args, path)
        case "PodTopologySpread":
            return _apply_spread_args(profile, args, path)
        case "DefaultPreemption":
            return _apply_preemption_args(profile, args, path)
        case "VolumeBinding":
            check_range(args.get("bindTimeoutSeconds", 0), 0, MAX_INT32, f"{path}.bindTimeoutSeconds")
    return profile


def _check_qualified_name(name: str, path: str) -> None:
    if problems := validate_qualified_name(name):
        raise ConfigError(path, problems[0])


def _apply_fit_args(profile: KubeSchedulerProfile, args: JsonObject, path: str) -> KubeSchedulerProfile:
    for field in ("ignoredResources", "ignoredResourceGroups"):
        for index, name in enumerate(args.get(field, ())):
            _check_qualified_name(name, f"{path}.{field}[{index}]")
    groups = args.get("ignoredResourceGroups", [])
    for index, group in enumerate(groups):
        if "/" in group:
            raise ConfigError(f"{path}.ignoredResourceGroups[{index}]", "resource group name can't contain '/'")
    # A name without a slash is not an extended resource, and must not be mistaken for a group.
    names = [name for name in args.get("ignoredResources", ()) if "/" in name]
    profile = replace(profile, ignored_resources=frozenset(names + groups))
    if "scoringStrategy" not in args:
        return profile
    return replace(profile, scoring_strategy=_parse_strategy(args["scoringStrategy"], f"{path}.scoringStrategy"))


def _parse_strategy(strategy: JsonObject, path: str) -> ScoringStrategy:
    if strategy.get("type") not in _STRATEGIES:
        raise ConfigError(f"{path}.type", f"must be one of {', '.join(_STRATEGIES)}")
    curve = b""
    uses_curve = strategy["type"] == "RequestedToCapacityRatio"
    if uses_curve or "requestedToCapacityRatio" in strategy:  # An unused shape must be valid too.
        shape = strategy.get("requestedToCapacityRatio", {}).get("shape", [])
        curve = _interpolate_shape(shape, f"{path}.requestedToCapacityRatio.shape")
    return ScoringStrategy(strategy["type"], _parse_resources(strategy, path), curve if uses_curve else b"")


def _parse_resources(parent: JsonObject, path: str) -> tuple[tuple[str, int], ...]:
    resources = []
    for index, resource in enumerate(parent.get("resources", ())):
        if not resource.get("name"):
            raise ConfigError(f"{path}.resources[{index}].name", "is required")
        weight = check_range(resource.get("weight") or 1, 1, 100, f"{path}.resources[{index}].weight")
        resources.append((resource["name"], weight))
    return tuple(resources) or ScoringStrategy().resources


def _interpolate_shape(shape: list[JsonObject], path: str) -> bytes:
    """Return the node score for each utilization from 0 to 100 percent."""
    if not shape:
        raise ConfigError(path, "at least one point must be specified")
    points: list[tuple[int, int]] = []
    for index, point in enumerate(shape):
        utilization = check_range(point.get("utilization", 0), 0, 100, f"{path}[{index}].utilization")
        score = check_range(point.get("score", 0), 0, _MAX_SHAPE_SCORE, f"{path}[{index}].score")
        if points and utilization <= points[-1][0]:
            raise ConfigError(f"{path}[{index}].utilization", "utilization values must be sorted in increasing order")
        points.append((utilization, score * _SHAPE_SCALE))
    first_utilization, first_score = points[0]
    curve = [first_score] * (first_utilization + 1)
    for (start, start_score), (end, end_score) in pairwise(points):
        for step in range(1, end - start + 1):
            curve.append(start_score + int((end_score - start_score) * step / (end - start)))  # Go rounds toward zero.
    return bytes(curve + curve[-1:] * (101 - len(curve)))


def _apply_balanced_allocation_args(profile: KubeSchedulerProfile, args: JsonObject, path: str) -> KubeSchedulerProfile:
    names: list[str] = []
    for index, (name, weight) in enumerate(_parse_resources(args, path)):
        if name in names:
            raise ConfigError(f"{path}.resources[{index}].name", f"{name} is listed twice")
        if weight != 1:
            raise ConfigError(f"{path}.resources[{index}].weight", "must be 1")
        names.append(name)
    return replace(profile, balanced_resources=tuple(names))


def _apply_node_affinity_args(profile: KubeSchedulerProfile, args: JsonObject, path: str) -> KubeSchedulerProfile:
    affinity = args.get("addedAffinity", {})
    if errors := validate_node_affinity(affinity, f"{path}.addedAffinity"):
        raise ConfigError(errors[0].field, errors[0].message)
    return replace(
        profile,
        added_required_nodes=parse_node_selector(affinity.get(REQUIRED)),
        added_preferred_nodes=parse_preferred_nodes(affinity),
    )


def _apply_pod_affinity_args(profile: KubeSchedulerProfile, args: JsonObject, path: str) -> KubeSchedulerProfile:
    weight = args.get("hardPodAffinityWeight", profile.hard_pod_affinity_weight)
    return replace(
        profile,
        hard_pod_affinity_weight=check_range(weight, 0, 100, f"{path}.hardPodAffinityWeight"),
        ignore_preferred_terms_of_existing_pods=args.get("ignorePreferredTermsOfExistingPods", False),
    )


def _apply_spread_args(profile: KubeSchedulerProfile, args: JsonObject, path: str) -> KubeSchedulerProfile:
    constraints = args.get("defaultConstraints", [])
    defaulting = args.get("defaultingType") or "System"
    if defaulting not in ("System", "List"):
        raise ConfigError(f"{path}.defaultingType", "must be System or List")
    if defaulting == "System":
        if constraints:
            raise ConfigError(f"{path}.defaultingType", "must be List when .defaultConstraints are not empty")
        return profile
    if errors := validate_spread_constraints(constraints, f"{path}.defaultConstraints"):
        raise ConfigError(errors[0].field, errors[0].message)
    for index, constraint in enumerate(constraints):
        _check_qualified_name(constraint["topologyKey"], f"{path}.defaultConstraints[{index}].topologyKey")
    return replace(profile, default_constraints=tuple(constraints))


def _apply_preemption_args(profile: KubeSchedulerProfile, args: JsonObject, path: str) -> KubeSchedulerProfile:
    percentage = args.get("minCandidateNodesPercentage", profile.min_candidate_nodes_percentage)
    absolute = args.get("minCandidateNodesAbsolute", profile.min_candidate_nodes_absolute)
    if percentage == absolute == 0:
        raise ConfigError(f"{path}.minCandidateNodesAbsolute", "cannot be 0 if minCandidateNodesPercentage is 0")
    return replace(
        profile,
        min_candidate_nodes_percentage=check_range(percentage, 0, 100, f"{path}.minCandidateNodesPercentage"),
        min_candidate_nodes_absolute=check_range(absolute, 0, MAX_INT32, f"{path}.minCandidateNodesAbsolute"),
    )
