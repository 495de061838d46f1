"""Test the strategies of Node, Namespace, Lease, ServiceAccount and Event."""

from __future__ import annotations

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


def test_node_create_preserves_and_defaults_status() -> None:
    node = builtin_object(
        "Node", status={"capacity": {"cpu": "2", "esp32.io/gpio": "8"}}, spec={"podCIDR": "10.1.0.0/24"}
    )
    created = create_valid(node)
    assert created["status"]["allocatable"] == created["status"]["capacity"] == {"cpu": "2", "esp32.io/gpio": "8"}
    assert created["spec"] == {"podCIDR": "10.1.0.0/24", "podCIDRs": ["10.1.0.0/24"]}
    assert created["status"]["daemonEndpoints"] == {"kubeletEndpoint": {"Port": 0}}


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


def test_invalid_and_duplicate_taints_are_rejected() -> None:
    taints = [
        {"key": "a", "effect": "Odd"},
        {"key": "b"},
        {"key": "c", "effect": "NoExecute"},
        {"key": "c", "effect": "NoExecute"},
    ]
    assert create_errors(builtin_object("Node", spec={"taints": taints})) == [
        'metadata.taints[0].effect: Unsupported value: "Odd": supported values: "NoSchedule", "PreferNoSchedule", '
        '"NoExecute"',
        "metadata.taints[1].effect: Required value",
        'metadata.taints[3]: Duplicate value: {"Key":"c","Value":"","Effect":"NoExecute","TimeAdded":null}: taints '
        "must be unique by key and effect pair",
    ]


def test_node_provider_id_and_pod_cidr_are_immutable() -> None:
    old = create_valid(builtin_object("Node", spec={"providerID": "a", "podCIDR": "10.1.0.0/24"}))
    errors = update_errors(old, builtin_object("Node", spec={"providerID": "b", "podCIDR": "10.2.0.0/24"}))
    assert errors == [
        'spec.podCIDRs: Forbidden: node updates may not change podCIDR except from "" to valid',
        'spec.providerID: Forbidden: node updates may not change providerID except from "" to valid',
    ]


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


def test_duplicate_node_address_is_rejected() -> None:
    old = create_valid(builtin_object("Node"))
    addresses = [{"type": "InternalIP", "address": "10.0.0.1"}] * 2
    assert update_errors(old, builtin_object("Node", status={"addresses": addresses}), "status") == [
        'status.addresses[1]: Duplicate value: {"Type":"InternalIP","Address":"10.0.0.1"}'
    ]


def test_deprecated_node_fields_are_dropped_or_produce_warnings() -> None:
    created, errors, warnings = run_create(builtin_object("Node", spec={"configSource": {}, "externalID": "x"}))
    assert not errors
    assert created["spec"] == {"externalID": "x"}
    assert warnings == ["spec.externalID: this field is deprecated, and is unused by Kubernetes"]
    assert update_errors(created, builtin_object("Node", spec={"externalID": "y"})) == [
        "spec.externalID: Forbidden: may not be updated"
    ]


def test_new_namespace_is_active() -> None:
    created = create_valid(builtin_object("Namespace", status={"phase": "Terminating"}))
    assert created["metadata"]["labels"] == {"kubernetes.io/metadata.name": "o"}
    assert created["spec"] == {"finalizers": ["kubernetes"]}
    assert created["status"] == {"phase": "Active"}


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


def test_namespace_update_preserves_spec_finalizers() -> None:
    old = create_valid(builtin_object("Namespace"))
    assert update_valid(old, builtin_object("Namespace", spec={"finalizers": []}))["spec"] == {
        "finalizers": ["kubernetes"]
    }


def test_terminating_phase_requires_deletion_timestamp() -> None:
    old = create_valid(builtin_object("Namespace"))
    errors = update_errors(old, builtin_object("Namespace", status={"phase": "Terminating"}), "status")
    assert errors == [
        "status.Phase: Invalid value: \"Terminating\": may only be 'Active' if `deletionTimestamp` is empty"
    ]


def test_lease_duration_and_transitions_are_validated() -> None:
    spec = {"leaseDurationSeconds": 0, "leaseTransitions": -1}
    assert create_errors(builtin_object("Lease", spec=spec)) == [
        "spec.leaseDurationSeconds: Invalid value: 0: must be greater than 0",
        "spec.leaseTransitions: Invalid value: -1: must be greater than or equal to 0",
    ]
    good = {"holderIdentity": "", "leaseDurationSeconds": 15, "renewTime": "2026-01-01T00:00:00.000000Z"}
    assert create_errors(builtin_object("Lease", spec=good)) == []


def test_lease_drops_coordinated_election_fields() -> None:
    request = builtin_object("Lease", spec={"holderIdentity": "a", "preferredHolder": "b", "strategy": "s"})
    lease = create_valid(request)
    assert lease["spec"] == {"holderIdentity": "a"}
    assert update_valid(lease, request)["spec"] == {"holderIdentity": "a"}


def test_service_account_secret_references_keep_only_name() -> None:
    secrets = [{"name": "a", "namespace": "other", "kind": "Secret"}, {"uid": "1"}]
    account = create_valid(builtin_object("ServiceAccount", secrets=secrets))
    assert account["secrets"] == [{"name": "a"}, {}]
    assert update_valid(account, builtin_object("ServiceAccount", secrets=secrets))["secrets"] == [{"name": "a"}, {}]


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
