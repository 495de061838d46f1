"""Test that a preview runs each new Job to its end."""

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.exports import job, service, shell, updated, write_export
from tests.integration.features.preview.helpers import machine, named, quota, requesting, web
from tests.support import objects

MACHINES = [machine("a")]
TOO_LATE = "Job/task: it would not finish within its activeDeadlineSeconds of 50"


def task(script, hook="", **spec):
    return updated(job("task", hook, containers=shell(script)), "spec", **spec)


def claiming(resource, count):
    return [objects.container(resources={"limits": {"memory": "8Ki", f"esp32.io/{resource}": str(count)}})]


@pytest.mark.parametrize(
    ("pins", "completions", "ending"), [(16, 3, "Failed"), (16, 1, "Complete"), (1, 3, "Complete")]
)
def test_later_pods_of_a_job_need_their_pins_too(run_cli, tmp_path, pins, completions, ending):
    scan = updated(job("scan", containers=claiming("i2c-bus-0", 1)), "spec", completions=completions)
    manifests = [web(1, containers=claiming("gpio", pins)), scan]
    with Cluster(clock="virtual", nodes="generic=1,esp32-c3=1") as cluster:
        cluster.advance(10)
        result = run_cli("preview", "--server", cluster.url, "-f", write_export(tmp_path / "app.json", manifests))
        cluster.apply(manifests)
        cluster.advance(120)
        assert cluster.get("job/scan")["status"]["conditions"][-1]["type"] == ending
    assert result.exit_code == (ending == "Failed"), result.stderr
    assert ("Job/scan: it would fail with BackoffLimitExceeded: pod scan-" in result.stderr) == (ending == "Failed")


@pytest.mark.parametrize(
    "manifest",
    [
        task("sleep 60", activeDeadlineSeconds=50),
        task("sleep 20", activeDeadlineSeconds=50, completions=3),
        task("sleep 60", "pre-install", activeDeadlineSeconds=50),
    ],
    ids=["one pod", "later pods", "hook"],
)
def test_job_whose_script_exceeds_its_deadline_is_a_no(failing_preview, manifest):
    assert TOO_LATE in failing_preview(MACHINES, [manifest])


@pytest.mark.parametrize("hook", ["", "pre-install"])
@pytest.mark.parametrize("script", ["sleep 45", "/app/migrate"])
def test_job_that_meets_its_deadline_is_a_yes(passing_preview, script, hook):
    assert "Warning" not in passing_preview(MACHINES, [task(script, hook, activeDeadlineSeconds=50)])


@pytest.mark.parametrize(("duration", "exit_code"), [("60s", 1), ("40s", 0)])
def test_behavior_counts_against_the_deadline(preview_files, duration, exit_code):
    slow = named("sim.kube32.io/v1alpha1", "ContainerBehavior", "slow", spec={"runs": [{"duration": duration}]})
    result = preview_files(MACHINES, [slow, updated(job("task"), "spec", activeDeadlineSeconds=50)])
    assert result.exit_code == exit_code
    assert (TOO_LATE in result.stderr) == bool(exit_code)


@pytest.mark.parametrize(("seconds", "exit_code"), [(60, 1), (40, 0)])
def test_deadline_of_the_pods_counts_too(preview_files, seconds, exit_code):
    manifest = job("task", containers=shell(f"sleep {seconds}"), activeDeadlineSeconds=50)
    assert preview_files(MACHINES, [updated(manifest, "spec", backoffLimit=1)]).exit_code == exit_code


def test_deadline_that_kube32_ignores_is_a_yes(run_cli, tmp_path):
    app = write_export(tmp_path / "app.json", [task("sleep 60", activeDeadlineSeconds=50)])
    assert run_cli("preview", "--nodes", "esp32=1", "-f", app).exit_code == 0


@pytest.mark.parametrize(("completions", "exit_code"), [(3, 1), (2, 0)])
def test_later_index_runs_its_script(preview_files, completions, exit_code):
    script = 'test "$JOB_COMPLETION_INDEX" != 2'
    result = preview_files(MACHINES, [task(script, completionMode="Indexed", completions=completions, backoffLimit=1)])
    assert result.exit_code == exit_code
    assert ("would fail on a: exit code 1" in result.stderr) == bool(exit_code)


def test_script_that_fails_late_is_a_no(failing_preview):
    assert "BackoffLimitExceeded" in failing_preview(MACHINES, [task("sleep 1000; false", backoffLimit=0)])


def test_job_that_outlasts_the_preview_gets_a_warning(passing_preview):
    assert "Job/task may still fail after the 2h" in passing_preview(MACHINES, [task("sleep 9000; false")])


@pytest.mark.parametrize(("completions", "is_cut_short"), [(30, True), (3, False)])
def test_job_with_too_many_pods_gets_a_warning(passing_preview, monkeypatch, completions, is_cut_short):
    monkeypatch.setattr("kube32_sim.features.preview.questions.apply.jobs.MAX_COMPLETIONS", 3)
    err = passing_preview(MACHINES, [task("sleep 4", completions=completions)])
    assert ("Job/task may still fail after the first 3 pods" in err) == is_cut_short


def test_job_with_a_long_init_container_is_a_yes(passing_preview):
    assert "Job/task" not in passing_preview(MACHINES, [job("task", initContainers=shell("sleep 900", name="fetch"))])


def test_job_whose_init_container_never_ends_is_a_no(failing_preview):
    waiter = job("task", initContainers=shell("while true; do sleep 60; done", name="wait"))
    assert 'init container "wait" would still be running after 2h' in failing_preview(MACHINES, [waiter])


@pytest.mark.parametrize("spec", [{}, {"activeDeadlineSeconds": 50}])
def test_job_that_waits_for_a_missing_service_is_a_no(preview_files, spec):
    waiter = task("until nc -z db 5432; do sleep 30; done", **spec)
    result = preview_files([*MACHINES, service("other")], [waiter])
    assert result.exit_code == 1
    assert "it needs db.default.svc.cluster.local" in result.stderr
    assert preview_files([*MACHINES, service("other")], [waiter, service("db")]).exit_code == 0


def test_long_job_that_does_without_a_missing_service_is_a_yes(passing_preview):
    manifest = task("nc -z metrics 80 || true; sleep 3000")
    assert "it needs" not in passing_preview([*MACHINES, service("other")], [manifest])


@pytest.mark.parametrize(("resource", "exit_code"), [("count/pods", 1), ("pods", 0)])
def test_later_pods_must_fit_a_quota_that_counts_finished_ones(preview_simulator, resource, exit_code):
    result = preview_simulator([quota(**{resource: "2"})], [task("sleep 5", completions=3)])
    assert result.exit_code == exit_code
    assert ("a later pod would not be created" in result.stderr) == bool(exit_code)


@pytest.mark.parametrize(
    ("rival", "text"),
    [
        (job("next", containers=requesting("3")), "Job/first may still fail after it has waited for Job/next"),
        (web(1, containers=requesting("3")), "Job/first: a later pod would not run"),
    ],
    ids=["Job", "Deployment"],
)
def test_later_pod_is_lost_only_if_its_room_is_taken_for_good(preview_files, rival, text):
    first = updated(job("first", containers=requesting("3")), "spec", completions=2)
    assert text in preview_files(MACHINES, [first, rival]).stderr
