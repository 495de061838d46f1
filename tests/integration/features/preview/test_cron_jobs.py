"""Test that a preview tries one run of each new or changed CronJob."""

import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.engine import Engine
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import machine, named, preview, quota, requesting, status_of
from tests.support.objects import container, named_pod, pod_template

MACHINE = machine("a")
WAITS = "would have to wait for other running Jobs"


def job_spec(cpu="1", pod_spec=(), **spec):
    template = pod_template("task", restartPolicy="Never", **{"containers": requesting(cpu), **dict(pod_spec)})
    template["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "3600"}
    return {"template": template, **spec}


def cron_job(name="backup", spec=None, **fields):
    fields = {"schedule": "0 * * * *", "jobTemplate": {"spec": spec or job_spec()}, **fields}
    return named("batch/v1", "CronJob", name, spec=fields)


def running(*command):
    return {"containers": [container(command=["sh", "-c", *command])]}


def test_cron_job_that_fits_no_node_is_a_no_with_the_reason(preview_files):
    result = preview_files([MACHINE], [cron_job(spec=job_spec("5"))])
    assert result.exit_code == 1
    [problem] = status_of(result)["problems"]
    assert problem.startswith("a run of CronJob/backup would fail: 0/1 nodes are available: 1 Insufficient cpu")
    assert "no room would be left" not in result.stderr


def test_cron_job_that_fits_is_a_yes_without_pods_or_warnings(preview_files):
    result = preview_files([MACHINE], [cron_job()])
    assert result.exit_code == 0
    assert status_of(result) == {"placements": [], "cronJobs": ["default/backup"]}


def test_table_names_a_cron_job_that_would_run(preview_files):
    result = preview_files([MACHINE], [cron_job()], output="table")
    assert result.stdout == "CronJob/backup: a run would be placed and start\n"


@pytest.mark.parametrize(
    ("existing", "spec", "reason"),
    [
        pytest.param([], job_spec("3", parallelism=2, completions=2), "Insufficient cpu", id="parallelism"),
        pytest.param([quota(pods="0")], job_spec(), "exceeded quota", id="quota of pods"),
        pytest.param([quota(**{"count/jobs.batch": "0"})], job_spec(), "exceeded quota", id="quota of Jobs"),
        pytest.param([], job_spec(pod_spec=running("exit 3"), backoffLimit=0), "exit", id="script"),
        pytest.param([], job_spec(activeDeadlineSeconds=60), "activeDeadlineSeconds of 60", id="deadline"),
    ],
)
def test_run_is_judged_as_a_job_would_be(failing_preview, existing, spec, reason):
    if "command" in spec["template"]["spec"]["containers"][0]:
        spec = {**spec, "template": {"spec": spec["template"]["spec"]}}  # Let the script decide when the pod ends.
    stderr = failing_preview([MACHINE, *existing], [cron_job(spec=spec)])
    assert "a run of CronJob/backup would fail" in stderr
    assert reason in stderr


def test_suspended_cron_job_is_not_run(passing_preview):
    stderr = passing_preview([MACHINE], [cron_job(spec=job_spec("5"), suspend=True)])
    assert "CronJob/backup: creates no pods: spec.suspend is true" in stderr


def test_unchanged_cron_job_only_gets_a_warning_about_its_room(passing_preview):
    unchanged = cron_job(spec=job_spec("3"))
    stderr = passing_preview([MACHINE, unchanged], [unchanged, named_pod("p", containers=requesting("2"))])
    assert "no room would be left for the next run of a CronJob: default/backup" in stderr


def test_changed_cron_job_is_run(failing_preview):
    stderr = failing_preview([MACHINE, cron_job()], [cron_job(spec=job_spec("5"))])
    assert "a run of CronJob/backup would fail: 0/1 nodes are available: 1 Insufficient cpu" in stderr


def test_run_comes_after_the_other_manifests_and_leaves_their_placements_alone(preview_files):
    pod = named_pod("p", containers=requesting("2"))
    result = preview_files([MACHINE], [cron_job(spec=job_spec("3")), pod])
    assert result.exit_code == 1
    assert status_of(result)["placements"] == status_of(preview_files([MACHINE], [pod]))["placements"]


def test_each_cron_job_is_tried_alone(passing_preview):
    assert WAITS not in passing_preview([MACHINE], [cron_job(name, job_spec("3")) for name in ("first", "second")])


def test_job_of_the_same_name_that_is_in_the_way_gives_only_a_warning(passing_preview):
    job = named("batch/v1", "Job", "backup", spec=job_spec("3"))
    assert f"a run of CronJob/backup {WAITS}" in passing_preview([MACHINE], [job, cron_job(spec=job_spec("3"))])


def test_running_job_does_not_excuse_a_run_that_would_never_fit(failing_preview):
    job = named("batch/v1", "Job", "other", spec=job_spec("3"))
    assert WAITS not in failing_preview([MACHINE], [job, cron_job(spec=job_spec("5"))])


@pytest.mark.parametrize("question", [("--nodes-needed",), ("--survive", "node")], ids=lambda item: item[0])
def test_capacity_questions_skip_cron_jobs(passing_preview, question):
    stderr = passing_preview([MACHINE, machine("b")], [cron_job(spec=job_spec("500"))], *question)
    assert "a run of" not in stderr


def on_boards(requests, **container_fields):
    main = container(image="wasm://embedded/echo", resources={"requests": requests}, **container_fields)
    return job_spec(pod_spec={"containers": [main]})


@pytest.fixture
def boards(tmp_path, run_cli):
    """Yield a simulator with one board, and a function that previews manifests on it."""
    with Cluster(firmware="0.2", nodes="generic=1", clock="virtual") as cluster:

        def run(*manifests):
            return run_cli("preview", "--server", cluster.url, "-f", write_export(tmp_path / "app.json", manifests))

        yield cluster, run


@pytest.mark.parametrize("requests", [{"memory": "900Ki"}, {"memory": "16Ki", "esp32.io/gpio-4": "1"}], ids=str)
def test_own_active_run_is_not_in_the_way_but_that_of_another_cron_job_is(boards, requests):
    cluster, run = boards
    cluster.apply(cron_job(spec=on_boards(requests)))
    cluster.advance("65m")
    assert [pod["status"]["phase"] for pod in cluster.list("pods")] == ["Running"]

    changed = run(cron_job(spec=on_boards(requests), schedule="5 * * * *"))
    assert changed.exit_code == 0, changed.stderr
    assert WAITS not in changed.stderr
    rival = run(cron_job("rival", on_boards(requests)))
    assert rival.exit_code == 0, rival.stderr
    assert WAITS in rival.stderr


def test_run_needs_the_config_map_that_its_pods_read(boards):
    cluster, run = boards
    reader = cron_job(spec=on_boards({"memory": "16Ki"}, envFrom=[{"configMapRef": {"name": "settings"}}]))
    assert run(reader).exit_code == 1
    cluster.apply(named("v1", "ConfigMap", "settings"))
    assert run(reader).exit_code == 0


def test_cron_job_is_not_run_where_none_runs(passing_preview):
    stderr = passing_preview([MACHINE], [cron_job(spec=job_spec("5"))], "--profile", "kube32")
    assert "CronJobs are skipped" in stderr


@pytest.mark.parametrize(("memory", "problems"), [("16Ki", 0), ("1Gi", 1)])
async def test_dashboard_gets_the_same_answer(memory, problems):
    async with Engine(firmware="0.2", clock="virtual") as cluster:
        status = await preview(cluster, objects=[cron_job(spec=on_boards({"memory": memory}))])
    assert len(status.get("problems", ())) == problems
