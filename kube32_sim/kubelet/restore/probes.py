"""Find the probes that failed before a restart, so that losing a container's state does not make it ready."""

from kube32_sim.kubelet.runtime import commands, ports, sources
from kube32_sim.kubelet.runtime.interface import ProbeKind
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.stock_images import find_stock_image
from kube32_sim.kubelet.state.pod import ContainerState


def restore_failed_probe(container: ContainerState, runtime: PodRuntime) -> None:
    """Record which probe kept a resumed container from being ready. Call this before the pod's scripts continue."""
    # The startup probe comes first, and the others do not run until it has passed.
    kind = next((probe.kind for probe in container.probes if not probe.passing), None)
    if container.running is not None and kind is not None:
        record = runtime.record.attempts[container.name]
        if _was_evaluated(record, kind, runtime):
            record.failed_probe = kind


def _was_evaluated(record: AttemptRecord, kind: ProbeKind, runtime: PodRuntime) -> bool:
    """Return whether a probe that has not passed depended on the simulated state of its container.

    A status does not distinguish such a probe from one that is assumed to succeed but has not been due yet. The latter
    must still succeed, or a server that was starting during the restart would never become ready.
    """
    if record.local_rule or record.obstacle == sources.IMPORTED or (record.behavior and kind in record.behavior.probes):
        return False
    spec = runtime.get_container_spec(record.attempt.name)
    probe = spec[f"{kind}Probe"]
    repetitions = ((probe.get("successThreshold") or 1) - 1) * (probe.get("periodSeconds") or 10)
    delay = max((probe.get("initialDelaySeconds") or 0) + repetitions, runtime.get_plan(record.attempt).ready_after)
    # The start time in a status is rounded down to a second.
    was_due = not delay or record.attempt.started_at + 1 + delay <= runtime.clock.now()
    command = (probe.get("exec") or {}).get("command")
    if not command:
        result = runtime.ports.decide_probe(record, kind)
        return was_due and not ports.may_listen(record) and result is not None and not result.success
    had_known_files = not record.obstacle and find_stock_image(spec.get("image", "")) is not None
    return (was_due or had_known_files) and not commands.find_program_obstacle(spec, command[0])
