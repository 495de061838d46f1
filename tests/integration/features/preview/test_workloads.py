"""Test which pods a preview reports for new objects, and how it reports rejected ones."""

import pytest

from tests.integration.features.preview.helpers import machine, names_of, nodes_of, status_of
from tests.integration.features.preview.preview_objects import CONTAINER, manifest, template, workload
from tests.support import objects
from tests.support.objects import named_pod, pod_spec


@pytest.fixture
def run(preview_files):
    """Return a function that previews `Manifest`s on two machines and the `existing` objects."""

    def preview(*manifests, existing=(), profile="kubernetes"):
        state = [machine("a"), machine("b"), *existing]
        return preview_files(state, [item.obj for item in manifests], "--profile", profile)

    return preview


def limit_range(**limit):
    return manifest("v1", "LimitRange", "limits", spec={"limits": [{"type": "Container", **limit}]})


def pod(name, **spec):
    return manifest("v1", "Pod", name, spec=pod_spec(**spec))


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (pod("a-"), ["a-0"]),
        (workload("Deployment", replicas=3), ["web-0", "web-1", "web-2"]),
        (workload("ReplicaSet", replicas=2), ["web-0", "web-1"]),
        (workload("StatefulSet", replicas=2, ordinals={"start": 5}), ["web-5", "web-6"]),
        (workload("DaemonSet"), ["web-0", "web-1"]),
        (workload("Job", parallelism=2, completions=9), ["web-0", "web-1"]),
        (workload("Job", parallelism=2, completions=2, completionMode="Indexed"), ["web-0", "web-1"]),
        (manifest("v1", "ReplicationController", spec={"replicas": 2, "template": template()}), ["web-0", "web-1"]),
    ],
)
def test_pods_are_named_after_their_workload(run, source, expected):
    result = run(source)
    assert result.exit_code == 0
    assert names_of(status_of(result)) == expected
    owner = None if source.kind == "Pod" else f"{source.kind}/web"
    assert {placement.get("owner") for placement in status_of(result)["placements"]} == {owner}


def test_generated_names_skip_names_in_use(run):
    manifests = [
        workload("Deployment", replicas=3),
        workload("StatefulSet", ordinals={"start": 1}),
        pod("x-"),
        pod("x-"),
    ]
    existing = [named_pod(name, nodeName="a") for name in ("web-2", "x-0")]
    result = run(*manifests, existing=existing)
    assert sorted(names_of(status_of(result))) == ["web-0", "web-1", "web-3", "web-4", "x-1", "x-2"]


@pytest.mark.parametrize(
    ("source", "warning"),
    [
        (workload("Deployment", replicas=0), "creates no pods: spec.replicas is 0"),
        (workload("Deployment", paused=True), "creates no pods: spec.paused is true"),
        (workload("Job", suspend=True), "creates no pods: spec.suspend is true"),
        (workload("DaemonSet", pod={"nodeSelector": {"a": "b"}}), "creates no pods: no node matches its nodeSelector"),
        (
            manifest(
                "batch/v1",
                "CronJob",
                spec={"schedule": "* * * * *", "jobTemplate": {"spec": workload("Job").obj["spec"]}},
            ),
            "CronJobs are skipped",
        ),
        (manifest("v1", "ConfigMap"), ""),
    ],
)
def test_manifest_without_pods_is_not_an_error(run, source, warning):
    result = run(source)
    assert result.exit_code == 0
    assert status_of(result)["placements"] == []
    assert warning in result.stderr


def test_kind_without_a_kube32_controller_fails(run):
    result = run(workload("StatefulSet"), profile="kube32")
    assert result.exit_code == 1
    assert status_of(result)["placements"] == []
    assert "kube32 does not serve statefulsets" in result.stderr


@pytest.mark.parametrize(
    ("invalid", "message"),
    [
        (pod("a", containers=[]), "(Pod a): spec.containers: Required value"),
        (pod("a", nodeSelecter={}), '(Pod a): unknown field "spec.nodeSelecter"'),
        (pod("a", nodeSelector={"a": 1}), "(Pod a): json: cannot unmarshal number"),
        (pod("a", overhead={"cpu": "much"}), "(Pod a): spec.overhead.cpu: quantities must match"),
        (pod("a", priorityClassName="none"), "no PriorityClass with name none was found"),
        (workload("Deployment", replicas=-1), "(Deployment web): spec.replicas: Invalid value: -1"),
        (workload("Deployment", replicas=2_000_000_000), "a preview is limited to 50000"),
        (manifest("apps/v1", "Deployment", spec=[]), "(Deployment web): json: cannot unmarshal array"),
        (manifest("apps/v1", "Deploymnet"), 'in version "apps/v1"; did you mean Deployment in apps/v1?'),
        (manifest("extensions/v1beta1", "DaemonSet"), "did you mean DaemonSet in apps/v1?"),
        (manifest("policy/v1beta1", "PodSecurityPolicy"), 'no matches for kind "PodSecurityPolicy"'),
        (manifest("v1", "Service", spec={}), "(Service web): spec.ports: Required value"),
    ],
)
def test_rejected_manifest_gets_the_api_server_error(run, invalid, message):
    result = run(invalid)
    assert result.exit_code == 1
    assert result.stdout == ""
    assert message in result.stderr


def test_other_manifests_are_applied_after_a_rejection(run):
    result = run(manifest("v1", "Service", spec={}), pod("a"))
    assert result.exit_code == 1
    assert nodes_of(status_of(result)) == ["a"]
    assert "spec.ports: Required value" in status_of(result)["warnings"][0]


def test_limit_range_applies_to_the_pods_of_a_workload(run):
    result = run(limit_range(defaultRequest={"cpu": "3"}), workload("Deployment", replicas=3))
    assert nodes_of(status_of(result)) == ["a", "b", None]
    small = {**CONTAINER, "resources": {"limits": {"cpu": "1"}}}
    result = run(limit_range(max={"cpu": "500m"}), workload("Deployment", replicas=2, pod={"containers": [small]}))
    assert result.exit_code == 1
    assert names_of(status_of(result)) == ["web-0", "web-1"]
    assert status_of(result)["placements"][1]["message"].startswith('pods "web-1" is forbidden: maximum cpu usage')


def test_changed_priority_class_value_is_rejected(run):
    existing = manifest("scheduling.k8s.io/v1", "PriorityClass", "high", value=6)
    changed = manifest("scheduling.k8s.io/v1", "PriorityClass", "high", value=7)
    assert "value: Forbidden: may not be changed in an update" in run(changed, existing=[existing.obj]).stderr


def test_missing_namespace_is_rejected_only_if_namespaces_are_known(run):
    elsewhere = pod("a")
    elsewhere.obj["metadata"]["namespace"] = "mine"
    result = run(elsewhere)
    assert result.exit_code == 0
    assert 'Namespace "mine" was not found' in result.stderr
    default = [objects.manifest("Namespace", "default")]
    result = run(elsewhere, existing=default)
    assert result.exit_code == 1
    assert 'namespaces "mine" not found' in result.stderr
    assert run(manifest("v1", "Namespace", "mine"), elsewhere, existing=default).exit_code == 0


def test_exported_pod_can_be_previewed(run):
    exported = pod("a", ephemeralContainers=[CONTAINER])
    exported.obj["metadata"] |= {"resourceVersion": "7", "uid": "x", "deletionTimestamp": "2026-01-01T00:00:00Z"}
    exported.obj["status"] = {"phase": "Running"}
    assert nodes_of(status_of(run(exported))) == ["a"]
