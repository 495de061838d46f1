"""Write strategy for Pods and their subresources."""

from collections.abc import Sequence
from copy import deepcopy

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import reset_non_status_fields
from kube32_sim.apis.core.pod.defaults import set_pod_defaults
from kube32_sim.apis.core.pod.prepare import apply_app_armor_annotations, merge_label_keys
from kube32_sim.apis.core.pod.resources import compute_qos_class
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.core.pod.validation.spec import validate_pod
from kube32_sim.apis.core.pod.validation.spec import validate_pod_template as validate_pod_template
from kube32_sim.apis.core.pod.validation.status import get_pod_status_warnings, validate_pod_status
from kube32_sim.apis.core.pod.validation.update import validate_ephemeral_update, validate_pod_update, validate_resize
from kube32_sim.apis.core.pod.validation.warnings import get_app_armor_warnings, get_pod_warnings
from kube32_sim.apis.core.pod.validation.warnings import get_pod_template_warnings as get_pod_template_warnings
from kube32_sim.apis.sim.annotations import PREEMPTED, get_preemption, without_preemption

TERMINAL_PHASES = ("Succeeded", "Failed")


class PodStrategy(Strategy):
    """Write strategy for Pod objects."""

    returns_deleted_object = True
    explicit_requests: tuple[str, ...] = ()  # see `set_pod_defaults`

    def set_defaults(self, obj: JsonObject) -> None:
        set_pod_defaults(obj, self.explicit_requests)
        self.set_status_defaults(obj)

    def set_status_defaults(self, obj: JsonObject) -> None:
        status = obj.get("status")
        if status and ("podIP" in status or "podIPs" in status):
            sync_pod_ips(status)

    def get_grace_period(self, obj: JsonObject, requested: int | None) -> int | None:
        """Return the deletion grace period in seconds, which is 0 for an unscheduled or finished pod.

        For other pods it is `requested`, falling back to `terminationGracePeriodSeconds`. A negative value becomes 1.
        """
        if not obj["spec"].get("nodeName") or obj.get("status", {}).get("phase") in TERMINAL_PHASES:
            return 0
        period = obj["spec"].get("terminationGracePeriodSeconds", 0) if requested is None else requested
        return 1 if period < 0 else int(period)

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        obj["metadata"]["generation"] = 1
        status: JsonObject = {"phase": "Pending", "qosClass": compute_qos_class(obj["spec"])}
        if obj["spec"].get("schedulingGates") and not obj["spec"].get("nodeName"):
            status["conditions"] = [
                {
                    "type": "PodScheduled",
                    "status": "False",
                    "lastProbeTime": None,
                    "lastTransitionTime": context.now,
                    "reason": "SchedulingGated",
                    "message": "Scheduling is blocked due to non-empty scheduling gates",
                }
            ]
        obj["status"] = status
        merge_label_keys(obj)
        context.warn(get_app_armor_warnings(obj))
        apply_app_armor_annotations(obj)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        obj["status"] = old.get("status", {})
        if context.subresource == "ephemeralcontainers":
            obj["spec"] = _with_ephemeral_containers(obj, old)
            obj["metadata"] = _preserve_metadata(obj, old)
        elif context.subresource == "resize":
            obj["spec"] = _build_resized_spec(obj, old)
            obj["metadata"] = _preserve_metadata(obj, old)
        if is_terminating(old):
            # The deletions decide whether a victim of Kestrel returns, and not a client's old copy of the pod.
            obj["metadata"] = without_preemption(obj)["metadata"]
            if record := get_annotations(old).get(PREEMPTED):
                obj["metadata"]["annotations"] = {**get_annotations(obj), PREEMPTED: record}
        generation = old["metadata"].get("generation", 1)
        changed = obj["spec"] != old["spec"]
        obj["metadata"]["generation"] = generation + 1 if changed else generation

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """Discard changes to the spec, owner references and deletion timestamp.

        A kubelet's report on a victim of Kestrel that waits for another node is discarded as a whole, because it is
        about the earlier run.
        """
        reset_non_status_fields(obj, old, "ownerReferences", "deletionTimestamp")
        old_status = old.get("status", {})
        is_report = obj["status"].get("phase") != "Pending" or "containerStatuses" in obj["status"]
        if is_report and not old["spec"].get("nodeName") and get_preemption(old):
            context.warn(["the status was ignored, because the pod was preempted and has left its node"])
            obj["status"] = deepcopy(old_status)
        self.keep_omitted_fields(obj["status"], old_status)

    def keep_omitted_fields(self, status: JsonObject, old_status: JsonObject) -> None:
        """Copy `qosClass` and each `observedGeneration` from the old status, if the new one omits them."""
        for field in ("qosClass", "observedGeneration"):
            if field in old_status and not status.get(field):
                status[field] = old_status[field]
        _preserve_observed_generation(status.get("conditions") or (), old_status.get("conditions") or ())

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_pod(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        if context.subresource == "ephemeralcontainers":
            return validate_ephemeral_update(obj, old)
        if context.subresource == "resize":
            return validate_resize(obj, old)
        return validate_pod_update(obj, old)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_pod_status(obj, old)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        """Return the warnings for a new pod or a status update. Other updates produce no warnings."""
        if context.subresource == "status":
            return get_pod_status_warnings(obj)
        return get_pod_warnings(obj) if old is None else []


def sync_pod_ips(status: JsonObject) -> None:
    """Sync `podIP` with the first entry of `podIPs`. On a mismatch, `podIP` takes precedence."""
    address = status.get("podIP")
    first = (status.get("podIPs") or [{}])[0].get("ip")
    if address and address != first:
        status["podIPs"] = [{"ip": address}]
    elif first and not address:
        status["podIP"] = first


def _preserve_observed_generation(conditions: Sequence[JsonObject], old: Sequence[JsonObject]) -> None:
    """Copy `observedGeneration` from the old conditions to new conditions of the same type that omit it."""
    observed: dict[str, list[int]] = {}
    for condition in old:
        observed.setdefault(condition.get("type", ""), []).append(condition.get("observedGeneration", 0))
    for condition in conditions:
        generations = observed.get(condition.get("type", ""))
        generation = generations.pop(0) if generations else 0
        if generation and not condition.get("observedGeneration"):
            condition["observedGeneration"] = generation


def _with_ephemeral_containers(obj: JsonObject, old: JsonObject) -> JsonObject:
    spec = {key: value for key, value in old["spec"].items() if key != "ephemeralContainers"}
    if containers := obj["spec"].get("ephemeralContainers"):
        spec["ephemeralContainers"] = containers
    return spec


def _build_resized_spec(obj: JsonObject, old: JsonObject) -> JsonObject:
    """Return the spec for a resize: the old spec with the resources and resize policies of `obj`.

    If the container names or their order changed, the new container list is used so that validation rejects it.
    """
    spec = {key: value for key, value in old["spec"].items() if key != "resources"}
    if "resources" in obj["spec"]:
        spec["resources"] = obj["spec"]["resources"]
    for field in ("containers", "initContainers"):
        new = obj["spec"].get(field) or []
        previous = old["spec"].get(field) or []
        if [item.get("name") for item in new] != [item.get("name") for item in previous]:
            spec[field] = new
        elif previous:
            spec[field] = [
                _resize_container(container, old_container)
                for container, old_container in zip(new, previous, strict=True)
            ]
    return spec


def _resize_container(new: JsonObject, old: JsonObject) -> JsonObject:
    unchanged = {key: value for key, value in old.items() if key not in _RESIZE_FIELDS}
    return unchanged | {key: new[key] for key in _RESIZE_FIELDS if key in new}


_RESIZE_FIELDS = ("resources", "resizePolicy")


def _preserve_metadata(obj: JsonObject, old: JsonObject) -> JsonObject:
    """Return the old metadata with the new resourceVersion, managedFields, uid and deletion grace period, if set."""
    metadata = dict(old["metadata"])
    for key in ("resourceVersion", "managedFields", "uid", "deletionGracePeriodSeconds"):
        if key in obj["metadata"]:
            metadata[key] = obj["metadata"][key]
    return metadata


STRATEGIES: dict[tuple[str, str], Strategy] = {("", "Pod"): PodStrategy()}
