"""Define Kestrel's records for nodes, pods and resource requests."""

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass
from typing import NamedTuple, Protocol

Amounts = tuple[int, ...]  # one amount per resource, in the order of `SchedulingPolicy.fitted`
Labels = tuple[tuple[str, str], ...]  # sorted key-value pairs: hashable labels or a selector
LabelTest = Callable[[Mapping[str, str]], bool]

NODE = "node"
ZONE = "zone"
TOPOLOGIES = (NODE, ZONE)


class Taint(NamedTuple):
    """A node taint."""

    key: str
    value: str
    effect: str


class Toleration(NamedTuple):
    """A pod toleration. The operator is Equal or Exists, and an empty effect matches all effects."""

    key: str
    operator: str
    value: str
    effect: str


class Term(NamedTuple):
    """An affinity or anti-affinity term: a label selector and a topology (node or zone).

    A selected pod has all the labels in `match`, by which the term is indexed, and also passes `test`, if there is one.
    """

    match: Labels
    topology: str
    test: LabelTest | None = None


class NodeTerm(Hashable, Protocol):
    """A hashable condition on a node's name and labels."""

    def matches(self, name: str, labels: Mapping[str, str]) -> bool: ...


class NodeRule(NamedTuple):
    """Terms of which a node must match at least one, and the reason for rejecting a node that matches none."""

    terms: tuple[NodeTerm, ...]
    reason: str

    def allows(self, node: Node) -> bool:
        return any(term.matches(node.name, node.labels) for term in self.terms)


class ResourceCheck(NamedTuple):
    """The minimum free amount of one resource, and the reason for rejecting a node that has less."""

    resource_index: int
    minimum: int
    reason: str


class Request(NamedTuple):
    """A pod's requirements for a node, excluding inter-pod affinity. Also used as a cache key.

    Binding the pod subtracts `amounts` from the node's free resources. The `checks` run in order. If `node_name` is not
    empty, only the node with that name is allowed.
    """

    amounts: Amounts
    checks: tuple[ResourceCheck, ...]
    selector: Labels = ()
    tolerations: tuple[Toleration, ...] = ()
    node_name: str = ""
    node_rules: tuple[NodeRule, ...] = ()


def build_request(amounts: Amounts, selector: Labels = (), tolerations: tuple[Toleration, ...] = ()) -> Request:
    """Build a request for the `kestrel` policy from (cpu, mem) amounts."""
    cpu, mem = amounts
    checks = (ResourceCheck(0, cpu, "Insufficient cpu"), ResourceCheck(1, mem, "Insufficient memory"))
    return Request(amounts, checks, selector, tolerations)


@dataclass(slots=True)
class Node:
    """A node that pods can be scheduled on.

    `free` holds the resource amounts that its pods leave unused. Scores are relative to `capacity` or `allocatable`,
    depending on the policy. If `unschedulable_reason` is not empty, the node rejects all pods for that reason.
    """

    name: str
    zone: str
    labels: Mapping[str, str]
    taints: tuple[Taint, ...]
    capacity: Amounts
    free: Amounts
    unschedulable_reason: str = ""
    allocatable: Amounts = ()  # as last reported; see `SchedulingPolicy.scores_by_allocatable`


@dataclass(frozen=True, slots=True)
class PodSpec:
    """A pod's scheduling constraints. `preempts` allows it to evict pods of lower priority.

    Kestrel ignores `peripherals`, which a caller's own filters can read from the pods of a node.
    """

    request: Request
    priority: int = 0
    labels: Labels = ()
    affinity_terms: tuple[Term, ...] = ()
    anti_terms: tuple[Term, ...] = ()
    preempts: bool = True
    peripherals: Hashable = None


class PreemptionCost(NamedTuple):
    """The cost of preempting on a node, compared by highest victim priority, victim count and node name. Lower wins."""

    priority: int
    victims: int
    node: str
