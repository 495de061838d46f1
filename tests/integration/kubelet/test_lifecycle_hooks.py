"""The postStart and preStop hooks of containers on Linux nodes."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS
from tests.support.pod_cluster import PodCluster, container
from tests.support.scripts import KEEP


def shell(script: str) -> JsonObject:
    return {"exec": {"command": ["sh", "-c", script]}}


@pytest.mark.parametrize("hook", [shell("sleep 5"), {"sleep": {"seconds": 5}}])
async def test_post_start_hook_delays_readiness(pods: PodCluster, hook: JsonObject) -> None:
    await pods.create(container(lifecycle={"postStart": hook}, readinessProbe={"tcpSocket": {"port": 80}}), wait=4)
    assert not (await pods.get_container())["ready"]
    await pods.advance(1)
    assert (await pods.get_container())["ready"]


async def test_probe_sees_the_files_of_the_post_start_hook(pods: PodCluster) -> None:
    lifecycle = {"postStart": shell("touch /tmp/ready")}
    probe = shell("test -f /tmp/ready")
    await pods.create(container(command=["sleep", "infinity"], lifecycle=lifecycle, readinessProbe=probe))
    assert (await pods.get_container())["ready"]


async def test_failing_post_start_hook_kills_the_container(pods: PodCluster) -> None:
    await pods.create(container(lifecycle={"postStart": shell("exit 1")}), restartPolicy="Never")
    assert (await pods.get_status())["phase"] == "Failed"
    assert (await pods.count_events())["FailedPostStartHook: PostStartHook failed"] == 1
    assert (await pods.count_events())["Killing: FailedPostStartHook"] == 1


async def test_behavior_answers_a_hook_that_keeps_failing(pods: PodCluster) -> None:
    await pods.set_behavior(exec=[{"command": "/app/register", "exitCode": 1}])
    await pods.create(container(lifecycle={"postStart": {"exec": {"command": ["/app/register"]}}}), wait=5)
    assert await pods.get_state() == "CrashLoopBackOff"


@pytest.mark.parametrize("hook", [shell("nginx -s reload"), shell("until [ -f /tmp/up ]; do sleep 1; done")])
async def test_hook_that_depends_on_the_image_succeeds_at_once(pods: PodCluster, hook: JsonObject) -> None:
    await pods.create(container(lifecycle={"postStart": hook, "preStop": hook}))
    assert (await pods.get_container())["ready"]
    await pods.delete()
    assert not (await pods.client.list(PODS)).items


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("script", "seconds", "state"),
    [
        ("sleep 5", 5, "Error:143"),
        ("sleep 5; exit 1", 5, "Error:143"),
        ("sleep infinity", 30, "Error:143"),
        ("sleep 5; touch /tmp/stop; sleep 20", 6, "Completed:0"),
    ],
)
async def test_pre_stop_hook_delays_the_signal(pods: PodCluster, script: str, seconds: int, state: str) -> None:
    command = ["sh", "-c", "trap 'exit 143' TERM; until [ -f /tmp/stop ]; do sleep 2 & wait; done"]
    await pods.create(container(image="busybox", command=command, lifecycle={"preStop": shell(script)}), metadata=KEEP)
    await pods.delete()
    await pods.expect_exit(state, after=seconds)
    assert ("FailedPreStopHook: PreStopHook failed" in await pods.count_events()) == ("exit 1" in script)


async def test_trap_runs_after_the_pre_stop_hook(pods: PodCluster) -> None:
    command = ["sh", "-c", "trap 'exit $(cat /tmp/code)' TERM; while true; do sleep 1; done"]
    lifecycle = {"preStop": shell("sleep 3; echo 7 > /tmp/code")}
    await pods.create(container(command=command, lifecycle=lifecycle), metadata=KEEP)
    await pods.delete()
    await pods.advance(4)  # The trap waits for `sleep 1`.
    assert await pods.get_state() == "Error:7"
