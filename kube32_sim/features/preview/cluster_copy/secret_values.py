"""Keep the values of a cluster's Secrets out of its copy.

The author of a manifest may not be allowed to read them, and the manifest's scripts and policies can print anything in
the copy, in any encoding.
"""

from contextlib import suppress

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.unknown_data import UNKNOWN_VALUE
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.decoding import decode_existing
from kube32_sim.features.snapshot.secret_values import hide_values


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
    hidden = hide_values(secret)
    # A snapshot of a real cluster has hidden the values already, so any value may be the right one.
    if declared and all(data.get(key) in (value, UNKNOWN_VALUE) for key, value in declared.items()):
        hidden["data"] = hidden.get("data", {}) | declared
    return hidden
