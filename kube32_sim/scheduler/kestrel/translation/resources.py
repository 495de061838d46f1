"""Compute CPU (in millicores) and memory (in bytes) of pods and nodes the way kube-scheduler does."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.quantity import parse_nanos
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import Amounts, compute_effective_pod_requests, get_container_requests_or_limits

# Memory is in bytes to avoid rounding. Kestrel normally uses MiB, but its results do not depend on the unit.
RESOURCES = ("cpu", "memory")
NANOS_PER_UNIT = {"cpu": quantity.NANO // 1000, "memory": quantity.NANO}


def get_node_allocatable(node: JsonObject) -> tuple[int, ...]:
    """Return the allocatable (millicores, bytes), falling back to capacity. May raise `QuantityError`."""
    quantities = get_node_quantities(node)
    return _round_up({name: parse_nanos(quantities[name]) for name in RESOURCES if name in quantities})


def get_pod_limit(node: JsonObject) -> int | None:
    """Return the node's maximum number of pods, or None if unset. May raise `QuantityError`."""
    amount = get_node_quantities(node).get("pods")
    return None if amount is None else quantity.parse_value(str(amount))


def get_node_quantities(node: JsonObject) -> dict[str, Any]:
    """Return the node's allocatable quantities by resource name, falling back to capacity."""
    status = node.get("status") or {}
    return {**(status.get("capacity") or {}), **(status.get("allocatable") or {})}


def compute_effective_requests(pod: JsonObject) -> tuple[int, ...]:
    """Return the (millicores, bytes) that a pod reserves, including overhead.

    During a resize, this is the maximum of the desired, allocated and actuated requests. The desired requests are
    ignored if the resize is infeasible. Raises `QuantityError` for an invalid quantity.
    """
    spec = pod["spec"]
    status = pod.get("status") or {}
    totals = [_sum_requests(spec, get_container_requests_or_limits)]
    statuses = {
        entry["name"]: entry
        for entry in (*(status.get("containerStatuses") or ()), *(status.get("initContainerStatuses") or ()))
        if entry.get("resources") or entry.get("allocatedResources")
    }
    if statuses:
        infeasible = _is_resize_infeasible(status)
        totals = [] if infeasible else totals
        totals += [_sum_requests(spec, lambda container: _get_allocated_requests(container, statuses, infeasible))]
        totals += [_sum_requests(spec, lambda container: _get_actuated_requests(container, statuses, infeasible))]
    peak = {name: max(0, *(total.get(name, 0) for total in totals)) for name in RESOURCES}
    overhead = spec.get("overhead") or {}
    return _round_up({name: peak[name] + parse_nanos(overhead.get(name, "0")) for name in RESOURCES})


def iter_requests(spec: JsonObject) -> Iterator[tuple[str, str, Any]]:
    """Yield (field path, resource name, quantity) for the overhead and each container request."""
    for name, amount in (spec.get("overhead") or {}).items():
        yield f"spec.overhead[{name}]", name, amount
    for field in ("containers", "initContainers"):
        for index, container in enumerate(spec.get(field) or ()):
            requests = (container.get("resources") or {}).get("requests") or {}
            for name, amount in get_container_requests_or_limits(container).items():
                kind = "requests" if name in requests else "limits"
                yield f"spec.{field}[{index}].resources.{kind}[{name}]", name, amount


def find_quantity_error(amount: Any) -> str:
    """Return the parse error of a quantity, or "" if it is valid."""
    try:
        quantity.parse(str(amount))
    except quantity.QuantityError as error:
        return str(error)
    return ""


def _sum_requests(spec: JsonObject, get_requests: Callable[[JsonObject], Mapping[str, Any]]) -> Amounts:
    """Return the containers' effective requests, without the overhead and the pod-level resources."""

    def compute_nanos(container: JsonObject) -> Amounts:
        requests = get_requests(container)
        return {name: parse_nanos(requests[name]) for name in RESOURCES if name in requests}

    containers = {"containers": spec.get("containers"), "initContainers": spec.get("initContainers")}
    return compute_effective_pod_requests(containers, compute_nanos, defaults={})


def _get_allocated_requests(
    container: JsonObject, statuses: Mapping[str, JsonObject], infeasible: bool
) -> Mapping[str, Any]:
    status = statuses.get(container.get("name", ""), {})
    if "allocatedResources" in status:
        return status["allocatedResources"] or {}
    return {} if infeasible else get_container_requests_or_limits(container)


def _get_actuated_requests(
    container: JsonObject, statuses: Mapping[str, JsonObject], infeasible: bool
) -> Mapping[str, Any]:
    status = statuses.get(container.get("name", ""), {})
    requests = (status.get("resources") or {}).get("requests")
    return requests if requests is not None else _get_allocated_requests(container, statuses, infeasible)


def _is_resize_infeasible(status: JsonObject) -> bool:
    conditions = status.get("conditions") or ()
    return any(entry.get("type") == "PodResizePending" and entry.get("reason") == "Infeasible" for entry in conditions)


def _round_up(amounts: Amounts) -> tuple[int, ...]:
    """Convert to (millicores, bytes), rounding up."""
    return tuple(-(-amounts.get(name, 0) // NANOS_PER_UNIT[name]) for name in RESOURCES)
