"""Derive the events that a watch must deliver from the responses to writes."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from kube32_sim.apimachinery.types import JsonObject

Key = tuple[str, str]
EventSummary = tuple[str, int, Key]  # (event type, revision, key)


@dataclass(frozen=True)
class ObjectState:
    """The parts of an object that selectors examine."""

    key: Key
    labels: Mapping[str, str]
    node: str

    @staticmethod
    def of(obj: JsonObject) -> ObjectState:
        metadata = obj["metadata"]
        return ObjectState(
            (metadata["namespace"], metadata["name"]), metadata.get("labels", {}), obj["spec"].get("nodeName", "")
        )


Selection = Callable[[ObjectState], bool]


def revision(obj: JsonObject) -> int:
    return int(obj["metadata"]["resourceVersion"])


class WatchOracle:
    """The writes to one resource type, ordered by revision."""

    def __init__(self) -> None:
        self._writes: dict[int, tuple[ObjectState, bool]] = {}

    def record_write(self, response: JsonObject) -> None:
        """Record the response to a create, update or patch. A repeated revision is a no-op write."""
        self._record(revision(response), ObjectState.of(response), True)

    def record_delete(self, response: JsonObject) -> None:
        """Record a forced pod deletion, which takes two revisions: one to mark the pod and one to remove it."""
        self._record(revision(response) - 1, ObjectState.of(response), True)
        self._record(revision(response), ObjectState.of(response), False)

    def _record(self, at: int, state: ObjectState, exists: bool) -> None:
        recorded = self._writes.setdefault(at, (state, exists))
        assert recorded == (state, exists), f"two writes at revision {at}: {recorded} and {(state, exists)}"

    def revisions(self) -> list[int]:
        return sorted(self._writes)

    def at(self, when: int, selection: Selection) -> dict[Key, int]:
        """Return the revision of each object that is selected at the revision `when`."""
        selected: dict[Key, int] = {}
        for revision in self.revisions():
            state, exists = self._writes[revision]
            if revision > when:
                break
            selected.pop(state.key, None)
            if exists and selection(state):
                selected[state.key] = revision
        return selected

    def events(self, since: int, selection: Selection) -> Iterator[EventSummary]:
        """Yield the events that a watch from revision `since` must deliver."""
        selected = set(self.at(since, selection))
        for revision in self.revisions():
            if revision <= since:
                continue
            state, exists = self._writes[revision]
            before, now = state.key in selected, exists and selection(state)
            if now:
                selected.add(state.key)
                yield ("MODIFIED" if before else "ADDED", revision, state.key)
            elif before:
                selected.discard(state.key)
                yield ("DELETED", revision, state.key)
