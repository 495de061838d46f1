"""Reject requests for aggregated APIs, which the simulator does not proxy."""

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import API_SERVICES
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.storage.interface import Store


def reject_aggregated(store: Store, info: RequestInfo) -> None:
    """Raise a 501 ApiError if an APIService delegates the requested group or version to another server."""
    if info.prefix != "apis" or not info.group:
        return
    for stored in store.list(API_SERVICES):
        spec = stored.get_object()["spec"]
        if spec.get("group") != info.group or info.version not in ("", spec.get("version")):
            continue
        if spec.get("service") is not None:
            raise errors.not_implemented(
                "kube32-sim does not forward requests to aggregated API servers: "
                f"APIService {stored.name} is stored but not served"
            )
