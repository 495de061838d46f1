"""The ContainerBehavior type: its schema, validation, columns and parsed form (see docs/reference/containers.md)."""

import re
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from http import HTTPStatus
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError, FieldError, invalid_value
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.output.terminal import suggest
from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.tables import Cell
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import to_seconds
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_columns,
    build_integer_column,
    build_string_column,
    get_nested_map,
)
from kube32_sim.apis.sim.annotations import FOREVER, is_non_negative_quantity
from kube32_sim.apis.sim.schema_helpers import (
    build_kind_schema,
    build_list_schema,
    describe_boolean,
    describe_integer,
    describe_object,
    describe_ref,
    describe_sim_ref,
    describe_sim_ref_array,
    describe_string,
    register_definitions,
)

KIND = "ContainerBehavior"
PLURAL = "containerbehaviors"
OOM_KILLED = "OOMKilled"
GENERATED_NAME = re.compile(r"behavior-(\d{6})")  # as `set_behavior` chooses it
MATCH_ARGUMENTS = {
    "image": "image",
    "command": "command",
    "container": "container",
    "namespace": "namespace",
    "labels": "labelSelector",
    "node": "node",
    "node_labels": "nodeSelector",
}
"""The field of `spec.match` for each argument of `set_behavior`."""

_IMPLIED_EXIT_CODES = {OOM_KILLED: 137, "Error": 1}
# Reasons that belong to a waiting container, a pod or a Job, and how to bring each about.
_OTHER_REASONS = {
    ("ErrImagePull", "ImagePullBackOff"): "to fail the pull, set spec.imagePull.error (pull_error in set_behavior)",
    ("ContainerCreating", "Pending"): "to delay the start, set spec.imagePull.duration (pull_duration in set_behavior)",
    ("PodInitializing",): "give an init container a duration",
    ("InvalidImageName", "ErrImageNeverPull"): "it follows from the pod's image and imagePullPolicy",
    ("CreateContainerConfigError",): "it follows from a reference to a missing ConfigMap or Secret",
    ("RunContainerError",): "use the reason StartError with the exit code 128",
    ("CrashLoopBackOff", "BackoffLimitExceeded"): "it follows from repeated failures, so set a non-zero exit code",
    ("DeadlineExceeded",): "set a duration that exceeds the activeDeadlineSeconds of the pod or Job",
    ("Evicted",): (
        'inject the pod fault evict while it runs, as in fault("pod/NAME", "evict"); if your code blocks until the pod '
        'ends, first start a thread that calls wait_for("pod/NAME", "condition=Ready", timeout="5s") and then fault'
    ),
    ("NodeLost", "NodeShutdown"): "inject the node fault stopped or shutdown",
    ("Unschedulable", "FailedScheduling"): "it follows from a request or nodeSelector that no node satisfies",
    ("FailedMount",): "it follows from a volume whose ConfigMap, Secret or claim is missing",
    ("Unhealthy",): (
        "to fail a probe, set spec.probes; before firmware 0.2, a board runs no probes, so set spec.readyAfter "
        '(ready_after in set_behavior) to "forever" to keep its container unready'
    ),
}
# The reasons of the entries of `runs` that precede an attempt, with their default messages.
_SETUP_MESSAGES = {
    "CreateContainerError": "context deadline exceeded",
    "FailedCreatePodSandBox": "rpc error: code = DeadlineExceeded desc = context deadline exceeded",
}
_SETUP_RETRY_SECONDS = 10.0  # time until a kubelet tries again
_USER_PATTERN = r"(\d{1,9}|[A-Za-z_][\w.-]*)(:[\w.-]+)?"
_REASON_PHRASES = {status.value: status.phrase for status in HTTPStatus}
_SECONDS_BEFORE_EXIT = 1.0  # duration of a run that sets only how it exits


