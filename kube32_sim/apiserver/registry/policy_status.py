"""Maintain the status of ValidatingAdmissionPolicies."""

import logging
from collections.abc import Awaitable, Callable

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import VALIDATING_POLICIES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import run_step
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.storage.objects import StoredObject

log = logging.getLogger(__name__)

MANAGER = "validatingadmissionpolicy-status-controller"


async def sync_policy_statuses(registry: Registry) -> None:
    """Update the status of every ValidatingAdmissionPolicy whose observedGeneration is out of date."""
    update_status = create_status_updater(registry)
    for stored in registry.store.list(VALIDATING_POLICIES):
        try:
            await update_status(stored)
        except ApiError as error:
            log.warning("failed to update the status of policy %s at startup: %s", stored.name, error.message)


def create_status_updater(registry: Registry) -> Callable[[StoredObject], Awaitable[None]]:
    """Return a post-write hook that type-checks a policy and records the result in its status."""

    async def update_status(stored: StoredObject) -> None:
        current = registry.store.get(VALIDATING_POLICIES, stored.key)
        if current is None or current.deleting:
            return
        generation = current.get_object()["metadata"].get("generation")
        if (current.get_object().get("status") or {}).get("observedGeneration") == generation:
            return
        from kube32_sim.apiserver.admission.policy.typechecking import collect_type_warnings

        request = WriteRequest(
            registry.table.get_by_group_resource(VALIDATING_POLICIES),
            "",
            stored.name,
            subresource="status",
            manager=MANAGER,
        )

        warnings = await run_step(collect_type_warnings, current.get_object(), registry.table)
        type_checking = {"expressionWarnings": warnings} if warnings else {}

        def set_status(obj: JsonObject) -> JsonObject:
            status = {"observedGeneration": generation, "typeChecking": type_checking}
            return {**obj, "metadata": dict(obj["metadata"]), "status": {**(obj.get("status") or {}), **status}}

        # The policy can change while type checking is offloaded.
        latest = registry.store.get(VALIDATING_POLICIES, stored.key)
        if latest and latest.uid == current.uid and latest.get_object()["metadata"].get("generation") == generation:
            await registry.patch(request, set_status)

    return update_status
