"""Define the interface that the scheduling algorithms implement.

Live scheduling, preview and capacity planning all get their decisions here. An algorithm never binds a pod.
"""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import ClassVar, Literal

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Placement
from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.scheduler.cache import PodInfo, ResourceModel, SchedulerCache

BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
"""Annotation that requests a volume for a claim on the given node."""

Nomination = tuple[str, tuple[str, ...]]
"""A node name, and the keys of the pods to evict from that node, in eviction order."""


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of a scheduling cycle.

    Attributes:
        node: The selected node, or None if the pod is unschedulable for the reason in `message`.
        score: The selected node's score. None if no nodes were scored, as when a pod takes its nominated node.
        nominated: A node that will fit the pod after preemption.
        victims: Keys of the pods to evict, in order.
        displaced: Keys of the pending pods that lose their nomination.
        volumes: The pod's unbound claims, each with the volume to reserve for it, or "" to provision one.
        resource_claims: The pod's ResourceClaims, each with its new allocation, or None if it already has one.
        deallocate: A ResourceClaim whose allocation keeps the pod off the nodes that would fit it, or "".
        reason: The reason of an unschedulable pod's PodScheduled condition. None if the failure is not reported,
            because the pod is waiting for its ResourceClaims.
        spec: The constraints that the nodes were filtered by, if they can be stricter than the pod's own.
    """

    node: str | None
    message: str = ""
    score: int | None = None
    nominated: str = ""
    victims: tuple[str, ...] = ()
    displaced: tuple[str, ...] = ()
    volumes: tuple[tuple[str, str], ...] = ()
    resource_claims: tuple[tuple[str, JsonObject | None], ...] = ()
    deallocate: str = ""
    reason: Literal["Unschedulable", "SchedulerError"] | None = "Unschedulable"
    spec: PodSpec | None = field(default=None, compare=False, repr=False)


class SchedulingAlgorithm(ABC):
    """A set of scheduling rules, and the cache of nodes and pods that they are evaluated against.

    Attributes:
        name: The value of `--scheduler-profile`.
        model: Converts API objects to the records in the cache.
        handled_fields: The fields of a pod's spec that kube32 ignores, and that this algorithm either honors or has
            warnings of its own for.
        honored_taint_effects: The effects of the taints that this algorithm considers.
        binds_on_creation: Its scheduler binds a pod in the write that creates it, and not in a later one.
        has_plugin_filters: It has filters and scores that `model.policy` does not describe. So callers must ask the
            algorithm, and must change a node by its object, because `SchedulerCache.restrict_node` lifts no cordon.
        follows_linux_kubelet: It counts resources and host ports as a Linux kubelet does, which therefore admits every
            pod that it places. It knows nothing of what a board charges.
        breaks_ties_at_random: The scheduler that it imitates may choose any of the best nodes, whatever their names.
    """

    name: ClassVar[str]
    model: ResourceModel
    handled_fields: ClassVar[tuple[str, ...]] = ()
    honored_taint_effects: ClassVar[tuple[str, ...]] = ()
    binds_on_creation: ClassVar[bool] = True
    has_plugin_filters: ClassVar[bool] = False
    follows_linux_kubelet: ClassVar[bool] = False
    breaks_ties_at_random: ClassVar[bool] = False

    def __init__(self) -> None:
        self.cache = SchedulerCache(self.model)

    @abstractmethod
    def decide(self, spec: PodSpec, nominated: Node | None = None) -> Decision:
        """Select a node, preferring the nominated one, or look for pods to preempt if none fits."""

    @abstractmethod
    def select_node(self, spec: PodSpec) -> tuple[int, Node] | None:
        """Return the highest score and its node, or None if no node is feasible. Ties are broken by name."""

    @abstractmethod
    def get_runner_up(self) -> tuple[int, str] | None:
        """Return the second-best score and node of the last selection, or None if only one node was feasible."""

    @abstractmethod
    def list_nodes_with_score(self, spec: PodSpec, score: int) -> list[str]:
        """Return the sorted names of the feasible nodes that have this score."""

    @abstractmethod
    def run_filters(self, spec: PodSpec, nodes: Collection[Node]) -> dict[str, str]:
        """Return the reason of the first failing filter for each rejected node."""

    @abstractmethod
    def evaluate(self, spec: PodSpec, nodes: Collection[Node]) -> tuple[dict[str, int], dict[str, str]]:
        """Return the total scores of the feasible nodes and the reasons of the rejected nodes."""

    @abstractmethod
    def list_shortages(self, spec: PodSpec) -> dict[str, list[str]]:
        """Map each node that rejects the pod for lack of resources to the names of those resources."""

    def get_charge(self, spec: PodSpec, node: Node) -> int | None:
        """Return the bytes that a preemption counts for a pod on a node, or None if it counts the pod's request."""
        return None

    def find_unsupported_reason(self, pod: PodInfo) -> str:
        """Return why the algorithm cannot evaluate a pod on any node, or "" if it can."""
        return ""

    def find_preemption(self, spec: PodSpec, nominated: Node | None = None) -> Nomination | None:
        """Return a node and the pods to evict from it so that an unschedulable pod fits, or None."""
        return None

    def count_rejections(self, spec: PodSpec) -> Counter[str]:
        """Count the rejected nodes by reason."""
        return Counter(self.run_filters(spec, self.cache.table.nodes.values()).values())

    def schedule(self, pod: PodInfo) -> Decision:
        """Run a full scheduling cycle for a pod, and return the decision.

        Resources that are already reserved for this pod on its nominated node count as free.
        """
        if reason := self.find_unsupported_reason(pod):
            return Decision(None, reason)
        reservation = self.cache.get_assigned_pod(pod.key)
        if reservation is None:
            return self.decide(pod.requirements.spec)
        nominated = reservation.node
        with self.cache.transaction():
            self.cache.forget(reservation)
            return self.decide(pod.requirements.spec, nominated)

    def build_checked_spec(self, pod: PodInfo) -> PodSpec:
        """Return the constraints that a node must meet now to get a pod."""
        return pod.requirements.spec

    def explain(self, pod: PodInfo, nodes: Collection[Node]) -> dict[str, str]:
        """Return each node's reason for rejecting the pod, or "" if it fits."""
        if reason := self.find_unsupported_reason(pod):
            return {node.name: reason for node in nodes}
        with self.cache.transaction():
            if reservation := self.cache.get_assigned_pod(pod.key):
                self.cache.forget(reservation)
            rejected = self.run_filters(self.build_checked_spec(pod), nodes)
        return {node.name: rejected.get(node.name, "") for node in nodes}

    def describe(self, decision: Decision) -> Placement:
        """Convert the most recent decision into the record that `why` reports."""
        runner_up = None if decision.score is None else self.get_runner_up()
        return Placement(decision.node or "", decision.score, runner_up, decision.message)
