"""Decide which of an object's owners manages it on kube32."""

from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject


def get_controller_or_first_owner(obj: JsonObject) -> JsonObject | None:
    """Return the controlling owner reference, or else the first one, or None if there are no owners.

    kube32's controllers do not require `controller: true`. Kubernetes and kubectl do, so all other code must use
    `get_controller_of`.
    """
    return get_controller_of(obj) or next(iter(obj["metadata"].get("ownerReferences") or ()), None)
