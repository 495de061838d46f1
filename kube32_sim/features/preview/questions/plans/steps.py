"""Define the steps of a plan. The user waits for the cluster to settle after each."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.progress import ignore_progress
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate
from kube32_sim.features.preview.results import Workload

CHANGE_KINDS = (
    "move",
    "request",
    "selector",
    "affinity",
    "port",
    "scheduling",
    "toleration",
    "uncordon",
    "ready",
    "cordon",
    "priority",
    "delete",
    "board",
)
"""The kinds of change, from least to most disruptive."""
_REPAIRABLE_TAINTS = tuple(f"node.kubernetes.io/{name}" for name in ("unschedulable", "not-ready", "unreachable"))


@dataclass(frozen=True, slots=True)
class ProposedChange:
    """A proposed change to a pod or the cluster that is intended to make the pod fit.

    Attributes:
        target: The changed object, such as `pod/default/web` or `node/esp32-node-04`.
        field: The field path, or "" if the whole object is added or deleted.
        before, after: JSON values, or None if absent.
        text: A description for the user.
        edit: Returns a changed copy of the pod or of its template, which lacks what admission adds. None if the pod
            stays as it is.
        fixed_node, deleted_pod, new_node: The change to the cluster, if any.
        moved_pod: `namespace/name` of the pod, if it waits on its board and must be deleted after the change.
        reduction: The fraction of a request that is removed, from 0 to 1.
    """

    kind: str
    target: str
    field: str
    before: Any
    after: Any
    text: str
    edit: Callable[[JsonObject], JsonObject] | None = None
    reduction: float = 0.0
    fixed_node: JsonObject | None = None
    deleted_pod: JsonObject | None = None
    new_node: NodeTemplate | None = None
    moved_pod: str | None = None

    @property
    def disruption(self) -> tuple[int, float]:
        """A key that sorts by kind, and then by smallest reduction."""
        # Tolerating a cordon or a failed node is a workaround, so it comes after the repair of that node.
        if self.kind == "toleration" and self.after["key"] in _REPAIRABLE_TAINTS:
            return CHANGE_KINDS.index("ready"), 1.0
        return CHANGE_KINDS.index(self.kind), self.reduction

    def apply_to(self, pod: JsonObject) -> JsonObject:
        return pod if self.edit is None else self.edit(pod)


class AddNodes(NamedTuple):
    """Add nodes, by name, at the same time."""

    nodes: Mapping[str, NodeTemplate]


class DeletePods(NamedTuple):
    """Delete pods that got no room on their boards, and create those without a controller again."""

    keys: Sequence[str]


class MakeChanges(NamedTuple):
    """Change a pod of a workload, or existing nodes and pods for its sake.

    Attributes:
        manifest: The workload's manifest, if a later step applies that with the changes to the pod.
    """

    changes: Sequence[ProposedChange]
    pod: JsonObject
    workload: Workload
    manifest: Manifest | None = None


class ApplyManifests(NamedTuple):
    """Apply manifests as kubectl or Helm would."""

    manifests: Sequence[Manifest]


class DrainNodes(NamedTuple):
    """Cordon nodes, and then drain each in turn. `progress` is called with 1 after each."""

    nodes: Sequence[str]
    progress: Callable[[int], object] = ignore_progress


class FailNodes(NamedTuple):
    """Let nodes lose power, and wait until their pods are replaced. Only the end of a trial brings them back."""

    nodes: Sequence[str]


type Step = AddNodes | DeletePods | MakeChanges | ApplyManifests | DrainNodes | FailNodes
type Plan = Sequence[Step]
