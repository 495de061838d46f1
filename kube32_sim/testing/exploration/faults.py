"""Name the requests of a run, and derive faults from a run without faults."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import pairwise
from math import inf
from urllib.parse import parse_qs, urlsplit

from kube32_sim.cluster.sync import ClientRequest
from kube32_sim.features.faults.scenario import WRITE_VERBS
from kube32_sim.testing.exploration.outcome import ACTIVE, POD_FAULTS, Fault, ObjectRecord, Outcome, RequestRecord

MAX_REPEATS = 2  # of one poll, between two writes
CHATTER = ("events", "leases")  # Clients write these at times that have nothing to do with their work.
DESCRIPTIONS = {
    "lost-response": "the write is applied, but its response is lost",
    "deleted": "the pod is deleted",
    "close": "the stream ends early",
    "killed": "the program is killed just after this write, and its container restarts",
    "evicted": "the pod is evicted",
    "expire": "the watch falls silent for a second, and then expires",
    "node-lost": "the pod's node is lost",
    "conflict": "the write gets a conflict",
    "500": "the request gets a 500",
    "late": "the watch delivers its events a second late",
    "reset": "the connection is reset",
    "429": "the request gets a 429",
}
"""The faults, most promising first."""


class RequestNamer:
    """Gives requests names such as `get-pods-2` that do not depend on how often a client polls."""

    def __init__(self) -> None:
        self._named: Counter[str] = Counter()
        self._polls: Counter[tuple[object, ...]] = Counter()

    def take_name(self, request: ClientRequest) -> str:
        """Count a request and return its name, or "" if it only repeats earlier ones."""
        kind = "-".join(filter(None, (request.verb, request.resource, request.subresource)))
        if request.resource in CHATTER:
            if self._named[kind] >= MAX_REPEATS:
                return ""
        elif request.verb in WRITE_VERBS:
            self._polls.clear()
        else:
            poll = identify_poll(request)
            self._polls[poll] += 1
            if self._polls[poll] > MAX_REPEATS:
                return ""
        self._named[kind] += 1
        return f"{kind}-{self._named[kind]}"


def identify_poll(request: ClientRequest) -> tuple[object, ...]:
    """Return a key that is equal for reads of the same thing, whatever their resourceVersion or timeout."""
    url = urlsplit(request.uri)
    query = parse_qs(url.query)
    return (request.verb, url.path, *(str(query.get(name)) for name in ("labelSelector", "fieldSelector", "container")))


def derive_faults(outcome: Outcome) -> list[Fault]:
    """Return the faults that apply to a run, most promising first: each kind of fault before any is repeated."""
    requests = sorted(outcome.requests, key=lambda request: request.verb != "create")  # Creates are not idempotent.
    faults = [Fault(request.target, name) for request in requests for name in _list_request_faults(request)]
    for pod in outcome.objects:
        if pod.target:
            faults += _list_pod_faults(pod, outcome)

    seen: Counter[str] = Counter()
    ranks = {}
    for fault in faults:
        seen[fault.name] += 1
        ranks[fault] = (seen[fault.name], list(DESCRIPTIONS).index(fault.name))
    return sorted(faults, key=ranks.__getitem__)


def _list_request_faults(request: RequestRecord) -> Iterator[str]:
    if request.code in (401, 403):  # Faults are injected after authorization.
        return
    yield from ("500", "429", "reset")
    if request.code is not None and request.code >= 400:
        return
    if request.verb in WRITE_VERBS:
        yield "lost-response"
        if request.is_conditional:
            yield "conflict"
        if request.is_restartable:
            yield "killed"
    if request.verb == "watch":
        yield from ("close", "late", "expire")
    if request.follows_log:
        yield "close"


def _list_pod_faults(pod: ObjectRecord, outcome: Outcome) -> Iterator[Fault]:
    durations = {change.state: following.time - change.time for change, following in pairwise(pod.history)}
    for phase in reversed(ACTIVE):
        start = pod.find(phase)
        duration = durations.get(phase, inf)
        if start is None or start.step >= outcome.end_step or duration == 0:
            continue
        target = f"{pod.target}-{phase.lower()}"
        delay = 1.0 if duration == inf else duration / 2
        yield from (Fault(target, name, delay) for name in POD_FAULTS if name not in pod.inapplicable)


def select_stable_faults(first: Sequence[Fault], second: Sequence[Fault]) -> list[Fault]:
    """Return the faults that two runs have in common, in the order of the first."""
    delays = {fault.id: fault.delay for fault in second}
    return [fault._replace(delay=min(fault.delay, delays[fault.id])) for fault in first if fault.id in delays]
