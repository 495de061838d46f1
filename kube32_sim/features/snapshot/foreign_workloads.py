"""Relate another cluster's pods and revisions to their workloads, for snapshots and previews.

Our controllers recognize a pod by a hash of its template with our defaults. Every implementation hashes differently,
and kube32 fills in almost no defaults. So whatever is read from another cluster gets our defaults first, and then its
up-to-date pods get our hashes and owners.
"""

from contextlib import suppress
from typing import Any

from kube32_controllers.common.util.history import get_revision_template
from kube32_controllers.kube32.device.objects import HASH_ANNOTATION, build_pod

from kube32_sim.apimachinery.meta import get_annotations, get_controller_of, get_labels, get_name, get_nested
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.defaults import set_pod_template_defaults
from kube32_sim.apis.kube32.strategy import DRIVERS

_TEMPLATE_SCHEMA = "io.k8s.api.core.v1.PodTemplateSpec"


def default_revision_template(revision: JsonObject) -> None:
    """Apply the defaults to the template in a ControllerRevision, so that it still equals that of its workload."""
    if written := get_revision_template(revision):
        with suppress(DecodeError):  # Another controller's revision may hold anything.
            template, unknown_fields = decode_value(written, _TEMPLATE_SCHEMA, lenient=True)
            if not unknown_fields and "containers" in template.get("spec", {}):
                set_pod_template_defaults(template)
                data = revision["data"]
                revision["data"] = {**data, "spec": {**data["spec"], "template": {"$patch": "replace", **template}}}


def with_job_selector(job: JsonObject) -> JsonObject:
    """Return a Job with a selector, which handwritten files and kube32 before 0.2.0 leave out."""
    if not get_nested(job, "spec.template") or "selector" in job["spec"]:
        return job
    selector = {"matchLabels": {"job-name": get_name(job)}}
    template = job["spec"]["template"]
    labels = (get_nested(template, "metadata.labels") or {}) | selector["matchLabels"]
    template = {**template, "metadata": {**template.get("metadata", {}), "labels": labels}}
    return {**job, "spec": {**job["spec"], "manualSelector": True, "selector": selector, "template": template}}


def adopt_driver_pod(pod: JsonObject, device: JsonObject) -> None:
    """Give a Device's driver pod the hash that our controller expects, in place.

    This assumes that the pod is up to date, because kube32 replaces it as soon as its Device changes.
    """
    if get_nested(device, "spec.driver") not in DRIVERS:  # A later firmware may have more of them.
        return
    spec = pod["spec"]
    ports = spec["containers"][0].get("ports")
    port = ports[0].get("containerPort") if ports else None
    node = {
        "metadata": {"name": spec.get("nodeName", "")},
        "status": {"daemonEndpoints": {"kubeletEndpoint": {"Port": port}}},
    }
    pod_hash = get_annotations(build_pod(device, node))[HASH_ANNOTATION]
    pod["metadata"]["annotations"] = {**get_annotations(pod), HASH_ANNOTATION: pod_hash}


def has_current_template(pod: JsonObject, workload: JsonObject) -> bool:
    """Return whether a pod has its workload's template, by the workload's status or else by the pod's fields."""
    status = workload.get("status") or {}
    if status.get("observedGeneration") == workload["metadata"].get("generation"):
        if "updateRevision" in status:
            return bool(get_labels(pod).get("controller-revision-hash") == status["updateRevision"])
        updated = status.get("updatedReplicas") or status.get("updatedNumberScheduled")
        if updated and updated == status.get("replicas", status.get("currentNumberScheduled")):
            return True
    return matches_template(pod, workload)


def matches_template(pod: JsonObject, workload: JsonObject) -> bool:
    """Return whether a pod has every field of its workload's template."""
    template = workload["spec"]["template"]
    # A DaemonSet's controller rewrites the affinity and tolerations of each pod, so do not compare them.
    if workload["kind"] == "DaemonSet":
        template = {**template, "spec": {**template["spec"], "affinity": {}, "tolerations": []}}
    return _is_superset(pod, template)


def _is_superset(actual: Any, wanted: Any) -> bool:
    """Return whether `actual` equals `wanted` except for additions, such as those that admission makes."""
    if isinstance(wanted, dict):
        return all(_is_superset((actual or {}).get(key), value) for key, value in wanted.items())
    if isinstance(wanted, list) and all(isinstance(item, dict) for item in wanted):
        return all(any(_is_superset(other, item) for other in actual or ()) for item in wanted)
    return bool(actual == wanted)


def replace_controller(obj: JsonObject, owner: JsonObject) -> None:
    """Make a workload the controller of an object, in place.

    kube32 0.2.0 names a pod's Deployment as its second owner, which must not then appear twice.
    """
    old = get_controller_of(obj)
    metadata = owner["metadata"]
    others = [
        reference
        for reference in obj["metadata"].get("ownerReferences") or ()
        if reference is not old and reference.get("uid") != metadata["uid"]
    ]
    new = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": metadata["name"], "uid": metadata["uid"]}
    obj["metadata"]["ownerReferences"] = [{**new, "controller": True, "blockOwnerDeletion": True}, *others]
