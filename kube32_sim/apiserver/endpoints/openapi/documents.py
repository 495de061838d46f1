"""Build and cache the OpenAPI documents.

A document is built on first use and cached until its resource types or CRDs change. The hashes in the v3 index are
computed from these inputs, so serving the index builds no documents. Clusters of one process whose inputs are equal
share their documents.
"""

import hashlib
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping

import orjson

from kube32_sim.apimachinery import leniency
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.serializer.negotiation import JSON, RESPONSE_MEDIA_TYPES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import ContentCache
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.apiserver.endpoints.discovery import list_sorted_group_versions
from kube32_sim.apiserver.endpoints.openapi.custom import (
    GroupVersionKind,
    PublishedVersion,
    build_crd_definitions,
    build_schemaless_version,
    get_published_versions,
)
from kube32_sim.apiserver.endpoints.openapi.operations import (
    RESOURCE_LIST,
    OperationBuilder,
    convert_group_to_camel_case,
    format_tag,
)
from kube32_sim.apiserver.endpoints.openapi.protobuf import encode
from kube32_sim.apiserver.endpoints.openapi.schemas import (
    OpenAPIVersion,
    collect_definitions,
    find_references,
    has_definition,
)
from kube32_sim.version import GIT_VERSION

_INFO = {"title": "Kubernetes", "version": GIT_VERSION}
_CUSTOM_INFO = {"title": "Kubernetes CRD Swagger", "version": "v0.1.0"}
_META = "io.k8s.apimachinery.pkg.apis.meta.v1."
_GROUP = f"{_META}APIGroup"
_GROUPS = f"{_META}APIGroupList"
_VERSIONS = f"{_META}APIVersions"
_VERSION = "io.k8s.apimachinery.pkg.version.Info"
_SECURITY = {
    "BearerToken": {
        "description": "Bearer Token authentication",
        "type": "apiKey",
        "name": "authorization",
        "in": "header",
    }
}
_SHARED_BODIES = ContentCache(max_bytes=32 << 20)


CRDSource = Callable[[], Mapping[Hashable, Callable[[], JsonObject]]]
"""Returns a loader function for each stored CRD, under a key that changes whenever the CRD does.

It is called for every OpenAPI request, so it must be cheap.
"""


