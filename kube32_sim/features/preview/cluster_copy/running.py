"""Run a temporary copy of a cluster until it settles, and undo experiments on it.

The cost must depend on the size of a change, not of the cluster. Controllers therefore ignore objects at rest until
those change, and a node gets a kubelet only once one of its pods changes.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import AUTOSCALERS, EVENTS, LEASES, NODES, PODS
from kube32_sim.apimachinery.meta import get_conditions, get_nested, set_condition
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating, list_container_statuses
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.client.manifests import Manifest
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.features.preview.cluster_copy.change_log import (
    ChangeLog,
    ObservedScheduler,
    Workload,
    find_workload,
    has_old_template,
    without_node,
)
from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlaneFactory, ControlPlaneSpec, RunScope
from kube32_sim.features.preview.cluster_copy.gaps import LoadedState
from kube32_sim.features.preview.cluster_copy.injection import UNKNOWN_WEBHOOK, repeat_injection
from kube32_sim.features.preview.cluster_copy.loading import StateLoader, find_start_time, is_indexed_pod
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.scheduling.profiles import DEFAULT_PROFILE, select_cluster_profile
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.scheduler.algorithms import create_algorithm
from kube32_sim.scheduler.cache import PodInfo, get_pod_key
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.objects import Event, StoredObject

MAX_PODS = 50_000  # new pods per preview; makes a huge replica count fail instead of hang
MAX_FAILED_PODS = 5  # per controller, which would otherwise replace pods that a kubelet rejects forever
MAX_RESTARTS = 3  # after which a container counts as crash-looping
# All durations are in simulated seconds.
SETTLE_LIMIT = 7200.0
STEP = 5.0
QUIET_PERIOD = 20.0  # without a change; longer than the interval of any controller
RETRY_PERIOD = 65.0  # longer than a controller's backoff after an error
STARTUP_PERIOD = 600.0  # for a pod to become ready or to stop; a Deployment's default progress deadline

_KINDS_BY_CONTROLLER = {  # Without an object of these kinds, the controller has no use for existing pods and nodes.
    "daemonset": ("DaemonSet",),
    "deployment": ("Deployment",),
    "disruption": ("PodDisruptionBudget",),
    "job": ("Job",),
    "replicaset": ("Deployment", "ReplicaSet"),
    "replicationcontroller": ("ReplicationController",),
    "statefulset": ("StatefulSet",),
}
_CLAIM_STATUS_FIELDS = ("resourceClaimStatuses", "extendedResourceClaimStatus")  # Controllers write these.

UNSETTLED_MESSAGE = f"the simulation did not settle within {format_duration(SETTLE_LIMIT)} of simulated time"


@dataclass(slots=True)
class Experiment:
    """The bookkeeping of a change to the copy or of one of its trials.

    Attributes:
        watched_pods: The keys of the pods that run their scripts. If there are any, nothing else runs.
        undo: The first version of each object that has changed, or None if it did not exist.
        notes: The objects to which each warning applies, by the text that precedes their names.
        failed_pods: The number of failed pods, by the UID of their controller, or by their key if it is absent.
        next_numbers: The number in the next generated pod name, by namespace and prefix.
        is_settled: No run has reached `SETTLE_LIMIT`.
    """

    log: ChangeLog
    failed_nodes: Collection[str] = ()
    watched_pods: Collection[str] = ()
    undo: dict[tuple[GroupResource, str], StoredObject | None] = field(default_factory=dict)
    notes: dict[str, dict[str, None]] = field(default_factory=lambda: defaultdict(dict))
    failed_pods: Counter[str] = field(default_factory=Counter)
    next_numbers: Counter[tuple[str, str]] = field(default_factory=Counter)
    is_settled: bool = True

    def note(self, text: str, subject: str) -> None:
        """Add a subject to the warning that starts with `text`."""
        self.notes[text][subject] = None

    def list_warnings(self) -> list[str]:
        return [f"{text} {format_names(subjects)}" for text, subjects in self.notes.items()]


class _PodLimits(KindHook):
    """Rejects new pods before they can keep a simulation busy forever."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource == PODS

    def prepare(self, write: Write) -> None:
        if write.old is not None:
            return
        experiment = self._cluster.experiment
        if len(experiment.log.created) >= self._cluster.max_pods:
            raise errors.bad_request(f"a preview is limited to {self._cluster.max_pods} pods")
        owner = get_controller_ref(write.obj) if "metadata" in write.obj else None
        if owner is not None and experiment.failed_pods[owner.get("uid", "")] >= MAX_FAILED_PODS:
            raise errors.bad_request(f"the preview stopped replacing pods after {MAX_FAILED_PODS} had failed")


