"""Track the containers of one pod, and connect the lifecycle to their sources of behavior."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from math import inf
from typing import TYPE_CHECKING, NamedTuple, Protocol

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.modules import HANDLER
from kube32_sim.apis.sim.annotations import LOG, is_job_or_hook_pod
from kube32_sim.apis.sim.container_behaviors import AttemptBehavior, ContainerBehavior, ImagePull
from kube32_sim.client import Client
from kube32_sim.kubelet.runtime import commands, sources, unsimulated
from kube32_sim.kubelet.runtime.attempt import AttemptRuntime
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.container_ids import format_container_id, is_imported
from kube32_sim.kubelet.runtime.interface import (
    START_ERROR,
    Attempt,
    AttemptPlan,
    ContainerKind,
    HookKind,
    HookResult,
    ProbeKind,
    ProbeRequest,
    ProbeResult,
    RuntimeFeatures,
    SetupFault,
    get_hook,
    iter_containers,
)
from kube32_sim.kubelet.runtime.job_attempts import count_earlier_failures, find_job
from kube32_sim.kubelet.runtime.mounted_sources import SourceUsers, list_mounted_sources
from kube32_sim.kubelet.runtime.pod_notices import PodNotices
from kube32_sim.kubelet.runtime.pod_ports import PodPorts
from kube32_sim.kubelet.runtime.pod_volumes import PodVolumes, limits_disk_usage
from kube32_sim.kubelet.runtime.program import (
    MAX_TERMINATION_MESSAGE_LENGTH,
    RUNC_ERROR_PREFIX,
    START_ERROR_EXIT_CODE,
    ProgramExit,
)
from kube32_sim.kubelet.runtime.records import AttemptRecord, PodRecord
from kube32_sim.kubelet.runtime.skipped_programs import SkippedPrograms
from kube32_sim.kubelet.runtime.stock_images import find_stock_image
from kube32_sim.kubelet.runtime.unsimulated import PROBE_SUCCESS
from kube32_sim.kubelet.runtime.usage import PodUsage, simulate_pod_usage
from kube32_sim.kubelet.runtime.volumes import (
    PersistentVolumes,
)
from kube32_sim.storage.logs import LogChunk, LogStore

if TYPE_CHECKING:
    from kube32_sim.kubelet.runtime.local.manager import LocalPrograms
    from kube32_sim.kubelet.runtime.local.rules import LocalRule
    from kube32_sim.kubelet.runtime.scripts.runner import ScriptRunner

MAX_POD_TERMINATION_MESSAGES_LENGTH = 12 << 10  # Upstream divides this evenly between all of a pod's containers.

LOG_CHECK_BYTES = 64 << 10  # how much a log grows between two checks of the pod's disk usage
_NO_RUN = AttemptBehavior()
_NO_HANDLER = ProbeResult(success=False, output=f"the module does not export {HANDLER}")


class SharedRuntime(Protocol):
    """What the pods of all local nodes have in common. `manager.ContainerRuntime` implements this."""

    clock: Clock
    logs: LogStore
    strict: bool
    fails_unsimulated: bool
    behaviors: BehaviorSet
    local_programs: LocalPrograms | None
    skipped_programs: SkippedPrograms | None
    volumes: PersistentVolumes
    records: dict[tuple[str, str], PodRecord]
    pods: dict[str, PodRuntime]
    source_users: SourceUsers
    faultless_specs: set[int]

    def add_faultless_specs(self, keys: Iterable[int]) -> None: ...

    def count_services(self) -> int: ...

    def is_frozen(self, pod: JsonObject) -> bool: ...

    def find_local_rule(self, pod: JsonObject, spec: JsonObject, kind: ContainerKind) -> LocalRule | None: ...

    def get_script_runner(self) -> ScriptRunner: ...

    def outdate_answers(self, pod_uid: str) -> None: ...

    def warn(self, subject: str, text: str) -> None: ...


class NodeHandle(NamedTuple):
    """What the pods of one node have in common. `wake` makes the kubelet sync the given pod."""

    runtime: SharedRuntime
    client: Client
    host_ip: str
    features: RuntimeFeatures
    wake: Callable[[PodRuntime], None]
    get_labels: Callable[[], Mapping[str, str]]


class PodRuntime:
    """The attempts of one pod's containers. It is the lifecycle's `RuntimeView`, and their `AttemptOwner`.

    `volumes`, `notices` and `ports` show the pod as it is now, so do not keep them.

    Attributes:
        cached: The latest known revision of the pod.
        running: The attempts that are running, by container name.
        record: All that must be remembered about the containers. The rest is derived from it and from the pod.
    """

    __slots__ = (
        "_identity",
        "_limits_disk_usage",
        "_node",
        "_node_name",
        "cached",
        "key",
        "record",
        "running",
        "uid",
    )

    def __init__(self, node: NodeHandle, cached: CachedPod) -> None:
        pod = cached.peek_object()
        metadata = pod["metadata"]
        self.key: tuple[str, str] = (metadata["namespace"], metadata["name"])
        self.uid: str = metadata["uid"]
        self.cached = cached
        self.running: dict[str, AttemptRuntime] = {}
        self._node = node
        self._node_name: str = pod["spec"].get("nodeName", "")
        self._identity: JsonObject | None = None
        self._limits_disk_usage: bool | None = None
        self.record = node.runtime.records[self.uid, self._node_name] = PodRecord()
        node.runtime.pods[self.uid] = self
        for source, is_required in list_mounted_sources(pod).items() if node.features.delays_volume_updates else ():
            node.runtime.source_users.setdefault((self.key[0], source), {})[self.uid, self._node_name] = is_required

    @property
    def shared(self) -> SharedRuntime:
        return self._node.runtime

    @property
    def pod(self) -> JsonObject:
        return self.cached.peek_object()

    @property
    def pod_ip(self) -> str:
        return self.record.pod_ip

    @property
    def host_ip(self) -> str:
        return self._node.host_ip

    @property
    def features(self) -> RuntimeFeatures:
        return self._node.features

    @property
    def client(self) -> Client:
        return self._node.client

    @property
    def clock(self) -> Clock:
        return self._node.runtime.clock

    @property
    def volumes(self) -> PodVolumes:
        shared = self.shared
        return PodVolumes(
            uid=self.uid,
            cached=self.cached,
            record=self.record,
            features=self._node.features,
            persistent=shared.volumes,
            local_programs=shared.local_programs,
        )

    @property
    def notices(self) -> PodNotices:
        return PodNotices(
            pod_name=self.key[1],
            cached=self.cached,
            record=self.record,
            features=self._node.features,
            consult_behavior=self._consult_behavior,
            send_warning=self.shared.warn,
        )

    @property
    def ports(self) -> PodPorts:
        return PodPorts(
            cached=self.cached,
            record=self.record,
            features=self._node.features,
            running=[attempt.record for attempt in self.running.values()],
            consult_behavior=self._consult_behavior,
            notices=self.notices,
            wake=self.wake,
        )

    def get_container_spec(self, name: str) -> JsonObject:
        return self.cached.find_container(name)[0]

    def expects_exit(self) -> bool:
        """Return whether a running container has a known duration, or runs the program of a Job or hook.

        The program of any other pod may be a server, even if the pod is never restarted.
        """
        for name, attempt in self.running.items():
            spec, kind = self.cached.find_container(name)
            record = attempt.record
            is_end_described = sources.is_end_described(self.pod, kind, self._get_run(record))
            is_working = sources.runs_program(spec, record) and not is_end_described
            has_duration = self.get_plan(record.attempt).duration < inf
            if kind == "container" and (has_duration or (is_working and is_job_or_hook_pod(self.pod["metadata"]))):
                return True
        return False

    # The `RuntimeView` interface, through which the pod lifecycle asks what containers do.

    def get_image_pull(self, name: str) -> ImagePull | None:
        behavior = self._consult_behavior(name)
        return None if behavior is None else behavior.image_pull

    def get_image_user(self, name: str) -> int | str | None:
        behavior = self._consult_behavior(name)
        if behavior is not None and behavior.user is not None:
            return behavior.user
        stock = find_stock_image(self.get_container_spec(name).get("image", ""))
        return None if stock is None else stock.user

    def get_description(self, name: str) -> sources.Description:
        spec, kind = self.cached.find_container(name)
        behavior = self._consult_behavior(name)
        if sources.has_script(behavior) or self._node.runtime.find_local_rule(self.pod, spec, kind):
            return "program"
        return "outcome" if behavior is not None or sources.is_ended_by_annotation(self.pod, kind) else "none"

    def find_setup_fault(
        self, name: str, reason: str, restart_count: int, since: float, now: float
    ) -> SetupFault | None:
        behavior = self._consult_behavior(name)
        attempt = restart_count + (self.record.earlier_failures or 0)
        return None if behavior is None else sources.find_setup_fault(behavior, reason, attempt, since, now)

    def derive_container_id(self, name: str, restart_count: int) -> str:
        behavior = self._consult_behavior(name)
        behavior_name = "" if behavior is None else behavior.name
        return format_container_id(
            self.uid, name, restart_count, prefix=self._node.features.id_prefix, behavior=behavior_name
        )

    def get_plan(self, attempt: Attempt) -> AttemptPlan:
        spec, kind = self.cached.find_container(attempt.name)
        record = self._get_record(attempt)
        return sources.resolve_plan(self.pod, spec, kind, record, self._get_run(record))

    def get_termination_message(self, attempt: Attempt, exit_code: int) -> str:
        record = self._get_record(attempt)
        run = self._get_run(record)
        message = run.message or (record.exit.message if record.exit else "")
        # A local program that is being killed has reported no exit, but may have written its termination log.
        if record.local_rule is not None and not message:
            running = self.running.get(attempt.name)
            if running is not None and running.record is record and running.local_program is not None:
                message = running.local_program.read_termination_message(MAX_TERMINATION_MESSAGE_LENGTH)
        if not message and record.shell is not None:
            message = record.shell.read_termination_message(MAX_TERMINATION_MESSAGE_LENGTH)
        policy = self.get_container_spec(attempt.name).get("terminationMessagePolicy")
        if not message and exit_code and policy == "FallbackToLogsOnError":
            if attempt.name in self.running:
                self.running[attempt.name].complete_log()
            tail = self._node.runtime.logs.get_tail(self.pod, attempt.name, attempt.restart_count)
            # Fall back to the behavior's log, which an attempt that ends as soon as it starts has not written yet.
            message = get_annotations(self.pod).get(LOG) or tail.decode(errors="replace") or run.log or ""
        if not message:
            return ""
        share = MAX_POD_TERMINATION_MESSAGES_LENGTH // len([*iter_containers(self.pod)])
        return message.encode(errors="replace")[-MAX_TERMINATION_MESSAGE_LENGTH:][:share].decode(errors="replace")

    def get_probe_result(self, attempt: Attempt, kind: ProbeKind, due: float | None) -> ProbeResult | None:
        name = attempt.name
        # When a container restarts, `running` still has its previous attempt, whose results say nothing about this one.
        running = self.running.get(name)
        if running is not None and running.record.attempt.container_id != attempt.container_id:
            running = None
        if running is not None and kind in running.record.sent_probes:
            return running.get_probe_result(kind, due)
        spec = self.get_container_spec(name)
        behavior = self._consult_behavior(name)
        if behavior is not None and kind in behavior.probes:
            return ProbeResult(behavior.probes[kind], f"{behavior.display_name} sets probes.{kind} to false")
        if self.record.lacks_handler and self._get_record(attempt).local_rule is None:
            return _NO_HANDLER
        command = (spec[f"{kind}Probe"].get("exec") or {}).get("command")
        if not command:
            return self.ports.answer_probe(self._get_record(attempt), kind, has_started=running is not None)
        if behavior is not None and (answer := behavior.find_exec_answer(command)) is not None:
            return ProbeResult(answer.exit_code == 0, answer.stdout + answer.stderr)
        if self._node.runtime.strict:
            return PROBE_SUCCESS
        return None if running is None else running.get_probe_result(kind, due)

    def _review_ports(self, changed: str) -> None:
        """Tell scripts and the other containers' probes that a container has started or ended."""
        self.shared.outdate_answers(self.uid)
        if self.running.keys() - {changed} and _has_probes(self.pod):
            self.wake()

    def review_behaviors(self) -> None:
        """Apply the behaviors that match now. Their replies and probe results also affect running containers."""
        self.shared.outdate_answers(self.uid)
        self.wake()

    def get_hook_result(self, attempt: Attempt, kind: HookKind) -> HookResult | None:
        return self._get_record(attempt).hooks.get(kind)

    def get_usage(self) -> PodUsage:
        """Return the CPU and memory usage of the running containers."""
        return simulate_pod_usage(self.pod, self._node.runtime.behaviors, self._node.get_labels())

    def _consult_behavior(self, name: str) -> ContainerBehavior | None:
        """Return the behavior of a container, and count it as used if it has an effect in the container's state."""
        behaviors = self._node.runtime.behaviors
        if not behaviors:
            return None
        behavior = behaviors.find(self.pod, self.get_container_spec(name), self._node.get_labels())
        if behavior is not None:
            has_effect = behavior.applies_while_running if name in self.running else behavior.applies_before_start
            if has_effect:
                behaviors.unused.discard(behavior.name)
        return behavior

    def _get_record(self, attempt: Attempt) -> AttemptRecord:
        """Return an attempt's record. One that `start` has not been given yet is described as it would start."""
        record = self.record.attempts.get(attempt.name)
        if record is not None and record.attempt == attempt:
            return record
        return self._create_record(attempt, lacks_history=False)

    def _create_record(self, attempt: Attempt, *, lacks_history: bool) -> AttemptRecord:
        runtime = self._node.runtime
        spec, kind = self.cached.find_container(attempt.name)
        record = AttemptRecord(attempt, runtime.behaviors.find_by_container_id(attempt.container_id))
        record.lacks_history = record.has_unknown_files = lacks_history
        has_lost_hook = lacks_history and "exec" in get_hook(spec, "postStart")
        record.may_have_server = has_lost_hook or commands.skips_entrypoint(spec)
        if not lacks_history and (failure := (self.record.start_failures or {}).get(attempt.name)):
            record.start_failure = failure
            record.exit = ProgramExit(failure.code, attempt.started_at, failure.reason, failure.message)
            return record
        # A container imported from a real cluster keeps running until an annotation ends it. Annotations do not apply
        # to init containers, which would then block their pod forever, so those run like any other.
        if lacks_history and kind != "init" and is_imported(attempt.container_id):
            record.obstacle = sources.IMPORTED
        elif rule := runtime.find_local_rule(self.pod, spec, kind):
            record.local_rule = rule
            record.sent_probes = sources.list_sent_probes(spec, record) if self._node.features.runs_probes else ()
            record.is_readiness_held = not lacks_history
            record.behavior = sources.without_program_properties(record.behavior)
        else:
            record.obstacle = sources.find_command_obstacle(
                self.pod, spec, kind, record.behavior, strict=runtime.strict
            )
        # An annotation that ends a regular container takes precedence over a behavior's crash at startup.
        if self._get_run(record).is_startup_crash:
            record.is_startup_crash = kind != "container" or not sources.is_ended_by_annotation(self.pod, kind)
        if lacks_history:
            return record
        if record.obstacle:
            self._fail_if_required(record, attempt.started_at)
        elif error := sources.find_start_error(spec, record):
            record.exit = ProgramExit(START_ERROR_EXIT_CODE, attempt.started_at, START_ERROR, RUNC_ERROR_PREFIX + error)
        elif record.local_rule is None and sources.runs_program(spec, record):
            record.is_script_starting = _has_probes(self.pod)
        return record

    def _get_run(self, record: AttemptRecord) -> AttemptBehavior:
        if record.start_failure is not None:
            return AttemptBehavior(log=record.start_failure.log)
        if record.behavior is None:
            return _NO_RUN
        return record.behavior.get_run(record.attempt.restart_count + (self.record.earlier_failures or 0))

    # The methods that the kubelet calls to prepare, start and stop containers.

    async def prepare(self) -> None:
        """Read what the next transitions depend on from the pod's Job, once it matters."""
        runtime = self._node.runtime
        if runtime.fails_unsimulated and self.record.is_release_hook is None:
            job = await find_job(self.client, self.pod)  # Helm's annotation is on the Job, and not on its pods.
            self.record.is_release_hook = unsimulated.is_release_hook(job or self.pod)
        if self.record.earlier_failures is None and runtime.behaviors:
            pod = self.pod
            behaviors = (runtime.behaviors.find(pod, spec, self._node.get_labels()) for spec, _ in iter_containers(pod))
            if any(
                behavior is not None and (len(behavior.runs) > 1 or behavior.setup_failures) for behavior in behaviors
            ):
                self.record.earlier_failures = await count_earlier_failures(self.client, pod)

    def resume(self, attempts: Sequence[Attempt], *, has_ended_attempts: bool) -> None:
        """Take over the attempts that the pod's status shows as running, after a restart or a snapshot load.

        What they and any ended attempts have done is unknown, and so are the volumes that they could write to.
        """
        if attempts or has_ended_attempts:
            self.record.has_lost_state = True
            for spec, _ in iter_containers(self.pod):
                self.volumes.forget_written(spec["name"])
        self._start(attempts, {attempt.name for attempt in attempts}, resumed=True)

    def start(self, attempts: Iterable[Attempt], running: Collection[str]) -> bool:
        """Start attempts, and return whether the program of one has already ended.

        The attempts of containers that are not named in `running` have ended already, and only write their logs.
        """
        return any(started.record.exit is not None for started in self._start(attempts, running, resumed=False))

    def _start(self, attempts: Iterable[Attempt], running: Collection[str], *, resumed: bool) -> list[AttemptRuntime]:
        # Add all attempts before starting any. Adding one that is not simulated makes its volumes unknown, and a script
        # that shares those volumes must see that from its first command.
        added = [self._add_attempt(attempt, resumed=resumed) for attempt in attempts]
        self.stop_all_except(running)
        started = [attempt for attempt in added if attempt.record.is_running]
        for attempt in started:
            attempt.start()
            # A local program may write anything to its volumes. Mark them unknown only after its start, which copies
            # the files that scripts have written there.
            if attempt.record.local_rule is not None:
                self.volumes.set_unknown_writer(attempt.record, is_running=True)
        self.ports.report_undeclared_probes()
        return started

    def _add_attempt(self, attempt: Attempt, *, resumed: bool) -> AttemptRuntime:
        self._stop(attempt.name)
        self.volumes.sync(attempt.started_at)
        self.volumes.rewrite_hosts_file()
        record = self.record.attempts[attempt.name] = self._create_record(attempt, lacks_history=resumed)
        if record.behavior is not None:
            self._node.runtime.behaviors.unused.discard(record.behavior.name)
        # Just before a container's first attempt, the kubelet has read the ConfigMaps and Secrets of its environment
        # variables, so reuse that data. At a restart, the data may be outdated and must be read again.
        if not attempt.restart_count and not resumed:
            record.environment_sources = self.record.environment_sources
        if resumed and record.local_rule is None:  # A local program gets a new process, whose output is all new.
            record.repeated_log_bytes = self._node.runtime.logs.get_size(self.pod, attempt.name, attempt.restart_count)
        if log := self._get_run(record).log:
            self._write_log(record, [LogChunk(log.encode(), attempt.started_at)])
        if record.obstacle:
            self._report_skipped_command(record)
            self.volumes.set_unknown_writer(record, is_running=True)
        self.running[attempt.name] = AttemptRuntime(self, record)
        self._review_ports(attempt.name)
        return self.running[attempt.name]

    def send_sigterm(self, name: str, time: float) -> None:
        """Signal a running container's program at a Unix time. Repeated calls send one signal."""
        if name in self.running:
            self.running[name].send_sigterm(time)

    def run_probe(self, request: ProbeRequest) -> None:
        """Start a probe. The kubelet is woken when it has finished."""
        if request.name in self.running:
            self.running[request.name].start_probe(request.kind, request.due)

    def run_hook(self, name: str, kind: HookKind) -> None:
        """Start a running container's hook, at most once. The kubelet is woken when it has ended."""
        if name in self.running:
            self.running[name].start_hook(kind)

    def stop_all_except(self, running: Collection[str] = ()) -> None:
        """End the attempts of all containers other than the named ones."""
        for name in [name for name in self.running if name not in running]:
            self._stop(name)

    def _stop(self, name: str) -> None:
        if (attempt := self.running.pop(name, None)) is not None:
            attempt.stop()
            self._review_ports(name)
            self.volumes.sync(self.clock.now())
            if attempt.record.obstacle or attempt.record.local_rule is not None:
                self.volumes.set_unknown_writer(attempt.record, is_running=False)

    def release(self) -> None:
        """End all attempts and free the pod's files."""
        self.stop_all_except()
        self.volumes.release()

    def remove(self) -> None:
        """Release the pod, and remove it from the runtime."""
        self.release()
        runtime = self._node.runtime
        runtime.records.pop((self.uid, self._node_name), None)
        for source in list_mounted_sources(self.pod) if runtime.source_users else ():
            users = runtime.source_users.get((self.key[0], source), {})
            users.pop((self.uid, self._node_name), None)
            if not users:
                runtime.source_users.pop((self.key[0], source), None)
        # kube32 can rebind a pod to another node, whose kubelet may have seen it already.
        if runtime.pods.get(self.uid) is self:
            del runtime.pods[self.uid]

    # Handling container commands that are not simulated.

    def handle_given_up(self, record: AttemptRecord) -> None:
        assert record.given_up_at is not None
        self._fail_if_required(record, record.given_up_at)
        self.note_possible_server(record)
        self.volumes.set_unknown_writer(record, is_running=True)
        self._report_skipped_command(record)

    def note_possible_server(self, record: AttemptRecord) -> None:
        if not record.may_have_server:
            record.may_have_server = True
            self.ports.report_undeclared_probes()
            self.shared.outdate_answers(self.uid)
            self.wake()

    def _fail_if_required(self, record: AttemptRecord, time: float) -> None:
        """Apply `--on-unsimulated fail` to an attempt whose command is not run.

        Helm hooks and the init containers of one-off pods are exempt, unless a restart has interrupted them.
        """
        if not self._node.runtime.fails_unsimulated or (self.record.is_release_hook and not record.lacks_history):
            return
        pod = self.pod
        # Boards ignore the option, unless a Job would otherwise succeed only because of a restart.
        if not (
            self._node.features.reports_assumptions or (record.lacks_history and is_job_or_hook_pod(pod["metadata"]))
        ):
            return
        spec, kind = self.cached.find_container(record.attempt.name)
        is_task = unsimulated.is_task(pod, spec, "container" if kind == "init" and record.lacks_history else kind)
        if is_task and not sources.is_end_described(pod, kind, self._get_run(record)):
            notice = unsimulated.format_command_notice(spec, record, unsimulated.FAILURE)
            message = unsimulated.format_message(spec["name"], notice)
            record.exit = ProgramExit(unsimulated.EXIT_CODE, time, unsimulated.REASON, message)

    def _report_skipped_command(self, record: AttemptRecord) -> None:
        if self.shared.skipped_programs is not None and self._node.features.reports_assumptions:
            self.shared.skipped_programs.add(self.pod)
        if record.exit is not None:
            message = f"{record.exit.message}\n".encode(errors="replace")
            self._write_log(record, [LogChunk(message, record.exit.time, "stderr")])
        self.notices.report_skipped_command(record, self._get_run(record))

    # The methods through which an attempt reaches the shared runtime and the logs.

    def get_script_runner(self) -> ScriptRunner:
        return self._node.runtime.get_script_runner()

    def get_local_programs(self) -> LocalPrograms | None:
        return self._node.runtime.local_programs

    def find_shell_obstacle(self, name: str) -> str:
        return sources.find_shell_obstacle(self.pod, self.get_container_spec(name), strict=self._node.runtime.strict)

    def find_exec_exit_code(self, name: str, command: Sequence[str]) -> int | None:
        behavior = self._consult_behavior(name)
        answer = None if behavior is None else behavior.find_exec_answer(command)
        return None if answer is None else answer.exit_code

    def write_program_output(self, record: AttemptRecord, chunks: Sequence[LogChunk]) -> None:
        if self._get_run(record).log is None:
            self._write_log(record, chunks)

    def _write_log(self, record: AttemptRecord, chunks: Sequence[LogChunk]) -> None:
        # The log store needs only a few fields of the pod. Build a stub with those once, because decoding the whole pod
        # for every line would be slow.
        if self._identity is None:
            metadata = {"namespace": self.key[0], "name": self.key[1], "uid": self.uid}
            self._identity = {"metadata": metadata, "spec": {"nodeName": self._node_name}}
        attempt = record.attempt
        size = sum(len(chunk.text) for chunk in chunks)
        while chunks and record.repeated_log_bytes > 0:
            record.repeated_log_bytes -= len(chunks[0].text)
            chunks = chunks[1:]
        if chunks:
            self._node.runtime.logs.extend(self._identity, attempt.name, attempt.restart_count, chunks)
        record.log_bytes += size
        if record.log_bytes % LOG_CHECK_BYTES < size:
            self.notify_files_changed()

    def wake(self) -> None:
        self._node.wake(self)

    def notify_files_changed(self) -> None:
        if self._limits_disk_usage is None:
            self._limits_disk_usage = limits_disk_usage(self.pod)
        outdated = [attempt.outdate_probes() for attempt in self.running.values()]
        if self._limits_disk_usage or any(outdated):
            self.wake()


def _has_probes(pod: JsonObject) -> bool:
    return any(field.endswith("Probe") for spec, _ in iter_containers(pod) for field in spec)
