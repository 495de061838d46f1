"""What a DELETE does to an object: graceful end, finalizers, preconditions.  Pure."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time, rfc3339

FOREGROUND, ORPHAN = "foregroundDeletion", "orphan"
MAX_TIMESTAMP = 253_402_300_799.0
"""9999-12-31T23:59:59Z, the last moment that RFC 3339 can tell; a pod's grace may be longer."""


def check_preconditions(resource_type: ResourceType, name: str, metadata: JsonObject, options: DeleteOptions) -> None:
    if options.uid is not None and options.uid != metadata.get("uid"):
        reason = (
            f"the UID in the precondition ({options.uid}) does not match the UID in record ({metadata.get('uid')}). "
            "The object might have been deleted and then recreated"
        )
        raise errors.conflict(resource_type.group, resource_type.kind, name, reason)
    if options.resource_version is not None and options.resource_version != metadata["resourceVersion"]:
        reason = (
            f"the ResourceVersion in the precondition ({options.resource_version}) does not match the ResourceVersion "
            f"in record ({metadata['resourceVersion']}). The object might have been modified"
        )
        raise errors.conflict(resource_type.group, resource_type.kind, name, reason)


def _compute_gc_finalizers(finalizers: list[str], resource_type: ResourceType, options: DeleteOptions) -> list[str]:
    """The garbage collector's finalizers as the propagation policy wants them; the others as they are."""
    propagation = options.propagation
    if not propagation:
        if ORPHAN in finalizers or FOREGROUND in finalizers:
            return finalizers
        propagation = "Orphan" if resource_type.strategy.orphans_by_default else "Background"
    others = [finalizer for finalizer in finalizers if finalizer not in (FOREGROUND, ORPHAN)]
    added = {"Foreground": [FOREGROUND], "Orphan": [ORPHAN]}.get(propagation, [])
    return others + added


def plan_deletion(
    resource_type: ResourceType, current: JsonObject, options: DeleteOptions, now: float
) -> tuple[JsonObject, bool]:
    """What DELETE makes of an object: (its next state, whether it goes then).

    Kinds without a graceful end that nothing holds back go as they are: their next state is `current` itself.
    """
    old: dict[str, Any] = current["metadata"]
    metadata = dict(old)
    obj = {**current, "metadata": metadata}
    finalizers = _compute_gc_finalizers(list(metadata.get("finalizers", [])), resource_type, options)
    if "deletionTimestamp" not in old:
        finalizers += [each for each in resource_type.strategy.deletion_finalizers(current) if each not in finalizers]
    metadata.pop("finalizers", None)
    if finalizers:
        metadata["finalizers"] = finalizers
    grace = resource_type.strategy.grace_period(current, options.grace)
    graceful = grace is not None
    if not graceful and not finalizers and resource_type.strategy.can_delete(current):
        return current, True
    seconds = grace or 0
    if "deletionTimestamp" in old:
        before = old.get("deletionGracePeriodSeconds", 0)
        if options.grace is None or seconds >= before:
            seconds = before
        else:
            metadata["deletionTimestamp"] = _add_seconds(parse_time(old["deletionTimestamp"]) - before, seconds, now)
    else:
        metadata["deletionTimestamp"] = _add_seconds(now, seconds, now)
        if (
            "generation" in metadata
            and (resource_type.generation or graceful)
            and resource_type.strategy.counts_deletion
        ):
            metadata["generation"] += 1
    if resource_type.strategy.counts_deletion:
        metadata["deletionGracePeriodSeconds"] = seconds
    resource_type.strategy.mark_deleting(obj)
    gone = not finalizers and seconds == 0 and resource_type.strategy.can_delete(obj)
    return obj, gone


def _add_seconds(start: float, seconds: int, now: float) -> str:
    """The time some seconds after a start, or after now where a start was beyond what can be written."""
    return rfc3339(min((start if start > 0 else now) + seconds, MAX_TIMESTAMP))


def success_status(resource_type: ResourceType, name: str, obj: JsonObject) -> JsonObject:
    """The Status that tells of an object's end."""
    details = {"name": name, **({"group": resource_type.group} if resource_type.group else {})}
    details |= {"kind": resource_type.plural, "uid": obj["metadata"].get("uid", "")}
    return {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details}


def default_to_background(options: DeleteOptions) -> DeleteOptions:
    """kube32's rule while its garbage collector runs: dependents go unless they are explicitly kept."""
    return options if options.propagation else replace(options, propagation="Background")
