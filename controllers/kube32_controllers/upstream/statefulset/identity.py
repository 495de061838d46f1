"""Derive the names, labels and claims of a StatefulSet's pods from their ordinals."""

import re
from copy import deepcopy
from functools import lru_cache

from kube32_controllers.common.util.ownership import build_controller_reference
from kube32_controllers.common.util.pod_control import build_pod_from_template
from kube32_controllers.common.util.pod_summaries import WorkloadPod
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.runtime.controller import build_object_reference

REVISION_LABEL = "controller-revision-hash"
_POD_NAME = re.compile("(.+)-(0|[1-9][0-9]*)")


def get_desired_ordinals(owner: JsonObject) -> range:
    start = owner["spec"].get("ordinals", {}).get("start", 0)
    return range(start, start + owner["spec"]["replicas"])


def format_pod_name(owner: JsonObject, ordinal: int) -> str:
    return f"{owner['metadata']['name']}-{ordinal}"


@lru_cache(maxsize=4096)
def split_name_and_ordinal(name: str) -> tuple[str, int]:
    """Return the prefix and ordinal in an object's name, or ("", -1) if it has no ordinal."""
    match = _POD_NAME.fullmatch(name)
    return (match[1], int(match[2])) if match else ("", -1)


def get_revision(pod: WorkloadPod) -> str:
    return pod.labels.get(REVISION_LABEL, "")


def build_identity_labels(set_name: str, ordinal: int) -> dict[str, str]:
    return {
        "statefulset.kubernetes.io/pod-name": f"{set_name}-{ordinal}",
        "apps.kubernetes.io/pod-index": str(ordinal),
    }


def get_claim_templates(owner: JsonObject) -> dict[str, JsonObject]:
    """Return the claim templates by volume name."""
    return {item.get("metadata", {}).get("name", ""): item for item in owner["spec"].get("volumeClaimTemplates") or ()}


def build_stateful_pod(owner: JsonObject, template: JsonObject, ordinal: int, revision: str) -> JsonObject:
    """Build the StatefulSet pod for an ordinal, with its stable hostname and volumes that refer to its claims.

    `metadata.name` is left for the caller to set.
    """
    name = format_pod_name(owner, ordinal)
    reference = build_object_reference("apps/v1", "StatefulSet", owner)
    labels = {REVISION_LABEL: revision, **build_identity_labels(reference["name"], ordinal)}
    pod = build_pod_from_template(template, reference, f"{reference['name']}-", labels)
    spec = pod["spec"]
    spec["hostname"] = name
    spec.pop("subdomain", None)
    if owner["spec"].get("serviceName"):
        spec["subdomain"] = owner["spec"]["serviceName"]
    if claims := get_claim_templates(owner):
        from_claims = [{"name": claim, "persistentVolumeClaim": {"claimName": f"{claim}-{name}"}} for claim in claims]
        spec["volumes"] = from_claims + [volume for volume in spec.get("volumes") or () if volume["name"] not in claims]
    return pod


def build_claim(owner: JsonObject, template: JsonObject, name: str) -> JsonObject:
    metadata = template.get("metadata", {})
    labels = {**metadata.get("labels", {}), **owner["spec"]["selector"].get("matchLabels", {})}
    return deepcopy(
        {"metadata": {**metadata, "name": name, "namespace": "", "labels": labels}, "spec": template["spec"]}
    )


def build_claim_owner_references(owner: JsonObject, pod: JsonObject, references: list[JsonObject]) -> list[JsonObject]:
    """Return a claim's owner references, changed so that the garbage collector enforces the retention policy."""
    policy = owner["spec"].get("persistentVolumeClaimRetentionPolicy", {})
    others = [ref for ref in references if ref["uid"] not in (owner["metadata"]["uid"], pod["metadata"]["uid"])]
    if any(ref.get("controller") for ref in others):  # Another controller manages the claim.
        return others
    _, ordinal = split_name_and_ordinal(pod["metadata"]["name"])
    if policy.get("whenScaled") == "Delete" and ordinal not in get_desired_ordinals(owner):
        # The pod must be the only owner, so that the claim is collected with it.
        return [*others, build_controller_reference("v1", "Pod", pod)]
    if policy.get("whenDeleted") == "Delete":
        return [*others, build_controller_reference("apps/v1", "StatefulSet", owner)]
    return others
