"""Build and advance pods for lifecycle tests."""

from typing import Any

from kube32_sim.kubelet.pod_lifecycle import AdvanceResult, PodState, advance, start_pod
from tests.support import objects

T0 = 1_767_225_600.0


def pod(
    *containers: str,
    policy: str = "Always",
    init: tuple[dict[str, Any], ...] = (),
    annotations: dict[str, str] | None = None,
    **spec: Any,
) -> dict[str, Any]:
    """Build a pod with the named containers (default `app`). Annotation keys omit their prefix."""
    prefixed = {f"sim.kube32.io/{key}": value for key, value in (annotations or {}).items()}
    regular = [{"name": name, "image": f"{name}:1"} for name in containers or ("app",)]
    spec = {"restartPolicy": policy, "containers": regular, "initContainers": list(init), **spec}
    return objects.pod("p", namespace="n", uid="u", annotations=prefixed, spec=spec, status={"phase": "Pending"})


def deleted(obj: dict[str, Any], grace: int = 30) -> dict[str, Any]:
    """Mark a pod as terminating."""
    obj["metadata"] |= {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": grace}
    return obj


def simulate(obj: dict[str, Any], *offsets: float) -> AdvanceResult:
    """Start a pod at T0, advance it to each offset in seconds, and return the last result."""
    state, _ = start_pod(obj, T0)
    step = AdvanceResult(state)
    for offset in offsets:
        step = advance(obj, step.state, T0 + offset)
    return step


def reasons(step: AdvanceResult) -> list[str]:
    return [event.reason for event in step.events]


def running_flags(state: PodState) -> list[bool]:
    return [container.running_since is not None for container in state.containers]
