"""Test what runs the command of an exec request, and for how long."""

import asyncio
import io
import tarfile
from collections.abc import AsyncIterator

import aiohttp
import pytest

from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.kubelet.runtime.exec_functions import ExecResult
from tests.support.apiserver import set_container_state
from tests.support.exec_sessions import SUCCESS, V4, V5, Output, build_path, get_error, read_output, run, start_pod
from tests.support.objects import node, pod
from tests.support.waiting import eventually


@pytest.fixture
async def cluster() -> AsyncIterator[Engine]:
    """A cluster in which the pod `p` is running."""
    async with Engine(profile="kubernetes", clock="virtual", nodes=1) as started:
        await start_pod(started, "p")
        yield started


@pytest.fixture
async def http(cluster: Engine) -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession(cluster.url) as session:
        yield session


async def test_unknown_program_fails_and_names_the_remedy(cluster, http) -> None:
    requests = cluster.history.log_requests()
    output = await run(http, "psql", "-c", "select 1")
    assert output.exit_code == 127
    assert b'the program "psql" is not simulated' in output.stderr
    assert b"ContainerBehavior" in output.stderr
    assert requests.pop_warnings()[-1].startswith("pod/p: exec of `psql -c 'select 1'`: ")


async def test_later_function_is_asked_first_and_can_decline(cluster, http) -> None:
    async def answer(request):
        return "second" if request.command == ["b"] else None

    cluster.executor.functions += [lambda request: f"{request.pod['metadata']['name']}/{request.container}", answer]
    assert (await run(http, "a")).stdout == b"p/c"
    assert (await run(http, "b")).stdout == b"second"


@pytest.mark.parametrize(
    ("function", "problem"),
    [
        (lambda request: 1 / 0, "division by zero"),
        (lambda request: 0, "not int"),
        (lambda request: ExecResult(stdout=0), "must be str or bytes"),
        (lambda request: ExecResult(exit_code=256), "between 0 and 255"),
        (lambda request: pytest.fail("no"), "no"),
    ],
)
@pytest.mark.logs_exception
async def test_error_in_function_fails_the_command_and_is_remembered(cluster, http, function, problem) -> None:
    cluster.executor.functions.append(function)
    output = await run(http, "a")
    assert output.exit_code == 1
    assert problem.encode() in output.stderr
    with pytest.raises(Exception, match=problem):
        cluster.executor.raise_function_error()


async def test_function_precedes_behavior_and_behavior_precedes_shell(cluster, http) -> None:
    rules = [{"command": "echo a*", "stdout": "rule", "stderr": "!", "exit_code": 2}]
    await ClusterOperations(cluster).set_behavior(exec=rules)
    cluster.executor.functions.append(lambda request: "function" if request.command[1] == "aa" else None)
    assert (await run(http, "echo", "aa")).stdout == b"function"
    output = await run(http, "echo", "ab")
    assert (output.stdout, output.stderr, output.exit_code) == (b"rule", b"!", 2)
    assert (await run(http, "echo", "b")).stdout == b"b\n"


async def test_command_outlives_its_client_but_not_its_container_or_cluster(cluster, http) -> None:
    async def send_and_disconnect(name: str, script: str) -> None:
        async with http.ws_connect(build_path("sh", "-c", script, name=name, stdin=True), protocols=[V4]) as socket:
            await socket.send_bytes(b"\x00data")
        await eventually(lambda: cluster.watchers() == 0, "the session ends")

    def list_commands() -> list[str]:
        return [task.get_name() for task in asyncio.all_tasks() if task.get_name().startswith("exec in")]

    await start_pod(cluster, "q", command=["sleep", "60"])
    await send_and_disconnect("q", "cat > /tmp/a; sleep 5; mv /tmp/a /tmp/b")
    await cluster.advance("5s")
    assert (await run(http, "cat", "/tmp/b", name="q")).stdout == b"data"

    await send_and_disconnect("p", "sleep infinity")
    await send_and_disconnect("q", "sleep infinity")
    await cluster.advance("1m")
    assert list_commands() == ["exec in p"]
    await cluster.stop()
    await eventually(lambda: not list_commands(), "the command ends")


async def test_sleeping_command_follows_the_virtual_clock(cluster, http) -> None:
    async with http.ws_connect(build_path("sh", "-c", "echo a; sleep 600; echo b"), protocols=[V4]) as socket:
        assert [await socket.receive_bytes() for _ in range(2)] == [b"\x01", b"\x01a\n"]
        await cluster.advance("599s")
        assert cluster.watchers() == 1
        await cluster.advance("1s")
        assert await read_output(socket) == Output(b"b\n", b"", SUCCESS)


@pytest.mark.slow
async def test_endless_output_is_limited(cluster, http) -> None:
    async with http.ws_connect(build_path("sh", "-c", "while true; do echo y; done"), protocols=[V4]) as socket:
        assert (await read_output(socket)).exit_code != 0


