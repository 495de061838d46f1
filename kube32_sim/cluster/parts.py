"""Define the groups of components that the handlers and the `sim.kube32.io` resources are built from."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.cluster.wiring import ExclusiveRunner
from kube32_sim.features.clock.external_kubelets import ExternalKubelets
from kube32_sim.features.clock.resource import AdvanceFunc
from kube32_sim.features.faults.resource import FaultScenarioResource
from kube32_sim.features.hints.missing_logs import MissingLogs
from kube32_sim.features.pacing.client_activity import ClientActivity
from kube32_sim.features.pacing.lease_watches import LeaseWatches
from kube32_sim.kubelet.runtime.exec import ContainerExecutor
from kube32_sim.kubelet.runtime.manager import ContainerRuntime

if TYPE_CHECKING:
    from kube32_sim.features.why.upcoming import Forecast


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterCallbacks:
    """What the components ask of the running cluster.

    `is_leader` returns None without leader election. `list_fleet_names` returns the names in `--nodes FILE`.
    """

    run_exclusive: ExclusiveRunner
    advance: AdvanceFunc
    is_ready: Callable[[], bool]
    is_leader: Callable[[], bool | None]
    create_forecast: Callable[[], Forecast | None]
    list_fleet_names: Callable[[], list[str]]
    has_local_kubelet: Callable[[str], bool]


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
