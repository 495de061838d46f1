"""Who is told of events, and of which types'."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.storage.objects import Event

log = logging.getLogger(__name__)

Listener = Callable[[Event], None]
_ListenersByResource = dict[GroupResource | None, tuple[Listener, ...]]


class Listeners:
    """attentive: those who are told of heartbeats too, by type."""

    def __init__(self) -> None:
        self._all: _ListenersByResource = {None: ()}
        self.heartbeat_listeners: _ListenersByResource = {}

    def add(
        self, listener: Listener, storages: Iterable[GroupResource] | None, heartbeats: Iterable[GroupResource]
    ) -> Callable[[], None]:
        """See `Store.subscribe`; answers how to stop."""
        places: list[GroupResource | None] = [None] if storages is None else list(storages)
        told = [(self._all, place) for place in places] + [(self.heartbeat_listeners, place) for place in heartbeats]
        for listeners, place in told:
            listeners[place] = (*listeners.get(place, ()), listener)

        def stop() -> None:
            for listeners, place in told:
                left = listeners[place] = tuple(other for other in listeners[place] if other != listener)
                if not left and place is not None:
                    del listeners[place]

        return stop

    def notify(self, event: Event) -> None:
        """Of a change that is no heartbeat."""
        _notify(event, self._all.get(event.stored.group_resource, ()))
        _notify(event, self._all[None])

    def notify_heartbeat(self, heartbeat: Event) -> None:
        _notify(heartbeat, self.heartbeat_listeners.get(heartbeat.stored.group_resource, ()))


def _notify(event: Event, listeners: Iterable[Listener]) -> None:
    for listener in listeners:
        try:
            listener(event)
        except Exception:
            log.exception("a listener failed on %s %s %s", event.type, event.stored.group_resource[1], event.stored.key)
