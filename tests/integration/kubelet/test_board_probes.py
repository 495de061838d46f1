"""Probes on boards, which only newer firmware runs."""

import pytest

from tests.support.pod_cluster import PodCluster, container, running_pod_cluster, sim_annotations

OPTIONS = {"profile": "kube32", "firmware": "0.2"}
pytestmark = pytest.mark.pod_cluster(**OPTIONS)

ECHO = "wasm://embedded/echo"
NODE = "esp32-node-01"


def probed(**probes):
    """Build a container with HTTP probes, as in `probed(readiness={"periodSeconds": 2})`."""
    request = {"httpGet": {"path": "/healthz", "port": 80}}
    return container(image=ECHO, **{f"{kind}Probe": request | settings for kind, settings in probes.items()})


async def is_ready(pods):
    return (await pods.get_condition("Ready"))["status"] == "True"


async def test_pod_is_ready_after_the_initial_delay_and_the_success_threshold(pods: PodCluster) -> None:
    await pods.create(probed(readiness={"initialDelaySeconds": 5, "periodSeconds": 2, "successThreshold": 2}), wait=6)
    assert not await is_ready(pods)
    await pods.advance(1)
    assert await is_ready(pods)


@pytest.mark.parametrize("firmware", ["baseline", "0.1"])
async def test_older_firmware_runs_no_probes(firmware: str) -> None:
    async with running_pod_cluster("kube32", firmware=firmware) as pods:
        await pods.set_behavior(match={"image": ECHO}, probes={"readiness": False, "liveness": False})
        await pods.create(probed(readiness={}, liveness={}), wait=60)
        assert pods.list_statuses() == ["Running Running Ready"]


async def test_readiness_follows_the_behavior_after_the_failure_threshold(pods: PodCluster) -> None:
    await pods.create(probed(readiness={}), wait=5)
    await pods.set_behavior(match={"image": ECHO}, probes={"readiness": False})
    await pods.advance(24)
    assert await is_ready(pods)
    await pods.advance(1)
    assert not await is_ready(pods)
    await pods.set_behavior(match={"image": ECHO}, probes={"readiness": True})
    await pods.advance(10)
    assert await is_ready(pods)
    assert (await pods.get_container())["restartCount"] == 0


@pytest.mark.parametrize(("status", "expected"), [(204, True), (503, False)])
async def test_http_entry_of_a_behavior_answers_a_probe(pods: PodCluster, status: int, expected: bool) -> None:
    await pods.set_behavior(match={"image": ECHO}, http=[{"port": 80, "path": "/healthz", "status": status}])
    await pods.create(probed(readiness={}), wait=60)
    assert await is_ready(pods) == expected


@pytest.mark.parametrize(("kind", "reason"), [("liveness", "LivenessProbeFailed"), ("startup", "StartupProbeFailed")])
async def test_failed_probe_kills_the_container_which_restarts_after_a_backoff(
    pods: PodCluster, kind: str, reason: str
) -> None:
    await pods.set_behavior(match={"image": ECHO}, probes={kind: False})
    await pods.create(probed(**{kind: {}}))
    await pods.expect_exit("CrashLoopBackOff", after=20)
    ended = (await pods.get_container())["lastState"]["terminated"]
    assert (ended["exitCode"], ended["reason"]) == (137, reason)
    assert ended["message"].startswith(f"{kind.title()} probe failed: ")
    await pods.advance(10)
    assert await pods.get_state() == "Running"
    assert (await pods.get_container())["restartCount"] == 1


async def test_failed_liveness_probe_fails_a_pod_that_never_restarts(pods: PodCluster) -> None:
    await pods.set_behavior(match={"image": ECHO}, probes={"liveness": False})
    await pods.create(probed(liveness={"failureThreshold": 1}), restartPolicy="Never")
    assert pods.list_statuses() == ["Failed LivenessProbeFailed:137"]


async def test_container_that_exits_before_its_last_probe_keeps_its_exit_code(pods: PodCluster) -> None:
    await pods.set_behavior(match={"image": ECHO}, probes={"liveness": False})
    await pods.create(probed(liveness={}), metadata=sim_annotations(run_seconds="15"), restartPolicy="Never", wait=60)
    assert await pods.get_state() == "Completed:0"


async def test_initial_delay_counts_from_the_success_of_the_startup_probe(pods: PodCluster) -> None:
    await pods.create(probed(startup={"initialDelaySeconds": 10}, readiness={"initialDelaySeconds": 5}), wait=9)
    assert not (await pods.get_container())["started"]
    await pods.advance(5)
    assert (await pods.get_container())["started"]
    assert not await is_ready(pods)
    await pods.advance(1)
    assert await is_ready(pods)


@pytest.mark.parametrize("is_healthy", [True, False])
async def test_probes_that_change_nothing_need_no_syncs(
    pods: PodCluster, monkeypatch: pytest.MonkeyPatch, is_healthy: bool
) -> None:
    await pods.set_behavior(match={"image": ECHO}, probes={"readiness": is_healthy})
    await pods.create(probed(readiness={}, liveness={}), wait=60)
    steps = []
    monkeypatch.setattr("kube32_sim.kubelet.pods.prober.Prober.step", lambda _, state, *args: steps.append(1) or state)
    await pods.advance(3600)
    assert not steps


async def test_pod_is_probed_anew_after_a_reboot(pods: PodCluster) -> None:
    await pods.create(probed(readiness={"initialDelaySeconds": 20}), wait=20)
    await pods.fault(f"node/{NODE}", "stopped:2s")
    await pods.advance(10)
    assert (await pods.get_container())["restartCount"] == 1
    assert not await is_ready(pods)
    await pods.advance(20)
    assert await is_ready(pods)


async def test_partitioned_board_keeps_probing_and_reports_afterwards(pods: PodCluster) -> None:
    await pods.create(probed(liveness={"periodSeconds": 1}), restartPolicy="Never")
    await pods.fault(f"node/{NODE}", "partitioned")
    await pods.set_behavior(match={"image": ECHO}, probes={"liveness": False})
    await pods.advance(8)
    assert await pods.get_state() == "Running"
    await pods.heal(NODE)
    await pods.advance(5)
    assert (await pods.get_container())["state"]["terminated"]["finishedAt"] == "2026-01-01T00:00:03Z"


@pytest.mark.parametrize("strict", [False, True])
async def test_probes_continue_after_a_restart_of_the_server(database: str, strict: bool) -> None:
    async with running_pod_cluster(**OPTIONS, store=database, strict=strict) as pods:
        await pods.set_behavior(match={"labelSelector": "state=sick"}, probes={"readiness": False})
        await pods.create(probed(readiness={}, liveness={}), name="healthy")
        await pods.create(probed(readiness={}), name="sick", metadata={"labels": {"state": "sick"}})
        await pods.create(probed(readiness={"initialDelaySeconds": 60}), name="slow", wait=30)
    async with running_pod_cluster("kube32", store=database, strict=strict) as pods:
        await pods.advance(29)
        assert not (await pods.get_container(name="slow"))["ready"]
        await pods.advance(2)
        assert (await pods.get_container(name="slow"))["ready"]
        assert not (await pods.get_container(name="sick"))["ready"]
        assert "Running Running" not in pods.list_statuses("healthy")


async def test_liveness_probe_continues_in_a_copy(pods: PodCluster) -> None:
    await pods.create(probed(liveness={}), restartPolicy="Never", wait=5)
    async with pods.cluster.copy() as engine:
        copy = PodCluster(engine)
        await copy.set_behavior(match={"image": ECHO}, probes={"liveness": False})
        await copy.expect_exit("LivenessProbeFailed:137", after=25)
