"""Remember the names that a cluster has seen, to tell a misspelled name from that of an object which is gone."""

from kube32_sim.apimachinery.group_resources import EVENTS, NAMESPACES
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

MAX_BYTES = 16 << 20
_ENTRY_BYTES = 400  # An entry takes about this much memory in addition to its text.


class NameLog:
    """A bounded record of the objects that have been deleted, or that a request has named. Events are left out.

    Attributes:
        is_complete: False if the record has overflowed, or if an earlier server may have deleted objects in the store.
    """

    def __init__(self, store: Store, template: NameLog | None, *, is_new_store: bool) -> None:
        self.is_complete: bool = template.is_complete if template else is_new_store
        self._store = store
        self._template = template
        self._namespaces: dict[tuple[GroupResource, str], set[str]] = {}  # by resource and name
        self._bytes = 0
        store.subscribe(self._handle_change)

    def add(self, resource: GroupResource, namespace: str, name: str) -> None:
        """Record a namespace and an object in it. Either name may be empty."""
        if namespace:
            self.add(NAMESPACES, "", namespace)
        is_recorded = namespace in self._namespaces.get((resource, name), ())
        if name and resource != EVENTS and not is_recorded and self.is_complete:
            self._namespaces.setdefault((resource, name), set()).add(namespace)
            self._bytes += _ENTRY_BYTES + sum(map(len, (*resource, namespace, name)))
            self.is_complete = self._bytes <= MAX_BYTES

    def find_namespaces(self, resource: GroupResource, name: str) -> set[str]:
        """Return the namespaces in which an object exists or has been seen. That of a cluster-scoped one is ""."""
        # A stopped copy asks from pytest's thread while its template still runs, so `list` takes a snapshot.
        existing = {stored.namespace for stored in list(self._store.list_unordered(resource)) if stored.name == name}
        inherited = self._template.find_namespaces(resource, name) if self._template else ()
        return existing.union(inherited, self._namespaces.get((resource, name), ()))

    def list_names(self, resource: GroupResource) -> list[str]:
        """Return the existing and the recorded names of a resource, in all namespaces."""
        existing = [stored.name for stored in list(self._store.list_unordered(resource))]
        inherited = self._template.list_names(resource) if self._template else []
        return existing + inherited + [name for recorded, name in list(self._namespaces) if recorded == resource]

    def _handle_change(self, change: Event) -> None:
        if change.type == "DELETED":
            self.add(change.stored.group_resource, change.stored.namespace, change.stored.name)
