"""Classify pods by what happens to them when they lose their node."""

from __future__ import annotations

from kube32_controllers.common.util.pod_control import get_controller_ref
from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.annotations import MIRROR_POD_ANNOTATION


def is_mirror_pod(pod: JsonObject) -> bool:
    """Return whether a pod stands for a static pod, which a kubelet runs from a file."""
    return MIRROR_POD_ANNOTATION in get_annotations(pod)


def is_tied_to_node(pod: JsonObject) -> bool:
    """Return whether a pod is a DaemonSet or static pod, which exists only for its node and never moves."""
    is_custom_daemon_pod = (get_controller_ref(pod) or {}).get("kind") == "DaemonSet"  # such as OpenKruise's
    return is_daemon_pod(pod) or is_custom_daemon_pod or is_mirror_pod(pod)
