"""Find what a real cluster shows about the modules that its boards can load."""

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apis.core.node_state import has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.kube32 import WASM_BASE64, WASM_SHA256
from kube32_sim.apis.kube32.modules import get_image
from kube32_sim.features.preview.source.release import runs_real_release
from kube32_sim.features.preview.source.state import ClusterState


def judges_real_modules(state: ClusterState) -> bool:
    """Return whether the state has real boards whose modules a preview checks: those of a release, or any if strict."""
    if state.server_profile or not (state.is_strict or runs_real_release(state)):
        return False
    return any(reports_free_resources(node) and not has_simulated_kubelet(node) for node in state.nodes)


def list_running_images(state: ClusterState) -> frozenset[str]:
    """Return the images that a board has loaded by their names alone, as a custom build of the firmware may."""
    return frozenset(
        get_image(pod)
        for pod in state.pods
        if get_nested(pod, "status.phase") == "Running" and get_nested(pod, "spec.containers")
        if get_annotations(pod).keys().isdisjoint((WASM_BASE64, WASM_SHA256))
    )