class DocumentCache:
    """Cache of encoded OpenAPI documents, keyed by `v2` or by a v3 name such as `apis/apps/v1`."""

    def __init__(self, table: ResourceTable, crds: CRDSource) -> None:
        self._live_table = self._table = table
        self._crds = crds
        self._table_version = -1
        self._revisions: dict[Hashable, dict[GroupVersionKind, PublishedVersion]] = {}
        self._custom: dict[GroupVersionKind, PublishedVersion] = {}
        self._sources: dict[str, bytes] = {}
        self._bodies: dict[str, bytes] = {}

    def __contains__(self, name: str) -> bool:
        return name in self._sources

    def refresh(self) -> None:
        """Invalidate outdated documents. Call this before reading from the cache."""
        self._table, stored = self._read_sources()
        if self._table_version == self._table.generation and self._revisions.keys() == stored.keys():
            return
        self._table_version = self._table.generation
        previous = self._revisions
        self._revisions = {
            key: previous[key] if key in previous else get_published_versions(load()) for key, load in stored.items()
        }
        self._custom = {
            kind: published for versions in self._revisions.values() for kind, published in versions.items()
        }
        sources = dict(self._iter_fingerprints())
        if sources != self._sources:
            unchanged = {name for name, source in sources.items() if self._sources.get(name) == source}
            self._bodies = {name: body for name, body in self._bodies.items() if name in unchanged}
            self._sources = sources

    @run_on_event_loop
    def _read_sources(self) -> tuple[ResourceTable, Mapping[Hashable, Callable[[], JsonObject]]]:
        return self._live_table.copy(), self._crds()

    def encode_index(self) -> bytes:
        """Return the index served at `/openapi/v3`."""
        paths = {
            name: {"serverRelativeURL": f"/openapi/v3/{name}?hash={self.compute_hash(name)}"}
            for name in sorted(self._sources)
        }
        return orjson.dumps({"paths": paths})

    def compute_hash(self, name: str) -> str:
        return hashlib.sha512(name.encode() + b"\0" + self._sources[name]).hexdigest().upper()

    def get_json(self, name: str) -> bytes:
        return self._get_body(name, lambda: orjson.dumps(self._build_v2() if name == "v2" else self._build_v3(name)))

    def get_v2_protobuf(self) -> bytes:
        """Return the v2 document encoded as protobuf."""
        return self._get_body("protobuf", lambda: encode(orjson.loads(self.get_json("v2"))))

    def compute_v2_etag(self) -> str:
        """Return the unquoted ETag of the v2 document."""
        return self._get_body("tag", lambda: hashlib.sha512(self.get_json("v2")).digest()).hex().upper()

    def _get_body(self, name: str, build: Callable[[], bytes]) -> bytes:
        if name not in self._bodies:
            # The v2 document, in each of its forms, depends on the inputs of all v3 documents.
            content = repr((name, self._sources.get(name, self._sources))).encode()
            self._bodies[name] = _SHARED_BODIES.get(content) or build()
            _SHARED_BODIES.add(content, self._bodies[name])
        return self._bodies[name]

    def _iter_fingerprints(self) -> Iterator[tuple[str, bytes]]:
        """Yield the name of each v3 document with a fingerprint of its inputs."""
        for name in ("version", "api", "apis"):
            yield name, GIT_VERSION.encode()
        for group in list_sorted_group_versions(self._table):
            if group and any(has_definition(resource_type) for resource_type in self._table.list_resource_types(group)):
                yield f"apis/{group}", group.encode()
        for group, version in self._list_group_versions():
            resource_types = self._table.list_resource_types(group, version)
            source = [
                (item.schema, item.plural, item.kind, item.namespaced, item.verbs, item.lenient)
                for item in resource_types
            ]
            subs = [
                (item.plural, sub.name, sub.verbs, sub.kind) for item in resource_types for sub in item.subresources
            ]
            custom = [published.hash for published in self._list_published_versions(group, version)]
            name = f"apis/{group}/{version}" if group else f"api/{version}"
            yield name, orjson.dumps([GIT_VERSION, source, subs, custom])

    def _list_group_versions(self) -> list[tuple[str, str]]:
        """Return every group version that is served or has a published CRD schema."""
        served = [
            (group, version)
            for group, versions in list_sorted_group_versions(self._table).items()
            for version in versions
        ]
        custom = sorted((published.group, published.version) for published in self._custom.values())
        return list(dict.fromkeys(served + custom))

    def _list_published_versions(self, group: str, version: str) -> list[PublishedVersion]:
        versions = {kind: published for kind, published in self._custom.items() if kind[:2] == (group, version)}
        for resource_type in self._table.list_resource_types(group, version):
            if not has_definition(resource_type):
                versions.setdefault(
                    (resource_type.group, resource_type.version, resource_type.kind),
                    build_schemaless_version(resource_type),
                )
        return [versions[kind] for kind in sorted(versions)]

    def _build_v3(self, name: str) -> JsonObject:
        prefix, _, rest = name.partition("/")
        group, _, version = rest.rpartition("/") if prefix == "apis" else ("", "", rest)
        if prefix == "apis" and rest and not group:
            group = version
            version = ""
        if not version:
            return self._build_discovery(name, group)
        resource_types = self._table.list_resource_types(group, version)
        custom = self._list_published_versions(group, version)
        paths = OperationBuilder(3, _map_to_list_keys(custom)).build_paths(resource_types)
        builtin = any(has_definition(resource_type) for resource_type in resource_types)
        if builtin:
            paths[f"/{name}/"] = _build_resource_list_path(3, group, version)
        info = _INFO if builtin else _CUSTOM_INFO
        return _build_document(
            3, dict(sorted(paths.items())), _collect_definitions(paths, custom, 3, resource_types), info
        )

    def _build_discovery(self, name: str, group: str) -> JsonObject:
        """Build the single-operation document for `/version`, `/api`, `/apis` or `/apis/GROUP`."""
        path, entry = _build_discovery_path(3, name, group)
        return _build_document(3, {path: entry}, _collect_definitions({path: entry}, (), 3))

    def _build_v2(self) -> JsonObject:
        resource_types = list(self._table)
        custom = [
            published
            for group, version in self._list_group_versions()
            for published in self._list_published_versions(group, version)
        ]
        paths = OperationBuilder(2, _map_to_list_keys(custom)).build_paths(resource_types)
        for name in (name for name in self._sources if name.count("/") < 2 and not name.startswith("api/")):
            path, entry = _build_discovery_path(2, name, name.partition("/")[2])
            paths[path] = entry
        for group, version in dict.fromkeys(
            (item.group, item.version) for item in resource_types if has_definition(item)
        ):
            path = f"/apis/{group}/{version}/" if group else f"/api/{version}/"
            paths[path] = _build_resource_list_path(2, group, version)
        return _build_document(2, dict(sorted(paths.items())), _collect_definitions(paths, custom, 2, resource_types))


