"""Add to an object what the server adds for the dashboard."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.dashboard import summarize
from kube32_sim.options import get_firmware


def with_summary(kind: str, obj: JsonObject, firmware: str | None = None) -> JsonObject:
    """Return a Node or a Pod as the page receives it."""
    return {**obj, "summary": summarize(kind, obj, get_firmware(firmware))}
