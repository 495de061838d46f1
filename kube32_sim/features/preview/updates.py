"""Compare a manifest with the existing workload and its pods.

Template hashes differ between implementations, so different hashes do not prove that a pod is outdated.
"""

from __future__ import annotations

from collections.abc import Sequence
from copy import deepcopy
from typing import Any

from kube32_controllers.common.util.pod_control import compute_template_hash, get_controller_ref
from kube32_controllers.kube32.workload_controller import has_hash, resize_hash
from kube32_controllers.upstream.deployment.replica_sets import HASH_LABEL, strip_hash_label

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.placements import ClusterState, PreviewError, WorkloadUpdate, get_object_key
from kube32_sim.features.preview.pod_templates import REVISION_LABEL

RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
HOOK_ANNOTATIONS = frozenset(("helm.sh/hook", "argocd.argoproj.io/hook"))  # These Jobs are recreated for each run.
ROLLED_OUT_KINDS = ("Deployment", "DaemonSet", "StatefulSet")


def find_update(
    manifest: Manifest, obj: JsonObject, pods: Sequence[JsonObject], state: ClusterState, *, upstream: bool
) -> WorkloadUpdate | None:
    """Split an existing workload's pods into current and outdated pods, and return them as an update.

    Return None if the manifest is treated as new: the workload does not exist, is a Helm or Argo CD hook Job, or is a
    Pod that must be recreated. Live settings that the manifest omits, such as `replicas`, are copied into `obj`.

    Raises:
        PreviewError: The manifest changes an immutable selector.
    """
    kind, spec = obj["kind"], obj["spec"]
    live = state.index_objects(kind).get(get_object_key(obj), {})
    is_hook = kind == "Job" and not HOOK_ANNOTATIONS.isdisjoint(obj["metadata"].get("annotations") or ())
    if is_hook or (not live and not pods):
        return None
    active = [pod for pod in pods if not is_terminating(pod) and not (upstream and is_finished(pod))]
    if kind == "Pod":
        unchanged = active and not is_finished(active[0]) and _is_superset(active[0]["spec"], spec)
        return WorkloadUpdate(obj, manifest.display_name, active, ()) if unchanged else None
    live_spec = live.get("spec") or {}
    if upstream and kind in ROLLED_OUT_KINDS and (live_spec.get("selector") or spec["selector"]) != spec["selector"]:
        raise PreviewError(
            f"{manifest.display_name}: spec.selector: field is immutable; delete the existing {kind} first"
        )
    _keep_live_fields(spec, manifest.obj.get("spec") or {}, live_spec)
    if upstream and active and spec.pop("paused", False):  # A paused Deployment still scales, with its old template.
        spec["template"] = deepcopy(live_spec.get("template") or spec["template"])
        return WorkloadUpdate(obj, manifest.display_name, active, ())
    replica_sets = state.index_objects("ReplicaSet") if kind == "Deployment" else {}
    current, outdated = list[JsonObject](), list[JsonObject]()
    for pod in active:
        owner = replica_sets.get((manifest.namespace, (get_controller_ref(pod) or {}).get("name", "")), {})
        (current if kind not in ROLLED_OUT_KINDS or _is_current(pod, obj, owner, live) else outdated).append(pod)
    if (
        upstream
        and kind == "Deployment"
        and current
        and (revision := current[0]["metadata"].get("labels", {}).get(HASH_LABEL))
    ):
        spec["template"]["metadata"].setdefault("labels", {})[HASH_LABEL] = revision  # New pods join that ReplicaSet.
    return WorkloadUpdate(obj, manifest.display_name, current, outdated)


def _keep_live_fields(spec: JsonObject, written: JsonObject, live: JsonObject) -> None:
    """Copy `replicas`, `paused` and the restart annotation from the live spec if the manifest omits them.

    Autoscalers and `kubectl rollout` set these fields, and `kubectl apply` preserves them.
    """
    spec.update({field: live[field] for field in ("replicas", "paused") if field in live and field not in written})
    if restarted := live.get("template", {}).get("metadata", {}).get("annotations", {}).get(RESTARTED_AT):
        spec["template"].setdefault("metadata", {}).setdefault("annotations", {}).setdefault(RESTARTED_AT, restarted)


def _is_current(pod: JsonObject, obj: JsonObject, replica_set: JsonObject, live: JsonObject) -> bool:
    """Return whether a pod is up to date with the pod template of the workload `obj`.

    The first conclusive source decides: the pod's ReplicaSet, its hash label, the live workload, or the pod's fields.
    """
    template = _build_comparable_template(obj)
    if original := _build_comparable_template(replica_set):
        return original == template
    revision = resize_hash(compute_template_hash(obj["spec"]["template"]), 8)
    if has_hash(pod, HASH_LABEL, revision) or has_hash(pod, REVISION_LABEL, revision):
        return True
    if previous := _build_comparable_template(live):
        status = live.get("status") or {}
        updated = status.get("updatedReplicas") or status.get("updatedNumberScheduled")
        observed = status.get("observedGeneration") == live["metadata"].get("generation")
        if observed and updated and updated == status.get("replicas", status.get("currentNumberScheduled")):
            return previous == template  # The last rollout is complete.
        if previous != template and _matches_template(pod, previous, obj["kind"]):
            return False
    return _matches_template(pod, template, obj["kind"])


def _build_comparable_template(workload: JsonObject) -> JsonObject:
    """Return a workload's template without generated and empty metadata, or {} if it has none."""
    template = (workload.get("spec") or {}).get("template") or {}
    if not (template.get("spec") or {}).get("containers"):
        return {}
    metadata = strip_hash_label(template)["metadata"]
    return {
        "metadata": {key: metadata[key] for key in ("labels", "annotations") if metadata.get(key)},
        "spec": template["spec"],
    }


def _matches_template(pod: JsonObject, template: JsonObject, kind: str) -> bool:
    if kind == "DaemonSet":  # The controller rewrites these fields.
        template = {**template, "spec": {**template["spec"], "affinity": {}, "tolerations": []}}
    return _is_superset(pod, template)


def _is_superset(actual: Any, wanted: Any) -> bool:
    """Return whether `actual` equals `wanted` except for additions, such as those that admission makes."""
    if isinstance(wanted, dict):
        return all(_is_superset((actual or {}).get(key), value) for key, value in wanted.items())
    if isinstance(wanted, list) and all(isinstance(item, dict) for item in wanted):
        return all(any(_is_superset(other, item) for other in actual or ()) for item in wanted)
    return bool(actual == wanted)
