"""Low-overhead counters and histograms. Durations are in real seconds, even with a virtual clock."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Sequence
from typing import Any, Protocol

from kube32_sim.apimachinery.clock.real import RealClock

stopwatch = RealClock().monotonic

REQUEST_BUCKETS = (
    *(0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0),
    *(4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0, 45.0, 60.0),
)
"""The buckets of kube-apiserver's request duration histogram."""
WORK_BUCKETS = (1e-6, 1e-5, 1e-4, 1e-3, 1e-2, 0.1, 1.0, 10.0)  # for work queues; upstream also has 1e-8 and 1e-7
ATTEMPT_BUCKETS = tuple(0.001 * 2**power for power in range(15))  # kube-scheduler's buckets for scheduling attempts


class Histogram:
    """A histogram with non-cumulative `counts`. The last bucket holds values above all `bounds`."""

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.total = 0.0

    def observe(self, value: float) -> None:
        self.counts[bisect_left(self.bounds, value)] += 1
        self.total += value


class ControllerMetrics:
    """Work queue metrics for one controller: keys added, retried and waiting, and reconcile durations."""

    __slots__ = ("adds", "depth", "duration", "passes", "retries")

    def __init__(self) -> None:
        self.adds = self.retries = self.depth = self.passes = 0
        self.duration = Histogram(WORK_BUCKETS)

    def record(self, actions: Sequence[object], seconds: float, *, done: bool) -> None:
        """Record the duration of one reconcile.

        `actions` and `done`, which is true if all of the actions succeeded, are used only by subclasses.
        """
        self.duration.observe(seconds)


class SchedulingMetrics:
    """Counts and durations of scheduling attempts, by result: `scheduled`, `unschedulable` or `error`."""

    __slots__ = ("attempts", "durations")

    def __init__(self) -> None:
        self.attempts: Counter[str] = Counter()
        self.durations: dict[str, Histogram] = {}

    def record(self, result: str, seconds: float) -> None:
        self.attempts[result] += 1
        histogram = self.durations.get(result)
        if histogram is None:
            histogram = self.durations[result] = Histogram(ATTEMPT_BUCKETS)
        histogram.observe(seconds)


class SchedulerMetricsSource(Protocol):
    """The scheduler attributes that the metrics endpoint reads."""

    profile: str
    metrics: SchedulingMetrics
    cache: Any  # provides the pending pods


class ClusterMetrics:
    """A cluster's controller and scheduler metrics. `scheduler` is None if scheduling is disabled."""

    def __init__(self, scheduler: SchedulerMetricsSource | None = None) -> None:
        self.scheduler = scheduler
        self.controllers: dict[str, ControllerMetrics] = {}
        self.scheduling = SchedulingMetrics() if scheduler is None else scheduler.metrics
