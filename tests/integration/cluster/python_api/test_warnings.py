"""Test the warnings about a handle's calls with which a test could pass falsely, and that their advice works."""

from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest
from kubernetes import client, config

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.cluster.python_api.handle import get_running_cluster
from kube32_sim.testing import Kube32, matching
from tests.support import objects
from tests.support.handles import get_engine
from tests.support.objects import named_pod
from tests.support.servers import CLONE

RUNNING = {"status": {"phase": "Running"}}
CUSTOM_POD = named_pod("web", schedulerName="mine")
IGNORED_SCHEDULER = "real kube32 ignores spec.schedulerName; use --profile kubernetes to simulate Kubernetes"
DROPPED_STATUS = 'the status in the patch was dropped; send it in a patch of its own, with subresource="status"'


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[Kube32]:
    """An indirect parameter sets the profile."""
    with Cluster(clock="virtual", profile=getattr(request, "param", "kube32")) as started:
        yield started


@pytest.fixture
def api(cluster: Kube32) -> Iterator[client.CoreV1Api]:
    with config.new_client_from_config(cluster.kubeconfig) as connection:
        yield client.CoreV1Api(connection)


def pop_warnings(cluster: Kube32) -> list[str]:
    return get_engine(cluster).history.log_requests().pop_warnings()


def start_pod(cluster: Kube32) -> None:
    cluster.wait_for(cluster.create(named_pod("web")), "condition=Ready")


@pytest.mark.parametrize("method", ["apply", "create"])
def test_ignored_field_gets_the_warning_of_http_clients(cluster: Kube32, api: client.CoreV1Api, method: str) -> None:
    getattr(cluster, method)(CUSTOM_POD)
    assert pop_warnings(cluster) == [f"pod/web: {IGNORED_SCHEDULER}"]
    api.create_namespaced_pod("default", named_pod("other", schedulerName="mine"))
    assert cluster.requests("create")[0].warnings == (IGNORED_SCHEDULER,)


@pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)
def test_advised_profile_leaves_a_pod_to_its_own_scheduler(cluster: Kube32) -> None:
    cluster.apply(CUSTOM_POD)
    cluster.advance("1m")
    cluster.assert_object("pod/web", {"spec": {"nodeName": None}})
    assert pop_warnings(cluster) == []


def test_patch_is_warned_only_of_the_ignored_fields_that_it_sets(cluster: Kube32) -> None:
    cluster.apply(objects.deployment_manifest("web"))
    cluster.patch("deployment/web", cluster.get("deployment/web"))
    assert pop_warnings(cluster) == []
    cluster.patch("deployment/web", {"spec": {"paused": True}})
    (warning,) = pop_warnings(cluster)
    assert warning.startswith("deployment/web: real kube32 before 0.2 ignores spec.paused")
    cluster.patch("deployment/web", {"spec": {"replicas": 2}})
    assert pop_warnings(cluster) == []


SPECS = {
    "Pod": objects.pod_spec(),
    "Deployment": objects.workload("web")["spec"],
    "DaemonSet": objects.workload("web")["spec"],
    "Job": {
        "manualSelector": True,  # A copy of a Job cannot have its generated selector.
        "selector": {"matchLabels": {"app": "web"}},
        "template": objects.pod_template("web", restartPolicy="Never"),
    },
}


@pytest.mark.parametrize("kind", SPECS)
def test_spec_from_get_can_be_written_back_without_a_warning(cluster: Kube32, kind: str) -> None:
    cluster.create(objects.manifest(kind, "web", spec=SPECS[kind]))
    spec = cluster.get(f"{kind}/web")["spec"]
    cluster.patch(f"{kind}/web", {"spec": spec})
    assert pop_warnings(cluster) == []
    cluster.apply(objects.manifest(kind, "web", spec=spec))
    assert pop_warnings(cluster) == []
    cluster.create(objects.manifest(kind, "copy", spec=spec))
    assert pop_warnings(cluster) == []


