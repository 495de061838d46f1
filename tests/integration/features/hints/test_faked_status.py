"""Test that a faked status gets a warning if it is overwritten, and none if it lasts."""

from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from kubernetes import client, config

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.testing import Kube32, matching
from kube32_sim.testing.hints import reword_hints
from tests.support import objects
from tests.support.handles import get_engine
from tests.support.servers import CLONE

PROFILES = ("kube32", "kubernetes")
BOARD = "esp32-node-02"
FIELD_CASES = CLONE / "tests/conformance/field_cases/manifests"
UNREADY = yaml.safe_load((FIELD_CASES / "176-node-made-unready-by-hand.yaml").read_text(encoding="utf-8"))
FULL_DISK = yaml.safe_load((FIELD_CASES / "180-disk-pressure-faked-by-hand.yaml").read_text(encoding="utf-8"))


def condition(kind: str, status: str, **fields: str) -> dict[str, Any]:
    return {"conditions": [{"type": kind, "status": status, **fields}]}


def pop_warnings(cluster: Kube32) -> list[str]:
    return [text for text in get_engine(cluster).history.log_requests().pop_warnings() if "will overwrite" in text]


def fake(cluster: Kube32, reference: str, status: dict[str, Any]) -> tuple[list[str], bool]:
    """Patch a status, and return the warnings and whether that status has lasted."""
    cluster.patch(reference, {"status": status}, subresource="status")
    warnings = pop_warnings(cluster)
    cluster.advance("11s")
    return warnings, cluster.get(reference)["status"] == matching(status)


def start_workload(cluster: Kube32, kind: str, **spec: Any) -> None:
    cluster.set_behavior(duration="forever")
    if kind == "job":
        template = objects.pod_template("web", restartPolicy="Never")
        cluster.create(objects.with_kind("Job", objects.job("web", template, **spec)))
    else:
        name = {"deployment": "Deployment", "daemonset": "DaemonSet"}[kind]
        cluster.create(objects.with_kind(name, objects.workload("web", **spec)))
    cluster.advance("5s")


@pytest.fixture
def api(kube32: Kube32) -> Iterator[client.ApiClient]:
    with config.new_client_from_config(kube32.kubeconfig) as connection:
        yield connection


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize(
    ("status", "is_overwritten"),
    [
        (condition("Ready", "False"), True),
        (condition("Ready", "Unknown"), True),
        (condition("MemoryPressure", "True"), True),
        (condition("Ready", "True"), False),
        (condition("KernelDeadlock", "True"), False),
    ],
)
def test_node_gets_a_warning_if_its_status_is_overwritten(
    profile: str, status: dict[str, Any], is_overwritten: bool
) -> None:
    with Cluster(clock="virtual", profile=profile) as cluster:
        cluster.advance("1h")
        warnings, has_lasted = fake(cluster, f"node/{cluster.list('nodes')[1]['metadata']['name']}", status)
    assert len(warnings) == is_overwritten
    assert has_lasted != is_overwritten


@pytest.mark.kube32(clock="virtual", profile="kubernetes")
def test_client_that_fakes_disk_pressure_is_told_the_fault(kube32: Kube32, api: client.ApiClient) -> None:
    client.CoreV1Api(api).patch_node_status("linux-1", FULL_DISK)
    (warning,) = kube32.requests()[0].warnings
    assert 'DiskPressure with its next report; instead, call fault("linux-1", "disk-pressure")' in warning
    pop_warnings(kube32)


@pytest.mark.kube32(clock="virtual", profile="kubernetes")
@pytest.mark.parametrize(
    ("kind", "ending"), [("DiskPressure", "until the condition changes"), ("PIDPressure", "with its next report")]
)
def test_pressure_on_a_linux_node_gets_a_warning(kube32: Kube32, kind: str, ending: str) -> None:
    (warning,), has_lasted = fake(kube32, "node/linux-1", condition(kind, "True"))
    assert f"will overwrite the condition {kind}" in warning
    assert warning.endswith(ending)
    assert not has_lasted


@pytest.mark.kube32(clock="virtual")
@pytest.mark.parametrize("kind", ["DiskPressure", "PIDPressure"])
def test_pressure_that_a_board_does_not_report_lasts_without_a_warning(kube32: Kube32, kind: str) -> None:
    assert fake(kube32, f"node/{BOARD}", condition(kind, "True")) == ([], True)


