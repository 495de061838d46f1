"""Compute the Endpoints and EndpointSlices of a Service directly from a list of pods."""

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.discovery.endpoint_slices import build_slices
from kube32_sim.apis.discovery.endpoints import PodEndpoint, build_endpoints, resolve_active_pod_endpoints, selects_pods


def compute_endpoints(service: JsonObject, pods: Iterable[JsonObject]) -> JsonObject | None:
    """Return the Endpoints of a Service for the given pods, or None if it does not select pods."""
    return build_endpoints(service, collect_pod_endpoints(service, pods)) if selects_pods(service) else None


def compute_slices(
    service: JsonObject, pods: Iterable[JsonObject], existing: Iterable[JsonObject] = ()
) -> list[JsonObject]:
    """Return the EndpointSlices of a Service for the given pods, or `[]` if it does not select pods."""
    return build_slices(service, collect_pod_endpoints(service, pods), existing) if selects_pods(service) else []


def collect_pod_endpoints(service: JsonObject, pods: Iterable[JsonObject]) -> list[PodEndpoint]:
    return [entry for pod in pods for entry in resolve_active_pod_endpoints(service, pod)]
