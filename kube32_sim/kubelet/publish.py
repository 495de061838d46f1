"""Write what has happened to a pod to the API server: its statuses, its Events and its final deletion."""

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Emit, build_object_reference
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.interface import NodeContext, Platform
from kube32_sim.kubelet.node.status import COMPONENT
from kube32_sim.kubelet.pods.restarts import MAX_BACKOFF, only_repeats_failed_pull
from kube32_sim.kubelet.pods.status import build_status_patch
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.state.pod import AdvanceResult, PodLifecycleEvent, PodState

# One sync records at most this many Events for a pod. If more have accumulated, the oldest are dropped.
MAX_EVENTS_PER_SYNC = 300


class PodPublisher:
    """Makes all writes to the pods of one node."""

    def __init__(self, platform: Platform, context: NodeContext, recorder: EventRecorder) -> None:
        self._platform = platform
        self._client = context.client
        self._clock = context.clock
        self._pods = context.pods
        self._recorder = recorder

    async def publish(self, worker: PodWorker, result: AdvanceResult | None) -> None:
        """Write a pod's statuses, record its Events, and delete it if it has stopped and the node has cleaned up.

        If `result` is None, the pod never started, and is only deleted.
        """
        if result is None:
            await self._delete(worker)
            return
        is_deleting = result.can_delete
        delete_at = result.state.finished_at + self._platform.deletion_latency
        if is_deleting and self._clock.now() < delete_at:
            worker.entry.requeue(delete_at)
            is_deleting = False
        if not worker.entry.outbox.is_deleted:
            await self._write(worker, result.state, is_deleting=is_deleting)
        # Keep the address until the final status is stored, so that two running pods never show the same one.
        if result.state.is_terminal and worker in self._pods:
            self._pods.release_address(worker)

    async def remove_fault(self, worker: PodWorker) -> None:
        """Remove the annotation that injects a fault into a pod."""
        await self._patch(worker, {"metadata": {"annotations": {FAULT: None}}})

    async def _write(self, worker: PodWorker, state: PodState, *, is_deleting: bool) -> None:
        outbox = worker.entry.outbox
        try:
            await self._write_checkpoints(worker)
            is_due = self._platform.should_write_status(worker.entry, state, is_deleting=is_deleting)
            if is_due and not self._is_unseen_retry(outbox.published, state):
                await self._write_status(worker, state)
                outbox.published = state
        except ApiError as error:
            if error.code == 404:
                return
            if error.code == 413:
                message = f"Cannot update status: {error.message}"
                self._record(worker, PodLifecycleEvent("Warning", "FailedStatusUpdate", message))
            # A final status that is too large may never fit, so it must not block the deletion. Other errors cause a
            # retry, by which time the watch has usually delivered the revision that caused a conflict.
            if error.code != 413 or not is_deleting:
                raise
        else:
            for event in outbox.events[-MAX_EVENTS_PER_SYNC:]:
                self._record(worker, event)
            outbox.events = ()
        if is_deleting:
            await self._delete(worker)

    def _is_unseen_retry(self, published: PodState | None, state: PodState) -> bool:
        """Return whether a status shows only another failed pull, and returns to the stored one before anyone looks.

        Writing these would be most of the cost of a long advance. The last ones are written, which sets the time in
        managedFields.
        """
        is_unseen = self._clock.deferred_writes.are_pods_unseen(until=state.updated_at + 2 * MAX_BACKOFF)
        return is_unseen and published is not None and only_repeats_failed_pull(published, state)

    def _record(self, worker: PodWorker, event: PodLifecycleEvent) -> None:
        reference = build_object_reference("v1", "Pod", worker.pod, event.field)
        self._recorder.record(Emit(reference, event.type, event.reason, event.message, COMPONENT))

    async def _write_checkpoints(self, worker: PodWorker) -> None:
        """Write a pod's intermediate statuses. As upstream, an outage of the API server loses them."""
        outbox = worker.entry.outbox
        while outbox.checkpoints:
            try:
                await self._write_status(worker, outbox.checkpoints[0])
            except Exception as error:
                if not isinstance(error, ApiError) or error.code != 409:
                    outbox.checkpoints = ()
                raise
            outbox.checkpoints = outbox.checkpoints[1:]

    async def _write_status(self, worker: PodWorker, state: PodState) -> None:
        pod = worker.pod
        outbox = worker.entry.outbox
        if is_finished(pod) and not outbox.owes_final_status:
            return
        effective_pod = self._platform.get_effective_pod(pod)
        new = self._platform.generate_status(effective_pod, state, worker.runtime.host_ip, worker.runtime.pod_ip)
        changes = build_status_patch(pod.get("status") or {}, new)
        if annotations := self._platform.build_pod_annotations(effective_pod, state, new):
            await self._patch(worker, {"metadata": {"annotations": annotations}, "status": changes})
        elif changes:
            await self._patch(worker, {"status": changes})
        if state.is_terminal:
            outbox.owes_final_status = False

    async def _patch(self, worker: PodWorker, changes: JsonObject) -> None:
        """Apply a merge patch to the cached revision of a pod, and cache the result."""
        entry = worker.entry
        cached = entry.cached
        meta = worker.pod["metadata"]
        preconditions = {"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]}
        patch = {**changes, "metadata": {**changes.get("metadata", {}), **preconditions}}
        written = await self._client.patch(PODS, meta["namespace"], meta["name"], patch, subresource="status")
        # Do not cache the response if the watch has updated the pod during the request, as that revision may be newer.
        if entry.cached is cached and written["metadata"]["resourceVersion"] != cached.resource_version:
            worker.set_pod(CachedPod(written))
            entry.outbox.unseen_writes += (entry.cached.resource_version,)

    async def _delete(self, worker: PodWorker) -> None:
        """Delete a stopped pod without a grace period. Finalizers may still retain it."""
        meta = worker.pod["metadata"]
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}}
        try:
            await self._client.delete(PODS, meta["namespace"], meta["name"], options=options)
        except ApiError as error:
            if error.code != 404:
                raise
        worker.entry.outbox.is_deleted = True
