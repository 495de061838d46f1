"""The `kube32` plugin set, which schedules by memory, GPIO pins and peripherals."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

import orjson

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import container_requests_or_limits, pod_totals
from kube32_sim.kestrel.models import Amounts, Node, PodSpec, Request, ResourceCheck
from kube32_sim.kestrel.policies import KUBE32
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, PodInfo, Requirements, ResourceModel
from kube32_sim.scheduler.framework import PluginSet
from kube32_sim.scheduler.plugins.gpio import NAMED_BUS, filter_gpio, filter_peripherals
from kube32_sim.scheduler.plugins.node_constraints import filter_node_name, filter_node_selector, filter_unschedulable
from kube32_sim.scheduler.plugins.node_resources import NodeResourcesFit, score_least_allocated

PSRAM = "esp32.io/psram"
ALIASES = {"esp.io/psram": PSRAM}


UNSCHEDULABLE = "node(s) were unschedulable"
NOT_READY = "node(s) were not ready"

_INDEX = {name: index for index, name in enumerate(KUBE32.fitted)}


def parse_amount(text: object) -> int:
    """Parse a resource quantity into whole units. An invalid quantity counts as 0."""
    try:
        return quantity.value(str(text))
    except quantity.QuantityError:
        return 0


@lru_cache(maxsize=1024)
def _resource_index(name: str) -> tuple[int, bool] | None:
    """Return the index in `KUBE32.fitted` and whether `name` is a specific bus, or None if it is not tracked."""
    index = _INDEX.get(name)
    if index is not None:
        return index, False
    bus = NAMED_BUS.fullmatch(name)
    return (_INDEX[bus[1]], True) if bus else None


def _container_requests(container: JsonObject) -> dict[str, int]:
    """Return a container's tracked requests by canonical name, falling back to its limits."""
    named = _resolve_aliases(container_requests_or_limits(container))
    return {name: parse_amount(value) for name, value in named.items() if _resource_index(name) is not None}


def _aliases_used(containers: Iterable[JsonObject]) -> dict[str, str]:
    """Map canonical names to aliases for the resources that the pod names only by alias."""
    named = {name for container in containers for name in container_requests_or_limits(container)}
    return {canonical: alias for alias, canonical in ALIASES.items() if alias in named and canonical not in named}


def _check_order(name: str) -> tuple[int, bool, int, str]:
    """Return the sort key for resource checks. Named buses follow their base resource in numeric order."""
    index, named = _resource_index(name) or (len(KUBE32.fitted), False)
    return index, named, len(name), name


def pod_request(spec: JsonObject, node_name: str = "") -> Request:
    """Compute the resource request of a pod spec. A named bus counts as one unit, whatever its quantity.

    `node_name` restricts the pod to one node. `spec.nodeName` is ignored because it records a binding.
    """
    relevant: JsonObject = {key: spec[key] for key in ("nodeSelector", "resources", "overhead") if key in spec}
    for key in ("containers", "initContainers"):
        relevant[key] = [
            {"resources": container.get("resources"), "restartPolicy": container.get("restartPolicy")}
            for container in spec.get(key) or ()
        ]
    return _request(orjson.dumps(relevant), node_name)


@lru_cache(maxsize=4096)
def _request(encoded: bytes, node_name: str) -> Request:
    """Build a request from a JSON-encoded partial spec. Most pods have equal requests, so cache the result."""
    spec = orjson.loads(encoded)
    totals = pod_totals(spec, _container_requests, KUBE32.defaults)
    aliases = _aliases_used(spec["containers"] + spec["initContainers"])
    amounts = [0] * len(KUBE32.fitted)
    checks = []
    for name in sorted(totals, key=_check_order):
        index, named, _, _ = _check_order(name)
        if totals[name] > 0:
            amounts[index] += 1 if named else totals[name]
            checks.append(ResourceCheck(index, amounts[index], f"Insufficient {aliases.get(name, name)}"))
    selector = tuple(sorted((spec.get("nodeSelector") or {}).items()))
    return _requirements(Request(tuple(amounts), tuple(checks), selector, node_name=node_name)).spec.request


@lru_cache(maxsize=4096)
def _requirements(request: Request) -> Requirements:
    """Share one record among all pods with equal requests."""
    return Requirements(PodSpec(request), request.amounts)


def _read_pod(pod: JsonObject, previous: PodInfo | None) -> Requirements:
    return previous.requirements if previous else _requirements(pod_request(pod.get("spec") or {}))


def _resolve_aliases(amounts: Mapping[str, Any]) -> Mapping[str, Any]:
    """Replace aliases with canonical names. The canonical name wins if both are present."""
    if ALIASES.keys().isdisjoint(amounts):
        return amounts
    canonical = {name: value for name, value in amounts.items() if name not in ALIASES}
    return {**{ALIASES[name]: value for name, value in amounts.items() if name in ALIASES}, **canonical}


def _amounts(primary: JsonObject, fallback: JsonObject) -> Amounts:
    """Return the amount of each tracked resource from `primary`, or else from `fallback`."""
    merged = {**_resolve_aliases(fallback), **_resolve_aliases(primary)}
    return _parse_amounts(*[str(merged.get(name, "0")) for name in KUBE32.fitted])


@lru_cache(maxsize=1024)
def _parse_amounts(*quantities: str) -> Amounts:
    """Parse quantities once for all boards that report the same values."""
    return tuple(map(parse_amount, quantities))


def _unschedulable_reason(node: JsonObject) -> str:
    if (node.get("spec") or {}).get("unschedulable"):
        return UNSCHEDULABLE
    for condition in (node.get("status") or {}).get("conditions") or ():
        if condition.get("type") == "Ready" and condition.get("status") == "True":
            return ""
    return NOT_READY


def node_resources(node: JsonObject) -> Node:
    """Convert a Node object to the scheduler's model, without subtracting pods. Ignore taints and zones."""
    metadata, status = node["metadata"], node.get("status") or {}
    labels = metadata.get("labels") or {}
    if HOSTNAME_LABEL not in labels:  # DaemonSets select nodes by this label
        labels = {**labels, HOSTNAME_LABEL: metadata["name"]}
    allocatable, capacity = status.get("allocatable") or {}, status.get("capacity") or {}
    return Node(
        metadata["name"],
        zone="",
        labels=labels,
        taints=(),
        capacity=_amounts(capacity, allocatable),
        free=_amounts(allocatable, capacity),
        unschedulable_reason=_unschedulable_reason(node),
    )


def amounts_by_name(amounts: Amounts) -> dict[str, int]:
    """Return the amounts keyed by resource name."""
    return dict(zip(KUBE32.fitted, amounts, strict=True))


PLUGINS = PluginSet(
    KUBE32.name,
    ResourceModel(KUBE32, KUBE32.fitted, node_resources, _read_pod),
    filters=(
        filter_unschedulable,
        filter_node_name,
        filter_node_selector,
        NodeResourcesFit("memory", PSRAM),
        filter_gpio,
        filter_peripherals,
    ),
    scores=((score_least_allocated, 1),),
    vectorized=True,
)
