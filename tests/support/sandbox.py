"""A pod sandbox without a kubelet or an API server, for tests of the shell."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, cast

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import VirtualClock
from kube32_sim.client import Client, Resource
from kube32_sim.kubelet.runtime.container import Container, ProbeResult
from kube32_sim.kubelet.runtime.interface import find_container
from kube32_sim.kubelet.runtime.shell.process import ShellHost
from kube32_sim.kubelet.runtime.shell.sandbox import PodSandbox, SandboxLimitError
from kube32_sim.storage.logs import Stream


class FakeStreams:
    """The streams of an `exec`. The input stays open unless its last piece is empty."""

    tty = False

    def __init__(self, clock: VirtualClock, stdin: Sequence[bytes] | None = None) -> None:
        self.has_stdin = stdin is not None
        self.stdout = b""
        self.stderr = b""
        self.exit_code: int | None = None
        self._pieces = list(stdin or ())
        self._signal = clock.new_signal()

    async def read_stdin(self) -> bytes:
        while not self._pieces:
            await self._signal.wait()
        return self._pieces.pop(0)

    def write_stdout(self, data: bytes) -> None:
        self.stdout += data

    def write_stderr(self, data: bytes) -> None:
        self.stderr += data


class FakePod:
    """A pod, the ConfigMaps and Secrets that it can read, and its sandbox."""

    host_ip = "10.0.0.1"
    pod_ip = "10.244.0.5"

    def __init__(self) -> None:
        self.clock = VirtualClock()
        self.pod: JsonObject = {
            "metadata": {"name": "web", "namespace": "default", "uid": "1", "labels": {"app": "web"}},
            "spec": {"nodeName": "node-1", "containers": [], "volumes": []},
        }
        self.containers: dict[str, Container] = {}
        self.objects: dict[tuple[str, str], JsonObject] = {}
        self.logs: dict[str, str] = {}
        self.sandbox = PodSandbox(self, cast(Client, self), self.clock, ShellHost())
        self._tasks: list[Any] = []

    async def get(self, resource: Resource, namespace: str, name: str) -> JsonObject:
        if (resource.plural, name) not in self.objects:
            raise ApiError(404, "NotFound", "not found")
        return self.objects[resource.plural, name]

    def get_container_spec(self, name: str) -> JsonObject:
        return find_container(self.pod, name)[0]

    def write_log(self, container: Container, data: bytes, stream: Stream, time: float) -> None:
        self.logs[container.name] += data.decode()

    def warn(self, text: str) -> None: ...

    def wake(self) -> None: ...

    def warn_if_never_ending(self, container: Container) -> None:
        pass

    def notify_files_changed(self) -> None: ...

    async def start(self, script: str | None = None, name: str = "main", **spec: Any) -> Container:
        """Start a container, with `sh -c SCRIPT` as its command if a script is given."""
        if script is not None:
            spec["command"] = ["sh", "-c", script]
        self.pod["spec"]["containers"].append({"name": name, **spec})
        container = self.containers[name] = Container(self, name, 0, self.clock.now())
        container.runs_script = True
        self.logs[name] = ""
        self.sandbox.start(container)
        await self.clock.settle()
        return container

    async def exec(self, *command: str, stdin: Sequence[bytes] | None = None, name: str = "main") -> FakeStreams:
        streams = FakeStreams(self.clock, stdin)

        async def run() -> None:
            try:
                streams.exit_code = await self.sandbox.exec(self.containers[name], command, streams)
            except SandboxLimitError as error:
                streams.exit_code = error.exit_code
                streams.write_stderr(str(error).encode())

        self._tasks.append(self.clock.spawn(run(), "exec"))
        await self.clock.settle()
        return streams

    async def probe(self, *command: str, name: str = "main") -> ProbeResult:
        results = []

        async def run() -> None:
            results.append(await self.sandbox.run_probe(self.containers[name], command, 1.0))

        await self.clock.spawn(run(), "probe")
        return results[0]

    async def close(self) -> None:
        self.sandbox.close()
        for task in self._tasks:
            task.cancel()
        await self.clock.settle()
