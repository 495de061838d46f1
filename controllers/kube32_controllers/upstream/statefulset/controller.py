"""Maintain the pods, claims and revisions of StatefulSets.

Follows `pkg/controller/statefulset/stateful_set_control.go` and `pkg/controller/statefulset/stateful_pod_control.go`
of Kubernetes 1.36.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

from kube32_controllers.common.util.backoff import TIED_POD_DELAYS, Backoffs
from kube32_controllers.common.util.history import RevisionHistory, get_revision_template
from kube32_controllers.common.util.metadata import build_metadata_patch
from kube32_controllers.common.util.ownership import MIN_AGE, PodSetController, is_controlled_by
from kube32_controllers.common.util.pod_control import (
    BURST,
    build_pod_deletion,
    compute_creation_budget,
    find_earliest_after,
    get_workload,
)
from kube32_controllers.common.util.pod_summaries import WorkloadPod, list_available_times
from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.upstream.statefulset import claim_origin
from kube32_controllers.upstream.statefulset.identity import (
    build_claim,
    build_claim_owner_references,
    build_identity_labels,
    build_stateful_pod,
    format_pod_name,
    get_claim_templates,
    get_desired_ordinals,
    get_revision,
    split_name_and_ordinal,
)
from kube32_controllers.upstream.statefulset.members import Members, MemberState
from kube32_sim.apimachinery.meta import get_annotations, get_controller_of, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import CLAIMS, CONTROLLER_REVISIONS, PODS, STATEFUL_SETS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Create,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules

COMPONENT = "statefulset-controller"


class _Place(NamedTuple):
    """What the pods that fail one after another have in common."""

    owner_uid: str
    ordinal: int
    revision: str


class StatefulSetController(PodSetController):
    """Reconciles StatefulSets when they or their pods, claims or revisions change."""

    component = COMPONENT
    resource = STATEFUL_SETS
    api_version = "apps/v1"
    kind = "StatefulSet"

    def __init__(self, rules: WorkloadRules = UPSTREAM_WORKLOADS) -> None:
        super().__init__()
        self._rules = rules
        self._backoffs: dict[str, Backoffs[_Place]] = {}
        self.watches = (*self.watches, CLAIMS, CONTROLLER_REVISIONS)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        namespace = obj["metadata"]["namespace"]
        if resource in (STATEFUL_SETS, PODS) or get_controller_of(obj):
            yield from super().map_to_keys(resource, obj, lister)
        if resource in (PODS, CLAIMS):  # An unowned pod or claim may occupy a name that a StatefulSet needs.
            name, _ = split_name_and_ordinal(get_name(obj))
            # A claim is named VOLUME-SET-ORDINAL, and both names may contain dashes, so try every suffix.
            while name:
                if lister.get(STATEFUL_SETS, namespace, name):
                    yield f"{namespace}/{name}"
                name = name.partition("-")[2]

    def get_backoff_ends(self, key: str) -> dict[str, float]:
        """Return `Backoffs.get_ends` for one workload."""
        return self._backoffs[key].get_ends() if key in self._backoffs else {}

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        owner = get_workload(STATEFUL_SETS, key, lister)
        if owner is None:
            self._backoffs.pop(key, None)
            return ReconcileResult()
        name = owner["metadata"]["name"]
        unselected = self.select_pods(self.group_pods(owner, lister, now), lambda pod: not pod.is_selected)
        orphans, mismatched = self.find_pod_ownership_changes(owner, unselected, lister)
        # Matching labels are not enough: a member is also named after the StatefulSet.
        adoptable = [pod for pod in orphans if split_name_and_ordinal(get_name(pod))[0] == name]
        if claimed := adoptable + mismatched:
            return ReconcileResult(tuple(self.build_ownership_patch(owner, pod) for pod in claimed[:BURST]))
        history = RevisionHistory(STATEFUL_SETS, self.kind, owner, lister, "controller.kubernetes.io/hash")
        if actions := history.sync():
            return ReconcileResult(tuple(actions))
        members = Members(owner, self.build_classifier(owner, now), lister)
        if self._rules.checks_existing_claims and (patches := tuple(_mark_own_claims(owner, members))):
            return ReconcileResult(patches)
        backoffs = self._backoffs.setdefault(key, Backoffs(TIED_POD_DELAYS))
        sync = _StatefulSetSync(owner, members, history, lister, now, rules=self._rules, backoffs=backoffs)
        return self.pace_replacements(owner, sync.run(), now)


class _StatefulSetSync:
    """One reconciliation of a StatefulSet, given its pods by ordinal."""

    def __init__(
        self,
        owner: JsonObject,
        pods: Members,
        history: RevisionHistory,
        lister: Lister,
        now: float,
        *,
        rules: WorkloadRules,
        backoffs: Backoffs[_Place],
    ) -> None:
        self._rules = rules
        self._backoffs = backoffs
        self._backoff_ends: list[float] = []
        self._owner = owner
        self._pods = pods
        self._history = history
        self._lister = lister
        self._now = now
        self._namespace = owner["metadata"]["namespace"]
        self._name = owner["metadata"]["name"]
        spec = owner["spec"]
        self._status = owner.get("status", {})
        self._ordinals = get_desired_ordinals(owner)
        self._condemned = sorted(pods.select(lambda state: not state.is_desired), reverse=True)
        self._min_ready = spec.get("minReadySeconds", 0)
        self._unhealthy = pods.select(lambda state: not state.is_healthy)
        self._claim_templates = get_claim_templates(owner)
        self._parallel = spec.get("podManagementPolicy") == "Parallel"
        self._rolling = spec["updateStrategy"]["type"] == "RollingUpdate"
        self._partition = spec["updateStrategy"].get("rollingUpdate", {}).get("partition")
        self._templates = {
            item["metadata"]["name"]: get_revision_template(item) for item in (*history.revisions, history.latest)
        }
        self._update: str = history.latest["metadata"]["name"]
        current = self._status.get("currentRevision")
        # The current revision is unset at first, and a user may have deleted or damaged it.
        self._current: str = current if "spec" in self._templates.get(current, ()) else self._update

    def run(self) -> ReconcileResult:
        self._backoffs.retain(self._is_failing)
        status = self._build_status_patch()
        actions: list[Action] = [status] if status.patch else []
        if not is_terminating(self._owner):
            for ordinal, pod in self._select_repairable_pods().items():
                actions += self._plan_identity_repair(ordinal, pod)
            actions += self._sync_in_parallel() if self._parallel else self._sync_in_order()
            live = {self._current, *(state.revision for state in self._pods.groups.list_classes())}
            actions += self._history.truncate(lambda revision: revision["metadata"]["name"] in live)
        due = list_available_times(self._unhealthy.values(), self._min_ready)
        due += [pod.created + MIN_AGE for pod in self._unhealthy.values() if pod.is_finished]
        return ReconcileResult(tuple(actions), find_earliest_after(self._now, [*due, *self._backoff_ends]))

    def _get_place(self, ordinal: int) -> _Place:
        return _Place(self._owner["metadata"]["uid"], ordinal, self._select_revision(ordinal))

    def _is_failing(self, place: _Place) -> bool:
        ordinal = place.ordinal
        has_recovered = ordinal in self._pods and ordinal not in self._unhealthy
        return ordinal in self._ordinals and not has_recovered and place == self._get_place(ordinal)

    def _select_revision(self, ordinal: int) -> str:
        """Return the revision of an ordinal's next pod, which is the old one until the rolling update reaches it."""
        if not self._rolling:
            return self._update
        held = self._partition
        if held is None:
            # A controller that replaces unready outdated pods would delete a pod of the old revision at once.
            held = 0 if self._rules.replaces_unready_outdated_pods else self._status.get("currentReplicas", 0)
        return self._current if ordinal < self._ordinals.start + held else self._update

    def _find_first_unhealthy_ordinal(self) -> int | None:
        """Return the lowest desired ordinal whose pod is missing or not healthy."""
        unhealthy = (ordinal for ordinal in self._unhealthy if ordinal in self._ordinals)
        return min((*unhealthy, *islice(self._pods.iter_missing_ordinals(), 1)), default=None)

    def _select_repairable_pods(self) -> dict[int, WorkloadPod]:
        """Return the pods whose labels and claim owners may be corrected now.

        Under OrderedReady, upstream stops at a pod that is not healthy. So the claims of surplus pods are not yet given
        up, and scaling up again does not save the claims of a pod that is already terminating.
        """
        pods = self._pods.select_repairable()
        if not pods or self._parallel or self._find_first_unhealthy_ordinal() is None:
            return pods
        return {ordinal: pod for ordinal, pod in pods.items() if ordinal in self._ordinals and not pod.is_terminating}

    def _sync_in_order(self) -> Iterable[Action]:
        ordinal = self._find_first_unhealthy_ordinal()
        if ordinal is not None:  # Later ordinals wait for this one.
            return self._delete_if_hopeless(ordinal) if ordinal in self._pods else self._plan_replica_creation(ordinal)
        if not self._condemned:
            return self._plan_rolling_update()
        highest, *lower = self._condemned
        # As upstream does, delete an unhealthy pod only if it is the lowest unhealthy one.
        must_wait = highest in self._unhealthy and not self._unhealthy.keys().isdisjoint(lower)
        if not must_wait or self._rules.replaces_unready_outdated_pods:
            return self._scale_down(highest)
        return ()

    def _sync_in_parallel(self) -> Iterator[Action]:
        groups = self._pods.groups
        unbound = groups.count(lambda state: not state.pod.is_bound)
        budget = compute_creation_budget(self._owner, len(self._ordinals), pods=len(groups), unbound=unbound)
        for ordinal in islice(self._pods.iter_missing_ordinals(), budget.pods):
            yield from self._plan_replica_creation(ordinal, budget.rejection)
        for ordinal in sorted({*self._unhealthy, *self._condemned}, reverse=True):
            if ordinal in self._ordinals:
                yield from self._delete_if_hopeless(ordinal)
            else:
                yield from self._scale_down(ordinal)
        yield from self._plan_rolling_update()

    def _plan_rolling_update(self) -> Iterable[Action]:
        """Return the next rolling update action, if any: deleting the outdated pod with the highest ordinal.

        All pods with higher ordinals must be available first. Pods below the partition are not updated.
        """
        if not self._rolling or not self._pods.groups.count(lambda state: state.revision != self._update):
            return ()
        for ordinal in reversed(self._ordinals[self._partition :]):
            if ordinal in self._pods and get_revision(self._pods[ordinal]) != self._update:
                return self._plan_pod_deletion(ordinal, "OldTemplate", "has a new pod template")
            if ordinal not in self._pods or ordinal in self._unhealthy:
                break
        return ()

    def _scale_down(self, ordinal: int) -> Iterator[Action]:
        return self._plan_pod_deletion(ordinal, "ScaledDown", f"no longer includes ordinal {ordinal}")

    def _delete_if_hopeless(self, ordinal: int) -> Iterator[Action]:
        """Yield the deletion of a pod that is not healthy, if the controller does not wait for it to recover."""
        pod = self._pods[ordinal]
        if pod.is_finished and (end := self._hold_finished_pod(ordinal)):
            self._backoff_ends.append(end)
        elif pod.is_finished and pod.created + MIN_AGE <= self._now:
            yield from self._plan_pod_deletion(ordinal, "Finished", "recreates pods that have finished")
        elif self._rules.replaces_unready_outdated_pods and not pod.is_ready and self._awaits_update(ordinal):
            yield from self._plan_pod_deletion(ordinal, "OldTemplate", "has a new pod template")

    def _hold_finished_pod(self, ordinal: int) -> float | None:
        """Return when the backoff of a finished pod ends. There is none if its successor gets another template."""
        pod, place = self._pods[ordinal], self._get_place(ordinal)
        if not self._rules.deletes_finished_replicas or pod.is_terminating or get_revision(pod) != place.revision:
            return None
        return self._backoffs.hold(place, [pod], self._now)

    def _awaits_update(self, ordinal: int) -> bool:
        is_in_rollout = self._rolling and ordinal in self._ordinals[self._partition :]
        return is_in_rollout and get_revision(self._pods[ordinal]) != self._update

    def _plan_pod_deletion(self, ordinal: int, reason: str, message: str) -> Iterator[Delete]:
        pod = self._pods[ordinal]
        if not pod.is_terminating:
            succeeded, failed = self._build_events("Delete", f"Pod {pod.name}")
            yield replace(
                build_pod_deletion(pod.to_partial_object(), self._build_cause(reason, message)),
                success_event=succeeded,
                failure_event=failed,
            )

    def _plan_replica_creation(self, ordinal: int, rejection: str = "") -> list[Action]:
        """Return the actions that create an ordinal's missing claims or, if all claims exist, its pod.

        The pod is not created while another pod has its name or one of its claims is awaiting deletion.
        """
        name = format_pod_name(self._owner, ordinal)
        if claims := list(self._plan_claim_creations(name)):
            return claims
        succeeded, failed = self._build_events("Create", f"Pod {name}")
        existing = self._list_claims(name)
        if claim := next(filter(is_terminating, existing), None):
            error = f"pvc {claim['metadata']['name']} is being deleted"
            return [replace(failed, message=failed.message.format(error=error))]
        if self._lister.get(PODS, self._namespace, name) or any(map(_is_owned_by_pod, existing)):
            return []
        if self._rules.checks_existing_claims:
            rejection = next(self._iter_claim_mismatches(name), rejection)
        revision = self._select_revision(ordinal)
        pod = build_stateful_pod(self._owner, self._templates[revision], ordinal, revision)
        pod["metadata"]["name"] = name
        cause = self._build_cause(
            "Missing" if revision == self._current else "RolledOut", f"has no pod with ordinal {ordinal}"
        )
        create = Create(PODS, self._namespace, pod, succeeded, failed, rejection=rejection, cause=cause)
        return [create, *self._warn_about_foreign_claims(existing)]

    def _iter_claim_mismatches(self, pod: str) -> Iterator[str]:
        for volume, template in self._claim_templates.items():
            claim = self._lister.get(CLAIMS, self._namespace, f"{volume}-{pod}")
            origin = claim_origin.format_origin(self._owner, volume)
            if claim and (mismatch := claim_origin.describe_mismatch(claim, template, origin)):
                yield f"the existing claim {get_name(claim)} does not match, because {mismatch}"

    def _warn_about_foreign_claims(self, claims: Iterable[JsonObject]) -> Iterator[Emit]:
        """Yield an Event for each claim that the retention policy would delete, but that has another controller."""
        if "Delete" not in self._owner["spec"].get("persistentVolumeClaimRetentionPolicy", {}).values():
            return
        about = build_object_reference("apps/v1", "StatefulSet", self._owner)
        for claim in claims:
            if get_controller_of(claim) and not is_controlled_by(claim, self._owner):
                message = (
                    f"PersistentVolumeClaim {claim['metadata']['name']} has a conflicting OwnerReference that acts as "
                    "a manging controller, the retention policy is ignored for this claim"  # upstream's spelling
                )
                yield Emit(about, "Warning", "ConflictingController", message, COMPONENT)

    def _plan_claim_creations(self, pod: str) -> Iterator[Action]:
        for volume, template in self._claim_templates.items():
            name = f"{volume}-{pod}"
            if self._lister.get(CLAIMS, self._namespace, name) is None:
                # Upstream words the two events differently.
                succeeded, _ = self._build_events("Create", f"Claim {name} Pod {pod}", "success")
                _, failed = self._build_events("Create", f"Claim {name} for Pod {pod}")
                _, pod_failed = self._build_events("Create", f"Pod {pod}")
                message = pod_failed.message.replace("{error}", f"failed to create PVC {name}: {{error}}")
                failures = failed, replace(pod_failed, message=message)
                claim = build_claim(self._owner, template, name)
                if self._rules.checks_existing_claims:
                    origin = claim_origin.format_origin(self._owner, volume)
                    claim["metadata"]["annotations"] = {**get_annotations(claim), claim_origin.ORIGIN: origin}
                    claim["metadata"]["labels"] |= build_identity_labels(*split_name_and_ordinal(pod))
                yield Create(CLAIMS, self._namespace, claim, succeeded, failures)

    def _list_claims(self, pod: str) -> list[JsonObject]:
        names = (f"{volume}-{pod}" for volume in self._claim_templates)
        return [claim for name in names if (claim := self._lister.get(CLAIMS, self._namespace, name))]

    def _plan_identity_repair(self, ordinal: int, pod: WorkloadPod) -> Iterator[Action]:
        """Yield the actions that correct a pod's identity labels and the owner references of its claims.

        If the pod is pending and still desired, also recreate its missing claims.
        """
        name = pod.name
        labels = build_identity_labels(self._name, ordinal)
        if not labels.items() <= pod.labels.items():
            yield Patch(PODS, self._namespace, name, {"metadata": {"labels": labels}})
            yield self._build_events("Update", f"Pod {name}")[0]
        if not self._claim_templates:
            return
        if ordinal in self._ordinals and pod.phase == "Pending":
            yield from self._plan_claim_creations(name)
        for claim in self._list_claims(name):
            references = claim["metadata"].get("ownerReferences", [])
            owners = build_claim_owner_references(self._owner, pod.to_partial_object(), references)
            if owners != references:
                yield build_metadata_patch(CLAIMS, claim, {"ownerReferences": owners or None})
                spec_changed = self._owner["metadata"].get("generation") != self._status.get("observedGeneration")
                if spec_changed and ordinal in self._ordinals:
                    yield self._build_events("Update", f"Pod {name}")[0]

    def _build_status_patch(self) -> Patch:
        pods = self._pods.groups
        counts_only_live = self._rules.counts_only_live_pods

        def is_counted(state: MemberState) -> bool:
            return state.pod.is_active if counts_only_live else not state.pod.is_finished

        def count_revision(revision: str) -> int:
            return pods.count(lambda state: state.revision == revision and not state.pod.is_terminating)

        ready = pods.count(lambda state: state.pod.is_ready and is_counted(state))
        available = pods.count(lambda state: state.pod.is_available and is_counted(state))
        has_desired_count = len(pods) == len(self._ordinals)
        all_updated = count_revision(self._update) == len(pods)
        has_settled = available == len(pods) if counts_only_live else self._rolling and ready == len(pods)
        is_complete = has_desired_count and all_updated and has_settled
        current = self._update if is_complete else self._current
        return build_status_patch(
            STATEFUL_SETS,
            self._owner,
            observedGeneration=self._owner["metadata"].get("generation"),
            replicas=len(pods),
            readyReplicas=ready or None,
            availableReplicas=available,
            currentRevision=current,
            currentReplicas=count_revision(current) or None,
            updateRevision=self._update,
            updatedReplicas=count_revision(self._update) or None,
            collisionCount=self._status.get("collisionCount", 0),
        )

    def _build_cause(self, reason: str, message: str) -> Cause:
        return Cause(
            COMPONENT, reason, f"StatefulSet {self._name} {message}", build_cause_ref("StatefulSet", self._owner)
        )

    def _build_events(self, verb: str, subject: str, success: str = "successful") -> tuple[Emit, Emit]:
        about = build_object_reference("apps/v1", "StatefulSet", self._owner)
        prefix = f"{verb.lower()} {subject} in StatefulSet {self._name}"
        return (
            Emit(about, "Normal", f"Successful{verb}", f"{prefix} {success}", COMPONENT),
            Emit(about, "Warning", f"Failed{verb}", f"{prefix} failed error: {{error}}", COMPONENT),
        )


def _mark_own_claims(owner: JsonObject, members: Members) -> Iterator[Patch]:
    """Yield the patches that give an origin to the StatefulSet's own claims, if its store or snapshot had none."""
    for volume, ordinal, claim in members.iter_claims_without_origin():
        if ordinal in members or claim_origin.was_created_by_controller(claim):
            annotations = {claim_origin.ORIGIN: claim_origin.format_origin(owner, volume)}
            yield build_metadata_patch(CLAIMS, claim, {"annotations": annotations})


def _is_owned_by_pod(claim: JsonObject) -> bool:
    """Return whether a claim will be garbage collected with its pod."""
    return (get_controller_of(claim) or {}).get("kind") == "Pod"
