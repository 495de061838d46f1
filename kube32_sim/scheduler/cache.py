"""The scheduler cache: nodes, the pods assigned to them, and pending pods.

The cache subtracts each assigned pod's requests from its node's allocatable resources. A board reports its free
resources as allocatable, so the cache adds back the usage of pods that the latest report already includes, to avoid
counting them twice. A nominated pod counts as assigned to its node.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from typing import Any, NamedTuple, Protocol

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import find_condition, get_controller_of, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.apis.core.node_state import has_simulated_kubelet, list_constant_resources, reports_free_resources
from kube32_sim.apis.core.pod.state import (
    SCHEDULER_NAMES,
    is_finished,
    is_pending_or_waiting,
    is_terminating,
    list_container_statuses,
)
from kube32_sim.apis.kube32.inventory import Inventory
from kube32_sim.apis.kube32.local_claims import find_mounted_claim
from kube32_sim.apis.sim.annotations import Preemption, get_preemption
from kube32_sim.kestrel.bindings import Bindings, Pod
from kube32_sim.kestrel.models import ZONE, Amounts, Node, PodSpec, Taint
from kube32_sim.kestrel.policies import SchedulingPolicy
from kube32_sim.kestrel.selection import NodePicker
from kube32_sim.storage.objects import Event, StoredObject

UNCOUNTABLE_REASON = "node(s) had a pod whose requests Kestrel cannot count ({})"
HOSTNAME_LABEL = "kubernetes.io/hostname"
ZONE_LABEL = "topology.kubernetes.io/zone"
MAX_CACHED_CHECKS = 128


class UnsupportedTerm(Protocol):
    """An anti-affinity term that the algorithm cannot evaluate."""

    @property
    def problems(self) -> Iterable[object]: ...
    def may_select(self, pod: JsonObject, /) -> bool: ...


@dataclass(frozen=True, slots=True)
class PodRequirements:
    """A pod's scheduling requirements.

    Attributes:
        spec: Input of the algorithm.
        usage: Amounts that a board deducts from its report while the pod runs.
        uncountable_field: Field that makes the pod's resource usage unknown. If set, its node accepts no more pods.
        unsupported_terms: Anti-affinity terms that are missing from `spec`.
        ordinary_spec: Replaces `spec` on nodes that are not boards, where the pod may reserve more memory.
    """

    spec: PodSpec
    usage: Amounts
    uncountable_field: str = ""
    unsupported_terms: tuple[UnsupportedTerm, ...] = ()
    ordinary_spec: PodSpec | None = None


@dataclass(slots=True, kw_only=True)
class PodInfo:
    """One revision of a pod.

    Attributes:
        order: Sort key in the scheduling queue: priority, creation time, arrival. A requeued victim precedes the other
            pods of its priority, and has its `seq` in place of its arrival.
        unsettled: The pod is Pending or has a waiting container, so no node report includes it.
        message: Message of the PodScheduled condition of a pending pod.
        started: `status.startTime`, or "".
        preemption: The pod's latest preemption, if the algorithm places its victims again.
        seq: Sequence number of the pod's nomination or first binding, or 0. Preemption prefers newer victims.
        assumed: The pod counts on `node`, but is not bound yet.
        is_preemptor: The pod is nominated, or has been bound since then and its kubelet has not tried it yet.
        lacks_config: It waits for a ConfigMap or Secret. This is set only if the model counts charges.
        claim: The name of the claim that it mounts. This is set only if the model binds local claims.
    """

    key: str
    uid: str
    order: tuple[int, str, int]
    generation: int | None
    revision: int
    node: str
    nominated: str
    requirements: PodRequirements
    unsettled: bool
    pending: bool
    terminating: bool
    message: str
    started: str
    has_controller: bool = False
    preemption: Preemption | None = None
    seq: int = 0
    assumed: bool = False
    is_preemptor: bool = False
    lacks_config: bool = False
    claim: str | None = None

    @property
    def attempt_key(self) -> tuple[str, int | None]:
        """The (UID, generation) key under which retries are counted. A spec change starts a new count."""
        return self.uid, self.generation

    @property
    def progress(self) -> tuple[bool, ...]:
        """The states that decide whether the pod holds memory on its board, or could take some."""
        return self.unsettled, self.terminating, self.is_preemptor, self.lacks_config

    @property
    def is_requeued(self) -> bool:
        """Whether the pod is a victim that has left its node and waits for another."""
        return self.pending and self.preemption is not None

    @property
    def is_newly_requeued(self) -> bool:
        """Whether the pod is a requeued victim that has not been reported as unschedulable yet."""
        return self.is_requeued and not self.message


class BoardHardware(NamedTuple):
    """What the annotations of a Node say about its peripherals and its storage. Sizes are in bytes.

    Attributes:
        inventory: Its free peripherals and its wiring, or None if its report of them is malformed.
        medium: The kind of storage on which it keeps claims, or None if it reports none, as before 0.2.0.
        free_storage: What no file takes. A claim that is still empty does not lower it.
    """

    inventory: Inventory | None
    medium: str | None
    storage: int
    free_storage: int


@dataclass(slots=True)
class NodeInfo:
    """A node as its kubelet last reported it, before the scheduler subtracts the requests of any pod.

    Attributes:
        constant_indexes: The positions in `Amounts` of the resources from which even a board subtracts no pods.
        changed_pods: The reported usage of the pods that have changed or left since the report included them, by key.
        is_simulated: The simulator runs its kubelet.
        hardware: Its peripherals and storage, if the model reads them.
    """

    node: Node
    revision: int = 0
    reports_free_resources: bool = False
    constant_indexes: tuple[int, ...] = ()
    changed_pods: dict[str, Amounts] = field(default_factory=dict)
    is_simulated: bool = False
    hardware: BoardHardware | None = None

    def accounts_for(self, pod: PodInfo) -> bool:
        """Return whether the pod's usage is already subtracted from the allocatable amounts that the node reported."""
        return self.reports_free_resources and not pod.unsettled and pod.revision <= self.revision

    def is_edit_of(self, old: NodeInfo) -> bool:
        """Return whether this later revision changes labels or taints but no amounts, and so is not a new report."""
        return self.revision > old.revision and self.node.free == old.node.free and self.node != old.node

    def get_reported_usage(self, pod: PodInfo) -> Amounts:
        """Return the amounts that the node has subtracted for a pod that it accounts for."""
        usage = pod.requirements.usage
        if not self.constant_indexes:
            return usage
        return tuple(0 if index in self.constant_indexes else amount for index, amount in enumerate(usage))


