"""Provide an event source for controllers that watch every resource type, including custom resources."""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.client import Resource
from kube32_sim.client.runtime.controller import Lister, SweepingController
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

YIELD_EVERY = 16  # keys between yields to the event loop


class AllResourcesSource(StoreLister):
    """Lister that maps store events of every resource type to reconcile keys.

    The controller's runner is woken only by events that produce a key. `keys_for_event` runs during each write and must
    be cheap. `initial` holds the keys for the first pass.
    """

    def __init__(self, store: Store, keys_for_event: Callable[[Event], Iterable[str]], initial: Iterable[str]) -> None:
        super().__init__(store)
        self._keys_for_event = keys_for_event
        self._initial = initial
        self._pending: OrderedDict[str, None] = OrderedDict()

    def subscribe(
        self, resources: Iterable[Resource], listener: Callable[[Event], None], heartbeats: Iterable[Resource] = ()
    ) -> Callable[[], None]:
        def on_event(event: Event) -> None:
            if keys := tuple(self._keys_for_event(event)):
                self._pending.update(dict.fromkeys(keys))
                listener(event)

        return self._store.subscribe(on_event)

    def drain(self) -> Iterator[str | None]:
        """Yield pending keys until none remain. A periodic None tells the runner to yield to the event loop."""
        initial = self._initial
        self._initial = ()
        self._pending.update(dict.fromkeys(initial))
        done = 0
        while self._pending:
            key, _ = self._pending.popitem(last=False)
            yield key
            done += 1
            if done % YIELD_EVERY == 0:
                yield None


class AllResourcesController(SweepingController):
    """A controller that takes its keys from an `AllResourcesSource`."""

    watches: tuple[Resource, ...] = ()
    source: AllResourcesSource

    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        return self.source.drain()


def to_resource(resource_type: ResourceType) -> Resource:
    return Resource(resource_type.group, resource_type.version, resource_type.plural)
