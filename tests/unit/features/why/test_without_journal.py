"""Test inferring causal links from pods and events, and merging them with journal entries."""

from typing import Any

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import ObjectRef
from kube32_sim.features.why.causal_chain import EVENT, OBJECT, CausalLink
from kube32_sim.features.why.inferred_links import derive_links_from_events, derive_links_from_pod, merge_chains
from tests.support import objects

POD_REF = ObjectRef("Pod", "default", "p", "u")


def at(seconds: float) -> str:
    return format_rfc3339(EPOCH + seconds)


def pod_with_conditions(conditions: list[JsonObject] | None = None, node: str = "", **metadata: Any) -> JsonObject:
    metadata = {"name": "p", "uid": "u", "resourceVersion": "9", "creationTimestamp": at(0), **metadata}
    spec = {"nodeName": node} if node else {}
    return objects.stored_pod(spec=spec, status={"conditions": conditions or []}, **metadata)


def link(seconds: float, reason: str, causes: tuple[int, ...] = ()) -> CausalLink:
    return CausalLink(EPOCH + seconds, "x", reason, "", POD_REF, cause_indexes=causes)


def test_creation_is_attributed_to_first_manager_and_controller_owner() -> None:
    managers = [
        {"manager": "kubelet", "time": at(-5), "subresource": "status"},
        {"manager": "late", "time": at(9)},
        {"manager": "helm", "time": at(0)},
    ]
    owners = [{"kind": "Other", "name": "o"}, {"kind": "Job", "name": "j", "controller": True}]
    (created,) = derive_links_from_pod(
        pod_with_conditions(managedFields=managers, ownerReferences=owners), scheduled=False
    )
    assert created.message == "created by helm for Job j, which owns it"
    assert (created.actor, created.source, created.at) == ("helm", OBJECT, EPOCH)


def test_binding_is_inferred_unless_scheduling_is_known() -> None:
    bound = pod_with_conditions([{"type": "PodScheduled", "status": "True", "lastTransitionTime": at(3)}], node="n")
    _, inferred = derive_links_from_pod(bound, scheduled=False)
    assert (inferred.reason, inferred.node, inferred.at) == ("Bound", "n", EPOCH + 3)
    assert [item.reason for item in derive_links_from_pod(bound, scheduled=True)] == ["Created"]


def test_disruption_and_deletion_are_inferred() -> None:
    conditions = [{"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI", "message": "why"}]
    conditions += [{"type": "DisruptionTarget", "status": "False"}, {"type": "PodScheduled", "status": "False"}]
    terminating = pod_with_conditions(conditions, deletionTimestamp=at(50), deletionGracePeriodSeconds=30)
    actual = [
        (item.reason, item.message, item.at - EPOCH) for item in derive_links_from_pod(terminating, scheduled=False)
    ][1:]
    assert actual == [("EvictionByEvictionAPI", "why", 0), ("Deleted", "deletion was requested", 20)]


@pytest.mark.parametrize("time", ["", None, 5, "yesterday"])
def test_invalid_timestamps_are_tolerated(time: Any) -> None:
    malformed = pod_with_conditions([{"type": "PodScheduled", "status": "True", "lastTransitionTime": time}], node="n")
    malformed["metadata"]["creationTimestamp"] = time
    assert len(list(derive_links_from_pod(malformed, scheduled=False))) == 2
    event = {"metadata": {}, "reason": "Scheduled", "message": "assigned default/p to n", "firstTimestamp": time}
    (inferred,) = derive_links_from_events([event], POD_REF)
    assert (inferred.node, inferred.source, inferred.actor) == ("n", EVENT, "unknown")


def test_unrelated_events_are_ignored() -> None:
    assert list(derive_links_from_events([{"metadata": {}, "reason": "Pulled", "message": ""}], POD_REF)) == []


def test_merge_puts_inferred_links_first_and_shifts_cause_indexes() -> None:
    earlier = [link(5, "Scheduled"), link(0, "Created"), link(30, "Evicted")]
    recorded = [link(20.5, "Deleted"), link(21, "Removed", (0,))]
    joined = merge_chains(earlier, recorded)
    assert [item.reason for item in joined] == ["Created", "Scheduled", "Deleted", "Removed"]
    assert joined[-1].cause_indexes == (2,)


def test_merge_drops_inferred_duplicate_of_recorded_link() -> None:
    joined = merge_chains([link(20, "Deleted"), link(20, "Created")], [link(20.5, "Deleted")])
    assert [item.reason for item in joined] == ["Created", "Deleted"]
