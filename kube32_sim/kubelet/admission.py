"""Account for the resources that pods hold on a node, and decide whether another pod can start.

Kubelets and `preview` share this code. Boards follow kube32, and other nodes follow the upstream kubelet.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import Amounts, compute_effective_pod_requests, get_container_requests_or_limits
from kube32_sim.kubelet.firewall import FirewallError, HardwareClaims, Unit, UnitAllocator, parse_amount, read_claims
from kube32_sim.kubelet.node_types import KIB, PSRAM, SD, NodeType

if TYPE_CHECKING:
    from kube32_sim.scheduler.kubernetes.model import HostPort

IGNORED_RESOURCES = ("cpu", "ephemeral-storage", "pods")  # checked only by `PredicateLedger`
WASM_PAGE = 64 * KIB  # linear memory of a pod that declares none
RUNTIME_OVERHEAD = 20 * KIB
"""Memory that a pod takes beyond its linear memory: compiled code, the value stack and the interpreter's structures.

kube32's `docs/benchmarks.md` measures 20,072, 23,536 and 25,400 bytes for three 3 KiB pods on a cardputer. That is a
mean overhead of 19.5 KiB. A 24 KiB pod takes 42,976 bytes.
"""

CAPABILITY_FAILURE = "CapabilityAdmissionFailed"
_FIREWALL_PREFIX = "Capability Admission Rejected: "
CONFIG_ERROR = "CreateContainerConfigError"
IMAGE_ERROR = "ErrImagePull"
INSUFFICIENT_MEMORY = "InsufficientMemory"
FAILED_MOUNT = "FailedMount"
FAILED_DEVICES = "FailedPrepareDynamicResources"
FAILED_SANDBOX = "FailedCreatePodSandBox"
CONTAINER_CREATING = "ContainerCreating"
SANDBOX_REASONS = (FAILED_MOUNT, FAILED_DEVICES, FAILED_SANDBOX)  # only an Event reports these
ATTACHMENT_RETRY_SECONDS = 120.0  # notices that a volume no longer needs to be attached
RETRY_SECONDS = {
    FAILED_MOUNT: 2.0,
    FAILED_DEVICES: 2.0,
    FAILED_SANDBOX: 10.0,
    INSUFFICIENT_MEMORY: 5.0,
    CONFIG_ERROR: 10.0,
}
"""Retry delays for the rejection reasons that leave a pod waiting. Any other reason fails the pod."""


@dataclass(frozen=True, slots=True)
class Rejection:
    """The reason and message for a pod that cannot run. `container` is set if one container is the cause.

    A pod that `awaits_attachment` gets no Event, and is admitted again as soon as its volumes are attached.
    """

    reason: str
    message: str
    container: str = ""
    awaits_attachment: bool = False

    @property
    def summary(self) -> str:
        """The rejection reason, followed by the detailed cause in parentheses for a capability failure."""
        cause = self.message.removeprefix(_FIREWALL_PREFIX)
        return f"{self.reason} ({cause})" if self.reason == CAPABILITY_FAILURE else self.reason


class ResourceGrant(NamedTuple):
    """The resources granted to an admitted pod.

    `units` are the pins, channels and buses that the pod holds exclusively. If there are any, `owner` is the pod's
    `namespace/name`.
    """

    amounts: Mapping[str, int]
    units: tuple[Unit, ...] = ()
    owner: str = ""
    host_ports: tuple[HostPort, ...] = ()


class ResourceLedger:
    """The resources that admitted pods hold on a node, accounted for as the upstream kubelet does."""

    def __init__(self, node_type: NodeType) -> None:
        self._node_type = node_type
        self._total = node_type.compute_allocatable()
        self._used: Amounts = {}
        self._owners: dict[Unit, str] = {}

    def add(self, grant: ResourceGrant) -> None:
        for name, amount in grant.amounts.items():
            self._used[name] = self._used.get(name, 0) + amount
        for unit in grant.units:
            self._owners[unit] = grant.owner

    def remove(self, grant: ResourceGrant) -> None:
        for name, amount in grant.amounts.items():
            self._used[name] -= amount
        for unit in grant.units:
            del self._owners[unit]

    def restore(self, pod: JsonObject) -> ResourceGrant:
        """Return the resources that an already running pod holds, without checking capacity or reserving them."""
        return ResourceGrant(compute_effective_pod_requests(pod["spec"], _get_container_requests, {}))

    def check(self, pod: JsonObject, node: JsonObject | None = None) -> ResourceGrant | Rejection:
        """Return the resources to grant to a new pod, or a rejection if it does not fit. Nothing is reserved.

        The capacity of a resource that the node type does not define is read from the status of `node`.
        """
        grant = self.restore(pod)
        for name, requested in sorted(grant.amounts.items()):
            if requested > 0 and name not in IGNORED_RESOURCES:
                used = self._used.get(name, 0)
                capacity = self._total[name] if name in self._total else _get_advertised_amount(node or {}, name)
                if requested + used > capacity:
                    return build_out_of_resource_rejection(name, requested, used, capacity)
        return grant

    def compute_allocatable(self, grants: Iterable[ResourceGrant]) -> Amounts:
        """Return the amounts for the node's `status.allocatable`. `grants` is ignored unless the node is a board."""
        return dict(self._total)


