"""Complete the workloads of a state, so that the simulator's controllers adopt their pods instead of replacing them.

An export often lacks ReplicaSets, ControllerRevisions or the workloads themselves, and every implementation computes
template hashes differently.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from copy import deepcopy

from kube32_controllers.common.util.pod_control import compute_template_hash
from kube32_controllers.kube32.daemonset import compute_revision_hash
from kube32_controllers.kube32.deployment import compute_pod_template_hash
from kube32_controllers.kube32.workload_controller import has_hash
from kube32_controllers.upstream.deployment.replica_sets import HASH_LABEL, compute_current_hash, strip_hash_label
from kube32_controllers.upstream.statefulset.identity import REVISION_LABEL

from kube32_sim.apimachinery.meta import get_controller_of, get_labels, get_name, get_namespace_and_name, get_nested
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.features.preview.cluster_copy.injection import Sample
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import WORKLOAD_KINDS
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.features.snapshot.foreign_workloads import has_current_template, matches_template, replace_controller

# This takes the place of the template hash for pods that come from an earlier, unknown version of their template.
OUTDATED = "outdated"

WorkloadId = tuple[str, str, str]  # kind, namespace, name
Objects = dict[str, dict[tuple[str, str], JsonObject]]  # by kind, then by namespace and name


def adopt_pods(
    objects: Objects, planned: Mapping[WorkloadId, JsonObject], warnings: Warnings, *, replica_sets: bool
) -> None:
    """Add missing owners and update the pods' owner references and hash labels, in place.

    The metadata of the objects must not be shared, and must include a UID.

    Args:
        planned: The defaulted workloads of the manifests. One whose pods exist is assumed to exist too.
        replica_sets: Deployments own their pods through ReplicaSets, as they do upstream.
    """
    with_history = {get_nested(get_controller_of(obj), "uid") for obj in objects["ControllerRevision"].values()}
    for key, pods in _group_by_workload(objects).items():
        kind, namespace, name = key
        workload = objects[kind].get((namespace, name))
        if workload is None and key in planned:
            workload = objects[kind][namespace, name] = _reconstruct(planned[key], pods)
        if workload is None:
            continue
        if kind == "Deployment" and replica_sets:
            _add_replica_sets(objects, workload, pods, warnings)
            continue
        has_revisions = replica_sets and workload["metadata"]["uid"] in with_history
        if kind in ("Deployment", "DaemonSet", "StatefulSet") and not has_revisions:
            _relabel(objects, workload, pods, has_upstream_hashes=replica_sets)
        for pod in pods:
            _set_controller(pod, workload)
    for replica_set in objects["ReplicaSet"].values():
        reference = get_controller_of(replica_set) or {}
        if deployment := objects["Deployment"].get((get_namespace_and_name(replica_set)[0], reference.get("name", ""))):
            _set_controller(replica_set, deployment)


def find_samples(objects: Objects) -> dict[Workload, Sample]:
    """Return the newest running pod of each workload whose template is known.

    Call this before `adopt_pods`, which changes the labels that show a pod's revision.
    """
    samples = {}
    for (kind, namespace, name), pods in _group_by_workload(objects).items():
        # A controller of another kind has no template. For example, Spark's driver pod controls its executor pods.
        workload = objects[kind].get((namespace, name)) if kind in WORKLOAD_KINDS else None
        for pod in sorted(filter(is_active, pods), key=lambda pod: pod["metadata"]["creationTimestamp"], reverse=True):
            reference = get_controller_of(pod) or {}
            replica_set = objects["ReplicaSet"].get((namespace, reference["name"]))
            source = replica_set if reference["kind"] == "ReplicaSet" else None
            if source is None and workload is not None and _is_current(objects, workload, pod):
                source = workload
            if source is not None:
                samples[Workload(namespace, f"{kind}/{name}")] = Sample(pod, source["spec"]["template"]["spec"])
                break
    return samples


def _group_by_workload(objects: Objects) -> dict[WorkloadId, list[JsonObject]]:
    groups = defaultdict(list)
    for (namespace, _), pod in objects["Pod"].items():
        reference = get_controller_of(pod)
        if reference is None or reference.get("apiVersion") not in ("apps/v1", "batch/v1", "v1"):
            continue
        kind = reference.get("kind", "")
        name = reference.get("name", "")
        if kind == "ReplicaSet":
            replica_set = objects[kind].get((namespace, name))
            parent = get_controller_of(replica_set) if replica_set else None
            suffix = f"-{get_labels(pod).get(HASH_LABEL)}"
            if parent is not None and parent.get("kind") == "Deployment":
                kind = "Deployment"
                name = parent.get("name", "")
            elif replica_set is None and name.endswith(suffix):
                kind = "Deployment"
                name = name.removesuffix(suffix)
        if kind != "Node":
            groups[kind, namespace, name].append(pod)
    return groups


def _reconstruct(planned: JsonObject, pods: Sequence[JsonObject]) -> JsonObject:
    """Return the workload that presumably created `pods`: the planned one, with their number and template."""
    workload = deepcopy(planned)
    spec = workload["spec"]
    if "replicas" in spec:
        spec["replicas"] = sum(map(is_active, pods))
    if not matches_template(pods[0], workload) and workload["kind"] != "Job":
        spec["template"] = _derive_template(pods[0], workload)
    namespace, name = get_namespace_and_name(workload)
    uid = f"assumed-{workload['kind']}-{namespace}-{name}"
    workload["metadata"] = {"name": name, "namespace": namespace, "uid": uid, "generation": 1}
    workload["metadata"]["creationTimestamp"] = pods[0]["metadata"]["creationTimestamp"]
    if workload["kind"] == "Job":
        spec |= {"manualSelector": True, "selector": {"matchLabels": get_labels(pods[0])}}
        spec["template"]["metadata"] = {**spec["template"].get("metadata", {}), "labels": get_labels(pods[0])}
    return workload


def _derive_template(pod: JsonObject, workload: JsonObject) -> JsonObject:
    template = workload["spec"]["template"]
    added = {"nodeName", "hostname", "subdomain", "priority", "preemptionPolicy", "overhead", "ephemeralContainers"}
    if workload["kind"] == "DaemonSet":
        # A DaemonSet's controller uses these fields to pin each pod to its node, so they are not from the template.
        added |= {"affinity", "nodeSelector"}
    spec = {name: value for name, value in pod["spec"].items() if name not in added}
    spec |= {name: value for name, value in template["spec"].items() if name in added}
    # The derived template must differ from the new one, or no rollout would start. The annotation ensures that, even if
    # the change affects only the pod's metadata.
    metadata = {"labels": get_labels(template), "annotations": {"sim.kube32.io/template": OUTDATED}}
    return {"metadata": metadata, "spec": spec}


def _add_replica_sets(objects: Objects, deployment: JsonObject, pods: Iterable[JsonObject], warnings: Warnings) -> None:
    """Give every pod of a Deployment an existing ReplicaSet as its owner.

    If no valid ReplicaSet is possible, the Deployment owns the pod directly, and gets a warning.
    """
    namespace, name = get_namespace_and_name(deployment)
    assumed: set[str] = set()
    for pod in pods:
        reference = get_controller_of(pod) or {}
        replica_set = objects["ReplicaSet"].get((namespace, reference.get("name", "")))
        if reference.get("kind") != "ReplicaSet" or replica_set is None:
            is_current = _is_current(objects, deployment, pod)
            pod_hash = compute_current_hash(deployment) if is_current else OUTDATED
            key = (namespace, f"{name}-{pod_hash}")
            if key not in objects["ReplicaSet"]:
                template = deployment["spec"]["template"] if is_current else _derive_template(pod, deployment)
                built = _build_replica_set(deployment, template, pod_hash)
                # If the selector conflicts with the hash label, this ReplicaSet is invalid. If it were stored, the
                # ReplicaSet controller would create and release pods without end.
                if not compile_label_selector(built["spec"]["selector"]).matches(get_labels(built)):
                    problem = (
                        f"no pod can be replaced, because spec.selector conflicts with the label {HASH_LABEL}; "
                        "recreate the Deployment without that requirement"
                    )
                    warnings.add(Kind.INVALID_FIELD, f"Deployment/{name}", problem=problem)
                    _set_controller(pod, deployment)
                    continue
                objects["ReplicaSet"][key] = built
                assumed.add(pod_hash)
            replica_set = objects["ReplicaSet"][key]
            if pod_hash in assumed:
                replica_set["spec"]["replicas"] += is_active(pod)
            _set_label(pod, HASH_LABEL, pod_hash)
        _set_controller(pod, replica_set)


def _build_replica_set(deployment: JsonObject, template: JsonObject, pod_hash: str) -> JsonObject:
    namespace, name = get_namespace_and_name(deployment)
    labels = {**get_labels(template), HASH_LABEL: pod_hash}
    selector = deployment["spec"].get("selector") or {}
    metadata = {"name": f"{name}-{pod_hash}", "namespace": namespace, "labels": labels, "generation": 1}
    metadata["creationTimestamp"] = deployment["metadata"]["creationTimestamp"]
    replica_set = {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {**metadata, "uid": f"{deployment['metadata']['uid']}-{pod_hash}"},
        "spec": {
            "replicas": 0,
            "selector": {**selector, "matchLabels": {**selector.get("matchLabels", {}), HASH_LABEL: pod_hash}},
            "template": {**template, "metadata": {**template.get("metadata", {}), "labels": labels}},
        },
    }
    _set_controller(replica_set, deployment)
    return replica_set


def _relabel(objects: Objects, workload: JsonObject, pods: Iterable[JsonObject], *, has_upstream_hashes: bool) -> None:
    """Give the up-to-date pods of a workload the hash that the simulator's controller expects."""
    label = HASH_LABEL if workload["kind"] == "Deployment" else REVISION_LABEL
    pod_hash = compute_template_hash(workload["spec"]["template"])
    if workload["kind"] == "StatefulSet":
        pod_hash = f"{get_name(workload)}-{pod_hash}"
    elif not has_upstream_hashes:
        pod_hash = compute_pod_template_hash(workload) if label == HASH_LABEL else compute_revision_hash(workload)
    for pod in pods:
        is_hashed = has_hash(get_labels(pod), label, pod_hash)
        if is_hashed and not has_upstream_hashes:
            continue
        # kube32's form of a hash has another length, and upstream's controllers accept only their own.
        if is_hashed or _is_current(objects, workload, pod):
            _set_label(pod, label, pod_hash)
        elif label not in get_labels(pod):
            _set_label(pod, label, OUTDATED)
    if has_upstream_hashes and "status" in workload:
        workload["status"] = {key: value for key, value in workload["status"].items() if key != "collisionCount"}


def _is_current(objects: Objects, workload: JsonObject, pod: JsonObject) -> bool:
    """Return whether a pod has its workload's template.

    The first conclusive source decides: the pod's ReplicaSet, the workload's status, or the pod's fields.
    """
    template = workload["spec"]["template"]
    reference = get_controller_of(pod) or {}
    replica_set = objects["ReplicaSet"].get((get_namespace_and_name(pod)[0], reference.get("name", "")))
    if replica_set is not None and reference.get("kind") == "ReplicaSet":
        return strip_hash_label(replica_set["spec"]["template"]) == strip_hash_label(template)
    was_derived = get_nested(template, "metadata.annotations") == {"sim.kube32.io/template": OUTDATED}
    return was_derived or has_current_template(pod, workload)


def _set_label(pod: JsonObject, label: str, value: str) -> None:
    pod["metadata"]["labels"] = {**get_labels(pod), label: value}


def _set_controller(obj: JsonObject, owner: JsonObject) -> None:
    if get_nested(get_controller_of(obj), "uid") != owner["metadata"]["uid"]:
        replace_controller(obj, owner)
