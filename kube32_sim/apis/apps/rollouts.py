"""What the Deployment loop notes of rollouts in a Deployment's annotations, and that nobody loses it.

Upstream counts revisions by ReplicaSets, which kube32 does not have.
"""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import PREFIX

REVISION_ANNOTATION = "deployment.kubernetes.io/revision"
TEMPLATE_HASH_ANNOTATION = PREFIX + "pod-template-hash"
"""The template that the current revision stands for."""


def preserve_rollout_annotations(metadata: JsonObject, before: JsonObject) -> None:
    """Keep them in new metadata, whoever replaces the object with one that knows nothing of it."""
    noted = before.get("annotations") or {}
    if TEMPLATE_HASH_ANNOTATION in noted:
        kept = {name: noted[name] for name in (REVISION_ANNOTATION, TEMPLATE_HASH_ANNOTATION) if name in noted}
        metadata["annotations"] = {**(metadata.get("annotations") or {}), **kept}
