"""The memory that a pod takes on a board."""

from __future__ import annotations

from collections.abc import Iterable

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.peripherals import PSRAM

WASM_PAGE = 64 * 1024  # linear memory of a pod that declares none
RUNTIME_OVERHEAD = 20 * 1024
"""Memory that a pod takes beyond its linear memory: compiled code, the value stack and the interpreter's structures.

kube32's `docs/benchmarks.md` measures 20,072, 23,536 and 25,400 bytes for three 3 KiB pods on a cardputer. That is a
mean overhead of 19.5 KiB. A 24 KiB pod takes 42,976 bytes.
"""


def read_linear_memory(containers: Iterable[JsonObject]) -> tuple[int, int]:
    """Return the bytes of memory and of PSRAM that containers need on a board.

    Memory is the sum of the containers' limits or, if that is zero, of their requests. It defaults to one Wasm page.
    """
    limit = request = psram = 0
    for container in containers:
        resources = container.get("resources") or {}
        requests = resources.get("requests") or resources.get("limits") or {}
        limit += parse_amount((resources.get("limits") or {}).get("memory"))
        request += parse_amount(requests.get("memory"))
        psram += parse_amount(requests.get(PSRAM) or requests.get("esp.io/psram"))
    return limit or request or WASM_PAGE, psram


def read_overhead(spec: JsonObject) -> int:
    """Return the bytes of a pod's `spec.overhead.memory`."""
    return parse_amount((spec.get("overhead") or {}).get("memory"))
