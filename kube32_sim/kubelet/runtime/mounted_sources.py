"""Show a pod the changes to its mounted ConfigMaps and Secrets only at its next sync, as a kubelet does.

A real kubelet syncs each pod periodically. To keep an idle cluster free of timers, those syncs are only computed: when
an object changes, each pod that mounts it keeps the previous version until the time of its next sync.
"""

import zlib
from collections.abc import Iterator, Mapping
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.clock.timestamps import round_to_micros
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.token_volume import TOKEN_VOLUME_PREFIX

SYNC_SECONDS = 60  # the kubelet's default `syncFrequency`
MAX_JITTER_SECONDS = 30

DataResource = Literal["configmaps", "secrets"]
# This identifies a ConfigMap or Secret in a pod's namespace, by its resource and name.
SourceKey = tuple[DataResource, str]
SourceVersions = Mapping[SourceKey, JsonObject | None]  # None is an object that does not exist
SourceUsers = dict[tuple[str, SourceKey], dict[tuple[str, str], bool]]
"""For each object of a namespace, the UID and node of each pod that mounts it, and whether the pod requires it."""


class HeldSource(NamedTuple):
    """The `version` of an object that a pod's volumes show until the Unix time `until`."""

    version: JsonObject | None
    until: float


def iter_projection_sources(volume: JsonObject) -> Iterator[tuple[str, JsonObject]]:
    """Yield the kind and the settings of each source from which the kubelet writes a volume's files."""
    for source in volume["projected"].get("sources") or () if "projected" in volume else (volume,):
        for kind in ("configMap", "secret", "downwardAPI", "serviceAccountToken"):
            if source.get(kind) is not None:
                yield kind, source[kind]


def get_source_key(kind: str, settings: JsonObject) -> SourceKey | None:
    """Return the object that a source from `iter_projection_sources` names, if any."""
    if kind == "configMap":
        return "configmaps", settings.get("name", "")
    return ("secrets", settings.get("secretName") or settings.get("name", "")) if kind == "secret" else None


def list_mounted_sources(pod: JsonObject) -> dict[SourceKey, bool]:
    """Return whether each ConfigMap and Secret of a pod's volumes is required. The token volume is left out."""
    sources: dict[SourceKey, bool] = {}
    for volume in pod["spec"].get("volumes") or ():
        for kind, settings in () if volume["name"].startswith(TOKEN_VOLUME_PREFIX) else iter_projection_sources(volume):
            if key := get_source_key(kind, settings):
                sources[key] = sources.get(key) or not settings.get("optional")
    return sources


def compute_next_sync(pod_uid: str, synced_at: float, now: float) -> float:
    """Return the first periodic sync after `now` of a pod whose latest other sync was at `synced_at`."""
    period = SYNC_SECONDS + zlib.crc32(pod_uid.encode()) % MAX_JITTER_SECONDS
    # Round the time to microseconds, as a virtual clock does for its timers. Otherwise, a timer that is set for this
    # sync could fire just before the sync is due.
    return round_to_micros(synced_at + ((now - synced_at) // period + 1) * period)
