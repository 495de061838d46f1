"""Serve `explanations` from the journal, falling back to stored objects and events."""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from math import floor, inf
from typing import Any, Protocol

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import Attributes
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.causes import ObjectRef, object_ref
from kube32_sim.apimachinery.util.clock import parse_optional_time, rfc3339, rfc3339_micro
from kube32_sim.apis.sim import API_VERSION, GROUP
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.virtual_resources import authorize_read
from kube32_sim.features.why.causal_chain import EVENT, OBJECT, CausalLink, build_causal_chain
from kube32_sim.features.why.journal import CREATED, PODS, Journal
from kube32_sim.features.why.journal_index import JournalIndex
from kube32_sim.storage.objects import StoredObject

RELEVANT_REASONS = frozenset(
    ("Scheduled", "FailedScheduling", "Evicted", "NodeNotReady", "Preempted", "Killing", "Terminated")
)
"""Reasons of events that tell why a pod is where it is, or is not."""
INITIAL_REASONS = ("Created", "Scheduled", "Bound")


def links_from_pod(pod: JsonObject, scheduled: bool) -> Iterator[CausalLink]:
    """What the pod itself says.  scheduled: that it was bound is told by somebody else."""
    metadata, about = pod["metadata"], object_ref("Pod", pod)
    created = parse_optional_time(metadata.get("creationTimestamp"))
    manager = _first_manager(metadata)
    by = f" by {manager}" if manager else ""
    owner = next((one for one in metadata.get("ownerReferences") or () if one.get("controller")), None)
    of = f" for {owner['kind']} {owner['name']}, which owns it" if owner else ""
    yield CausalLink(
        created or 0.0, manager or "unknown", "Created", f"created{by}{of}", about, manager=manager, source=OBJECT
    )
    node = pod.get("spec", {}).get("nodeName", "")
    for condition in pod.get("status", {}).get("conditions") or ():
        at = parse_optional_time(condition.get("lastTransitionTime")) or created or 0.0
        kind, status = condition.get("type"), condition.get("status")
        if kind == "PodScheduled" and node and not scheduled:
            yield CausalLink(at, "unknown", "Bound", f"bound to {node}", about, node=node, source=OBJECT)
        elif kind == "PodScheduled" and status == "False" and condition.get("message"):
            yield CausalLink(
                at, "unknown", "FailedScheduling", f"no node for it: {condition['message']}", about, source=OBJECT
            )
        elif kind == "DisruptionTarget" and status == "True":
            reason, message = condition.get("reason") or "DisruptionTarget", condition.get("message") or ""
            yield CausalLink(at, "unknown", reason, message or "it was to be disrupted", about, source=OBJECT)
    deleted = parse_optional_time(metadata.get("deletionTimestamp"))
    if deleted is not None:
        since = deleted - (metadata.get("deletionGracePeriodSeconds") or 0)
        yield CausalLink(since, "unknown", "Deleted", "its deletion was asked for", about, source=OBJECT)


def _first_manager(metadata: JsonObject) -> str:
    entries = [one for one in metadata.get("managedFields") or () if not one.get("subresource")]
    entries.sort(key=lambda one: one.get("time") or "")
    return str(entries[0].get("manager", "")) if entries else ""


def links_from_events(events: Iterable[JsonObject], about: ObjectRef) -> Iterator[CausalLink]:
    """about: the pod of these events."""
    for event in events:
        if event.get("reason") not in RELEVANT_REASONS:
            continue
        times = [event.get("firstTimestamp"), event.get("eventTime"), event["metadata"].get("creationTimestamp")]
        at = next((at for at in map(parse_optional_time, times) if at is not None), 0.0)
        actor = event.get("reportingComponent") or (event.get("source") or {}).get("component") or "unknown"
        message, node = str(event.get("message", "")), ""
        if event["reason"] == "Scheduled":
            node = message.rpartition(" to ")[2]
        yield CausalLink(at, actor, event["reason"], message.removesuffix("."), about, node=node, source=EVENT)


def merge_chains(earlier: Sequence[CausalLink], noted: Sequence[CausalLink]) -> list[CausalLink]:
    """One chain: what is told of before the first of the noted links, in the order of the times, then those.

    Objects and events tell whole seconds: of what seems to be of the same one, all but the beginning was noted.
    """
    first = min((link.at for link in noted), default=inf)
    whole = floor(first) if noted else inf
    told = (link for link in earlier if link.at < whole or (link.at <= first and link.reason in INITIAL_REASONS))
    before = sorted(told, key=lambda link: link.at)
    moved = len(before)
    after = [_shift_causes(link, moved) for link in noted]
    return [*before, *after]


def _shift_causes(link: CausalLink, by: int) -> CausalLink:
    return replace(link, cause_indexes=tuple(place + by for place in link.cause_indexes)) if by else link


