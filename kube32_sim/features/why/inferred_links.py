"""Infer a pod's causal links from the pod and its Events, for the time before the journal begins."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from math import floor, inf

from kube32_sim.apimachinery.clock.timestamps import parse_optional_time
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import ObjectRef, build_cause_ref
from kube32_sim.features.why.causal_chain import EVENT, OBJECT, CausalLink

RELEVANT_REASONS = frozenset(
    ("Scheduled", "FailedScheduling", "Evicted", "NodeNotReady", "Preempted", "Killing", "Terminated")
)
"""Event reasons that explain a pod's placement or deletion."""
INITIAL_REASONS = ("Created", "Scheduled", "Bound")


def derive_links_from_pod(pod: JsonObject, scheduled: bool) -> Iterator[CausalLink]:
    """Yield the causal links that can be inferred from a pod's metadata and conditions.

    Pass `scheduled=True` to omit the link for the pod's binding, if another source already provides it.
    """
    metadata = pod["metadata"]
    pod_ref = build_cause_ref("Pod", pod)
    created = parse_optional_time(metadata.get("creationTimestamp"))
    manager = _get_first_manager(metadata)
    creator = f" by {manager}" if manager else ""
    owner = get_controller_of(pod)
    owned_by = f" for {owner['kind']} {owner['name']}, which owns it" if owner else ""
    message = f"created{creator}{owned_by}"
    yield CausalLink(created or 0.0, manager or "unknown", "Created", message, pod_ref, manager=manager, source=OBJECT)
    node = pod.get("spec", {}).get("nodeName", "")
    for condition in pod.get("status", {}).get("conditions") or ():
        at = parse_optional_time(condition.get("lastTransitionTime")) or created or 0.0
        kind = condition.get("type")
        status = condition.get("status")
        if kind == "PodScheduled" and node and not scheduled:
            yield CausalLink(at, "unknown", "Bound", f"bound to {node}", pod_ref, node=node, source=OBJECT)
        elif kind == "PodScheduled" and status == "False" and condition.get("message"):
            yield CausalLink(
                at, "unknown", "FailedScheduling", f"unschedulable: {condition['message']}", pod_ref, source=OBJECT
            )
        elif kind == "DisruptionTarget" and status == "True":
            reason = condition.get("reason") or "DisruptionTarget"
            message = condition.get("message") or ""
            yield CausalLink(at, "unknown", reason, message or "marked as a disruption target", pod_ref, source=OBJECT)
    deleted = parse_optional_time(metadata.get("deletionTimestamp"))
    if deleted is not None:
        since = deleted - (metadata.get("deletionGracePeriodSeconds") or 0)
        yield CausalLink(since, "unknown", "Deleted", "deletion was requested", pod_ref, source=OBJECT)


def _get_first_manager(metadata: JsonObject) -> str:
    entries = [entry for entry in metadata.get("managedFields") or () if not entry.get("subresource")]
    entries.sort(key=lambda entry: entry.get("time") or "")
    return str(entries[0].get("manager", "")) if entries else ""


def derive_links_from_events(events: Iterable[JsonObject], pod_ref: ObjectRef) -> Iterator[CausalLink]:
    """Derive links from the Events of the pod `pod_ref`."""
    for event in events:
        if event.get("reason") not in RELEVANT_REASONS:
            continue
        times = [event.get("firstTimestamp"), event.get("eventTime"), event["metadata"].get("creationTimestamp")]
        at = next((at for at in map(parse_optional_time, times) if at is not None), 0.0)
        actor = event.get("reportingComponent") or (event.get("source") or {}).get("component") or "unknown"
        message = str(event.get("message", ""))
        node = ""
        if event["reason"] == "Scheduled":
            node = message.rpartition(" to ")[2]
        yield CausalLink(at, actor, event["reason"], message.removesuffix("."), pod_ref, node=node, source=EVENT)


def merge_chains(inferred: Sequence[CausalLink], recorded: Sequence[CausalLink]) -> list[CausalLink]:
    """Return the recorded links, preceded by the inferred links that are older than all of them.

    Inferred times have a precision of one second. Of the inferred links in the same second as the first recorded link,
    only the pod's creation and binding are included.
    """
    first = min((link.at for link in recorded), default=inf)
    first_second = floor(first) if recorded else inf
    older = (
        link for link in inferred if link.at < first_second or (link.at <= first and link.reason in INITIAL_REASONS)
    )
    before = sorted(older, key=lambda link: link.at)
    offset = len(before)
    after = [replace(link, cause_indexes=tuple(index + offset for index in link.cause_indexes)) for link in recorded]
    return [*before, *after]
