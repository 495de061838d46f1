"""Define, parse and validate the annotations that control the simulation.

The kubelet and the pod log endpoint act on them. Admission rejects unknown names and invalid values. An object from a
store or snapshot can still have one, which its kubelet ignores and reports.
"""

import math
import re
from collections.abc import Callable, Mapping
from typing import Any, Literal, NamedTuple, cast

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, format_rfc3339_micro, parse_optional_time
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.output.terminal import suggest
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.fault_kinds import (
    NODE_FAULT_SYNTAX,
    NODE_FAULTS,
    POD_FAULT_SYNTAX,
    POD_FAULTS,
    SILENCING_FAULT_KINDS,
    NodeFaultName,
    PodFaultName,
    split_fault,
)

PREFIX = "sim.kube32.io/"

RUN_SECONDS = PREFIX + "run-seconds"
EXIT_CODE = PREFIX + "exit-code"
READY_AFTER_SECONDS = PREFIX + "ready-after-seconds"
LOG = PREFIX + "log"
CPU_USAGE = PREFIX + "cpu-usage"
MEMORY_USAGE = PREFIX + "memory-usage"
FAULT = PREFIX + "fault"
FAULT_PERIOD = PREFIX + "fault-period"  # on a Node: see `FaultPeriod`
PREEMPTED = PREFIX + "preempted"  # on a Pod: see `Preemption`
CONTAINER_ID = PREFIX + "container-id"  # on a Pod: see `kubelet.board.sparse_status`
BOARD_DEFINITION = PREFIX + "board-definition"  # fields of a user-defined board type, as JSON
RUNS_AS = PREFIX + "runs-as"  # the type as which a simulated kubelet runs a Node (see `kubelet.takeover`)
# On a Node to which a snapshot load gave a simulated kubelet: "stopped" if it also set that fault, or else "running".
TAKEN_OVER = PREFIX + "taken-over"
EMPTIED_SPEC = PREFIX + "emptied-spec"  # on a Node: see `features.strict.bare_responses`
BLOCKED_WEBHOOK = PREFIX + "blocked-webhook"  # on a CRD: see `apis.apiextensions.blocked_webhooks`
ALLOWED_UNSAFE_SYSCTLS = PREFIX + "allowed-unsafe-sysctls"  # on a Node: the kubelet flag of the same name
ASSUME_SECRETS = PREFIX + "assume-secrets"  # on a Namespace: its pods do not wait for missing Secrets
# Like `assume-secrets`, but only for a comma-separated list of installations (see `get_installation_name`).
ASSUME_SECRETS_FOR = PREFIX + "assume-secrets-for"

FOREVER = "forever"  # value of `run-seconds`
_REVISION = re.compile("[0-9]{1,19}")


def is_job_or_hook_pod(metadata: Mapping[str, Any]) -> bool:
    """Return whether a pod belongs to a Job, was orphaned by one, or is a Helm hook.

    By default, such pods exit on their own. The `run-seconds` annotation overrides that default.
    """
    if "helm.sh/hook" in (metadata.get("annotations") or ()):
        return True
    if "batch.kubernetes.io/controller-uid" in (metadata.get("labels") or ()):
        return True
    return any(owner.get("kind") == "Job" for owner in metadata.get("ownerReferences") or ())


def get_installation_name(pod: Mapping[str, Any], account: Mapping[str, Any] | None) -> str:
    """Return the name of the installation, such as a Helm release, that a pod belongs to.

    This is the `app.kubernetes.io/instance` label of the pod, or else of its ServiceAccount `account`. Without that
    label, it is "" for a pod that uses the default ServiceAccount, and "unlabeled" for any other pod.
    """
    for obj in (pod, account):
        if obj and (instance := (obj["metadata"].get("labels") or {}).get("app.kubernetes.io/instance")):
            return str(instance)
    return "" if pod["spec"].get("serviceAccountName", "default") == "default" else "unlabeled"


class NodeFault(NamedTuple):
    """A fault injected into a node.

    Attributes:
        kind: Empty for a healthy node.
        seconds: The duration after the colon, as in `slow:5s`, or else its default, or else 0.
    """

    kind: NodeFaultName | Literal[""] = ""
    seconds: float = 0.0

    @property
    def silences_node(self) -> bool:
        """Whether the fault prevents the node from reaching the API server."""
        return self.kind in SILENCING_FAULT_KINDS


NO_FAULT = NodeFault()


