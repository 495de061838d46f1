"""Implement the pods/eviction subresource: a deletion that respects PodDisruptionBudgets.

The disruption controller computes how many disruptions a budget allows. Each eviction decrements that number and
records the pod in the budget's status, so concurrent evictions cannot both use the last allowed disruption.
"""

from dataclasses import replace

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import BLOBS, BUDGETS
from kube32_sim.apimachinery.meta import find_condition, get_annotations, set_condition
from kube32_sim.apimachinery.options import DeleteOptions, parse_delete_options
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.apis.kube32 import migration
from kube32_sim.apiserver.registry.deletion import check_preconditions
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry

MAX_DISRUPTED_PODS = 2000  # limit on status.disruptedPods, which the disruption controller prunes
RETRY_AFTER = 10  # seconds, while the budget's status is out of date

BUDGET_VIOLATION_MESSAGE = "Cannot evict pod as it would violate the pod's disruption budget."
MULTIPLE_BUDGETS_MESSAGE = (
    "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support."
)
TOO_MANY_DISRUPTED_MESSAGE = "DisruptedPods map too big - too many evictions not confirmed by PDB controller"


async def evict(registry: Registry, request: WriteRequest, eviction: JsonObject) -> None:
    """Evict a pod if its PodDisruptionBudget allows it.

    The pod is normally deleted. With the rule `moves_evicted_pods`, an eligible Wasm pod is migrated instead.

    Raises:
        ApiError: 429 if the budget allows no disruption, or 500 if several budgets match the pod.
    """
    if (eviction.get("metadata") or {}).get("name", "") != request.name:
        raise errors.bad_request("name in URL does not match name in Eviction object")
    options = parse_delete_options({}, eviction.get("deleteOptions") or {})
    options = replace(options, dry_run=options.dry_run or request.dry_run)
    pod = registry.get(request).get_object()
    check_preconditions(request.resource_type, request.name, pod["metadata"], options)
    if _counts_as_disruption(pod):
        await _consume_budget(registry, request, pod, options.dry_run)
    if not options.dry_run:
        options = await _mark_disruption_target(registry, request, options)
        if registry.rules.moves_evicted_pods and await _request_migration(registry, request, pod):
            return
    await registry.delete(request, options, admit=False)  # The Eviction has already been admitted.


async def _request_migration(registry: Registry, request: WriteRequest, pod: JsonObject) -> bool:
    """Request the migration of a running Wasm pod by creating a Checkpoint.

    Return True if the Checkpoint was created or already exists, or False if the pod must be deleted instead.
    """
    digest = get_annotations(pod).get(kube32.WASM_SHA256, "")
    is_wasm = digest or pod["spec"]["containers"][0].get("image", "").startswith("wasm://")
    if (
        not is_wasm
        or not migration.is_running(pod)
        or migration.find_blockers(pod, registry.lookup.get(BLOBS, "", digest))
    ):
        return False
    name = f"{request.name[:40].rstrip('.')}-evict-{pod['metadata']['uid'][:8]}"  # A repeated eviction has no effect.
    metadata = {"name": name, "labels": {migration.TRIGGER_LABEL: migration.EVICTION}}
    checkpoint = {"metadata": metadata, "spec": {"podName": request.name, "action": "Move"}}
    resource_type = registry.table.get_by_group_resource((kube32.GROUP, "checkpoints"))
    try:
        await registry.create(request._replace(resource_type=resource_type, name="", subresource=""), checkpoint)
    except errors.ApiError as error:
        return error.reason == "AlreadyExists"
    return True


def _counts_as_disruption(pod: JsonObject) -> bool:
    phase = (pod.get("status") or {}).get("phase")
    return phase not in ("Succeeded", "Failed", "Pending") and "deletionTimestamp" not in pod["metadata"]


async def _mark_disruption_target(registry: Registry, request: WriteRequest, options: DeleteOptions) -> DeleteOptions:
    """Set the pod's DisruptionTarget condition and return the options to use for the deletion."""
    target = {
        "type": "DisruptionTarget",
        "status": "True",
        "lastProbeTime": None,
        "lastTransitionTime": registry.clock.now_rfc3339(),
        "reason": "EvictionByEvictionAPI",
        "message": "Eviction API: evicting",
    }

    def add_condition(current: JsonObject) -> JsonObject:
        check_preconditions(request.resource_type, request.name, current["metadata"], options)
        set_condition(current.setdefault("status", {}), target)
        return current

    result = await registry.update_without_strategy(request, add_condition)
    if not options.resource_version:
        return options
    return replace(options, resource_version=result.get_object()["metadata"]["resourceVersion"])


