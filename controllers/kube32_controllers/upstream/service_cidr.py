"""Mark ServiceCIDRs as ready, and keep them until no Service needs them.

Follows `pkg/controller/servicecidrs` of Kubernetes 1.36.
"""

from collections.abc import Iterable

from kube32_controllers.common.util.metadata import build_metadata_patch
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.meta import get_conditions, get_labels, get_name, set_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.ip_validation import Network, parse_cidr_sloppy, parse_ip
from kube32_sim.apis.networking import IP_ADDRESS_MANAGER_LABEL, SERVICE_CIDR_FINALIZER
from kube32_sim.client import IP_ADDRESSES, SERVICE_CIDRS, Resource
from kube32_sim.client.runtime.controller import Action, Controller, Lister, Patch, ReconcileResult

COMPONENT = "service-cidr-controller"
DELETION_DELAY = 10.0  # seconds that upstream gives all API servers to stop allocating from a deleted range
READY = {"type": "Ready", "status": "True", "reason": "", "message": "Kubernetes Service CIDR is ready"}
_IN_USE = {
    "type": "Ready",
    "status": "False",
    "reason": "Terminating",
    "message": "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new "
    "ServiceCIDR",
}


class ServiceCIDRController(Controller):
    """Maintains the finalizer and the Ready condition of each ServiceCIDR."""

    watches = (SERVICE_CIDRS, IP_ADDRESSES)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        # A released address, or a new range that covers the addresses, can complete another range's deletion.
        keys = [get_name(cidr) for cidr in lister.list(SERVICE_CIDRS) if is_terminating(cidr)]
        return [*keys, get_name(obj)] if resource == SERVICE_CIDRS else keys

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        cidr = lister.get(SERVICE_CIDRS, "", key)
        if cidr is None:
            return ReconcileResult()
        finalizers = cidr["metadata"].get("finalizers") or []
        if not is_terminating(cidr):
            if SERVICE_CIDR_FINALIZER not in finalizers:
                protected = [*finalizers, SERVICE_CIDR_FINALIZER]
                return ReconcileResult((_set_finalizers(cidr, protected, "Services may use the range"),))
            return ReconcileResult(_report(cidr, READY, now))
        if SERVICE_CIDR_FINALIZER not in finalizers:
            return ReconcileResult()
        if _is_needed(cidr, lister):
            return ReconcileResult(_report(cidr, _IN_USE, now))
        due = parse_time(cidr["metadata"]["deletionTimestamp"]) + DELETION_DELAY
        if now < due:
            return ReconcileResult(requeue_at=due)
        remaining = [name for name in finalizers if name != SERVICE_CIDR_FINALIZER]
        return ReconcileResult((_set_finalizers(cidr, remaining, "no Service needs the range"),))


def _list_networks(cidr: JsonObject) -> list[Network]:
    return [network for text in cidr["spec"].get("cidrs") or () if (network := parse_cidr_sloppy(text))]


def _is_needed(cidr: JsonObject, lister: Lister) -> bool:
    """Return whether a Service has an address in a deleted range that no remaining range contains."""
    own = _list_networks(cidr)
    others = [
        network
        for other in lister.list(SERVICE_CIDRS)
        if not is_terminating(other)
        for network in _list_networks(other)
    ]
    for obj in lister.list(IP_ADDRESSES):
        address = parse_ip(get_name(obj))
        if address is None or get_labels(obj).get(IP_ADDRESS_MANAGER_LABEL) != "ipallocator.k8s.io":
            continue
        if any(address in network for network in own) and not any(address in network for network in others):
            return True
    return False


def _set_finalizers(cidr: JsonObject, finalizers: list[str], message: str) -> Patch:
    cause = Cause(COMPONENT, "Protection", message, build_cause_ref("ServiceCIDR", cidr))
    return build_metadata_patch(SERVICE_CIDRS, cidr, {"finalizers": finalizers}, cause)


def _report(cidr: JsonObject, condition: JsonObject, now: float) -> tuple[Action, ...]:
    status = {"conditions": get_conditions(cidr)}
    set_condition(status, {**condition, "lastTransitionTime": format_rfc3339(now)})
    if status["conditions"] == get_conditions(cidr):
        return ()
    cause = Cause(COMPONENT, condition["reason"] or "Ready", condition["message"], build_cause_ref("ServiceCIDR", cidr))
    return (Patch(SERVICE_CIDRS, "", get_name(cidr), {"status": status}, subresource="status", cause=cause),)
