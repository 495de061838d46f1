"""Adopt and release dependents by label, as upstream's ControllerRefManager does.

Follows `pkg/controller/controller_ref_manager.go` of Kubernetes 1.36.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from kube32_controllers.common.util.pod_conditions import get_taint_eviction_time
from kube32_controllers.common.util.pod_control import BURST, get_creation_time, get_pod_scope
from kube32_controllers.common.util.pod_states import PodClassifier, PodState
from kube32_controllers.common.util.pod_summaries import WorkloadPod, prefetch_pod_summaries, summarize_workload_pod
from kube32_sim.apimachinery.meta import get_controller_of, get_labels
from kube32_sim.apimachinery.selectors import LabelSelector, compile_label_selector, compile_map_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.client import PODS, REPLICATION_CONTROLLERS, Resource
from kube32_sim.client.runtime.controller import Action, Controller, Create, Lister, Patch, ReconcileResult
from kube32_sim.client.runtime.groups import Groups

MIN_AGE = 1.0
"""Age in seconds below which controllers may postpone releasing or replacing a dependent.

If admission alters every dependent so that it no longer matches, immediate replacement would stall a virtual clock.
"""


def is_controlled_by(obj: JsonObject, owner: JsonObject) -> bool:
    """Return whether `owner` is the object's controller and is in the same namespace."""
    reference = get_controller_of(obj)
    metadata = owner["metadata"]
    return (
        reference is not None
        and reference["uid"] == metadata["uid"]
        and obj["metadata"]["namespace"] == metadata["namespace"]
    )


def build_controller_reference(api_version: str, kind: str, owner: JsonObject) -> JsonObject:
    """Build the owner reference that makes `owner` an object's controller."""
    identity = {key: owner["metadata"][key] for key in ("name", "uid")}
    return {"apiVersion": api_version, "kind": kind, **identity, "controller": True, "blockOwnerDeletion": True}


class AdoptingController(Controller):
    """Base class for controllers that adopt and release dependents according to the owner's selector.

    `map_to_keys` maintains an index of orphaned dependents, so that adoption does not decode a whole namespace.
    """

    watches: tuple[Resource, ...]
    resource: Resource
    dependents: Resource
    api_version: str
    kind: str
    component: str

    def __init__(self) -> None:
        self.watches = (self.resource, self.dependents)
        self._orphans: dict[str, dict[str, Mapping[str, str]]] = {}  # namespace -> name -> labels

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        namespace = obj["metadata"]["namespace"]
        name = obj["metadata"]["name"]
        if resource == self.resource:
            return (f"{namespace}/{name}",)
        owner = get_controller_of(obj)
        if owner is not None:
            return (f"{namespace}/{owner['name']}",) if owner["kind"] == self.kind else ()
        orphans = self._orphans.setdefault(namespace, {})
        current = lister.get(resource, namespace, name)  # `obj` may be an outdated or deleted version.
        if current is None or not _is_adoptable(current):
            orphans.pop(name, None)
            if not orphans:
                del self._orphans[namespace]
            return ()
        labels = get_labels(current)
        if orphans.get(name) == labels:  # The owners have already seen this orphan.
            return ()
        orphans[name] = labels
        owners = lister.list(self.resource, namespace)
        return [f"{namespace}/{item['metadata']['name']}" for item in owners if self.get_selector(item).matches(labels)]

    def list_controlled(self, owner: JsonObject, lister: Lister) -> list[JsonObject]:
        """Return the dependents whose controller is `owner`."""
        return [
            obj for obj in lister.list_owned(self.dependents, owner["metadata"]["uid"]) if is_controlled_by(obj, owner)
        ]

    def find_ownership_changes(
        self, owner: JsonObject, controlled: Iterable[JsonObject], lister: Lister
    ) -> tuple[list[JsonObject], list[JsonObject]]:
        """Return the orphans that match the owner's selector, and the controlled dependents that do not.

        Both lists are empty if the owner is being deleted.
        """
        if "deletionTimestamp" in owner["metadata"]:
            return [], []
        matches = self.get_selector(owner).matches
        namespace = owner["metadata"]["namespace"]
        names = sorted(name for name, labels in self._orphans.get(namespace, {}).items() if matches(labels))
        orphans = [obj for name in names if (obj := lister.get(self.dependents, namespace, name))]
        return list(filter(_is_adoptable, orphans)), [obj for obj in controlled if not matches(get_labels(obj))]

    def build_pod_ownership_patches(
        self, owner: JsonObject, orphans: list[JsonObject], mismatched: list[JsonObject], now: float
    ) -> tuple[Patch, ...]:
        """Return up to `BURST` patches that adopt orphans and release mismatched pods.

        A pod is released only if it is at least `MIN_AGE` seconds old. Orphans are adopted at any age.
        """
        pods = orphans + [pod for pod in mismatched if get_creation_time(pod) + MIN_AGE <= now]
        return tuple(self.build_ownership_patch(owner, pod) for pod in pods[:BURST])

    def build_ownership_patch(self, owner: JsonObject, obj: JsonObject) -> Patch:
        """Return the patch that adopts `obj` if it is an orphan, and otherwise releases it."""
        metadata = obj["metadata"]
        title = f"{self.kind} {owner['metadata']['name']}"
        references = [ref for ref in metadata.get("ownerReferences") or () if ref["uid"] != owner["metadata"]["uid"]]
        if get_controller_of(obj) is None:
            references.append(build_controller_reference(self.api_version, self.kind, owner))
            reason = "Adopted"
            message = f"adopted by {title}, whose selector matches its labels"
        else:
            reason = "Released"
            message = f"released by {title}, whose selector no longer matches its labels"
        # Without the preconditions, two owners could both adopt the object.
        preconditions = {key: metadata[key] for key in ("uid", "resourceVersion") if key in metadata}
        patch = {"metadata": {**preconditions, "ownerReferences": references or None}}
        cause = Cause(self.component, reason, message, build_cause_ref(self.kind, owner))
        return Patch(self.dependents, metadata["namespace"], metadata["name"], patch, cause=cause)

    def reject_mismatched_creations(self, owner: JsonObject, result: ReconcileResult) -> ReconcileResult:
        """Make each creation of a dependent fail if the dependent does not match the owner's selector.

        This happens if the selector uses a label that the controller sets, such as `pod-template-hash`. Upstream
        creates, releases and replaces such dependents forever, which would fill the memory as a virtual clock advances.
        """
        matches = self.get_selector(owner).matches
        message = (
            f"`selector` conflicts with a label that the {self.kind} controller sets; "
            f"Kubernetes would create {self.dependents.plural} without limit"
        )

        def check(action: Action) -> Action:
            if isinstance(action, Create) and action.resource == self.dependents:
                return action if matches(get_labels(action.obj)) else replace(action, rejection=message)
            return action

        return replace(result, actions=tuple(map(check, result.actions)))

    def get_selector(self, owner: JsonObject) -> LabelSelector:
        selector = owner["spec"].get("selector")
        if self.resource == REPLICATION_CONTROLLERS:  # Its selector is a plain map of labels.
            return compile_map_selector(selector)
        return compile_label_selector(selector)


