"""Collect a cluster's metrics for `/metrics`."""

import mmap
import os
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import accumulate, chain
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.mock_defenses.unmocked import read_real_file, unmocked_os
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.util.metrics import ClusterMetrics, Histogram
from kube32_sim.apiserver.metrics.requests import RequestMetrics
from kube32_sim.storage.interface import Store
from kube32_sim.storage.watch import WatchBroadcaster
from kube32_sim.version import GIT_VERSION, VERSION

if TYPE_CHECKING:
    from prometheus_client import Metric

_PROCESS_START_TIME = RealClock().now()
InflightCounter = Callable[[], Mapping[str, int]]


class MetricsCollector:
    """Prometheus collector for one cluster.

    Hot paths update plain counters, which are converted on each scrape. The first scrape imports `prometheus_client`.

    Args:
        is_leader: Returns whether this replica is the leader, or None without leader election.
        rejections: Number of requests rejected by a limit, by status code.
        inflight: Returns the number of requests in flight, by kind.
    """

    def __init__(
        self,
        store: Store,
        table: ResourceTable,
        broadcaster: WatchBroadcaster,
        clock: Clock,
        request_metrics: RequestMetrics,
        cluster_metrics: ClusterMetrics,
        *,
        is_leader: Callable[[], bool | None],
        rejections: Mapping[int, int],
        inflight: InflightCounter,
    ) -> None:
        self._store = store
        self._table = table
        self._broadcaster = broadcaster
        self._clock = clock
        self._request_metrics = request_metrics
        self._cluster_metrics = cluster_metrics
        self._is_leader = is_leader
        self._rejections = rejections
        self._inflight = inflight

    def render_text(self) -> str:
        """Render the cluster's metrics in the Prometheus text format."""
        from prometheus_client import generate_latest

        return generate_latest(self).decode()

    def collect(self) -> Iterator[Metric]:
        """Yield the metric families that have samples. Those of deleted CRDs are dropped first."""
        self._request_metrics.prune()
        events_sent = self._broadcaster.events_sent
        for group_resource in events_sent.keys() - self._table.list_group_resources():
            del events_sent[group_resource]
        families = chain(
            self._collect_server(),
            self._collect_requests(),
            self._collect_storage(),
            self._collect_scheduler(),
            self._collect_controllers(),
            self._collect_process(),
        )
        return (metric for metric in families if metric.samples)

    def _collect_requests(self) -> Iterator[Metric]:
        help_text = "Number of requests, by verb, resource and status code."
        yield build_family("apiserver_request_total", "counter", help_text, self._request_metrics.list_counts())
        help_text = "Request latency in seconds, excluding long-running requests such as watches and logs."
        yield build_histograms("apiserver_request_duration_seconds", help_text, self._request_metrics.list_durations())

    def _collect_server(self) -> Iterator[Metric]:
        version = {"git_version": GIT_VERSION, "simulator_version": VERSION}
        yield build_family("kubernetes_build_info", "gauge", "Kubernetes and simulator versions.", [(version, 1)])
        yield build_family(
            "apiserver_current_inflight_requests",
            "gauge",
            "Number of in-flight requests that count toward the concurrency limits, by kind.",
            [({"request_kind": kind}, count) for kind, count in self._inflight().items()],
        )
        watches = [({"verb": "WATCH"}, self._broadcaster.count_watchers())]
        yield build_family("apiserver_longrunning_requests", "gauge", "Number of open watches.", watches)
        yield build_family(
            "apiserver_watch_events_total",
            "counter",
            "Number of events that were sent to watches, by resource.",
            (
                ({"group": group, "resource": plural}, count)
                for (group, plural), count in sorted(self._broadcaster.events_sent.items())
            ),
        )
        yield build_family(
            "apiserver_request_terminations_total",
            "counter",
            "Number of requests rejected by a limit, by status code.",
            (
                ({"code": str(code), "component": "apiserver"}, count)
                for code, count in sorted(self._rejections.items())
            ),
        )
        if (is_leader := self._is_leader()) is not None:
            help_text = "Whether this replica is the elected leader (1) or not (0)."
            yield build_family(
                "leader_election_master_status", "gauge", help_text, [({"name": "kube32-sim"}, int(is_leader))]
            )

    def _collect_storage(self) -> Iterator[Metric]:
        store = self._store
        yield build_family(
            "apiserver_storage_objects",
            "gauge",
            "Number of stored objects, by resource.",
            [
                ({"resource": f"{plural}.{group}" if group else plural}, store.count((group, plural)))
                for group, plural in sorted(store.list_group_resources())
                if self._table.serves((group, plural))
            ],
        )
        help_text = "Newest resourceVersion."
        yield build_family("kube32_sim_store_revision", "gauge", help_text, [({}, store.revision)])
        help_text = "Whether the store can persist writes (1) or not (0)."
        yield build_family("kube32_sim_store_up", "gauge", help_text, [({}, int(not store.health_error))])
        help_text = "Current cluster time, in seconds since the Unix epoch."
        labels = {"mode": self._clock.mode}
        yield build_family("kube32_sim_clock_seconds", "gauge", help_text, [(labels, self._clock.now())])

    def _collect_scheduler(self) -> Iterator[Metric]:
        meter = self._cluster_metrics.scheduling
        scheduler = self._cluster_metrics.scheduler
        profile = {"profile": scheduler.profile if scheduler is not None else ""}
        yield build_family(
            "scheduler_schedule_attempts_total",
            "counter",
            "Number of attempts to find a node for a pod, by result.",
            (({**profile, "result": result}, count) for result, count in sorted(meter.attempts.items())),
        )
        yield build_histograms(
            "scheduler_scheduling_attempt_duration_seconds",
            "Duration of scheduling attempts, in real seconds.",
            (({**profile, "result": result}, histogram) for result, histogram in sorted(meter.durations.items())),
        )
        if scheduler is not None:
            help_text = "Number of pods waiting to be scheduled."
            waiting = len(scheduler.cache.waiting)
            yield build_family("scheduler_pending_pods", "gauge", help_text, [({"queue": "unschedulable"}, waiting)])

    def _collect_controllers(self) -> Iterator[Metric]:
        controllers = [({"name": name}, meter) for name, meter in sorted(self._cluster_metrics.controllers.items())]
        for name, kind, help_text, value in (
            ("workqueue_adds_total", "counter", "Number of keys processed by a controller.", "adds"),
            ("workqueue_retries_total", "counter", "Number of keys retried after a failure.", "retries"),
            ("workqueue_depth", "gauge", "Number of keys waiting for the next reconcile pass.", "depth"),
            ("kube32_sim_loop_passes_total", "counter", "Number of reconcile passes of a controller.", "passes"),
        ):
            yield build_family(
                name, kind, help_text, [(labels, getattr(meter, value)) for labels, meter in controllers]
            )
        yield build_histograms(
            "workqueue_work_duration_seconds",
            "Time spent reconciling a key, in real seconds.",
            [(labels, meter.duration) for labels, meter in controllers],
        )

    def _collect_process(self) -> Iterator[Metric]:
        times = os.times()
        help_text = "Total user and system CPU time of the process, in seconds."
        yield build_family(
            "process_cpu_seconds_total", "counter", help_text, [({}, round(times.user + times.system, 3))]
        )
        help_text = "Start time of the process, in seconds since the Unix epoch."
        yield build_family("process_start_time_seconds", "gauge", help_text, [({}, round(_PROCESS_START_TIME, 3))])
        if sys.platform == "linux":
            yield from _collect_procfs()


