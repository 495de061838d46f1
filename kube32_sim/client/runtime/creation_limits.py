"""Stop a controller that would otherwise create objects without end."""

from collections import Counter
from dataclasses import replace

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.client.runtime.controller import (
    MAX_OBJECTS,
    Action,
    Create,
)
from kube32_sim.client.runtime.lister import StoreLister

MAX_RECREATIONS = 100  # how often one object may be created while no time passes and the cluster is never idle
RECREATION_PAUSE = 300.0  # seconds for which such an object is then not created


class CreationLimits:
    """The recent creations of one controller."""

    def __init__(self, lister: StoreLister, clock: Clock) -> None:
        self._lister = lister
        self._clock = clock
        self._busy_period = (0, 0.0)  # the clock's `times_idle` and monotonic time, for which `_creations` counts
        self._creations: Counter[str] = Counter()  # by `_identify_creation`
        self._recreate_at: dict[str, float] = {}  # the Unix time at which each pause ends, by `_identify_creation`

    def begin_pass(self) -> None:
        """Forget the creations if time has passed or the cluster has been idle since the last pass."""
        period = self._clock.task_counter.times_idle, self._clock.monotonic()
        if period != self._busy_period:
            self._busy_period = period
            self._creations.clear()

    def count(self, action: Create) -> None:
        """Count a successful creation, and pause that of an object which keeps being deleted at once.

        For example, the garbage collector deletes each claim of a StatefulSet whose claim template names an absent
        owner. A large rollout creates each name only once, and a client's deletions find a virtual clock idle.
        """
        if identity := _identify_creation(action):
            self._creations[identity] += 1
            if self._creations[identity] >= MAX_RECREATIONS:
                self._recreate_at[identity] = self._clock.now() + RECREATION_PAUSE

    def enforce(self, action: Action) -> Action:
        """Return the action, with a rejection if it would exceed `MAX_RECREATIONS` or `MAX_OBJECTS`."""
        if not isinstance(action, Create) or action.subresource:
            return action
        if (identity := _identify_creation(action)) and self._clock.now() < self._recreate_at.get(identity, 0.0):
            rejection = (
                f'{action.resource.plural} "{action.obj["metadata"]["name"]}" was created and deleted '
                f"{MAX_RECREATIONS} times while no time passed; check that the owners in its ownerReferences exist"
            )
            return replace(action, rejection=rejection)
        if self._lister.count(action.resource) < MAX_OBJECTS:
            return action
        rejection = (
            f"the cluster has reached the simulator's limit of {MAX_OBJECTS} {action.resource.plural}; "
            "delete some or scale down"
        )
        return replace(action, rejection=rejection)


def _identify_creation(action: Create) -> str | None:
    """Return a key for the object that an action creates, or None unless it creates one with a fixed name.

    The key includes the owners, so that a corrected or new workload does not have to wait for its predecessor's pause.
    """
    metadata = action.obj.get("metadata", {})
    if action.subresource or "name" not in metadata:
        return None
    return f"{action.resource.plural}/{action.namespace}/{metadata['name']}/{metadata.get('ownerReferences')}"
