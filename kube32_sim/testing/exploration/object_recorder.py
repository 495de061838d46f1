"""Record the states of objects during a run, what clients write into them, and their final contents."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from math import inf
from typing import Literal

from kube32_sim.apimachinery import group_resources
from kube32_sim.apimachinery.errors import qualify_resource
from kube32_sim.apimachinery.meta import get_conditions, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.taints import compute_tolerated_seconds
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.storage.objects import Event, StoredObject
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import (
    JOBS,
    PODS,
    Author,
    FieldPath,
    Fields,
    FinalObject,
    ObjectRecord,
    Outcome,
    State,
    Transition,
    Write,
)
from kube32_sim.testing.exploration.state import GENERATED_SUFFIX_LENGTH, flatten

MAX_TARGETS_PER_WORKLOAD = 2  # The replicas of a workload are alike, so faults for more of them would find nothing new.
_MAX_PREFIX_LENGTH = 58  # The API server truncates a longer `generateName`.


class ObjectRecorder:
    """Fills in the parts of an `Outcome` that describe objects.

    Attributes:
        records: The objects that were created during the run, by UID.
    """

    def __init__(
        self, cluster: Cluster, outcome: Outcome, test: TestObserver, add_to_timeline: Callable[[str], int]
    ) -> None:
        self.records: dict[str, ObjectRecord] = {}
        self._cluster = cluster
        self._outcome = outcome
        self._test = test
        self._add_to_timeline = add_to_timeline
        self._targets_by_owner: Counter[str] = Counter()
        self._generated_names: set[str] = set()
        # For each object's UID, this holds the fields that clients have written.
        self._written_fields: dict[str, set[FieldPath]] = {}
        # For each resource, this numbers the objects' UIDs in the order in which clients first wrote to them.
        self._ordinals: dict[str, dict[str, int]] = {}

    def _flatten(self, stored: StoredObject) -> Fields:
        return flatten(stored.copy_without_managed_fields(), self._generated_names)

    def _note_generated_name(self, stored: StoredObject) -> None:
        # Record only names with a random suffix. The pods of a StatefulSet have a `generateName` too, but their names
        # end with an ordinal, and are the same in every run. Tell them apart by the suffix's length, because a random
        # suffix can also consist of digits.
        prefix = stored.get_object()["metadata"].get("generateName")
        if prefix and stored.name[:-GENERATED_SUFFIX_LENGTH] == prefix[:_MAX_PREFIX_LENGTH]:
            self._generated_names.add(stored.name)

    def record_write(self, event: Event, author: Author) -> None:
        """Record the fields that a client has just changed."""
        stored = event.stored
        resource = qualify_resource(*stored.group_resource)
        changes: dict[FieldPath, str | None]
        if event.type == "DELETED" or (stored.deleting and event.previous and not event.previous.deleting):
            changes = {(): None}
        elif event.previous is None:
            self._note_generated_name(stored)
            # Do not count a new object's status as written by the client. The server fills it in, and controllers go on
            # to change it.
            changes = {path: value for path, value in self._flatten(stored).items() if path[0] != "status"}
        else:
            before, after = self._flatten(event.previous), self._flatten(stored)
            changes = {path: after.get(path) for path in before | after if before.get(path) != after.get(path)}
        self._written_fields.setdefault(stored.uid, set()).update(changes)
        ordinals = self._ordinals.setdefault(resource, {})
        ordinal = ordinals.setdefault(stored.uid, len(ordinals))
        step = len(self._outcome.timeline)
        waited = sum(self._outcome.waits.values())
        self._outcome.writes += [
            Write(resource, ordinal, path, value, step, waited, author) for path, value in changes.items()
        ]

    def take_final_state(self, resources: Collection[str]) -> None:
        """Store the contents of the recorded objects, and of all others of `resources`, in the outcome."""
        store = self._cluster.store
        candidates = {uid: store.get_by_uid(uid) for uid in self.records}
        for group_resource in store.list_group_resources():
            if qualify_resource(*group_resource) in resources:
                candidates |= {stored.uid: stored for stored in store.list(group_resource)}
        self._outcome.final_state = [
            FinalObject(
                qualify_resource(*stored.group_resource),
                stored.namespace,
                stored.name,
                self._flatten(stored),
                frozenset(self._written_fields.get(stored.uid, ())),
            )
            for stored in candidates.values()
            if stored is not None and self._is_final(stored)
        ]
        self._outcome.objects_after_test = sum(record.state != "Gone" for record in self.records.values())

    def _is_final(self, stored: StoredObject) -> bool:
        """Return whether an object is part of the final state, and not one that Kubernetes is free to remove."""
        record = self.records.get(stored.uid)
        return not stored.deleting and (record is None or not (record.is_victim or record.is_collected))

    def add(self, stored: StoredObject, *, is_client: bool, may_be_target: bool) -> None:
        """Begin the record of a new object. `is_client` says whether an HTTP client created it."""
        self._note_generated_name(stored)
        owners = [self.records[uid] for uid in stored.owners if uid in self.records]
        creator: Literal["client", "workload", "other"] = "other"
        if is_client:
            creator = "client"
        elif any(owner.creator != "other" for owner in owners):
            creator = "workload"
        record = ObjectRecord(qualify_resource(*stored.group_resource), stored.name, creator)
        if record.resource == PODS and creator != "other" and may_be_target:
            owner = stored.owners[0] if creator == "workload" else stored.uid
            if self._targets_by_owner[owner] < MAX_TARGETS_PER_WORKLOAD:
                self._targets_by_owner[owner] += 1
                record.target = f"pod-{self._targets_by_owner.total()}"
            # The eviction from a lost node takes minutes, which the real clock cannot skip.
            if self._cluster.clock.mode == "Real" or _survives_node(stored.get_object()):
                record.inapplicable.add("node-lost")
            # Boards never evict pods. Look at the nodes and not at the options, because a test may add Linux nodes.
            nodes = self._cluster.store.list(group_resources.NODES)
            if all(node.summarize(reports_free_resources) for node in nodes):
                record.inapplicable.add("evicted")
        self.records[stored.uid] = record
        self._outcome.objects.append(record)

    def update(self, event: Event) -> ObjectRecord | None:
        """Record a change of an object, and return its record if it has entered another state."""
        stored = event.stored
        record = self.records.get(stored.uid)
        if record is None:
            return None
        step = len(self._outcome.timeline)
        if record.resource == PODS:
            pod = stored.get_object()
            record.aliases.update(
                filter(None, (stored.name, pod["spec"].get("nodeName"), get_nested(pod, "status.podIP")))
            )
            if record.success_step is None and get_nested(pod, "status.phase") == "Succeeded":
                record.success_step = step
        has_ttl = record.resource == JOBS and "ttlSecondsAfterFinished" in stored.get_object()["spec"]
        has_failed_owner = any(uid in self.records and self.records[uid].find("Failed") for uid in stored.owners)
        record.is_collected = has_ttl or has_failed_owner or (bool(stored.owners) and record.creator != "client")
        state = "Gone" if event.type == "DELETED" else get_state(record.resource, stored)
        if record.history and record.state == state:
            return None
        if record.resource in (PODS, JOBS):
            reason = get_nested(stored.get_object(), "status.reason")
            self._add_to_timeline(f"  {record} is {state}" + (f" ({reason})" if reason and state == "Failed" else ""))
        record.history.append(Transition(state, step, self._test.get_line(), self._cluster.clock.now()))
        return record


def get_state(resource: str, stored: StoredObject) -> State:
    if stored.deleting:
        return "Terminating"
    if resource == PODS:
        phase: State = get_nested(stored.get_object(), "status.phase")
        return phase if phase in ("Running", "Succeeded", "Failed") else "Pending"
    if resource == JOBS:
        conditions = {item["type"] for item in get_conditions(stored.get_object()) if item["status"] == "True"}
        if conditions & {"Failed", "FailureTarget"}:
            return "Failed"
        if "Complete" in conditions:
            return "Succeeded"
        spec = stored.get_object()["spec"]
        if spec.get("suspend") or spec.get("parallelism") == 0:  # This is how luigi stops a Job that it gives up on.
            return "Suspended"
    return "Running"


def _survives_node(pod: JsonObject) -> bool:
    """Return whether a pod is not replaced while its node is lost, so that even correct code would wait forever."""
    if any(owner["kind"] in ("StatefulSet", "DaemonSet") for owner in pod["metadata"].get("ownerReferences") or ()):
        return True
    return compute_tolerated_seconds(pod) == inf
