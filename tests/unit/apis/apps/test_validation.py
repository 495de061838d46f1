"""Test that workload validation errors and warnings match upstream in wording and order."""

import copy
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import pod_template
from tests.support.strategies import (
    builtin_object,
    create_errors,
    create_valid,
    create_warnings,
    fields_of,
    run_create,
    update_errors,
    update_warnings,
)
from tests.support.validation_messages import HOSTNAME_WARNING, NEGATIVE

CLAIM: JsonObject = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
ROLLING = "spec.updateStrategy.rollingUpdate"
DEPRECATED_LABEL_WARNING = (
    'spec.template.spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os" instead'
)


def workload(kind: str, name: str = "w", pod: JsonObject | None = None, **spec: Any) -> JsonObject:
    template = pod_template("w", **pod or {})
    selector: JsonObject = {"app": "w"} if kind == "ReplicationController" else {"matchLabels": {"app": "w"}}
    return builtin_object(kind, name, spec={"selector": selector, "template": template} | spec)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (
            {"podManagementPolicy": "Odd", "replicas": -1},
            [
                "spec.podManagementPolicy: Invalid value: \"Odd\": must be 'OrderedReady' or 'Parallel'",
                f"spec.replicas: Invalid value: -1: {NEGATIVE}",
            ],
        ),
        (
            {"updateStrategy": {"type": "Odd"}},
            [
                'spec.updateStrategy: Invalid value: {"Type":"Odd","RollingUpdate":null}: '
                "must be 'RollingUpdate' or 'OnDelete'"
            ],
        ),
        (
            {"updateStrategy": {"type": "OnDelete", "rollingUpdate": {"partition": 1}}},
            [
                'spec.updateStrategy.rollingUpdate: Invalid value: {"Partition":1,"MaxUnavailable":null}: '
                "only allowed for updateStrategy 'RollingUpdate'"
            ],
        ),
        (
            {"updateStrategy": {"rollingUpdate": {"partition": -1}}},
            [f"spec.updateStrategy.rollingUpdate.partition: Invalid value: -1: {NEGATIVE}"],
        ),
        (
            {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Odd"}},
            [
                'spec.persistentVolumeClaimRetentionPolicy.whenScaled: Unsupported value: "Odd": '
                'supported values: "Retain", "Delete"'
            ],
        ),
        (
            {
                "volumeClaimTemplates": [{"metadata": {"name": "d"}, "spec": CLAIM | {"accessModes": []}}],
                "replicas": -1,
            },
            [
                "spec.volumeClaimTemplates[0].spec.accessModes: Required value: at least 1 access mode is required",
                f"spec.replicas: Invalid value: -1: {NEGATIVE}",
            ],
        ),
        (
            {"ordinals": {"start": -1}, "minReadySeconds": -1, "serviceName": "a.b"},
            [
                f"spec.minReadySeconds: Invalid value: -1: {NEGATIVE}",
                f"spec.ordinals.start: Invalid value: -1: {NEGATIVE}",
                'spec.serviceName: Invalid value: "a.b": must not contain dots',
            ],
        ),
        ({"selector": {}}, ["spec.selector: Invalid value: {}: empty selector is invalid for statefulset"]),
        ({"revisionHistoryLimit": -1}, []),
    ],
)
def test_invalid_stateful_set_is_rejected(spec: JsonObject, expected: list[str]) -> None:
    assert create_errors(workload("StatefulSet", **spec)) == expected


def test_stateful_set_name_must_be_dns_label() -> None:
    assert fields_of(create_errors(workload("StatefulSet", name="a.b"))) == ["metadata.name"]


def test_negative_revision_history_limit_causes_warning() -> None:
    assert create_warnings(workload("StatefulSet", revisionHistoryLimit=-1)) == [
        "spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended"
    ]


def test_explicit_rolling_update_type_gets_no_default_partition() -> None:
    explicit = create_valid(workload("StatefulSet", updateStrategy={"type": "RollingUpdate"}))
    assert explicit["spec"]["updateStrategy"] == {"type": "RollingUpdate"}
    implicit = create_valid(workload("StatefulSet", updateStrategy={"rollingUpdate": {"maxUnavailable": 2}}))
    assert implicit["spec"]["updateStrategy"] == {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}}


def test_fractional_claim_size_causes_warning() -> None:
    claim = {"metadata": {"name": "d"}, "spec": CLAIM | {"resources": {"requests": {"storage": "500m"}}}}
    body = workload("StatefulSet", volumeClaimTemplates=[claim])
    message = 'resources.requests[storage]: fractional byte value "500m" is invalid, must be an integer'
    old, errors, messages = run_create(body)
    assert (errors, messages) == ([], [f"spec.volumeClaimTemplates[0].{message}"])
    assert update_warnings(old, body) == [f"spec.volumeClaimTemplates[0].Spec.{message}"]


@pytest.mark.parametrize(
    ("strategy", "expected"),
    [
        (
            {"type": "Odd"},
            [
                'spec.updateStrategy: Unsupported value: {"Type":"Odd","RollingUpdate":null}: '
                'supported values: "RollingUpdate", "OnDelete"'
            ],
        ),
        (
            {"rollingUpdate": {"maxUnavailable": "150%", "maxSurge": "200%"}},
            [
                f'{ROLLING}.maxUnavailable: Invalid value: "150%": must not be greater than 100%',
                f'{ROLLING}.maxSurge: Invalid value: "200%": must not be greater than 100%',
                f'{ROLLING}.maxSurge: Invalid value: "200%": may not be set when maxUnavailable is non-zero',
            ],
        ),
        (
            {"rollingUpdate": {"maxUnavailable": 0}},
            [f"{ROLLING}.maxUnavailable: Required value: cannot be 0 when maxSurge is 0"],
        ),
        (
            {"rollingUpdate": {"maxSurge": 1}},
            [f"{ROLLING}.maxSurge: Invalid value: 1: may not be set when maxUnavailable is non-zero"],
        ),
        (
            {"rollingUpdate": {"maxUnavailable": "101%"}},
            [f'{ROLLING}.maxUnavailable: Invalid value: "101%": must not be greater than 100%'],
        ),
    ],
)
def test_invalid_daemon_set_update_strategy_is_rejected(strategy: JsonObject, expected: list[str]) -> None:
    assert create_errors(workload("DaemonSet", updateStrategy=strategy)) == expected


