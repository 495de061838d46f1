"""Group what a cluster has beyond a Kubernetes API: simulated containers, faults, and a view of its clients."""

from dataclasses import dataclass

from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.features.clock.external_kubelets import ExternalKubelets
from kube32_sim.features.faults.resource import FaultScenarioResource
from kube32_sim.features.hints.missing_logs import MissingLogs
from kube32_sim.features.pacing.client_activity import ClientActivity
from kube32_sim.features.pacing.lease_watches import LeaseWatches
from kube32_sim.kubelet.runtime.exec import ContainerExecutor
from kube32_sim.kubelet.runtime.manager import ContainerRuntime


@dataclass(frozen=True, slots=True, kw_only=True)
class SimulationParts:
    """The parts that simulate containers and faults, and that track external programs."""

    runtime: ContainerRuntime
    executor: ContainerExecutor
    external_kubelets: ExternalKubelets
    clients: ClientActivity
    lease_watches: LeaseWatches
    faults: FaultScenarioResource
    missing_logs: MissingLogs
    warning_log: WarningLog
