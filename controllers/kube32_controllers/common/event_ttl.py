"""Delete old Events, like kube-apiserver's `--event-ttl`."""

from collections.abc import Iterable
from functools import lru_cache
from math import ceil

from kube32_sim.apimachinery.clock.timestamps import parse_optional_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, Resource
from kube32_sim.client.runtime.controller import Controller, Delete, Lister, ReconcileResult
from kube32_sim.client.runtime.recorder import TTL


def get_last_observed_time(event: JsonObject) -> float:
    """Return the latest valid timestamp of an event as Unix time, or 0 if it has none."""
    return _find_latest_timestamp(
        event.get("lastTimestamp"),
        event.get("eventTime"),
        (event.get("series") or {}).get("lastObservedTime"),
        event["metadata"].get("creationTimestamp"),
    )


@lru_cache(maxsize=16)
def _find_latest_timestamp(*timestamps: str | None) -> float:
    return max(0.0, *(parse_optional_time(text) or 0.0 for text in timestamps))


class EventTTLController(Controller):
    """Deletes each Event `TTL` seconds after it was last observed.

    Events are numerous, so those that expire in the same namespace and second share the reconcile key
    `NAMESPACE/UNIX_TIME`. An Event with a timestamp in the future is deleted at most `TTL` seconds after the last write
    to any Event that shares its key.
    """

    watches: tuple[Resource, ...] = (EVENTS,)
    is_housekeeping = True

    def __init__(self) -> None:
        self._expiring: dict[str, dict[str, str]] = {}  # key -> Event name -> UID
        self._early_deadlines: dict[str, float] = {}  # for the keys of future-dated Events

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        key = self._build_expiry_key(obj)
        name = obj["metadata"]["name"]
        events = self._expiring.setdefault(key, {})
        current = lister.get(EVENTS, obj["metadata"].get("namespace", ""), name)
        # `obj` may be an old version. If the Event has been deleted or repeated since, it leaves this key.
        if current is not None and (current is obj or self._build_expiry_key(current) == key):
            events[name] = current["metadata"].get("uid", "")
            self._early_deadlines.pop(key, None)
        else:
            events.pop(name, None)
            if not events:
                del self._expiring[key]
        return (key,)

    def _build_expiry_key(self, event: JsonObject) -> str:
        return f"{event['metadata'].get('namespace', '')}/{ceil(get_last_observed_time(event) + TTL)}"

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, expiry = key.partition("/")
        events = self._expiring.get(key, {})
        deadline = self._early_deadlines.pop(key, int(expiry))
        due = min(deadline, now + TTL)
        if events and due < int(expiry):  # The Events are dated in the future.
            self._early_deadlines[key] = due
        if events and now < due:
            return ReconcileResult(requeue_at=due)
        return ReconcileResult(
            tuple(Delete(EVENTS, namespace, name, uid, continue_on_error=True) for name, uid in events.items())
        )
