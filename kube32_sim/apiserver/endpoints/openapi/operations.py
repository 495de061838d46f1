"""Build the paths, operations and parameters of an OpenAPI document.

Clients depend on `x-kubernetes-action`, `x-kubernetes-group-version-kind` and the query parameters. For example,
kubectl checks whether a resource supports `fieldValidation` and `dryRun` before it sends them.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.apimachinery.paths import build_path
from kube32_sim.apimachinery.resources import ResourceType, Subresource
from kube32_sim.apimachinery.schema import find_definition_key
from kube32_sim.apimachinery.serializer.negotiation import JSON, PROTOBUF, RESPONSE_MEDIA_TYPES, STREAM, YAML
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints.openapi.schemas import (
    REF_PREFIX,
    OpenAPIVersion,
    get_definition_key,
    get_list_definition_key,
)

METHODS = {"get": "get", "create": "post", "update": "put", "patch": "patch", "delete": "delete"}

_OPERATION_VERBS = {"get": "read", "update": "replace"}


def convert_group_to_camel_case(group: str) -> str:
    """Convert an API group name to CamelCase for use in operation IDs.

    For example, `rbac.authorization.k8s.io` becomes `RbacAuthorization`. The empty group becomes `Core`.
    """
    base = group.removesuffix(".k8s.io") or "core"
    return "".join(capitalize_first(part) for part in re.split(r"[.-]", base))


def capitalize_first(word: str) -> str:
    return word[:1].upper() + word[1:]


def format_tag(group: str, version: str = "") -> str:
    """Format an operation tag such as `rbacAuthorization_v1`, or `rbacAuthorization` without a version."""
    base = convert_group_to_camel_case(group)
    base = f"{base[:1].lower()}{base[1:]}"
    return f"{base}_{version}" if version else base


def describe_operation(resource_type: ResourceType, verb: str, sub: Subresource | None, *, connect: str = "") -> str:
    """Return an operation's description. `connect` is the HTTP method of a connect operation."""
    kind = resource_type.kind
    if connect:
        return f"connect {connect.upper()} requests to {sub.name if sub else ''} of {kind}"
    if verb in ("watch", "watchlist"):
        subject = f"an object of kind {kind}" if verb == "watch" else f"a list of {kind}"
        return f"watch changes to {subject}; deprecated: list with the parameter 'watch' instead"
    if sub is not None:
        action = {"get": "read", "create": "create", "update": "replace", "patch": "partially update"}[verb]
        return f"{action} {sub.name} of {'a' if verb == 'create' else 'the specified'} {kind}"
    article = "an" if kind[0] in "AEIOU" else "a"
    return {
        "get": f"read the specified {kind}",
        "list": f"list or watch objects of kind {kind}",
        "create": f"create {article} {kind}",
        "update": f"replace the specified {kind}",
        "patch": f"partially update the specified {kind}",
        "delete": f"delete {article} {kind}",
        "deletecollection": f"delete collection of {kind}",
    }[verb]


def _build_operation_id(route: _Route) -> str:
    """Return a globally unique operationId."""
    resource_type = route.resource_type
    verb = route.verb
    sub = route.sub
    all_namespaces = route.all_namespaces
    group = f"{convert_group_to_camel_case(resource_type.group)}{capitalize_first(resource_type.version)}"
    scope = "Namespaced" if resource_type.namespaced and not all_namespaces else ""
    suffix = capitalize_first(sub.name) if sub else ""
    if route.connect:
        suffix += "WithPath" if route.has_subpath else ""
        return f"connect{group}{capitalize_first(route.method)}{scope}{resource_type.kind}{suffix}"
    if verb == "watchlist":
        return f"watch{group}{scope}{resource_type.kind}List{'ForAllNamespaces' if all_namespaces else ''}"
    if all_namespaces:
        return f"list{group}{resource_type.kind}ForAllNamespaces"
    if verb == "deletecollection":
        return f"delete{group}Collection{scope}{resource_type.kind}"
    return f"{_OPERATION_VERBS.get(verb, verb)}{group}{scope}{resource_type.kind}{suffix}"


class Parameter(NamedTuple):
    """An operation parameter. `kind` is its JSON type, and `location` is `query` or `path`."""

    name: str
    kind: str
    description: str
    location: str = "query"


def _build_query_parameters(*specs: tuple[str, str, str]) -> tuple[Parameter, ...]:
    return tuple(Parameter(*spec) for spec in specs)


