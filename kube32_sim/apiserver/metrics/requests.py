"""Record request counts and latencies with kube-apiserver's labels."""

from collections import Counter

from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.remote_command import STREAM_SUBRESOURCES
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.util.metrics import REQUEST_BUCKETS, Histogram

_LabelPairs = tuple[tuple[str, str], ...]
_VERB_LABELS = {"create": "POST", "update": "PUT"}  # other verbs are simply uppercased
_NON_RESOURCE_ROUTES = frozenset(("health", "version", "metrics", "openapi", "discovery"))


class _Series:
    """The request count and latency histogram for one label set and status code."""

    __slots__ = ("count", "duration", "labels")

    def __init__(self, labels: _LabelPairs, duration: Histogram | None) -> None:
        self.labels = labels
        self.duration = duration
        self.count = 0


class RequestMetrics:
    """Cumulative request metrics. Unknown paths share their labels, so clients cannot create unbounded series."""

    def __init__(self, table: ResourceTable) -> None:
        self._table = table
        self._pruned_generation = table.generation
        self._series: dict[object, _Series] = {}
        self._durations: dict[_LabelPairs, Histogram] = {}

    def record(self, info: RequestInfo | None, method: str, code: int, seconds: float) -> None:
        """Record a completed request and its latency. `info` is None for an unknown path."""
        if info is None:
            key: object = (code, method)
        elif info.kind == "discovery":  # The path may name any group, served or not.
            key = (code, method, info.prefix)
        else:
            key = (code, info.endpoint)
        series = self._series.get(key)
        if series is None:
            if self._pruned_generation != self._table.generation:
                self.prune()
            series = self._series[key] = self._create_series(info, method, code)
        series.count += 1
        if series.duration is not None:
            series.duration.observe(seconds)

    def prune(self) -> None:
        """Drop the series of resources that are no longer served, so that deleted CRDs do not accumulate."""
        self._pruned_generation = self._table.generation
        self._series = {key: series for key, series in self._series.items() if self._is_served(series.labels)}
        self._durations = {labels: each for labels, each in self._durations.items() if self._is_served(labels)}

    def _is_served(self, pairs: _LabelPairs) -> bool:
        labels = dict(pairs)
        resource = labels["resource"]
        return not resource or self._table.get_by_path(labels["group"], labels["version"], resource) is not None

    def _create_series(self, info: RequestInfo | None, method: str, code: int) -> _Series:
        labels = _build_labels(info, method)
        long_running = info is not None and (
            info.verb in ("watch", "connect") or info.subresource in STREAM_SUBRESOURCES
        )
        duration = (
            None if long_running else self._durations.setdefault(tuple(labels.items()), Histogram(REQUEST_BUCKETS))
        )
        return _Series((("code", str(code)), *labels.items()), duration)

    def list_counts(self) -> list[tuple[dict[str, str], int]]:
        """Return the number of requests for each label set."""
        totals: Counter[_LabelPairs] = Counter()
        for series in self._series.values():
            totals[series.labels] += series.count
        return [(dict(labels), total) for labels, total in totals.items()]

    def list_durations(self) -> list[tuple[dict[str, str], Histogram]]:
        """Return the request duration histogram for each label set."""
        return [(dict(labels), histogram) for labels, histogram in self._durations.items()]


def _build_labels(info: RequestInfo | None, method: str) -> dict[str, str]:
    labels = dict.fromkeys(("group", "version", "resource", "subresource", "scope"), "")
    if info is None:
        return {"component": "apiserver", "verb": method if method.isalpha() and len(method) < 8 else "other", **labels}
    if info.kind in _NON_RESOURCE_ROUTES:
        first = info.path.split("/", 2)[1]
        return {"component": "apiserver", "verb": method, **labels, "subresource": f"/{first}"}
    scope = "resource" if info.name else "namespace" if info.namespace else "cluster"
    return {
        "component": "apiserver",
        "verb": _VERB_LABELS.get(info.verb, info.verb.upper()),
        "group": info.group,
        "version": info.version,
        "resource": info.plural,
        "subresource": info.subresource,
        "scope": scope,
    }
