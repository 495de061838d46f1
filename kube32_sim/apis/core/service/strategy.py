"""Write strategy for Service."""

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.core.service import warnings
from kube32_sim.apis.core.service.validation import (
    is_externally_accessible,
    needs_health_check,
    validate_service,
    validate_service_status,
    validate_service_update,
)
from kube32_sim.apis.ip_validation import is_ipv6, parse_ip


class ServiceStrategy(SpecStrategy):
    """Write strategy for Service objects."""

    allow_create_on_update = True
    returns_deleted_object = True
    validate_name = staticmethod(validate_dns1123_label)

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"loadBalancer": {}}

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        affinity = spec.setdefault("sessionAffinity", "None")
        if affinity == "None":
            spec.pop("sessionAffinityConfig", None)
        elif affinity == "ClientIP":
            config = spec.setdefault("sessionAffinityConfig", {})
            config.setdefault("clientIP", {}).setdefault("timeoutSeconds", 10800)
        kind = spec.setdefault("type", "ClusterIP")
        for port in spec.get("ports") or ():
            port.setdefault("protocol", "TCP")
            if not port.get("targetPort"):
                port["targetPort"] = port.get("port", 0)
        if is_externally_accessible(spec):
            spec.setdefault("externalTrafficPolicy", "Cluster")
        if kind in ("ClusterIP", "NodePort", "LoadBalancer"):
            spec.setdefault("internalTrafficPolicy", "Cluster")
        if kind == "LoadBalancer":
            spec.setdefault("allocateLoadBalancerNodePorts", True)
        _set_default_ip_modes(obj)

    def set_status_defaults(self, obj: JsonObject) -> None:
        _set_default_ip_modes(obj)

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        spec = obj["spec"]
        if spec.get("clusterIP") and not spec.get("clusterIPs"):
            spec["clusterIPs"] = [spec["clusterIP"]]

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        spec = obj["spec"]
        old_spec = old["spec"]
        _preserve_allocated_values(spec, old_spec)
        _normalize_cluster_ips(spec, old_spec)
        _infer_families(spec, old_spec)
        _drop_type_dependent_fields(spec, old_spec)
        if spec.get("type") != "LoadBalancer" and (obj.get("status") or {}).get("loadBalancer"):
            obj["status"] = {**obj["status"], "loadBalancer": {}}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_service(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_service_update(obj, old) + validate_service(obj)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_service_status(obj)

    def canonicalize(self, obj: JsonObject) -> None:
        if not _needs_cluster_ip(obj["spec"]):  # Copy the spec: a status update shares it with the stored object.
            obj["spec"] = {key: value for key, value in obj["spec"].items() if key != "internalTrafficPolicy"}

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if context.subresource == "status":
            return warnings.get_load_balancer_warnings(obj)
        return warnings.get_service_warnings(obj)


def _set_default_ip_modes(service: JsonObject) -> None:
    balancer = (service.get("status") or {}).get("loadBalancer") or {}
    if service["spec"].get("type") == "LoadBalancer" and balancer.get("ingress"):
        entries = [
            {**entry, "ipMode": entry.get("ipMode", "VIP")} if entry.get("ip") else entry
            for entry in balancer["ingress"]
        ]
        service["status"] = {**service["status"], "loadBalancer": {**balancer, "ingress": entries}}


def _needs_cluster_ip(spec: JsonObject) -> bool:
    return spec.get("type") != "ExternalName"


def _has_node_ports(spec: JsonObject) -> bool:
    return spec.get("type") in ("NodePort", "LoadBalancer")


def _collect_node_ports(spec: JsonObject) -> set[int]:
    return {port["nodePort"] for port in spec.get("ports") or () if port.get("nodePort")}


def _preserve_allocated_values(spec: JsonObject, old_spec: JsonObject) -> None:
    """Keep the allocated cluster IPs and node ports if an update omits them."""
    if _needs_cluster_ip(spec) and _needs_cluster_ip(old_spec):
        for field in ("clusterIP", "clusterIPs"):
            if not spec.get(field) and old_spec.get(field):
                spec[field] = old_spec[field]
    if _has_node_ports(spec) and _has_node_ports(old_spec):
        _preserve_node_ports(spec, old_spec)
    if needs_health_check(spec) and needs_health_check(old_spec) and not spec.get("healthCheckNodePort"):
        spec["healthCheckNodePort"] = old_spec.get("healthCheckNodePort", 0)


def _preserve_node_ports(spec: JsonObject, old_spec: JsonObject) -> None:
    """Copy an omitted `nodePort` from the old port of the same name, unless another port now uses that number."""
    used = _collect_node_ports(spec) & _collect_node_ports(old_spec)
    old_ports = {port.get("name", ""): port.get("nodePort", 0) for port in old_spec.get("ports") or ()}
    for port in spec.get("ports") or ():
        number = old_ports.get(port.get("name", ""), 0)
        if number and not port.get("nodePort") and number not in used:
            port["nodePort"] = number


def _normalize_cluster_ips(spec: JsonObject, old_spec: JsonObject) -> None:
    """Keep `clusterIPs` in sync for clients that only set `clusterIP`."""
    primary = spec.get("clusterIP", "")
    old_primary = old_spec.get("clusterIP", "")
    addresses = spec.get("clusterIPs") or []
    old_addresses = old_spec.get("clusterIPs") or []
    if old_addresses and not addresses and primary == old_primary:
        spec["clusterIPs"] = old_addresses
    elif primary != old_primary and addresses == old_addresses:
        if primary:
            spec["clusterIPs"] = [primary]
        else:
            spec.pop("clusterIPs", None)


def _infer_families(spec: JsonObject, old_spec: JsonObject) -> None:
    """Infer omitted `ipFamilies` from unchanged cluster IPs, and keep the old `ipFamilyPolicy` if it is omitted."""
    if not _needs_cluster_ip(spec):
        return
    if "ipFamilyPolicy" not in spec and old_spec.get("ipFamilyPolicy"):
        spec["ipFamilyPolicy"] = old_spec["ipFamilyPolicy"]
    addresses = [text for text in spec.get("clusterIPs") or () if parse_ip(text) is not None]
    if addresses == old_spec.get("clusterIPs") and not spec.get("ipFamilies"):
        spec["ipFamilies"] = ["IPv6" if is_ipv6(text) else "IPv4" for text in addresses]


def _drop_type_dependent_fields(spec: JsonObject, old_spec: JsonObject) -> None:
    """Drop the fields that an update makes inapplicable, such as node ports after a change to type ClusterIP.

    A field to which the client gave a new value is left in place.
    """
    if _needs_cluster_ip(old_spec) and not _needs_cluster_ip(spec):
        for fields in (("clusterIP", "clusterIPs"), ("ipFamilies",), ("ipFamilyPolicy",)):
            if all(spec.get(field) == old_spec.get(field) for field in fields):
                for field in fields:
                    spec.pop(field, None)
    if (
        _has_node_ports(old_spec)
        and not _has_node_ports(spec)
        and _collect_node_ports(spec) <= _collect_node_ports(old_spec)
    ):
        for port in spec.get("ports") or ():
            port.pop("nodePort", None)
    if needs_health_check(old_spec) and not needs_health_check(spec):
        _drop_if_unchanged("healthCheckNodePort", spec, old_spec)
    if is_externally_accessible(old_spec) and not is_externally_accessible(spec):
        _drop_if_unchanged("externalTrafficPolicy", spec, old_spec)
    if old_spec.get("type") == "LoadBalancer" and spec.get("type") != "LoadBalancer":
        _drop_if_unchanged("loadBalancerClass", spec, old_spec)
        _drop_if_unchanged("allocateLoadBalancerNodePorts", spec, old_spec)


def _drop_if_unchanged(field: str, spec: JsonObject, old_spec: JsonObject) -> None:
    if spec.get(field) == old_spec.get(field):
        spec.pop(field, None)


STRATEGIES: dict[tuple[str, str], Strategy] = {("", "Service"): ServiceStrategy()}
