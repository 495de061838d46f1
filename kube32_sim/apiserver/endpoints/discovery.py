"""Build the legacy and aggregated discovery documents from the resource table, and the `/version` response."""

import base64
import hashlib
import platform
from collections.abc import Collection, Iterable
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.errors import path_not_found
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType, Subresource, compute_version_rank
from kube32_sim.apimachinery.serializer.negotiation import NegotiatedFormat
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import GROUP_ORDER
from kube32_sim.version import GIT_VERSION, KUBERNETES_MINOR

READ_VERBS = ("get", "list", "watch")


def build_version_info(kube32_release: str | None = None) -> JsonObject:
    """Build the response to `GET /version`. Clients can tell from `kube32Version` which release's rules apply."""
    machine = platform.machine().lower()  # Windows reports "AMD64" or "ARM64".
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    return {
        "major": "1",
        "minor": str(KUBERNETES_MINOR),
        "emulationMajor": "1",
        "emulationMinor": str(KUBERNETES_MINOR),
        "minCompatibilityMajor": "1",
        "minCompatibilityMinor": str(KUBERNETES_MINOR - 1),
        "gitVersion": GIT_VERSION,
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": f"python{platform.python_version()}",
        "compiler": "gc",
        "platform": f"{platform.system().lower()}/{machine}",
        **({"kube32Version": kube32_release} if kube32_release else {}),
    }


def list_sorted_group_versions(table: ResourceTable) -> dict[str, list[str]]:
    """Map each API group to its versions, with the preferred version first.

    The built-in groups come first, in priority order. The other groups follow in alphabetical order.
    """
    groups = table.get_versions_by_group()
    builtin = [group for group in GROUP_ORDER if group in groups]
    others = sorted(group for group in groups if group not in GROUP_ORDER)
    ordered = {group: groups[group] for group in builtin}
    ordered.update((group, sorted(groups[group], key=compute_version_rank)) for group in others)
    return ordered


def build_api_versions(address: str) -> JsonObject:
    """Build the APIVersions document for `/api`."""
    return {
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}],
    }


def _build_group(group: str, versions: list[str]) -> JsonObject:
    entries = [{"groupVersion": f"{group}/{version}", "version": version} for version in versions]
    return {"name": group, "versions": entries, "preferredVersion": entries[0]}


def build_group_list(table: ResourceTable) -> JsonObject:
    """Build the APIGroupList for `/apis`."""
    groups = [_build_group(group, versions) for group, versions in list_sorted_group_versions(table).items() if group]
    return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}


def build_api_group(table: ResourceTable, group: str) -> JsonObject:
    """Build the APIGroup for `/apis/GROUP`, or raise a 404 ApiError."""
    versions = list_sorted_group_versions(table).get(group)
    if not versions:
        raise path_not_found()
    return {"kind": "APIGroup", "apiVersion": "v1", **_build_group(group, versions)}


def _list_sorted_types(table: ResourceTable, group: str, version: str) -> list[ResourceType]:
    return sorted(table.list_resource_types(group, version), key=lambda resource_type: resource_type.plural)


GroupResources = Collection[tuple[str, str]]


def _get_allowed_verbs(resource_type: ResourceType, read_only: GroupResources) -> tuple[str, ...]:
    verbs = resource_type.verbs
    return tuple(verb for verb in verbs if verb in READ_VERBS) if resource_type.group_resource in read_only else verbs


def compute_storage_version_hash(resource_type: ResourceType) -> str:
    """Return the storageVersionHash of a resource type, which must be given in its storage version."""
    gvk = f"{resource_type.group}/{resource_type.version}/{resource_type.kind}".encode()
    return base64.b64encode(hashlib.sha256(gvk).digest()[:8]).decode()


def build_resource_list(table: ResourceTable, group: str, version: str, read_only: GroupResources = ()) -> JsonObject:
    """Build the APIResourceList of a group version. Resources in `read_only` list only their read verbs."""
    resource_types = _list_sorted_types(table, group, version)
    if not resource_types:
        raise path_not_found()
    resources = []
    for resource_type in resource_types:
        entry = _build_resource(resource_type, read_only)
        if resource_type.is_stored and "watch" in resource_type.verbs:
            entry["storageVersionHash"] = compute_storage_version_hash(
                table.get_by_group_resource(resource_type.group_resource)
            )
        resources.append(entry)
        resources.extend(_build_subresource(resource_type, sub) for sub in resource_type.subresources)
    api_version = {"apiVersion": "v1"} if group else {}
    return {
        "kind": "APIResourceList",
        **api_version,
        "groupVersion": resource_types[0].api_version,
        "resources": resources,
    }


def _build_resource(resource_type: ResourceType, read_only: GroupResources) -> JsonObject:
    entry: JsonObject = {
        "name": resource_type.plural,
        "singularName": resource_type.singular,
        "namespaced": resource_type.namespaced,
        "kind": resource_type.kind,
        "verbs": _get_allowed_verbs(resource_type, read_only),
    }
    return {**entry, **_build_aliases(resource_type)}


