"""Track the containers of one pod, and connect the lifecycle to their sources of behavior."""

from __future__ import annotations

import asyncio
import textwrap
from collections.abc import Callable, Collection, Iterable, Sequence
from math import inf
from typing import TYPE_CHECKING, NamedTuple, Protocol

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.quantity import is_quantity, parse_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.sim.annotations import MEMORY_USAGE
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior, ImagePull, Run
from kube32_sim.client import Client
from kube32_sim.kubelet.admission import is_wasm_container
from kube32_sim.kubelet.cached_pod import CachedPod
from kube32_sim.kubelet.runtime import sources
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.kubelet.runtime.container import Container, EnvironmentSources, HookKind, HookResult, ProbeResult
from kube32_sim.kubelet.runtime.container_ids import format_container_id, is_imported
from kube32_sim.kubelet.runtime.interface import (
    Attempt,
    ContainerKind,
    DiskUsage,
    ProbeKind,
    ProbeRequest,
    RunPlan,
    get_hook,
    is_sidecar,
    iter_containers,
)
from kube32_sim.kubelet.runtime.job_attempts import count_earlier_failures
from kube32_sim.kubelet.runtime.stock_images import find_stock_image
from kube32_sim.storage.logs import LogStore, Stream

if TYPE_CHECKING:
    from kube32_sim.kubelet.runtime.shell.sandbox import PodSandbox

MAX_TERMINATION_MESSAGE_LENGTH = 4096
MIN_MEMORY_LIMIT = 1 << 20  # bytes; the container runtime's own setup needs more
IMPORTED_REASON = "it was already running when it was imported"

_SUCCESS = ProbeResult(success=True)
_NO_RUN = Run()


class SharedRuntime(Protocol):
    """What the pods of all local nodes have in common. `manager.ContainerRuntime` implements this."""

    clock: Clock
    logs: LogStore
    strict: bool
    behaviors: BehaviorSet
    pods: dict[str, PodRuntime]

    def is_frozen(self, pod: JsonObject) -> bool: ...

    def create_sandbox(self, pod: PodRuntime) -> PodSandbox: ...

    def warn(self, subject: str, text: str) -> None: ...


class NodeHandle(NamedTuple):
    """What the pods of one node have in common. `wake` makes the kubelet sync the given pod."""

    runtime: SharedRuntime
    client: Client
    host_ip: str
    on_board: bool
    wake: Callable[[PodRuntime], None]


class _ExecProbe:
    """The latest run of an exec probe. `result` is None until it has finished."""

    __slots__ = ("due", "outdated", "result", "task")

    def __init__(self, due: float) -> None:
        self.due = due
        self.result: ProbeResult | None = None
        self.outdated = False
        self.task: asyncio.Task[None] | None = None


