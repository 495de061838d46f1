"""Tests for the exec and attach protocols."""

import asyncio
import threading
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator

import aiohttp
import pytest
import pytest_asyncio

from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.endpoints import channels
from kube32_sim.apiserver.endpoints.watch import SLOW_READER_BYTES
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.testing import ExecResult
from tests.support.apiserver import bare_cluster, enforce_policy
from tests.support.exec_sessions import SUCCESS, V4, V5, Output, build_path, get_error, read_output, run, start_pod
from tests.support.loop_time import skip_time
from tests.support.objects import pod
from tests.support.policies import policy
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually
from tests.support.webhook import rule


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Engine]:
    """A cluster in which the pod `p` is running."""
    async with Engine(profile="kubernetes", clock="virtual", nodes=1) as started:
        await start_pod(started, "p")
        yield started


@pytest_asyncio.fixture
async def http(cluster: Engine) -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession(cluster.url) as session:
        yield session


@pytest.mark.parametrize("method", ["GET", "POST"])
@pytest.mark.parametrize(("offered", "chosen"), [([V4], V4), ([V4, V5], V5)])
async def test_exec_reports_output_and_exit_code(cluster, http, method, offered, chosen) -> None:
    cluster.executor.functions.append(lambda request: ExecResult(" ".join(request.command), b"\xff", 3))
    async with http.ws_connect(build_path("a", "b c"), method=method, protocols=offered) as socket:
        assert socket.protocol == chosen
        assert await socket.receive_bytes() == b"\x01"
        output = await read_output(socket)
    assert (output.stdout, output.stderr, output.exit_code) == (b"a b c", b"\xff", 3)
    assert output.status["reason"] == "NonZeroExitCode"


@pytest.mark.parametrize(
    ("protocols", "messages"),
    [
        ([], [b"\x01", b"\x01hi"]),
        (["channel.k8s.io"], [b"\x01", b"\x01hi"]),
        (["base64.channel.k8s.io"], ["1", "1aGk="]),
    ],
)
async def test_old_protocols_send_no_status_on_success(cluster, http, protocols, messages) -> None:
    cluster.executor.functions.append(lambda request: "hi")
    async with http.ws_connect(build_path("a"), protocols=protocols) as socket:
        assert [message.data async for message in socket] == messages


async def test_base64_protocol_decodes_input_and_reports_failure_as_text(cluster, http) -> None:
    path = build_path("sh", "-c", "read code; exit $code", stdin=True)
    async with http.ws_connect(path, protocols=["base64.channel.k8s.io"]) as socket:
        await socket.send_str("0" + b64encode(b"7\n").decode())
        *_, status = [message.data async for message in socket]
    assert status[0] == "3"
    assert b64decode(status[1:]).startswith(b"command terminated with non-zero exit code")


async def test_exec_needs_a_command_and_a_stream(cluster, http) -> None:
    for query, problem in (("stdout=1", "at least one command"), ("command=a", "at least 1 of stdin, stdout, stderr")):
        async with http.get(f"/api/v1/namespaces/default/pods/p/exec?{query}", headers={"Upgrade": "x"}) as response:
            assert problem in (await response.json())["message"]


async def test_sessions_are_counted_but_left_out_of_the_latency_histogram(cluster, http) -> None:
    await run(http, "true")
    await eventually(lambda: cluster.watchers() == 0, "the session ends")
    async with http.get("/metrics") as response:
        lines = [line for line in (await response.text()).splitlines() if 'subresource="exec"' in line]
    assert [line.partition("{")[0] for line in lines] == ["apiserver_request_total"]


async def test_only_requested_streams_are_sent(cluster, http) -> None:
    cluster.executor.functions.append(lambda request: ExecResult("out", "err"))
    assert await run(http, "a", stdout=False) == Output(b"", b"err", SUCCESS)


async def test_large_input_and_output_pass_until_stdin_is_closed(cluster, http) -> None:
    cluster.executor.functions.append(lambda request: request.read_stdin())
    piece = bytes(range(256)) * 1024
    async with http.ws_connect(build_path("a", stdin=True), protocols=[V5]) as socket:
        for _ in range(20):
            await socket.send_bytes(b"\x00" + piece)
        await socket.send_bytes(b"\xff\x00")
        assert await read_output(socket) == Output(piece * 20, b"", SUCCESS)


async def test_terminal_echoes_input_and_ignores_resizing(cluster, http) -> None:
    cluster.executor.functions.append(lambda request: ExecResult(stderr=request.read_stdin().upper()))
    async with http.ws_connect(build_path("a", stdin=True, tty=True), protocols=[V4]) as socket:
        await socket.send_bytes(b'\x04{"Width":80,"Height":24}')
        await socket.send_str("\x00hi\r\x04")
        assert await read_output(socket) == Output(b"hi\r\nHI\r\n", b"", SUCCESS)


