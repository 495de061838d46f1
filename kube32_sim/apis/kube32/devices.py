"""Recognize the objects that belong to a Device: its driver pod and its Service."""

from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import API_VERSION


def get_device_name(obj: JsonObject) -> str | None:
    """Return the name of the kube32 Device that controls an object, or None."""
    owner = get_controller_of(obj) or {}
    return owner.get("name") if (owner.get("apiVersion"), owner.get("kind")) == (API_VERSION, "Device") else None
