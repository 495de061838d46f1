"""Test defaulting, update handling and validation in the workload strategies."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import (
    claim_manifest,
    container,
    deployment_manifest,
    pod_template,
    with_kind,
    with_metadata,
    workload,
)
from tests.support.strategies import (
    builtin_object,
    create_errors,
    create_valid,
    update_errors,
    update_valid,
)

CLAIM = {"metadata": {"name": "data"}, "spec": claim_manifest("data")["spec"]}


def daemon_set(**spec: Any) -> JsonObject:
    return with_kind("DaemonSet", workload("w", **spec))


def stateful_set(**spec: Any) -> JsonObject:
    return builtin_object("StatefulSet", **workload("w", serviceName="pg", **spec))


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"replicas": -1}, ["spec.replicas: Invalid value: -1: must be greater than or equal to 0"]),
        (
            {"selector": {}},
            ["spec.selector: Invalid value: {}: empty selector is invalid for deployment"],
        ),
        (
            {"selector": {"matchLabels": {"z": "1", "a": "2"}}},
            ['spec.template.metadata.labels: Invalid value: {"app":"w"}: `selector` does not match template `labels`'],
        ),
        (
            {"strategy": {"type": "Recreate", "rollingUpdate": {"maxSurge": 1}}},
            ["spec.strategy.rollingUpdate: Forbidden: may not be specified when strategy `type` is 'Recreate'"],
        ),
        (
            {"strategy": {"type": "Odd", "rollingUpdate": {"maxSurge": "5%"}}},
            [
                'spec.strategy: Unsupported value: {"Type":"Odd","RollingUpdate":{"MaxUnavailable":0,"MaxSurge":"5%"}}'
                ': supported values: "Recreate", "RollingUpdate"'
            ],
        ),
        (
            {"strategy": {"rollingUpdate": {"maxSurge": "0%", "maxUnavailable": 0}}},
            ["spec.strategy.rollingUpdate.maxUnavailable: Invalid value: 0: may not be 0 when `maxSurge` is 0"],
        ),
        (
            {"template": pod_template("w", restartPolicy="OnFailure")},
            ['spec.template.spec.restartPolicy: Unsupported value: "OnFailure": supported values: "Always"'],
        ),
        ({"replicas": 0, "minReadySeconds": 599}, []),
        (
            {"minReadySeconds": 600},
            ["spec.progressDeadlineSeconds: Invalid value: 600: must be greater than minReadySeconds"],
        ),
        ({"strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": "100%"}}}, []),
        ({"strategy": {"rollingUpdate": {"maxSurge": "200%", "maxUnavailable": 0}}}, []),
    ],
)
def test_deployment_spec_is_validated(spec: JsonObject, expected: list[str]) -> None:
    assert create_errors(deployment_manifest("w", **spec)) == expected


def test_generation_increments_for_spec_and_annotations_but_not_labels() -> None:
    old = create_valid(deployment_manifest("w"))
    relabelled = with_metadata(deployment_manifest("w"), labels={"x": "y"})
    assert update_valid(old, relabelled)["metadata"]["generation"] == 1
    annotated = with_metadata(deployment_manifest("w"), annotations={"x": "y"})
    assert update_valid(old, annotated)["metadata"]["generation"] == 2
    assert update_valid(old, deployment_manifest("w", replicas=2))["metadata"]["generation"] == 2


def test_update_ignores_status_and_status_update_ignores_spec() -> None:
    old = create_valid(deployment_manifest("w"))
    old["status"] = {"replicas": 1}
    assert update_valid(old, deployment_manifest("w") | {"status": {"replicas": 9}})["status"] == {"replicas": 1}
    body = deployment_manifest("w", replicas=7) | {"status": {"replicas": 2}}
    body["metadata"] |= {"labels": {"not": "taken"}, "annotations": {"is": "taken"}}
    obj = update_valid(old, body, "status")
    assert (obj["spec"]["replicas"], obj["status"]) == (1, {"replicas": 2})
    assert obj["metadata"].get("labels") is None
    assert obj["metadata"]["annotations"] == {"is": "taken"}


def test_daemon_set_template_generation_counts_template_changes() -> None:
    obj = create_valid(daemon_set())
    assert obj["metadata"]["annotations"] == {"deprecated.daemonset.template.generation": "1"}
    assert obj["spec"]["updateStrategy"] == {
        "type": "RollingUpdate",
        "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1},
    }
    assert obj["status"] == {
        "currentNumberScheduled": 0,
        "desiredNumberScheduled": 0,
        "numberMisscheduled": 0,
        "numberReady": 0,
    }
    new_image = pod_template("w", containers=[{"name": "c", "image": "nginx:2"}])
    updated = update_valid(obj, daemon_set(template=new_image))
    assert updated["metadata"]["annotations"] == {"deprecated.daemonset.template.generation": "2"}
    same_template = update_valid(updated, daemon_set(template=new_image, minReadySeconds=3))
    assert same_template["metadata"]["annotations"] == {"deprecated.daemonset.template.generation": "2"}
    assert same_template["metadata"]["generation"] == 3


def test_stateful_set_defaults_claims_and_rejects_immutable_field_update() -> None:
    old = create_valid(stateful_set(volumeClaimTemplates=[CLAIM]))
    assert old["status"] == {"replicas": 0, "availableReplicas": 0}
    claim = old["spec"]["volumeClaimTemplates"][0]
    assert claim["kind"] == "PersistentVolumeClaim"
    assert claim["spec"]["volumeMode"] == "Filesystem"
    assert claim["status"] == {"phase": "Pending"}
    old = create_valid(stateful_set())
    assert update_errors(old, stateful_set(replicas=3, minReadySeconds=1)) == []
    assert update_errors(old, stateful_set(podManagementPolicy="Parallel")) == [
        "spec: Forbidden: updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', "
        "'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are "
        "forbidden"
    ]


def test_stateful_set_containers_can_mount_claim_templates() -> None:
    def errors_for(*, volumes: Any = (), **fields: Any) -> list[str]:
        template = pod_template("w", containers=[container(**fields)], volumes=list(volumes))
        return create_errors(stateful_set(volumeClaimTemplates=[CLAIM], template=template))

    assert errors_for(volumeMounts=[{"name": "data", "mountPath": "/data"}]) == []
    assert errors_for(volumeDevices=[{"name": "data", "devicePath": "/dev/x"}]) == []
    both = [{"name": name, "mountPath": f"/{name}"} for name in ("data", "own")]
    assert errors_for(volumeMounts=both, volumes=[{"name": "own", "emptyDir": {}}]) == []
    assert errors_for(volumeMounts=both) == [
        'spec.template.spec.containers[0].volumeMounts[1].name: Not found: "own"',
    ]