@pytest.mark.parametrize("command", [["function"], ["head", "-c", str(32 << 20), "/dev/zero"]])
async def test_command_waits_for_a_client_that_does_not_read(cluster, http, monkeypatch, command) -> None:
    backlogs = [0]
    write = channels.ChannelConnection.write_stdout

    def write_and_measure(connection: channels.ChannelConnection, data: bytes) -> None:
        write(connection, data)
        backlogs.append(connection.get_backlog_bytes())

    monkeypatch.setattr(channels.ChannelConnection, "write_stdout", write_and_measure)
    cluster.executor.functions.append(lambda request: bytes(32 << 20) if request.command == ["function"] else None)
    async with http.ws_connect(build_path(*command), protocols=[V4]) as socket:
        await eventually(lambda: max(backlogs) > SLOW_READER_BYTES, "the output backs up")
        await cluster.advance("1m")
        assert sum([len(message.data) - 1 async for message in socket if message.data[0] == 1]) == 32 << 20
    assert max(backlogs) < 1 << 20


async def test_attached_client_that_does_not_read_is_disconnected(cluster, http) -> None:
    await start_pod(cluster, "q", command=["sh", "-c", "while sleep 1; do head -c 2000000 /dev/zero; done"])
    async with http.ws_connect(build_path(name="q"), protocols=[V4]):
        await cluster.advance("20s")
        await eventually(lambda: cluster.watchers() == 0, "the client is disconnected")


async def test_attached_client_waits_for_a_command_that_does_not_read(cluster, http) -> None:
    await start_pod(cluster, "q", command=["sh", "-c", "sleep 5; wc -c"], stdin=True, stdinOnce=True)
    async with http.ws_connect(build_path(name="q", stdin=True), protocols=[V5]) as socket:

        async def send() -> None:
            for _ in range(128):
                await socket.send_bytes(bytes(1 + (256 << 10)))
            await socket.send_bytes(b"\xff\x00")

        sender = asyncio.create_task(send())
        for _ in range(1000):
            await yield_to_loop()
        assert not sender.done()
        await cluster.advance("5s")
        assert (await read_output(socket)).stdout.strip() == b"%d" % (32 << 20)
        await sender


async def test_program_that_the_image_lacks_fails_to_start(cluster, http) -> None:
    await start_pod(cluster, "q", image="alpine", command=["sleep", "infinity"])
    output = await run(http, "bash", name="q")
    assert (output.stderr, output.status["reason"], output.status["code"]) == (b"", "InternalError", 500)
    assert output.status["message"].startswith("Internal error occurred: error executing command in container: failed")
    assert output.status["message"].endswith('exec: "bash": executable file not found in $PATH: unknown')


async def receive_until(socket: aiohttp.ClientWebSocketResponse, end: bytes) -> bytes:
    text = b""
    while not text.endswith(end):
        text += (await socket.receive_bytes(timeout=WAIT_TIMEOUT))[1:]
    return text


@pytest.mark.parametrize("command", [["sh"], []], ids=["exec", "attach"])
async def test_terminal_has_a_prompt_and_handles_its_keys(cluster, http, command) -> None:
    await start_pod(cluster, "q", image="busybox", stdin=True, tty=True)
    async with http.ws_connect(build_path(*command, name="q", stdin=True, tty=True), protocols=[V5]) as socket:
        await receive_until(socket, b"# ")
        await socket.send_bytes(b"\x00echo ab\x7fc\r")
        assert b"\r\nac\r\n" in await receive_until(socket, b"# ")
        await socket.send_bytes(b"\x00echo started; sleep 100\r")
        await receive_until(socket, b"\nstarted\r\n")
        await socket.send_bytes(b"\x00\x03")
        await receive_until(socket, b"# ")
        await socket.send_bytes(b"\x00curl\r")
        assert b"not simulated" in await receive_until(socket, b"# ")
        await socket.send_bytes(b"\x00true\r\x04")
        assert (await read_output(socket)).exit_code == 0


async def test_blocked_function_holds_up_neither_the_clock_nor_shutdown(cluster, http) -> None:
    release = threading.Event()
    cluster.executor.functions.append(lambda request: release.wait() and None)
    try:
        async with http.ws_connect(build_path("a"), protocols=[V4]) as socket:
            await socket.receive()
            await cluster.advance("1m")
            await cluster.stop()
            assert (await read_output(socket)).status is None
    finally:
        release.set()


async def test_command_is_killed_with_its_container(cluster, http) -> None:
    cluster.executor.functions.append(lambda request: request.read_stdin())
    async with http.ws_connect(build_path("a", stdin=True), protocols=[V4]) as socket:
        await cluster.client.delete(PODS, "default", "p")
        await cluster.advance("1m")
        assert (await read_output(socket)).exit_code == 137
    cluster.executor.raise_function_error()


