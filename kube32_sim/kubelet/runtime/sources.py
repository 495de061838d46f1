"""Decide each property of an attempt from the first source that sets it. All functions are pure.

The sources are the pod's annotations, a local program, a ContainerBehavior, the container's script and the defaults, in
that order (see docs/reference/containers.md).
"""

from math import inf
from typing import Literal, NamedTuple, get_args

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.hosts import is_loopback
from kube32_sim.apis.sim.annotations import (
    EXIT_CODE,
    FOREVER,
    READY_AFTER_SECONDS,
    RUN_SECONDS,
    parse_exit_code,
    parse_seconds,
)
from kube32_sim.apis.sim.container_behaviors import AttemptBehavior, ContainerBehavior
from kube32_sim.kubelet.runtime import commands, unsimulated
from kube32_sim.kubelet.runtime.interface import (
    AttemptPlan,
    ContainerKind,
    ProbeKind,
    SetupFault,
    find_handler_port,
    is_wasm_container,
)
from kube32_sim.kubelet.runtime.records import AttemptRecord

Description = Literal["none", "outcome", "program"]
"""What a test says about a container: nothing, only what it does, or which program stands in for its own."""

IMPORTED = "it was already running when it was imported"


class AnnotatedBehavior(NamedTuple):
    """What a pod's annotations set for its regular containers. None is an absent or invalid annotation."""

    duration: float | None = None
    exit_code: int | None = None
    ready_after: float | None = None


NOT_ANNOTATED = AnnotatedBehavior()


def parse_annotations(pod: JsonObject) -> AnnotatedBehavior:
    values = pod["metadata"].get("annotations")
    if not values:
        return NOT_ANNOTATED
    run_seconds = values.get(RUN_SECONDS, "")
    return AnnotatedBehavior(
        duration=inf if run_seconds == FOREVER else parse_seconds(run_seconds),
        exit_code=parse_exit_code(values.get(EXIT_CODE, "")),
        ready_after=parse_seconds(values.get(READY_AFTER_SECONDS, "")),
    )


def resolve_plan(
    pod: JsonObject, spec: JsonObject, kind: ContainerKind, record: AttemptRecord, run: AttemptBehavior
) -> AttemptPlan:
    """Combine the sources of an attempt. `run` is the entry of its behavior that applies to it."""
    if record.start_failure is not None:
        return AttemptPlan(0.0, record.start_failure.code, record.start_failure.reason, ready_after=inf)
    annotated = parse_annotations(pod) if kind == "container" else NOT_ANNOTATED
    behavior = record.behavior
    own = _get_own_plan(pod, spec, kind, record)
    # The program has exited, but an annotation or a behavior keeps the container running. Nothing is left to handle
    # SIGTERM, so the container stops as soon as it has both been signalled and lost its program.
    if record.exit is not None and is_end_described(pod, kind, run):
        own = own._replace(stop_after=_get_time_since_sigterm(record, record.exit.time))
    # A reason such as OOMKilled explains one exit code. Drop it if a source of higher rank replaces that code.
    overrides_exit_code = annotated.exit_code not in (None, run.exit_code)
    reason = run.reason or (own.reason if run.exit_code is None else "")
    ready_after = _first(annotated.ready_after, behavior.ready_after if behavior else None, default=0.0)
    return AttemptPlan(
        duration=_first(annotated.duration, run.duration, default=own.duration),
        exit_code=_first(annotated.exit_code, run.exit_code, default=own.exit_code),
        reason="" if overrides_exit_code else reason,
        ready_after=inf if record.is_readiness_held else ready_after,
        stop_after=_first(behavior.stop_after if behavior else None, default=own.stop_after),
        handles_sigterm=commands.is_pause_container(spec) and not has_script(behavior) and not record.local_rule,
        real_time_probes=record.sent_probes,
    )


def _get_own_plan(pod: JsonObject, spec: JsonObject, kind: ContainerKind, record: AttemptRecord) -> AttemptPlan:
    """Return what an attempt's program does, or is assumed to do."""
    started_at = record.attempt.started_at
    if record.exit is not None:
        return AttemptPlan(record.exit.time - started_at, record.exit.code, record.exit.reason, stop_after=inf)
    if runs_program(spec, record):
        return AttemptPlan(stop_after=inf)  # The program reports its exit, whether or not SIGTERM causes it.
    if record.obstacle in ("", IMPORTED):
        return AttemptPlan()
    duration = unsimulated.get_assumed_duration(pod, spec, kind)
    if record.given_up_at is None:
        return AttemptPlan(duration)
    # The script ran until it reached something that is not simulated, at `given_up_at`. The container cannot have
    # exited or stopped before that time.
    stop_after = _get_time_since_sigterm(record, record.given_up_at)
    return AttemptPlan(max(duration, record.given_up_at - started_at), stop_after=stop_after)


def _get_time_since_sigterm(record: AttemptRecord, time: float) -> float:
    return 0.0 if record.sigterm_at is None else max(0.0, time - record.sigterm_at)


