"""Compute the Endpoints of a Service from the pods that it selects.

The rules are those of kube32: Running and Ready pods are listed in `addresses`, and other pods with an IP in
`notReadyAddresses`, regardless of `publishNotReadyAddresses`. Terminating pods are omitted. A pod whose named port does
not resolve is listed without that port. The output has kube-controller-manager's format and does not depend on the
order of the pods. The caller sets the UID, creation timestamp and resourceVersion.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from operator import attrgetter

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_ready, is_terminating
from kube32_sim.apis.ip_validation import parse_ip

Ports = tuple[tuple[str, int, str, str], ...]  # (name, number, protocol, appProtocol), resolved for a pod

HEADLESS_LABEL = "service.kubernetes.io/headless"
KUBERNETES_SERVICE_KEY = "default/kubernetes"  # The API server writes this Service's endpoints itself.


@dataclass(frozen=True, slots=True)
class PodEndpoint:
    """One pod IP as an endpoint of a Service. Instances are cached and shared, so do not modify their dicts.

    `address` is the pod's entry in an Endpoints object, and `endpoint` is the pod's entry in an EndpointSlice.
    """

    family: str
    ports: Ports
    sort_key: tuple[bytes, str]
    uid: str
    serving: bool
    address: JsonObject
    endpoint: JsonObject


def selects_pods(service: JsonObject) -> bool:
    """Return whether a Service has a selector and is not of type ExternalName."""
    spec = service.get("spec", {})
    return bool(spec.get("selector")) and spec.get("type") != "ExternalName"


def resolve_active_pod_endpoints(service: JsonObject, pod: JsonObject) -> tuple[PodEndpoint, ...]:
    """Return a pod's endpoints for a Service, one per IP family, or an empty tuple if the pod is terminating."""
    return () if is_terminating(pod) else resolve_pod_endpoints(service, pod)


def resolve_pod_endpoints(service: JsonObject, pod: JsonObject) -> tuple[PodEndpoint, ...]:
    """Return one endpoint for each of the Service's IP families in which the pod has an address."""
    addresses = ((family, _find_pod_ip(pod, family)) for family in get_ip_families(service))
    return tuple(
        _build_pod_endpoint(service, pod, family, address) for family, address in addresses if address is not None
    )


def build_endpoints(service: JsonObject, entries: Iterable[PodEndpoint]) -> JsonObject:
    """Build the Endpoints object of a Service from the endpoints of its pods."""
    metadata = service["metadata"]
    labels = {**metadata.get("labels", {}), "endpoints.kubernetes.io/managed-by": "endpoint-controller"}
    obj: JsonObject = {
        "metadata": {
            "name": metadata["name"],
            "namespace": metadata["namespace"],
            "labels": with_headless_label(service, labels),
        }
    }
    subsets = [
        _build_subset(ports, members)
        for ports, members in sorted(group_by_ports(entries, get_ip_families(service)[0]).items())
    ]
    if subsets:
        obj["subsets"] = subsets
    return obj


def get_ip_families(service: JsonObject) -> list[str]:
    """Return the IP families of a Service, primary family first."""
    families: list[str] = service["spec"].get("ipFamilies") or ["IPv4"]
    return families


def with_headless_label(service: JsonObject, labels: dict[str, str]) -> dict[str, str]:
    """Return a copy of `labels` that has the headless label if and only if the Service is headless."""
    if service["spec"].get("clusterIP") == "None":
        return {**labels, HEADLESS_LABEL: ""}
    return {key: value for key, value in labels.items() if key != HEADLESS_LABEL}


def _build_pod_endpoint(service: JsonObject, pod: JsonObject, family: str, address: str) -> PodEndpoint:
    common = _build_common_fields(service, pod)
    serving = is_serving(pod)
    conditions = {"ready": serving, "serving": serving, "terminating": False}
    return PodEndpoint(
        family,
        _resolve_ports(service, pod),
        (_build_address_sort_key(address), pod["metadata"]["name"]),
        pod["metadata"]["uid"],
        serving,
        {"ip": address, **common},
        {"addresses": [address], "conditions": conditions, **common},
    )


