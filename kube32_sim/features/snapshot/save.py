"""Read all objects of a simulated or real cluster, with discovery and paginated lists.

A simulator is read at one revision. Another server may keep its resources in several etcds, whose revisions are
unrelated, so each of its resources is read at its own. The header states the number of objects, so that a load can tell
whether the file has lost some.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

import orjson

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import CRDS
from kube32_sim.apimachinery.meta import get_annotations, get_name, is_condition_true
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis import sim
from kube32_sim.client import CLOCKS, ENDPOINT_SLICES, ENDPOINTS, Resource, UnreachableError
from kube32_sim.client.http import build_path
from kube32_sim.features.snapshot.foreign_modules import Downloader, ModuleCollector
from kube32_sim.features.snapshot.secret_values import hide_secrets_in
from kube32_sim.options.profiles import choose_profile
from kube32_sim.version import SIM_VERSION_SUFFIX

PAGE_SIZE = 500
KUBE32_VERSION_SUFFIX = "-kube32"
MAX_ATTEMPTS = 3  # a save restarts if the server compacts its revision
_REQUIRED_VERBS = frozenset(("list", "watch"))  # resources without watch are computed, not stored
_ALIASED_RESOURCES = frozenset((("events.k8s.io", "events"),))  # also served by another group
_COMPUTED_RESOURCES = (ENDPOINTS, ENDPOINT_SLICES)
"""Resources that the simulator may recompute when they are read, which creates new revisions."""


class RestClient(Downloader, Protocol):
    """The part of `HttpClient` that snapshots use."""

    async def request(
        self, method: str, path: str, query: Mapping[str, str] | None = None, *, body: JsonObject | None = None
    ) -> JsonObject: ...


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The header of a snapshot, and the JSON of each object."""

    header: JsonObject
    lines: list[bytes]

    @property
    def left_out(self) -> list[str]:
        """Messages that name what could not be read."""
        return list(self.header["spec"].get("leftOut", ()))

    @property
    def hidden_secrets(self) -> int:
        """The number of objects in which the values of Secrets were hidden."""
        return int(self.header["spec"].get("hiddenSecrets", 0))


@dataclass(frozen=True, slots=True)
class DiscoveredResource:
    """A resource type found through discovery."""

    resource: Resource
    kind: str

    @property
    def api_version(self) -> str:
        return f"{self.resource.group}/{self.resource.version}" if self.resource.group else self.resource.version


_ServedVersions = dict[GroupResource, list[DiscoveredResource]]
"""The versions of each resource, starting with the preferred one."""


class RevisionExpiredError(Exception):
    """The server compacted the revision while it was being read."""


