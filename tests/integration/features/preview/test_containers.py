"""Test that a preview reports containers that start and then fail."""

import pytest

from tests.integration.features.preview.helpers import machine, nodes_of, status_of, web
from tests.support import objects
from tests.support.objects import named_pod

MACHINES = [machine("a")]


def running(script, **fields):
    return [objects.container(name="main", command=["sh", "-c", script], **fields)]


def job(script, hook="", restart_policy="Never"):
    template = objects.pod_template("migrate", restartPolicy=restart_policy, containers=running(script))
    obj = objects.with_kind("Job", objects.job("migrate", template))
    obj["metadata"]["annotations"] = {"helm.sh/hook": hook} if hook else {}
    return obj


def behavior(*runs):
    metadata = {"name": "b"}
    return {
        "apiVersion": "sim.kube32.io/v1alpha1",
        "kind": "ContainerBehavior",
        "metadata": metadata,
        "spec": {"runs": runs},
    }


@pytest.mark.parametrize("restart_policy", ["Never", "OnFailure"])
def test_failing_hook_ends_the_release(preview_files, restart_policy):
    result = preview_files(MACHINES, [job("exit $((1 + 2))", "pre-install", restart_policy), web(1)])
    assert result.exit_code == 1
    assert nodes_of(status_of(result)) == ["a"]
    assert 'Job/migrate: container "main" would exit with code 3' in result.stderr


@pytest.mark.parametrize("script", ["echo done", "/app/migrate || exit 1"])
def test_hook_that_succeeds_or_needs_its_image_is_not_reported(preview_files, script):
    result = preview_files(MACHINES, [job(script, "pre-install"), web(1)])
    assert result.exit_code == 0
    assert "Warning" not in result.stderr


def test_hook_that_succeeds_on_a_retry_is_not_reported(preview_files):
    flaky = behavior({"exitCode": 1}, {"exitCode": 0})
    assert preview_files([*MACHINES, flaky], [job("true", "pre-install")]).exit_code == 0


def test_failing_job_is_warned_about(preview_files):
    result = preview_files(MACHINES, [job("sleep 200; false")])
    assert result.exit_code == 0
    assert 'Warning: Job/migrate: container "main" would exit with code 1' in result.stderr


@pytest.mark.parametrize(
    "manifest", [web(2, containers=running("sleep 40; exit 2")), named_pod("p", containers=running("exit 2"))]
)
def test_crashing_script_fails(preview_files, manifest):
    result = preview_files(MACHINES, [manifest])
    assert result.exit_code == 1
    assert "would exit with code 2 and keep restarting" in result.stderr


@pytest.mark.parametrize("duration", ["1s", "60s"])
def test_crashing_container_behavior_fails(preview_files, duration):
    result = preview_files([*MACHINES, behavior({"duration": duration, "exitCode": 1})], [web(1)])
    assert result.exit_code == 1
    assert "did not settle" not in result.stderr


def test_failing_readiness_probe_fails(preview_files):
    containers = running("sleep infinity", readinessProbe={"exec": {"command": ["false"]}})
    result = preview_files(MACHINES, [web(1, containers=containers)])
    assert result.exit_code == 1
    assert "Readiness probe failed" in result.stderr


def test_hook_that_never_ends_fails(preview_files):
    result = preview_files(MACHINES, [job("sleep infinity", "pre-install")])
    assert result.exit_code == 1
    assert "would still be running after 10m" in result.stderr


def test_failing_pull_does_not_keep_the_simulation_busy(preview_files):
    missing = {**behavior(), "spec": {"imagePull": {"error": "not found"}}}
    result = preview_files([*MACHINES, missing], [web(1)])
    assert result.exit_code == 1
    assert "did not settle" not in result.stderr


def test_unchanged_pod_that_is_not_ready_is_warned_about(preview_files):
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "False"}]}
    err = preview_files([*MACHINES, {**named_pod("p", nodeName="a"), "status": status}], [named_pod("p")]).stderr
    assert "Pod/p keeps pods that are not ready" in err


def test_container_that_keeps_exiting_with_0_fails(preview_files):
    pod = named_pod("p", containers=[objects.container(command=["sleep", "1"])])
    result = preview_files(MACHINES, [pod])
    assert result.exit_code == 1
    assert "would exit with code 0 and keep restarting" in result.stderr


@pytest.mark.parametrize("policy", ["Always", "Never"])
def test_init_container_that_never_ends_fails(preview_files, policy):
    waiting = objects.container(name="wait", command=["sleep", "infinity"])
    result = preview_files(MACHINES, [named_pod("p", initContainers=[waiting], restartPolicy=policy)])
    assert result.exit_code == 1
    assert 'init container "wait" would still be running' in result.stderr