class PodRuntime:
    """The containers of one pod. It is the lifecycle's `RuntimeView` and the sandbox's `PodHandle`.

    Attributes:
        cached: The latest known revision of the pod.
        containers: The latest attempt of each container that has started, by name and in start order.
        environment_sources: The data that the kubelet read when it last checked the containers' variables.
    """

    __slots__ = (
        "_earlier_failures",
        "_exec_probes",
        "_identity",
        "_node",
        "_sandbox",
        "cached",
        "containers",
        "environment_sources",
        "key",
        "pod_ip",
        "uid",
    )

    def __init__(self, node: NodeHandle, cached: CachedPod) -> None:
        metadata = cached.get_object()["metadata"]
        self.key: tuple[str, str] = (metadata["namespace"], metadata["name"])
        self.uid: str = metadata["uid"]
        self.cached = cached
        self.pod_ip = ""
        self.containers: dict[str, Container] = {}
        self.environment_sources: EnvironmentSources | None = None
        self._node = node
        self._identity: JsonObject | None = None
        self._sandbox: PodSandbox | None = None
        self._exec_probes: dict[tuple[str, ProbeKind], _ExecProbe] = {}
        self._earlier_failures: int | None = None
        node.runtime.pods[self.uid] = self

    @property
    def pod(self) -> JsonObject:
        return self.cached.peek_object()

    @property
    def host_ip(self) -> str:
        return self._node.host_ip

    @property
    def client(self) -> Client:
        return self._node.client

    @property
    def clock(self) -> Clock:
        return self._node.runtime.clock

    def get_container_spec(self, name: str) -> JsonObject:
        return self.cached.find_container(name)[0]

    def get_sandbox(self) -> PodSandbox | None:
        """Return the pod's sandbox, creating it on first use, or None in strict mode."""
        if self._sandbox is None and not self._node.runtime.strict:
            self._add_skipped_containers()
            self._sandbox = self._node.runtime.create_sandbox(self)
        return self._sandbox

    def _add_skipped_containers(self) -> None:
        """On a board, list the containers other than the first as not run, so that their volumes count as unknown."""
        if self._node.on_board:
            spec = self.pod["spec"]
            for skipped in (*(spec.get("initContainers") or ()), *spec["containers"][1:]):
                self.add_finished(skipped["name"], restart_count=0, started_at=self.clock.now())
                self.containers[skipped["name"]].fallback_reason = "a board runs only the first container"

    # The lifecycle's questions.

    def get_image_pull(self, name: str) -> ImagePull | None:
        behavior = self._find_behavior(name)
        return None if behavior is None else behavior.image_pull

    def get_image_user(self, name: str) -> int | str | None:
        behavior = self._find_behavior(name)
        if behavior is not None and behavior.user is not None:
            return behavior.user
        stock = find_stock_image(self.get_container_spec(name).get("image", ""))
        return None if stock is None else stock.user

    def derive_container_id(self, name: str, restart_count: int) -> str:
        behavior = self._find_behavior(name)
        behavior_name = "" if behavior is None else behavior.name
        return format_container_id(self.uid, name, restart_count, on_board=self._node.on_board, behavior=behavior_name)

    def get_plan(self, attempt: Attempt) -> RunPlan:
        pod = self.pod
        spec, kind = self.cached.find_container(attempt.name)
        container = self._get_container(attempt)
        script = _get_script_outcome(container)
        if self._sandbox is not None and self._sandbox.handles_sigterm(container):
            script = script._replace(stop_after=inf)
        return sources.resolve_plan(pod, spec, kind, container.behavior, self._get_run(container), script)

    def get_termination_message(self, attempt: Attempt, exit_code: int) -> str:
        container = self._get_container(attempt)
        run = self._get_run(container)
        message = run.message or container.termination_message
        if not message and exit_code and container.spec.get("terminationMessagePolicy") == "FallbackToLogsOnError":
            tail = self._node.runtime.logs.get_tail(self.pod, attempt.name, attempt.restart_count)
            # An attempt that ends at once has not written its behavior's log yet.
            message = sources.get_annotated_log(self.pod) or tail.decode(errors="replace") or run.log or ""
        return message[-MAX_TERMINATION_MESSAGE_LENGTH:]

    def get_probe_result(self, name: str, kind: ProbeKind, due: float | None) -> ProbeResult | None:
        pod = self.pod
        spec, _ = self.cached.find_container(name)
        behavior = self._node.runtime.behaviors.find(pod, spec)
        if behavior is not None and kind in behavior.probes:
            return ProbeResult(behavior.probes[kind], f"ContainerBehavior {behavior.name} sets probes.{kind} to false")
        command = (spec[f"{kind}Probe"].get("exec") or {}).get("command")
        if not command:
            return _check_probe_port(spec, spec[f"{kind}Probe"])
        if behavior is not None and (answer := behavior.find_exec_answer(command)) is not None:
            return ProbeResult(answer.exit_code == 0, answer.stdout + answer.stderr)
        if self._node.runtime.strict or is_wasm_container(pod, spec):
            return _SUCCESS
        probe = self._exec_probes.get((name, kind))
        if probe is None or probe.result is None:
            return None
        return probe.result if probe.due == due or (probe.result.stable and not probe.outdated) else None

    def get_hook_result(self, attempt: Attempt, kind: HookKind) -> HookResult | None:
        return self._get_container(attempt).hooks.get(kind)

    def get_disk_usage(self) -> DiskUsage:
        """Return what scripts have written. The kubelet is woken when that changes, if the pod limits it."""
        return DiskUsage({}, {}) if self._sandbox is None else self._sandbox.get_disk_usage()

    def _find_behavior(self, name: str) -> ContainerBehavior | None:
        behaviors = self._node.runtime.behaviors
        if not behaviors:
            return None
        return behaviors.find(self.pod, self.get_container_spec(name))

    def _get_container(self, attempt: Attempt) -> Container:
        """Return an attempt's record. One that `start` has not been given yet is described as it would start."""
        container = self.containers.get(attempt.name)
        if container is not None and container.container_id == attempt.container_id:
            return container
        return self._describe_attempt(attempt, resumed=False)

    def _describe_attempt(self, attempt: Attempt, *, resumed: bool) -> Container:
        pod = self.pod
        spec, kind = self.cached.find_container(attempt.name)
        container = Container(self, attempt.name, attempt.restart_count, attempt.started_at, resumed=resumed)
        container.container_id = attempt.container_id
        container.behavior = self._node.runtime.behaviors.find_by_container_id(attempt.container_id)
        container.fallback_reason = self._find_obstacle(pod, spec, kind, container)
        container.runs_script = not container.fallback_reason and not sources.is_pause_container(spec)
        return container

    def _find_obstacle(self, pod: JsonObject, spec: JsonObject, kind: ContainerKind, container: Container) -> str:
        # Annotations cannot end an init container, so an imported one is left to finish by itself.
        if container.resumed and kind != "init" and is_imported(container.container_id):
            return IMPORTED_REASON
        return sources.find_command_obstacle(pod, spec, kind, strict=self._node.runtime.strict)

    def _get_run(self, container: Container) -> Run:
        if container.behavior is None:
            return _NO_RUN
        return container.behavior.get_run(container.restart_count + (self._earlier_failures or 0))

    # The kubelet's commands.

    async def prepare(self) -> None:
        """Read what the next transitions depend on: the number of the Job's earlier failures, once it matters."""
        if self._earlier_failures is not None or not self._node.runtime.behaviors:
            return
        pod = self.pod
        specs = (*(pod["spec"].get("initContainers") or ()), *pod["spec"]["containers"])
        behaviors = (self._node.runtime.behaviors.find(pod, spec) for spec in specs)
        if any(behavior is not None and len(behavior.runs) > 1 for behavior in behaviors):
            self._earlier_failures = await count_earlier_failures(self.client, pod)

    def add_finished(self, name: str, restart_count: int, started_at: float) -> None:
        """Record an attempt that ended before this kubelet saw it. What it wrote is unknown."""
        container = Container(self, name, restart_count, started_at, resumed=True)
        container.running = False
        self.containers[name] = container

    def start(self, attempts: Iterable[Attempt], running: Collection[str], *, resumed: bool = False) -> bool:
        """Start or resume attempts, and return whether one of their scripts has already ended or fallen back.

        The attempts of containers that are not named in `running` have ended already, and only write their logs.
        """
        # A script must be able to see which of the containers that start with it are not run.
        containers = [self._add_attempt(attempt, resumed=resumed) for attempt in attempts]
        self.stop_all_except(running)
        scripts = [container for container in containers if container.running and container.runs_script]
        for container in scripts:
            sandbox = self.get_sandbox()
            assert sandbox is not None  # Strict mode runs no scripts.
            sandbox.start(container)
        return any(container.script_exit is not None or not container.runs_script for container in scripts)

    def _add_attempt(self, attempt: Attempt, *, resumed: bool) -> Container:
        if previous := self.containers.pop(attempt.name, None):
            self._stop(previous)
        container = self._describe_attempt(attempt, resumed=resumed)
        self.containers[attempt.name] = container
        if not attempt.restart_count:  # A restart does not always follow a check.
            container.environment_sources = self.environment_sources
        self.warn_if_never_ending(container)
        logs = self._node.runtime.logs
        if resumed and logs.has_output(self.pod, attempt.name, attempt.restart_count):
            container.logged_until = self.clock.now()  # A fork has inherited the log.
        elif log := self._get_run(container).log:
            logs.write(self.pod, attempt.name, attempt.restart_count, log.encode(), attempt.started_at)
        return container

    def send_sigterm(self, name: str, time: float) -> None:
        """Signal a running container's script at a Unix time. Repeated calls send one signal."""
        if self._sandbox is not None and name in self.containers:
            self._sandbox.send_sigterm(self.containers[name], time)

    def stop_all_except(self, running: Collection[str] = ()) -> None:
        """End the attempts of all containers other than the named ones."""
        for container in self.containers.values():
            if container.name not in running:
                self._stop(container)

    def _stop(self, container: Container) -> None:
        if not container.running:
            return
        container.mark_stopped()
        for key in [key for key in self._exec_probes if key[0] == container.name]:
            if task := self._exec_probes.pop(key).task:
                task.cancel()
        if self._sandbox is not None:
            self._sandbox.stop(container)

    def run_probe(self, request: ProbeRequest) -> None:
        """Start an exec probe. The kubelet is woken when it has finished."""
        container = self.containers.get(request.name)
        if container is not None and container.running:
            probe = _ExecProbe(request.due)
            self._exec_probes[request.name, request.kind] = probe
            probe.task = self.clock.spawn(self._run_probe(container, request.kind, probe), f"{request.kind} probe")

    async def _run_probe(self, container: Container, kind: ProbeKind, probe: _ExecProbe) -> None:
        settings = container.spec[f"{kind}Probe"]
        sandbox = self.get_sandbox()
        assert sandbox is not None  # Strict mode requests no probes.
        probe.result = await sandbox.run_probe(
            container, settings["exec"]["command"], settings.get("timeoutSeconds") or 1
        )
        probe.task = None
        self.wake()

    def run_hook(self, name: str, kind: HookKind) -> None:
        """Start a running container's exec or sleep hook, at most once. The kubelet is woken when it has ended."""
        container = self.containers.get(name)
        if container is not None and container.running and kind not in container.hooks:
            container.hooks = {**container.hooks, kind: None}
            container.on_stop(self.clock.spawn(self._run_hook(container, kind), f"{kind} hook").cancel)

    async def _run_hook(self, container: Container, kind: HookKind) -> None:
        hook = get_hook(container.spec, kind)
        success = True
        if "sleep" in hook:
            await self.clock.sleep(hook["sleep"].get("seconds") or 0)
        elif command := hook["exec"].get("command"):
            success = await self._run_hook_command(container, command)
        container.hooks = {**container.hooks, kind: HookResult(success, self.clock.now())}
        self.wake()

    async def _run_hook_command(self, container: Container, command: Sequence[str]) -> bool:
        behavior = self._find_behavior(container.name)
        if behavior is not None and (answer := behavior.find_exec_answer(command)) is not None:
            return answer.exit_code == 0
        sandbox = None if is_wasm_container(self.pod, container.spec) else self.get_sandbox()
        return sandbox is None or await sandbox.run_hook(container, command)

    def warn_about_default_success(self) -> None:
        """Warn about the containers of a succeeded pod that exited with 0 only because their commands were not run."""
        annotated = sources.parse_annotations(self.pod)
        if annotated.duration is not None or annotated.exit_code is not None:
            return
        pod_spec = self.pod["spec"]
        init = [spec for spec in pod_spec.get("initContainers") or () if not is_sidecar(spec)]
        for spec in pod_spec["containers"][:1] if self._node.on_board else (*init, *pod_spec["containers"]):
            container = self.containers.get(spec["name"])
            if container is None or container.runs_script or not container.fallback_reason:
                continue
            run = self._get_run(container)
            if run.duration is None and run.exit_code is None:
                self._warn_about_default(container, "succeeded by default")

    def warn_if_never_ending(self, container: Container) -> None:
        if container.resumed or self._node.on_board or not container.fallback_reason:
            return
        pod = self.pod
        # Other policies are also those of servers, such as JupyterHub's.
        if pod["spec"].get("restartPolicy") != "Never" or self._get_run(container).duration is not None:
            return
        spec, kind = self.cached.find_container(container.name)
        is_endless = kind == "container" and sources.get_default_duration(pod, spec, kind) == inf
        if is_endless and sources.parse_annotations(pod).duration is None:
            self._warn_about_default(container, "runs until it is stopped")

    def _warn_about_default(self, container: Container, result: str) -> None:
        spec = container.spec
        # Equal texts are reported once, so the text must tell commands apart.
        command = textwrap.shorten(" ".join([*spec.get("command", ()), *spec.get("args", ())])[:1000], 80)
        subject = f"image {spec.get('image')}" + (f", command `{command}`" if command else "")
        self.warn(
            f'container "{spec["name"]}" ({subject}) {result}, because its command was not run: '
            f"{container.fallback_reason}; use a ContainerBehavior to choose its result"
        )

    def warn_about_memory_limits(self) -> None:
        """Warn if a real Linux node would kill the pod's containers, because the simulator enforces no limits."""
        pod = self.pod
        specs = (*pod["spec"]["containers"], *filter(is_sidecar, pod["spec"].get("initContainers") or ()))
        limits = []
        for spec in specs:
            text = get_nested(spec, "resources.limits.memory")
            if text and is_quantity(text) and not is_wasm_container(pod, spec) and (limit := parse_value(text)):
                limits.append(limit)
                if limit < MIN_MEMORY_LIMIT:
                    self.warn(
                        f'container "{spec["name"]}" has a memory limit of {text}, with which it could not start on '
                        "a real node; check the unit"
                    )
        usage = get_annotations(pod).get(MEMORY_USAGE) if len(limits) == len(specs) else None
        if usage and is_quantity(usage) and parse_value(usage) > sum(limits):
            self.warn(
                f"the memory usage of {usage} exceeds the pod's limits, which are not enforced; "
                "use a ContainerBehavior with the reason OOMKilled"
            )

    def warn(self, text: str) -> None:
        self._node.runtime.warn(f"pod/{self.key[1]}", text)

    def release(self) -> None:
        """End all attempts and free the pod's files."""
        self.stop_all_except()
        if self._sandbox is not None:
            self._sandbox.close()
            self._sandbox = None

    def remove(self) -> None:
        """Release the pod, and remove it from the runtime."""
        self.release()
        self.containers.clear()  # Break the reference cycles, so that memory is freed at once.
        pods = self._node.runtime.pods
        # kube32 can rebind a pod to another node, whose kubelet may have seen it already.
        if pods.get(self.uid) is self:
            del pods[self.uid]

    # The sandbox's reports.

    def write_log(self, container: Container, data: bytes, stream: Stream, time: float) -> None:
        if time > container.logged_until and self._get_run(container).log is None:
            logs = self._node.runtime.logs
            logs.write(self._get_identity(), container.name, container.restart_count, data, time, stream)

    def _get_identity(self) -> JsonObject:
        """Return the parts of the pod that identify its logs. Decoding the pod for every line would be slow."""
        if self._identity is None:
            metadata = {"namespace": self.key[0], "name": self.key[1], "uid": self.uid}
            self._identity = {"metadata": metadata, "spec": {"nodeName": self.pod["spec"].get("nodeName", "")}}
        return self._identity

    def wake(self) -> None:
        self._node.wake(self)

    def notify_files_changed(self) -> None:
        if _limits_disk_usage(self.pod):
            self.wake()
        for probe in self._exec_probes.values():
            if not probe.outdated:
                probe.outdated = True
                self.wake()


