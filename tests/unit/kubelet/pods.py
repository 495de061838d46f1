"""Pods for the tests of pod life: a few fields make one."""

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
    """Containers by name (`app` where none is given); annotations without their prefix."""
    prefixed = {f"sim.kube32.io/{key}": value for key, value in (annotations or {}).items()}
    regular = [{"name": name, "image": f"{name}:1"} for name in containers or ("app",)]
    spec = {"restartPolicy": policy, "containers": regular, "initContainers": list(init), **spec}
    return objects.pod("p", namespace="n", uid="u", annotations=prefixed, spec=spec, status={"phase": "Pending"})


def deleted(given: dict[str, Any], grace: int = 30) -> dict[str, Any]:
    """The pod, being deleted."""
    given["metadata"] |= {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": grace}
    return given


def live(given: dict[str, Any], *moments: float) -> AdvanceResult:
    """A life begun at T0, followed to each of the moments (seconds after T0); what came of the last step."""
    life, _ = start_pod(given, T0)
    step = AdvanceResult(life)
    for moment in moments:
        step = advance(given, step.state, T0 + moment)
    return step


def reasons(step: AdvanceResult) -> list[str]:
    return [happening.reason for happening in step.events]


def runs(life: PodState) -> list[bool]:
    return [container.running_since is not None for container in life.containers]
