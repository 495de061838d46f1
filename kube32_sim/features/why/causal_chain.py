"""Build a pod's causal chain from the journal, and describe each write in it.

A link is what one write did, or where a pod was put in it.  The chain has the links of the pod, their causes, and the
causes of those, in the order in which it all happened.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.apimachinery.util.causes import ObjectRef, Placement
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.features.why.journal import CHANGED, CREATED, DELETED, PODS, REMOVED, JournalEntry
from kube32_sim.features.why.journal_index import (
    KIND_BY_RESOURCE,
    KUBELET,
    REPLICAS,
    TEMPLATE,
    IndexedEntry,
    JournalIndex,
)

Description = tuple[str, str, str]


def get_actor(entry: JournalEntry) -> str:
    """The component that decided, or the user who asked."""
    return entry.cause.by if entry.cause is not None else entry.user


def format_client(entry: JournalEntry) -> str:
    return f"{entry.manager} as {entry.user}" if entry.manager else entry.user


def describe_write(entry: JournalEntry, predecessor: JournalEntry | None) -> Description:
    """predecessor: of a new pod, the end of the one whose place it takes."""
    actor = get_actor(entry)
    if entry.action == CREATED:
        return actor, *_describe_create(entry, predecessor)
    if entry.action in (DELETED, REMOVED):
        return actor, *_describe_delete(entry)
    if entry.group_resource == PODS and entry.node != entry.before:
        return actor, *(_describe_bind(entry) if entry.node else _describe_unbind(entry))
    if entry.cause is not None:
        reason, message = entry.cause.reason, entry.cause.message
        if entry.cause.placement is not None:
            message = format_placement(entry.cause.placement)
        return actor, reason, message
    return actor, *_describe_update(entry)


def _describe_create(entry: JournalEntry, predecessor: JournalEntry | None) -> tuple[str, str]:
    if entry.cause is None:
        return "Created", f"created by {format_client(entry)}"
    instead = ""
    if predecessor is not None and entry.group_resource == PODS:
        instead = f"; it takes the place of {predecessor.name}"
    return entry.cause.reason, f"{entry.cause.message}{instead}"


def _describe_delete(entry: JournalEntry) -> tuple[str, str]:
    if entry.cause is not None:
        return entry.cause.reason, entry.cause.message
    if entry.action == REMOVED and not entry.first:
        if entry.manager == KUBELET:
            return "Removed", f"removed by the kubelet of {entry.node}, where its containers have stopped"
        return "Removed", f"removed: {format_client(entry)} took away what held it"
    if entry.via == "eviction":
        return "EvictionRequested", f"evicted, through the eviction API, by {format_client(entry)}"
    if entry.manager == KUBELET and entry.group_resource == PODS:
        return "Terminated", f"deleted by the kubelet of {entry.node}, whose board has lost it"
    how = ", at once" if entry.action == REMOVED and entry.group_resource == PODS and entry.node else ""
    return "Deleted", f"deleted{how} by {format_client(entry)}"


def _describe_bind(entry: JournalEntry) -> tuple[str, str]:
    cause = entry.cause
    if cause is not None and cause.placement is not None:
        return cause.reason, format_placement(cause.placement)
    return "Bound", f"bound to {entry.node} by {format_client(entry)}"


def _describe_unbind(entry: JournalEntry) -> tuple[str, str]:
    if entry.cause is not None:
        return entry.cause.reason, entry.cause.message
    return "Unbound", f"taken off {entry.before} by {format_client(entry)}"


_REASON_BY_FIELD = {
    REPLICAS: "Scaled",
    FAULT: "FaultChanged",
    "spec.unschedulable": "CordonChanged",
    "spec.taints": "TaintsChanged",
}


def _describe_update(entry: JournalEntry) -> tuple[str, str]:
    fields = [detail.field for detail in entry.details]
    reason = next((_REASON_BY_FIELD[field] for field in fields if field in _REASON_BY_FIELD), "Changed")
    if any(field.startswith(TEMPLATE) for field in fields):
        reason = "TemplateChanged"
    told = ", ".join(f"{one.field} {one.before or '(none)'} -> {one.after or '(none)'}" for one in entry.details)
    return reason, f"changed by {format_client(entry)}: {told}"


# where to


def describe_placement(entry: JournalEntry) -> Description:
    """Of a pod that was put somewhere in its create request."""
    if entry.placement is None:
        return get_actor(entry), "NodeNamed", f"its spec names the node {entry.node}"
    reason = "Scheduled" if entry.placement.node else "FailedScheduling"
    return entry.placement.by, reason, format_placement(entry.placement)


def format_placement(placement: Placement) -> str:
    if not placement.node:
        return f"no node for it: {placement.message}".removesuffix(".")
    told = format_score(placement)
    return f"bound to {placement.node} with {told}" if told else f"bound to {placement.node}"


def format_score(placement: Placement) -> str:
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
class CausalLink:
    """One thing that happened.

    at: seconds since 1970.  revision: the resourceVersion that it made, 0 where that is not known.  actor: a component
    or a user; manager: the field manager it wrote as.  cause_indexes: places of its causes in the chain, all of them
    earlier.
    node: the one that a pod was bound to by it.
    """

    at: float
    actor: str
    reason: str
    message: str
    about: ObjectRef
    revision: int = 0
    manager: str = ""
    node: str = ""
    cause_indexes: tuple[int, ...] = ()
    source: str = RECORDED


class _LinkKey(NamedTuple):
    """A write (0), or where a pod was put in it (1)."""

    position: int
    part: int


def build_causal_chain(index: JournalIndex, uid: str) -> list[CausalLink]:
    """The chain of the pod with this uid, as far as it was noted; empty where nothing was.

    Its own links tell of it, by `about.uid`; a creation comes first among them, unless it was not noted.
    """
    parts: dict[_LinkKey, IndexedEntry] = {}
    waiting = list(index.by_uid(uid))
    seen: set[int] = set()
    while waiting:
        placed = waiting.pop()
        if placed.position in seen:
            continue
        seen.add(placed.position)
        for part in _part_indexes(placed.entry):
            parts[_LinkKey(placed.position, part)] = placed
        waiting += index.causes(placed)
    order = {part: number for number, part in enumerate(sorted(parts))}
    return [_build_link(index, parts[part], part, order) for part in order]


def _part_indexes(entry: JournalEntry) -> Sequence[int]:
    put = entry.action == CREATED and (entry.placement is not None or (entry.group_resource == PODS and entry.node))
    return (0, 1) if put else (0,)


def _build_link(index: JournalIndex, placed: IndexedEntry, part: _LinkKey, order: dict[_LinkKey, int]) -> CausalLink:
    entry = placed.entry
    about = ObjectRef(KIND_BY_RESOURCE[entry.group_resource], entry.namespace, entry.name, entry.uid, entry.revision)
    if part.part:
        because: tuple[int, ...] = (order[_LinkKey(part.position, 0)],)
        actor, reason, message = describe_placement(entry)
        return CausalLink(entry.at, actor, reason, message, about, entry.revision, "", entry.node, because)
    causes = index.causes(placed)
    because = tuple(order[_LinkKey(one.position, len(_part_indexes(one.entry)) - 1)] for one in causes)
    predecessor = next(
        (one.entry for one in causes if one.entry.group_resource == PODS and one.entry.uid != entry.uid), None
    )
    actor, reason, message = describe_write(entry, predecessor)
    bound = (
        entry.node if entry.group_resource == PODS and entry.action == CHANGED and entry.node != entry.before else ""
    )
    return CausalLink(entry.at, actor, reason, message, about, entry.revision, entry.manager, bound, because)