def _build_aliases(resource_type: ResourceType) -> JsonObject:
    names: JsonObject = {}
    if resource_type.short_names:
        names["shortNames"] = resource_type.short_names
    if resource_type.categories:
        names["categories"] = resource_type.categories
    return names


def _build_subresource(resource_type: ResourceType, sub: Subresource) -> JsonObject:
    group_version = {"group": sub.group, "version": sub.version} if sub.group else {}
    return {
        "name": f"{resource_type.plural}/{sub.name}",
        "singularName": "",
        "namespaced": resource_type.namespaced,
        **group_version,
        "kind": sub.kind,
        "verbs": sub.verbs,
    }


def build_aggregated_discovery(table: ResourceTable, *, core: bool, read_only: GroupResources = ()) -> JsonObject:
    """Build the aggregated discovery document for `/api` (if `core` is true) or `/apis`."""
    items = [
        {
            "metadata": {"name": group} if group else {},
            "versions": [
                {
                    "version": name,
                    "resources": [
                        _build_aggregated_resource(resource_type, read_only)
                        for resource_type in _list_sorted_types(table, group, name)
                    ],
                    "freshness": "Current",
                }
                for name in versions
            ],
        }
        for group, versions in list_sorted_group_versions(table).items()
        if core == (not group)
    ]
    return {"kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2", "metadata": {}, "items": items}


def _build_response_kind(resource_type: ResourceType, kind: str, group: str, version: str) -> JsonObject:
    """Build the `responseKind` field of an aggregated discovery entry.

    If `group` is empty, a custom resource reports its own group and version. As in upstream, a built-in resource leaves
    them empty.
    """
    if resource_type.unstructured and not group:
        group = resource_type.group
        version = resource_type.version
    return {"group": group, "version": version, "kind": kind}


def _build_aggregated_resource(resource_type: ResourceType, read_only: GroupResources) -> JsonObject:
    entry: JsonObject = {
        "resource": resource_type.plural,
        "responseKind": _build_response_kind(resource_type, resource_type.kind, "", ""),
        "scope": "Namespaced" if resource_type.namespaced else "Cluster",
        "singularResource": resource_type.singular,
        "verbs": _get_allowed_verbs(resource_type, read_only),
        **_build_aliases(resource_type),
    }
    if resource_type.subresources:
        entry["subresources"] = [
            {
                "subresource": sub.name,
                "responseKind": _build_response_kind(resource_type, sub.kind, sub.group, sub.version),
                "verbs": sub.verbs,
            }
            for sub in resource_type.subresources
        ]
    return entry


def build_root_paths(table: ResourceTable, extra_paths: Iterable[str]) -> JsonObject:
    """Build the path index served at `/` from the API groups and `extra_paths`."""
    paths = ["/apis/", *extra_paths]
    for group, versions in list_sorted_group_versions(table).items():
        base = f"/apis/{group}" if group else "/api"
        paths += [base, *(f"{base}/{version}" for version in versions)]
    return {"paths": sorted({"/apis", *paths})}


class EncodedDocument(NamedTuple):
    """An encoded response body and its quoted ETag."""

    body: bytes
    etag: str


def encode(document: JsonObject) -> EncodedDocument:
    body = orjson.dumps(document)
    return EncodedDocument(body, f'"{hashlib.sha512(body).hexdigest().upper()}"')


class DiscoveryHandler:
    """Handler for discovery requests. It caches encoded documents until the resource table changes.

    Args:
        address: The `host:port` advertised by `/api`. It can be set later, once the port is known.
        read_only: Group-resources that are computed and cannot be written.
    """

    def __init__(self, table: ResourceTable, address: str = "", read_only: GroupResources = ()) -> None:
        self._table = table
        self._read_only = read_only
        self._documents: dict[tuple[str, str, str, str], EncodedDocument] = table.create_cache()
        self.address = address

    def handle(self, info: RequestInfo, accepted: NegotiatedFormat) -> EncodedDocument:
        """Return the JSON document for a discovery path, or raise a 404 ApiError."""
        key = (info.prefix, info.group, info.version, accepted.version if accepted.form == "discovery" else "")
        document = self._documents.get(key)
        if document is None:
            document = self._documents[key] = encode(self._build_document(*key))
        return document

    def _build_document(self, prefix: str, group: str, version: str, aggregated_version: str) -> JsonObject:
        if aggregated_version and not group and not version:
            core = prefix == "api"
            return build_aggregated_discovery(self._table, core=core, read_only=self._read_only)
        if version:
            return build_resource_list(self._table, group, version, self._read_only)
        if group:
            return build_api_group(self._table, group)
        return build_api_versions(self.address) if prefix == "api" else build_group_list(self._table)