class PodSetController(AdoptingController):
    """Base class for adopting controllers that read summaries of their pods."""

    dependents = PODS
    summarize: Callable[[JsonObject], WorkloadPod] = staticmethod(summarize_workload_pod)

    def __init__(self) -> None:
        super().__init__()
        # These are the names of the pods that were both created and evicted in the Unix second `_eviction_time`, by the
        # UID of their controller, by their node, and by their own UID.
        self._evicted: dict[str, dict[str, dict[str, str]]] = {}
        self._eviction_time = 0.0

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        # Evictions are counted here, because a pod may be gone before its controller is reconciled.
        time = get_taint_eviction_time(obj) if resource == PODS else None
        if time and time == get_creation_time(obj) and (owner := get_controller_of(obj)):
            if time > self._eviction_time:
                self._eviction_time = time
                self._evicted = {}
            if time == self._eviction_time:  # A pod from an earlier second may still be terminating.
                by_node = self._evicted.setdefault(owner["uid"], defaultdict(dict))
                by_node[obj["spec"].get("nodeName")][obj["metadata"]["uid"]] = obj["metadata"]["name"]
        return super().map_to_keys(resource, obj, lister)

    def pace_replacements(self, owner: JsonObject, result: ReconcileResult, now: float) -> ReconcileResult:
        """Postpone a result's creations to the next second if a taint keeps evicting the owner's new pods.

        That is so once one node has evicted more of them than the owner has replicas, or two of the same name.
        Kubernetes relies on its client's rate limit instead, but without a delay, such a taint would stall a virtual
        clock. The eviction is not delayed, because the pod would become ready in the meantime.
        """
        by_node = self._evicted.get(owner["metadata"]["uid"], {})
        replicas = owner["spec"]["replicas"]
        have_returned = any(len(names) > min(replicas, len(set(names.values()))) for names in by_node.values())
        retry_at = self._eviction_time + MIN_AGE
        if not have_returned or now >= retry_at:
            return result
        return ReconcileResult(tuple(action for action in result.actions if not isinstance(action, Create)), retry_at)

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        return prefetch_pod_summaries(self.resource, key, lister, self.summarize)

    def list_pods(self, owner: JsonObject, lister: Lister) -> list[WorkloadPod]:
        """Return the summaries of the pods whose controller is `owner`."""
        namespace, uid = owner["metadata"]["namespace"], owner["metadata"]["uid"]
        pods = [stored.summarize(self.summarize) for stored in lister.select_owned(PODS, uid)]
        return [pod for pod in pods if pod.owner_uid == uid and pod.namespace == namespace]

    def build_classifier(self, owner: JsonObject, now: float) -> PodClassifier:
        spec = owner["spec"]
        return PodClassifier(
            summarize=self.summarize,
            owner_uid=owner["metadata"]["uid"],
            selector=self.get_selector(owner),
            template_labels=frozenset(spec["template"].get("metadata", {}).get("labels", {}).items()),
            min_ready_seconds=spec.get("minReadySeconds", 0),
            now=now,
        )

    def group_pods(self, owner: JsonObject, lister: Lister, now: float) -> Groups[PodState]:
        """Return the pods whose controller is `owner` by state."""
        groups = lister.group(get_pod_scope(owner), self.build_classifier(owner, now))
        groups.reclassify(lambda state: state.awaits_availability)
        return groups

    def select_pods(self, groups: Groups[PodState], predicate: Callable[[PodState], object]) -> list[WorkloadPod]:
        return [stored.summarize(self.summarize) for stored in groups.select(predicate)]

    def find_pod_ownership_changes(
        self, owner: JsonObject, pods: Iterable[WorkloadPod], lister: Lister
    ) -> tuple[list[JsonObject], list[JsonObject]]:
        """Do the same as `find_ownership_changes`, but decode only the pods that it returns."""
        matches = self.get_selector(owner).matches
        mismatched = (lister.get(PODS, pod.namespace, pod.name) for pod in pods if not matches(pod.labels))
        return self.find_ownership_changes(owner, filter(None, mismatched), lister)


def _is_adoptable(obj: JsonObject) -> bool:
    return get_controller_of(obj) is None and "deletionTimestamp" not in obj["metadata"]