EVENTS = ("", "events")
KIND = "Explanation"
MAX_NODES = 200
"""Nodes that are told of by name, where a pod waits for one."""
MAX_SUGGESTIONS, MAX_COMPARED_NAMES = 3, 2000
"""Names that are told where one is not known; among how many they are looked for, which takes time."""
SCHEDULER_NAMES = ("", "default-scheduler")


class Scheduler(Protocol):
    """The part of it that knows why a pod fits on no node."""

    def node_results(self, pod: JsonObject) -> dict[str, str]:
        """Of each node by its name why the pod does not fit there now; "" where it does."""


class ExplanationResource:
    """scheduler: None where it is switched off."""

    def __init__(self, registry: Registry, journal: Journal, scheduler: Scheduler | None) -> None:
        self._registry = registry
        self._journal = journal
        self._scheduler = scheduler

    def explain(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """The Explanation with its status.

        ApiError 422 for what names no pod, 403 for one that who asks may not get, 404 for one that nobody knows.
        """
        wanted = self._parse_pod_ref(obj)
        pod_read = Attributes("get", "", "v1", "pods", "", wanted.namespace, wanted.name)
        authorize_read(self._registry.authorizer, request, pod_read, "an explanation")
        index = JournalIndex(self._journal)
        about, stored = self._find_pod(request.user, wanted, index)
        pod = stored.object() if stored is not None else None
        links, notices = self._links(about, pod, index)
        now = self._registry.clock.now()
        may_list = self._may_list(request.user, "nodes")
        nodes, left_out = self._node_results(pod) if pod is not None and may_list else ([], 0)
        status: JsonObject = {
            "now": rfc3339_micro(now),
            "recordedSince": rfc3339_micro(self._journal.since),
            "pod": _pod_state(about, pod),
            "summary": _summarize(pod, links),
            "causes": [_link_to_json(link) for link in links],
        }
        if nodes:
            status["nodes"] = nodes
        if left_out:
            status["nodesLeftOut"] = left_out
        notices += self._notices(pod)
        if not may_list and pod is not None and self._is_pending(pod):
            notices.append("what the nodes say is told to those only who may list nodes")
        if notices:
            status["notes"] = notices
        metadata = {"creationTimestamp": rfc3339(now)}
        spec = {"pod": {key: value for key, value in wanted._asdict().items() if value and key in _IDENTITY_FIELDS}}
        return {"kind": KIND, "apiVersion": API_VERSION, "metadata": metadata, "spec": spec, "status": status}

    def _parse_pod_ref(self, obj: JsonObject) -> ObjectRef:
        pod = (obj.get("spec") or {}).get("pod") or {}
        name, uid = pod.get("name") or "", pod.get("uid") or ""
        if not name:
            wrong = errors.required("spec.pod.name", "which pod is to be explained")
            raise errors.invalid(GROUP, KIND, "", [wrong])
        return ObjectRef("Pod", pod.get("namespace") or "default", name, uid)

    # which pod

    def _find_pod(self, user: User, wanted: ObjectRef, index: JournalIndex) -> tuple[ObjectRef, StoredObject | None]:
        """The pod, with its uid, and what is stored of it."""
        stored = self._registry.store.get(PODS, f"{wanted.namespace}/{wanted.name}")
        if stored is not None and wanted.uid in ("", stored.uid):
            return wanted._replace(uid=stored.uid), stored
        noted = [one.entry.uid for one in index.by_pod_name(wanted.namespace, wanted.name)]
        told = [one.value("involvedObject.uid") for one in self._events(wanted)]
        for uid in reversed([*told, *noted]):
            if uid and wanted.uid in ("", uid):
                return wanted._replace(uid=uid), None
        raise self._not_found(user, wanted, index)

    def _events(self, about: ObjectRef) -> list[StoredObject]:
        """About pods of this name; of this one, where it has a uid."""
        events = self._registry.store.list(EVENTS, about.namespace)
        named = [one for one in events if one.value("involvedObject.name") == about.name]
        uids = ("", about.uid)
        return [
            one
            for one in named
            if one.value("involvedObject.kind") == "Pod" and (not about.uid or one.value("involvedObject.uid") in uids)
        ]

    def _may_list(self, user: User, plural: str, namespace: str = "") -> bool:
        return self._registry.authorizer.decide(user, Attributes("list", "", "v1", plural, "", namespace)).allowed

    def _not_found(self, user: User, wanted: ObjectRef, index: JournalIndex) -> errors.ApiError:
        """With the nearest names: of pods that are there, and of those that were; of those that the user may list."""
        names: list[str] = []
        if self._may_list(user, "pods", wanted.namespace):
            there = [stored.name for stored in self._registry.store.list(PODS, wanted.namespace)]
            names = sorted({*there, *index.names(wanted.namespace)})
        near = [name for name in names if name.startswith(f"{wanted.name}-")]
        if len(names) <= MAX_COMPARED_NAMES:
            near += [
                name for name in difflib.get_close_matches(wanted.name, names, MAX_SUGGESTIONS) if name not in near
            ]
        elsewhere = self._registry.store.list(PODS) if self._may_list(user, "pods") else ()
        others = sorted({one.namespace for one in elsewhere if one.name == wanted.name})
        error = errors.not_found("", "pods", wanted.name)
        error.message += f" in namespace {wanted.namespace}, nor is anything recorded of it"
        if wanted.uid:
            error.message += f" under uid {wanted.uid}"
        elif others:
            error.message += f"; there is one in namespace {others[0]}"
        elif near:
            error.message += f"; did you mean {' or '.join(near[:MAX_SUGGESTIONS])}?"
        return error

    # why

    def _links(
        self, about: ObjectRef, pod: JsonObject | None, index: JournalIndex
    ) -> tuple[list[CausalLink], list[str]]:
        links = build_causal_chain(index, about.uid)
        made = next((one for one in index.by_uid(about.uid) if one.entry.action == CREATED), None)
        if made is not None:
            cause, since = made.entry.cause, rfc3339(self._journal.since)
            if cause is None or cause.about is None or index.causes(made):
                return links, []
            owner = f"{cause.about.kind} {cause.about.name}"
            return links, [f"causes are recorded since {since} by this process: why {owner} wanted it was before that"]
        told = list(links_from_events((one.object() for one in self._events(about)), about))
        scheduled = any(link.node for link in told) or any(link.node for link in links if link.about.uid == about.uid)
        said = list(links_from_pod(pod, scheduled)) if pod is not None else []
        since = rfc3339(self._journal.since)
        notice = f"causes are recorded since {since} by this process: what was before is told by what is left of it"
        return merge_chains([*said, *told], links), [notice]

    def _notices(self, pod: JsonObject | None) -> list[str]:
        found = []
        if self._registry.store.optimistic:
            found.append("each replica records what goes through it: the one that leads knows most")
        spec = pod["spec"] if pod is not None else {}
        if pod is None or spec.get("nodeName") or "deletionTimestamp" in pod["metadata"]:
            return found
        gates = [gate.get("name", "") for gate in spec.get("schedulingGates") or ()]
        if gates:
            found.append(f"it waits for its scheduling gates to be taken away: {', '.join(gates)}")
        if spec.get("schedulerName", "") not in SCHEDULER_NAMES:
            found.append(f"it is left to the scheduler {spec['schedulerName']}, which spec.schedulerName names")
        elif self._scheduler is None:
            found.append("no scheduler runs (--controllers)")
        return found

    def _is_pending(self, pod: JsonObject) -> bool:
        """For a node that our scheduler is to find."""
        spec = pod["spec"]
        waits = not spec.get("nodeName") and not spec.get("schedulingGates") and self._scheduler is not None
        return waits and spec.get("schedulerName", "") in SCHEDULER_NAMES and "deletionTimestamp" not in pod["metadata"]

    def _node_results(self, pod: JsonObject) -> tuple[list[JsonObject], int]:
        """What the nodes say of a pod that waits for one, and of how many more that is left out."""
        if self._scheduler is None or not self._is_pending(pod):
            return [], 0
        verdicts = self._scheduler.node_results(pod)
        shown = list(verdicts.items())[:MAX_NODES]
        fits = "fits now: it is bound at the scheduler's next try"
        return [{"name": name, "reason": reason or fits} for name, reason in shown], len(verdicts) - len(shown)


_IDENTITY_FIELDS = ("namespace", "name", "uid")


def _pod_state(about: ObjectRef, pod: JsonObject | None) -> JsonObject:
    state: JsonObject = {"namespace": about.namespace, "name": about.name, "uid": about.uid}
    if pod is None:
        return {**state, "gone": True}
    state["phase"] = pod.get("status", {}).get("phase", "")
    if pod["spec"].get("nodeName"):
        state["node"] = pod["spec"]["nodeName"]
    if "deletionTimestamp" in pod["metadata"]:
        state["deletionTimestamp"] = pod["metadata"]["deletionTimestamp"]
    return state


def _summarize(pod: JsonObject | None, links: Sequence[CausalLink]) -> str:
    if pod is None:
        node = next((link.node for link in reversed(links) if link.node and link.about.kind == "Pod"), "")
        return f"it has gone; it was on {node}" if node else "it has gone"
    node, phase = pod["spec"].get("nodeName", ""), pod.get("status", {}).get("phase", "Pending")
    where = f"on {node}" if node else "without a node"
    if "deletionTimestamp" in pod["metadata"]:
        return f"it is being deleted, {phase} {where}"
    return f"{phase} {where}"


def _link_to_json(link: CausalLink) -> JsonObject:
    about = {key: value for key, value in link.about._asdict().items() if value and key != "revision"}
    shown: dict[str, Any] = {
        "time": rfc3339_micro(link.at),
        "revision": str(link.revision or ""),
        "actor": link.actor,
        "manager": link.manager,
        "reason": link.reason,
        "message": link.message,
        "about": about,
        "node": link.node,
        "because": list(link.cause_indexes),
        "source": link.source,
    }
    return {key: value for key, value in shown.items() if value}
