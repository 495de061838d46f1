"""Test what a preview predicts about admission, hooks and other workloads, and what it admits not to know."""

import asyncio
import json

import pytest

from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.client import DEPLOYMENTS, JOBS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.cluster_copy import running as simulator
from kube32_sim.features.preview.cluster_copy.opening import open_copy
from kube32_sim.features.preview.questions.prediction import predict
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.exports import job, pod_denying_policy, updated, webhook
from tests.integration.features.preview.helpers import (
    NODES,
    autoscaler,
    bin_packing_config,
    machine,
    names_of,
    nodes_of,
    preview,
    quota,
    requesting,
    status_of,
    to_manifests,
    web,
)
from tests.support import objects
from tests.support.objects import named_pod


def test_admission_policy_of_the_cluster_denies_pods(preview_files):
    result = preview_files([*NODES, *pod_denying_policy()], [web(2)])
    assert result.exit_code == 1
    assert nodes_of(status_of(result)) == [None, None]
    assert "denied request: no" in status_of(result)["placements"][0]["message"]
    assert preview_files([*NODES, *pod_denying_policy()], [objects.pod_manifest()]).exit_code == 1


@pytest.mark.parametrize("manifest", [web(1), objects.pod_manifest()])
async def test_matching_webhook_is_named_and_never_called(manifest):
    connections = []
    server = await asyncio.start_server(lambda reader, writer: connections.append(writer.close()), "127.0.0.1", 0)
    url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
    injector = webhook("inject", kind="Mutating", clientConfig={"url": url})
    resource = Resource("admissionregistration.k8s.io", "v1", "mutatingwebhookconfigurations")
    async with server, Engine(profile="kubernetes", clock="virtual") as cluster:
        await cluster.client.create(resource, "", injector)
        await cluster.settle()
        status = await preview(cluster, objects=[manifest])
    assert nodes_of(status) == ["linux-0"]
    assert connections == []
    (warning,) = status["warnings"]
    assert '"inject.example.com" was not called' in warning
    assert f"{manifest['kind']}/{manifest['metadata']['name']}" in warning


def test_custom_resource_with_a_pod_template_is_named(passing_preview):
    rollout = {**web(3), "apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout"}
    assert "Rollout/web: its controller is not simulated" in passing_preview(NODES, [rollout])


def test_missing_config_map_fails_only_if_config_maps_are_known(preview_files):
    app = web(1, containers=[objects.container(envFrom=[{"configMapRef": {"name": "settings"}}])])
    result = preview_files(NODES, [app])
    assert result.exit_code == 0
    assert 'ConfigMap "settings" was not found' in result.stderr
    result = preview_files([*NODES, objects.manifest("ConfigMap", "other")], [app])
    assert result.exit_code == 1
    assert 'configmap "settings" not found' in status_of(result)["placements"][0]["note"]


def test_pending_pod_of_another_workload_takes_its_room_first(preview_files):
    pending = named_pod("earlier", containers=requesting("3"))
    result = preview_files([machine("a"), pending], [objects.pod_manifest(containers=requesting("3"))])
    assert result.exit_code == 1
    assert nodes_of(status_of(result)) == [None]
    assert "default/earlier" in result.stderr


async def test_running_job_keeps_its_resources():
    async with Engine(profile="kubernetes", nodes=1, clock="virtual") as cluster:
        await cluster.client.create(JOBS, "default", job("train", containers=requesting("3")))
        await cluster.settle()
        status = await preview(cluster, objects=[web(2, containers=requesting("600m"))])
    assert nodes_of(status) == ["linux-0", None]


def test_new_job_keeps_its_resources(preview_files):
    result = preview_files([machine("a")], [job(name, containers=requesting("3")) for name in ("one", "two")])
    assert result.exit_code == 1
    assert nodes_of(status_of(result)) == ["a", None]


def test_hooks_run_in_their_phases(preview_files):
    events = ("post-install", "test", "pre-upgrade", "pre-install", "pre-delete")
    hooks = [job(event, hook=event, containers=requesting("3")) for event in events]
    for obj in (objects.config_map_manifest(), named_pod("argo", restartPolicy="Never")):
        hooks.append(updated(obj, "metadata", annotations={"argocd.argoproj.io/hook": "PreSync"}))
    result = preview_files([machine("a")], [*hooks, web(1)])
    assert result.exit_code == 0
    assert names_of(status_of(result)) == ["argo", "pre-install-0", "web-0", "post-install-0"]


def test_hook_that_cannot_run_ends_the_release(preview_files):
    result = preview_files([machine("a")], [job("big", "pre-install", containers=requesting("5")), web(1)])
    assert result.exit_code == 1
    assert names_of(status_of(result)) == ["big-0"]
    assert "the hook Job/big would not complete" in result.stderr


def test_pod_that_its_kubelet_rejects_is_not_replaced_forever(preview_files):
    result = preview_files(NODES, [web(1, nodeName="a", containers=requesting("5"))])
    assert result.exit_code == 1
    assert "OutOfcpu" in status_of(result)["placements"][0]["note"]


