"""Coordinate a Linux node's attachable volumes with the attach/detach controller, through the Node's status."""

from collections.abc import Collection

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.interface import NodeContext
from kube32_sim.kubelet.linux.start_checks.volumes import check_attached
from kube32_sim.kubelet.retry import MAX_RETRY_DELAY, try_call
from kube32_sim.kubelet.state.kubelet import PodEntry


def requeue_attached_pods(context: NodeContext) -> None:
    """Make the pods due that were waiting for volumes which the Node now lists as attached."""
    for entry in context.state.live_pods.values():
        state = entry.state
        if not entry.volumes or state is None or state.blocked is None or not state.blocked.awaits_attachment:
            continue
        if state.admit_at is not None and check_attached(entry.volumes, context.status.node) is None:
            entry.state = state._replace(admit_at=context.clock.now())
            entry.due = 0.0


async def report_volumes_in_use(context: NodeContext) -> None:
    """Update the Node's `status.volumesInUse`, which keeps mounted volumes from being detached."""
    context.state.volumes_retry_at = None
    node = context.status.node
    if node is None or context.status.is_write_blocked:
        return
    in_use = _find_new_volumes_in_use(context.state.live_pods.values(), node)
    if in_use is None:
        return
    patch = {"status": {"volumesInUse": in_use or None}}
    if not await try_call(
        context.clock, lambda: context.status.patch(patch), f"reporting the volumes of {context.name}"
    ):
        context.state.volumes_retry_at = context.clock.now() + MAX_RETRY_DELAY


def _find_new_volumes_in_use(entries: Collection[PodEntry], node: JsonObject) -> list[str] | None:
    """Return the new value of the Node's `status.volumesInUse`, or None if it must not be written."""
    users = [entry for entry in entries if entry.volumes and (entry.state is None or entry.is_active)]
    in_use = sorted({name for entry in users for name in entry.volumes or ()})
    if in_use == sorted((node.get("status") or {}).get("volumesInUse") or ()):
        return None
    # After a kubelet restart, `entry.volumes` is None until the pod's first sync. Write nothing until then, because the
    # attach/detach controller could detach a volume that is missing from the list.
    return None if any(entry.volumes is None for entry in entries) else in_use
