"""Record what clients and objects do during a run. Everything here runs in the cluster's event loop."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Literal, Protocol
from urllib.parse import parse_qs, urlsplit

from kube32_sim.apimachinery import group_resources
from kube32_sim.apimachinery.errors import qualify_resource
from kube32_sim.apimachinery.meta import get_conditions, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.sync import ClientRequest
from kube32_sim.features.faults.scenario import WRITE_VERBS
from kube32_sim.storage.objects import Event, StoredObject
from kube32_sim.testing.exploration.faults import CHATTER, RequestNamer, identify_poll
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import (
    JOBS,
    PODS,
    ObjectRecord,
    Outcome,
    RequestRecord,
    State,
    TimelineEntry,
    Transition,
)

MAX_TARGETS_PER_WORKLOAD = 2  # The replicas of a workload are alike.
UNRECORDED = (*CHATTER, "nodes", "endpoints", "endpointslices")


class RunListener(Protocol):
    """Is told about the moments at which a fault can be injected."""

    def on_request(self, target: str, request: ClientRequest) -> None:
        """Handle a request that has not been served yet. `target` is its name, or ""."""

    async def on_local_write(self, target: str, pod: StoredObject, container: str) -> None:
        """Handle a write by a local program that has been applied, before the program gets the response."""

    def on_pod(self, record: ObjectRecord, stored: StoredObject) -> None:
        """Handle a change of a pod's state."""


