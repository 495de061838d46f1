"""Tell the author of a kubelet why writing a Lease does not decide whether its node is Ready."""

from collections.abc import Callable

from aiohttp import web
from kube32_controllers.common.node_monitor import REASON_STATUS_UNKNOWN, is_marked_unknown

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro
from kube32_sim.apimachinery.group_resources import LEASES, NODES
from kube32_sim.apimachinery.meta import find_condition, get_name, get_nested
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, has_simulated_kubelet
from kube32_sim.apis.sim.annotations import TAKEN_OVER
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.boards.external_faults import find_lease_sender, is_renewal
from kube32_sim.storage.interface import Store

# A correct kubelet reports its status after each renewal, so its first renewal after an outage still finds the node
# Unknown, and gets no warning. Count renewals instead of seconds, because a test can stop the clock or make it jump.
_TOLERATED_RENEWALS = 1


class LeaseWarningHook(KindHook):
    """Hook that warns when a kubelet repeats a renewTime, or renews the Lease of a node that was marked Unknown."""

    resources = (LEASES,)

    def __init__(self, store: Store, clock: Clock) -> None:
        self._clock = clock
        self._store = store
        # For each node, this holds the start of its latest outage and the number of renewals since then.
        self._outages: dict[str, tuple[str | None, int]] = {}

    async def commit(self, write: Write) -> None:
        if write.request.namespace != LEASE_NAMESPACE:
            return
        name = get_name(write.obj)
        old = get_nested(write.old, "spec.renewTime")
        new = get_nested(write.obj, "spec.renewTime")
        # While the cluster's clock stands still, the time that the server fills in cannot change.
        if write.old and write.request.resource_type.lenient and old == new != format_rfc3339_micro(self._clock.now()):
            self._warn_about_repeat(write, name)
        self._warn_if_unknown(write, name)

    def _warn_about_repeat(self, write: Write, name: str) -> None:
        write.warnings.append(
            f"spec.renewTime is unchanged, so this write is no heartbeat of node {name}; send a new time with each "
            "renewal, or PUT the Lease without renewTime so that the server fills it in"
        )

    def _warn_if_unknown(self, write: Write, name: str) -> None:
        stored = self._store.get(NODES, name)
        # Searching the encoded node spares healthy nodes from being decoded.
        if stored is None or REASON_STATUS_UNKNOWN.encode() not in stored.raw:
            return
        node = stored.get_object()
        if not is_marked_unknown(node) or has_simulated_kubelet(node):
            return
        started_at = find_condition(node, "Ready").get("lastTransitionTime")
        known_start, renewals = self._outages.get(name, (None, 0))
        earlier_renewals = renewals if known_start == started_at else 0
        self._outages[name] = started_at, earlier_renewals + 1
        if earlier_renewals < _TOLERATED_RENEWALS:
            return
        write.warnings.append(
            f"node {name} stays NotReady until its kubelet reports Ready=True to /api/v1/nodes/{name}/status: "
            "its Lease had expired, and renewing it does not restore the Ready condition"
        )


def wrap_with_second_kubelet_warning(
    store: Store,
    has_local_kubelet: Callable[[str], bool],
    handler: HandlerFunc,
    endpoint: Endpoint,
    target: RequestTarget,
) -> HandlerFunc:
    """Wrap a request handler so that it warns a client that renews the Lease of a node that this server simulates.

    The server's own kubelets do not use HTTP, so every renewal that arrives here is from another client.
    """

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        name = await find_lease_sender(store, context)
        stored = store.get(NODES, name) if has_local_kubelet(name) else None
        # The kubelet of a deleted Node is idle, and one that stands in after a snapshot load is about to give way.
        is_simulated = stored and stored.summarize(has_simulated_kubelet) and TAKEN_OVER.encode() not in stored.raw
        if is_simulated and await is_renewal(context):
            context.warnings.append(
                f"two kubelets now run node {name}: this client and a simulated one, which keeps the node Ready and "
                "runs its pods even if the client fails; use another name, or delete the Node first"
            )
        return await handler(context, accept)

    return handle if target.resource_type.group_resource == LEASES else handler
