"""A state of a cluster, read from a server or from a file of objects."""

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
_METADATA_SCHEMA = bodies.build_body_type("", "v1", "ConfigMap")
"""Of all other types only metadata is looked into, which is the same everywhere."""
_SNIFF_BYTES = 1 << 20
"""Bytes of a file in which it says whether it is a kubeconfig."""


class ObjectKey(NamedTuple):
    """Which object; group without version, for both sides may prefer another."""

    group: str
    kind: str
    namespace: str
    name: str


@dataclass(slots=True)
class ClusterSnapshot:
    """name: as it was asked for.  time: when it was so, seconds since 1970; None where that is not known.

    forked_at: when it branched off from another, where it is a fork that was named as one.
    """

    name: str
    time: float | None
    objects: dict[ObjectKey, JsonObject] = field(default_factory=dict)
    forked_at: float | None = None

    def of_kind(self, kind: str, group: str = "") -> dict[ObjectKey, JsonObject]:
        return {key: obj for key, obj in self.objects.items() if key.kind == kind and key.group == group}

    def take(self, objects: Iterable[JsonObject]) -> None:
        for obj in objects:
            self.objects[object_key(obj)] = obj


def object_key(obj: JsonObject) -> ObjectKey:
    metadata = obj.get("metadata") or {}
    group = str(obj.get("apiVersion", "")).rpartition("/")[0]
    return ObjectKey(group, str(obj.get("kind", "")), metadata.get("namespace") or "", metadata.get("name") or "")


def is_kubeconfig(file: str) -> bool:
    """Whether a file names a server, and holds no objects.  Raises CommandError where it cannot be read."""
    try:
        with Path(file).expanduser().open("rb") as opened:
            return _KUBECONFIG_PATTERN.search(opened.read(_SNIFF_BYTES)) is not None
    except OSError as error:
        raise CommandError(f"{file}: {error.strerror}") from None


def load_from_file(file: str) -> ClusterSnapshot:
    """What `snapshot save` has written, or kubectl prints.  Raises CommandError."""
    if file != STDIO:
        read_file(file)  # says what is wrong with it before anything else does
    found = read_snapshot([file])
    state = ClusterSnapshot(file, _parse_snapshot_time(file, found.time) if found.time else None)
    for line, source in zip(found.lines, found.sources, strict=True):
        obj = orjson.loads(line)
        _validate_object(obj, source)
        state.take([obj])
    if not state.objects:
        raise CommandError(f"{file}: there are no objects in it")
    return state


def _parse_snapshot_time(file: str, text: str) -> float:
    try:
        return parse_time(text)
    except ValueError:
        raise CommandError(f"{file}: spec.time of the snapshot: {text!r} is no time as RFC 3339 has it") from None


def _validate_object(obj: JsonObject, source: SourceLocation) -> None:
    """What is looked into must be as it is in a cluster.  Raises CommandError, which names the field."""
    version, kind = str(obj.get("apiVersion") or ""), str(obj.get("kind") or "")
    if version == audit.API_VERSION or (version, kind) == (API_VERSION, "Recording"):
        raise CommandError(f"{source}: it is a recording, which is no state: `kube32-sim replay` compares those")
    resource_type, shown = _METADATA_SCHEMA, {"metadata": obj.get("metadata")}
    if (version, kind) in _VALIDATED_KINDS:
        resource_type, shown = _VALIDATED_KINDS[version, kind], obj
    try:
        body = orjson.dumps({**shown, "apiVersion": resource_type.api_version, "kind": resource_type.kind})
        checked, _ = bodies.decode_body(body, "json", resource_type, field_validation.IGNORE)
    except ApiError as error:
        raise CommandError(f"{source}: {error.message.partition(': ')[2] or error.message}") from None
    if not checked.get("metadata", {}).get("name"):
        raise CommandError(f"{source}: metadata.name: Required value")


async def load_from_server(name: str, client: RestClient, progress: Callable[[int, int], None]) -> ClusterSnapshot:
    """As of one revision.  progress: told (types in all, types done).  Raises ApiError, Unreachable, CommandError."""
    for _ in range(MAX_ATTEMPTS):
        saver = SnapshotSaver(client)
        try:
            saved, types, revision = await saver.prepare()
            state = ClusterSnapshot(name, parse_time(saved.header["spec"]["time"]))
            for done, one in enumerate(types):
                progress(len(types), done)
                async for page in saver.objects(one, revision):
                    state.take(page)
            return state
        except RevisionExpiredError:
            continue
    raise CommandError(f"{name} forgets what it was faster than it can be read; try again when it is calm")