class AttemptBehavior(NamedTuple):
    """An entry of `runs`, which describes one attempt of a container. None leaves a property to the later sources.

    Attributes:
        duration: Seconds until the container exits, or infinity for `forever`.
        is_startup_crash: The entry fails and sets no duration, so the container never gets as far as answering probes.
    """

    duration: float | None = None
    exit_code: int | None = None
    reason: str = ""
    message: str | None = None
    log: str | None = None
    is_startup_crash: bool = False


class SetupFailure(NamedTuple):
    """An entry of `runs` that keeps a sandbox or container from being created before the attempt number `attempt`."""

    attempt: int
    reason: str
    message: str
    duration: float


class ImagePull(NamedTuple):
    """The seconds that each pull of an image takes, and the error with which it fails, if any."""

    duration: float = 0.0
    error: str = ""


class ExecAnswer(NamedTuple):
    """The answer to the commands that match the glob pattern `command`."""

    command: str
    stdout: str
    stderr: str
    exit_code: int


class HttpReply(NamedTuple):
    """The reply to the requests on a port whose path matches the glob pattern `path`."""

    port: int
    path: str
    status: int
    body: bytes

    def format_head(self) -> bytes:
        """Return the status line, the headers and the empty line after them."""
        reason = _REASON_PHRASES.get(self.status, "")
        return f"HTTP/1.1 {self.status} {reason}\r\nContent-Length: {len(self.body)}\r\n\r\n".encode()


class ContainerBehavior(NamedTuple):
    """A parsed ContainerBehavior. Times are in seconds, and `usage` has quantities for `cpu` and `memory`."""

    name: str
    match: Mapping[str, str]
    image_pull: ImagePull | None
    script: str | None
    runs: tuple[AttemptBehavior, ...]
    ready_after: float | None
    stop_after: float | None
    probes: Mapping[str, bool]
    exec: tuple[ExecAnswer, ...]
    user: int | str | None
    usage: Mapping[str, str]
    setup_failures: tuple[SetupFailure, ...] = ()
    http: tuple[HttpReply, ...] = ()

    @property
    def display_name(self) -> str:
        """The behavior as its author knows it: by its name or, if that was generated, by the call that created it."""
        if not GENERATED_NAME.fullmatch(self.name):
            return f"ContainerBehavior {self.name}"
        return format_call("set_behavior", self.match)

    @property
    def applies_before_start(self) -> bool:
        """Whether the behavior can delay or prevent the start of a container."""
        return self.image_pull is not None or self.user is not None or bool(self.setup_failures)

    @property
    def applies_while_running(self) -> bool:
        """Whether the behavior also affects a container that started without it."""
        return bool(self.probes or self.exec or self.http or self.usage)

    def matches(self, pod: JsonObject, container: JsonObject, node_labels: Mapping[str, str]) -> bool:
        """Return whether the behavior selects a container of a pod, whose node has `node_labels`."""
        return matches_container(self.match, pod, container) and matches_node(self.match, pod, node_labels)

    def get_run(self, attempt: int) -> AttemptBehavior:
        """Return the entry of `runs` for an attempt, counted from 0. The last entry repeats."""
        return self.runs[min(attempt, len(self.runs) - 1)] if self.runs else AttemptBehavior()

    def find_exec_answer(self, command: Sequence[str]) -> ExecAnswer | None:
        """Return the first entry of `exec` that matches a command and its arguments, if any."""
        line = " ".join(command)
        return next((answer for answer in self.exec if fnmatchcase(line, answer.command)), None)

    def find_http_entry(self, port: int, target: str) -> HttpReply | None:
        """Return the first entry of `http` that matches a request for a path and its query, if any."""
        for reply in self.http:
            matches_path = fnmatchcase(target, reply.path) or fnmatchcase(target.partition("?")[0], reply.path)
            if reply.port == port and matches_path:
                return reply
        return None

    def get_reply(self, port: int, target: str) -> HttpReply:
        """Return the reply on a port that `http` describes, which is 404 if no entry matches."""
        return self.find_http_entry(port, target) or HttpReply(port, "*", HTTPStatus.NOT_FOUND.value, b"")