PRETTY = Parameter("pretty", "string", "If 'true', the output is indented. Defaults to 'false'.")
_DRY_RUN = Parameter("dryRun", "string", "If set, nothing is persisted. The only valid value is All.")
_WRITE_PARAMETERS = (
    _DRY_RUN,
    *_build_query_parameters(
        ("fieldManager", "string", "The name of the actor that makes the change."),
        ("fieldValidation", "string", "How to handle unknown and duplicate fields: Ignore, Warn or Strict."),
    ),
)
_COLLECTION_PARAMETERS = _build_query_parameters(
    ("continue", "string", "The continue token from the previous page."),
    ("fieldSelector", "string", "Restrict the list by fields."),
    ("labelSelector", "string", "Restrict the list by labels."),
    ("limit", "integer", "The maximum number of items to return."),
    ("resourceVersion", "string", "Constraint on the resource versions from which the request may be served."),
    ("resourceVersionMatch", "string", "The matching rule for resourceVersion: Exact or NotOlderThan."),
    ("sendInitialEvents", "boolean", "Start a watch with events for all existing objects."),
    ("timeoutSeconds", "integer", "Timeout for the call, in seconds."),
)
_BOOKMARKS = Parameter("allowWatchBookmarks", "boolean", "Request BOOKMARK events in a watch.")
_WATCH = Parameter("watch", "boolean", "Watch for changes instead of listing.")
_LIST_PARAMETERS = (_BOOKMARKS, *_COLLECTION_PARAMETERS, _WATCH)
_DELETE_PARAMETERS = (
    _DRY_RUN,
    *_build_query_parameters(
        ("gracePeriodSeconds", "integer", "Seconds to wait before the object is deleted."),
        ("orphanDependents", "boolean", "Deprecated: use propagationPolicy."),
        ("propagationPolicy", "string", "The deletion policy for dependents: Orphan, Background or Foreground."),
    ),
)
_FORCE_PARAMETER = Parameter("force", "boolean", "Take ownership of conflicting fields (server-side apply only).")
_PARAMETERS_BY_VERB: dict[str, tuple[Parameter, ...]] = {
    "get": (),
    "list": _LIST_PARAMETERS,
    "watch": _LIST_PARAMETERS,
    "watchlist": _LIST_PARAMETERS,
    "create": _WRITE_PARAMETERS,
    "update": _WRITE_PARAMETERS,
    "patch": (*_WRITE_PARAMETERS, _FORCE_PARAMETER),
    "delete": _DELETE_PARAMETERS,
    "deletecollection": (*_DELETE_PARAMETERS, *_COLLECTION_PARAMETERS),
}

_CONTAINER = ("container", "string", "The container to use, if the pod has several.")
_STREAM_PARAMETERS = (
    ("stderr", "boolean", "Stream the standard error of the process."),
    ("stdin", "boolean", "Forward standard input to the process."),
    ("stdout", "boolean", "Stream the standard output of the process."),
    ("tty", "boolean", "Allocate a terminal for the process."),
)
_PARAMETERS_BY_SUBRESOURCE: dict[str, tuple[Parameter, ...]] = {
    "log": _build_query_parameters(
        _CONTAINER,
        ("follow", "boolean", "Keep streaming new log output."),
        ("insecureSkipTLSVerifyBackend", "boolean", "Do not verify the kubelet's certificate."),
        ("limitBytes", "integer", "The maximum number of bytes to return."),
        ("previous", "boolean", "Return the log of the previous container instance."),
        ("sinceSeconds", "integer", "Return only lines newer than this many seconds."),
        ("stream", "string", "The log stream to return: All, Stdout or Stderr."),
        ("tailLines", "integer", "The number of lines to return from the end of the log."),
        ("timestamps", "boolean", "Prefix each line with its timestamp."),
    ),
    "exec": _build_query_parameters(
        ("command", "string", "The command and its arguments. No shell is used."), _CONTAINER, *_STREAM_PARAMETERS
    ),
    "attach": _build_query_parameters(_CONTAINER, *_STREAM_PARAMETERS),
    "portforward": _build_query_parameters(("ports", "integer", "The ports to forward.")),
    "proxy": _build_query_parameters(
        ("path", "string", "The path of the proxied request, including its query string.")
    ),
}

_PATH_DESCRIPTIONS = {
    "name": "name of the {kind}",
    "namespace": "object name and auth scope, such as for teams and projects",
    "path": "path to the resource",
}


