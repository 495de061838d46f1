"""Decide what a container does if its command is not simulated, and put that into words. All functions are pure.

docs/reference/containers.md summarizes the rules in a table.
"""

from collections.abc import Sequence
from math import inf
from typing import NamedTuple, get_args

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.sim.annotations import is_job_or_hook_pod
from kube32_sim.apis.sim.container_behaviors import GENERATED_NAME, ContainerBehavior
from kube32_sim.kubelet.runtime.interface import (
    ContainerKind,
    HookKind,
    ProbeKind,
    ProbeResult,
    RuntimeFeatures,
    get_hook,
)
from kube32_sim.kubelet.runtime.records import AttemptRecord

# This is the reason of the Events about what is not simulated, and of a container that fails because of that.
REASON = "NotSimulated"
EXIT_CODE = 127
COMMAND = "command"  # the subject of a notice about a container's own command
START = "start"  # the subject of a notice about what the start checks have assumed
TASK_SECONDS = 1.0  # assumed lifetime of the containers of Job and Helm hook pods
STDIN_ONCE_SECONDS = 2.0  # assumed lifetime of a stdinOnce container; long enough for a client to attach
FAILURE = "so the container fails"
CRASHED = ProbeResult(success=False, output="the container crashes at startup, before it answers any probe")
# This counts as an error, so that a startup probe does not restart a container that might have become healthy.
STILL_FAILING = ProbeResult(
    success=False,
    output="it cannot be evaluated since the cluster was restarted or copied, so it keeps its last result",
    errored=True,
)

PROBE_SUCCESS = ProbeResult(success=True)
_MAX_COMMAND_LENGTH = 80
_MAX_COMMAND_LENGTH_IN_EVENT = 40
_START_PREFIX = "its start assumes that "
_UNCHECKED = "; the simulator cannot check that"
_SERVER_ALTERNATIVE = 'duration="forever" to keep it running'
_PORT_ADVICE = "if the port is right, add it to the container's ports"
_ASSUMPTION_ADVICE = {
    "variable": "the image might set any variable that the manifest does not; to be certain, set it in env",
    "directory": "on a real node, that depends on the files and the user; to be certain, mount an emptyDir there",
    "shell": "a real image may have another shell, such as dash; to be certain, use only POSIX features or run bash",
    "account": "the image's /etc/passwd and /etc/group are unknown; to be certain, use `id -u`",
    "port": _PORT_ADVICE,
    "headers": "a behavior's http entry has no headers; to be certain, check only the status and the body",
    "wget": "GNU's wget fails too, but with another exit code; to be certain, use the image busybox",
}


class Notice(NamedTuple):
    """What the user is told about an assumption.

    Attributes:
        text: What is assumed, and why. The Event has only this, so that it does not bury a pod's real failures.
        advice: What the user can do about it. `why`, pytest and the log add this, by way of `str`.
    """

    text: str
    advice: str = ""

    def __str__(self) -> str:
        return f"{self.text}; {self.advice}" if self.advice else self.text


def get_assumed_duration(pod: JsonObject, spec: JsonObject, kind: ContainerKind) -> float:
    """Return the seconds after which a container is assumed to exit with 0, or infinity.

    A `stdinOnce` container exits by itself unless the restart policy is Always, because `kubectl run -i` waits for it.
    """
    if kind != "container":
        return 0.0 if kind == "init" else inf
    if is_job_or_hook_pod(pod["metadata"]):
        return TASK_SECONDS
    if spec.get("stdinOnce") and pod["spec"].get("restartPolicy", "Always") != "Always":
        return STDIN_ONCE_SECONDS
    return inf


def assume_probe_result(record: AttemptRecord, kind: ProbeKind) -> ProbeResult | None:
    """Return the result of a probe that cannot be run, or None until the attempt's script has had its first turn.

    It succeeds unless the container crashes at startup. Otherwise a crashing pod would be Ready for a moment, and a
    client such as `helm upgrade --atomic` would take its rollout for a success. A liveness probe always succeeds, so
    that the container ends with its own exit code. A probe that failed before a restart keeps failing.
    """
    if kind == record.failed_probe:
        return STILL_FAILING
    if kind == "liveness":
        return PROBE_SUCCESS
    if record.is_startup_crash:
        return CRASHED
    return None if record.is_script_starting else PROBE_SUCCESS


def is_task(pod: JsonObject, spec: JsonObject, kind: ContainerKind) -> bool:
    """Return whether a regular container is meant to finish, so that someone waits for its exit code."""
    policy = spec.get("restartPolicy") or pod["spec"].get("restartPolicy")
    return kind == "container" and (policy == "Never" or is_job_or_hook_pod(pod["metadata"]))


def is_release_hook(obj: JsonObject) -> bool:
    """Return whether a Pod or Job is a Helm hook other than a test. If one failed, its chart could not be installed."""
    events = get_annotations(obj).get("helm.sh/hook")
    return events is not None and not all(event.strip().startswith("test") for event in events.split(","))


def describe_assumed_duration(seconds: float) -> str:
    if seconds == inf:
        return "by default the container just reports Running until it is stopped"
    return "by default it exits with 0 " + (f"after {format_duration(seconds)}" if seconds else "at once")


def describe_skipped_command(spec: JsonObject, behavior: ContainerBehavior | None, obstacle: str) -> str:
    if behavior is not None and behavior.script is not None:
        return f"its script from {behavior.display_name} is not run: {obstacle}"
    subject = "its command" if spec.get("command") or spec.get("args") else "the program in its image"
    return f"{subject} is not run: {obstacle}"