def parse_fault(text: str) -> NodeFault | None:
    """Parse a fault such as `stopped` or `slow:5s`. Return None if it is invalid."""
    if (parts := split_fault(text, NODE_FAULTS)) is None:
        return None
    kind, duration = cast(NodeFaultName, parts[0]), parts[1]
    if not duration:
        return NodeFault(kind)
    minimum, maximum = map(parse_duration, NODE_FAULTS[kind].limits)
    try:
        seconds = parse_duration(duration)
    except ValueError:
        return None
    return NodeFault(kind, seconds) if minimum <= seconds <= maximum else None


class FaultPeriod(NamedTuple):
    """The current period of a timed or flapping fault, which the `node-fault` controller records on the Node.

    Attributes:
        fault: The value of the fault annotation. If a user changes that, the period no longer applies.
        end: The Unix time at which the node goes online or offline.
    """

    fault: str
    is_online: bool
    end: float

    @property
    def state(self) -> str:
        return "online" if self.is_online else "offline"

    def format(self) -> str:
        return f"{self.fault} {self.state} until {format_rfc3339_micro(self.end)}"


def get_fault_period(node: JsonObject) -> FaultPeriod | None:
    """Return the current period of a node's fault, or None if the fault is not timed or has only just been set."""
    annotations = get_annotations(node)
    match annotations.get(FAULT_PERIOD, "").split():
        case [fault, state, "until", time] if fault == annotations.get(FAULT) and (end := parse_optional_time(time)):
            return FaultPeriod(fault, state == "online", end)
    return None


def get_reconnect_time(node: JsonObject) -> float:
    """Return the Unix time at which a node that a fault has cut off goes online by itself, or infinity."""
    period = get_fault_period(node)
    return math.inf if period is None or period.is_online else period.end


def get_node_fault(node: JsonObject) -> NodeFault:
    """Return the fault that affects a node now, or NO_FAULT if its annotation is missing or invalid.

    A flapping node has either `partitioned` or no fault. The duration of a timed fault is left out.
    """
    text = get_annotations(node).get(FAULT, "")
    fault = (parse_fault(text) if text else None) or NO_FAULT
    if fault.kind == "flapping":
        period = get_fault_period(node)
        return NO_FAULT if period and period.is_online else NodeFault("partitioned")
    return NodeFault(fault.kind) if fault.silences_node else fault


class PodFault(NamedTuple):
    """A fault that a kubelet carries out once, and then removes from the pod's annotations.

    Attributes:
        container: The container to kill, or "" for the default one. `evict` applies to the whole pod.
    """

    kind: PodFaultName
    exit_code: int = 0
    container: str = ""


def parse_pod_fault(text: str) -> PodFault | None:
    """Parse a fault such as `evict`, `oom` or `crash:3@CONTAINER`. Return None if it is invalid."""
    fault, at_sign, container = text.partition("@")
    match split_fault(fault, POD_FAULTS):
        case ("evict", _) if not at_sign:
            return PodFault("evict")
        case ("oom", _):
            return PodFault("oom", 137, container)
        case ("crash", value) if (code := parse_exit_code(value)) is not None:
            return PodFault("crash", code, container)
    return None


class Preemption(NamedTuple):
    """The latest preemption of a pod without a controller, which the `kestrel` scheduler records on the pod.

    Attributes:
        preemptor: The `namespace/name` of the pod that needed the room.
        time: The Unix time of the eviction.
        started: When the pod got its first node, in RFC 3339. This is its age among victims, wherever it moves.
        revision: Its last resourceVersion on that node, which orders pods that were bound in the same second.
    """

    preemptor: str
    time: float
    started: str
    revision: int

    def format(self) -> str:
        return f"by {self.preemptor} at {format_rfc3339(self.time)} started {self.started} revision {self.revision}"


def get_preemption(pod: JsonObject) -> Preemption | None:
    """Return the preemption that is recorded on a pod, or None if the annotation is missing or invalid."""
    match get_annotations(pod).get(PREEMPTED, "").split():
        case ["by", preemptor, "at", evicted, "started", started, "revision", revision]:
            time = parse_optional_time(evicted)
            if time is not None and _REVISION.fullmatch(revision):
                return Preemption(preemptor, time, started, int(revision))
    return None


def without_preemption(pod: JsonObject) -> JsonObject:
    """Return a copy of a pod without the record of its preemption, or the pod itself if it has none."""
    if PREEMPTED not in get_annotations(pod):
        return pod
    metadata = dict(pod["metadata"])
    if others := {name: value for name, value in metadata.pop("annotations").items() if name != PREEMPTED}:
        metadata["annotations"] = others
    return {**pod, "metadata": metadata}


