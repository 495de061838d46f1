"""Read the memory that a node reports, and size the checks' pods by it.

A script only pretends to run a pod, and may have no more than 32Ki. kube32's kubelet loads the pod's module, which
crashes if the pod requests too little. So a node gets pods in which the module fits whenever it has room for them.
"""

from __future__ import annotations

from math import ceil

from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import MEMORY_FREE_ANNOTATION
from kube32_sim.apis.kube32.peripherals import PSRAM
from kube32_sim.options.firmware import FIRMWARES, Firmware

KIB = 1024
MIN_NODE_MEMORY = 32 * KIB
NOMINAL_MEMORY_OF_EIGHT = 1 * KIB
ECHO_MEMORY = ceil(max(each.modules["echo"].least_memory for each in FIRMWARES.values()) / KIB) * KIB
"""The request with which `echo` starts on every version of kube32."""

_PSRAM_FREE_ANNOTATION = "kube32.io/psram-free"
_NOMINAL_MEMORY = 4 * KIB
_MAX_MEMORY_WITHOUT_PSRAM = 512 * KIB  # all the internal RAM of an ESP32
_MAX_BOARD_MEMORY = 64 * KIB * KIB


def read_allocatable(node: JsonObject) -> int:
    return parse_amount(get_nested(node, "status.allocatable.memory") or get_nested(node, "status.capacity.memory"))


def has_psram(node: JsonObject) -> bool:
    return parse_amount((get_nested(node, "status.capacity") or {}).get(PSRAM)) > 0


def describe_memory(node: JsonObject) -> str:
    return (
        f"node {get_name(node)} has {'' if has_psram(node) else 'no PSRAM and '}only {read_allocatable(node) // KIB}Ki"
    )


def read_free_memory(node: JsonObject) -> dict[str, int]:
    """Return the free bytes by the place in which the node reports them. A pod may lower any of these figures.

    The result is empty if no figure of the node can show a pod.
    """
    annotations = get_nested(node, "metadata.annotations") or {}
    figures = {}
    if _PSRAM_FREE_ANNOTATION in annotations:
        figures[_PSRAM_FREE_ANNOTATION] = parse_amount(annotations[_PSRAM_FREE_ANNOTATION])
    if not _reports_host_memory(node):
        figures["memory"] = read_allocatable(node)
        figures[MEMORY_FREE_ANNOTATION] = parse_amount(annotations.get(MEMORY_FREE_ANNOTATION, figures["memory"]))
        if has_psram(node):  # Such a board keeps its pods there.
            figures[PSRAM] = parse_amount((get_nested(node, "status.allocatable") or {}).get(PSRAM))
    return figures


def _reports_host_memory(node: JsonObject) -> bool:
    """Return whether kube32's host simulator reports its computer's free memory, which other programs change too."""
    is_host_simulator = "host simulator" in (get_nested(node, "status.nodeInfo.osImage") or "")
    return is_host_simulator and parse_amount(get_nested(node, "status.capacity.memory")) > _MAX_BOARD_MEMORY


def choose_memory(idle_node: JsonObject) -> int:
    """Return the request of each pod in a check that runs one or two at a time."""
    # A firmware may add an overhead, so leave as much room for that as the smallest node has.
    has_room = read_allocatable(idle_node) >= MIN_NODE_MEMORY + 2 * (ECHO_MEMORY - _NOMINAL_MEMORY)
    return ECHO_MEMORY if has_room else _NOMINAL_MEMORY


def holds_eight_modules(idle_node: JsonObject, firmware: Firmware) -> bool:
    """Return whether a node can really run eight copies of `echo`. On a board, only PSRAM has room for so many."""
    allocatable = read_allocatable(idle_node)
    has_large_heap = has_psram(idle_node) or allocatable > _MAX_MEMORY_WITHOUT_PSRAM
    return has_large_heap and allocatable >= sum_eight_pods(ECHO_MEMORY, firmware)


def sum_eight_pods(memory: int, firmware: Firmware) -> int:
    """Return what the scheduler counts for seven pods that request `memory`, and one that requests nothing."""
    echo = firmware.modules["echo"]
    overhead = ceil((echo.overhead + echo.stack) / KIB) * KIB if firmware.sets_overhead else 0
    return 7 * memory + firmware.default_memory + 8 * overhead
