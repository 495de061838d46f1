"""Containers, probes and hooks whose commands are not simulated."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS
from tests.support.commands import RunCommand
from tests.support.objects import manifest
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.scripts import KEEP, create_job, execute, list_notices, script

PYTHON = {"command": ["python", "app.py"]}
FAILED = "NotSimulated:127"
UNKNOWN = {"exec": {"command": ["pg_isready"]}}


@pytest.fixture(params=["assume", "fail"])
async def pods(request: pytest.FixtureRequest) -> AsyncIterator[PodCluster]:
    async with running_pod_cluster(on_unsimulated=request.param) as cluster:
        yield cluster


def choose(pods: PodCluster, assumed: str) -> str:
    return assumed if pods.cluster.options.on_unsimulated == "assume" else FAILED


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (["python", "app.py"], '"python"'),
        (["sh", "-c", "curl http://db.example.com"], '"curl"'),
        (["sh", "-c", "cp /app/plugins/* /shared"], "/app"),
        ([], "entrypoint"),
    ],
)
async def test_container_of_a_job_follows_the_option(pods: PodCluster, command: list[str], reason: str) -> None:
    warnings = pods.cluster.history.log_requests()
    name = await create_job(pods, container(command=command))
    assert await pods.get_state(name=name) == choose(pods, "Running")
    await pods.advance(1)
    assert await pods.get_state(name=name) == choose(pods, "Completed:0")
    (notice,) = await list_notices(pods)
    assert reason in notice.partition(" is not run: ")[2]
    (warning,) = warnings.pop_warnings()
    assert warning.startswith(f"pod/{name}: {notice}; to describe it, ")


async def test_failed_container_has_the_reason_and_the_remedy_in_its_status_and_log() -> None:
    async with running_pod_cluster(on_unsimulated="fail") as pods:
        await pods.create(script("echo a; sleep 5; python app.py"), restartPolicy="Never", wait=10)
        terminated = (await pods.get_container())["state"]["terminated"]
        assert terminated["finishedAt"] == "2026-01-01T00:00:05Z"
        assert '"python"' in terminated["message"]
        assert "ContainerBehavior" in terminated["message"]
        assert await pods.read_log() == f"a\n{terminated['message']}\n"


@pytest.mark.parametrize("kind", ["Job", "Pod"])
@pytest.mark.parametrize("hook", ["pre-install,pre-upgrade", "test"])
async def test_only_tests_among_helm_hooks_can_fail(pods: PodCluster, kind: str, hook: str) -> None:
    metadata = {"annotations": {"helm.sh/hook": hook}}
    name = "p"
    if kind == "Job":
        name = await create_job(pods, container(**PYTHON), metadata)
    else:
        await pods.create(container(**PYTHON), metadata=metadata, restartPolicy="Never")
    await pods.advance(1)
    assert await pods.get_state(name=name) == (choose(pods, "Completed:0") if hook == "test" else "Completed:0")
    assert len(await list_notices(pods)) == 1


async def test_container_that_never_restarts_follows_the_option(pods: PodCluster) -> None:
    assert await pods.run_once(container(**PYTHON), wait=600) == choose(pods, "Running")
    assert len(await list_notices(pods)) == 1


@pytest.mark.parametrize("policy", ["Always", "OnFailure"])
async def test_server_runs_until_it_is_stopped_without_an_event(pods: PodCluster, policy: str) -> None:
    await pods.create(container(**PYTHON), restartPolicy=policy, metadata=KEEP, wait=600)
    assert (await pods.get_state(), await list_notices(pods)) == ("Running", [])
    await pods.delete()
    assert await pods.get_state() == "Error:143"


async def test_script_that_is_given_up_runs_until_it_is_stopped_with_an_event(pods: PodCluster) -> None:
    await pods.create(script("echo starting; exec nginx"), wait=600)
    assert (await pods.get_state(), await pods.read_log()) == ("Running", "starting\n")
    assert len(await list_notices(pods)) == 1


async def test_sidecar_runs_until_it_is_stopped(pods: PodCluster) -> None:
    sidecar = container("proxy", restartPolicy="Always", **PYTHON)
    name = await create_job(pods, script("sleep 60"), initContainers=[sidecar])
    await pods.advance(59)
    assert await pods.get_state("proxy", name) == "Running"
    await pods.advance(1)
    assert ((await pods.get_status(name))["phase"], await list_notices(pods)) == ("Succeeded", [])


async def test_init_container_succeeds(pods: PodCluster) -> None:
    warnings = pods.cluster.history.log_requests()
    await pods.create(script("true"), initContainers=[container("init", **PYTHON)], restartPolicy="Never")
    assert (await pods.get_status())["phase"] == "Succeeded"
    (notice,) = await list_notices(pods)
    assert notice.startswith("Container init: its command is not run")
    assert "`python app.py`" in warnings.pop_warnings()[0]


@pytest.mark.parametrize(
    ("fields", "subject"),
    [
        ({"livenessProbe": UNKNOWN}, "liveness probe"),
        ({"readinessProbe": {"exec": {"command": ["sh", "-c", "redis-cli ping"]}}}, "readiness probe"),
        ({"lifecycle": {"postStart": UNKNOWN}}, "postStart hook"),
    ],
)
async def test_probe_or_hook_succeeds_with_one_event_however_often_it_runs(
    pods: PodCluster, fields: JsonObject, subject: str
) -> None:
    await pods.create(script("sleep 5; touch /tmp/a; sleep 60", **fields), wait=100)
    status = await pods.get_container()
    assert (status["ready"], status["restartCount"], status["lastState"]["terminated"]["exitCode"]) == (True, 1, 0)
    (notice,) = await list_notices(pods)
    assert f"its {subject} `" in notice


@pytest.mark.parametrize(
    ("run", "state"), [({"duration": "forever"}, "Running"), ({"exitCode": 0}, "Completed:0"), ({"log": "a"}, "")]
)
async def test_behavior_that_decides_the_end_prevents_the_failure_and_the_event(
    pods: PodCluster, run: JsonObject, state: str
) -> None:
    await pods.set_behavior(runs=[run])
    name = await create_job(pods, container(**PYTHON))
    await pods.advance(5)
    assert await pods.get_state(name=name) == (state or choose(pods, "Completed:0"))
    assert len(await list_notices(pods)) == (0 if state else 1)


@pytest.mark.parametrize("option", ["assume", "fail"])
async def test_job_on_a_board_succeeds_with_a_warning_but_no_event(option: str) -> None:
    async with running_pod_cluster("kube32", on_unsimulated=option) as pods:
        warnings = pods.cluster.history.log_requests()
        await create_job(pods, container(image="wasm://blinky"))
        await pods.advance(1)
        (pod,) = (await pods.client.list(PODS, "default")).items
        assert (pod["status"]["phase"], await list_notices(pods)) == ("Succeeded", [])
        assert "is not run" in warnings.pop_warnings()[-1]


@pytest.mark.parametrize("image", ["busybox", "app:1"])
@pytest.mark.parametrize("text", ["test ! -e /etc/shadow", "cat /etc/passwd", "ls /etc", "psql || true"])
async def test_exec_that_needs_something_unknown_fails_and_says_so(image: str, text: str) -> None:
    async with running_pod_cluster() as pods:
        await pods.create(script("sleep infinity", image=image))
        result = await execute(pods, text)
        assert result.code == 127
        assert result.output.startswith("kube32-sim: the command is not simulated: ")
        assert (await execute(pods, "test ! -e /etc/passwd")).code != 0
        assert await pods.get_state() == "Running"


async def test_preview_assumes_even_if_the_server_fails(tmp_path: Path, run_cli: RunCommand) -> None:
    template = {"spec": {"restartPolicy": "Never", "containers": [script("curl http://db.example.com")]}}
    path = tmp_path / "job.json"
    path.write_text(json.dumps(manifest("Job", "j", spec={"template": template})))
    async with running_pod_cluster(on_unsimulated="fail") as pods:
        result = await asyncio.to_thread(run_cli, "preview", "-f", path, "--server", pods.cluster.url)
    assert result.exit_code == 0
    assert "127" not in result.stderr


@pytest.mark.parametrize(
    ("behavior", "remedy"),
    [
        ({"runs": [{"log": "hello"}]}, "an exit code, a duration or a script"),
        ({"script": "curl example.com"}, "change that script"),
    ],
)
async def test_notice_says_what_a_matching_behavior_lacks(pods: PodCluster, behavior: JsonObject, remedy: str) -> None:
    warnings = pods.cluster.history.log_requests()
    await pods.set_behavior(**behavior)
    await pods.create(containers=[container(**PYTHON)], restartPolicy="Never", wait=2)
    (warning,) = warnings.pop_warnings()
    assert remedy in warning


@pytest.mark.parametrize(
    ("image", "has_shell"),
    [
        ("gcr.io/distroless/static-debian12:nonroot", False),
        ("registry.k8s.io/pause:3.10", False),
        ("scratch", False),
        ("gcr.io/distroless/base:debug-nonroot", True),
    ],
)
async def test_command_in_an_image_without_a_shell_gets_an_event(image: str, has_shell: bool) -> None:
    async with running_pod_cluster() as pods:
        await pods.create(container(image=image, command=["sh", "-c", "sleep 60"]))
        assert ["the image has no shell" in notice for notice in await list_notices(pods)] == [True] * (not has_shell)


async def test_http_hooks_succeed_with_an_event() -> None:
    request = {"httpGet": {"port": 80}}
    async with running_pod_cluster() as pods:
        await pods.create(container(lifecycle={"postStart": request, "preStop": request}))
        await pods.delete()
        assert pods.list_statuses()[1:] == ["Running Running Ready", "Failed Error:143", "deleted"]
        post_start, pre_stop = await list_notices(pods)
        assert "its postStart hook is not run" in post_start
        assert "its preStop hook is not run" in pre_stop


async def test_network_probe_gets_an_event_only_if_nothing_can_listen() -> None:
    probes = {"readinessProbe": {"httpGet": {"port": 80}}, "livenessProbe": {"tcpSocket": {"port": 80}}}
    async with running_pod_cluster() as pods:
        await pods.set_behavior(probes={"liveness": True})
        await pods.create(
            script("sleep 60", **probes), script("exec httpd -f", "web", **probes), container("c", **probes)
        )
        assert sorted(notice.partition(" is not run")[0] for notice in await list_notices(pods)) == [
            "Container main: its readiness probe",
            "Container web: its command",
        ]
