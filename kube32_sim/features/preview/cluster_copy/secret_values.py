"""Keep the values of a cluster's Secrets out of its copy.

The author of a manifest may not be allowed to read them, and the manifest's scripts and policies can print anything in
the copy, in any encoding.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import orjson

from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.unknown_data import UNKNOWN_VALUE
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.decoding import decode_existing


def without_values(secret: JsonObject, manifest: Manifest | None, resource_type: ResourceType) -> JsonObject:
    """Return a decoded Secret with the keys of its data and annotations, but not their values.

    An immutable Secret keeps the values that `manifest` repeats, because applying that would otherwise be rejected as
    a change. This confirms a guess, so only one manifest is compared, and all of its values must be right.
    """
    data = secret.get("data") or {}
    declared: JsonObject = {}
    if secret.get("immutable") and manifest is not None:
        with suppress(PreviewError):  # Applying the manifest reports the error.
            declared = decode_existing(manifest, resource_type).get("data") or {}
    hidden = dict(secret)
    if data:
        repeated = declared if declared.items() <= data.items() else {}
        hidden["data"] = dict.fromkeys(data, UNKNOWN_VALUE) | repeated
    if annotations := get_annotations(secret):
        hidden["metadata"] = {**secret["metadata"], "annotations": _hide_annotations(annotations)}
    return hidden


def _hide_annotations(annotations: Mapping[str, str]) -> dict[str, str]:
    # Any annotation may repeat the data. Those of kubectl, kapp, Rancher and OpenShift do, and some compress it.
    hidden = dict.fromkeys(annotations, UNKNOWN_VALUE)
    # An apply removes the fields that only the previous manifest had, so it needs their names.
    with suppress(KeyError, orjson.JSONDecodeError, orjson.JSONEncodeError, RecursionError):
        hidden[LAST_APPLIED] = orjson.dumps(_keep_field_names(orjson.loads(annotations[LAST_APPLIED]))).decode()
    return hidden


def _keep_field_names(value: Any) -> JsonObject | None:
    return {name: _keep_field_names(item) for name, item in value.items()} if isinstance(value, dict) else None
