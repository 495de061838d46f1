"""Scripts in copies and after restarts: they continue exactly, or are visibly not simulated."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CLAIMS, CONFIG_MAPS
from tests.support.objects import claim_manifest
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.scripts import EMPTY_DIR, KEEP, SHARED, create_job, execute, list_notices, script
from tests.support.snapshots import load_objects, save_all

pytestmark = pytest.mark.pod_cluster(on_unsimulated="fail")

HEALTHY = {"exec": {"command": ["cat", "/tmp/healthy"]}, "periodSeconds": 5, "initialDelaySeconds": 5}
MODE = [{"name": "MODE", "valueFrom": {"configMapKeyRef": {"name": "app", "key": "mode"}}}]

# Each pod has state that its status does not show. `prepare` changes the ConfigMap and uses `exec` after they start.
PODS_WITH_STATE: dict[str, JsonObject] = {
    "counter": {"containers": [script("i=0; while [ $i -lt 50 ]; do i=$((i + 1)); echo $i $RANDOM; sleep 1; done")]},
    "probe": {"containers": [script("touch /tmp/healthy; sleep 60", livenessProbe=HEALTHY)]},
    "exec": {"containers": [script("sleep 60", livenessProbe=HEALTHY)]},
    "signal": {"containers": [script("trap 'seen=1' USR1; sleep 1; sleep 60; test -n \"$seen\"")]},
    "variable": {"containers": [script("sleep 60; test $MODE = old", env=MODE)]},
    "config": {
        "containers": [script("test $(cat /shared/mode) = old || exit 1; sleep 60", **SHARED)],
        "volumes": [{"name": "shared", "configMap": {"name": "app"}}],
    },
    "init": {
        "initContainers": [script("echo 0 > /shared/code", "a", **SHARED), script("sleep 40", "b")],
        "containers": [script("exit $(cat /shared/code)", **SHARED)],
        "volumes": EMPTY_DIR,
    },
    "lock": {
        "containers": [
            script("mkdir /shared/lock || exit 1; echo work >> /shared/log; sleep 60; cat /shared/log", **SHARED)
        ],
        "volumes": [{"name": "shared", "persistentVolumeClaim": {"claimName": "data"}}],
    },
    "pair": {
        "containers": [
            script("for i in 1 2 3 4 5; do echo $i >> /shared/queue; sleep 10; done", "producer", **SHARED),
            script(
                "sleep 1; exec 3< /shared/queue; for i in 1 2 3 4 5; do read a <&3; echo $a; sleep 10; done", **SHARED
            ),
        ],
        "volumes": EMPTY_DIR,
    },
}


async def prepare(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"mode": "old"}})
    await pods.client.create(CLAIMS, "default", claim_manifest("data"))
    for name, spec in PODS_WITH_STATE.items():
        await pods.create(name=name, restartPolicy="Never", **spec)
    await pods.advance(2)
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"mode": "new"}})
    await execute(pods, "touch /tmp/healthy", name="exec")
    await execute(pods, "kill -USR1 1", name="signal")
    await pods.advance(23)


async def describe(pods: PodCluster) -> dict[str, tuple[JsonObject, str]]:
    return {
        name: ((await pods.get_container(name=name))["state"], await pods.read_log(name=name))
        for name in PODS_WITH_STATE
    }


async def test_scripts_keep_their_state_without_a_restart(pods: PodCluster) -> None:
    await prepare(pods)
    await pods.advance(100)
    results = await describe(pods)
    assert not await list_notices(pods)
    assert {state["terminated"]["exitCode"] for state, _ in results.values()} == {0}
    assert (results["lock"][1], results["pair"][1]) == ("work\n", "1\n2\n3\n4\n5\n")


@pytest.mark.parametrize("mode", ["assume", "fail"])
async def test_copy_announces_what_it_gives_up(pods: PodCluster, mode: Any) -> None:
    await prepare(pods)
    async with pods.cluster.copy(on_unsimulated=mode) as copy:
        await check_that_losses_are_announced(PodCluster(copy))


async def test_restart_announces_what_it_gives_up(database: str) -> None:
    async with running_pod_cluster(store=database, on_unsimulated="fail") as pods:
        await prepare(pods)
    async with running_pod_cluster(store=database, on_unsimulated="fail") as pods:
        await check_that_losses_are_announced(pods)


async def test_snapshot_load_announces_what_it_gives_up(pods: PodCluster) -> None:
    await prepare(pods)
    header, *objects = await save_all(pods.cluster)
    async with running_pod_cluster(nodes=0, on_unsimulated="fail", start_time="2026-01-01T00:00:25Z") as loaded:
        await load_objects(loaded.cluster, objects, header)
        await check_that_losses_are_announced(loaded)
        main = script("test ! -e /shared/lock", **SHARED)
        assert await loaded.run_once(main, volumes=PODS_WITH_STATE["lock"]["volumes"]) == "NotSimulated:127"


async def check_that_losses_are_announced(pods: PodCluster) -> None:
    await pods.advance(100)
    given_up = "NotSimulated:127" if pods.cluster.options.on_unsimulated == "fail" else "Running"
    for name in PODS_WITH_STATE:
        has_event = any(event.startswith("NotSimulated") for event in await pods.count_events(name))
        assert has_event == (name != "counter"), name
        assert await pods.get_state(name=name) == ("Completed:0" if name in ("counter", "exec") else given_up), name
    counted = [line.split()[0] for line in (await pods.read_log(name="counter")).splitlines()]
    assert counted == [str(number) for number in range(1, 51)]


@pytest.mark.parametrize("command", [["sleep", "60"], ["sh", "-c", "sleep 30; sleep 30; true"]])
async def test_script_that_depends_only_on_time_ends_on_time_after_a_restart(database: str, command: list[str]) -> None:
    async with running_pod_cluster(store=database) as pods:
        await pods.create(container(command=command), restartPolicy="Never", wait=40)
    async with running_pod_cluster(store=database) as pods:
        await pods.expect_exit("Completed:0", after=20)
        assert await list_notices(pods) == []


@pytest.mark.parametrize("crashes", [0, 1])
async def test_restart_during_a_post_start_hook_repeats_no_container(database: str, crashes: int) -> None:
    hooked = script("sleep 100", lifecycle={"postStart": {"exec": {"command": ["sleep", "20"]}}})
    async with running_pod_cluster(store=database) as pods:
        await pods.create(script("sleep 100", "first"), hooked, container("last"))
        if crashes:
            await pods.advance(20)
            await pods.fault("pod/p", "crash", "main")
        await pods.advance(10)
    async with running_pod_cluster(store=database) as pods:
        await pods.advance(1)
        status = await pods.get_container()
        assert status["state"] == {"running": {"startedAt": f"2026-01-01T00:00:{20 * crashes:02}Z"}}
        assert status["restartCount"] == crashes
        assert (await pods.get_condition("Ready"))["status"] == "True"
        assert (await pods.get_status())["podIP"]
        assert (await pods.count_events())["Started: Container started"] == 3 + crashes
        (notice,) = await list_notices(pods)
        assert "postStart hook `sleep 20` is not run" in notice


async def test_pre_stop_hook_begins_again_after_a_restart_as_upstream(database: str) -> None:
    async with running_pod_cluster(store=database) as pods:
        await pods.create(container(lifecycle={"preStop": {"exec": {"command": ["sleep", "10"]}}}), metadata=KEEP)
        await pods.delete()
        await pods.advance(5)
    async with running_pod_cluster(store=database) as pods:
        await pods.advance(60)
        assert (await pods.get_container())["state"]["terminated"]["finishedAt"] == "2026-01-01T00:00:15Z"


@pytest.mark.parametrize("work", ["true", "[ $((n += 1)) -lt 3 ] || curl db"])
async def test_probe_ignores_the_heartbeat_of_a_script_that_was_given_up(database: str, work: str) -> None:
    check = "test $(($(date +%s) - $(cat /tmp/heartbeat))) -lt 5"
    probe = {"exec": {"command": ["sh", "-c", check]}, "periodSeconds": 2, "initialDelaySeconds": 1}
    main = script(f"while true; do date +%s > /tmp/heartbeat; {work}; sleep 2; done", livenessProbe=probe)
    for is_first in (True, False):
        async with running_pod_cluster(store=database) as pods:
            if is_first:
                await pods.create(main)
            await pods.advance(60)
            assert (await pods.get_container())["restartCount"] == 0


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
@pytest.mark.parametrize("metadata", [{}, {"annotations": {"helm.sh/hook": "post-install"}}], ids=["plain", "hook"])
async def test_job_does_not_succeed_because_it_was_copied(profile: str, metadata: JsonObject) -> None:
    async with running_pod_cluster(profile, on_unsimulated="fail") as template:
        name = await create_job(template, script("touch /tmp/started; sleep 100; exit 1"), metadata)
        await template.advance(10)
        async with template.cluster.copy() as copy:
            await copy.advance(200)
            assert await PodCluster(copy).get_state(name=name) == "NotSimulated:127"


async def test_init_container_of_a_job_does_not_succeed_because_it_was_copied(pods: PodCluster) -> None:
    init = script("touch /tmp/started; sleep 100; exit 1", "init")
    name = await create_job(pods, script("true"), initContainers=[init])
    await pods.advance(10)
    async with pods.cluster.copy(on_unsimulated="fail") as copy:
        await copy.advance(200)
        assert await PodCluster(copy).get_state("init", name=name) == "NotSimulated:127"


READS_FILE = {"exec": {"command": ["cat", "/tmp/ready"]}}
CONNECTS = {"tcpSocket": {"port": 80}}
LATER = {"initialDelaySeconds": 20}
UNREADY = "touch /tmp/started; sleep 1000"


@pytest.mark.parametrize(
    ("main", "is_ready"),
    [
        (script("sleep 1000", readinessProbe=READS_FILE), False),
        (script(UNREADY, readinessProbe=READS_FILE | LATER), False),
        (script(UNREADY, startupProbe=READS_FILE), False),
        (script(UNREADY, readinessProbe=CONNECTS), False),
        (script("touch /tmp/ready; sleep 1000", readinessProbe=READS_FILE | {"periodSeconds": 1}), True),
        (script("httpd -f", readinessProbe=CONNECTS | LATER), True),
        (container(readinessProbe={"exec": {"command": ["sh", "-c", "pg_isready"]}} | LATER), True),
    ],
    ids=["failed", "would fail", "startup", "no listener", "passed", "starting script", "starting server"],
)
async def test_copy_is_as_ready_as_its_template(pods: PodCluster, main: JsonObject, is_ready: bool) -> None:
    await pods.create(main, wait=5)
    async with pods.cluster.copy() as copy:
        await copy.advance(100)
        status = await PodCluster(copy).get_container()
    assert status["ready"] is is_ready
    assert status["restartCount"] == 0


async def test_failed_probe_passes_in_a_copy_once_it_can_be_evaluated(pods: PodCluster) -> None:
    await pods.create(script("sleep 1000", readinessProbe=READS_FILE))
    async with pods.cluster.copy() as cluster:
        copy = PodCluster(cluster)
        await copy.advance(60)
        [notice] = await list_notices(copy)
        assert "it keeps failing" in notice
        await execute(copy, "echo > /tmp/ready")
        await copy.advance(10)
        assert (await copy.get_container())["ready"]
