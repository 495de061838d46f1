"""Provide the base class, template hashes and status updates of kube32's workload controllers."""

from abc import abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from operator import attrgetter

from kube32_controllers.common.util.pod_control import (
    WorkloadKey,
    create_merge_patch,
    get_owner_key,
    get_workload_key,
    is_namespace_terminating,
    plan_orphan_deletions,
)
from kube32_controllers.common.util.pod_summaries import WorkloadPod, prefetch_pod_summaries, summarize_workload_pod
from kube32_controllers.kube32.ownership import get_controller_or_first_owner
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, Patch, ReconcileResult
from kube32_sim.storage.objects import StoredObject


def resize_hash(value: str, length: int) -> str:
    """Pad or truncate a template hash to `length` characters."""
    return value.rjust(length, "b")[-length:]


def has_hash(labels: Mapping[str, str], label: str, value: str) -> bool:
    """Return whether a pod's label `label` matches the template hash `value`.

    The label is first padded or truncated to the length of `value`, because imported pods carry the full hash.
    """
    return resize_hash(labels.get(label, ""), len(value)) == value


def is_running_and_ready(pod: WorkloadPod) -> bool:
    return pod.is_ready and pod.phase == "Running"


def drop_zero_counts(**counts: int) -> JsonObject:
    """Return the non-zero counts as a dict, for the few status fields that kube32 omits at zero."""
    return {name: count for name, count in counts.items() if count}


def build_status_patches(
    resource: Resource, owner: JsonObject, status: JsonObject, counter: str = "", created: int = 0
) -> list[Patch]:
    """Return a list with the patch that sets the owner's status, or [] if nothing changes.

    The patch adds `created`, the number of pods being created, to the status field `counter`. If the API rejects a new
    pod, the status is written without that addition.
    """

    def diff(new: JsonObject) -> JsonObject:
        changes = create_merge_patch(owner.get("status", {}), new)
        return {"status": changes} if changes else {}

    namespace = owner["metadata"]["namespace"]
    name = owner["metadata"]["name"]
    observed = diff(status)
    expected = diff(status | {counter: status.get(counter, 0) + created}) if created else observed
    if not expected and not observed:
        return []
    return [Patch(resource, namespace, name, expected, subresource="status", failure_patch=observed)]


class Kube32WorkloadController(Controller):
    """Reconciles a workload of the apps group that owns its pods directly, and deletes the pods of deleted ones."""

    resource: Resource
    kind: str
    summarize: Callable[[JsonObject], WorkloadPod] = staticmethod(
        partial(summarize_workload_pod, get_owner=get_controller_or_first_owner)
    )

    @abstractmethod
    def sync(self, workload: JsonObject, pods: Sequence[WorkloadPod], lister: Lister, now: float) -> ReconcileResult:
        """Return the actions that reconcile an existing workload, given its pods in order of name."""

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == self.resource:
            return (get_workload_key(obj, self.resource, lister),)
        key = get_owner_key(obj, self.resource, "apps", self.kind, lister, get_controller_or_first_owner)
        return (key,) if key is not None else ()

    def select_prefetched(self, key: str, lister: Lister) -> Sequence[StoredObject]:
        deleted_uid = WorkloadKey.parse(key).deleted_uid
        return lister.select_owned(PODS, deleted_uid) if deleted_uid else ()

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        return prefetch_pod_summaries(self.resource, key, lister, self.summarize)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        target = WorkloadKey.parse(key)
        if target.deleted_uid:
            return plan_orphan_deletions(lister, self.kind, target, get_controller_or_first_owner)
        workload = lister.get(self.resource, target.namespace, target.name)
        if workload is None or is_namespace_terminating(lister, target.namespace):
            return ReconcileResult()
        uid = workload["metadata"]["uid"]
        pods = (stored.summarize(self.summarize) for stored in lister.select_owned(PODS, uid))
        # The UID alone is not sufficient, because a client can put any UID in an owner reference.
        identity = target.namespace, f"{self.kind}/{target.name}", uid
        owned = [pod for pod in pods if (pod.namespace, pod.owner, pod.owner_uid) == identity]
        return self.sync(workload, sorted(owned, key=attrgetter("name")), lister, now)
