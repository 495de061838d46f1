"""Convert Nodes and Pods to the amounts of memory, GPIO pins and peripherals that kube32 schedules by."""

from collections import Counter
from dataclasses import replace
from functools import lru_cache, partial

import orjson

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import MEMORY_RESOURCES, is_node_ready
from kube32_sim.apis.core.pod.requests import compute_effective_pod_requests, get_container_requests_or_limits
from kube32_sim.apis.kube32.peripherals import GPIO, PERIPHERALS, PSRAM, UNIT_PREFIXES
from kube32_sim.kestrel.models import Amounts, Node, PodSpec, Request, ResourceCheck
from kube32_sim.kestrel.policies import SchedulingPolicy
from kube32_sim.options import BASELINE, Firmware
from kube32_sim.scheduler.cache import PodInfo, PodRequirements, ResourceModel

_PREFIX = "esp32.io/"
_ALIAS_PREFIX = "esp.io/"
HARDWARE_PREFIXES = (_PREFIX, _ALIAS_PREFIX, "hardware.kube32.io/")  # of all claims, whether counted or not
UNSCHEDULABLE = "node(s) were unschedulable"
NOT_READY = "node(s) were not ready"
NAMED_BUSES = {prefix: name for prefix, name in UNIT_PREFIXES.items() if PERIPHERALS[name].layout == "bus"}
"""Map from the resource name prefix of a specific bus to the resource that counts buses of that kind."""

KUBE32 = SchedulingPolicy(
    "kube32",
    fitted=("memory", PSRAM, *PERIPHERALS),
    scored=("memory", GPIO),
    defaults={"memory": BASELINE.default_memory},
    scores_by_allocatable=True,
)
"""kube32's scheduler, which schedules by memory and peripherals and does not support taints, affinity or preemption."""

POD_SLOTS = "pods"  # follows the policy's other resources if the firmware limits the number of pods
UNLIMITED_PODS = 1 << 31  # the slots of a node that reports no limit
_POD_SLOT_CHECK = ResourceCheck(len(KUBE32.fitted), 1, "Too many pods")
_ALIAS_NAME_PAIRS = [(name.replace(_PREFIX, _ALIAS_PREFIX), name) for name in KUBE32.fitted]


def compute_pod_request(spec: JsonObject, node_name: str = "", *, firmware: Firmware = BASELINE) -> Request:
    """Compute the resource request of a pod spec.

    Init containers are ignored, and so are the limits of a container that has any request. A request for a specific
    bus, such as `esp32.io/i2c-bus-0`, counts as one bus regardless of its quantity. `node_name` restricts the pod to
    one node; `spec.nodeName` does not, because it only records a binding.
    """
    relevant = _list_declared(spec), spec.get("overhead"), spec.get("nodeSelector")
    return _decode_request(orjson.dumps(relevant), node_name, firmware)


def list_named_units(spec: JsonObject) -> set[str]:
    """Return the specific pins, channels and buses that a pod spec requests, such as `esp32.io/i2c-bus-0`."""
    names = (name.replace(_ALIAS_PREFIX, _PREFIX) for quantities in _list_declared(spec) for name in quantities)
    return {name for name in names if name.startswith(tuple(UNIT_PREFIXES))}


def _list_declared(spec: JsonObject) -> list[JsonObject]:
    resources = [container.get("resources") or {} for container in spec.get("containers") or ()]
    return [entry.get("requests") or entry.get("limits") or {} for entry in resources]


@lru_cache(maxsize=4096)
def _decode_request(encoded: bytes, node_name: str, firmware: Firmware) -> Request:
    """Build a request from a JSON-encoded partial spec. Most pods have equal requests, so cache the result."""
    declared, overhead, node_selector = orjson.loads(encoded)
    totals = Counter[str]()
    for quantities in declared:
        totals.update(index_amounts_by_name(_read_tracked_amounts(quantities)))
        names = [name.replace(_ALIAS_PREFIX, _PREFIX) for name in quantities]
        totals.update(counted for name in names for prefix, counted in NAMED_BUSES.items() if name.startswith(prefix))
    totals["memory"] = (totals["memory"] or firmware.default_memory) + parse_amount((overhead or {}).get("memory", 0))
    amounts = tuple(totals[name] for name in KUBE32.fitted)
    checks = tuple(
        ResourceCheck(index, totals[name], f"Insufficient {name}")
        for index, name in enumerate(KUBE32.fitted)
        if totals[name] > 0
    )
    if firmware.max_pods:
        amounts = (*amounts, 1)
        checks = (_POD_SLOT_CHECK, *checks)
    selector = tuple(sorted((node_selector or {}).items()))
    return _intern_requirements(Request(amounts, checks, selector, node_name=node_name)).spec.request