STUCK = condition("Progressing", "False", reason="ProgressDeadlineExceeded")


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize(
    ("kind", "spec", "status", "overwritten_in"),
    [
        ("deployment", {}, {"replicas": 5, "readyReplicas": 5}, PROFILES),
        ("deployment", {}, condition("Available", "False"), PROFILES),
        ("deployment", {}, STUCK, PROFILES),
        ("deployment", {"template": objects.pod_template("web", nodeSelector={"a": "b"})}, STUCK, ["kube32"]),
        ("deployment", {}, condition("ReplicaFailure", "True"), PROFILES),
        ("deployment", {}, condition("example.com/Audited", "True"), ["kube32"]),
        ("deployment", {}, {"readyReplicas": 1}, []),
        ("daemonset", {}, {"numberReady": 7}, PROFILES),
        ("job", {}, {"active": 3}, PROFILES),
        ("job", {}, {"failed": 1}, ["kube32"]),
        ("job", {}, {"succeeded": 1}, ["kube32"]),
        ("job", {}, condition("example.com/Audited", "True"), []),
        ("job", {"managedBy": "example.com/queue"}, {"active": 3}, ["kube32"]),
    ],
)
def test_workload_gets_a_warning_if_its_status_is_overwritten(
    profile: str, kind: str, spec: dict[str, Any], status: dict[str, Any], overwritten_in: list[str]
) -> None:
    with Cluster(clock="virtual", profile=profile) as cluster:
        start_workload(cluster, kind, **spec)
        warnings, has_lasted = fake(cluster, f"{kind}/web", status)
    assert len(warnings) == (profile in overwritten_in)
    assert has_lasted == (profile not in overwritten_in)


@pytest.mark.parametrize("profile", PROFILES)
def test_own_condition_on_a_daemonset_gets_no_warning(profile: str) -> None:
    with Cluster(clock="virtual", profile=profile) as cluster:
        start_workload(cluster, "daemonset")
        assert fake(cluster, "daemonset/web", condition("example.com/Audited", "True"))[0] == []


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize("kind", ["deployment", "daemonset", "job"])
def test_advised_option_makes_the_status_last(profile: str, kind: str) -> None:
    status = {"deployment": {"replicas": 5}, "daemonset": {"numberReady": 7}, "job": {"active": 3}}[kind]
    with Cluster(clock="virtual", profile=profile) as cluster:
        start_workload(cluster, kind)
        (warning,), _ = fake(cluster, f"{kind}/web", status)
    assert f"the {kind} controller will overwrite status.{next(iter(status))}; use set_behavior" in warning
    assert warning.endswith(f"use --controllers '*,-{kind}'")
    assert reword_hints(warning).endswith(f'use @pytest.mark.kube32(controllers="*,-{kind}")')
    with Cluster(clock="virtual", profile=profile, controllers=f"*,-{kind}") as cluster:
        start_workload(cluster, kind)
        assert fake(cluster, f"{kind}/web", status) == ([], True)


@pytest.mark.parametrize("method", ["patch_node_status", "patch_node", "replace_node_status"])
def test_client_gets_the_warning_and_its_write_is_accepted(kube32: Kube32, api: client.ApiClient, method: str) -> None:
    node = getattr(client.CoreV1Api(api), method)(BOARD, UNREADY)
    assert [each.status for each in node.status.conditions if each.type == "Ready"] == ["False"]
    assert kube32.requests()[0].warnings == (
        f"the simulated kubelet of node {BOARD} will overwrite the condition Ready with its next report; instead, "
        f'call fault("{BOARD}", "stopped") or run `kube32-sim faults node {BOARD} stopped --server {kube32.url}`, '
        "and wait until the condition changes",
    )
    pop_warnings(kube32)


def test_status_that_was_read_and_then_changed_gets_the_warning(kube32: Kube32, api: client.ApiClient) -> None:
    kube32.apply(objects.deployment_manifest("web"))
    kube32.wait_for("deployment/web", "rollout")
    apps = client.AppsV1Api(api)
    web = apps.read_namespaced_deployment("web", "default")
    web.status.ready_replicas = web.status.available_replicas = 0
    apps.replace_namespaced_deployment_status("web", "default", web)
    (warning,) = pop_warnings(kube32)
    assert "will overwrite status.availableReplicas, status.readyReplicas;" in warning


