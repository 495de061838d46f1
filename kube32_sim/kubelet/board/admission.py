"""Admit a pod to a board, as kube32's kubelet does.

`BoardLedger.check` has the rules for memory and the SD card, and `firewall.py` has those for pins and buses.
"""

from __future__ import annotations

from collections.abc import Iterable

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.kube32.peripherals import PIN_RESOURCES, PSRAM
from kube32_sim.kubelet.board.firewall import FirewallError, HardwareClaims, UnitAllocator, read_claims
from kube32_sim.kubelet.board.lifecycle import (
    check_image_pull,
    fail_to_start,
    start_on_board,
    trim_pod_for_board,
    wait_for_image,
)
from kube32_sim.kubelet.interface import NodeContext, StartProblems
from kube32_sim.kubelet.node_types import KIB, SD, NodeType
from kube32_sim.kubelet.pods.ledger import ResourceLedger, build_out_of_resource_rejection
from kube32_sim.kubelet.pods.transitions import reject_pod
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.state.grant import ResourceGrant
from kube32_sim.kubelet.state.pod import AdvanceResult, create_pod_state
from kube32_sim.kubelet.state.rejection import CAPABILITY_FAILURE, FIREWALL_PREFIX, INSUFFICIENT_MEMORY, Rejection

WASM_PAGE = 64 * KIB  # linear memory of a pod that declares none
RUNTIME_OVERHEAD = 20 * KIB
"""Memory that a pod takes beyond its linear memory: compiled code, the value stack and the interpreter's structures.

kube32's `docs/benchmarks.md` measures 20,072, 23,536 and 25,400 bytes for three 3 KiB pods on a cardputer. That is a
mean overhead of 19.5 KiB. A 24 KiB pod takes 42,976 bytes.
"""


def admit(worker: PodWorker, problems: StartProblems, context: NodeContext, now: float) -> AdvanceResult:
    """Start a pod's container or reject the pod. A board admits a pod again before each restart.

    The first of these that fails decides: the board's resources, the container's environment, and its module.
    """
    pod = trim_pod_for_board(worker.pod)
    runtime = worker.runtime
    state = worker.entry.state or create_pod_state(pod, now)
    if worker.entry.grant is None:
        grant = context.pods.ledger.check(worker.pod, context.status.node)
        if isinstance(grant, Rejection):
            return reject_pod(state, grant, now)
        context.pods.set_grant(worker, grant)
    if error := next(iter(problems.config_errors), problems.pod_error):
        return reject_pod(state, error, now)
    pull = runtime.get_image_pull(state.containers[0].name)
    if (waiting := wait_for_image(state, pull, now)) is not None:
        return AdvanceResult(waiting)
    if error := check_image_pull(pod, pull):
        return reject_pod(state, error, now)
    runtime.record.pod_ip = runtime.host_ip
    if problems.start_error:
        return fail_to_start(pod, state, runtime, problems.start_error, now)
    return start_on_board(pod, state, runtime, now)


class BoardLedger(ResourceLedger):
    """The memory, pins and buses that running pods hold on a board.

    If the board type is unknown, pins and buses are only counted instead of being tracked individually. `overhead`
    is the number of bytes that each pod takes in addition to its linear memory.
    """

    def __init__(self, node_type: NodeType, overhead: int = 0) -> None:
        super().__init__(node_type)
        self._overhead = overhead

    @staticmethod
    def get_restore_sort_key(pod: JsonObject) -> tuple[bool, str]:
        return get_grant_restore_sort_key(pod)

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
            return Rejection(CAPABILITY_FAILURE, f"{FIREWALL_PREFIX}{error}")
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


def get_grant_restore_sort_key(pod: JsonObject) -> tuple[bool, str]:
    """Return a sort key that orders running pods for restoring their resource grants, oldest first.

    Pods that request GPIOs or ADC channels by count come last, so that they cannot take a pin or channel that another
    pod requests by name.
    """
    counted = read_claims(pod["spec"]).counts
    return any(name in counted for name in PIN_RESOURCES), (pod.get("status") or {}).get("startTime") or ""


def compute_board_usage(
    pods: Iterable[JsonObject], node_type: NodeType | None = None, *, strict: bool = False
) -> Amounts:
    """Return the total resources that the given running pods use on a board.

    The GPIO pins that the pods' buses occupy are counted only if `node_type` is given and defines a chip. With
    `strict` and a `node_type`, the memory includes that of the Wasm runtime.
    """
    ledger = BoardLedger(node_type, RUNTIME_OVERHEAD if strict else 0) if node_type is not None else None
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
