"""Read all objects of a simulated or real cluster at one revision.

Only standard API calls are used: discovery, and paginated lists at an exact resourceVersion.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock, format_rfc3339
from kube32_sim.apis import sim
from kube32_sim.client import CLOCKS, ENDPOINT_SLICES, ENDPOINTS, Resource, UnreachableError
from kube32_sim.client.http import build_path
from kube32_sim.options import DEFAULT_PROFILE

PAGE_SIZE = 500
MAX_ATTEMPTS = 3  # a save restarts if the server compacts its revision
_SIM_VERSION_SUFFIX = "+kube32-sim"
_REQUIRED_VERBS = frozenset(("list", "watch"))  # resources without watch are computed, not stored
_ALIASED_RESOURCES = frozenset((("events.k8s.io", "events"),))  # also served by another group
_COMPUTED_RESOURCES = (ENDPOINTS, ENDPOINT_SLICES)
"""Resources that the simulator may recompute when they are read, which creates new revisions."""


class RestClient(Protocol):
    """The part of `HttpClient` that snapshots use."""

    async def request(
        self, method: str, path: str, query: Mapping[str, str] | None = None, *, body: JsonObject | None = None
    ) -> JsonObject: ...


@dataclass(slots=True)
class SaveResult:
    """The snapshot header, the number of saved objects, and warnings about unreadable API groups."""

    header: JsonObject
    objects: int = 0
    warnings: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class DiscoveredResource:
    """A resource type found through discovery."""

    resource: Resource
    kind: str

    @property
    def api_version(self) -> str:
        return f"{self.resource.group}/{self.resource.version}" if self.resource.group else self.resource.version


class RevisionExpiredError(Exception):
    """The server compacted the revision while it was being read."""


class SnapshotSaver:
    """Reader of all objects in a cluster, except those of the `excluded` resources."""

    def __init__(self, client: RestClient, excluded: frozenset[Resource] = frozenset()) -> None:
        self._client = client
        self._excluded = excluded
        self._warnings: list[str] = []

    async def prepare(self) -> tuple[SaveResult, list[DiscoveredResource], str]:
        """Return a result holding the header, the resource types in save order, and the revision to read."""
        self._warnings = []
        version = (await self._client.request("GET", "/version")).get("gitVersion")
        if not isinstance(version, str):
            raise UnreachableError("GET /version: the response has no gitVersion; this is not a Kubernetes API server")
        types = [discovered for discovered in await self._discover() if discovered.resource not in self._excluded]
        for discovered in types:
            if discovered.resource in _COMPUTED_RESOURCES:
                await self._get_page(discovered, {"limit": "1"})
        namespaces = await self._client.request("GET", "/api/v1/namespaces", {"limit": "1"})
        revision = str(namespaces["metadata"]["resourceVersion"])
        clock = await self._get_clock()
        spec = {
            **_get_time_and_profile(clock),
            "server": version,
            "resourceVersion": revision,
            "foreign": _SIM_VERSION_SUFFIX not in version,
            "complete": not (self._excluded or self._warnings),
        }
        header: JsonObject = {"apiVersion": sim.API_VERSION, "kind": "Snapshot", "spec": spec}
        if options := get_annotations(clock or {"metadata": {}}).get(sim.PREVIEW_OPTIONS_ANNOTATION):
            header["metadata"] = {"annotations": {sim.PREVIEW_OPTIONS_ANNOTATION: options}}
        return SaveResult(header, warnings=self._warnings), types, revision

    async def _get_clock(self) -> JsonObject | None:
        """Return the Clock, or None if the server is not a simulator."""
        try:
            return await self._client.request("GET", build_path(CLOCKS, name="cluster"))
        except ApiError:
            return None

    async def iter_object_pages(self, discovered: DiscoveredResource, revision: str) -> AsyncIterator[list[JsonObject]]:
        """Yield pages of a type's objects at `revision`. Raises RevisionExpiredError if it is compacted."""
        query = {"limit": str(PAGE_SIZE), "resourceVersion": revision, "resourceVersionMatch": "Exact"}
        while True:
            page = await self._get_page(discovered, query)
            type_meta = {"apiVersion": discovered.api_version, "kind": discovered.kind}
            yield [{**type_meta, **item} for item in page.get("items") or ()]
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

    async def _discover(self) -> list[DiscoveredResource]:
        resources = await self._discover_version("", "v1", set())
        groups = await self._client.request("GET", "/apis")
        for group in groups.get("groups") or ():
            preferred = group["preferredVersion"]["version"]
            versions = [preferred, *(entry["version"] for entry in group["versions"] if entry["version"] != preferred)]
            seen: set[str] = set()
            for version in versions:
                resources += await self._discover_version(group["name"], version, seen)
        return sorted(resources, key=_get_dependency_sort_key)

    async def _discover_version(self, group: str, version: str, seen: set[str]) -> list[DiscoveredResource]:
        path = f"/apis/{group}/{version}" if group else f"/api/{version}"
        try:
            response = await self._client.request("GET", path)
        except ApiError as error:  # An aggregated API server may be unavailable.
            self._warnings.append(f"{path} cannot be read: {error.message}")
            return []
        resources = []
        for entry in response.get("resources") or ():
            name = entry["name"]
            is_stored = "/" not in name and _REQUIRED_VERBS.issubset(entry.get("verbs") or ())
            if is_stored and name not in seen and (group, name) not in _ALIASED_RESOURCES:
                seen.add(name)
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


async def save(
    saver: SnapshotSaver, write: Callable[[JsonObject], None], progress: Callable[[int, int], None]
) -> SaveResult:
    """Write the header and every object, calling `progress(total_types, finished_types)`.

    Output may be partial after a RevisionExpiredError, ApiError or UnreachableError.
    """
    saved, types, revision = await saver.prepare()
    write(saved.header)
    for done, discovered in enumerate(types):
        progress(len(types), done)
        async for page in saver.iter_object_pages(discovered, revision):
            for obj in page:
                write(obj)
            saved.objects += len(page)
    return saved


def _get_time_and_profile(clock: JsonObject | None) -> JsonObject:
    if clock is None:
        return {"time": format_rfc3339(RealClock().now())}
    labels = clock.get("metadata", {}).get("labels", {})
    return {"time": clock["status"]["now"], "profile": labels.get(sim.PROFILE_LABEL, DEFAULT_PROFILE)}
