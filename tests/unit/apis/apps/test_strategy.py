"""Test defaulting, update handling and validation in the workload strategies."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import deployment_manifest, pod_template, with_kind, with_metadata, workload
from tests.support.strategies import (
    UID,
    builtin_object,
    create_errors,
    create_valid,
    create_warnings,
    fields_of,
    run_create,
    update_errors,
    update_valid,
)

POD: JsonObject = {"containers": [{"name": "app", "image": "nginx:1.25"}]}


CLAIM: JsonObject = {
    "metadata": {"name": "data"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}


def daemon_set(**spec: Any) -> JsonObject:
    return with_kind("DaemonSet", workload("w", **spec))


def job(**spec: Any) -> JsonObject:
    return builtin_object("Job", "w", spec={"template": {"spec": {**POD, "restartPolicy": "Never"}}} | spec)


def cron_job(schedule: str, **spec: Any) -> JsonObject:
    return builtin_object("CronJob", "w", spec={"schedule": schedule, "jobTemplate": {"spec": job()["spec"]}} | spec)


def test_deployment_gets_defaults() -> None:
    obj, errors, warnings = run_create(with_kind("Deployment", workload("w")))
    assert (errors, warnings) == ([], [])
    spec = obj["spec"]
    assert (spec["replicas"], spec["revisionHistoryLimit"], spec["progressDeadlineSeconds"]) == (1, 10, 600)
    assert spec["strategy"] == {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}
    assert spec["template"]["spec"]["restartPolicy"] == "Always"
    assert (obj["status"], obj["metadata"]["generation"]) == ({}, 1)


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
    ],
)
def test_invalid_deployment_is_rejected(spec: JsonObject, expected: list[str]) -> None:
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


def test_selector_is_immutable() -> None:
    old = create_valid(deployment_manifest("w"))
    other = {"selector": {"matchLabels": {"app": "c"}}, "template": pod_template("c")}
    immutable = ['spec.selector: Invalid value: {"matchLabels":{"app":"c"}}: field is immutable']
    assert update_errors(old, deployment_manifest("w", **other)) == immutable
    daemons = create_valid(daemon_set())
    assert update_errors(daemons, daemon_set(**other)) == immutable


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


@pytest.mark.parametrize("policy", ["Never", "OnFailure"])
def test_daemon_set_requires_restart_policy_always(policy: str) -> None:
    template = pod_template("w", restartPolicy=policy)
    assert create_errors(daemon_set(template=template)) == [
        f'spec.template.spec.restartPolicy: Unsupported value: "{policy}": supported values: "Always"'
    ]


@pytest.mark.parametrize(
    ("rolling", "expected"),
    [
        ({"maxUnavailable": 0}, "maxUnavailable: Required value: cannot be 0 when maxSurge is 0"),
        ({"maxSurge": 1}, "maxSurge: Invalid value: 1: may not be set when maxUnavailable is non-zero"),
        ({"maxUnavailable": "101%"}, 'maxUnavailable: Invalid value: "101%": must not be greater than 100%'),
    ],
)
def test_invalid_daemon_set_rolling_update_is_rejected(rolling: JsonObject, expected: str) -> None:
    body = daemon_set(updateStrategy={"rollingUpdate": rolling})
    assert create_errors(body) == [f"spec.updateStrategy.rollingUpdate.{expected}"]


def test_job_gets_generated_selector_labels_and_defaults() -> None:
    obj = create_valid(job())
    labels = {
        "batch.kubernetes.io/controller-uid": UID,
        "batch.kubernetes.io/job-name": "w",
        "controller-uid": UID,
        "job-name": "w",
    }
    assert obj["metadata"]["labels"] == obj["spec"]["template"]["metadata"]["labels"] == labels
    assert obj["spec"]["selector"] == {"matchLabels": {"batch.kubernetes.io/controller-uid": UID}}
    rest = {key: value for key, value in obj["spec"].items() if key not in ("selector", "template")}
    assert rest == {
        "backoffLimit": 6,
        "completionMode": "NonIndexed",
        "completions": 1,
        "manualSelector": False,
        "parallelism": 1,
        "podReplacementPolicy": "TerminatingOrFailed",
        "suspend": False,
    }


def test_parallel_jobs_have_no_default_completions() -> None:
    assert "completions" not in create_valid(job(parallelism=3))["spec"]
    assert create_valid(job(completions=4))["spec"]["parallelism"] == 1
    indexed = create_valid(job(completionMode="Indexed", completions=2, backoffLimitPerIndex=1))["spec"]
    assert indexed["backoffLimit"] == 2147483647


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        (None, 'Required value: valid values: "OnFailure", "Never"'),
        ("Always", 'Required value: valid values: "OnFailure", "Never"'),
        ("Never", ""),
        ("OnFailure", ""),
    ],
)
def test_job_requires_restart_policy_never_or_on_failure(policy: str | None, expected: str) -> None:
    pod = POD if policy is None else {**POD, "restartPolicy": policy}
    errors = create_errors(job(template={"spec": pod}))
    assert errors == ([f"spec.template.spec.restartPolicy: {expected}"] if expected else [])


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"backoffLimit": -1}, "spec.backoffLimit: Invalid value: -1: must be greater than or equal to 0"),
        (
            {"completionMode": "Odd"},
            'spec.completionMode: Unsupported value: "Odd": supported values: "NonIndexed", "Indexed"',
        ),
        ({"backoffLimitPerIndex": 1}, "spec.backoffLimitPerIndex: Invalid value: 1: requires indexed completion mode"),
        (
            {
                "podFailurePolicy": {
                    "rules": [{"action": "FailJob", "onExitCodes": {"operator": "In", "values": [2, 1]}}]
                }
            },
            "spec.podFailurePolicy.rules[0].onExitCodes.values: Invalid value: [2,1]: must be ordered",
        ),
        (
            {"podReplacementPolicy": "Odd"},
            'spec.podReplacementPolicy: Unsupported value: "Odd": supported values: "Failed", "TerminatingOrFailed"',
        ),
    ],
)
def test_invalid_job_is_rejected(spec: JsonObject, expected: str) -> None:
    assert create_errors(job(**spec)) == [expected]


def test_job_update_allows_only_mutable_fields() -> None:
    old = create_valid(job())
    body = job(suspend=True, parallelism=2, completions=1, **_generated_fields(old))
    assert update_errors(old, body) == []
    body["spec"]["completions"] = 5
    assert update_errors(old, body) == ["spec.completions: Invalid value: 5: field is immutable"]
    other = job(completions=1, parallelism=1, **_generated_fields(old))
    other["spec"]["template"]["spec"]["nodeSelector"] = {"x": "y"}
    running = update_errors(old, other)
    assert fields_of(running) == ["spec.template"]
    old["spec"]["suspend"] = True
    assert update_errors(old, other) == []


def _generated_fields(old: JsonObject) -> JsonObject:
    metadata = {"labels": dict(old["spec"]["template"]["metadata"]["labels"])}
    template = {"metadata": metadata, "spec": {**POD, "restartPolicy": "Never"}}
    return {"selector": old["spec"]["selector"], "template": template}


def test_job_name_that_is_not_a_dns_label_causes_warning() -> None:
    body = with_metadata(job(), name="with.dot")
    assert create_warnings(body) == [
        "metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; "
        "a DNS label is recommended: [must not contain dots]"
    ]


@pytest.mark.parametrize(
    ("schedule", "expected"),
    [
        ("*/5 * * * *", ""),
        ("0 0-6/2,12 1 jan-DEC MON-fri", ""),
        ("@daily", ""),
        ("@every 1h30m", ""),
        ("@every 2562047h47m1μs", ""),
        ("* * * *", "expected exactly 5 fields, found 4: [* * * *]"),
        ("61 * * * *", "end of range (61) above maximum (59): 61"),
        ("0 0 0 * *", "beginning of range (0) below minimum (1): 0"),
        ("5-3 * * * *", "beginning of range (5) beyond end of range (3): 5-3"),
        ("x * * * *", 'failed to parse int from x: strconv.Atoi: parsing "x": invalid syntax'),
        ("*/0 * * * *", "step of range should be a positive number: */0"),
        ("@sometimes", "unrecognized descriptor: @sometimes"),
        ("TZ=UTC * * * * *", "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"),
        (
            "9" * 5000 + " * * * *",
            f'failed to parse int from {"9" * 5000}: strconv.Atoi: parsing "{"9" * 5000}": value out of range',
        ),
    ],
)
def test_cron_schedule_is_validated(schedule: str, expected: str) -> None:
    errors = create_errors(cron_job(schedule))
    assert [error.partition('": ')[2] for error in errors] == ([expected] if expected else [])


def test_cron_job_gets_defaults() -> None:
    obj = create_valid(cron_job("0 0 * * *"))
    rest = {key: value for key, value in obj["spec"].items() if key != "jobTemplate"}
    assert rest == {
        "concurrencyPolicy": "Allow",
        "failedJobsHistoryLimit": 1,
        "schedule": "0 0 * * *",
        "successfulJobsHistoryLimit": 3,
        "suspend": False,
    }
    assert "backoffLimit" not in obj["spec"]["jobTemplate"]["spec"]


def test_stateful_set_defaults_claims_and_rejects_immutable_field_update() -> None:
    def body(**spec: Any) -> JsonObject:
        return deployment_manifest("w", serviceName="pg", **spec) | {"kind": "StatefulSet"}

    old = create_valid(body(volumeClaimTemplates=[CLAIM]))
    assert old["status"] == {"replicas": 0, "availableReplicas": 0}
    claim = old["spec"]["volumeClaimTemplates"][0]
    assert (claim["kind"], claim["spec"]["volumeMode"], claim["status"]) == (
        "PersistentVolumeClaim",
        "Filesystem",
        {"phase": "Pending"},
    )
    old = create_valid(body())
    assert update_errors(old, body(replicas=3, minReadySeconds=1)) == []
    assert update_errors(old, body(podManagementPolicy="Parallel")) == [
        "spec: Forbidden: updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', "
        "'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are "
        "forbidden"
    ]


def test_stateful_set_containers_can_mount_claim_templates() -> None:
    def errors_for(*, volumes: Any = (), **container: Any) -> list[str]:
        spec = {"containers": [POD["containers"][0] | container], "volumes": list(volumes)}
        template = pod_template("w", **spec)
        body = deployment_manifest("w", serviceName="pg", volumeClaimTemplates=[CLAIM], template=template)
        return create_errors(body | {"kind": "StatefulSet"})

    assert errors_for(volumeMounts=[{"name": "data", "mountPath": "/data"}]) == []
    assert errors_for(volumeDevices=[{"name": "data", "devicePath": "/dev/x"}]) == []
    both = [{"name": name, "mountPath": f"/{name}"} for name in ("data", "own")]
    assert errors_for(volumeMounts=both, volumes=[{"name": "own", "emptyDir": {}}]) == []
    assert errors_for(volumeMounts=both) == [
        'spec.template.spec.containers[0].volumeMounts[1].name: Not found: "own"',
    ]


def test_replication_controller_defaults_selector_and_labels_from_template() -> None:
    body = builtin_object(
        "ReplicationController", "w", spec={"template": {"metadata": {"labels": {"a": "b"}}, "spec": POD}}
    )
    obj = create_valid(body)
    assert obj["spec"]["selector"] == obj["metadata"]["labels"] == {"a": "b"}
    assert obj["status"] == {"replicas": 0}


def test_controller_revision_data_is_immutable() -> None:
    body = builtin_object("ControllerRevision", revision=1, data={"a": 1})
    old = create_valid(body)
    assert fields_of(update_errors(old, body | {"data": {"a": 2}})) == ["data"]
    assert update_errors(old, body | {"revision": 2}) == []
