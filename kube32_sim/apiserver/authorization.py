"""Derive authorization attributes from HTTP requests, and reject unauthorized requests."""

from aiohttp import hdrs, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer, format_forbidden_message
from kube32_sim.apimachinery.field_selectors import parse_field_selector
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.resources import ALL_VERBS
from kube32_sim.apimachinery.users import User
from kube32_sim.apis import sim
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.registry.registry import Registry

APPLY_PATCH_PREFIX = "application/apply-patch+"
_LIST_FORECASTS = AuthorizationAttributes("list", sim.GROUP, sim.VERSION, "nodeforecasts")
_LIST_FORECAST_SOURCES = (
    AuthorizationAttributes("list", "", "v1", "nodes"),
    AuthorizationAttributes("list", "", "v1", "pods"),
    AuthorizationAttributes("list", "coordination.k8s.io", "v1", "leases", namespace="kube-node-lease"),
)


def build_attributes(info: RequestInfo, query: Query) -> AuthorizationAttributes:
    """Return the authorization attributes of a request."""
    if not info.plural:
        return AuthorizationAttributes(info.verb, path=info.path)
    name = info.name or _get_selected_name(info, query)
    namespace = info.namespace or (info.name if info.plural == "namespaces" else "")
    return AuthorizationAttributes(
        _get_verb(info), info.group, info.version, info.plural, info.subresource, namespace, name
    )


def _get_verb(info: RequestInfo) -> str:
    """Return the Kubernetes verb, treating HEAD as a read. Unknown methods have an empty verb."""
    if info.verb in ALL_VERBS:
        return info.verb
    if info.verb == "head":
        return "get" if info.name else "list"
    return ""


def _get_selected_name(info: RequestInfo, query: Query) -> str:
    """Return the name that a list or watch selects by `metadata.name`, or "" if there is none.

    This lets RBAC rules with resourceNames apply to such requests.
    """
    if info.verb not in ("list", "watch"):
        return ""
    try:
        return parse_field_selector((query.get("fieldSelector") or ("",))[0]).get_required_value("metadata.name") or ""
    except errors.ApiError:
        return ""


def authorize(authorizer: Authorizer, user: User, attributes: AuthorizationAttributes) -> None:
    """Raise a 403 ApiError with upstream's message unless the user is allowed to perform the action."""
    decision = authorizer.decide(user, attributes)
    if not decision.allowed:
        # Roles that were written for a real cluster do not name NodeForecasts, which only summarize other objects.
        if attributes == _LIST_FORECASTS and all(
            authorizer.decide(user, source).allowed for source in _LIST_FORECAST_SOURCES
        ):
            return
        text = format_forbidden_message(user, attributes, decision.reason)
        if attributes.path:
            text = f"forbidden: {text}"
        raise errors.forbidden(attributes.group, attributes.resource, attributes.name, text)


def authorize_pod_connection(
    authorizer: Authorizer, user: User, attributes: AuthorizationAttributes, request: web.BaseRequest
) -> None:
    """Authorize exec, attach or portforward. A WebSocket starts with a GET, but needs `create` too, as in upstream."""
    if attributes.verb == "get" and not attributes.group:
        # On a real cluster, kubectl works without `get`, because it falls back to a POST with SPDY. The simulator has
        # no SPDY, so it accepts the WebSocket instead. This grants nothing, because `create` already allows a POST.
        if not request.headers.get(hdrs.USER_AGENT, "").startswith("kubectl"):
            authorize(authorizer, user, attributes)
        attributes = attributes._replace(verb="create")
    authorize(authorizer, user, attributes)


def authorize_create_on_update(registry: Registry, context: RequestContext) -> None:
    """Require the `create` permission if a PUT or server-side apply of a stored object would create it."""
    info = context.info
    resource_type = context.resource_type
    applies = info.verb == "patch" and context.request.headers.get("Content-Type", "").startswith(APPLY_PATCH_PREFIX)
    creates = applies or (info.verb == "update" and resource_type.strategy.allow_create_on_update)
    if not creates:
        return
    key = f"{info.namespace}/{info.name}" if resource_type.namespaced else info.name
    if registry.store.get(resource_type.group_resource, key) is not None:
        return
    attributes = AuthorizationAttributes("create", info.group, info.version, info.plural, "", info.namespace, info.name)
    decision = registry.authorizer.decide(context.user, attributes)
    if not decision.allowed:
        raise errors.forbidden(info.group, info.plural, info.name, decision.reason)
