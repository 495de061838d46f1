"""Describe the state of a cluster for the report of a failed test."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields
from itertools import islice
from math import ceil, inf

from kube32_sim.apimachinery.clock.process import SETTING
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.client import JOBS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.behaviors import suggest_image_pattern
from kube32_sim.cluster.python_api.wait import (
    describe_skipped_commands,
    format_event,
    format_local_output,
    format_pod_problems,
    format_section,
    list_events,
)
from kube32_sim.features.history.request_log import ClientRequest
from kube32_sim.features.why.hints import PodAdvisor
from kube32_sim.kubelet.runtime import unsimulated
from kube32_sim.kubelet.runtime.explain import list_skipped_commands, list_unused_rules
from kube32_sim.kubelet.runtime.interface import iter_containers

MAX_POD_HINTS = 3  # A report covers all pods, so its first hint need not be about the one that failed the test.
MIN_POLLS = 3  # identical reads that show that a client is waiting for a change
DUE_HORIZON = 1800.0  # seconds; later timers, such as the expiry of Events, are not what a client waits for
FROZEN_CLOCK_HINT = (
    "the virtual clock stood still with work due, while a client {activity}. "
    'Call advance() or wait_for(), or use clock="ticking" to let time pass by itself.'
)
MAX_RUSHED_INTERVAL = 0.05  # mean seconds between reads that can be explained without any sleep
# A mocked sleep reaches neither the request log nor the shared clock, so only the number of reads can suggest one. On
# that clock, few tests mock a sleep, so it takes as many as a retry loop makes.
MIN_SHARED_CLOCK_POLLS = 10
RUSH_WINDOW = 5.0  # seconds before a failure; earlier reads were followed by an advance or by other work
RUSHED_POLLS_HINT = "a client repeated a read ({request}) while almost no cluster time passed, and work was due."
MOCKED_SLEEP_REMEDY = (
    " If the test has mocked a sleep, give that mock side_effect=kube32.advance, or side_effect=kube32.aio.advance for "
    "asyncio.sleep."
)
MIN_WAIT = 3.0  # real seconds after which a client that keeps reading is taken to wait for a container to finish
SLOW_CLOCK_HINT = (
    "a container runs for {duration}, but only {waited} passed, because the clock does not skip ahead while your own "
    "code polls or watches. To speed it up, use --clock-speed {speed}"
)
MIN_CLOCK_DIFFERENCE = 2.0  # seconds between the cluster's clock and the system's that can explain a failure
LEASE_AGE_HINT = (
    "a client has read Leases, and the cluster's clock is {difference} {direction} the system's, so an age that is "
    "computed from datetime.now() is wrong. To put that code on the cluster's clock, set `kube32_clock = shared`"
)
TIMERS_HINT = (
    "the cluster's clock skipped time beside a thread or task of the test, but their own sleeps and timers were not "
    f"skipped. To skip those too, use the pytest setting {SETTING}"
)
RUNS_HINT = (
    "each of {count} pods used only runs[0] of {behavior}, because runs counts the restarts of one pod, or the pods of "
    "one Job. To treat separate pods differently, select each with labels= or command=, or call set_behavior again "
    "once the first has started. If one blocking call creates them all, do that in a thread, after "
    'kube32.wait_for("pods", "condition=Ready", timeout="5s")'
)
_REQUEST_FIELDS = ", ".join(field.name for field in fields(ClientRequest))
# These mistakes in using the fixture make Python itself raise an error, whose message the fixture cannot change. So the
# report adds a hint when the text of a failure matches.
PYTHON_ERROR_HINTS = {
    r"(?s)\.requests\b(?!\().*'method' object|'ClientRequest' object has no attribute": (
        'requests is a method, as in [r.name for r in kube32.requests() if r.verb == "delete"]; '
        f"a request has {_REQUEST_FIELDS}"
    ),
    # The official client returns a dict from some calls too, so the failing function itself must have asked the
    # fixture. pytest separates the functions of a traceback with a line that begins with "_ _".
    r"(?s)kube32\w*\.(aio\.)?(get|list|create|apply|patch|wait_for|assert_object)\((?:(?!\n_ _).)*"
    r"('(dict|list)' object has no attribute '(metadata|spec|status)'|list indices must be integers)": (
        'the fixture returns dicts, as in kube32.get("job/etl")["status"], and wait_for and apply return a list of '
        'them, as in kube32.wait_for("job/etl", "condition=Failed")[0]["status"]'
    ),
    r"(?s)await kube32\.(?!aio).*(can't be used in 'await' expression|can't be awaited)": (
        "the fixture's methods block; their awaitable versions are on aio, as in await kube32.aio.wait_for(...)"
    ),
}

Container = tuple[JsonObject, JsonObject]  # a pod, and the spec of one of its containers


async def describe_cluster(engine: Engine, first_request: int, failure: str = "") -> list[str]:
    """Return lines about unready pods, what is due next, warning Events, rejected requests, faults and behaviors.

    `first_request` is the count of the cluster's request log when the test began. A command that is not run is left
    out if the text of the test's `failure` already mentions it.
    """
    requests = engine.history.log_requests().list_requests(after=first_request)
    pods = (await engine.client.list(PODS)).items
    events = await list_events(engine)
    events = [event for event in events if event.get("type") == "Warning" and not unsimulated.is_notice(event)]
    skipped = {message for pod in pods for message in list_skipped_commands(pod, engine.runtime, is_suspect=True)}
    mentioned = [message for message in skipped if message in failure]
    rejections = Counter(
        f"{request}: {request.code} {request.message}" for request in requests if (request.code or 0) >= 400
    )

    # Also look at the pods in create requests, because code that runs a pod has usually deleted it again by now.
    launched = _list_containers(_list_created_pods(requests))
    containers = [*_list_containers(pods), *launched]

    usage_hints = _iter_usage_hints(engine, failure, requests, launched=launched, containers=containers)
    lines = [f"  hint: {hint}" for hint in usage_hints]
    problems = format_pod_problems(engine.registry, engine.runtime, pods)
    lines += [_shorten(line, mentioned) for line in problems]
    forecast, commands = engine.loops.create_forecast(), engine.address.build_commands()
    advisor = PodAdvisor(engine.registry, engine.options, engine.scheduler, forecast, commands)
    lines += [f"  hint: {hint}" for hint in islice(advisor.iter_hints(pods), MAX_POD_HINTS)]
    lines += await _describe_upcoming(engine, pods)
    lines += format_section("warning events", [format_event(event) for event in events], last=True)
    lines += format_section(
        "rejected requests",
        [text if count == 1 else f"{text} (x{count})" for text, count in rejections.items()],
        last=True,
    )
    faults = [f"{rule}: {pluralize(count, 'request')}" for rule, count in engine.faults.injections.items()]
    lines += format_section("injected API faults", faults, last=True)
    if "log of the local program" not in failure:
        lines += format_local_output(engine.runtime)
    logs_read = {(each.namespace, each.name) for each in requests if (each.verb, each.subresource) == ("get", "log")}
    logs_read |= engine.history.log_requests().logs_read
    lines += describe_skipped_commands(
        pods,
        engine.runtime,
        "\n".join([failure, *lines]),
        is_suspect=lambda pod: (pod["metadata"]["namespace"], pod["metadata"]["name"]) in logs_read,
    )
    unmatched = _list_unmatched(engine, containers)
    lines += format_section("ContainerBehaviors that match no existing container", unmatched)
    return lines


def _iter_usage_hints(
    engine: Engine,
    failure: str,
    requests: Sequence[ClientRequest],
    *,
    launched: Sequence[Container],
    containers: Sequence[Container],
) -> Iterator[str]:
    """Yield the hints about mistakes in how the test uses the fixture, its clock and its rules."""
    yield from (hint for pattern, hint in PYTHON_ERROR_HINTS.items() if re.search(pattern, failure))
    yield from _describe_unused_runs(engine, launched)
    if "was not met within" not in failure and (hint := _describe_slow_clock(engine, requests, containers)):
        yield hint
    if lease_hint := _describe_clock_difference(engine, requests):
        yield lease_hint
    if engine.programs.has_skipped_timers:
        yield TIMERS_HINT
    rushed_read = _find_rushed_polls(engine, requests)
    if activity := _find_wait_on_frozen_clock(engine, requests):
        yield FROZEN_CLOCK_HINT.format(activity=activity) + (MOCKED_SLEEP_REMEDY if rushed_read else "")
    elif rushed_read:
        yield RUSHED_POLLS_HINT.format(request=rushed_read) + MOCKED_SLEEP_REMEDY
    yield from engine.faults.describe_unused_rules()
    yield from list_unused_rules(engine.runtime)


async def _describe_upcoming(engine: Engine, pods: Sequence[JsonObject]) -> list[str]:
    """Return a section on what is due next, and the hints about failed nodes."""
    nodes = (await engine.client.list(NODES)).items
    jobs = (await engine.client.list(JOBS)).items
    forecast = engine.loops.create_forecast()
    if forecast is None:
        return []
    hints = [f"  hint: {hint}" for hint in forecast.explain_failures(nodes, engine.address.build_commands())]
    return [*format_section("due next", forecast.describe(nodes=nodes, jobs=jobs, pods=pods)), *hints]


def _shorten(line: str, mentioned: Iterable[str]) -> str:
    for message in mentioned:
        line = line.replace(message, "see above")
    return line


def _list_created_pods(requests: Iterable[ClientRequest]) -> Iterator[JsonObject]:
    """Yield the pods that clients have created, as they sent them."""
    for request in requests:
        is_created = (request.verb, request.resource, request.subresource, request.code) == ("create", "pods", "", 201)
        if is_created and request.body:
            metadata = {**request.body.get("metadata", {}), "namespace": request.namespace}
            yield {**request.body, "metadata": metadata}


def _list_containers(pods: Iterable[JsonObject]) -> list[Container]:
    return [(pod, spec) for pod in pods for spec, _ in iter_containers(pod)]


def _list_unmatched(engine: Engine, containers: Sequence[Container]) -> list[str]:
    """Describe the behaviors whose patterns may be mistaken, such as `etl` for the image `etl:1`."""
    images = [spec.get("image", "") for _, spec in containers]
    lines = []
    for behavior in engine.runtime.behaviors if containers else ():
        if any(behavior.matches(pod, spec, engine.runtime.get_node_labels(pod)) for pod, spec in containers):
            continue
        line = behavior.display_name
        if remedy := suggest_image_pattern(behavior.match, images):
            line += f": {remedy}"
        lines.append(line)
    return lines


def _describe_unused_runs(engine: Engine, launched: Iterable[Container]) -> Iterator[str]:
    """Yield a hint for each behavior whose later `runs` seem to be meant for a launcher's next pod."""
    counts: Counter[tuple[str, str]] = Counter()
    for pod, spec in launched:
        behavior = engine.runtime.find_behavior(pod, spec)
        if behavior is not None and len(behavior.runs) > 1 and pod["spec"].get("restartPolicy") == "Never":
            counts[behavior.display_name, spec["name"]] += 1
    return (RUNS_HINT.format(count=count, behavior=name) for (name, _), count in counts.items() if count > 1)


