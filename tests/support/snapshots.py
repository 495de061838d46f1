"""Save and load snapshots of in-process clusters over HTTP, as the CLI does."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.load import LoadOptions, LoadResult, load
from kube32_sim.features.snapshot.reader import SnapshotContents, SourceLocation, read_snapshot
from kube32_sim.features.snapshot.save import SnapshotSaver

KIND = str(Path(__file__).with_name("kind.yaml"))
COMPUTED = ("Endpoints", "EndpointSlice")


async def load_files(cluster: Engine, *files: str, **options: Any) -> LoadResult:
    return await _load(cluster, read_snapshot(files), LoadOptions(**options))


async def load_objects(
    cluster: Engine, objects: Iterable[JsonObject], header: JsonObject | None = None, **options: Any
) -> LoadResult:
    """Load objects into a cluster. Without a snapshot `header`, they are treated as a foreign export."""
    lines = [orjson.dumps(obj) for obj in objects]
    sources = [SourceLocation("test.jsonl", line=number) for number, _ in enumerate(lines, 1)]
    return await _load(
        cluster, SnapshotContents(lines, sources, {"objects": len(lines), **(header or {})}), LoadOptions(**options)
    )


async def _load(cluster: Engine, objects: SnapshotContents, options: LoadOptions) -> LoadResult:
    async with HttpClient(cluster.access) as client:
        return await load(client, "test", objects, options, lambda sent: None)


async def save_all(cluster: Engine, *excluded: Resource) -> list[JsonObject]:
    """Return the snapshot header followed by all objects."""
    async with HttpClient(cluster.access) as client:
        snapshot = await SnapshotSaver(client, frozenset(excluded)).read(lambda types, done: None)
    return [snapshot.header, *map(orjson.loads, snapshot.lines)]


def by_identity(objects: Sequence[JsonObject]) -> dict[tuple[str, str, str], JsonObject]:
    """Index objects by (kind, namespace, name), omitting the header, resourceVersions and computed kinds."""
    result = {}
    for obj in objects:
        if obj["kind"] in (*COMPUTED, "Snapshot"):
            continue
        metadata = {name: value for name, value in obj["metadata"].items() if name != "resourceVersion"}
        key = (obj["kind"], metadata.get("namespace", ""), metadata["name"])
        result[key] = {**obj, "metadata": metadata}
    return result


def owner_reference(name: str, uid: str) -> JsonObject:
    return {"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid}
