"""Discovery: what the server serves, computed from the rows of the table.

The classic documents (`/api`, `/api/v1`, `/apis`, `/apis/GROUP`, `/apis/GROUP/VERSION`), the aggregated ones that
current clients ask `/api` and `/apis` for, and `/version`.  Encoded once, until the table changes.  Which form a client
wants is `apimachinery.serializer.negotiation.negotiate_discovery`'s decision; schemas are
`apiserver.endpoints.openapi`'s subject.
"""

from __future__ import annotations

import base64
import hashlib
import platform
from collections.abc import Collection, Iterable
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.errors import method_not_allowed, path_not_found
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType, Subresource, version_rank
from kube32_sim.apimachinery.serializer.negotiation import NegotiatedFormat
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import GROUP_ORDER
from kube32_sim.version import GIT_VERSION

READ_VERBS = ("get", "list", "watch")


def build_version_info() -> JsonObject:
    """The answer to `GET /version`."""
    minor = GIT_VERSION.split(".")[1]
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return {
        "major": "1",
        "minor": minor,
        "emulationMajor": "1",
        "emulationMinor": minor,
        "minCompatibilityMajor": "1",
        "minCompatibilityMinor": str(int(minor) - 1),
        "gitVersion": GIT_VERSION,
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": f"python{platform.python_version()}",
        "compiler": "gc",
        "platform": f"{platform.system().lower()}/{machine}",
    }


def groups_in_order(table: ResourceTable) -> dict[str, list[str]]:
    """Group -> versions, preferred first; built-in groups by priority, others by name after them."""
    groups = table.groups()
    builtin = [group for group in GROUP_ORDER if group in groups]
    others = sorted(group for group in groups if group not in GROUP_ORDER)
    ordered = {group: groups[group] for group in builtin}
    ordered.update((group, sorted(groups[group], key=version_rank)) for group in others)
    return ordered


def build_api_versions(address: str) -> JsonObject:
    """`/api`."""
    return {
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}],
    }


def _build_group_version(group: str, version: str) -> JsonObject:
    return {"groupVersion": f"{group}/{version}", "version": version}


def _build_group(group: str, versions: list[str]) -> JsonObject:
    entries = [_build_group_version(group, version) for version in versions]
    return {"name": group, "versions": entries, "preferredVersion": entries[0]}


def build_group_list(table: ResourceTable) -> JsonObject:
    """`/apis`."""
    groups = [_build_group(group, versions) for group, versions in groups_in_order(table).items() if group]
    return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}


def build_api_group(table: ResourceTable, group: str) -> JsonObject:
    """`/apis/GROUP`."""
    versions = groups_in_order(table).get(group)
    if not versions:
        raise path_not_found()
    return {"kind": "APIGroup", "apiVersion": "v1", **_build_group(group, versions)}


def _sorted_types(table: ResourceTable, group: str, version: str) -> list[ResourceType]:
    return sorted(table.resource_types(group, version), key=lambda resource_type: resource_type.plural)


GroupResources = Collection[tuple[str, str]]


def _allowed_verbs(resource_type: ResourceType, read_only: GroupResources) -> tuple[str, ...]:
    return (
        tuple(verb for verb in resource_type.verbs if verb in READ_VERBS)
        if resource_type.group_resource in read_only
        else resource_type.verbs
    )


def storage_version_hash(resource_type: ResourceType) -> str:
    """Tells clients which type objects are stored as; row: that type's own (`ResourceTable.by_group_resource`)."""
    named = f"{resource_type.group}/{resource_type.version}/{resource_type.kind}".encode()
    return base64.b64encode(hashlib.sha256(named).digest()[:8]).decode()


def build_resource_list(table: ResourceTable, group: str, version: str, read_only: GroupResources = ()) -> JsonObject:
    """`/api/v1` and `/apis/GROUP/VERSION`; read_only: storages of types that nobody may write."""
    rows = _sorted_types(table, group, version)
    if not rows:
        raise path_not_found()
    resources = []
    for resource_type in rows:
        entry = _build_resource(resource_type, read_only)
        if resource_type.stored and "watch" in resource_type.verbs:
            entry["storageVersionHash"] = storage_version_hash(table.by_group_resource(resource_type.group_resource))
        resources.append(entry)
        resources.extend(_build_subresource(resource_type, sub) for sub in resource_type.subresources)
    api_version = {"apiVersion": "v1"} if group else {}
    return {"kind": "APIResourceList", **api_version, "groupVersion": rows[0].api_version, "resources": resources}


