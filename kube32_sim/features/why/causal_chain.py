"""Build a pod's causal chain from the journal, and describe each write in it.

A link is what one write did, or where a pod was put in it.  The chain has the links of the pod, their causes, and the
causes of those, in the order in which it all happened.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.apimachinery.util.causes import Placement, Ref
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.features.why.journal import CHANGED, CREATED, DELETED, PODS, REMOVED, JournalEntry
from kube32_sim.features.why.journal_index import KINDS, KUBELET, REPLICAS, TEMPLATE, JournalIndex, Placed

Words = tuple[str, str, str]


def who(noted: JournalEntry) -> str:
    """The component that decided, or the user who asked."""
    return noted.cause.by if noted.cause is not None else noted.user


def client(noted: JournalEntry) -> str:
    return f"{noted.manager} as {noted.user}" if noted.manager else noted.user


def of_write(noted: JournalEntry, predecessor: JournalEntry | None) -> Words:
    """predecessor: of a new pod, the end of the one whose place it takes."""
    actor = who(noted)
    if noted.did == CREATED:
        return actor, *_created(noted, predecessor)
    if noted.did in (DELETED, REMOVED):
        return actor, *_ended(noted)
    if noted.storage == PODS and noted.node != noted.before:
        return actor, *(_bound(noted) if noted.node else _taken_off(noted))
    if noted.cause is not None:
        reason, message = noted.cause.reason, noted.cause.message
        if noted.cause.placement is not None:
            message = where(noted.cause.placement)
        return actor, reason, message
    return actor, *_changed(noted)


def _created(noted: JournalEntry, predecessor: JournalEntry | None) -> tuple[str, str]:
    if noted.cause is None:
        return "Created", f"created by {client(noted)}"
    instead = ""
    if predecessor is not None and noted.storage == PODS:
        instead = f"; it takes the place of {predecessor.name}"
    return noted.cause.reason, f"{noted.cause.message}{instead}"


def _ended(noted: JournalEntry) -> tuple[str, str]:
    if noted.cause is not None:
        return noted.cause.reason, noted.cause.message
    if noted.did == REMOVED and not noted.first:
        if noted.manager == KUBELET:
            return "Removed", f"removed by the kubelet of {noted.node}, where its containers have stopped"
        return "Removed", f"removed: {client(noted)} took away what held it"
    if noted.via == "eviction":
        return "EvictionRequested", f"evicted, through the eviction API, by {client(noted)}"
    if noted.manager == KUBELET and noted.storage == PODS:
        return "Terminated", f"deleted by the kubelet of {noted.node}, whose board has lost it"
    how = ", at once" if noted.did == REMOVED and noted.storage == PODS and noted.node else ""
    return "Deleted", f"deleted{how} by {client(noted)}"


def _bound(noted: JournalEntry) -> tuple[str, str]:
    cause = noted.cause
    if cause is not None and cause.placement is not None:
        return cause.reason, where(cause.placement)
    return "Bound", f"bound to {noted.node} by {client(noted)}"


def _taken_off(noted: JournalEntry) -> tuple[str, str]:
    if noted.cause is not None:
        return noted.cause.reason, noted.cause.message
    return "Unbound", f"taken off {noted.before} by {client(noted)}"


_SPECIAL = {
    REPLICAS: "Scaled",
    FAULT: "FaultChanged",
    "spec.unschedulable": "CordonChanged",
    "spec.taints": "TaintsChanged",
}


def _changed(noted: JournalEntry) -> tuple[str, str]:
    fields = [detail.field for detail in noted.details]
    reason = next((_SPECIAL[field] for field in fields if field in _SPECIAL), "Changed")
    if any(field.startswith(TEMPLATE) for field in fields):
        reason = "TemplateChanged"
    told = ", ".join(f"{one.field} {one.before or '(none)'} -> {one.after or '(none)'}" for one in noted.details)
    return reason, f"changed by {client(noted)}: {told}"


# where to


def of_placement(noted: JournalEntry) -> Words:
    """Of a pod that was put somewhere in its create request."""
    if noted.placement is None:
        return who(noted), "NodeNamed", f"its spec names the node {noted.node}"
    reason = "Scheduled" if noted.placement.node else "FailedScheduling"
    return noted.placement.by, reason, where(noted.placement)


def where(placement: Placement) -> str:
    if not placement.node:
        return f"no node for it: {placement.message}".removesuffix(".")
    told = rank(placement)
    return f"bound to {placement.node} with {told}" if told else f"bound to {placement.node}"


def rank(placement: Placement) -> str:
    """Why this node and no other; "" where no score is known."""
    score, second = placement.score, placement.second
    if score is None:
        return ""
    if second is None:
        return f"score {score}: it fits on no other node"
    if second[0] == score:
        return f"score {score}, as {second[1]} has: the first by name"
    return f"score {score}, before {second[1]} with {second[0]}"


RECORDED, EVENT, OBJECT = "Recorded", "Event", "Object"
"""Where a link is from: the journal, an event, or what the pod itself says."""


@dataclass(frozen=True, slots=True)
class Link:
    """One thing that happened.

    at: seconds since 1970.  revision: the resourceVersion that it made, 0 where that is not known.  actor: a component
    or a user; manager: the field manager it wrote as.  because: places of its causes in the chain, all of them earlier.
    node: the one that a pod was bound to by it.
    """

    at: float
    actor: str
    reason: str
    message: str
    about: Ref
    revision: int = 0
    manager: str = ""
    node: str = ""
    because: tuple[int, ...] = ()
    source: str = RECORDED


class _Part(NamedTuple):
    """A write (0), or where a pod was put in it (1)."""

    place: int
    part: int


def causes_of(notes: JournalIndex, uid: str) -> list[Link]:
    """The chain of the pod with this uid, as far as it was noted; empty where nothing was.

    Its own links tell of it, by `about.uid`; a creation comes first among them, unless it was not noted.
    """
    parts: dict[_Part, Placed] = {}
    waiting = list(notes.of(uid))
    seen: set[int] = set()
    while waiting:
        placed = waiting.pop()
        if placed.place in seen:
            continue
        seen.add(placed.place)
        for part in _parts(placed.noted):
            parts[_Part(placed.place, part)] = placed
        waiting += notes.causes(placed)
    order = {part: number for number, part in enumerate(sorted(parts))}
    return [_link(notes, parts[part], part, order) for part in order]


def _parts(noted: JournalEntry) -> Sequence[int]:
    put = noted.did == CREATED and (noted.placement is not None or (noted.storage == PODS and noted.node))
    return (0, 1) if put else (0,)


def _link(notes: JournalIndex, placed: Placed, part: _Part, order: dict[_Part, int]) -> Link:
    noted = placed.noted
    about = Ref(KINDS[noted.storage], noted.namespace, noted.name, noted.uid, noted.revision)
    if part.part:
        because: tuple[int, ...] = (order[_Part(part.place, 0)],)
        actor, reason, message = of_placement(noted)
        return Link(noted.at, actor, reason, message, about, noted.revision, "", noted.node, because)
    causes = notes.causes(placed)
    because = tuple(order[_Part(one.place, len(_parts(one.noted)) - 1)] for one in causes)
    predecessor = next((one.noted for one in causes if one.noted.storage == PODS and one.noted.uid != noted.uid), None)
    actor, reason, message = of_write(noted, predecessor)
    bound = noted.node if noted.storage == PODS and noted.did == CHANGED and noted.node != noted.before else ""
    return Link(noted.at, actor, reason, message, about, noted.revision, noted.manager, bound, because)