def _collect_procfs() -> Iterator[Metric]:
    pages = read_real_file("/proc/self/statm").split()
    size = mmap.PAGESIZE
    help_text = "Resident memory size in bytes."
    yield build_family("process_resident_memory_bytes", "gauge", help_text, [({}, int(pages[1]) * size)])
    yield build_family(
        "process_virtual_memory_bytes", "gauge", "Virtual memory size in bytes.", [({}, int(pages[0]) * size)]
    )
    count = len(unmocked_os.listdir("/proc/self/fd")) - 1  # exclude the descriptor that listdir opens
    yield build_family("process_open_fds", "gauge", "Number of open files and connections.", [({}, count)])


def build_family(name: str, kind: str, help_text: str, samples: Iterable[tuple[dict[str, str], float]]) -> Metric:
    """Build a counter or gauge family from (labels, value) pairs."""
    from prometheus_client import Metric

    metric = Metric(name.removesuffix("_total"), help_text, kind)
    for labels, value in samples:
        metric.add_sample(name, labels, value)
    return metric


def build_histograms(name: str, help_text: str, samples: Iterable[tuple[dict[str, str], Histogram]]) -> Metric:
    """Build a histogram family from (labels, histogram) pairs that share the same label names."""
    from prometheus_client.core import HistogramMetricFamily

    series = list(samples)
    metric = HistogramMetricFamily(name, help_text, labels=list(series[0][0]) if series else [])
    for labels, histogram in series:
        # Kubernetes writes le="1" rather than le="1.0", and queries match the label as a string.
        bounds = [*(f"{bound:g}" for bound in histogram.bounds), "+Inf"]
        buckets = list(zip(bounds, accumulate(histogram.counts), strict=True))
        metric.add_metric(list(labels.values()), buckets, histogram.total)
    return metric