def _build_resource(resource_type: ResourceType, read_only: GroupResources) -> JsonObject:
    entry: JsonObject = {
        "name": resource_type.plural,
        "singularName": resource_type.singular,
        "namespaced": resource_type.namespaced,
        "kind": resource_type.kind,
        "verbs": _allowed_verbs(resource_type, read_only),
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
    foreign = {"group": sub.group, "version": sub.version} if sub.group else {}
    return {
        "name": f"{resource_type.plural}/{sub.name}",
        "singularName": "",
        "namespaced": resource_type.namespaced,
        **foreign,
        "kind": sub.kind,
        "verbs": sub.verbs,
    }


def build_aggregated_discovery(table: ResourceTable, *, core: bool, read_only: GroupResources = ()) -> JsonObject:
    """Everything under `/api` (core) or `/apis` in one document."""
    items = [
        {
            "metadata": {"name": group} if group else {},
            "versions": [
                {
                    "version": name,
                    "resources": [
                        _build_aggregated_resource(resource_type, read_only)
                        for resource_type in _sorted_types(table, group, name)
                    ],
                    "freshness": "Current",
                }
                for name in versions
            ],
        }
        for group, versions in groups_in_order(table).items()
        if core == (not group)
    ]
    return {"kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2", "metadata": {}, "items": items}


def _response_kind(resource_type: ResourceType, kind: str, group: str, version: str) -> JsonObject:
    """As recorded: built-in types leave group and version empty where they are their own, custom ones fill them in."""
    if resource_type.names_in_list and not group:
        group, version = resource_type.group, resource_type.version
    return {"group": group, "version": version, "kind": kind}


def _build_aggregated_resource(resource_type: ResourceType, read_only: GroupResources) -> JsonObject:
    entry: JsonObject = {
        "resource": resource_type.plural,
        "responseKind": _response_kind(resource_type, resource_type.kind, "", ""),
        "scope": "Namespaced" if resource_type.namespaced else "Cluster",
        "singularResource": resource_type.singular,
        "verbs": _allowed_verbs(resource_type, read_only),
        **_build_aliases(resource_type),
    }
    if resource_type.subresources:
        entry["subresources"] = [
            {
                "subresource": sub.name,
                "responseKind": _response_kind(resource_type, sub.kind, sub.group, sub.version),
                "verbs": sub.verbs,
            }
            for sub in resource_type.subresources
        ]
    return entry


def build_root_paths(table: ResourceTable, others: Iterable[str]) -> JsonObject:
    """`/`: the paths that there are; others: besides those of groups and versions."""
    found = ["/apis/", *others]
    for group, versions in groups_in_order(table).items():
        base = f"/apis/{group}" if group else "/api"
        found += [base, *(f"{base}/{version}" for version in versions)]
    return {"paths": sorted({"/apis", *found})}


class EncodedDocument(NamedTuple):
    """An encoded answer; etag: for the header of that name and If-None-Match, quotes included."""

    body: bytes
    etag: str


def encode(document: JsonObject) -> EncodedDocument:
    body = orjson.dumps(document)
    return EncodedDocument(body, f'"{hashlib.sha512(body).hexdigest().upper()}"')


class DiscoveryHandler:
    """The documents of one table, encoded and kept until the table changes.

    address: `host:port` that `/api` tells clients, set when the server knows its port.  read_only: storages of types
    that nobody may write, because they are computed.
    """

    def __init__(self, table: ResourceTable, address: str = "", read_only: GroupResources = ()) -> None:
        self._table = table
        self._read_only = read_only
        self._documents: dict[tuple[str, str, str, str], EncodedDocument] = {}
        self._table_version = -1
        self.address = address

    def handle(self, info: RequestInfo, accepted: NegotiatedFormat) -> EncodedDocument:
        """The document of a discovery path, as JSON; raises ApiError 404 and 405.

        Whether a 404 is to be a plain text, `apimachinery.paths.not_found_is_plain` knows.
        """
        if self._table.changed != self._table_version:
            self._documents.clear()
            self._table_version = self._table.changed
        key = (info.prefix, info.group, info.version, accepted.version if accepted.form == "discovery" else "")
        found = self._documents.get(key)
        if found is None:
            found = encode(self._compute(*key))
        if info.verb != "get":
            raise method_not_allowed()
        self._documents[key] = found
        return found

    def _compute(self, prefix: str, group: str, version: str, aggregated_version: str) -> JsonObject:
        if aggregated_version and not group and not version:
            core = prefix == "api"
            return build_aggregated_discovery(self._table, core=core, read_only=self._read_only)
        if version:
            return build_resource_list(self._table, group, version, self._read_only)
        if group:
            return build_api_group(self._table, group)
        return build_api_versions(self.address) if prefix == "api" else build_group_list(self._table)
