"""Tests for pod defaults, initial status, generations, grace periods and QoS classes."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.defaults import get_default_pull_policy, set_pod_template_defaults
from kube32_sim.apis.core.pod.resources import compute_qos_class
from kube32_sim.apis.core.pod.strategy import PodStrategy
from tests.support.objects import pod_manifest, with_metadata
from tests.support.strategies import NOW, create_valid, run_create, update_valid


def container_of(body: JsonObject) -> JsonObject:
    created: JsonObject = create_valid(body)["spec"]["containers"][0]
    return created


def test_create_applies_defaults_and_resets_status() -> None:
    body = pod_manifest({"image": "nginx:1.25"})
    created, errors, warnings = run_create({**body, "status": {"phase": "Running", "podIP": "1.2.3.4"}})
    assert not errors
    assert not warnings
    assert created["metadata"]["generation"] == 1
    assert created["status"] == {"phase": "Pending", "qosClass": "BestEffort"}
    assert created["spec"] == {
        "containers": [
            {
                "name": "c",
                "image": "nginx:1.25",
                "imagePullPolicy": "IfNotPresent",
                "resources": {},
                "terminationMessagePath": "/dev/termination-log",
                "terminationMessagePolicy": "File",
            }
        ],
        "restartPolicy": "Always",
        "terminationGracePeriodSeconds": 30,
        "dnsPolicy": "ClusterFirst",
        "securityContext": {},
        "schedulerName": "default-scheduler",
        "enableServiceLinks": True,
    }


@pytest.mark.parametrize(
    ("image", "policy"),
    [
        ("nginx", "Always"),
        ("nginx:latest", "Always"),
        ("localhost:5000/a/b", "Always"),
        ("registry.example.com/A:1", "IfNotPresent"),
        ("nginx:1.25", "IfNotPresent"),
        (f"nginx@sha256:{'a' * 64}", "IfNotPresent"),
        ("UPPER", "IfNotPresent"),
        ("", "IfNotPresent"),
    ],
)
def test_default_pull_policy_depends_on_image_tag(image: str, policy: str) -> None:
    assert get_default_pull_policy(image) == policy


def test_probes_and_lifecycle_hooks_get_defaults() -> None:
    created = container_of(
        pod_manifest(
            {
                "livenessProbe": {"httpGet": {"port": 80}, "periodSeconds": 3},
                "lifecycle": {"postStart": {"httpGet": {"port": "http", "path": "x"}}},
                "readinessProbe": {"grpc": {"port": 1}},
            }
        )
    )
    assert created["livenessProbe"] == {
        "httpGet": {"port": 80, "path": "/", "scheme": "HTTP"},
        "timeoutSeconds": 1,
        "periodSeconds": 3,
        "successThreshold": 1,
        "failureThreshold": 3,
    }
    assert created["lifecycle"]["postStart"]["httpGet"] == {"port": "http", "path": "x", "scheme": "HTTP"}
    assert created["readinessProbe"]["grpc"]["service"] == ""


def test_requests_are_taken_from_limits() -> None:
    created = container_of(
        pod_manifest({"resources": {"limits": {"cpu": "1", "esp32.io/gpio": "2"}, "requests": {"cpu": "500m"}}})
    )
    assert created["resources"]["requests"] == {"cpu": "500m", "esp32.io/gpio": "2"}


def test_host_network_defaults_host_port() -> None:
    ports = {"ports": [{"containerPort": 80}]}
    assert container_of(pod_manifest(ports, hostNetwork=True))["ports"] == [
        {"containerPort": 80, "hostPort": 80, "protocol": "TCP"}
    ]
    assert container_of(pod_manifest(ports))["ports"] == [{"containerPort": 80, "protocol": "TCP"}]


def test_volumes_get_defaults() -> None:
    sources: dict[str, JsonObject] = {
        "a": {},
        "b": {"configMap": {"name": "x"}},
        "c": {"hostPath": {"path": "/"}},
        "d": {"projected": {"sources": [{"serviceAccountToken": {"path": "t"}}]}},
        "e": {"downwardAPI": {"items": [{"path": "l", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
    }
    volumes = [{"name": name, **source} for name, source in sources.items()]
    created = create_valid(pod_manifest(volumes=volumes, serviceAccount="sa"))["spec"]
    assert created["serviceAccountName"] == created["serviceAccount"] == "sa"
    assert created["volumes"][0] == {"name": "a", "emptyDir": {}}
    assert created["volumes"][1]["configMap"]["defaultMode"] == 420
    assert created["volumes"][2]["hostPath"] == {"path": "/", "type": ""}
    assert created["volumes"][3]["projected"]["sources"][0]["serviceAccountToken"]["expirationSeconds"] == 3600
    assert created["volumes"][4]["downwardAPI"]["items"][0]["fieldRef"]["apiVersion"] == "v1"


def test_templates_skip_pod_only_defaults() -> None:
    template: JsonObject = {
        "spec": {"containers": [{"name": "c", "image": "i", "resources": {"limits": {"cpu": "1"}}}]}
    }
    set_pod_template_defaults(template)
    assert template["metadata"] == {}
    assert "enableServiceLinks" not in template["spec"]
    assert template["spec"]["containers"][0]["resources"] == {"limits": {"cpu": "1"}}


def test_defaults_are_idempotent() -> None:
    created = create_valid(pod_manifest({"ports": [{"containerPort": 1}]}, volumes=[{"name": "v"}]))
    before = repr(created)
    PodStrategy().set_defaults(created)
    assert repr(created) == before


def test_gated_pod_gets_scheduling_gated_condition() -> None:
    created = create_valid(pod_manifest(schedulingGates=[{"name": "g"}]))
    condition = created["status"]["conditions"][0]
    assert (condition["type"], condition["status"], condition["reason"]) == ("PodScheduled", "False", "SchedulingGated")
    assert condition["lastTransitionTime"] == NOW


def test_only_spec_changes_increment_generation() -> None:
    old = create_valid(pod_manifest())
    labelled = with_metadata(pod_manifest(), labels={"a": "b"})
    assert update_valid(old, labelled)["metadata"]["generation"] == 1
    assert update_valid(old, pod_manifest(activeDeadlineSeconds=5))["metadata"]["generation"] == 2


def test_update_preserves_status() -> None:
    old = create_valid(pod_manifest())
    old["status"]["phase"] = "Running"
    new = update_valid(old, {**pod_manifest(), "status": {"phase": "Failed"}})
    assert new["status"]["phase"] == "Running"


def test_status_update_preserves_spec() -> None:
    old = create_valid(pod_manifest())
    body = with_metadata(pod_manifest(nodeName="other"), labels={"via": "status"})
    new = update_valid(old, {**body, "status": {"phase": "Running", "podIP": "10.0.0.9"}}, "status")
    assert new["spec"] == old["spec"]
    assert new["metadata"]["labels"] == {"via": "status"}
    assert new["status"] == {
        "phase": "Running",
        "podIP": "10.0.0.9",
        "podIPs": [{"ip": "10.0.0.9"}],
        "qosClass": "BestEffort",
    }


def test_grace_period_depends_on_request_binding_and_phase() -> None:
    strategy = PodStrategy()
    created = create_valid(pod_manifest(nodeName="n"))
    assert strategy.get_grace_period(created, None) == 30
    assert strategy.get_grace_period(created, 5) == 5
    assert strategy.get_grace_period(created, 0) == 0
    assert strategy.get_grace_period({**created, "status": {"phase": "Failed"}}, 5) == 0
    assert strategy.get_grace_period(created, -1) == 1
    assert strategy.get_grace_period({**created, "status": {"phase": "Succeeded"}}, None) == 0
    assert strategy.get_grace_period(create_valid(pod_manifest()), 5) == 0


@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        ({}, "BestEffort"),
        ({"requests": {"esp32.io/gpio": "1"}}, "BestEffort"),
        ({"requests": {"cpu": "0"}}, "BestEffort"),
        ({"requests": {"cpu": "1"}}, "Burstable"),
        ({"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "1000m", "memory": "1024Mi"}}, "Guaranteed"),
        ({"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "500m", "memory": "1Gi"}}, "Burstable"),
        ({"limits": {"cpu": "1"}, "requests": {"cpu": "1"}}, "Burstable"),
    ],
)
def test_qos_class_follows_cpu_and_memory_resources(resources: JsonObject, expected: str) -> None:
    assert compute_qos_class({"containers": [{"resources": resources}]}) == expected


def test_guaranteed_qos_needs_limits_on_all_containers_or_pod() -> None:
    full = {"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "1", "memory": "1Gi"}}
    assert compute_qos_class({"containers": [{"resources": full}, {"resources": {}}]}) == "Burstable"
    assert compute_qos_class({"containers": [{}], "resources": full}) == "Guaranteed"
