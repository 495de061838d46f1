"""Stop a built-in controller that a mutating policy or webhook keeps from ever reaching the state that it wants.

If admission undoes a write but changes something else, the write wakes the controller, which writes again. Kubernetes
only limits the rate of such a loop. Here it would take all the CPU, and keep a virtual clock from advancing. So its
writes are refused for a while, and the controller backs off as it does after any other denial.
"""

from collections import Counter

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_labels, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry.write import Write
from kube32_sim.storage.interface import Store

WINDOW_SECONDS = 600.0  # long enough to catch a controller that retries once a second
MAX_OVERRIDDEN_WRITES = 100
MAX_STAMPED_WRITES = 5000  # writes to which admission only adds labels or annotations, which rarely causes a loop
FIRST_PAUSE_SECONDS = 300.0  # Each further pause is twice as long, so that a long advance meets few of them.
WRITES_AFTER_PAUSE = 10  # A loop can leave an object behind with each write.

# A controller that finds another template in one of these takes it for a hash collision, and creates the next.
_REVISION_PLURALS = ("replicasets", "controllerrevisions")
_STAMPED_FIELDS = ("labels", "annotations")


class AdmissionLoopBreaker:
    """Counts the writes of each built-in component that admission changes, by object or, for a creation, by owner."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._window_start = clock.now()
        self._counts: Counter[tuple[str, int]] = Counter()  # by subject and by the limit that applies
        self._pauses: dict[str, tuple[float, float]] = {}  # the Unix time of the end, and the seconds, by subject

    def check(self, write: Write, admitted: JsonObject) -> None:
        """Count a write that admission has turned from `write.obj` into `admitted`. Raise a 403 if it is in a loop."""
        request = write.request
        if admitted is write.obj or not request.user.is_builtin or (limit := _choose_limit(write, admitted)) is None:
            return
        now = self._clock.now()
        if not 0 <= now - self._window_start < WINDOW_SECONDS:
            self._window_start = now
            self._counts.clear()
        owner = get_controller_of(write.obj) if write.old is None else None
        target = owner["uid"] if owner else f"{request.key}/{request.subresource}"
        subject = f"{request.user.name} {request.resource_type.plural} {target}"
        paused_until, seconds = self._pauses.get(subject, (now, FIRST_PAUSE_SECONDS / 2))
        if now >= paused_until:
            self._counts[subject, limit] += 1
            count = self._counts[subject, limit]
            allowed = WRITES_AFTER_PAUSE if subject in self._pauses else limit
            # A large workload creates many objects, but keeps them. Counting those is slow, so do it rarely.
            if count % allowed or (owner and count - self._count_kept(owner["uid"], write) < allowed):
                return
            self._pauses[subject] = (now + 2 * seconds, 2 * seconds)
        raise errors.forbidden(
            request.resource_type.group,
            request.resource_type.plural,
            request.name,
            f"a mutating admission policy or webhook keeps changing what this controller writes, and has reached the "
            f"simulator's limit of {limit} such writes in {WINDOW_SECONDS / 60:.0f} minutes; "
            f"change it so that it leaves the writes of {request.user.name} alone",
        )

    def _count_kept(self, owner_uid: str, write: Write) -> int:
        """Return how many objects of a write's resource an owner has a use for."""
        resource_type = write.request.resource_type
        if resource_type.plural in _REVISION_PLURALS:
            return 0
        owned = self._store.list_by_owner(owner_uid)
        return sum(stored.group_resource == resource_type.group_resource for stored in owned)


def _choose_limit(write: Write, admitted: JsonObject) -> int | None:
    """Return how often admission may change a write in this way, or None if that cannot cause a loop."""
    written, old = write.obj, write.old or {}
    if not old and write.request.resource_type.group_resource == PODS:
        return MAX_OVERRIDDEN_WRITES if _is_pod_disguised(written, admitted) else None
    if is_json_equal(_omit_metadata(admitted), _omit_metadata(old)):
        return None  # The write changes nothing, so it wakes nobody.
    if not is_json_equal(_omit_metadata(admitted, *_STAMPED_FIELDS), _omit_metadata(written, *_STAMPED_FIELDS)):
        return MAX_OVERRIDDEN_WRITES
    for field in _STAMPED_FIELDS:
        before, wanted, result = (get_nested(obj, f"metadata.{field}") or {} for obj in (old, written, admitted))
        if any(before.get(name) != wanted.get(name) != result.get(name) for name in before.keys() | wanted.keys()):
            return MAX_OVERRIDDEN_WRITES
    return MAX_STAMPED_WRITES


def _is_pod_disguised(written: JsonObject, admitted: JsonObject) -> bool:
    """Return whether a new pod's controller might not recognize it. A sidecar or another image does not matter."""
    paths = ["metadata.name", "metadata.ownerReferences", "spec.nodeName"]
    if get_nested(written, "spec.affinity.nodeAffinity"):  # This is how a DaemonSet names the pod's node.
        paths.append("spec.affinity.nodeAffinity")
    has_all_labels = get_labels(written).items() <= get_labels(admitted).items()
    return not has_all_labels or any(get_nested(written, path) != get_nested(admitted, path) for path in paths)


def _omit_metadata(obj: JsonObject, *fields: str) -> JsonObject:
    """Return an object without some fields of its metadata, and always without its managedFields."""
    metadata = obj.get("metadata") or {}
    return {**obj, "metadata": {key: metadata[key] for key in metadata.keys() - {"managedFields", *fields}}}
