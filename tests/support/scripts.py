"""Shortcuts for tests of containers that run in the simulated shell."""

from dataclasses import dataclass, field
from typing import Any

from kube32_sim.apimachinery.remote_command import RemoteCommandError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, JOBS, PODS
from tests.support.pod_cluster import PodCluster, container

SHARED: JsonObject = {"volumeMounts": [{"name": "shared", "mountPath": "/shared"}]}
EMPTY_DIR = [{"name": "shared", "emptyDir": {}}]
KEEP = {"finalizers": ["example.com/keep"]}


def script(text: str, name: str = "main", **fields: Any) -> JsonObject:
    return container(name, **{"image": "busybox:1.36", "command": ["sh", "-c", text], **fields})


async def list_notices(pods: PodCluster) -> list[str]:
    """Return the message of every occurrence of a NotSimulated Event."""
    events = (await pods.client.list(EVENTS, "default", field_selector="reason=NotSimulated")).items
    return [event["message"] for event in events for _ in range(event["count"])]


async def create_job(pods: PodCluster, main: JsonObject, metadata: JsonObject | None = None, **spec: Any) -> str:
    """Create a Job without retries, and return the name of its pod."""
    template = {"spec": {"restartPolicy": "Never", "containers": [main], **spec}}
    job = {"metadata": {"name": "j", **(metadata or {})}, "spec": {"backoffLimit": 0, "template": template}}
    await pods.client.create(JOBS, "default", job)
    await pods.cluster.settle()
    while not (found := (await pods.client.list(PODS, "default", label_selector="job-name=j")).items):
        await pods.advance(1)  # kube32's controller runs periodically.
    (pod,) = found
    return str(pod["metadata"]["name"])


@dataclass
class Execution:
    """The streams of an `exec` without input, and then its result."""

    output: str = ""
    code: int | None = None
    has_stdin: bool = field(default=False, compare=False, repr=False)
    tty: bool = field(default=False, compare=False, repr=False)
    is_congested: bool = field(default=False, compare=False, repr=False)

    async def drain(self) -> None:
        return

    async def read_stdin(self) -> bytes:
        return b""

    def write_stdout(self, data: bytes) -> None:
        self.output += data.decode()

    write_stderr = write_stdout


async def execute(pods: PodCluster, text: str, container_name: str = "main", name: str = "p") -> Execution:
    """Run a script with `exec`. The result has no code if the script is still waiting."""
    executor = pods.cluster.executor
    pod = await pods.client.get(PODS, "default", name)
    result = Execution()

    async def run() -> None:
        try:
            result.code = await executor.exec(pod, container_name, ["sh", "-c", text], result)
        except RemoteCommandError as error:
            result.output += str(error)
            result.code = error.exit_code

    pods.cluster.clock.spawn(run(), "exec")
    await pods.cluster.settle()
    return result
