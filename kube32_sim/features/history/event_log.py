"""Keep the Events that the server has expired or dropped, so that a test can show that something never happened."""

from collections import deque
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.clock.timestamps import parse_optional_time
from kube32_sim.apimachinery.group_resources import EVENTS, NAMESPACES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.runtime.recorder import TTL
from kube32_sim.features.strict.surface import MAX_EVENTS
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

MAX_BYTES = 32 << 20  # of JSON, in total


class _Entry(NamedTuple):
    """An Event's namespace, the kind and the name of the object that it is about, and its JSON."""

    namespace: str
    kind: str
    name: str
    raw: bytes


class EventLog:
    """A bounded log of the Events that the server has removed by itself. Below, an empty argument matches anything."""

    def __init__(self, store: Store, *, strict: bool) -> None:
        self._store = store
        self._strict = strict
        self._entries: deque[_Entry] = deque()
        self._bytes = 0
        self._lost: set[tuple[str, str]] = set()  # the namespace and kind of the entries that exceeded the bound
        self._reuse_revisions: dict[str, int] = {}  # when each deleted namespace was last created again, or else 0
        store.subscribe(self._handle_change, [EVENTS])
        store.subscribe(self._handle_namespace_change, [NAMESPACES])

    def list_removed(self, namespace: str = "", kind: str = "", name: str = "") -> list[JsonObject]:
        """Return the removed Events in a namespace that are about the objects of a kind and a name."""
        return [
            {"apiVersion": "v1", "kind": "Event", **orjson.loads(entry.raw)}
            for entry in self._entries
            if namespace in ("", entry.namespace) and kind in ("", entry.kind) and name in ("", entry.name)
        ]

    def has_lost(self, namespace: str, kind: str) -> bool:
        """Return whether `list_removed` may lack an Event, because the log has overflowed."""
        return any(
            namespace in ("", lost_namespace) and kind in ("", lost_kind) for lost_namespace, lost_kind in self._lost
        )

    def is_from_earlier_namespace(self, namespace: str, revision: int) -> bool:
        """Return whether a stored Event has outlasted a namespace of the same name, as it does in strict mode."""
        return revision < self._reuse_revisions.get(namespace, 0)

    def _handle_namespace_change(self, change: Event) -> None:
        name = change.stored.name
        if change.type == "DELETED":
            self._reuse_revisions.setdefault(name, 0)
        elif change.type == "ADDED" and name in self._reuse_revisions:
            self._reuse_revisions[name] = change.revision
            self._entries = deque(entry for entry in self._entries if entry.namespace != name)
            self._bytes = sum(len(entry.raw) for entry in self._entries)
            self._lost = {(namespace, kind) for namespace, kind in self._lost if namespace != name}

    def _handle_change(self, change: Event) -> None:
        if change.type != "DELETED" or not self._is_removed_by_server(change):
            return
        if change.previous is not None and self.is_from_earlier_namespace(
            change.previous.namespace, change.previous.revision
        ):
            return
        stored = change.stored
        kind, name = map(stored.get_field_value, ("involvedObject.kind", "involvedObject.name"))
        self._entries.append(_Entry(stored.namespace, kind, name, stored.raw))
        self._bytes += stored.json_size
        while self._bytes > MAX_BYTES:
            oldest = self._entries.popleft()
            self._bytes -= len(oldest.raw)
            self._lost.add((oldest.namespace, oldest.kind))

    def _is_removed_by_server(self, deletion: Event) -> bool:
        """Return whether an Event has lost its namespace, expired or had no room. If not, a client wanted it gone."""
        namespace = self._store.get(NAMESPACES, deletion.stored.namespace)
        if namespace is None or namespace.deleting:
            return True
        created = parse_optional_time(deletion.stored.get_object()["metadata"].get("creationTimestamp")) or 0.0
        return deletion.time >= created + TTL or (self._strict and self._store.count(EVENTS) >= MAX_EVENTS)
