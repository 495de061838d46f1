"""Compute PodDisruptionBudget status with the rules and messages of kube-controller-manager.

Follows `pkg/controller/disruption` of Kubernetes 1.36.

For each eviction, the API server decrements `disruptionsAllowed` and records the pod in `disruptedPods` until this
controller recounts.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from operator import attrgetter
from typing import NamedTuple

from kube32_controllers.common.util.pod_conditions import with_condition
from kube32_controllers.common.util.pod_control import resolve_int_or_percent
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.errors import qualify_resource
from kube32_sim.apimachinery.meta import get_annotations, get_controller_of, get_namespaced_name
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.selectors import LabelSelector, compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.autoscaling.scale import to_scale
from kube32_sim.apis.core.pod.state import is_ready, is_terminating
from kube32_sim.apis.kube32 import RESTORE_FROM
from kube32_sim.apis.printers.access import format_go_selector
from kube32_sim.client import BUDGETS, DEPLOYMENTS, PODS, REPLICA_SETS, REPLICATION_CONTROLLERS, STATEFUL_SETS, Resource
from kube32_sim.client.runtime.controller import (
    Controller,
    Emit,
    Lister,
    ReconcileResult,
    Update,
    build_object_reference,
)
from kube32_sim.client.runtime.groups import Scope
from kube32_sim.client.runtime.lister import prefetch_summaries
from kube32_sim.storage.objects import StoredObject

COMPONENT = "controllermanager"
DELETION_TIMEOUT = 120.0  # seconds until an evicted pod that was not deleted counts as healthy again
_SCALABLE_RESOURCES = (DEPLOYMENTS, REPLICA_SETS, STATEFUL_SETS, REPLICATION_CONTROLLERS)
_UNMANAGED_MESSAGE = (
    "Pods selected by this PodDisruptionBudget (selector: {}) were found to be unmanaged. As a result, the status of "
    "the PDB cannot be calculated correctly, which may result in undefined behavior. To account for these pods please "
    'set ".spec.minAvailable" field of the PDB to an integer value.'
)


class Owner(NamedTuple):
    """A reference to an object's controller."""

    api_version: str
    kind: str
    name: str
    uid: str


_intern_owner = lru_cache(maxsize=1024)(Owner)  # The summaries of sibling pods share one tuple.


class PodSummary(NamedTuple):
    """The attributes of a pod that budgets depend on. `moving` is true if a Checkpoint is moving the pod.

    One summary can stand for `number` pods that differ only in their names, of which it has the first.
    """

    name: str
    ready: bool
    terminating: bool
    moving: bool
    owner: Owner | None
    number: int = 1


def summarize_pod(pod: JsonObject) -> PodSummary:
    return PodSummary(
        name=pod["metadata"]["name"],
        ready=is_ready(pod),
        terminating=is_terminating(pod),
        moving=RESTORE_FROM in get_annotations(pod),
        owner=_find_owner(pod),
    )


def _classify_pod(stored: StoredObject) -> PodSummary:
    return stored.summarize(summarize_pod)._replace(name="")


def _list_summaries(budget: JsonObject, lister: Lister) -> list[PodSummary]:
    """Summarize a budget's pods in order of name. Only those in `disruptedPods` need a summary of their own."""
    groups = lister.group(_get_scope(budget), _classify_pod)
    disrupted = (budget.get("status") or {}).get("disruptedPods") or ()
    keys = {f"{budget['metadata']['namespace']}/{name}" for name in disrupted}
    samples = [*groups.iter_samples(without=keys), *((groups[key], 1) for key in keys if key in groups)]
    pods = (stored.summarize(summarize_pod)._replace(number=number) for stored, number in samples)
    return sorted(pods, key=attrgetter("name"))


def _get_scope(budget: JsonObject) -> Scope:
    return Scope(PODS, budget["metadata"]["namespace"], selector=_parse_selector(budget))


def _find_owner(obj: JsonObject) -> Owner | None:
    owner = get_controller_of(obj)
    return None if owner is None else _intern_owner(owner["apiVersion"], owner["kind"], owner["name"], owner["uid"])


class ControllerScale(NamedTuple):
    """The UID and desired replica count of the workload that manages a pod.

    If the pod's ReplicaSet belongs to a Deployment, the workload is that Deployment.
    """

    uid: str
    replicas: int


ScaleByUid = Mapping[str, ControllerScale | str]  # a scale or an error message for each existing controller


class ExpectedCounts(NamedTuple):
    """The number of pods that a PodDisruptionBudget expects, and how many of them must be healthy.

    `unmanaged` is true if the counts were derived from the pods' controllers and a selected pod has no controller.
    """

    pods: int
    healthy: int
    unmanaged: bool = False


class UnknownScaleError(Exception):
    """The desired replica count of a pod's controller cannot be determined."""


