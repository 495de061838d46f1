"""Find a StatefulSet's pods and claims by ordinal and by state, without reading those that are as they should be."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

import orjson

from kube32_controllers.common.util.pod_control import get_pod_scope
from kube32_controllers.common.util.pod_states import PodClassifier, PodState
from kube32_controllers.common.util.pod_summaries import WorkloadPod
from kube32_controllers.upstream.statefulset.claim_origin import ORIGIN
from kube32_controllers.upstream.statefulset.identity import (
    build_claim_owner_references,
    build_identity_labels,
    format_pod_name,
    get_claim_templates,
    get_desired_ordinals,
    get_revision,
    split_name_and_ordinal,
)
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CLAIMS
from kube32_sim.client.runtime.controller import Lister
from kube32_sim.client.runtime.groups import Scope
from kube32_sim.storage.objects import StoredObject


class MemberState(NamedTuple):
    """The state of a pod that is named after its StatefulSet. `is_desired` is false for a surplus ordinal."""

    pod: PodState
    revision: str
    is_desired: bool
    is_pending: bool
    has_identity_labels: bool

    @property
    def is_healthy(self) -> bool:
        return self.pod.is_active and self.pod.is_available


@dataclass(frozen=True, slots=True)
class _MemberClassifier:
    classify_pod: PodClassifier
    name: str
    ordinals: range

    def __call__(self, stored: StoredObject) -> MemberState | None:
        prefix, ordinal = split_name_and_ordinal(stored.name)
        state = self.classify_pod(stored)
        if state is None or prefix != self.name:
            return None
        pod = stored.summarize(self.classify_pod.summarize)
        has_labels = build_identity_labels(self.name, ordinal).items() <= pod.labels.items()
        return MemberState(state, get_revision(pod), ordinal in self.ordinals, pod.phase == "Pending", has_labels)


class _ClaimState(NamedTuple):
    """A claim's name without its ordinal, its owner references as JSON, and whether it has `ORIGIN`."""

    prefix: str
    references: bytes
    has_origin: bool


def _summarize_claim(claim: JsonObject) -> _ClaimState:
    prefix, _ = split_name_and_ordinal(get_name(claim))
    references = claim["metadata"].get("ownerReferences", []) if prefix else []
    return _ClaimState(prefix, orjson.dumps(references), has_origin=ORIGIN in get_annotations(claim))


def _classify_claim(stored: StoredObject) -> _ClaimState:
    return stored.summarize(_summarize_claim)


class Members:
    """The pods of a StatefulSet, for use during one reconciliation."""

    def __init__(self, owner: JsonObject, classify_pod: PodClassifier, lister: Lister) -> None:
        self._owner = owner
        self._lister = lister
        self._summarize = classify_pod.summarize
        self._namespace = owner["metadata"]["namespace"]
        self._ordinals = get_desired_ordinals(owner)
        self.groups = lister.group(
            get_pod_scope(owner), _MemberClassifier(classify_pod, get_name(owner), self._ordinals)
        )
        self.groups.reclassify(lambda state: state.pod.awaits_availability)

    def __contains__(self, ordinal: int) -> bool:
        return self._get_key(ordinal) in self.groups

    def __getitem__(self, ordinal: int) -> WorkloadPod:
        return self.groups[self._get_key(ordinal)].summarize(self._summarize)

    def _get_key(self, ordinal: int) -> str:
        return f"{self._namespace}/{format_pod_name(self._owner, ordinal)}"

    def select(self, predicate: Callable[[MemberState], object]) -> dict[int, WorkloadPod]:
        """Return the pods in some states by ordinal."""
        pods = (stored.summarize(self._summarize) for stored in self.groups.select(predicate))
        return {split_name_and_ordinal(pod.name)[1]: pod for pod in pods}

    def iter_missing_ordinals(self) -> Iterator[int]:
        """Yield the desired ordinals that have no pod, in order. There can be very many."""
        if self.groups.count(lambda state: state.is_desired) < len(self._ordinals):
            yield from (ordinal for ordinal in self._ordinals if ordinal not in self)

    def select_repairable(self) -> dict[int, WorkloadPod]:
        """Return the pods whose labels, claims or claim owners may need correcting, by ordinal."""
        pods = self.select(lambda state: not state.has_identity_labels or state.is_pending or not state.is_desired)
        if suspects := set(filter(self.__contains__, self._iter_ordinals_of_misowned_claims())):
            suspects.update(pods)
            return {ordinal: pod for ordinal, pod in self.select(lambda _: True).items() if ordinal in suspects}
        return pods

    def iter_claims_without_origin(self) -> Iterator[tuple[str, int, JsonObject]]:
        """Yield the volume, ordinal and object of each claim that has a member's name but lacks `ORIGIN`."""
        volumes = self._index_volumes_by_claim_prefix()
        if not volumes:
            return
        claims = self._lister.group(Scope(CLAIMS, self._namespace), _classify_claim)
        for stored in claims.select(lambda claim: claim.prefix in volumes and not claim.has_origin):
            prefix, ordinal = split_name_and_ordinal(stored.name)
            yield volumes[prefix], ordinal, stored.get_object()

    def _index_volumes_by_claim_prefix(self) -> dict[str, str]:
        return {f"{volume}-{get_name(self._owner)}": volume for volume in get_claim_templates(self._owner)}

    def _iter_ordinals_of_misowned_claims(self) -> Iterator[int]:
        """Yield the ordinals of the claims whose owners would be wrong beside a desired pod."""
        prefixes = self._index_volumes_by_claim_prefix()
        if not prefixes:
            return
        desired_pod = {"metadata": {"name": format_pod_name(self._owner, self._ordinals.start), "uid": ""}}

        def has_wrong_owners(claim: _ClaimState) -> bool:
            references = orjson.loads(claim.references)
            is_owned_by_pod = any(reference["kind"] == "Pod" for reference in references)
            return is_owned_by_pod or build_claim_owner_references(self._owner, desired_pod, references) != references

        claims = self._lister.group(Scope(CLAIMS, self._namespace), _classify_claim)
        for stored in claims.select(lambda claim: claim.prefix in prefixes and has_wrong_owners(claim)):
            yield split_name_and_ordinal(stored.name)[1]
