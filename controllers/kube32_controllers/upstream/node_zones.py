"""Limit how quickly the failed nodes of a zone are tainted NoExecute, as kube-controller-manager does.

Follows `pkg/controller/nodelifecycle` and `pkg/controller/nodelifecycle/scheduler` of Kubernetes 1.36.
"""

from collections import Counter
from math import inf

from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.apimachinery.types import JsonObject

# kube-controller-manager's defaults.
UNHEALTHY_FRACTION = 0.55
UNHEALTHY_MIN_NODES = 3
LARGE_ZONE_SIZE = 50
LARGE_ZONE_SLOWDOWN = 10


class ZoneRateLimiter:
    """Allows at most one node per zone to be tainted NoExecute every `interval` seconds.

    If at least three nodes and 55% of a zone have failed while others are still ready, a network partition is likely.
    Tainting then stops in a zone of up to 50 nodes, and is ten times slower in a larger zone.
    """

    def __init__(self, interval: float) -> None:
        self._interval = interval
        self._nodes: dict[str, tuple[str, bool]] = {}  # zone and readiness by node name
        self._counts = Counter[tuple[str, bool]]()
        self._last_tainted: dict[str, tuple[str, float]] = {}  # node name and time by zone

    @property
    def has_ready_node(self) -> bool:
        """Whether the cluster has a ready node."""
        return any(ready and count > 0 for (_, ready), count in self._counts.items())

    def observe(self, name: str, node: JsonObject | None, *, ready: bool) -> None:
        """Record a node's zone and readiness. `node` is None if it was deleted."""
        if name in self._nodes:
            self._counts[self._nodes.pop(name)] -= 1
        if node is not None:
            zone = "/".join(get_labels(node).get(f"topology.kubernetes.io/{key}", "") for key in ("region", "zone"))
            self._nodes[name] = zone, ready
            self._counts[zone, ready] += 1

    def would_taint(self, name: str) -> bool:
        """Return whether a node would be tainted NoExecute if it failed, and the other nodes stayed as they are."""
        zone, is_ready = self._nodes.get(name, ("", False))
        ready_elsewhere = sum(count for (_, ready), count in self._counts.items() if ready) - is_ready
        interval = self.compute_interval(self._counts[zone, True] - is_ready, self._counts[zone, False] + is_ready)
        return ready_elsewhere > 0 and interval < inf

    def compute_interval(self, ready: int, failed: int) -> float:
        """Return the seconds between two taints in a zone with these numbers of nodes, or infinity for no taints."""
        if ready and failed >= UNHEALTHY_MIN_NODES and failed / (ready + failed) >= UNHEALTHY_FRACTION:
            return inf if ready + failed <= LARGE_ZONE_SIZE else self._interval * LARGE_ZONE_SLOWDOWN
        return self._interval

    def acquire(self, name: str, now: float) -> float | None:
        """Request permission to taint a node NoExecute. Return None if granted, or else the time at which to retry."""
        zone, _ = self._nodes.get(name, ("", False))
        interval = self.compute_interval(self._counts[zone, True], self._counts[zone, False])
        if interval == inf:
            return now + self._interval
        last_node, at = self._last_tainted.get(zone, ("", -inf))
        if last_node != name and at <= now < at + interval:  # The retry of a conflicting write is not delayed.
            # Check again after the normal interval, in case the zone has recovered.
            return min(at + interval, now + self._interval)
        self._last_tainted[zone] = name, now
        return None
