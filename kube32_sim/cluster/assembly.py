"""Build the parts of a cluster and connect them to each other. `Engine` then starts them."""

from dataclasses import dataclass

from kube32_sim.apimachinery.group_resources import CRDS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import build_service_account_user
from kube32_sim.apimachinery.util.tasks import Stoppable
from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.apiserver.bootstrap import create_rules_writer
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.custom_types import CRDController
from kube32_sim.apiserver.registry.rbac import AGGREGATION_MANAGER, ClusterRoleAggregator, build_rbac_authorizer
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.server.handler import ApiHandler
from kube32_sim.cluster.callbacks import ClusterCallbacks
from kube32_sim.cluster.controller_manager import CONTROLLER_MANAGER, create_scheduler
from kube32_sim.cluster.fault_file import load_faults
from kube32_sim.cluster.handler_factory import build_handlers
from kube32_sim.cluster.in_process_api import InProcessApi, build_in_process_api
from kube32_sim.cluster.initial_state import InitialState
from kube32_sim.cluster.profile import Profile
from kube32_sim.cluster.sim_resources import SimResources
from kube32_sim.cluster.simulation import SimulationParts
from kube32_sim.features.clock.external_kubelets import ExternalKubelets
from kube32_sim.features.hints.faked_status import FakedStatusHook
from kube32_sim.features.hints.missing_logs import MissingLogs
from kube32_sim.features.pacing.client_activity import ClientActivity
from kube32_sim.features.pacing.lease_watches import LeaseWatches
from kube32_sim.kubelet.process import PROGRAM as KUBELET
from kube32_sim.kubelet.runtime.exec import ContainerExecutor
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.skipped_programs import SkippedPrograms
from kube32_sim.options import ServeOptions
from kube32_sim.storage.interface import Store


@dataclass(frozen=True, slots=True, kw_only=True)
class Components:
    """The parts that exist for as long as a cluster runs, unlike its controllers and kubelets."""

    api: InProcessApi
    simulation: SimulationParts
    sim_resources: SimResources
    clock_resource: Stoppable
    handler: ApiHandler
    non_resource_handler: NonResourceHandler
    crd_controller: CRDController
    role_aggregator: ClusterRoleAggregator


def build_components(
    options: ServeOptions, profile: Profile, state: InitialState, callbacks: ClusterCallbacks
) -> Components:
    """Build a cluster's components. This starts no task and writes nothing to the store.

    Raises:
        OptionError: The file of `--faults` is invalid.
    """

    def runs_locally(pod: JsonObject, container: JsonObject) -> bool:
        # The runtime writes to the registry's logs, so it is created after this hook.
        return runtime.find_local_rule(pod, container, "container") is not None

    scheduler = create_scheduler(options, profile, state.store)
    warning_log = WarningLog()
    external_kubelets = ExternalKubelets(state.store, state.clock, warning_log)
    faked_statuses = FakedStatusHook(
        state.store,
        address=callbacks.address,
        has_local_kubelet=callbacks.has_local_kubelet,
        controllers=profile.controllers,
        own_managers=(CONTROLLER_MANAGER, KUBELET),
        traits=profile.traits,
    )
    api = build_in_process_api(
        options, profile, state, scheduler, extra_hooks=[external_kubelets, faked_statuses], runs_locally=runs_locally
    )
    registry = api.registry
    faults = load_faults(options, registry)
    faults.on_recovery = external_kubelets.note_recovery
    runtime = _build_runtime(options, profile, state, registry)
    simulation = SimulationParts(
        runtime=runtime,
        executor=ContainerExecutor(runtime),
        external_kubelets=external_kubelets,
        clients=ClientActivity(state.store, is_dormant=not state.clock.is_lockstep),
        lease_watches=LeaseWatches(state.store, state.clock),
        faults=faults,
        missing_logs=MissingLogs(registry, options.election, callbacks.is_leader),
        warning_log=warning_log,
    )
    sim_resources = SimResources(options, profile, state, api, simulation, callbacks)
    clock_resource = sim_resources.register()
    handler, non_resource_handler = build_handlers(options, profile, state, api, simulation, callbacks)
    return Components(
        api=api,
        simulation=simulation,
        sim_resources=sim_resources,
        clock_resource=clock_resource,
        handler=handler,
        non_resource_handler=non_resource_handler,
        crd_controller=_build_crd_controller(registry, handler),
        role_aggregator=_build_role_aggregator(state.store, api.client),
    )


def _build_runtime(
    options: ServeOptions, profile: Profile, state: InitialState, registry: Registry
) -> ContainerRuntime:
    if state.logs:
        registry.logs.restore(state.logs)
    runtime = ContainerRuntime(
        state.clock,
        registry.logs,
        strict=profile.api.strict,
        fails_unsimulated=options.on_unsimulated == "fail",
    )
    runtime.follow_store(state.store)
    runtime.endpoints = "computed" if profile.traits.computes_endpoints else "stored"
    runtime.skipped_programs = SkippedPrograms(state.store, build_rbac_authorizer)
    return runtime


def _build_crd_controller(registry: Registry, handler: ApiHandler) -> CRDController:
    controller = CRDController(registry, handler.streams.stop_for_resource)
    registry.add_post_write_hook(CRDS, controller.after_write)
    store = registry.store
    if store.is_optimistic:  # Other replicas' writes do not call this replica's hooks.
        store.subscribe(controller.handle_event, [CRDS])
    if store.defers_durability:  # A rollback can undo part of a CRD's deletion.
        store.subscribe(controller.recovery.handle_event, [CRDS])
    return controller


def _build_role_aggregator(store: Store, client: LocalClient) -> ClusterRoleAggregator:
    user = build_service_account_user("kube-system", AGGREGATION_MANAGER)
    return ClusterRoleAggregator(store, create_rules_writer(client.with_identity(AGGREGATION_MANAGER, user)))
