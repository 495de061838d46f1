"""Reject simulator annotations that are misspelled or malformed, and warn about misplaced or missing ones.

The annotations are defined in `apis/sim/annotations.py`.
"""

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_nested
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import KNOWN_ANNOTATIONS, RUN_SECONDS, find_annotation_problem, is_job_or_hook_pod
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS

_OWN_PATH = "metadata.annotations"
ANNOTATION_PATHS = {
    PODS: _OWN_PATH,
    NODES: _OWN_PATH,
    **{resource: ".".join((*path, _OWN_PATH)) for resource, path in POD_TEMPLATE_PATHS.items()},
}
"""Where each resource has the annotations that a kubelet acts on."""


def validate(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """Raise a 422 ApiError if a client adds or changes an annotation, and its name is unknown or its value invalid.

    A workload from a store or snapshot may have such an annotation. It can be updated, and its controller may copy it.
    """
    if context.user.is_builtin:
        return
    resource_type = context.resource_type
    path = ANNOTATION_PATHS[resource_type.group_resource]
    kind = "Node" if resource_type.group_resource == NODES else "Pod"
    previous = get_nested(old, path) or {}
    causes = errors.collect_field_errors(
        lambda: [
            errors.invalid_value(path, name, problem)
            for name, text in (get_nested(obj, path) or {}).items()
            if previous.get(name) != text and (problem := find_annotation_problem(kind, name, text))
        ]
    )
    if causes:
        raise errors.invalid(resource_type.group, resource_type.kind, obj["metadata"].get("name", ""), causes)


def collect_placement_warnings(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
    """Return a warning for each annotation for pods that a write adds to a workload instead of to its template."""
    resource_type = context.resource_type
    path = ANNOTATION_PATHS[resource_type.group_resource]
    previous = get_nested(old, _OWN_PATH) or {}
    return [
        f"annotation {name} has no effect on a {resource_type.kind}; move it to {path}"
        for name in get_annotations(obj)
        if name in KNOWN_ANNOTATIONS["Pod"] and name not in previous
    ]


def collect_completion_warnings(pod: JsonObject, context: WriteContext, config: AdmissionConfig) -> list[str]:
    """Return a warning if nothing will make a new, standalone run-to-completion pod exit."""
    metadata = pod["metadata"]
    spec = pod.get("spec") or {}
    if spec.get("restartPolicy") not in ("Never", "OnFailure") or spec.get("activeDeadlineSeconds") is not None:
        return []
    if metadata.get("ownerReferences") or is_job_or_hook_pod(metadata) or RUN_SECONDS in get_annotations(pod):
        return []
    node = context.cluster.get(NODES, "", spec["nodeName"]) if spec.get("nodeName") else None
    node_labels = {} if node is None else get_labels(node)
    containers = spec.get("containers") or ()
    found = (
        config.find_behavior(pod, each, node_labels) for each in (*(spec.get("initContainers") or ()), *containers)
    )
    if any(behavior and behavior.image_pull and behavior.image_pull.error for behavior in found):
        return []  # The pod is meant not to start.
    for container in containers:
        behavior = config.find_behavior(pod, container, node_labels)
        has_duration = behavior is not None and behavior.get_run(0).duration is not None
        if not (has_duration or container.get("stdinOnce") or config.may_exit_by_itself(pod, container, behavior)):
            return [
                "on a simulated node, the containers run until the pod is deleted; "
                f"to end them, use a ContainerBehavior or {RUN_SECONDS}"
            ]
    return []