class BoardLedger(ResourceLedger):
    """The memory, pins and buses that running pods hold on a board.

    If the board type is unknown, pins and buses are only counted instead of being tracked individually. `overhead`
    is the number of bytes that each pod takes in addition to its linear memory.
    """

    def __init__(self, node_type: NodeType, overhead: int = 0) -> None:
        super().__init__(node_type)
        self._overhead = overhead

    def restore(self, pod: JsonObject) -> ResourceGrant:
        return self._allocate(pod, self._compute_memory_usage(pod["spec"]), read_claims(pod["spec"]), running=True)

    def check(self, pod: JsonObject, node: JsonObject | None = None) -> ResourceGrant | Rejection:
        memory = self._compute_memory_usage(pod["spec"])
        for name, needed in memory.items():
            if needed > self._total.get(name, 0):
                return build_out_of_resource_rejection(
                    "memory", needed, self._used.get(name, 0), self._total.get(name, 0)
                )
        for name, needed in memory.items():
            if needed > self._compute_free_amount(name):
                message = f"the pod needs {-(-needed // KIB)}Ki of {name}, which is more than the node has free"
                return Rejection(INSUFFICIENT_MEMORY, message)
        claims = read_claims(pod["spec"])
        try:
            if claims.problem:
                raise FirewallError(claims.problem)
            grant = self._allocate(pod, memory, claims, running=False)
        except FirewallError as error:
            return Rejection(CAPABILITY_FAILURE, f"{_FIREWALL_PREFIX}{error}")
        if claims.needs_card and not self._total.get(SD):
            return Rejection(CAPABILITY_FAILURE, "the pod's volume needs a microSD card, but the node has none")
        return grant

    def compute_allocatable(self, grants: Iterable[ResourceGrant]) -> Amounts:
        free = dict(self._total)
        for grant in grants:
            for name, amount in grant.amounts.items():
                if name in free:
                    free[name] = max(0, free[name] - amount)
        for name in free.keys() & ("memory", PSRAM):
            free[name] -= free[name] % KIB
        return free

    def _compute_free_amount(self, name: str) -> int:
        return self._total.get(name, 0) - self._used.get(name, 0)

    def _compute_memory_usage(self, spec: JsonObject) -> Amounts:
        """Return the bytes that a pod takes from memory and from PSRAM."""
        memory, psram = _get_memory_requests(spec)
        if PSRAM not in self._total:
            return {"memory": max(memory, psram) + self._overhead}
        if self._node_type.chip is not None and self._node_type.chip.shared_pool:
            return dict.fromkeys(("memory", PSRAM), max(memory, psram) + self._overhead)
        return {"memory": memory + self._overhead, PSRAM: psram}

    def _allocate(self, pod: JsonObject, memory: Amounts, claims: HardwareClaims, *, running: bool) -> ResourceGrant:
        if not claims.named and not claims.counts:
            return ResourceGrant(memory)
        chip = self._node_type.chip
        metadata = pod["metadata"]
        if chip is None:
            for name, count in () if running else claims.count_by_resource().items():
                if count > self._compute_free_amount(name):
                    raise FirewallError(
                        f"Insufficient {name}: requested {count}, available {self._compute_free_amount(name)}"
                    )
            return ResourceGrant({**memory, **claims.count_by_resource()})
        allocator = UnitAllocator(self._node_type.name, chip, self._owners, running=running)
        counts = allocator.allocate(claims, get_annotations(pod))
        owner = f"{metadata.get('namespace', 'default')}/{metadata.get('name', '')}"
        return ResourceGrant({**memory, **counts}, tuple(allocator.units), owner)


