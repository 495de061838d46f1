"""Define the node lifecycle behavior that differs between kube32 and Kubernetes."""

from __future__ import annotations

from typing import NamedTuple


class NodeLifecycleRules(NamedTuple):
    """The reaction to an expired or renewed Lease.

    Attributes:
        unknown_conditions: The node conditions that become Unknown.
        not_ready_event: The type of the NodeNotReady event, and a suffix for its message.
        manages_readiness: Mark a lost node's pods as not ready, and restore the node and its pods on a renewal.
            Otherwise, only the kubelet makes those changes.
        eviction_reason: The reason of an evicted pod's DisruptionTarget condition.
    """

    unknown_conditions: tuple[str, ...]
    not_ready_event: tuple[str, str]
    manages_readiness: bool
    eviction_reason: str


KUBE32_NODE_RULES = NodeLifecycleRules(
    unknown_conditions=("Ready",),
    not_ready_event=("Warning", " (lease not renewed)"),
    manages_readiness=False,
    eviction_reason="EvictionByNodeLifecycleController",
)
UPSTREAM_NODE_RULES = NodeLifecycleRules(
    unknown_conditions=("Ready", "MemoryPressure", "DiskPressure", "PIDPressure"),
    not_ready_event=("Normal", ""),
    manages_readiness=True,
    eviction_reason="DeletionByTaintManager",
)