async def test_attach_says_that_the_command_is_not_run(cluster, http) -> None:
    await start_pod(cluster, "q", command=["curl", "http://db.example.com"], stdin=True, stdinOnce=True)
    async with http.ws_connect(build_path(name="q", stdin=True), protocols=[V5]) as socket:
        await socket.send_bytes(b"\xff\x00")
        await cluster.advance("2s")
        output = await read_output(socket)
    assert output.stdout == b""
    assert b"its command is not run" in output.stderr


async def test_attach_forwards_input_to_a_script(cluster, http) -> None:
    await start_pod(cluster, "q", command=["head", "-n", "1"], stdin=True)
    async with http.ws_connect(build_path(name="q", stdin=True), protocols=[V4]) as socket:
        await socket.send_bytes(b"\x00a\n")
        assert await read_output(socket) == Output(b"a\n", b"", SUCCESS)


async def test_function_reads_a_terminal_with_echo_until_ctrl_d(cluster, http) -> None:
    cluster.executor.functions.append(lambda request: request.read_stdin().upper())
    async with http.ws_connect(build_path("a", stdin=True, tty=True), protocols=[V4]) as socket:
        await socket.send_bytes(b"\x00hi\r\x04")
        assert await read_output(socket) == Output(b"hi\r\nHI\r\n", b"", SUCCESS)


def build_archive(name: str, data: bytes, mode: str = "w") -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode=mode) as archive:
        info = tarfile.TarInfo(name)
        info.size = len(data)
        archive.addfile(info, io.BytesIO(data))
    return buffer.getvalue()


async def extract(http: aiohttp.ClientSession, archive: bytes, *command: str, name: str = "p") -> Output:
    """Send an archive with version 4 of the protocol, which cannot close stdin."""
    async with http.ws_connect(build_path("tar", *command, name=name, stdin=True), protocols=[V4]) as socket:
        await socket.send_bytes(b"\x00" + archive)
        return await read_output(socket)


@pytest.mark.slow
@pytest.mark.parametrize(("options", "mode"), [("xvf", "w"), ("-xzvf", "w:gz")])
async def test_tar_stops_at_the_end_of_the_archive(http, options, mode) -> None:
    data = bytes(2048) + b"\xff"
    assert await extract(http, build_archive("a/b", data, mode), options, "-", "-C", "/tmp") == Output(
        b"a/b\n", b"", SUCCESS
    )
    with tarfile.open(fileobj=io.BytesIO((await run(http, "tar", "czf", "-", "-C", "/tmp", "a")).stdout)) as archive:
        assert archive.getnames() == ["a", "a/b"]
        assert archive.extractfile("a/b").read() == data


async def test_exec_reports_that_it_lacks_the_image(http, caplog) -> None:
    failed = await run(http, "sh", "-c", "test -f /app/x || echo no")
    assert (failed.stdout, failed.exit_code) == (b"", 127)
    assert b"/app/x" in failed.stderr
    assert "ContainerBehavior" in failed.status["message"]

    await run(http, "psql", stderr=False)
    assert "`psql` in pod default/p" in caplog.text


async def test_bad_archive_fails_only_its_own_command(cluster, http) -> None:
    await start_pod(cluster, "q", image="busybox", command=["sleep", "infinity"])
    for archive, directory in (
        (b"x" * 512, "/tmp"),
        (build_archive("a", b""), "/none"),
        (build_archive("a/" * 2000 + "b", b""), "/tmp"),
    ):
        assert (await extract(http, archive, "xf", "-", "-C", directory, name="q")).exit_code != 0
    assert b"/app" in (await run(http, "tar", "cf", "-", "/app/data")).stderr
    await cluster.client.delete(PODS, "default", "q")
    await cluster.advance("1m")
    async with http.get("/readyz") as response:
        assert response.status == 200


async def test_copy_inherits_logs_and_answers_exec(cluster) -> None:
    await start_pod(cluster, "q", command=["sh", "-c", "echo a; sleep 5; echo b; sleep infinity"])
    async with cluster.copy() as copy, aiohttp.ClientSession(copy.url) as session:
        assert await ClusterOperations(copy).logs("q") == "a\n"
        assert (await run(session, "echo", "hi", name="q")).stdout == b"hi\n"
        await copy.advance("5s")
        assert await ClusterOperations(copy).logs("q") == "a\nb\n"
    assert await ClusterOperations(cluster).logs("q") == "a\n"


async def test_pod_of_external_kubelet_is_rejected() -> None:
    async with Engine(nodes=0, clock="virtual") as cluster:
        await cluster.client.create(NODES, "", node("desk"))
        await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "desk"}))
        await set_container_state(cluster, {"running": {}})
        code, message = await get_error(cluster, build_path("ls"))
    assert code == 501
    assert "this server does not simulate the node desk" in message


async def test_webassembly_container_has_no_shell() -> None:
    async with Engine(clock="virtual") as cluster, aiohttp.ClientSession(cluster.url) as session:
        await start_pod(cluster, "p", image="wasm://blinky")
        await cluster.advance("5s")
        assert b"a WebAssembly image has no shell" in (await run(session, "sh")).stderr