class SnapshotSaver:
    """Reader of all objects in a cluster, except those of the `excluded` resources. Use it only once.

    The values of a real cluster's Secrets are hidden, unless `with_secrets` is set.
    """

    def __init__(
        self, client: RestClient, excluded: frozenset[Resource] = frozenset(), *, with_secrets: bool = False
    ) -> None:
        self._client = client
        self._with_secrets = with_secrets
        self._hidden_secrets = 0
        self._excluded = excluded
        self._left_out: list[str] = []

    async def read(self, progress: Callable[[int, int], None]) -> Snapshot:
        """Read the cluster, calling `progress(total_types, finished_types)`.

        Raises RevisionExpiredError, ApiError or UnreachableError.
        """
        version = (await self._client.request("GET", "/version")).get("gitVersion")
        if not isinstance(version, str):
            raise UnreachableError("GET /version: the response has no gitVersion; this is not a Kubernetes API server")
        served = await self._discover()
        is_foreign = not version.endswith(SIM_VERSION_SUFFIX)
        revision = None if is_foreign else await self._choose_revision(served)
        encode = self._encode_without_secrets if is_foreign and not self._with_secrets else orjson.dumps
        clock = await self._get_clock(version)
        types = await self._choose_versions(served, revision)
        lines: list[bytes] = []
        modules = ModuleCollector()
        for done, discovered in enumerate(types):
            progress(len(types), done)
            async for obj in self._iter_objects(discovered, revision):
                if version.endswith(KUBE32_VERSION_SUFFIX):
                    modules.extract(obj)
                lines.append(encode(obj))
        await modules.download(self._client)
        lines += map(orjson.dumps, modules.iter_blobs())
        spec = {
            "objects": len(lines),  # The reader looks for this first, before it parses the file.
            **_get_time_and_profile(clock),
            "server": version,
            **({} if revision is None else {"resourceVersion": revision}),
            "foreign": is_foreign,
            "complete": not (self._excluded or self._left_out),
        }
        if self._left_out:
            spec["leftOut"] = self._left_out
        if self._hidden_secrets:
            spec["hiddenSecrets"] = self._hidden_secrets
        header: JsonObject = {"apiVersion": sim.API_VERSION, "kind": "Snapshot", "spec": spec}
        if options := get_annotations(clock or {"metadata": {}}).get(sim.PREVIEW_OPTIONS_ANNOTATION):
            header["metadata"] = {"annotations": {sim.PREVIEW_OPTIONS_ANNOTATION: options}}
        return Snapshot(header, lines)

    async def _choose_revision(self, served: _ServedVersions) -> str:
        for versions in served.values():
            if versions[0].resource in _COMPUTED_RESOURCES:
                await self._get_page(versions[0], {"limit": "1"})
        namespaces = await self._client.request("GET", "/api/v1/namespaces", {"limit": "1"})
        return str(namespaces["metadata"]["resourceVersion"])

    def _encode_without_secrets(self, obj: JsonObject) -> bytes:
        line = orjson.dumps(obj)
        if obj["kind"] != "ConfigMap" and b'"kind":"Secret"' not in line:
            return line  # Searching the text is much faster than visiting every field.
        hidden = hide_secrets_in(obj)
        self._hidden_secrets += hidden != obj
        return orjson.dumps(hidden)

    async def _choose_versions(self, served: _ServedVersions, revision: str | None) -> list[DiscoveredResource]:
        """Return the resources in save order, each in its CRD's storage version or else in its preferred version."""
        chosen = {name: versions[0] for name, versions in served.items()}
        crds = [crd async for crd in self._iter_objects(chosen[CRDS], revision)] if CRDS in chosen else []
        for crd in crds:
            name = (crd["spec"]["group"], crd["spec"]["names"]["plural"])
            storage = next(entry["name"] for entry in crd["spec"]["versions"] if entry.get("storage"))
            stored = next((item for item in served.get(name, ()) if item.resource.version == storage), None)
            if stored is not None:
                chosen[name] = stored
            elif name in chosen:
                self._left_out.append(
                    f"{get_name(crd)}: saved as {chosen[name].resource.version}, because the storage version {storage} "
                    f"is not served; any fields that only {storage} has are left out"
                )
            elif is_condition_true(crd, "Established"):
                self._left_out.append(f"{get_name(crd)}: any objects are left out, because no version is served")
        included = (discovered for discovered in chosen.values() if discovered.resource not in self._excluded)
        return sorted(included, key=_get_dependency_sort_key)

    async def _get_clock(self, server_version: str) -> JsonObject | None:
        """Return a simulator's Clock, or None if the server has none or the user may not read it.

        Raises ApiError if a simulator fails in another way, because the snapshot would lose its time and settings.
        """
        try:
            return await self._client.request("GET", build_path(CLOCKS, name="cluster"))
        except ApiError as error:
            if SIM_VERSION_SUFFIX in server_version and error.code not in (403, 404):
                raise
            return None

    async def _iter_objects(self, discovered: DiscoveredResource, revision: str | None) -> AsyncIterator[JsonObject]:
        """Yield a type's objects at `revision`, or else the latest. Raises RevisionExpiredError if it is compacted."""
        query = {"limit": str(PAGE_SIZE)}
        if revision is not None:
            query |= {"resourceVersion": revision, "resourceVersionMatch": "Exact"}
        type_meta = {"apiVersion": discovered.api_version, "kind": discovered.kind}
        while True:
            page = await self._get_page(discovered, query)
            for item in page.get("items") or ():
                yield {**type_meta, **item}
            token = (page.get("metadata") or {}).get("continue")
            if not token:
                return
            query = {"limit": str(PAGE_SIZE), "continue": token}

    async def _get_page(self, discovered: DiscoveredResource, query: Mapping[str, str]) -> JsonObject:
        try:
            return await self._client.request("GET", build_path(discovered.resource), query)
        except ApiError as error:
            if error.code == 410:
                raise RevisionExpiredError from error
            raise

    async def _discover(self) -> _ServedVersions:
        resources = await self._discover_version("", "v1")
        groups = await self._client.request("GET", "/apis")
        for group in groups.get("groups") or ():
            preferred = group["preferredVersion"]["version"]
            versions = [preferred, *(entry["version"] for entry in group["versions"] if entry["version"] != preferred)]
            for version in versions:
                resources += await self._discover_version(group["name"], version)
        served: _ServedVersions = {}
        for discovered in resources:
            served.setdefault(discovered.resource.group_resource, []).append(discovered)
        return served

    async def _discover_version(self, group: str, version: str) -> list[DiscoveredResource]:
        path = f"/apis/{group}/{version}" if group else f"/api/{version}"
        try:
            response = await self._client.request("GET", path)
        except ApiError as error:  # An aggregated API server may be unavailable.
            self._left_out.append(f"{path}: any objects are left out, because it cannot be read: {error.message}")
            return []
        resources = []
        for entry in response.get("resources") or ():
            name = entry["name"]
            is_stored = "/" not in name and _REQUIRED_VERBS.issubset(entry.get("verbs") or ())
            if is_stored and (group, name) not in _ALIASED_RESOURCES:
                resources.append(DiscoveredResource(Resource(group, version, name), entry["kind"]))
        return resources


def _get_dependency_sort_key(discovered: DiscoveredResource) -> int:
    """Return a sort key that puts dependencies first, and pods and events last."""
    first = ("namespaces", "customresourcedefinitions", "nodes")
    last = ("pods", "events")
    plural = discovered.resource.plural
    if plural in first:
        return first.index(plural)
    return 100 + last.index(plural) if plural in last else 50


def _get_time_and_profile(clock: JsonObject | None) -> JsonObject:
    if clock is None:
        return {"time": format_rfc3339(RealClock().now())}
    labels = clock.get("metadata", {}).get("labels", {})
    firmware = {"firmware": labels[sim.FIRMWARE_LABEL]} if sim.FIRMWARE_LABEL in labels else {}
    choice = choose_profile(labels.get(sim.PROFILE_LABEL), labels.get(sim.SCHEDULER_LABEL))
    scheduler = {"scheduler": choice.scheduler} if choice.overrides_scheduler else {}
    return {"time": clock["status"]["now"], "profile": choice.system, **scheduler, **firmware}
