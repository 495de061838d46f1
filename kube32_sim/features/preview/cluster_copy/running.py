"""Run a temporary copy of a cluster until it settles, and undo experiments on it.

Only what `scope` selects is at work, and a node gets a kubelet only once one of its pods changes.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial

from kube32_controllers.common.util.pod_conditions import get_taint_eviction_time
from kube32_controllers.common.util.pod_control import get_creation_time

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import EVENTS, LEASES, NODES, PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_namespaced_name, get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.progress import ignore_progress
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished, is_ready, list_container_statuses
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.apiserver.admission.webhook.configuration import Webhook, WebhookStandIn
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.client import CONTAINER_BEHAVIORS
from kube32_sim.client.manifests import Manifest
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.features.preview.cluster_copy.admission import InferredAdmission
from kube32_sim.features.preview.cluster_copy.backends import Backend, Backends
from kube32_sim.features.preview.cluster_copy.change_log import (
    ChangeLog,
    find_workload,
    has_old_template,
)
from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlaneFactory, ControlPlaneSpec
from kube32_sim.features.preview.cluster_copy.loading import StateLoader, find_start_time, is_indexed_pod
from kube32_sim.features.preview.cluster_copy.real_modules import judges_real_modules, list_running_images
from kube32_sim.features.preview.cluster_copy.scope import RunScope
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.scheduling.profiles import choose_preview_profile
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.kubelet.state.rejection import BUS_IN_USE, CONFIG_ERROR, FAILED_SANDBOX, INSUFFICIENT_MEMORY
from kube32_sim.scheduler.algorithms import create_algorithm
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.objects import Event, StoredObject

# A preview creates at most this many pods, so that a huge replica count causes an error instead of a hang.
MAX_PODS = 50_000
# A controller gets no further pods once this many have failed. Otherwise, it would forever replace pods that a kubelet
# rejects. The same limit applies to the rounds in which a taint evicts its new pods.
MAX_FAILED_PODS = 5
# A pod stops preempting once the replacements of its victims have returned this often. Otherwise, it might never stop.
MAX_REPEATED_PREEMPTIONS = 10
# All durations are in simulated seconds.
SETTLE_LIMIT = 7200.0
STEP = 5.0
# The copy has settled if nothing changes for this long. No controller has a longer interval between its steps.
QUIET_PERIOD = 20.0
# After an error, the copy waits this long instead, which exceeds the longest backoff of a controller.
RETRY_PERIOD = 65.0
# A pod gets this long to become ready or to stop. It is the default progress deadline of a Deployment.
STARTUP_PERIOD = 600.0
# A Job replaces a failed or deleted pod within this time.
MAX_JOB_BACKOFF = 600.0

# A trial that restarts a pod keeps these parts of its status, because a controller writes them and not the kubelet.
_CLAIM_STATUS_FIELDS = ("resourceClaimStatuses", "extendedResourceClaimStatus")


@dataclass(slots=True)
class Experiment:
    """The bookkeeping of a change to the copy or of one of its trials.

    Attributes:
        undo: The first version of each object that has changed, or None if it did not exist.
        outages: The names of the backends that have lost their last ready pod at some time.
        failed_pods: The number of failed pods, by the UID of their controller, or by their key if it is absent.
        eviction_times: The Unix times at which a taint evicted young pods, by the UID of their controller.
        next_numbers: The number in the next generated pod name, by namespace and prefix.
        is_settled: No run has reached `SETTLE_LIMIT`.
    """

    log: ChangeLog
    undo: dict[tuple[GroupResource, str], StoredObject | None] = field(default_factory=dict)
    warnings: Warnings = field(default_factory=Warnings)
    outages: set[str] = field(default_factory=set)
    failed_pods: Counter[str] = field(default_factory=Counter)
    eviction_times: dict[str, set[float]] = field(default_factory=dict)
    next_numbers: Counter[tuple[str, str]] = field(default_factory=Counter)
    is_settled: bool = True


class _PodHook(KindHook):
    """Rejects new pods before they can keep a simulation busy forever, and spares the others their managedFields."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource == PODS

    def prepare(self, write: Write) -> None:
        # Skip the computation of `managedFields`. No answer depends on them, and they slow down every write of the pod.
        write.managed = True
        if write.old is not None or self._cluster.scope.watched_job:
            return
        experiment = self._cluster.experiment
        if len(experiment.log.created) >= self._cluster.max_pods:
            raise errors.bad_request(f"a preview is limited to {self._cluster.max_pods} pods")
        owner = get_controller_of(write.obj) if "metadata" in write.obj else None
        if owner is not None and experiment.failed_pods[owner.get("uid", "")] >= MAX_FAILED_PODS:
            raise errors.bad_request(f"the preview stopped replacing pods after {MAX_FAILED_PODS} had failed")
        if owner is not None and len(experiment.eviction_times.get(owner.get("uid", ""), ())) >= MAX_FAILED_PODS:
            raise errors.bad_request("a NoExecute taint of its node keeps evicting this pod and its replacements")


