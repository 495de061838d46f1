"""Add a `summary` to each object that the dashboard requests with `simSummary=true`.

Like a Table for kubectl, the summary holds what the server derives from an object, so that the page repeats none of
those rules. Only the page of the same version reads it, so its fields may change freely.
"""

from collections.abc import Callable
from functools import cache, partial

import orjson
from aiohttp import web

from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.group_resources import DEPLOYMENTS, ENDPOINT_SLICES, NODES, PODS
from kube32_sim.apimachinery.meta import find_condition, get_annotations, get_controller_of
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import (
    MEMORY_FREE_ANNOTATION,
    MEMORY_RESOURCES,
    has_simulated_kubelet,
    list_constant_resources,
    reports_free_resources,
)
from kube32_sim.apis.core.pod.state import get_default_container, is_pending_or_waiting, is_sidecar
from kube32_sim.apis.kube32.peripherals import PSRAM
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.endpoints.formats import VersioningCodec
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.registry import rbac
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.why import objects, services, verdicts
from kube32_sim.features.why.journal_index import RESOURCE_BY_KIND
from kube32_sim.features.why.unknown_nodes import is_out_of_reach
from kube32_sim.options import Firmware
from kube32_sim.scheduler.kube32.model import compute_pod_request, index_amounts_by_name, read_node
from kube32_sim.scheduler.kubernetes.requests import compute_pod_requests, parse_amounts
from kube32_sim.storage.objects import HeartbeatRevision, StoredObject

_POLLED_RESOURCES = {ENDPOINT_SLICES, *(RESOURCE_BY_KIND[kind] for kind in objects.KINDS if kind != "Node")}
_COUNTED_RESOURCES = {*_POLLED_RESOURCES, *rbac.ROLES, *rbac.BINDINGS}

type _SummaryEncoder = Callable[[StoredObject], bytes | None]


def wrap_with_summaries(
    registry: Registry, firmware: Firmware, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget
) -> HandlerFunc:
    kind, resource = target.resource_type.kind, (endpoint.group, endpoint.plural)
    is_watched = resource in (NODES, PODS)
    is_polled = (kind in verdicts.KINDS and resource in _POLLED_RESOURCES) or resource == (GROUP, "clocks")
    # A verdict also depends on other objects, so a watch could not keep it up to date.
    verbs = ("get", "list", "watch") if is_watched else ("get", "list")
    if not (is_watched or is_polled) or endpoint.verb not in verbs or endpoint.subresource:
        return handler

    async def handle_with_summary(context: RequestContext, accept: str) -> web.StreamResponse:
        if kind == "Service":
            await registry.ensure_fresh(registry.table.get_by_group_resource(ENDPOINT_SLICES))
        encode = partial(_encode_watched, kind, firmware) if is_watched else _build_polled_encoder(registry, context)
        context.codec = _SummarizingCodec(registry.table, encode)
        return await handler(context, accept)

    return lambda context, accept: (handle_with_summary if "simSummary" in context.query else handler)(context, accept)


