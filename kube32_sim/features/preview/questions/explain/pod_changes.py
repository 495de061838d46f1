"""Propose changes that may make a pod fit: lower requests, fewer constraints or a higher priority."""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import ceil
from typing import Any

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.meta import get_controller_of, get_name, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.apis.core.pod.requests import get_container_requests_or_limits
from kube32_sim.apiserver.admission.plugins.wasm_overhead import set_overhead
from kube32_sim.features.preview.questions.plans.steps import ProposedChange
from kube32_sim.features.preview.scheduling.dry_run import DryRunScheduler
from kube32_sim.features.why.amounts import format_quantity
from kube32_sim.kestrel.filters import find_untolerated_taint
from kube32_sim.kubelet.node.objects import BYTE_RESOURCES
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.resources import NANOS_PER_UNIT
from kube32_sim.scheduler.kestrel.translation.unsupported import find_pinned_node

_SEARCH_LIMIT = 2**50
_MEBIBYTE = 2**20
# A suggestion keeps at least this fraction of a request, because an application would hardly run with less.
_MIN_REMAINING_FRACTION = 0.1
# The number of amounts among which trials search for a request that suits all replicas.
_REDUCTION_STEPS = 64


def propose_pod_changes(scheduler: DryRunScheduler, pod: JsonObject) -> Iterator[ProposedChange]:
    """Yield the single changes to a pod that let the scheduler place it."""
    yield from propose_reductions(scheduler, pod)
    for change in propose_relaxations(scheduler, pod):
        if scheduler.can_run(change.apply_to(pod)):
            yield change
    if scheduler.policy.preemption:
        yield from _propose_priority(scheduler, pod)


def propose_move(pod: JsonObject) -> ProposedChange:
    """Return the deletion that lets a pod leave the board on which it waits."""
    target = f"pod/{format_namespaced_name(pod)}"
    action = "so that it is replaced" if get_controller_of(pod) else "and create it again"
    text = f"delete pod {format_namespaced_name(pod)} {action}"
    return ProposedChange("move", target, "", get_name(pod), None, text, moved_pod=get_namespaced_name(pod))


def with_move(change: ProposedChange, pod: JsonObject) -> ProposedChange:
    move = propose_move(pod)
    return replace(change, text=f"{change.text}, then {move.text}", moved_pod=move.moved_pod)


@dataclass(frozen=True, slots=True)
class ContainerRequest:
    """One container's request for one resource.

    `amount` is in millicores for CPU and in whole units otherwise. `text` is the quantity as written, or None if the
    request is a default.
    """

    kind: str
    index: int
    container: str
    resource: str
    amount: int
    text: str | None

    @property
    def field(self) -> str:
        return f"spec.{self.kind}[{self.index}].resources.requests[{self.resource}]"

    def format_amount(self, amount: int) -> str:
        return format_quantity(self.resource, amount)

    def with_amount(self, pod: JsonObject, amount: int) -> JsonObject:
        """Return a copy of the pod with this request changed.

        The limit changes with it where validation demands that: if it would be lower, or is an extended resource's.
        """
        containers = list(pod["spec"][self.kind])
        container = containers[self.index]
        resources = dict(container.get("resources") or {})
        resources["requests"] = resources.get("requests") or resources.get("limits")
        limit = (resources.get("limits") or {}).get(self.resource)
        changes_limit = limit is not None and ("/" in self.resource or _parse_amount(self.resource, limit) < amount)
        for part in ("requests", "limits") if changes_limit else ("requests",):
            amounts = dict(resources.get(part) or {})
            amounts[self.resource] = self.format_amount(amount)
            if not amount and "/" in self.resource:
                del amounts[self.resource]
            resources[part] = amounts
        containers[self.index] = {**container, "resources": resources}
        return {**pod, "spec": {**pod["spec"], self.kind: containers}}


