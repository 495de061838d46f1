"""Test that a preview reports containers that start and then fail."""

import pytest

from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.kubelet.node import addresses
from tests.integration.features.preview.exports import job, shell, updated, write_export
from tests.integration.features.preview.helpers import machine, named, nodes_of, status_of, web
from tests.support import objects
from tests.support.objects import named_pod

MACHINES = [machine("a")]


def behavior(*runs):
    return named("sim.kube32.io/v1alpha1", "ContainerBehavior", "b", spec={"runs": runs})


@pytest.mark.parametrize("restart_policy", ["Never", "OnFailure"])
def test_failing_hook_ends_the_release(preview_files, restart_policy):
    hook = job("migrate", "pre-install", containers=shell("exit $((1 + 2))"), restartPolicy=restart_policy)
    result = preview_files(MACHINES, [hook, web(1)])
    assert result.exit_code == 1
    assert nodes_of(status_of(result)) == ["a"]
    assert 'Job/migrate: container "c" would exit with code 3' in result.stderr


@pytest.mark.parametrize("script", ["echo done", "/app/migrate || exit 1"])
def test_hook_that_succeeds_or_needs_its_image_is_not_reported(passing_preview, script):
    assert "Warning" not in passing_preview(MACHINES, [job("migrate", "pre-install", containers=shell(script)), web(1)])


def test_hook_that_succeeds_on_a_retry_is_not_reported(preview_files):
    flaky = behavior({"exitCode": 1}, {"exitCode": 0})
    assert preview_files([*MACHINES, flaky], [job("migrate", "pre-install", containers=shell("true"))]).exit_code == 0


@pytest.mark.parametrize("restart_policy", ["Never", "OnFailure"])
@pytest.mark.parametrize("limit", [6, 1000])
def test_job_whose_every_attempt_fails_is_a_no(failing_preview, restart_policy, limit):
    migrate = job("migrate", containers=shell("sleep 200; false"), restartPolicy=restart_policy)
    err = failing_preview(MACHINES, [updated(migrate, "spec", backoffLimit=limit)])
    assert 'Job/migrate: container "c" would exit with code 1' in err
    assert "no retry would save the Job" in err


@pytest.mark.parametrize("nodes", ["linux=1", "esp32=1"])
@pytest.mark.parametrize(("limit", "exit_code"), [(5, 1), (6, 0)])
def test_job_needs_a_backoff_limit_that_allows_its_successful_attempt(run_cli, tmp_path, nodes, limit, exit_code):
    flaky = behavior(*[{"exitCode": 1}] * 6, {"exitCode": 0})
    app = write_export(tmp_path / "app.json", [flaky, updated(job("migrate"), "spec", backoffLimit=limit)])
    result = run_cli("preview", "--nodes", nodes, "-f", app)
    assert result.exit_code == exit_code
    assert 'Job/migrate: container "c" would exit with code 1' in result.stderr


def test_job_whose_script_succeeds_after_a_restart_is_a_yes(passing_preview):
    mount = {"name": "state", "mountPath": "/state"}
    containers = shell("test -e /state/tried || { touch /state/tried; exit 1; }", volumeMounts=[mount])
    volumes = [{"name": "state", "emptyDir": {}}]
    passing_preview(MACHINES, [job("migrate", containers=containers, volumes=volumes, restartPolicy="OnFailure")])


