"""Requests as kube-apiserver counts them: by what they ask for, and how long their answers took."""

from __future__ import annotations

from collections import Counter

from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.util.metrics import REQUEST_BUCKETS, Histogram

_LabelPairs = tuple[tuple[str, str], ...]
_VERB_LABELS = {"create": "POST", "update": "PUT"}
"""What upstream calls them in metrics; the others are called as they are, in capitals."""
_NON_RESOURCE_ROUTES = frozenset(("health", "version", "metrics", "openapi", "discovery"))
_LONG_RUNNING_VERBS = frozenset(("watch", "connect"))
"""Verbs whose durations say nothing."""


class _Series:
    """One answer code of one thing that is asked for."""

    __slots__ = ("count", "duration", "labels")

    def __init__(self, labels: _LabelPairs, duration: Histogram | None) -> None:
        self.labels = labels
        self.duration = duration
        self.count = 0


class RequestMetrics:
    """All requests so far.

    Only paths that are served have labels of their own: clients cannot fill the memory with what there is not.
    """

    def __init__(self) -> None:
        self._series: dict[object, _Series] = {}
        self._durations: dict[_LabelPairs, Histogram] = {}

    def record(self, info: RequestInfo | None, method: str, code: int, seconds: float) -> None:
        """An answer.  info: None where nothing is served at the path.  seconds: from the request to its answer."""
        if info is None:
            key: object = (method, code)
        else:
            kind, verb, _, _, group, version, plural, namespace, name, subresource, _, _ = info
            key = (code, verb, plural, subresource, not namespace, not name, group, version, kind)
        series = self._series.get(key)
        if series is None:
            series = self._series[key] = self._create_series(info, method, code)
        series.count += 1
        if series.duration is not None:
            series.duration.observe(seconds)

    def _create_series(self, info: RequestInfo | None, method: str, code: int) -> _Series:
        labels = _build_labels(info, method)
        lasts = info is not None and (info.verb in _LONG_RUNNING_VERBS or info.subresource == "log")
        duration = None if lasts else self._durations.setdefault(tuple(labels.items()), Histogram(REQUEST_BUCKETS))
        return _Series((("code", str(code)), *labels.items()), duration)

    def counts(self) -> list[tuple[dict[str, str], int]]:
        """Return the number of requests for each label set."""
        totals: Counter[_LabelPairs] = Counter()
        for series in self._series.values():
            totals[series.labels] += series.count
        return [(dict(labels), total) for labels, total in totals.items()]

    def durations(self) -> list[tuple[dict[str, str], Histogram]]:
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
