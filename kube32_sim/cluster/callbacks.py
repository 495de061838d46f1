"""Define what the handlers and the `sim.kube32.io` resources may ask of the running cluster."""

from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from kube32_sim.features.clock.resource import AdvanceFunc
from kube32_sim.features.hints.cluster_address import ClusterAddress

if TYPE_CHECKING:
    from kube32_sim.features.why.upcoming import Forecast


class ExclusiveRunner(Protocol):
    """A callable that runs `work`, pausing the leader's controllers if leader election is enabled."""

    async def __call__[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterCallbacks:
    """What the components ask of the running cluster.

    `is_leader` returns None without leader election. `list_fleet_names` returns the names in `--nodes FILE`.
    """

    address: ClusterAddress
    run_exclusive: ExclusiveRunner
    advance: AdvanceFunc
    is_ready: Callable[[], bool]
    is_leader: Callable[[], bool | None]
    create_forecast: Callable[[], Forecast | None]
    list_fleet_names: Callable[[], list[str]]
    has_local_kubelet: Callable[[str], bool]
