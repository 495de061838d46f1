"""Schedule pods as kube32 does since 0.2.0."""

from typing import TYPE_CHECKING

from kube32_sim.kestrel.models import PodSpec
from kube32_sim.options import Firmware
from kube32_sim.scheduler.kube32.plugin_model import build_model
from kube32_sim.scheduler.kubernetes.profiles import DEFAULT_SCHEDULER, KubeSchedulerProfile, SchedulerConfig
from kube32_sim.scheduler.plugin_algorithm import PluginAlgorithm

if TYPE_CHECKING:
    from kube32_sim.scheduler.kubernetes.evaluator import CycleEvaluator

# `plugins.STEPS` replaces upstream's plugins. There is no preemption, and no default spreading.
_PROFILE = KubeSchedulerProfile(pre_filters=(), filters=(), post_filters=(), scores={}, default_constraints=())


class Kube32PluginAlgorithm(PluginAlgorithm):
    """Counts resources as kube32 does, and applies upstream's constraints. Every `spec` must be a `BoardPod`."""

    name = "kube32"
    handled_fields = ("affinity", "topologySpreadConstraints")

    def __init__(self, firmware: Firmware) -> None:
        self.model = build_model(firmware)
        super().__init__()

    def _create_evaluator(self) -> CycleEvaluator:
        from kube32_sim.scheduler.kube32.plugins import STEPS
        from kube32_sim.scheduler.kubernetes.evaluator import CycleEvaluator

        return CycleEvaluator(self.cache, SchedulerConfig({DEFAULT_SCHEDULER: _PROFILE}), lambda profile: STEPS)

    def list_shortages(self, spec: PodSpec) -> dict[str, list[str]]:
        # A node is rejected only for the first resource that it lacks, so add the others.
        nodes = self.cache.table.nodes
        checks = spec.request.checks
        return {
            name: [self.model.resources[index] for index, least, _ in checks if nodes[name].free[index] < least]
            for name in super().list_shortages(spec)
        }
