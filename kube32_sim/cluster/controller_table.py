"""List every controller. `--controllers`, the profiles and the reference page are derived from `CONTROLLERS`.

A factory imports its controller when it is called, because a cluster runs only one profile's controllers and never
needs most of those that have triggers.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from kube32_controllers.common.event_ttl import EventTTLController
from kube32_controllers.common.garbage_collector import GarbageCollector
from kube32_controllers.common.namespace import NamespaceController
from kube32_controllers.common.node_fault import NodeFaultController
from kube32_controllers.common.pod_garbage_collector import CHECK_PERIOD, PodGarbageCollector
from kube32_controllers.common.resource_quota import ResourceQuotaController
from kube32_controllers.common.serviceaccount import ServiceAccountController, ServiceAccountTokenController
from kube32_controllers.common.volume_protection import (
    AttributesClassProtectionController,
    ClaimProtectionController,
    VolumeProtectionController,
)

from kube32_sim.apimachinery.group_resources import (
    API_SERVICES,
    AUTOSCALERS,
    BUDGETS,
    CLAIMS,
    CRON_JOBS,
    DAEMONSETS,
    INGRESSES,
    JOBS,
    NODES,
    PODS,
    REPLICATION_CONTROLLERS,
    RESOURCE_CLAIMS,
    ROLES,
    SERVICE_ACCOUNTS,
    SERVICE_CIDRS,
    SERVICES,
    SIGNING_REQUESTS,
    STATEFUL_SETS,
    STORAGE_CLASSES,
    VOLUME_ATTACHMENTS,
    VOLUME_ATTRIBUTES_CLASSES,
    VOLUMES,
)
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_ttl import has_sufficient_ttl
from kube32_sim.apis.core.taints import UNREACHABLE
from kube32_sim.apis.csi import MIGRATED_SOURCES
from kube32_sim.apis.kube32 import GROUP as KUBE32_GROUP
from kube32_sim.apis.kube32 import I2C_DEVICES, I2C_LABEL_PREFIX
from kube32_sim.apis.networking import SERVICE_CIDR_FINALIZER
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client.runtime.controller import Controller
from kube32_sim.cluster.controller_descriptor import (
    ControllerContext,
    ControllerDescriptor,
    Enabled,
    UnsimulatedController,
)
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.kubelet.runtime.usage import create_usage_reader, is_reporting_usage
from kube32_sim.options import Capability, Traits, get_firmware
from kube32_sim.storage.interface import Store

ATTACHABLE_SOURCES = tuple(f'"{source}":'.encode() for source in ("csi", *MIGRATED_SOURCES))
EVENT_TTL_INTERVAL = 60.0  # seconds between checks for expired events


def _has(capability: Capability) -> Callable[[Traits], bool]:
    return lambda traits: capability in traits.capabilities


def _has_kube32_node_lifecycle(traits: Traits) -> bool:
    return not traits.has_upstream_node_lifecycle


def _has_upstream_node_lifecycle(traits: Traits) -> bool:
    return traits.has_upstream_node_lifecycle


def _computes_endpoints(traits: Traits) -> bool:
    return traits.computes_endpoints


def _stores_endpoints(traits: Traits) -> bool:
    return not traits.computes_endpoints


def _has_kube32_workloads(traits: Traits) -> bool:
    return not traits.has_upstream_workloads


def _has_upstream_workloads(traits: Traits) -> bool:
    return traits.has_upstream_workloads


def _evicts_for_any_taint(traits: Traits) -> bool:
    return traits.evicts_for_any_taint


def _get_scheduler(context: ControllerContext) -> Controller:
    assert context.scheduler is not None
    return context.scheduler


def _get_scheduler_interval(context: ControllerContext) -> float | None:
    return context.options.reconcile_interval if context.has_board_scheduler else None


def _create_kube32_deployment(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.deployment import Kube32DeploymentController

    return Kube32DeploymentController()


def _create_kube32_daemonset(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.daemonset import Kube32DaemonSetController

    scheduler = context.scheduler
    return Kube32DaemonSetController(honors_constraints=scheduler is not None and scheduler.honors_node_constraints)


def _create_kube32_job(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.job import Kube32JobController

    return Kube32JobController()


def _create_kube32_node_lifecycle(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.node_lifecycle import NodeLifecycleController

    return NodeLifecycleController(
        context.clock.now,
        context.node_timeouts,
        traits=context.options.traits,
        trusts_ready_reports=context.options.strict,
    )


def _create_checkpoint(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.checkpoint import CheckpointController

    return CheckpointController(context.scheduler.algorithm if context.scheduler else None)


def _create_device(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.device.controller import DeviceController

    return DeviceController()


def _create_device_discovery(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.device.discovery import DeviceDiscoveryController

    return DeviceDiscoveryController()


def _create_firmware_rollout(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.canary_rollout import CanaryRolloutController
    from kube32_controllers.kube32.firmware_rollout import FirmwareRolloutController

    if get_firmware(context.options.firmware).api.has_canaries:
        return CanaryRolloutController()
    return FirmwareRolloutController(only_first=context.options.strict)


def _create_garbage_collector(context: ControllerContext) -> Controller:
    options = context.options
    served = get_served_api(get_firmware(options.firmware))
    has_second_owners = options.traits.workloads.deployments_own_pods

    def follows_owner(dependent: GroupResource, reference: JsonObject) -> bool:
        if options.strict:
            return served.is_deleted_with_owner(dependent, reference["kind"])
        # Only here can a client delete a Deployment's ReplicaSet. The pods' second owner must not keep them.
        is_second_owner = dependent == PODS and reference["kind"] == "Deployment" and not reference.get("controller")
        return not (has_second_owners and is_second_owner)

    return GarbageCollector(context.store, context.table, context.computed_resources, follows_owner=follows_owner)


def _create_namespace(context: ControllerContext) -> Controller:
    pods_first = context.options.traits.deletes_pods_first
    return NamespaceController(context.store, context.table, context.computed_resources, pods_first=pods_first)


def _create_ingress(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.ingress import IngressController

    return IngressController()


def _create_deployment(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.deployment.controller import DeploymentController

    return DeploymentController(context.options.traits.workloads)


def _create_replica_set(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.replicaset import ReplicaSetController

    return ReplicaSetController(context.options.traits.workloads)


def _create_replication_manager(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.replicaset import ReplicationManager

    return ReplicationManager()


def _create_stateful_set(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.statefulset.controller import StatefulSetController

    return StatefulSetController(context.options.traits.workloads)


def _create_daemonset(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.daemonset.controller import DaemonSetController

    traits = context.options.traits
    rules = traits.workloads
    if context.scheduler is not None and not context.scheduler.honors_node_constraints:
        rules = replace(rules, pins_daemons_by_hostname=True)  # This scheduler would ignore a pin by node affinity.
    return DaemonSetController(rules, cleans_up_deleted_nodes=traits.keeps_tied_pods)


def _create_upstream_job(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.job.controller import UpstreamJobController

    return UpstreamJobController(context.options.traits.workloads)


def _create_ttl_after_finished(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.ttl_after_finished import TTLAfterFinishedController

    return TTLAfterFinishedController()


def _create_cron_job(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.cronjob.controller import CronJobController

    return CronJobController()


def _create_autoscaler(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.autoscaler.controller import AutoscalerController

    create_reader = partial(create_usage_reader, firmware=get_firmware(context.options.firmware))
    return AutoscalerController(
        context.table,
        create_reader,
        is_reporting_usage,
        read_uploaded_usage=context.resource_metrics.read_uploaded_usage if context.resource_metrics else None,
        rules=context.options.traits.workloads,
    )


def _create_node_monitor(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.node_lifecycle import NodeMonitor

    return NodeMonitor(context.clock.now, context.node_timeouts, context.store.list(NODES))


def _create_upstream_disruption(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.disruption import UpstreamDisruptionController

    return UpstreamDisruptionController(context.table)


def _create_kube32_disruption(context: ControllerContext) -> Controller:
    from kube32_controllers.common.disruption import DisruptionController

    return DisruptionController(context.table)


def _create_node_taint(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.node_lifecycle import NodeTaintController

    return NodeTaintController(context.node_timeouts)


def _create_taint_eviction(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.node_lifecycle import TaintEvictionController

    # kube32's node lifecycle controller unbinds the pods of a lost node, so they must not be deleted.
    return TaintEvictionController(ignored_key=UNREACHABLE if context.options.traits.unbinds_lost_pods else None)


def _create_endpoints(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.endpoints import EndpointsController

    return EndpointsController(
        writes_endpoints="endpoints" in context.enabled,
        writes_slices="endpointslice" in context.enabled,
        mirrors="endpointslice-mirroring" in context.enabled,
    )


def _create_load_balancer(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.load_balancer import LoadBalancerController

    return LoadBalancerController()


def _create_persistent_volume_binder(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.volume.binder import PersistentVolumeBinder, ScheduledPodVolumeBinder

    # The board schedulers select no volumes, so claims that wait for a consumer are bound after their pod is.
    binder = ScheduledPodVolumeBinder if context.has_board_scheduler else PersistentVolumeBinder
    return binder(context.options.storage_provisioners)


def _create_attach_detach(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.volume.attach_detach import AttachDetachController

    return AttachDetachController()


def _create_csi_attacher(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.volume.attach_detach import CSIAttacher

    return CSIAttacher()


def _create_volume_expander(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.volume.expansion import VolumeExpander

    return VolumeExpander()


def _create_csi_resizer(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.volume.expansion import CSIResizer

    return CSIResizer(context.options.storage_provisioners)


def _create_ephemeral_volume(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.volume.ephemeral import EphemeralVolumeController

    return EphemeralVolumeController()


def _create_resource_claim(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.resource_claim import ResourceClaimController

    return ResourceClaimController()


def _create_root_ca_publisher(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.root_ca_publisher import RootCAPublisher

    return RootCAPublisher(context.ca)


def _create_assumed_secrets(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.assumed_secrets import AssumedSecretsController

    return AssumedSecretsController()


def _create_metrics_api_service(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.metrics_api_service import MetricsApiServiceController

    return MetricsApiServiceController()


def _create_csr_approver(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.certificates.approver import ApprovingController

    return ApprovingController(context.authorizer)


def _create_csr_signer(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.certificates.signer import SigningController

    from kube32_sim.apiserver.server.certificate_authority import generate_ca

    authority = context.authority or generate_ca(context.real_now())
    return SigningController(authority.certificate, authority.key, context.real_now)


def _create_csr_cleaner(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.certificates.cleaner import CleanerController

    return CleanerController()


def _create_node_ttl(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.node_ttl import NodeTTLController

    return NodeTTLController(lambda: context.store.count(NODES))


def _needs_node_ttl(raw: bytes, store: Store) -> bool:
    """Return whether a node lacks the TTL, or the cluster has outgrown it. Simulated nodes register with one."""
    return not has_sufficient_ttl(raw, store.count(NODES))


def _needs_service_cidr(raw: bytes, store: Store) -> bool:
    """Return whether a ServiceCIDR is new or deleted. The default one is created with its finalizer and condition."""
    return b'"deletionTimestamp"' in raw or b'"Ready"' not in raw or SERVICE_CIDR_FINALIZER.encode() not in raw


def _create_service_cidr(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.service_cidr import ServiceCIDRController

    return ServiceCIDRController()


def _create_legacy_token_cleaner(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.legacy_token_cleaner import LegacyTokenCleaner

    return LegacyTokenCleaner()


CONTROLLERS = (
    ControllerDescriptor(
        name="event-ttl",
        create=lambda context: EventTTLController(),
        interval=lambda context: EVENT_TTL_INTERVAL,
        enabled=Enabled.ALWAYS,  # upstream, kube-apiserver expires Events
    ),
    ControllerDescriptor(
        name="node-fault",
        create=lambda context: NodeFaultController(),
        triggers={NODES: (FAULT.encode(),)},
        enabled=Enabled.ALWAYS,  # Faults belong to the simulated hardware, so they also work without a control plane.
    ),
    ControllerDescriptor(
        name="scheduler",
        create=_get_scheduler,
        interval=_get_scheduler_interval,
    ),
    ControllerDescriptor(
        name="disruption",
        create=_create_upstream_disruption,
        is_present=_has_upstream_workloads,
        aliases=("disruption-controller",),
        service_account="disruption-controller",
        triggers={BUDGETS: (), PODS: (b'"DisruptionTarget"',)},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="disruption",
        create=_create_kube32_disruption,
        is_present=_has_kube32_workloads,
        aliases=("disruption-controller",),
        service_account="disruption-controller",
        triggers={BUDGETS: ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="resourcequota",
        create=lambda context: ResourceQuotaController(
            context.store, context.table, counts_units=get_firmware(context.options.firmware).api.has_quotas
        ),
        aliases=("resourcequota-controller",),
        service_account="resourcequota-controller",
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="serviceaccount",
        create=lambda context: ServiceAccountController(),
        aliases=("serviceaccount-controller",),
        service_account="service-account-controller",
    ),
    ControllerDescriptor(
        name="serviceaccount-token",
        create=lambda context: ServiceAccountTokenController(context.ca, context.signing_key),
        aliases=("serviceaccount-token-controller",),
    ),
    # kube32's control loops, apart from the scheduler
    ControllerDescriptor(
        name="deployment",
        create=_create_kube32_deployment,
        is_present=_has_kube32_workloads,
        aliases=("deployment-controller",),
        service_account="deployment-controller",
        interval=lambda context: context.options.reconcile_interval,
    ),
    ControllerDescriptor(
        name="daemonset",
        create=_create_kube32_daemonset,
        is_present=_has_kube32_workloads,
        aliases=("daemonset-controller",),
        service_account="daemon-set-controller",
        interval=lambda context: context.options.reconcile_interval,
    ),
    ControllerDescriptor(
        name="job",
        create=_create_kube32_job,
        is_present=_has_kube32_workloads,
        aliases=("job-controller",),
        service_account="job-controller",
        interval=lambda context: context.options.reconcile_interval,
    ),
    ControllerDescriptor(
        name="node-lifecycle",
        create=_create_kube32_node_lifecycle,
        is_present=_has_kube32_node_lifecycle,
        aliases=("node-lifecycle-controller", "nodelifecycle"),
        service_account="node-controller",
        interval=lambda context: context.node_timeouts.interval,
    ),
    ControllerDescriptor(
        name="endpoints",
        create=None,  # the registry computes them when they are read, even if this row is disabled
        is_present=_computes_endpoints,
        aliases=("endpoints-controller", "endpoint"),
    ),
    # kube32's own kinds, and its Ingresses
    ControllerDescriptor(
        name="checkpoint",
        create=_create_checkpoint,
        is_present=_has(Capability.KUBE32_GROUP),
        triggers={(KUBE32_GROUP, "checkpoints"): ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="device",
        create=_create_device,
        is_present=_has(Capability.KUBE32_GROUP),
        triggers={(KUBE32_GROUP, "devices"): ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="device-discovery",
        create=_create_device_discovery,
        is_present=_has(Capability.KUBE32_GROUP),
        triggers={NODES: (I2C_LABEL_PREFIX.encode(), I2C_DEVICES.encode()), (KUBE32_GROUP, "devices"): ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="firmware-rollout",
        create=_create_firmware_rollout,
        is_present=_has(Capability.KUBE32_GROUP),
        triggers={(KUBE32_GROUP, "firmwarerollouts"): ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="ingress",
        create=_create_ingress,
        is_present=_has(Capability.INGRESSES),
        triggers={INGRESSES: ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    # Upstream's workloads
    ControllerDescriptor(
        name="deployment",
        create=_create_deployment,
        is_present=_has_upstream_workloads,
        aliases=("deployment-controller",),
        service_account="deployment-controller",
    ),
    ControllerDescriptor(
        name="replicaset",
        create=_create_replica_set,
        is_present=_has_upstream_workloads,
        aliases=("replicaset-controller",),
        service_account="replicaset-controller",
    ),
    ControllerDescriptor(
        name="replicationcontroller",
        create=_create_replication_manager,
        is_present=_has(Capability.REPLICATION_CONTROLLERS),
        aliases=("replicationcontroller-controller",),
        service_account="replication-controller",
        triggers={REPLICATION_CONTROLLERS: ()},
    ),
    ControllerDescriptor(
        name="statefulset",
        create=_create_stateful_set,
        is_present=_has_upstream_workloads,
        aliases=("statefulset-controller",),
        service_account="statefulset-controller",
        triggers={STATEFUL_SETS: ()},
    ),
    ControllerDescriptor(
        name="daemonset",
        create=_create_daemonset,
        is_present=_has_upstream_workloads,
        aliases=("daemonset-controller",),
        service_account="daemon-set-controller",
        triggers={DAEMONSETS: ()},
    ),
    ControllerDescriptor(
        name="job",
        create=_create_upstream_job,
        is_present=_has_upstream_workloads,
        aliases=("job-controller",),
        service_account="job-controller",
        triggers={JOBS: (), PODS: (b"/job-tracking",)},
    ),
    ControllerDescriptor(
        name="ttl-after-finished",
        create=_create_ttl_after_finished,
        is_present=_has_upstream_workloads,
        aliases=("ttl-after-finished-controller",),
        service_account="ttl-after-finished-controller",
        triggers={JOBS: (b'"ttlSecondsAfterFinished"',)},
    ),
    ControllerDescriptor(
        name="cronjob",
        create=_create_cron_job,
        is_present=_has_upstream_workloads,
        aliases=("cronjob-controller",),
        service_account="cronjob-controller",
        triggers={CRON_JOBS: ()},
    ),
    ControllerDescriptor(
        name="horizontalpodautoscaling",
        create=_create_autoscaler,
        is_present=_has_upstream_workloads,
        aliases=("horizontal-pod-autoscaler-controller",),
        service_account="horizontal-pod-autoscaler",
        triggers={AUTOSCALERS: ()},
    ),
    # Upstream's nodes
    ControllerDescriptor(
        name="node-lifecycle",
        create=_create_node_monitor,
        is_present=_has_upstream_node_lifecycle,
        aliases=("node-lifecycle-controller", "nodelifecycle"),
        service_account="node-controller",
        interval=lambda context: context.node_timeouts.interval,
    ),
    ControllerDescriptor(
        name="node-taint",
        create=_create_node_taint,
        is_present=_has_upstream_node_lifecycle,
        service_account="node-controller",
        enabled="node-lifecycle",
    ),
    ControllerDescriptor(
        name="taint-eviction",
        create=_create_taint_eviction,
        is_present=_evicts_for_any_taint,
        aliases=("taint-eviction-controller",),
        service_account="node-controller",
    ),
    ControllerDescriptor(
        name="ttl",
        create=_create_node_ttl,
        is_present=_has(Capability.NODE_TTL),
        aliases=("ttl-controller",),
        service_account="ttl-controller",
        triggers={NODES: _needs_node_ttl},
    ),
    # Upstream's Services
    ControllerDescriptor(
        name="service-cidr",
        create=_create_service_cidr,
        is_present=_has(Capability.SERVICE_CIDRS),
        aliases=("service-cidr-controller",),
        service_account="service-cidrs-controller",
        triggers={SERVICE_CIDRS: _needs_service_cidr},
    ),
    ControllerDescriptor(
        name="endpoints",
        create=_create_endpoints,
        is_present=_stores_endpoints,
        aliases=("endpoints-controller", "endpoint"),
        service_account="endpoint-controller",
        triggers={SERVICES: ()},
    ),
    ControllerDescriptor(
        name="endpointslice",
        create=_create_endpoints,
        is_present=_stores_endpoints,
        aliases=("endpointslice-controller",),
        service_account="endpointslice-controller",
        triggers={SERVICES: ()},
    ),
    ControllerDescriptor(
        name="endpointslice-mirroring",
        create=_create_endpoints,
        is_present=_stores_endpoints,
        aliases=("endpointslice-mirroring-controller", "endpointslicemirroring"),
        service_account="endpointslicemirroring-controller",
        triggers={SERVICES: ()},
    ),
    ControllerDescriptor(
        name="service-lb",
        create=_create_load_balancer,
        is_present=_has(Capability.LOAD_BALANCERS),
        aliases=("service-lb-controller", "service"),
        service_account="service-controller",
        triggers={SERVICES: (b'"LoadBalancer"',)},
    ),
    # Storage
    ControllerDescriptor(
        name="persistentvolume-binder",
        create=_create_persistent_volume_binder,
        is_present=_has(Capability.PERSISTENT_VOLUMES),
        aliases=("persistentvolume-binder-controller",),
        service_account="persistent-volume-binder",
        triggers={VOLUMES: (), CLAIMS: ()},
    ),
    ControllerDescriptor(
        name="attachdetach",
        create=_create_attach_detach,
        is_present=_has(Capability.PERSISTENT_VOLUMES),
        aliases=("persistentvolume-attach-detach-controller",),
        service_account="attachdetach-controller",
        triggers={VOLUMES: ATTACHABLE_SOURCES, VOLUME_ATTACHMENTS: ()},
    ),
    ControllerDescriptor(
        name="csi-attacher",
        create=_create_csi_attacher,
        is_present=_has(Capability.PERSISTENT_VOLUMES),
        triggers={VOLUME_ATTACHMENTS: ()},
        enabled="attachdetach",
    ),
    ControllerDescriptor(
        name="persistentvolume-expander",
        create=_create_volume_expander,
        is_present=_has(Capability.PERSISTENT_VOLUMES),
        aliases=("persistentvolume-expander-controller",),
        service_account="expand-controller",
        triggers={STORAGE_CLASSES: (b'"allowVolumeExpansion":true',)},
    ),
    ControllerDescriptor(
        name="csi-resizer",
        create=_create_csi_resizer,
        is_present=_has(Capability.PERSISTENT_VOLUMES),
        triggers={STORAGE_CLASSES: (b'"allowVolumeExpansion":true',)},
        enabled="persistentvolume-expander",
    ),
    ControllerDescriptor(
        name="ephemeral-volume",
        create=_create_ephemeral_volume,
        is_present=_has(Capability.PERSISTENT_VOLUMES),
        aliases=("ephemeral-volume-controller",),
        service_account="ephemeral-volume-controller",
        triggers={PODS: (b'"ephemeral":',)},
    ),
    ControllerDescriptor(
        name="pvc-protection",
        create=lambda context: ClaimProtectionController(),
        aliases=("persistentvolumeclaim-protection-controller",),
        service_account="pvc-protection-controller",
        triggers={CLAIMS: ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="pv-protection",
        create=lambda context: VolumeProtectionController(),
        aliases=("persistentvolume-protection-controller",),
        service_account="pv-protection-controller",
        triggers={VOLUMES: ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="volumeattributesclass-protection",
        create=lambda context: AttributesClassProtectionController(),
        aliases=("volumeattributesclass-protection-controller",),
        service_account="volumeattributesclass-protection-controller",
        triggers={VOLUME_ATTRIBUTES_CLASSES: ()},
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    # Certificates
    ControllerDescriptor(
        name="csrapproving",
        create=_create_csr_approver,
        is_present=_has(Capability.CERTIFICATES),
        aliases=("certificatesigningrequest-approving-controller",),
        service_account="certificate-controller",
        triggers={SIGNING_REQUESTS: ()},
    ),
    ControllerDescriptor(
        name="csrsigning",
        create=_create_csr_signer,
        is_present=_has(Capability.CERTIFICATES),
        aliases=("certificatesigningrequest-signing-controller",),
        service_account="certificate-controller",
        triggers={SIGNING_REQUESTS: ()},
    ),
    ControllerDescriptor(
        name="csrcleaner",
        create=_create_csr_cleaner,
        is_present=_has(Capability.CERTIFICATES),
        aliases=("certificatesigningrequest-cleaner-controller",),
        service_account="certificate-controller",
        triggers={SIGNING_REQUESTS: ()},
    ),
    # Devices. `resolve_profile` removes this row unless the `kubernetes` scheduler is there to allocate them.
    ControllerDescriptor(
        name="resourceclaim",
        create=_create_resource_claim,
        aliases=("resourceclaim-controller", "resource-claim-controller"),
        service_account="resource-claim-controller",
        triggers={PODS: (b'"resourceClaims":',), RESOURCE_CLAIMS: ()},
    ),
    # Add-ons that charts expect
    ControllerDescriptor(
        name="root-ca-cert-publisher",
        create=_create_root_ca_publisher,
        is_present=_has(Capability.POD_CREDENTIALS),
        aliases=("root-ca-certificate-publisher-controller",),
        service_account="root-ca-cert-publisher",
    ),
    ControllerDescriptor(
        name="assumed-secrets",
        create=_create_assumed_secrets,
        is_present=_has(Capability.POD_CREDENTIALS),
        service_account="service-account-controller",
        triggers={
            ROLES: (b'"secrets"', b'"*"'),
            JOBS: (b'"serviceAccountName"',),
        },
        enabled="serviceaccount",
    ),
    ControllerDescriptor(
        name="metrics-apiservice",
        create=_create_metrics_api_service,
        is_present=_has(Capability.METRICS_API_SERVICE),
        service_account="horizontal-pod-autoscaler",
        triggers={API_SERVICES: (b'"metrics.k8s.io"',)},
        enabled="horizontalpodautoscaling",
    ),
    # The registry does this work as part of each write
    ControllerDescriptor(
        name="clusterrole-aggregation",
        create=None,
        aliases=("clusterrole-aggregation-controller",),
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    ControllerDescriptor(
        name="validatingadmissionpolicy-status",
        create=None,
        aliases=("validatingadmissionpolicy-status-controller",),
        enabled=Enabled.WITH_ANY_OTHER,
    ),
    # Cleanup
    ControllerDescriptor(
        name="legacy-service-account-token-cleaner",
        create=_create_legacy_token_cleaner,
        is_present=_has(Capability.POD_CREDENTIALS),
        aliases=("legacy-serviceaccount-token-cleaner-controller",),
        service_account="legacy-service-account-token-cleaner",
        triggers={SERVICE_ACCOUNTS: (b'"secrets":',)},
    ),
    ControllerDescriptor(
        name="pod-garbage-collector",
        create=lambda context: PodGarbageCollector(keeps_tied_pods=context.options.traits.keeps_tied_pods),
        aliases=("pod-garbage-collector-controller", "podgc"),
        service_account="pod-garbage-collector",
        interval=lambda context: CHECK_PERIOD,
    ),
    ControllerDescriptor(
        name="namespace",
        create=_create_namespace,
        aliases=("namespace-controller",),
        service_account="namespace-controller",
    ),
    ControllerDescriptor(
        name="garbage-collector",
        create=_create_garbage_collector,
        aliases=("garbage-collector-controller", "garbagecollector"),
        service_account="generic-garbage-collector",
    ),
)
"""In start order."""

_DISABLED = "Disabled by default"
_GATED = "Behind a feature gate that is off by default"
_CLOUD = "Needs a cloud provider; creating a node that waits for one returns a warning"
UNSIMULATED_CONTROLLERS = (
    UnsimulatedController("bootstrap-signer-controller", _DISABLED, aliases=("bootstrapsigner",)),
    UnsimulatedController("cloud-node-lifecycle-controller", _CLOUD, aliases=("cloud-node-lifecycle",)),
    UnsimulatedController("device-taint-eviction-controller", _GATED),
    UnsimulatedController("kube-apiserver-serving-clustertrustbundle-publisher-controller", _GATED),
    UnsimulatedController(
        "node-ipam-controller",
        "Needs `--allocate-node-cidrs`; simulated kubelets choose their own pod CIDRs",
        aliases=("nodeipam",),
    ),
    UnsimulatedController("node-route-controller", _CLOUD, aliases=("route",)),
    UnsimulatedController("podcertificaterequest-cleaner-controller", _GATED),
    UnsimulatedController("selinux-warning-controller", _DISABLED),
    UnsimulatedController("storage-version-migrator-controller", _GATED),
    UnsimulatedController("storageversion-garbage-collector-controller", _GATED, aliases=("storage-version-gc",)),
    UnsimulatedController("token-cleaner-controller", _DISABLED, aliases=("tokencleaner",)),
)
"""kube-controller-manager's other controllers. Enabling one logs a warning."""
