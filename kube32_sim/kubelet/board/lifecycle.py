"""Model the lifecycle of a pod on a board, as kube32's kubelet runs it. All functions are pure.

Only the first container runs, and a deleted pod gets no grace period. Every restart waits for a backoff, and then for
the pod to be admitted again. Only newer firmware runs probes; `trim_pod_for_board` removes them for the others.
"""

from math import inf

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.sim.container_behaviors import OOM_KILLED, ImagePull
from kube32_sim.kubelet.pods.prober import Prober, begin_probing, find_next_due_time, passes_probes
from kube32_sim.kubelet.pods.restarts import INITIAL_BACKOFF, build_backoff_event, compute_next_backoff, should_restart
from kube32_sim.kubelet.runtime.interface import Attempt, AttemptPlan, ProbeKind, ProbeRequest, RuntimeView
from kube32_sim.kubelet.runtime.program import START_ERROR_EXIT_CODE
from kube32_sim.kubelet.state.pod import (
    EXIT_POWER_LOSS,
    EXIT_SIGKILL,
    PROBE_FIELDS,
    STATUS_UNKNOWN,
    AdvanceResult,
    ContainerState,
    PodLifecycleEvent,
    PodState,
    TerminatedState,
    create_probe_states,
    interrupt_attempt,
)
from kube32_sim.kubelet.state.rejection import CONTAINER_CREATING, IMAGE_ERROR, Rejection

_EXIT_REASONS = {START_ERROR_EXIT_CODE: "StartError", EXIT_SIGKILL: OOM_KILLED}
_CONTAINER_FIELDS = ("name", "image", "env", "envFrom")
_PROBED_CONTAINER_FIELDS = (*_CONTAINER_FIELDS, *PROBE_FIELDS.values())


def trim_pod_for_board(pod: JsonObject, *, runs_probes: bool) -> JsonObject:
    """Return a pod with only the parts of its spec that affect its lifecycle on a board."""
    spec = pod["spec"]
    first = spec["containers"][0]
    fields = _PROBED_CONTAINER_FIELDS if runs_probes else _CONTAINER_FIELDS
    container = {field: first[field] for field in fields if field in first}
    policy = spec.get("restartPolicy", "Always")
    return {**pod, "spec": {"containers": [container], "restartPolicy": policy, "nodeName": spec.get("nodeName", "")}}


def wait_for_image(state: PodState, pull: ImagePull | None, now: float) -> PodState | None:
    """Return the state of a pod that waits for its image to load, or None if it need not wait any longer."""
    if pull is None or state.containers[0].last_terminated is not None or state.started + pull.duration <= now:
        return None
    return state._replace(blocked=Rejection(CONTAINER_CREATING, ""), admit_at=state.started + pull.duration)


def check_image_pull(pod: JsonObject, pull: ImagePull | None) -> Rejection | None:
    """Return a final rejection if a pod's image fails to load. A board does not retry."""
    if pull is None or not pull.error:
        return None
    return Rejection(IMAGE_ERROR, f"image {pod['spec']['containers'][0].get('image', '')}: {pull.error}")


def start_on_board(pod: JsonObject, state: PodState, runtime: RuntimeView, now: float) -> AdvanceResult:
    """Start or restart the container of a pod that a board has admitted."""
    (before,) = state.containers
    name = before.name
    spec = pod["spec"]["containers"][0]
    image = spec.get("image", "")
    is_restart = before.last_terminated is not None
    restarts = before.restarts + is_restart
    attempt = Attempt(name, restarts, now, runtime.derive_container_id(name, restarts))
    probes = begin_probing(spec, create_probe_states(spec), since=now, now=now)
    container = before._replace(running=attempt, waiting=None, restarts=restarts, image=image, probes=probes)
    events = (
        PodLifecycleEvent("Normal", "Pulled", f'Container image "{image}" already present on machine'),
        PodLifecycleEvent("Normal", "Created", f"Created container {name}"),
        PodLifecycleEvent("Normal", "Started", f"Started container {name}"),
    )
    started = state.started if is_restart else now
    return AdvanceResult(PodState(started, now, (), (container,)), events, starts=(attempt,))


def fail_to_start(pod: JsonObject, state: PodState, runtime: RuntimeView, message: str, now: float) -> AdvanceResult:
    """End the attempt of an admitted pod whose module does not load. Its restart policy decides what follows."""
    started = start_on_board(pod, state, runtime, now).state
    (container,) = started.containers
    terminated = TerminatedState(
        code=START_ERROR_EXIT_CODE,
        started=now,
        finished=now,
        message=message,
        reason=_EXIT_REASONS[START_ERROR_EXIT_CODE],
        container_id=runtime.derive_container_id(container.name, container.restarts),
    )
    events = [PodLifecycleEvent("Warning", "Failed", f"Error: {message}")]
    container = _exit(pod, container, terminated, events)
    failed = started._replace(
        containers=(container,),
        admit_at=container.waiting.until if container.waiting is not None else None,
        is_terminal=container.terminated is not None,
    )
    return AdvanceResult(failed, tuple(events))


