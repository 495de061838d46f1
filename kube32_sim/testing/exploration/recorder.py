"""Record what clients and objects do during a run. Everything here runs in the cluster's event loop."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Protocol
from urllib.parse import parse_qs, urlsplit

from kube32_sim.apimachinery import group_resources
from kube32_sim.apimachinery.errors import qualify_resource
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apis import sim
from kube32_sim.apis.core.pod.state import list_all_container_statuses
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.python_api import ClientRequest
from kube32_sim.features.faults.scenario import WRITE_VERBS, WatchFault
from kube32_sim.kubelet.pods.restarts import should_restart
from kube32_sim.kubelet.runtime.interface import iter_containers
from kube32_sim.kubelet.state.pod import EXIT_SIGKILL
from kube32_sim.storage.logs import LogChunk
from kube32_sim.storage.objects import Event, StoredObject
from kube32_sim.testing.exploration.errors import ErrorRecorder
from kube32_sim.testing.exploration.faults import CHATTER, EventNamer, RequestNamer, identify_poll
from kube32_sim.testing.exploration.object_recorder import ObjectRecorder, get_state
from kube32_sim.testing.exploration.observer import COMMAND_LINE_CLIENTS, TestObserver
from kube32_sim.testing.exploration.outcome import (
    AFTER_TEST,
    BEFORE_TEARDOWN,
    PODS,
    DisruptedRequest,
    LoggedError,
    ObjectRecord,
    Outcome,
    RequestRecord,
    Sender,
    TimelineEntry,
)

# Changes to these resources are not recorded and do not count as activity, because the cluster itself keeps changing
# them.
UNRECORDED = (*CHATTER, "nodes", "endpoints", "endpointslices")


class RunListener(Protocol):
    """Is told about the moments at which a fault can be injected."""

    def on_request(self, record: RequestRecord, request: ClientRequest, user: str) -> bool:
        """Handle a request before it is served, and return whether it is disrupted.

        `user` is "" unless the request comes from a local program.
        """

    def on_watch(self) -> WatchFault:
        """Handle the start of a watch, and return how it would end if `on_watch_event` chose one of its events."""

    def on_watch_event(self, target: str) -> bool:
        """Handle an event that a watch is about to send, and return whether the watch ends instead."""

    async def on_local_write(self, target: str, pod: StoredObject, container: str) -> None:
        """Handle a write by a local program that has been applied, before the program gets the response."""

    def on_pod(self, record: ObjectRecord, stored: StoredObject) -> None:
        """Handle a change of a pod's state."""


