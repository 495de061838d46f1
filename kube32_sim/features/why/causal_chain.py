"""Build a pod's causal chain from the journal, and describe each write in it.

A link is a write, or the scheduling decision made during a create. The chain contains the pod's own links and their
transitive causes in chronological order.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.util.causes import ObjectRef, Placement
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.features.why.journal import CHANGED, CREATED, DELETED, REMOVED, JournalEntry
from kube32_sim.features.why.journal_index import (
    KIND_BY_RESOURCE,
    KUBELET,
    REPLICAS,
    TEMPLATE,
    IndexedEntry,
    JournalIndex,
)

Description = tuple[str, str, str]
MAX_EXPANDED_LINKS = 20
_TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")


def get_actor(entry: JournalEntry) -> str:
    """Return the controller that made the write, or else the requesting user."""
    return entry.cause.controller if entry.cause is not None else entry.user


def format_client(entry: JournalEntry) -> str:
    return f"{entry.manager} as {entry.user}" if entry.manager else entry.user


def describe_write(entry: JournalEntry, predecessor: JournalEntry | None) -> Description:
    """Return a write's actor, reason and message.

    If the write creates a pod that replaces another, `predecessor` is the entry for the old pod's deletion.
    """
    actor = get_actor(entry)
    if entry.action == CREATED:
        return actor, *_describe_create(entry, predecessor)
    if entry.action in (DELETED, REMOVED):
        return actor, *_describe_delete(entry)
    if entry.group_resource == PODS and entry.node != entry.previous_node:
        return actor, *(_describe_bind(entry) if entry.node else _describe_unbind(entry))
    if entry.cause is not None:
        reason = entry.cause.reason
        message = entry.cause.message
        if entry.cause.placement is not None:
            message = format_placement(entry.cause.placement)
        return actor, reason, message
    return actor, *_describe_update(entry)


def _describe_create(entry: JournalEntry, predecessor: JournalEntry | None) -> tuple[str, str]:
    if entry.cause is None:
        return "Created", f"created by {format_client(entry)}"
    suffix = f"; replaces {predecessor.name}" if predecessor is not None and entry.group_resource == PODS else ""
    return entry.cause.reason, f"{entry.cause.message}{suffix}"


def _describe_delete(entry: JournalEntry) -> tuple[str, str]:
    if entry.cause is not None:
        return entry.cause.reason, entry.cause.message
    if entry.action == REMOVED and not entry.starts_deletion:
        if entry.manager == KUBELET:
            return "Removed", f"removed by the kubelet of {entry.node} after its containers stopped"
        return "Removed", f"removed after {format_client(entry)} cleared its finalizers or grace period"
    if entry.via == "eviction":
        return "EvictionRequested", f"evicted through the eviction API by {format_client(entry)}"
    if entry.manager == KUBELET and entry.group_resource == PODS:
        return "Terminated", f"deleted by the kubelet of {entry.node} after the node lost the pod"
    suffix = " immediately" if entry.action == REMOVED and entry.group_resource == PODS and entry.node else ""
    return "Deleted", f"deleted{suffix} by {format_client(entry)}"


def _describe_bind(entry: JournalEntry) -> tuple[str, str]:
    cause = entry.cause
    if cause is not None and cause.placement is not None:
        return cause.reason, format_placement(cause.placement)
    return "Bound", f"bound to {entry.node} by {format_client(entry)}"


def _describe_unbind(entry: JournalEntry) -> tuple[str, str]:
    if entry.cause is not None:
        return entry.cause.reason, entry.cause.message
    return "Unbound", f"unbound from {entry.previous_node} by {format_client(entry)}"


_REASON_BY_FIELD = {
    REPLICAS: "Scaled",
    FAULT: "FaultChanged",
    "spec.unschedulable": "CordonChanged",
    "spec.taints": "TaintsChanged",
}


def _describe_update(entry: JournalEntry) -> tuple[str, str]:
    fields = [detail.field for detail in entry.details]
    if entry.group_resource == PODS and fields == [FAULT] and (fault := entry.details[0].after):
        return "FaultInjected", f"{fault.replace('@', ' in container ')}, injected by {format_client(entry)}"
    reason = next((_REASON_BY_FIELD[field] for field in fields if field in _REASON_BY_FIELD), "Changed")
    if any(field.startswith(TEMPLATE) for field in fields):
        reason = "TemplateChanged"
    changes = ", ".join(
        f"{change.field} {change.before or '(none)'} -> {change.after or '(none)'}" for change in entry.details
    )
    return reason, f"changed by {format_client(entry)}: {changes}"


def describe_placement(entry: JournalEntry) -> Description:
    """Return the actor, reason and message for the placement decided during a pod's creation."""
    if entry.placement is None:
        return get_actor(entry), "NodeNamed", f"spec.nodeName assigns the pod to {entry.node}"
    reason = "Scheduled" if entry.placement.node else "FailedScheduling"
    return entry.placement.scheduler, reason, format_placement(entry.placement)