@pytest.mark.parametrize(
    ("kind", "fields", "path"),
    [
        ("Pod", {"schedulerName": "mine"}, "spec.schedulerName"),
        ("Deployment", {"revisionHistoryLimit": 3}, "spec.revisionHistoryLimit"),
        ("Job", {"podReplacementPolicy": "Failed"}, "spec.podReplacementPolicy"),
        pytest.param(
            "DaemonSet",
            {"updateStrategy": {"rollingUpdate": {"maxSurge": "25%", "maxUnavailable": 0}}},
            "spec.updateStrategy.rollingUpdate.maxSurge",
            id="default of another kind",
        ),
    ],
)
def test_only_the_field_that_differs_from_its_default_is_named(
    cluster: Kube32, kind: str, fields: dict[str, Any], path: str
) -> None:
    if kind in ("Deployment", "DaemonSet"):  # kube32 0.2 reads these fields.
        problem = f"real kube32 before 0.2 ignores {path}; use --firmware 0.2 for newer boards, or"
    else:
        problem = f"real kube32 ignores {path};"
    warning = f"{kind.lower()}/web: {problem} use --profile kubernetes to simulate Kubernetes"
    spec = cluster.create(objects.manifest(kind, "web", spec=SPECS[kind] | fields))["spec"]
    assert pop_warnings(cluster) == [warning]
    cluster.patch(f"{kind}/web", {"spec": spec})
    assert pop_warnings(cluster) == [warning]
    cluster.apply(objects.manifest(kind, "web", spec=spec))
    assert pop_warnings(cluster) == [warning]


def test_default_values_do_not_hide_the_advice_to_use_kestrel(cluster: Kube32) -> None:
    (deployment,) = cluster.apply(CLONE / "examples/spread.yaml")
    (warning,) = pop_warnings(cluster)
    assert "--profile kestrel" in warning
    cluster.patch(f"deployment/{deployment['metadata']['name']}", {"spec": deployment["spec"]})
    assert pop_warnings(cluster) == [warning]


def test_http_client_is_warned_of_a_default_value_in_its_manifest(cluster: Kube32, api: client.CoreV1Api) -> None:
    deployment = objects.deployment_manifest("web", revisionHistoryLimit=10)
    client.AppsV1Api(api.api_client).create_namespaced_deployment("default", deployment)
    (warning,) = pop_warnings(cluster)
    assert "kube32 before 0.2 ignores spec.revisionHistoryLimit" in warning


@pytest.mark.parametrize(
    "manifest",
    [
        objects.manifest("ServiceAccount", "robot"),
        {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "lock"}},
        objects.config_map_manifest(text="x" * 100_000),
        named_pod("web", containers=[objects.container(resources={"requests": {"memory": 8192}})]),
    ],
    ids=["unserved kind", "lease", "large object", "unquoted number"],
)
def test_handle_may_prepare_what_a_board_would_not_take(cluster: Kube32, manifest: Any) -> None:
    cluster.create(manifest)
    cluster.apply(manifest)
    assert pop_warnings(cluster) == []


def test_manifests_folder_has_no_ignored_field(cluster: Kube32) -> None:
    cluster.apply(CLONE / "manifests")
    (warning,) = pop_warnings(cluster)
    assert warning.startswith("pod/oversized-pod: the nodes are ESP32 microcontrollers")


@pytest.mark.parametrize(
    ("example", "profile"),
    [
        ("bus-alarm.yaml", "kestrel"),
        ("spread.yaml", "kestrel"),
        ("urgent.yaml", "kubernetes"),
        ("operators/blinky/operator.yaml", "kubernetes"),
    ],
)
def test_example_with_an_ignored_field_names_a_profile_without_the_warning(example: str, profile: Any) -> None:
    path = CLONE / "examples" / example
    assert f"--profile {profile}" in path.read_text(encoding="utf-8")
    with Cluster(clock="virtual", profile=profile) as cluster:
        cluster.apply(path)
        assert pop_warnings(cluster) == []


@pytest.mark.parametrize("cluster", ["kestrel"], indirect=True)
@pytest.mark.parametrize("is_also_refused", [False, True])
def test_kestrel_leaves_a_pod_to_its_own_scheduler(
    cluster: Kube32, api: client.CoreV1Api, is_also_refused: bool
) -> None:
    constraint = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}
    spread = [constraint] if is_also_refused else []
    cluster.apply(named_pod("web", schedulerName="mine", topologySpreadConstraints=spread))
    assert pop_warnings(cluster) == [
        "pod/web: spec.schedulerName: Kestrel cannot act as scheduler 'mine', and leaves the pod to that scheduler; "
        "use default-scheduler, or run that scheduler yourself"
    ]
    cluster.advance("1m")
    binding = {"metadata": {"name": "web"}, "target": {"kind": "Node", "name": "esp32-node-01"}}
    api.create_namespaced_pod_binding("web", "default", binding, _preload_content=False).release_conn()
    cluster.wait_for("pod/web", "condition=Ready")


