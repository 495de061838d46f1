"""Build a Deployment's ReplicaSets, and read and write their revision annotations."""

from collections.abc import Iterable
from copy import deepcopy

from kube32_controllers.common.util.ownership import build_controller_reference
from kube32_controllers.common.util.pod_control import compute_template_hash, resolve_int_or_percent
from kube32_sim.apimachinery.meta import get_annotations, get_name, parse_int_annotation
from kube32_sim.apimachinery.types import JsonObject

HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
REVISION_HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED_REPLICAS = "deployment.kubernetes.io/desired-replicas"
MAX_REPLICAS = "deployment.kubernetes.io/max-replicas"
MAX_HISTORY_LENGTH = 2000  # characters
_UNCOPIED_ANNOTATIONS = (
    REVISION,
    REVISION_HISTORY,
    DESIRED_REPLICAS,
    MAX_REPLICAS,
    "kubectl.kubernetes.io/last-applied-configuration",
    "deprecated.deployment.rollback.to",
)


def sum_desired_replicas(*objects: JsonObject) -> int:
    """Return the sum of `spec.replicas` over the objects."""
    return sum(obj["spec"]["replicas"] for obj in objects)


def sum_status_field(counter: str, *objects: JsonObject) -> int:
    """Return the sum of the status field `counter` over the objects, counting a missing field as 0."""
    return sum(obj.get("status", {}).get(counter, 0) for obj in objects)


def get_revision(replica_set: JsonObject) -> int:
    """Return the revision annotation of a ReplicaSet or Deployment as an integer, or 0 if it is missing or invalid."""
    return parse_int_annotation(replica_set, REVISION) or 0


def has_current_status(replica_set: JsonObject) -> bool:
    """Return whether a ReplicaSet's controller has seen its latest spec."""
    return bool(sum_status_field("observedGeneration", replica_set) >= replica_set["metadata"].get("generation", 0))


def is_scaled_to_zero(replica_set: JsonObject) -> bool:
    """Return whether a ReplicaSet's status is up to date and both `spec.replicas` and `status.replicas` are 0."""
    is_empty = not sum_desired_replicas(replica_set) and not sum_status_field("replicas", replica_set)
    return is_empty and has_current_status(replica_set)


def uses_recreate_strategy(deployment: JsonObject) -> bool:
    """Return whether the strategy is Recreate rather than RollingUpdate."""
    return bool(deployment["spec"].get("strategy", {}).get("type") == "Recreate")


def compute_max_total_replicas(deployment: JsonObject) -> int:
    """Return the maximum number of pods during a rollout: `spec.replicas` plus maxSurge."""
    return sum_desired_replicas(deployment) + _resolve_limit(deployment, "maxSurge", up=True)


def compute_min_available(deployment: JsonObject) -> int:
    """Return the number of pods that must stay available: `spec.replicas` minus maxUnavailable.

    A percentage for maxUnavailable is rounded down. In a rolling update without surge, maxUnavailable is at least 1.
    """
    unavailable = _resolve_limit(deployment, "maxUnavailable", up=False)
    surge = _resolve_limit(deployment, "maxSurge", up=True)
    if not uses_recreate_strategy(deployment) and surge == 0:  # Otherwise, the rollout could not make progress.
        unavailable = max(1, unavailable)
    return max(0, sum_desired_replicas(deployment) - unavailable)


def _resolve_limit(deployment: JsonObject, field: str, *, up: bool) -> int:
    if uses_recreate_strategy(deployment):
        return 0
    value = deployment["spec"].get("strategy", {}).get("rollingUpdate", {}).get(field, "25%")
    return resolve_int_or_percent(value, sum_desired_replicas(deployment), up=up)


def strip_hash_label(template: JsonObject) -> JsonObject:
    """Return a pod template without the `pod-template-hash` label."""
    metadata = template.get("metadata") or {}
    labels = {key: value for key, value in (metadata.get("labels") or {}).items() if key != HASH_LABEL}
    return {**template, "metadata": {**metadata, "labels": labels}}


def has_current_template(replica_set: JsonObject, deployment: JsonObject) -> bool:
    return strip_hash_label(replica_set["spec"]["template"]) == strip_hash_label(deployment["spec"]["template"])


def compute_current_hash(deployment: JsonObject) -> str:
    """Return the hash of the Deployment's template and collision count."""
    template = deployment["spec"]["template"]
    collisions = sum_status_field("collisionCount", deployment)
    return compute_template_hash({**template, "collisionCount": collisions} if collisions else template)


def build_size_annotations(deployment: JsonObject) -> dict[str, str]:
    """Return the ReplicaSet annotations that record the Deployment's desired and maximum replica counts."""
    return {
        DESIRED_REPLICAS: str(sum_desired_replicas(deployment)),
        MAX_REPLICAS: str(compute_max_total_replicas(deployment)),
    }


def build_revision_annotations(deployment: JsonObject, new: JsonObject, old: Iterable[JsonObject]) -> dict[str, str]:
    """Return the new ReplicaSet's annotations merged with those that it inherits from the Deployment.

    The revision is raised above that of every old ReplicaSet. If a rollback has made an old ReplicaSet current again,
    its former revision is appended to the revision history annotation.
    """
    copied = {key: value for key, value in get_annotations(deployment).items() if key not in _UNCOPIED_ANNOTATIONS}
    annotations = {**get_annotations(new), **copied}
    previous = get_revision(new)
    revision = max(map(get_revision, old), default=0) + 1
    if previous < revision:
        annotations[REVISION] = str(revision)
        if previous:  # a rollback
            history = f"{annotations.get(REVISION_HISTORY, '')},{previous}".lstrip(",")
            while len(history) > MAX_HISTORY_LENGTH:
                history = history.partition(",")[2]
            annotations[REVISION_HISTORY] = history
    return annotations


def build_replica_set(deployment: JsonObject, replicas: int, old: Iterable[JsonObject] = ()) -> JsonObject:
    """Build the ReplicaSet for the Deployment's current template, with a revision that follows those of `old`."""
    pod_hash = compute_current_hash(deployment)
    copied = ("selector", "template", "minReadySeconds")
    spec = {key: deepcopy(value) for key, value in deployment["spec"].items() if key in copied}
    labels = spec["template"].setdefault("metadata", {}).setdefault("labels", {})
    labels[HASH_LABEL] = pod_hash
    spec["selector"].setdefault("matchLabels", {})[HASH_LABEL] = pod_hash
    prefix = get_name(deployment)[: 252 - len(pod_hash)]  # A name has at most 253 characters.
    revision_annotations = build_revision_annotations(deployment, new={"metadata": {}}, old=old)
    metadata = {
        "name": f"{prefix}-{pod_hash}",
        "namespace": deployment["metadata"]["namespace"],
        "labels": dict(labels),
        "annotations": build_size_annotations(deployment) | revision_annotations,
        "ownerReferences": [build_controller_reference("apps/v1", "Deployment", deployment)],
    }
    return {"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": {"replicas": replicas, **spec}}
