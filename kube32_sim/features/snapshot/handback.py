"""Give a node from a snapshot back to its own kubelet, once that renews the node's Lease.

Removing the Node's annotations stops the simulated kubelet on whichever replica runs it, and lasts across restarts.
"""

import logging
from collections.abc import Callable

from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS, TAKEN_OVER
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.client import LEASES, NODES, Client
from kube32_sim.features.boards.external_faults import find_lease_sender, is_renewal
from kube32_sim.storage.interface import Store

log = logging.getLogger(__name__)


def wrap_with_handback(
    store: Store,
    client: Client,
    on_returned: Callable[[str], None],
    handler: HandlerFunc,
    endpoint: Endpoint,
    target: RequestTarget,
) -> HandlerFunc:
    """Wrap a request handler so that a Lease renewal ends the takeover of its node, and calls `on_returned` with it.

    The simulator's own kubelets do not use HTTP, so every renewal that arrives here is from another client.
    """
    if target.resource_type.group_resource != LEASES.group_resource:
        return handler

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        name = await find_lease_sender(store, context)
        stored = store.get(NODES.group_resource, name)
        if stored is None or TAKEN_OVER.encode() not in stored.raw or not await is_renewal(context):
            return await handler(context, accept)
        response = await handler(context, accept)
        state = get_annotations(stored.get_object()).get(TAKEN_OVER)
        if state is not None and response.status < 300 and await _give_back(client, name, state):
            on_returned(name)
        return response

    return handle


async def _give_back(client: Client, name: str, state: str) -> bool:
    """Remove the annotations that a snapshot load added to a Node, and return whether that succeeded."""
    added = (TAKEN_OVER, RUNS_AS, FAULT) if state == "stopped" else (TAKEN_OVER, RUNS_AS)
    try:
        await client.patch(NODES, "", name, {"metadata": {"annotations": dict.fromkeys(added)}})
    except ApiError as error:  # The renewal itself has succeeded, and the next one tries again.
        log.warning("cannot give node %s back to its own kubelet: %s", name, error.message)
        return False
    log.info("node %s is no longer simulated, because another client renewed its Lease", name)
    return True
