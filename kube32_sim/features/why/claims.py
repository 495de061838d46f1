"""Describe the claims that keep pods from being scheduled. The scheduler's messages do not name them."""

from collections.abc import Iterable, Sequence

from kube32_sim.apimachinery.group_resources import CLAIMS, EVENTS, RESOURCE_CLAIMS, RESOURCE_SLICES
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import get_claim_name
from kube32_sim.apis.resource.claims import get_allocation_results
from kube32_sim.apis.resource.pod_claims import get_allocation, list_alternatives, list_claim_references
from kube32_sim.features.why.objects import MAX_PROBLEMS
from kube32_sim.scheduler.cache import get_scheduled_condition
from kube32_sim.storage.interface import Store

DEVICE_RESOURCES = (RESOURCE_CLAIMS, RESOURCE_SLICES)
_BINDING_FAILURES = ("ExternalProvisioning", "FailedBinding", "ProvisioningFailed", "VolumeMismatch")


def describe_unbound_claims(store: Store, namespace: str, pods: Iterable[JsonObject]) -> list[str]:
    """Return the latest binding failure of each PersistentVolumeClaim that one of the pods waits for."""
    names = {get_claim_name(pod, volume) for pod in pods for volume in pod["spec"].get("volumes") or ()}
    claims = filter(None, (store.get(CLAIMS, f"{namespace}/{name}") for name in names))
    unbound = {claim.uid for claim in claims if get_nested(claim.get_object(), "status.phase") != "Bound"}
    if not unbound:
        return []
    events = [item for item in store.list(EVENTS, namespace) if item.get_field_value("involvedObject.uid") in unbound]
    messages = {}
    for stored in sorted(events, key=lambda item: item.revision):
        event = stored.get_object()
        if event.get("reason") in _BINDING_FAILURES:
            messages[event["involvedObject"].get("name", "")] = event.get("message", "")
    return [f"PersistentVolumeClaim {name} is not bound: {messages[name]}" for name in sorted(messages)[:MAX_PROBLEMS]]


def describe_unallocated_claims(store: Store, namespace: str, pods: Iterable[JsonObject]) -> list[str]:
    """Return what the ResourceClaims of pods that found no devices ask for, and how many devices are in use."""
    rejected = [pod for pod in pods if "cannot allocate all claims" in get_scheduled_condition(pod).get("message", "")]
    names = sorted({reference.claim for pod in rejected for reference in list_claim_references(pod)})
    found = filter(None, (store.get(RESOURCE_CLAIMS, f"{namespace}/{name}") for name in names))
    claims = [claim for stored in found if get_allocation(claim := stored.get_object()) is None]
    if not claims:
        return []
    lines = [f"ResourceClaim {get_name(claim)} needs {_describe_requests(claim)}" for claim in claims[:MAX_PROBLEMS]]
    offered = sum(len(stored.get_object()["spec"].get("devices") or ()) for stored in store.list(RESOURCE_SLICES))
    results = (
        result for stored in store.list(RESOURCE_CLAIMS) for result in get_allocation_results(stored.get_object())
    )
    allocated = sum(not result.get("adminAccess") for result in results)
    return [
        *lines,
        f"the ResourceSlices list {pluralize(offered, 'device')} of all classes, and claims hold {allocated}",
    ]


def _describe_requests(claim: JsonObject) -> str:
    requests: Sequence[JsonObject] = get_nested(claim, "spec.devices.requests") or ()
    return " and ".join(" or ".join(map(_describe_alternative, list_alternatives(request))) for request in requests)


def _describe_alternative(entry: JsonObject) -> str:
    amount = "all devices" if entry.get("allocationMode") == "All" else pluralize(entry.get("count", 1), "device")
    return f"{amount} of class {entry['deviceClassName']}{' matching its selectors' if entry.get('selectors') else ''}"
