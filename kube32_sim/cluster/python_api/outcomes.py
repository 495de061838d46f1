"""Decide whether a wait is futile, because its object has finished for good."""

import re

from kube32_sim.apimachinery.group_resources import CHECKPOINTS, NODES
from kube32_sim.apimachinery.meta import get_conditions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_terminating, list_running_containers
from kube32_sim.apis.sim.annotations import get_preemption
from kube32_sim.client import JOBS, PODS
from kube32_sim.client.references import Reference
from kube32_sim.options import Traits
from kube32_sim.storage.interface import Store

# The wait conditions whose result is fixed once an object has finished. A function may depend on anything.
_FIXED_JOB_CONDITIONS = r"condition=.*|jsonpath=\W?\{\.status\.(conditions|completionTime)[^{]*"
_FIXED_UPSTREAM_JOB_CONDITIONS = r"condition=.*|jsonpath=\W?\{\.status\.[^{]*"  # kube32 keeps recounting the pods.
_FIXED_POD_CONDITIONS = (
    r"condition=(?!DisruptionTarget)\w+(=True)?|jsonpath=\W?\{\.status\.(phase|reason|(init)?containerStatuses)[^{]*"
)
_OWNERS_WITH_NEW_NAMES = ("CronJob", "DaemonSet", "Deployment", "Job", "ReplicaSet", "ReplicationController")


def find_final_outcome(
    store: Store, target: Reference, obj: JsonObject, condition: str | None, *, traits: Traits
) -> str:
    """Return an outcome such as `Complete` if the cluster itself will never change a condition's result, or else "".

    Without a `condition`, return the outcome of any object that has finished for good.
    """
    if target.resource == JOBS:
        fixed = _FIXED_UPSTREAM_JOB_CONDITIONS if traits.has_upstream_workloads else _FIXED_JOB_CONDITIONS
        true = [entry["type"] for entry in get_conditions(obj) if entry.get("status") == "True"]
        outcome = next((name for name in ("Complete", "Failed") if name in true), "")
    elif target.resource == PODS and _has_stopped(obj) and not _may_be_rescheduled(store, obj, traits):
        fixed = _FIXED_POD_CONDITIONS
        outcome = obj["status"]["phase"]
    else:
        return ""
    if not outcome or (condition is not None and not re.fullmatch(fixed, condition, re.IGNORECASE)):
        return ""
    owners = obj["metadata"].get("ownerReferences") or ()
    may_be_removed = owners or "deletionTimestamp" in obj["metadata"] or "ttlSecondsAfterFinished" in obj["spec"]
    # In a wait for a whole type, the other objects may meet the condition once this one is gone.
    return "" if may_be_recreated(obj) or (may_be_removed and not target.name) else outcome


def may_be_recreated(obj: JsonObject) -> bool:
    """Return whether an object has an owner that may replace it under the same name, or Kestrel is requeuing it."""
    if is_terminating(obj) and get_preemption(obj):
        return True
    return any(owner["kind"] not in _OWNERS_WITH_NEW_NAMES for owner in obj["metadata"].get("ownerReferences") or ())


def _has_stopped(pod: JsonObject) -> bool:
    return is_finished(pod) and not list_running_containers(pod)


def _may_be_rescheduled(store: Store, pod: JsonObject, traits: Traits) -> bool:
    """Return whether kube32 may start a finished pod again: its node is gone, or it may have failed during a move."""
    if not traits.unbinds_lost_pods:
        return False
    return store.get(NODES, pod["spec"].get("nodeName", "")) is None or any(store.list_unordered(CHECKPOINTS))
