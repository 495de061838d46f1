"""Build a cluster's registry, with the admission and hooks that its profile and options select."""

import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from kube32_controllers.kube32.endpoints import ComputedEndpoints

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import FIRMWARE_ROLLOUTS, REPLICA_SETS, VALIDATING_POLICIES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.metrics import NODE_METRICS, POD_METRICS
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.apiserver.admission.webhook.client import WebhookClient
from kube32_sim.apiserver.admission.webhook.configuration import WebhookStandIn
from kube32_sim.apiserver.admission.webhook.dispatcher import WebhookDispatcher
from kube32_sim.apiserver.registry.dynamic_admission import DynamicAdmission
from kube32_sim.apiserver.registry.interfaces import WriteRules
from kube32_sim.apiserver.registry.kinds.inline_images import BlobStore
from kube32_sim.apiserver.registry.kinds.pods import PodBindingHook
from kube32_sim.apiserver.registry.kinds.services import ServiceAllocationHook
from kube32_sim.apiserver.registry.policies import PolicyDispatcher
from kube32_sim.apiserver.registry.policy_status import create_status_updater
from kube32_sim.apiserver.registry.reader import StoreObjectReader
from kube32_sim.apiserver.registry.registry import Registry, RegistryExtensions
from kube32_sim.apiserver.registry.resource_metrics import ResourceMetrics
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators
from kube32_sim.apiserver.registry.write import KindHook
from kube32_sim.cluster.initial_state import InitialState
from kube32_sim.cluster.profile import KUBE32, KUBERNETES, Profile, resolve_profile
from kube32_sim.features.boards.external_faults import NodeFaultHook
from kube32_sim.features.boards.hardware_reports import HardwareReportHook
from kube32_sim.features.boards.kubelet_requests import KubeletGuardHook
from kube32_sim.features.boards.lease_warning import LeaseWarningHook
from kube32_sim.features.boards.load_balancer_warning import LoadBalancerWarningHook
from kube32_sim.features.boards.module_warnings import ModuleCheck
from kube32_sim.features.boards.node_type_hook import NodeTypeHook
from kube32_sim.features.boards.pod_warnings import PodWarningHook
from kube32_sim.features.boards.rollout_warning import CanaryWarningHook, RolloutWarningHook
from kube32_sim.features.boards.workload_counts import GenerationHook, WorkloadCountHook
from kube32_sim.features.strict.bare_responses import HiddenFieldHook
from kube32_sim.features.strict.dependents import DependentsHook
from kube32_sim.features.strict.field_warnings import FieldWarningHook
from kube32_sim.features.strict.refused_writes import OwnedReplicaSetHook, RefusedFieldHook, SecondRolloutHook
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.features.strict.storage import FlashUsage, limit_events_and_logs
from kube32_sim.features.strict.verbatim_writes import VerbatimWriteHook
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.kubelet.runtime.sources import may_exit_by_itself
from kube32_sim.kubelet.runtime.usage import simulate_usage
from kube32_sim.options import Capability, ServeOptions, parse_webhook_routes
from kube32_sim.options.admission import UNSIMULATED_PLUGINS
from kube32_sim.options.releases import USE_RELEASE_0_2
from kube32_sim.storage.interface import Store
from kube32_sim.storage.watch import WatchBroadcaster

log = logging.getLogger(__name__)


