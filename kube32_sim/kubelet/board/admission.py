"""Admit a pod to a board, as kube32's kubelet does.

`BoardLedger.check` has the rules for memory and the SD card, and `firewall.py` has those for pins and buses.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.quantity import NANO, parse_amount, parse_nanos
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import Amounts, get_container_requests_or_limits
from kube32_sim.apis.kube32.i2c_devices import I2C_DEVICE
from kube32_sim.apis.kube32.memory import compute_charge, estimate_module_overhead, read_linear_memory, select_overhead
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.kube32.peripherals import PIN_RESOURCES, PSRAM
from kube32_sim.kubelet.board.firewall import BusInUseError, FirewallError, HardwareClaims, UnitAllocator, read_claims
from kube32_sim.kubelet.board.lifecycle import (
    check_image_pull,
    fail_to_start,
    start_on_board,
    trim_pod_for_board,
    wait_for_image,
)
from kube32_sim.kubelet.interface import NodeContext, StartProblems
from kube32_sim.kubelet.node_types import KIB, NodeType
from kube32_sim.kubelet.pods.ledger import ResourceLedger, build_out_of_resource_rejection
from kube32_sim.kubelet.pods.transitions import reject_pod
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.state.grant import ResourceGrant
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.pod import AdvanceResult, create_pod_state
from kube32_sim.kubelet.state.rejection import (
    BUS_IN_USE,
    CAPABILITY_FAILURE,
    INSUFFICIENT_MEMORY,
    RETRY_SECONDS,
    Rejection,
)


def admit(worker: PodWorker, problems: StartProblems, context: NodeContext, now: float) -> AdvanceResult:
    """Start a pod's container or reject the pod. A board admits a pod again before each restart.

    The first of these that fails decides: the pod limit, the CPU, the board's other resources, the container's
    environment, and its module.
    """
    firmware = context.rules.firmware
    pod = trim_pod_for_board(worker.pod, runs_probes=firmware.board.runs_probes)
    runtime = worker.runtime
    state = worker.entry.state or create_pod_state(pod, now)
    if worker.entry.state is None and firmware.max_pods and (rejection := _check_pod_limit(context)):
        return reject_pod(state, rejection, now)
    if worker.entry.state is None and firmware.board.manages_cpu and (rejection := _check_cpu(worker.pod, context)):
        return reject_pod(state, rejection, now)
    if worker.entry.grant is None:
        grant = context.pods.ledger.check(
            with_card_overhead(worker.pod, problems.card_module_size), context.status.node
        )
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


def with_card_overhead(pod: JsonObject, module_size: int) -> JsonObject:
    """Return a pod with the overhead of its module on the card, which the API server could not see, for the ledger."""
    if not module_size:
        return pod
    overhead = estimate_module_overhead(module_size, pod["spec"]["containers"][0], get_annotations(pod))
    return {**pod, "spec": {**pod["spec"], "overhead": {"memory": f"{-(-overhead // KIB)}Ki"}}}


def _check_pod_limit(context: NodeContext) -> Rejection | None:
    """Return a rejection if the board has as many unfinished pods as it reports room for, counting those that wait."""
    # Read the limit from the Node, because an imported board may have another one, or none.
    limit = parse_amount(get_nested(context.status.node, "status.allocatable.pods"))
    count = len(_list_admitted_pods(context))
    return build_out_of_resource_rejection("pods", 1, count, limit) if 0 < limit <= count else None


def _check_cpu(pod: JsonObject, context: NodeContext) -> Rejection | None:
    """Return a rejection if a pod requests more CPU than the unfinished pods leave, counting those that wait."""
    requested = _read_cpu_request(pod)
    capacity = _parse_millicores(get_nested(context.status.node, "status.allocatable.cpu") or "0")
    if not requested or not capacity:
        return None
    used = sum(_read_cpu_request(entry.cached.peek_object()) for entry in _list_admitted_pods(context))
    if used + requested <= capacity:
        return None
    return build_out_of_resource_rejection("cpu", *map(_format_millicores, (requested, used, capacity)))


def _list_admitted_pods(context: NodeContext) -> list[PodEntry]:
    active = (entry for entry in context.state.live_pods.values() if entry.is_active)
    # A board handles deletions first. A deleted pod that holds no resources has nothing to stop, so it does not count.
    return [entry for entry in active if entry.grant is not None or not entry.cached.terminating]


def _read_cpu_request(pod: JsonObject) -> int:
    amounts = map(get_container_requests_or_limits, pod["spec"]["containers"])
    return sum(_parse_millicores(each["cpu"]) for each in amounts if "cpu" in each)


def _parse_millicores(text: str) -> int:
    return parse_nanos(text) * 1000 // NANO


def _format_millicores(amount: int) -> str:
    return f"{amount}m" if amount % 1000 else str(amount // 1000)


class BoardLedger(ResourceLedger):
    """The memory, pins and buses that running pods hold on a board.

    If the board type is unknown, pins and buses are only counted instead of being tracked individually. With `strict`,
    each pod also takes the memory of the Wasm runtime. A firmware that sets `spec.overhead` counts that instead.
    """

    def __init__(self, node_type: NodeType, *, strict: bool = False) -> None:
        super().__init__(node_type)
        self._overhead = select_overhead(is_in_spec=node_type.firmware.sets_overhead, strict=strict)
        self._sharers: list[ResourceGrant] = []  # the grants that share an I2C bus

    def add(self, grant: ResourceGrant) -> None:
        super().add(grant)
        if grant.shared_units:
            self._sharers.append(grant)

    def remove(self, grant: ResourceGrant) -> None:
        super().remove(grant)
        if grant.shared_units:
            self._sharers.remove(grant)

    @staticmethod
    def get_restore_sort_key(pod: JsonObject) -> tuple[int, str]:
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
        except BusInUseError as error:
            return Rejection(BUS_IN_USE, f"{error}; retrying every {RETRY_SECONDS[BUS_IN_USE]:g} s")
        except FirewallError as error:
            return Rejection(CAPABILITY_FAILURE, f"Capability Admission Rejected: {error}", detail=str(error))
        if claims.needs_card and not self._total.get(CARD_RESOURCE):
            return Rejection(CAPABILITY_FAILURE, "the pod's volume needs a microSD card, but the node has none")
        return grant

    def compute_allocatable(self, grants: Iterable[ResourceGrant]) -> Amounts:
        free = dict(self._total)
        for amounts in self.list_usage(list(grants)):
            for name, amount in amounts.items():
                if name in free:
                    free[name] = max(0, free[name] - amount)
        for name in () if self._node_type.firmware.has_constant_memory else free.keys() & ("memory", PSRAM):
            free[name] -= free[name] % KIB
        return free

    def list_usage(self, grants: Sequence[ResourceGrant]) -> list[Mapping[str, int]]:
        """Return the amounts of each grant, followed by those of the buses and pins that the grants share."""
        chip = self._node_type.chip
        shared = {unit for grant in grants for unit in grant.shared_units}
        counts = Counter(resource for resource, number in shared if chip and number in chip.units[resource])
        return [*(grant.amounts for grant in grants), counts]

    def _compute_free_amount(self, name: str) -> int:
        return self._total.get(name, 0) - self._used.get(name, 0)

    def _compute_memory_usage(self, spec: JsonObject) -> Amounts:
        """Return the bytes that a pod takes from memory and from PSRAM."""
        charge = compute_charge(spec, self._overhead)
        if PSRAM not in self._total:
            return {"memory": charge.pooled}
        if self._node_type.chip is not None and self._node_type.chip.shared_pool:
            return dict.fromkeys(("memory", PSRAM), charge.pooled)
        return {"memory": charge.memory, PSRAM: charge.psram}

    def _allocate(self, pod: JsonObject, memory: Amounts, claims: HardwareClaims, *, running: bool) -> ResourceGrant:
        if not claims.named and not claims.counts and I2C_DEVICE not in get_annotations(pod):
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
        allocator = UnitAllocator(self._node_type.name, chip, self._owners, self._sharers, running=running)
        counts = allocator.allocate(claims, get_annotations(pod))
        owner = f"{metadata.get('namespace', 'default')}/{metadata.get('name', '')}"
        return ResourceGrant(
            {**memory, **counts},
            tuple(allocator.units),
            owner,
            i2c_device=allocator.i2c_device,
            shared_units=tuple(allocator.shared_units),
        )


def get_grant_restore_sort_key(pod: JsonObject) -> tuple[int, str]:
    """Return a sort key that orders running pods for restoring their resource grants, oldest first.

    Pods that request GPIOs or ADC channels by count come last, so that they cannot take a pin or channel that another
    pod requests by name. Pods that share an I2C bus come first, so that a request by count cannot take that bus.
    """
    counted = read_claims(pod["spec"]).counts
    is_last = any(name in counted for name in PIN_RESOURCES)
    rank = 2 if is_last else 0 if I2C_DEVICE in get_annotations(pod) else 1
    return rank, (pod.get("status") or {}).get("startTime") or ""


def compute_board_usage(
    pods: Iterable[JsonObject], node_type: NodeType | None = None, *, strict: bool = False
) -> Amounts:
    """Return the total resources that the given running pods use on a board.

    Shared I2C buses, and the GPIO pins that any bus occupies, are counted only if `node_type` is given and defines a
    chip. With `strict` and a `node_type`, the memory includes that of the Wasm runtime.
    """
    used = Counter[str]()
    if node_type is not None:
        ledger = BoardLedger(node_type, strict=strict)
        for amounts in ledger.list_usage([ledger.restore(pod) for pod in pods]):
            used.update(amounts)
        return dict(used)
    for pod in pods:
        memory, psram = read_linear_memory(pod["spec"].get("containers") or ())
        used.update({"memory": memory, PSRAM: psram, **read_claims(pod["spec"]).count_by_resource()})
    return dict(used)
