"""Run the built-in admission plugins in upstream's order.

The registry calls `mutate` before the strategy prepares and validates an object, and `validate` afterwards. Plugins are
plain functions that reject a request by raising ApiError.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import unreconciled_kinds
from kube32_sim.apiserver.admission.plugins import (
    board_annotations,
    lifecycle,
    limit_ranger,
    nodes,
    pod_security,
    pod_topology,
    priority,
    quota,
    runtime_class,
    service_account,
    sim_annotations,
    storage,
    tolerations,
)
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig as AdmissionConfig
from kube32_sim.apiserver.admission.request import NAMESPACES

Mutator = Callable[[str, JsonObject, JsonObject | None, WriteContext, AdmissionConfig], None]

_MUTATORS: Mapping[tuple[str, str], tuple[Mutator, ...]] = {
    ("", "pods"): (
        *(limit_ranger.mutate, service_account.mutate, priority.mutate, tolerations.mutate),
        *(runtime_class.mutate, pod_topology.mutate),
    ),
    ("", "nodes"): (nodes.taint_new_node,),
    ("", "persistentvolumeclaims"): (storage.set_default_storage_class, storage.add_protection_finalizer),
    ("", "persistentvolumes"): (storage.add_protection_finalizer,),
    ("storage.k8s.io", "volumeattributesclasses"): (storage.add_protection_finalizer,),
    ("networking.k8s.io", "ingresses"): (storage.set_default_ingress_class,),
}
_PODS = ("", "pods")
_CLAIMS = ("", "persistentvolumeclaims")
_PRIORITY_CLASSES = ("scheduling.k8s.io", "priorityclasses")


def mutate(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> Sequence[str]:
    """Mutate `obj` in place for a create or update, and return warnings. Raise ApiError to reject it."""
    lifecycle.check_namespace(verb, obj, context, required=config.require_namespace)
    if context.subresource:
        if context.subresource == "resize":
            limit_ranger.mutate(verb, obj, old, context, config)
        return ()
    group_resource = context.resource_type.group_resource
    for mutator in _MUTATORS.get(group_resource, ()):
        mutator(verb, obj, old, context, config)
    warnings: Sequence[str] = ()
    if (verb == "create" and group_resource == _PODS) or group_resource in pod_security.POD_TEMPLATE_PATHS:
        warnings = pod_security.collect_warnings(obj, context)
    if old is not None and group_resource == NAMESPACES:
        warnings = pod_security.collect_namespace_warnings(obj, old, context)
    if verb == "create" and config.unreconciled_warnings:
        warnings = (*warnings, *unreconciled_kinds.get_creation_warnings(group_resource, obj, config.controllers))
    return warnings


def collect_warnings(
    obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> Sequence[str]:
    """Return warnings about an object's simulator annotations, if these warnings are enabled.

    Called after all mutating admission has run. Subresource writes produce no warnings.
    """
    if context.subresource or not config.annotation_warnings:
        return ()
    return sim_annotations.collect_warnings(context.resource_type.group_resource, context.resource_type.kind, obj, old)


def validate(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """Run the validating plugins for a create, update or delete. Raise ApiError to reject the request."""
    if verb == "delete":
        lifecycle.check_delete(context)
        return
    group_resource = context.resource_type.group_resource
    if config.board_annotations:  # Subresource writes can also change annotations.
        board_annotations.validate(obj, old, context)
    if context.subresource:
        if group_resource == _PODS and context.subresource == "ephemeralcontainers":
            _check_pod_security(obj, old, context)
        if context.subresource == "resize":
            limit_ranger.validate(verb, obj, context)
            check_quota(obj, old, context, config)
        return
    if group_resource in (_PODS, _CLAIMS):
        limit_ranger.validate(verb, obj, context)
    if group_resource == _PODS:
        _check_pod_security(obj, old, context)
        if verb == "create" and config.resolve_classes:
            runtime_class.validate(obj, context)
    if group_resource == NAMESPACES:
        pod_security.validate_namespace(obj, old, context)
    if group_resource == _PRIORITY_CLASSES:
        priority.validate(obj, context)
    if group_resource == _CLAIMS and old is not None:
        storage.check_resize(obj, old, context)
    check_quota(obj, old, context, config)


def check_quota(obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    """Raise a 403 ApiError if quota enforcement is enabled and the write would exceed a ResourceQuota.

    `validate` includes this check. Callers repeat it if other writes may have occurred since then.
    """
    if config.resource_quota and context.resource_type.namespaced:
        quota.check(obj, old, context, by_status=config.quota_by_status, recount=config.quota_recount)


def _check_pod_security(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    if old is None or pod_security.is_significant_update(obj, old):
        pod_security.validate(obj, context)
