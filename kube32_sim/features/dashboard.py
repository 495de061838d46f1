"""Add a `summary` to each object that the dashboard requests with `simSummary=true`.

Like a Table for kubectl, the summary holds what the server derives from an object, so that the page repeats none of
those rules. Only the page of the same version reads it, so its fields may change freely.
"""

from collections.abc import Awaitable, Callable
from functools import cache

import orjson
from aiohttp import web

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    MEMORY_FREE_ANNOTATION,
    MEMORY_RESOURCES,
    list_constant_resources,
    reports_free_resources,
)
from kube32_sim.apis.core.pod.state import (
    ORDINARY_WAITS,
    get_default_container,
    is_pending_or_waiting,
    list_container_statuses,
)
from kube32_sim.apis.printers import get_columns
from kube32_sim.apiserver.endpoints.formats import VersioningCodec
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.options import Firmware
from kube32_sim.scheduler.kube32.model import compute_pod_request, index_amounts_by_name, read_node
from kube32_sim.scheduler.kubernetes.requests import compute_pod_requests, parse_amounts
from kube32_sim.storage.objects import HeartbeatRevision, StoredObject

_SUMMARIZED_KINDS = {("", "Node"), ("", "Pod"), ("batch", "Job")}


def wrap_with_summaries(
    table: ResourceTable, firmware: Firmware, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget
) -> HandlerFunc:
    is_read = endpoint.verb in ("get", "list", "watch") and not endpoint.subresource
    if not is_read or (target.resource_type.group, target.resource_type.kind) not in _SUMMARIZED_KINDS:
        return handler
    codec = _SummarizingCodec(table, firmware)

    def handle(context: RequestContext, accept: str) -> Awaitable[web.StreamResponse]:
        if "simSummary" in context.query:
            context.codec = codec
        return handler(context, accept)

    return handle


class _SummarizingCodec(VersioningCodec):
    def __init__(self, table: ResourceTable, firmware: Firmware) -> None:
        super().__init__(table, omits_managed_fields=True)
        self.key = "summary"
        self._firmware = firmware

    def _encode_without_type(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        # No summary has a timestamp, so all heartbeats of a node share one.
        source = stored.base if isinstance(stored, HeartbeatRevision) else stored
        field = source.summarize(_get_field_encoder(resource_type.group, resource_type.kind, self._firmware))
        return b"%b,%b}" % (stored.get_raw_without_managed_fields()[:-1], field)


@cache  # A stored object retains its summaries by function.
def _get_field_encoder(group: str, kind: str, firmware: Firmware) -> Callable[[JsonObject], bytes]:
    return lambda obj: b'"summary":' + orjson.dumps(summarize(group, kind, obj, firmware))


def summarize(group: str, kind: str, obj: JsonObject, firmware: Firmware) -> JsonObject:
    """Return an object's summary. Its `columns` are the texts that `kubectl get` prints, without those that age."""
    columns = get_columns(group, kind)
    cells = zip(columns.definitions, columns.cells(obj), strict=True)
    summary = {"columns": {column.name: cell for column, cell in cells if isinstance(cell, str)}}
    if kind == "Node":
        return summary | _summarize_node(obj, firmware)
    if kind == "Pod":
        return summary | _summarize_pod(obj, firmware)
    return summary


def _summarize_node(node: JsonObject, firmware: Firmware) -> JsonObject:
    """Return a node's amounts by resource. `constant` names those that a board reports regardless of its pods."""
    status = node.get("status") or {}
    allocatable = parse_amounts(status.get("allocatable") or status.get("capacity") or {})
    capacity = allocatable | parse_amounts(status.get("capacity") or {})
    board = read_node(node)
    reported = allocatable | index_amounts_by_name(board.allocatable)
    constant = set(MEMORY_RESOURCES if firmware.has_constant_memory else list_constant_resources(node))
    if MEMORY_FREE_ANNOTATION in get_annotations(node):
        reported["memory"] = parse_amount(get_annotations(node)[MEMORY_FREE_ANNOTATION])
        constant.discard("memory")
    return {
        "isBoard": reports_free_resources(node),
        "capacity": _omit_zeros(capacity | index_amounts_by_name(board.capacity)),
        "reported": _omit_zeros(reported),
        "constant": sorted(constant),
    }


def _summarize_pod(pod: JsonObject, firmware: Firmware) -> JsonObject:
    """Return what a pod requests of a board and of any other node, and which of its containers need attention."""
    spec = pod["spec"]
    status = pod.get("status") or {}
    on_board = index_amounts_by_name(compute_pod_request(spec, firmware=firmware).amounts)
    return {
        "boardRequests": _omit_zeros(on_board),
        "requests": _omit_zeros(compute_pod_requests(spec)),
        "isUnsettled": is_pending_or_waiting(status),
        "defaultContainer": get_default_container(pod),
        "failingContainers": [entry.get("name") for entry in list_container_statuses(status) if _is_failing(entry)],
    }


def _is_failing(container_status: JsonObject) -> bool:
    state = container_status.get("state") or {}
    is_held_back = (state.get("waiting") or {}).get("reason") not in ORDINARY_WAITS
    return is_held_back or bool((state.get("terminated") or {}).get("exitCode"))


def _omit_zeros(amounts: dict[str, int]) -> dict[str, int]:
    return {name: amount for name, amount in amounts.items() if amount}
