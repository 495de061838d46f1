"""Put off routine writes while the clock is advanced and nobody can see them.

One active pod would otherwise make every idle node write its heartbeats, and every queued pod rewrite its Event. Each
of these writes overwrites the previous one, so it is enough to make the last one before the object is used. Whoever
could use such an object during an advance must therefore call `flush` or `forbid`:

- The API server forbids deferring during a request, and for as long as Nodes or Events are watched. The clock
  does not skip the renewals of a watched Lease in the first place.
- The in-process client flushes the writes that concern the object of a request.
- A kubelet that has work, and a controller that reconciles a node, flush the heartbeats of that node.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager


class DeferredWrites:
    """The functions that make the writes which have been put off, grouped by the name of their node."""

    def __init__(self) -> None:
        self._pending: dict[str, dict[Callable[[], None], None]] = {}
        self._allowing = 0
        self._forbidding = 0
        self._pod_conditions: list[Callable[[float], bool]] = []

    def __bool__(self) -> bool:
        return bool(self._pending)

    @property
    def is_allowed(self) -> bool:
        return self._allowing > 0 and not self._forbidding

    @property
    def is_forbidden(self) -> bool:
        return self._forbidding > 0

    def add(self, write: Callable[[], None], node: str = "") -> None:
        """Have the next flush call `write` once. Without `node`, only a flush of all writes does."""
        self._pending.setdefault(node, {})[write] = None

    def flush(self, node: str = "") -> None:
        """Make the writes of one node, or all writes. A store listener must not call this, because it must not write.

        Heartbeats are stored at once. Events are stored by the time that the clock's tasks are idle.
        """
        for name in (node,) if node else tuple(self._pending):
            for write in self._pending.pop(name, ()):
                write()

    @contextmanager
    def allow(self) -> Iterator[None]:
        """Let writes be put off until the end of the block, except while that is forbidden."""
        self._allowing += 1
        try:
            yield
        finally:
            self._allowing -= 1
            self.flush()

    def are_pods_unseen(self, until: float) -> bool:
        """Return whether no client is going to look at a pod before the Unix time `until`."""
        conditions = self._pod_conditions
        return self.is_allowed and bool(conditions) and all(condition(until) for condition in conditions)

    @contextmanager
    def decide_unseen_pods(self, condition: Callable[[float], bool]) -> Iterator[None]:
        """Add a condition for `are_pods_unseen` during the block. An advance allows it, and a watch vetoes that."""
        self._pod_conditions.append(condition)
        try:
            yield
        finally:
            self._pod_conditions.remove(condition)

    @contextmanager
    def forbid(self) -> Iterator[None]:
        """Keep all objects up to date during the block."""
        self.flush()
        self._forbidding += 1
        try:
            yield
        finally:
            self._forbidding -= 1
