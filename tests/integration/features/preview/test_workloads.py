"""Test which pods a preview reports for new objects, and how it reports rejected ones."""

import pytest

from tests.integration.features.preview import exports
from tests.integration.features.preview.helpers import NODES, named, names_of, nodes_of, status_of
from tests.support import objects
from tests.support.objects import container, named_pod, pod_template

UNNAMED_POD = objects.with_kind("Pod", objects.pod(generateName="x-"))
TEMPLATE = pod_template("web")
EVERY_MINUTE = {"schedule": "* * * * *", "jobTemplate": {"spec": exports.job("web")["spec"]}}


@pytest.fixture
def run(preview_files):
    """Return a function that previews manifests on two machines and the `existing` objects."""

    def preview(*manifests, existing=(), profile="kubernetes"):
        return preview_files([*NODES, *existing], manifests, "--profile", profile)

    return preview


def limit_range(**limit):
    return named("v1", "LimitRange", "limits", spec={"limits": [{"type": "Container", **limit}]})


def workload(kind, pod_spec=None, **spec):
    obj = exports.job("web") if kind == "Job" else exports.workload("web", kind=kind, **pod_spec or {})
    return exports.updated(obj, "spec", **spec)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (UNNAMED_POD, ["x-0"]),
        (workload("Deployment", replicas=3), ["web-0", "web-1", "web-2"]),
        (workload("ReplicaSet", replicas=2), ["web-0", "web-1"]),
        (workload("StatefulSet", replicas=2, ordinals={"start": 5}), ["web-5", "web-6"]),
        (workload("DaemonSet"), ["web-0", "web-1"]),
        (workload("Job", parallelism=2, completions=9), ["web-0", "web-1"]),
        (workload("Job", parallelism=2, completions=2, completionMode="Indexed"), ["web-0", "web-1"]),
        (named("v1", "ReplicationController", "web", spec={"replicas": 2, "template": TEMPLATE}), ["web-0", "web-1"]),
    ],
)
def test_pods_are_named_after_their_workload(run, source, expected):
    result = run(source)
    assert result.exit_code == 0
    assert names_of(status_of(result)) == expected
    owner = None if source["kind"] == "Pod" else f"{source['kind']}/web"
    assert {placement.get("owner") for placement in status_of(result)["placements"]} == {owner}


def test_generated_names_skip_names_in_use(run):
    manifests = [
        workload("Deployment", replicas=3),
        workload("StatefulSet", ordinals={"start": 1}),
        UNNAMED_POD,
        UNNAMED_POD,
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
        (
            workload("DaemonSet", pod_spec={"nodeSelector": {"a": "b"}}),
            "creates no pods: no node matches its nodeSelector",
        ),
        (named("batch/v1", "CronJob", "web", spec=EVERY_MINUTE), ""),
        (named("v1", "ConfigMap", "web"), ""),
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
    assert "kube32 before 0.2 does not serve statefulsets" in result.stderr


@pytest.mark.parametrize(
    ("invalid", "message"),
    [
        (named_pod("a", containers=[]), "(Pod a): spec.containers: Required value"),
        (named_pod("a", nodeSelecter={}), '(Pod a): unknown field "spec.nodeSelecter"'),
        (named_pod("a", nodeSelector={"a": 1}), "(Pod a): json: cannot unmarshal number"),
        (named_pod("a", overhead={"cpu": "much"}), "(Pod a): spec.overhead.cpu: quantities must match"),
        (named_pod("a", priorityClassName="none"), "no PriorityClass with name none was found"),
        (workload("Deployment", replicas=-1), "(Deployment web): spec.replicas: Invalid value: -1"),
        (workload("Deployment", replicas=2_000_000_000), "a preview is limited to 50000"),
        (named("apps/v1", "Deployment", "web", spec=[]), "(Deployment web): json: cannot unmarshal array"),
        (named("apps/v1", "Deploymnet", "web"), 'in version "apps/v1"; did you mean Deployment in apps/v1?'),
        (named("extensions/v1beta1", "DaemonSet", "web"), "did you mean DaemonSet in apps/v1?"),
        (named("policy/v1beta1", "PodSecurityPolicy", "web"), 'no matches for kind "PodSecurityPolicy"'),
        (exports.job("j", hook="pre-install", containers=[]), "(Job j): spec.template.spec.containers: Required"),
        (named("v1", "Service", "web", spec={}), "(Service web): spec.ports: Required value"),
    ],
)
def test_rejected_manifest_gets_the_api_server_error(run, invalid, message):
    result = run(invalid)
    assert result.exit_code == 1
    assert result.stdout == ""
    assert message in result.stderr


def test_other_manifests_are_applied_after_a_rejection(run):
    result = run(named("v1", "Service", "web", spec={}), named_pod("a"))
    assert result.exit_code == 1
    assert nodes_of(status_of(result)) == ["a"]
    assert "spec.ports: Required value" in status_of(result)["warnings"][0]


def test_limit_range_applies_to_the_pods_of_a_workload(run):
    result = run(limit_range(defaultRequest={"cpu": "3"}), workload("Deployment", replicas=3))
    assert nodes_of(status_of(result)) == ["a", "b", None]
    small = container(resources={"limits": {"cpu": "1"}})
    result = run(limit_range(max={"cpu": "500m"}), workload("Deployment", replicas=2, pod_spec={"containers": [small]}))
    assert result.exit_code == 1
    assert names_of(status_of(result)) == ["web-0", "web-1"]
    assert status_of(result)["placements"][1]["message"].startswith('pods "web-1" is forbidden: maximum cpu usage')


def test_changed_priority_class_value_is_rejected(run):
    existing = named("scheduling.k8s.io/v1", "PriorityClass", "high", value=6)
    changed = named("scheduling.k8s.io/v1", "PriorityClass", "high", value=7)
    assert "value: Forbidden: may not be changed in an update" in run(changed, existing=[existing]).stderr


def test_missing_namespace_is_rejected_only_if_namespaces_are_known(run):
    elsewhere = exports.updated(named_pod("a"), "metadata", namespace="mine")
    result = run(elsewhere)
    assert result.exit_code == 0
    assert 'Namespace "mine" was not found' in result.stderr
    default = [objects.manifest("Namespace", "default")]
    result = run(elsewhere, existing=default)
    assert result.exit_code == 1
    assert 'namespaces "mine" not found' in result.stderr
    assert run(named("v1", "Namespace", "mine"), elsewhere, existing=default).exit_code == 0


def test_exported_pod_can_be_previewed(run):
    exported = named_pod("a", ephemeralContainers=[container()])
    exported["metadata"] |= {"resourceVersion": "7", "uid": "x", "deletionTimestamp": "2026-01-01T00:00:00Z"}
    exported["status"] = {"phase": "Running"}
    assert nodes_of(status_of(run(exported))) == ["a"]
