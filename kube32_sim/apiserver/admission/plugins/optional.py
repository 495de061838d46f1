"""Admission plugins that run only if `--enable-admission-plugins` names them. The messages are upstream's."""

from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.errors import not_supported
from kube32_sim.apimachinery.groupkinds import split_api_version
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.permissions import resolve_kind
from kube32_sim.apis.core.pod.state import iter_all_containers
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error


def set_pull_policy(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """AlwaysPullImages: make every container of a pod pull its image, unless an update adds no image."""
    if _has_new_image(obj, old):
        for container, _ in iter_all_containers(obj["spec"], "spec"):
            container["imagePullPolicy"] = "Always"


def check_pull_policy(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """AlwaysPullImages: reject a pod whose pull policy a later mutation has changed again."""
    if not _has_new_image(obj, old):
        return
    for container, path in iter_all_containers(obj["spec"], "spec"):
        if container.get("imagePullPolicy") != "Always":
            error = not_supported(f"{path}.imagePullPolicy", container.get("imagePullPolicy"), ["Always"])
            raise build_forbidden_error(context, obj, str(error))


def _has_new_image(pod: JsonObject, old: JsonObject | None) -> bool:
    if old is None:
        return True
    old_images = {container.get("image") for container, _ in iter_all_containers(old["spec"], "spec")}
    return any(container.get("image") not in old_images for container, _ in iter_all_containers(pod["spec"], "spec"))


def deny_external_ips(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """DenyServiceExternalIPs: reject a Service that gains an external IP."""
    previous = (old["spec"].get("externalIPs") or ()) if old else ()
    if any(address not in previous for address in obj["spec"].get("externalIPs") or ()):
        raise build_forbidden_error(context, obj, "Use of external IPs is denied by admission control")


def check_owner_permissions(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """OwnerReferencesPermissionEnforcement: authorize a change to an object's ownerReferences.

    An update needs permission to delete the object. Blocking an owner's deletion needs permission to update the
    owner's `finalizers` subresource.
    """
    references = obj["metadata"].get("ownerReferences") or []
    old_references = (old["metadata"].get("ownerReferences") or []) if old else []
    if references == old_references:
        return
    resource_type = context.resource_type
    if old is not None:
        deletion = AuthorizationAttributes(
            verb="delete",
            group=resource_type.group,
            resource=resource_type.plural,
            subresource=context.subresource,
            namespace=context.namespace,
            name=context.name,
        )
        _require(deletion, "cannot set an ownerRef on a resource you can't delete", obj, context)

    already_blocked = {reference.get("uid") for reference in old_references if reference.get("blockOwnerDeletion")}
    for reference in references:
        if reference.get("blockOwnerDeletion") and reference.get("uid") not in already_blocked:
            _check_may_block_deletion(reference, obj, context)


def _check_may_block_deletion(reference: JsonObject, obj: JsonObject, context: WriteContext) -> None:
    group, version = split_api_version(reference["apiVersion"])
    plural, is_namespaced = resolve_kind(group, version, reference["kind"], context.cluster)
    attributes = AuthorizationAttributes(
        verb="update",
        group=group,
        version=version,
        resource=plural,
        subresource="finalizers",
        namespace=context.namespace if is_namespaced else "",
        name=reference["name"],
    )
    reason = "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on"
    _require(attributes, reason, obj, context)


def _require(attributes: AuthorizationAttributes, reason: str, obj: JsonObject, context: WriteContext) -> None:
    decision = context.authorizer.decide(context.user, attributes)
    if not decision.allowed:
        raise build_forbidden_error(context, obj, f"{reason}: {decision.reason}, <nil>")
