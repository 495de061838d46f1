"""Load a cluster state for comparison from a server or a file."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer import field_validation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.features.replay import audit
from kube32_sim.features.snapshot.files import STDIO, read_file
from kube32_sim.features.snapshot.reader import SourceLocation, read_snapshot
from kube32_sim.features.snapshot.save import MAX_ATTEMPTS, RestClient, RevisionExpiredError, SnapshotSaver
from kube32_sim.options import CommandError

_KUBECONFIG_PATTERN = re.compile(
    rb"""^\s*["']?kind["']?\s*:\s*["']?Config["']?\s*,?\s*$|"kind":\s*"Config\"""", re.MULTILINE
)
_VALIDATED_KINDS = {
    (version, kind): bodies.build_body_type(version.rpartition("/")[0], "v1", kind)
    for version, kind in (("v1", "Pod"), ("v1", "Node"), ("v1", "Event"), ("events.k8s.io/v1", "Event"))
}
_METADATA_SCHEMA = bodies.build_body_type("", "v1", "ConfigMap")  # validates the metadata of all other kinds
_SNIFF_BYTES = 1 << 20  # bytes read to detect a kubeconfig


class ObjectKey(NamedTuple):
    """The identity of an object. It omits the API version, which may differ between the compared states."""

    group: str
    kind: str
    namespace: str
    name: str


@dataclass(slots=True)
class ClusterSnapshot:
    """The objects of a cluster at one point in time.

    Attributes:
        name: The source as given on the command line.
        time: Unix time of the snapshot, or None if unknown.
        forked_at: Unix time at which the fork was created, if the source names a fork.
    """

    name: str
    time: float | None
    objects: dict[ObjectKey, JsonObject] = field(default_factory=dict)
    forked_at: float | None = None

    def select_kind(self, kind: str, group: str = "") -> dict[ObjectKey, JsonObject]:
        return {key: obj for key, obj in self.objects.items() if key.kind == kind and key.group == group}

    def add_objects(self, objects: Iterable[JsonObject]) -> None:
        for obj in objects:
            self.objects[get_object_key(obj)] = obj


def get_object_key(obj: JsonObject) -> ObjectKey:
    metadata = obj.get("metadata") or {}
    group = str(obj.get("apiVersion", "")).rpartition("/")[0]
    return ObjectKey(group, str(obj.get("kind", "")), metadata.get("namespace") or "", metadata.get("name") or "")


def is_kubeconfig(file: str) -> bool:
    """Return whether a file is a kubeconfig. Raise CommandError if it cannot be read."""
    try:
        with Path(file).expanduser().open("rb") as stream:
            return _KUBECONFIG_PATTERN.search(stream.read(_SNIFF_BYTES)) is not None
    except OSError as error:
        raise CommandError(f"{file}: {error.strerror}") from None


def load_from_file(file: str) -> ClusterSnapshot:
    """Load the output of `snapshot save` or `kubectl get`. Raise CommandError if it is invalid."""
    if file != STDIO:
        read_file(file)  # report I/O errors before parsing
    contents = read_snapshot([file])
    state = ClusterSnapshot(file, _parse_snapshot_time(file, contents.time) if contents.time else None)
    for line, source in zip(contents.lines, contents.sources, strict=True):
        obj = orjson.loads(line)
        _validate_object(obj, source)
        state.add_objects([obj])
    if not state.objects:
        raise CommandError(f"{file}: the file contains no objects")
    return state


def _parse_snapshot_time(file: str, text: str) -> float:
    try:
        return parse_time(text)
    except ValueError:
        raise CommandError(f"{file}: spec.time of the snapshot: {text!r} is not a valid RFC 3339 time") from None


def _validate_object(obj: JsonObject, source: SourceLocation) -> None:
    """Validate the fields that the comparison reads. Raise CommandError naming the invalid field."""
    version = str(obj.get("apiVersion") or "")
    kind = str(obj.get("kind") or "")
    if version == audit.API_VERSION or (version, kind) == (API_VERSION, "Recording"):
        raise CommandError(f"{source}: expected a snapshot but found a recording; use `kube32-sim replay` instead")
    resource_type = _METADATA_SCHEMA
    fields = {"metadata": obj.get("metadata")}
    if (version, kind) in _VALIDATED_KINDS:
        resource_type = _VALIDATED_KINDS[version, kind]
        fields = obj
    try:
        body = orjson.dumps({**fields, "apiVersion": resource_type.api_version, "kind": resource_type.kind})
        decoded, _ = bodies.decode_body(body, "json", resource_type, field_validation.IGNORE)
    except ApiError as error:
        raise CommandError(f"{source}: {error.message.partition(': ')[2] or error.message}") from None
    if not decoded.get("metadata", {}).get("name"):
        raise CommandError(f"{source}: metadata.name: Required value")


async def load_from_server(name: str, client: RestClient, progress: Callable[[int, int], None]) -> ClusterSnapshot:
    """Read all objects from a server at a single revision, retrying if that revision expires.

    `progress` receives the total and completed numbers of resource types. Raises ApiError, UnreachableError or
    CommandError.
    """
    for _ in range(MAX_ATTEMPTS):
        saver = SnapshotSaver(client)
        try:
            saved, types, revision = await saver.prepare()
            state = ClusterSnapshot(name, parse_time(saved.header["spec"]["time"]))
            for done, resource_type in enumerate(types):
                progress(len(types), done)
                async for page in saver.iter_object_pages(resource_type, revision):
                    state.add_objects(page)
            return state
        except RevisionExpiredError:
            continue
    raise CommandError(f"{name}: the server compacted its history during the read; try again when it is less busy")