def create_ledger(node_type: NodeType, board_overhead: int = 0) -> ResourceLedger:
    return BoardLedger(node_type, board_overhead) if node_type.reports_free_resources else ResourceLedger(node_type)


def get_grant_restore_sort_key(pod: JsonObject) -> tuple[bool, str]:
    """Return a sort key that orders running pods for restoring their resource grants, oldest first.

    Pods that request GPIOs or ADC channels by count come last, so that they cannot take a pin or channel that another
    pod requests by name.
    """
    counted = read_claims(pod["spec"]).counts
    return "esp32.io/gpio" in counted or "esp32.io/adc" in counted, (pod.get("status") or {}).get("startTime") or ""


def compute_board_usage(pods: Iterable[JsonObject], node_type: NodeType | None = None) -> Amounts:
    """Return the total resources that the given running pods use on a board.

    The GPIO pins that the pods' buses occupy are counted only if `node_type` is given and defines a chip.
    """
    ledger = BoardLedger(node_type) if node_type is not None else None
    used = Amounts()
    for pod in pods:
        if ledger is not None:
            amounts = ledger.restore(pod).amounts
        else:
            memory, psram = _get_memory_requests(pod["spec"])
            amounts = {"memory": memory, PSRAM: psram, **read_claims(pod["spec"]).count_by_resource()}
        for name, amount in amounts.items():
            used[name] = used.get(name, 0) + amount
    return used


def is_wasm_container(pod: JsonObject, container: JsonObject) -> bool:
    """Return whether a container has a `wasm://` image, or its pod's annotations supply a module."""
    has_module = not get_annotations(pod).keys().isdisjoint(("kube32.io/wasm-sha256", "kube32.io/wasm-base64"))
    return has_module or str(container.get("image", "")).startswith("wasm://")


def _get_memory_requests(spec: JsonObject) -> tuple[int, int]:
    """Return the bytes of memory and of PSRAM that a pod needs on a board.

    Memory is the sum of the containers' limits or, if that is zero, of their requests. It defaults to one Wasm page.
    """
    limit = request = psram = 0
    for container in spec.get("containers") or ():
        resources = container.get("resources") or {}
        requests = resources.get("requests") or resources.get("limits") or {}
        limit += parse_amount((resources.get("limits") or {}).get("memory"))
        request += parse_amount(requests.get("memory"))
        psram += parse_amount(requests.get(PSRAM) or requests.get("esp.io/psram"))
    return limit or request or WASM_PAGE, psram


def _get_container_requests(container: JsonObject) -> Amounts:
    return {name: parse_amount(text) for name, text in get_container_requests_or_limits(container).items()}


def _get_advertised_amount(node: JsonObject, name: str) -> int:
    status = node.get("status") or {}
    return parse_amount((status.get("allocatable") or {}).get(name) or (status.get("capacity") or {}).get(name))


def build_out_of_resource_rejection(name: str, requested: int, used: int, capacity: int) -> Rejection:
    numbers = f"requested: {requested}, used: {used}, capacity: {capacity}"
    return Rejection(f"OutOf{name}", f"Pod was rejected: Node didn't have enough resource: {name}, {numbers}")
