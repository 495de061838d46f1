"""The answer of a preview: where each pod would go, and what each node says of it."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from heapq import nsmallest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.options import CommandError

MAX_NAMES = 5
"""How many objects a message names before it counts the others."""


class PreviewError(CommandError):
    """What keeps a preview from being made; the message may have several lines, one a problem, each naming a field."""


@dataclass(frozen=True, slots=True)
class CandidatePod:
    """A pod to be placed.

    obj: a Pod object with namespace and name.  owner: what it comes from, `Deployment/web`; "" for a pod of its own.
    source: the file and object it comes from, for messages.  volumes_from: where in the owner each of its volumes
    stands, where that is not simply the owner's template.
    """

    obj: JsonObject
    owner: str = ""
    source: str = ""
    volumes_from: Sequence[str] = ()

    @property
    def namespace(self) -> str:
        return str(self.obj["metadata"]["namespace"])

    @property
    def name(self) -> str:
        return str(self.obj["metadata"]["name"])


@dataclass(frozen=True, slots=True)
class ClusterState:
    """What a preview starts from: objects as the API gives them.

    warnings: what whoever made the state wants to be told.  replaced: pods that are not among `pods` any more, since
    wanted ones take their place.  namespaces: their names, None where they are not known.
    """

    nodes: Sequence[JsonObject]
    pods: Sequence[JsonObject]
    priority_classes: Sequence[JsonObject] = ()
    limit_ranges: Sequence[JsonObject] = ()
    warnings: Sequence[str] = ()
    replaced: Sequence[JsonObject] = ()
    namespaces: Sequence[str] | None = None


@dataclass(frozen=True, slots=True)
class Victim:
    """A pod that would be evicted.  pod: `namespace/name`.  node: where it would go then; "" where it stays pending."""

    pod: str
    priority: int
    node: str = ""


@dataclass(frozen=True, slots=True)
class NodeResult:
    """What a node says of a pod.

    reason: of the first filter that fails; "" where it is feasible.  score, percentages: of a feasible node; the
    percentages are what would be left of the two scored resources, by their name.  detail: more about the reason (which
    taint, how much is free), may be "".
    """

    node: str
    reason: str = ""
    score: int | None = None
    percentages: tuple[tuple[str, int], ...] = ()
    detail: str = ""

    @property
    def feasible(self) -> bool:
        return not self.reason


@dataclass(frozen=True, slots=True)
class Placement:
    """Where a pod would go.

    node: "" where it fits nowhere.  score: of that node; None for a node that has been made free by evictions.
    message: in kube-scheduler's words.  tied: the nodes of the same best score, sorted, where the name decided (two or
    more), else empty.  victims: in the order in which they would be evicted.  node_results: of all nodes, by name,
    before any eviction; empty unless details were asked for.  omitted: how many more there were, where the best were
    asked for only.  note: what is to be known beside the message, or "".
    """

    pod: CandidatePod
    node: str
    score: int | None
    message: str
    tied: tuple[str, ...] = ()
    victims: tuple[Victim, ...] = ()
    node_results: tuple[NodeResult, ...] = ()
    note: str = ""
    omitted: int = 0


def limit_results(placement: Placement, limit: int) -> Placement:
    """The same with so many verdicts at most, the best first: the chosen node, then by score and name; 0: with all."""
    if not 0 < limit < len(placement.node_results):
        return placement

    def rank(result: NodeResult) -> tuple[bool, bool, int, str]:
        return result.node != placement.node, not result.feasible, -(result.score or 0), result.node

    kept = nsmallest(limit, placement.node_results, key=rank)
    return replace(placement, node_results=tuple(kept), omitted=len(placement.node_results) - limit)


def format_names(names: Collection[str]) -> str:
    shown = ", ".join(list(names)[:MAX_NAMES])
    return f"{shown} and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else shown
