"""Keep a pod off the boards that report that they lack its peripherals or the storage for its claim.

Kestrel itself only counts pins and buses, and knows no storage. So each check becomes a rule that excludes nodes by
name. A node that reports neither its wiring nor its storage passes.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from kube32_sim.apis.kube32.demand import Demand
from kube32_sim.apis.kube32.inventory import UNKNOWN_WIRING
from kube32_sim.kestrel.models import NodeRule, PodSpec
from kube32_sim.scheduler.cache import PodInfo, SchedulerCache
from kube32_sim.scheduler.kube32.claims import REASON_CONFLICT, check_storage, find_claim_placement
from kube32_sim.scheduler.kube32.hardware import check_peripherals, get_demand, get_hardware
from kube32_sim.scheduler.kubernetes.constraints import parse_node_term


class _LacksPeripherals(NamedTuple):
    """A node term that excludes the boards which lack a pod's peripherals."""

    names: frozenset[str]

    def matches(self, name: str, labels: Mapping[str, str]) -> bool:
        return name not in self.names


@dataclass(frozen=True, slots=True)
class _Rivals:
    """Selects the pods that a preemption can evict for their peripherals. It knows names and counts, but no wiring."""

    priority: int
    demand: Demand

    def __call__(self, other: PodSpec) -> bool:
        theirs = get_demand(other)
        if theirs is None or other.priority >= self.priority:
            return False
        return bool(self.demand.counts or theirs.counts or set(self.demand.named) & set(theirs.named))


def restrict_to_claim(cache: SchedulerCache, pod: PodInfo) -> PodSpec:
    """Return a pod's spec with rules that keep it with its claim, or on the boards that have room for a new one."""
    spec = pod.requirements.spec
    if pod.claim is None:
        return spec
    namespace, _, _ = pod.key.partition("/")
    claim = find_claim_placement(cache, namespace, pod.claim, pod_key=pod.key)
    if claim.problem:
        return _with_rules(spec, [NodeRule((), claim.problem)])
    if claim.node:
        return _with_rules(spec, [_build_name_rule("In", [claim.node], REASON_CONFLICT)])
    rejected = _group_by_reason(cache.check_nodes(_check_reported_storage, claim.medium, claim.size))
    return _with_rules(spec, (_build_name_rule("NotIn", names, reason) for reason, names in rejected.items()))


def restrict_to_peripherals(cache: SchedulerCache, spec: PodSpec, *, preempts: bool = False) -> PodSpec:
    """Return a spec with rules that keep it on the boards that have its peripherals, or would after a preemption.

    They replace the rules of an earlier call.
    """
    demand = get_demand(spec)
    if demand is None:
        return spec
    rivals = _Rivals(spec.priority, demand) if preempts else None
    rejected = _group_by_reason(cache.check_nodes(_check_reported_peripherals, demand, rivals))
    kept = (rule for rule in spec.request.node_rules if not any(isinstance(t, _LacksPeripherals) for t in rule.terms))
    rules = (NodeRule((_LacksPeripherals(frozenset(names)),), reason) for reason, names in rejected.items())
    return replace(spec, request=spec.request._replace(node_rules=(*kept, *rules)))


def _check_reported_storage(cache: SchedulerCache, node: str, medium: str | None, size: int | None) -> str | None:
    return None if get_hardware(cache, node).medium is None else check_storage(cache, node, medium, size)


def _check_reported_peripherals(cache: SchedulerCache, node: str, demand: Demand, rivals: _Rivals | None) -> str | None:
    if get_hardware(cache, node).inventory is UNKNOWN_WIRING:
        return None
    return check_peripherals(cache, node, demand, rivals).reason


def _group_by_reason(reasons: Mapping[str, str | None]) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for name, reason in reasons.items():
        if reason is not None:
            groups.setdefault(reason, []).append(name)
    return dict(sorted(groups.items()))


def _build_name_rule(operator: str, names: Iterable[str], reason: str) -> NodeRule:
    field = {"key": "metadata.name", "operator": operator, "values": sorted(names)}
    return NodeRule((parse_node_term({"matchFields": [field]}),), reason)


def _with_rules(spec: PodSpec, rules: Iterable[NodeRule]) -> PodSpec:
    return replace(spec, request=spec.request._replace(node_rules=(*spec.request.node_rules, *rules)))