@dataclass(frozen=True, slots=True)
class ResourceModel:
    """Conversion of API objects to the records that an algorithm evaluates.

    Attributes:
        resources: Kubernetes resource names, in the order of every `Amounts` tuple. Internal amounts may follow,
            whose resources only `policy.fitted` names.
        read_pod: Returns a Pod's requirements. Also receives its previous record if the generation is unchanged.
        schedules_all_pods: Schedule pods regardless of their `spec.schedulerName` and `spec.schedulingGates`.
        scheduler_names: Otherwise, the values of `spec.schedulerName` to schedule.
        capacity_is_allocatable: Scores are relative to allocatable, so crediting a pod also raises the capacity.
        remembers_reported_pods: Keep crediting a pod that changes or leaves, until its board reports again. Otherwise
            the board looks fuller than it is for that long, and a preemption would evict more pods than it needs.
        requeues_victims: A preempted pod without a controller is placed again.
        counts_charges: Decisions depend on which pods hold memory on a board, and which wait for it.
        binds_local_claims: A claim belongs to the node of its first pod. `related_kinds` must then include claims.
        read_hardware: Returns a Node's peripherals and storage, if decisions depend on them.
        read_reserved_storage: Returns the node on which a related object reserves storage and the size, or None.
        load_order: Sort key that recovers the binding order of stored pods, if the order matters.
        related_kinds: The kinds besides Node and Pod that the algorithm reads.
        constant_resources: The resources from which no node is taken to subtract its pods. A node's annotations
            can add others.
    """

    policy: SchedulingPolicy
    resources: tuple[str, ...]
    read_node: Callable[[JsonObject], Node]
    read_pod: Callable[[JsonObject, PodInfo | None], PodRequirements]
    schedules_all_pods: bool = False
    scheduler_names: frozenset[str] = SCHEDULER_NAMES
    capacity_is_allocatable: bool = False
    remembers_reported_pods: bool = False
    requeues_victims: bool = False
    counts_charges: bool = False
    binds_local_claims: bool = False
    read_hardware: Callable[[JsonObject], BoardHardware] | None = None
    read_reserved_storage: Callable[[JsonObject], tuple[str, int] | None] | None = None
    load_order: Callable[[JsonObject], tuple[str, int, str]] | None = None
    related_kinds: Mapping[GroupResource, str] = field(default_factory=dict)
    constant_resources: tuple[str, ...] = ()


