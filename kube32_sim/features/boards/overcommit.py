"""Warn when an external board does not subtract its running pods from `status.allocatable`.

kube32's scheduler treats a board's allocatable memory as free, so a constant value lets it bind pods without limit.
A board that declares its memory as constant runs kube32 0.1, so it gets an Event that recommends `--firmware` instead.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass

from aiohttp import web

from kube32_sim.apimachinery.group_resources import LEASES, NODES, PODS
from kube32_sim.apimachinery.meta import find_condition, get_nested
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    LEASE_NAMESPACE,
    MEMORY_FREE_ANNOTATION,
    has_simulated_kubelet,
    is_node_unknown,
    list_constant_resources,
    reports_free_resources,
)
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.responses import build_warning_header
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.features.boards.external_faults import get_object_name, read_field
from kube32_sim.features.boards.releases import detect_from_nodes
from kube32_sim.scheduler.kube32.model import compute_pod_request, index_amounts_by_name
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

log = logging.getLogger(__name__)

REASON = "ConstantAllocatable"
_MEMORY_FREE_KEY = MEMORY_FREE_ANNOTATION.encode()
STALE_RENEWALS = 3  # A kubelet may renew its Lease before it reports the status that accounts for a new pod.


@dataclass(slots=True)
class _Report:
    """The allocatable memory that a board reports, and what its pods requested when it first reported that value."""

    uid: str
    allocatable: str
    requested: int
    stale_heartbeats: int = 0
    is_recorded: bool = False
    was_unreachable: bool = False


class OvercommitDetector:
    """Middleware that warns a board whose pods grow while its allocatable memory stays equal."""

    def __init__(self, store: Store, record_event: Callable[[Emit], None]) -> None:
        self._store = store
        self._record_event = record_event
        self._reports: dict[str, _Report] = {}
        self._newer_boards: set[str] = set()  # the UIDs of the Nodes that have been told about `--firmware`
        store.subscribe(self._check_firmware, [NODES])  # A Node can also come from `--nodes FILE` or a snapshot.

    def _check_firmware(self, event: Event) -> None:
        node = event.stored
        # Searching the encoded node spares the others from being decoded.
        if event.type == "DELETED" or node.uid in self._newer_boards or _MEMORY_FREE_KEY not in node.raw:
            return
        if node.summarize(list_constant_resources):
            message = _describe_newer_firmware(node.get_object())
            if not self._newer_boards:
                log.warning("node %s: %s", node.name, message)
            self._newer_boards.add(node.uid)
            self._warn(node, "NewerFirmware", message)

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        """Wrap the handler of writes to Nodes and Leases. A simple script renews its Lease and reports nothing else."""
        resource = target.resource_type.group_resource
        if resource not in (NODES, LEASES) or endpoint.verb in READ_VERBS or endpoint.subresource == "proxy":
            return handler

        async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
            response = await handler(context, accept)
            is_about_node = resource == NODES or context.info.namespace == LEASE_NAMESPACE
            if is_about_node and (message := await self._check_heartbeat(context, is_renewal=resource == LEASES)):
                response.headers.add(*build_warning_header(message))
            return response

        return handle

    async def _check_heartbeat(self, context: RequestContext, *, is_renewal: bool) -> str:
        """Return the warning for a completed write, or ""."""
        name = await get_object_name(context)
        node = self._store.get(NODES, name)
        allocatable = "" if node is None else node.summarize(_get_reported_memory)
        if node is None or not allocatable:
            self._reports.pop(name, None)
            return ""
        report = self._reports.get(name)
        if report is not None and node.summarize(is_node_unknown):
            report.was_unreachable = True
        if report is None or report.uid != node.uid or report.allocatable != allocatable:
            # A kubelet may subtract a pod before it reports the pod as running.
            requested = self._sum_requests(name, _get_unfinished_request)
            if report is not None and report.was_unreachable:
                # It may also subtract pods that were evicted without its knowledge, and that are about to return.
                decrease = parse_amount(report.allocatable) - parse_amount(allocatable)
                requested = max(requested, report.requested + decrease)
            self._reports[name] = _Report(node.uid, allocatable, requested)
            return ""
        if not is_renewal and not await _reports_allocatable(context, node.get_object()):
            return ""

        requested = self._sum_requests(name, _get_running_request)
        report.stale_heartbeats = report.stale_heartbeats + 1 if requested > report.requested else 0
        if report.stale_heartbeats < (STALE_RENEWALS if is_renewal else 1):
            return ""
        # Only the Event has the amounts, because they would make each board's warning a different one.
        message = (
            f"node {name} still reports the same allocatable memory, although its running pods now request more, so "
            "the scheduler can overcommit it; a board must report what is currently free"
        )
        if not report.is_recorded:
            report.is_recorded = True
            self._warn(node, REASON, f"{message} (allocatable: {allocatable}, requested: {requested // 1024}Ki)")
        return message

    def _warn(self, node: StoredObject, reason: str, message: str) -> None:
        reference = {"kind": "Node", "name": node.name, "uid": node.uid}
        self._record_event(Emit(reference, "Warning", reason, message, "kube32-sim"))

    def _sum_requests(self, node: str, get_request: Callable[[JsonObject], int]) -> int:
        return sum(pod.summarize(get_request) for pod in self._store.list_by_field(PODS, "spec.nodeName", node))


def _describe_newer_firmware(node: JsonObject) -> str:
    detection = detect_from_nodes([node])
    assert detection is not None  # The caller has seen the annotation.
    return (
        f"the annotation {MEMORY_FREE_ANNOTATION} shows that this board runs kube32 0.1 or later, but the server "
        f"simulates an earlier version, which fits more pods on a board; start the server with "
        f"--firmware {detection.firmware.name}"
    )


async def _reports_allocatable(context: RequestContext, node: JsonObject) -> bool:
    """Return whether a write to a Node is its kubelet's report of the allocatable memory.

    Any other write, such as a repeated registration, may come just before the report that accounts for a new pod.
    """
    # kube32's kubelet registers as not Ready, and no pod is scheduled to its node until its next report.
    is_registering = (find_condition(node, "Ready") or {}).get("status") == "False"
    if is_registering or is_node_unknown(node) or not await read_field(context, "status.allocatable.memory"):
        return False
    # A user who edits a Node sends back its status, together with its UID.
    return context.info.subresource == "status" or not await read_field(context, "metadata.uid")


def _get_reported_memory(node: JsonObject) -> str:
    """Return the allocatable memory of an external board that must report what is free, or else ""."""
    if has_simulated_kubelet(node) or not reports_free_resources(node) or list_constant_resources(node):
        return ""
    memory = get_nested(node, "status.allocatable.memory") or get_nested(node, "status.capacity.memory")
    return str(memory) if parse_amount(memory) else ""


def _get_unfinished_request(pod: JsonObject) -> int:
    return 0 if is_finished(pod) else index_amounts_by_name(compute_pod_request(pod["spec"]).amounts)["memory"]


def _get_running_request(pod: JsonObject) -> int:
    return _get_unfinished_request(pod) if get_nested(pod, "status.phase") == "Running" else 0
