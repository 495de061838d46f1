"""Delete old Events, like kube-apiserver's `--event-ttl`."""

from __future__ import annotations

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_optional_time
from kube32_sim.client import EVENTS, Resource
from kube32_sim.client.runtime.controller import Controller, Delete, Lister, ReconcileResult
from kube32_sim.client.runtime.recorder import TTL


def last_observed_time(event: JsonObject) -> float:
    """Return the latest valid timestamp of an event as Unix time, or 0 if it has none."""
    times = (
        event.get("lastTimestamp"),
        event.get("eventTime"),
        (event.get("series") or {}).get("lastObservedTime"),
        event["metadata"].get("creationTimestamp"),
    )
    return max(0.0, *(parse_optional_time(text) or 0.0 for text in times))


class EventTTLController(Controller):
    """Deletes each Event `ttl` seconds after it was last observed."""

    name = "event-ttl"
    watches: tuple[Resource, ...] = (EVENTS,)

    def __init__(self, ttl: float = TTL) -> None:
        self._ttl = ttl

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        metadata = obj["metadata"]
        return (f"{metadata.get('namespace', '')}/{metadata['name']}",)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        event = lister.get(EVENTS, namespace, name)
        if event is None:
            return ReconcileResult()
        # Treat a future timestamp as clock skew when computing the next check.
        due = min(last_observed_time(event), now) + self._ttl
        if now < due:
            return ReconcileResult(requeue_at=due)
        return ReconcileResult((Delete(EVENTS, namespace, name, event["metadata"].get("uid", "")),))
