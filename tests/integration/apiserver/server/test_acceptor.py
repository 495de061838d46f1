"""Test how the server accepts connections, in each event loop."""

import asyncio
import errno
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from typing import Any
from unittest import mock

import pytest
import pytest_socket
import uvloop

from kube32_sim.apimachinery.mock_defenses import sockets
from kube32_sim.apimachinery.mock_defenses.sockets import Socket, bind_sockets
from kube32_sim.apiserver.server import acceptor
from kube32_sim.cluster.engine import Engine
from tests.support.waiting import WAIT_TIMEOUT
from tests.support.wire import connected

REQUEST = b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
OK = b"HTTP/1.1 200"


@pytest.fixture(params=[asyncio.SelectorEventLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def runner(request: pytest.FixtureRequest) -> Iterator[asyncio.Runner]:
    with asyncio.Runner(loop_factory=request.param) as runner:
        yield runner


def bare_cluster(**options: Any) -> Engine:
    return Engine(nodes=0, controllers="none", **options)


def send_request(port: int, context: ssl.SSLContext | None = None) -> socket.socket:
    """Open a connection and send a request, without `socket.socket` or the event loop."""
    connection = Socket()
    connection.settimeout(WAIT_TIMEOUT)
    connection.connect(("127.0.0.1", port))
    if context is not None:
        connection = context.wrap_socket(connection, server_hostname="127.0.0.1")
    connection.sendall(REQUEST)
    return connection


async def fetch_status(port: int, context: ssl.SSLContext | None = None) -> bytes:
    def fetch() -> bytes:
        with send_request(port, context) as connection:
            return connection.recv(len(OK))

    return await asyncio.to_thread(fetch)


def has_response(connection: socket.socket) -> bool:
    connection.setblocking(False)
    with suppress(BlockingIOError):
        return connection.recv(len(OK)) == OK
    return False


def test_waiting_connections_are_answered_before_an_open_one_has_ten_more_turns(runner: asyncio.Runner) -> None:
    async def count_answered() -> int:
        async with bare_cluster() as cluster, connected(cluster.port) as busy:
            await busy("GET", "/readyz")
            with ExitStack() as stack:
                # The loop does not run meanwhile, so all of these wait in the kernel's queue.
                waiting = [stack.enter_context(send_request(cluster.port)) for _ in range(100)]
                for _ in range(10):
                    await busy("GET", "/readyz")
                return sum(map(has_response, waiting))

    assert runner.run(count_answered()) == 100


def disable_sockets(stack: ExitStack) -> None:
    pytest_socket.disable_socket()
    stack.callback(pytest_socket.enable_socket)


def mock_socket_class(stack: ExitStack) -> None:
    stack.enter_context(mock.patch("socket.socket"))


@pytest.mark.parametrize("replace_sockets", [disable_sockets, mock_socket_class])
@pytest.mark.parametrize("begins", ["before", "after"])
@pytest.mark.parametrize("uses_tls", [False, True], ids=["plain", "tls"])
def test_cluster_accepts_connections_while_the_socket_class_is_replaced(
    runner: asyncio.Runner, replace_sockets: Callable[[ExitStack], None], begins: str, uses_tls: bool
) -> None:
    async def run(stack: ExitStack) -> None:
        if begins == "before":
            replace_sockets(stack)
        async with bare_cluster(tls_self_signed=uses_tls) as cluster:
            if begins == "after":
                replace_sockets(stack)
            context = ssl.create_default_context(cadata=cluster.access.ca.decode()) if cluster.access.ca else None
            assert await fetch_status(cluster.port, context) == OK
            stack.close()
            assert await fetch_status(cluster.port, context) == OK

    with ExitStack() as stack:
        runner.run(run(stack))


@pytest.mark.parametrize(
    ("number", "logged"),
    [
        (errno.ECONNABORTED, []),
        (errno.EMFILE, ["too many open files"]),
        (errno.ENOBUFS, ["failed to accept a connection"]),
    ],
)
def test_connection_is_served_after_accepting_has_failed(
    runner: asyncio.Runner, monkeypatch: pytest.MonkeyPatch, caplog: Any, number: int, logged: list[str]
) -> None:
    errors, accept = [OSError(number, "injected") for _ in range(3)], Socket._accept  # type: ignore[attr-defined]

    def fail_at_first(listener: socket.socket) -> Any:
        if errors:
            raise errors.pop()
        return accept(listener)

    async def run() -> bytes:
        async with bare_cluster() as cluster:
            return await fetch_status(cluster.port)

    monkeypatch.setattr(acceptor, "ACCEPT_RETRY_DELAY", 0)
    with mock.patch.object(Socket, "_accept", fail_at_first):
        assert runner.run(run()) == OK
    assert [message.partition(":")[0] for message in caplog.messages] == logged


@pytest.mark.parametrize("iterations", range(5))
def test_stop_closes_a_connection_at_any_step_of_accepting_it(runner: asyncio.Runner, iterations: int) -> None:
    async def run() -> socket.socket:
        async with bare_cluster() as cluster:
            connection = socket.create_connection(("127.0.0.1", cluster.port), WAIT_TIMEOUT)
            for _ in range(iterations):
                await asyncio.sleep(0)
            await cluster.server.stop()
        return connection

    with runner.run(run()) as connection, suppress(ConnectionResetError):
        assert connection.recv(1) == b""


def test_loop_that_cannot_watch_a_listener_serves_it_too() -> None:
    class LoopOfWindows(asyncio.SelectorEventLoop):
        def add_reader(self, *_: Any) -> None:  # type: ignore[override]
            raise NotImplementedError

    async def run() -> list[bytes]:
        async with bare_cluster() as cluster:
            return await asyncio.gather(*(fetch_status(cluster.port) for _ in range(3)))

    with asyncio.Runner(loop_factory=LoopOfWindows) as runner:
        assert runner.run(run()) == [OK, OK, OK]


def test_tls_handshake_on_a_plain_port_is_logged_once_with_its_remedy(runner: asyncio.Runner, caplog: Any) -> None:
    async def run() -> None:
        async with bare_cluster() as cluster:
            for _ in range(3):
                with pytest.raises((ssl.SSLError, ConnectionError)):
                    await fetch_status(cluster.port, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
            assert await fetch_status(cluster.port) == OK

    runner.run(run())
    [message] = caplog.messages
    assert "--tls-self-signed" in message
    assert "token" in message


async def test_other_malformed_requests_are_not_taken_for_tls(bare: Engine, caplog: Any) -> None:
    async with connected(bare.port) as wire:
        await wire.send(b"\x00\x16 nonsense\r\n\r\n")
        assert (await wire.read_response()).status == 400
    [message] = caplog.messages
    assert message.startswith("rejected a malformed HTTP request: ")
    assert "TLS" not in message


def resolve_to(monkeypatch: pytest.MonkeyPatch, *hosts: str) -> None:
    def resolve(_: str, port: int, **__: Any) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port)) for host in hosts]

    monkeypatch.setattr(sockets._socket, "getaddrinfo", resolve)


def test_name_is_bound_on_each_of_its_addresses_that_this_machine_has(monkeypatch: pytest.MonkeyPatch) -> None:
    resolve_to(monkeypatch, "192.0.2.1", "127.0.0.1", "127.0.0.1")
    [listener] = bind_sockets("desk", 0)
    with listener:
        assert listener.getsockname()[0] == "127.0.0.1"


def test_name_without_an_address_of_this_machine_cannot_be_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    resolve_to(monkeypatch, "192.0.2.1")
    with pytest.raises(OSError, match="assign requested address"):
        bind_sockets("desk", 0)
