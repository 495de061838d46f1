"""The interface between the kubelet and the rules of one kind of node, which `linux/` and `board/` implement.

A `Platform` has no state and starts no timers. It keeps what it must remember in the kubelet's state.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import NodeFault
from kube32_sim.client import Client
from kube32_sim.kubelet.node.objects import NodeBuilder
from kube32_sim.kubelet.node.status import NodeStatusManager
from kube32_sim.kubelet.pods.ledger import ResourceLedger
from kube32_sim.kubelet.pods.table import PodTable
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.runtime.interface import RuntimeFeatures, RuntimeView
from kube32_sim.kubelet.runtime.program import StartFailure
from kube32_sim.kubelet.state.kubelet import KubeletState, PodEntry
from kube32_sim.kubelet.state.node import Reset
from kube32_sim.kubelet.state.pod import AdvanceResult, PodLifecycleEvent, PodState
from kube32_sim.kubelet.state.rejection import Rejection
from kube32_sim.options import KubeletRules


class NodeContext(NamedTuple):
    """The parts of one kubelet that its platform works with. `reboot` resets the node."""

    name: str
    client: Client
    clock: Clock
    rules: KubeletRules
    state: KubeletState
    status: NodeStatusManager
    pods: PodTable
    reboot: Callable[[], None]


class StartProblems(NamedTuple):
    """What the start checks have found.

    Attributes:
        pod_error: Why no container can start.
        config_errors: One rejection for each container that cannot be configured or created.
        start_error: Why a board's module fails as soon as it is started.
        card_module_size: The bytes of the module that a board has read from its card, or 0.
        lacks_handler: A board's module cannot answer requests.
        failures: How each attempt of a container on a Linux node fails to start, by the container's name.
        assumptions: What each container's start assumes about the node or the image, as clauses.
        warnings: The Events about problems that do not prevent the start.
    """

    pod_error: Rejection | None = None
    config_errors: tuple[Rejection, ...] = ()
    start_error: str = ""
    card_module_size: int = 0
    lacks_handler: bool = False
    failures: Mapping[str, StartFailure] = {}
    assumptions: Mapping[str, Sequence[str]] = {}
    warnings: tuple[PodLifecycleEvent, ...] = ()


class Platform(ABC):
    """The rules of one kind of node. Methods that take `now` and no `NodeContext` or `PodWorker` are pure.

    Attributes:
        node_builder: Builds the Node and its status.
        runtime_features: How the node's container runtime differs from others.
        reports_unstarted_pods: A pod that is deleted before its admission gets a final status before it is removed.
        stops_finished_pods: If a client sets a pod's final phase, its containers are stopped and their ends reported.
        handles_deletions_first: A pod that `admit` gives no resources waits for the deleted pods that hold some.
        deletion_latency: Seconds from the end of a deleted pod's last container until the pod is removed.
    """

    node_builder: NodeBuilder
    runtime_features: RuntimeFeatures
    reports_unstarted_pods: bool
    stops_finished_pods: bool
    handles_deletions_first: bool
    deletion_latency: float

    # The node.

    @abstractmethod
    def create_ledger(self) -> ResourceLedger:
        """Return the ledger of a node without pods."""

    @abstractmethod
    def on_fault_change(self, before: NodeFault, context: NodeContext) -> None:
        """React to the node's new fault, `context.state.fault`."""

    @abstractmethod
    def on_power_loss(self, context: NodeContext) -> None:
        """React to a reset that the node did not plan."""

    @abstractmethod
    async def before_pods(self, context: NodeContext) -> None:
        """Do the work of a round that comes before the syncs of the pods. Failed requests do not raise."""

    @abstractmethod
    async def after_pods(self, context: NodeContext) -> None:
        """Do the work of a round that comes after the syncs of the pods. Failed requests do not raise."""

    # Reading a pod's inputs.

    @abstractmethod
    def get_poll_delay(self, pod: JsonObject) -> float:
        """Return the seconds that the node takes to notice a pod that has just arrived, or has just been deleted."""

    @abstractmethod
    def get_effective_pod(self, pod: JsonObject) -> JsonObject:
        """Return a pod without the parts of its spec that the node ignores. Every `pod` below is in this form."""

    @abstractmethod
    def on_pod_update(self, worker: PodWorker, old: JsonObject) -> None:
        """React to another client's change of a pod, whose previous revision was `old`."""

    @abstractmethod
    async def prepare_pod(self, worker: PodWorker, context: NodeContext) -> None:
        """Read what the node must know about every pod, whether or not it is about to start."""

    @abstractmethod
    def needs_start_check(self, worker: PodWorker, state: PodState) -> bool:
        """Return whether an admitted pod must be checked again now, whatever its `admit_at`."""

    @abstractmethod
    def list_wait_events(self, state: PodState) -> tuple[PodLifecycleEvent, ...]:
        """Return the Events that each retry of a waiting pod repeats."""

    @abstractmethod
    async def check_start(self, worker: PodWorker, context: NodeContext) -> StartProblems:
        """Read the objects that a pod refers to, and return what keeps it from starting."""

    # Deciding a pod's next state.

    @abstractmethod
    def admit(self, worker: PodWorker, problems: StartProblems, context: NodeContext, now: float) -> AdvanceResult:
        """Admit or reject a pod, and give it the node's resources that it needs."""

    @abstractmethod
    def evict(self, worker: PodWorker, context: NodeContext, now: float) -> None:
        """Carry out the pod fault `evict`, if the node can evict pods."""

    @abstractmethod
    def resize(self, worker: PodWorker, state: PodState, context: NodeContext, now: float) -> AdvanceResult | None:
        """Apply or defer a change of a pod's resources. Return None if there is none to consider."""

    @abstractmethod
    def advance(self, pod: JsonObject, state: PodState, runtime: RuntimeView, now: float) -> AdvanceResult:
        """Return a pod's new state and its effects after applying all transitions that are due by `now`."""

    @abstractmethod
    def enforce_limits(self, worker: PodWorker, state: PodState, now: float) -> None:
        """Schedule or begin the eviction of a pod that uses more than its limits allow."""

    @abstractmethod
    def holds_resources(self, state: PodState) -> bool:
        """Return whether an admitted pod keeps its resources in this state."""

    @abstractmethod
    def recover_from_reset(
        self, pod: JsonObject, state: PodState, runtime: RuntimeView, reset: Reset, now: float
    ) -> AdvanceResult:
        """Return a pod's state after the node has booted from a brief reset. `state` is current as of the reset."""

    @abstractmethod
    def recover_from_power_loss(
        self, pod: JsonObject, state: PodState, runtime: RuntimeView, stopped_at: float, now: float
    ) -> AdvanceResult:
        """Return a pod's state when the node has power again, after it was off since `stopped_at`."""

    # Converting between a pod's state and its status.

    def build_pod_annotations(self, pod: JsonObject, state: PodState, status: JsonObject) -> dict[str, str | None]:
        """Return the changes of a pod's annotations that are written with its new `status`. Most nodes have none."""
        return {}

    @abstractmethod
    def should_write_status(self, entry: PodEntry, state: PodState, *, is_deleting: bool) -> bool:
        """Return whether to bring the stored status up to date. `is_deleting` says that the pod is removed next."""

    @abstractmethod
    def generate_status(self, pod: JsonObject, state: PodState, host_ip: str, pod_ip: str) -> JsonObject:
        """Return the pod's full status with the kubelet's fields updated from `state`."""

    @abstractmethod
    def restore_state(self, pod: JsonObject, now: float) -> PodState | None:
        """Rebuild a pod's state from its status, or return None if no kubelet has reported on the pod."""

    @abstractmethod
    def restore_allocations(
        self, worker: PodWorker, state: PodState, context: NodeContext, node: JsonObject | None
    ) -> None:
        """Give an unfinished pod whose state was restored the address and the resources that it had."""
