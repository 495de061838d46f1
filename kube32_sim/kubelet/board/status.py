"""Generate the status of a pod on a board, as kube32's kubelet does."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32.modules import find_module_source, get_image
from kube32_sim.kubelet.pods.status import (
    build_addresses,
    build_base_status,
    build_conditions,
    build_container_lists,
    build_container_status,
    build_waiting_state,
)
from kube32_sim.kubelet.runtime.container_ids import compute_digest
from kube32_sim.kubelet.state.pod import EXIT_SIGKILL, PodState
from kube32_sim.kubelet.state.rejection import CAPABILITY_FAILURE, IMAGE_ERROR, Rejection
from kube32_sim.options import Firmware


def generate_board_status(
    pod: JsonObject, state: PodState, host_ip: str, pod_ip: str, firmware: Firmware
) -> JsonObject:
    """Return the full status of a pod that `trim_pod_for_board` returned, with the kubelet's fields updated."""
    status = build_base_status(pod, state)
    if (rejection := state.blocked or state.failure) is not None:
        status |= _build_board_rejection(pod, state, rejection)
    else:
        status |= build_addresses(host_ip, pod_ip) | build_container_lists(pod, state)
        if firmware.board.details_pod_status and status["containerStatuses"][0]["imageID"]:
            status["containerStatuses"][0]["imageID"] = f"sha256:{_find_module_digest(pod, firmware)}"
    if firmware.board.details_pod_status and is_terminating(pod) and state.is_terminal:
        status |= {"phase": "Failed", "reason": "Terminated"}
    status["conditions"] = build_conditions(pod, state)
    return status


def _find_module_digest(pod: JsonObject, firmware: Firmware) -> str:
    """Return the SHA-256 of a pod's module. It is made up unless the module is embedded or inline."""
    source = find_module_source(pod, firmware.modules, prefers_inline=firmware.board.has_module_stores)
    if source.kind == "embedded" and (digest := firmware.modules[source.name].digest):
        return digest
    return source.name if source.kind == "inline" else compute_digest(get_image(pod))


def has_transitioned(before: PodState | None, after: PodState) -> bool:
    """Return whether a board writes a new status. It reports only its own changes, and ignores other clients' edits."""
    if before is None:
        return True
    return (before.containers, before.failure, before.blocked) != (after.containers, after.failure, after.blocked)


def _build_board_rejection(pod: JsonObject, state: PodState, rejection: Rejection) -> JsonObject:
    """Return the container statuses of a pod that a board has rejected, for now or for good.

    The result is empty for a final rejection other than a capability or image failure, unless the pod was running.
    """
    if rejection.reason == CAPABILITY_FAILURE:
        cause: JsonObject = {"terminated": {"exitCode": 1, "reason": rejection.reason}}
    elif state.blocked is not None or rejection.reason == IMAGE_ERROR:
        cause = build_waiting_state(rejection.reason, rejection.message)
    elif any(item.get("ready") for item in pod["status"].get("containerStatuses") or ()):
        # The pod was running on a board that this one has replaced.
        cause = {"terminated": {"exitCode": EXIT_SIGKILL, "reason": rejection.reason}}
    else:
        return {}
    status = build_container_status(pod, pod["spec"]["containers"][0], state.containers[0])
    status.pop("containerID", None)
    return {"containerStatuses": [status | {"imageID": "", "state": cause}]}
