"""Dispatch store events to listeners by resource type."""

from collections.abc import Callable, Iterable

from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.util.crashes import CrashMonitor
from kube32_sim.storage.objects import Event

Listener = Callable[[Event], None]
_ListenersByResource = dict[GroupResource | None, tuple[Listener, ...]]


class ListenerRegistry:
    """The subscribers to a store's regular events and heartbeats."""

    def __init__(self, crashes: CrashMonitor) -> None:
        self._crashes = crashes
        self._all: _ListenersByResource = {None: ()}
        self.heartbeat_listeners: _ListenersByResource = {}

    def add(
        self, listener: Listener, group_resources: Iterable[GroupResource] | None, heartbeats: Iterable[GroupResource]
    ) -> Callable[[], None]:
        """Register a listener and return a function that removes it. See `Store.subscribe`."""
        keys: list[GroupResource | None] = [None] if group_resources is None else list(group_resources)
        subscriptions = [(self._all, key) for key in keys] + [(self.heartbeat_listeners, key) for key in heartbeats]
        for listeners, key in subscriptions:
            listeners[key] = (*listeners.get(key, ()), listener)

        def unsubscribe() -> None:
            for listeners, key in subscriptions:
                remaining = listeners[key] = tuple(other for other in listeners[key] if other != listener)
                if not remaining and key is not None:
                    del listeners[key]

        return unsubscribe

    def notify(self, event: Event) -> None:
        """Dispatch a regular (non-heartbeat) event."""
        self._notify(event, self._all.get(event.stored.group_resource, ()))
        self._notify(event, self._all[None])

    def notify_heartbeat(self, heartbeat: Event) -> None:
        self._notify(heartbeat, self.heartbeat_listeners.get(heartbeat.stored.group_resource, ()))

    def _notify(self, event: Event, listeners: Iterable[Listener]) -> None:
        for listener in listeners:
            try:
                listener(event)
            except Exception as error:  # The write is already committed, and the other listeners must see it.
                subject = f"{event.stored.group_resource[1]} {event.stored.key}"
                self._crashes.report(f"a store listener for the {event.type} event of {subject}", error)
