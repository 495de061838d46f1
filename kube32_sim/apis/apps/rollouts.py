"""Annotations that track a Deployment's revision, because kube32 has no ReplicaSets to derive it from."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import PREFIX

REVISION_ANNOTATION = "deployment.kubernetes.io/revision"
TEMPLATE_HASH_ANNOTATION = PREFIX + "pod-template-hash"  # hash of the current revision's pod template


def preserve_rollout_annotations(metadata: JsonObject, old_metadata: JsonObject) -> None:
    """Carry the rollout annotations over to new metadata, so that replacing a Deployment does not drop them."""
    old = old_metadata.get("annotations") or {}
    if TEMPLATE_HASH_ANNOTATION in old:
        preserved = {name: old[name] for name in (REVISION_ANNOTATION, TEMPLATE_HASH_ANNOTATION) if name in old}
        metadata["annotations"] = {**(metadata.get("annotations") or {}), **preserved}
