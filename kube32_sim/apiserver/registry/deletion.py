"""Compute the effect of a DELETE from its preconditions, finalizers and grace period."""

from dataclasses import replace
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.timestamps import MAX_TIME, format_rfc3339, parse_time
from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import FOREGROUND, ORPHAN
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import is_linux_node
from kube32_sim.storage.interface import KeyNotFoundError, Store
from kube32_sim.storage.objects import StoredObject


def check_preconditions(resource_type: ResourceType, name: str, metadata: JsonObject, options: DeleteOptions) -> None:
    """Raise a 409 if the object does not match the UID or resourceVersion precondition."""
    if resource_type.strategy.deleted_in_two_steps:  # Upstream has a different message for Namespaces and CRDs.
        for label, expected, actual in (
            ("UID", options.uid, metadata.get("uid")),
            ("ResourceVersion", options.resource_version, metadata["resourceVersion"]),
        ):
            if expected not in (None, actual):
                reason = f"Precondition failed: {label} in precondition: {expected}, {label} in object meta: {actual}"
                raise errors.conflict(resource_type.group, resource_type.plural, name, reason)
    group = resource_type.group_resource[0] if resource_type.is_stored else resource_type.group
    if options.uid is not None and options.uid != metadata.get("uid"):
        reason = (
            f"the UID in the precondition ({options.uid}) does not match the UID in record ({metadata.get('uid')}). "
            "The object might have been deleted and then recreated"
        )
        raise errors.conflict(group, resource_type.kind, name, reason)
    if options.resource_version is not None and options.resource_version != metadata["resourceVersion"]:
        reason = (
            f"the ResourceVersion in the precondition ({options.resource_version}) does not match the ResourceVersion "
            f"in record ({metadata['resourceVersion']}). The object might have been modified"
        )
        raise errors.conflict(group, resource_type.kind, name, reason)


def _compute_gc_finalizers(finalizers: list[str], resource_type: ResourceType, options: DeleteOptions) -> list[str]:
    """Return the finalizers with the garbage collector's entries set according to the propagation policy."""
    propagation = options.propagation_policy if resource_type.strategy.propagates_deletion else "Background"
    if not propagation:
        if ORPHAN in finalizers or FOREGROUND in finalizers:
            return finalizers
        propagation = "Orphan" if resource_type.strategy.orphans_by_default else "Background"
    others = [finalizer for finalizer in finalizers if finalizer not in (FOREGROUND, ORPHAN)]
    added = {"Foreground": [FOREGROUND], "Orphan": [ORPHAN]}.get(propagation, [])
    return finalizers if {*finalizers} == {*others, *added} else others + added


def plan_deletion(
    resource_type: ResourceType,
    current: JsonObject,
    options: DeleteOptions,
    now: float,
    *,
    finalize: bool = True,
    ignores_repeat: bool = False,
) -> tuple[JsonObject, bool]:
    """Return an object's state after a DELETE, and whether to remove it from the store now.

    `current` is not modified. It is returned as is if the object can be removed without first being marked for
    deletion. If `finalize` is false, finalizers and the propagation policy have no effect. With `ignores_repeat`,
    neither has a second graceful deletion.
    """
    strategy = resource_type.strategy
    old: dict[str, Any] = current["metadata"]
    deleting = "deletionTimestamp" in old
    if deleting and finalize and not strategy.can_delete(current):
        return current, False
    metadata = dict(old)
    obj = {**current, "metadata": metadata}
    finalizers = _compute_gc_finalizers(list(metadata.get("finalizers", [])), resource_type, options)
    if not deleting:
        finalizers += [name for name in strategy.get_deletion_finalizers(current) if name not in finalizers]
    metadata.pop("finalizers", None)
    if finalizers and finalize:
        metadata["finalizers"] = finalizers
    grace = strategy.get_grace_period(current, options.grace_period_seconds)
    if deleting and grace and ignores_repeat:
        return current, False
    needs_second_step = strategy.deleted_in_two_steps and not deleting
    blocked = finalize and (bool(finalizers) or needs_second_step or not strategy.can_delete(current))
    if grace is None and not blocked:
        return current, True

    if not deleting:
        seconds = grace or 0
        deadline = now + seconds if strategy.waits_for_grace_period else now
        metadata["deletionTimestamp"] = format_rfc3339(min(deadline, MAX_TIME))
        if "generation" in metadata and not strategy.deleted_in_two_steps:
            metadata["generation"] += 1
    elif strategy.waits_for_grace_period and old.get("deletionGracePeriodSeconds"):
        shortened = _shorten_grace_period(old, options.grace_period_seconds, now)
        if shortened is None:
            return current, False
        seconds, deadline = shortened
        metadata["deletionTimestamp"] = format_rfc3339(min(deadline, MAX_TIME))
    else:
        seconds = 0
    if not needs_second_step:
        metadata["deletionGracePeriodSeconds"] = seconds
    strategy.mark_deleting(obj)
    return obj, not blocked and seconds == 0


def _shorten_grace_period(metadata: JsonObject, requested: int | None, now: float) -> tuple[int, float] | None:
    """Return the new grace period and deadline of a terminating object, or None unless `requested` is shorter."""
    if requested is None:
        return None
    seconds = 1 if requested < 0 else requested
    old_seconds = metadata["deletionGracePeriodSeconds"]
    if seconds >= old_seconds:
        return None
    # The period runs from the first DELETE, whose time is unknown if the old deadline was clamped.
    old_deadline = parse_time(metadata["deletionTimestamp"])
    started = old_deadline - old_seconds if old_deadline < MAX_TIME else now
    if started + seconds < now:  # Only an explicit 0 may remove the object without waiting for its kubelet.
        return min(seconds, 1), now
    return seconds, started + seconds


def is_finalized(resource_type: ResourceType, obj: JsonObject) -> bool:
    """Return whether nothing blocks the removal of a terminating object any longer."""
    metadata = obj["metadata"]
    blocked = metadata.get("finalizers") or metadata.get("deletionGracePeriodSeconds", 0)
    return not blocked and resource_type.strategy.can_delete(obj)


async def ensure_deleted(store: Store, stored: StoredObject) -> StoredObject:
    """Delete an object and return its last state, or return `stored` if it was already deleted or recreated."""

    def check_uid(current: StoredObject) -> None:
        if current.uid != stored.uid:
            raise KeyNotFoundError(stored.key)

    try:
        return (await store.delete(stored.group_resource, stored.key, check_uid)).stored
    except KeyNotFoundError:
        return stored


def build_success_status(resource_type: ResourceType, name: str, obj: JsonObject) -> JsonObject:
    """Build the Status response for a completed deletion."""
    details = {"name": name, **({"group": resource_type.group} if resource_type.group else {})}
    details |= {"kind": resource_type.plural, "uid": obj["metadata"].get("uid", "")}
    return {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details}


def default_to_background(options: DeleteOptions) -> DeleteOptions:
    """Default the propagation policy to Background, as kube32 does."""
    return options if options.propagation_policy else replace(options, propagation_policy="Background")


def default_grace_period_on_board(options: DeleteOptions, pod: JsonObject, store: Store, seconds: int) -> DeleteOptions:
    """Default a pod's grace period to `seconds` whatever its spec says, as kube32 does.

    A pod on a Linux node keeps its own period, because that node's kubelet waits for it.
    """
    node = store.get(NODES, pod["spec"].get("nodeName", ""))
    if options.grace_period_seconds is not None or node is None or node.summarize(is_linux_node):
        return options
    return replace(options, grace_period_seconds=seconds)
