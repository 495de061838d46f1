"""Build the paths, operations and parameters of an OpenAPI document.

Operations carry what clients look for: `x-kubernetes-action`, `x-kubernetes-group-version-kind` and the query
parameters (kubectl asks the document whether a type knows `fieldValidation` and `dryRun`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.apimachinery.paths import build_path
from kube32_sim.apimachinery.resources import ResourceType, Subresource
from kube32_sim.apimachinery.schema import key_for
from kube32_sim.apimachinery.serializer.negotiation import JSON, PROTOBUF, STREAM, YAML
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints.openapi.schemas import REF_PREFIX, OpenAPIVersion, definition_key, list_key

METHODS = {"get": "get", "create": "post", "update": "put", "patch": "patch", "delete": "delete"}
"""Verb -> HTTP method, of objects and subresources."""

_OPERATION_VERBS = {"get": "read", "update": "replace"}


def camel_case_group(group: str) -> str:
    """A group in operation ids: `rbac.authorization.k8s.io` -> RbacAuthorization, "" -> Core."""
    base = group.removesuffix(".k8s.io") or "core"
    return "".join(upper_first(part) for part in re.split(r"[.-]", base))


def upper_first(word: str) -> str:
    return word[:1].upper() + word[1:]


def format_tag(group: str, version: str = "") -> str:
    """`rbacAuthorization_v1`, `core_v1`; without a version `rbacAuthorization`."""
    base = camel_case_group(group)
    base = f"{base[:1].lower()}{base[1:]}"
    return f"{base}_{version}" if version else base


def describe(resource_type: ResourceType, verb: str, sub: Subresource | None, *, connect: str = "") -> str:
    """What an operation does; connect: the HTTP method of one that is handed on."""
    kind = resource_type.kind
    if connect:
        return f"connect {connect.upper()} requests to {sub.name if sub else ''} of {kind}"
    if verb in ("watch", "watchlist"):
        what = f"an object of kind {kind}" if verb == "watch" else f"a list of {kind}"
        return f"watch changes to {what}; deprecated: list with the parameter 'watch' instead"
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


def operation_id(
    resource_type: ResourceType,
    verb: str,
    sub: Subresource | None = None,
    *,
    everywhere: bool = False,
    connect: str = "",
    rest: bool = False,
) -> str:
    """Unique in all documents.  connect: as of `describe`.  rest: the path goes on after the subresource."""
    group = f"{camel_case_group(resource_type.group)}{upper_first(resource_type.version)}"
    scope = "Namespaced" if resource_type.namespaced and not everywhere else ""
    suffix = upper_first(sub.name) if sub else ""
    if connect:
        return f"connect{group}{upper_first(connect)}{scope}{resource_type.kind}{suffix}{'WithPath' if rest else ''}"
    if verb == "watchlist":
        return f"watch{group}{scope}{resource_type.kind}List{'ForAllNamespaces' if everywhere else ''}"
    if everywhere:
        return f"list{group}{resource_type.kind}ForAllNamespaces"
    if verb == "deletecollection":
        return f"delete{group}Collection{scope}{resource_type.kind}"
    return f"{_OPERATION_VERBS.get(verb, verb)}{group}{scope}{resource_type.kind}{suffix}"


# The query and path parameters of operations. Which operation takes which is kubectl's business too: it asks the
# documents whether a type knows `fieldValidation` and `dryRun` before it sends them.


class Parameter(NamedTuple):
    """location: `query` or `path`.  kind: `string`, `boolean` or `integer`."""

    name: str
    kind: str
    description: str
    location: str = "query"


def _build_query_parameters(*described: tuple[str, str, str]) -> tuple[Parameter, ...]:
    return tuple(Parameter(*each) for each in described)


PRETTY = Parameter("pretty", "string", "Defaults to 'false'; if 'true', the output is indented for people.")
_DRY_RUN = Parameter("dryRun", "string", "When present, nothing is persisted; the only value is All.")
_WRITE_PARAMETERS = (
    _DRY_RUN,
    *_build_query_parameters(
        ("fieldManager", "string", "The name of the actor that makes the change."),
        ("fieldValidation", "string", "What to do about unknown and duplicate fields: Ignore, Warn or Strict."),
    ),
)
_COLLECTION_PARAMETERS = _build_query_parameters(
    ("continue", "string", "The token of the page before, to go on from."),
    ("fieldSelector", "string", "Restrict the list by fields."),
    ("labelSelector", "string", "Restrict the list by labels."),
    ("limit", "integer", "The most items of one answer."),
    ("resourceVersion", "string", "Which version of the data may be served."),
    ("resourceVersionMatch", "string", "How resourceVersion is applied."),
    ("sendInitialEvents", "boolean", "Begin a watch with what there is."),
    ("timeoutSeconds", "integer", "End the call after this time."),
)
_BOOKMARKS = Parameter("allowWatchBookmarks", "boolean", "Ask for BOOKMARK events in a watch.")
_WATCH = Parameter("watch", "boolean", "Watch for changes instead of listing.")
_LIST_PARAMETERS = (_BOOKMARKS, *_COLLECTION_PARAMETERS, _WATCH)
_DELETE_PARAMETERS = (
    _DRY_RUN,
    *_build_query_parameters(
        ("gracePeriodSeconds", "integer", "The time before the object is deleted."),
        ("orphanDependents", "boolean", "Deprecated: use propagationPolicy."),
        ("propagationPolicy", "string", "What happens to dependents: Orphan, Background or Foreground."),
    ),
)
_FORCE = Parameter("force", "boolean", "Take over fields that others manage (apply only).")
_BY_VERB: dict[str, tuple[Parameter, ...]] = {
    "get": (),
    "list": _LIST_PARAMETERS,
    "watch": _LIST_PARAMETERS,
    "watchlist": _LIST_PARAMETERS,
    "create": _WRITE_PARAMETERS,
    "update": _WRITE_PARAMETERS,
    "patch": (*_WRITE_PARAMETERS, _FORCE),
    "delete": _DELETE_PARAMETERS,
    "deletecollection": (*_DELETE_PARAMETERS, *_COLLECTION_PARAMETERS),
}

_CONTAINER = ("container", "string", "Which container, where the pod has several.")
_STREAM_PARAMETERS = (
    ("stderr", "boolean", "Pass on what the process writes to standard error."),
    ("stdin", "boolean", "Pass on standard input to the process."),
    ("stdout", "boolean", "Pass on what the process writes to standard output."),
    ("tty", "boolean", "Give the process a terminal."),
)
_BY_SUBRESOURCE: dict[str, tuple[Parameter, ...]] = {
    "log": _build_query_parameters(
        _CONTAINER,
        ("follow", "boolean", "Go on with what is written from now on."),
        ("insecureSkipTLSVerifyBackend", "boolean", "Take any certificate of the kubelet for good."),
        ("limitBytes", "integer", "End after so many bytes."),
        ("previous", "boolean", "Of the container that ran before this one."),
        ("sinceSeconds", "integer", "Only what is not older than so many seconds."),
        ("stream", "string", "All, Stdout or Stderr."),
        ("tailLines", "integer", "Only the last so many lines."),
        ("timestamps", "boolean", "Begin every line with its time."),
    ),
    "exec": _build_query_parameters(
        ("command", "string", "What to run, and its arguments; not through a shell."), _CONTAINER, *_STREAM_PARAMETERS
    ),
    "attach": _build_query_parameters(_CONTAINER, *_STREAM_PARAMETERS),
    "portforward": _build_query_parameters(("ports", "integer", "The ports to forward.")),
    "proxy": _build_query_parameters(("path", "string", "The path, query included, for the proxied request.")),
}

_PATH_DESCRIPTIONS = {
    "name": "name of the {kind}",
    "namespace": "object name and auth scope, such as for teams and projects",
    "path": "path to the resource",
}


def get_query_parameters(verb: str, sub: Subresource | None, *, connect: bool) -> tuple[Parameter, ...]:
    """The query parameters of one operation, by name but for those that upstream puts last."""
    own = _BY_SUBRESOURCE.get(sub.name, ()) if sub is not None else ()
    return own if connect else (*own, *_BY_VERB[verb], PRETTY)


def get_path_parameters(kind: str, names: Iterable[str]) -> tuple[Parameter, ...]:
    """The parameters that stand in a path itself: `name`, `namespace`, `path`."""
    return tuple(Parameter(name, "string", _PATH_DESCRIPTIONS[name].format(kind=kind), "path") for name in names)


def find_common_parameters(operations: Sequence[Sequence[Parameter]]) -> tuple[Parameter, ...]:
    """Parameters that all operations of a path take: they are said once, for the path, by name."""
    first, *others = operations
    shared = [each for each in first if all(each in other for other in others)]
    return tuple(sorted(shared, key=lambda each: each.name))


STATUS = "io.k8s.apimachinery.pkg.apis.meta.v1.Status"
PATCH = "io.k8s.apimachinery.pkg.apis.meta.v1.Patch"
DELETE_OPTIONS = "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"
WATCH_EVENT = "io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent"
RESOURCE_LIST = "io.k8s.apimachinery.pkg.apis.meta.v1.APIResourceList"

RESPONSE_MEDIA_TYPES = (JSON, YAML, PROTOBUF)
_CUSTOM_MEDIA_TYPES = (JSON, YAML)
_PATCHES = ("application/json-patch+json", "application/merge-patch+json")
_STRATEGIC = "application/strategic-merge-patch+json"
_APPLY = "application/apply-patch+yaml"
_CONNECT_SUBRESOURCES = frozenset(("exec", "attach", "portforward", "proxy"))
_PROXY_METHODS = ("delete", "get", "head", "options", "patch", "post", "put")
_CODES = {
    "create": ("200", "201", "202"),
    "update": ("200", "201"),
    "patch": ("200", "201"),
    "delete": ("200", "202"),
}
_STATUS_DESCRIPTIONS = {"200": "OK", "201": "Created", "202": "Accepted", "401": "Unauthorized"}
_FINALIZED_KINDS = ("CustomResourceDefinition", "Namespace")
_ACTIONS = {"create": "post", "update": "put"}


@dataclass(frozen=True, slots=True)
class _Op:
    """One operation before it is written down: `method` on a path of `resource_type`.  connect: it is handed on as it
    is."""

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
    def query(self) -> tuple[Parameter, ...]:
        return get_query_parameters(self.verb, self.sub, connect=self.connect)


class OperationBuilder:
    """Makes the operations of one flavour of document.

    list_keys: definition of a custom type -> that of its list, which may have any name.
    """

    def __init__(self, flavour: OpenAPIVersion, list_keys: Mapping[str, str] | None = None) -> None:
        self.openapi_version = flavour
        self._list_keys = list_keys or {}

    def paths(self, rows: Iterable[ResourceType]) -> dict[str, JsonObject]:
        """All paths of these rows, by path."""
        found: dict[str, JsonObject] = {}
        for resource_type in rows:
            for path, names, operations in _iter_paths(resource_type):
                if operations:
                    found[path] = self._build_path_item(get_path_parameters(resource_type.kind, names), operations)
        return dict(sorted(found.items()))

    def build_get_path(
        self, operation: str, tag: str, description: str, key: str, produced: Sequence[str]
    ) -> JsonObject:
        """A path with one GET that takes nothing."""
        answered = self._responses(("200",), self._ref(key), produced)
        found = {"description": description, "operationId": operation, "tags": [tag], "responses": answered}
        if self.openapi_version == 2:
            found |= {"consumes": list(produced), "produces": list(produced), "schemes": ["https"]}
        return {"get": found}

    def _build_path_item(self, in_path: tuple[Parameter, ...], operations: Sequence[_Op]) -> JsonObject:
        shared = find_common_parameters([op.query for op in operations])
        entry: JsonObject = {op.method: self._operation(op, shared) for op in operations}
        of_all = sorted((*in_path, *shared), key=lambda each: each.name)
        return {**entry, "parameters": [self._parameter(each) for each in of_all]}

    def _parameter(self, parameter: Parameter) -> JsonObject:
        made: JsonObject = {
            "name": parameter.name,
            "in": parameter.location,
            "description": parameter.description,
            **({"required": True} if parameter.location == "path" else {}),
        }
        kind: JsonObject = {"type": parameter.kind, "uniqueItems": True}
        return {**made, "schema": kind} if self.openapi_version == 3 else {**made, **kind}

    def _operation(self, op: _Op, shared: Sequence[Parameter]) -> JsonObject:
        method = op.method if op.connect else ""
        answered = self._answer(op)
        query = sorted((each for each in op.query if each not in shared), key=lambda each: each.name)
        operation: JsonObject = {
            "description": describe(op.resource_type, op.verb, op.sub, connect=method),
            "operationId": operation_id(
                op.resource_type, op.verb, op.sub, everywhere=op.all_namespaces, connect=method, rest=op.has_subpath
            ),
            "parameters": [self._parameter(each) for each in query],
            "responses": self._responses(_CODES.get(op.verb, ("200",)), answered, _response_media_types(op)),
            "tags": [format_tag(op.resource_type.group, op.resource_type.version)],
            "x-kubernetes-action": "connect" if op.connect else _ACTIONS.get(op.verb, op.verb),
            "x-kubernetes-group-version-kind": _to_gvk(op.resource_type, op.sub),
        }
        self._add_body(operation, op)
        return operation

    def _add_body(self, operation: JsonObject, op: _Op) -> None:
        """What the operation takes, and in version 2 in which forms it takes and gives it."""
        taken = self._taken(op)
        takes = _patch_types(op.resource_type) if op.verb == "patch" and not op.connect else ("*/*",)
        required = op.verb not in ("delete", "deletecollection")
        if self.openapi_version == 3:
            if taken is not None:
                body: JsonObject = {"content": {media: {"schema": taken} for media in takes}}
                operation["requestBody"] = {**body, "required": True} if required else body
            return
        operation |= {"consumes": list(takes), "produces": list(_response_media_types(op)), "schemes": ["https"]}
        if taken is not None:
            body = {"name": "body", "in": "body", "schema": taken}
            operation["parameters"].insert(0, {**body, "required": True} if required else body)

    def _taken(self, op: _Op) -> JsonObject | None:
        if op.connect or op.is_watch:
            return None
        if op.verb in ("create", "update"):
            return self._ref(_schema_key(op.resource_type, op.sub))
        key = {"patch": PATCH, "delete": DELETE_OPTIONS, "deletecollection": DELETE_OPTIONS}.get(op.verb)
        return None if key is None else self._ref(key)

    def _answer(self, op: _Op) -> JsonObject:
        if op.connect or (op.sub is not None and op.sub.name == "log"):
            return {"type": "string"}
        if op.is_watch:
            return self._ref(WATCH_EVENT)
        if op.verb == "list":
            return self._ref(self._list_keys.get(definition_key(op.resource_type)) or list_key(op.resource_type))
        if op.verb == "deletecollection" or (op.verb == "delete" and not _returns_deleted(op.resource_type)):
            return self._ref(STATUS)
        return self._ref(_schema_key(op.resource_type, op.sub))

    def _responses(self, codes: Iterable[str], answered: JsonObject, produced: Sequence[str]) -> JsonObject:
        if self.openapi_version == 3:
            told: JsonObject = {"content": {media: {"schema": answered} for media in produced}}
        else:
            told = {"schema": answered}
        found = {code: {"description": _STATUS_DESCRIPTIONS[code], **told} for code in codes}
        return {**found, "401": {"description": _STATUS_DESCRIPTIONS["401"]}}

    def _ref(self, key: str) -> JsonObject:
        return {"$ref": REF_PREFIX[self.openapi_version] + key}


_Path = tuple[str, tuple[str, ...], list[_Op]]
"""A path, the names of the parameters in it, its operations."""


def _iter_paths(resource_type: ResourceType) -> Iterable[_Path]:
    scope = ("namespace",) if resource_type.namespaced else ()
    namespace = "{namespace}" if resource_type.namespaced else ""
    item, named = build_path(resource_type, namespace, "{name}"), ("name", *scope)
    lists = (("list", "get"), ("create", "post"), ("deletecollection", "delete"))
    yield (
        build_path(resource_type, namespace),
        scope,
        [_Op(method, verb, resource_type) for verb, method in lists if verb in resource_type.verbs],
    )
    objects = ("get", "update", "patch", "delete")
    yield item, named, [_Op(METHODS[verb], verb, resource_type) for verb in objects if verb in resource_type.verbs]
    if resource_type.namespaced and "list" in resource_type.verbs:
        yield build_path(resource_type), (), [_Op("get", "list", resource_type, all_namespaces=True)]
    if "watch" in resource_type.verbs and not _is_custom(resource_type):
        yield from _iter_watch_paths(resource_type, item, named)
    for sub in resource_type.subresources:
        yield f"{item}/{sub.name}", named, _subresource_operations(resource_type, sub)
        if sub.name == "proxy":
            yield f"{item}/proxy/{{path}}", (*named, "path"), _subresource_operations(resource_type, sub, rest=True)


def _iter_watch_paths(resource_type: ResourceType, item: str, named: tuple[str, ...]) -> Iterable[_Path]:
    """The deprecated paths under /watch/, which custom resources do not have."""
    base = build_path(resource_type).removesuffix(f"/{resource_type.plural}")
    yield item.replace(base, f"{base}/watch", 1), named, [_Op("get", "watch", resource_type)]
    yield (
        f"{base}/watch/{resource_type.plural}",
        (),
        [_Op("get", "watchlist", resource_type, all_namespaces=resource_type.namespaced)],
    )
    if resource_type.namespaced:
        one = f"{base}/watch/namespaces/{{namespace}}/{resource_type.plural}"
        yield one, ("namespace",), [_Op("get", "watchlist", resource_type)]


def _subresource_operations(resource_type: ResourceType, sub: Subresource, *, rest: bool = False) -> list[_Op]:
    connect = sub.name in _CONNECT_SUBRESOURCES
    if sub.name == "proxy":
        return [_Op(method, "get", resource_type, sub, connect=True, has_subpath=rest) for method in _PROXY_METHODS]
    return [_Op(METHODS[verb], "get" if connect else verb, resource_type, sub, connect=connect) for verb in sub.verbs]


def _is_custom(resource_type: ResourceType) -> bool:
    return resource_type.names_in_list


def _returns_deleted(resource_type: ResourceType) -> bool:
    """What upstream's documents say, which know nothing of answers with an object that waits for finalizers."""
    return (
        resource_type.strategy is not None
        and resource_type.strategy.returns_deleted
        and resource_type.kind not in _FINALIZED_KINDS
    )


