"""Explain which sources decide what a pod's containers do."""

from math import inf
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_all_container_statuses
from kube32_sim.apis.sim.annotations import EXIT_CODE, LOG, READY_AFTER_SECONDS, RUN_SECONDS
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior
from kube32_sim.kubelet.runtime import commands, sources, unsimulated
from kube32_sim.kubelet.runtime.container_ids import is_imported
from kube32_sim.kubelet.runtime.interface import ContainerKind, find_container, is_wasm_container, iter_containers
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.runtime.records import PodRecord

Source = Literal["Annotations", "LocalProgram", "ContainerBehavior", "Shell", "Default"]

_ANNOTATIONS = (RUN_SECONDS, EXIT_CODE, READY_AFTER_SECONDS, LOG)
_MAX_IMAGES = 5


class ContainerExplanation(NamedTuple):
    """The first source that applies to a container, and a sentence that describes all that do."""

    name: str
    source: Source
    message: str


def explain_containers(pod: JsonObject, runtime: ContainerRuntime) -> list[ContainerExplanation]:
    """Explain each container for which a pod's status has an entry."""
    names = {spec["name"] for spec, _ in iter_containers(pod)}
    return [_explain(pod, entry, runtime) for entry in list_all_container_statuses(pod) if entry.get("name") in names]


def list_skipped_commands(pod: JsonObject, runtime: ContainerRuntime, *, is_suspect: bool = False) -> list[str]:
    """Return the messages of a pod's NotSimulated Events, and one for each Linux program that idles instead of running.

    Nearly every server idles, and that rarely matters. So those are left out, unless the pod is meant to finish, or
    `is_suspect` says that the caller has depended on what its programs do.
    """
    record = runtime.find_record(pod)
    if record is None:
        return []
    notices = dict(record.notices)
    may_matter = is_suspect or pod["spec"].get("restartPolicy", "Always") != "Always"
    if (
        may_matter
        and RUN_SECONDS not in get_annotations(pod)
        and not is_wasm_container(pod, pod["spec"]["containers"][0])
    ):
        for name, attempt in record.attempts.items():
            if attempt.is_running and attempt.obstacle and attempt.behavior is None:
                spec, kind = find_container(pod, name)
                description = _describe_skipped_command(pod, spec, kind, None, attempt.obstacle)
                notices.setdefault((name, unsimulated.COMMAND), description)
    return [unsimulated.format_message(name, notice) for (name, _), notice in notices.items()]


def list_unused_rules(runtime: ContainerRuntime) -> list[str]:
    """Describe the rules for local programs that have applied to no container."""
    lines = []
    for rule in runtime.local_programs.unused_rules if runtime.local_programs else ():
        patterns = ", ".join(f"{field}={pattern!r}" for field, pattern in rule.match.items())
        lines.append(f"the local program rule {patterns} matched no container that started after it was added")
    return lines


def list_local_program_hints(runtime: ContainerRuntime) -> list[str]:
    """Return reasons why a program that a test is waiting for, such as an operator, may not be running."""
    hints = list_unused_rules(runtime)
    images = dict.fromkeys(image for pod in runtime.pods.values() for image in _list_idle_deployment_images(pod))
    if images:
        hints.append(
            f"the programs in Deployments' pods are not simulated ({', '.join(list(images)[:_MAX_IMAGES])}); if one "
            "of them, such as an operator, must act, run it as a local program with run_locally(image=...)"
        )
    return hints


def _list_idle_deployment_images(runtime: PodRuntime) -> list[str]:
    names = [name for name, each in runtime.running.items() if each.record.obstacle and each.record.behavior is None]
    pod = runtime.pod
    owners = pod["metadata"].get("ownerReferences") or ()
    # Under the `kube32` profile, a Deployment owns its pods directly.
    if not any(owner["kind"] in ("ReplicaSet", "Deployment") for owner in owners):
        return []
    return [
        spec.get("image", "") for spec in map(runtime.get_container_spec, names) if not is_wasm_container(pod, spec)
    ]


