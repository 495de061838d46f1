"""Admit CONNECT requests. Validate proxy requests, then reject them, because the simulator connects to nothing."""

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import ENDPOINTS, NODES
from kube32_sim.apimachinery.paths import Query, parse_bool_param
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import parse_clamped
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apis.ip_validation import parse_ip_sloppy
from kube32_sim.apis.sim.annotations import get_node_fault
from kube32_sim.apiserver.admission.request import CONNECT
from kube32_sim.apiserver.endpoints.bodies import build_body_type
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.logs import check_node_exists, get_node
from kube32_sim.apiserver.registry.registry import Registry

_STREAM_FLAGS = ("stdin", "stdout", "stderr", "tty")


async def admit(registry: Registry, request: WriteRequest, query: Query) -> None:
    """Run admission for a CONNECT request. Raise ApiError if it is denied."""
    sub = request.resource_type.get_subresource(request.subresource)
    if sub is not None:
        kind = build_body_type(request.resource_type.group, request.resource_type.version, sub.kind)
        await registry.admit(request, CONNECT, _build_connect_options(sub.kind, query), kind)


def _build_connect_options(kind: str, query: Query) -> JsonObject:
    """Convert query parameters to an options object such as PodExecOptions."""
    first = {name: values[0] for name, values in query.items() if values}
    options: JsonObject = {name: True for name in _STREAM_FLAGS if parse_bool_param(query.get(name))}
    if kind == "PodPortForwardOptions":
        ports = parse_ports(query)
        return {"ports": ports} if ports else {}
    for name in ("container", "path"):
        if first.get(name):
            options[name] = first[name]
    if query.get("command"):
        options["command"] = list(query["command"])
    return options


def parse_ports(query: Query) -> list[int]:
    """Return the ports that a portforward request names."""
    return [_parse_port(port) for values in query.get("ports", ()) for port in values.split(",")]


def _parse_port(text: str) -> int:
    is_number = text.isascii() and text.isdecimal()
    if is_number and (port := parse_clamped(text)) < 1 << 16:
        return port
    reason = "value out of range" if is_number else "invalid syntax"
    raise errors.bad_request(
        f"cannot convert to []int32: strconv.ParseUint: parsing {errors.format_go_value(text)}: {reason}"
    )


async def build_proxy_error(registry: Registry, request: WriteRequest) -> errors.ApiError:
    """Validate a proxy request and return the 501 error that rejects it.

    Raises:
        ApiError: Upstream would also reject the request, for example because the pod does not exist.
    """
    name, port = _split_proxy_target(request)
    request = request._replace(name=name)
    kind = request.resource_type.kind
    target = f"{kind.lower()} {request.name}"
    if kind == "Service":
        await _check_service(registry, request, port)
    else:
        obj = registry.get(request).get_object()
        if kind == "Pod" and not _is_reachable(obj):
            raise errors.bad_request("address not allowed")
        node = registry.store.get(NODES, obj["spec"].get("nodeName", "") if kind == "Pod" else name)
        if node is not None and not node.summarize(has_simulated_kubelet):
            return errors.not_implemented(
                f"proxy is not supported: the simulator does not connect to {target}, whose kubelet is external"
            )
    return errors.not_implemented(f"proxy is not supported: {target} is simulated and has no network")


def check_node_assigned(registry: Registry, pod: JsonObject) -> None:
    """Raise ApiError unless the pod is bound to a node that exists."""
    if not pod["spec"].get("nodeName"):
        raise errors.bad_request(f"pod {pod['metadata']['name']} does not have a host assigned")
    check_node_exists(registry, pod)


def check_node_reachable(registry: Registry, name: str) -> None:
    """Raise a 503 ApiError if an injected fault has cut off a node."""
    fault = get_node_fault(get_node(registry, name))
    if fault.silences_node:
        raise errors.service_unavailable(f"error dialing backend: the node {name} is {fault.kind}")


def _is_reachable(pod: JsonObject) -> bool:
    """Return whether the pod has an IP that a proxy is allowed to connect to."""
    status = pod.get("status") or {}
    addresses = status.get("podIPs") or [{"ip": status.get("podIP", "")}]
    address = parse_ip_sloppy(addresses[0].get("ip", ""))
    return address is not None and not (
        address.is_loopback or address.is_link_local or address.is_multicast or address.is_unspecified
    )


async def _check_service(registry: Registry, request: WriteRequest, port: str) -> None:
    """Raise a 404 ApiError if the Endpoints of a proxied Service do not exist.

    As in upstream, the Service itself must also exist if `port` is numeric.
    """
    if port.isdecimal():
        registry.get(request)
    resource_type = registry.table.get_by_group_resource(ENDPOINTS)
    await registry.ensure_fresh(resource_type)
    registry.get(request._replace(resource_type=resource_type, subresource=""))


def _split_proxy_target(request: WriteRequest) -> tuple[str, str]:
    """Return the name and port in `name`, `name:port` or `scheme:name:port`. A missing port is an empty string."""
    parts = request.name.split(":")
    scheme, name = (parts[0], parts[1]) if len(parts) == 3 else ("", parts[0])
    if len(parts) > 3 or not name or scheme not in ("", "http", "https"):
        kind = request.resource_type.kind.lower()
        raise errors.bad_request(f"invalid {kind} request {errors.format_go_value(request.name)}")
    return name, parts[-1] if len(parts) > 1 else ""
