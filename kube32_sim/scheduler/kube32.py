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

_INDEX = {name: place for place, name in enumerate(KUBE32.fitted)}


def amount(text: object) -> int:
    """A resource quantity in whole units; what is no quantity (an unknown suffix) counts 0."""
    try:
        return quantity.value(str(text))
    except quantity.QuantityError:
        return 0


@lru_cache(maxsize=1024)
def _resource_index(name: str) -> tuple[int, bool] | None:
    """(place among the fitted resources, whether it is one named bus); None for what is never filtered on."""
    found = _INDEX.get(name)
    if found is not None:
        return found, False
    bus = NAMED_BUS.fullmatch(name)
    return (_INDEX[bus[1]], True) if bus else None


def _declared(container: JsonObject) -> dict[str, int]:
    """A container's fitted resources under their proper names: its request, or its limit where it has no request."""
    named = _resolve_aliases(container_requests_or_limits(container))
    return {name: amount(value) for name, value in named.items() if _resource_index(name) is not None}


def _aliases_used(containers: Iterable[JsonObject]) -> dict[str, str]:
    """What a pod calls the resources that it knows by their other names alone."""
    named = {name for container in containers for name in container_requests_or_limits(container)}
    return {proper: alias for alias, proper in ALIASES.items() if alias in named and proper not in named}


def _check_order(name: str) -> tuple[int, bool, int, str]:
    """Filter order; after a plain count the named buses, `-2` before `-10`."""
    place, named = _resource_index(name) or (len(KUBE32.fitted), False)
    return place, named, len(name), name


def pod_request(spec: JsonObject, node_name: str = "") -> Request:
    """What a pod's spec asks for.  A named bus takes one of the node's count, whatever its quantity.

    node_name: the only node wanted, if any (spec.nodeName itself is where a pod is, and no wish).
    """
    relevant: JsonObject = {key: spec[key] for key in ("nodeSelector", "resources", "overhead") if key in spec}
    for key in ("containers", "initContainers"):
        relevant[key] = [
            {"resources": one.get("resources"), "restartPolicy": one.get("restartPolicy")}
            for one in spec.get(key) or ()
        ]
    return _request(orjson.dumps(relevant), node_name)


@lru_cache(maxsize=4096)
def _request(asked: bytes, node_name: str) -> Request:
    """Of the encoded resources and node selector: pods are many, what they ask for is mostly the same."""
    spec = orjson.loads(asked)
    totals = pod_totals(spec, _declared, KUBE32.defaults)
    words = _aliases_used(spec["containers"] + spec["initContainers"])
    taken = [0] * len(KUBE32.fitted)
    checks = []
    for name in sorted(totals, key=_check_order):
        place, named, _, _ = _check_order(name)
        if totals[name] > 0:
            taken[place] += 1 if named else totals[name]
            checks.append(ResourceCheck(place, taken[place], f"Insufficient {words.get(name, name)}"))
    selector = tuple(sorted((spec.get("nodeSelector") or {}).items()))
    return _requirements(Request(tuple(taken), tuple(checks), selector, node_name=node_name)).spec.request


@lru_cache(maxsize=4096)
def _requirements(request: Request) -> Requirements:
    """Share one record among all pods with equal requests."""
    return Requirements(PodSpec(request), request.amounts)


def _read_pod(pod: JsonObject, previous: PodInfo | None) -> Requirements:
    return previous.requirements if previous else _requirements(pod_request(pod.get("spec") or {}))


def _resolve_aliases(amounts: Mapping[str, Any]) -> Mapping[str, Any]:
    """The same amounts with aliases under their proper name (which wins where both are given)."""
    if ALIASES.keys().isdisjoint(amounts):
        return amounts
    proper = {name: value for name, value in amounts.items() if name not in ALIASES}
    return {**{ALIASES[name]: value for name, value in amounts.items() if name in ALIASES}, **proper}


def _amounts(first: JsonObject, second: JsonObject) -> Amounts:
    """Of each fitted resource: what the first map says, or the second where the first does not name it."""
    merged = {**_resolve_aliases(second), **_resolve_aliases(first)}
    return _parse_amounts(*[str(merged.get(name, "0")) for name in KUBE32.fitted])


@lru_cache(maxsize=1024)
def _parse_amounts(*quantities: str) -> Amounts:
    """Parse quantities once for all boards that report the same values."""
    return tuple(map(amount, quantities))


def _unschedulable_reason(node: JsonObject) -> str:
    if (node.get("spec") or {}).get("unschedulable"):
        return UNSCHEDULABLE
    for condition in (node.get("status") or {}).get("conditions") or ():
        if condition.get("type") == "Ready" and condition.get("status") == "True":
            return ""
    return NOT_READY


def node_resources(node: JsonObject) -> Node:
    """The record of a Node object, with nothing subtracted yet.  Taints and zones mean nothing in this profile."""
    metadata, status = node["metadata"], node.get("status") or {}
    labels = metadata.get("labels") or {}
    if HOSTNAME_LABEL not in labels:  # its name stands for it: so a DaemonSet leads its pods to such a node
        labels = {**labels, HOSTNAME_LABEL: metadata["name"]}
    allocatable, capacity = status.get("allocatable") or {}, status.get("capacity") or {}
    return Node(
        metadata["name"],
        zone="",
        labels=labels,
        taints=(),
        capacity=_amounts(capacity, allocatable),
        free=_amounts(allocatable, capacity),
        barred=_unschedulable_reason(node),
    )


def amounts_by_name(amounts: Amounts) -> dict[str, int]:
    """Amounts of the fitted resources by their names."""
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
