"""Compute resource amounts as kube-scheduler does: CPU in millicores and everything else in whole units."""

from collections.abc import Mapping
from contextlib import suppress

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import compute_effective_pod_requests, get_container_requests_or_limits

MAX_AMOUNT = 2**53  # Larger amounts are capped, so that sums and percentages fit in 64 bits.
SCORING_DEFAULTS = {"cpu": "100m", "memory": "200Mi"}
"""Amounts that NodeResourcesFit assumes during scoring when a container omits its CPU or memory request."""


def parse_amounts(quantities: Mapping[str, object]) -> dict[str, int]:
    return _round_up(_parse_nanos(quantities))


def compute_pod_requests(spec: JsonObject, defaults: Mapping[str, str] | None = None) -> dict[str, int]:
    """Return a pod's effective requests. `defaults` apply to each container that omits the resource."""

    def compute_container_nanos(container: JsonObject) -> dict[str, int]:
        requests = get_container_requests_or_limits(container)
        # `compute_effective_pod_requests` also passes the overhead and the pod-level resources, which have no image.
        return _parse_nanos({**defaults, **requests} if defaults and "image" in container else requests)

    return _round_up(compute_effective_pod_requests(spec, compute_container_nanos, {}))


def _parse_nanos(quantities: Mapping[str, object]) -> dict[str, int]:
    """Parse quantities into billionths, so that sums are rounded only once. An invalid quantity counts as 0."""
    nanos = dict.fromkeys(quantities, 0)
    for name, text in quantities.items():
        with suppress(quantity.QuantityError):
            nanos[name] = max(0, quantity.parse(str(text)).nanos)
    return nanos


def _round_up(nanos: Mapping[str, int]) -> dict[str, int]:
    return {
        name: min(MAX_AMOUNT, -(-amount * (1000 if name == "cpu" else 1) // quantity.NANO))
        for name, amount in nanos.items()
    }