def list_local_pods(runtime: ContainerRuntime) -> list[JsonObject]:
    """Return the pods that have run a local program, even if it is not running now."""
    return [
        pod.pod
        for pod in runtime.pods.values()
        if any(attempt.local_rule is not None for attempt in pod.record.attempts.values())
    ]


def list_local_output(runtime: ContainerRuntime) -> dict[str, list[str]]:
    """Return the last lines in the log of each local program that is running, by `POD/CONTAINER`."""
    output = {}
    for pod in runtime.pods.values():
        for name, attempt in pod.running.items():
            if attempt.record.local_rule is not None:
                tail = runtime.logs.get_tail(pod.pod, name, attempt.record.attempt.restart_count)
                output[f"{pod.key[1]}/{name}"] = tail.decode(errors="replace").splitlines()
    return output


def _explain(pod: JsonObject, status: JsonObject, runtime: ContainerRuntime) -> ContainerExplanation:
    spec, kind = find_container(pod, status["name"])
    name = spec["name"]
    known = runtime.find_record(pod) or PodRecord()
    container_id = status.get("containerID") or ""
    record = known.attempts.get(name)
    if record is not None and not container_id and runtime.strict:  # A strict board reports no IDs.
        container_id = record.attempt.container_id
    if record is not None and record.start_failure is not None:
        return ContainerExplanation(name, "Default", "its program cannot be started, here or on a real node")
    if record is not None and record.attempt.container_id == container_id:
        behavior = record.behavior
        obstacle = record.obstacle
        is_local = record.local_rule is not None and not obstacle
    else:
        # There is no record, because the container has not started or another kubelet started it.
        is_local = not container_id and runtime.find_local_rule(pod, spec, kind) is not None
        behavior = (
            runtime.behaviors.find_by_container_id(container_id) if container_id else runtime.find_behavior(pod, spec)
        )
        if container_id and kind != "init" and is_imported(container_id):
            obstacle = sources.IMPORTED
        else:
            obstacle = sources.find_command_obstacle(pod, spec, kind, behavior, strict=runtime.strict)

    clauses: list[tuple[Source, str]] = []
    applied = [key for key in _ANNOTATIONS if key in get_annotations(pod)] if kind == "container" else []
    if applied:
        clauses.append(("Annotations", f"follows the pod's annotations ({', '.join(applied)})"))
    if is_local:
        clauses.append(("LocalProgram", "runs as a local program on the host"))
    if behavior is not None:
        clauses.append(("ContainerBehavior", f"follows {behavior.display_name}"))
    notices = {subject: notice for (container, subject), notice in known.notices.items() if container == name}
    command_notice = notices.pop(unsimulated.COMMAND, "")
    if obstacle and not is_local:
        clauses.append(("Default", command_notice or _describe_skipped_command(pod, spec, kind, behavior, obstacle)))
    elif not is_local:
        clauses.append(("Shell", _describe_program(spec, behavior, has_started=record is not None)))
    return ContainerExplanation(name, clauses[0][0], "; ".join([*(text for _, text in clauses), *notices.values()]))


def _describe_program(spec: JsonObject, behavior: ContainerBehavior | None, *, has_started: bool) -> str:
    has_script = behavior is not None and behavior.script is not None
    if not has_script and commands.is_pause_container(spec):
        return "its pause image waits until it is stopped"
    subject = "the behavior's script" if has_script else "its command"
    return f"the simulated shell runs {subject}" + ("" if has_started else " if it can")


def _describe_skipped_command(
    pod: JsonObject, spec: JsonObject, kind: ContainerKind, behavior: ContainerBehavior | None, obstacle: str
) -> str:
    skipped = unsimulated.describe_skipped_command(spec, behavior, obstacle)
    if kind == "container" and RUN_SECONDS in get_annotations(pod):
        return skipped
    if behavior is not None and any(run.duration is not None for run in behavior.runs):
        return skipped
    duration = inf if obstacle == sources.IMPORTED else unsimulated.get_assumed_duration(pod, spec, kind)
    return f"{skipped}; {unsimulated.describe_assumed_duration(duration)}"
