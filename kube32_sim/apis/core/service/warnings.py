"""Warn about ignored, deprecated or ambiguous fields in Services and related networking kinds.

The messages come from upstream's `GetWarningsForService` and the corresponding strategies.
"""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.service.validation import TOPOLOGY_HINTS, TOPOLOGY_MODE
from kube32_sim.apis.ip_validation import get_cidr_warnings, get_ip_warnings


def get_service_warnings(service: JsonObject) -> list[str]:
    spec = service["spec"]
    warnings: list[str] = []
    if TOPOLOGY_HINTS in (service["metadata"].get("annotations") or {}):
        warnings.append(f"annotation {TOPOLOGY_HINTS} is deprecated, please use {TOPOLOGY_MODE} instead")
    headless = spec.get("type") == "ClusterIP" and spec.get("clusterIP") == "None"
    if headless:
        warnings += _get_headless_warnings(spec)
    else:
        warnings += _get_address_warnings(spec, "clusterIPs")
    warnings += _get_address_warnings(spec, "externalIPs")
    if spec.get("externalIPs") and not headless and spec.get("type") != "ExternalName":
        warnings.append("spec.externalIPs is deprecated and may no longer be implemented in some clusters")
    warnings += get_ip_warnings(spec.get("loadBalancerIP", ""), "spec.loadBalancerIP")
    for index, text in enumerate(spec.get("loadBalancerSourceRanges") or ()):
        warnings += get_cidr_warnings(text.strip(), f"spec.loadBalancerSourceRanges[{index}]")
    return warnings + _get_type_warnings(spec)


def _get_address_warnings(spec: JsonObject, field: str) -> list[str]:
    return [
        warning
        for index, text in enumerate(spec.get(field) or ())
        for warning in get_ip_warnings(text, f"spec.{field}[{index}]")
    ]


def _get_headless_warnings(spec: JsonObject) -> list[str]:
    fields = [field for field in ("loadBalancerIP", "externalIPs") if spec.get(field)]
    if spec.get("sessionAffinity", "None") != "None":
        fields.append("SessionAffinity")
    return [f"spec.{field} is ignored for headless services" for field in fields]


def _get_type_warnings(spec: JsonObject) -> list[str]:
    warnings: list[str] = []
    external = spec.get("type") == "ExternalName"
    if external and spec.get("externalIPs"):
        warnings.append('spec.externalIPs is ignored when spec.type is "ExternalName"')
    if not external and spec.get("externalName"):
        warnings.append('spec.externalName is ignored when spec.type is not "ExternalName"')
    if spec.get("trafficDistribution") == "PreferClose":
        warnings.append('spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"')
    return warnings


def get_load_balancer_warnings(obj: JsonObject) -> list[str]:
    """Return warnings for non-canonical load balancer IPs in the status of a Service or Ingress."""
    balancer = (obj.get("status") or {}).get("loadBalancer") or {}
    return [
        warning
        for index, entry in enumerate(balancer.get("ingress") or ())
        for warning in get_ip_warnings(entry.get("ip", ""), f"status.loadBalancer.ingress[{index}]")
    ]


def get_network_policy_warnings(policy: JsonObject) -> list[str]:
    warnings: list[str] = []
    for field, peers in (("ingress", "from"), ("egress", "to")):
        for index, rule in enumerate(policy["spec"].get(field) or ()):
            for position, peer in enumerate(rule.get(peers) or ()):
                block = peer.get("ipBlock") or {}
                path = f"spec.{field}[{index}].{peers}[{position}].ipBlock"
                warnings += get_cidr_warnings(block.get("cidr", ""), f"{path}.cidr")
                for except_index, text in enumerate(block.get("except") or ()):
                    warnings += get_cidr_warnings(text, f"{path}.except[{except_index}]")
    return warnings


def get_endpoints_warnings(endpoints: JsonObject) -> list[str]:
    return [
        warning
        for index, subset in enumerate(endpoints.get("subsets") or ())
        for field in ("addresses", "notReadyAddresses")
        for position, address in enumerate(subset.get(field) or ())
        for warning in get_ip_warnings(address.get("ip", ""), f"subsets[{index}].{field}[{position}].ip")
    ]


def get_endpoint_slice_warnings(obj: JsonObject, *, is_create: bool) -> list[str]:
    if obj.get("addressType") == "FQDN":
        return ["spec.addressType: FQDN endpoints are deprecated"] if is_create else []
    return [
        warning
        for index, endpoint in enumerate(obj.get("endpoints") or ())
        for position, text in enumerate(endpoint.get("addresses") or ())
        for warning in get_ip_warnings(text, f"endpoints[{index}].addresses[{position}]")
    ]
