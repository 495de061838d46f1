"""Warn about simulator annotations that are misspelled, malformed, misplaced or missing.

The annotations are defined in `apis/sim/annotations.py`.
"""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_labels
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import GROUP
from kube32_sim.apis.sim.annotations import KNOWN_ANNOTATIONS, RUN_SECONDS, is_job_or_hook_pod, validate_sim_annotations
from kube32_sim.apis.sim.container_behaviors import PLURAL, ContainerBehavior, parse_container_behavior
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS

_KINDS = {PODS: "Pod", NODES: "Node"}


def collect_warnings(group_resource: tuple[str, str], kind: str, obj: JsonObject, old: JsonObject | None) -> list[str]:
    """Return the warnings for a new object, or the warnings that an update introduces."""
    problems = _collect_annotation_warnings(group_resource, kind, obj)
    if old is None or not problems:
        return problems
    old_problems = _collect_annotation_warnings(group_resource, kind, old)
    return [problem for problem in problems if problem not in old_problems]


def _collect_annotation_warnings(group_resource: tuple[str, str], kind: str, obj: JsonObject) -> list[str]:
    if group_resource in _KINDS:
        return validate_sim_annotations(_KINDS[group_resource], obj["metadata"])
    path = POD_TEMPLATE_PATHS.get(group_resource)
    if path is None:
        return []
    annotations = obj["metadata"].get("annotations") or {}
    field_path = ".".join((*path, "metadata.annotations"))
    misplaced = [
        f"annotation {name} has no effect on a {kind}; move it to {field_path}"
        for name in annotations
        if name in KNOWN_ANNOTATIONS["Pod"]
    ]
    template: Any = obj
    for key in path:
        template = (template or {}).get(key)
    template_problems = validate_sim_annotations("Pod", (template or {}).get("metadata") or {})
    return misplaced + [f"{field_path}: {problem}" for problem in template_problems]


def collect_completion_warnings(pod: JsonObject, context: WriteContext, config: AdmissionConfig) -> list[str]:
    """Return a warning if nothing will make a new, standalone run-to-completion pod exit."""
    metadata = pod["metadata"]
    spec = pod.get("spec") or {}
    if spec.get("restartPolicy") not in ("Never", "OnFailure") or spec.get("activeDeadlineSeconds") is not None:
        return []
    if metadata.get("ownerReferences") or is_job_or_hook_pod(metadata) or RUN_SECONDS in get_annotations(pod):
        return []
    behaviors = [parse_container_behavior(obj) for obj in context.cluster.list((GROUP, PLURAL))]
    node = context.cluster.get(NODES, "", spec["nodeName"]) if spec.get("nodeName") else None
    node_labels = {} if node is None else get_labels(node)

    def find_behavior(container: JsonObject) -> ContainerBehavior | None:
        return next((behavior for behavior in behaviors if behavior.matches(pod, container, node_labels)), None)

    containers = spec.get("containers") or ()
    found = map(find_behavior, (*(spec.get("initContainers") or ()), *containers))
    if any(behavior and behavior.image_pull and behavior.image_pull.error for behavior in found):
        return []  # The pod is meant not to start.
    for container in containers:
        behavior = find_behavior(container)
        has_duration = behavior is not None and behavior.get_run(0).duration is not None
        if not (has_duration or container.get("stdinOnce") or config.may_exit_by_itself(pod, container, behavior)):
            return [
                "on a simulated node, the containers run until the pod is deleted; "
                f"to end them, use a ContainerBehavior or {RUN_SECONDS}"
            ]
    return []