@pytest.mark.parametrize("cluster", ["kube32", "kubernetes"], indirect=True)
@pytest.mark.parametrize("other_fields", [{}, {"metadata": {"labels": {"app": "web"}}}])
def test_dropped_status_is_stored_with_the_advised_subresource(cluster: Kube32, other_fields: Any) -> None:
    start_pod(cluster)
    status = {"status": {"message": "hello"}}
    assert "message" not in cluster.patch("pod/web", status | other_fields)["status"]
    assert pop_warnings(cluster) == [f"pod/web: {DROPPED_STATUS}"]
    assert cluster.patch("pod/web", status, subresource="status") == matching(status)
    assert pop_warnings(cluster) == []


def test_dropped_status_of_a_node_gets_a_warning(cluster: Kube32) -> None:
    node = cluster.patch("node/esp32-node-01", {"status": {"capacity": {"example.com/lamp": "1"}}})
    assert "example.com/lamp" not in node["status"]["capacity"]
    assert pop_warnings(cluster) == [f"node/esp32-node-01: {DROPPED_STATUS}"]


def test_unchanged_status_in_a_patch_gets_no_warning(cluster: Kube32, api: client.CoreV1Api) -> None:
    start_pod(cluster)
    cluster.patch("pod/web", {"status": {}})
    cluster.patch("pod/web", cluster.get("pod/web"))
    cluster.patch("pod/web", api.read_namespaced_pod("web", "default"))  # A model spells its times differently.
    cluster.patch("node/esp32-node-01", api.read_node("esp32-node-01"))
    assert pop_warnings(cluster) == []


def test_unchanged_status_with_counts_of_zero_gets_no_warning(cluster: Kube32) -> None:
    cluster.set_behavior(exit_code=0)
    template = {"spec": {"restartPolicy": "Never", "containers": [objects.container()]}}
    cluster.create(
        {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "etl"}, "spec": {"template": template}}
    )
    [job] = cluster.wait_for("job/etl", "condition=Complete")
    assert job["status"]["failed"] == 0
    cluster.patch("job/etl", {"status": job["status"]})
    assert pop_warnings(cluster) == []


@pytest.mark.parametrize(("subresources", "expected"), [({}, []), ({"status": {}}, [f"widget/w: {DROPPED_STATUS}"])])
def test_custom_status_is_dropped_only_with_a_subresource(
    cluster: Kube32, subresources: Any, expected: list[str]
) -> None:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": subresources}
    names = {"plural": "widgets", "kind": "Widget"}
    cluster.apply(
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": "widgets.example.com"},
            "spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]},
        }
    )
    cluster.apply({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}})
    cluster.patch("widget/w", {"status": {"ready": True}})
    assert pop_warnings(cluster) == expected


@pytest.mark.parametrize(
    "expected",
    [
        RUNNING,
        matching(RUNNING),
        {"metadata": {"name": "web"}, "status": matching({"phase": "Running"})},
        client.V1Pod(status=client.V1PodStatus(phase="Running")),
    ],
)
def test_running_phase_gets_a_warning_once_the_pod_is_being_deleted(cluster: Kube32, expected: Any) -> None:
    start_pod(cluster)
    cluster.assert_object("pod/web", expected)
    assert pop_warnings(cluster) == []
    cluster.delete("pod/web")
    cluster.assert_object("pod/web", expected)
    (warning,) = pop_warnings(cluster)
    assert warning.startswith("pod/web: assert_object found the phase Running, but the pod is being deleted")


def test_each_advised_check_finds_a_wrong_deletion(cluster: Kube32, api: client.CoreV1Api) -> None:
    start_pod(cluster)
    api.delete_namespaced_pod("web", "default")
    with pytest.raises(AssertionError, match="deletionTimestamp"):
        cluster.assert_object("pod/web", RUNNING | {"metadata": {"deletionTimestamp": None}})
    assert cluster.requests("delete", "pod/web")
    cluster.advance("1m")
    with pytest.raises(AssertionError, match="does not exist"):
        cluster.assert_object("pod/web", RUNNING)


