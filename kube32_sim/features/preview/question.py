"""Define what a preview can be asked."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.running import MAX_PODS
from kube32_sim.options import Firmware


class Apply(NamedTuple):
    """Would the pods run? With `details`, report each pod's result on all nodes, or on the best `limit` if not 0."""

    details: bool = False
    limit: int = 0


class Explain(NamedTuple):
    """What would let a pod run? `pod` is as the user wrote it, and is in `namespace` unless it names another."""

    pod: str
    namespace: str


class Drain(NamedTuple):
    """Could the nodes with this name or label selector be drained?"""

    nodes: str


class Survive(NamedTuple):
    """Would the pods run after the loss of any `node`, or of any `zone`?"""

    domain_type: str
    workers_only: bool = False


class HowMany(NamedTuple):
    """How many more pods fit? `counts` overrides replicas by NAME or KIND/NAME."""

    counts: Mapping[str, int]
    survive: Survive | None = None


class CountNodes(NamedTuple):
    """Which nodes must be added?"""

    survive: Survive | None = None


type Topic = Apply | Explain | Drain | Survive | HowMany | CountNodes


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """A question about a cluster to which the `manifests` are applied. They must have passed `check_manifests`.

    Attributes:
        profile: The name of the scheduler.
        strict, firmware: The rules of the boards, which may differ from those that the cluster has now.
    """

    topic: Topic
    manifests: Sequence[Manifest]
    profile: str
    strict: bool
    firmware: Firmware
    max_pods: int = MAX_PODS
