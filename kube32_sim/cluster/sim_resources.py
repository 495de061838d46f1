"""Serve the `sim.kube32.io` resources that are not stored."""

from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from kube32_controllers.kube32.endpoints import COMPUTED_RESOURCES

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client import CLOCKS
from kube32_sim.cluster.callbacks import ClusterCallbacks
from kube32_sim.cluster.in_process_api import InProcessApi
from kube32_sim.cluster.initial_state import InitialState
from kube32_sim.cluster.profile import Profile
from kube32_sim.cluster.simulation import SimulationParts
from kube32_sim.features.clock.resource import ClockResource
from kube32_sim.features.faults import resource as fault_resource
from kube32_sim.features.preview.source.server_options import publish_options
from kube32_sim.options import ServeOptions

if TYPE_CHECKING:
    from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlane, ControlPlaneSpec
    from kube32_sim.features.preview.resource import PreviewResource
    from kube32_sim.features.snapshot.importer.resource import SnapshotResource


@dataclass(frozen=True)
class SimResources:
    """The virtual resources of one cluster. Most clusters use none, so the larger ones are imported on first use."""

    options: ServeOptions
    profile: Profile
    state: InitialState
    api: InProcessApi
    simulation: SimulationParts
    callbacks: ClusterCallbacks

    def register(self) -> ClockResource:
        """Register the resources, and return the clock's, which must stop with the server."""
        clocks = ClockResource(
            self.state.clock,
            self.state.ids,
            kubelets=self.simulation.external_kubelets,
            advance=self.callbacks.advance,
            persist=self.state.store.persist_time,
            profile=self.options.profile_choice,
            firmware=self.profile.firmware.name,
            annotations=publish_options(self.options),
        )
        virtual = self.api.registry.virtual
        virtual.register(CLOCKS.group, CLOCKS.plural, clocks)
        virtual.register_post_handler(GROUP, "snapshots", lambda request, obj: self.snapshots.post(request, obj=obj))
        virtual.register_post_handler(
            GROUP, "schedulingpreviews", lambda request, obj: self._previews.preview(request, obj=obj)
        )
        virtual.register_post_handler(GROUP, "explanations", self._explain)
        virtual.register_source(
            GROUP,
            "nodeforecasts",
            lambda *_: forecast.iter_node_forecasts() if (forecast := self.callbacks.create_forecast()) else (),
        )
        virtual.register(GROUP, fault_resource.PLURAL, self.simulation.faults)
        return clocks

    @cached_property
    def snapshots(self) -> SnapshotResource:
        from kube32_sim.features.snapshot.importer.resource import SnapshotResource

        return SnapshotResource(
            self.api.registry,
            self.callbacks.run_exclusive,
            computed=COMPUTED_RESOURCES if self.profile.traits.computes_endpoints else (),
            simulated_nodes=[name for name, _ in self.options.boards],
            max_bytes=self.options.limits.max_object_bytes,
            profile=self.options.profile_choice,
            firmware=self.profile.firmware.name,
            fleet_nodes=self.callbacks.list_fleet_names(),
            traits=self.profile.traits,
        )

    @cached_property
    def _previews(self) -> PreviewResource:
        from kube32_sim.features.preview.resource import PreviewResource

        return PreviewResource(
            registry=self.api.registry,
            profile=self.options.profile_choice,
            scheduler_config=self.options.scheduler_config,
            strict=self.options.strict,
            firmware=self.profile.firmware,
            control_plane_factory=self._create_preview_control_plane,
        )

    def _create_preview_control_plane(self, spec: ControlPlaneSpec) -> ControlPlane:
        from kube32_sim.cluster.preview import PreviewControlPlane

        return PreviewControlPlane(spec, self.options)

    async def _explain(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        from kube32_sim.features.why.explainer import Explainer
        from kube32_sim.features.why.resource import ExplanationResource

        commands = self.callbacks.address.build_commands(request.http_request)
        explainer = Explainer(
            registry=self.api.registry,
            journal=self.state.journal,
            scheduler=self.api.scheduler,
            runtime=self.simulation.runtime,
            forecast=self.callbacks.create_forecast(),
            commands=commands,
            options=self.options,
        )
        return await ExplanationResource(self.api.registry, self.state.journal, explainer, commands).explain(
            request, obj
        )
