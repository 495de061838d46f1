"""Warn about the annotations with which a script's Node keeps pods away, although it means to offer pins or storage."""

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.inventory import FREE_PERIPHERALS, read_inventory
from kube32_sim.apis.kube32.local_claims import CARD, FLASH, STORAGE_CAPACITY, STORAGE_FREE, STORAGE_MEDIUM
from kube32_sim.apiserver.registry.write import KindHook, Write


def describe_hardware_mistakes(node: JsonObject) -> list[str]:
    """Return what is wrong with a Node's reports of its storage and its peripherals."""
    annotations = get_annotations(node)
    lines = []
    medium = annotations.get(STORAGE_MEDIUM)
    has_capacity = parse_amount(annotations.get(STORAGE_CAPACITY)) > 0
    if medium in (FLASH, CARD) and not (has_capacity and STORAGE_FREE in annotations):
        lines.append(
            f"the node has the annotation {STORAGE_MEDIUM}, but takes no claim without its sizes; "
            f"also set {STORAGE_CAPACITY} and {STORAGE_FREE}, as in 384Ki"
        )
    elif medium not in (FLASH, CARD) and (medium or has_capacity):
        lines.append(f"the node takes no claim unless its annotation {STORAGE_MEDIUM} is {FLASH} or {CARD}")
    if read_inventory(node) is None:
        lines.append(
            f"the annotation {FREE_PERIPHERALS} is malformed, so the node gets no pod with pins or buses; "
            "correct it, or remove it"
        )
    return lines


class HardwareReportHook(KindHook):
    """Hook that warns about each mistake when a write first makes it."""

    resources = (NODES,)

    async def commit(self, write: Write) -> None:
        if write.request.http_request is None and write.request.subresource:
            return  # A simulated board reports often, and makes no mistakes.
        known = describe_hardware_mistakes(write.old) if write.old else ()
        write.warnings += [line for line in describe_hardware_mistakes(write.obj) if line not in known]
