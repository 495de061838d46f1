"""Account for the resources that pods hold on a node, and decide whether another pod fits.

Kubelets and `preview` share this code. `linux/predicates.py` and `board/admission.py` extend it with their own rules.
"""

from collections import Counter
from collections.abc import Iterable

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import Amounts, compute_effective_pod_requests, get_container_requests_or_limits
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.state.grant import FreeResources, ResourceGrant
from kube32_sim.kubelet.state.rejection import Rejection, build_admission_rejection

# The basic ledger does not limit these resources. `PredicateLedger` does, under the `kubernetes` profile.
IGNORED_RESOURCES = ("cpu", "ephemeral-storage", "pods")


class ResourceLedger:
    """The resources that admitted pods hold on a node, accounted for as the upstream kubelet does."""

    def __init__(self, node_type: NodeType) -> None:
        self._node_type = node_type
        self._total = node_type.compute_allocatable()
        self._used: Counter[str] = Counter()

    def add(self, grant: ResourceGrant) -> None:
        self._used.update(grant.amounts)

    def remove(self, grant: ResourceGrant) -> None:
        self._used.subtract(grant.amounts)

    def restore(self, pod: JsonObject, node: JsonObject | None = None) -> ResourceGrant:
        """Return the resources that an already running pod holds, without checking capacity or reserving them.

        The last report in `node` can show which of a board's pins are in use.
        """
        return ResourceGrant(compute_effective_pod_requests(pod["spec"], _get_container_requests, {}))

    def restore_all(self, pods: Iterable[JsonObject], node: JsonObject | None = None) -> list[ResourceGrant]:
        """Reserve the resources of pods that are already running, and return their grants in the order of `pods`."""
        grants = {}
        for index, pod in sorted(enumerate(pods), key=lambda item: self.get_restore_sort_key(item[1])):
            grants[index] = self.restore(pod, node)
            self.add(grants[index])
        return [grants[index] for index in sorted(grants)]

    @staticmethod
    def get_restore_sort_key(pod: JsonObject) -> tuple[int, str]:
        """Return a sort key for the order in which running pods are given to `restore`: oldest first."""
        return 0, (pod.get("status") or {}).get("startTime") or ""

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

    def compute_free(self, grants: Iterable[ResourceGrant] = ()) -> FreeResources:
        """Return what the node reports as free. Upstream's `status.allocatable` does not depend on the `grants`."""
        return FreeResources(self._total)


def _get_container_requests(container: JsonObject) -> Amounts:
    return {name: parse_amount(text) for name, text in get_container_requests_or_limits(container).items()}


def _get_advertised_amount(node: JsonObject, name: str) -> int:
    status = node.get("status") or {}
    return parse_amount((status.get("allocatable") or {}).get(name) or (status.get("capacity") or {}).get(name))


def build_out_of_resource_rejection(name: str, requested: int | str, used: int | str, capacity: int | str) -> Rejection:
    numbers = f"requested: {requested}, used: {used}, capacity: {capacity}"
    return build_admission_rejection(f"OutOf{name}", f"Node didn't have enough resource: {name}, {numbers}")