def _collect_definitions(
    paths: JsonObject,
    custom: Iterable[PublishedVersion],
    openapi_version: OpenAPIVersion,
    resource_types: Iterable[ResourceType] = (),
) -> dict[str, JsonObject]:
    """Collect the definitions that `paths` refers to and those of all the given custom types."""
    crd_definitions = {
        key: schema for published in custom for key, schema in build_crd_definitions(published, openapi_version).items()
    }
    definitions = collect_definitions([*crd_definitions, *find_references(paths)], openapi_version, crd_definitions)
    if leniency.VOLUME_SCHEMA_KEY in definitions and any(resource_type.lenient for resource_type in resource_types):
        definitions[leniency.VOLUME_SCHEMA_KEY] = leniency.with_sd_volume_source(
            definitions[leniency.VOLUME_SCHEMA_KEY]
        )
    return definitions


def _map_to_list_keys(custom: Iterable[PublishedVersion]) -> dict[str, str]:
    return {published.key: published.list_key for published in custom}


def _build_discovery_path(openapi_version: OpenAPIVersion, name: str, group: str) -> tuple[str, JsonObject]:
    """Return the path and path item of `/version`, `/api`, `/apis` or `/apis/GROUP`."""
    operations = OperationBuilder(openapi_version)
    args: tuple[str, str, str, str, tuple[str, ...]]
    if name == "version":
        args = ("getCodeVersion", name, "get the version of the server", _VERSION, (JSON,))
    elif name == "api":
        args = ("getCoreAPIVersions", "core", "get available API versions", _VERSIONS, RESPONSE_MEDIA_TYPES)
    elif name == "apis":
        args = ("getAPIVersions", name, "get available API versions", _GROUPS, RESPONSE_MEDIA_TYPES)
    else:
        operation = f"get{convert_group_to_camel_case(group)}APIGroup"
        args = (operation, format_tag(group), "get information of a group", _GROUP, RESPONSE_MEDIA_TYPES)
    return f"/{name}/", operations.build_get_path(*args)


def _build_resource_list_path(openapi_version: OpenAPIVersion, group: str, version: str) -> JsonObject:
    group_version = f"{convert_group_to_camel_case(group)}{version[:1].upper()}{version[1:]}"
    description = "get available resources"
    return OperationBuilder(openapi_version).build_get_path(
        f"get{group_version}APIResources", format_tag(group, version), description, RESOURCE_LIST, RESPONSE_MEDIA_TYPES
    )


def _build_document(
    openapi_version: OpenAPIVersion, paths: JsonObject, schemas: JsonObject, info: JsonObject = _INFO
) -> JsonObject:
    if openapi_version == 3:
        components: JsonObject = {"schemas": schemas, "securitySchemes": _SECURITY}
        return {"openapi": "3.0.0", "info": info, "paths": paths, "components": components}
    security = {"securityDefinitions": _SECURITY, "security": [{"BearerToken": []}]}
    return {"swagger": "2.0", "info": info, "paths": paths, "definitions": schemas, **security}
