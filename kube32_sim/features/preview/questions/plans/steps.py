"""Define the steps of a plan. The user waits for the cluster to settle after each."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate
from kube32_sim.features.preview.results import Workload

if TYPE_CHECKING:
    from kube32_sim.features.preview.questions.explain.pod_changes import ProposedChange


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


type Step = AddNodes | DeletePods | MakeChanges | ApplyManifests
type Plan = Sequence[Step]
