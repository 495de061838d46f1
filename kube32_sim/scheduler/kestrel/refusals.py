"""Find why Kestrel refuses a pod in a cluster. Both the scheduler and the warnings about a new pod ask this module."""

from collections.abc import Callable, Collection, Iterator

from kube32_sim.kestrel.filters import REASON_NODE_SELECTOR, find_untolerated_taint, selector_matches
from kube32_sim.kestrel.models import NODE, ZONE, Node, Request
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL, PodRequirements, SchedulerCache
from kube32_sim.scheduler.kestrel.translation.affinity import NAMESPACE
from kube32_sim.scheduler.kestrel.translation.objects import PodTranslation
from kube32_sim.scheduler.kestrel.translation.unsupported import FieldProblem

ZONE_REMEDY = (
    f"label every node with {ZONE_LABEL} (with kubectl, or in a fleet file), or use the topologyKey {HOSTNAME_LABEL}"
)


def list_refusals(cache: SchedulerCache, requirements: PodRequirements, key: str = "") -> list[FieldProblem]:
    """Return the reasons why Kestrel cannot schedule the pod `key`, given the `requirements` that its model has read.

    `cache` may belong to another algorithm, to find out whether Kestrel would accept the pod on the same nodes.
    """
    assert isinstance(requirements, PodTranslation)
    refusals = [*requirements.problems, *_check_bound_pods(cache, requirements, key)]
    if requirements.linux_problems and needs_linux(
        requirements.spec.request, cache.table.nodes.values(), cache.is_board
    ):
        refusals += requirements.linux_problems
    return [*refusals, *_check_topology(cache, requirements)]


def needs_linux(request: Request, nodes: Collection[Node], is_board: Callable[[str], bool]) -> bool:
    """Return whether a pod selects only Linux nodes. If it selects none, return whether all nodes are Linux nodes."""
    selects_linux = False
    for node in nodes:
        if _selects(request, node):
            if is_board(node.name):
                return False
            selects_linux = True
    return selects_linux or (bool(nodes) and not any(is_board(node.name) for node in nodes))


def list_daemon_refusals(cache: SchedulerCache, requirements: PodRequirements) -> tuple[FieldProblem, ...]:
    """Return the reasons why Kestrel cannot schedule the pods that a DaemonSet creates for Linux nodes."""
    assert isinstance(requirements, PodTranslation)
    request = requirements.spec.request
    linux_nodes = (node for node in cache.table.nodes.values() if not cache.is_board(node.name))
    if requirements.linux_problems and any(
        _selects(request, node) and find_untolerated_taint(node.taints, request.tolerations) is None
        for node in linux_nodes
    ):
        return requirements.linux_problems
    return ()


def _selects(request: Request, node: Node) -> bool:
    """Return whether a node matches a pod's nodeSelector and node affinity."""
    return (
        request.node_name in ("", node.name)
        and selector_matches(request.selector, node.labels)
        and all(rule.allows(node) for rule in request.node_rules if rule.reason == REASON_NODE_SELECTOR)
    )


def _check_bound_pods(cache: SchedulerCache, requirements: PodRequirements, key: str) -> Iterator[FieldProblem]:
    """Yield a problem for the first unsupported anti-affinity term of a bound pod that may select the pod `key`."""
    labels = dict(requirements.spec.labels)
    identity = {"metadata": {"namespace": labels.pop(NAMESPACE), "labels": labels}}
    for other_key, other in sorted(cache.unsupported.items()):
        for term in other.requirements.unsupported_terms:
            if other_key != key and term.may_select(identity):
                problems = "; ".join(map(str, term.problems))
                reason = f"may match a term of pod {other_key} on node {other.node}: {problems}"
                yield FieldProblem("metadata.labels", reason, "replace that pod with one whose term is supported")
                return


def _check_topology(cache: SchedulerCache, requirements: PodTranslation) -> Iterator[FieldProblem]:
    """Yield a problem if affinity depends on missing zone labels or on duplicate hostnames."""
    fields = requirements.topology_fields
    if ZONE in fields and (unlabeled := cache.get_topology_domains(ZONE_LABEL).get(None)):
        reason = f"node {unlabeled[0]} has no {ZONE_LABEL} label, which the pod's affinity terms require"
        yield FieldProblem(fields[ZONE], reason, ZONE_REMEDY)
    hosts = cache.get_topology_domains(HOSTNAME_LABEL)
    if len(hosts) == len(cache.table.nodes):
        return
    assigned = (other for name in cache.table.nodes for other in cache.bindings.get_pods_on_node(name).values())
    if NODE in fields or any(term.topology == NODE for other in assigned for term in other.spec.anti_terms):
        hostname, nodes = min(item for item in hosts.items() if len(item[1]) > 1)
        reason = f"nodes {', '.join(nodes[:2])} share {HOSTNAME_LABEL}={hostname}, but pod affinity needs unique values"
        yield FieldProblem(fields.get(NODE, "spec"), reason, "give each node its own value")
