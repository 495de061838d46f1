"""Describe the state of a cluster for the report of a failed test."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import VirtualClock
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.client import EVENTS, PODS
from kube32_sim.cluster.sync.wait import (
    RunningCluster,
    describe_skipped_commands,
    format_event,
    format_local_output,
    format_pod_problems,
    format_section,
    get_event_time,
)
from kube32_sim.features.boards.hints import collect_hints
from kube32_sim.features.request_log import ClientRequest
from kube32_sim.kubelet.runtime import unsimulated
from kube32_sim.kubelet.runtime.explain import list_skipped_commands, list_unused_rules

MIN_POLLS = 3  # identical reads that show that a client is waiting for a change
DUE_HORIZON = 1800.0  # seconds; later timers, such as the expiry of Events, are not what a client waits for
FROZEN_CLOCK_HINT = (
    "the virtual clock stood still with work due, while a client {activity}. "
    'Call advance() or wait_for(), or use clock="ticking" to let time pass by itself.'
)


async def describe_cluster(cluster: RunningCluster, first_request: int, failure: str = "") -> list[str]:
    """Return lines about unready pods, warning Events, rejected requests and container behaviors, if there are any.

    `first_request` is the count of the cluster's request log when the test began. A command that is not run is left
    out if the text of the test's `failure` already mentions it.
    """
    requests = cluster.log_requests().list_requests(after=first_request)
    pods = (await cluster.client.list(PODS)).items
    unready = [pod for pod in pods if not is_ready(pod) and pod.get("status", {}).get("phase") != "Succeeded"]
    events = (await cluster.client.list(EVENTS, field_selector="type=Warning")).items
    events = [event for event in events if not unsimulated.is_notice(event)]
    skipped = {message for pod in pods for message in list_skipped_commands(pod, cluster.runtime)}
    mentioned = [message for message in skipped if message in failure]
    rejections = Counter(
        f"{request}: {request.code} {request.message}" for request in requests if (request.code or 0) >= 400
    )

    lines = []
    if activity := _find_wait_on_frozen_clock(cluster, requests):
        lines.append(f"  hint: {FROZEN_CLOCK_HINT.format(activity=activity)}")
    lines += [f"  hint: {text}" for text in cluster.faults.describe_unused_rules()]
    lines += [f"  hint: {hint}" for hint in collect_hints(cluster.registry.store, unready, cluster.options.profile)]
    lines += [f"  hint: {hint}" for hint in list_unused_rules(cluster.runtime) if hint not in failure]
    problems = format_pod_problems(cluster.registry, pods)
    lines += [_shorten(line, mentioned) for line in problems]
    lines += format_section(
        "warning events", [format_event(event) for event in sorted(events, key=get_event_time)], last=True
    )
    lines += format_section(
        "rejected requests",
        [text if count == 1 else f"{text} (x{count})" for text, count in rejections.items()],
        last=True,
    )
    if "log of the local program" not in failure:
        lines += format_local_output(cluster.runtime)
    lines += describe_skipped_commands(pods, cluster.runtime, "\n".join([failure, *lines]))
    lines += format_section("ContainerBehaviors that match no existing container", _list_unmatched(cluster, pods))
    return lines


def _shorten(line: str, mentioned: Iterable[str]) -> str:
    for message in mentioned:
        line = line.replace(message, "see above")
    return line


def _list_unmatched(cluster: RunningCluster, pods: Sequence[JsonObject]) -> list[str]:
    """Describe the behaviors whose patterns may be mistaken, such as `etl` for the image `etl:1`."""
    sections = ("initContainers", "containers", "ephemeralContainers")
    containers = [(pod, spec) for pod in pods for section in sections for spec in pod["spec"].get(section) or ()]
    if not containers:
        return []
    lines = []
    for behavior in cluster.runtime.behaviors:
        if not any(behavior.matches(pod, spec) for pod, spec in containers):
            patterns = ", ".join(f"{field}={pattern!r}" for field, pattern in behavior.match.items())
            lines.append(f"{behavior.name}: {patterns}")
    return lines


def _find_wait_on_frozen_clock(cluster: RunningCluster, requests: Sequence[ClientRequest]) -> str:
    """Describe how a client waited since the clock last moved, or return "" if no wait can be blamed on the clock."""
    clock = cluster.clock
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
