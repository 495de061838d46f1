"""Delete the contents of terminating namespaces, including custom resources, and then finalize them.

Follows `pkg/controller/namespace/deletion` of Kubernetes 1.36.

Condition types, reasons and messages match the Kubernetes namespace controller.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from kube32_controllers.common.util.source import AllResourcesController, AllResourcesSource, to_resource
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import KUBERNETES_FINALIZER
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.client import NAMESPACES
from kube32_sim.client.runtime.controller import (
    Action,
    Delete,
    Lister,
    Patch,
    ReconcileResult,
    Update,
)
from kube32_sim.client.runtime.lister import prefetch_summaries
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

COMPONENT = "namespace-controller"
_METADATA_FIELDS = ("name", "uid", "deletionTimestamp", "deletionGracePeriodSeconds", "finalizers")
_DELETION_FAILED = "Failed to delete all resource types, {} remaining: {}"
# Like kube-controller-manager, wait this many seconds before emptying a namespace. `kubectl delete -f` would otherwise
# fail to find the objects that follow their Namespace in a file.
DELETION_DELAY = 5.0
MAX_CLOCK_SKEW = 5.0  # seconds by which the replica that deleted a namespace can be ahead of this one
DELETE_BATCH_SIZE = 1000  # objects per type and pass, so that requests are served in between


@dataclass(frozen=True, slots=True)
class RemainingObjects:
    """The next batch of a namespace's objects of one type, with part of their metadata. `omitted` counts the others."""

    resource_type: ResourceType
    objects: Sequence[JsonObject]
    omitted: int = 0

    @property
    def type_name(self) -> str:
        """The type's name in condition messages, such as `pods.` or `deployments.apps`."""
        return f"{self.resource_type.plural}.{self.resource_type.group}"


def reconcile_namespace(
    namespace: JsonObject, content: Sequence[RemainingObjects], now: float, *, awaits_pods: bool = False
) -> ReconcileResult:
    """Compute the actions for a terminating namespace, given the objects that remain in it.

    With `awaits_pods`, `content` holds only pods. Like upstream, the conditions then report errors, but no content.
    """
    if "deletionTimestamp" not in namespace["metadata"] or KUBERNETES_FINALIZER not in namespace["spec"].get(
        "finalizers", []
    ):
        return ReconcileResult()
    name = namespace["metadata"]["name"]
    # A namespace that other finalizers hold must first stop reporting that it has content.
    is_held = namespace["metadata"].get("finalizers") or len(namespace["spec"]["finalizers"]) > 1
    old = namespace.get("status", {}).get("conditions", [])
    if not content and (not is_held or calculate_conditions(old, content, now) == old):
        return ReconcileResult((_build_finalize_update(namespace),))
    cause = Cause(
        COMPONENT, "NamespaceDeleted", f"namespace {name} is being deleted", build_cause_ref("Namespace", namespace)
    )
    deletes: list[Action] = []
    terminating = []  # the types whose deletion has been accepted
    for kind in content:
        resource = to_resource(kind.resource_type)
        undeleted = [obj["metadata"] for obj in kind.objects if "deletionTimestamp" not in obj["metadata"]]
        for meta in undeleted:
            deletes.append(Delete(resource, name, meta["name"], meta["uid"], continue_on_error=True, cause=cause))
        if not undeleted and not awaits_pods:
            terminating.append(kind)
    if deletes:  # Successful deletions trigger another pass, so only a failure needs to be reported now.
        failure = _DELETION_FAILED.format(len(content) - len(terminating), "{error}")
        on_failure = {"status": {"conditions": calculate_conditions(old, terminating, now, failure)}}
        return ReconcileResult((*deletes, Patch(NAMESPACES, "", name, {}, "status", failure_patch=on_failure)))
    failure = ""
    overdue_at = _compute_overdue_time(namespace, content[0].objects) if awaits_pods else None
    if overdue_at is not None and overdue_at <= now:
        error = f"unexpected items still remain in namespace: {name} for gvr: /v1, Resource=pods"
        failure = _DELETION_FAILED.format(1, error)
        overdue_at = None
    conditions = calculate_conditions(old, terminating, now, failure)
    if conditions == old:
        return ReconcileResult(requeue_at=overdue_at)
    return ReconcileResult((Patch(NAMESPACES, "", name, {"status": {"conditions": conditions}}, "status"),), overdue_at)