class ClusterCopy:
    """A temporary cluster. Except in a trial that watches them, containers run no scripts, and only hooks finish.

    Attributes:
        hooks: The workloads whose pods run to completion.
        reserved_names: The (namespace, name) pairs that generated pod names must avoid.
        on_pod_created: Called with 1 for each new pod.
    """

    def __init__(
        self, state: ClusterState, profile: str, factory: ControlPlaneFactory, max_pods: int = MAX_PODS
    ) -> None:
        self.state = state
        self.profile = profile
        self.max_pods = max_pods
        self.cluster_profile = select_cluster_profile(state, profile)
        self.hooks: set[Workload] = set()
        self.reserved_names: set[tuple[str, str]] = set()
        self.on_pod_created: Callable[[int], object] = int
        self.scheduler = ObservedScheduler(create_algorithm(profile, state.scheduler_config), self._observe_attempt)
        spec = ControlPlaneSpec(
            profile=self.cluster_profile,
            scheduler=self.scheduler,
            binds_daemon_pods=profile == state.server_scheduler and not self.scheduler.algorithm.event_driven,
            is_simulator=bool(state.server_profile),
            start_time=find_start_time(state),
            pod_hook=_PodLimits(self),
            on_webhook=self._answer_webhook,
        )
        self._control_plane = factory(spec)
        self.registry = self._control_plane.registry
        self.client = self._control_plane.client
        self.store = self.registry.store
        self.clock = self.registry.clock
        self.loaded = LoadedState()
        self._experiments = [Experiment(ChangeLog(self.store, self.scheduler.algorithm))]
        self._worker: asyncio.Task[None] | None = None
        self._wake_worker = self.clock.new_signal()
        self._deferred: dict[tuple[str, str], Callable[[], Awaitable[object]]] = {}  # by purpose and object
        # The node of each pod that is starting or stopping, and the seconds that this may take, by key.
        self._changing_pods: dict[str, tuple[str, float]] = {}
        self._planned_kinds: set[str] = set()
        self._changed_at = self.clock.now()
        self._min_ready_seconds = 0
        self._errors: dict[str, dict[str, str]] = {}

    @property
    def experiment(self) -> Experiment:
        return self._experiments[-1]

    @property
    def is_upstream(self) -> bool:
        """Whether the controllers are those of Kubernetes rather than of kube32."""
        return self.cluster_profile != DEFAULT_PROFILE

    @property
    def requeues_standalone_pods(self) -> bool:
        """Whether a pod without a controller gets a new node after it is preempted or its node fails, as in Kestrel."""
        return self.profile == KestrelAlgorithm.name

    async def load(self, manifests: Sequence[Manifest]) -> None:
        """Load the state, and let the cluster finish what it was doing. `manifests` are not applied."""
        cache = self.scheduler.cache
        related = cache.model.related_kinds
        self.store.subscribe(cache.observe, related)
        self._planned_kinds = {manifest.kind for manifest in manifests}
        with pause_gc():
            self.loaded = await StateLoader(self._control_plane, self.state, upstream=self.is_upstream).load(
                manifests, cache
            )
        self.store.subscribe(cache.observe, [NODES, PODS], [NODES])
        self.store.subscribe(self._observe)
        self.registry.ids.name_override = self._generate_name
        self.reserved_names.update((pod["metadata"]["namespace"], pod["metadata"]["name"]) for pod in self.state.pods)
        for stored in self._list_active(PODS):
            if stored.owners or stored.deleting:  # Nothing waits for another pod to start.
                self._track_pod(stored, is_gone=False)
        await self.settle()

    async def close(self) -> None:
        await self._stop()
        await self._control_plane.close()

    def start_experiment(self, *, details: bool = False, limit: int = 0) -> Experiment:
        """Start new bookkeeping for the changes that follow. Unlike those of a trial, they are not undone."""
        previous = self.experiment
        log = ChangeLog(self.store, self.scheduler.algorithm, details, limit)
        self._experiments[-1] = Experiment(
            log, previous.failed_nodes, undo=previous.undo, next_numbers=previous.next_numbers
        )
        return self.experiment

    @asynccontextmanager
    async def trial(
        self, failed_nodes: Collection[str] = (), *, watched_pods: Collection[str] = ()
    ) -> AsyncIterator[Experiment]:
        """Run an experiment, and then restore every object. Trials can be nested.

        The kubelets of `failed_nodes` are silent, as if their machines had lost power. The pods with the keys
        `watched_pods` start from the beginning.
        """
        await self._stop()
        log = ChangeLog(self.store, self.scheduler.algorithm)
        experiment = Experiment(log, failed_nodes, watched_pods, next_numbers=self.experiment.next_numbers.copy())
        active = {group_resource: dict(keys) for group_resource, keys in self.loaded.active.items()}
        self._experiments.append(experiment)
        for key in watched_pods:
            if (stored := self.store.get(PODS, key)) is not None:
                pod = stored.copy()
                claims = {name: value for name, value in pod["status"].items() if name in _CLAIM_STATUS_FIELDS}
                await self.put(PODS, key, {**pod, "status": {"phase": "Pending", **claims}})
        await self.catch_up()  # The controllers must see the trial's changes as events.
        yield experiment
        await self._stop()
        # Give the undoing writes their own bookkeeping, so that they count for neither experiment.
        self._experiments[-1] = Experiment(replace(log, created={}, deleted={}, failed_creates={}, replacements={}))
        await self._restore(experiment.undo)
        self._experiments.pop()
        self.loaded.active = defaultdict(dict, active)
        self._deferred.clear()

    async def _restore(self, undo: dict[tuple[GroupResource, str], StoredObject | None]) -> None:
        # Boards come last and are always written, because a report includes only the pods with older revisions.
        versions = dict(undo)
        for (group_resource, _), old in undo.items():
            name = old.get_field_value("spec.nodeName") if old and group_resource == PODS else ""
            if (node := self.store.get(NODES, name)) and reports_free_resources(node.get_object()):
                versions.setdefault((NODES, name), node)
        for (group_resource, key), old in sorted(versions.items(), key=lambda item: item[0][0] == NODES):
            current = self.store.get(group_resource, key)
            if current is not None and (old is None or old.uid != current.uid):
                await self.store.delete(group_resource, key, lambda stored: None)
                current = None
            if old is not None:
                await self.put(group_resource, key, old.copy())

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

    async def add_running_pod(self, original: JsonObject, name: str, node: str) -> None:
        """Put a pod like `original` on a node, where it counts as ready."""
        uid = self.registry.ids.generate_uid()
        self.loaded.frozen_pods[uid] = node
        pod = build_twin(original)
        pod["metadata"]["name"] = name
        pod["spec"]["nodeName"] = node
        pod["status"] = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        await self.create_unchecked(PODS, pod, uid)

    def has_absent_controller(self, pod: JsonObject) -> bool:
        """Return whether a pod has a controller in the real cluster, but not in the copy."""
        return get_pod_key(pod) in self.loaded.unmanaged_pods and get_controller_ref(pod) is not None

    def list_controller_errors(self) -> dict[tuple[str, str], str]:
        """Return the errors that the controllers keep getting, by controller and key."""
        return {(name, key): message for name, by_key in self._errors.items() for key, message in by_key.items()}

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

    # Running

    async def catch_up(self) -> None:
        """Let the controllers and kubelets do what needs no time."""
        if self._worker is None:
            self._errors = {}
            scope = RunScope(
                list_active=self._list_active,
                list_indexed_pods=self._list_indexed_pods,
                is_frozen=self._is_frozen,
                needs_pods=self._needs_pods,
                may_reconcile=self._may_reconcile,
                monitors_nodes=bool(self.experiment.failed_nodes),
                runs_scripts=bool(self.experiment.watched_pods),
                events=self,
                errors=self._errors,
            )
            self._control_plane.start(scope)
            for node, _ in self._changing_pods.values():
                self._defer("kubelet", node, partial(self._start_kubelet, node))
            self._worker = self.clock.spawn(self._run_deferred(), "preview worker")
        await self.clock.settle()

    async def settle(self, quiet_period: float = QUIET_PERIOD, until: Callable[[], bool] = bool) -> None:
        """Run until nothing has changed for `quiet_period` seconds, or longer if something is being waited for.

        Return early once `until` returns True. After `SETTLE_LIMIT`, clear `experiment.is_settled` and return.
        """
        self._changed_at = self.clock.now()
        deadline = self.clock.now() + SETTLE_LIMIT
        await self.catch_up()
        while not until() and self.clock.now() < self._changed_at + max(quiet_period, self._get_longest_wait()):
            if self.clock.now() >= deadline:
                self.experiment.is_settled = False
                return
            await self.clock.advance(STEP)

    def _get_longest_wait(self) -> float:
        waits = [self._min_ready_seconds + QUIET_PERIOD]
        if any(self._errors.values()):
            waits.append(RETRY_PERIOD)
        waits += (seconds for node, seconds in self._changing_pods.values() if self.has_kubelet(node))
        return max(waits)

    async def _stop(self) -> None:
        if self._worker is not None:
            self._worker.cancel()
            await asyncio.gather(self._worker, return_exceptions=True)
            self._worker = None
            await self._control_plane.stop()

    def _defer(self, purpose: str, key: str, work: Callable[[], Awaitable[object]]) -> None:
        """Have the worker task do something that a store listener cannot, because it writes."""
        self._deferred[purpose, key] = work
        self._wake_worker.set()

    async def _run_deferred(self) -> None:
        while True:
            while self._deferred:
                await self._deferred.pop(next(iter(self._deferred)))()
            await self._wake_worker.wait()

    def has_kubelet(self, node: str) -> bool:
        return node not in self.loaded.down_nodes and node not in self.experiment.failed_nodes

    async def _start_kubelet(self, node: str) -> None:
        if self.has_kubelet(node):
            await self._control_plane.start_kubelet(node)

    # Standing in for what the real cluster has and the copy lacks

    async def _recreate(self, pod: JsonObject) -> None:
        key = get_pod_key(pod)
        self.experiment.failed_pods[key] += 1  # Something may delete every replacement at once.
        if self.store.get(PODS, key) is None and self.experiment.failed_pods[key] <= MAX_FAILED_PODS:
            await self.create_unchecked(PODS, build_twin(pod))

    async def _set_readiness_gates(self, key: str) -> None:
        if (stored := self.store.get(PODS, key)) is None:
            return
        pod = stored.copy()
        known = {condition["type"] for condition in get_conditions(pod)}
        gates = {gate["conditionType"] for gate in pod["spec"]["readinessGates"]} & self.loaded.working_gates - known
        for gate in sorted(gates):
            set_condition(pod["status"], {"type": gate, "status": "True"})
            self.experiment.note("assuming that a controller sets, as on the running pods, the readiness gate", gate)
        if gates:
            await self.put(PODS, key, pod)

    async def _touch(self, group_resource: GroupResource, key: str) -> None:
        if (stored := self.store.get(group_resource, key)) is not None:
            await self.put(group_resource, key, stored.copy())

    def _answer_webhook(self, name: str, request: AdmissionRequest, is_mutating: bool) -> list[JsonObject] | None:
        """Note that a webhook was not called, and return the JSON Patch that it presumably would have."""
        group_resource = request.resource_type.group_resource
        if request.subresource == "status" or group_resource in (EVENTS, LEASES):
            return None
        obj = request.obj or request.old or {}
        is_replica = group_resource == PODS and not request.subresource and get_controller_ref(obj) is not None
        workload = find_workload(self.store, obj) if is_replica else ("", "")
        subject = f"the pods of {workload[1]}" if is_replica else f"{request.resource_type.kind}/{request.name}"
        if name != UNKNOWN_WEBHOOK:
            self.experiment.note(f'admission webhook "{name}" was not called, and may change or reject', subject)
        sample = self.loaded.samples.get(workload)
        if sample is None or not is_mutating or request.old is not None:
            return None
        spec = repeat_injection(sample, obj["spec"], is_pinned=is_tied_to_node(obj))
        if spec == obj["spec"]:
            return None
        self.experiment.note("assuming that admission adds the same as to the running pods to", subject)
        return [{"op": "replace", "path": "/spec", "value": spec}]

    # What the control plane asks and reports

    def _needs_pods(self, controller: str) -> bool:
        kinds = _KINDS_BY_CONTROLLER.get(controller, ())
        return not kinds or any(
            kind in self._planned_kinds or self.store.count(SCHEDULING_KINDS[kind]) for kind in kinds
        )

    def _may_reconcile(self, controller: str, key: str) -> bool:
        has_failed = key in self.experiment.failed_nodes
        if controller == "node-lifecycle":  # Most nodes have no kubelet, and therefore send no heartbeats.
            return has_failed
        if controller == "node-taint":
            return has_failed or key not in self.loaded.unhealthy_nodes
        if controller == "garbage-collector":  # An owner that was not loaded still exists.
            stored = self.store.get_by_uid(key)
            return stored is None or stored.deleting or self.loaded.unknown_owners.isdisjoint(stored.owners)
        return (controller, *key.split("/")[:2]) not in self.loaded.paused_workloads

    def _list_active(self, group_resource: GroupResource) -> Iterator[StoredObject]:
        for key in list(self.loaded.active[group_resource]):
            if (stored := self.store.get(group_resource, key)) is not None:
                yield stored

    def _list_indexed_pods(self) -> Iterator[StoredObject]:
        for key in self.loaded.indexed_pods:
            if (stored := self.store.get(PODS, key)) is not None:
                yield stored

    def _is_frozen(self, pod: JsonObject) -> bool:
        if watched := self.experiment.watched_pods:
            return get_pod_key(pod) not in watched or _keeps_failing(pod)
        if is_terminating(pod):
            return pod["metadata"]["uid"] in self.loaded.stuck_pods
        if _keeps_failing(pod):  # The simulation would never settle.
            return True
        # kube32 moves a pod without changing its UID, and the pod must then start on its new node.
        if self.loaded.frozen_pods.get(pod["metadata"]["uid"]) == pod["spec"].get("nodeName", ""):
            return True
        # Nobody knows when a task will finish, so it keeps its resources.
        is_running_task = pod["status"].get("phase") == "Running" and pod["spec"].get("restartPolicy") != "Always"
        return is_running_task and find_workload(self.store, pod) not in self.hooks

    def _generate_name(self, group_resource: GroupResource, obj: JsonObject) -> str:
        """Name a pod after its workload and a sequence number, so that the names are reproducible."""
        if group_resource != PODS:
            return ""
        namespace, workload = find_workload(self.store, obj)
        prefix = obj["metadata"]["generateName"]
        if get_controller_ref(obj) is not None:
            prefix = workload.partition("/")[2] + ("-old-" if has_old_template(self.store, obj) else "-")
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

    def _observe(self, event: Event) -> None:
        stored = event.stored
        group_resource = stored.group_resource
        if group_resource == LEASES:
            return
        self.experiment.undo.setdefault((group_resource, stored.key), event.previous)
        if group_resource == EVENTS:
            obj = stored.get_object()
            if obj.get("type") == "Warning":
                uid = obj["involvedObject"].get("uid", "")
                self.experiment.log.pod_warnings[uid] = f"{obj.get('reason')}: {obj.get('message')}"
            return
        if group_resource == NODES:
            spec = stored.get_object().get("spec")
            if event.previous is not None and event.previous.get_object().get("spec") == spec:
                return  # Kubelets report their status forever.
        elif group_resource == PODS:
            self._observe_pod(event)
        elif group_resource[0] == "apps":
            spec = stored.get_object().get("spec") or {}
            self._min_ready_seconds = max(self._min_ready_seconds, spec.get("minReadySeconds", 0))
            self._wake_autoscalers(stored)
        self._changed_at = self.clock.now()
        if group_resource != PODS:
            self.loaded.active[group_resource][stored.key] = None

    def list_autoscalers(self, workload: Workload) -> list[StoredObject]:
        namespace, name = workload
        autoscalers = self.store.list(AUTOSCALERS, namespace)
        return [item for item in autoscalers if get_scale_target(item.get_object()) == name]

    def _wake_autoscalers(self, stored: StoredObject) -> None:
        """Have the idle autoscalers of a changed workload look at it. Real ones poll, but those at rest here do not."""
        kind = self.registry.table.get_by_group_resource(stored.group_resource).kind
        for autoscaler in self.list_autoscalers((stored.namespace, f"{kind}/{stored.name}")):
            if autoscaler.key not in self.loaded.active[AUTOSCALERS]:
                self._defer("autoscaler", autoscaler.key, partial(self._touch, AUTOSCALERS, autoscaler.key))

    def _observe_pod(self, event: Event) -> None:
        stored = event.stored
        pod = stored.get_object()
        experiment = self.experiment
        experiment.log.observe_pod(event)
        self._track_pod(stored, is_gone=event.type == "DELETED")
        owner = get_controller_ref(pod)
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
            is_started = stored.uid not in self.loaded.frozen_pods and pod["status"].get("phase") == "Running"
            if is_started and pod["spec"].get("readinessGates"):
                self._defer("gates", stored.key, partial(self._set_readiness_gates, stored.key))
        elif owner is None:
            is_displaced = (
                stored.uid in experiment.log.preemptors or pod["spec"].get("nodeName") in experiment.failed_nodes
            )
            if is_displaced and self.requeues_standalone_pods:
                self._defer("replacement", stored.key, partial(self._recreate, pod))
        elif self.has_absent_controller(pod) and not is_tied_to_node(pod):
            self._defer("replacement", stored.key, partial(self._recreate, pod))
            experiment.note("assuming that deleted pods are replaced by", f"{owner['kind']}/{owner['name']}")

    def _track_pod(self, stored: StoredObject, *, is_gone: bool) -> None:
        """Start the kubelet of a pod that has changed, and note whether the pod is still starting or stopping."""
        pod = stored.get_object()
        node = pod["spec"].get("nodeName")
        self._changing_pods.pop(stored.key, None)
        if not node:
            return
        self._defer("kubelet", node, partial(self._start_kubelet, node))
        if is_gone or self.store.get(NODES, node) is None:
            return
        is_steady = is_finished(pod) or self._is_frozen(pod)
        if stored.deleting or not (is_steady or (is_ready(pod) and pod["spec"].get("restartPolicy") == "Always")):
            grace_period = pod["metadata"].get("deletionGracePeriodSeconds", 0)
            self._changing_pods[stored.key] = node, max(STARTUP_PERIOD, grace_period + QUIET_PERIOD)


