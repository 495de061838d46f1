"""Classify pods by what happens to them when they lose their node."""

from __future__ import annotations

from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject

_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"


def is_tied_to_node(pod: JsonObject) -> bool:
    """Return whether a pod is a DaemonSet or static pod, which exists only for its node and never moves."""
    return is_daemon_pod(pod) or _MIRROR_ANNOTATION in get_annotations(pod)
