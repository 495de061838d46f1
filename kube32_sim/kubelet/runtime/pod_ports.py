"""Apply the rule of `ports.py` to the containers that one pod is running, for its probes and its clients."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import get_args

from kube32_sim.apimachinery.clock.timers import Callback
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior
from kube32_sim.kubelet.runtime import ports, sources, unsimulated
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.interface import (
    ProbeKind,
    ProbeResult,
    RuntimeFeatures,
    find_handler_port,
    get_network_action,
    iter_containers,
)
from kube32_sim.kubelet.runtime.pod_notices import PodNotices
from kube32_sim.kubelet.runtime.records import AttemptRecord, PodRecord


@dataclass(slots=True)
class PodPorts:
    """The ports of a pod, while it runs the attempts in `running`.

    Attributes:
        consult_behavior: Takes a container's name.
        wake: Makes the kubelet sync the pod.
    """

    cached: CachedPod
    record: PodRecord
    features: RuntimeFeatures
    running: Sequence[AttemptRecord]
    consult_behavior: Callable[[str], ContainerBehavior | None]
    notices: PodNotices
    wake: Callback

    def answer_probe(self, record: AttemptRecord, kind: ProbeKind, *, has_started: bool) -> ProbeResult | None:
        """Return the result of a probe that is not sent, or None until it is known what the pod's containers run."""
        if not has_started and self._has_described_sibling(record.attempt.name):
            return None  # That container may be about to start, and to answer this probe.
        result = self.decide_probe(record, kind)
        if result is None or (result.success and record.is_startup_crash):
            return unsimulated.assume_probe_result(record, kind)
        # A server may be about to start: in a container that starts with this one, or in a script's first turn.
        is_early = not has_started or any(each.is_script_starting for each in self.running)
        return None if is_early and not result.errored and not result.success else result

    def _has_described_sibling(self, name: str) -> bool:
        containers = iter_containers(self.cached.peek_object())
        names = (spec["name"] for spec, kind in containers if kind != "init" and spec["name"] != name)
        return any(behavior is not None and behavior.http for behavior in map(self.consult_behavior, names))

    def decide_probe(self, record: AttemptRecord, kind: ProbeKind) -> ProbeResult | None:
        """Return the result of a probe that is not sent, or None if it must be assumed."""
        spec = self.cached.find_container(record.attempt.name)[0]
        probe = spec[f"{kind}Probe"]
        action = get_network_action(probe)
        if (port := find_handler_port(spec, probe)) is None:
            return ProbeResult(False, f'strconv.Atoi: parsing "{action["port"]}": invalid syntax', errored=True)
        if not self._is_own_address(probe) or self._has_local_program():
            return None
        return ports.decide_probe_result(probe, self.record.pod_ip, port, self.answer(port, record))

    def _is_own_address(self, probe: JsonObject) -> bool:
        return get_network_action(probe).get("host") in (None, "", self.record.pod_ip)

    def answer(self, port: int, *starting: AttemptRecord) -> ports.PortAnswer:
        """Return what the pod does on a TCP port, once the attempts in `starting` run too."""
        records = {record.attempt.name: record for record in (*self.running, *starting)}
        running = [
            ports.RunningContainer(record, self.consult_behavior(name))
            for name, record in records.items()
            if self._may_serve(name)
        ]
        pod = self.cached.peek_object()
        return ports.decide_answer(pod, port, running, has_local_program=self._has_local_program(*starting))

    def report_probes(self, record: AttemptRecord) -> None:
        """Tell the user which network probes are not sent, and which of a local program's handlers a board ignores."""
        name = record.attempt.name
        spec = self.cached.find_container(name)[0]
        if record.local_rule is not None and (
            notice := unsimulated.format_ignored_handlers_notice(spec, self.features)
        ):
            self.notices.add(name, "probes and hooks", notice)
            self.wake()
        for kind in get_args(ProbeKind) if self.features.runs_probes else ():
            probe = spec.get(f"{kind}Probe")
            is_described = record.behavior is not None and kind in record.behavior.probes
            if probe and "exec" not in probe and not is_described and self.decide_probe(record, kind) is None:
                subject = f"{kind} probe"
                if self._find_undeclared_port(record, kind):
                    continue  # `report_undeclared_probes` has a more specific notice.
                if record.local_rule is None:
                    self.notices.add(name, subject, unsimulated.format_network_probe_notice(kind))
                elif obstacle := sources.find_request_obstacle(record, probe):
                    self.notices.add(name, subject, unsimulated.format_request_notice(subject, obstacle))
                self.wake()

    def report_undeclared_probes(self) -> None:
        """Tell the user about the probes that are assumed to succeed on a port which the pod does not declare.

        That is often a mistake, but correct pods use such ports too. The Events are recorded in the pod's next sync.
        """
        for record in self.running if self.features.runs_probes else ():
            # An attempt that started before a restart has had its Event then.
            if record.lacks_history or record.is_startup_crash or record.exit is not None:
                continue
            for kind in get_args(ProbeKind):
                if port := self._find_undeclared_port(record, kind):
                    self.notices.add(record.attempt.name, f"port {port}", unsimulated.format_port_notice(port))

    def _find_undeclared_port(self, record: AttemptRecord, kind: ProbeKind) -> int | None:
        """Return the port of a network probe, if the pod does not declare it and is only assumed to listen on it."""
        spec = self.cached.find_container(record.attempt.name)[0]
        probe = spec.get(f"{kind}Probe") or {}
        port = find_handler_port(spec, probe)
        if not port or not self._is_own_address(probe) or not self.answer(port).is_undeclared:
            return None
        behavior = self.consult_behavior(record.attempt.name)
        return None if behavior is not None and kind in behavior.probes else port

    def _has_local_program(self, *starting: AttemptRecord) -> bool:
        records = (*self.record.attempts.values(), *starting)
        return any(record.local_rule is not None and self._may_serve(record.attempt.name) for record in records)

    def _may_serve(self, name: str) -> bool:
        return self.cached.find_container(name)[1] != "init"