def get_query_parameters(verb: str, sub: Subresource | None, *, connect: bool) -> tuple[Parameter, ...]:
    """Return the query parameters of an operation."""
    specific = _PARAMETERS_BY_SUBRESOURCE.get(sub.name, ()) if sub is not None else ()
    return specific if connect else (*specific, *_PARAMETERS_BY_VERB[verb], PRETTY)


def get_path_parameters(kind: str, names: Iterable[str]) -> tuple[Parameter, ...]:
    """Return the path parameters with the given names (`name`, `namespace` or `path`)."""
    return tuple(Parameter(name, "string", _PATH_DESCRIPTIONS[name].format(kind=kind), "path") for name in names)


def find_common_parameters(operations: Sequence[Sequence[Parameter]]) -> tuple[Parameter, ...]:
    """Return the parameters shared by all operations of a path, sorted by name."""
    first, *others = operations
    shared = [param for param in first if all(param in other for other in others)]
    return tuple(sorted(shared, key=lambda param: param.name))


STATUS = "io.k8s.apimachinery.pkg.apis.meta.v1.Status"
PATCH = "io.k8s.apimachinery.pkg.apis.meta.v1.Patch"
DELETE_OPTIONS = "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"
WATCH_EVENT = "io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent"
RESOURCE_LIST = "io.k8s.apimachinery.pkg.apis.meta.v1.APIResourceList"

_CUSTOM_MEDIA_TYPES = (JSON, YAML)
_PATCHES = ("application/json-patch+json", "application/merge-patch+json")
_STRATEGIC_PATCH = "application/strategic-merge-patch+json"
_APPLY_PATCH = "application/apply-patch+yaml"
_CONNECT_SUBRESOURCES = frozenset(("exec", "attach", "portforward", "proxy"))
_PROXY_METHODS = ("delete", "get", "head", "options", "patch", "post", "put")
_STATUS_CODES_BY_VERB = {
    "create": ("200", "201", "202"),
    "update": ("200", "201"),
    "patch": ("200", "201"),
    "delete": ("200", "202"),
}
_STATUS_DESCRIPTIONS = {"200": "OK", "201": "Created", "202": "Accepted", "401": "Unauthorized"}
_FINALIZED_KINDS = ("CustomResourceDefinition", "Namespace")
_ACTION_BY_VERB = {"create": "post", "update": "put"}


@dataclass(frozen=True, slots=True)
class _Route:
    """An HTTP method on a resource path. `connect` marks exec, attach, portforward and proxy."""

    method: str
    verb: str
    resource_type: ResourceType
    sub: Subresource | None = None
    all_namespaces: bool = False
    connect: bool = False
    has_subpath: bool = False

    @property
    def is_watch(self) -> bool:
        return self.verb in ("watch", "watchlist")

    @property
    def query_parameters(self) -> tuple[Parameter, ...]:
        return get_query_parameters(self.verb, self.sub, connect=self.connect)