@lru_cache(maxsize=4096)
def _intern_requirements(request: Request) -> PodRequirements:
    """Return the `PodRequirements` for a request, cached so that pods with equal requests share one instance."""
    return PodRequirements(PodSpec(request), request.amounts)


def _read_pod(firmware: Firmware, pod: JsonObject, previous: PodInfo | None) -> PodRequirements:
    if previous:
        return previous.requirements
    spec = pod.get("spec") or {}
    request = compute_pod_request(spec, firmware=firmware)
    if "initContainers" not in spec and "resources" not in spec:
        return _intern_requirements(request)
    # An ordinary kubelet also reserves memory for init containers and pod-level resources.
    memory = compute_effective_pod_requests(spec, get_container_memory, {"memory": firmware.default_memory})["memory"]
    effective = request._replace(amounts=(memory, *request.amounts[1:]))
    return replace(_intern_requirements(request), ordinary_spec=PodSpec(effective))


def get_container_memory(container: JsonObject) -> dict[str, int]:
    """Return `{"memory": bytes}` from a container's request or else its limit, or `{}` if it has neither."""
    memory = get_container_requests_or_limits(container).get("memory")
    return {} if memory is None else {"memory": parse_amount(memory)}


def _read_tracked_amounts(quantities: JsonObject) -> Amounts:
    """Return the amount of each tracked resource. An `esp.io/` alias takes precedence over the `esp32.io/` name."""
    return _parse_amounts(*[str(quantities.get(alias, quantities.get(name, "0"))) for alias, name in _ALIAS_NAME_PAIRS])


@lru_cache(maxsize=1024)
def _parse_amounts(*quantities: str) -> Amounts:
    """Parse quantities into integer amounts. The result is cached, since many nodes and pods share values."""
    return tuple(map(parse_amount, quantities))


def _get_unschedulable_reason(node: JsonObject) -> str:
    if (node.get("spec") or {}).get("unschedulable"):
        return UNSCHEDULABLE
    return "" if is_node_ready(node) else NOT_READY


def read_node(node: JsonObject, firmware: Firmware = BASELINE) -> Node:
    """Convert a Node object to the scheduler's model, without subtracting pods. Ignore taints and zones."""
    metadata = node["metadata"]
    status = node.get("status") or {}
    allocatable = status.get("allocatable") or {}
    capacity = status.get("capacity") or {}
    offered = allocatable or capacity
    slots = (min(parse_amount(offered.get(POD_SLOTS)) or UNLIMITED_PODS, UNLIMITED_PODS),) if firmware.max_pods else ()
    reported = _read_tracked_amounts(offered) + slots
    return Node(
        metadata["name"],
        zone="",
        labels=metadata.get("labels") or {},
        taints=(),
        capacity=_read_tracked_amounts(allocatable | capacity) + slots,
        free=reported,
        allocatable=reported,
        unschedulable_reason=_get_unschedulable_reason(node),
    )


def index_amounts_by_name(amounts: Amounts) -> dict[str, int]:
    """Return the amounts keyed by resource name, without the pod slots."""
    return dict(zip(KUBE32.fitted, amounts, strict=False))


def build_model(firmware: Firmware) -> ResourceModel:
    """Return the model of the scheduler in a version of kube32."""
    resources = (*KUBE32.fitted, POD_SLOTS) if firmware.max_pods else KUBE32.fitted
    return ResourceModel(
        replace(KUBE32, fitted=resources, defaults={"memory": firmware.default_memory}),
        resources,
        partial(read_node, firmware=firmware),
        partial(_read_pod, firmware),
        schedules_all_pods=True,
        constant_resources=(*MEMORY_RESOURCES, POD_SLOTS) if firmware.has_constant_memory else (),
    )