async def _consume_budget(registry: Registry, request: WriteRequest, pod: JsonObject, dry_run: bool) -> None:
    """Charge one disruption to the pod's budget, unless the pod has no budget or is exempt as unhealthy."""
    labels = pod["metadata"].get("labels") or {}
    budgets = [
        budget
        for budget in registry.lookup.list(BUDGETS, request.namespace)
        if compile_label_selector(budget.get("spec", {}).get("selector")).matches(labels)
    ]
    if len(budgets) > 1:
        # The Eviction API documents this code, and drain tools recognize the misconfiguration by it.
        raise errors.ApiError(500, "", MULTIPLE_BUDGETS_MESSAGE)
    if not budgets or (not is_ready(pod) and _allows_unhealthy_eviction(budgets[0])):
        return

    def decrement(budget: JsonObject) -> JsonObject:
        return _check_and_decrement(budget, request.name, registry.clock.now_rfc3339())

    resource_type = registry.table.get_by_group_resource(BUDGETS)
    name = budgets[0]["metadata"]["name"]
    await registry.update_without_strategy(
        WriteRequest(resource_type, request.namespace, name, "status", dry_run), decrement
    )


def _allows_unhealthy_eviction(budget: JsonObject) -> bool:
    """Return whether unhealthy pods can be evicted without being charged to the budget."""
    if budget.get("spec", {}).get("unhealthyPodEvictionPolicy") == "AlwaysAllow":
        return True
    status = budget.get("status") or {}
    desired: int = status.get("desiredHealthy", 0)
    return bool(status.get("currentHealthy", 0) >= desired > 0)


def _check_and_decrement(budget: JsonObject, pod_name: str, now: str) -> JsonObject:
    """Record a pod's disruption in a PodDisruptionBudget's status in place, and return the budget.

    Raise a 429 ApiError if the budget allows no disruption or its status is out of date, or a 403 if it already lists
    too many disrupted pods.
    """
    status = budget.setdefault("status", {})
    name = budget["metadata"]["name"]
    if status.get("observedGeneration", 0) < budget["metadata"].get("generation", 0):
        raise _build_budget_violation_error(
            f"The disruption budget {name} is still being processed by the server.", RETRY_AFTER
        )
    if len(status.get("disruptedPods") or ()) > MAX_DISRUPTED_PODS:
        raise errors.forbidden("policy", "poddisruptionbudget", name, TOO_MANY_DISRUPTED_MESSAGE)
    if status.get("disruptionsAllowed", 0) <= 0:
        raise _build_budget_violation_error(f"The disruption budget {name} {_describe_violation(status)}", None)
    status["disruptionsAllowed"] -= 1
    if status["disruptionsAllowed"] == 0:
        set_condition(status, _build_insufficient_pods_condition(status, now))
    status["disruptedPods"] = {**(status.get("disruptedPods") or {}), pod_name: now}
    return budget


def _describe_violation(status: JsonObject) -> str:
    """Return a message that explains why a PodDisruptionBudget allows no disruption."""
    condition = find_condition({"status": status}, "DisruptionAllowed")
    message = condition.get("message", "") if condition.get("status") == "False" else ""
    reason = condition.get("reason", "")
    if message and reason == "SyncFailed":
        return f"does not allow evicting pods currently because it failed sync: {message}"
    desired = status.get("desiredHealthy", 0)
    healthy = status.get("currentHealthy", 0)
    if healthy <= desired:
        return f"needs {desired} healthy pods and has {healthy} currently"
    return "does not allow evicting pods currently" + (f" ({reason}): {message}" if message else "")


def _build_insufficient_pods_condition(status: JsonObject, now: str) -> JsonObject:
    return {
        "type": "DisruptionAllowed",
        "status": "False",
        "reason": "InsufficientPods",
        "message": "",
        "lastTransitionTime": now,
        "observedGeneration": status.get("observedGeneration", 0),
    }


def _build_budget_violation_error(reason: str, retry_after: int | None) -> errors.ApiError:
    details: JsonObject = {"causes": [{"reason": "DisruptionBudget", "message": reason}]}
    headers = []
    if retry_after is not None:
        details["retryAfterSeconds"] = retry_after
        headers = [("Retry-After", str(retry_after))]
    return errors.ApiError(429, "TooManyRequests", BUDGET_VIOLATION_MESSAGE, details, headers)
