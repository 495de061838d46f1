"""Warn about simulator annotations that are misspelled, malformed, misplaced or missing.

Only Job and Helm hook pods exit by themselves, so other run-to-completion pods need `run-seconds`. The annotations are
defined in `apis/sim/annotations.py`.
"""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import KNOWN_ANNOTATIONS, RUN_SECONDS, is_job_or_hook_pod, validate_sim_annotations
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS

_PODS = ("", "pods")
_KINDS = {_PODS: "Pod", ("", "nodes"): "Node"}


def collect_warnings(group_resource: tuple[str, str], kind: str, obj: JsonObject, old: JsonObject | None) -> list[str]:
    """Return the warnings for a new object, or the warnings that an update introduces."""
    problems = _collect_annotation_warnings(group_resource, kind, obj)
    if old is None:
        return problems + _collect_completion_warnings(group_resource, obj)
    if not problems:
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


def _collect_completion_warnings(group_resource: tuple[str, str], obj: JsonObject) -> list[str]:
    """Return a warning if a standalone run-to-completion pod lacks `run-seconds` and will never exit."""
    if group_resource != _PODS or obj["metadata"].get("ownerReferences") or is_job_or_hook_pod(obj["metadata"]):
        return []
    return [f"{RUN_SECONDS} is not set: the containers run until the pod is deleted"] if _never_completes(obj) else []


def _never_completes(pod: JsonObject) -> bool:
    """Return whether a run-to-completion pod will run forever (see `kubelet/behavior.py`)."""
    spec = pod.get("spec") or {}
    if spec.get("restartPolicy") not in ("Never", "OnFailure") or spec.get("activeDeadlineSeconds") is not None:
        return False
    if RUN_SECONDS in ((pod.get("metadata") or {}).get("annotations") or {}):
        return False
    return any(not container.get("stdinOnce") for container in spec.get("containers") or ())
