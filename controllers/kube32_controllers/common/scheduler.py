"""The parts that all schedulers share: the queue of pending pods, and the writes that bind or reject a pod.

The schedulers are `kube32_controllers.kube32.scheduler` and `kube32_controllers.upstream.scheduler`.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass, field

from kube32_controllers.common.util.pod_conditions import build_pod_condition_update
from kube32_sim.apimachinery.meta import (
    find_condition,
    get_conditions,
    get_controller_of,
    get_namespaced_name,
    get_nested,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, Placement
from kube32_sim.apimachinery.util.metrics import SchedulingMetrics
from kube32_sim.client import NODES, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Create,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    SweepError,
    SweepingController,
    build_object_reference,
)
from kube32_sim.scheduler.cache import PodInfo, get_scheduled_condition, needs_scheduling
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

COMPONENT = "default-scheduler"
FAST_RETRIES = 30
MAX_BACKOFF = 10.0
"""After `FAST_RETRIES` failed attempts, the periodic retries of a pod are at least `MAX_BACKOFF` seconds apart."""
RETRIES_PER_SECOND = 100  # limit across all unschedulable pods while nothing changes
MAX_FAILURES_PER_PASS = 500  # reporting an unschedulable pod costs two writes
HOLD_INTERVAL = 10.0  # seconds until a pod that is held back is looked at again
PREEMPTION_BACKOFF = 1.0  # seconds until a pod may preempt a victim's replacement; kube-scheduler's initial back-off
FAST_PREEMPTIONS = 120  # repeats after which that wait grows to `MAX_BACKOFF`, so that a long advance stays short
BATCH_SIZE = 64  # pods to evaluate before yielding to the event loop

Attempt = tuple[str, int | None]  # (pod UID, generation)


def build_scheduled_event(pod: JsonObject, node: str) -> Emit:
    metadata = pod["metadata"]
    message = f"Successfully assigned {metadata.get('namespace', '')}/{metadata['name']} to {node}"
    return Emit(build_object_reference("v1", "Pod", pod), "Normal", "Scheduled", message, COMPONENT)


def build_failed_scheduling_event(pod: JsonObject, message: str) -> Emit:
    return Emit(build_object_reference("v1", "Pod", pod), "Warning", "FailedScheduling", message, COMPONENT)


def build_unschedulable_condition(message: str, now: str | None, generation: int | None = None) -> JsonObject:
    """Build the PodScheduled=False condition for the given generation of a pod.

    Without `now`, it has neither a time nor a generation, as on a real board.
    """
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}
    if now is None:
        return condition
    condition["lastTransitionTime"] = now
    return {**condition, "observedGeneration": generation} if generation else condition


def build_bind_actions(
    pod: JsonObject, node: str, *, placement: Placement | None = None, reset: bool = False
) -> tuple[Action, ...]:
    """Return the actions that bind a pod, first clearing the reason, message and DisruptionTarget of an eviction.

    `placement` holds the scoring details that the `why` command reports. If `reset` is true, the pod's existing
    conditions are cleared too, so that only PodScheduled remains after the binding.
    """
    metadata = pod["metadata"]
    status = pod.get("status") or {}
    namespace = metadata["namespace"]
    name = metadata["name"]
    binding = {
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"namespace": namespace, "name": name, "uid": metadata["uid"]},
        "target": {"apiVersion": "v1", "kind": "Node", "name": node},
    }
    event = build_scheduled_event(pod, node)
    cause = Cause(COMPONENT, "Scheduled", placement=placement or Placement(node))
    bind = Create(PODS, namespace, binding, success_event=event, subresource="binding", name=name, cause=cause)
    cleared: JsonObject = {}
    if status.get("reason") or status.get("message"):
        cleared = {"reason": None, "message": None}
    if reset and any(condition.get("type") != "PodScheduled" for condition in status.get("conditions") or ()):
        cleared["conditions"] = None
    elif status.get("reason") == "Evicted" and find_condition(pod, "DisruptionTarget"):
        # kube32 evicts a pod by unbinding it, whichever scheduler runs, and nothing else removes the condition.
        cleared["conditions"] = [item for item in get_conditions(pod) if item.get("type") != "DisruptionTarget"]
    if not cleared:
        return (bind,)
    return Patch(PODS, namespace, name, {"status": cleared}, "status"), bind


def build_unschedulable_actions(
    pod: JsonObject, message: str, now: str | None, reason: str = "Unschedulable"
) -> tuple[Action, ...]:
    """Return the actions that mark a pod as unschedulable and emit a FailedScheduling event.

    The status update is omitted if the pod's PodScheduled condition is already up to date.
    """
    event = build_failed_scheduling_event(pod, message)
    old = get_scheduled_condition(pod)
    new = build_unschedulable_condition(message, now, pod["metadata"].get("generation")) | {"reason": reason}
    if all(old.get(key) == value for key, value in new.items() if key != "lastTransitionTime"):
        return (event,)
    # Record only the first failure for `why`, even if the message changes.
    repeated = old.get("reason") == reason
    cause = None if repeated else Cause(COMPONENT, "FailedScheduling", placement=Placement("", message=message))
    return build_pod_condition_update(pod, new, cause), event


def get_retry_period(tries: int, waiting: int, interval: float) -> float:
    """Return the seconds until an unschedulable pod is retried if nothing changes.

    The period is at least `interval`. It is longer after many failed `tries` or if many pods are `waiting`.
    """
    period = interval if tries < FAST_RETRIES else max(interval, MAX_BACKOFF)
    return max(period, waiting / RETRIES_PER_SECOND)


@dataclass(slots=True)
class PreemptionHistory:
    """The preemptions of one pending pod. A *round* is one decision to evict pods for it.

    Attributes:
        first_rounds: The cache's sequence number at the first round, by the UID of a victim's controller and its node.
        has_victim_returned: A victim's replacement has been in the pod's way, on the node that the victim had to leave.
        repeats: The number of rounds that have evicted such a replacement.
        time: The Unix time of the last round.
    """

    first_rounds: dict[tuple[str, str], int] = field(default_factory=dict)
    has_victim_returned: bool = False
    repeats: int = 0
    time: float = 0.0


class Scheduler(SweepingController):
    """The queue of pending pods. Each subclass binds them, in `_try_pending_pod`.

    `interval` is the time between passes in seconds, and must equal the interval of the controller's runner.

    Attributes:
        on_attempt: Called before each decision about a pod. Previews record the reasons with it.
        on_preemption: Called with a pod and its victims, just before they are evicted.
        preemptions: The history of each pending pod that has preempted others, by its UID.
        writes_sparse_status: The condition of an unschedulable pod has only the fields that kube32 writes.
        unbinds_lost_pods: See `Traits`.
        keeps_tied_pods: See `Traits`.
        reruns_finished_pods: See `Traits`.
    """

    watches: tuple[Resource, ...] = (PODS, NODES)
    heartbeats: tuple[Resource, ...] = (NODES,)

    def __init__(self, algorithm: SchedulingAlgorithm, interval: float = 1.0) -> None:
        self.profile = algorithm.name  # Metrics label.
        self.algorithm = algorithm
        self.watches += tuple(Resource(group, "v1", plural) for group, plural in algorithm.model.related_kinds)
        self.cache = self.algorithm.cache
        self.metrics = SchedulingMetrics()
        self.on_attempt: Callable[[JsonObject, PodInfo], None] = lambda pod, info: None
        self.on_preemption: Callable[[PodInfo, list[JsonObject]], None] = lambda info, victims: None
        self.preemptions: dict[str, PreemptionHistory] = {}
        self.writes_sparse_status = False
        self.unbinds_lost_pods = False
        self.keeps_tied_pods = False
        self.reruns_finished_pods = True
        self._interval = interval
        self._is_held_back: Callable[[JsonObject], bool] = lambda pod: False
        self._attempt_counts: dict[Attempt, int] = {}
        self._last_sweep_position = -1
        self._last_reported: tuple[int, str, int] | tuple[()] = ()
        self._has_backlog = False

    def _get_failure_time(self, now: str) -> str | None:
        """Return the time for the condition of a pod that is found to be unschedulable, if that has one."""
        return None if self.writes_sparse_status else now

    @property
    def honors_node_constraints(self) -> bool:
        """Whether taints and required node affinity keep pods off nodes. Each algorithm honors both or neither."""
        return bool(self.algorithm.honored_taint_effects)

    def follow(self, store: Store) -> None:
        """Load the stored objects that affect scheduling into the cache, and keep it up to date."""
        self.cache.load(store.list(NODES.group_resource), store.list(PODS.group_resource))
        related = self.cache.model.related_kinds
        for group_resource, kind in related.items():
            for stored in store.list(group_resource):
                self.cache.put_object(kind, stored.get_object())
        store.subscribe(
            self.cache.observe, [NODES.group_resource, PODS.group_resource, *related], [NODES.group_resource]
        )

    @contextmanager
    def checkpoint(self) -> Iterator[None]:
        """Forget what happens during a block, such as a preview's trial. The block must put back the stored objects."""
        preemptions = deepcopy(self.preemptions)
        attempt_counts = dict(self._attempt_counts)
        with self.cache.checkpoint():
            yield
        self.preemptions = preemptions
        self._attempt_counts = attempt_counts

    def hold_back(self, predicate: Callable[[JsonObject], bool]) -> None:
        """Do not try the pending pods for which `predicate` is true, and release any others that were held back."""
        self._is_held_back = predicate
        # The next pass must try the released pods in queue order, even if nothing changes. Otherwise, the pod whose
        # retry happens to be due first would take the room of an older one.
        self._last_sweep_position = -1

    def handles(self, pod: JsonObject) -> bool:
        """Return whether the pod is waiting for this scheduler."""
        return needs_scheduling(pod, self.cache.model.schedules_all_pods, self.cache.model.scheduler_names)

    def explain_by_node(self, pod: JsonObject, only: str = "") -> dict[str, str]:
        """Return a dict that maps each node name, in sorted order, to the reason why the pod does not fit on that node.

        The reason is "" if the pod fits. If `only` names a node, the others are not evaluated.
        """
        info = self.cache.waiting.get(get_namespaced_name(pod)) or self.cache.read_pod(pod)
        nodes = self.cache.table.nodes
        reasons = self.algorithm.explain(info, [nodes[only]] if only in nodes else nodes.values())
        return dict(sorted(reasons.items()))

    def explain_repeated_preemption(self, pod: JsonObject) -> str | None:
        """Return why a nominated pod may never be bound, or None if no replacement of its victims has returned."""
        history = self.preemptions.get(pod["metadata"]["uid"])
        if history is None or not history.has_victim_returned or not get_nested(pod, "status.nominatedNodeName"):
            return None
        return (
            f"pod {get_namespaced_name(pod)} may never get its node, because the replacements of its victims keep "
            "returning, and it has to preempt them again"
        )

    def handle_heartbeat(self, event: Event) -> bool:
        """Return whether a scheduling pass is needed: pods are pending and the cache has changed."""
        return bool(self.cache.waiting) and self.cache.position != self._last_sweep_position

    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        """Yield the keys of the pods to reconcile in this scheduling pass.

        The pods that can be bound or nominated, or that have just been requeued, come first, in queue order. Those
        with a new failure follow.

        Pods are evaluated lazily, so each decision accounts for the earlier bindings. A periodic None tells the runner
        to yield to the event loop.
        """
        waiting = sorted(self.cache.waiting.values(), key=lambda pod: pod.order)
        # Forget the pods that have been bound, deleted or changed.
        for attempt in self._attempt_counts.keys() - (pod.attempt_key for pod in waiting):
            del self._attempt_counts[attempt]
        self.preemptions = {pod.uid: self.preemptions[pod.uid] for pod in waiting if pod.uid in self.preemptions}
        unchanged = self.cache.position == self._last_sweep_position
        self._last_sweep_position = self.cache.position
        rejected = []
        failure: SweepError | None = None
        for count, pod in enumerate(waiting, 1):
            if count % BATCH_SIZE == 0:
                yield None
            # The last answer stands only if the cache has changed neither before nor during this pass.
            if (
                unchanged
                and pod.attempt_key in self._attempt_counts
                and self.cache.position == self._last_sweep_position
            ):
                continue
            if self.cache.waiting.get(pod.key) is not pod:  # It changed while this pass was suspended.
                continue
            try:
                decision = self.algorithm.schedule(pod)
            except Exception as error:  # A bug that one pod triggers must not block the pods behind it in the queue.
                failure = failure or SweepError(pod.key, error)
                continue
            if decision.node is not None or decision.nominated or decision.deallocate or pod.is_newly_requeued:
                yield pod.key
            elif decision.reason is None:
                continue
            elif pod.attempt_key not in self._attempt_counts or decision.message != pod.message:
                rejected.append(pod)
        yield from self._select_next_rejected_batch(rejected)
        if failure is not None:
            raise failure

    def _select_next_rejected_batch(self, rejected: list[PodInfo]) -> list[str]:
        """Return the keys of up to `MAX_FAILURES_PER_PASS` unschedulable pods, continuing where the last pass stopped.

        If pods are left over, `_retry_later` requeues the last returned pod to guarantee another pass.
        """
        self._has_backlog = len(rejected) > MAX_FAILURES_PER_PASS
        if self._has_backlog:
            self._last_sweep_position = -1  # The next pass must not skip the pods that are left over.
            later = [pod for pod in rejected if pod.order > self._last_reported]
            rejected = [*later, *rejected][:MAX_FAILURES_PER_PASS]
            self._last_reported = rejected[-1].order
        return [pod.key for pod in rejected]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        info = self.cache.waiting.get(key)
        pod = lister.get_by_key(PODS, key)
        if info is None or pod is None or pod["metadata"].get("uid", "") != info.uid:
            return ReconcileResult()  # The pod was bound, deleted or replaced.
        if self._is_held_back(pod):
            return ReconcileResult(requeue_at=now + HOLD_INTERVAL)
        self.on_attempt(pod, info)
        return self._pace_preemption(info, self._try_pending_pod(pod, info, lister, now), lister, now)

    def _pace_preemption(self, info: PodInfo, result: ReconcileResult, lister: Lister, now: float) -> ReconcileResult:
        """Return an attempt's result, or only a retry if it would evict a victim's replacement too soon.

        A replacement can be bound before the preemptor, for example if only the preemptor's anti-affinity keeps them
        apart. Kubernetes then preempts one replacement after another. So does the simulator, but a virtual clock would
        stop if those rounds took no time.
        """
        victims = [lister.get(PODS, item.namespace, item.name) for item in result.actions if isinstance(item, Delete)]
        if not victims:
            return result
        history = self.preemptions.setdefault(info.uid, PreemptionHistory())
        is_repeat = False
        for victim in filter(None, victims):
            if owner := get_controller_of(victim):
                cached = self.cache.pods[get_namespaced_name(victim)]
                first = history.first_rounds.setdefault((owner["uid"], cached.node), self.cache.take_sequence_number())
                # A pod that existed at the first round is no replacement. It may have to go as well, because another
                # preemptor has taken the room.
                _, _, arrival = cached.order
                is_repeat |= arrival > first
        history.has_victim_returned |= is_repeat
        retry_at = history.time + (PREEMPTION_BACKOFF if history.repeats < FAST_PREEMPTIONS else MAX_BACKOFF)
        if is_repeat and now < retry_at:
            return ReconcileResult(requeue_at=retry_at)
        history.repeats += is_repeat
        history.time = now
        self.on_preemption(info, list(filter(None, victims)))
        return result

    @abstractmethod
    def _try_pending_pod(self, pod: JsonObject, info: PodInfo, lister: Lister, now: float) -> ReconcileResult:
        """Return the actions that bind a pending pod, or that report why it does not fit."""

    def _retry_later(
        self, info: PodInfo, actions: tuple[Action, ...], *, interval: float, now: float
    ) -> ReconcileResult:
        """Count a failed attempt, and return its actions with the time of the next, at least `interval` from now."""
        tries = self._attempt_counts.get(info.attempt_key, 0) + 1
        self._attempt_counts[info.attempt_key] = tries
        if self._has_backlog and info.order == self._last_reported:
            return ReconcileResult(actions, now + self._interval)
        requeue_at = now + get_retry_period(tries, len(self.cache.waiting), interval)
        return ReconcileResult(actions, requeue_at, is_futile=tries >= FAST_RETRIES or interval >= MAX_BACKOFF)
