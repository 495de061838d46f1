"""Context variables that pass the reason for a write to the journal in `features/why`.

Controllers attach a `Cause` to each action, which then runs inside `attribute_writes_to`. A scheduler that binds a
pod during its create request calls `record_placement`.
"""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject


class ObjectRef(NamedTuple):
    """A reference to an object at the revision that was observed (0 if unknown)."""

    kind: str
    namespace: str
    name: str
    uid: str = ""
    revision: int = 0


def build_cause_ref(kind: str, obj: JsonObject) -> ObjectRef:
    """Identify a stored object at its current revision in a chain of causes, usually as `Cause.trigger`."""
    metadata = obj["metadata"]
    revision = metadata.get("resourceVersion", "")
    number = int(revision) if revision.isdecimal() else 0
    return ObjectRef(kind, metadata.get("namespace", ""), metadata["name"], metadata.get("uid", ""), number)


class Placement(NamedTuple):
    """A scheduler's decision for a pod.

    Attributes:
        node: The chosen node, or "" if the pod is unschedulable, in which case `message` gives the reason.
        score: The chosen node's score, if reported.
        runner_up: The runner-up's (score, node), if any.
        scheduler: The scheduler's name, as it appears in events.
    """

    node: str
    score: int | None = None
    runner_up: tuple[int, str] | None = None
    message: str = ""
    scheduler: str = "default-scheduler"


@dataclass(frozen=True, slots=True)
class Cause:
    """The reason for a controller's action.

    Attributes:
        controller: The controller's name, as it appears in events.
        reason: A CamelCase reason code.
        message: One sentence without a final period, or "" if `placement` explains the action.
        trigger: The object that triggered the action, such as a Deployment that needs another pod.
        related: Related objects, such as the node of a DaemonSet pod.
    """

    controller: str
    reason: str
    message: str = ""
    trigger: ObjectRef | None = None
    related: Sequence[ObjectRef] = ()
    placement: Placement | None = None


CURRENT_CAUSE: ContextVar[Cause | None] = ContextVar("current_cause", default=None)
_CURRENT_PLACEMENT: ContextVar[dict[str, Placement]] = ContextVar("current_placement")
"""The placement of the pod that this task is creating, by UID."""


def attribute_writes_to(cause: Cause | None) -> AbstractContextManager[object]:
    """Attribute the current task's writes within the block to `cause`."""
    return CURRENT_CAUSE.set(cause)


def record_placement(pod: JsonObject, placement: Placement) -> None:
    """Record the scheduling decision for a pod that is about to be stored."""
    _CURRENT_PLACEMENT.set({pod["metadata"].get("uid", ""): placement})


def pop_placement(uid: str) -> Placement | None:
    """Remove and return the placement that this task recorded for a pod, or None if there is none.

    The placement is also removed from the contexts that other tasks and timers have copied from this task.
    """
    return _CURRENT_PLACEMENT.get({}).pop(uid, None)
