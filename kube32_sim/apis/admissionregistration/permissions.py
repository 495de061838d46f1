"""Who writes a policy or binding with parameters must be allowed to read them: what they say could be told by messages.

Words are upstream's `pkg/registry/admissionregistration/*/authz.go`.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Protocol

from kube32_sim.apimachinery.authorization import MASTERS_GROUP, Attributes, Authorizer
from kube32_sim.apimachinery.errors import FieldError, forbidden_field
from kube32_sim.apimachinery.groupkinds import split_version
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.apiextensions.naming import CRD_RESOURCE

if TYPE_CHECKING:
    from kube32_sim.apimachinery.resources import ResourceTable
    from kube32_sim.apimachinery.strategy import ObjectReader


_ALL_RESOURCES = Attributes("", "*", "*", "*")


class AuthorizationContext(Protocol):
    """What of a write's circumstances is looked at."""

    @property
    def user(self) -> User: ...
    @property
    def authorizer(self) -> Authorizer: ...
    @property
    def cluster(self) -> ObjectReader: ...


def authorize_policy(obj: JsonObject, old: JsonObject | None, context: AuthorizationContext) -> list[FieldError]:
    """Of a policy of either kind.  old: None on create."""
    kind = obj["spec"].get("paramKind")
    if kind is None or (old is not None and old["spec"].get("paramKind") == kind) or _is_master(context.user):
        return []
    about = _resolve_param_kind(kind, context.cluster)._replace(verb="get", namespace="*", name="*")
    if context.authorizer.decide(context.user, about).allowed:
        return []
    named = f"(kind={kind['kind']}, apiVersion={kind['apiVersion']})"
    user = _format_user(context.user)
    reason = f'user {user} must have "get" permission on all objects of the referenced paramKind {named}'
    return [forbidden_field("spec.paramKind", reason)]


def authorize_binding(obj: JsonObject, policies: tuple[str, str], context: AuthorizationContext) -> list[FieldError]:
    """Of a binding.  policies: the type of what it binds."""
    reference = obj["spec"].get("paramRef")
    if reference is None or _is_master(context.user):
        return []
    policy = context.cluster.get(policies, "", obj["spec"]["policyName"])
    kind = policy["spec"].get("paramKind") if policy is not None else None
    about = _ALL_RESOURCES if kind is None else _resolve_param_kind(kind, context.cluster)
    name = reference.get("name") or ""
    verb = "get" if name else "list"
    about = about._replace(verb=verb, namespace=reference.get("namespace") or "", name=name)
    if context.authorizer.decide(context.user, about).allowed:
        return []
    # Upstream has the two the wrong way round.
    reason = f'user {verb} does not have "{_format_user(context.user)}" permission on the object referenced by paramRef'
    return [forbidden_field("spec.paramRef", reason)]


def _is_master(user: User) -> bool:
    return MASTERS_GROUP in user.groups


def _resolve_param_kind(kind: JsonObject, cluster: ObjectReader) -> Attributes:
    """What a paramKind means, as far as it is known."""
    group, version = split_version(kind["apiVersion"])
    resource_type = _builtin_resources().by_kind(group, version, kind["kind"])
    plural = resource_type.plural if resource_type is not None else _find_custom_plural(group, kind["kind"], cluster)
    return Attributes("", group, version, plural)


@cache
def _builtin_resources() -> ResourceTable:
    from kube32_sim.apis.builtin import builtin_table  # which imports strategies, which ask here

    return builtin_table()


def _find_custom_plural(group: str, kind: str, cluster: ObjectReader) -> str:
    for definition in cluster.list(CRD_RESOURCE):
        spec = definition["spec"]
        if spec["group"] == group and spec["names"]["kind"] == kind:
            return str(spec["names"]["plural"])
    return "*"


def _format_user(user: User) -> str:
    """As Go prints a user's struct."""
    extra = " ".join(f"{key}:[{' '.join(values)}]" for key, values in sorted(user.extra.items()))
    return f"&{{{user.name} {user.uid} [{' '.join(user.groups)}] map[{extra}]}}"
