"""Test the strategies of Node, Namespace, Lease, ServiceAccount and Event."""

from typing import Any

import pytest

from kube32_sim.apimachinery.strategy import Strategy
from kube32_sim.apis.core.pod.strategy import PodStrategy
from kube32_sim.apis.core.strategy import NamespaceStrategy
from kube32_sim.apis.strategies import get_strategy
from tests.support.objects import with_metadata
from tests.support.strategies import (
    TABLE,
    builtin_object,
    context_of,
    create_errors,
    create_valid,
    error_texts,
    fields_of,
    resource_type_of,
    run_create,
    run_update,
    update_errors,
    update_valid,
    update_warnings,
)


def test_strategy_lookup_finds_kind_or_returns_default() -> None:
    assert isinstance(get_strategy("", "Pod"), PodStrategy)
    assert type(get_strategy("example.com", "Unknown")) is Strategy
    assert not get_strategy("coordination.k8s.io", "Lease").allow_unconditional_update
    assert TABLE.get_by_path("", "v1", "nodes").strategy is get_strategy("", "Node")  # type: ignore[union-attr]


def test_create_on_update_kinds_match_upstream() -> None:
    assert {resource_type.kind for resource_type in TABLE if resource_type.strategy.allow_create_on_update} == {
        *("ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"),
        *("Endpoints", "Event", "Lease", "LimitRange", "RuntimeClass", "Service"),
    }


def test_node_status_changes_only_through_subresource() -> None:
    old = create_valid(builtin_object("Node", spec={"unschedulable": True}))
    report = builtin_object("Node", status={"capacity": {"cpu": "-1"}}, spec={"unschedulable": False})
    report["metadata"]["labels"] = {"written": "via-status"}
    new, errors = run_update(old, report, "status")
    text = 'status.capacity.cpu: Invalid value: "-1": must be greater than or equal to 0'
    assert text in error_texts(errors)
    assert new["spec"]["unschedulable"] is True
    assert new["metadata"]["labels"] == {"written": "via-status"}
    updated = update_valid(old, builtin_object("Node", status={"phase": "Running"}))
    assert updated["status"] == old["status"]


def test_node_allows_one_pod_cidr_per_ip_family() -> None:
    errors = create_errors(builtin_object("Node", spec={"podCIDRs": ["10.1.0.0/24", "10.1.0.0/24", "x"]}))
    assert fields_of(errors) == ["spec.podCIDRs[2]", "spec.podCIDRs"]
    assert errors[1].endswith("may specify no more than one CIDR for each IP family")


def test_declared_features_must_be_sorted_unique_and_valid() -> None:
    old = create_valid(builtin_object("Node"))
    report = builtin_object("Node", status={"declaredFeatures": ["B", "A/b", "A/b", "c"]})
    errors = update_errors(old, report, "status")
    assert errors[:2] == [
        'status.declaredFeatures[1]: Invalid value: "A/b": list must be sorted alphabetically',
        'status.declaredFeatures[2]: Duplicate value: "A/b"',
    ]
    assert errors[2].startswith('status.declaredFeatures[3]: Invalid value: "c": invalid feature name "c": must start')
    assert len(errors) == 3


def test_terminating_namespace_is_deletable_only_after_finalize() -> None:
    strategy = NamespaceStrategy()
    created = create_valid(builtin_object("Namespace"))
    terminating = with_metadata(created, deletionTimestamp="t")
    strategy.mark_deleting(terminating)
    assert terminating["status"] == {"phase": "Terminating"}
    assert created["status"] == {"phase": "Active"}
    assert not strategy.can_delete(terminating)
    finalized = update_valid(created, builtin_object("Namespace", spec={"finalizers": []}), "finalize")
    assert finalized["spec"] == {}
    assert strategy.can_delete(finalized)


