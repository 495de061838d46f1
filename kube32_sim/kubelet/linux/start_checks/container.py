"""Check a container's configuration, once its image is present. All functions are pure."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.interface import RuntimeView, get_security_setting
from kube32_sim.kubelet.state.pod import format_pod


def check_non_root(pod: JsonObject, spec: JsonObject, runtime: RuntimeView) -> str:
    """Return why `runAsNonRoot` keeps a container from starting, or "". An unknown user passes."""
    if not get_security_setting(pod, spec, "runAsNonRoot"):
        return ""
    subject = f'(pod: "{format_pod(pod)}", container: {spec["name"]})'
    run_as = get_security_setting(pod, spec, "runAsUser")
    if run_as is not None:
        return f"container's runAsUser breaks non-root policy {subject}" if run_as == 0 else ""
    user = runtime.get_image_user(spec["name"])
    if isinstance(user, str):
        problem = f"image has non-numeric user ({user}), cannot verify user is non-root"
        return f"container has runAsNonRoot and {problem} {subject}"
    return f"container has runAsNonRoot and image will run as root {subject}" if user == 0 else ""
