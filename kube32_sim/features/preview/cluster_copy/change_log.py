"""Record the pods that a simulation creates and deletes, and the scheduler's reasons for each decision."""

from collections import defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from kube32_controllers.upstream.deployment.replica_sets import strip_hash_label

from kube32_sim.apimachinery.group_resources import DEPLOYMENTS
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.features.preview.results import NodeResult, Workload
from kube32_sim.features.preview.scheduling.node_results import NodeEvaluator, PluginEvaluator
from kube32_sim.kubelet.runtime.unsimulated import parse_start_notice
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.scheduler.interface import Decision, SchedulingAlgorithm
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject


def without_node(pod: JsonObject) -> JsonObject:
    return {**pod, "spec": {name: value for name, value in pod["spec"].items() if name != "nodeName"}}


def find_workload(store: Store, pod: JsonObject) -> Workload:
    """Return the Deployment or other workload that controls a pod, or the pod itself."""
    metadata = pod["metadata"]
    reference = get_controller_of(pod)
    if reference is None:
        return Workload(metadata["namespace"], f"Pod/{metadata.get('name', '')}")
    return find_owner_workload(store, metadata["namespace"], reference)


def find_owner_workload(store: Store, namespace: str, reference: JsonObject) -> Workload:
    """Return the workload that a reference names, or the controller of that workload if it is a ReplicaSet."""
    if reference["kind"] == "ReplicaSet" and (replica_set := store.get_by_uid(reference["uid"])):
        reference = get_controller_of(replica_set.get_object()) or reference
    return Workload(namespace, f"{reference['kind']}/{reference['name']}")


def has_old_template(store: Store, pod: JsonObject) -> bool:
    """Return whether a pod belongs to a ReplicaSet that its Deployment is replacing."""
    reference = get_controller_of(pod)
    replica_set = store.get_by_uid(reference["uid"]) if reference and reference["kind"] == "ReplicaSet" else None
    deployment = store.get_by_uid(replica_set.owners[0]) if replica_set and replica_set.owners else None
    if replica_set is None or deployment is None or deployment.group_resource != DEPLOYMENTS:
        return False
    spec = deployment.get_object()["spec"]
    template = strip_hash_label(replica_set.get_object()["spec"]["template"])
    return not spec.get("paused") and template != strip_hash_label(spec["template"])


def list_workload_pods(store: Store, owner: StoredObject) -> list[StoredObject]:
    """Return the pods that a workload owns directly or through ReplicaSets, by name. A pod is its own workload."""
    if owner.group_resource == PODS.group_resource:
        return [owner]
    owned = [item for item in store.list_by_owner(owner.uid) if item.group_resource[1] in ("pods", "replicasets")]
    # In kube32 0.2.0, a Deployment owns each pod in both ways.
    pods = {pod.key: pod for item in owned for pod in list_workload_pods(store, item)}
    return [pods[key] for key in sorted(pods)]


@dataclass(slots=True)
class SchedulingRecord:
    """The details of the decision that gave a pod its node. `victims` holds the pods that were in its way."""

    node: str
    score: int | None
    message: str
    tied: tuple[str, ...] = ()
    node_results: tuple[NodeResult, ...] = ()
    omitted: int = 0
    victims: Sequence[JsonObject] = ()


@dataclass(slots=True)
class PodRecord:
    """A new pod. `admitted` is the pod as it was created, without the node that the scheduler chose."""

    admitted: JsonObject
    latest: StoredObject
    workload: Workload
    is_outdated: bool
    is_deleted: bool = False