@pytest.mark.kube32(clock="virtual")
@pytest.mark.parametrize("version", [None, pytest.param("1", marks=pytest.mark.kube32(strict=True))])
def test_old_status_that_is_sent_back_gets_no_warning(
    kube32: Kube32, api: client.ApiClient, version: str | None
) -> None:
    kube32.apply(objects.deployment_manifest("web"))
    web = kube32.get("deployment/web")
    web["metadata"]["resourceVersion"] = version
    kube32.patch("deployment/web", {"spec": {"replicas": 2}})
    kube32.wait_for("deployment/web", "jsonpath={.status.replicas}=2")
    apps = client.AppsV1Api(api)
    apps.replace_namespaced_deployment("web", "default", web)
    apps.replace_namespaced_deployment_status("web", "default", web)
    assert pop_warnings(kube32) == []


@pytest.mark.kube32(clock="virtual")
@pytest.mark.parametrize("fault", ["stopped", "partitioned"])
def test_silent_node_keeps_the_status_without_a_warning(kube32: Kube32, fault: str) -> None:
    kube32.fault(BOARD, fault)
    assert fake(kube32, f"node/{BOARD}", condition("MemoryPressure", "True"))[0] == []
    assert find_condition(kube32.get(f"node/{BOARD}"), "MemoryPressure")["status"] == "True"


def register_node(cluster: Kube32, **spec: str) -> None:
    """Register a node as a kubelet in another process does, whose clock is far behind the cluster's."""
    cluster.create(objects.manifest("Node", "desk", spec=spec, status=condition("Ready", "True")))
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "desk"}}
    lease["spec"] = {"renewTime": "2020-01-01T00:00:00.000000Z", "leaseDurationSeconds": 15}
    cluster.create(lease, namespace="kube-node-lease")


@pytest.mark.kube32(clock="virtual")
def test_node_of_a_script_gets_no_warning(kube32: Kube32) -> None:
    register_node(kube32)
    assert fake(kube32, "node/desk", condition("Ready", "False")) == ([], True)


@pytest.mark.parametrize("profile", PROFILES)
def test_node_of_a_kubelet_process_gets_the_warning_until_it_has_failed(profile: str) -> None:
    with Cluster(clock="virtual", profile=profile) as cluster:
        register_node(cluster, providerID="kube32-sim://esp32/desk")
        assert len(fake(cluster, "node/desk", condition("Ready", "False"))[0]) == 1
        cluster.advance("2m")
        assert fake(cluster, "node/desk", condition("Ready", "False"))[0] == []


@pytest.mark.kube32(clock="virtual", controllers="*,-node-lifecycle")
def test_without_a_node_controller_only_a_local_kubelet_is_known_to_report(kube32: Kube32) -> None:
    register_node(kube32, providerID="kube32-sim://esp32/desk")
    assert fake(kube32, "node/desk", condition("Ready", "False")) == ([], True)
    assert len(fake(kube32, f"node/{BOARD}", condition("Ready", "False"))[0]) == 1


@pytest.mark.kube32(clock="virtual")
@pytest.mark.parametrize(
    ("board", "kind", "status"),
    [("esp32", "Ready", "False"), ("esp32", "MemoryPressure", "True"), ("linux", "DiskPressure", "True")],
)
def test_only_a_node_that_its_kubelet_may_take_back_gets_no_warning(
    kube32: Kube32, board: str, kind: str, status: str
) -> None:
    simulated = {"sim.kube32.io/runs-as": board}
    imported = {**simulated, "sim.kube32.io/taken-over": "running"}
    kube32.create(objects.with_metadata(objects.manifest("Node", "simulated"), annotations=simulated))
    kube32.create(objects.with_metadata(objects.manifest("Node", "imported"), annotations=imported))
    kube32.advance("1s")
    assert fake(kube32, "node/imported", condition(kind, status))[0] == []
    assert len(fake(kube32, "node/simulated", condition(kind, status))[0]) == 1


@pytest.mark.parametrize(
    ("board", "remedy"), [("esp32", "use up the board's memory with pods"), ("linux", '"memory-pressure")')]
)
def test_remedy_for_memory_pressure_fits_the_node(board: str, remedy: str) -> None:
    with Cluster(clock="virtual", nodes=0) as cluster:
        cluster.create(
            objects.with_metadata(objects.manifest("Node", "n"), annotations={"sim.kube32.io/runs-as": board})
        )
        cluster.advance("1s")
        (warning,), _ = fake(cluster, "node/n", condition("MemoryPressure", "True"))
    assert remedy in warning