class Recorder:
    """Fills in an `Outcome`, and knows whether the clients are waiting for the cluster.

    Attributes:
        records: The recorded objects by UID.
        client_changes: The number of changes that clients have made to objects.
        activity: Increases with each change, and each request that is not a repeated poll.
        open_streams: The number of watches, followed logs and exec sessions.
        open_requests: The number of other requests that have not been answered.
    """

    def __init__(self, cluster: Cluster, outcome: Outcome, test: TestObserver) -> None:
        self.cluster = cluster
        self.outcome = outcome
        self.listener: RunListener | None = None
        self.records: dict[str, ObjectRecord] = {}
        self.client_changes = 0
        self.activity = 0
        self.open_streams = 0
        self.open_requests = 0
        self._test = test
        self._started_at = cluster.clock.now()
        self._namer = RequestNamer()
        self._request_tasks: set[asyncio.Task[object] | None] = set()
        self._reads_since_change: Counter[tuple[object, ...]] = Counter()
        self._targets_by_owner: Counter[str] = Counter()

    def start(self) -> None:
        self.cluster.store.subscribe(self._on_event)
        self.cluster.log_requests().interceptor = self._intercept

    @property
    def has_read_latest_state(self) -> bool:
        """Whether a client has had the chance to see the last change."""
        return bool(self.open_streams or self._reads_since_change)

    @property
    def is_polling(self) -> bool:
        """Whether a client has read the same thing twice since the last change."""
        return any(count > 1 for count in self._reads_since_change.values())

    def add_to_timeline(self, text: str) -> int:
        """Append an entry and return its step."""
        self.outcome.timeline.append(TimelineEntry(self.cluster.clock.now() - self._started_at, text))
        return len(self.outcome.timeline) - 1

    @asynccontextmanager
    async def _intercept(self, request: ClientRequest, authorization: str) -> AsyncIterator[None]:
        if request.group == sim.GROUP:
            yield
            return
        target = self._namer.take_name(request)
        record = RequestRecord(target, request.verb, follows_log=self._follows_running_pod(request))
        if target:
            self.outcome.requests.append(record)
        if request.verb in WRITE_VERBS and request.resource not in CHATTER:
            self.outcome.written_resources.add(qualify_resource(request.group, request.resource))
            self._test.note_writers()
        if self.listener is not None:
            self.listener.on_request(target, request)

        is_stream = request.verb == "watch" or record.follows_log or request.subresource in ("exec", "attach")
        step = self.add_to_timeline(str(request)) if target or request.resource not in CHATTER else None
        task = asyncio.current_task()
        self._request_tasks.add(task)
        self.open_streams += is_stream
        self.open_requests += not is_stream
        try:
            yield
        finally:
            self._request_tasks.discard(task)
            self.open_streams -= is_stream
            self.open_requests -= not is_stream
            self._note_end_of_request(request, step, is_stream)
        record.code = request.code
        record.is_conditional = request.verb in ("update", "patch") and _has_resource_version(request.body)
        if request.verb in WRITE_VERBS and (pod := self._find_sender(authorization)):
            containers = self.list_local_containers(pod)
            record.is_restartable = bool(containers) and pod.get_object()["spec"]["restartPolicy"] != "Never"
            if record.is_restartable and self.listener is not None:
                await self.listener.on_local_write(target, pod, containers[0])

    def _find_sender(self, authorization: str) -> StoredObject | None:
        """Return the pod to which the token of a served request is bound, if any."""
        if self.cluster.runtime.local_programs is None:
            return None
        import jwt  # It is slow to import, and only local programs need it.

        try:
            claims = jwt.decode(authorization.removeprefix("Bearer "), options={"verify_signature": False})
        except jwt.InvalidTokenError:
            return None
        return self.cluster.store.get_by_uid(get_nested(claims.get("kubernetes.io"), "pod.uid") or "")

    def list_local_containers(self, pod: StoredObject) -> list[str]:
        runtime = self.cluster.runtime.pods.get(pod.uid)
        attempts = {} if runtime is None else runtime.running
        return [name for name, attempt in attempts.items() if attempt.record.local_rule]

    def _follows_running_pod(self, request: ClientRequest) -> bool:
        if (request.resource, request.subresource) != ("pods", "log"):
            return False
        follow = parse_qs(urlsplit(request.uri).query).get("follow", ["false"])[0]
        pod = self.cluster.store.get(group_resources.PODS, f"{request.namespace}/{request.name}")
        return follow.lower() not in ("false", "0") and pod is not None and _get_state(PODS, pod) == "Running"

    def _note_end_of_request(self, request: ClientRequest, step: int | None, is_stream: bool) -> None:
        has_failed = request.code is None or request.code >= 429
        if step is not None:
            result = f": {request.code or 'no response'}"
            if is_stream and (request.code or 200) < 400:
                result = ""
            self.outcome.timeline[step] = self.outcome.timeline[step]._replace(text=f"{request}{result}")
        if request.resource in CHATTER:
            return
        if request.verb in WRITE_VERBS or (has_failed and not is_stream):
            self._note_activity()  # A client that backs off after an error is not waiting for the cluster.
            return
        poll = identify_poll(request)
        self._reads_since_change[poll] += 1
        self.activity += self._reads_since_change[poll] == 1

    def _note_activity(self) -> None:
        self.activity += 1
        self._reads_since_change.clear()

    def _on_event(self, event: Event) -> None:
        stored = event.stored
        group, plural = stored.group_resource
        if plural in UNRECORDED or group == sim.GROUP:
            return
        is_client = asyncio.current_task() in self._request_tasks
        self.client_changes += is_client
        self._note_activity()
        if event.type == "ADDED":
            self._add_record(stored, is_client)
        record = self.records.get(stored.uid)
        is_replacement = event.type == "ADDED" and plural == "pods"
        if self.outcome.fault_step is not None and (is_client or is_replacement):
            self.outcome.has_reacted = True
        if record is not None:
            self._update_record(record, event)

    def _add_record(self, stored: StoredObject, is_client: bool) -> None:
        owners = [self.records[uid] for uid in stored.owners if uid in self.records]
        creator: Literal["client", "workload", "other"] = "other"
        if is_client:
            creator = "client"
        elif any(owner.creator != "other" for owner in owners):
            creator = "workload"
        record = ObjectRecord(qualify_resource(*stored.group_resource), stored.name, creator)
        if record.resource == PODS and creator != "other":
            owner = stored.owners[0] if creator == "workload" else stored.uid
            if self._targets_by_owner[owner] < MAX_TARGETS_PER_WORKLOAD:
                self._targets_by_owner[owner] += 1
                record.target = f"pod-{self._targets_by_owner.total()}"
            if self.cluster.clock.mode == "Real" or _survives_node(stored.get_object()):
                record.inapplicable.add("node-lost")
            nodes = self.cluster.store.list(group_resources.NODES)  # A test may have added its own.
            if all(node.summarize(reports_free_resources) for node in nodes):  # A board never evicts pods.
                record.inapplicable.add("evicted")
        self.records[stored.uid] = record
        self.outcome.objects.append(record)

    def _update_record(self, record: ObjectRecord, event: Event) -> None:
        stored = event.stored
        has_ttl = record.resource == JOBS and "ttlSecondsAfterFinished" in stored.get_object()["spec"]
        has_failed_owner = any(uid in self.records and self.records[uid].find("Failed") for uid in stored.owners)
        record.is_collected = has_ttl or has_failed_owner or (bool(stored.owners) and record.creator != "client")
        state = "Gone" if event.type == "DELETED" else _get_state(record.resource, stored)
        if record.history and record.state == state:
            return
        step = len(self.outcome.timeline)
        if record.resource in (PODS, JOBS):
            reason = get_nested(stored.get_object(), "status.reason")
            self.add_to_timeline(f"  {record} is {state}" + (f" ({reason})" if reason and state == "Failed" else ""))
        record.history.append(Transition(state, step, self._test.get_line(), self.cluster.clock.now()))
        if record.resource == PODS and self.listener is not None:
            self.listener.on_pod(record, stored)


def _get_state(resource: str, stored: StoredObject) -> State:
    if stored.deleting:
        return "Terminating"
    if resource == PODS:
        phase: State = get_nested(stored.get_object(), "status.phase")
        return phase if phase in ("Running", "Succeeded", "Failed") else "Pending"
    if resource == JOBS:
        conditions = {item["type"] for item in get_conditions(stored.get_object()) if item["status"] == "True"}
        if conditions & {"Failed", "FailureTarget"}:
            return "Failed"
        if "Complete" in conditions:
            return "Succeeded"
    return "Running"


def _has_resource_version(body: object) -> bool:
    return isinstance(body, dict) and bool(get_nested(body, "metadata.resourceVersion"))


def _survives_node(pod: JsonObject) -> bool:
    if any(owner["kind"] in ("StatefulSet", "DaemonSet") for owner in pod["metadata"].get("ownerReferences") or ()):
        return True
    return any(
        toleration.get("key", "") in ("", "node.kubernetes.io/unreachable") and "tolerationSeconds" not in toleration
        for toleration in pod["spec"].get("tolerations") or ()
    )
