"""Whether a request is allowed: what it asks for, in the terms of `apimachinery.authorization`, and how it is
refused."""

from __future__ import annotations

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import Attributes, Authorizer, forbidden_message
from kube32_sim.apimachinery.field_selectors import parse_field_selector
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.registry.registry import Registry

VERBS = frozenset(("create", "get", "list", "watch", "update", "patch", "delete", "deletecollection"))
APPLY_PATCH_PREFIX = "application/apply-patch+"


def build_attributes(info: RequestInfo, query: Query) -> Attributes:
    """What a request asks for."""
    if not info.plural:
        return Attributes(info.verb, path=info.path)
    name = info.name or _get_selected_name(info, query)
    namespace = info.namespace or (info.name if info.plural == "namespaces" else "")
    return Attributes(_get_verb(info), info.group, info.version, info.plural, info.subresource, namespace, name)


def _get_verb(info: RequestInfo) -> str:
    """HEAD reads; methods that Kubernetes has no verb for are none."""
    if info.verb in VERBS:
        return info.verb
    if info.verb == "head":
        return "get" if info.name else "list"
    return ""


def _get_selected_name(info: RequestInfo, query: Query) -> str:
    """The one object that a list or watch selects by its name: it is asked for as if the path named it."""
    if info.verb not in ("list", "watch"):
        return ""
    try:
        return parse_field_selector((query.get("fieldSelector") or ("",))[0]).exact("metadata.name") or ""
    except errors.ApiError:
        return ""


def authorize(authorizer: Authorizer, user: User, attributes: Attributes) -> None:
    """Raises ApiError 403, in upstream's words, for what the user may not do."""
    decision = authorizer.decide(user, attributes)
    if not decision.allowed:
        text = forbidden_message(user, attributes, decision.reason)
        if attributes.path:
            text = f"forbidden: {text}"
        raise errors.forbidden(attributes.group, attributes.resource, attributes.name, text)


def authorize_create_on_update(registry: Registry, context: RequestContext) -> None:
    """A write that makes a new object where there is none (PUT, server-side apply) needs leave to create, too."""
    info, resource_type = context.info, context.resource_type
    applies = info.verb == "patch" and context.request.headers.get("Content-Type", "").startswith(APPLY_PATCH_PREFIX)
    creates = applies or (info.verb == "update" and resource_type.strategy.create_on_update)
    if not creates or info.subresource or not resource_type.stored:
        return
    if registry.store.get(resource_type.group_resource, context.to_write_request().key) is not None:
        return
    attributes = Attributes("create", info.group, info.version, info.plural, "", info.namespace, info.name)
    decision = registry.authorizer.decide(context.user, attributes)
    if not decision.allowed:
        raise errors.forbidden(info.group, info.plural, info.name, decision.reason)
