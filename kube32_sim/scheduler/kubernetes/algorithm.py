"""Schedule pods with kube-scheduler's default plugins, which `pipeline` lists."""

from dataclasses import replace
from typing import TYPE_CHECKING

from kube32_sim.apis.core.pod.state import SCHEDULER_NAMES
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.kubernetes.model import MODEL
from kube32_sim.scheduler.kubernetes.profiles import DEFAULT_CONFIG, DEFAULT_SCHEDULER, SchedulerConfig
from kube32_sim.scheduler.plugin_algorithm import PluginAlgorithm

if TYPE_CHECKING:
    from kube32_sim.scheduler.kubernetes.evaluator import CycleEvaluator


class KubernetesAlgorithm(PluginAlgorithm):
    """Runs the plugins of each pod's profile in `config`. Every `spec` must be a `KubernetesPod`."""

    name = "kubernetes"
    model = MODEL
    handled_fields = (
        *("affinity", "preemptionPolicy", "priority", "priorityClassName", "resourceClaims", "resources"),
        *("schedulerName", "schedulingGates", "topologySpreadConstraints"),
    )
    binds_on_creation = False
    follows_linux_kubelet = True
    breaks_ties_at_random = True

    def __init__(self, config: SchedulerConfig = DEFAULT_CONFIG) -> None:
        self.config = config
        names = frozenset(config.profiles)
        if DEFAULT_SCHEDULER in names:
            names |= SCHEDULER_NAMES
        self.cache = SchedulerCache(replace(MODEL, scheduler_names=names))

    def _create_evaluator(self) -> CycleEvaluator:
        from kube32_sim.scheduler.kubernetes.evaluator import CycleEvaluator

        return CycleEvaluator(self.cache, self.config)
