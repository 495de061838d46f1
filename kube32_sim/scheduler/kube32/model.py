"""Convert Nodes and Pods to the amounts of memory, GPIO pins and peripherals that kube32 schedules by."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache, partial

import orjson

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import MEMORY_RESOURCES, is_node_ready
from kube32_sim.apis.core.pod.requests import compute_effective_pod_requests, get_container_requests_or_limits
from kube32_sim.apis.kube32.demand import Demand, read_demand
from kube32_sim.apis.kube32.peripherals import GPIO, PERIPHERALS, PSRAM, UNIT_PREFIXES
from kube32_sim.kestrel.models import Amounts, Node, PodSpec, Request, ResourceCheck
from kube32_sim.kestrel.policies import SchedulingPolicy
from kube32_sim.options import BASELINE, Firmware
from kube32_sim.scheduler.cache import PodInfo, PodRequirements, ResourceModel
from kube32_sim.scheduler.kube32.claims import CLAIM_KINDS, read_reserved_storage
from kube32_sim.scheduler.kube32.hardware import read_hardware
from kube32_sim.scheduler.kubernetes.requests import parse_amounts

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
CPU = "cpu"  # in millicores; comes last if the firmware counts it
_CHECK_ORDER = (POD_SLOTS, "memory", CPU, *KUBE32.fitted[1:])
_ALIAS_NAME_PAIRS = [(name.replace(_PREFIX, _ALIAS_PREFIX), name) for name in KUBE32.fitted]


def compute_pod_request(spec: JsonObject, node_name: str = "", *, firmware: Firmware = BASELINE) -> Request:
    """Compute the resource request of a pod spec.

    Init containers are ignored. `node_name` restricts the pod to one node; `spec.nodeName` does not, because it only
    records a binding.
    """
    relevant = list_declared_requests(spec, firmware), spec.get("overhead"), spec.get("nodeSelector")
    return _decode_request(orjson.dumps(relevant), node_name, firmware)


def list_named_units(spec: JsonObject) -> set[str]:
    """Return the specific pins, channels and buses that a pod spec requests, such as `esp32.io/i2c-bus-0`."""
    declared = list_declared_requests(spec, BASELINE)
    names = (name.replace(_ALIAS_PREFIX, _PREFIX) for quantities in declared for name in quantities)
    return {name for name in names if name.startswith(tuple(UNIT_PREFIXES))}


def list_declared_requests(spec: JsonObject, firmware: Firmware) -> list[JsonObject]:
    """Return each container's requests, with its limits as their defaults as far as the firmware uses them."""
    resources = [container.get("resources") or {} for container in spec.get("containers") or ()]
    if firmware.scheduling.counts_every_request:
        return [(entry.get("limits") or {}) | (entry.get("requests") or {}) for entry in resources]
    return [entry.get("requests") or entry.get("limits") or {} for entry in resources]


def list_resources(firmware: Firmware) -> tuple[str, ...]:
    """Return the resources that a firmware counts, in the order of its amounts."""
    slots = (POD_SLOTS,) if firmware.max_pods else ()
    cpu = (CPU,) if firmware.scheduling.counts_every_request else ()
    return *KUBE32.fitted, *slots, *cpu


@lru_cache(maxsize=4096)
def _decode_request(encoded: bytes, node_name: str, firmware: Firmware) -> Request:
    """Build a request from a JSON-encoded partial spec. Most pods have equal requests, so cache the result."""
    declared, overhead, node_selector = orjson.loads(encoded)
    overhead = overhead or {}
    totals = Counter(_iter_counted_units(declared, firmware))
    for quantities in declared:
        totals.update(index_amounts_by_name(_read_tracked_amounts(quantities)))
    totals["memory"] = (totals["memory"] or firmware.default_memory) + parse_amount(overhead.get("memory", 0))
    totals[POD_SLOTS] = 1
    totals[CPU] = sum(map(_read_millicores, (*declared, overhead)))
    resources = list_resources(firmware)
    amounts = tuple(totals[name] for name in resources)
    checks = tuple(
        ResourceCheck(resources.index(name), totals[name], _format_shortage(name))
        for name in _CHECK_ORDER
        if name in resources and totals[name] > 0
    )
    selector = tuple(sorted((node_selector or {}).items()))
    return _intern_requirements(Request(amounts, checks, selector, node_name=node_name)).spec.request


def _iter_counted_units(declared: list[JsonObject], firmware: Firmware) -> Iterator[str]:
    """Yield a resource for each specific unit that counts as one of that resource, such as `esp32.io/i2c-bus-0`."""
    if firmware.scheduling.counts_every_request:  # A pin that is only read counts as none.
        yield from (resource for resource, _ in (read_demand(declared, {}) or Demand()).named)
        return
    # A bus counts regardless of its quantity.
    for name in (name.replace(_ALIAS_PREFIX, _PREFIX) for quantities in declared for name in quantities):
        yield from (counted for prefix, counted in NAMED_BUSES.items() if name.startswith(prefix))


def _read_millicores(quantities: JsonObject) -> int:
    return parse_amounts({CPU: quantities[CPU]})[CPU] if CPU in quantities else 0


def _format_shortage(resource: str) -> str:
    return "Too many pods" if resource == POD_SLOTS else f"Insufficient {resource}"


@lru_cache(maxsize=4096)
def _intern_requirements(request: Request) -> PodRequirements:
    """Return the `PodRequirements` for a request, cached so that pods with equal requests share one instance."""
    return PodRequirements(PodSpec(request), request.amounts)


def read_pod(firmware: Firmware, pod: JsonObject, previous: PodInfo | None) -> PodRequirements:
    """Return a pod's amounts and node selector."""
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
    cpu = (_read_millicores(offered),) if firmware.scheduling.counts_every_request else ()
    reported = _read_tracked_amounts(offered) + slots + cpu
    return Node(
        metadata["name"],
        zone="",
        labels=metadata.get("labels") or {},
        taints=(),
        capacity=_read_tracked_amounts(allocatable | capacity) + slots + cpu,
        free=reported,
        allocatable=reported,
        unschedulable_reason=_get_unschedulable_reason(node),
    )


def index_amounts_by_name(amounts: Amounts) -> dict[str, int]:
    """Return the amounts keyed by resource name, without the pod slots and the CPU."""
    return dict(zip(KUBE32.fitted, amounts, strict=False))


def build_model(firmware: Firmware) -> ResourceModel:
    """Return the model of the scheduler in a version of kube32."""
    resources = list_resources(firmware)
    model = ResourceModel(
        replace(KUBE32, fitted=resources, defaults={"memory": firmware.default_memory}),
        resources,
        partial(read_node, firmware=firmware),
        partial(read_pod, firmware),
        schedules_all_pods=True,
        constant_resources=(*MEMORY_RESOURCES, POD_SLOTS, CPU) if firmware.has_constant_memory else (),
    )
    return with_hardware(model) if firmware.scheduling.binds_local_claims else model


def with_hardware(model: ResourceModel) -> ResourceModel:
    """Return a model that also knows the boards' peripherals and storage, and the claims that are bound to them."""
    return replace(
        model,
        binds_local_claims=True,
        related_kinds={**model.related_kinds, **CLAIM_KINDS},
        read_hardware=read_hardware,
        read_reserved_storage=read_reserved_storage,
    )