def format_call(method: str, match: Mapping[str, str]) -> str:
    """Return the call of a handle's method that has selected containers, as in `set_behavior(image="etl:*", ...)`."""
    selectors = [f'{key}="{match[field]}", ' for key, field in MATCH_ARGUMENTS.items() if field in match]
    return f"{method}({''.join(selectors)}...)"


def matches_container(match: Mapping[str, str], pod: JsonObject, container: JsonObject) -> bool:
    """Return whether a valid `match` selects a container of a pod, on whichever node that runs."""
    metadata = pod["metadata"]
    if match.get("namespace") not in (None, "", metadata.get("namespace")):
        return False
    if (image := match.get("image")) and not fnmatchcase(container.get("image", ""), image):
        return False
    if (name := match.get("container")) and not fnmatchcase(container["name"], name):
        return False
    if command := match.get("command"):
        line = " ".join((*(container.get("command") or ()), *(container.get("args") or ())))
        if not fnmatchcase(line, command):
            return False
    selector = match.get("labelSelector")
    return not selector or parse_label_selector(selector).matches(metadata.get("labels") or {})


def matches_node(match: Mapping[str, str], pod: JsonObject, node_labels: Mapping[str, str]) -> bool:
    """Return whether a valid `match` selects a pod's node. An unbound pod counts, because it may get such a node."""
    node_name = pod["spec"].get("nodeName")
    if not node_name:
        return True
    if (name := match.get("node")) and not fnmatchcase(node_name, name):
        return False
    selector = match.get("nodeSelector")
    return not selector or parse_label_selector(selector).matches(node_labels)


def parse_container_behavior(obj: JsonObject) -> ContainerBehavior:
    """Parse a valid ContainerBehavior object."""
    spec = obj.get("spec") or {}
    pull = spec.get("imagePull")
    runs = [run or {} for run in spec.get("runs") or ()]
    return ContainerBehavior(
        name=obj["metadata"]["name"],
        match=spec.get("match") or {},
        image_pull=ImagePull(to_seconds(pull.get("duration") or 0), pull.get("error") or "") if pull else None,
        script=spec.get("script") or None,
        runs=tuple(_parse_run(run) for run in runs if run.get("reason") not in _SETUP_MESSAGES),
        setup_failures=tuple(_parse_setup_failures(runs)),
        ready_after=_parse_optional_duration(spec.get("readyAfter")),
        stop_after=_parse_optional_duration(spec.get("stopAfter")),
        probes={kind: result for kind, result in (spec.get("probes") or {}).items() if result is not None},
        exec=tuple(_parse_exec_answer(answer or {}) for answer in spec.get("exec") or ()),
        http=tuple(_parse_http_reply(reply or {}) for reply in spec.get("http") or ()),
        user=_parse_user(spec.get("user")),
        usage={name: str(amount) for name, amount in (spec.get("usage") or {}).items() if amount is not None},
    )


def _parse_user(value: str | int | None) -> int | str | None:
    """Return the ID or name in a value such as `1000`, `"1000:1000"` or `"app"`, as in a Dockerfile's USER."""
    if value is None:
        return None
    user = str(value).partition(":")[0]
    return int(user) if user.isdecimal() else user


def _parse_optional_duration(value: str | int | None) -> float | None:
    if value is None:
        return None
    return float("inf") if value == FOREVER else to_seconds(value)


def _parse_run(run: JsonObject) -> AttemptBehavior:
    reason = run.get("reason") or ""
    exit_code = run.get("exitCode")
    duration = _parse_optional_duration(run.get("duration"))
    exits_at_startup = duration is None and (bool(reason) or exit_code is not None)
    exit_code = _IMPLIED_EXIT_CODES.get(reason) if exit_code is None else exit_code
    return AttemptBehavior(
        duration=_SECONDS_BEFORE_EXIT if exits_at_startup else duration,
        exit_code=exit_code,
        reason=reason,
        message=run.get("message"),
        log=run.get("log"),
        is_startup_crash=exits_at_startup and bool(exit_code),
    )