class _SummarizingCodec(VersioningCodec):
    """Adds the summaries. An object for which `encode_summary` returns None is sent without any content."""

    def __init__(self, table: ResourceTable, encode_summary: _SummaryEncoder) -> None:
        super().__init__(table, omits_managed_fields=True)
        self.key = "summary"
        self._encode_summary = encode_summary

    def _encode_without_type(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        summary = self._encode_summary(stored)
        if summary is None:
            return b'{"isOmitted":true}'
        return b'%b,"summary":%b}' % (stored.get_raw_without_managed_fields()[:-1], summary)


def _build_polled_encoder(registry: Registry, context: RequestContext) -> _SummaryEncoder:
    """Return what summarizes the Services, the workloads or the Clock of one request, for its user."""
    kind, store = context.resource_type.kind, registry.store

    @cache
    def may_list(resource: GroupResource) -> bool:
        namespace = "" if resource == NODES else context.info.namespace
        attributes = AuthorizationAttributes("list", resource[0], "v1", resource[1], "", namespace)
        return registry.authorizer.decide(context.user, attributes).allowed

    def encode(stored: StoredObject) -> bytes | None:
        if kind == "Clock":
            # The page asks for it every second, and loads its lists and the user's rules only if this count changes.
            resources = _COUNTED_RESOURCES.intersection(store.list_group_resources())
            return orjson.dumps({"changes": sum(store.get_changes(resource).position for resource in resources)})
        # A Deployment stands for its ReplicaSets, of which it keeps ten. No selector can tell them from orphaned ones.
        is_beside_deployments = kind == "ReplicaSet" and context.info.verb == "list" and may_list(DEPLOYMENTS)
        if is_beside_deployments and stored.summarize(_has_deployment):
            return None
        summary: JsonObject = {"verdict": judge.judge(kind, stored)}
        if kind in objects.WORKLOAD_KINDS and context.info.verb == "get":
            # The page has the pods, but not the ReplicaSets and Jobs through which a workload owns them.
            children = store.list_by_owner(stored.uid) if may_list(PODS) else ()
            summary["childUids"] = [child.uid for child in children if child.group_resource != PODS]
        if kind == "Service" and context.info.verb == "get":
            summary["columns"] = verdicts.build_text_cells("", kind, stored.get_object())
            if may_list(ENDPOINT_SLICES):
                summary["endpoints"] = services.list_endpoints(store, stored.get_object())
        return orjson.dumps(summary)

    judge = verdicts.Judge(registry, may_list)
    return encode


def _has_deployment(replica_set: JsonObject) -> bool:
    owner = get_controller_of(replica_set) or {}
    return (owner.get("apiVersion"), owner.get("kind")) == ("apps/v1", "Deployment")


def _encode_watched(kind: str, firmware: Firmware, stored: StoredObject) -> bytes:
    # No summary has a timestamp, so all heartbeats of a node share one.
    source = stored.base if isinstance(stored, HeartbeatRevision) else stored
    return source.summarize(_get_encoder(kind, firmware))


@cache  # A stored object retains its summaries by function.
def _get_encoder(kind: str, firmware: Firmware) -> Callable[[JsonObject], bytes]:
    return lambda obj: orjson.dumps(summarize(kind, obj, firmware))


def summarize(kind: str, obj: JsonObject, firmware: Firmware) -> JsonObject:
    """Return the summary of a Node or a Pod."""
    fields = _summarize_node(obj, firmware) if kind == "Node" else _summarize_pod(obj, firmware)
    return {"columns": verdicts.build_text_cells("", kind, obj), **fields}


def _summarize_node(node: JsonObject, firmware: Firmware) -> JsonObject:
    """Return a node's amounts by resource. `constant` names those that a board reports regardless of its pods."""
    status = node.get("status") or {}
    allocatable = parse_amounts(status.get("allocatable") or status.get("capacity") or {})
    capacity = allocatable | parse_amounts(status.get("capacity") or {})
    board = read_node(node)
    offered = index_amounts_by_name(board.allocatable)
    reported = allocatable | offered
    constant = set(MEMORY_RESOURCES if firmware.has_constant_memory else list_constant_resources(node))
    if MEMORY_FREE_ANNOTATION in get_annotations(node):
        reported["memory"] = parse_amount(get_annotations(node)[MEMORY_FREE_ANNOTATION])
        constant.discard("memory")
    capacity |= index_amounts_by_name(board.capacity)
    # A board whose heap is its PSRAM reports that pool under both names, and its free memory counts both requests.
    is_one_pool = all(amounts.get("memory") == amounts.get(PSRAM) for amounts in (capacity, offered))
    if is_one_pool and "memory" not in constant:
        del capacity[PSRAM]
    return {
        "isUnreachable": is_out_of_reach(node),
        "isBoard": reports_free_resources(node),
        "capacity": _omit_zeros(capacity),
        "reported": _omit_zeros(reported),
        "constant": sorted(constant),
        "isSimulated": has_simulated_kubelet(node),
        "firmware": _summarize_firmware(node),
    }


def _summarize_firmware(node: JsonObject) -> JsonObject | None:
    """Return a board's firmware, and the state of its latest update unless that is done. None if it reports none."""
    annotations = get_annotations(node)
    version, running = annotations.get(kube32.FIRMWARE_VERSION, ""), annotations.get(kube32.FIRMWARE_SHA256, "")
    if not version and not running:
        return None
    target, failed = annotations.get(kube32.FIRMWARE_TARGET), annotations.get(kube32.FIRMWARE_FAILED)
    progress = find_condition(node, kube32.FIRMWARE_CONDITION)
    if version == "unknown":  # A board says this of every image without a version, so only the digest tells them apart.
        version = ""
    summary = {
        "version": version or running[:12] or "unknown",
        "image": running,
        "state": "",
        "step": "",
        "message": "",
    }
    if progress.get("status") == "True":
        return summary | {"state": "updating", "step": progress.get("reason"), "message": progress.get("message")}
    # A script may take part in a rollout with the annotations alone, and a board that is off has not begun yet.
    if target and target not in (running, failed):
        return summary | {"state": "updating", "step": "Pending"}
    if annotations.get(kube32.FIRMWARE_STATE) == "Verifying":
        return summary | {"state": "updating", "step": "Verifying"}
    if failed:
        state = "rolled-back" if progress.get("reason") == "RolledBack" else "failed"
        return summary | {"state": state, "message": progress.get("message")}
    return summary


def _summarize_pod(pod: JsonObject, firmware: Firmware) -> JsonObject:
    """Return what a pod requests of a board and of any other node, and which of its containers need attention."""
    spec = pod["spec"]
    status = pod.get("status") or {}
    on_board = index_amounts_by_name(compute_pod_request(spec, firmware=firmware).amounts)
    failing = verdicts.list_failing_containers(pod)
    # While an init container runs, the main containers have no logs yet.
    sidecars = {container["name"] for container in spec.get("initContainers") or () if is_sidecar(container)}
    initializing = [
        entry.get("name")
        for entry in status.get("initContainerStatuses") or ()
        if "running" in (entry.get("state") or {}) and not (entry.get("name") in sidecars and entry.get("started"))
    ]
    return {
        "boardRequests": _omit_zeros(on_board),
        "requests": _omit_zeros(compute_pod_requests(spec)),
        "isUnsettled": is_pending_or_waiting(status),
        "isFailing": bool(failing),
        "logContainer": next(iter(failing + initializing), None) or get_default_container(pod),
    }


def _omit_zeros(amounts: dict[str, int]) -> dict[str, int]:
    return {name: amount for name, amount in amounts.items() if amount}