def _compute_overdue_time(namespace: JsonObject, pods: Sequence[JsonObject]) -> float | None:
    """Return the Unix time from which terminating pods count as an error, or None if a finalizer explains the wait."""
    if any(pod["metadata"].get("finalizers") for pod in pods):
        return None
    grace: int = max(pod["metadata"].get("deletionGracePeriodSeconds", 0) for pod in pods)
    # Upstream checks at intervals of just over half the grace period, and complains once that period has passed.
    interval = grace // 2 + 1
    return parse_time(namespace["metadata"]["deletionTimestamp"]) + DELETION_DELAY + 2 * interval


def _build_finalize_update(namespace: JsonObject) -> Update:
    remaining = [finalizer for finalizer in namespace["spec"]["finalizers"] if finalizer != KUBERNETES_FINALIZER]
    obj = {**namespace, "apiVersion": "v1", "kind": "Namespace", "spec": {**namespace["spec"], "finalizers": remaining}}
    return Update(NAMESPACES, "", obj, "finalize")


def _describe_remaining_content(content: Sequence[RemainingObjects]) -> tuple[str, str, str]:
    if not content:
        return "False", "ContentRemoved", "All content successfully removed"
    parts = (f"{kind.type_name} has {len(kind.objects) + kind.omitted} resource instances" for kind in content)
    return "True", "SomeResourcesRemain", f"Some resources are remaining: {', '.join(sorted(parts))}"


def _describe_remaining_finalizers(content: Sequence[RemainingObjects]) -> tuple[str, str, str]:
    counts = Counter(name for kind in content for obj in kind.objects for name in obj["metadata"].get("finalizers", []))
    if not counts:
        return "False", "ContentHasNoFinalizers", "All content-preserving finalizers finished"
    parts = ", ".join(f"{finalizer} in {count} resource instances" for finalizer, count in sorted(counts.items()))
    return "True", "SomeFinalizersRemain", f"Some content in the namespace has finalizers remaining: {parts}"


_CONTENT_DELETED = ("False", "ContentDeleted", "All content successfully deleted, may be waiting on finalization")


def calculate_conditions(
    old: Sequence[JsonObject], content: Sequence[RemainingObjects], now: float, failure: str = ""
) -> list[JsonObject]:
    """Compute the namespace's deletion conditions, preserving conditions of other types."""
    desired = {
        "NamespaceDeletionDiscoveryFailure": ("False", "ResourcesDiscovered", "All resources successfully discovered"),
        "NamespaceDeletionGroupVersionParsingFailure": (
            "False",
            "ParsedGroupVersions",
            "All legacy kube types successfully parsed",
        ),
        "NamespaceDeletionContentFailure": ("True", "ContentDeletionFailed", failure) if failure else _CONTENT_DELETED,
        "NamespaceContentRemaining": _describe_remaining_content(content),
        "NamespaceFinalizersRemaining": _describe_remaining_finalizers(content),
    }
    before = {condition["type"]: condition for condition in old}
    others = [condition for condition in old if condition["type"] not in desired]
    return others + [
        _build_condition(before.get(kind), kind, status, reason, message, now)
        for kind, (status, reason, message) in desired.items()
    ]


def _build_condition(
    old: JsonObject | None, kind: str, status: str, reason: str, message: str, now: float
) -> JsonObject:
    since = format_rfc3339(now)
    if old is not None and old["status"] == status:
        since = old.get("lastTransitionTime", since)
    return {"lastTransitionTime": since, "message": message, "reason": reason, "status": status, "type": kind}


