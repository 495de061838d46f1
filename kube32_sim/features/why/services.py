"""Count the ready endpoints of a Service, and say why pods are not among them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, PODS
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.output.terminal import format_names, format_noun_and_names, pluralize
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.discovery.endpoint_slices import SERVICE_LABEL
from kube32_sim.apis.discovery.endpoints import (
    get_ip_families,
    is_serving,
    resolve_pod_endpoints,
    resolve_target_port,
    selects_pods,
)
from kube32_sim.apis.printers.helpers import format_labels
from kube32_sim.features.why.diagnosis import describe_label_values, join_details
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject


@dataclass(frozen=True, slots=True)
class Endpoint:
    """An entry of an EndpointSlice.

    Attributes:
        serving: Whether the pod is ready. With `publishNotReadyAddresses`, the endpoint is `ready` in any case.
        ports: The number of ports that the slice has.
    """

    address: str
    pod: str | None
    node: str | None
    ready: bool
    serving: bool
    ports: int


def summarize(store: Store, service: JsonObject) -> str:
    """Describe a Service's endpoints in one line. The caller must refresh computed EndpointSlices first."""
    if service["spec"].get("type") == "ExternalName":
        return f"an alias for {service['spec'].get('externalName')}, which needs no endpoints"
    count = len(select_usable(service, list_endpoints(store, service)))
    return pluralize(count, "ready endpoint") if count else "no ready endpoints"


def list_endpoints(store: Store, service: JsonObject) -> list[Endpoint]:
    """Return a Service's endpoints. A pod that is in several slices counts once, and as ready if any says so."""
    selector = compile_label_selector({"matchLabels": {SERVICE_LABEL: get_name(service)}})
    slices = store.select(ENDPOINT_SLICES, service["metadata"]["namespace"], selector)
    endpoints = [endpoint for stored in slices for endpoint in stored.summarize(_read_endpoints)]
    if len(slices) > 1:
        endpoints.sort(key=lambda endpoint: (endpoint.ready, endpoint.ports))
    # The pods of a board share its address.
    return list({endpoint.pod or endpoint.address: endpoint for endpoint in endpoints}.values())


def select_usable(service: JsonObject, endpoints: Sequence[Endpoint]) -> list[Endpoint]:
    """Return the endpoints that are ready and serve a port."""
    needs_port = bool(service["spec"].get("ports"))
    return [endpoint for endpoint in endpoints if endpoint.ready and (endpoint.ports or not needs_port)]


def _read_endpoints(endpoint_slice: JsonObject) -> list[Endpoint]:
    return [
        Endpoint(
            address=entry["addresses"][0],
            pod=get_nested(entry, "targetRef.name") if get_nested(entry, "targetRef.kind") == "Pod" else None,
            node=entry.get("nodeName"),
            ready=get_nested(entry, "conditions.ready") is not False,
            serving=get_nested(entry, "conditions.serving") is not False,
            ports=len(endpoint_slice.get("ports") or ()),
        )
        for entry in endpoint_slice.get("endpoints") or ()
    ]


def list_selected_pods(store: Store, service: JsonObject) -> list[JsonObject]:
    pods = store.list(PODS, service["metadata"]["namespace"]) if selects_pods(service) else ()
    return [pod.get_object() for pod in pods if service["spec"]["selector"].items() <= pod.labels.items()]


def describe_problems(store: Store, service: JsonObject, pods: Sequence[JsonObject]) -> list[str]:
    """Return why a Service has no pods, or why some of its `pods` are not ready endpoints."""
    if lines := list(_describe_pods(service, pods)):
        return lines
    if service["spec"].get("type") == "ExternalName" or select_usable(service, list_endpoints(store, service)):
        return []
    if not selects_pods(service):
        return ["the Service has no selector, so no pod becomes its endpoint; set spec.selector"]
    if pods:
        return ["no EndpointSlice lists the ready pods yet; check that its controller is enabled (--controllers)"]
    namespace = service["metadata"]["namespace"]
    selector = service["spec"]["selector"]
    evidence = describe_label_values("pod", [pod.labels for pod in store.list(PODS, namespace)], selector)
    return [f"the selector {format_labels(selector)} matches no pod in namespace {namespace}; {evidence}"]


def describe_device(device: JsonObject, node: StoredObject | None, commands: Commands) -> list[str]:
    """Return why a Device has no driver pod, and how to start one. `node` is the Device's node, if it is known."""
    name = get_name(device)
    status = device.get("status") or {}
    if status.get("phase") == "Idle":
        path = f"/apis/{kube32.API_VERSION}/namespaces/{device['metadata']['namespace']}/devices/{name}/activate"
        lines = [
            f"Device {name} is idle: its driver pod runs only while the Device is in use",
            f"to activate it, run `{commands.kubectl('create', '--raw', path, '-f', '/dev/null')}`",
            "to keep its driver running, set its spec.activation to Always",
        ]
    else:
        lines = [join_details(f"Device {name} is {status.get('phase', 'Pending')}", status.get("message"))]
    if node is not None and not node.summarize(is_node_ready):
        lines.append(f"its node {node.name} is not ready, so the driver cannot start")
    return lines


def _describe_pods(service: JsonObject, pods: Sequence[JsonObject]) -> Iterator[str]:
    if unready := [get_name(pod) for pod in pods if is_terminating(pod) or not is_serving(pod)]:
        verb = "is" if len(unready) == 1 else "are"
        yield f"{len(unready)} of {pluralize(len(pods), 'selected pod')} {verb} not ready: {format_names(unready)}"
    if names := [get_name(pod) for pod in pods if is_serving(pod) and not resolve_pod_endpoints(service, pod)]:
        remedy = f"the kubelet must report an {get_ip_families(service)[0]} address in status.podIP"
        yield f"{format_noun_and_names('pod', names)}: no IP for the Service; {remedy}"
    for port in service["spec"].get("ports") or ():
        if names := [get_name(pod) for pod in pods if resolve_target_port(port, pod) is None]:
            yield (
                f"{format_noun_and_names('pod', names)}: no container has a {port.get('protocol', 'TCP')} port named "
                f"{port['targetPort']}, the targetPort of port {port['port']}; declare that port, or target a number"
            )