def runs_program(spec: JsonObject, record: AttemptRecord) -> bool:
    """Return whether an attempt needs a `Program`. A pause container is simulated without one."""
    has_stand_in = record.local_rule is not None or has_script(record.behavior)
    return not record.obstacle and (has_stand_in or not commands.is_pause_container(spec))


def find_start_error(spec: JsonObject, record: AttemptRecord) -> str:
    """Return runc's error if an attempt runs the container's own command, and its program cannot exist, or ""."""
    has_stand_in = record.local_rule is not None or has_script(record.behavior)
    return "" if has_stand_in or commands.is_pause_container(spec) else commands.find_start_error(spec)


def find_setup_fault(
    behavior: ContainerBehavior, reason: str, attempt: int, since: float, now: float
) -> SetupFault | None:
    """Return the fault at `now`. Those with one reason before one attempt follow each other from `since`."""
    until = since
    for failure in behavior.setup_failures:
        if (failure.reason, failure.attempt) == (reason, attempt):
            until += failure.duration
            if now < until:
                return SetupFault(failure.message, until if until < inf else None)
    return None


def is_ended_by_annotation(pod: JsonObject, kind: ContainerKind) -> bool:
    """Return whether the pod's annotations decide how it ends, so that a container's program is not run."""
    return kind != "ephemeral" and _is_end_annotated(pod)


def without_program_properties(behavior: ContainerBehavior | None) -> ContainerBehavior | None:
    """Return what remains of a behavior for a local program, which decides its own log and end."""
    return None if behavior is None else behavior._replace(script=None, runs=(), stop_after=None)


def find_request_obstacle(record: AttemptRecord, handler: JsonObject) -> str:
    """Return why a network probe or hook is not sent, as a clause that can follow "because", or ""."""
    if record.local_rule is None or record.obstacle:
        return "there is no pod network"
    if record.local_rule.probes == "assume":
        return "its rule has `probes: assume`"
    action = handler.get("httpGet") or handler.get("tcpSocket")
    if action is None:
        return "only HTTP and TCP probes are sent to a local program"
    host = action.get("host")
    return f'it names the host "{host}", and may reach only its own pod' if host and not is_loopback(host) else ""


def list_sent_probes(spec: JsonObject, record: AttemptRecord) -> tuple[ProbeKind, ...]:
    """Return the probes that are really sent to an attempt's local program."""
    return tuple(
        kind
        for kind in get_args(ProbeKind)
        if (probe := spec.get(f"{kind}Probe"))
        if not find_request_obstacle(record, probe) and find_handler_port(spec, probe) is not None
    )


def is_end_described(pod: JsonObject, kind: ContainerKind, run: AttemptBehavior) -> bool:
    """Return whether an annotation or a behavior decides how a container ends."""
    return run.duration is not None or (kind == "container" and _is_end_annotated(pod))


def find_shell_obstacle(pod: JsonObject, spec: JsonObject, *, strict: bool) -> str:
    """Return why no command at all can run in a container, or ""."""
    if is_wasm_container(pod, spec):
        return "a WebAssembly image has no shell"
    return "strict mode runs no shell" if strict else ""


def find_command_obstacle(
    pod: JsonObject, spec: JsonObject, kind: ContainerKind, behavior: ContainerBehavior | None, *, strict: bool
) -> str:
    """Return why a container's command is not run, or "" if it is simulated as far as the manifest shows."""
    if is_ended_by_annotation(pod, kind):
        return "the pod has a run-seconds or exit-code annotation"
    if has_script(behavior) and not strict:
        return ""
    if is_wasm_container(pod, spec) and not (spec.get("command") or has_script(behavior)):
        return "the simulator does not execute WebAssembly"
    if obstacle := find_shell_obstacle(pod, spec, strict=strict):
        return obstacle
    if commands.is_pause_container(spec):
        return ""
    command = commands.find_command(spec)
    return "the image's entrypoint is unknown" if command is None else commands.find_program_obstacle(spec, command[0])


def may_exit_by_itself(
    pod: JsonObject, spec: JsonObject, behavior: ContainerBehavior | None, *, strict: bool, fails_unsimulated: bool
) -> bool:
    """Return whether a regular container of a pod without an owner may exit because of its command."""
    if not find_command_obstacle(pod, spec, "container", behavior, strict=strict):
        return has_script(behavior) or not commands.is_pause_container(spec)
    return fails_unsimulated and not is_wasm_container(pod, spec) and unsimulated.is_task(pod, spec, "container")


def has_script(behavior: ContainerBehavior | None) -> bool:
    return behavior is not None and behavior.script is not None


def _is_end_annotated(pod: JsonObject) -> bool:
    annotated = parse_annotations(pod)
    return annotated.duration is not None or annotated.exit_code is not None


def _first[T](*values: T | None, default: T) -> T:
    for value in values:
        if value is not None:
            return value
    return default
