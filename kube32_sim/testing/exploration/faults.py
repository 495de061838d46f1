"""Name the requests of a run, and derive faults from a run without faults."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from math import inf
from typing import NamedTuple
from urllib.parse import parse_qs, urlsplit

from kube32_sim.cluster.python_api import ClientRequest
from kube32_sim.features.faults.scenario import WRITE_VERBS
from kube32_sim.testing.exploration.outcome import (
    ACTIVE,
    CONNECTION_ERROR,
    POD_FAULTS,
    PODS,
    Fault,
    ObjectRecord,
    Outcome,
    RequestRecord,
    State,
)

# Identical reads between two writes are a poll, and only this many of them become targets of faults. The same number
# limits the targets among similar watch events, and among requests for Events and Leases.
MAX_REPEATS = 2
# Clients write Events and Leases at times that have nothing to do with their work, so only the first few requests for
# these resources become targets of faults.
CHATTER = ("events", "leases")
# Faults with a higher cost are tried later. The cost is multiplied by this factor if the fault's target, such as a
# request for Events, seldom reveals a bug that other targets do not.
MINOR_TARGET_FACTOR = 2
# These faults found every defect in a trial on eight projects. They come first even if an earlier test has tried them,
# because often only one of several tests that use the same code shows its bug.
PRODUCTIVE_KINDS = ("close", "close-before", "expire", "expire-before", "silent", "conflict")


class FaultKind(NamedTuple):
    """What is known about all faults with one name.

    Attributes:
        cost: Roughly how many runs of this kind find as much as one run of the most productive kind.
        status: The error that the client receives, if it receives one.
    """

    description: str
    cost: int
    status: int | None = None


KINDS = {
    "lost-response": FaultKind("the write is applied, but its response is lost", 1, CONNECTION_ERROR),
    "deleted": FaultKind("the pod is deleted", 1),
    "evicted": FaultKind("the pod is evicted", 1),
    "expire-before": FaultKind("the watch falls silent just before this event, and then expires", 1, 410),
    "node-lost": FaultKind("the pod's node is lost", 1),
    "close": FaultKind("the stream ends early", 1),
    "killed": FaultKind("the program is killed just after this write, and its container restarts", 1),
    "conflict": FaultKind("the write gets a conflict", 1, 409),
    "expire": FaultKind("the watch falls silent for a second, and then expires", 1, 410),
    "silent": FaultKind("the log falls silent, like a dead connection", 1, CONNECTION_ERROR),
    "500": FaultKind("the request gets a 500", 1, 500),
    "close-before": FaultKind("the watch closes just before this event", 2),
    "late": FaultKind("the watch delivers its events a second late", 3),
    "outage": FaultKind("all of the client's requests fail for five seconds", 3, CONNECTION_ERROR),
    "reset": FaultKind("the connection is reset", 15, CONNECTION_ERROR),
    "429": FaultKind("the request gets a 429", 15, 429),
}
"""The kinds of fault by name. Of two with the same cost, the earlier one is tried first."""


def describe(fault: Fault) -> str:
    if fault.name == "conflict" and fault.target.startswith("create-"):
        return "the create gets a conflict over a ResourceQuota"
    return KINDS[fault.name].description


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


class EventNamer:
    """Gives the events of watches names such as `watch-pods-deleted-1`, and appends each new name to a list."""

    def __init__(self, names: list[str]) -> None:
        self._names = names
        self._by_event: dict[tuple[str, int], str] = {}
        self._counts: Counter[str] = Counter()
        self._states: dict[str, State] = {}

    def take_name(self, resource: str, kind: str, uid: str, revision: int, state: State) -> str:
        """Count an event and return its name, which is the same for all watches that get the event.

        An event that shows an object in a new state is named after that state, as in `watch-pods-succeeded-1`, because
        the number of status updates before it varies.
        """
        if (kind, revision) not in self._by_event:
            previous = self._states.get(uid, "Pending" if resource == PODS else "Running")
            self._states[uid] = state
            change = state if kind == "MODIFIED" and state != previous else kind
            name = f"watch-{resource}-{change.lower()}"
            self._counts[name] += 1
            self._names.append(f"{name}-{self._counts[name]}")
            self._by_event[kind, revision] = self._names[-1]
        return self._by_event[kind, revision]


def identify_poll(request: ClientRequest) -> tuple[object, ...]:
    """Return a key that is equal for reads of the same thing, whatever their resourceVersion or timeout."""
    url = urlsplit(request.uri)
    query = parse_qs(url.query)
    parameters = ("labelSelector", "fieldSelector", "container", "command")
    return (request.verb, url.path, *(str(query.get(name)) for name in parameters))


def derive_faults(outcome: Outcome) -> list[Fault]:
    """Return the faults that apply to a run, in the order that `prioritize` starts from.

    Each distinct stream is ended first, because in trials on real projects most bugs needed a stream that ends. After
    that, each kind of fault is tried once for each verb and resource before any is repeated. Within such a round the
    kinds take turns, and those with a low cost get more turns.
    """
    repeats: Counter[tuple[object, ...]] = Counter()
    turns: Counter[tuple[int, str]] = Counter()
    ranks = {}
    for fault, is_minor in sorted(_list_faults(outcome), key=lambda candidate: candidate[1]):
        subject = (fault.prefix, _strip_number(fault.target), fault.name)
        repeats[subject] += 1
        round_number = repeats[subject]
        turns[round_number, fault.name] += 1
        cost = KINDS[fault.name].cost * (MINOR_TARGET_FACTOR if is_minor else 1)
        ranks[fault] = (round_number, turns[round_number, fault.name] * cost, list(KINDS).index(fault.name))
    ranked = sorted(ranks, key=ranks.__getitem__)
    return list(dict.fromkeys([*_select_stream_endings(ranked, outcome), *ranked]))


def prioritize(faults: Iterable[Fault], tried: Iterable[Fault]) -> list[Fault]:
    """Order faults: stream endings and conflicts, then those not yet `tried` at their call site, and then the rest."""

    def identify(fault: Fault) -> tuple[object, ...]:
        return fault.is_local, fault.site, _strip_number(fault.target), fault.name

    known = set(map(identify, tried))

    def rank(fault: Fault) -> int:
        if fault.name in PRODUCTIVE_KINDS:
            return 0
        return 2 if identify(fault) in known else 1

    return sorted(faults, key=rank)


def _select_stream_endings(faults: Sequence[Fault], outcome: Outcome) -> Iterable[Fault]:
    """Return a fault that ends each distinct stream, except for the test's own streams, which reveal no bug."""
    requests = {(request.target, request.is_local): request for request in outcome.requests}
    endings: dict[object, Fault] = {}
    for fault in faults:
        if fault.name == "close" and not (request := requests[fault.target, fault.is_local]).is_own:
            endings.setdefault((request.is_local, request.subject), fault)
    # A watch that a spared fixture has opened, such as an operator's, can be reached only through its events.
    closed = tuple(f"{_strip_number(fault.target)}-" for fault in endings.values())
    for fault in faults:
        if fault.name == "expire-before" and not fault.target.startswith(closed):
            endings.setdefault(fault.target.rsplit("-", 2)[0], fault)
    return endings.values()