def _parse_amount(resource: str, text: object) -> int:
    """Return a quantity in the units of `ContainerRequest.amount`, or 0 if it is invalid."""
    try:
        nanos = quantity.parse(str(text)).nanos
    except quantity.QuantityError:
        return 0
    return -(-nanos // NANOS_PER_UNIT.get(resource, quantity.NANO))


def list_container_requests(pod: JsonObject, *, defaults: Mapping[str, int]) -> list[ContainerRequest]:
    """Return the positive resource requests of a pod's containers and init containers.

    The memory in the scheduler's `defaults`, if any, is added for the first container if no container specifies memory.
    """
    requests = list[ContainerRequest]()
    has_memory = False
    for kind in ("containers", "initContainers"):
        for index, container in enumerate(pod["spec"].get(kind) or ()):
            for resource, text in get_container_requests_or_limits(container).items():
                has_memory = has_memory or resource == "memory"
                amount = _parse_amount(resource, text)
                if amount > 0:
                    requests.append(
                        ContainerRequest(kind, index, str(container.get("name", "")), resource, amount, str(text))
                    )
    if defaults and not has_memory and pod["spec"].get("containers"):
        first = pod["spec"]["containers"][0]
        requests.append(
            ContainerRequest("containers", 0, str(first.get("name", "")), "memory", defaults["memory"], None)
        )
    return requests


def propose_reductions(scheduler: DryRunScheduler, pod: JsonObject, only: str = "") -> Iterator[ProposedChange]:
    """Yield, per resource, the smallest reduction in one container that lets the pod run.

    `only` restricts the search to one resource.
    """
    best: dict[str, ProposedChange] = {}
    for request in list_container_requests(pod, defaults=scheduler.policy.defaults):
        if only and request.resource != only:
            continue
        maximum = _find_largest_fitting_amount(scheduler, request, pod)
        # Dropping an extended resource is a useful suggestion, but a request for no memory or CPU is not.
        if maximum is None or (not maximum and "/" not in request.resource):
            continue
        if "/" not in request.resource and maximum < request.amount * _MIN_REMAINING_FRACTION:
            continue
        if request.resource in BYTE_RESOURCES and request.amount % _MEBIBYTE == 0 and maximum >= 16 * _MEBIBYTE:
            # Round down to whole mebibytes, because the user wrote the request in that unit.
            maximum -= maximum % _MEBIBYTE
        change = _build_reduction(pod, request, maximum)
        if request.resource not in best or change.reduction < best[request.resource].reduction:
            best[request.resource] = change
    yield from best.values()


def list_reduction_steps(scheduler: DryRunScheduler, pod: JsonObject) -> dict[str, list[ProposedChange]]:
    """Return, by resource, reductions of its largest request to round amounts, the lowest amount first."""
    requests = list_container_requests(pod, defaults=scheduler.policy.defaults)
    largest = {request.resource: request for request in sorted(requests, key=lambda request: request.amount)}
    steps = {}
    for resource, request in largest.items():
        unit = 1
        if resource in BYTE_RESOURCES:
            unit = _MEBIBYTE if request.amount >= 16 * _MEBIBYTE else 1024
        step = unit * ceil(request.amount / unit / _REDUCTION_STEPS)
        lowest = step * ceil(request.amount * _MIN_REMAINING_FRACTION / step)
        steps[resource] = [_build_reduction(pod, request, amount) for amount in range(lowest, request.amount, step)]
    return steps


def _find_largest_fitting_amount(scheduler: DryRunScheduler, request: ContainerRequest, pod: JsonObject) -> int | None:
    """Return the largest reduced amount of a request with which the pod can run, or None if there is none."""
    # If the scheduler has a default for this resource, a request of 0 selects that default, so start at 1.
    lowest = int(request.resource in scheduler.policy.defaults)
    resize = partial(_resize, scheduler, request, pod)
    if not scheduler.can_run(resize(lowest)):
        return None
    # This search is exact, because lowering a request never excludes a node.
    largest = _bisect_amount(lambda amount: scheduler.can_run(resize(amount)), lowest, request.amount)
    if not scheduler.would_start(resize(largest)):
        # The scheduler goes by requests, and prefers a board that has less memory free than those suggest.
        # Its choice can change back and forth with the amount, so try only amounts that the user need not round.
        unit = 1024 if request.resource in BYTE_RESOURCES else 1
        units = _bisect_amount(lambda count: scheduler.would_start(resize(count * unit)), 0, largest // unit + 1)
        largest = max(lowest, units * unit)
    return largest


def _resize(scheduler: DryRunScheduler, request: ContainerRequest, pod: JsonObject, amount: int) -> JsonObject:
    """Return the pod as it would be admitted with another amount. A firmware's overhead depends on the pod's memory."""
    resized = request.with_amount(pod, amount)
    if scheduler.rules.firmware.sets_overhead and not scheduler.algorithm.follows_linux_kubelet:
        set_overhead(resized, scheduler.rules.firmware)
    return resized


def _bisect_amount(is_small_enough: Callable[[int], bool], fits: int, fails: int) -> int:
    """Return the largest amount from `fits` up to, but not including, `fails` that is small enough."""
    larger = range(fits + 1, min(fails, _SEARCH_LIMIT))
    return fits + bisect_left(larger, True, key=lambda amount: not is_small_enough(amount))


def _build_reduction(pod: JsonObject, request: ContainerRequest, amount: int) -> ProposedChange:
    delta = request.format_amount(request.amount - amount)
    removed = not amount and "/" in request.resource
    multi_container = len(pod["spec"].get("containers") or ()) + len(pod["spec"].get("initContainers") or ()) > 1
    suffix = f" in container {request.container}" if multi_container else ""
    text = f"remove {request.resource}{suffix}" if removed else f"request {delta} less {request.resource}{suffix}"
    return ProposedChange(
        "request",
        f"pod/{format_namespaced_name(pod)}",
        request.field,
        request.text,
        None if removed else request.format_amount(amount),
        text,
        partial(request.with_amount, amount=amount),
        (request.amount - amount) / request.amount,
    )


def compute_request_headroom(
    scheduler: DryRunScheduler, pod: JsonObject, node: str
) -> list[tuple[ContainerRequest, int]]:
    """Return each resource request with the largest amount at which a pod that runs on `node` would still start.

    The requests with the least relative headroom come first. Requests that can grow without limit are omitted.
    """
    # The scheduler now places the pod last. If that changes its choice, the pod owes its node to an earlier turn.
    is_placed_earlier = scheduler.algorithm.decide(scheduler.get_spec(pod)).node != node

    def starts_with(request: ContainerRequest, amount: int) -> bool:
        resized = _resize(scheduler, request, pod, amount)
        return scheduler.would_start(resized) or (is_placed_earlier and node in scheduler.iter_feasible_nodes(resized))

    headroom = []
    for request in list_container_requests(pod, defaults=scheduler.policy.defaults):
        fits = request.amount
        while 2 * fits < _SEARCH_LIMIT and starts_with(request, 2 * fits):
            fits *= 2
        if 2 * fits < _SEARCH_LIMIT:
            headroom.append((request, _bisect_amount(partial(starts_with, request), fits, 2 * fits)))
    return sorted(headroom, key=lambda item: (item[1] - item[0].amount) / item[0].amount)


def propose_relaxations(scheduler: DryRunScheduler, pod: JsonObject) -> Iterator[ProposedChange]:
    """Yield every change that drops a constraint or adds a toleration, whether or not it helps."""
    for key, value in sorted((pod["spec"].get("nodeSelector") or {}).items()):
        text = f"remove selector {key}={value}"
        yield _propose_removal(
            "selector", pod, ("nodeSelector", key), field=f"nodeSelector[{key}]", before=value, text=text
        )
    if scheduler.policy.taints or scheduler.policy.affinity:
        yield from _propose_affinity_removals(pod)
        yield from _propose_tolerations(scheduler, pod)
    if scheduler.algorithm.has_plugin_filters:
        yield from _propose_spread_removals(pod)
    if scheduler.algorithm.follows_linux_kubelet:
        yield from _propose_port_removals(pod)
    if not scheduler.policy.affinity:
        yield from _propose_unblocking_changes(pod)


def _propose_spread_removals(pod: JsonObject) -> Iterator[ProposedChange]:
    for index, constraint in enumerate(pod["spec"].get("topologySpreadConstraints") or ()):
        if constraint.get("whenUnsatisfiable") == "DoNotSchedule":
            yield _propose_removal(
                "affinity",
                pod,
                ("topologySpreadConstraints", index),
                field=f"topologySpreadConstraints[{index}]",
                before=constraint,
                text=f"remove the spread constraint on {constraint.get('topologyKey')}",
            )


def _propose_port_removals(pod: JsonObject) -> Iterator[ProposedChange]:
    for index, container in enumerate(pod["spec"]["containers"]):
        if ports := [port["hostPort"] for port in container.get("ports") or () if port.get("hostPort")]:
            yield _propose_removal(
                "port",
                pod,
                ("containers", index, "ports"),
                field=f"containers[{index}].ports",
                before=ports,
                text=f"remove host port {', '.join(map(str, ports))}",
            )


def _with_spec(pod: JsonObject, **fields: Any) -> JsonObject:
    return {**pod, "spec": {**pod["spec"], **fields}}


def _without(path: Sequence[str | int], parent: Any) -> Any:
    """Return a copy of a JSON value without the field or item at `path`. Raise LookupError if there is none."""
    key, *rest = path
    result = (parent or {}).copy()
    if rest:
        result[key] = _without(rest, result[key])
    else:
        del result[key]
    return result


def _propose_removal(
    kind: str, pod: JsonObject, path: Sequence[str | int], *, field: str, before: Any, text: str
) -> ProposedChange:
    edit = partial(_without, ("spec", *path))
    return ProposedChange(kind, f"pod/{format_namespaced_name(pod)}", f"spec.{field}", before, None, text, edit)


def _propose_affinity_removals(pod: JsonObject) -> Iterator[ProposedChange]:
    affinity = pod["spec"].get("affinity") or {}
    for kind, label in (("podAffinity", "affinity"), ("podAntiAffinity", "anti-affinity")):
        for index, term in enumerate((affinity.get(kind) or {}).get(REQUIRED) or ()):
            yield _propose_removal(
                "affinity",
                pod,
                ("affinity", kind, REQUIRED, index),
                field=f"affinity.{kind}.{REQUIRED}[{index}]",
                before=term,
                text=f"remove the {label} term for {_format_selector(term)} on {term.get('topologyKey', '')}",
            )
    if (affinity.get("nodeAffinity") or {}).get(REQUIRED):
        node = find_pinned_node(pod["spec"])
        yield _propose_removal(
            "affinity",
            pod,
            ("affinity", "nodeAffinity"),
            field="affinity.nodeAffinity",
            before=affinity["nodeAffinity"],
            text=f"remove the affinity to node {node}" if node else "remove the node affinity",
        )


def _format_selector(term: JsonObject) -> str:
    selector = term.get("labelSelector") or {}
    labels = ",".join(f"{key}={value}" for key, value in sorted((selector.get("matchLabels") or {}).items()))
    return labels or ("the selected pods" if selector.get("matchExpressions") else "all pods")


def _propose_tolerations(scheduler: DryRunScheduler, pod: JsonObject) -> Iterator[ProposedChange]:
    target = f"pod/{format_namespaced_name(pod)}"
    tolerated = scheduler.get_request(pod).tolerations
    taints = {taint for node in scheduler.table.nodes.values() for taint in node.taints}
    existing = pod["spec"].get("tolerations") or []
    for taint in sorted(taints):
        if find_untolerated_taint((taint,), tolerated) is None:
            continue
        toleration = {"key": taint.key, "operator": "Exists", "effect": taint.effect}
        if taint.value:
            toleration |= {"operator": "Equal", "value": taint.value}
        label = f"{taint.key}={taint.value}" if taint.value else taint.key
        edit = partial(_with_spec, tolerations=[*existing, toleration])
        text = f"tolerate {label}:{taint.effect}"
        yield ProposedChange("toleration", target, f"spec.tolerations[{len(existing)}]", None, toleration, text, edit)


def _propose_unblocking_changes(pod: JsonObject) -> Iterator[ProposedChange]:
    """Yield changes that remove `schedulingGates` or `nodeName`, which make the scheduler skip a pod."""
    for field, text in (("schedulingGates", "remove the scheduling gates"), ("nodeName", "remove spec.nodeName")):
        if value := pod["spec"].get(field):
            yield _propose_removal("scheduling", pod, (field,), field=field, before=value, text=text)


def _propose_priority(scheduler: DryRunScheduler, pod: JsonObject) -> Iterator[ProposedChange]:
    """Yield a change that raises the pod's priority just enough to run by preemption, if that is possible."""
    spec = scheduler.get_spec(pod)
    if not spec.preempts:
        return
    existing_pods = (bound_pod for bound_pods in scheduler.existing_pods.values() for bound_pod in bound_pods)
    priorities = sorted(
        {other.entry.spec.priority + 1 for other in existing_pods if other.entry.spec.priority >= spec.priority}
    )
    index = bisect_left(priorities, True, key=lambda priority: scheduler.can_run(_with_spec(pod, priority=priority)))
    if index == len(priorities):
        return
    value = priorities[index]
    edit = partial(_with_spec, priority=value)
    target = f"pod/{format_namespaced_name(pod)}"
    before = spec.priority
    yield ProposedChange("priority", target, "spec.priority", before, value, f"raise the priority to {value}", edit)
