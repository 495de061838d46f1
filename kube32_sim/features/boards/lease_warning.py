"""Tell the author of a kubelet that renewing a Lease does not make a node Ready again."""

from __future__ import annotations

import logging

from kube32_controllers.common.node_monitor import REASON_STATUS_UNKNOWN

from kube32_sim.apimachinery.group_resources import LEASES, NODES
from kube32_sim.apimachinery.meta import get_conditions, get_name
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.kubelet.node.objects import LEASE_NAMESPACE
from kube32_sim.storage.interface import Store

# A correct kubelet reports its status after each renewal, so its first renewal after an outage still finds the node
# Unknown, and is not logged. Count renewals instead of seconds, because a test can stop the clock or make it jump.
_TOLERATED_RENEWALS = 1

log = logging.getLogger(__name__)


class LeaseWarningHook(KindHook):
    """Hook that warns when an external kubelet renews the Lease of a node that was marked Unknown."""

    def __init__(self, store: Store) -> None:
        self._store = store
        # For each node, this holds the start of its latest outage and the number of renewals since then.
        self._outages: dict[str, tuple[str | None, int]] = {}

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource == LEASES

    async def commit(self, write: Write) -> None:
        name = get_name(write.obj)
        stored = self._store.get(NODES, name) if write.request.namespace == LEASE_NAMESPACE else None
        if (
            stored is None or REASON_STATUS_UNKNOWN.encode() not in stored.raw
        ):  # The test spares healthy nodes from being decoded.
            return
        node = stored.get_object()
        ready = next((condition for condition in get_conditions(node) if condition.get("type") == "Ready"), {})
        if (ready.get("status"), ready.get("reason")) != ("Unknown", REASON_STATUS_UNKNOWN) or has_simulated_kubelet(
            node
        ):
            return
        started_at = ready.get("lastTransitionTime")
        known_start, renewals = self._outages.get(name, (None, 0))
        earlier_renewals = renewals if known_start == started_at else 0
        self._outages[name] = started_at, earlier_renewals + 1
        warning = (
            f"node {name} stays NotReady until its kubelet reports Ready=True to /api/v1/nodes/{name}/status: "
            "its Lease had expired, and renewing it does not restore the Ready condition"
        )
        if warning not in write.warnings:  # A commit is repeated after a conflict with another replica.
            write.warnings.append(warning)
        # Scripts rarely read Warning headers, so also log the warning, once for each outage.
        if earlier_renewals == _TOLERATED_RENEWALS:
            log.warning("%s", warning)
