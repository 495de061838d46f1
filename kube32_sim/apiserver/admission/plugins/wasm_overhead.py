"""Set a new pod's `spec.overhead` to the memory that the Wasm runtime takes besides the pod's linear memory."""

from collections.abc import Mapping

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import WASM_SIZE
from kube32_sim.apis.kube32.memory import compute_stack_size, estimate_module_overhead
from kube32_sim.apis.kube32.modules import find_image_source
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.options import Firmware

_ADMITTED_FIELDS = ("overhead", "serviceAccount", "serviceAccountName")


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    if verb == "create":
        set_overhead(obj, config.firmware)
    elif old is not None:
        # kube32 accepts a PUT of a pod's manifest, which lacks the immutable fields that admission set.
        for name in _ADMITTED_FIELDS:
            if name in old["spec"]:
                obj["spec"].setdefault(name, old["spec"][name])


def set_overhead(pod: JsonObject, firmware: Firmware) -> None:
    """Replace the overhead that a pod has. A pod whose modules the server cannot see gets none."""
    spec = pod["spec"]
    annotations = get_annotations(pod)
    spec.pop("overhead", None)
    if total := sum(_estimate_overhead(container, annotations, firmware) for container in spec.get("containers") or ()):
        rounded = total + -total % 1024
        spec["overhead"] = {"memory": quantity.from_nanos(rounded * quantity.NANO, quantity.BINARY_SI).text}


def _estimate_overhead(container: JsonObject, annotations: Mapping[str, str], firmware: Firmware) -> int:
    embedded = firmware.modules
    image = container.get("image", "")
    kind, name = find_image_source(image, annotations, embedded, prefers_inline=firmware.board.has_module_stores)
    if kind == "embedded":
        return embedded[name].overhead + compute_stack_size(container, annotations, embedded[name].stack)
    size = quantity.parse_amount(annotations.get(WASM_SIZE))
    return 0 if kind == "card" or size <= 0 else estimate_module_overhead(size, container, annotations)