def _response_media_types(op: _Op) -> tuple[str, ...]:
    if op.connect:
        return ("*/*",)
    if op.sub is not None and op.sub.name == "log":
        return ("text/plain", *RESPONSE_MEDIA_TYPES)
    if _is_custom(op.resource_type):
        return _CUSTOM_MEDIA_TYPES
    if op.is_watch or op.verb == "list":
        return (*RESPONSE_MEDIA_TYPES, f"{JSON}{STREAM}", f"{PROTOBUF}{STREAM}")
    return RESPONSE_MEDIA_TYPES


def _patch_types(resource_type: ResourceType) -> tuple[str, ...]:
    return (*_PATCHES, _APPLY) if _is_custom(resource_type) else (*_PATCHES, _STRATEGIC, _APPLY)


def _to_gvk(resource_type: ResourceType, sub: Subresource | None) -> JsonObject:
    if sub is None:
        return {"group": resource_type.group, "version": resource_type.version, "kind": resource_type.kind}
    return {
        "group": sub.group or resource_type.group,
        "version": sub.version or resource_type.version,
        "kind": sub.kind,
    }


def _schema_key(resource_type: ResourceType, sub: Subresource | None) -> str:
    """The definition of what is written and read; options that are only query parameters have none."""
    if sub is None or (sub.kind == resource_type.kind and not sub.group):
        return definition_key(resource_type)
    kind = _to_gvk(resource_type, sub)
    return key_for(kind["group"], kind["version"], kind["kind"]) or definition_key(resource_type)
