"""Set a new pod's `spec.overhead` to the memory that the Wasm runtime takes besides the pod's linear memory.

The figures are from `set_pod_overhead` in kube32 0.1.0's `src/runtime/wasm_runtime.cpp`.
"""

from __future__ import annotations

from collections.abc import Mapping

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import WASM_SIZE, WASM_STACK
from kube32_sim.apis.kube32.memory import RUNTIME_OVERHEAD, WASM_PAGE, read_linear_memory
from kube32_sim.apis.kube32.modules import find_image_source
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig

_RUNTIME_STRUCTURES = 1168
_CODE_PAGE = 4076  # bytes of compiled code that share one header
_CODE_PAGE_HEADER = 32
_ALLOCATION_UNIT = 8  # An allocation is rounded up to this, and has a header of the same size.


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    if verb == "create":
        set_overhead(obj)


def set_overhead(pod: JsonObject) -> None:
    """Replace the overhead that a pod has. A pod whose modules the server cannot see gets none."""
    spec = pod["spec"]
    annotations = get_annotations(pod)
    spec.pop("overhead", None)
    if total := sum(_estimate_overhead(container, annotations) for container in spec.get("containers") or ()):
        rounded = total + -total % 1024
        spec["overhead"] = {"memory": quantity.from_nanos(rounded * quantity.NANO, quantity.BINARY_SI).text}


def _estimate_overhead(container: JsonObject, annotations: Mapping[str, str]) -> int:
    kind = find_image_source(container.get("image", ""), annotations).kind
    if kind == "embedded":
        return RUNTIME_OVERHEAD  # kube32 estimates this from the module's contents, which the simulator lacks.
    size = quantity.parse_amount(annotations.get(WASM_SIZE))
    if kind == "card" or size <= 0:
        return 0

    stack = quantity.parse_amount(annotations.get(WASM_STACK))
    if not 512 <= stack <= 64 * 1024:
        stack = 16 * 1024 if max(read_linear_memory([container])) > WASM_PAGE else 4 * 1024
    code = 4 * (size * 39 // 50)  # A byte of a module compiles to 0.78 words.
    code_headers = _CODE_PAGE_HEADER * (code // _CODE_PAGE + 1)
    module_copy = size + -size % _ALLOCATION_UNIT + _ALLOCATION_UNIT
    return _RUNTIME_STRUCTURES + stack + code + code_headers + module_copy