def _describe_slow_clock(engine: Engine, requests: Sequence[ClientRequest], containers: Iterable[Container]) -> str:
    """Return a hint if a client gave up on a container that needed more time on the ticking clock, or else ""."""
    clock = engine.clock
    reads = [request for request in requests if request.verb in ("get", "list", "watch")]
    is_waiting = len(reads) >= MIN_POLLS or any(request.verb == "watch" for request in reads)
    if clock.mode != "Ticking" or not is_waiting:
        return ""
    waited = clock.now() - reads[0].time
    durations = [seconds for container in containers for seconds in _list_durations(engine, *container)]
    longest = max((seconds for seconds in durations if seconds < inf), default=0.0)
    if not MIN_WAIT * clock.speed <= waited < longest:
        return ""
    # Suggest a speed at which the container ends within one real second, which is well before the client gives up.
    speed = ceil(longest)
    return SLOW_CLOCK_HINT.format(duration=format_duration(longest), waited=format_duration(round(waited)), speed=speed)


def _describe_clock_difference(engine: Engine, requests: Iterable[ClientRequest]) -> str | None:
    """Return a hint if a client may have compared a Lease with the system time, which the cluster's clock has left."""
    has_read_leases = any(request.resource == "leases" and request.verb in READ_VERBS for request in requests)
    lead = engine.clock.now() - RealClock().now()
    if not has_read_leases or engine.clock.mode == "Shared" or abs(lead) < MIN_CLOCK_DIFFERENCE:
        return None
    direction = "ahead of" if lead > 0 else "behind"
    return LEASE_AGE_HINT.format(difference=format_duration(round(abs(lead))), direction=direction)


