"""Run the rule tests against server and kubelet subprocesses, over HTTP and in real time.

A node's lease expires only after the test shortens it. Tests with the same options share a server, and share kubelets
unless they disturb them. Every test has its own namespace.
"""

import asyncio
import itertools
import signal
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import LEASES, NAMESPACES, NODES, PODS, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from tests.support.rules.environment import Timings, is_ready
from tests.support.servers import Server, clean_up_process, running_server, start_command
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually, observe_for

TIMINGS = Timings(lease=1, eviction=1, toleration=2, reconcile=0.1, lease_check=0.05)
SERVER_OPTIONS = (
    "--reconcile-interval", f"{TIMINGS.reconcile}s",
    "--lease-check-interval", f"{TIMINGS.lease_check}s",
    "--eviction-timeout", f"{15 + TIMINGS.eviction}s",
    "--default-toleration-seconds", f"{TIMINGS.toleration}",
)  # fmt: skip
BOARD_OPTIONS = ("--node-lease-duration-seconds", str(NEVER), "--lease-interval", "1s")


POLL_EVERY = 0.05


class BoardProcess:
    """A `kube32-sim kubelet` process for one node."""

    def __init__(self, name: str, url: str, directory: Path, *options: str) -> None:
        self.name = name
        self.log = directory / f"{name}.log"
        self._arguments = ["kubelet", "--server", url, "--name", name, *options]
        self._process: subprocess.Popen[str] | None = None

    @property
    def is_running(self) -> bool:
        """Whether the process is running. Raises `AssertionError` if it exited unexpectedly."""
        if self._process is None:
            return False
        if self._process.poll() is not None:
            raise AssertionError(
                f"{self.name} ended with exit code {self._wait_for_exit()}; its log:\n{self.log.read_text()}"
            )
        return True

    def start(self) -> None:
        """Start or restart the process with an empty log."""
        assert self._process is None
        self._process = start_command(self._arguments, self.log)

    def pause(self) -> None:
        """Suspend the process, leaving its connections open."""
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._signal(signal.SIGCONT)

    def kill(self) -> None:
        self._signal(signal.SIGKILL)
        self._wait_for_exit()

    def stop(self) -> None:
        """Send SIGTERM and assert a clean exit."""
        self._signal(signal.SIGCONT)
        self._signal(signal.SIGTERM)
        code, text = self._wait_for_exit(), self.log.read_text()
        assert code == 0, f"unclean SIGTERM shutdown of {self.name}: exit code {code}; its log:\n{text}"
        assert "Traceback" not in text, f"{self.name} logged a traceback; its log:\n{text}"

    def _signal(self, number: signal.Signals) -> None:
        assert self._process is not None, f"{self.name} is not running"
        self._process.send_signal(number)

    def _wait_for_exit(self) -> int:
        assert self._process is not None
        process, self._process = self._process, None
        try:
            return process.wait(timeout=WAIT_TIMEOUT)
        finally:
            clean_up_process(process)


Boards = dict[str, BoardProcess]  # by node name


class ProcessEnv:
    """A test environment of subprocesses. If `touched` is set, its kubelets are not reused."""

    timings = TIMINGS

    def __init__(self, client: HttpClient, namespace: str, boards: Boards) -> None:
        self.client = client
        self.namespace = namespace
        self.nodes = tuple(boards)
        self._boards = boards
        self.touched = False

    @property
    def boards(self) -> Boards:
        """The kubelet processes. Accessing them prevents their reuse by the next test."""
        self.touched = True
        return self._boards

    async def now(self) -> float:
        return RealClock().now()

    async def wait(self, seconds: float) -> None:
        await asyncio.to_thread(observe_for, seconds)

    async def until[T](self, condition: Callable[[], Awaitable[T]], description: str, within: float) -> T:
        return await eventually(condition, description, within + WAIT_TIMEOUT)

    async def unplug(self, node: str) -> None:
        self.boards[node].pause()
        await self.expire_lease(node)

    async def expire_lease(self, node: str) -> None:
        """Shorten the lease of a killed or paused board until its node is no longer Ready."""

        async def expired() -> bool:  # Repeats the patch, because a renewal may still be in flight.
            await self.client.patch(LEASES, "kube-node-lease", node, {"spec": {"leaseDurationSeconds": TIMINGS.lease}})
            return not is_ready(await self.client.get(NODES, "", node))

        await eventually(expired, f"the lease of {node} expires")

    async def plug_in(self, node: str) -> None:
        self.boards[node].resume()

    async def ready(self) -> None:
        """Wait until the node of every running kubelet is Ready."""

        async def all_ready() -> bool:
            names = {name for name, board in self._boards.items() if board.is_running}
            nodes = (await self.client.list(NODES)).items
            return names <= {node["metadata"]["name"] for node in nodes if is_ready(node)}

        await self.until(all_ready, f"nodes {', '.join(self.nodes)} are Ready", 0)