def _parse_setup_failures(runs: Sequence[JsonObject]) -> Iterator[SetupFailure]:
    attempt = 0
    for position, run in enumerate(runs, 1):
        reason = run.get("reason") or ""
        if reason not in _SETUP_MESSAGES:
            attempt += 1
            continue
        duration = _parse_optional_duration(run.get("duration"))
        if duration is None:
            duration = float("inf") if position == len(runs) else _SETUP_RETRY_SECONDS
        yield SetupFailure(attempt, reason, run.get("message") or _SETUP_MESSAGES[reason], duration)


def _parse_exec_answer(answer: JsonObject) -> ExecAnswer:
    return ExecAnswer(
        command=answer.get("command") or "*",
        stdout=answer.get("stdout") or "",
        stderr=answer.get("stderr") or "",
        exit_code=answer.get("exitCode") or 0,
    )


def _parse_http_reply(reply: JsonObject) -> HttpReply:
    return HttpReply(
        port=reply.get("port") or 0,
        path=reply.get("path") or "*",
        status=reply.get("status") or HTTPStatus.OK.value,
        body=(reply.get("body") or "").encode(errors="replace"),
    )


class ContainerBehaviorStrategy(SpecStrategy):
    """Write strategy for ContainerBehaviors."""

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return list(validate_spec(obj.get("spec") or {}))


def validate_spec(spec: JsonObject) -> Iterator[FieldError]:
    yield from validate_match(spec.get("match") or {}, "spec.match")
    pull_duration = (spec.get("imagePull") or {}).get("duration")
    yield from _validate_duration("spec.imagePull.duration", pull_duration, allow_forever=False)
    for index, run in enumerate(spec.get("runs") or ()):
        yield from _validate_duration(f"spec.runs[{index}].duration", (run or {}).get("duration"))
        yield from _validate_exit_code(f"spec.runs[{index}].exitCode", (run or {}).get("exitCode"))
        yield from _validate_reason(f"spec.runs[{index}].reason", run or {})
    if spec.get("user") is not None and not re.fullmatch(_USER_PATTERN, str(spec["user"]), re.ASCII):
        yield invalid_value("spec.user", spec["user"], "must be a user ID or name, such as 0, 1000 or nginx")
    yield from _validate_duration("spec.readyAfter", spec.get("readyAfter"))
    yield from _validate_duration("spec.stopAfter", spec.get("stopAfter"))
    for name, amount in (spec.get("usage") or {}).items():
        if amount is not None and not is_non_negative_quantity(str(amount)):
            yield invalid_value(f"spec.usage.{name}", amount, "must be a non-negative quantity such as 250m or 64Mi")
    for index, answer in enumerate(spec.get("exec") or ()):
        yield from _validate_exit_code(f"spec.exec[{index}].exitCode", (answer or {}).get("exitCode"))
    for index, reply in enumerate(spec.get("http") or ()):
        yield from _validate_http_reply(f"spec.http[{index}]", reply or {})


def _validate_http_reply(path: str, reply: JsonObject) -> Iterator[FieldError]:
    port, pattern, status, body = _parse_http_reply(reply)
    if not 1 <= port <= 65535:
        yield invalid_value(f"{path}.port", port, "must be the container's port, between 1 and 65535, inclusive")
    if not pattern.startswith(("/", "*")):
        yield invalid_value(f"{path}.path", pattern, "must start with / or *")
    if reply.get("status") is not None and not 200 <= reply["status"] <= 599:
        yield invalid_value(f"{path}.status", reply["status"], "must be between 200 and 599, inclusive")
    if body and status in (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED):
        yield invalid_value(f"{path}.status", status, "a reply with this status cannot have a body")


def validate_match(match: JsonObject, path: str) -> Iterator[FieldError]:
    if namespace := match.get("namespace"):
        for problem in validate_dns1123_label(namespace):
            yield invalid_value(f"{path}.namespace", namespace, problem)
    for field in ("labelSelector", "nodeSelector"):
        try:
            parse_label_selector(match.get(field) or "")
        except ApiError as error:
            yield invalid_value(f"{path}.{field}", match[field], error.message)