def _list_durations(engine: Engine, pod: JsonObject, spec: JsonObject) -> list[float]:
    """Return the seconds that a container's behavior gives to its runs, or else those that its command sleeps."""
    behavior = engine.runtime.find_behavior(pod, spec)
    described = [run.duration for run in behavior.runs if run.duration is not None] if behavior else []
    command = " ".join((*(spec.get("command") or ()), *(spec.get("args") or ())))
    return described or [float(seconds) for seconds in re.findall(r"\bsleep (\d+)\b", command)]


def _find_wait_on_frozen_clock(engine: Engine, requests: Sequence[ClientRequest]) -> str:
    """Describe how a client waited since the clock last moved, or return "" if no wait can be blamed on the clock."""
    clock = engine.clock
    if not isinstance(clock, VirtualClock) or clock.speed:
        return ""
    if clock.get_next_event_time() > clock.now() + DUE_HORIZON:
        return ""
    reads = Counter(
        str(request) for request in requests if request.time == clock.now() and request.verb in ("get", "list")
    )
    for request, count in reads.most_common(1):
        if count >= MIN_POLLS:
            return f"kept polling ({request}, {count} times)"
    watches = (request for request in requests if request.time == clock.now() and request.verb == "watch")
    return next((f"waited for changes ({request})" for request in watches), "")


def _find_rushed_polls(engine: Engine, requests: Sequence[ClientRequest]) -> str | None:
    """Return a read that a client has just repeated without pauses while work was due, as under a mocked sleep."""
    clock = engine.clock
    if not isinstance(clock, VirtualClock):
        return None
    times_by_read: defaultdict[str, list[float]] = defaultdict(list)
    for request in requests:
        if request.verb in ("get", "list") and request.time >= clock.now() - RUSH_WINDOW:
            times_by_read[str(request)].append(request.time)
    min_polls = MIN_SHARED_CLOCK_POLLS if clock.mode == "Shared" else MIN_POLLS
    for read, times in times_by_read.items():
        if len(times) < min_polls:
            continue
        # Leave out the first interval, in which a client may have imported its models.
        mean_interval = (times[-1] - times[1]) / (len(times) - 2)
        # The clock has ticked on while pytest prepared its report, so the work may be done by now.
        was_work_due = clock.last_work_time > times[-1] or clock.has_work_due(clock.now() + DUE_HORIZON)
        if mean_interval < MAX_RUSHED_INTERVAL and was_work_due:
            return read
    return None