class Servers:
    """A pool of shared servers keyed by options, plus the reusable kubelets of the previous test."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._started: dict[tuple[str, ...], Server] = {}
        self._stack = ExitStack()
        self._numbers = itertools.count()
        self._spare: tuple[tuple[Any, ...], Boards] | None = None

    def get(self, *options: str) -> Server:
        if options not in self._started:
            directory = self.directory / f"server-{len(self._started)}"
            directory.mkdir()
            self._started[options] = self._stack.enter_context(running_server(directory, "--nodes", "0", *options))
        return self._started[options]

    def next_number(self) -> int:
        return next(self._numbers)

    def take(self, server: Server, count: int, profile: str) -> Boards | None:
        """Return the spare kubelets if they match the arguments, otherwise None."""
        if self._spare is None or self._spare[0] != (server, count, profile):
            return None
        boards, self._spare = self._spare[1], None
        return boards

    def keep(self, server: Server, profile: str, boards: Boards) -> None:
        self._spare = ((server, len(boards), profile), boards)

    def pop_spare(self) -> tuple[Server | None, Boards]:
        """Remove and return the spare kubelets and their server."""
        (key, boards), self._spare = self._spare or ((None,), {}), None
        return key[0], boards

    def stop(self) -> None:
        """Stop all processes and assert that they exit cleanly."""
        with self._stack:
            stop_boards(self.pop_spare()[1])


def stop_boards(boards: Boards) -> None:
    """Stop all kubelets, even if stopping one of them fails."""
    with ExitStack() as stack:
        for board in boards.values():
            if board.is_running:
                stack.callback(board.stop)


@contextmanager
def running_boards(url: str, directory: Path, names: Iterable[str], *options: str) -> Iterator[Boards]:
    """Run a kubelet per name. Those still running at the end must exit cleanly."""
    boards = start_boards(url, directory, names, *options)
    try:
        yield boards
    finally:
        stop_boards(boards)


def start_boards(url: str, directory: Path, names: Iterable[str], *options: str) -> Boards:
    boards = {name: BoardProcess(name, url, directory, *options) for name in names}
    for board in boards.values():
        board.start()
    return boards


@asynccontextmanager
async def process_env(servers: Servers, options: Mapping[str, Any]) -> AsyncIterator[ProcessEnv]:
    """Create an environment from `ServeOptions` fields. Timing options are fixed to `TIMINGS`."""
    server_options = dict(options)
    count, profile = server_options.pop("nodes", 2), server_options.pop("board", "esp32-s3")
    server = servers.get(*SERVER_OPTIONS, *_to_cli_args(server_options))
    _check_log(server)
    name = f"rules-{servers.next_number()}"
    async with HttpClient(Access(server.url)) as client:
        boards = servers.take(server, count, profile)
        if boards is None:
            await _remove_spare(servers)
            names = [f"{name}-{number}" for number in range(count)]
            boards = start_boards(server.url, servers.directory, names, "--board", profile, *BOARD_OPTIONS)
        env = ProcessEnv(client, name, boards)
        initial = None
        try:
            await client.create(NAMESPACES, "", {"metadata": {"name": name}})
            await env.ready()
            initial = await _snapshot_nodes(env)
            yield env
        finally:
            servers.keep(server, profile, boards)
            await _clean(env)
            if not await _can_reuse_kubelets(env, initial):
                await _remove_spare(servers)
    _check_log(server)


def _check_log(server: Server) -> None:
    text = server.log.read_text()
    assert "Traceback" not in text, f"the server logged a traceback; its log:\n{text}"


def _to_cli_args(options: Mapping[str, Any]) -> tuple[str, ...]:
    """Convert `ServeOptions` fields to command-line arguments."""
    times = [name for name in options if name.endswith(("_interval", "_timeout", "_seconds"))]
    assert times == [], "tests marked `all_environments` must use env.timings"
    return tuple(word for name, value in options.items() for word in (f"--{name.replace('_', '-')}", str(value)))


async def _clean(env: ProcessEnv) -> None:
    """Delete the test's namespace and wait until it is removed."""
    client, namespace = env.client, env.namespace
    await _delete(client, NAMESPACES, "", namespace)

    async def deleted() -> bool:
        for pod in (await client.list(PODS, namespace)).items:  # The pod's kubelet may no longer be running.
            await _delete(client, PODS, namespace, pod["metadata"]["name"], gracePeriodSeconds=0)
        return namespace not in {item["metadata"]["name"] for item in (await client.list(NAMESPACES)).items}

    await env.until(deleted, f"namespace {namespace} is deleted", 0)
    remaining = [pod["metadata"]["name"] for pod in (await client.list(PODS)).items]
    assert remaining == [], "tests marked `all_environments` must use env.namespace"


async def _snapshot_nodes(env: ProcessEnv) -> list[JsonObject]:
    """Return the nodes without their volatile fields."""
    nodes = (await env.client.list(NODES)).items
    for node in nodes:
        node["metadata"] = {key: node["metadata"].get(key) for key in ("uid", "labels", "annotations")}
        node["status"] = {"allocatable": node["status"].get("allocatable"), "ready": is_ready(node)}
    return nodes


async def _can_reuse_kubelets(env: ProcessEnv, initial: list[JsonObject] | None) -> bool:
    """Return whether the kubelets were undisturbed and their nodes soon return to the initial state."""
    if env.touched or initial is None:
        return False
    for _ in range(20):
        if await _snapshot_nodes(env) == initial:
            return True
        await env.wait(POLL_EVERY)
    return False


async def _remove_spare(servers: Servers) -> None:
    """Stop the spare kubelets and delete their nodes."""
    server, boards = servers.pop_spare()
    stop_boards(boards)
    if server is not None:
        async with HttpClient(Access(server.url)) as client:
            for name in boards:
                await _delete(client, NODES, "", name)


async def _delete(client: HttpClient, resource: Resource, namespace: str, name: str, **options: Any) -> None:
    try:
        await client.delete(resource, namespace, name, options=options)
    except ApiError as error:
        if error.code != 404:
            raise
