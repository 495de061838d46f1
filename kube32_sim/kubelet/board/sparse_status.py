"""Reduce a pod's status to the fields that a real board writes, for `--strict`. All functions are pure.

Follows `src/kubelet/kubelet.cpp` of kube32. `BoardRules` names the fields that only newer releases write.
"""

from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_nested, omit_fields
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import CONTAINER_ID
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.runtime.container_ids import WASM_ID_PREFIX, format_container_id
from kube32_sim.kubelet.runtime.program import START_ERROR_EXIT_CODE
from kube32_sim.kubelet.state.pod import STATUS_UNKNOWN, ContainerState, PodState
from kube32_sim.kubelet.state.rejection import CAPABILITY_FAILURE, CONFIG_ERROR, IMAGE_ERROR
from kube32_sim.options.board import BoardRules

_OMITTED_FIELDS = ("qosClass", "podIPs", "hostIPs", "observedGeneration")
_OMITTED_CONDITION_FIELDS = ("lastProbeTime", "observedGeneration")
_READINESS = ("Ready", "ContainersReady")
_KUBELET_CONDITIONS = ("PodScheduled", "PodReadyToStartContainers", "Initialized", *_READINESS)


def make_sparse(pod: JsonObject, state: PodState, full: JsonObject, rules: BoardRules) -> JsonObject:
    """Return a pod's full status as a real board would write it. None removes a field that `pod` has."""
    status = full | dict.fromkeys(_OMITTED_FIELDS)
    if not _has_run(state.containers[0]):
        status["startTime"] = get_nested(pod, "status.startTime")  # It outlasts an eviction.
    if containers := full.get("containerStatuses"):
        status["containerStatuses"] = [_trim_container(container, rules) for container in containers]
    if state.failure is not None and state.failure.reason in (IMAGE_ERROR, CAPABILITY_FAILURE):
        # A board writes no conditions here, so the scheduler's stays.
        conditions = [each for each in get_conditions(pod) if each.get("type") not in _READINESS]
    else:
        omitted = set(_KUBELET_CONDITIONS).difference(_list_condition_types(state))
        conditions = [
            _trim_condition(each, rules) if each.get("type") in _KUBELET_CONDITIONS else each
            for each in full["conditions"]
            if each.get("type") not in omitted
        ]
    status["conditions"] = conditions
    return status


def _has_run(container: ContainerState) -> bool:
    if container.running is not None:
        return True
    ended = container.terminated or container.last_terminated
    return ended is not None and ended.code != START_ERROR_EXIT_CODE and ended.reason != STATUS_UNKNOWN


def _list_condition_types(state: PodState) -> tuple[str, ...]:
    """Return the conditions of a board's report, which replaces all earlier ones."""
    if state.failure is not None:
        return ("Ready",)
    if state.blocked is not None and state.blocked.reason != CONFIG_ERROR:
        return "PodScheduled", *_READINESS
    if state.containers[0].running is not None:
        return "PodScheduled", "Initialized", *_READINESS
    return _READINESS


def _trim_condition(full: JsonObject, rules: BoardRules) -> JsonObject:
    has_time = rules.details_pod_status and full["type"] == "Ready"
    return omit_fields(
        full, _OMITTED_CONDITION_FIELDS if has_time else (*_OMITTED_CONDITION_FIELDS, "lastTransitionTime")
    )


def _trim_container(full: JsonObject, rules: BoardRules) -> JsonObject:
    status = omit_fields(full, ("containerID", "lastState"))
    if not (rules.details_pod_status and full.get("imageID")):
        status = omit_fields(status, ("imageID", "image") if "terminated" in full["state"] else ("imageID",))
    if ended := get_nested(full, "state.terminated"):
        status["state"] = {"terminated": omit_fields(ended, ("startedAt", "containerID"))}
    elif last := get_nested(full, "lastState.terminated"):
        status["lastState"] = {"terminated": omit_fields(last, ("containerID",))}
    return status


def build_id_annotation(pod: JsonObject, state: PodState, status: JsonObject) -> dict[str, str | None]:
    """Return the change of annotations after which `with_container_id` finds the ID of a pod's running container.

    After a restart, only that ID tells which ContainerBehavior the container follows. Most pods need no annotation.
    """
    attempt = state.containers[0].running
    if attempt is None:
        return {}
    value = None if attempt.container_id == _derive_usual_id(pod, status) else attempt.container_id
    return {} if value == get_annotations(pod).get(CONTAINER_ID) else {CONTAINER_ID: value}


def with_container_id(pod: JsonObject) -> JsonObject:
    """Return a pod whose status has the ID that a simulated board has left out of it, if there is one."""
    status = pod.get("status") or {}
    first, *others = status.get("containerStatuses") or [{}]
    if first.get("containerID") or not get_nested(first, "state.running"):
        return pod
    container_id = get_annotations(pod).get(CONTAINER_ID) or _derive_usual_id(pod, status)
    return {**pod, "status": {**status, "containerStatuses": [first | {"containerID": container_id}, *others]}}


def _derive_usual_id(pod: JsonObject, status: JsonObject) -> str | None:
    """Return the ID of a container without a behavior, or None if the address shows that a real board may run it."""
    node = pod["spec"].get("nodeName", "")
    subnets = (addresses.compute_node_cidr_index(node, hashed=hashed) for hashed in (False, True))
    if status.get("hostIP") not in [addresses.format_node_ip(subnet) for subnet in subnets]:
        return None
    container = status["containerStatuses"][0]
    restarts = container.get("restartCount") or 0
    return format_container_id(pod["metadata"]["uid"], container["name"], restarts, prefix=WASM_ID_PREFIX)
