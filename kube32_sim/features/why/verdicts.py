"""Judge a Service or workload at a glance. The dashboard shows the verdict, and has no rules of its own for it."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cached_property
from math import inf
from typing import Literal

from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, JOBS, NODES, PODS
from kube32_sim.apimachinery.meta import get_conditions, get_nested, is_condition_true
from kube32_sim.apimachinery.output.terminal import format_noun_and_names, pluralize
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import (
    ORDINARY_WAITS,
    is_finished,
    is_ready,
    is_terminating,
    list_container_statuses,
)
from kube32_sim.apis.discovery.endpoints import selects_pods
from kube32_sim.apis.kube32.devices import get_device_name
from kube32_sim.apis.printers import get_columns
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.why import objects, services
from kube32_sim.features.why.diagnosis import describe_finalizer_wait, join_details
from kube32_sim.features.why.past_failures import PastFailures
from kube32_sim.features.why.unknown_nodes import is_out_of_reach
from kube32_sim.storage.objects import HeartbeatRevision, StoredObject

KINDS = (*objects.WORKLOAD_KINDS, "Service")
_SEPARATOR = " · "  # between the reasons in a verdict's text

type Tone = Literal["bad", "waiting", "good", "done"]


@dataclass(frozen=True, slots=True)
class Verdict:
    """How an object is doing.

    Attributes:
        tone: `done` means that the object is neither well nor unwell, like a completed Job.
        text: The reason for the tone, or "" if the headline says it all.
        done: How many of the `total` pods or endpoints serve, or how many completions a Job has reached.
        headline: The first line of `why`.
        superseded: The names of the failed pods that the workload has made up for.
    """

    tone: Tone
    text: str
    done: int = 0
    total: int = 0
    headline: str = ""
    superseded: tuple[str, ...] = ()


class Judge:
    """Judges objects at one point in time, without the pods, nodes and EndpointSlices that the user may not list."""

    def __init__(self, registry: Registry, may_list: Callable[[GroupResource], bool]) -> None:
        self._registry = registry
        self._store = registry.store
        self._may_list = may_list

    def judge(self, kind: str, stored: StoredObject) -> Verdict:
        """Judge an object of one of `KINDS`. For a Service, the caller must refresh computed EndpointSlices first."""
        obj = stored.get_object()
        if kind == "Service" and not self._may_list(ENDPOINT_SLICES):
            verdict = Verdict("done", "Endpoints unknown")
        else:
            verdict = self._judge_service(obj) if kind == "Service" else self._judge_workload(kind, stored)
            verdict = replace(verdict, headline=objects.summarize(self._store, kind, obj))
        if is_terminating(obj):
            verdict = replace(verdict, tone="waiting", text=join_details("Being deleted", describe_finalizer_wait(obj)))
        in_headline = verdict.headline.casefold().split(", ")
        reasons = [reason for reason in verdict.text.split(_SEPARATOR) if reason.casefold() not in in_headline]
        return replace(verdict, text=_SEPARATOR.join(reasons))

    @cached_property
    def _past_failures(self) -> PastFailures:
        return PastFailures(self._store)

    @cached_property
    def _unreachable_nodes(self) -> set[str]:
        nodes = self._store.list_unordered(NODES) if self._may_list(NODES) else ()
        # A heartbeat would have to be decoded first, and differs from its base only in a timestamp.
        bases = (node.base if isinstance(node, HeartbeatRevision) else node for node in nodes)
        return {node.name for node in bases if node.summarize(is_out_of_reach)}

    def _judge_service(self, service: JsonObject) -> Verdict:
        endpoints = services.list_endpoints(self._store, service)
        if service["spec"].get("type") == "ExternalName":
            return Verdict("done", "")
        if not endpoints and get_device_name(service):
            return Verdict("done", "Its Device has no driver pod, and may be idle.")
        # The pods of an unreachable node may still count as ready, although they cannot answer.
        lost = [each.node for each in endpoints if each.node and each.node in self._unreachable_nodes]
        reachable = [each for each in endpoints if each.node not in self._unreachable_nodes] if lost else endpoints
        done = sum(each.serving for each in services.select_usable(service, reachable))
        ports = len(service["spec"].get("ports") or ()) if selects_pods(service) else 0
        counts = {
            f"on unreachable {format_noun_and_names('node', sorted(set(lost)))}": len(lost),
            "not ready": sum(not (each.ready and each.serving) for each in reachable),
            "without the port that a targetPort names": sum(each.ports < ports for each in endpoints),
        }
        text = "; ".join(f"{pluralize(count, 'endpoint')} {problem}" for problem, count in counts.items() if count)
        tone: Tone = "waiting" if text else "good"
        return Verdict(tone if done else "bad", text, done, len(endpoints))

    def _judge_workload(self, kind: str, stored: StoredObject) -> Verdict:
        """Judge a workload by its status, and then by what that omits about its pods."""
        if warnings := objects.describe_missing_controller(self._registry, stored.group_resource, stored.get_object()):
            return Verdict("waiting", warnings[0])
        if kind == "CronJob":
            return self._judge_cron_job(stored)
        reasons: Counter[str] = Counter()
        unreachable = 0
        superseded = []
        for pod in objects.list_dependents(self._store, stored) if self._may_list(PODS) else ():
            if pod.group_resource == PODS:
                node, reason, is_serving, has_ended = pod.summarize(_read_pod)
                if reason and has_ended and self._past_failures.includes_pod(pod.get_object()):
                    superseded.append(pod.name)
                # A board fails a pod that it cannot start. On a Linux node, a failed pod is usually an evicted one.
                elif reason and (not has_ended or self._is_board(node)):
                    reasons[reason] += 1
                unreachable += is_serving and node in self._unreachable_nodes
        obj = stored.get_object()
        verdict = _judge_job(obj) if kind == "Job" else _judge_rollout(kind, obj, unreachable)
        if superseded:
            verdict = replace(verdict, superseded=tuple(superseded))
        if kind == "Job" and verdict.tone == "bad" and self._past_failures.is_earlier_run(stored):
            return replace(verdict, tone="done", text=f"An earlier run{_SEPARATOR}{verdict.text}")
        if not reasons or verdict.tone in ("good", "done"):
            return verdict
        failures = [f"{reason} ({pluralize(count, 'pod')})" for reason, count in sorted(reasons.items())]
        return replace(verdict, tone="bad", text=_SEPARATOR.join([*failures, verdict.text]))

    def _judge_cron_job(self, cron_job: StoredObject) -> Verdict:
        owned = self._store.list_by_owner(cron_job.uid) if self._may_list(JOBS) else ()
        jobs = [item for item in owned if item.group_resource == JOBS and item.namespace == cron_job.namespace]
        latest = max(jobs, key=lambda job: job.get_object()["metadata"]["creationTimestamp"], default=None)
        # An unfinished Job counts too, because its status does not say that its pods are refused.
        if latest is not None and (verdict := self._judge_workload("Job", latest)).tone != "done":
            return Verdict(verdict.tone, f"Latest Job: {verdict.text}")
        is_suspended = cron_job.get_object()["spec"].get("suspend")
        return Verdict("waiting", "Suspended") if is_suspended else Verdict("good", "Scheduled")

    def _is_board(self, name: str) -> bool:
        return (node := self._store.get(NODES, name)) is not None and node.summarize(reports_free_resources)


def list_failing_containers(pod: JsonObject) -> list[str]:
    """Return the names of the containers that are held back, or that have exited with an error."""
    return [
        entry.get("name", "")
        for entry in list_container_statuses(pod.get("status") or {})
        if get_nested(entry, "state.waiting.reason") not in ORDINARY_WAITS
        or get_nested(entry, "state.terminated.exitCode")
    ]


def _read_pod(pod: JsonObject) -> tuple[str, str | None, bool, bool]:
    """Return a pod's node, why it fails in kubectl's words, whether it serves, and whether it has ended."""
    reason = None
    if get_nested(pod, "status.phase") == "Failed" or list_failing_containers(pod):
        reason = build_text_cells("", "Pod", pod)["Status"]
    elif any(condition.get("reason") == "Unschedulable" for condition in get_conditions(pod)):
        reason = "Unschedulable"
    is_leaving = is_terminating(pod)
    node = pod["spec"].get("nodeName", "")
    return node, None if is_leaving else reason, is_ready(pod) and not is_leaving, is_finished(pod)


def build_text_cells(group: str, kind: str, obj: JsonObject) -> dict[str, str]:
    """Return the texts that `kubectl get` prints for an object, by column, without those that age."""
    columns = get_columns(group, kind)
    cells = zip(columns.definitions, columns.cells(obj), strict=True)
    return {column.name: cell for column, cell in cells if isinstance(cell, str)}


def _judge_job(job: JsonObject) -> Verdict:
    total = job["spec"].get("completions", 1)
    done = min(total, get_nested(job, "status.succeeded") or 0)
    for condition in get_conditions(job):
        if condition.get("type") == "Failed" and condition.get("status") == "True":
            return Verdict("bad", condition.get("reason") or "Failed", done, total)
    if is_condition_true(job, "Complete"):
        return Verdict("done", "Complete", done, total)
    return Verdict("waiting", "Suspended" if job["spec"].get("suspend") else "Not finished", done, total)


def _judge_rollout(kind: str, workload: JsonObject, unreachable: int) -> Verdict:
    """Apply the rules of `kubectl rollout status`. `unreachable` pods count as ready, but cannot answer."""
    spec, status = workload["spec"], workload.get("status") or {}
    if kind == "DaemonSet":
        total = status.get("desiredNumberScheduled", 0)
        fields = ("currentNumberScheduled", "updatedNumberScheduled", "numberReady", "numberAvailable")
    else:
        total = spec.get("replicas", 1)
        fields = ("replicas", "updatedReplicas", "readyReplicas", "availableReplicas")
    current, updated, ready, available = (status.get(field, 0) for field in fields)
    old = 0 if kind in objects.REPLICA_KINDS else max(0, current - updated)
    partition = get_nested(spec, "updateStrategy.rollingUpdate.partition") or 0
    to_update = 0 if get_nested(spec, "updateStrategy.type") == "OnDelete" else total - partition
    is_outdated = workload["metadata"].get("generation", 0) > status.get("observedGeneration", inf)
    failure = next((each.get("reason") or each["type"] for each in get_conditions(workload) if _is_failure(each)), "")
    outage = f"{unreachable} on {'an unreachable node' if unreachable == 1 else 'unreachable nodes'}"
    # The first rule that applies decides.
    rules: list[tuple[object, Tone, str]] = [
        (
            not status or is_outdated,
            "waiting",
            "Waiting for the controller",
        ),
        (failure, "bad", failure),
        (unreachable and unreachable >= ready, "bad", f"Down, with {outage}"),
        (spec.get("paused"), "waiting", "Paused"),
        (old and updated < to_update, "waiting", "Rolling out"),
        (old and to_update == total, "waiting", f"Rolling out: {pluralize(old, 'old pod')} left"),
        (available < total and unreachable, "waiting", f"Waiting for {total - available} to be available; {outage}"),
        (available < total, "waiting", f"Waiting for {total - available} to be available"),
        (unreachable, "waiting", f"Available, but {outage}"),
        (kind == "DaemonSet" and not total, "waiting", "No node is eligible"),
        (True, "good", "Available" if total else "No pods desired"),
    ]
    tone, text = next((tone, text) for applies, tone, text in rules if applies)
    return Verdict(tone, text, max(0, ready - unreachable), total)


def _is_failure(condition: JsonObject) -> bool:
    cannot_create = condition.get("type") == "ReplicaFailure" and condition.get("status") == "True"
    return cannot_create or condition.get("reason") == "ProgressDeadlineExceeded"
