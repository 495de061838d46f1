"""How ContainerBehaviors select containers, rank against other sources, and last across copies and snapshots."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EXPLANATIONS, JOBS, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.kubelet.process import run_kubelets
from kube32_sim.options import HeartbeatConfig
from tests.support import objects
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster, sim_annotations
from tests.support.snapshots import load_objects, save_all


@pytest.fixture(params=["kube32", "kubernetes"])
async def pods(request: pytest.FixtureRequest) -> AsyncIterator[PodCluster]:
    async with running_pod_cluster(request.param) as cluster:
        yield cluster


async def create_job(pods: PodCluster, **spec: Any) -> None:
    template = {"spec": {"containers": [container()], "restartPolicy": "Never"}}
    await pods.client.create(JOBS, "default", objects.job("j", template, **spec))


async def list_exit_codes(pods: PodCluster) -> list[int]:
    items = sorted((await pods.client.list(PODS)).items, key=lambda pod: pod["metadata"]["creationTimestamp"])
    return [pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"] for pod in items]


async def test_all_given_match_fields_must_match() -> None:
    match = {"image": "main:*", "command": "/etl *--full*", "container": "ma?n", "namespace": "default"}
    match["labelSelector"] = "app in (etl)"
    async with running_pod_cluster() as pods:
        for field in match:
            await pods.set_behavior(f"a-{field.lower()}", match=match | {field: "other"}, runs=[{"exitCode": 1}])
        await pods.set_behavior("c-later", runs=[{"exitCode": 3}])
        await pods.set_behavior("b-first", match=match, runs=[{"exitCode": 2}])
        etl = container(command=["/etl"], args=["--full"])
        await pods.create(etl, container("other"), metadata={"labels": {"app": "etl"}}, restartPolicy="Never", wait=1)
        assert [await pods.get_state(name) for name in ("main", "other")] == ["Error:2", "Error:3"]


async def test_each_attempt_follows_its_run_and_the_last_one_repeats(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"duration": "30s", "exitCode": 1, "message": "refused"}, {"reason": "OOMKilled"}])
    await pods.create(wait=29)
    assert await pods.get_state() == "Running"
    await pods.advance(1)
    assert (await pods.get_container())["lastState"]["terminated"]["message"] == "refused"
    await pods.advance(100)
    status = await pods.get_container()
    assert status["restartCount"] > 1
    assert status["lastState"]["terminated"].items() >= {"reason": "OOMKilled", "exitCode": 137}.items()


async def test_annotations_win_only_for_the_properties_that_they_set(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"duration": "1s", "exitCode": 3}], readyAfter="5s")
    await pods.create(metadata=sim_annotations(run_seconds="10"), restartPolicy="Never", wait=4)
    assert not (await pods.get_container())["ready"]
    await pods.advance(1)
    assert (await pods.get_container())["ready"]
    await pods.advance(5)
    assert await pods.get_state() == "Error:3"


async def test_log_is_the_termination_message_if_the_policy_says_so(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"exitCode": 1, "log": "no database\n"}])
    await pods.create(container(terminationMessagePolicy="FallbackToLogsOnError"), restartPolicy="Never")
    await pods.create(name="plain", restartPolicy="Never")
    await pods.advance(1)
    assert (await pods.get_container())["state"]["terminated"]["message"] == "no database\n"
    assert "message" not in (await pods.get_container(name="plain"))["state"]["terminated"]


async def test_job_attempts_count_the_failed_pods(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"exitCode": 1}, {"exitCode": 2}, {"exitCode": 0}])
    await create_job(pods)
    await pods.advance(60)
    assert await list_exit_codes(pods) == [1, 2, 0]


async def test_parallel_pods_that_were_created_together_share_an_attempt(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"duration": "0s", "exitCode": 1}, {"exitCode": 0}])
    await create_job(pods, parallelism=2, completions=2)
    await pods.advance(60)
    assert await list_exit_codes(pods) == [1, 1, 0, 0]


async def test_job_attempts_count_failed_pods_that_were_deleted() -> None:
    async with running_pod_cluster() as pods:
        await pods.set_behavior(runs=[{"exitCode": 1}, {"exitCode": 0}])
        await create_job(pods)
        await pods.advance(5)
        await pods.delete((await pods.client.list(PODS)).items[0]["metadata"]["name"])
        await pods.advance(60)
        assert await list_exit_codes(pods) == [0]


async def test_copy_keeps_each_attempt_on_the_behavior_that_it_started_with(pods: PodCluster) -> None:
    await pods.create(name="older", restartPolicy="Never")
    await pods.set_behavior(runs=[{"duration": "30s", "exitCode": 1}])
    await pods.create(restartPolicy="Never", wait=20)
    async with pods.cluster.copy() as cluster:
        for side in (PodCluster(cluster), pods):
            await side.expect_exit("Error:1", after=10)
            assert await side.get_state(name="older") == "Running"


@pytest.mark.slow
@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_snapshot_keeps_behaviors_and_the_attempts_that_follow_them(profile: str) -> None:
    async with running_pod_cluster(profile) as pods:
        await pods.set_behavior(runs=[{"duration": "30s", "exitCode": 1}])
        await pods.create(restartPolicy="Never")
        header, *saved = await save_all(pods.cluster)
    async with running_pod_cluster(profile) as pods:
        await load_objects(pods.cluster, saved, header)
        await pods.expect_exit("Error:1", after=30)


async def test_pull_takes_its_duration(pods: PodCluster) -> None:
    await pods.set_behavior(imagePull={"duration": "30s"})
    await pods.create(wait=20)
    async with pods.cluster.copy() as cluster:
        copy = PodCluster(cluster)
        await copy.advance(9)
        assert await copy.get_state() == "ContainerCreating"
        await copy.advance(1)
        assert await copy.get_state() == "Running"


async def test_board_fails_a_pod_whose_pull_fails_and_ignores_probes_and_slow_stops() -> None:
    async with running_pod_cluster("kube32") as pods:
        await pods.set_behavior("a", match={"image": "bad:*"}, imagePull={"error": "not found"})
        await pods.set_behavior(probes={"readiness": False}, stopAfter="20s")
        await pods.create(container(image="bad:1"), name="bad")
        assert (await pods.get_status("bad")).items() >= {"phase": "Failed", "reason": "ErrImagePull"}.items()
        await pods.create(container(readinessProbe={"httpGet": {"port": 80}}))
        assert (await pods.get_container())["ready"]
        await pods.delete()
        assert [pod["metadata"]["name"] for pod in (await pods.client.list(PODS)).items] == ["bad"]


async def test_why_names_the_source_and_why_a_command_is_not_run() -> None:
    async with running_pod_cluster() as pods:
        await pods.set_behavior("flaky", match={"container": "etl"}, runs=[{"duration": "30s"}])
        await pods.create(container("etl"), container("pause"), container("server", command=["/app/server"]))
        await pods.create(name="annotated", metadata=sim_annotations(run_seconds="5"))
        explanations = [
            await pods.client.create(EXPLANATIONS, "", {"spec": {"pod": {"name": name}}}) for name in ("p", "annotated")
        ]
    etl, pause, server, annotated = (entry for result in explanations for entry in result["status"]["containers"])
    sources = [entry["source"] for entry in (etl, pause, server, annotated)]
    assert sources == ["ContainerBehavior", "Shell", "Default", "Annotations"]
    assert etl["message"].startswith("follows ContainerBehavior flaky; ")
    assert pause["message"] == "its pause image waits until it is stopped"
    assert "by default" not in etl["message"] + annotated["message"]
    assert server["message"].startswith("its command is not run: ")
    assert server["message"].endswith("; by default the container just reports Running until it is stopped")


@pytest.mark.parametrize("pods", ["kubernetes"], indirect=True)
@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"command": ["true"]}, "the simulated shell runs its command"),
        ({"command": ["true"], "image": "Invalid"}, "the simulated shell runs its command if it can"),
        ({"workingDir": "relative"}, "its program cannot be started, here or on a real node"),
        ({"image": "pause"}, "follows ContainerBehavior b; the simulated shell runs the behavior's script"),
    ],
)
async def test_why_says_what_the_shell_runs(pods: PodCluster, fields: JsonObject, message: str) -> None:
    await pods.set_behavior(match={"image": "pause"}, script="true")
    await pods.run_once(container(**fields))
    explanation = await pods.client.create(EXPLANATIONS, "", {"spec": {"pod": {"name": "p"}}})
    assert explanation["status"]["containers"][0]["message"] == message


@pytest.mark.parametrize(
    ("fields", "warns"),
    [({"command": ["sh", "-c", "exit 1"]}, False), ({"image": "etl:1"}, False), ({"command": ["python"]}, True)],
)
async def test_pod_gets_a_warning_only_if_no_source_can_end_it(fields: JsonObject, warns: bool) -> None:
    async with running_pod_cluster() as pods, aiohttp.ClientSession(pods.cluster.url) as session:
        await pods.set_behavior(match={"image": "etl:*"}, runs=[{"exitCode": 1}])
        pod = objects.pod("p", spec={"containers": [container(**fields)], "restartPolicy": "Never"})
        async with session.post("/api/v1/namespaces/default/pods", json=pod) as response:
            assert response.status == 201
            assert ("run until the pod is deleted" in response.headers.get("Warning", "")) == warns


async def test_script_decides_what_a_behavior_leaves_open(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"duration": "30s"}])
    command = ["sh", "-c", "echo hi; exit 3"]
    await pods.run_once(container(command=command, terminationMessagePolicy="FallbackToLogsOnError"))
    await pods.expect_exit("Error:3", after=30)
    assert (await pods.get_container())["state"]["terminated"].items() >= {"exitCode": 3, "message": "hi\n"}.items()


REAL_STATUS = {
    "name": "main",
    "image": "docker.io/library/main:1",
    "imageID": "",
    "containerID": "containerd://1234",
    "ready": True,
    "restartCount": 0,
    "state": {"running": {"startedAt": "2025-12-31T00:00:00Z"}},
}


@pytest.mark.parametrize("statuses", [[], [REAL_STATUS]], ids=["phase only", "container status"])
async def test_pod_that_was_running_in_a_snapshot_keeps_running_until_it_is_ended(statuses: list[JsonObject]) -> None:
    spec = {"nodeName": "linux-0", "restartPolicy": "Never", "containers": [container(command=["true"])]}
    pod = objects.pod(
        "p",
        namespace="default",
        annotations={"helm.sh/hook": "test"},
        spec=spec,
        status={"phase": "Running", "containerStatuses": statuses},
    )
    async with running_pod_cluster() as pods:
        await pods.set_behavior(runs=[{"exitCode": 1}])
        await load_objects(pods.cluster, [objects.with_kind("Pod", pod)])
        await pods.advance(60)
        async with pods.cluster.copy() as cluster:
            for side in (PodCluster(cluster), pods):
                await side.advance(60)
                status = await side.get_container()
                assert (status["ready"], status["restartCount"]) == (True, 0)
        await pods.annotate(run_seconds="0")
        assert (await pods.get_status())["phase"] == "Succeeded"


async def test_restarted_server_continues_a_jobs_attempts(database: str) -> None:
    async with running_pod_cluster(store=database) as pods:
        await pods.set_behavior(runs=[{"exitCode": 1}, {"duration": "60s", "exitCode": 2}, {"exitCode": 0}])
        await create_job(pods)
        await pods.advance(30)
    async with running_pod_cluster(store=database) as pods:
        await pods.advance(120)
        assert await list_exit_codes(pods) == [1, 2, 0]


async def test_external_kubelet_follows_behaviors() -> None:
    async with Engine(profile="kubernetes", nodes=0, clock="real") as cluster:
        pods = PodCluster(cluster)
        await pods.set_behavior(runs=[{"duration": "0s", "exitCode": 3}])
        await pods.create(nodeName="remote", restartPolicy="Never")

        kubelets = asyncio.create_task(run_kubelets([cluster.access], ["remote"], "linux", HeartbeatConfig()))
        try:
            await ClusterOperations(cluster).wait_for("pods", "jsonpath={.status.phase}=Failed", timeout="60s")
        finally:
            kubelets.cancel()
            await asyncio.gather(kubelets, return_exceptions=True)
        assert await pods.get_state() == "Error:3"
