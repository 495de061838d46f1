"""Run a cluster's controllers and simulated kubelets: for good, or for each term in which this replica leads."""

from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from kube32_controllers.common.node_monitor import NodeMonitorBase

from kube32_sim.apimachinery.util.tasks import Stoppable, cancel_and_wait
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.cluster.assembly import Components
from kube32_sim.cluster.controller_manager import ControllerManager, create_recorder
from kube32_sim.cluster.default_objects import DefaultObjects
from kube32_sim.cluster.initial_state import InitialState
from kube32_sim.cluster.leadership import LeaderCandidate
from kube32_sim.cluster.local_kubelets import LocalKubelets
from kube32_sim.cluster.profile import Profile
from kube32_sim.features.clock.external_kubelets import ExternalKubelets
from kube32_sim.options import ServeOptions

if TYPE_CHECKING:
    from kube32_sim.features.why.upcoming import Forecast


class Term(NamedTuple):
    """The loops of one leadership term, and the kubelet scripts that they follow."""

    manager: ControllerManager
    kubelets: LocalKubelets
    external_kubelets: ExternalKubelets


class ControlLoops:
    """The controllers and kubelets of one server.

    Attributes:
        candidate: This replica's part in the leader election, or None without one.
        latest: The current or last term, or None before the first.
    """

    def __init__(self, options: ServeOptions, profile: Profile, state: InitialState) -> None:
        self._options = options
        self._profile = profile
        self._state = state
        self.candidate: LeaderCandidate | None = None
        self.latest: Term | None = None

    async def start(self, components: Components, defaults: DefaultObjects, stop_stack: list[Stoppable]) -> None:
        """Start the loops, or defer them until this replica leads. Each part joins `stop_stack` before it can fail."""
        if self._options.leader_election_enabled:
            self.candidate = LeaderCandidate(
                election=self._options.election,
                store=self._state.store,
                client=components.api.client,
                clock=self._state.clock,
                ids=self._state.ids,
                recorder=components.api.recorder,
                port=defaults.port,
                start_term=partial(self._start_term, components, defaults),
            )
            self.candidate.start()
            stop_stack.append(self.candidate)
            # A lone server wins, and must not be ready before its nodes have registered.
            await self.candidate.elector.wait_for_first_election()
            return
        manager, kubelets, _ = self._create(components, components.api.recorder)
        manager.start()
        stop_stack += [manager, kubelets]
        await kubelets.start()

    async def _start_term(self, components: Components, defaults: DefaultObjects, stack: AsyncExitStack) -> None:
        """Start what runs only while this replica is the leader. Closing `stack` stops it in reverse order."""
        recorder = create_recorder(components.api.client, self._state.clock)
        manager, kubelets, _ = self._create(components, recorder)
        components.simulation.runtime.volumes.forget_all()
        await components.crd_controller.start()
        await defaults.ensure()
        await defaults.resume_unfinished_work()
        recorder.start()
        stack.push_async_callback(recorder.stop)
        recovery = self._state.clock.spawn(components.crd_controller.recovery.run(), "leader background work")
        stack.push_async_callback(cancel_and_wait, recovery)
        stack.push_async_callback(manager.stop)
        manager.start()
        stack.push_async_callback(kubelets.stop)
        await kubelets.start()

    def _create(self, components: Components, recorder: EventRecorder) -> Term:
        """Create the controllers and kubelets without starting them. Each leadership term gets new ones."""
        state = self._state
        api = components.api
        simulation = components.simulation
        if self._options.store_config.kind != "memory":
            simulation.missing_logs.record_takeover()
        kubelets = LocalKubelets(
            options=self._options,
            profile=self._profile,
            store=state.store,
            client=api.client,
            clock=state.clock,
            ids=state.ids,
            runtime=simulation.runtime,
        )
        manager = ControllerManager(
            options=self._options,
            scheduler=api.scheduler,
            table=api.registry.table,
            store=state.store,
            client=api.client,
            recorder=recorder,
            clock=state.clock,
            ca=state.credentials.ca_text,
            key=state.credentials.key,
            authority=state.credentials.authority,
            authorizer=api.registry.authorizer,
            cluster_metrics=api.metrics,
            resource_metrics=api.registry.metrics,
            find_local_lease=kubelets.find_lease,
            external_heartbeats=simulation.external_kubelets,
            get_api_outage_time=simulation.faults.get_last_outage_time,
        )
        simulation.external_kubelets.follow(manager.find_controller(NodeMonitorBase))  # type: ignore[type-abstract]
        self.latest = Term(manager, kubelets, simulation.external_kubelets)
        return self.latest

    async def run_exclusive[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Run `work` and return its result, pausing the leader's controllers if leader election is enabled."""
        return await (work() if self.candidate is None else self.candidate.run_exclusive(work))

    def is_leader(self) -> bool | None:
        """Return whether this replica leads, or None without leader election."""
        return None if self.candidate is None else self.candidate.elector.is_leader

    def has_local_kubelet(self, name: str) -> bool:
        return self.latest is not None and self.latest.kubelets.find_lease(name) is not None

    def create_forecast(self) -> Forecast | None:
        """Return the upcoming changes that `kube32-sim why` reports, such as evictions.

        If several servers share an etcd, only the leader knows these changes. The others return None.
        """
        from kube32_sim.features.why.upcoming import Forecast

        if self.latest is None or self.is_leader() is False:
            return None
        manager, kubelets, external_kubelets = self.latest
        return Forecast(self._state.store, self._state.clock.now(), manager, external_kubelets, kubelets.list_backoffs)