def reconcile_budget(budget: JsonObject, pods: Sequence[PodSummary], scales: ScaleByUid, now: float) -> ReconcileResult:
    """Compute the status update and events for a PodDisruptionBudget, given the pods that it selects."""
    reference = build_object_reference("policy/v1", "PodDisruptionBudget", budget)
    old = budget.get("status") or {}
    disrupted, requeue_at = build_disrupted_pod_map(pods, old.get("disruptedPods") or {}, now)
    events = [] if pods else [Emit(reference, "Normal", "NoPods", "No matching pods found", COMPONENT)]
    try:
        expected = count_expected_pods(budget["spec"], pods, scales)
    except UnknownScaleError as error:
        message = f"Failed to calculate the number of expected pods: {error}"
        events.append(Emit(reference, "Warning", "CalculateExpectedPodCountFailed", message, COMPONENT))
        status = _build_fail_safe_status(old, str(error), now)
        requeue_at = None
    else:
        if expected.unmanaged:
            message = _UNMANAGED_MESSAGE.format(format_go_selector(budget["spec"]["selector"]))
            events.append(Emit(reference, "Warning", "UnmanagedPods", message, COMPONENT))
        healthy = sum(pod.number for pod in pods if pod.ready and not pod.terminating and pod.name not in disrupted)
        status = calculate_status(budget, expected, healthy, disrupted, now)
    if status == old:
        return ReconcileResult(tuple(event for event in events if event.type == "Warning"), requeue_at)
    update = Update(BUDGETS, reference["namespace"], {**budget, "status": status}, "status")
    return ReconcileResult((update, *events), requeue_at)


def build_disrupted_pod_map(
    pods: Iterable[PodSummary], recorded: Mapping[str, str], now: float
) -> tuple[dict[str, str], float | None]:
    """Return the `disruptedPods` entries that still apply, and the time at which the first one expires.

    An entry is dropped after `DELETION_TIMEOUT`, or once its pod is deleted, terminating or being moved by a
    Checkpoint. The time is None if no entries remain.
    """
    disrupted = {}
    due = []
    for pod in pods:
        name = pod.name
        if name not in recorded or pod.terminating or pod.moving:
            continue
        until = parse_time(recorded[name]) + DELETION_TIMEOUT
        if until > now:
            disrupted[name] = recorded[name]
            due.append(until)
    return disrupted, min(due, default=None)


def count_expected_pods(spec: JsonObject, pods: Sequence[PodSummary], scales: ScaleByUid) -> ExpectedCounts:
    """Return how many pods the budget expects in total, and how many of them must be healthy.

    The total is the number of selected pods if minAvailable is an integer. For a percentage or maxUnavailable, it is
    the sum of the replicas of the pods' controllers. Both counts are 0 if neither field is set.
    """
    max_unavailable = spec.get("maxUnavailable")
    min_available = spec.get("minAvailable")
    if max_unavailable is not None:
        count, unmanaged = compute_expected_scale(pods, scales)
        unavailable = resolve_int_or_percent(max_unavailable, count, up=True)
        return ExpectedCounts(pods=count, healthy=max(0, count - unavailable), unmanaged=unmanaged)
    if isinstance(min_available, str):
        count, unmanaged = compute_expected_scale(pods, scales)
        healthy = resolve_int_or_percent(min_available, count, up=True)
        return ExpectedCounts(pods=count, healthy=healthy, unmanaged=unmanaged)
    if min_available is None:
        return ExpectedCounts(pods=0, healthy=0)
    return ExpectedCounts(pods=sum(pod.number for pod in pods), healthy=min_available)


def compute_expected_scale(pods: Iterable[PodSummary], scales: ScaleByUid) -> tuple[int, bool]:
    """Return the total replicas of the pods' controllers, and whether any pod has no controller.

    Raise `UnknownScaleError` if `scales` has no replica count for one of the controllers.
    """
    counted: dict[str, int] = {}
    unmanaged = False
    for pod in pods:
        if pod.owner is None:
            unmanaged = True
            continue
        scale = scales.get(pod.owner.uid)
        if isinstance(scale, str):
            raise UnknownScaleError(scale)
        if scale is None:
            raise UnknownScaleError(f'found no controllers for pod "{pod.name}"')
        counted[scale.uid] = scale.replicas  # Count a Deployment once, even if it has several ReplicaSets.
    return sum(counted.values()), unmanaged