def parse_seconds(text: str) -> float | None:
    """Parse a finite, non-negative number of seconds. Return None if it is invalid."""
    try:
        number = float(text)
    except ValueError:
        return None
    return number if 0 <= number < math.inf else None


def parse_exit_code(text: str) -> int | None:
    """Parse an exit code from 0 to 255. Return None if it is invalid."""
    is_number = text.isascii() and text.isdecimal() and len(text) <= 3
    return int(text) if is_number and int(text) <= 255 else None


def is_non_negative_quantity(text: str) -> bool:
    """Return whether `text` is a valid non-negative quantity."""
    return quantity.is_quantity(text) and quantity.parse(text).nanos >= 0


class ValueRule(NamedTuple):
    """Validation rule for an annotation value. `error_detail` completes the message "annotation NAME is ..."."""

    is_valid: Callable[[str], bool]
    error_detail: str


_SECONDS = ValueRule(lambda text: parse_seconds(text) is not None, "not a valid number of seconds")
_USAGE_RULES = dict.fromkeys(
    (CPU_USAGE, MEMORY_USAGE), ValueRule(is_non_negative_quantity, "not a quantity such as 250m or 48Ki")
)

KNOWN_ANNOTATIONS: Mapping[str, Mapping[str, ValueRule]] = {
    "Pod": {
        RUN_SECONDS: ValueRule(
            lambda text: text == FOREVER or _SECONDS.is_valid(text), f'not a number of seconds or "{FOREVER}"'
        ),
        EXIT_CODE: ValueRule(lambda text: parse_exit_code(text) is not None, "not an exit code between 0 and 255"),
        READY_AFTER_SECONDS: _SECONDS,
        FAULT: ValueRule(lambda text: parse_pod_fault(text) is not None, f"not one of {POD_FAULT_SYNTAX}"),
        LOG: ValueRule(lambda text: True, "not a string"),
        PREEMPTED: ValueRule(bool, "not the record of a preemption"),
        CONTAINER_ID: ValueRule(bool, "not the ID of a container"),
        **_USAGE_RULES,
    },
    "Node": {
        FAULT: ValueRule(lambda text: parse_fault(text) is not None, f"not one of {NODE_FAULT_SYNTAX}"),
        FAULT_PERIOD: ValueRule(bool, "not the period of a fault"),
        BOARD_DEFINITION: ValueRule(bool, "not a board definition"),
        RUNS_AS: ValueRule(bool, "not a node type or a list of resource amounts"),
        TAKEN_OVER: ValueRule(("running", "stopped").__contains__, "not running or stopped"),
        EMPTIED_SPEC: ValueRule(("true",).__contains__, "not true"),
        ALLOWED_UNSAFE_SYSCTLS: ValueRule(bool, "not a list of sysctls such as net.core.somaxconn,kernel.msg*"),
        **_USAGE_RULES,
    },
}


def validate_sim_annotations(kind: str, metadata: Mapping[str, Any]) -> list[str]:
    """Return warnings about unknown or invalid simulator annotations on a Pod or Node."""
    annotations: Mapping[str, str] | None = metadata.get("annotations")
    if not annotations:
        return []
    problems = (find_annotation_problem(kind, name, text) for name, text in annotations.items())
    return [f"annotation {name} {problem}" for name, problem in zip(annotations, problems, strict=True) if problem]


def find_annotation_problem(kind: str, name: str, text: str) -> str | None:
    """Return what is wrong with an annotation of a Pod or Node, in words that can follow its name."""
    if not name.startswith(PREFIX):
        return None
    rule = KNOWN_ANNOTATIONS[kind].get(name)
    if rule is None:
        return _describe_unknown_name(name, kind)
    return None if rule.is_valid(text) else f"is {rule.error_detail}: {text!r:.100}"


def _describe_unknown_name(name: str, kind: str) -> str:
    for other, known in KNOWN_ANNOTATIONS.items():
        if name in known:
            return f"belongs on a {other}, not on a {kind}"
    known = KNOWN_ANNOTATIONS[kind]
    # Compare without the prefix, which would make any two names look alike.
    suggestion = suggest(name.removeprefix(PREFIX), (each.removeprefix(PREFIX) for each in known))
    advice = suggestion.replace('"', f'"{PREFIX}', 1) or f"; supported annotations: {', '.join(known)}"
    return f"is not recognized on a {kind}{advice}"
