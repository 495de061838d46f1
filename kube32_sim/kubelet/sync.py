"""Sync one pod: read its inputs, decide its next state, and publish the result."""

from collections.abc import Callable
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import get_default_container, is_finished, is_terminating
from kube32_sim.apis.sim.annotations import FAULT, PodFault, parse_pod_fault
from kube32_sim.apis.sim.container_behaviors import OOM_KILLED
from kube32_sim.kubelet.interface import NodeContext, Platform, StartProblems
from kube32_sim.kubelet.pod_manager import PodManager
from kube32_sim.kubelet.pods.admission_retry import AdmissionRetries
from kube32_sim.kubelet.pods.transitions import kill_container
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.publish import PodPublisher
from kube32_sim.kubelet.restore.unreported_starts import recover_unreported_starts
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.pod import AdvanceResult, create_pod_state


class _Inputs(NamedTuple):
    """What a sync has read. `problems` is None unless the pod is due for admission."""

    problems: StartProblems | None
    fault: PodFault | None


class PodSyncer:
    """Syncs the pods of one node, one at a time."""

    def __init__(
        self,
        platform: Platform,
        context: NodeContext,
        manager: PodManager,
        publisher: PodPublisher,
        retries: AdmissionRetries,
        is_frozen: Callable[[JsonObject], bool],
    ) -> None:
        self._platform = platform
        self._context = context
        self._manager = manager
        self._publisher = publisher
        self._retries = retries
        self._is_frozen = is_frozen

    async def sync(self, worker: PodWorker) -> None:
        """Bring a pod up to date.

        1. Restore its state, if an earlier kubelet has started it.
        2. Stop here if the pod is new or deleted, and the board has not polled since.
        3. Read the objects that its start depends on, and any injected fault.
        4. Admit it, if that is due. Stop here if it must wait for deleted pods to free their resources.
        5. Decide its next state. This step and the previous one never suspend, so nothing changes while they run.
        6. Publish its statuses and Events, and delete it once it has stopped.

        A node that cannot reach the API server skips the writes, and makes them in a later sync. If a request fails,
        its exception propagates, and the caller retries the sync.
        """
        entry = worker.entry
        if self._is_frozen(worker.pod):
            return
        can_write = not self._context.status.is_write_blocked
        await self._restore(worker)
        if entry.poll_at is not None:
            if not can_write:
                return  # The board cannot poll either. The end of the fault makes every pod due.
            if self._context.clock.now() < entry.poll_at:
                entry.requeue(entry.poll_at)
                return
            entry.poll_at = None
        inputs = await self._read(worker, can_write=can_write)
        # During the requests above, a client may have removed the pod or set a final phase. The latter has already
        # queued another sync, which handles it.
        if worker not in self._context.pods or (entry.due is not None and is_finished(worker.pod)):
            return
        now = self._context.clock.now()
        entry.pending_fault = inputs.fault or entry.pending_fault
        if inputs.problems is not None:
            admission = self._platform.admit(worker, inputs.problems, self._context, now)
            entry.awaited_deletions = self._list_awaited_deletions(entry)
            if entry.awaited_deletions:
                return  # `PodTable` makes the pod due again when another one frees its resources.
            self._manager.apply(worker, admission)
            # Paused admission retries resume at the next API write. In a network partition, another pod can end and
            # free its resources without any write, so the retries must continue.
            if can_write:
                self._retries.pause_if_futile(entry, now)
        result = self._decide(worker, now)
        if can_write:
            await self._publisher.publish(worker, result)
        else:
            entry.outbox.checkpoints = ()  # As upstream, an unreachable node keeps only the latest status.

    async def _restore(self, worker: PodWorker) -> None:
        entry = worker.entry
        if not is_finished(worker.pod):
            await worker.runtime.prepare()
        if entry.state is None and worker in self._context.pods:
            self._manager.restore(worker, self._platform.get_effective_pod(worker.pod))
        if not entry.needs_resume:
            return
        recovered = await recover_unreported_starts(self._platform.get_effective_pod(worker.pod), worker.runtime)
        if worker in self._context.pods:
            if recovered is not None and not is_finished(worker.pod):
                self._manager.restore(worker, recovered)
            self._manager.resume(worker)

    async def _read(self, worker: PodWorker, *, can_write: bool) -> _Inputs:
        await self._platform.prepare_pod(worker, self._context)
        problems = await self._platform.check_start(worker, self._context) if self._is_admission_due(worker) else None
        fault = parse_pod_fault(get_annotations(worker.pod).get(FAULT, "")) if can_write else None
        if fault is not None:
            # Remove the annotation before acting on it, so that a retry of this sync cannot repeat the fault.
            await self._publisher.remove_fault(worker)
        return _Inputs(problems, fault)

    def _is_admission_due(self, worker: PodWorker) -> bool:
        state = worker.entry.state
        if is_terminating(worker.pod) or is_finished(worker.pod):
            return False
        if state is None or self._platform.needs_start_check(worker, state):
            return True
        return state.admit_at is not None and state.admit_at <= self._context.clock.now()

    def _list_awaited_deletions(self, entry: PodEntry) -> tuple[str, ...]:
        """After an admission attempt, return the UIDs of the deleted pods that must stop before the pod is rejected."""
        if entry.grant is not None or not self._platform.handles_deletions_first:
            return ()
        deleted = (other for other in self._context.pods if other.entry.cached.terminating)
        # A frozen pod never stops, so waiting for it would hide the rejection from a preview.
        holders = [
            other.runtime.uid for other in deleted if other.entry.grant is not None and not self._is_frozen(other.pod)
        ]
        if not entry.awaited_deletions:
            return tuple(holders)
        # Wait only for the pods of the first attempt. Otherwise, constant deletions would postpone a rejection forever.
        return tuple(uid for uid in entry.awaited_deletions if uid in holders)

    def _decide(self, worker: PodWorker, now: float) -> AdvanceResult | None:
        """Inject the pod's fault, resize it, advance its lifecycle and enforce its limits.

        Return None for a pod that was deleted before its admission, if it needs no final status.
        """
        entry = worker.entry
        if entry.state is None:
            if not self._platform.reports_unstarted_pods:
                return None
            entry.state = create_pod_state(worker.pod, now)
        worker.warn_about_annotations()
        if (fault := entry.pending_fault) is not None:
            entry.pending_fault = None
            self._inject_fault(worker, fault, now)
        if (resized := self._platform.resize(worker, entry.state, self._context, now)) is not None:
            self._manager.apply(worker, resized)
        result = self._manager.advance(worker, now)
        entry.requeue(result.requeue_at)
        self._platform.enforce_limits(worker, result.state, now)
        return result

    def _inject_fault(self, worker: PodWorker, fault: PodFault, now: float) -> None:
        """Change a pod's state so that its next advance carries out a fault."""
        # Bring the pod up to date first, so that the fault hits the attempt that is running at `now`.
        state = self._manager.advance(worker, now).state
        if fault.kind == "evict":
            self._platform.evict(worker, self._context, now)
        else:
            name = fault.container or get_default_container(worker.pod)
            worker.entry.state = kill_container(state, name, fault.exit_code, OOM_KILLED if fault.kind == "oom" else "")
