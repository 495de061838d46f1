"""Connect a pod's entry in the kubelet's state with its containers."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import validate_sim_annotations
from kube32_sim.kubelet.runtime import unsimulated
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.pod import AdvanceResult, PodLifecycleEvent


class PodWorker:
    """One pod on a node: what the kubelet knows about it, and its containers."""

    __slots__ = ("entry", "runtime")

    def __init__(self, entry: PodEntry, runtime: PodRuntime) -> None:
        self.entry = entry
        self.runtime = runtime

    @property
    def pod(self) -> JsonObject:
        """The latest known revision of the pod, which must not be modified."""
        return self.entry.cached.get_object()

    def set_pod(self, cached: CachedPod) -> None:
        self.entry.cached = self.runtime.cached = cached

    def run_containers(self, result: AdvanceResult) -> bool:
        """Make the runtime match a step of the lifecycle. Return whether a script ended as soon as it started."""
        runtime = self.runtime
        containers = result.state.all_containers
        running = {container.name for container in containers if container.running is not None}
        runtime.stop_all_except(running)
        has_script_ended = bool(result.starts) and runtime.start(result.starts, running)
        for notice in runtime.notices.pop():
            self.entry.outbox.events += (PodLifecycleEvent("Warning", unsimulated.REASON, notice),)
        for container in containers:
            if container.in_post_start:
                runtime.run_hook(container.name, "postStart")
            if container.stop is not None and container.stop.in_pre_stop:
                runtime.run_hook(container.name, "preStop")
            if container.stop is not None and not container.stop.held:
                runtime.send_sigterm(container.name, container.stop.signal_at)
        for request in result.probe_requests:
            runtime.run_probe(request)
        if result.state.is_terminal:
            runtime.release()
        return has_script_ended

    def warn_about_annotations(self) -> None:
        """Queue a warning Event for each new problem with the pod's `sim.kube32.io` annotations."""
        outbox = self.entry.outbox
        problems = validate_sim_annotations("Pod", self.pod["metadata"])
        for problem in problems:
            if problem not in outbox.warnings:
                outbox.events += (PodLifecycleEvent("Warning", "InvalidAnnotation", problem),)
        outbox.warnings = tuple(problems)
