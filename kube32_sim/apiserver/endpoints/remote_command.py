"""Serve `exec` and `attach`. `RemoteCommands` does the work in the container, and `channels` carries the streams."""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack

from aiohttp import hdrs, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apimachinery.paths import Query, parse_bool_param
from kube32_sim.apimachinery.remote_command import KILLED_EXIT_CODE, RemoteCommandError, RemoteCommands
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import resolve_future
from kube32_sim.apiserver.endpoints import websockets
from kube32_sim.apiserver.endpoints.channels import ChannelConnection, StreamOptions
from kube32_sim.apiserver.endpoints.log_stream import watch_pod
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.endpoints.watch import StreamTracker
from kube32_sim.apiserver.registry import connections, logs
from kube32_sim.apiserver.registry.logs import AttemptIdentity
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.storage.logs import LogChunk
from kube32_sim.storage.watch import WatchBroadcaster

SUCCESS: JsonObject = {"metadata": {}, "status": "Success"}
WEBSOCKET_REQUIRED = (
    "the simulator serves exec and attach only over WebSockets, not SPDY: use kubectl 1.31 or newer, or in client-go, "
    "remotecommand.NewWebSocketExecutor"
)


class RemoteCommandHandler:
    """HTTP handler for the `exec` and `attach` subresources of pods. Requests must have passed admission."""

    def __init__(
        self, registry: Registry, broadcaster: WatchBroadcaster, streams: StreamTracker, commands: RemoteCommands
    ) -> None:
        self._registry = registry
        self._broadcaster = broadcaster
        self._streams = streams
        self._commands = commands

    async def __call__(self, context: RequestContext) -> web.StreamResponse:
        options = _parse_stream_options(context.query)
        pod, run = self._find_running_container(context, options)
        self._streams.admit()
        connection = ChannelConnection(context, options, self._registry.clock, self._streams)
        session = _Session(self._registry, self._commands, connection, pod, run)
        # Nothing is awaited between reading the pod and watching it, or the container's exit could be missed.
        stop_watching = watch_pod(
            self._registry,
            self._broadcaster,
            context,
            lambda current: logs.has_run_ended(current, run),
            on_end=session.on_container_exit,
            on_lost=session.end,
            on_reachable=connection.flush,
        )
        self._streams.add(connection)
        command: asyncio.Task[None] | None = None
        try:
            await connection.open()
            context.register_stream(session)
            if context.info.subresource == "exec":
                command = session.start_command(context.query["command"])
                self._streams.add_detached(command)
                await session.wait_for_command(command)
            else:
                await session.attach(context)
        finally:
            if command is None:
                stop_watching()
            else:
                command.add_done_callback(lambda _: stop_watching())
            self._streams.discard(connection)
        return connection.socket

    def _find_running_container(
        self, context: RequestContext, options: StreamOptions
    ) -> tuple[JsonObject, AttemptIdentity]:
        """Validate a request, and return its pod and container.

        The choice of protocol is checked last. kubectl retries a rejected WebSocket with SPDY and shows only the second
        error, which must therefore be the same.
        """
        action = context.info.subresource
        pod = self._registry.get(context.to_write_request()).get_object()
        context.observed_revision = self._registry.store.revision
        container = logs.resolve_container(pod, context.info.name, (context.query.get("container") or ("",))[0])
        connections.check_node_assigned(self._registry, pod)
        run = logs.get_current_attempt(pod, container)
        if run is None and (attempt := self._commands.find_attempt(pod, container)) is not None:
            # The status does not show a container until its postStart hook has ended.
            run = AttemptIdentity(pod["metadata"]["uid"], container, attempt[0], format_rfc3339(attempt[1]))
        connections.check_node_reachable(self._registry, pod["spec"]["nodeName"])
        if run is not None:
            self._commands.check_supported(pod, action)
        if hdrs.UPGRADE not in context.request.headers:
            raise errors.bad_request("Upgrade request required")
        if not (options.stdin or options.stdout or options.stderr):
            raise errors.bad_request("you must specify at least 1 of stdin, stdout, stderr")
        if run is None:
            raise errors.ApiError(500, "InternalError", f'container not found ("{container}")')  # as the kubelet does
        if action == "exec" and not any(context.query.get("command", ())):
            raise errors.bad_request("you must specify at least one command for the container")
        if not websockets.is_upgrade(context.request):
            raise errors.bad_request(WEBSOCKET_REQUIRED)
        return pod, run


def _parse_stream_options(query: Query) -> StreamOptions:
    return StreamOptions(
        stdin=parse_bool_param(query.get("stdin")),
        stdout=parse_bool_param(query.get("stdout")),
        stderr=parse_bool_param(query.get("stderr")),
        tty=parse_bool_param(query.get("tty")),
    )