def _limits_disk_usage(pod: JsonObject) -> bool:
    if any(get_nested(volume, "emptyDir.sizeLimit") for volume in pod["spec"].get("volumes") or ()):
        return True
    return any("ephemeral-storage" in (get_nested(spec, "resources.limits") or ()) for spec, _ in iter_containers(pod))


def _check_probe_port(spec: JsonObject, probe: JsonObject) -> ProbeResult:
    """Answer a network probe, which succeeds unless it names a port that its container does not declare."""
    port = (probe.get("httpGet") or probe.get("tcpSocket") or {}).get("port")
    if not isinstance(port, str) or any(declared.get("name") == port for declared in spec.get("ports") or ()):
        return _SUCCESS
    return ProbeResult(success=False, output=f'strconv.Atoi: parsing "{port}": invalid syntax', errored=True)


def _get_script_outcome(container: Container) -> sources.ScriptOutcome:
    if (ended := container.script_exit) is not None:
        return sources.ScriptOutcome(ended.time - container.started_at, ended.code, ended.reason)
    if container.runs_script or container.fallback_reason in ("", IMPORTED_REASON):
        return sources.UNTIL_STOPPED
    if container.fell_back_at is None:
        return sources.NOT_RUN
    return sources.ScriptOutcome(ran_for=container.fell_back_at - container.started_at)