def format_placement(placement: Placement) -> str:
    if not placement.node:
        return f"unschedulable: {placement.message}".removesuffix(".")
    score = format_score(placement)
    return f"bound to {placement.node} with {score}" if score else f"bound to {placement.node}"


def format_score(placement: Placement) -> str:
    """Describe the selected node's score and how it compares with the runner-up, or return "" without a score."""
    score = placement.score
    runner_up = placement.runner_up
    if score is None:
        return ""
    if runner_up is None:
        return f"score {score}, the only feasible node"
    if runner_up[0] == score:
        return f"score {score}, tied with {runner_up[1]} and first by name"
    return f"score {score}, ahead of {runner_up[1]} with {runner_up[0]}"


# The sources of links: the journal, an Event, or the Pod object.
RECORDED = "Recorded"
EVENT = "Event"
OBJECT = "Object"


@dataclass(frozen=True, slots=True)
class CausalLink:
    """One step in a causal chain.

    Attributes:
        at: Unix time in seconds.
        revision: The resourceVersion of the write, or 0 if unknown.
        node: The node to which this step bound a pod, if any.
        cause_indexes: Positions of the step's causes, all earlier in the chain.
        repeated_at: The times of the earlier steps that this one repeats.
        is_collapsed: A short history leaves the step out. See `collapse_history`.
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
    repeated_at: tuple[float, ...] = ()
    is_collapsed: bool = False


class _LinkKey(NamedTuple):
    """The identity of a causal link: a journal position, and a `part` of 0 (write) or 1 (pod placement)."""

    position: int
    part: int


def build_causal_chain(index: JournalIndex, uid: str, others: Sequence[IndexedEntry] = ()) -> list[CausalLink]:
    """Return the recorded history of a pod, the writes in `others`, and all of their causes, oldest first.

    The pod's own links have `about.uid == uid`. The result is empty if the journal has no entry for the pod.
    """
    parts: dict[_LinkKey, IndexedEntry] = {}
    stack = [*index.list_by_uid(uid), *others]
    seen: set[int] = set()
    while stack:
        indexed = stack.pop()
        if indexed.position in seen:
            continue
        seen.add(indexed.position)
        for part in _get_part_indexes(indexed.entry):
            parts[_LinkKey(indexed.position, part)] = indexed
        stack += index.find_causes(indexed)
    order = {part: number for number, part in enumerate(sorted(parts))}
    return [_build_link(index, parts[part], part, order) for part in order]


def collapse_history(links: Sequence[CausalLink]) -> list[CausalLink]:
    """Mark the links that a short history leaves out, because a flapping node adds hundreds per hour.

    A link repeats another if they differ only in their times, and so do their causes. The short history has the last
    of each of the `MAX_EXPANDED_LINKS` most recent series of such links, and the links that led to them.
    """
    series_by_key: dict[object, list[int]] = {}
    series_of: list[list[int]] = []  # for each link, the indexes of all links that are like it
    for number, link in enumerate(links):
        causes = tuple(series_of[cause][0] for cause in link.cause_indexes)
        key = (link.about.uid, link.reason, _TIMESTAMP.sub("", link.message), causes)
        series_of.append(series_by_key.setdefault(key, []))
        series_of[number].append(number)
    expanded = set(sorted(series[-1] for series in series_by_key.values())[-MAX_EXPANDED_LINKS:])
    result = []
    for number, link in reversed(list(enumerate(links))):
        if number in expanded:
            expanded.update(link.cause_indexes)
        series = series_of[number]
        repeated_at = tuple(links[index].at for index in series[:-1]) if number == series[-1] else ()
        result.append(replace(link, repeated_at=repeated_at, is_collapsed=number not in expanded))
    return result[::-1]


def _get_part_indexes(entry: JournalEntry) -> Sequence[int]:
    has_placement = entry.action == CREATED and (
        entry.placement is not None or (entry.group_resource == PODS and entry.node)
    )
    return (0, 1) if has_placement else (0,)


def _build_link(index: JournalIndex, indexed: IndexedEntry, part: _LinkKey, order: dict[_LinkKey, int]) -> CausalLink:
    entry = indexed.entry
    about = ObjectRef(KIND_BY_RESOURCE[entry.group_resource], entry.namespace, entry.name, entry.uid, entry.revision)
    if part.part:
        cause_indexes: tuple[int, ...] = (order[_LinkKey(part.position, 0)],)
        actor, reason, message = describe_placement(entry)
        return CausalLink(entry.at, actor, reason, message, about, entry.revision, "", entry.node, cause_indexes)
    causes = index.find_causes(indexed)
    cause_indexes = tuple(order[_LinkKey(cause.position, len(_get_part_indexes(cause.entry)) - 1)] for cause in causes)
    predecessor = next(
        (cause.entry for cause in causes if cause.entry.group_resource == PODS and cause.entry.uid != entry.uid), None
    )
    actor, reason, message = describe_write(entry, predecessor)
    node_changed = entry.group_resource == PODS and entry.action == CHANGED and entry.node != entry.previous_node
    bound = entry.node if node_changed else ""
    return CausalLink(entry.at, actor, reason, message, about, entry.revision, entry.manager, bound, cause_indexes)