def _never() -> bool:
    return False


class ClusterCopy:
    """A temporary cluster. Except in a trial that watches them, containers run no scripts, and only hooks finish.

    Attributes:
        manifests: Those that may be applied. Like `scope`, `loaded` and `backends`, they are available after `load`.
        judges_real_modules: Its boards are real ones, and fail the modules that the evidence rules out.
        scores_by_reports: A board's score changes when it reports the pods that it has started.
        reserved_names: The (namespace, name) pairs that generated pod names must avoid.
        on_webhook: Answers in place of each matching admission webhook.
        unknown_injections: The workloads to whose pods a mutating webhook may add something that the copy lacks.
        on_pod_created: Called with 1 for each new pod.
    """

    def __init__(
        self,
        state: ClusterState,
        profile: str,
        factory: ControlPlaneFactory,
        admission: InferredAdmission,
        max_pods: int,
    ) -> None:
        self.state = state
        self.profile = choose_preview_profile(state, profile)
        self.max_pods = max_pods
        self.traits = self.profile.get_traits(state.firmware)
        self.is_strict = state.is_strict and self.traits.has_firmware
        self.judges_real_modules = self.traits.has_firmware and judges_real_modules(state)
        self.factory = factory
        self.admission = admission
        self.reserved_names: set[tuple[str, str]] = set()
        self.on_webhook: WebhookStandIn = lambda webhook, request, is_mutating: None
        self.unknown_injections: set[Workload] = set()
        self.on_pod_created: Callable[[int], object] = ignore_progress
        algorithm = create_algorithm(profile, state.scheduler_config, state.firmware, strict=self.is_strict)
        has_boards = any(map(reports_free_resources, state.nodes))
        self.scores_by_reports = has_boards and algorithm.model.policy.scores_by_allocatable
        # Without a delay, a pod could stop, or start and be reported, in the middle of a pass of kube32's controllers.
        # The next new pod would then get room for which it has to compete with pending pods in a cluster.
        works_in_passes = not self.traits.has_upstream_workloads
        # Where a victim's replacement goes depends on whether the preemptor has started on its board by then.
        depends_on_started_pods = self.scores_by_reports or (has_boards and algorithm.model.counts_charges)
        spec = ControlPlaneSpec(
            profile=self.profile,
            algorithm=algorithm,
            delays_pods=works_in_passes or depends_on_started_pods,
            is_simulator=bool(state.server_profile),
            is_strict=self.is_strict,
            firmware=state.firmware,
            running_images=list_running_images(state) if self.judges_real_modules else None,
            admission=admission,
            start_time=find_start_time(state),
            pod_hook=_PodHook(self),
            on_webhook=self._answer_webhook,
            events=self,
        )
        self._control_plane = factory(spec)
        self.scheduler = self._control_plane.scheduler
        self.scheduler.on_attempt = self._observe_attempt
        self.scheduler.on_preemption = self._observe_preemption
        self.scheduler.hold_back(self.has_given_up_preempting)
        self.registry = self._control_plane.registry
        self.client = self._control_plane.client
        self.store = self._control_plane.store
        self.clock = self.registry.clock
        self._experiments = [Experiment(ChangeLog(self.store, self.scheduler.algorithm))]
        self._worker: asyncio.Task[None] | None = None
        self._wake_worker = self.clock.new_signal()
        # This holds the work that `defer` has queued for the worker task, by its purpose and the key of its object.
        self._deferred: dict[tuple[str, str], Callable[[], Awaitable[object]]] = {}
        # The node of each pod that is starting or stopping, and the seconds that this may take, by key.
        self._changing_pods: dict[str, tuple[str, float]] = {}
        self._changed_at = self.clock.now()
        self._min_ready_seconds = 0
        self._errors: dict[str, dict[str, str]] = {}

    @property
    def experiment(self) -> Experiment:
        return self._experiments[-1]

    @property
    def warnings(self) -> Warnings:
        """The warnings for the user. During a trial they are the trial's own, unless it keeps its warnings."""
        return self.experiment.warnings

    async def load(self, manifests: Sequence[Manifest]) -> None:
        """Load the state, and whatever `manifests` need that could not be read. Nothing runs yet."""
        self.manifests = manifests
        cache = self.scheduler.cache
        related = cache.model.related_kinds
        self.store.subscribe(cache.observe, related)
        # Only kube32's scheduler requires a Ready condition. The others place pods on a handwritten Node without one.
        assumes_ready = not self.traits.has_firmware or self.profile.scheduler != "kube32"
        loader = StateLoader(self._control_plane, self.state, traits=self.traits, assumes_ready=assumes_ready)
        with pause_gc():
            self.loaded = await loader.load(manifests, cache)
        self.scope = RunScope(self.store, self.loaded, {manifest.kind for manifest in manifests}, hooks=set())
        self.store.subscribe(cache.observe, [NODES, PODS], [NODES])
        self.store.subscribe(self._observe)
        self.backends = Backends(self.store, self.state, self._has_kubelet, self._record_outage)
        self.registry.ids.name_override = self._generate_name
        self.reserved_names.update((pod["metadata"]["namespace"], pod["metadata"]["name"]) for pod in self.state.pods)
        for stored in self.scope.list_active(PODS):
            # Wait only for pods that a controller or a drain depends on. A standalone pod that is starting blocks
            # nothing.
            if stored.owners or stored.deleting:
                self._track_pod(stored, is_gone=False)

    async def close(self) -> None:
        await self._stop()
        await self._control_plane.close()
        # The copy has many reference cycles, so only the garbage collector can free it. Drop the state, which is its
        # largest part, so that reference counting frees that at once.
        self.state = ClusterState((), ())

    def start_experiment(self, *, details: bool = False, limit: int = 0) -> None:
        """Start new bookkeeping for the changes that follow. Unlike those of a trial, they are not undone.

        The warnings so far are kept. See `ChangeLog` for the arguments.
        """
        previous = self.experiment
        log = ChangeLog(self.store, self.scheduler.algorithm, details, limit)
        self._experiments[-1] = Experiment(log, previous.undo, previous.warnings, next_numbers=previous.next_numbers)

    @asynccontextmanager
    async def trial(
        self,
        *,
        watched_pods: Collection[str] = (),
        watched_job: Workload | None = None,
        misses_services: bool = False,
        without_pods: Collection[str] = (),
        keep_warnings: bool = False,
        starts_controllers: bool = True,
    ) -> AsyncIterator[Experiment]:
        """Run an experiment, and then restore the objects and the scheduler's state. Trials can be nested.

        See `RunScope` for the arguments. The watched pods start again from the beginning, in their order, and
        `without_pods` are gone by then. The trial's warnings are discarded with it, unless `keep_warnings` is set.
        A trial that begins with `silence_kubelets` saves time without `starts_controllers`, since that restarts them.
        """
        await self._stop()
        log = ChangeLog(self.store, self.scheduler.algorithm)
        warnings = self.warnings if keep_warnings else Warnings()
        experiment = Experiment(log, warnings=warnings, next_numbers=self.experiment.next_numbers.copy())
        active = {group_resource: dict(keys) for group_resource, keys in self.loaded.active.items()}
        down_nodes = set(self.loaded.down_nodes)
        once_available = set(self.backends.once_available)
        outer = self.scope
        self.scope = replace(outer, watched_pods=watched_pods, watched_job=watched_job, misses_services=misses_services)
        self._experiments.append(experiment)
        with self.scheduler.checkpoint():
            for key in without_pods:
                await self.store.delete(PODS, key, lambda current: None)
            for key in watched_pods:
                if (stored := self.store.get(PODS, key)) is not None:
                    pod = stored.copy()
                    claims = {name: value for name, value in pod["status"].items() if name in _CLAIM_STATUS_FIELDS}
                    await self.put(PODS, key, {**pod, "status": {"phase": "Pending", **claims}})
            # Start the controllers before the caller changes anything. When they start, they ignore objects at rest,
            # so they notice a change only through its watch event.
            if starts_controllers:
                await self.catch_up()
            yield experiment
            await self._stop()
            self.scope = outer
            # Restoring the objects causes store events too. Record them in a temporary experiment, so that they appear
            # neither in the trial's results nor in those of the enclosing experiment.
            empty_log = replace(log, created={}, deleted={}, failed_creates={}, replacements={})
            self._experiments[-1] = Experiment(empty_log)
            await self._restore(experiment.undo)
        self._experiments.pop()
        self.loaded.active = defaultdict(dict, active)
        self.loaded.down_nodes = down_nodes
        self.backends.once_available = once_available
        self._deferred.clear()

    async def silence_kubelets(self, nodes: Collection[str]) -> None:
        """Stop the kubelets of nodes until the trial ends, and start the controller that notices that."""
        await self._stop()
        self.scope = replace(self.scope, failed_nodes=frozenset(nodes))
        self.experiment.outages.update(self.backends.list_confined_to(nodes))
        await self.catch_up()

    async def _restore(self, undo: dict[tuple[GroupResource, str], StoredObject | None]) -> None:
        for (group_resource, key), old in undo.items():
            current = self.store.get(group_resource, key)
            if current is not None and (old is None or old.uid != current.uid):
                await self.store.delete(group_resource, key, lambda stored: None)
            if old is not None:
                # The revision must be the original one too. It tells which of two pods of the same second came first,
                # and whether the free resources that a board reports account for a pod.
                self.store.put_back(old)

    async def put(self, group_resource: GroupResource, key: str, obj: JsonObject) -> None:
        """Create or overwrite an object without admission."""
        if self.store.get(group_resource, key) is None:
            await self.store.create(group_resource, key, obj)
        else:
            await self.store.update(group_resource, key, lambda current: obj, force=True)

    async def create_unchecked(self, group_resource: GroupResource, obj: JsonObject, uid: str = "") -> None:
        """Store a copy of an object as a new one, without admission."""
        metadata = {**obj["metadata"], "uid": uid or self.registry.ids.generate_uid()}
        metadata["creationTimestamp"] = self.clock.now_rfc3339()
        content = {name: value for name, value in obj.items() if name not in ("apiVersion", "kind")}
        key = f"{metadata.get('namespace', '')}/{metadata['name']}".removeprefix("/")
        await self.put(group_resource, key, {**content, "metadata": metadata})

    def has_absent_controller(self, pod: JsonObject) -> bool:
        """Return whether a pod has a controller in the real cluster, but not in the copy."""
        return get_namespaced_name(pod) in self.loaded.unmanaged_pods and get_controller_of(pod) is not None

    def has_given_up_preempting(self, pod: JsonObject) -> bool:
        """Return whether a pending pod has reached `MAX_REPEATED_PREEMPTIONS`, and still fits only by preemption."""
        history = self.scheduler.preemptions.get(pod["metadata"]["uid"])
        if history is None or history.repeats < MAX_REPEATED_PREEMPTIONS:
            return False
        return bool(self.scheduler.algorithm.schedule(self.scheduler.cache.waiting[get_namespaced_name(pod)]).victims)

    def list_controller_errors(self) -> dict[tuple[str, str], str]:
        """Return the errors that the controllers keep getting, by controller and key."""
        return {(name, key): message for name, by_key in self._errors.items() for key, message in by_key.items()}

    def find_failed_request(self, pod: JsonObject, container: str) -> str | None:
        """Return the Service that a watched container's script has last failed to reach, and the reason."""
        return self._control_plane.find_failed_request(pod, container)

    def capture_state(self) -> ClusterState:
        """Return the current objects that affect scheduling."""
        return replace(
            self.state,
            nodes=[stored.copy() for stored in self.store.list(NODES)],
            pods=[stored.copy() for stored in self.store.list(PODS)],
            objects={
                kind: [stored.copy() for stored in self.store.list(group_resource)]
                for kind, group_resource in SCHEDULING_KINDS.items()
            },
        )

    # Running the copy

    async def catch_up(self) -> None:
        """Let the controllers and kubelets do what needs no time."""
        if self._worker is None:
            self._errors = {}
            self._control_plane.start(self.scope, self._errors)
            for node, _ in self._changing_pods.values():
                self.defer("kubelet", node, partial(self._start_kubelet, node))
            self._worker = self.clock.spawn(self._run_deferred(), "preview worker")
        await self.clock.settle()

    async def report_before_next_pass(self, boards: Collection[str]) -> None:
        """Run until the next pass of kube32's controllers, and have the boards report their status just before it."""
        await self._control_plane.report_before_next_pass(boards)

    async def settle(self, quiet_period: float = QUIET_PERIOD, until: Callable[[], bool] = _never) -> None:
        """Run until nothing has changed for `quiet_period` seconds, or longer if something is being waited for.

        Return early once `until` returns True. After `SETTLE_LIMIT`, clear `experiment.is_settled` and return.
        """
        self._changed_at = self.clock.now()
        deadline = self.clock.now() + SETTLE_LIMIT
        await self.catch_up()
        while not until() and self.clock.now() < self._changed_at + max(quiet_period, self._get_longest_wait()):
            if self.clock.now() >= deadline:
                self.experiment.is_settled = False
                self.warnings.add(Kind.NOT_SETTLED, "the cluster", limit=format_duration(SETTLE_LIMIT))
                return
            await self.clock.advance(STEP)

    def _get_longest_wait(self) -> float:
        waits = [self._min_ready_seconds + QUIET_PERIOD]
        # The scheduler holds other pods back for a while, even for a victim whose node has no kubelet.
        if any(self._errors.values()) or self.scheduler.cache.victims:
            waits.append(RETRY_PERIOD)
        waits += (seconds for node, seconds in self._changing_pods.values() if self.scope.has_kubelet(node))
        return max(waits)

    async def _stop(self) -> None:
        if self._worker is not None:
            self._worker.cancel()
            await asyncio.gather(self._worker, return_exceptions=True)
            self._worker = None
            await self._control_plane.stop()

    def defer(self, purpose: str, key: str, work: Callable[[], Awaitable[object]]) -> None:
        """Have the worker task do something that a store listener cannot, because it writes."""
        self._deferred[purpose, key] = work
        self._wake_worker.set()

    async def _run_deferred(self) -> None:
        while True:
            while self._deferred:
                await self._deferred.pop(next(iter(self._deferred)))()
            await self._wake_worker.wait()

    def _has_kubelet(self, node: str) -> bool:
        # Look up the scope on every call, because each trial replaces it.
        return self.scope.has_kubelet(node)

    async def _start_kubelet(self, node: str) -> None:
        if self._has_kubelet(node):
            await self._control_plane.start_kubelet(node)

    # Callbacks from the control plane

    def _answer_webhook(
        self, webhook: Webhook, request: AdmissionRequest, is_mutating: bool
    ) -> list[JsonObject] | None:
        return self.on_webhook(webhook, request, is_mutating)

    def _record_outage(self, backend: Backend) -> None:
        self.experiment.outages.add(backend.name)

    def _generate_name(self, group_resource: GroupResource, obj: JsonObject) -> str:
        """Name a pod after its workload and a sequence number, so that the names are reproducible."""
        if group_resource != PODS:
            return ""
        workload = find_workload(self.store, obj)
        namespace = workload.namespace
        prefix = obj["metadata"]["generateName"]
        if get_controller_of(obj) is not None:
            prefix = workload.name + ("-old-" if has_old_template(self.store, obj) else "-")
        numbers = self.experiment.next_numbers
        while True:
            name = f"{prefix}{numbers[namespace, prefix]}"
            if (namespace, name) not in self.reserved_names and self.store.get(PODS, f"{namespace}/{name}") is None:
                return name
            numbers[namespace, prefix] += 1

    def record(self, emit: Emit) -> None:
        self.experiment.log.record(emit)

    def repeat(self, emit: Emit, times: int, last_seen: float) -> None:
        """Do nothing, because a preview does not count Events."""

    def _observe_attempt(self, pod: JsonObject, info: PodInfo) -> None:
        self.experiment.log.observe_attempt(pod, info)

    def _observe_preemption(self, preemptor: PodInfo, victims: Sequence[JsonObject]) -> None:
        self.experiment.log.observe_preemption(preemptor, victims)

    def _observe(self, event: Event) -> None:
        stored = event.stored
        group_resource = stored.group_resource
        if group_resource == LEASES:
            return
        self.experiment.undo.setdefault((group_resource, stored.key), event.previous)
        if group_resource == EVENTS:
            obj = stored.get_object()
            if obj.get("type") == "Warning":
                self.experiment.log.observe_warning(obj)
                pod = self.store.get_by_uid(obj["involvedObject"].get("uid", ""))
                if obj.get("reason") == FAILED_SANDBOX and pod is not None:
                    self._track_pod(pod, is_gone=False)
            return
        if group_resource == NODES:
            spec = stored.get_object().get("spec")
            if event.previous is not None and event.previous.get_object().get("spec") == spec:
                # Ignore a change to a node's status alone. Kubelets send those periodically, so the copy would never
                # settle.
                return
        elif group_resource == PODS:
            self._observe_pod(event)
        elif group_resource[0] == "apps":
            spec = stored.get_object().get("spec") or {}
            self._min_ready_seconds = max(self._min_ready_seconds, spec.get("minReadySeconds", 0))
        self._changed_at = self.clock.now()
        if group_resource != PODS:
            self.loaded.active[group_resource][stored.key] = None

    def _observe_pod(self, event: Event) -> None:
        stored = event.stored
        pod = stored.get_object()
        experiment = self.experiment
        experiment.log.observe_pod(event)
        self._track_pod(stored, is_gone=event.type == "DELETED")
        owner = get_controller_of(pod)
        if event.type == "ADDED":
            self.on_pod_created(1)
            if is_indexed_pod(pod):
                self.loaded.indexed_pods[stored.key] = None
            if prefix := pod["metadata"].get("generateName") and stored.name.rstrip("0123456789"):
                experiment.next_numbers[stored.namespace, prefix] += 1
        elif event.type == "MODIFIED" and event.previous is not None:
            has_failed = pod["status"].get("phase") == "Failed" and not is_finished(event.previous.get_object())
            if has_failed and owner is not None and not stored.deleting:
                experiment.failed_pods[owner["uid"]] += 1
                experiment.log.note_failure(pod)
            time = get_taint_eviction_time(pod) if stored.uid in experiment.log.created else None
            # A pod that tolerates the taint for longer is no sign of a loop, because its rollout may still finish.
            if owner is not None and time and time - get_creation_time(pod) <= QUIET_PERIOD:
                experiment.eviction_times.setdefault(owner["uid"], set()).add(time)

    def _track_pod(self, stored: StoredObject, *, is_gone: bool) -> None:
        """Start the kubelet of a pod that has changed, and note whether the pod is still starting or stopping."""
        pod = stored.get_object()
        node = pod["spec"].get("nodeName")
        self._changing_pods.pop(stored.key, None)
        if not node:
            return
        self.defer("kubelet", node, partial(self._start_kubelet, node))
        if is_gone or self.store.get(NODES, node) is None:
            return
        is_blocked = _waits_for_a_change(pod) or self._lacks_sandbox(pod)
        is_steady = is_finished(pod) or self.scope.is_frozen(pod) or is_blocked
        if stored.deleting or not (is_steady or (is_ready(pod) and pod["spec"].get("restartPolicy") == "Always")):
            grace_period = pod["metadata"].get("deletionGracePeriodSeconds", 0)
            self._changing_pods[stored.key] = node, max(STARTUP_PERIOD, grace_period + QUIET_PERIOD)

    def _lacks_sandbox(self, pod: JsonObject) -> bool:
        """Return whether time alone cannot give a pod its sandbox, as on a node that has no free address."""
        warning = self.experiment.log.pod_warnings.get(pod["metadata"]["uid"], "")
        has_failed = warning.startswith(FAILED_SANDBOX) and not pod["status"].get("podIP")
        return has_failed and not self.store.count(CONTAINER_BEHAVIORS.group_resource)  # Their failures can end.


def _waits_for_a_change(pod: JsonObject) -> bool:
    """Return whether time alone cannot start a pod. Its kubelet retries within `QUIET_PERIOD` of a change."""
    reasons = {get_nested(item, "state.waiting.reason") for item in list_container_statuses(pod["status"])}
    return INSUFFICIENT_MEMORY in reasons or BUS_IN_USE in reasons or reasons == {CONFIG_ERROR}
