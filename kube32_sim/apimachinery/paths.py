"""Parse, resolve and build API request paths.

`parse` extracts the group, version, resource and verb without a routing table. `resolve` then looks up the resource
type, so custom resources need not register routes.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import unquote, unquote_plus

from kube32_sim.apimachinery.errors import (
    bad_request,
    format_go_value,
    method_not_allowed,
    method_not_supported,
    not_found,
    path_not_found,
)
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType, Subresource

Query = Mapping[str, Sequence[str]]  # decoded query parameters, each with all of its values in order

NO_QUERY: Query = {}

_VERBS = {"GET": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
_HEALTH = frozenset(("healthz", "livez", "readyz"))
_FALSE = frozenset(("0", "false"))
_INVALID_ESCAPE = re.compile("%(?![0-9a-fA-F]{2})").search


class Endpoint(NamedTuple):
    """The attributes of a request that select its handler and metric labels. See `RequestInfo` for the fields.

    Attributes:
        irregularities: Properties of the path for which `resolve` may reject it. Requests to the same endpoint are
            therefore either all resolved or all rejected.
    """

    kind: str
    verb: str
    group: str
    version: str
    plural: str
    subresource: str
    has_namespace: bool
    has_name: bool
    legacy_watch: bool
    irregularities: tuple[bool, bool, bool]


@dataclass(slots=True)
class RequestInfo:
    """The attributes of a request, derived from its method and URL.

    Attributes:
        kind: One of resource, discovery, openapi, health, version, metrics, index (`/`) or other.
        verb: The Kubernetes verb if there is one, otherwise the lowercase HTTP method.
        prefix: `api`, `apis`, or the name of a health endpoint.
        namespace: Empty for cluster-scoped resources, including namespaces.
        rest: The path after the subresource, or after the first segment for openapi and health.
        legacy_watch: Whether the path uses the deprecated `/watch/` prefix.
    """

    kind: str
    verb: str
    path: str
    prefix: str = ""
    group: str = ""
    version: str = ""
    plural: str = ""
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    rest: str = ""
    legacy_watch: bool = False
    endpoint: Endpoint = field(init=False, repr=False)

    def __post_init__(self) -> None:
        has_invalid_name = self.name in (".", "..") or "%" in self.name
        self.endpoint = Endpoint(
            kind=self.kind,
            verb=self.verb,
            group=self.group,
            version=self.version,
            plural=self.plural,
            subresource=self.subresource,
            has_namespace=bool(self.namespace),
            has_name=bool(self.name),
            legacy_watch=self.legacy_watch,
            irregularities=(has_invalid_name, "/namespaces//" in self.path, bool(self.rest)),
        )


class RequestTarget(NamedTuple):
    """The resource type and optional subresource that a request addresses."""

    resource_type: ResourceType
    subresource: Subresource | None


def parse_query(raw: str) -> Query:
    """Decode a query string. Like Go, skip pairs that contain a semicolon or an invalid escape."""
    if not raw:
        return NO_QUERY
    params: dict[str, list[str]] = {}
    for pair in raw.split("&"):
        if pair and ";" not in pair:
            key, _, value = pair.partition("=")
            if "%" in pair or "+" in pair:
                if _INVALID_ESCAPE(pair):
                    continue
                key = unquote_plus(key)
                value = unquote_plus(value)
            params.setdefault(key, []).append(value)
    return params


def parse_bool_param(values: Sequence[str] | None) -> bool:
    """Return whether a query parameter is present with a first value other than `0` or `false` (in any case)."""
    return bool(values) and values[0].lower() not in _FALSE  # type: ignore[index]


def parse(method: str, path: str, query: Query = NO_QUERY) -> RequestInfo:
    """Classify a request by its method, percent-encoded path and query. This never raises."""
    if "%" in path:
        path = unquote(path)
    parts = path.split("/")
    while len(parts) > 1 and not parts[-1]:
        parts.pop()
    first = parts[1] if len(parts) > 1 else ""
    if first == "api":
        return _parse_api_path(method, path, query, "", parts[2:], "api")
    if first == "apis":
        if len(parts) == 2:
            return RequestInfo("discovery", method.lower(), path, "apis")
        if parts[2]:
            return _parse_api_path(method, path, query, parts[2], parts[3:], "apis")
    return _parse_non_resource(method, path, first, parts[2:])


def _parse_non_resource(method: str, path: str, first: str, rest: list[str]) -> RequestInfo:
    verb = method.lower()
    if first == "openapi":
        return RequestInfo("openapi", verb, path, rest="/".join(rest))
    if path == "/":
        return RequestInfo("index", verb, path)
    if first in _HEALTH:
        return RequestInfo("health", verb, path, first, rest="/".join(rest))
    if first in ("version", "metrics") and not rest:
        return RequestInfo(first, verb, path)
    return RequestInfo("other", verb, path)


def _parse_api_path(method: str, path: str, query: Query, group: str, parts: list[str], prefix: str) -> RequestInfo:
    """Parse the segments of an API path, starting at the version."""
    if len(parts) < 2:
        version = parts[0] if parts else ""
        return RequestInfo("discovery", method.lower(), path, prefix, group, version)
    version = parts[0]
    start = 1
    legacy_watch = parts[1] == "watch" and len(parts) > 2
    if legacy_watch:
        start = 2
    namespace = ""
    if parts[start] == "namespaces" and len(parts) > start + 2 and parts[start + 2] not in ("status", "finalize"):
        namespace = parts[start + 1]
        start += 2
    count = len(parts)
    plural = parts[start]
    name = parts[start + 1] if count > start + 1 else ""
    subresource = parts[start + 2] if count > start + 2 else ""
    rest = "/".join(parts[start + 3 :]) if count > start + 3 else ""
    if legacy_watch:
        verb = "watch" if method == "GET" else method.lower()
    elif name or subresource:
        verb = _VERBS.get(method) or method.lower()
    else:
        verb = _get_collection_verb(method, query)
    return RequestInfo(
        "resource", verb, path, prefix, group, version, plural, namespace, name, subresource, rest, legacy_watch
    )


def _get_collection_verb(method: str, query: Query) -> str:
    if method == "GET":
        return "watch" if "watch" in query and parse_bool_param(query["watch"]) else "list"
    if method == "DELETE":
        return "deletecollection"
    return _VERBS.get(method) or method.lower()


_COLLECTION_VERBS = frozenset(("create", "list", "watch", "deletecollection"))
_ALL_NAMESPACES_VERBS = frozenset(("list", "watch"))
_OBJECT_VERBS = frozenset(("get", "update", "patch", "delete"))


def resolve(table: ResourceTable, info: RequestInfo) -> RequestTarget:
    """Return the resource type and subresource that a request addresses.

    Raises:
        ApiError: The path is not served (404), the verb is not allowed (405), or the name is invalid (400).
    """
    resource_type = table.get_by_path(info.group, info.version, info.plural)
    if resource_type is None or (info.namespace and not resource_type.namespaced):
        raise path_not_found()
    all_namespaces = resource_type.namespaced and not info.namespace
    if all_namespaces and info.name and "/namespaces//" in info.path:
        raise bad_request("Namespace parameter required.")
    if not info.legacy_watch and not _is_served(resource_type, info, all_namespaces):
        raise path_not_found()
    if info.subresource:
        target = RequestTarget(resource_type, _resolve_subresource(resource_type, info))
    elif not _is_verb_allowed(resource_type, info, all_namespaces) and not is_board_upload(
        resource_type, info.endpoint
    ):
        raise method_not_allowed()
    else:
        target = RequestTarget(resource_type, None)
    _check_name(info)
    return target


def is_board_upload(resource_type: ResourceType, endpoint: Endpoint) -> bool:
    """Return whether a request is a board's upload of logs or metrics, which discovery does not list."""
    return endpoint.subresource == resource_type.upload_subresource and endpoint.verb == "create" and endpoint.has_name


