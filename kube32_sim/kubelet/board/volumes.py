"""Check the volume of a pod, as a board's capability firewall does. A pod can have one, on flash or on the SD card."""

import re
from collections.abc import Iterator

from kube32_sim.apimachinery.leniency import SD_SOURCE
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.demand import list_granted_requests
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE


def needs_card(spec: JsonObject) -> bool:
    """Return whether a pod spec asks for the SD card: by a request, by a capability or by a volume."""
    for quantities in list_granted_requests(spec):
        if CARD_RESOURCE in quantities and parse_amount(quantities[CARD_RESOURCE]):
            return True
    for container in spec.get("containers") or ():
        if context := container.get("securityContext"):
            added = (context.get("capabilities") or {}).get("add") or ()
            if "SD" in added or "SD_CARD" in added:
                return True
    return any(volume.get(SD_SOURCE) is not None for volume in spec.get("volumes") or ())


def find_volume_problem(volumes: list[JsonObject], *, is_on_card: bool) -> str | None:
    """Return why no board would grant a pod's volumes, or None."""
    names = sorted(set(_iter_volume_claim_names(volumes)))
    if len(names) > 1:
        return describe_extra_volume_claims(volumes)
    if names and not re.fullmatch("[a-z0-9][a-z0-9-]{0,31}", names[0]):
        return f"volume claim name '{names[0]}' must have 1 to 32 characters (a-z, 0-9, '-') and not start with '-'"
    if is_on_card and not names:
        return f"{CARD_RESOURCE} requires a persistentVolumeClaim or {SD_SOURCE} volume"
    return None


def describe_extra_volume_claims(volumes: list[JsonObject]) -> str | None:
    """Return why a board refuses a pod whose volumes name more than one claim, or None if they do not."""
    names = sorted(set(_iter_volume_claim_names(volumes)))
    return f"a pod can use only one volume claim, but this pod has {', '.join(names)}" if len(names) > 1 else None


def _iter_volume_claim_names(volumes: list[JsonObject]) -> Iterator[str]:
    for volume in volumes:
        for source, key in ((SD_SOURCE, "claim"), ("persistentVolumeClaim", "claimName")):
            if volume.get(source) is not None:
                yield volume[source].get(key) or volume.get("name", "")