def _validate_duration(path: str, value: str | int | None, *, allow_forever: bool = True) -> Iterator[FieldError]:
    if value is None or (allow_forever and value == FOREVER):
        return
    try:
        to_seconds(value)
    except ValueError:
        alternative = f', or "{FOREVER}"' if allow_forever else ""
        yield invalid_value(path, value, f"must be a non-negative duration such as 500ms, 15s or 1m30s{alternative}")


def _validate_reason(path: str, run: JsonObject) -> Iterator[FieldError]:
    reason = run.get("reason") or ""
    if setup_reason := next((known for known in _SETUP_MESSAGES if known.lower() == reason.lower()), None):
        if reason != setup_reason:
            yield invalid_value(path, reason, f"must be spelled {setup_reason}")
        elif run.get("exitCode") is not None or run.get("log") is not None:
            problem = "the container does not start with this reason; move exitCode and log to the next entry of runs"
            yield invalid_value(path, reason, problem)
        return
    for reasons, remedy in _OTHER_REASONS.items():
        if reason.lower() in map(str.lower, reasons):
            yield invalid_value(path, reason, f"a container cannot exit with this reason; {remedy}")
            return
    known = ("Completed", *_IMPLIED_EXIT_CODES)
    if reason and reason not in known and run.get("exitCode") is None:
        problem = f"needs an exit code, which only {', '.join(known)} imply{suggest(reason, known)}"
        yield invalid_value(path, reason, problem)


def _validate_exit_code(path: str, value: int | None) -> Iterator[FieldError]:
    if value is not None and not 0 <= value <= 255:
        yield invalid_value(path, value, "must be between 0 and 255, inclusive")


def _build_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    match = ",".join(f"{field}={value}" for field, value in get_nested_map(spec, "match").items() if value)
    properties = ",".join(field for field, value in spec.items() if field != "match" and value is not None)
    runs = len(spec.get("runs") or ())
    return get_name(obj), match or "<all>", runs, properties or "<none>", build_age_cell(obj)


COLUMNS = build_columns(
    _build_cells,
    NAME,
    build_string_column("Match", "The containers that the behavior selects."),
    build_integer_column("Runs", "The number of attempts that the behavior describes."),
    build_string_column("Sets", "The properties that the behavior sets."),
    AGE,
)


def _describe_duration(description: str) -> JsonObject:
    syntax = "A Go duration (500ms, 15s, 1m30s) or a number of seconds."
    return describe_ref("io.k8s.apimachinery.pkg.util.intstr.IntOrString", f"{description} {syntax}")


def _describe_run() -> JsonObject:
    return describe_object(
        "One attempt of a container.",
        {
            "duration": _describe_duration(
                "Time until the container exits, or forever. Defaults to 1s if exitCode or reason is set. To "
                "simulate a crash at startup, set a nonzero exitCode and no duration."
            ),
            "exitCode": describe_integer("Exit code, from 0 to 255."),
            "reason": describe_string(
                "Why the container ends, such as OOMKilled (exit code 137) or Error (exit code 1). "
                "CreateContainerError and FailedCreatePodSandBox instead keep the container from starting for "
                "the entry's duration."
            ),
            "message": describe_string("Termination message, or the error with which the creation fails."),
            "log": describe_string("Text that the container logs when it starts, instead of its command's output."),
        },
    )