def test_simulation_that_does_not_settle_says_so(failing_preview, monkeypatch):
    monkeypatch.setattr(simulator, "SETTLE_LIMIT", 25.0)
    crashing = web(1)
    crashing["spec"]["template"]["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "5"}
    err = failing_preview(NODES, [crashing])
    assert "did not settle" in err
    assert "the change would not finish" in err


@pytest.mark.parametrize(("was_applied", "nodes"), [(True, ["linux-0"]), (False, [])])
async def test_field_is_removed_only_if_it_was_applied_before(was_applied, nodes):
    old = web(1, nodeSelector={"kubernetes.io/os": "linux"})
    if was_applied:
        old["metadata"]["annotations"] = {LAST_APPLIED: json.dumps(old)}
    async with Engine(profile="kubernetes", nodes=1, clock="virtual") as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", old)
        await cluster.advance(5)
        assert nodes_of(await preview(cluster, objects=[web(1)])) == nodes


@pytest.mark.parametrize(
    ("options", "node"),
    [(["6"], "esp32-node-0"), (["linux=1"], "linux-0"), (["1", "--profile", "kubernetes"], "linux-0")],
)
def test_nodes_option_accepts_counts(tmp_path, run_cli, options, node):
    (tmp_path / "app.json").write_text(json.dumps(web(1)))
    result = run_cli("preview", "-f", tmp_path / "app.json", "--nodes", *options)
    assert result.exit_code == 0
    assert result.stdout.splitlines()[1].split()[1].startswith(node)


def test_list_of_operations_points_to_the_operations_option(tmp_path, run_cli):
    (tmp_path / "ops.json").write_text('[["pending"]]')
    result = run_cli("preview", "-f", tmp_path / "ops.json", "--nodes", "1")
    assert result.exit_code == 1
    assert "--operations" in result.stderr


def test_scheduler_config_changes_the_placement(preview_files, tmp_path):
    (tmp_path / "config.json").write_text(json.dumps(bin_packing_config()))
    app = web(2, containers=requesting("1"))
    assert nodes_of(status_of(preview_files(NODES, [app]))) == ["a", "b"]
    result = preview_files(NODES, [app], "--scheduler-config", str(tmp_path / "config.json"))
    assert nodes_of(status_of(result)) == ["a", "a"]


def test_controller_that_is_denied_another_object_fails_the_preview(failing_preview):
    assert "exceeded quota" in failing_preview([*NODES, quota(**{"count/replicasets.apps": "0"})], [web(1)])


def test_node_under_pressure_keeps_its_taint(preview_files):
    node = machine("a", taints=[{"key": "node.kubernetes.io/disk-pressure", "effect": "NoSchedule"}])
    node["status"]["conditions"] = [{"type": "Ready", "status": "True"}, {"type": "DiskPressure", "status": "True"}]
    tolerant = objects.pod_manifest(tolerations=[{"operator": "Exists"}])
    assert nodes_of(status_of(preview_files([node], [tolerant, web(1)]))) == ["a", None]


@pytest.mark.parametrize(("pods", "is_delayed", "exit_code"), [("5", True, 1), ("20", False, 0)])
def test_rollout_that_a_quota_stalls_fails(preview_files, pods, is_delayed, exit_code):
    result = preview_files([*NODES, quota(pods=pods), web(5)], [web(5, containers=requesting("500m"))])
    assert result.exit_code == exit_code
    assert ("Deployment/web exceeds a quota until other pods are gone" in result.stderr) == is_delayed


def test_rollout_whose_old_pods_compete_for_the_quota_fails(failing_preview):
    err = failing_preview([*NODES, quota(pods="5"), web(2)], [web(5, containers=requesting("500m"))])
    assert "which may use up the quota" in err


async def predict_last(*changes):
    """Apply changes in turn to two machines with four CPUs each, and return the problems of the last."""
    async with open_copy(ClusterState(NODES, []), "kubernetes", PreviewControlPlane) as running:
        for change in changes:
            prediction = await predict(running, to_manifests(change))
    return "; ".join(prediction.list_problems())


async def test_rollback_whose_old_pods_compete_for_the_nodes_fails():
    small = requesting("800m")
    problems = await predict_last(
        web(1, containers=small), web(3, containers=requesting("2")), web(5, containers=small)
    )
    assert "which may use up the room on the nodes" in problems


async def test_recreating_and_scaling_an_unfinished_rollout_is_stuck():
    fixed = updated(web(1, containers=requesting("500m")), "spec", strategy={"type": "Recreate"})
    problems = await predict_last(web(2), web(2, containers=requesting("50")), fixed)
    assert "the rollout of Deployment/web would be stuck" in problems


def test_pod_that_its_owner_would_delete_is_named(passing_preview):
    pod = updated(named_pod("extra"), "metadata", labels={"app": "web"})
    replica_set = {**web(0), "kind": "ReplicaSet"}
    assert "Pod/extra: creates no pods: a controller deletes it" in passing_preview(NODES, [replica_set, pod])


def test_idle_autoscaler_restores_its_minimum(preview_files):
    idle = {**autoscaler(3, 3), "status": {"desiredReplicas": 3}}
    assert preview_files([*NODES, web(3), idle], [web(1, containers=requesting("3"))]).exit_code == 1


def test_job_keeps_running_past_its_deadline(preview_files):
    brief = updated(job("brief", containers=requesting("3")), "spec", activeDeadlineSeconds=5)
    result = preview_files([machine("a")], [brief, web(1, containers=requesting("3"))])
    assert nodes_of(status_of(result)) == ["a", None]


def test_template_of_a_paused_deployment_is_reported_as_untried(passing_preview):
    paused = updated(web(1, containers=requesting("50")), "spec", paused=True)
    assert "a new one is not tried" in passing_preview([*NODES, web(1)], [paused])


def test_pod_with_an_invalid_image_name_does_not_start(preview_files):
    pod = named_pod("p", containers=[objects.container(image="Registry App")])
    assert "InvalidImageName" in status_of(preview_files(NODES, [pod]))["placements"][0]["note"]


def test_quota_that_a_manifest_raises_only_delays_the_waiting_pods(passing_preview):
    assert "exceeds a quota" in passing_preview([*NODES, quota(pods="1"), web(3)], [quota(pods="9")])