def format_command_notice(spec: JsonObject, record: AttemptRecord, outcome: str) -> Notice:
    """Say why a container's own command is not run, what happens instead, and how to change that."""
    command = [*(spec.get("command") or ()), *(spec.get("args") or ())]
    image = spec.get("image", "")
    # Name the command as well as the image. Equal warnings are shown only once, which would hide other commands.
    selector = f'image "{image}"' + (f" or the command {_quote(command)}" if command else "")
    skipped = describe_skipped_command(spec, record.behavior, record.obstacle)
    if record.behavior is None:
        remedy = (
            f"use a ContainerBehavior that matches the {selector}; in a test, first call "
            f'kube32.set_behavior(image="{image}", exit_code=0, log="..."), or pass {_SERVER_ALTERNATIVE}'
        )
    elif record.behavior.script is None and GENERATED_NAME.fullmatch(record.behavior.name):
        remedy = f"add exit_code=0 to {record.behavior.display_name}, or {_SERVER_ALTERNATIVE}"
    elif record.behavior.script is None:
        remedy = f"give {record.behavior.display_name} an exit code, a duration or a script"
    else:
        remedy = "change that script, or give the behavior an exit code or a duration instead"
    return Notice(f"{skipped}; {outcome}", f"to describe it, {remedy}")


def format_exec_notice(subject: str, command: Sequence[str], obstacle: str) -> Notice:
    """Like `format_command_notice`, for a `subject` such as "readiness probe" or "preStop hook"."""
    return Notice(
        f"its {subject} {_quote(command, _MAX_COMMAND_LENGTH_IN_EVENT)} is not run: {obstacle}; by default it succeeds",
        "to describe it, add an exec entry to a ContainerBehavior",
    )


def format_lost_probe_notice(kind: ProbeKind, obstacle: str) -> Notice:
    return Notice(
        f"its {kind} probe is not run: {obstacle}; it keeps failing, as before the cluster was restarted or copied",
        f"recreate the pod, or set probes.{kind} in a ContainerBehavior",
    )


def format_assumption_notice(subject: str, kind: str, clauses: Sequence[str]) -> Notice:
    """Say what a `subject` such as "command" has assumed in order to continue. `kind` is one of the shell's."""
    return Notice(f"its {subject} assumes that {', and that '.join(clauses)}{_UNCHECKED}", _ASSUMPTION_ADVICE[kind])


def format_start_notice(clauses: Sequence[str], advice: str = "otherwise it would not start on a real node") -> Notice:
    return Notice(f"{_START_PREFIX}{', and that '.join(dict.fromkeys(clauses))}{_UNCHECKED}", advice)


def parse_start_notice(message: str) -> str:
    """Return the clauses in the message of an Event that `format_start_notice` has worded, or "" for any other."""
    return message.partition(_START_PREFIX)[2].removesuffix(_UNCHECKED)


def format_network_probe_notice(kind: str) -> Notice:
    return Notice(
        f"its {kind} probe is not run: there is no pod network; by default it succeeds",
        f"the container's script listens on no port; to describe the probe, set probes.{kind} in a ContainerBehavior",
    )


def format_port_notice(port: int) -> Notice:
    return Notice(
        f"its probe of port {port} is not run: there is no pod network; by default it succeeds, although the pod does "
        "not declare that port",
        _PORT_ADVICE,
    )


def format_request_notice(subject: str, obstacle: str) -> Notice:
    """Say why a `subject` such as "preStop hook" sends no request."""
    return Notice(f"its {subject} is not run: {obstacle}; by default it succeeds")


def format_ignored_handlers_notice(spec: JsonObject, features: RuntimeFeatures) -> Notice | None:
    """Say which of a container's probes and hooks a board ignores, or return None if it has none."""
    subjects = [
        f"{kind} probe" for kind in get_args(ProbeKind) if spec.get(f"{kind}Probe") and not features.runs_probes
    ]
    subjects += [f"{kind} hook" for kind in get_args(HookKind) if get_hook(spec, kind) and not features.runs_hooks]
    if not subjects:
        return None
    first, *others = subjects
    ignored = "probes or hooks, so the container is ready whether or not its program responds"
    if features.runs_probes:
        ignored = "hooks"
    return Notice(
        f"its {first} is not run{''.join(f', nor is its {other}' for other in others)}: boards run no {ignored}",
        "use --profile kubernetes for Linux nodes",
    )


def format_missing_shell_notice(image: str) -> Notice:
    return Notice(
        f'its image "{image}" is not run: the simulated shell provides its commands, but the image has no shell and '
        "no utilities",
        "they would fail to start on a real node, so use an image that has them, such as busybox",
    )


def format_message(container: str, notice: Notice | str) -> str:
    """Prefix a notice, or the part of it that goes into the Event, with the container's name."""
    return f"Container {container}: {notice}"


def is_notice(event: JsonObject) -> bool:
    """Return whether an Event says that a container's command, probe or hook is not run, or has assumed something."""
    return event.get("reason") == REASON and event.get("message", "").startswith("Container ")


def _quote(command: Sequence[str], limit: int = _MAX_COMMAND_LENGTH) -> str:
    text = " ".join(" ".join(command).split())
    return f"`{text}`" if len(text) <= limit else f"`{text[:limit]}...`"