def _summarize_metadata(obj: JsonObject) -> JsonObject:
    metadata = obj["metadata"]
    return {"metadata": {key: metadata[key] for key in _METADATA_FIELDS if key in metadata}}


class NamespaceController(AllResourcesController):
    """Deletes the objects in each terminating namespace, and then finalizes the namespace."""

    def __init__(
        self,
        store: Store,
        table: ResourceTable,
        computed: Iterable[tuple[str, str]] = (),
        *,
        pods_first: bool = False,
    ) -> None:
        """Create the controller.

        Args:
            store: Store from which to read the contents of namespaces.
            table: Resource types that the server serves.
            computed: Read-only group-resources, whose objects are not deleted.
            pods_first: Delete other objects only once no pods remain.
        """
        self._pods_first = pods_first
        self._computed = frozenset(computed)
        self._store = store
        self._table = table
        self.source = AllResourcesSource(store, self.map_event_to_keys, self.iter_initial_keys())

    def iter_initial_keys(self) -> Iterator[str]:
        for stored in self._store.list(NAMESPACES.group_resource):
            if stored.deleting:
                yield stored.name

    def map_event_to_keys(self, event: Event) -> Iterable[str]:
        """Return a tuple with the name of the terminating namespace to reconcile after a store event, or ()."""
        stored = event.stored
        if stored.group_resource == NAMESPACES.group_resource:
            return (stored.name,) if stored.deleting and event.type != "DELETED" else ()
        # Nothing can be created in a terminating namespace, so only deletions change what remains.
        if not stored.namespace or not (stored.deleting or event.type == "DELETED"):
            return ()
        namespace = self._store.get(NAMESPACES.group_resource, stored.namespace)
        return (stored.namespace,) if namespace is not None and namespace.deleting else ()

    def prepare(self, key: str, lister: Lister) -> Iterator[object]:
        for _, batch, _ in self._list_batches(key):
            yield from prefetch_summaries(batch, _summarize_metadata)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace = lister.get(NAMESPACES, "", key)
        if namespace is None:
            return ReconcileResult()
        deleted = namespace["metadata"].get("deletionTimestamp")
        if deleted:
            start = parse_time(deleted) + DELETION_DELAY
            # On the real clock, a store or snapshot can bring a deletion from skipped time. Do not wait for that date.
            if now < start <= now + DELETION_DELAY + MAX_CLOCK_SKEW:
                return ReconcileResult(requeue_at=start)
        content = [
            RemainingObjects(resource_type, [obj.summarize(_summarize_metadata) for obj in batch], omitted)
            for resource_type, batch, omitted in self._list_batches(key)
        ]
        awaits_pods = self._pods_first and any(kind.resource_type.group_resource == PODS for kind in content)
        return reconcile_namespace(namespace, content, now, awaits_pods=awaits_pods)

    def _list_batches(self, namespace: str) -> Sequence[tuple[ResourceType, Sequence[StoredObject], int]]:
        """Return the next batch of each type that has objects in a namespace, with the number of omitted objects."""
        if self._pods_first and (pods := self._store.list(PODS, namespace)):
            objects = {PODS: pods}
        else:
            keys = (key for key in self._table.list_group_resources() if key not in self._computed)
            objects = {
                key: self._store.list(key, namespace)
                for key in keys
                if self._table.get_by_group_resource(key).namespaced
            }
        batches = []
        for key, remaining in objects.items():
            batch = remaining
            if len(remaining) > DELETE_BATCH_SIZE:
                undeleted = [stored for stored in remaining if not stored.deleting]
                # Once all are terminating, the conditions need every object in order to count the finalizers.
                batch = undeleted[:DELETE_BATCH_SIZE] or remaining
            if batch:
                batches.append((self._table.get_by_group_resource(key), batch, len(remaining) - len(batch)))
        return batches