def build_registry(
    *,
    options: ServeOptions,
    profile: Profile,
    state: InitialState,
    authorizer: Authorizer,
    broadcasters: set[WatchBroadcaster],
    pod_binding: PodBindingHook | None,
    has_scheduler: bool,
    extra_hooks: Sequence[KindHook] = (),
    instead_of_webhooks: WebhookStandIn | None = None,
    runs_locally: Callable[[JsonObject, JsonObject], bool] = lambda pod, container: False,
) -> Registry:
    """Build a registry. The caller must stop its `dynamic_admission` on shutdown.

    Args:
        broadcasters: All broadcasters of the store, whose watchers need computed resources to be kept up to date.
        pod_binding: None unless the scheduler binds pods when they are created.
        extra_hooks: Additional steps for writes.
        instead_of_webhooks: If set, no webhook is ever called. It answers for each matching admission webhook.
        runs_locally: Tells whether a pod's container would run as a local program.
    """
    for name in sorted(profile.admission_plugins.intersection(UNSIMULATED_PLUGINS)):
        log.warning("--enable-admission-plugins enables %s, which is not simulated and has no effect", name)
    api = profile.api
    store = state.store
    clock = state.clock
    ids = state.ids
    webhook_client = WebhookClient(StoreObjectReader(store), store, parse_webhook_routes(options.webhook_routes))
    dynamic_admission = _build_dynamic_admission(
        profile, state, authorizer=authorizer, webhook_client=webhook_client, instead_of_webhooks=instead_of_webhooks
    )
    behaviors = BehaviorSet()
    behaviors.follow_store(store)
    hooks = _build_board_hooks(
        profile, state, has_scheduler=has_scheduler, behaviors=behaviors, runs_locally=runs_locally
    )
    config = build_admission_config(options)

    def may_exit_by_itself(pod: JsonObject, container: JsonObject, behavior: ContainerBehavior | None) -> bool:
        return runs_locally(pod, container) or config.may_exit_by_itself(pod, container, behavior)

    simulate = partial(simulate_usage, behaviors=behaviors, firmware=profile.firmware)
    metrics = ResourceMetrics(store, clock, simulate, includes_uids=profile.firmware.api.guards_kubelet_requests)
    extensions = RegistryExtensions(
        authorizer=authorizer,
        signing_key=state.credentials.key,
        dynamic_admission=dynamic_admission,
        webhook_client=None if instead_of_webhooks else webhook_client,
        pod_binding=pod_binding,
        computed=_build_endpoints(profile, state, broadcasters) if profile.traits.computes_endpoints else None,
        service_allocation=None if api.strict else _build_service_allocation(options, store, clock, ids),
        extra_hooks=[*hooks, *extra_hooks],
        observers=[state.journal],
        metrics=None if _is_bare_api_server(options) else metrics,
        etcd_history=api.etcd_history,
    )
    registry = Registry(
        table=state.table,
        store=store,
        clock=clock,
        ids=ids,
        config=replace(config, find_behavior=behaviors.find, may_exit_by_itself=may_exit_by_itself),
        extensions=extensions,
        rules=_select_write_rules(profile, has_scheduler=has_scheduler, binds_on_creation=pod_binding is not None),
    )
    _attach_features(registry, profile)
    return registry


def _build_endpoints(profile: Profile, state: InitialState, broadcasters: set[WatchBroadcaster]) -> ComputedEndpoints:
    return ComputedEndpoints(
        state.store,
        broadcasters,
        state.clock,
        state.ids,
        uses_pod_port=profile.api.strict and profile.firmware.uses_pod_port,
        omits_portless_pods=profile.firmware.api.omits_portless_pods,
    )


