"""Create the objects that every cluster has, and complete what an earlier server left unfinished."""

from dataclasses import dataclass

from kube32_sim.apiserver.bootstrap import (
    bootstrap,
    ensure_config_maps,
    ensure_endpoints,
    ensure_storage_class,
)
from kube32_sim.apiserver.registry.custom_types import API_SERVER_MANAGER
from kube32_sim.apiserver.registry.policy_status import sync_policy_statuses
from kube32_sim.cluster.assembly import Components
from kube32_sim.cluster.initial_state import InitialState
from kube32_sim.cluster.profile import Profile
from kube32_sim.options import ServeOptions


@dataclass(frozen=True)
class DefaultObjects:
    """Writes what a server owes its store, when it starts and again whenever it becomes the leader."""

    options: ServeOptions
    profile: Profile
    state: InitialState
    components: Components
    port: int

    async def ensure(self) -> None:
        """Create the default namespaces, Service, ConfigMaps and StorageClass that the profile has."""
        client = self.components.api.client.with_identity(API_SERVER_MANAGER)
        store = self.state.store
        api = self.profile.api
        await bootstrap(
            client,
            self.components.api.registry,
            network=self.options.service_network,
            port=self.port,
            extra_namespaces=api.extra_namespaces,
            service=not api.strict,
            protect_service_cidr="service-cidr" in self.profile.controllers,
        )
        if api.system_config_maps:
            await ensure_config_maps(
                client, store, ca=self.state.credentials.ca_text, now=self.state.clock.now_rfc3339()
            )
        if "persistentvolume-binder" in self.profile.controllers:
            await ensure_storage_class(client, store)

    async def resume_unfinished_work(self) -> None:
        """Complete work that an earlier process left unfinished.

        Unless the API is in strict mode, also publish the API server's endpoints.
        """
        registry = self.components.api.registry
        if "clusterrole-aggregation" in self.profile.controllers:
            await self.components.role_aggregator.start()
        if "validatingadmissionpolicy-status" in self.profile.controllers:
            await sync_policy_statuses(registry)  # custom resource types are registered by now
        now = self.state.clock.now_rfc3339()
        if registry.service_allocation is not None:
            await registry.service_allocation.repair(now)
        if not self.profile.api.strict:
            await ensure_endpoints(self.state.store, self.state.ids, now, self.options.host, self.port)