SLOW_COMMAND = ("sh", "-c", "echo first; sleep $0; echo second; echo ok > /tmp/done; exit 4")


async def test_fault_cuts_the_session_but_not_its_command(cluster, http) -> None:
    """A client that reconnects after a broken exec session can be tested only if a fault can cut one."""
    await ClusterOperations(cluster).api_fault("*", "pods/exec", f"close:{NEVER}s")
    async with http.ws_connect(build_path(*SLOW_COMMAND, "5"), protocols=[V4]) as socket:
        assert [await socket.receive_bytes() for _ in range(2)] == [b"\x01", b"\x01first\n"]
        await skip_time(NEVER)
        assert await read_output(socket) == Output()
    await cluster.advance("5s")
    assert (await run(http, "cat", "/tmp/done")).stdout == b"ok\n"


async def test_fault_without_a_delay_cuts_even_an_instant_command(cluster, http) -> None:
    await ClusterOperations(cluster).api_fault("get", "pods/exec", "close")
    assert await run(http, "echo", "hi") == Output()


@pytest.mark.parametrize("seconds", ["5", "100"], ids=["writes-during-partition", "silent-until-not-ready"])
async def test_partition_cuts_the_session_but_not_its_command(cluster, http, seconds) -> None:
    operations = ClusterOperations(cluster)
    async with http.ws_connect(build_path(*SLOW_COMMAND, seconds), protocols=[V4]) as socket:
        assert [await socket.receive_bytes() for _ in range(2)] == [b"\x01", b"\x01first\n"]
        await operations.fault("linux-0", "partitioned")
        await cluster.advance("90s")
        assert await read_output(socket) == Output()
    await operations.heal("linux-0")
    await cluster.advance("20s")
    assert (await run(http, "cat", "/tmp/done")).stdout == b"ok\n"


async def test_disconnecting_ends_the_session(cluster, http) -> None:
    cluster.executor.functions.append(lambda request: request.read_stdin())
    async with http.ws_connect(build_path("a", stdin=True), protocols=[V4]) as socket:
        await socket.receive()
        assert cluster.watchers() == 1
    await eventually(lambda: cluster.watchers() == 0, "the session ends")
    await cluster.settle()


@pytest.mark.parametrize(
    ("path", "headers", "code", "message"),
    [
        (build_path("a", name="none"), {}, 404, 'pods "none" not found'),
        (build_path("a", container="x"), {}, 400, "container x is not valid for pod p"),
        (build_path(container="x"), {}, 400, "container x is not valid for pod p"),
        (build_path("a", stdout=False, stderr=False), {}, 400, "you must specify at least 1 of stdin, stdout, stderr"),
        (build_path(""), {}, 400, "you must specify at least one command"),
        (build_path("a"), {"Upgrade": "SPDY/3.1"}, 400, "only over WebSockets, not SPDY"),
        (build_path("a"), {"Sec-WebSocket-Protocol": "v9.channel.k8s.io"}, 403, "use one of v5.channel.k8s.io"),
        (build_path("a"), {"Origin": "http://evil.example"}, 403, "cross-origin requests are not allowed"),
    ],
)
async def test_invalid_request_is_rejected_before_the_upgrade(cluster, path, headers, code, message) -> None:
    status, text = await get_error(cluster, path, **headers)
    assert status == code
    assert message in text


async def test_plain_request_must_upgrade(http) -> None:
    async with http.post(build_path("a")) as response:
        assert (response.status, (await response.json())["message"]) == (400, "Upgrade request required")


async def test_exec_reaches_a_container_whose_post_start_hook_is_running(cluster, http) -> None:
    await start_pod(cluster, "starting", lifecycle={"postStart": {"sleep": {"seconds": 20}}})
    assert (await cluster.client.get(PODS, "default", "starting"))["status"]["phase"] == "Pending"
    async with http.ws_connect(build_path("sleep", "30", name="starting"), protocols=[V4]) as socket:
        await socket.receive_bytes()
        await cluster.client.patch(PODS, "default", "starting", {"metadata": {"labels": {"a": "b"}}})
        await cluster.advance(31)
        assert (await read_output(socket)).exit_code == 0


@pytest.mark.parametrize("upgrade", ["websocket", "SPDY/3.1"])
async def test_container_must_be_running(cluster, upgrade) -> None:
    await start_pod(cluster, "waiting", envFrom=[{"secretRef": {"name": "missing"}}])
    path = build_path("a", name="waiting")
    assert await get_error(cluster, path, Upgrade=upgrade) == (500, 'container not found ("c")')