def test_enforce_mountable_secrets_annotation_warns_once() -> None:
    account = builtin_object("ServiceAccount")
    account["metadata"]["annotations"] = {"kubernetes.io/enforce-mountable-secrets": "true"}
    old, _, warnings = run_create(account)
    assert warnings == [
        "metadata.annotations[kubernetes.io/enforce-mountable-secrets]: deprecated in v1.32+; "
        "prefer separate namespaces to isolate access to mounted secrets"
    ]
    assert update_warnings(old, account) == []


def event_errors(**rest: Any) -> list[str]:
    involved = {"kind": "Pod", "name": "p", "namespace": "ns"}
    return create_errors(builtin_object("Event", **{"involvedObject": involved, "reason": "R", "message": "m", **rest}))


def test_event_namespace_must_match_involved_object() -> None:
    assert event_errors() == []
    mismatch = 'involvedObject.namespace: Invalid value: "{}": does not match event.namespace'
    assert event_errors(involvedObject={"kind": "Node", "name": "n"}) == [mismatch.format("")]
    assert event_errors(involvedObject={"kind": "Pod", "name": "p", "namespace": "x"}) == [mismatch.format("x")]


@pytest.mark.parametrize("missing", ["reportingInstance", "action", "reason"])
def test_event_with_event_time_requires_reporting_fields(missing: str) -> None:
    full = {
        "eventTime": "2026-01-01T00:00:00.000000Z",
        "reportingComponent": "example.com/ctl",
        "reportingInstance": "ctl-1",
        "action": "Binding",
    }
    assert event_errors(**full) == []
    assert event_errors(**{**full, missing: ""}) == [f"{missing}: Required value"]
    assert event_errors(**{**full, missing: "x" * 129}) == [
        f'{missing}: Invalid value: "": can have at most 128 characters'
    ]


@pytest.mark.parametrize(
    ("api_version", "field"), [("v1", "reportingComponent"), ("events.k8s.io/v1", "reportingController")]
)
def test_reporter_field_name_in_error_depends_on_api_group(api_version: str, field: str) -> None:
    request = builtin_object(
        "Event", apiVersion=api_version, eventTime="2026-01-01T00:00:00.000000Z", reportingInstance="i"
    )
    involved = {"kind": "Pod", "namespace": "ns"}
    request |= {"action": "A", "reason": "R", "type": "Normal"}
    request["involvedObject" if api_version == "v1" else "regarding"] = involved
    assert f"{field}: Required value" in create_errors(request)


@pytest.mark.parametrize(
    ("api_version", "expected"), [("v1", []), ("events.k8s.io/v1", ["metadata.generateName", "metadata.name"])]
)
def test_only_events_api_group_validates_event_names(api_version: str, expected: list[str]) -> None:
    event = with_metadata(builtin_object("Event", "Not_Good", apiVersion=api_version), generateName="Not_")
    assert [field for field in fields_of(create_errors(event)) if field.startswith("metadata")] == expected


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (
            {"involvedObject": {"kind": "Pod", "name": "q", "namespace": "ns", "uid": "u"}},
            'involvedObject: Invalid value: {"Kind":"Pod","Namespace":"ns","Name":"q","UID":"u","APIVersion":"",'
            '"ResourceVersion":"","FieldPath":""}: field is immutable',
        ),
        ({"source": {"component": "c"}}, 'source: Invalid value: {"Component":"c","Host":""}: field is immutable'),
        ({"related": None}, "related: Invalid value: null: field is immutable"),
        ({"reason": "S"}, 'reason: Invalid value: "S": field is immutable'),
    ],
)
def test_event_fields_are_immutable(change: Any, message: str) -> None:
    involved = {"kind": "Pod", "name": "p", "namespace": "ns"}
    old = {"metadata": {"name": "e", "namespace": "ns"}, "involvedObject": involved, "reason": "R", "source": {}}
    old["related"] = involved
    resource_type = resource_type_of({"apiVersion": "events.k8s.io/v1", "kind": "Event"})
    errors = error_texts(resource_type.strategy.validate_update({**old, **change}, old, context_of(resource_type, old)))
    assert set(errors) == {message}
    assert len(errors) == (2 if "reason" in change else 1)