def needs_scheduling(
    pod: JsonObject, schedules_all_pods: bool = False, scheduler_names: frozenset[str] = SCHEDULER_NAMES
) -> bool:
    """Return whether the pod is waiting for this scheduler to assign a node."""
    spec = pod.get("spec") or {}
    return (
        not spec.get("nodeName")
        and (schedules_all_pods or not spec.get("schedulingGates"))
        and (schedules_all_pods or spec.get("schedulerName", "") in scheduler_names)
        and "deletionTimestamp" not in pod["metadata"]
        and not is_finished(pod)
    )


def get_scheduled_condition(pod: JsonObject) -> JsonObject:
    """Return the pod's PodScheduled condition, or an empty dict."""
    return find_condition(pod, "PodScheduled")


def _lacks_config(status: JsonObject) -> bool:
    reasons = (get_nested(item, "state.waiting.reason") for item in list_container_statuses(status))
    return "CreateContainerConfigError" in reasons


class SchedulerCache:
    """Cluster state for scheduling. Attributes are read-only for callers, with one exception.

    Kestrel's `BoardMemory` overwrites the held memory in `node.free` of the simulated boards in `table`. It derives
    those amounts from the pods on demand, so its writes do not increase `position`, and a rollback does not undo them.

    Attributes:
        table: Nodes with their remaining resources.
        waiting: Pending pods by key.
        victims: The preempted pods that are stopping in order to be requeued, or have just been requeued, by key.
        preemptors: The pods for which `PodInfo.is_preemptor` is true, by key.
        unsupported: Bound pods that have unsupported anti-affinity terms, by key.
        priorities: Number of assigned pods by priority.
        position: Increases with every change that can affect a decision. A rollback restores it.
        object_versions: By related kind, a number that increases with every change, including a rollback.
    """

    def __init__(self, model: ResourceModel) -> None:
        self.model = model
        self.bindings = Bindings(model.policy)
        self.table = self.bindings.table
        self.picker = NodePicker(self.table)
        self.pods: dict[str, PodInfo] = {}
        self.waiting: dict[str, PodInfo] = {}
        self.victims: dict[str, PodInfo] = {}
        self.preemptors: dict[str, PodInfo] = {}
        self.unsupported: dict[str, PodInfo] = {}
        self.priorities: Counter[int] = Counter()
        self.position = 0
        self.object_versions: Counter[str] = Counter()
        self._nodes: dict[str, NodeInfo] = {}
        self._assigned: dict[str, dict[str, PodInfo]] = {}
        self._outdated: set[str] = set()  # Boards whose next report will include more pods.
        self._domains: dict[str, dict[str | None, list[str]]] = {}
        self._objects: dict[tuple[str, str], dict[str, JsonObject]] = {}
        self._claims: dict[str, dict[str, int]] = {}  # the size of each claim by node and key
        self._checks: dict[Hashable, tuple[dict[str, Any], int]] = BoundedDict(MAX_CACHED_CHECKS)  # with their position
        self._sequence = count(1)
        self._incoming: PodInfo | None = None
        self._last_deleted: PodInfo | None = None
        self._undo: list[Callable[[], object]] | None = None

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Roll back all changes when the block exits. Blocks may nest, but must not await."""
        outer = self._undo
        position = self.position
        undo = self._undo = list[Callable[[], object]]()
        try:
            yield
        finally:
            self._undo = None
            for step in reversed(undo):
                step()
            self._undo = outer
            self.position = position

    @contextmanager
    def checkpoint(self) -> Iterator[None]:
        """Restore the current records after a block, which may await, but must put back the stored pods and nodes.

        The objects are not enough, because a record also depends on earlier events. For example, a pod that was
        deleted would return with a new `seq`, and so be the first victim of a preemption.
        """
        pods = dict(self.pods)
        nodes = [replace(info, changed_pods=dict(info.changed_pods)) for info in self._nodes.values()]
        yield
        for key, pod in pods.items():
            if self.pods.get(key) is not pod:
                self.drop_pod(key)  # Otherwise, the pod's binding would keep its current `seq`.
                self._set_pod(key, pod)
        for info in nodes:
            if self._nodes.get(info.node.name) != info:
                self.set_node(info)

    @property
    def in_transaction(self) -> bool:
        return self._undo is not None

    def on_rollback(self, undo: Callable[..., object], *args: Any) -> None:
        """Call `undo(*args)` when the current transaction ends, if there is one."""
        if self._undo is not None:
            self._undo.append(partial(undo, *args))

    def take_sequence_number(self) -> int:
        """Return a number that is above the arrival of every cached pod, and below that of every later one."""
        return next(self._sequence)

    def new_pod(self, spec: PodSpec) -> Pod:
        """Create a hypothetical, unbound pod for `assume` or for a preemption search."""
        seq = next(self._sequence)
        return Pod(str(seq), spec, self.bindings.affinity.get_info(spec), seq)

    def assume(self, pod: Pod, node: str) -> None:
        """Count a pod on a node without running any filter."""
        self._bind(pod, node)
        self.on_rollback(self._unbind, pod)

    def forget(self, pod: Pod) -> None:
        """Release the resources of an assigned or assumed pod."""
        assert pod.node is not None
        self.on_rollback(self._bind, pod, pod.node.name)
        self._unbind(pod)

    def restrict_node(self, name: str, reason: str, taints: tuple[Taint, ...]) -> None:
        """Override a node's taints and its reason for rejecting all pods ("" for none)."""
        node = self.table.nodes[name]
        self.on_rollback(self.restrict_node, name, node.unschedulable_reason, node.taints)
        self.table.unschedulable_counts[node.unschedulable_reason] -= bool(node.unschedulable_reason)
        self.table.unschedulable_counts[reason] += bool(reason)
        node.unschedulable_reason = reason
        node.taints = taints
        self.table.mark_changed(name)
        self.position += 1

    def load(self, nodes: Iterable[StoredObject], pods: Iterable[StoredObject]) -> None:
        """Add stored Nodes and Pods to the cache. Pods are decoded into copies to keep the store's memory use low."""
        for stored in nodes:
            self.put_node(stored.get_object(), stored.revision)
        order = self.model.load_order
        for stored in pods if order is None else sorted(pods, key=lambda pod: order(pod.copy())):
            self.put_pod(stored.copy(), stored.revision)

    def observe(self, event: Event) -> None:
        """Apply an event for a Node, a Pod or a related kind."""
        stored = event.stored
        if stored.group_resource == PODS:
            if event.type == "DELETED":
                self._last_deleted = self.pods.get(stored.key)
                self.drop_pod(stored.key)
            else:
                self.put_pod(stored.get_object(), stored.revision)
        elif stored.group_resource == NODES:
            info = self._nodes.get(stored.key)
            if event.type == "DELETED":
                self.drop_node(stored.key)
            elif not event.heartbeat or info is None or stored.revision < info.revision:  # Lower after a rollback.
                self.put_node(stored.get_object(), stored.revision)
            else:
                info.revision = stored.revision
                if stored.key in self._outdated or info.changed_pods:
                    info.changed_pods = {}
                    self._rebuild_node_entry(info)
        else:
            kind = self.model.related_kinds[stored.group_resource]
            namespace, _, name = stored.key.rpartition("/")
            self._set_object(kind, namespace, name, None if event.type == "DELETED" else stored.get_object())

    def get_objects(self, kind: str, namespace: str = "") -> Mapping[str, JsonObject]:
        """Return the objects of a related kind in one namespace, by name."""
        return self._objects.get((kind, namespace), {})

    def list_objects(self, kind: str) -> list[JsonObject]:
        """Return the objects of a related kind in all namespaces."""
        return [obj for (other, _), objects in self._objects.items() if other == kind for obj in objects.values()]

    def put_object(self, kind: str, obj: JsonObject) -> None:
        """Add or replace an object of a related kind."""
        self._set_object(kind, obj["metadata"].get("namespace", ""), obj["metadata"]["name"], obj)

    def _set_object(self, kind: str, namespace: str, name: str, obj: JsonObject | None) -> None:
        objects = self._objects.setdefault((kind, namespace), {})
        old = objects.pop(name, None)
        self.on_rollback(self._set_object, kind, namespace, name, old)
        if read := self.model.read_reserved_storage:
            self._move_claim(f"{namespace}/{name}", read(old) if old else None, read(obj) if obj else None)
        if obj is not None:
            objects[name] = obj
        elif not objects:
            del self._objects[kind, namespace]
        self.object_versions[kind] += 1
        self.position += 1

    def _move_claim(self, key: str, old: tuple[str, int] | None, new: tuple[str, int] | None) -> None:
        """Update the storage that a claim reserves, given its old and its new node and size."""
        if old == new:
            return
        if old is not None:
            node, _ = old
            del self._claims[node][key]
            if not self._claims[node]:
                del self._claims[node]
            self._mark_if_present(node)
        if new is not None:
            node, size = new
            self._claims.setdefault(node, {})[key] = size
            self._mark_if_present(node)

    def _mark_if_present(self, node: str) -> None:
        """Invalidate the results about a node, after a change that its entry in `table` does not show."""
        if node in self._nodes:
            self.table.mark_changed(node)
            self.position += 1

    def check_nodes[T](self, check: Callable[..., T], *args: Hashable) -> Mapping[str, T]:
        """Return `check(cache, node, *args)` by the name of each node. It is repeated only for nodes that change."""
        table = self.table
        results, position = self._checks.pop((check, args), ({}, -1))
        changed = table.list_changed_since(position)
        for name in {*results, *table.nodes} if changed is None else changed:
            if name in table.nodes:
                results[name] = check(self, name, *args)
            else:
                results.pop(name, None)
        self._checks[check, args] = results, table.position
        return results

    def get_claims_on_node(self, node: str) -> Mapping[str, int]:
        """Return the size of each claim that is bound to a node, by its key."""
        return self._claims.get(node, {})

    def get_assigned_pods(self, node: str) -> Mapping[str, PodInfo]:
        """Return the stored pods that are bound or nominated to a node, including those passed to `forget`."""
        return self._assigned.get(node, {})

    def put_node(self, obj: JsonObject, revision: int) -> None:
        constant = (*self.model.constant_resources, *list_constant_resources(obj))
        indexes = tuple(index for index, name in enumerate(self.model.policy.fitted) if name in constant)
        info = NodeInfo(
            self.model.read_node(obj),
            revision,
            reports_free_resources(obj),
            indexes,
            is_simulated=has_simulated_kubelet(obj),
            hardware=self.model.read_hardware(obj) if self.model.read_hardware else None,
        )
        old = self._nodes.get(info.node.name)
        if self.model.remembers_reported_pods and old is not None and info.is_edit_of(old):
            info = replace(info, revision=old.revision, changed_pods=old.changed_pods)
        self.set_node(info)

    def set_node(self, info: NodeInfo) -> None:
        """Add or replace a node, given its `NodeInfo`."""
        name = info.node.name
        if name in self._nodes and self._nodes[name].node.zone != info.node.zone:
            self.drop_node(name)  # The affinity index counts pods by zone.
        old = self._nodes.get(name)
        self._nodes[name] = info
        if old is None or old.node.labels != info.node.labels:
            self._domains.clear()
        if old is None or old.reports_free_resources or info.reports_free_resources or old.node != info.node:
            self._rebuild_node_entry(info)
        if old is not None:
            if old.hardware != info.hardware:
                self._mark_if_present(name)
            self.on_rollback(self.set_node, old)
            return
        self.on_rollback(self.drop_node, name)
        for pod in self._assigned.get(name, {}).values():
            self._bind_stored(pod, info.node)

    def drop_node(self, name: str) -> None:
        old = self._nodes.pop(name, None)
        if old is not None:
            for pod in list(self.bindings.get_pods_on_node(name).values()):
                self._unbind(pod)
            self.bindings.drop_node(name)
            self._outdated.discard(name)
            self._domains.clear()
            self.position += 1
            self.on_rollback(self.set_node, old)

    def collect_referenced_nodes(self) -> set[str]:
        """Return the names of all nodes, including missing ones that still have unfinished pods."""
        return self._nodes.keys() | self._assigned.keys()

    def is_board(self, name: str) -> bool:
        return self._nodes[name].reports_free_resources

    def get_node_info(self, name: str) -> NodeInfo:
        return self._nodes[name]

    def get_topology_domains(self, label: str) -> dict[str | None, list[str]]:
        """Return sorted node names, grouped by the nodes' value of a label.

        Nodes without the label are listed under None, except that a missing hostname label defaults to the node name.
        """
        if label not in self._domains:
            domains = self._domains[label] = {}
            for name, node in sorted(self.table.nodes.items()):
                domains.setdefault(node.labels.get(label, name if label == HOSTNAME_LABEL else None), []).append(name)
        return self._domains[label]

    def _rebuild_node_entry(self, info: NodeInfo) -> None:
        """Rebuild a node's table entry from its report and its pods."""
        node = info.node
        before = self.table.position
        credits = list(info.changed_pods.values())
        uncountable = []
        was_outdated = node.name in self._outdated
        self._outdated.discard(node.name)
        for pod in self._assigned.get(node.name, {}).values():
            if was_outdated and pod.requirements.spec.peripherals:
                self.table.mark_changed(node.name)  # The report may now include the pod, even if no amount shows it.
            if info.accounts_for(pod):
                credits.append(info.get_reported_usage(pod))
            elif info.reports_free_resources and not pod.unsettled:
                self._outdated.add(node.name)
            if pod.requirements.uncountable_field:
                uncountable.append(f"{pod.key}: {pod.requirements.uncountable_field}")
        free = tuple(map(sum, zip(node.free, *credits, strict=True))) if credits else node.free
        capacity = free if self.model.capacity_is_allocatable else node.capacity
        reason = node.unschedulable_reason
        if uncountable and not reason:
            reason = UNCOUNTABLE_REASON.format(min(uncountable))
        self.bindings.put_node(replace(node, capacity=capacity, free=free, unschedulable_reason=reason))
        self.position += self.table.position != before

    def read_pod(self, obj: JsonObject, revision: int = 0, previous: PodInfo | None = None) -> PodInfo:
        """Return the `PodInfo` of a Pod without caching it. `previous` is an earlier record of the same pod."""
        metadata = obj["metadata"]
        status = obj.get("status") or {}
        generation = metadata.get("generation")
        pending = needs_scheduling(obj, self.model.schedules_all_pods, self.model.scheduler_names)
        same_spec = previous is not None and generation is not None and previous.generation == generation
        requirements = self.model.read_pod(obj, previous if same_spec else None)
        arrival = previous.order[2] if previous else next(self._sequence)
        return PodInfo(
            key=get_namespaced_name(obj) if "name" in metadata else "",
            uid=metadata.get("uid", ""),
            order=(-requirements.spec.priority, metadata.get("creationTimestamp", ""), arrival),
            generation=generation,
            revision=revision,
            node=(obj.get("spec") or {}).get("nodeName") or "",
            nominated=(status.get("nominatedNodeName") or "") if pending and self.model.policy.preemption else "",
            requirements=requirements,
            unsettled=is_pending_or_waiting(status),
            pending=pending,
            terminating="deletionTimestamp" in metadata,
            message=get_scheduled_condition(obj).get("message", "") if pending else "",
            started=str(status.get("startTime") or ""),
            has_controller=get_controller_of(obj) is not None,
            preemption=get_preemption(obj) if self.model.requeues_victims else None,
            lacks_config=self.model.counts_charges and _lacks_config(status),
            claim=find_mounted_claim(obj["spec"]) if self.model.binds_local_claims else None,
        )

    def read_incoming_pod(self, obj: JsonObject) -> PodInfo:
        """Return the `PodInfo` of a pod that is about to be stored, and cache it for the next `put_pod`."""
        pod = self._incoming = self.read_pod(obj)
        pod.key = ""  # The name may belong to an existing pod.
        return pod

    def put_pod(self, obj: JsonObject, revision: int) -> None:
        key = get_namespaced_name(obj)
        previous = self.pods.get(key) or self._incoming
        self._incoming = None
        is_stopping_victim = self.model.requeues_victims and is_terminating(obj) and get_preemption(obj) is not None
        if is_finished(obj) and not is_stopping_victim:
            self.drop_pod(key)
            return
        if previous is not None and previous.uid != obj["metadata"].get("uid", ""):
            self.drop_pod(key)
            previous = None
        pod = self.read_pod(obj, revision, previous)
        host = self._nodes.get(pod.node) if previous is None and self.model.remembers_reported_pods else None
        if host is not None and host.is_simulated:
            # A pod that already runs when it is loaded may have been edited since its board's report. A simulated board
            # reports each start at once, so its report includes the pod all the same.
            pod.revision = min(revision, host.revision)
        if previous is not None and previous.assumed and pod.pending:
            pod = replace(pod, node=previous.node, pending=False, assumed=True)
        if is_finished(obj):
            pod.node = ""  # The victim has freed its room, but keeps its `seq` until it is requeued.
        if pod.is_requeued and previous is None and self._last_deleted and self._last_deleted.key == key:
            previous = self._last_deleted  # One write has replaced the stopped victim with this pod.
        if pod.node and previous is not None and previous.nominated and self.model.load_order:
            # A preemptor's age counts from its binding, because that is all that a restart or a preview can recover.
            pod.seq = next(self._sequence)
        elif pod.node or pod.nominated or pod.preemption:
            pod.seq = (previous.seq if previous else 0) or next(self._sequence)
        elif previous is not None and not previous.nominated:
            pod.seq = previous.seq
        if pod.is_requeued:
            pod.order = (pod.order[0], "", pod.seq)
        awaits_kubelet = bool(pod.node) and pod.unsettled and not pod.started
        pod.is_preemptor = bool(pod.nominated) or (awaits_kubelet and key in self.preemptors)
        self._set_pod(pod.key, pod)

    def assume_pod(self, key: str, node: str) -> None:
        """Count a waiting pod on a node until it is bound, deleted or passed to `unassume_pod`."""
        pod = replace(self.waiting[key], node=node, pending=False, assumed=True, seq=next(self._sequence))
        self._set_pod(key, pod)

    def unassume_pod(self, key: str) -> None:
        """Return an assumed pod to the waiting pods."""
        self._set_pod(key, replace(self.pods[key], node="", pending=True, assumed=False))

    def drop_pod(self, key: str) -> None:
        self._set_pod(key, None)

    def get_assigned_pod(self, key: str) -> Pod | None:
        """Return a stored pod's binding, or None unless the pod is bound or nominated to an existing node."""
        pod = self.pods.get(key)
        node = (pod.node or pod.nominated) if pod else ""
        return self.bindings.get_pods_on_node(node).get(key) if node in self._nodes else None

    def _set_pod(self, key: str, new: PodInfo | None) -> None:
        """Add or replace a pod in every index, or remove it if `new` is None."""
        old = self.pods.pop(key, None)
        self.on_rollback(self._set_pod, key, old)
        source = (old.node or old.nominated) if old else ""
        target = (new.node or new.nominated) if new else ""
        rebind = not (
            old and new and (source, old.node) == (target, new.node) and old.requirements.spec == new.requirements.spec
        )
        if old is not None:
            self.waiting.pop(key, None)
            self.victims.pop(key, None)
            self.preemptors.pop(key, None)
            self.unsupported.pop(key, None)
            if source:
                del self._assigned[source][key]
                if not self._assigned[source]:
                    del self._assigned[source]
            if info := self._nodes.get(source):
                if rebind:
                    self._unbind(self.bindings.get_pods_on_node(source)[key])
                self._adjust_capacity(info, old, -1)
        if new is not None:
            self.pods[key] = new
            if new.pending:
                self.waiting[key] = new
            if new.preemption and (new.terminating or new.is_newly_requeued):
                self.victims[key] = new
            if new.is_preemptor:
                self.preemptors[key] = new
            if new.node and new.requirements.unsupported_terms:
                self.unsupported[key] = new
            if target:
                self._assigned.setdefault(target, {})[key] = new
            if info := self._nodes.get(target):
                if rebind:
                    self._bind_stored(new, info.node)
                elif old is not None and self.model.counts_charges and info.reports_free_resources:
                    self._note_progress(old, new)
                self._adjust_capacity(info, new, 1)
        self.position += rebind and bool(source or target or (old and new))

    def _note_progress(self, old: PodInfo, new: PodInfo) -> None:
        """Mark a pod's board as changed if the pod has started or is stopping, which affects who gets memory there."""
        if old.progress != new.progress:
            self.table.mark_changed(new.node or new.nominated)
            self.position += 1

    def _adjust_capacity(self, info: NodeInfo, pod: PodInfo, sign: int) -> None:
        """Update a node's table entry after a pod was added (`sign` is 1) or removed (`sign` is -1).

        If the node's report already accounts for the pod, its usage is credited back so that it is not subtracted
        twice.
        """
        if pod.requirements.uncountable_field:
            self._rebuild_node_entry(info)
        elif info.accounts_for(pod) and sign < 0 and self.model.remembers_reported_pods:
            info.changed_pods[pod.key] = info.get_reported_usage(pod)
        elif info.accounts_for(pod) and pod.key in info.changed_pods:
            del info.changed_pods[pod.key]  # A rollback has restored the pod, which still has its credit.
        elif info.accounts_for(pod):
            node = self.table.nodes[info.node.name]
            usage = info.get_reported_usage(pod)
            if self.model.capacity_is_allocatable:
                node.capacity = tuple(total + sign * used for total, used in zip(node.capacity, usage, strict=True))
            (self.table.release if sign > 0 else self.table.reserve)(node, usage)
            self.position += 1
        elif info.reports_free_resources and not pod.unsettled:
            self._outdated.add(info.node.name)

    def _bind_stored(self, pod: PodInfo, node: Node) -> None:
        ordinary = None if self._nodes[node.name].reports_free_resources else pod.requirements.ordinary_spec
        spec = get_effective_spec(ordinary or pod.requirements.spec, node)
        self._bind(Pod(pod.key, spec, self.bindings.affinity.get_info(spec), pod.seq), node.name)

    def _bind(self, pod: Pod, node: str) -> None:
        self.bindings.bind(pod, self.table.nodes[node])
        self.priorities[pod.spec.priority] += 1
        self.position += 1

    def _unbind(self, pod: Pod) -> None:
        self.bindings.unbind(pod)
        self.priorities[pod.spec.priority] -= 1
        if not self.priorities[pod.spec.priority]:
            del self.priorities[pod.spec.priority]
        self.position += 1


def get_effective_spec(spec: PodSpec, node: Node) -> PodSpec:
    """Return a pod's spec as it applies on `node`, without zone anti-affinity if the node has no zone label."""
    if spec.anti_terms and ZONE_LABEL not in node.labels:
        return replace(spec, anti_terms=tuple(term for term in spec.anti_terms if term.topology != ZONE))
    return spec