def test_other_expectations_of_a_terminating_pod_get_no_warning(cluster: Kube32) -> None:
    start_pod(cluster)
    cluster.delete("pod/web")
    timestamp = cluster.get("pod/web")["metadata"]["deletionTimestamp"]
    cluster.assert_object("pod/web", RUNNING | {"metadata": {"deletionTimestamp": ...}})
    cluster.assert_object("pod/web", RUNNING | {"metadata": matching({"deletionTimestamp": timestamp})})
    cluster.assert_object("pod/web", {"status": {"phase": ...}})
    cluster.assert_object("pod/web", {"status": {"containerStatuses": [{"restartCount": 0}]}})
    assert pop_warnings(cluster) == []


@pytest.mark.parametrize(
    ("image", "explanation"),
    [
        ("web:1", "none that it matches started after the call"),
        ("wbe:1", "none that it matches started after the call"),
        ("webs:2", 'none that it matches started after the call; did you mean "webs:2"?'),
        ("a.io/web:2", 'a pattern must match the whole image, so for a.io/web:2 use image="a.io/web:2"'),
    ],
)
def test_unused_behavior_is_never_advised_to_match_another_version(
    cluster: Kube32, image: str, explanation: str
) -> None:
    calls = get_running_cluster(cluster).operations.ineffective_calls
    calls.is_in_test_function = lambda: True
    cluster.set_behavior(image="web:2", exit_code=1)
    cluster.wait_for(cluster.create(named_pod("a", containers=[objects.container(image=image)])), "condition=Ready")
    assert calls.pop_warnings() == [f'set_behavior(image="web:2", ...) affected no container: {explanation}']


def test_unused_behavior_is_not_advised_to_match_a_name_with_another_number(cluster: Kube32) -> None:
    calls = get_running_cluster(cluster).operations.ineffective_calls
    calls.is_in_test_function = lambda: True
    cluster.set_behavior(image="web-v2", exit_code=1)
    cluster.wait_for(cluster.create(named_pod("a", containers=[objects.container(image="web-v1")])), "condition=Ready")
    [warning] = calls.pop_warnings()
    assert "web-v1" not in warning


def test_advised_image_pattern_fails_only_its_own_version(cluster: Kube32) -> None:
    cluster.set_behavior(image="a.io/web:2", exit_code=1)
    for name, image in (("old", "a.io/web:1"), ("new", "a.io/web:2")):
        cluster.create(named_pod(name, containers=[objects.container(image=image)]))
    cluster.wait_for("pod/new", lambda pod: pod["status"]["containerStatuses"][0]["restartCount"])
    cluster.assert_object("pod/old", {"status": {"containerStatuses": [{"restartCount": 0}]}})


@pytest.mark.parametrize("metadata", [{"name": "web"}, {"generateName": "web-"}], ids=["name", "generateName"])
def test_warning_from_create_names_the_object(cluster: Kube32, metadata: dict[str, str]) -> None:
    created = cluster.create(named_pod("web", restartPolicy="Never") | {"metadata": metadata})
    (warning,) = pop_warnings(cluster)
    name = created["metadata"]["name"]
    assert warning.startswith(f"pod/{name}: on a simulated node, the containers run until the pod is deleted")


def test_create_that_fails_still_gives_its_warning(cluster: Kube32) -> None:
    cluster.create(named_pod("web"))
    with pytest.raises(ApiError, match="already exists"):
        cluster.create(named_pod("web", nodeSelector={"beta.kubernetes.io/os": "linux"}))
    (warning,) = pop_warnings(cluster)
    assert warning.startswith("pod/web: spec.nodeSelector[beta.kubernetes.io/os]: deprecated")


def test_deletion_that_is_expected_with_any_gets_no_warning(cluster: Kube32) -> None:
    start_pod(cluster)
    cluster.delete("pod/web")
    cluster.assert_object("pod/web", RUNNING | {"metadata": {"deletionTimestamp": mock.ANY}})
    assert pop_warnings(cluster) == []
