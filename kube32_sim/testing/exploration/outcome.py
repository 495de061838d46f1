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
BEFORE_TEARDOWN = AFTER_TEST - 1  # the test function has ended, and its clients are finishing their work

State = Literal["Pending", "Running", "Suspended", "Succeeded", "Failed", "Terminating", "Gone"]
"""An object that is not a pod or a Job is Running for as long as it exists."""
ACTIVE: tuple[State, ...] = ("Pending", "Running")
POD_FAULTS = ("deleted", "evicted", "node-lost")
PODS = "pods"
JOBS = "jobs.batch"
TEST_THREAD = -1  # the `Sender.thread` of the thread that runs the test function
OTHER_THREAD = 0  # the `Sender.thread` of each further thread that the test function did not start
CONNECTION_ERROR = 0  # takes the place of the HTTP status of a request that got no response

FieldPath = tuple[str, ...]
Fields = dict[FieldPath, str]
"""The leaves of an object, each encoded as JSON."""


class Fault(NamedTuple):
    """A fault such as `lost-response`, and its target, such as `create-pods-1` or `pod-1-running`.

    Attributes:
        delay: For a pod, the seconds after which to inject the fault if the client has not seen the phase by then.
        is_local: The target is a request of a local program. Those are counted apart from the test's requests.
        prefix: Makes the ID unique if both the test and a local program send a request with the target's name.
        site: The `Sender.site` of the request. For a pod, it combines those of all requests for pods and Jobs.
    """

    target: str
    name: str
    delay: float = 0.0
    is_local: bool = False
    prefix: str = ""
    site: str = ""

    @property
    def id(self) -> str:
        return f"{self.prefix}{self.target}:{self.name}"

    @property
    def is_pod_fault(self) -> bool:
        return self.name in POD_FAULTS

    @property
    def closes_watch(self) -> bool:
        """Whether the fault ends a watch without an error, as a healthy API server may do at any time."""
        return self.target.startswith("watch-") and self.name in ("close", "close-before")


class Sender(NamedTuple):
    """Where a request came from.

    Attributes:
        site: Identifies the place in the code across tests, or is "" if that is unknown.
        thread: A positive number for each thread that the test function started, which the threads that it starts in
            turn share. Otherwise, it is TEST_THREAD or OTHER_THREAD, or None if the thread is unknown.
    """

    site: str = ""
    thread: int | None = None


@dataclass(slots=True)
class RequestRecord:
    """A request that can be the target of a fault.

    Attributes:
        code: None for a stream that was still open, or that the client closed.
        is_conditional: The request is a write that carries a resourceVersion.
        is_container_stream: The request follows the log of a running pod, or opens an exec session.
        is_local: The request came from a local program.
        is_own: The request is known to come from the test itself, and not from the code under test.
        is_restartable: The request came from a local program whose container would restart.
        subject: Is equal for requests that read the same thing, such as a watch and its reconnection.
    """

    target: str
    verb: str
    code: int | None = None
    is_conditional: bool = False
    is_container_stream: bool = False
    is_local: bool = False
    is_own: bool = False
    is_restartable: bool = False
    subject: tuple[object, ...] = ()
    sender: Sender = field(default_factory=Sender)


