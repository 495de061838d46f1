"""Require the author of a policy or binding to have read access to its parameters.

Otherwise, policy messages could leak them. Follows upstream's `pkg/registry/admissionregistration/*/authz.go`.
"""

from functools import cache
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.authorization import MASTERS_GROUP, AuthorizationAttributes
from kube32_sim.apimachinery.errors import FieldError, forbidden_field
from kube32_sim.apimachinery.group_resources import CRDS
from kube32_sim.apimachinery.groupkinds import split_api_version
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.builtin import build_builtin_table

if TYPE_CHECKING:
    from kube32_sim.apimachinery.resources import ResourceTable
    from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext


_ALL_RESOURCES = AuthorizationAttributes("", "*", "*", "*")


def authorize_policy(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[FieldError]:
    """Check that the user can get all objects of a new or changed paramKind. `old` is None on create."""
    kind = obj["spec"].get("paramKind")
    if (
        kind is None
        or (old is not None and old["spec"].get("paramKind") == kind)
        or MASTERS_GROUP in context.user.groups
    ):
        return []
    attributes = _resolve_param_kind(kind, context.cluster)._replace(verb="get", namespace="*", name="*")
    if context.authorizer.decide(context.user, attributes).allowed:
        return []
    kind_description = f"(kind={kind['kind']}, apiVersion={kind['apiVersion']})"
    user = _format_user(context.user)
    reason = f'user {user} must have "get" permission on all objects of the referenced paramKind {kind_description}'
    return [forbidden_field("spec.paramKind", reason)]


def authorize_binding(obj: JsonObject, policies: tuple[str, str], context: WriteContext) -> list[FieldError]:
    """Return a field error if the user may not read the objects that a binding's `paramRef` refers to.

    `policies` is the group-resource in which the bound policy is looked up.
    """
    reference = obj["spec"].get("paramRef")
    if reference is None or MASTERS_GROUP in context.user.groups:
        return []
    policy = context.cluster.get(policies, "", obj["spec"]["policyName"])
    kind = policy["spec"].get("paramKind") if policy is not None else None
    attributes = _ALL_RESOURCES if kind is None else _resolve_param_kind(kind, context.cluster)
    name = reference.get("name") or ""
    verb = "get" if name else "list"
    attributes = attributes._replace(verb=verb, namespace=reference.get("namespace") or "", name=name)
    if context.authorizer.decide(context.user, attributes).allowed:
        return []
    # Upstream swaps the user and the verb in this message.
    reason = f'user {verb} does not have "{_format_user(context.user)}" permission on the object referenced by paramRef'
    return [forbidden_field("spec.paramRef", reason)]


def _resolve_param_kind(kind: JsonObject, cluster: ObjectReader) -> AuthorizationAttributes:
    """Return the authorization attributes for a paramKind. The resource is `*` if the kind is unknown."""
    group, version = split_api_version(kind["apiVersion"])
    plural, _ = resolve_kind(group, version, kind["kind"], cluster)
    return AuthorizationAttributes("", group, version, plural)


def resolve_kind(group: str, version: str, kind: str, cluster: ObjectReader) -> tuple[str, bool]:
    """Return the plural of a built-in or custom kind, and whether it is namespaced. An unknown kind's plural is `*`."""
    resource_type = _get_builtin_resources().get_by_kind(group, version, kind)
    if resource_type is not None:
        return resource_type.plural, resource_type.namespaced
    for definition in cluster.list(CRDS):
        spec = definition["spec"]
        if spec["group"] == group and spec["names"]["kind"] == kind:
            return spec["names"]["plural"], spec["scope"] == "Namespaced"
    return "*", False


@cache
def _get_builtin_resources() -> ResourceTable:
    return build_builtin_table()


def _format_user(user: User) -> str:
    """Format a user as Go prints the struct."""
    extra = " ".join(f"{key}:[{' '.join(values)}]" for key, values in sorted(user.extra.items()))
    return f"&{{{user.name} {user.uid} [{' '.join(user.groups)}] map[{extra}]}}"