@dataclass(slots=True)
class ChangeLog:
    """What has happened to pods since the log was created. Pods are identified by UID.

    Attributes:
        details: Record the result of every node, or of the best `limit` nodes if that is not 0.
        created: The new pods, in order.
        deleted: The pods whose deletion has started, in order.
        already_ended: Those of them that had finished or were terminating anyway.
        refusals: The first reason why each standalone pod got no node, if pods are scheduled on creation.
        preemptors: The `namespace/name` of the pod that preempted each victim.
        chains: The victims of each pod that started a chain of preemptions, by UID and in order. A chain continues
            when the replacement of a victim preempts another pod.
        replacements: The pod that replaces each victim or failed pod.
        failed_creates: The event of each controller whose latest attempt to create a pod or claim failed.
        denied_by_quota: The workloads to which a quota denied a pod.
        delayed_by_quota: The workloads that created a pod after a quota had denied one.
        pod_warnings: The latest Warning event about each pod from its kubelet or from the attach/detach controller.
        start_assumptions: What the kubelet has assumed in order to start each pod.
    """

    store: Store
    algorithm: SchedulingAlgorithm
    details: bool = False
    limit: int = 0
    created: dict[str, PodRecord] = field(default_factory=dict)
    deleted: dict[str, JsonObject] = field(default_factory=dict)
    already_ended: set[str] = field(default_factory=set)
    decisions: dict[str, SchedulingRecord] = field(default_factory=dict)
    refusals: dict[str, SchedulingRecord] = field(default_factory=dict)
    preemptors: dict[str, str] = field(default_factory=dict)
    chains: dict[str, dict[str, JsonObject]] = field(default_factory=dict)
    replacements: dict[str, str] = field(default_factory=dict)
    failed_creates: dict[str, Emit] = field(default_factory=dict)
    denied_by_quota: set[Workload] = field(default_factory=set)
    delayed_by_quota: dict[Workload, None] = field(default_factory=dict)
    pod_warnings: dict[str, str] = field(default_factory=dict)
    start_assumptions: dict[str, list[str]] = field(default_factory=dict)
    _attempted: set[str] = field(default_factory=set)
    # This maps each victim and each replacement to the pod that started its chain.
    _initiators: dict[str, str] = field(default_factory=dict)
    _unreplaced: dict[Workload, deque[str]] = field(default_factory=lambda: defaultdict(deque))
    _evaluator: NodeEvaluator | None = None

    def record(self, emit: Emit) -> None:
        """Handle an event of a controller."""
        if emit.reason == "FailedAttachVolume":
            self.pod_warnings[emit.involved_object.get("uid", "")] = f"{emit.reason}: {emit.message}"
        if emit.reason != "FailedCreate":
            return
        owner = emit.involved_object
        self.failed_creates[owner.get("uid", "")] = emit
        if emit.is_quota_denial:
            self.denied_by_quota.add(find_owner_workload(self.store, owner["namespace"], owner))

    def observe_warning(self, event: JsonObject) -> None:
        """Handle a Warning event of a kubelet."""
        uid = event["involvedObject"].get("uid", "")
        if assumption := parse_start_notice(event.get("message") or ""):
            self.start_assumptions.setdefault(uid, []).append(assumption)
        else:
            self.pod_warnings[uid] = f"{event.get('reason')}: {event.get('message')}"

    def observe_pod(self, event: Event) -> None:
        stored = event.stored
        if event.type == "ADDED":
            self._add(stored)
            return
        is_deleted = event.type == "DELETED" or stored.deleting
        if is_deleted and stored.uid not in self.deleted:
            self.deleted[stored.uid] = stored.get_object()
            if not is_active((event.previous or stored).get_object()):
                self.already_ended.add(stored.uid)
        if record := self.created.get(stored.uid):
            record.latest = stored
            record.is_deleted = is_deleted

    def note_failure(self, pod: JsonObject) -> None:
        """Let a failed pod stand for the pods with which its controller replaces it."""
        self._unreplaced[find_workload(self.store, pod)].append(pod["metadata"]["uid"])

    def _add(self, stored: StoredObject) -> None:
        pod = stored.get_object()
        # The kube32 and Kestrel schedulers choose a node while the pod is being created. Remove it, so that the record
        # shows the pod as its creator submitted it.
        if stored.uid in self._attempted:
            pod = without_node(pod)
        workload = find_workload(self.store, pod)
        self.created[stored.uid] = PodRecord(pod, stored, workload, has_old_template(self.store, pod))
        if victims := self._unreplaced.get(workload):
            replaced = victims.popleft()
            self.replacements[replaced] = stored.uid
            self._initiators[stored.uid] = self._initiators.get(replaced, replaced)
        for owner in stored.owners:
            if (failure := self.failed_creates.pop(owner, None)) and failure.is_quota_denial:
                self.delayed_by_quota[workload] = None

    def observe_attempt(self, pod: JsonObject, info: PodInfo) -> None:
        """Record the decision that the scheduler is about to make."""
        is_first = info.uid not in self._attempted
        self._attempted.add(info.uid)
        earlier = self.decisions.get(info.uid)
        if earlier is not None and earlier.victims:
            # The pod comes back to the scheduler once its victims are gone. Keep the earlier decision, because it names
            # the victims.
            return
        decision = self.algorithm.schedule(info)
        if not decision.node and not decision.victims:
            # The kube32 scheduler tells the client why a standalone pod does not fit when the pod is created. Record
            # that first reason, because boards report different free amounts once the earlier pods have started.
            if is_first and self.algorithm.binds_on_creation and get_controller_of(pod) is None:
                self.refusals[info.uid] = self.evaluate(info, Decision(None, decision.message))
            return
        record = self.evaluate(info, decision)
        # A pod that is still waiting loses only its nomination, and is not evicted.
        waiting = self.algorithm.cache.waiting
        victims = (self.store.get(PODS.group_resource, key) for key in decision.victims if key not in waiting)
        record.victims = [victim.get_object() for victim in victims if victim is not None]
        self.decisions[info.uid] = record

    def observe_preemption(self, preemptor: PodInfo, victims: Sequence[JsonObject]) -> None:
        """Record the pods that the scheduler is about to evict, which can differ from those of its first decision."""
        initiator = self._initiators.get(preemptor.uid, preemptor.uid)
        for victim in victims:
            uid = victim["metadata"]["uid"]
            if uid in self.preemptors:
                continue  # The scheduler is retrying a deletion that failed.
            self.preemptors[uid] = preemptor.key
            self._unreplaced[find_workload(self.store, victim)].append(uid)
            # A victim also stands for its replacements, so a chain that evicts those too lists only the victim.
            if self._initiators.get(uid) != initiator:
                self._initiators[uid] = initiator
                self.chains.setdefault(initiator, {})[uid] = victim

    def evaluate(self, info: PodInfo, decision: Decision) -> SchedulingRecord:
        """Describe a decision, including the result of each node in the scheduler's current state."""
        spec = decision.spec or self.algorithm.build_checked_spec(info)
        node, score = decision.node or decision.nominated, decision.score
        record = SchedulingRecord(node, score, decision.message)
        if score is not None and len(tied := self.algorithm.list_nodes_with_score(spec, score)) > 1:
            record.tied = tuple(tied)
        if self.details and not self.algorithm.find_unsupported_reason(info):
            if self._evaluator is None:
                create_evaluator = PluginEvaluator if self.algorithm.has_plugin_filters else NodeEvaluator
                self._evaluator = create_evaluator(self.algorithm)
            record.node_results = self._evaluator.evaluate(spec, node, self.limit)
            record.omitted = len(self.algorithm.cache.table.nodes) - len(record.node_results)
        return record
