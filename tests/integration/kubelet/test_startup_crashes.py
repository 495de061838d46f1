"""A container that crashes at startup must not pass the probes whose results are only assumed."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.pod_cluster import PodCluster, container
from tests.support.scripts import list_notices, script

HTTP = {"httpGet": {"port": 80}}
CRASH = {"runs": [{"exitCode": 1}]}


def was_ready(pods: PodCluster) -> bool:
    return any(status.endswith(" Ready") for status in pods.list_statuses())


@pytest.mark.parametrize(
    ("behavior", "main"),
    [
        (CRASH, container(readinessProbe=HTTP)),
        (CRASH, container(startupProbe={"tcpSocket": {"port": 80}})),
        (CRASH, container(readinessProbe={"exec": {"command": ["pg_isready"]}})),
        ({"runs": [{"reason": "OOMKilled"}]}, container(readinessProbe=HTTP)),
        ({"script": "exit 1"}, container(readinessProbe=HTTP)),
        ({}, script("echo starting; exit 1", readinessProbe=HTTP)),
        ({}, script("exit 1", startupProbe=HTTP, livenessProbe=HTTP)),
    ],
)
async def test_crashing_container_is_never_ready(pods: PodCluster, behavior: JsonObject, main: JsonObject) -> None:
    await pods.set_behavior(**behavior)
    await pods.create(main, wait=20)
    assert (await pods.get_container())["restartCount"] == 2
    assert (was_ready(pods), await list_notices(pods)) == (False, [])


@pytest.mark.parametrize(
    ("behavior", "main"),
    [
        (CRASH, container()),
        (CRASH, container(livenessProbe={**HTTP, "failureThreshold": 1})),
        (CRASH, container(readinessProbe={"exec": {"command": ["true"]}})),
        ({**CRASH, "probes": {"readiness": True}}, container(readinessProbe=HTTP)),
        ({"runs": [{"exitCode": 1, "duration": "5s"}]}, container(readinessProbe=HTTP)),
        ({"runs": [{"exitCode": 0}]}, container(readinessProbe=HTTP)),
        ({"script": "sleep 5; exit 1"}, container(readinessProbe=HTTP)),
        ({}, script("echo starting; nginx", startupProbe=HTTP, readinessProbe=HTTP)),
    ],
)
async def test_other_container_is_ready_at_once(pods: PodCluster, behavior: JsonObject, main: JsonObject) -> None:
    await pods.set_behavior(**behavior)
    await pods.create(main)
    assert was_ready(pods)


async def test_container_becomes_ready_in_the_attempt_after_its_crash(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"exitCode": 1}, {"duration": "forever"}])
    await pods.create(container(readinessProbe=HTTP), wait=1)
    assert [status for status in pods.list_statuses() if status.endswith(" Ready")] == ["Running Running(1) Ready"]


async def test_container_that_crashes_after_a_healthy_attempt_is_not_ready_again(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"exitCode": 1, "duration": "5s"}, {"exitCode": 1}])
    await pods.create(container(readinessProbe=HTTP), wait=60)
    assert [status for status in pods.list_statuses() if status.endswith(" Ready")] == ["Running Running Ready"]


async def test_run_seconds_annotation_overrides_the_crash(pods: PodCluster) -> None:
    await pods.set_behavior(**CRASH)
    await pods.create(container(readinessProbe=HTTP), metadata={"annotations": {"sim.kube32.io/run-seconds": "60"}})
    assert was_ready(pods)


async def test_new_attempt_does_not_inherit_the_result_of_an_exec_probe(pods: PodCluster) -> None:
    readiness = {"exec": {"command": ["cat", "/tmp/ready"]}, "periodSeconds": 1}
    await pods.create(script("sleep 5; touch /tmp/ready; sleep 600", readinessProbe=readiness), wait=10)
    await pods.patch({"containers": [{"name": "main", "image": "alpine"}]})
    await pods.advance(32)
    assert pods.list_statuses()[-1] == "Running Running(1)"
    assert "Running Running(1) Ready" not in pods.list_statuses()