def _select_write_rules(profile: Profile, *, has_scheduler: bool, binds_on_creation: bool) -> WriteRules:
    rules = WriteRules(
        assumes_json=profile.api.lenient,
        board_grace_period=profile.firmware.grace_period if profile.traits.has_firmware else None,
        cascade_by_default=profile.api.cascade_by_default,
        drops_misplaced_status=profile.firmware.api.guards_kubelet_requests,
        force_status_writes=binds_on_creation,
        ignores_repeated_deletions=profile.firmware.api.defers_deletions,
        keeps_zero_scale=profile.api.lenient and profile.traits.has_upstream_workloads,
        moves_evicted_pods=Capability.KUBE32_GROUP in profile.traits.capabilities and has_scheduler,
        replaces_node_leases=not profile.firmware.api.checks_updates,
        requeues_victims=profile.scheduler == "kestrel",
    )
    board_api = profile.firmware.api
    served = get_served_api(profile.firmware).resources.keys()
    if profile.traits.has_firmware and board_api.has_server_side_apply:
        # A rollout that lost its null selector would update every board, so that is refused instead.
        rules = rules._replace(without_applied_nulls=served - {FIRMWARE_ROLLOUTS})
    if not profile.api.strict:
        return rules
    return rules._replace(
        ignores_stale_versions=not board_api.checks_updates,
        without_finalizers=() if board_api.defers_deletions else served,
        without_propagation=served - {REPLICA_SETS},
        limits_own_events=board_api.limits_controller_events,
        manages_from_first_apply=board_api.has_server_side_apply,
    )


def _build_dynamic_admission(
    profile: Profile,
    state: InitialState,
    *,
    authorizer: Authorizer,
    webhook_client: WebhookClient,
    instead_of_webhooks: WebhookStandIn | None,
) -> DynamicAdmission:
    reader = StoreObjectReader(state.store)
    webhooks = WebhookDispatcher(
        state.table,
        state.store,
        reader,
        authorizer,
        state.clock,
        state.ids,
        webhook_client,
        skip_simulated=profile.api.skip_simulated_webhooks,
        instead_of_call=instead_of_webhooks,
    )
    policies = PolicyDispatcher(state.store, state.table, authorizer)
    return DynamicAdmission(state.table, reader, policies, webhooks, profile.admission_plugins)


def _attach_features(registry: Registry, profile: Profile) -> None:
    """Add the features that cannot be passed to the registry's constructor, because they use the registry."""
    if registry.metrics is not None:
        _register_metrics_api(registry, registry.metrics, uploads=profile.api.lenient)
    if profile.api.strict:
        limit_events_and_logs(registry)
    if "validatingadmissionpolicy-status" in profile.controllers:
        registry.add_post_write_hook(VALIDATING_POLICIES, create_status_updater(registry))


def _build_board_hooks(
    profile: Profile,
    state: InitialState,
    *,
    has_scheduler: bool,
    behaviors: BehaviorSet,
    runs_locally: Callable[[JsonObject, JsonObject], bool],
) -> list[KindHook]:
    hooks: list[KindHook] = [
        NodeTypeHook(profile.load_node_types, profile.firmware),
        NodeFaultHook(ignores_pressure=profile.api.lenient and has_scheduler),
    ]
    scheduler = profile.scheduler if has_scheduler else None
    if profile.api.warn_about_boards and profile.has_controllers:
        module_check = ModuleCheck(
            state.store,
            BlobStore(state.store, state.clock, state.ids),
            profile.firmware,
            profile.kubelet,
            scheduler=scheduler,
            behaviors=behaviors,
            runs_locally=runs_locally,
        )
        hooks += (
            PodWarningHook(state.store, profile.firmware, module_check, scheduler=scheduler),
            LoadBalancerWarningHook(),
        )
    if profile.api.warn_about_boards:
        hooks += _build_firmware_hooks(profile, state.store)
    if profile.api.lenient or "node-lifecycle" in profile.controllers:
        hooks.append(LeaseWarningHook(state.store, state.clock))
    if profile.api.lenient and "deployment" in profile.controllers:
        hooks.append(WorkloadCountHook(has_upstream_workloads=profile.traits.has_upstream_workloads))
    if profile.api.lenient and profile.traits.has_upstream_workloads:
        hooks.append(GenerationHook())
    if profile.api.strict:
        hooks += (FlashUsage(state.store, profile.firmware), VerbatimWriteHook(profile.firmware))
        if profile.firmware.api.has_bare_responses:
            hooks.append(HiddenFieldHook())
    elif profile.api.warn_about_boards and "garbage-collector" in profile.controllers:
        hooks.append(DependentsHook(state.store, state.table, get_served_api(profile.firmware)))
    if profile.api.warn_about_boards:
        hooks.append(FieldWarningHook(state.store, profile.firmware, scheduler=scheduler))
    return hooks