@dataclass(slots=True)
class DisruptedRequest:
    """A request or stream that the fault hit.

    Attributes:
        is_own: The test itself sent it, so what follows says nothing about the code under test.
        retry_step: When the client sent the request again without being disrupted, or None if it never did.
        line: The test's line when the fault hit.
        site: The request's `Sender.site`.
    """

    resource: str
    is_own: bool = False
    retry_step: int | None = None
    line: int = BEFORE_TEST
    site: str = ""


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
        success_step: When a pod's phase became Succeeded, even if it was terminating by then.
        aliases: A pod's name, IP address and node, by which other objects may refer to it.
    """

    resource: str
    name: str
    creator: Literal["client", "workload", "other"]
    history: list[Transition] = field(default_factory=list)
    target: str = ""
    inapplicable: set[str] = field(default_factory=set)
    is_victim: bool = False
    is_collected: bool = False
    success_step: int | None = None
    aliases: set[str] = field(default_factory=set)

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


Author = Literal["test", "code", "unknown"]


class Write(NamedTuple):
    """A client's change of one field. The deletion of an object has an empty path.

    Attributes:
        ordinal: Numbers the objects of a resource by their first write, because names can differ between runs.
        value: The new value, or None if the field was removed.
        waited: For how many seconds in total the test had been waiting by then.
        author: Whether the test or the code under test sent the write.
    """

    resource: str
    ordinal: int
    path: FieldPath
    value: str | None
    step: int = 0
    waited: float = 0.0
    author: Author = "unknown"

    @property
    def change(self) -> tuple[object, ...]:
        """What was written, without when."""
        return self.resource, self.ordinal, self.path, self.value


class FinalObject(NamedTuple):
    """An object as it was once the test function had ended and clients were quiet.

    Attributes:
        written: The fields that clients have set, changed or removed.
    """

    resource: str
    namespace: str
    name: str
    fields: Fields
    written: frozenset[FieldPath]

    def __str__(self) -> str:
        return f"{self.resource}/{self.name}"

    @property
    def key(self) -> tuple[str, str, str]:
        return self.resource, self.namespace, self.name


class LoggedError(NamedTuple):
    """An error that did not reach the test: a log message, a printed traceback, a Warning Event, or a thread's end.

    Attributes:
        source: Is equal for the same error in different runs, such as the line that logged it.
        is_crash: It is a programming error, such as a `TypeError`.
        is_fatal: It ended its thread or its local program.
        thread: The name of the thread that it ended, if any.
    """

    source: str
    text: str
    step: int = 0
    is_crash: bool = False
    is_fatal: bool = False
    thread: str = ""


class Failure(NamedTuple):
    """Why a test did not pass.

    Attributes:
        kind: `error` was raised by the code under test, and `crash` is such an error that shows a programming mistake.
            `own-request` was raised by a request that the test itself sent. `check` is a failed assertion, `timeout` a
            wait of the test that timed out, and `hang` a run that was ended. `skip` is a call of `pytest.skip` or
            `pytest.xfail`.
        where: The innermost function outside of libraries, as `file:line in function`.
        status: The HTTP status or `CONNECTION_ERROR` of the exception, or else of the nearest one that it wraps.
        is_in_test_code: Only the test and its helpers were on the stack, and none of the code under test.
        examines_requests: The statement that failed was looking at entries of the request log.
        is_expected: The exception was raised inside of `pytest.raises` or `assertRaises`.
    """

    kind: Literal["error", "crash", "own-request", "check", "timeout", "hang", "skip"]
    text: str
    where: str = ""
    step: int = 0
    line: int = AFTER_TEST
    status: int | None = None
    is_in_test_code: bool = False
    examines_requests: bool = False
    is_expected: bool = False


class TimelineEntry(NamedTuple):
    """Something that happened `time` seconds into the run, on the cluster's clock."""

    time: float
    text: str


@dataclass(slots=True)
class Outcome:
    """Everything that is known about a run.

    Attributes:
        watch_events: The names of the events that open watches delivered, such as `watch-pods-deleted-1`.
        written_resources: The resources to which clients wrote.
        writes: What clients changed until the final state was taken.
        final_state: The objects that the run created, and the others of the resources to which clients wrote.
        periodic_fields: The resource and path of each field that clients kept changing long after the test.
        caught: The exceptions that reached the test, and that it caught.
        fault_step: When the fault was injected, or None if it was not.
        fault_line: The test's line at that time, or BEFORE_TEST if the test was calling the code under test.
        quiet_step: When the test function had ended and clients had made their last change.
        end_step: When faults had ended: with the test function under `--kube32-cluster`, and otherwise with the
            teardown. Later steps only let the cluster finish its work.
        objects_after_test: The number of recorded objects that existed when the final state was taken.
        expected_timeouts: The lines at which a wait of the fixture timed out.
        waits: For each line, the seconds that the test spent in its own code, as in a loop that polls and sleeps.
        threads: The names of the threads that were alive when the test function ended.
        has_active_client: A client was still polling or watching when the run was judged.
        was_cut_short: The run was ended while the code under test might still have recovered.
        simulator_error: Describes a crash of one of the simulator's own components, or is "".
    """

    requests: list[RequestRecord] = field(default_factory=list)
    watch_events: list[str] = field(default_factory=list)
    objects: list[ObjectRecord] = field(default_factory=list)
    timeline: list[TimelineEntry] = field(default_factory=list)
    written_resources: set[str] = field(default_factory=set)
    writes: list[Write] = field(default_factory=list)
    final_state: list[FinalObject] = field(default_factory=list)
    periodic_fields: set[tuple[str, FieldPath]] = field(default_factory=set)
    disrupted: list[DisruptedRequest] = field(default_factory=list)
    errors: list[LoggedError] = field(default_factory=list)
    caught: list[Failure] = field(default_factory=list)
    failure: Failure | None = None
    fault_step: int | None = None
    fault_line: int = BEFORE_TEST
    quiet_step: int = sys.maxsize
    end_step: int = sys.maxsize
    objects_after_test: int = 0
    expected_timeouts: set[int] = field(default_factory=set)
    waits: dict[int, float] = field(default_factory=dict)
    threads: set[str] = field(default_factory=set)
    has_active_client: bool = False
    was_cut_short: bool = False
    simulator_error: str = ""

    def is_after_fault(self, step: int) -> bool:
        return self.fault_step is not None and step > self.fault_step
