"""Annotate nodes with how long their kubelets may cache ConfigMaps and Secrets, following upstream's TTL controller.

Follows `pkg/controller/ttl` of Kubernetes 1.36.
"""

from collections.abc import Callable, Iterable

from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.node_ttl import TIERS, TTL_ANNOTATION
from kube32_sim.client import NODES, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, Patch, ReconcileResult


class NodeTTLController(Controller):
    """Keeps each node's TTL annotation at the value for the cluster's size."""

    watches = (NODES,)

    def __init__(self, count_nodes: Callable[[], int]) -> None:
        self._count_nodes = count_nodes
        self._tier = 0

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if self._update_tier():
            return [node.name for node in lister.select(NODES, "")]
        return () if self._is_current(obj) else (get_name(obj),)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        node = lister.get(NODES, "", key)
        if node is None or self._is_current(node):
            return ReconcileResult()
        seconds = TIERS[self._tier].seconds
        message = f"kubelets in a cluster of this size may cache objects for {seconds}s"
        cause = Cause("ttl-controller", "TTLChanged", message, build_cause_ref("Node", node))
        patch = {"metadata": {"annotations": {TTL_ANNOTATION: str(seconds)}}}
        return ReconcileResult((Patch(NODES, "", key, patch, cause=cause),))

    def _update_tier(self) -> bool:
        """Select the tier for the current number of nodes, and return whether it changed."""
        previous = self._tier
        count = self._count_nodes()
        while count > TIERS[self._tier].max_nodes:
            self._tier += 1
        while count < TIERS[self._tier].min_nodes:
            self._tier -= 1
        return self._tier != previous

    def _is_current(self, node: JsonObject) -> bool:
        return get_annotations(node).get(TTL_ANNOTATION) == str(TIERS[self._tier].seconds)
