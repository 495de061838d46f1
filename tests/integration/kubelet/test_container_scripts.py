"""Containers whose commands run in the sandboxed shell."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, PODS, Resource
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster

CONFIG_MAPS = Resource("", "v1", "configmaps")
JOBS = Resource("batch", "v1", "jobs")
SHARED: JsonObject = {"volumeMounts": [{"name": "shared", "mountPath": "/shared"}]}
VOLUMES = [{"name": "shared", "emptyDir": {}}]
NOT_RUN = [
    ["/app/server"],
    ["python", "app.py"],
    ["sh", "-c", "curl http://db"],
    ["sh", "-c", "cp /app/plugins/* /shared"],
]


@pytest.fixture
async def pods() -> AsyncIterator[PodCluster]:
    async with running_pod_cluster() as cluster:
        yield cluster


def script(text: str, name: str = "main", **fields: Any) -> JsonObject:
    return container(name, command=["sh", "-c", text], **fields)


async def read_log(pods: PodCluster, name: str = "main") -> str:
    pod = await pods.client.get(PODS, "default", "p")
    return pods.cluster.logs.get_tail(pod, name, 0).decode()


async def run_job(pods: PodCluster, main: JsonObject, seconds: float) -> JsonObject:
    """Return the status of a Job without retries after some time."""
    template = {"spec": {"restartPolicy": "Never", "containers": [main]}}
    await pods.client.create(
        JOBS, "default", {"metadata": {"name": "j"}, "spec": {"backoffLimit": 0, "template": template}}
    )
    await pods.advance(seconds)
    status: JsonObject = (await pods.client.get(JOBS, "default", "j"))["status"]
    return status


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_container_exits_with_the_code_of_its_script(profile: str) -> None:
    async with running_pod_cluster(profile) as pods:
        await pods.create(script("exit 3"), restartPolicy="Never")
        await pods.advance(1)
        assert await pods.get_state() == "Error:3"


async def test_job_fails_if_its_script_fails(pods: PodCluster) -> None:
    status = await run_job(pods, container(args=["sh", "-c", "exit 1"]), 5)
    assert (status.get("failed"), status.get("succeeded")) == (1, None)


async def test_script_sleeps_on_the_cluster_clock(pods: PodCluster) -> None:
    await pods.create(script("echo a; sleep 600; echo b"), restartPolicy="Never")
    await pods.advance(599)
    assert (await pods.get_state(), await read_log(pods)) == ("Running", "a\n")
    await pods.advance(1)
    assert (await pods.get_state(), await read_log(pods)) == ("Completed:0", "a\nb\n")


async def test_loop_logs_the_cluster_time_until_it_is_stopped(pods: PodCluster) -> None:
    await pods.create(script("while true; do date; sleep 5; done"))
    await pods.advance(10)
    assert (await read_log(pods)).splitlines() == [f"Thu Jan  1 00:00:{second:02} UTC 2026" for second in (0, 5, 10)]
    await pods.delete()
    assert not (await pods.client.list(PODS, "default")).items


@pytest.mark.parametrize(
    "fields",
    [
        {"command": ["sleep", "infinity"]},
        {"args": ["tail", "-f", "/dev/null"]},
        {"image": "registry.k8s.io/pause:3.10"},
    ],
)
async def test_idle_container_keeps_a_job_running(pods: PodCluster, fields: JsonObject) -> None:
    assert (await run_job(pods, container(**fields), 600)).get("active") == 1


async def test_script_reads_its_environment_and_a_config_map_that_changes(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"config": "one"}})
    main = script(
        "echo $MODE $config $KUBERNETES_SERVICE_PORT; cat /etc/app/config; sleep 90; cat /etc/app/config",
        env=[{"name": "MODE", "value": "fast"}],
        envFrom=[{"configMapRef": {"name": "app"}}],
        volumeMounts=[{"name": "app", "mountPath": "/etc/app"}],
    )
    await pods.create(main, volumes=[{"name": "app", "configMap": {"name": "app"}}], restartPolicy="Never")
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"config": "two"}})
    await pods.advance(90)
    assert await read_log(pods) == "fast one 443\nonetwo"


async def test_other_containers_read_what_an_init_container_wrote(pods: PodCluster) -> None:
    init = script("sleep 5; echo hello > /shared/file", "init", **SHARED)
    await pods.create(script("cat /shared/file", **SHARED), initContainers=[init], volumes=VOLUMES)
    await pods.advance(6)
    assert await read_log(pods) == "hello\n"


async def test_empty_dir_outlives_a_restart_but_other_files_do_not(pods: PodCluster) -> None:
    text = "test -f /tmp/ran && exit 2; test -f /shared/ran && exit 0; touch /tmp/ran /shared/ran; exit 1"
    await pods.create(script(text, **SHARED), volumes=VOLUMES, restartPolicy="OnFailure")
    await pods.advance(30)
    assert (await pods.get_state(), (await pods.get_container())["restartCount"]) == ("Completed:0", 1)


async def test_status_has_the_termination_message(pods: PodCluster) -> None:
    await pods.create(script("echo oops > /dev/termination-log; exit 1"), restartPolicy="Never")
    assert (await pods.get_container())["state"]["terminated"]["message"] == "oops\n"


@pytest.mark.sample(2)
@pytest.mark.parametrize("command", NOT_RUN)
async def test_command_that_needs_the_image_gets_the_defaults(pods: PodCluster, command: list[str]) -> None:
    await pods.create(container(command=command), initContainers=[container("init", command=command)])
    assert (await pods.get_state("init"), await pods.get_state(), await read_log(pods)) == (
        "Completed:0",
        "Running",
        "",
    )
    assert (await run_job(pods, container(command=command), 3)).get("succeeded") == 1


async def test_liveness_probe_restarts_the_container_when_its_file_is_removed(pods: PodCluster) -> None:
    probe = {"exec": {"command": ["cat", "/tmp/healthy"]}, "initialDelaySeconds": 5, "periodSeconds": 5}
    await pods.create(script("touch /tmp/healthy; sleep 30; rm -f /tmp/healthy; sleep 600", livenessProbe=probe))
    await pods.advance(35)
    assert (await pods.get_container())["restartCount"] == 0
    await pods.advance(30)
    assert (await pods.get_container())["restartCount"] == 1


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("text", "seconds", "state", "log"),
    [
        ("trap 'echo bye; sleep 5; exit 0' TERM; while true; do sleep 1; done", 5, "Completed:0", "bye\n"),
        ("trap 'echo no' SIGTERM; while true; do sleep 1; done", 30, "Error:137", "no\n"),
        ("trap '' TERM; sleep 600", 30, "Error:137", ""),
        ("trap : TERM INT; sleep infinity & wait", 0, "Error:143", ""),
        ("while true; do sleep 1; true; done", 0, "Error:143", ""),
    ],
)
async def test_trap_decides_how_a_deleted_pod_ends(
    pods: PodCluster, text: str, seconds: int, state: str, log: str
) -> None:
    await pods.create(script(text), metadata={"finalizers": ["example.com/keep"]})
    await pods.delete()
    if seconds:
        await pods.advance(seconds - 1)
        assert await pods.get_state() == "Running"
        await pods.advance(1)
    assert (await pods.get_state(), await read_log(pods)) == (state, log)


async def test_endless_script_keeps_its_job_running_after_it_is_limited(pods: PodCluster) -> None:
    assert (await run_job(pods, script("a=x; while true; do a=$a$a; done"), 60)).get("active") == 1


async def test_fork_continues_a_script_and_restores_its_files(pods: PodCluster) -> None:
    init = script("echo 7 > /shared/code", "init", **SHARED)
    main = script("echo a; echo b > /tmp/f; sleep 600; cat /tmp/f; exit `cat /shared/code`", **SHARED)
    await pods.create(main, initContainers=[init], volumes=VOLUMES, restartPolicy="Never")
    await pods.advance(400)
    async with pods.cluster.fork() as cluster:
        for side in (PodCluster(cluster), pods):
            await side.advance(199)
            assert await side.get_state() == "Running"
            await side.advance(1)
            assert (await side.get_state(), await read_log(side)) == ("Error:7", "a\nb\n")


async def test_fork_continues_an_endless_loop_in_step(pods: PodCluster) -> None:
    await pods.create(script("while true; do date; sleep 2; done"))
    await pods.advance(601)
    async with pods.cluster.fork() as cluster:
        await cluster.advance(10)
        await pods.advance(10)
        assert await read_log(PodCluster(cluster)) == await read_log(pods)


@pytest.mark.slow
@pytest.mark.parametrize("command", [["sleep", "60"], ["sh", "-c", "sleep 30; sleep 30; true"]])
async def test_script_ends_on_time_after_a_restart(tmp_path: Path, command: list[str]) -> None:
    store = f"sqlite:{tmp_path / 'cluster.db'}"
    async with running_pod_cluster(store=store) as pods:
        await pods.create(container(command=command), restartPolicy="Never")
        await pods.advance(40)
    async with running_pod_cluster(store=store) as pods:
        await pods.advance(19)
        assert await pods.get_state() == "Running"
        await pods.advance(1)
        assert await pods.get_state() == "Completed:0"


async def test_runs_with_the_same_seed_are_identical() -> None:
    results = []
    for _ in range(2):
        async with running_pod_cluster(seed=1) as pods:
            await pods.create(script("echo $RANDOM; mktemp; date; sleep 1; exit 1"), script("true", "other"))
            await pods.advance(60)
            results.append([await read_log(pods), *[(await pods.client.list(kind)).items for kind in (PODS, EVENTS)]])
    assert results[0] == results[1]


@pytest.mark.sample(2)
@pytest.mark.parametrize("command", NOT_RUN)
async def test_job_that_succeeds_without_running_its_command_causes_a_warning(
    pods: PodCluster, caplog: pytest.LogCaptureFixture, command: list[str]
) -> None:
    requests = pods.cluster.log_requests()
    await run_job(pods, container(command=command), 2)
    (warning,) = requests.pop_warnings()
    assert f'container "main" (image main:1, command `{" ".join(command)}`) succeeded by default, because' in warning
    assert caplog.messages.count(warning) == 1


async def test_memory_limits_that_a_real_node_would_enforce_cause_warnings(pods: PodCluster) -> None:
    requests = pods.cluster.log_requests()
    await pods.create(container(resources={"limits": {"memory": "64Mi"}}))
    await pods.create(container(resources={"limits": {"memory": "128"}}), name="tiny")
    for usage in ("60Mi", "2Gi"):
        annotations = {"sim.kube32.io/memory-usage": usage}
        await pods.client.patch(PODS, "default", "p", {"metadata": {"annotations": annotations}})
        await pods.cluster.settle()
    too_small, exceeded = requests.pop_warnings()
    assert "memory limit of 128," in too_small
    assert "memory usage of 2Gi exceeds" in exceeded


async def test_volume_that_exceeds_its_size_limit_causes_a_warning(pods: PodCluster) -> None:
    requests = pods.cluster.log_requests()
    await pods.create(
        container(
            command=["sh", "-c", "echo a > /small/f; dd if=/dev/zero of=/large/f bs=1024 count=100"],
            volumeMounts=[{"name": name, "mountPath": f"/{name}"} for name in ("small", "large")],
        ),
        volumes=[{"name": name, "emptyDir": {"sizeLimit": "64Ki"}} for name in ("small", "large")],
        restartPolicy="Never",
    )
    (warning,) = requests.pop_warnings()
    assert 'volume "large" exceeds its sizeLimit' in warning


@pytest.mark.parametrize(
    ("command", "warns"),
    [
        ("test -f /data/tried || { echo yes > /data/tried; exit 1; }", True),
        ("[[ -e /data/tried ]] || { date | tee /data/tried; exit 1; }", True),
        ("[ -e /data/tried ] || { cp /etc/hostname /data/tried; exit 1; }", True),
        ("test -f /data/tried || echo yes > /data/tried", False),
        ("echo yes > /data/tried; date >> /data/log; cp /etc/hostname /data/name; exit 1", False),
        ("test -f /tmp/tried || { echo yes > /tmp/tried; exit 1; }", False),
    ],
)
async def test_failure_after_testing_for_a_marker_of_an_earlier_pod_causes_a_warning(
    pods: PodCluster, command: str, warns: bool
) -> None:
    requests = pods.cluster.log_requests()
    await pods.create(
        container(command=["sh", "-c", command], volumeMounts=[{"name": "data", "mountPath": "/data"}]),
        volumes=[{"name": "data", "hostPath": {"path": "/data"}}],
        restartPolicy="Never",
    )
    warnings = requests.pop_warnings()
    assert ["assumed that /data/tried did not exist" in warning for warning in warnings] == ([True] if warns else [])


async def test_pod_that_never_finishes_because_its_command_is_not_run_causes_a_warning(pods: PodCluster) -> None:
    requests = pods.cluster.log_requests()
    await pods.create(script("python app.py"), name="server", restartPolicy="OnFailure")
    await pods.create(script("sleep infinity"), name="idle", restartPolicy="Never")
    assert not requests.pop_warnings()

    await pods.create(script("python app.py"), container("direct", command=["python"]), restartPolicy="Never")
    warnings = requests.pop_warnings()
    assert len(warnings) == 2
    assert all("runs until it is stopped, because its command was not run" in warning for warning in warnings)


async def test_init_container_that_is_not_run_causes_a_warning_when_its_pod_succeeds(pods: PodCluster) -> None:
    requests = pods.cluster.log_requests()
    await pods.create(script("true"), initContainers=[script("migrate; exit 1", "init")], restartPolicy="Never")
    await pods.advance(1)
    (warning,) = requests.pop_warnings()
    assert 'container "init"' in warning


async def test_job_whose_result_has_a_source_causes_no_warning(pods: PodCluster) -> None:
    requests = pods.cluster.log_requests()
    await pods.set_behavior(match={"container": "main"}, runs=[{"exitCode": 0}])
    await pods.create(container(), script("true", "other"), restartPolicy="Never")
    await pods.advance(2)
    assert (await pods.get_status())["phase"] == "Succeeded"
    assert not requests.pop_warnings()


async def test_script_reads_a_valid_service_account_token_that_is_renewed(pods: PodCluster) -> None:
    path = "/var/run/secrets/kubernetes.io/serviceaccount/token"
    await pods.create(script(f"for i in 1 2 3; do cat {path} | tee /tmp/$i | md5sum; sleep 2000; done; cat /tmp/3"))
    await pods.advance(6001)
    *sums, token = (await read_log(pods)).splitlines()
    assert sums[0] == sums[1] != sums[2]
    reviews = Resource("authentication.k8s.io", "v1", "tokenreviews")
    review = await pods.client.create(reviews, "", {"spec": {"token": token}})
    assert review["status"]["user"]["username"] == "system:serviceaccount:default:default"
    assert review["status"]["user"]["extra"]["authentication.kubernetes.io/pod-name"] == ["p"]


async def test_command_line_in_one_word_fails_to_start(pods: PodCluster) -> None:
    await pods.create(container(command=["echo hi"]), restartPolicy="Never")
    assert await pods.get_state() == "StartError:128"
    message = (await pods.get_container())["state"]["terminated"]["message"]
    assert message.endswith('exec: "echo hi": executable file not found in $PATH')
    assert f"Failed: Error: {message}" in await pods.count_events()
