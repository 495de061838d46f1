"""Keep the state of a node's pods current between their syncs: after watch events, restarts and resets."""

from kube32_sim.apimachinery.meta import find_condition, get_annotations, get_namespace_and_name, get_revision
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import (
    is_finished,
    is_terminating,
    list_all_container_statuses,
    list_running_containers,
)
from kube32_sim.apis.sim.annotations import validate_sim_annotations
from kube32_sim.client import WatchEvent
from kube32_sim.kubelet.interface import NodeContext, Platform
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.restore.probes import restore_failed_probe
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.state.node import Reset
from kube32_sim.kubelet.state.pod import AdvanceResult

# A pod keeps at most this many intermediate statuses that wait to be published. Older ones are dropped.
MAX_CHECKPOINTS = 100


def _get_arrival_sort_key(pod: JsonObject) -> tuple[str, int]:
    """Return a sort key that orders pods by when they got their node.

    That time has whole seconds. Within one, the revisions give the order, unless a pod has been edited since.
    """
    bound = find_condition(pod, "PodScheduled").get("lastTransitionTime")
    return bound or pod["metadata"].get("creationTimestamp") or "", get_revision(pod)


class PodManager:
    """Changes the state of one node's pods, and runs their containers to match. It makes no API requests."""

    def __init__(self, platform: Platform, context: NodeContext) -> None:
        self._platform = platform
        self._context = context
        self._clock = context.clock
        self._pods = context.pods

    # Advancing a pod's state.

    def advance(self, worker: PodWorker, now: float) -> AdvanceResult:
        """Apply all transitions of an admitted pod that are due by `now`, and return the last result."""
        entry = worker.entry
        assert entry.state is not None
        pod = self._platform.get_effective_pod(worker.pod)
        due = entry.due
        result = self._platform.advance(pod, entry.state, worker.runtime, now)
        # If a script ends as soon as it starts, go on at once instead of publishing a status that is already outdated.
        while self.apply(worker, result):
            # The script's exit has changed `entry.due` to request another sync. Undo that, because the next line
            # already handles the exit.
            entry.due = due
            result = self._platform.advance(pod, result.state, worker.runtime, self._clock.now())
        return result

    def apply(self, worker: PodWorker, result: AdvanceResult) -> bool:
        """Adopt a pod's new state and carry out its effects. Return whether a script ended as soon as it started."""
        worker.entry.state = result.state
        outbox = worker.entry.outbox
        if self._context.rules.reports_progress:
            outbox.events += result.events
            outbox.checkpoints = (outbox.checkpoints + result.checkpoints)[-MAX_CHECKPOINTS:]
        else:
            outbox.events += tuple(event for event in result.events if event.type == "Warning")
        if not self._platform.holds_resources(result.state):
            self._pods.set_grant(worker, None)
        return worker.run_containers(result)

    # Following the API server.

    def replace_all(self, pods: list[JsonObject]) -> None:
        """Replace the tracked pods with the result of a list request, and make all of them due."""
        listed = set(map(get_namespace_and_name, pods))
        for worker in [worker for worker in self._pods if worker.runtime.key not in listed]:
            self._pods.remove(worker)
        # A list is sorted by name, but the pod that arrived first gets the resources if they do not suffice for all.
        for pod in sorted(pods, key=_get_arrival_sort_key):
            self._observe(CachedPod(pod))
        self.requeue_all()

    def requeue_all(self) -> None:
        """Make every pod due, and have its status compared with the stored one."""
        for worker in self._pods:
            self._pods.make_due(worker)
            worker.entry.outbox.published = None

    def on_event(self, event: WatchEvent) -> bool:
        """Update the tracked pods from a watch event. Return False if it only repeats the kubelet's own write."""
        pod = event.object
        worker = self._pods.get(get_namespace_and_name(pod))
        version = pod["metadata"]["resourceVersion"]
        if event.type == "DELETED":
            if worker is not None and worker.runtime.uid == pod["metadata"]["uid"]:
                self._pods.remove(worker)
        elif worker is not None and worker.entry.cached.resource_version == version:
            worker.entry.cached.compact(event.reload)
            worker.entry.outbox.unseen_writes = ()
            return False
        elif worker is not None and version in worker.entry.outbox.unseen_writes:
            return False  # The kubelet has cached a later write of its own.
        else:
            self._observe(CachedPod(pod, event.reload))
        return True

    def _observe(self, cached: CachedPod) -> None:
        pod = cached.get_object()
        worker = self._pods.get(get_namespace_and_name(pod))
        if worker is not None and worker.runtime.uid != pod["metadata"]["uid"]:
            self._pods.remove(worker)
            worker = None
        if worker is None:
            self._schedule_poll(self._pods.add(cached))
            return
        entry = worker.entry
        old = worker.pod
        if is_finished(pod) and entry.is_active:
            self._on_finished_by_client(worker, pod)
        if entry.state is not None and not entry.needs_resume and get_annotations(old) != get_annotations(pod):
            # Annotations can set what containers do, such as when they exit. Bring the pod up to date under the old
            # ones first, so that the new ones do not change the past.
            self.advance(worker, self._clock.now())
        worker.set_pod(cached)
        self._platform.on_pod_update(worker, old)
        entry.outbox.unseen_writes = ()
        self._pods.make_due(worker)
        if is_terminating(pod) and not is_terminating(old):
            self._schedule_poll(worker)

    def _schedule_poll(self, worker: PodWorker) -> None:
        """Postpone the syncs of a new or deleted pod until the node would notice the change."""
        delay = self._platform.get_poll_delay(worker.pod)
        worker.entry.poll_at = self._clock.now() + delay if delay else None
        worker.entry.due = worker.entry.poll_at or 0.0

    def _on_finished_by_client(self, worker: PodWorker, pod: JsonObject) -> None:
        """Handle a final phase that another client has set, such as the pod garbage collector.

        If that client has also reported the ends of the containers, the next sync adopts its status.
        """
        kept_statuses = list_all_container_statuses(pod) == list_all_container_statuses(worker.pod)
        must_stop = self._platform.stops_finished_pods and (kept_statuses or bool(list_running_containers(pod)))
        worker.entry.outbox.owes_final_status = must_stop
        if not must_stop:
            worker.entry.state = None
        self._pods.set_grant(worker, None)

    # Restoring pods that an earlier kubelet has started.

    def restore_all(self, node: JsonObject | None) -> None:
        """Restore every pod that has no state, so that the running pods hold their resources before any is admitted.

        `node` is the Node as the previous kubelet left it, if its report shows which pins the pods have.
        """
        get_sort_key = self._pods.ledger.get_restore_sort_key
        for worker in sorted(self._pods, key=lambda worker: get_sort_key(worker.pod)):
            if worker.entry.state is None:
                self.restore(worker, self._platform.get_effective_pod(worker.pod), node)

    def restore(self, worker: PodWorker, pod: JsonObject, node: JsonObject | None = None) -> None:
        """Restore a pod's state, address and resources from the status in `pod`, if a kubelet has reported one."""
        state = self._platform.restore_state(pod, self._clock.now())
        if state is None:
            return
        entry = worker.entry
        entry.state = state
        # The kubelet that started this pod has already warned about its invalid annotations. Remember those warnings,
        # so that they are not reported again.
        entry.outbox.warnings = validate_sim_annotations("Pod", pod["metadata"])
        if not state.is_terminal:
            entry.needs_resume = True
            self._platform.restore_allocations(worker, state, self._context, node or self._context.status.node)

    def resume(self, worker: PodWorker) -> None:
        """Give the containers of a restored pod to the runtime. Call this only while the node has power."""
        worker.entry.needs_resume = False
        containers = () if worker.entry.state is None else worker.entry.state.all_containers
        worker.runtime.resume(
            [container.running for container in containers if container.running is not None],
            has_ended_attempts=any(container.terminated or container.last_terminated for container in containers),
        )
        for container in containers:
            restore_failed_probe(container, worker.runtime)

    # Losing and regaining power.

    def power_off(self) -> None:
        """End the containers' programs. The pods' states stay as they are until the node has booted."""
        for worker in self._pods:
            worker.runtime.stop_all_except()

    def power_on(self, stopped_at: float) -> None:
        """Restart or fail the unfinished pods of a node that has been off since `stopped_at`.

        Unsent Events are discarded. Pods that were bound while the node was off are unaffected.
        """
        now = self._clock.now()
        for worker in self._pods:
            if (state := worker.entry.state) is not None:
                worker.entry.outbox.events = ()
                pod = self._platform.get_effective_pod(worker.pod)
                self.apply(worker, self._platform.recover_from_power_loss(pod, state, worker.runtime, stopped_at, now))

    def halt(self) -> None:
        """Prepare for a reboot: advance all pods to the current time, discard their unsent Events and power off."""
        for worker in self._pods:
            if worker.entry.state is not None:
                self.advance(worker, self._clock.now())
                worker.entry.outbox.events = ()
        self.power_off()

    def finish_boot(self, reset: Reset) -> None:
        """Restart the unfinished pods of a node that has booted from a reset."""
        now = self._clock.now()
        for worker in self._pods:
            if (state := worker.entry.state) is not None:
                pod = self._platform.get_effective_pod(worker.pod)
                self.apply(worker, self._platform.recover_from_reset(pod, state, worker.runtime, reset, now))
        self.requeue_all()