def group_by_ports(entries: Iterable[PodEndpoint], family: str) -> dict[Ports, list[PodEndpoint]]:
    """Group the endpoints of one IP family by their resolved ports. Each group is sorted by address."""
    groups: dict[Ports, list[PodEndpoint]] = {}
    for entry in sorted(entries, key=_SORT_KEY):
        if entry.family == family:
            groups.setdefault(entry.ports, []).append(entry)
    return groups


def _find_pod_ip(pod: JsonObject, family: str) -> str | None:
    """Return the pod's IP in the given family, or None."""
    status = pod.get("status", {})
    for entry in (status.get("podIP"), *(item.get("ip") for item in status.get("podIPs", ()))):
        if entry and (":" in entry) == (family == "IPv6"):
            address: str = entry
            return address
    return None


def _resolve_ports(service: JsonObject, pod: JsonObject) -> Ports:
    resolved = []
    for port in service["spec"].get("ports", ()):
        number = resolve_target_port(port, pod)
        if number is not None:
            protocol = port.get("protocol", "TCP")
            resolved.append((port.get("name", ""), number, protocol, port.get("appProtocol", "")))
    return tuple(resolved)


def resolve_target_port(port: JsonObject, pod: JsonObject) -> int | None:
    """Return the port number on a pod that a Service port forwards to.

    A named `targetPort` resolves to the first container port with that name and the same protocol, or to None if there
    is no such port. Regular containers are searched before sidecars.
    """
    target = port.get("targetPort") or port["port"]
    if isinstance(target, int):
        return target
    spec = pod["spec"]
    sidecars = (item for item in spec.get("initContainers", ()) if item.get("restartPolicy") == "Always")
    for container in (*spec.get("containers", ()), *sidecars):
        for candidate in container.get("ports", ()):
            if candidate.get("name") == target and candidate.get("protocol", "TCP") == port.get("protocol", "TCP"):
                number: int = candidate["containerPort"]
                return number
    return None


def is_serving(pod: JsonObject) -> bool:
    return pod.get("status", {}).get("phase") == "Running" and is_ready(pod)


def _build_common_fields(service: JsonObject, pod: JsonObject) -> JsonObject:
    """Return the fields that Endpoints addresses and EndpointSlice endpoints share."""
    spec = pod["spec"]
    common: JsonObject = {}
    if spec.get("hostname") and spec.get("subdomain") == service["metadata"]["name"]:
        common["hostname"] = spec["hostname"]
    if spec.get("nodeName"):
        common["nodeName"] = spec["nodeName"]
    metadata = pod["metadata"]
    common["targetRef"] = {
        "kind": "Pod",
        "namespace": metadata["namespace"],
        "name": metadata["name"],
        "uid": metadata["uid"],
    }
    return common


_SORT_KEY = attrgetter("sort_key")


def _build_address_sort_key(address: str) -> bytes:
    if ":" not in address:
        parts = address.split(".")
        if all(part.isdecimal() and int(part) < 256 for part in parts):
            return bytes(map(int, parts))
        return address.encode()
    parsed = parse_ip(address)
    return address.encode() if parsed is None else parsed.packed


def _build_subset(ports: Ports, members: Sequence[PodEndpoint]) -> JsonObject:
    subset: JsonObject = {}
    for entry in members:
        subset.setdefault("addresses" if entry.serving else "notReadyAddresses", []).append(entry.address)
    if ports:
        subset["ports"] = [build_port(*port, in_slice=False) for port in ports]
    return subset


def build_port(name: str, number: int, protocol: str, app_protocol: str, *, in_slice: bool) -> JsonObject:
    port: JsonObject = {"name": name} if name or in_slice else {}
    port |= {"port": number, "protocol": protocol}
    return port | ({"appProtocol": app_protocol} if app_protocol else {})
