"""Apply node faults to kubelets that the simulator does not run, by failing their requests."""

from collections.abc import Awaitable, Callable

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import EVENTS, LEASES, NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import memoize_short_strings
from kube32_sim.apis.core.node_state import (
    LEASE_NAMESPACE,
    find_fault_obstacle,
    has_kube32_kubelet,
    has_simulated_kubelet,
)
from kube32_sim.apis.sim.annotations import FAULT, FAULT_PERIOD, get_node_fault, parse_fault
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext, read_body
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.storage.interface import Store

_FAULT_KEY = FAULT.encode()

SenderFinder = Callable[[Store, RequestContext], Awaitable[str]]
"""Returns the node whose kubelet sent a request, or "" if another client may have sent it."""


class NodeFaultHook(KindHook):
    """Hook that rejects the faults that a node's kubelet cannot carry out, and warns about a partial effect."""

    resources = (NODES,)

    def __init__(self, *, ignores_pressure: bool) -> None:
        self._ignores_pressure = ignores_pressure

    def prepare(self, write: Write) -> None:
        """Keep a flapping node's fault when its script, while it is online, replaces the Node's status and metadata."""
        old = get_annotations(write.old) if write.old and write.request.subresource == "status" else {}
        if FAULT in old and FAULT_PERIOD in old and FAULT not in get_annotations(write.obj):
            annotations = {**get_annotations(write.obj), FAULT: old[FAULT], FAULT_PERIOD: old[FAULT_PERIOD]}
            write.obj["metadata"] = {**write.obj["metadata"], "annotations": annotations}

    async def commit(self, write: Write) -> None:
        text = get_annotations(write.obj).get(FAULT)
        if not text or write.old is None or text == get_annotations(write.old).get(FAULT):
            return
        fault = parse_fault(text)
        if fault is not None and (reason := find_fault_obstacle(write.obj, fault)):
            cause = errors.invalid_value(f"metadata.annotations[{FAULT}]", text, reason)
            raise errors.invalid("", "Node", write.request.name, [cause])
        if fault is not None and fault.kind == "stopped" and has_kube32_kubelet(write.obj):
            write.warnings.append(
                f"node {write.request.name} has kube32's own kubelet, which the fault stopped only cuts off, so its "
                "pods keep running and will not restart; for a power cut, kill its program and start it again, or "
                "else use the fault partitioned"
            )
        if self._ignores_pressure and text.endswith("-pressure"):
            write.warnings.append(
                "kube32 does not taint a node under pressure, so pods are still scheduled to it, and may be rejected "
                "there; use --profile kubernetes to simulate Kubernetes"
            )


def wrap_with_node_faults(
    store: Store,
    on_rejected: Callable[[JsonObject], None],
    handler: HandlerFunc,
    endpoint: Endpoint,
    target: RequestTarget,
) -> HandlerFunc:
    """Wrap a request handler so that it returns 503 to the external kubelet of a stopped or partitioned node.

    `on_rejected` is called with the Node for each such response.
    """
    find_sender = _SENDER_FINDERS.get((target.resource_type.group, target.resource_type.plural))
    if find_sender is None:
        return handler

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        name = await find_sender(store, context)
        stored = store.get(NODES, name) if name else None
        if stored is not None and _FAULT_KEY in stored.raw:  # The test spares healthy nodes from being decoded.
            node = stored.get_object()
            fault = get_node_fault(node)
            if fault.silences_node and not has_simulated_kubelet(node):
                on_rejected(node)
                raise errors.service_unavailable(
                    f"node {name} is {fault.kind} by an injected fault; to heal it, remove the annotation {FAULT}"
                )
        return await handler(context, accept)

    return handle


def is_from_kubelet(context: RequestContext) -> bool:
    """Return whether a client identifies itself as a kubelet."""
    user_agent = context.request.headers.get("User-Agent", "")
    return user_agent.startswith("kubelet/") or context.user.name.startswith("system:node:")


async def is_kubelet_work(store: Store, context: RequestContext) -> bool:
    """Return whether a request is one that the script of an external node sends, such as a list of that node's pods."""
    resource = context.resource_type.group_resource
    if resource == LEASES and context.info.verb == "get":
        name = context.info.name
    elif context.info.verb in READ_VERBS:
        name = _get_selected_node(context) if resource == PODS else ""
    else:
        # `input_size` shows that the body has been read, so that this cannot wait for it or fail to read it.
        find_sender = _SENDER_FINDERS.get(resource) if context.input_size else None
        name = await find_sender(store, context) if find_sender else ""
    node = store.get(NODES, name) if name else None
    return node is not None and not node.summarize(has_simulated_kubelet)


async def read_field(context: RequestContext, path: str) -> object:
    """Return a field of a JSON request body, or None."""
    try:
        return get_nested(orjson.loads(await read_body(context.request)), path)
    except orjson.JSONDecodeError:
        return None


async def get_object_name(context: RequestContext) -> str:
    """Return the name in a request's path or, for a create, in its body."""
    if context.info.name or context.info.verb != "create":
        return context.info.name
    return str(await read_field(context, "metadata.name") or "")


async def find_lease_sender(store: Store, context: RequestContext) -> str:
    """Return the node whose Lease a request writes, or ""."""
    info = context.info
    is_write = info.namespace == LEASE_NAMESPACE and info.verb in ("create", "update", "patch")
    return (info.name or await get_object_name(context)) if is_write else ""


async def is_renewal(context: RequestContext) -> bool:
    """Return whether a write of a Lease is a heartbeat. A board's PUT need not have a renewTime, but a patch must."""
    if context.query.get("dryRun"):
        return False
    return context.info.verb != "patch" or b"renewTime" in await read_body(context.request)


async def _find_node_sender(store: Store, context: RequestContext) -> str:
    info = context.info
    if is_from_kubelet(context):
        return await get_object_name(context)
    if info.subresource == "status":
        return "" if info.verb in READ_VERBS else info.name
    is_heartbeat = info.verb == "patch" and not info.subresource and await read_field(context, "status")
    return info.name if is_heartbeat else ""


async def _find_pod_sender(store: Store, context: RequestContext) -> str:
    info = context.info
    is_report = info.subresource in ("status", "log") and info.verb not in READ_VERBS
    if not (is_report or is_from_kubelet(context) or "inlineImages" in context.query):
        return ""
    if info.name:
        pod = store.get(PODS, f"{info.namespace}/{info.name}")
        return "" if pod is None else pod.get_field_value("spec.nodeName")
    return _get_selected_node(context)


def _get_selected_node(context: RequestContext) -> str:
    return _find_node_name(context.query.get("fieldSelector", ("",))[0])


@memoize_short_strings
def _find_node_name(field_selector: str) -> str:
    terms = field_selector.split(",")
    return next((term.rpartition("=")[2] for term in terms if term.startswith("spec.nodeName=")), "")


async def _find_event_sender(store: Store, context: RequestContext) -> str:
    if context.info.verb != "create" or not is_from_kubelet(context):
        return ""
    return str(await read_field(context, "source.host") or "")


async def _find_metrics_sender(store: Store, context: RequestContext) -> str:
    return "" if context.info.verb in READ_VERBS else context.info.name


_SENDER_FINDERS: dict[tuple[str, str], SenderFinder] = {
    NODES: _find_node_sender,
    PODS: _find_pod_sender,
    EVENTS: _find_event_sender,
    LEASES: find_lease_sender,
    ("metrics.k8s.io", "nodes"): _find_metrics_sender,
}