class _Session:
    """One exec or attach request, from the upgrade to the final Status."""

    def __init__(
        self,
        registry: Registry,
        commands: RemoteCommands,
        connection: ChannelConnection,
        pod: JsonObject,
        run: AttemptIdentity,
    ) -> None:
        self._registry = registry
        self._commands = commands
        self._connection = connection
        self._pod = pod
        self._run = run
        self._status: JsonObject | None = None
        self._ended = asyncio.Event()
        self._container_exit: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    @property
    def is_done(self) -> bool:
        return self._connection.socket.closed

    def end(self) -> None:
        """Close the session without a Status, as when the connection to the kubelet is lost. A command runs on."""
        self._connection.mute()
        self._ended.set()

    def on_container_exit(self) -> None:
        self._ended.set()
        resolve_future(self._container_exit)

    def start_command(self, command: Sequence[str]) -> asyncio.Task[None]:
        """Start a command. As in a real container, it outlives a client that disconnects.

        Clients that copy files depend on this: they send an archive and close the connection without waiting.
        """
        task = self._registry.clock.spawn(self._run_command(command), f"exec in {self._pod['metadata']['name']}")
        self._container_exit.add_done_callback(lambda _: task.cancel())
        return task

    async def wait_for_command(self, command: asyncio.Task[None]) -> None:
        """Relay the command's streams until it exits or the client disconnects."""
        # A disconnection cancels this call, but input that has already arrived must still reach the command.
        receiver = asyncio.create_task(self._connection.receive_input(self._ended.set))
        receiver.add_done_callback(lambda _: self._connection.close_input())
        command.add_done_callback(lambda _: receiver.cancel())
        await self._ended.wait()
        receiver.cancel()
        await asyncio.wait([receiver])
        await self._connection.finish(self._status or _build_exit_status(KILLED_EXIT_CODE))

    async def _run_command(self, command: Sequence[str]) -> None:
        try:
            code = await self._commands.exec(self._pod, self._run.container, command, self._connection)
            self._status = _build_exit_status(code)
        except RemoteCommandError as error:
            self._connection.write_stderr(f"{error}\n".encode(errors="replace"))
            self._status = _build_exit_status(error.exit_code, str(error))
        except errors.ApiError as error:
            self._status = error.to_status()
        except Exception:
            self._status = errors.ApiError(500, "InternalError", "exec failed; see the simulator's log").to_status()
            raise
        finally:
            self._ended.set()

    async def attach(self, context: RequestContext) -> None:
        """Relay the streams of the container's main process until it exits or the client detaches."""
        spec = _get_container_spec(self._pod, self._run.container)
        with ExitStack() as cleanup:
            # `kubectl run -i` attaches as soon as it can. A real container takes time to start, but a simulated one has
            # always written its first output by then.
            if spec.get("stdinOnce"):
                self._send_chunks(self._read_earlier_output(context))
            elif spec.get("tty"):  # An unfinished line is a prompt, which a real shell would print after the attach.
                last_line = self._read_earlier_output(context, tail_lines=1)
                self._send_chunks(last_line if last_line and not last_line[-1].text.endswith(b"\n") else ())
            cleanup.callback(self._registry.logs.follow(self._run.uid, self._run.container, self._on_output))
            if self._connection.has_stdin and spec.get("stdin"):
                forward = self._forward_stdin(detach=not spec.get("stdinOnce"))
            else:
                forward = self._discard_stdin()
            cleanup.callback(self._registry.clock.spawn(forward, f"attach to {context.info.name}").cancel)
            await self._wait_until_ended()
            await self._registry.clock.task_counter.wait_until_idle()  # Let the container answer the last input.
        await self._connection.finish(SUCCESS)

    def _read_earlier_output(self, context: RequestContext, tail_lines: int | None = None) -> Sequence[LogChunk]:
        options = LogOptions(self._run.container, tail_lines=tail_lines)
        try:
            earlier = logs.read(self._registry, context.to_write_request(), options)
        except errors.ApiError:
            return ()  # The pod was deleted during the handshake.
        return earlier.chunks if earlier else ()

    def _send_chunks(self, chunks: Sequence[LogChunk]) -> None:
        for chunk in chunks:
            self._on_output(self._run.restarts, chunk)

    def _on_output(self, attempt: int, chunk: LogChunk) -> None:
        if attempt != self._run.restarts:
            return
        if chunk.stream == "stderr":
            self._connection.write_stderr(chunk.text)
        else:
            self._connection.write_stdout(chunk.text)

    async def _forward_stdin(self, *, detach: bool) -> None:
        await self._commands.forward_stdin(self._pod, self._run.container, self._connection)
        # As in containerd, the end of the input detaches the client from a container whose stdin stays open.
        if detach:
            self._ended.set()

    async def _discard_stdin(self) -> None:
        while await self._connection.read_stdin():
            pass

    async def _wait_until_ended(self) -> None:
        receiver = asyncio.create_task(self._connection.receive_input(self._ended.set))
        try:
            await self._ended.wait()
        finally:
            receiver.cancel()
        await asyncio.wait([receiver])


def _get_container_spec(pod: JsonObject, name: str) -> JsonObject:
    containers: list[JsonObject] = [spec for field in logs.CONTAINER_FIELDS for spec in pod["spec"].get(field) or ()]
    return next(container for container in containers if container["name"] == name)


def _build_exit_status(code: int, detail: str = "") -> JsonObject:
    """Build the Status from which clients read an exit code."""
    if code == 0:
        return SUCCESS
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: {detail or f'exit code {code}'}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
    }