def build_definitions() -> dict[str, JsonObject]:
    behavior = build_kind_schema(
        KIND,
        "Decides what the matching containers do. If several match a container, the first by name applies.",
        spec=describe_sim_ref("ContainerBehaviorSpec", "The containers to match, and what they do."),
    )
    spec = describe_object(
        "A change applies to later container starts. Probes, exec, http and usage also apply to running containers.",
        {
            "match": describe_sim_ref("ContainerMatch", "The containers to match. Defaults to every container."),
            "imagePull": describe_sim_ref("ContainerImagePull", "How the image is pulled."),
            "user": describe_ref(
                "io.k8s.apimachinery.pkg.util.intstr.IntOrString",
                "The ID or name of the user that the image runs as. With runAsNonRoot and no runAsUser, the container "
                "does not start if this is 0 or a name.",
            ),
            "script": describe_string(
                "A Bash script that stands in for the container's program, with its environment and files. Its "
                "parameters are the words after the program in command, followed by args."
            ),
            "runs": describe_sim_ref_array(
                "ContainerRun",
                "What happens each time the container runs. A restart, or a Job's replacement pod, takes the "
                "next entry. The last entry repeats.",
            ),
            "readyAfter": _describe_duration("Time from the container's start until it can be ready, or forever."),
            "stopAfter": _describe_duration("Time from SIGTERM to exit, or forever. The grace period still applies."),
            "probes": describe_sim_ref(
                "ContainerProbes",
                "The results of the probes that the container defines. Before firmware 0.2, a board runs no probes; "
                "use readyAfter there.",
            ),
            "usage": describe_sim_ref("ContainerUsage", "The resources that the container uses while it runs."),
            "exec": describe_sim_ref_array(
                "ContainerExec", "Answers to exec. The first matching entry answers; otherwise the shell does."
            ),
            "http": describe_sim_ref_array(
                "ContainerHTTP",
                "Replies to HTTP requests from scripts and forwarded ports. The first matching entry answers. Any "
                "other path on one of these ports gets 404. An entry also decides an HTTP probe that it matches.",
            ),
        },
    )
    match = describe_object(
        "Selects containers. All given fields must match.",
        {
            "image": describe_string("Glob pattern for the image, such as etl:*."),
            "command": describe_string("Glob pattern for the command and args, joined by spaces."),
            "container": describe_string("Glob pattern for the container's name."),
            "namespace": describe_string("The pod's namespace."),
            "labelSelector": describe_string("Selector for the pod's labels, in kubectl's syntax."),
            "node": describe_string("Glob pattern for the name of the pod's node."),
            "nodeSelector": describe_string("Selector for the labels of the pod's node, in kubectl's syntax."),
        },
    )
    image_pull = describe_object(
        "The pull of a container's image.",
        {
            "duration": _describe_duration("Time that a pull takes."),
            "error": describe_string("If set, the pull fails with this message: ErrImagePull, then ImagePullBackOff."),
        },
    )
    probes = describe_object(
        "Whether each kind of probe succeeds.",
        {
            kind: describe_boolean(f"Whether the {kind} probe succeeds.")
            for kind in ("startup", "readiness", "liveness")
        },
    )
    usage = describe_object(
        "What the Metrics API reports for a container. Autoscalers and evictions under memory pressure follow it.",
        {
            name: describe_ref("io.k8s.apimachinery.pkg.api.resource.Quantity", description)
            for name, description in (("cpu", "CPU usage, such as 250m."), ("memory", "Memory usage, such as 64Mi."))
        },
    )
    exec_answer = describe_object(
        "The answer to a command that is run with exec or as an exec probe.",
        {
            "command": describe_string("Glob pattern for the command and its arguments. Defaults to every command."),
            "stdout": describe_string("Standard output."),
            "stderr": describe_string("Standard error."),
            "exitCode": describe_integer("Exit code, from 0 to 255. Defaults to 0."),
        },
    )
    http_reply = describe_object(
        "The reply to an HTTP request of any method.",
        {
            "port": describe_integer("The container's port, which is the targetPort of a Service. Required."),
            "path": describe_string("Glob pattern for the path, with or without its query. Defaults to every path."),
            "status": describe_integer("Status code, from 200 to 599. Defaults to 200."),
            "body": describe_string("The body."),
        },
    )
    return {
        KIND: behavior,
        f"{KIND}List": build_list_schema(KIND),
        "ContainerBehaviorSpec": spec,
        "ContainerMatch": match,
        "ContainerImagePull": image_pull,
        "ContainerRun": _describe_run(),
        "ContainerProbes": probes,
        "ContainerUsage": usage,
        "ContainerExec": exec_answer,
        "ContainerHTTP": http_reply,
    }


register_definitions(build_definitions)