async def test_pod_must_have_a_node(cluster) -> None:
    await cluster.client.create(PODS, "default", pod("pending", spec={"nodeSelector": {"a": "b"}}))
    assert await get_error(cluster, build_path("a", name="pending")) == (
        400,
        "pod pending does not have a host assigned",
    )


async def test_admission_policy_sees_the_command(cluster, http) -> None:
    validation = {"expression": "object.command[0] != 'rm'", "message": "do not remove files"}
    await enforce_policy(cluster, policy(validation, rules=[rule(["pods/exec"], ["CONNECT"])]))
    cluster.executor.functions.append(lambda request: "ok")
    assert (await run(http, "ls")).stdout == b"ok"
    assert "do not remove files" in (await get_error(cluster, build_path("rm")))[1]


@pytest.mark.parametrize(
    ("verbs", "agent", "problem"),
    [
        (["get"], "python", 'cannot create resource "pods/exec"'),
        (["get"], "kubectl/v1.34.3", 'cannot create resource "pods/exec"'),
        (["create"], "python", 'cannot get resource "pods/exec"'),
        (["create"], "kubectl/v1.34.3", "not found"),
        (["get", "create"], "python", "not found"),
    ],
)
async def test_websocket_needs_the_create_permission(verbs, agent, problem) -> None:
    api = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "exec"}}
    role = {**api, "kind": "Role", "rules": [{"apiGroups": [""], "resources": ["pods/exec"], "verbs": verbs}]}
    binding = {**api, "kind": "RoleBinding", "roleRef": {"kind": "Role", "name": "exec"}}
    binding["subjects"] = [{"kind": "User", "name": "jo"}]
    async with bare_cluster(authorization_mode="RBAC") as cluster:
        await ClusterOperations(cluster).apply([role, binding])
        headers = {"Impersonate-User": "jo", "User-Agent": agent}
        assert problem in (await get_error(cluster, build_path("a"), **headers))[1]


async def test_attach_feeds_stdin_and_replays_the_output_of_a_stdin_once_container(cluster, http) -> None:
    script = "echo ready; read word; echo $word >&2; cat; exit 3"
    await start_pod(cluster, "q", command=["sh", "-c", script], stdin=True, stdinOnce=True)
    async with http.ws_connect(build_path(name="q", stdin=True), protocols=[V5]) as socket:
        await socket.send_bytes(b"\x00one\ntwo\n")
        await socket.send_bytes(b"\xff\x00")
        assert await read_output(socket) == Output(b"ready\ntwo\n", b"one\n", SUCCESS)
    status = (await cluster.client.get(PODS, "default", "q"))["status"]
    assert status["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 3


async def test_end_of_input_detaches_from_a_container_whose_stdin_stays_open(cluster, http) -> None:
    await start_pod(cluster, "q", command=["sh"], stdin=True)
    for line, output in ((b"a=1; echo set", b"set\n"), (b"echo $a", b"1\n")):
        async with http.ws_connect(build_path(name="q", stdin=True), protocols=[V5]) as socket:
            await socket.send_bytes(b"\x00" + line + b"\n")
            await socket.send_bytes(b"\xff\x00")
            assert await read_output(socket) == Output(output, b"", SUCCESS)


async def test_attach_shows_only_new_output_of_other_containers(cluster, http) -> None:
    await start_pod(cluster, "q", command=["sh", "-c", "echo a; sleep 5; echo b"])
    async with http.ws_connect(build_path(name="q"), protocols=[V4]) as socket:
        await socket.receive()
        await cluster.advance("5s")
        assert await read_output(socket) == Output(b"b\n", b"", SUCCESS)


async def test_input_is_not_lost_if_the_client_disconnects_after_sending_it(cluster, http) -> None:
    data = bytes(range(256)) * 1024
    path = build_path("sh", "-c", "wc -c > /tmp/size", stdin=True)
    socket = await http.ws_connect(path, protocols=[V4])
    await socket.receive()
    for _ in range(32):
        await socket.send_bytes(b"\x00" + data)
    socket._response.close()  # without the closing handshake
    await eventually(lambda: cluster.watchers() == 0, "the session ends")
    await cluster.settle()
    assert (await run(http, "cat", "/tmp/size")).stdout.strip() == b"%d" % (32 * len(data))


async def test_unreachable_node_fails_the_request(cluster) -> None:
    await ClusterOperations(cluster).fault("linux-0", "partitioned")
    assert await get_error(cluster, build_path("ls")) == (503, "error dialing backend: the node linux-0 is partitioned")


async def test_strict_mode_rejects_exec() -> None:
    async with Engine(clock="virtual", strict=True) as cluster:
        await start_pod(cluster, "p", image="wasm://blinky")
        code, message = await get_error(cluster, build_path("sh"))
    assert code == 404
    assert "exec" in message
