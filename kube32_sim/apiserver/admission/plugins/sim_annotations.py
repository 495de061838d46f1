"""Warnings about annotations that are to steer the simulation and will not: misspelt, malformed, or in a wrong place.

And about the one that is missing where containers are to come to an end: in a cluster they would by themselves.  Which
there are is in `apis/sim/annotations.py`.  The boards tell the same by events, where they come upon them.
"""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import KNOWN_ANNOTATIONS, RUN_SECONDS, validate_sim_annotations
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS

_PODS, _JOBS = ("", "pods"), ("batch", "jobs")
_KINDS = {_PODS: "Pod", ("", "nodes"): "Node"}


def warnings(group_resource: tuple[str, str], kind: str, obj: JsonObject, old: JsonObject | None) -> list[str]:
    """About a new object, or about what a change (of `old`) brings."""
    found = _check_annotations(group_resource, kind, obj)
    if old is None:
        return found + _check_completion(group_resource, obj)
    if not found:
        return found
    before = _check_annotations(group_resource, kind, old)
    return [problem for problem in found if problem not in before]


def _check_annotations(group_resource: tuple[str, str], kind: str, obj: JsonObject) -> list[str]:
    if group_resource in _KINDS:
        return validate_sim_annotations(_KINDS[group_resource], obj["metadata"])
    path = POD_TEMPLATE_PATHS.get(group_resource)
    if path is None:
        return []
    annotations = obj["metadata"].get("annotations") or {}
    where = ".".join((*path, "metadata.annotations"))
    misplaced = [
        f"annotation {name} does nothing on a {kind}; it belongs into {where}"
        for name in annotations
        if name in KNOWN_ANNOTATIONS["Pod"]
    ]
    template: Any = obj
    for key in path:
        template = (template or {}).get(key)
    inside = validate_sim_annotations("Pod", (template or {}).get("metadata") or {})
    return misplaced + [f"{where}: {problem}" for problem in inside]


def _check_completion(group_resource: tuple[str, str], obj: JsonObject) -> list[str]:
    """Of a new Job, or of a new pod that is to end some day; that an owner has one is told where that is created."""
    if group_resource not in (_PODS, _JOBS) or obj["metadata"].get("ownerReferences"):
        return []
    spec = obj.get("spec") or {}
    if group_resource == _PODS:
        return (
            [f"{RUN_SECONDS} is not set: the containers run until the pod is deleted"] if _never_completes(obj) else []
        )
    if spec.get("activeDeadlineSeconds") is not None or not _never_completes(spec.get("template") or {}):
        return []
    return [f"spec.template.metadata.annotations: {RUN_SECONDS} is not set: the Job's pods run until they are deleted"]


def _never_completes(pod: JsonObject) -> bool:
    """Whether containers of a pod, or a template, are there to end and never will (see `kubelet/behavior.py`)."""
    spec = pod.get("spec") or {}
    if spec.get("restartPolicy") not in ("Never", "OnFailure") or spec.get("activeDeadlineSeconds") is not None:
        return False
    if RUN_SECONDS in ((pod.get("metadata") or {}).get("annotations") or {}):
        return False
    return any(not container.get("stdinOnce") for container in spec.get("containers") or ())