class OperationBuilder:
    """Builder of path items for one OpenAPI version.

    `list_keys` maps the definition key of each custom kind to the definition key of its list kind.
    """

    def __init__(self, openapi_version: OpenAPIVersion, list_keys: Mapping[str, str] | None = None) -> None:
        self.openapi_version = openapi_version
        self._list_keys = list_keys or {}

    def build_paths(self, resource_types: Iterable[ResourceType]) -> dict[str, JsonObject]:
        """Return the path items of the resource types, sorted by path."""
        result: dict[str, JsonObject] = {}
        for resource_type in resource_types:
            for path, names, operations in _iter_paths(resource_type):
                if operations:
                    result[path] = self._build_path_item(get_path_parameters(resource_type.kind, names), operations)
        return dict(sorted(result.items()))

    def build_get_path(
        self, operation: str, tag: str, description: str, key: str, media_types: Sequence[str]
    ) -> JsonObject:
        """Build a path item with a single GET operation and no parameters."""
        response_schema = self._build_responses(("200",), self._build_ref(key), media_types)
        result = {"description": description, "operationId": operation, "tags": [tag], "responses": response_schema}
        if self.openapi_version == 2:
            result |= {"consumes": list(media_types), "produces": list(media_types), "schemes": ["https"]}
        return {"get": result}

    def _build_path_item(self, path_parameters: tuple[Parameter, ...], operations: Sequence[_Route]) -> JsonObject:
        shared = find_common_parameters([route.query_parameters for route in operations])
        entry: JsonObject = {route.method: self._build_operation(route, shared) for route in operations}
        parameters = sorted((*path_parameters, *shared), key=lambda param: param.name)
        return _omit_empty_parameters({**entry, "parameters": [self._build_parameter(param) for param in parameters]})

    def _build_parameter(self, parameter: Parameter) -> JsonObject:
        fields: JsonObject = {
            "name": parameter.name,
            "in": parameter.location,
            "description": parameter.description,
            **({"required": True} if parameter.location == "path" else {}),
        }
        kind: JsonObject = {"type": parameter.kind, "uniqueItems": True}
        return {**fields, "schema": kind} if self.openapi_version == 3 else {**fields, **kind}

    def _build_operation(self, route: _Route, shared: Sequence[Parameter]) -> JsonObject:
        method = route.method if route.connect else ""
        response_schema = self._build_response_schema(route)
        query = sorted((param for param in route.query_parameters if param not in shared), key=lambda param: param.name)
        operation: JsonObject = {
            "description": describe_operation(route.resource_type, route.verb, route.sub, connect=method),
            "operationId": _build_operation_id(route),
            "parameters": [self._build_parameter(param) for param in query],
            "responses": self._build_responses(
                _STATUS_CODES_BY_VERB.get(route.verb, ("200",)), response_schema, _get_response_media_types(route)
            ),
            "tags": [format_tag(route.resource_type.group, route.resource_type.version)],
            "x-kubernetes-action": "connect" if route.connect else _ACTION_BY_VERB.get(route.verb, route.verb),
            "x-kubernetes-group-version-kind": _to_gvk(route.resource_type, route.sub),
        }
        self._add_body(operation, route)
        return _omit_empty_parameters(operation)

    def _add_body(self, operation: JsonObject, route: _Route) -> None:
        """Add the request body to an operation, and for v2 also its media types."""
        request_schema = self._build_request_schema(route)
        consumes = (
            _get_supported_patch_types(route.resource_type) if route.verb == "patch" and not route.connect else ("*/*",)
        )
        required = route.verb not in ("delete", "deletecollection")
        if self.openapi_version == 3:
            if request_schema is not None:
                body: JsonObject = {"content": {media: {"schema": request_schema} for media in consumes}}
                operation["requestBody"] = {**body, "required": True} if required else body
            return
        operation |= {
            "consumes": list(consumes),
            "produces": list(_get_response_media_types(route)),
            "schemes": ["https"],
        }
        if request_schema is not None:
            body = {"name": "body", "in": "body", "schema": request_schema}
            operation["parameters"].insert(0, {**body, "required": True} if required else body)

    def _build_request_schema(self, route: _Route) -> JsonObject | None:
        if route.connect or route.is_watch:
            return None
        if route.verb in ("create", "update"):
            return self._build_ref(_get_schema_key(route.resource_type, route.sub))
        key = {"patch": PATCH, "delete": DELETE_OPTIONS, "deletecollection": DELETE_OPTIONS}.get(route.verb)
        return None if key is None else self._build_ref(key)

    def _build_response_schema(self, route: _Route) -> JsonObject:
        if route.connect or (route.sub is not None and route.sub.name == "log"):
            return {"type": "string"}
        if route.is_watch:
            return self._build_ref(WATCH_EVENT)
        if route.verb == "list":
            return self._build_ref(
                self._list_keys.get(get_definition_key(route.resource_type))
                or get_list_definition_key(route.resource_type)
            )
        if route.verb == "deletecollection" or (
            route.verb == "delete" and not _returns_deleted_object(route.resource_type)
        ):
            return self._build_ref(STATUS)
        return self._build_ref(_get_schema_key(route.resource_type, route.sub))

    def _build_responses(
        self, codes: Iterable[str], response_schema: JsonObject, media_types: Sequence[str]
    ) -> JsonObject:
        if self.openapi_version == 3:
            content: JsonObject = {"content": {media: {"schema": response_schema} for media in media_types}}
        else:
            content = {"schema": response_schema}
        result = {code: {"description": _STATUS_DESCRIPTIONS[code], **content} for code in codes}
        return {**result, "401": {"description": _STATUS_DESCRIPTIONS["401"]}}

    def _build_ref(self, key: str) -> JsonObject:
        return {"$ref": REF_PREFIX[self.openapi_version] + key}


_Path = tuple[str, tuple[str, ...], list[_Route]]  # path, path parameter names, operations


