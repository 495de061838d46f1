"""CRD name conflicts and the resulting status conditions."""

from typing import Any

import pytest

from kube32_sim.apimachinery.meta import get_conditions, is_condition_true
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.naming import UsedNames, compute_status
from tests.support.crds import definition

NOW, LATER = "2026-01-01T00:00:00Z", "2026-01-01T01:00:00Z"
OTHER = {"plural": "gadgets", "singular": "gadget", "shortNames": ["gd"], "kind": "Gadget", "listKind": "GadgetList"}


def crd_with_names(**names: Any) -> JsonObject:
    all_names = {"singular": "widget", "listKind": "WidgetList", **names}
    return definition("widgets", "Widget", names=all_names)


def with_status(crd: JsonObject, others: list[JsonObject], now: str = NOW) -> JsonObject:
    return {**crd, "status": compute_status(crd, UsedNames(others), now)}


def condition(crd: JsonObject, kind: str) -> tuple[str, str, str]:
    (match,) = (item for item in get_conditions(crd) if item["type"] == kind)
    return match["status"], match["reason"], match["message"]


def test_unused_names_are_accepted_and_crd_is_established() -> None:
    crd = with_status(crd_with_names(shortNames=["wd"], categories=["all"]), [OTHER])
    assert crd["status"]["acceptedNames"] == crd["spec"]["names"]
    assert condition(crd, "NamesAccepted") == ("True", "NoConflicts", "no conflicts found")
    established = ("True", "InitialNamesAccepted", "the initial names have been accepted")
    assert condition(crd, "Established") == established
    assert with_status(crd, [OTHER], LATER) == crd, "recomputing the status is a no-op"


@pytest.mark.parametrize(
    ("names", "reason", "message"),
    [
        ({"plural": "gadgets"}, "PluralConflict", '"gadgets" is already in use'),
        ({"plural": "gd"}, "PluralConflict", '"gd" is already in use'),
        ({"singular": "gadget"}, "SingularConflict", '"gadget" is already in use'),
        ({"shortNames": ["gd"]}, "ShortNamesConflict", '"gd" is already in use'),
        (
            {"shortNames": ["gadgets", "gd"]},
            "ShortNamesConflict",
            '["gadgets" is already in use, "gd" is already in use]',
        ),
        ({"kind": "Gadget"}, "KindConflict", '"Gadget" is already in use'),
        ({"kind": "GadgetList"}, "KindConflict", '"GadgetList" is already in use'),
        ({"listKind": "GadgetList"}, "ListKindConflict", '"GadgetList" is already in use'),
    ],
)
def test_conflicting_name_is_not_accepted_until_freed(names: JsonObject, reason: str, message: str) -> None:
    crd = with_status(crd_with_names(**names), [OTHER])
    assert condition(crd, "NamesAccepted") == ("False", reason, message)
    assert condition(crd, "Established") == ("False", "NotAccepted", "not all names are accepted")
    (field,) = names
    assert crd["status"]["acceptedNames"].get(field) != names[field]
    freed = with_status(crd, [], LATER)
    assert is_condition_true(freed, "NamesAccepted")
    assert is_condition_true(freed, "Established")


def test_last_of_several_conflicts_is_reported() -> None:
    crd = with_status(crd_with_names(shortNames=["gd"], kind="Gadget"), [OTHER])
    assert condition(crd, "NamesAccepted") == ("False", "KindConflict", '"Gadget" is already in use')


def test_crd_stays_established_when_new_name_conflicts() -> None:
    crd = with_status(crd_with_names(), [OTHER])
    crd["spec"]["names"]["singular"] = "gadget"
    crd = with_status(crd, [OTHER], LATER)
    assert crd["status"]["acceptedNames"]["singular"] == "widget"
    assert not is_condition_true(crd, "NamesAccepted")
    assert is_condition_true(crd, "Established")


def test_protected_group_gets_approval_condition() -> None:
    crd = definition(group="x.k8s.io", names={"singular": "widget", "listKind": "WidgetList"})
    crd["metadata"]["annotations"] = {"api-approved.kubernetes.io": "https://example.com/1"}
    kind = "KubernetesAPIApprovalPolicyConformant"
    assert condition(with_status(crd, []), kind) == ("True", "ApprovedAnnotation", "approved in https://example.com/1")
    crd["metadata"]["annotations"] = {"api-approved.kubernetes.io": "unapproved, experimental"}
    assert condition(with_status(crd, []), kind)[:2] == ("False", "UnapprovedAnnotation")