def _strip_number(target: str) -> str:
    return "-".join(word for word in target.split("-") if not word.isdecimal())


def _list_faults(outcome: Outcome) -> Iterator[tuple[Fault, bool]]:
    """Yield each fault, and whether its target is a minor one. The more promising targets of a kind come first."""
    local_targets = {request.target for request in outcome.requests if request.is_local}
    # A create is the hardest request to retry, because it is not idempotent. The other writes come next.
    for request in sorted(outcome.requests, key=lambda item: (item.verb != "create", item.verb not in WRITE_VERBS)):
        prefix = "test-" if not request.is_local and request.target in local_targets else ""
        is_minor = request.is_own or "-events-" in request.target
        for name in _list_request_faults(request):
            yield (
                Fault(request.target, name, is_local=request.is_local, prefix=prefix, site=request.sender.site),
                is_minor,
            )
    for event in _select_events(outcome.watch_events):
        yield Fault(event, "expire-before"), False
        yield Fault(event, "close-before"), False
    for pod in outcome.objects:
        if pod.target:
            yield from ((fault, fault.target.endswith("pending")) for fault in _list_pod_faults(pod, outcome))


def _select_events(events: Sequence[str]) -> list[str]:
    """Return the first few and the last event of each type and resource.

    Deletions come first, because they are the only change that a new list does not show as an object.
    """
    groups: dict[str, list[str]] = {}
    for event in sorted(events, key=lambda event: "-deleted-" not in event):
        groups.setdefault(_strip_number(event), []).append(event)
    return [event for group in groups.values() for event in dict.fromkeys([*group[:MAX_REPEATS], group[-1]])]


def _list_request_faults(request: RequestRecord) -> Iterator[str]:
    if request.code in (401, 403):
        # The server authorizes a request before it evaluates fault rules, so no rule would reach this one.
        return
    yield from ("500", "429", "reset", "outage")
    if request.code is not None and request.code >= 400:
        return
    if request.is_container_stream:
        yield from ("close", "silent") if "-pods-log-" in request.target else ("close",)
    elif request.verb in WRITE_VERBS:
        yield "lost-response"
        if request.is_conditional or _strip_number(request.target) == "create-pods":
            yield "conflict"
        if request.is_restartable:
            yield "killed"
    elif request.verb == "watch":
        yield from ("close", "late", "expire")


def _list_pod_faults(pod: ObjectRecord, outcome: Outcome) -> Iterator[Fault]:
    durations = {change.state: following.time - change.time for change, following in pairwise(pod.history)}
    related = (request for request in outcome.requests if "-pods-" in request.target or "-jobs-" in request.target)
    site = " ".join(sorted({request.sender.site for request in related}))
    for phase in reversed(ACTIVE):
        start = pod.find(phase)
        duration = durations.get(phase, inf)
        if start is None or start.step >= outcome.end_step or duration == 0:
            continue
        target = f"{pod.target}-{phase.lower()}"
        delay = 1.0 if duration == inf else duration / 2
        yield from (Fault(target, name, delay, site=site) for name in POD_FAULTS if name not in pod.inapplicable)


def select_stable_faults(first: Sequence[Fault], second: Sequence[Fault]) -> list[Fault]:
    """Return the faults that two runs have in common, in the order of the first."""
    delays = {fault.id: fault.delay for fault in second}
    return [fault._replace(delay=min(fault.delay, delays[fault.id])) for fault in first if fault.id in delays]
