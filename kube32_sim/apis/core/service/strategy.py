"""Write strategy for Service."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.core.service import warnings
from kube32_sim.apis.core.service.validation import (
    has_duplicate_node_port,
    is_externally_accessible,
    needs_health_check,
    validate_cluster_ips,
    validate_service,
    validate_service_status,
    validate_service_update,
)
from kube32_sim.apis.ip_validation import is_ipv6, parse_ip


class ServiceStrategy(SpecStrategy):
    create_on_update = True
    returns_deleted = True

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"loadBalancer": {}}

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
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

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        spec = obj["spec"]
        if spec.get("clusterIP") and not spec.get("clusterIPs"):
            spec["clusterIPs"] = [spec["clusterIP"]]

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        spec, before = obj["spec"], old["spec"]
        _preserve_allocated(spec, before)
        _normalize_cluster_ips(spec, before)
        _infer_families(spec, before)
        _drop_type_dependent_fields(spec, before)
        if spec.get("type") != "LoadBalancer" and (obj.get("status") or {}).get("loadBalancer"):
            obj["status"] = {**obj["status"], "loadBalancer": {}}

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_status_update(obj, old, context)
        balancer = obj["status"].get("loadBalancer") or {}
        if obj["spec"].get("type") == "LoadBalancer" and balancer.get("ingress"):
            entries = [
                {**each, "ipMode": each.get("ipMode", "VIP")} if each.get("ip") else each
                for each in balancer["ingress"]
            ]
            obj["status"] = {**obj["status"], "loadBalancer": {**balancer, "ingress": entries}}

    def validate_name(self, name: str, *, prefix: bool) -> list[str]:
        return validate_dns1123_label(name, prefix=prefix)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        spec = obj["spec"]
        refused_later = has_duplicate_node_port(spec) and not validate_cluster_ips(spec)
        return [] if refused_later else validate_service(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_service_update(obj, old) + validate_service(obj)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_service_status(obj)

    def canonicalize(self, obj: JsonObject) -> None:
        if not _needs_cluster_ip(obj["spec"]):  # Copy the spec: a status update shares it with the stored object.
            obj["spec"] = {key: value for key, value in obj["spec"].items() if key != "internalTrafficPolicy"}

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if context.subresource == "status":
            return warnings.load_balancer_warnings(obj)
        return warnings.service_warnings(obj)


def _needs_cluster_ip(spec: JsonObject) -> bool:
    return spec.get("type") != "ExternalName"


def _has_node_ports(spec: JsonObject) -> bool:
    return spec.get("type") in ("NodePort", "LoadBalancer")


def _node_ports(spec: JsonObject) -> set[int]:
    return {port["nodePort"] for port in spec.get("ports") or () if port.get("nodePort")}


def _preserve_allocated(spec: JsonObject, before: JsonObject) -> None:
    """What was given out stays where the client leaves it out: a PUT need not know addresses and node ports."""
    if _needs_cluster_ip(spec) and _needs_cluster_ip(before):
        for field in ("clusterIP", "clusterIPs"):
            if not spec.get(field) and before.get(field):
                spec[field] = before[field]
    if _has_node_ports(spec) and _has_node_ports(before):
        _preserve_node_ports(spec, before)
    if needs_health_check(spec) and needs_health_check(before) and not spec.get("healthCheckNodePort"):
        spec["healthCheckNodePort"] = before.get("healthCheckNodePort", 0)


def _preserve_node_ports(spec: JsonObject, before: JsonObject) -> None:
    """Ports are known again by their names, whatever else of them changed."""
    used = _node_ports(spec) & _node_ports(before)
    given = {port.get("name", ""): port.get("nodePort", 0) for port in before.get("ports") or ()}
    for port in spec.get("ports") or ():
        number = given.get(port.get("name", ""), 0)
        if number and not port.get("nodePort") and number not in used:
            port["nodePort"] = number


def _normalize_cluster_ips(spec: JsonObject, before: JsonObject) -> None:
    """A client that changes `clusterIP` alone means the first of `clusterIPs` too."""
    first, last = spec.get("clusterIP", ""), before.get("clusterIP", "")
    addresses, had = spec.get("clusterIPs") or [], before.get("clusterIPs") or []
    if had and not addresses and first == last:
        spec["clusterIPs"] = had
    elif first != last and addresses == had:
        if first:
            spec["clusterIPs"] = [first]
        else:
            spec.pop("clusterIPs", None)


def _infer_families(spec: JsonObject, before: JsonObject) -> None:
    """Families that are left out follow from the addresses; a policy that is left out stays."""
    if not _needs_cluster_ip(spec):
        return
    if not spec.get("ipFamilyPolicy") and before.get("ipFamilyPolicy"):
        spec["ipFamilyPolicy"] = before["ipFamilyPolicy"]
    addresses = [text for text in spec.get("clusterIPs") or () if parse_ip(text) is not None]
    if addresses and not spec.get("ipFamilies"):
        spec["ipFamilies"] = ["IPv6" if is_ipv6(text) else "IPv4" for text in addresses]


def _drop_type_dependent_fields(spec: JsonObject, before: JsonObject) -> None:
    """Another type does without some fields: those that the client only handed back go silently."""
    if _needs_cluster_ip(before) and not _needs_cluster_ip(spec):
        for fields in (("clusterIP", "clusterIPs"), ("ipFamilies",), ("ipFamilyPolicy",)):
            if all(spec.get(field) == before.get(field) for field in fields):
                for field in fields:
                    spec.pop(field, None)
    if _has_node_ports(before) and not _has_node_ports(spec) and _node_ports(spec) <= _node_ports(before):
        for port in spec.get("ports") or ():
            port.pop("nodePort", None)
    if needs_health_check(before) and not needs_health_check(spec):
        _drop_if_unchanged("healthCheckNodePort", spec, before)
    if is_externally_accessible(before) and not is_externally_accessible(spec):
        _drop_if_unchanged("externalTrafficPolicy", spec, before)
    if before.get("type") == "LoadBalancer" and spec.get("type") != "LoadBalancer":
        _drop_if_unchanged("loadBalancerClass", spec, before)
        _drop_if_unchanged("allocateLoadBalancerNodePorts", spec, before)


def _drop_if_unchanged(field: str, spec: JsonObject, before: JsonObject) -> None:
    if spec.get(field) == before.get(field):
        spec.pop(field, None)


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("", "Service"): ServiceStrategy(),
}
