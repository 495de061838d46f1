"""Build and advance pods for lifecycle tests."""

from typing import Any, cast

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.client import Client
from kube32_sim.kubelet.linux import pod_lifecycle
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.container_ids import format_container_id
from kube32_sim.kubelet.runtime.interface import RuntimeFeatures
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.pod_runtime import NodeHandle, PodRuntime
from kube32_sim.kubelet.state.pod import AdvanceResult, PodState, TerminatedState, create_pod_state
from kube32_sim.storage.logs import LogStore
from tests.support import objects

T0 = 1_767_225_600.0


def pending_pod(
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
    status = {"phase": "Pending"}
    return objects.pod("p", namespace="n", uid="u", resourceVersion="1", annotations=prefixed, spec=spec, status=status)


def deleted(obj: dict[str, Any], grace: int = 30) -> dict[str, Any]:
    """Mark a pod as terminating."""
    obj["metadata"] |= {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": grace}
    return obj


def advance(obj: dict[str, Any], state: PodState, now: float) -> AdvanceResult:
    """Advance a pod whose containers follow only its annotations and the defaults."""
    runtime = ContainerRuntime(VirtualClock(), LogStore())
    node = NodeHandle(
        runtime, cast(Client, None), host_ip="", features=RuntimeFeatures(), wake=lambda _: None, get_labels=dict
    )
    return pod_lifecycle.advance(obj, state, PodRuntime(node, CachedPod(obj)), now)


def start(obj: dict[str, Any]) -> AdvanceResult:
    return advance(obj, create_pod_state(obj, T0), T0)


def exited(code: int, started: float, finished: float, name: str = "app", restarts: int = 0) -> TerminatedState:
    """Build the outcome of an attempt. The times are offsets from T0."""
    container_id = format_container_id("u", name, restarts)
    return TerminatedState(code, T0 + started, T0 + finished, container_id=container_id)


def simulate(obj: dict[str, Any], *offsets: float) -> AdvanceResult:
    """Start a pod at T0, advance it to each offset in seconds, and return the last result."""
    step = start(obj)
    for offset in offsets:
        step = advance(obj, step.state, T0 + offset)
    return step


def reasons(step: AdvanceResult) -> list[str]:
    return [event.reason for event in step.events]


def running_flags(state: PodState) -> list[bool]:
    return [container.running is not None for container in state.containers]
