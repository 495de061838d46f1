"""Select the built-in admission plugins that apply to a resource type and verb, in upstream's order.

Follows `plugin/pkg/admission`, `staging/src/k8s.io/apiserver/pkg/admission/plugin`,
`staging/src/k8s.io/pod-security-admission` and `pkg/kubeapiserver/options/plugins.go` of Kubernetes 1.36.

The registry calls `PluginChain.mutate` before the strategy prepares and validates an object, and `validate` afterwards.
Plugins are plain functions that reject a request by raising ApiError.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.group_resources import (
    CLAIMS,
    INGRESSES,
    NAMESPACES,
    NODES,
    PODS,
    PRIORITY_CLASSES,
    SERVICES,
    SIGNING_REQUESTS,
    VOLUME_ATTRIBUTES_CLASSES,
    VOLUMES,
)
from kube32_sim.apimachinery.strategy import ResourceInfo, WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis import unreconciled_kinds
from kube32_sim.apis.resource import unsupported as unsupported_dra
from kube32_sim.apiserver.admission.plugins import (
    board_annotations,
    certificates,
    lifecycle,
    limit_ranger,
    nodes,
    optional,
    placement,
    pod_resize,
    pod_security,
    pod_topology,
    priority,
    runtime_class,
    service_account,
    sim_annotations,
    storage,
    tolerations,
    wasm_overhead,
)
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig as AdmissionConfig

Mutator = Callable[[str, JsonObject, JsonObject | None, WriteContext, AdmissionConfig], None]
Validator = Callable[[JsonObject, JsonObject | None, WriteContext], None]
WarningCollector = Callable[[JsonObject, JsonObject | None, WriteContext], Sequence[str]]

_MUTATORS: Mapping[GroupResource, Mapping[str, Mutator]] = {
    PODS: {
        "LimitRanger": limit_ranger.mutate,
        "ServiceAccount": service_account.mutate,
        "AlwaysPullImages": optional.set_pull_policy,
        "PodNodeSelector": placement.add_node_selector,
        "Priority": priority.mutate,
        "DefaultTolerationSeconds": tolerations.mutate,
        "PodTolerationRestriction": placement.restrict_tolerations,
        "ExtendedResourceToleration": placement.tolerate_extended_resources,
        "RuntimeClass": runtime_class.mutate,
        "PodTopologyLabels": pod_topology.mutate,
    },
    NODES: {"TaintNodesByCondition": nodes.taint_new_node},
    CLAIMS: {
        "DefaultStorageClass": storage.set_default_storage_class,
        "StorageObjectInUseProtection": storage.add_protection_finalizer,
    },
    VOLUMES: {"StorageObjectInUseProtection": storage.add_protection_finalizer},
    VOLUME_ATTRIBUTES_CLASSES: {"StorageObjectInUseProtection": storage.add_protection_finalizer},
    INGRESSES: {"DefaultIngressClass": storage.set_default_ingress_class},
}


@dataclass(frozen=True, slots=True)
class PluginChain:
    """The plugins for one verb on one resource or subresource. They take the new and the old object.

    Attributes:
        checks_namespace: The object's namespace must accept new content.
        policy_warnings: Collect upstream's warnings about an object that has passed the validators.
        simulation_warnings: Collect warnings about how the simulator will treat an object that has been accepted.
        enforces_quota: ResourceQuotas apply. The registry checks them atomically with the write.
    """

    verb: str
    config: AdmissionConfig
    checks_namespace: bool = False
    mutators: Sequence[Mutator] = ()
    validators: Sequence[Validator] = ()
    policy_warnings: Sequence[WarningCollector] = ()
    simulation_warnings: Sequence[WarningCollector] = ()
    enforces_quota: bool = False

    def mutate(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
        """Mutate `obj` in place. Raise ApiError to reject it."""
        if self.checks_namespace:
            lifecycle.check_namespace(self.verb, obj, context, required=self.config.require_namespace)
        for mutator in self.mutators:
            mutator(self.verb, obj, old, context, self.config)

    def validate(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
        """Raise ApiError to reject the request."""
        for validator in self.validators:
            validator(obj, old, context)

    def recheck(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
        """Repeat the checks of `mutate` and `validate` whose result another write can change."""
        if self.checks_namespace:
            lifecycle.check_namespace(self.verb, obj, context, required=self.config.require_namespace)
        self.validate(obj, old, context)


def build_chain(resource_type: ResourceInfo, verb: str, subresource: str, config: AdmissionConfig) -> PluginChain:
    """Select the plugins for the verb "create", "update" or "delete"."""
    group_resource = resource_type.group_resource
    if verb == "delete":
        return PluginChain(verb, config, validators=_select_deletion_validators(group_resource, config))
    validators = _keep_enabled(_find_validators(group_resource, verb, subresource, config), config)
    if config.board_annotations and group_resource in board_annotations.ANNOTATION_PATHS:
        validators.insert(0, board_annotations.validate)  # Subresource writes can also change annotations.
    if config.sim_annotations and group_resource in sim_annotations.ANNOTATION_PATHS:
        validators.insert(0, sim_annotations.validate)
    checks_namespace = verb == "create" and resource_type.namespaced and "NamespaceLifecycle" in config.plugins
    has_quota = "ResourceQuota" in config.plugins
    if subresource:
        is_resize = subresource == "resize"
        return PluginChain(
            verb,
            config,
            checks_namespace=checks_namespace,
            mutators=[limit_ranger.mutate] if is_resize and "LimitRanger" in config.plugins else [],
            validators=validators,
            enforces_quota=has_quota and (is_resize or group_resource == CLAIMS),
        )
    mutators = _keep_enabled(_MUTATORS.get(group_resource, {}), config)
    if config.sets_overhead and group_resource == PODS:
        mutators.append(wasm_overhead.mutate)  # The default stack depends on the memory that LimitRanger may have set.
    if config.binds_local_claims and group_resource == CLAIMS:
        mutators.append(storage.set_local_storage_class)
    return PluginChain(
        verb,
        config,
        checks_namespace=checks_namespace,
        mutators=mutators,
        validators=validators,
        policy_warnings=_select_policy_warnings(group_resource, verb) if "PodSecurity" in config.plugins else (),
        simulation_warnings=_select_simulation_warnings(resource_type, verb, config),
        enforces_quota=resource_type.namespaced and has_quota,
    )


def _keep_enabled[T](plugins: Mapping[str, T], config: AdmissionConfig) -> list[T]:
    return [plugin for name, plugin in plugins.items() if name in config.plugins]


def _select_deletion_validators(group_resource: GroupResource, config: AdmissionConfig) -> list[Validator]:
    if group_resource == NAMESPACES and "NamespaceLifecycle" in config.plugins:
        return [lifecycle.check_namespace_deletion]
    if group_resource == PRIORITY_CLASSES:  # Upstream's registry checks this, so it cannot be disabled.
        return [lifecycle.check_priority_class_deletion]
    return []


def _find_validators(
    group_resource: GroupResource, verb: str, subresource: str, config: AdmissionConfig
) -> dict[str, Validator]:
    """Return the validators that apply to a write by plugin name, whether or not they are enabled."""
    validators: dict[str, Validator] = {}
    if group_resource in (PODS, CLAIMS) and subresource in ("", "resize"):
        validators["LimitRanger"] = lambda obj, old, context: limit_ranger.validate(verb, obj, context, config)
    if group_resource == PODS and not subresource:
        validators["AlwaysPullImages"] = optional.check_pull_policy
    if group_resource == PODS and subresource in ("", "ephemeralcontainers"):
        validators["PodSecurity"] = _check_pod_security
    if group_resource == PODS and subresource == "resize":
        validators["PodResizeValidator"] = pod_resize.validate
    if group_resource == SIGNING_REQUESTS and subresource == "approval":
        validators["CertificateApproval"] = certificates.check_approval
    if group_resource == SIGNING_REQUESTS and subresource == "status":
        validators["CertificateSigning"] = certificates.check_signing
    if subresource:
        return validators
    if group_resource == NAMESPACES:
        validators["PodSecurity"] = pod_security.validate_namespace
    if group_resource == PRIORITY_CLASSES:
        validators["Priority"] = lambda obj, old, context: priority.validate(obj, context)
    validators["OwnerReferencesPermissionEnforcement"] = optional.check_owner_permissions
    if group_resource == CLAIMS and verb == "update":
        validators["PersistentVolumeClaimResize"] = storage.check_resize
    if group_resource == PODS and verb == "create" and config.resolve_classes and not config.sets_overhead:
        validators["RuntimeClass"] = lambda obj, old, context: runtime_class.validate(obj, context)
    if group_resource == SIGNING_REQUESTS and verb == "create":
        validators["CertificateSubjectRestriction"] = certificates.check_subject
    if group_resource == SERVICES:
        validators["DenyServiceExternalIPs"] = optional.deny_external_ips
    return validators


def _select_policy_warnings(group_resource: GroupResource, verb: str) -> list[WarningCollector]:
    if (group_resource == PODS and verb == "create") or group_resource in pod_security.POD_TEMPLATE_PATHS:
        return [lambda obj, old, context: pod_security.collect_warnings(obj, context)]
    if group_resource == NAMESPACES and verb == "update":
        return [lambda obj, old, context: pod_security.collect_namespace_warnings(obj, old or {}, context)]
    return []


def _select_simulation_warnings(
    resource_type: ResourceInfo, verb: str, config: AdmissionConfig
) -> list[WarningCollector]:
    group_resource = resource_type.group_resource
    collectors: list[WarningCollector] = []
    if config.annotation_warnings and group_resource in pod_security.POD_TEMPLATE_PATHS:
        collectors.append(sim_annotations.collect_placement_warnings)
    if config.annotation_warnings and group_resource == PODS and verb == "create":
        collectors.append(lambda obj, old, context: sim_annotations.collect_completion_warnings(obj, context, config))
    if config.board_annotations and group_resource in board_annotations.ANNOTATION_PATHS:
        collectors.append(lambda obj, old, context: board_annotations.collect_warnings(obj, old, context, config))
    if resource_type.group == "resource.k8s.io" and "resourceclaim" in config.controllers:
        collectors.append(lambda obj, old, context: unsupported_dra.collect_warnings(resource_type.kind, obj))
    is_local_claim = group_resource == CLAIMS and config.binds_local_claims
    if config.unreconciled_warnings and verb == "create" and not is_local_claim:
        collectors.append(
            lambda obj, old, context: unreconciled_kinds.get_creation_warnings(
                group_resource, obj, config.controllers, release_remedy=config.release_remedy
            )
        )
    if group_resource == CLAIMS and "persistentvolume-binder" in config.controllers:
        collectors.append(lambda obj, old, context: storage.collect_claim_warnings(obj, old, context, config))
    return collectors


def _check_pod_security(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    if old is None or pod_security.is_significant_update(obj, old):
        pod_security.validate(obj, context)