def calculate_status(
    budget: JsonObject, expected: ExpectedCounts, healthy: int, disrupted: Mapping[str, str], now: float
) -> JsonObject:
    """Return a PodDisruptionBudget's new status, given its expected and healthy pod counts.

    If the expected pod count is 0, the status allows no disruptions.
    """
    allowed = max(0, healthy - expected.healthy) if expected.pods > 0 else 0
    generation = budget["metadata"].get("generation", 0)
    value = "True" if allowed else "False"
    reason = "SufficientPods" if allowed else "InsufficientPods"
    status: JsonObject = {
        "currentHealthy": healthy,
        "desiredHealthy": expected.healthy,
        "expectedPods": expected.pods,
        "disruptionsAllowed": allowed,
        "conditions": _update_conditions(budget.get("status") or {}, value, reason, "", generation, now),
    }
    if generation:
        status["observedGeneration"] = generation
    if disrupted:
        status["disruptedPods"] = dict(disrupted)
    return status


def _build_fail_safe_status(old: JsonObject, reason: str, now: float) -> JsonObject:
    """Return a status that blocks all evictions while the expected pod count is unknown."""
    conditions = _update_conditions(old, "False", "SyncFailed", reason, old.get("observedGeneration", 0), now)
    return {**old, "disruptionsAllowed": 0, "conditions": conditions}


def _update_conditions(
    old: JsonObject, value: str, reason: str, message: str, generation: int, now: float
) -> list[JsonObject]:
    changed: JsonObject = {
        "type": "DisruptionAllowed",
        "status": value,
        "reason": reason,
        "message": message,
        "lastTransitionTime": format_rfc3339(now),
    }
    if generation:
        changed["observedGeneration"] = generation
    return list(with_condition(old, changed)["conditions"])


class DisruptionController(Controller):
    """Keeps the status of each PodDisruptionBudget up to date with the pods that it selects."""

    watches = (BUDGETS, PODS, *_SCALABLE_RESOURCES)

    def __init__(self, table: ResourceTable) -> None:
        self._table = table

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == BUDGETS:
            return (get_namespaced_name(obj),)
        budgets = lister.list(BUDGETS, obj["metadata"]["namespace"])
        if not budgets:
            return ()
        # Scaling a workload changes the expected count of the budgets that select its pods.
        pod = obj if resource == PODS else obj["spec"].get("template") or {}
        labels = (pod.get("metadata") or {}).get("labels") or {}
        return [get_namespaced_name(budget) for budget in budgets if _parse_selector(budget).matches(labels)]

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        budget = lister.get_by_key(BUDGETS, key)
        if budget is None:
            return ()
        return prefetch_summaries(lister.list_changed(_get_scope(budget)), summarize_pod)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        budget = lister.get(BUDGETS, namespace, name)
        if budget is None:
            return ReconcileResult()
        pods = _list_summaries(budget, lister)
        owners = filter(None, dict.fromkeys(pod.owner for pod in pods))
        scales = {owner.uid: scale for owner in owners if (scale := self._get_scale(owner, namespace, lister))}
        result = reconcile_budget(budget, pods, scales, now)
        return replace(result, actions=(*result.actions, *_warn_about_undeleted_pods(budget, pods, lister, now)))

    def _get_scale(self, owner: Owner, namespace: str, lister: Lister) -> ControllerScale | str | None:
        group, _, version = owner.api_version.rpartition("/")
        resource_type = self._table.get_by_kind(group, version, owner.kind)
        if resource_type is None:
            return f'no matches for kind "{owner.kind}" in version "{owner.api_version}"'
        if resource_type.get_subresource("scale") is None:
            return f"{qualify_resource(group, resource_type.plural)} does not implement the scale subresource"
        controller = lister.get(Resource(group, version, resource_type.plural), namespace, owner.name)
        if controller is None or controller["metadata"]["uid"] != owner.uid:
            return None
        parent = _find_owner(controller) if resource_type.kind == "ReplicaSet" else None
        if parent is not None and parent.kind == "Deployment":
            return self._get_scale(parent, namespace, lister)
        return ControllerScale(owner.uid, to_scale(resource_type, controller)["spec"].get("replicas", 0))


def _warn_about_undeleted_pods(
    budget: JsonObject, pods: Iterable[PodSummary], lister: Lister, now: float
) -> Iterator[Emit]:
    """Yield an Event for each pod that still runs `DELETION_TIMEOUT` seconds after its eviction was allowed."""
    recorded = (budget.get("status") or {}).get("disruptedPods") or {}
    namespace = budget["metadata"]["namespace"]
    # Upstream prints the namespace in place of the budget's name.
    message = f"Pod was expected by PDB {namespace}/{namespace} to be deleted but it wasn't"
    for pod in pods:
        is_expected = pod.name in recorded and not pod.terminating and not pod.moving
        is_overdue = is_expected and parse_time(recorded[pod.name]) + DELETION_TIMEOUT <= now
        if is_overdue and (obj := lister.get(PODS, namespace, pod.name)):
            yield Emit(build_object_reference("v1", "Pod", obj), "Warning", "NotDeleted", message, COMPONENT)


def _parse_selector(budget: JsonObject) -> LabelSelector:
    return compile_label_selector(budget["spec"].get("selector"))
