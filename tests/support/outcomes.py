"""Build the outcomes of exploration's runs, so that its rules can be tested without running anything."""

from __future__ import annotations

import json
from typing import Any

from kube32_sim.testing.exploration.outcome import (
    Failure,
    Fault,
    FinalObject,
    ObjectRecord,
    Outcome,
    State,
    Transition,
    Write,
)
from kube32_sim.testing.exploration.state import flatten

LINE = 10
FAULT_STEP = 5
FAILURE_STEP = 10
END_STEP = 20
ERROR = Failure("error", "TaskError", step=FAILURE_STEP, line=LINE)
CHECK = Failure("check", "AssertionError", step=FAILURE_STEP, line=LINE, is_in_test_code=True)
API_FAULT = Fault("get-pods-1", "500")
POD_FAULT = Fault("pod-1-running", "evicted")


def pod(*changes: tuple[State, int] | tuple[State, int, int], **fields: Any) -> ObjectRecord:
    """Build a pod from its states, each with its step and optionally its line."""
    history = [Transition(state, step, line[0] if line else LINE, step) for state, step, *line in changes]
    success_step = next((change.step for change in history if change.state == "Succeeded"), None)
    defaults: dict[str, Any] = {"resource": "pods", "name": "p", "creator": "client", "success_step": success_step}
    return ObjectRecord(history=history, **defaults | fields)


def run(*objects: ObjectRecord, **fields: Any) -> Outcome:
    defaults: dict[str, Any] = {"fault_step": FAULT_STEP, "quiet_step": FAILURE_STEP, "end_step": END_STEP}
    return Outcome(objects=list(objects), **defaults | fields)


def widget(name: str = "w", resource: str = "widgets", **status: object) -> FinalObject:
    """Build an object whose name and status a client has written."""
    fields = flatten({"metadata": {"name": name}, "status": status})
    return FinalObject(resource, "default", name, fields, frozenset(fields))


def write(field: str, value: object, step: int = FAULT_STEP + 1, *, ordinal: int = 0, waited: float = 0.0) -> Write:
    """Build a write to a widget's status."""
    return Write("widgets", ordinal, ("status", *field.split(".")), json.dumps(value), step, waited)


CLEANED_UP = pod(("Running", 1), ("Succeeded", 8), ("Gone", 9))
KEPT = pod(("Running", 1), ("Succeeded", 8))
STILL_RUNNING = pod(("Running", 1))
VICTIM = pod(("Running", 1), ("Failed", 6), is_victim=True, aliases={"job-0", "linux-0"})