def test_replication_controller_without_template_is_rejected() -> None:
    body: JsonObject = builtin_object("ReplicationController", spec={})
    assert create_errors(body) == ["spec.selector: Required value", "spec.template: Required value"]


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "ReplicaSet", "DaemonSet", "ReplicationController"])
def test_update_errors_are_reported_once(kind: str) -> None:
    old = create_valid(workload(kind))
    errors = update_errors(old, workload(kind, minReadySeconds=-1))
    cause = f"spec.minReadySeconds: Invalid value: -1: {NEGATIVE}"
    assert [error for error in errors if error == cause] == [cause]


@pytest.mark.parametrize("kind", ["Deployment", "ReplicaSet", "ReplicationController"])
def test_name_with_dots_causes_warning_on_create_only(kind: str) -> None:
    old, errors, messages = run_create(workload(kind, name="a.b"))
    assert (errors, messages) == ([], [HOSTNAME_WARNING])
    assert update_warnings(old, workload(kind, name="a.b", replicas=2)) == []
    assert create_warnings(workload("DaemonSet", name="a.b")) == []


@pytest.mark.parametrize("kind", ["Deployment", "ReplicaSet", "StatefulSet", "ReplicationController"])
def test_template_warnings_repeat_when_generation_changes(kind: str) -> None:
    pod = {"nodeSelector": {"beta.kubernetes.io/os": "linux"}}
    old, _, messages = run_create(workload(kind, pod=pod))
    assert messages == [DEPRECATED_LABEL_WARNING]
    assert update_warnings(old, workload(kind, pod=pod)) == []
    assert update_warnings(old, workload(kind, pod=pod, replicas=3)) == [DEPRECATED_LABEL_WARNING]


def test_daemon_set_warnings_repeat_only_when_template_changes() -> None:
    pod = {"nodeSelector": {"beta.kubernetes.io/os": "linux"}}
    old = create_valid(workload("DaemonSet", pod=pod))
    assert update_warnings(old, workload("DaemonSet", pod=pod, minReadySeconds=1)) == []
    assert update_warnings(old, workload("DaemonSet", pod=pod | {"hostname": "h"})) == [DEPRECATED_LABEL_WARNING]


EXCEEDS_REPLICAS = "cannot be greater than status.replicas"


@pytest.mark.parametrize(
    ("kind", "before", "after", "expected"),
    [
        ("Deployment", {}, {"replicas": 2, "updatedReplicas": 2, "readyReplicas": 1, "availableReplicas": 1}, []),
        (
            "Deployment",
            {"collisionCount": 2},
            {"replicas": 1, "updatedReplicas": 2, "availableReplicas": 1, "observedGeneration": -1},
            [
                f"status.observedGeneration: Invalid value: -1: {NEGATIVE}",
                f"status.updatedReplicas: Invalid value: 2: {EXCEEDS_REPLICAS}",
                "status.availableReplicas: Invalid value: 1: cannot be greater than readyReplicas",
                "status.collisionCount: Invalid value: 0: cannot be decremented",
            ],
        ),
        (
            "ReplicaSet",
            {},
            {"replicas": 0, "fullyLabeledReplicas": 1, "readyReplicas": -1},
            [
                f"status.readyReplicas: Invalid value: -1: {NEGATIVE}",
                f"status.fullyLabeledReplicas: Invalid value: 1: {EXCEEDS_REPLICAS}",
                "status.availableReplicas: Invalid value: 0: cannot be greater than readyReplicas",
            ],
        ),
        (
            "StatefulSet",
            {},
            {"replicas": 1, "currentReplicas": 2, "availableReplicas": 1},
            [
                f"status.currentReplicas: Invalid value: 2: {EXCEEDS_REPLICAS}",
                "status.availableReplicas: Invalid value: 1: cannot be greater than status.readyReplicas",
            ],
        ),
        (
            "DaemonSet",
            {"collisionCount": 1},
            {"numberReady": -1, "numberAvailable": -2, "desiredNumberScheduled": 0},
            [
                f"status.numberReady: Invalid value: -1: {NEGATIVE}",
                f"status.numberAvailable: Invalid value: -2: {NEGATIVE}",
                "status.collisionCount: Invalid value: 0: cannot be decremented",
            ],
        ),
        (
            "ReplicationController",
            {},
            {"replicas": 0, "readyReplicas": 1},
            [f"status.readyReplicas: Invalid value: 1: {EXCEEDS_REPLICAS}"],
        ),
        ("Deployment", {"collisionCount": 2}, {"collisionCount": 2}, []),
    ],
)
def test_status_update_validates_counters(
    kind: str, before: JsonObject, after: JsonObject, expected: list[str]
) -> None:
    old = create_valid(workload(kind))
    old["status"] = before
    body = workload(kind) | {"status": copy.deepcopy(after)}
    assert update_errors(old, body, "status") == expected