class Recorder:
    """Fills in an `Outcome`, and knows whether the clients are waiting for the cluster.

    Attributes:
        request_count: The number of requests, apart from those for Events and Leases.
        changed_at: When an object last changed, on the cluster's clock.
        activity: Increases with each change, and each request that is not a repeated poll.
        open_streams: The number of watches, followed logs and exec sessions.
        open_requests: The number of other requests that have not been answered.
    """

    def __init__(
        self, cluster: Cluster, outcome: Outcome, test: TestObserver, errors: ErrorRecorder, *, spares_fixtures: bool
    ) -> None:
        self.cluster = cluster
        self.outcome = outcome
        self.test = test
        self.listener: RunListener | None = None
        self.objects = ObjectRecorder(cluster, outcome, test, self.add_to_timeline)
        self.request_count = 0
        self.changed_at = cluster.clock.now()
        self.activity = 0
        self.open_streams = 0
        self.open_requests = 0
        self._errors = errors
        self._spares_fixtures = spares_fixtures
        self._started_at = cluster.clock.now()
        # The test and a local program run independently, so counting their requests together would give unstable names.
        self._test_namer = RequestNamer()
        self._local_namer = RequestNamer()
        self._requests_by_task: dict[asyncio.Task[object] | None, tuple[ClientRequest, RequestRecord]] = {}
        self._reads_since_change: Counter[tuple[object, ...]] = Counter()
        self._disrupted: dict[tuple[object, ...], DisruptedRequest] = {}
        self._event_namer = EventNamer(outcome.watch_events)
        self._local_senders: set[str] = set()

    def start(self) -> None:
        self.cluster.store.subscribe(self._on_event)
        self.cluster.log_requests().interceptor = self._intercept
        self.cluster.faults.create_watch_fault = self._observe_watch

    @property
    def allows_faults(self) -> bool:
        """Whether what happens now can be the target of a fault."""
        # Never target the period between the test function and its teardown, in which clients finish their work. Its
        # length varies, so a request that one run sends then might not occur in the run that injects the fault.
        return self.test.is_in_body if self._spares_fixtures else self.test.get_line() != BEFORE_TEARDOWN

    @property
    def _is_in_spared_teardown(self) -> bool:
        return self._spares_fixtures and self.test.get_line() == AFTER_TEST

    @property
    def is_watching(self) -> bool:
        """Whether a client has a request open, other than for Events or Leases, which only serve logs and elections."""
        return any(request.resource not in CHATTER for request, _ in self._requests_by_task.values())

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

    def count_waiting_time(self, seconds: float) -> None:
        """Add the seconds that have just passed to `Outcome.waits`, unless the test is calling the code under test."""
        if self.test.is_in_test_code():
            line = self.test.get_line()
            self.outcome.waits[line] = self.outcome.waits.get(line, 0.0) + seconds

    @asynccontextmanager
    async def _intercept(self, request: ClientRequest, authorization: str) -> AsyncIterator[None]:
        if request.group == sim.GROUP:
            yield
            return
        sender = self._find_local_sender(authorization)
        record = self._record_request(request, sender)
        is_stream = request.verb == "watch" or record.is_container_stream or request.subresource == "attach"
        is_listed = (record.target or request.resource not in CHATTER) and not self._is_in_spared_teardown
        step = self.add_to_timeline(str(request)) if is_listed else None
        task = asyncio.current_task()
        self._requests_by_task[task] = request, record
        self.open_streams += is_stream
        self.open_requests += not is_stream
        try:
            yield
        finally:
            del self._requests_by_task[task]
            self.open_streams -= is_stream
            self.open_requests -= not is_stream
            self._note_end_of_request(request, step, is_stream)
        record.code = request.code
        record.is_conditional = request.verb in ("update", "patch") and _has_resource_version(request.body)
        if request.verb in WRITE_VERBS and sender is not None:
            container = self._find_container_to_kill(sender)
            record.is_restartable = container is not None
            if container is not None and self.listener is not None:
                await self.listener.on_local_write(record.target, sender, container)

    def _find_container_to_kill(self, sender: StoredObject) -> str | None:
        """Return the local container that is taken to have sent a request, unless it would not restart."""
        pod = sender.get_object()
        running = self.list_local_containers(sender)
        # A token identifies only the pod. Prefer a regular container, because a sidecar is rarely the code under test.
        for spec in (*pod["spec"]["containers"], *reversed(pod["spec"].get("initContainers") or ())):
            if spec["name"] in running:
                return spec["name"] if should_restart(pod, spec, EXIT_SIGKILL) else None
        return None

    def _record_request(self, request: ClientRequest, sender: StoredObject | None) -> RequestRecord:
        """Name a request that has just arrived, and give the listener the chance to disrupt it."""
        record = RequestRecord("", request.verb, is_local=sender is not None, subject=identify_poll(request))
        record.is_container_stream = request.subresource == "exec" or self._follows_running_pod(request)
        self.request_count += request.resource not in CHATTER
        if self._is_in_spared_teardown:
            return record
        if sender is not None:
            self._follow_logs(sender)
        if request.verb in WRITE_VERBS and request.resource not in CHATTER:
            self.outcome.written_resources.add(qualify_resource(request.group, request.resource))
            # A function that sends a write normally counts as code under test, even in the test's own file. Once a
            # local program has sent a request, that program is the code under test, and such functions are only setup.
            if not self._local_senders:
                self.test.note_writers()
        if self.allows_faults:
            record.target = (self._local_namer if record.is_local else self._test_namer).take_name(request)
        if sender is None and (record.target or request.verb == "watch"):
            record.sender = self.test.identify_sender(is_write=request.verb in WRITE_VERBS)
        elif sender is not None and request.verb == "watch":
            # The stack of a local program cannot be seen, but a program normally watches a resource in only one place.
            containers = sender.get_object()["spec"]["containers"]
            record.sender = Sender(
                str([spec.get(key) for spec in containers for key in ("image", "command", "args", "env")])
            )
        if record.target:
            record.is_own = sender is None and self._is_own_request(request)
            self.outcome.requests.append(record)

        key = _identify_retry(request, record.is_local)
        if self.listener is not None and self.listener.on_request(record, request, _get_user(sender)):
            self._note_disruption(request, record)
        elif key in self._disrupted and self.test.get_line() != AFTER_TEST:
            self._disrupted.pop(key).retry_step = len(self.outcome.timeline)
        return record

    def _is_own_request(self, request: ClientRequest) -> bool:
        """Return whether a request that no local program sent is known to come from the test itself."""
        if request.user_agent.lower().startswith(COMMAND_LINE_CLIENTS):
            return self.test.is_in_test_code() and self.test.is_running_command_line_client()
        return (bool(self._local_senders) and self.test.is_in_test_code()) or self._is_background_write(request)

    def _is_background_write(self, request: ClientRequest) -> bool:
        """Return whether a request is a write by the test's timer or thread, such as a change that the code awaits."""
        return request.verb in WRITE_VERBS and self.test.identify_author() == "test"

    def _note_disruption(self, request: ClientRequest, record: RequestRecord) -> None:
        self.test.disrupted_threads.add(record.sender.thread)
        key = _identify_retry(request, record.is_local)
        if key not in self._disrupted:
            # A failed run is inconclusive if the fault hit a request of the test, as opposed to the code under test. If
            # there is a local program, that is the code under test. Otherwise it may be one of the test's own writes,
            # such as a `kubectl apply`, so only the test's reads and background writes count.
            is_own = record.is_own and (
                request.verb not in WRITE_VERBS or bool(self._local_senders) or self._is_background_write(request)
            )
            self._disrupted[key] = DisruptedRequest(
                request.resource, is_own, line=self.test.get_line(), site=record.sender.site
            )
            self.outcome.disrupted.append(self._disrupted[key])

    def _observe_watch(self) -> WatchFault:
        """Return a fault whose filter sees each event of the watch that the current task is starting."""
        request, record = self._requests_by_task.get(asyncio.current_task(), (None, None))
        opened_at = self.cluster.store.revision

        def on_event(kind: str, stored: StoredObject) -> bool:
            if request is None or record is None or record.is_own or request.resource == "events":
                return False
            # Do not target the events from before the watch was opened. Faults on the watch request already test their
            # loss, and a client that reconnects after a fault must receive them to catch up.
            if stored.revision <= opened_at or not self.allows_faults:
                return False
            state = get_state(qualify_resource(*stored.group_resource), stored)
            target = self._event_namer.take_name(request.resource, kind, stored.uid, stored.revision, state)
            if self.listener is None or not self.listener.on_watch_event(target):
                return False
            self._note_disruption(request, record)
            return True

        fault = WatchFault() if self.listener is None else self.listener.on_watch()
        return replace(fault, before_event=1, event_filter=on_event)

    def _find_local_sender(self, authorization: str) -> StoredObject | None:
        """Return the pod to which a request's token is bound, if the cluster has local programs."""
        if self.cluster.runtime.local_programs is None:
            return None
        import jwt  # It is slow to import, and only local programs need it.

        try:
            claims = jwt.decode(authorization.removeprefix("Bearer "), options={"verify_signature": False})
        except jwt.InvalidTokenError:
            return None
        return self.cluster.store.get_by_uid(get_nested(claims.get("kubernetes.io"), "pod.uid") or "")

    def _follow_logs(self, pod: StoredObject) -> None:
        """Record the errors in the logs of a pod's local programs from now on."""

        def scan(attempt: int, chunk: LogChunk) -> None:
            self._errors.scan_output(chunk.text.decode(errors="replace"))

        if pod.uid not in self._local_senders:
            self._local_senders.add(pod.uid)
            for container, _ in iter_containers(pod.get_object()):
                self.cluster.logs.follow(pod.uid, container["name"], scan)

    def list_local_containers(self, pod: StoredObject) -> list[str]:
        runtime = self.cluster.runtime.pods.get(pod.uid)
        attempts = {} if runtime is None else runtime.running
        return [name for name, attempt in attempts.items() if attempt.record.local_rule]

    def _follows_running_pod(self, request: ClientRequest) -> bool:
        if (request.resource, request.subresource) != ("pods", "log"):
            return False
        follow = parse_qs(urlsplit(request.uri).query).get("follow", ["false"])[0]
        pod = self.cluster.store.get(group_resources.PODS, f"{request.namespace}/{request.name}")
        return follow.lower() not in ("false", "0") and pod is not None and get_state(PODS, pod) == "Running"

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
            # A failed read must not count as a poll. The client is about to sleep before a retry, and the pacer would
            # take that for waiting and skip ahead.
            self._note_activity()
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
        if group == sim.GROUP:
            return
        is_client = asyncio.current_task() in self._requests_by_task
        if is_client and plural == "events" and stored.get_object().get("type") == "Warning":
            text = f"a Warning Event with the reason {stored.get_object().get('reason')}"
            self._errors.add(LoggedError(text, text))
        if is_client and plural not in CHATTER and self.test.get_line() != AFTER_TEST:
            _, request = self._requests_by_task[asyncio.current_task()]
            self.objects.record_write(event, "code" if request.is_local else self.test.identify_author())
        if (
            stored.uid in self._local_senders
            and event.previous
            and _list_crashes(stored) - _list_crashes(event.previous)
        ):
            self._errors.note_exit()
        if plural in UNRECORDED:
            return
        self._note_activity()
        self.changed_at = self.cluster.clock.now()
        if self._is_in_spared_teardown:
            return
        if event.type == "ADDED":
            self.objects.add(stored, is_client=is_client, may_be_target=self.allows_faults)
        record = self.objects.update(event)
        if record is not None and record.resource == PODS and self.listener is not None:
            self.listener.on_pod(record, stored)


def _identify_retry(request: ClientRequest, is_local: bool) -> tuple[object, ...]:
    """Return a key that is equal for a request and its retry. A client may also resume a watch with a list."""
    url = urlsplit(request.uri)
    return (
        is_local,
        "list" if request.verb == "watch" else request.verb,
        url.path,
        *parse_qs(url.query).get("command", ()),
    )


def _list_crashes(pod: StoredObject) -> set[str]:
    """Return the container IDs of the attempts with the exit code of an uncaught Python exception or of a Go panic."""
    # A board reports an exit only in `lastState` if the container is going to restart.
    exits = (
        get_nested(status, path)
        for status in list_all_container_statuses(pod.get_object())
        for path in ("state.terminated", "lastState.terminated")
    )
    return {each.get("containerID", "") for each in exits if each and each.get("exitCode") in (1, 2)}


def _get_user(pod: StoredObject | None) -> str:
    if pod is None:
        return ""
    return f"system:serviceaccount:{pod.namespace}:{pod.get_object()['spec'].get('serviceAccountName', 'default')}"


def _has_resource_version(body: object) -> bool:
    return isinstance(body, dict) and bool(get_nested(body, "metadata.resourceVersion"))
