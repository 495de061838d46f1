"""The memory that a pod takes on a board."""

from collections.abc import Iterable, Mapping
from typing import Final, Literal, NamedTuple

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import WASM_STACK
from kube32_sim.apis.kube32.peripherals import PSRAM

WASM_PAGE = 64 * 1024  # linear memory of a pod that declares none
RUNTIME_OVERHEAD = 20 * 1024
"""Memory that a pod takes beyond its linear memory: compiled code, the value stack and the interpreter's structures.

kube32's `docs/benchmarks.md` measures 20,072, 23,536 and 25,400 bytes for three 3 KiB pods on a cardputer. That is a
mean overhead of 19.5 KiB. A 24 KiB pod takes 42,976 bytes.
"""

Overhead = int | Literal["from spec"]
"""What boards add to a pod's charge: the same number of bytes for every pod, or `OVERHEAD_FROM_SPEC`."""
OVERHEAD_FROM_SPEC: Final = "from spec"
"""Boards add each pod's own `spec.overhead.memory`."""

_RUNTIME_STRUCTURES = 1168
_CODE_PAGE = 4076  # bytes of compiled code that share one header
_CODE_PAGE_HEADER = 32
_ALLOCATION_UNIT = 8  # An allocation is rounded up to this, and has a header of the same size.


class Charge(NamedTuple):
    """The bytes that a board takes for a running pod, including the overhead.

    A board whose PSRAM is separate takes `memory` and `psram`. Any other board has one pool, and takes `pooled`.
    """

    memory: int
    psram: int
    pooled: int


def compute_charge(spec: JsonObject, overhead: Overhead) -> Charge:
    """Return what a board charges for a pod spec. `overhead` is a result of `select_overhead`."""
    memory, psram = read_linear_memory(spec.get("containers") or ())
    extra = read_overhead(spec) if overhead == OVERHEAD_FROM_SPEC else overhead
    return Charge(memory + extra, psram, max(memory, psram) + extra)


def select_overhead(*, is_in_spec: bool, strict: bool) -> Overhead:
    """Return what boards add to a pod's charge. `is_in_spec` means that their firmware sets `spec.overhead`."""
    if is_in_spec:
        return OVERHEAD_FROM_SPEC
    return RUNTIME_OVERHEAD if strict else 0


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


def compute_stack_size(container: JsonObject, annotations: Mapping[str, str], needed: int | None = None) -> int:
    """Return the bytes of a container's stack. Its default shrinks to what the module needs, if that is known."""
    requested = parse_amount(annotations.get(WASM_STACK))
    if 512 <= requested <= 64 * 1024:
        return requested
    default = 16 * 1024 if max(read_linear_memory([container])) > WASM_PAGE else 4 * 1024
    return default if needed is None else min(default, needed)


def estimate_module_overhead(size: int, container: JsonObject, annotations: Mapping[str, str]) -> int:
    """Return the bytes that a container takes beyond its linear memory, if it loads a module of `size` bytes.

    The figures are from `set_pod_overhead` in kube32 0.1.0's `src/runtime/wasm_runtime.cpp`.
    """
    stack = compute_stack_size(container, annotations)
    code = 4 * (size * 39 // 50)  # A byte of a module compiles to 0.78 words.
    code_headers = _CODE_PAGE_HEADER * (code // _CODE_PAGE + 1)
    module_copy = size + -size % _ALLOCATION_UNIT + _ALLOCATION_UNIT
    return _RUNTIME_STRUCTURES + stack + code + code_headers + module_copy
