"""Reading a whole cluster, a simulator or any other: all objects of all types, as of one revision.

Nothing but the ordinary API is used: discovery, and lists in pages at an exact resourceVersion.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock, rfc3339
from kube32_sim.apis import sim
from kube32_sim.client import CLOCKS, Resource, UnreachableError

PAGE_SIZE = 500
MAX_ATTEMPTS = 3
"""How often it is begun anew where the server forgets the revision meanwhile."""
SECRETS = Resource("", "v1", "secrets")
_SIM_VERSION_SUFFIX = "+kube32-sim"
_REQUIRED_VERBS = frozenset(("list", "watch"))
"""What can be watched is stored; what can only be listed is made when somebody looks."""
_ALIASED_RESOURCES = frozenset((("events.k8s.io", "events"),))
"""The same objects as of another group."""
_COMPUTED_RESOURCES = (Resource("", "v1", "endpoints"), Resource("discovery.k8s.io", "v1", "endpointslices"))
"""A simulator brings them up to date when they are read, which makes new revisions."""


class RestClient(Protocol):
    """`HttpClient.ask`."""

    async def ask(
        self, method: str, path: str, query: Mapping[str, str] | None = None, *, body: JsonObject | None = None
    ) -> JsonObject: ...


@dataclass(slots=True)
class SaveResult:
    """objects: how many were written.  warnings: what could not be read."""

    header: JsonObject
    objects: int = 0
    warnings: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class DiscoveredResource:
    resource: Resource
    kind: str

    @property
    def path(self) -> str:
        group, version, plural = self.resource.group, self.resource.version, self.resource.plural
        return f"/apis/{group}/{version}/{plural}" if group else f"/api/{version}/{plural}"

    @property
    def api_version(self) -> str:
        return f"{self.resource.group}/{self.resource.version}" if self.resource.group else self.resource.version


class RevisionExpiredError(Exception):
    """The server has forgotten the revision that is being read."""


class SnapshotSaver:
    """One reading of a cluster.  without: types that are left out."""

    def __init__(self, client: RestClient, without: frozenset[Resource] = frozenset()) -> None:
        self._client = client
        self._excluded = without
        self._warnings: list[str] = []

    async def prepare(self) -> tuple[SaveResult, list[DiscoveredResource], str]:
        """(what there is to say of it, the types in the order in which they are to be written, the revision)."""
        self._warnings = []
        version = (await self._client.ask("GET", "/version")).get("gitVersion")
        if not isinstance(version, str):
            raise UnreachableError("GET /version: the answer says no version, so it is no API server")
        types = [one for one in await self._discover() if one.resource not in self._excluded]
        for one in types:
            if one.resource in _COMPUTED_RESOURCES:
                await self._page(one, {"limit": "1"})
        first = await self._client.ask("GET", "/api/v1/namespaces", {"limit": "1"})
        revision = str(first["metadata"]["resourceVersion"])
        spec = {
            "time": await self._time(),
            "server": version,
            "resourceVersion": revision,
            "foreign": _SIM_VERSION_SUFFIX not in version,
            "complete": not (self._excluded or self._warnings),
        }
        header = {"apiVersion": sim.API_VERSION, "kind": "Snapshot", "spec": spec}
        return SaveResult(header, warnings=self._warnings), types, revision

    async def _time(self) -> str:
        try:
            clock = await self._client.ask("GET", f"/apis/{CLOCKS.group}/{CLOCKS.version}/{CLOCKS.plural}/cluster")
        except ApiError:
            return rfc3339(RealClock().now())  # no simulator: its time is everybody's
        return str(clock["status"]["now"])

    async def objects(self, one: DiscoveredResource, revision: str) -> AsyncIterator[list[JsonObject]]:
        """The objects of a type, page by page; raises Expired."""
        query = {"limit": str(PAGE_SIZE), "resourceVersion": revision, "resourceVersionMatch": "Exact"}
        while True:
            page = await self._page(one, query)
            head = {"apiVersion": one.api_version, "kind": one.kind}
            yield [{**head, **item} for item in page.get("items") or ()]
            token = (page.get("metadata") or {}).get("continue")
            if not token:
                return
            query = {"limit": str(PAGE_SIZE), "continue": token}

    async def _page(self, one: DiscoveredResource, query: Mapping[str, str]) -> JsonObject:
        try:
            return await self._client.ask("GET", one.path, query)
        except ApiError as error:
            if error.code == 410:
                raise RevisionExpiredError from error
            raise

    # which types there are

    async def _discover(self) -> list[DiscoveredResource]:
        found = await self._discover_version("", "v1", set())
        groups = await self._client.ask("GET", "/apis")
        for group in groups.get("groups") or ():
            preferred = group["preferredVersion"]["version"]
            versions = [preferred, *(one["version"] for one in group["versions"] if one["version"] != preferred)]
            seen: set[str] = set()
            for version in versions:
                found += await self._discover_version(group["name"], version, seen)
        return sorted(found, key=_save_order)

    async def _discover_version(self, group: str, version: str, seen: set[str]) -> list[DiscoveredResource]:
        path = f"/apis/{group}/{version}" if group else f"/api/{version}"
        try:
            answer = await self._client.ask("GET", path)
        except ApiError as error:  # what serves it is away, as may be with aggregated APIs
            self._warnings.append(f"{path} cannot be read: {error.message}")
            return []
        found = []
        for one in answer.get("resources") or ():
            name = one["name"]
            if (
                "/" in name
                or name in seen
                or not _REQUIRED_VERBS.issubset(one.get("verbs") or ())
                or (group, name) in _ALIASED_RESOURCES
            ):
                continue
            seen.add(name)
            found.append(DiscoveredResource(Resource(group, version, name), one["kind"]))
        return found


def _save_order(one: DiscoveredResource) -> int:
    """As a reader likes it: what others need comes before them."""
    first = ("namespaces", "customresourcedefinitions", "nodes")
    last = ("pods", "events")
    plural = one.resource.plural
    if plural in first:
        return first.index(plural)
    return 100 + last.index(plural) if plural in last else 50


async def save(
    saver: SnapshotSaver, write: Callable[[JsonObject], None], progress: Callable[[int, int], None]
) -> SaveResult:
    """Write the header and every object; answers what was saved.  progress: told (types in all, types done).

    Raises RevisionExpiredError, when a part may have been written; ApiError; UnreachableError.
    """
    saved, types, revision = await saver.prepare()
    write(saved.header)
    for done, one in enumerate(types):
        progress(len(types), done)
        async for page in saver.objects(one, revision):
            for obj in page:
                write(obj)
            saved.objects += len(page)
    return saved
