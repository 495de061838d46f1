"""Step through the probes of one running container, on a Linux node or on a board that runs them."""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.pods import probes
from kube32_sim.kubelet.runtime.interface import Attempt, AttemptPlan, ProbeKind, ProbeRequest, RuntimeView
from kube32_sim.kubelet.state.pod import PROBE_FIELDS, ContainerState, ProbeState


@dataclass(slots=True)
class Prober:
    """The transitions of an attempt's probes. Each method returns the same state object if nothing changes.

    Attributes:
        spec: The container's spec.
        requests: Collects the probes that the runtime must run before their results are known.
        record: Records an Event about the container, given its type, reason and message.
        kill: Returns the state of a container after its startup or liveness probe has failed for good. It also gets
            the kind of that probe, the message about its last failure, and the time.
        delays_after_startup: The other probes' initial delays count from the success of the startup probe, instead of
            from the start of the container.
    """

    spec: JsonObject
    attempt: Attempt
    runtime: RuntimeView
    requests: list[ProbeRequest]
    record: Callable[[str, str, str], None]
    kill: Callable[[ContainerState, ProbeKind, str, float], ContainerState]
    delays_after_startup: bool = False

    def step(self, container: ContainerState, plan: AttemptPlan, now: float) -> ContainerState:
        """Schedule, request or apply one of the container's probes."""
        for index in range(len(container.probes)):
            probed = self._step_probe(container, plan, index, now)
            if probed is not container:
                return probed
        return container

    def _step_probe(self, container: ContainerState, plan: AttemptPlan, index: int, now: float) -> ContainerState:
        probe = container.probes[index]
        settings = self.spec[PROBE_FIELDS[probe.kind]]
        if not _is_probe_active(container, probe):
            return container if probe.due is None else _with_probe(container, index, probe._replace(due=None))
        if probe.kind in plan.real_time_probes:
            # Request such a probe at once, because the runtime waits until it is due. Until the runtime has received
            # the request, it still has the previous answer, which must not count twice.
            request = ProbeRequest(container.name, probe.kind, probe.due if probe.requested and probe.due else now)
            if not probe.requested:
                self.requests.append(request)
                return _with_probe(container, index, probe._replace(due=now, requested=True))
            if request in self.requests:
                return container
        if probe.due is None:
            if probes.is_steady(probe, settings, self.runtime.get_probe_result(self.attempt, probe.kind, None)):
                return container
            due = probes.get_next_probe_time(settings, self.attempt.started_at, now)
            return _with_probe(container, index, probe._replace(due=due))
        if probe.due > now:
            return container
        result = self.runtime.get_probe_result(self.attempt, probe.kind, probe.due)
        if result is None:
            if probe.requested:
                return container
            self.requests.append(ProbeRequest(container.name, probe.kind, probe.due))
            return _with_probe(container, index, probe._replace(requested=True))
        probe = probes.apply_result(probe, settings, result.success)
        container = _with_probe(container, index, probe)
        if not result.success:
            outcome = "errored and resulted in unknown state" if result.errored else "failed"
            message = f"{probe.kind.title()} probe {outcome}: {result.output}"
            self.record("Warning", "Unhealthy", message)
            if probe.kind != "readiness" and not result.errored and probes.has_failed(probe, settings):
                return self.kill(container, probe.kind, message, now)
        if probe.kind == "startup" and probe.passing:
            since = now if self.delays_after_startup else self.attempt.started_at
            others = (_schedule_first_probe(self.spec, other, since, now) for other in container.probes[1:])
            return container._replace(probes=(probe, *others))
        return container


def begin_probing(spec: JsonObject, states: tuple[ProbeState, ...], since: float, now: float) -> tuple[ProbeState, ...]:
    """Schedule the first probes of a container that has been running since `since`."""
    # Readiness and liveness probes begin only after the startup probe, if there is one, has passed.
    first_kinds = ("startup",) if spec.get("startupProbe") else ("readiness", "liveness")
    return tuple(
        _schedule_first_probe(spec, probe, since, now) if probe.kind in first_kinds else probe for probe in states
    )


def find_next_due_time(container: ContainerState) -> float:
    """Return when the container's next probe is due, or infinity if none could change anything."""
    return min((probe.due for probe in container.probes if probe.due is not None and not probe.requested), default=inf)


def passes_probes(container: ContainerState) -> bool:
    """Return whether the container's probes, if it has any, allow it to be ready."""
    return all(probe.passing for probe in container.probes if probe.kind != "liveness")


def _schedule_first_probe(spec: JsonObject, probe: ProbeState, since: float, now: float) -> ProbeState:
    return probe._replace(due=max(now, probes.get_first_probe_time(spec[PROBE_FIELDS[probe.kind]], since)))


def _is_probe_active(container: ContainerState, probe: ProbeState) -> bool:
    """Return whether a probe applies. Only readiness is still probed while a container is being stopped."""
    if probe.kind != "readiness" and container.stop is not None:
        return False
    return container.started != (probe.kind == "startup")


def _with_probe(container: ContainerState, index: int, probe: ProbeState) -> ContainerState:
    return container._replace(probes=(*container.probes[:index], probe, *container.probes[index + 1 :]))