def _check_name(info: RequestInfo) -> None:
    """Raise a 400 if the object name is `.` or `..`, contains `%`, or is missing before a subresource."""
    reason = ""
    if info.subresource and not info.name:
        raise bad_request("name must be provided")
    if info.name in (".", ".."):
        reason = f"may not be '{info.name}'"
    elif "%" in info.name:
        reason = "may not contain '%'"
    if reason:
        raise bad_request(f"Name parameter invalid: {format_go_value(info.name)}: {reason}")


def _is_served(resource_type: ResourceType, info: RequestInfo, all_namespaces: bool) -> bool:
    """Return whether the resource type has an endpoint at the request's path.

    Without a namespace, a namespaced type serves only its collection. A type without the `get` verb has no paths for
    individual objects.
    """
    if all_namespaces:
        return not info.name and not info.subresource and "list" in resource_type.verbs
    return not info.name or bool(info.subresource) or "get" in resource_type.verbs


def _resolve_subresource(resource_type: ResourceType, info: RequestInfo) -> Subresource:
    subresource = resource_type.get_subresource(info.subresource)
    if subresource is None and resource_type.custom is not None:
        raise not_found(resource_type.group, resource_type.plural, info.name)
    if subresource is None or info.legacy_watch or (info.rest and info.subresource != "proxy"):
        raise path_not_found()
    if info.verb not in subresource.verbs and not is_board_upload(resource_type, info.endpoint):
        if resource_type.custom is None:
            raise method_not_allowed()
        raise method_not_supported(resource_type.group, resource_type.plural, info.verb)
    return subresource


def _is_verb_allowed(resource_type: ResourceType, info: RequestInfo, all_namespaces: bool) -> bool:
    verb = info.verb
    if verb not in resource_type.verbs:
        return False
    if info.legacy_watch:
        return verb == "watch"
    if info.name:
        return verb in _OBJECT_VERBS
    return verb in (_ALL_NAMESPACES_VERBS if all_namespaces else _COLLECTION_VERBS)


def uses_plain_text_not_found(table: ResourceTable, info: RequestInfo) -> bool:
    """Return whether upstream's 404 for this path is the plain text `404 page not found` instead of a Status.

    Plain text is used for paths outside `/api` and `/apis`. It is also used in API groups that are not built in, if no
    CRD serves the requested version, plural and scope.
    """
    if info.prefix != "apis":
        return info.prefix != "api"
    resource_type = table.get_by_path(info.group, info.version, info.plural)
    if resource_type is None:
        if info.kind == "discovery" and table.list_resource_types(info.group or None, info.version or None):
            return False
        return all(other.custom is not None for other in table.list_resource_types(info.group))
    if resource_type.custom is None:
        return False
    if info.namespace:
        return not resource_type.namespaced
    return resource_type.namespaced and info.verb not in _ALL_NAMESPACES_VERBS


PLAIN_NOT_FOUND_MSG = "404 page not found\n"


def build_path(resource_type: ResourceType, namespace: str = "", name: str = "", subresource: str = "") -> str:
    """Return the URL path of a collection, object or subresource. Names are not escaped."""
    path = f"/{'apis' if resource_type.group else 'api'}/{resource_type.api_version}"
    if namespace:
        path = f"{path}/namespaces/{namespace}"
    path = f"{path}/{resource_type.plural}"
    if name:
        path = f"{path}/{name}"
    return f"{path}/{subresource}" if subresource else path