def test_job_may_call_a_service_of_the_manifests(passing_preview):
    service = named("v1", "Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]})
    passing_preview(MACHINES, [web(1), service, job("check", containers=shell("wget -q -O- http://web"))])


def test_equal_standalone_pods_share_one_run_and_its_result(failing_preview, monkeypatch):
    watched = []
    trial = ClusterCopy.trial

    def record_trial(cluster, **options):
        watched.extend(options.get("watched_pods", ()))
        return trial(cluster, **options)

    monkeypatch.setattr(ClusterCopy, "trial", record_trial)
    err = failing_preview(
        MACHINES, [named_pod("ok"), named_pod("a", containers=BRIEF), named_pod("b", containers=BRIEF)]
    )
    assert watched == ["default/ok", "default/a"]
    assert 'Pod/a: container "c" would exit' in err
    assert 'Pod/b: container "c" would exit' in err
    assert "Pod/ok" not in err


def test_preview_does_not_wait_for_pods_that_get_no_address(failing_preview, monkeypatch):
    attempts = []
    monkeypatch.setattr(addresses, "allocate_pod_ip", lambda *arguments: attempts.append(arguments) or "")
    assert "would not pass kubelet admission or not start" in failing_preview(MACHINES, [named_pod("p")])
    assert 0 < len(attempts) < 10  # Ten minutes would take 60.


NEVER_READY = shell("sleep infinity", readinessProbe={"exec": {"command": ["false"]}})
ENDLESS = [objects.container(name="wait", command=["sleep", "infinity"])]
INIT_HANGS = 'init container "wait" would still be running'
BRIEF = [objects.container(command=["sleep", "1"])]
FAILURES = {
    "late crash": (web(2, containers=shell("sleep 40; exit 2")), "would exit with code 2 and keep restarting"),
    "crash": (named_pod("p", containers=shell("exit 2")), "would exit with code 2 and keep restarting"),
    "clean exit": (named_pod("p", containers=BRIEF), "would exit with code 0 and keep restarting"),
    "probe": (web(1, containers=NEVER_READY), "Readiness probe failed"),
    "hook": (job("migrate", "pre-install", containers=shell("sleep infinity")), "would still be running after 10m"),
    "init": (named_pod("p", initContainers=ENDLESS), INIT_HANGS),
    "init without restarts": (named_pod("p", initContainers=ENDLESS, restartPolicy="Never"), INIT_HANGS),
}


@pytest.mark.parametrize(("manifest", "message"), FAILURES.values(), ids=FAILURES)
def test_container_that_crashes_or_hangs_fails_the_preview(failing_preview, manifest, message):
    assert message in failing_preview(MACHINES, [manifest])


@pytest.mark.parametrize(
    "spec",
    [*({"runs": [{"duration": time, "exitCode": 1}]} for time in ("1s", "60s")), {"imagePull": {"error": "not found"}}],
)
def test_failing_behavior_does_not_keep_the_simulation_busy(failing_preview, spec):
    assert "did not settle" not in failing_preview([*MACHINES, behavior() | {"spec": spec}], [web(1)])


def test_unchanged_pod_that_is_not_ready_is_warned_about(passing_preview):
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "False"}]}
    err = passing_preview([*MACHINES, {**named_pod("p", nodeName="a"), "status": status}], [named_pod("p")])
    assert "Pod/p keeps pods that are not ready" in err


def fleet_with_a_failing_batch(match):
    machines = [machine(f"n{index:02}", {"batch": "old" if index == 39 else "new"}) for index in range(40)]
    spec = {"match": match, "runs": [{"exitCode": 1}]}
    return [*machines, named("sim.kube32.io/v1alpha1", "ContainerBehavior", "b", spec=spec)]


@pytest.mark.parametrize("match", [{"node": "*39"}, {"nodeSelector": "batch=old"}], ids=str)
def test_daemon_set_that_fails_on_the_last_of_many_nodes_is_reported(preview_files, match):
    agent = objects.with_kind("DaemonSet", objects.workload("agent"))
    result = preview_files(fleet_with_a_failing_batch(match), [agent])
    assert result.exit_code == 1
    assert "1 of 40 pods would not" in result.stderr


def test_script_that_fails_on_the_last_of_many_nodes_is_reported(preview_files):
    *machines, failing = fleet_with_a_failing_batch({"node": "*39"})
    failing["spec"] |= {"runs": [], "script": "sleep 20; exit 1"}
    result = preview_files([*machines, failing], [objects.with_kind("DaemonSet", objects.workload("agent"))])
    assert result.exit_code == 1
    assert 'DaemonSet/agent: container "c" would exit with code 1 and keep restarting (in agent-' in result.stderr


def test_how_many_says_that_it_does_not_check_behaviors_that_select_nodes(preview_files):
    result = preview_files(fleet_with_a_failing_batch({"node": "*39"}), [web(1)], "--how-many")
    assert "the ContainerBehaviors that select nodes" in result.stderr