def advance_on_board(pod: JsonObject, state: PodState, runtime: RuntimeView, now: float) -> AdvanceResult:
    """Return a pod's new state and its effects after applying all transitions that are due by `now`."""
    now = max(now, state.updated_at)
    if state.is_terminal:
        return AdvanceResult(state._replace(updated_at=now), can_delete=is_terminating(pod))
    (container,) = state.containers
    events: list[PodLifecycleEvent] = []
    requests: list[ProbeRequest] = []
    next_time = inf
    if (attempt := container.running) is not None:
        plan = container.injected_exit or runtime.get_plan(attempt)
        exits_at = attempt.started_at + plan.duration
        if container.probes:
            prober = _create_prober(pod, attempt, runtime, requests, events)
            container = _probe(prober, container, plan, since=state.updated_at, now=now)
        terminated = container.terminated  # A probe may have ended the attempt.
        if terminated is None and exits_at <= now:
            terminated = TerminatedState(
                code=plan.exit_code,
                started=attempt.started_at,
                finished=max(exits_at, state.updated_at),
                message=runtime.get_termination_message(attempt, plan.exit_code),
                reason=plan.reason or _EXIT_REASONS.get(plan.exit_code, ""),
                container_id=attempt.container_id,
            )
        if terminated is not None:
            container = _exit(pod, container, terminated, events)
            state = state._replace(admit_at=container.waiting.until if container.waiting is not None else None)
        else:
            ready_at = attempt.started_at + plan.ready_after
            container = container._replace(ready=ready_at <= now and passes_probes(container))
            next_time = min(exits_at, ready_at if ready_at > now else inf, find_next_due_time(container))
    if is_terminating(pod):
        container = _stop(container, now, events)
        state = state._replace(admit_at=None, blocked=None)
        next_time = inf
    state = state._replace(containers=(container,), updated_at=now, is_terminal=container.terminated is not None)
    requeue_at = next_time if next_time < inf else state.admit_at
    return AdvanceResult(
        state, tuple(events), probe_requests=tuple(requests), requeue_at=requeue_at, can_delete=is_terminating(pod)
    )


def _create_prober(
    pod: JsonObject,
    attempt: Attempt,
    runtime: RuntimeView,
    requests: list[ProbeRequest],
    events: list[PodLifecycleEvent],
) -> Prober:
    """Return a prober that follows `src/kubelet/probes.cpp` of kube32 0.2.0, and adds to `requests` and `events`."""

    def record(event_type: str, reason: str, message: str) -> None:
        events.append(PodLifecycleEvent(event_type, reason, message, _format_field_path(attempt.name)))

    def kill(container: ContainerState, kind: ProbeKind, message: str, now: float) -> ContainerState:
        terminated = interrupt_attempt(attempt, EXIT_SIGKILL, now, message)
        return container.end_attempt(terminated._replace(reason=f"{kind.title()}ProbeFailed"))

    return Prober(pod["spec"]["containers"][0], attempt, runtime, requests, record, kill, delays_after_startup=True)


def _probe(prober: Prober, container: ContainerState, plan: AttemptPlan, *, since: float, now: float) -> ContainerState:
    """Apply the probes that are due from `since` until `now`, each at its own time, while the container runs."""
    exits_at = prober.attempt.started_at + plan.duration
    while (time := min(now, max(since, find_next_due_time(container)))) < exits_at:
        while (probed := prober.step(container, plan, time)) is not container:
            container = probed
        if container.running is None or time == now:
            break
    return container


def reboot_board(state: PodState, stopped_at: float, now: float, message: str) -> PodState:
    """Return a pod's state after a reboot. An unfinished pod is admitted again, regardless of its restart policy."""
    if state.is_terminal:
        return state
    (container,) = state.containers
    last = container.last_terminated
    if container.running is not None:
        last = interrupt_attempt(container.running, EXIT_POWER_LOSS, stopped_at, message)
    if last is not None:
        container = container.wait_for_restart(last, now, backoff=None)
    return state._replace(containers=(container,), admit_at=now, updated_at=now)


def _exit(
    pod: JsonObject, container: ContainerState, terminated: TerminatedState, events: list[PodLifecycleEvent]
) -> ContainerState:
    if should_restart(pod, pod["spec"]["containers"][0], terminated.code):
        delay = compute_next_backoff(container.backoff, terminated) or INITIAL_BACKOFF
        events.append(build_backoff_event(pod, container.name, _format_field_path(container.name)))
        return container.wait_for_restart(terminated, terminated.finished + delay, delay)
    message = f"Container {container.name} exited with code {terminated.code}"
    if terminated.code:
        events.append(PodLifecycleEvent("Warning", "Failed", message))
    else:
        events.append(PodLifecycleEvent("Normal", "Completed", message))
    return container.end_attempt(terminated)


def _stop(container: ContainerState, now: float, events: list[PodLifecycleEvent]) -> ContainerState:
    if container.running is not None:
        message = f"Stopping container {container.name}"
        events.append(PodLifecycleEvent("Normal", "Killing", message, _format_field_path(container.name)))
        return container.end_attempt(interrupt_attempt(container.running, EXIT_SIGKILL, now))
    if container.terminated is None and container.last_terminated is None:  # The container never started.
        return container.end_attempt(TerminatedState(EXIT_SIGKILL, now, now, reason=STATUS_UNKNOWN))
    return container.cancel_restart()


def _format_field_path(name: str) -> str:
    return f"spec.containers{{{name}}}"
