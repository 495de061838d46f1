"""Give LoadBalancer Services a simulated address, in place of a cloud provider.

Follows `staging/src/k8s.io/cloud-provider/controllers/service` of Kubernetes 1.36. Only its choice of Services and its
Events are simulated.
"""

from collections.abc import Iterable
from ipaddress import IPv4Network

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.ip_validation import parse_ip
from kube32_sim.client import SERVICES, Resource
from kube32_sim.client.runtime.controller import (
    Controller,
    Emit,
    Lister,
    ReconcileResult,
    Update,
    build_object_reference,
)

COMPONENT = "service-controller"
NETWORK = IPv4Network("198.18.0.0/15")  # reserved for testing by RFC 2544


def _get_ingress(service: JsonObject) -> list[JsonObject]:
    return get_nested(service, "status.loadBalancer.ingress") or []


def _needs_address(service: JsonObject) -> bool:
    spec = service["spec"]
    return spec.get("type") == "LoadBalancer" and not spec.get("loadBalancerClass") and not _get_ingress(service)


class LoadBalancerController(Controller):
    """Assigns an IP address to each LoadBalancer Service that has no address or `loadBalancerClass`.

    The address is `spec.loadBalancerIP` if that is valid, and otherwise the lowest free address in `NETWORK`.
    """

    watches = (SERVICES,)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return (f"{obj['metadata']['namespace']}/{obj['metadata']['name']}",) if _needs_address(obj) else ()

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        service = lister.get(SERVICES, namespace, name)
        if service is None or not _needs_address(service):
            return ReconcileResult()
        used = {entry.get("ip") for other in lister.list(SERVICES) for entry in _get_ingress(other)}
        requested = parse_ip(service["spec"].get("loadBalancerIP", ""))
        address = requested or next(host for host in NETWORK.hosts() if str(host) not in used)
        status = {**service.get("status", {}), "loadBalancer": {"ingress": [{"ip": str(address), "ipMode": "VIP"}]}}
        reference = build_object_reference("v1", "Service", service)
        ensuring = Emit(reference, "Normal", "EnsuringLoadBalancer", "Ensuring load balancer", COMPONENT)
        ensured = Emit(reference, "Normal", "EnsuredLoadBalancer", "Ensured load balancer", COMPONENT)
        update = Update(SERVICES, namespace, {**service, "status": status}, "status")
        return ReconcileResult((ensuring, update, ensured))
