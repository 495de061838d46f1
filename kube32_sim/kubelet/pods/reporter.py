"""Write what has happened to a pod to the API server: its status, its Events and its final deletion."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import PODS, Client
from kube32_sim.client.runtime.controller import Emit, build_object_reference
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.board import lifecycle as board_lifecycle
from kube32_sim.kubelet.pods.status import build_status_change_key, build_status_patch, generate_pod_status
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.pod import PodState, is_waiting_for_hook

COMPONENT = "kubelet"
MAX_EVENTS_PER_SYNC = 300  # per pod; older ones are dropped


class PodReporter:
    """Writes to the pods of one node."""

    def __init__(self, client: Client, recorder: EventRecorder) -> None:
        self._client = client
        self._recorder = recorder

    async def publish(self, entry: PodEntry, state: PodState, can_delete: bool) -> None:
        """Write a pod's status changes, record its pending events, and delete the pod if `can_delete` is set."""
        if entry.deleted:
            return
        try:
            if not state.on_board:
                await self._write_checkpoints(entry)
                if not is_waiting_for_hook(state.all_containers):
                    await self._write_status(entry, state)
            elif not can_delete or entry.pod["metadata"].get("finalizers"):
                inputs = build_status_change_key(state)
                if inputs != entry.published:  # A board reports transitions, and leaves other clients' edits alone.
                    await self._write_status(entry, state)
                    entry.published = inputs
            for event in entry.pending_events[-MAX_EVENTS_PER_SYNC:]:
                reference = build_object_reference("v1", "Pod", entry.pod, event.field)
                self._recorder.record(Emit(reference, event.type, event.reason, event.message, COMPONENT))
            entry.pending_events.clear()
            if can_delete:
                await self.force_delete(entry)
        except ApiError as error:
            if error.code == 413:
                reference = build_object_reference("v1", "Pod", entry.pod)
                message = f"Cannot update status: {error.message}"
                self._recorder.record(Emit(reference, "Warning", "FailedStatusUpdate", message, COMPONENT))
                if can_delete:  # The final status may never fit, so it must not block the deletion.
                    await self.force_delete(entry)
                    return
            if error.code != 404:
                raise  # Conflicts are retried once the watch has delivered the newer pod.

    async def _write_checkpoints(self, entry: PodEntry) -> None:
        """Write a pod's intermediate statuses. As upstream, an outage of the API server loses them."""
        while entry.checkpoints:
            try:
                await self._write_status(entry, entry.checkpoints[0])
            except Exception as error:
                if not isinstance(error, ApiError) or error.code != 409:
                    entry.checkpoints = ()
                raise
            entry.checkpoints = entry.checkpoints[1:]

    async def _write_status(self, entry: PodEntry, state: PodState) -> None:
        pod = entry.pod
        if is_finished(pod) and not entry.owes_final_status:
            return
        old = pod.get("status") or {}
        effective_pod = board_lifecycle.trim_pod_for_board(pod) if state.on_board else pod
        new = generate_pod_status(effective_pod, state, entry.runtime.host_ip, entry.runtime.pod_ip)
        if changes := build_status_patch(old, new):
            await self._patch(entry, {"status": changes})
        if state.is_terminal:
            entry.owes_final_status = False

    async def remove_fault(self, entry: PodEntry) -> None:
        """Remove the annotation that injects a fault into a pod."""
        await self._patch(entry, {"metadata": {"annotations": {FAULT: None}}})

    async def _patch(self, entry: PodEntry, changes: JsonObject) -> None:
        """Apply a merge patch to the cached revision of a pod, and cache the result."""
        cached = entry.cached
        meta = entry.pod["metadata"]
        preconditions = {"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]}
        patch = {**changes, "metadata": {**changes.get("metadata", {}), **preconditions}}
        written = await self._client.patch(PODS, meta["namespace"], meta["name"], patch, subresource="status")
        if entry.cached is cached and written["metadata"]["resourceVersion"] != cached.resource_version:
            entry.runtime.cached = CachedPod(written)
            entry.unseen_writes += (entry.cached.resource_version,)

    async def force_delete(self, entry: PodEntry) -> None:
        """Delete a stopped pod without a grace period. Finalizers may still retain it."""
        meta = entry.pod["metadata"]
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}}
        try:
            await self._client.delete(PODS, meta["namespace"], meta["name"], options=options)
        except ApiError as error:
            if error.code != 404:
                raise
        entry.deleted = True