def _build_firmware_hooks(profile: Profile, store: Store) -> list[KindHook]:
    """Return the hooks that depend on what the firmware's API server refuses."""
    board_api = profile.firmware.api
    hooks: list[KindHook] = []
    if board_api.refuses_unsupported_fields:
        hooks += (OwnedReplicaSetHook(), RefusedFieldHook(profile.firmware))
    if profile.firmware.scheduling.binds_local_claims:
        hooks.append(HardwareReportHook())
    if board_api.has_canaries:
        hooks.append(SecondRolloutHook(store))
    else:
        hooks.append(CanaryWarningHook())
        if not profile.api.strict:
            hooks.append(RolloutWarningHook(store))
    if board_api.guards_kubelet_requests:
        hooks.append(KubeletGuardHook())
    return hooks


def _build_service_allocation(
    options: ServeOptions, store: Store, clock: Clock, ids: IdGenerator
) -> ServiceAllocationHook:
    node_ports = (options.node_ports.start, options.node_ports.stop - 1)
    return ServiceAllocationHook(store, clock, ids, ServiceAllocators(ids, str(options.service_network), node_ports))


def _is_bare_api_server(options: ServeOptions) -> bool:
    """Return whether the server stands in for kube-apiserver alone, without controllers or nodes."""
    profile = resolve_profile(options)
    return not (profile.api.lenient or profile.has_controllers or options.boards or options.node_file)


def build_admission_config(options: ServeOptions) -> AdmissionConfig:
    profile = resolve_profile(options)
    scheduling = profile.firmware.scheduling
    has_board_scheduler = "scheduler" in profile.controllers and profile.scheduler != KUBERNETES.scheduler
    return AdmissionConfig(
        default_toleration_seconds=options.default_toleration_seconds,
        plugins=profile.admission_plugins,
        board_annotations=profile.api.board_annotations,
        sets_overhead=profile.firmware.sets_overhead,
        counts_board_hardware=profile.firmware.api.has_quotas,
        prefers_nodes=scheduling.honors_constraints and profile.scheduler == KUBE32.scheduler,
        binds_local_claims=scheduling.binds_local_claims and has_board_scheduler,
        require_namespace=not profile.api.strict or profile.firmware.api.has_namespace_lifecycle,
        firmware=profile.firmware,
        resolve_classes=not profile.api.strict,
        require_default_account=(
            "ServiceAccount" in options.enabled_plugins and "serviceaccount" not in profile.controllers
        ),
        token_volumes=Capability.POD_CREDENTIALS in profile.traits.capabilities,
        unreconciled_warnings=profile.has_controllers,
        release_remedy=None if profile.traits.has_upstream_workloads else USE_RELEASE_0_2,
        controllers=frozenset(profile.controllers),
        storage_provisioners=frozenset(options.storage_provisioners),
        sim_annotations=not _is_bare_api_server(options),
        annotation_warnings=profile.has_controllers,
        may_exit_by_itself=partial(
            may_exit_by_itself, strict=profile.api.strict, fails_unsimulated=options.on_unsimulated == "fail"
        ),
        quota_by_status=profile.api.quota_in_admission,
        quota_recount=options.store_config.kind == "etcd",
        max_object_bytes=options.limits.max_object_bytes,
    )


def _register_metrics_api(registry: Registry, metrics: ResourceMetrics, *, uploads: bool) -> None:
    """Serve `metrics.k8s.io`. With `uploads`, kubelets can POST their samples."""
    for served in (replace(NODE_METRICS, upload_subresource="" if uploads else None), POD_METRICS):
        registry.table.add(served)
        registry.virtual.register_source(served.group, served.plural, partial(metrics.list, ("", served.plural)))
