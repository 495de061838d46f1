"""The DynamicResources plugin. It is imported for the first pod that has resource claims, because it loads CEL."""

import numpy as np

from kube32_sim.apimachinery.meta import has_controller
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.resource.pod_claims import (
    MAX_CONSUMERS,
    get_allocation,
    get_consumers,
    is_reserved_for,
    list_alternatives,
)
from kube32_sim.apis.resource.unsupported import check_claim_spec
from kube32_sim.scheduler.kubernetes.constraints import parse_node_selector
from kube32_sim.scheduler.kubernetes.devices.allocator import (
    AllocationError,
    Assignments,
    DeviceSearch,
    Request,
    SearchLimitError,
    read_requests,
)
from kube32_sim.scheduler.kubernetes.devices.inventory import Inventory, collect_allocated_devices
from kube32_sim.scheduler.kubernetes.devices.results import build_allocation
from kube32_sim.scheduler.kubernetes.model import KubernetesPod
from kube32_sim.scheduler.kubernetes.snapshot import Mask, Rejection, Snapshot

CANNOT_ALLOCATE = "cannot allocate all claims"


class DynamicResources:
    """The plugin's state for one pod, in one scheduling cycle.

    Attributes:
        waiting_reason: Why the pod's claims are not ready, which keeps it out of the scheduling queue, or "".
        error: The error that ended the cycle, or "".
    """

    def __init__(self, snapshot: Snapshot, pod: KubernetesPod) -> None:
        self._snapshot = snapshot
        self._pod = pod
        # A pod that has not been created has no identity.
        self._pod_name, self._pod_uid = pod.identity or ("", "")
        self._claims: dict[str, JsonObject] = {}
        self._unallocated: list[JsonObject] = []
        self._requests: list[list[Request]] = []
        self._assignments: dict[int, Assignments] = {}  # by row
        self._unreachable: set[str] = set()  # allocated claims that a node cannot access
        self._passed_pre_filter = False
        self.error = ""
        self.waiting_reason = self._load_claims()

    def _load_claims(self) -> str:
        namespace = self._pod.namespace
        existing = self._snapshot.cache.get_objects("ResourceClaim", namespace)
        for _, name, template in self._pod.resource_claims:
            if not name:
                return f'pod "{namespace}/{self._pod_name}": ResourceClaim not created yet'
            if (claim := existing.get(name)) is None:
                return f'could not find ResourceClaim "{namespace}/{name}"'
            if "deletionTimestamp" in claim["metadata"]:
                return f'resourceclaim "{name}" is being deleted'
            if template and not has_controller(claim, self._pod_uid):
                pod = f"{namespace}/{self._pod_name}"
                return f"ResourceClaim {namespace}/{name} was not created for pod {pod} (pod is not owner)"
            self._claims[name] = claim
        return ""

    def pre_filter(self) -> str:
        """Return the reason why one of the pod's claims is unusable on every node, or "". Call it before `filter`."""
        classes = self._snapshot.cache.get_objects("DeviceClass")
        for name, claim in self._claims.items():
            if get_allocation(claim) is not None:
                if len(get_consumers(claim)) >= MAX_CONSUMERS and not is_reserved_for(claim, self._pod_uid):
                    return "resourceclaim in use"
                continue
            if problem := check_claim_spec(claim["spec"]):
                return f'resourceclaim "{name}": {problem}'
            for request in (claim["spec"].get("devices") or {}).get("requests") or ():
                for entry in list_alternatives(request):
                    if entry["deviceClassName"] not in classes:
                        return f"request {entry['name']}: device class {entry['deviceClassName']} does not exist"
            self._unallocated.append(claim)
            self._requests += read_requests(claim, classes)
        self._passed_pre_filter = True
        return ""

    def filter(self, nodes: Mask) -> list[Rejection]:
        """Reject those of `nodes` on which the claims are not available. Sets `error` if a claim is broken.

        Only the nodes that passed the other filters may be searched, because a search can be slow or fail.
        """
        rejected: dict[str, Mask] = {}
        for row in np.flatnonzero(nodes).tolist():
            try:
                reason = self._check_node(row)
            except AllocationError as error:
                self.error = f'running "DynamicResources" filter plugin: {error}'
                return [Rejection(nodes, self.error)]
            if reason:
                rejected.setdefault(reason, np.zeros_like(nodes))[row] = True
        return [Rejection(mask, reason) for reason, mask in rejected.items()]

    def _check_node(self, row: int) -> str:
        node = self._snapshot.nodes[self._snapshot.names[row]]
        if row not in self._assignments:
            inventory = self._snapshot.index_objects("ResourceSlice", Inventory)
            in_use = self._snapshot.index_objects("ResourceClaim", collect_allocated_devices)
            search = DeviceSearch(self._requests, inventory.list_pools(node.name, node.labels), in_use)
            try:
                assignments = search.run()
            except SearchLimitError:
                return "timed out trying to allocate devices"
            if assignments is None:
                skipped = "; ".join(sorted(search.unsupported_reasons))
                return f"{CANNOT_ALLOCATE}: {skipped}" if skipped else CANNOT_ALLOCATE
            self._assignments[row] = assignments
        reason = ""
        for name, claim in self._claims.items():
            terms = parse_node_selector((get_allocation(claim) or {}).get("nodeSelector"))
            if terms is not None and not any(term.matches(node.name, node.labels) for term in terms):
                self._unreachable.add(name)
                reason = "resourceclaim not available on the node"
        return reason

    def post_filter(self) -> tuple[str, str]:
        """Return the plugin's reason for a pod that fits nowhere, and the name of a claim to deallocate, or ""."""
        if not self._passed_pre_filter:
            return "no new claims to deallocate", ""
        for name in sorted(self._unreachable):
            if all(consumer["uid"] == self._pod_uid for consumer in get_consumers(self._claims[name])):
                return "deallocation of ResourceClaim completed", name
        return "still not schedulable", ""

    def reserve(self, row: int) -> tuple[tuple[str, JsonObject | None], ...]:
        """Return the name of each claim, with its allocation for the node in `row`, or None if it already has one."""
        allocations = {
            claim["metadata"]["name"]: build_allocation(claim, self._assignments[row]) for claim in self._unallocated
        }
        return tuple((name, allocations.get(name)) for name in self._claims)