def _iter_paths(resource_type: ResourceType) -> Iterable[_Path]:
    verbs = resource_type.verbs
    scope = ("namespace",) if resource_type.namespaced else ()
    namespace = "{namespace}" if resource_type.namespaced else ""
    item = build_path(resource_type, namespace, "{name}")
    item_params = ("name", *scope)
    lists = (("list", "get"), ("create", "post"), ("deletecollection", "delete"))
    operations = [_Route(method, verb, resource_type) for verb, method in lists if verb in verbs]
    yield build_path(resource_type, namespace), scope, operations
    objects = ("get", "update", "patch", "delete")
    yield (item, item_params, [_Route(METHODS[verb], verb, resource_type) for verb in objects if verb in verbs])
    if resource_type.namespaced and "list" in verbs:
        yield build_path(resource_type), (), [_Route("get", "list", resource_type, all_namespaces=True)]
    if "watch" in verbs and not resource_type.unstructured:
        yield from _iter_watch_paths(resource_type, item, item_params)
    for sub in resource_type.subresources:
        yield f"{item}/{sub.name}", item_params, _build_subresource_routes(resource_type, sub)
        if sub.name == "proxy":
            operations = _build_subresource_routes(resource_type, sub, has_subpath=True)
            yield f"{item}/proxy/{{path}}", (*item_params, "path"), operations


def _iter_watch_paths(resource_type: ResourceType, item: str, item_params: tuple[str, ...]) -> Iterable[_Path]:
    """Yield the deprecated `/watch/` paths, which only built-in resources have."""
    base = build_path(resource_type).removesuffix(f"/{resource_type.plural}")
    yield item.replace(base, f"{base}/watch", 1), item_params, [_Route("get", "watch", resource_type)]
    watch_all = _Route("get", "watchlist", resource_type, all_namespaces=resource_type.namespaced)
    yield f"{base}/watch/{resource_type.plural}", (), [watch_all]
    if resource_type.namespaced:
        path = f"{base}/watch/namespaces/{{namespace}}/{resource_type.plural}"
        yield path, ("namespace",), [_Route("get", "watchlist", resource_type)]


def _build_subresource_routes(
    resource_type: ResourceType, sub: Subresource, *, has_subpath: bool = False
) -> list[_Route]:
    connect = sub.name in _CONNECT_SUBRESOURCES
    if sub.name == "proxy":
        return [
            _Route(method, "get", resource_type, sub, connect=True, has_subpath=has_subpath)
            for method in _PROXY_METHODS
        ]
    return [
        _Route(METHODS[verb], "get" if connect else verb, resource_type, sub, connect=connect) for verb in sub.verbs
    ]


def _returns_deleted_object(resource_type: ResourceType) -> bool:
    """Return whether upstream's OpenAPI declares that a delete returns the object rather than a Status."""
    strategy = resource_type.strategy
    return strategy is not None and strategy.returns_deleted_object and resource_type.kind not in _FINALIZED_KINDS


def _get_response_media_types(route: _Route) -> tuple[str, ...]:
    if route.connect:
        return ("*/*",)
    if route.sub is not None and route.sub.name == "log":
        return ("text/plain", *RESPONSE_MEDIA_TYPES)
    if route.resource_type.unstructured:
        return _CUSTOM_MEDIA_TYPES
    if route.is_watch or route.verb == "list":
        return (*RESPONSE_MEDIA_TYPES, f"{JSON}{STREAM}", f"{PROTOBUF}{STREAM}")
    return RESPONSE_MEDIA_TYPES


def _get_supported_patch_types(resource_type: ResourceType) -> tuple[str, ...]:
    return (*_PATCHES, _APPLY_PATCH) if resource_type.unstructured else (*_PATCHES, _STRATEGIC_PATCH, _APPLY_PATCH)


def _to_gvk(resource_type: ResourceType, sub: Subresource | None) -> JsonObject:
    if sub is None:
        return {"group": resource_type.group, "version": resource_type.version, "kind": resource_type.kind}
    return {
        "group": sub.group or resource_type.group,
        "version": sub.version or resource_type.version,
        "kind": sub.kind,
    }


def _get_schema_key(resource_type: ResourceType, sub: Subresource | None) -> str:
    """Return the definition key of an operation's body, falling back to that of the parent resource."""
    if sub is None or (sub.kind == resource_type.kind and not sub.group):
        return get_definition_key(resource_type)
    kind = _to_gvk(resource_type, sub)
    return find_definition_key(kind["group"], kind["version"], kind["kind"]) or get_definition_key(resource_type)


def _omit_empty_parameters(fields: JsonObject) -> JsonObject:
    return {name: value for name, value in fields.items() if value or name != "parameters"}
