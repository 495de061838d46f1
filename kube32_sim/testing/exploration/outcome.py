"""The record of one run of a test, which the run's process sends to pytest's.

A *step* is an index into the run's timeline. A *line* is the line of the test function that was executing. Lines tell
how far a failed test got, and therefore what it would not have cleaned up even without the fault.
"""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

BEFORE_TEST = 0
AFTER_TEST = sys.maxsize

State = Literal["Pending", "Running", "Succeeded", "Failed", "Terminating", "Gone"]
"""An object that is not a pod or a Job is Running for as long as it exists."""
ACTIVE: tuple[State, ...] = ("Pending", "Running")
POD_FAULTS = ("deleted", "evicted", "node-lost")
PODS = "pods"
JOBS = "jobs.batch"


class Fault(NamedTuple):
    """A fault such as `lost-response`, and its target, such as `create-pods-1` or `pod-1-running`.

    Attributes:
        delay: For a pod, the seconds after which to inject the fault if the client has not seen the phase by then.
    """

    target: str
    name: str
    delay: float = 0.0

    @property
    def id(self) -> str:
        return f"{self.target}:{self.name}"

    @property
    def is_pod_fault(self) -> bool:
        return self.name in POD_FAULTS


@dataclass(slots=True)
class RequestRecord:
    """A request that can be the target of a fault.

    Attributes:
        code: None for a stream that was still open, or that the client closed.
        is_conditional: The request is a write that carries a resourceVersion.
        follows_log: The request follows the log of a running pod.
        is_restartable: The request came from a local program whose container would restart.
    """

    target: str
    verb: str
    code: int | None = None
    is_conditional: bool = False
    follows_log: bool = False
    is_restartable: bool = False


class Transition(NamedTuple):
    """A change of an object's state. `time` is on the cluster's clock."""

    state: State
    step: int
    line: int
    time: float


@dataclass(slots=True)
class ObjectRecord:
    """The history of an object that was created during the run.

    Attributes:
        resource: The plural name and any group, such as `jobs.batch`.
        creator: `client` for an HTTP client, `workload` for a controller acting on a client's object, or `other`.
        target: For a pod that can be the target of faults, a name such as `pod-1`.
        inapplicable: The names of the faults that this pod cannot get.
        is_victim: The fault removed the pod or its node.
        is_collected: Kubernetes will delete the object along with its owner, or after its TTL.
    """

    resource: str
    name: str
    creator: Literal["client", "workload", "other"]
    history: list[Transition] = field(default_factory=list)
    target: str = ""
    inapplicable: set[str] = field(default_factory=set)
    is_victim: bool = False
    is_collected: bool = False

    def __str__(self) -> str:
        return f"{self.resource}/{self.name}"

    @property
    def state(self) -> State:
        return self.history[-1].state

    def get_state(self, step: int) -> State | None:
        """Return the state just before a step, or None if the object did not exist yet."""
        return next((change.state for change in reversed(self.history) if change.step < step), None)

    def find(self, *states: State) -> Transition | None:
        """Return the first change to one of the states."""
        return next((change for change in self.history if change.state in states), None)


class Failure(NamedTuple):
    """Why a test did not pass.

    Attributes:
        kind: `error` was raised by the code under test, and `own-request` by a request that the test itself sent.
            `check` is a failed assertion, `timeout` a wait of the test that timed out, and `hang` a run that was ended.
            `skip` is a call of `pytest.skip` or `pytest.xfail`.
        where: The innermost function outside of libraries, as `file:line in function`.
    """

    kind: Literal["error", "own-request", "check", "timeout", "hang", "skip"]
    text: str
    where: str = ""
    step: int = 0
    line: int = AFTER_TEST


class TimelineEntry(NamedTuple):
    """Something that happened `time` seconds into the run, on the cluster's clock."""

    time: float
    text: str


@dataclass(slots=True)
class Outcome:
    """Everything that is known about a run.

    Attributes:
        written_resources: The resources to which clients wrote.
        fault_step: When the fault was injected, or None if it was not.
        end_step: When the test's fixtures had been torn down. Later steps only let the cluster finish its work.
        objects_after_test: The number of objects that existed when the test function returned.
        expected_timeouts: The lines at which a wait of the fixture timed out.
        logged_error: An error was logged or printed after the fault.
        inspected_requests: The test called `requests()`, so it may be counting requests that a retry repeats.
        has_active_client: A client was still polling or watching when the test failed.
        has_reacted: After the fault, a client changed an object or a workload created a pod.
        was_still_working: A client changed an object after the test function had ended.
    """

    requests: list[RequestRecord] = field(default_factory=list)
    objects: list[ObjectRecord] = field(default_factory=list)
    timeline: list[TimelineEntry] = field(default_factory=list)
    written_resources: set[str] = field(default_factory=set)
    failure: Failure | None = None
    fault_step: int | None = None
    end_step: int = sys.maxsize
    objects_after_test: int = 0
    expected_timeouts: set[int] = field(default_factory=set)
    logged_error: bool = False
    inspected_requests: bool = False
    has_active_client: bool = False
    has_reacted: bool = False
    was_still_working: bool = False
