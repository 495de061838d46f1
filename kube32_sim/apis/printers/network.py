"""Table columns for Services, Endpoints, EndpointSlices and the networking.k8s.io kinds."""

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Cell
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.hosts import format_url_host
from kube32_sim.apis.default_classes import DEFAULT_INGRESS_CLASS_KEYS, is_default
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    SELECTOR,
    build_age_cell,
    build_columns,
    build_string_column,
    format_labels,
    format_selector_or_none,
    format_truncated,
    get_nested_map,
)


def _list_ingress_addresses(status: JsonObject) -> list[str]:
    points = get_nested_map(status, "loadBalancer").get("ingress") or ()
    return sorted({point.get("ip") or point.get("hostname") or "" for point in points} - {""})


def _format_external_ip(spec: JsonObject, status: JsonObject) -> str:
    kind = spec.get("type")
    if kind == "ExternalName":
        name: str = spec.get("externalName", "")
        return name
    external = spec.get("externalIPs") or []
    if kind == "LoadBalancer":
        return ",".join([*_list_ingress_addresses(status), *external]) or "<pending>"
    if kind in ("ClusterIP", "NodePort"):
        return ",".join(external) or "<none>"
    return "<unknown>"


def _format_port(port: JsonObject) -> str:
    node_port = max(port.get("nodePort", 0), 0)
    number = f"{port.get('port', 0)}:{node_port}" if node_port else f"{port.get('port', 0)}"
    return f"{number}/{port.get('protocol', '')}"


def _build_service_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    addresses = spec.get("clusterIPs") or [spec.get("clusterIP") or "<none>"]
    return (
        get_name(obj),
        spec.get("type", ""),
        addresses[0],
        _format_external_ip(spec, get_nested_map(obj, "status")),
        ",".join(map(_format_port, spec.get("ports") or ())) or "<none>",
        build_age_cell(obj),
        format_labels(spec.get("selector")),
    )


def _list_subset_addresses(subset: JsonObject) -> list[str]:
    addresses = [address.get("ip", "") for address in subset.get("addresses") or ()]
    ports = subset.get("ports")
    if not ports:
        return addresses
    return [f"{format_url_host(address)}:{port.get('port', 0)}" for port in ports for address in addresses]


def _build_endpoints_cells(obj: JsonObject) -> Sequence[Cell]:
    subsets = obj.get("subsets")
    addresses = [address for subset in subsets or () for address in _list_subset_addresses(subset)]
    return get_name(obj), format_truncated(addresses, placeholder="") if subsets else "<none>", build_age_cell(obj)


def _format_slice_port(port: JsonObject) -> str:
    number = port.get("port")
    return str(port.get("name", "*") if number is None else number)


def _build_endpoint_slice_cells(obj: JsonObject) -> Sequence[Cell]:
    addresses = [address for endpoint in obj.get("endpoints") or () for address in endpoint.get("addresses") or ()]
    ports = [_format_slice_port(port) for port in obj.get("ports") or ()]
    return (
        get_name(obj),
        obj.get("addressType", ""),
        format_truncated(ports),
        format_truncated(addresses),
        build_age_cell(obj),
    )


def _format_hosts(rules: Sequence[JsonObject]) -> str:
    hosts: list[str] = []
    for rule in rules:
        if len(hosts) == 3:
            # As in upstream, count rules without a host as omitted too.
            return f"{','.join(hosts)} + {len(rules) - 3} more..."
        if host := rule.get("host"):
            hosts.append(host)
    return ",".join(hosts) or "*"


def _build_ingress_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    return (
        get_name(obj),
        spec.get("ingressClassName", "<none>"),
        _format_hosts(spec.get("rules") or ()),
        ",".join(_list_ingress_addresses(get_nested_map(obj, "status"))),
        "80, 443" if spec.get("tls") else "80",
        build_age_cell(obj),
    )


def _build_ingress_class_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    parameters = spec.get("parameters")
    reference = "<none>"
    if parameters is not None:
        group = parameters.get("apiGroup")
        kind = parameters.get("kind", "") + (f".{group}" if group is not None else "")
        reference = f"{kind}/{parameters.get('name', '')}"
    suffix = " (default)" if is_default(obj, DEFAULT_INGRESS_CLASS_KEYS) else ""
    return f"{get_name(obj)}{suffix}", spec.get("controller", ""), reference, build_age_cell(obj)


def _build_network_policy_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), format_selector_or_none(get_nested_map(obj, "spec").get("podSelector")), build_age_cell(obj)


def _build_service_cidr_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), ",".join(get_nested_map(obj, "spec").get("cidrs") or ()), build_age_cell(obj)


def _build_ip_address_cells(obj: JsonObject) -> Sequence[Cell]:
    """Return the name, parent reference and age of an IPAddress.

    As in upstream, the age is included although the table defines no column for it.
    """
    parent = get_nested_map(obj, "spec").get("parentRef")
    if parent is None:
        return get_name(obj), "<none>", build_age_cell(obj)
    group = parent.get("group")
    resource = parent.get("resource", "").lower()
    path = [f"{resource}.{group}" if group else resource, parent.get("namespace"), parent.get("name", "")]
    return get_name(obj), "/".join(part for part in path if part), build_age_cell(obj)


COLUMNS = {
    ("", "Service"): build_columns(
        _build_service_cells,
        NAME,
        build_string_column("Type", "How the service is exposed."),
        build_string_column("Cluster-IP", "The primary cluster IP of the service."),
        build_string_column("External-IP", "The external addresses of the service."),
        build_string_column("Port(s)", "The ports, node ports and protocols of the service."),
        AGE,
        SELECTOR,
    ),
    ("", "Endpoints"): build_columns(
        _build_endpoints_cells, NAME, build_string_column("Endpoints", "Addresses and ports that are ready."), AGE
    ),
    ("discovery.k8s.io", "EndpointSlice"): build_columns(
        _build_endpoint_slice_cells,
        NAME,
        build_string_column("AddressType", "The address type: IPv4, IPv6 or FQDN."),
        build_string_column("Ports", "The ports of each endpoint."),
        build_string_column("Endpoints", "The addresses of the endpoints."),
        AGE,
    ),
    ("networking.k8s.io", "Ingress"): build_columns(
        _build_ingress_cells,
        NAME,
        build_string_column("Class", "The name of the IngressClass."),
        build_string_column("Hosts", "The hosts that the rules match."),
        build_string_column("Address", "The addresses of the load balancer."),
        build_string_column("Ports", "The ports that the ingress exposes."),
        AGE,
    ),
    ("networking.k8s.io", "IngressClass"): build_columns(
        _build_ingress_class_cells,
        NAME,
        build_string_column("Controller", "The controller that implements the class."),
        build_string_column("Parameters", "The object that configures the controller."),
        AGE,
    ),
    ("networking.k8s.io", "NetworkPolicy"): build_columns(
        _build_network_policy_cells,
        NAME,
        build_string_column("Pod-Selector", "The pods that the policy applies to."),
        AGE,
    ),
    ("networking.k8s.io", "ServiceCIDR"): build_columns(
        _build_service_cidr_cells, NAME, build_string_column("CIDRs", "The IP ranges for services."), AGE
    ),
    ("networking.k8s.io", "IPAddress"): build_columns(
        _build_ip_address_cells, NAME, build_string_column("ParentRef", "The object that uses the address.")
    ),
}
