"""Check that runc can work within the limits of a pod's or a container's cgroup. All functions are pure."""

from typing import Literal

from kube32_sim.apimachinery.quantity import parse_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_sidecar

# runc needs memory inside the cgroup while it sets a container up. How much depends on its version and on the kernel.
FATAL_MEMORY_LIMIT = 1 << 20
SAFE_MEMORY_LIMIT = 6 << 20
# Linux accepts a CFS quota below 2**44 microseconds, and each CPU of a limit adds 100,000 microseconds. A typo such as
# `cpu: 500M` for `cpu: 500m` exceeds this maximum.
_MAX_CPUS = (1 << 44) // 100_000

LimitedResource = Literal["cpu", "memory"]


def get_limit(spec: JsonObject, resource: LimitedResource) -> int:
    """Return a limit in a pod's or container's spec in bytes or whole CPUs, or 0 if there is none."""
    text = ((spec.get("resources") or {}).get("limits") or {}).get(resource)
    return parse_value(text) if text else 0


def compute_pod_limit(spec: JsonObject, resource: LimitedResource) -> int:
    """Return a limit of a pod's cgroup. It has none unless the pod itself or each of its containers has one."""
    limit = get_limit(spec, resource)
    if not limit:
        sidecars = 0
        for container in spec.get("initContainers") or ():
            if not (own := get_limit(container, resource)):
                return 0
            limit = max(limit, sidecars + own)
            sidecars += own if is_sidecar(container) else 0
        regular = [get_limit(container, resource) for container in spec["containers"]]
        if not all(regular):
            return 0
        limit = max(limit, sidecars + sum(regular))
    overhead = (spec.get("overhead") or {}).get(resource)
    return limit + parse_value(overhead) if overhead else limit


def check_limits(*, memory: int, cpus: int) -> str:
    """Return runc's error for a cgroup with these limits, or ""."""
    if 0 < memory <= FATAL_MEMORY_LIMIT:
        return "container init was OOM-killed (memory limit too low?)"
    if cpus > _MAX_CPUS:
        return f'error setting cgroup config: failed to write "{cpus * 100_000} 100000" to cpu.max: invalid argument'
    return ""