def build_twin(pod: JsonObject) -> JsonObject:
    """Return a pod as its controller would create it again: pending, and without a node."""
    kept = ("name", "namespace", "labels", "annotations", "ownerReferences")
    metadata = {name: value for name, value in pod["metadata"].items() if name in kept}
    return {"metadata": metadata, "spec": without_node(pod)["spec"], "status": {"phase": "Pending"}}


def get_scale_target(autoscaler: JsonObject) -> str:
    """Return the kind and name of an autoscaler's workload, such as `Deployment/web`."""
    return f"{get_nested(autoscaler, 'spec.scaleTargetRef.kind')}/{get_nested(autoscaler, 'spec.scaleTargetRef.name')}"


def _keeps_failing(pod: JsonObject) -> bool:
    """Return whether a container is waiting to retry a failed pull, or to restart after repeated exits."""
    for container in list_container_statuses(pod["status"]):
        reason = get_nested(container, "state.waiting.reason")
        if reason == "ImagePullBackOff" or (reason and container.get("restartCount", 0) >= MAX_RESTARTS):
            return True
    return False


@asynccontextmanager
async def open_copy(
    state: ClusterState,
    profile: str,
    factory: ControlPlaneFactory,
    manifests: Sequence[Manifest] = (),
    max_pods: int = MAX_PODS,
) -> AsyncIterator[ClusterCopy]:
    """Yield a settled copy of a cluster that is ready for applying `manifests`."""
    cluster = ClusterCopy(state, profile, factory, max_pods)
    try:
        await cluster.load(manifests)
        yield cluster
    finally:
        await cluster.close()
