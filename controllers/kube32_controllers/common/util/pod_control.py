"""Provide the helpers that workload controllers use to build, find, create and delete pods."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import lru_cache
from itertools import islice
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import get_controller_of, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.apimachinery.util.ids import ALPHABET
from kube32_sim.apimachinery.util.integers import parse_clamped
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import NAMESPACES, PODS, Resource
from kube32_sim.client.runtime.controller import MAX_OBJECTS, Create, Delete, Emit, Lister, ReconcileResult
from kube32_sim.client.runtime.groups import Scope

BURST = 500
"""Maximum pod creations or deletions per reconcile (kube-controller-manager's burst replicas).

Each created or deleted pod requeues its owner, which then continues with the rest.
"""
MAX_UNSCHEDULED_PODS = 10 * BURST  # per workload
MAX_UNSCHEDULED_BYTES = 256 << 20  # per workload; lowers the limit for a large pod template


class WorkloadKey(NamedTuple):
    """The parts of a workload controller's reconcile key. `str` formats it for the work queue.

    A key has one of three forms:

    - `namespace/name` is an existing workload.
    - `namespace/name/deleted_uid` is a deleted one. The UID tells its pods from those of a successor of that name.
    - `namespace//pod_name` is a pod that the controller handles on its own.
    """

    namespace: str
    name: str = ""
    deleted_uid: str = ""
    pod_name: str = ""

    @classmethod
    def parse(cls, key: str) -> WorkloadKey:
        namespace, _, rest = key.partition("/")
        name, _, suffix = rest.partition("/")
        return cls(namespace, name, deleted_uid=suffix) if name else cls(namespace, pod_name=suffix)

    def __str__(self) -> str:
        suffix = self.deleted_uid or self.pod_name
        return f"{self.namespace}/{self.name}/{suffix}" if suffix else f"{self.namespace}/{self.name}"


@lru_cache(maxsize=1024)
def _compute_fnv_hash(data: bytes) -> str:
    value = 2166136261
    for byte in data:
        value = ((value ^ byte) * 16777619) & 0xFFFFFFFF
    return "".join(ALPHABET[ord(digit) % len(ALPHABET)] for digit in str(value))


def compute_template_hash(template: JsonObject) -> str:
    """Return the FNV-1a hash of a template's canonical JSON, encoded with the characters used in generated names."""
    return _compute_fnv_hash(orjson.dumps(template, option=orjson.OPT_SORT_KEYS))


def build_pod_from_template(
    template: JsonObject, reference: JsonObject, generate_name: str, labels: dict[str, str] | None = None
) -> JsonObject:
    """Build a pod from a deep copy of the template, with `reference` as its controlling owner reference."""
    copy: JsonObject = orjson.loads(orjson.dumps(template))
    metadata: JsonObject = {"generateName": generate_name, "namespace": reference["namespace"]}
    template_metadata = copy.get("metadata", {})
    metadata["labels"] = {**template_metadata.get("labels", {}), **(labels or {})}
    for key in ("annotations", "finalizers"):
        if template_metadata.get(key):
            metadata[key] = template_metadata[key]
    owner = {key: reference[key] for key in ("apiVersion", "kind", "name", "uid")}
    metadata["ownerReferences"] = [{**owner, "controller": True, "blockOwnerDeletion": True}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": copy["spec"]}


OwnerGetter = Callable[[JsonObject], JsonObject | None]
"""Returns the reference to the owner that manages an object. kube32 has a rule of its own for this."""


def filter_owned_pods(
    pods: Iterable[JsonObject], kind: str, owner: JsonObject, get_owner: OwnerGetter = get_controller_of
) -> list[JsonObject]:
    """Return the pods that belong to the owner with the given kind and metadata."""
    return [
        pod for pod in pods if _is_owned_by(pod, get_owner(pod), kind, owner["namespace"], owner["name"], owner["uid"])
    ]


def _is_owned_by(pod: JsonObject, owner: JsonObject | None, kind: str, namespace: str, name: str, uid: str) -> bool:
    """Return whether the pod's owner reference names the owner with the given kind, namespace, name and UID.

    The UID alone is not sufficient, because a client can put any UID in an owner reference.
    """
    if owner is None or owner["uid"] != uid or pod["metadata"]["namespace"] != namespace:
        return False
    return bool(owner["kind"] == kind and owner["name"] == name)


def get_owner_key(
    obj: JsonObject,
    resource: Resource,
    group: str,
    kind: str,
    lister: Lister,
    get_owner: OwnerGetter = get_controller_of,
) -> str | None:
    """Return the reconcile key of a pod's controller, or None unless that controller has the given group and kind."""
    owner = get_owner(obj)
    if owner is None or owner.get("kind") != kind or owner["apiVersion"].partition("/")[0] != group:
        return None
    namespace = obj["metadata"]["namespace"]
    return _build_reconcile_key(lister, resource, namespace, owner["name"], owner["uid"])


def get_workload_key(obj: JsonObject, resource: Resource, lister: Lister) -> str:
    """Return a workload's reconcile key, which includes its UID if it was deleted."""
    metadata = obj["metadata"]
    return _build_reconcile_key(lister, resource, metadata["namespace"], metadata["name"], metadata["uid"])


def _build_reconcile_key(lister: Lister, resource: Resource, namespace: str, name: str, uid: str) -> str:
    current = lister.get(resource, namespace, name)
    if current is not None and current["metadata"]["uid"] == uid:
        return str(WorkloadKey(namespace, name))
    return str(WorkloadKey(namespace, name, deleted_uid=uid))


def find_pod_scope(resource: Resource, key: str, lister: Lister) -> Scope | None:
    """Return the scope of the pods of the owner that a reconcile key identifies.

    Return None if the key contains no UID and the owner does not exist.
    """
    target = WorkloadKey.parse(key)
    if target.deleted_uid:
        return Scope(PODS, target.namespace, target.deleted_uid)
    owner = lister.get(resource, target.namespace, target.name)
    return None if owner is None else get_pod_scope(owner)


def get_pod_scope(owner: JsonObject) -> Scope:
    return Scope(PODS, owner["metadata"]["namespace"], owner["metadata"]["uid"])


def build_pod_deletion(pod: JsonObject, cause: Cause | None = None) -> Delete:
    metadata = pod["metadata"]
    return Delete(PODS, metadata["namespace"], metadata["name"], metadata["uid"], cause=cause)


def find_orphaned_pods(lister: Lister, kind: str, key: WorkloadKey, get_owner: OwnerGetter) -> Iterator[JsonObject]:
    """Return the pods of a deleted owner."""
    return (
        pod
        for pod in lister.list_owned(PODS, key.deleted_uid)
        if _is_owned_by(pod, get_owner(pod), kind, key.namespace, key.name, key.deleted_uid)
    )


def plan_orphan_deletions(
    lister: Lister, kind: str, key: WorkloadKey, get_owner: OwnerGetter = get_controller_of
) -> ReconcileResult:
    """Return a result that deletes up to `BURST` pods of a deleted owner."""
    remaining = (pod for pod in find_orphaned_pods(lister, kind, key, get_owner) if not is_terminating(pod))
    cause = build_owner_deleted_cause(kind, key)
    return ReconcileResult(tuple(build_pod_deletion(pod, cause) for pod in islice(remaining, BURST)))


def build_owner_deleted_cause(kind: str, key: WorkloadKey) -> Cause:
    """Build the `Cause` for deleting the pods of a deleted owner."""
    owner = ObjectRef(kind, key.namespace, key.name, key.deleted_uid)
    return Cause(f"{kind.lower()}-controller", "OwnerGone", f"its owner, {kind} {key.name}, was deleted", owner)


def is_namespace_terminating(lister: Lister, namespace: str) -> bool:
    obj = lister.get(NAMESPACES, "", namespace)
    return obj is not None and "deletionTimestamp" in obj["metadata"]


def get_workload(resource: Resource, key: str, lister: Lister) -> JsonObject | None:
    """Return the object with the key `namespace/name`, or None if it is missing.

    In a terminating namespace, the object is returned with the namespace's deletionTimestamp. Its controller then
    updates the status, but does not attempt creations that would be rejected.
    """
    target = WorkloadKey.parse(key)
    workload = lister.get(resource, target.namespace, target.name)
    deleted = get_nested(lister.get(NAMESPACES, "", target.namespace) or {}, "metadata.deletionTimestamp")
    if workload is None or not deleted:
        return workload
    return {**workload, "metadata": {"deletionTimestamp": deleted, **workload["metadata"]}}


def find_earliest_after(now: float, times: Iterable[float | None]) -> float | None:
    """Return the earliest of the times that is later than `now`, or None if there is none."""
    return min((at for at in times if at is not None and at > now), default=None)


def get_creation_time(pod: JsonObject) -> float:
    return parse_time(pod["metadata"]["creationTimestamp"])


def sort_newest_first(pods: Iterable[JsonObject]) -> list[JsonObject]:
    return sorted(pods, key=lambda pod: (-get_creation_time(pod), pod["metadata"]["name"]))


def resolve_int_or_percent(value: int | str, total: int, *, up: bool) -> int:
    """Convert a value such as `3`, `"3"` or `"25%"` to an integer.

    A percentage is taken of `total`, and is rounded up if `up` is true and down otherwise.
    """
    if isinstance(value, str):
        number = parse_clamped(value.removesuffix("%"))
        if value.endswith("%"):
            return -(-number * total // 100) if up else number * total // 100
        return number
    return value


class CreationBudget(NamedTuple):
    """The most pods to create in one reconcile, and the `Create.rejection` to give each of those actions.

    A workload at its limit gets one rejected creation, so that it reports the limit as it would an exceeded quota.
    """

    pods: int
    rejection: str = ""


def compute_creation_budget(workload: JsonObject, desired: int, *, pods: int, unbound: int) -> CreationBudget:
    """Limit the creations of a workload that wants `desired` pods, so that unscheduled pods cannot exhaust memory.

    `pods` is the number of active pods, of which `unbound` have no node.
    """
    template = workload["spec"]["template"]
    # A workload that can never be complete is a mistake. Stop it early, because a virtual clock waits for its pods.
    limit = BURST if desired > MAX_OBJECTS else MAX_UNSCHEDULED_PODS
    limit = min(limit, MAX_UNSCHEDULED_BYTES // len(orjson.dumps(template)))
    # No node's capacity limits pods that bypass the scheduler.
    unscheduled = pods if template["spec"].get("nodeName") else unbound
    if unscheduled < limit:
        return CreationBudget(min(BURST, limit - unscheduled))
    rejection = (
        f"the workload wants {desired} pods and has reached the simulator's limit of {limit} pods that the scheduler "
        "has not placed; scale it down or add nodes"
    )
    return CreationBudget(1, rejection)


def build_pod_creation(
    pod: JsonObject,
    reference: JsonObject,
    component: str,
    *,
    emit_success: bool,
    cause: Cause | None = None,
    rejection: str = "",
) -> Create:
    """Build the action that creates a pod. It records an event on failure, and optionally on success."""
    succeeded = (
        Emit(reference, "Normal", "SuccessfulCreate", "Created pod: {name}", component) if emit_success else None
    )
    failed = Emit(reference, "Warning", "FailedCreate", "Error creating: {error}", component)
    return Create(PODS, reference["namespace"], pod, succeeded, failed, rejection=rejection, cause=cause)


def build_pod_deletion_with_event(
    pod: JsonObject, reference: JsonObject, component: str, cause: Cause | None = None
) -> Delete:
    """Build the action that deletes a pod and records the outcome. A rejection does not stop later actions."""
    return replace(
        build_pod_deletion(pod, cause),
        continue_on_error=True,
        success_event=Emit(
            reference, "Normal", "SuccessfulDelete", f"Deleted pod: {pod['metadata']['name']}", component
        ),
        failure_event=Emit(reference, "Warning", "FailedDelete", "Error deleting: {error}", component),
    )


def create_merge_patch(old: JsonObject, new: JsonObject) -> JsonObject:
    """Return the JSON merge patch from `old` to `new`, which is empty if they are equal."""
    patch: JsonObject = {key: None for key in old if key not in new}
    for key, value in new.items():
        before = old.get(key)
        if before == value and key in old:
            continue
        if isinstance(before, dict) and isinstance(value, dict):
            patch[key] = create_merge_patch(before, value)
        else:
            patch[key] = value
    return patch
