"""Rebuild the state of a pod on a board from its status. All functions are pure."""

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_all_container_statuses
from kube32_sim.kubelet.board.sparse_status import with_container_id
from kube32_sim.kubelet.pods.restarts import compute_nth_backoff
from kube32_sim.kubelet.restore.pods import StatusDialect, restore_containers, restore_progress
from kube32_sim.kubelet.runtime.container_ids import WASM_ID_PREFIX
from kube32_sim.kubelet.state.pod import PodState
from kube32_sim.kubelet.state.rejection import CONTAINER_CREATING, RETRY_SECONDS, Rejection

# Unlike the upstream kubelet, a board also delays a container's first restart.
_DIALECT = StatusDialect(WASM_ID_PREFIX, lambda restart: compute_nth_backoff(restart + 1))


def restore_board_state(pod: JsonObject, now: float) -> PodState | None:
    """Rebuild a trimmed pod's state from its status, or return None if no kubelet has reported on the pod."""
    state = restore_containers(with_container_id(pod), now, _DIALECT)
    if state is None:
        return None
    state = restore_progress(pod, state)
    if state.is_terminal:
        return state
    (container,) = state.containers
    statuses = {entry.get("name"): entry for entry in list_all_container_statuses(pod)}
    waiting = get_nested(statuses.get(container.name), "state.waiting") or {}
    reason = waiting.get("reason")
    if reason in RETRY_SECONDS or reason == CONTAINER_CREATING:
        return state._replace(blocked=Rejection(reason, waiting.get("message", "")), admit_at=now)
    if container.running is not None or container.terminated is not None:
        return state
    until = container.waiting.until if container.waiting is not None else None
    return state._replace(admit_at=until or now)
