"""Say what is wrong with pods, for `why`, the dashboard, pytest's failure report and the timeouts of `wait_for`.

The diagnosis uses the pod, its node, its Events, its logs and what went wrong with the reports of its status.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from kube32_controllers.common.util.daemons import get_pinned_node
from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import EVENTS, NODES, PODS
from kube32_sim.apimachinery.meta import find_condition, get_conditions, get_name, get_nested
from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apimachinery.output.terminal import escape_unprintable, format_closest_names, format_noun_and_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apis.core.node_state import has_simulated_kubelet, is_node_ready
from kube32_sim.apis.core.pod.state import ORDINARY_WAITS, is_finished, is_ready, is_sidecar, is_terminating
from kube32_sim.apis.printers.helpers import format_labels
from kube32_sim.apis.sim.annotations import get_node_fault
from kube32_sim.apiserver.registry import logs
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.why.reported_status import READY_CONDITION, describe_pod_mistakes
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, get_scheduled_condition
from kube32_sim.storage.objects import StoredObject

LOG_LINES = 5
MAX_RAW_LOG_LENGTH = 16_384
MAX_LINE_LENGTH = 1000
_LIST_NODES = AuthorizationAttributes("list", "", "v1", "nodes")
_SECTIONS = (
    ("init container", "initContainers", "initContainerStatuses"),
    ("container", "containers", "containerStatuses"),
)
_SETUP_FAILURES = {
    "FailedAttachVolume": "volumes",
    "FailedMount": "volumes",
    "FailedPrepareDynamicResources": "devices",
    "FailedCreatePodSandBox": "sandbox",
}


class Problem(NamedTuple):
    """Something that is wrong with a pod. `message` and the lines of `log` contain no control characters.

    Attributes:
        reason: The reason that Kubernetes gives, such as CrashLoopBackOff. It is empty if nothing is failing now.
        exit: The exit code and reason of the container's last failed run.
        log: The last lines that this run logged.
        raw_log: The same lines with their control characters, for a reader that interprets those.
        similar_pods: The other pods that have the same problem.
        cause: What similar pods have in common, if the message also names something that differs, such as a node.
    """

    pod: str
    message: str
    reason: str = ""
    container: str = ""
    exit: tuple[int, str] | None = None
    log: Sequence[str] = ()
    raw_log: str = ""
    similar_pods: Sequence[str] = ()
    cause: str = ""

    def describe(self) -> str:
        """Return the message with the names of the pods."""
        if not (self.exit or self.cause) or not self.similar_pods:
            return f"{format_noun_and_names('pod', [self.pod, *self.similar_pods])}: {self.message}"
        # The nodes, restart counts and logs of the other pods may differ.
        return f"pod {self.pod}: {self.message}; likewise {format_noun_and_names('pod', self.similar_pods)}"


class PodDiagnoser:
    """Diagnoses pods at one point in time, without the nodes, Events and logs that `user` may not read.

    Args:
        explain_fit: Maps a pending pod and a node's name to why the scheduler rejects that node, or to "".

    Attributes:
        missing_permissions: The permissions, such as `list events`, that would have revealed more.
    """

    def __init__(
        self,
        registry: Registry,
        runtime: ContainerRuntime,
        user: User = ADMIN,
        explain_fit: Callable[[JsonObject, str], str] | None = None,
    ) -> None:
        self._runtime = runtime
        self._explain_fit = explain_fit
        self.missing_permissions: set[str] = set()
        self._registry = registry
        self._user = user
        self._events: dict[str, dict[str, list[StoredObject]]] = {}  # by namespace and UID
        self._selector_problems: dict[str, str | None] = {}  # by nodeSelector, because each costs a pass over the nodes

    def diagnose(self, pods: Iterable[JsonObject]) -> list[Problem]:
        """Return the distinct problems of some pods: failures first, and then the most common problems."""
        groups: dict[object, list[Problem]] = {}
        for pod in pods:
            for problem in self._diagnose_pod(pod):
                key = (
                    pod["metadata"]["namespace"],
                    problem.container,
                    problem.exit or problem.cause or problem.message,
                )
                groups.setdefault(key, []).append(problem)
        ordered = sorted(groups.values(), key=lambda group: (not group[0].reason, -len(group)))
        return [
            first._replace(message=_to_line(first.message), similar_pods=[other.pod for other in others])
            for first, *others in ordered
        ]

    def _diagnose_pod(self, pod: JsonObject) -> list[Problem]:
        name = get_name(pod)
        status = pod.get("status") or {}
        phase = status.get("phase", "Pending")
        if is_terminating(pod):  # The exit codes of its containers may only follow from the deletion.
            return [Problem(name, join_details("being deleted", self._explain_deletion(pod)))]
        if phase == "Succeeded":
            return []
        if phase == "Pending" and not pod["spec"].get("nodeName"):
            return [self._diagnose_unscheduled(pod)]
        mistakes = [
            Problem(name, join_details(phase, text), cause=text.replace(f'"{name}"', ""))  # A refusal quotes the name.
            for text in describe_pod_mistakes(self._registry, pod)
        ]
        if status.get("reason"):  # The states of the containers only follow from this, as after an eviction.
            message = join_details(phase, status["reason"], status.get("message"))
            return [Problem(name, message, status["reason"]), *mistakes]
        problems = [problem for entry in _list_containers(pod) if (problem := self._diagnose_container(pod, *entry))]
        if mistakes and phase == "Running" and not find_condition(pod, "Ready"):  # Fixing them may not be enough.
            mistakes.append(Problem(name, join_details(phase, self._explain_unready(pod))))
        problems += _diagnose_extra_containers(pod)
        if problems or mistakes:
            return problems + mistakes
        if is_ready(pod):
            return _diagnose_missing_status(pod)
        if phase == "Pending" and not status.get("podIP"):
            for event in self._list_events(pod, *_SETUP_FAILURES):
                message = f"waiting for its {_SETUP_FAILURES[event['reason']]}: {event['reason']}: {event['message']}"
                return [Problem(name, message, event["reason"])]
        messages = (entry.get("message") for entry in get_conditions(pod) if entry.get("status") != "True")
        return [Problem(name, join_details(phase, next(filter(None, messages), "") or self._explain_unready(pod)))]

    def _diagnose_unscheduled(self, pod: JsonObject) -> Problem:
        status = pod.get("status") or {}
        message = get_scheduling_message(pod) or "not scheduled yet"
        cause = ""
        node = self._read_node(get_pinned_node(pod))
        if node and (mismatch := self._describe_hostname_mismatch(pod, node)):
            message = mismatch
        elif not is_daemon_pod(pod) and (unmatched := self._check_selector(pod["spec"])):
            message = f"{message.removesuffix('.')}; {unmatched}"
        elif node:
            # The scheduler's message also counts all other nodes, and does not name the one that matters.
            cause = (self._explain_fit and self._explain_fit(pod, node.name)) or message
            message = f"it must run on node {node.name}: {cause}"
        if status.get("reason"):  # kube32 returns an evicted pod to Pending.
            message = f"{message.removesuffix('.')}; earlier: {join_details(status['reason'], status.get('message'))}"
        return Problem(get_name(pod), f"Pending: {message}", status.get("reason", ""), cause=cause)

    def _check_selector(self, spec: JsonObject) -> str | None:
        """Return the result of `describe_unmatched_selector`, if the user may list nodes."""
        key = str(spec.get("nodeSelector") or "")
        if key and key not in self._selector_problems and self._is_allowed(_LIST_NODES, "list nodes"):
            self._selector_problems[key] = describe_unmatched_selector(spec, self._registry.store.list(NODES))
        return self._selector_problems.get(key)

    def _describe_hostname_mismatch(self, pod: JsonObject, node: StoredObject) -> str:
        """Return the problem and remedy if a pod selects a node by a hostname label that it lacks, and otherwise ""."""
        actual = node.labels.get(HOSTNAME_LABEL)
        if actual == node.name or _get_selected_hostname(pod) != node.name:
            return ""
        problem = f"the label {HOSTNAME_LABEL}={actual}" if actual else f"no label {HOSTNAME_LABEL}"
        subject = "a DaemonSet's pod" if is_daemon_pod(pod) else "the pod"
        return (
            f"node {node.name} has {problem}, but {subject} finds its node by {HOSTNAME_LABEL}={node.name}; "
            "set that label when the kubelet registers the node"
        )

    def _explain_unready(self, pod: JsonObject) -> str:
        """Say what the kubelet has not reported for a pod whose status does not say why it is not ready."""
        name = pod["spec"].get("nodeName", "")
        if is_finished(pod) or not name or find_condition(pod, "Ready"):
            return "not ready"
        node = self._read_node(name)
        if node is None and "list nodes" not in self.missing_permissions:
            return f"node {name} does not exist, so no kubelet reports the pod"
        if pod["status"].get("phase") == "Running" or pod["status"].get("containerStatuses"):
            text = f"not ready: the kubelet of node {name} has not reported the pod's Ready condition"
            return f"{text}; status.conditions needs {READY_CONDITION}"
        if node is not None and _is_healthy_simulated_node(node.get_object()):
            return f"node {name} starts the pod at its next poll (--pod-start-latency), so wait until it is Ready"
        text = f"the kubelet of node {name} has not reported the pod's status"
        if node is None or node.summarize(has_simulated_kubelet):
            return text
        return f"{text}; it must list the pods with spec.nodeName={name}, and write their status subresource"

    def _explain_deletion(self, pod: JsonObject) -> str:
        """Return what a terminating pod waits for, or "" if that is only a simulated kubelet that is stopping it."""
        if holder := describe_finalizer_wait(pod):
            return holder
        clauses = [event["message"] for event in self._list_events(pod, "FailedPreStopHook")][:1]
        node = self._read_node(pod["spec"].get("nodeName", ""))
        if node is not None and not (node.summarize(has_simulated_kubelet) and node.summarize(is_node_ready)):
            clauses.append(
                f"waiting for the kubelet of node {node.name} to stop it and delete it with gracePeriodSeconds=0"
            )
        if (finalizers := pod["metadata"].get("finalizers")) and PODS not in self._registry.rules.without_finalizers:
            clauses.append(f"once it has stopped, it will wait for {format_noun_and_names('finalizer', finalizers)}")
        return "; ".join(clauses)

    def _read_node(self, name: str) -> StoredObject | None:
        is_readable = name and self._is_allowed(_LIST_NODES, "list nodes")
        return self._registry.store.get(NODES, name) if is_readable else None

    def _diagnose_container(self, pod: JsonObject, noun: str, spec: JsonObject, status: JsonObject) -> Problem | None:
        state = status.get("state") or {}
        waiting = state.get("waiting") or {}
        reason = "" if waiting.get("reason") in ORDINARY_WAITS else waiting["reason"]
        blocks_start = noun == "init container" and not is_sidecar(spec)
        clauses = []
        if reason == "CrashLoopBackOff":
            clauses.append(f"is in {reason}")
        elif reason:
            image = spec.get("image", "")
            is_image_unnamed = "Image" in reason and image not in waiting.get("message", "")
            clauses.append(
                join_details("cannot start", reason, image if is_image_unnamed else "", waiting.get("message"))
            )
        elif "running" in state and (kind := _find_awaited_probe(spec, status)):
            failure = self._find_probe_failure(pod, spec["name"], kind, since=state["running"].get("startedAt"))
            clauses.append(f"is not ready: {failure or f'its {kind} probe has not succeeded'}")
            reason = "Unhealthy" if failure else ""
        elif "running" in state and blocks_start and (needed := self._runtime.find_failed_request(pod, spec["name"])):
            clauses.append(f"waits for {needed}")

        problem = Problem(get_name(pod), "", reason, spec["name"])
        ended = state.get("terminated") or get_nested(status, "lastState.terminated")
        cause = self._describe_kill(pod, spec, ended) if ended else ""
        if ended and (ended.get("exitCode") or cause or reason == "CrashLoopBackOff"):
            log = self._read_log(pod, spec["name"], previous="terminated" not in state)
            verb = "exited" if "terminated" in state else "last exited"
            clauses.append(f"{verb} {_describe_exit(spec, ended, status.get('restartCount', 0), log)}{cause}")
            if "running" not in state and (needed := self._runtime.find_failed_request(pod, spec["name"])):
                clauses.append(f"needed {needed}")
            exit_reason = _get_exit_reason(ended)
            problem = problem._replace(
                reason=reason or ("" if status.get("ready") else exit_reason),
                exit=(ended.get("exitCode", 0), exit_reason),
                log=[_to_line(line) for line in log],
                raw_log="\n".join(log)[-MAX_RAW_LOG_LENGTH:],
            )
        return problem._replace(message=f"{noun} {spec['name']} {'; it '.join(clauses)}") if clauses else None

    def _describe_kill(self, pod: JsonObject, spec: JsonObject, ended: JsonObject) -> str:
        """Return a clause about the probe or hook for which the kubelet stopped a run, or "" if it did not."""
        name = spec["name"]
        since = ended.get("startedAt")
        for event in self._list_events(pod, "Killing", "FailedPostStartHook", container=name, since=since):
            if (event.get("firstTimestamp") or "") > (ended.get("finishedAt") or ""):
                continue  # The Event is about the next run.
            if event["reason"] == "FailedPostStartHook":
                return f"; the kubelet stopped it: FailedPostStartHook: {event['message']}"
            for kind in ("liveness", "startup"):
                if f"failed {kind} probe" in event["message"]:
                    failure = self._find_probe_failure(pod, name, kind, since=since)
                    return f"; the kubelet stopped it: {failure or event['message']}"
        return ""

    def _find_probe_failure(self, pod: JsonObject, container: str, kind: str, since: str | None) -> str:
        messages = (event["message"] for event in self._list_events(pod, "Unhealthy", container=container, since=since))
        return next((message.rstrip(": \n") for message in messages if message.lower().startswith(kind)), "")

    def _list_events(
        self, pod: JsonObject, *reasons: str, container: str = "", since: str | None = None
    ) -> Iterator[JsonObject]:
        """Yield a pod's Events that have one of the reasons and a message, the latest first."""
        namespace = pod["metadata"]["namespace"]
        if namespace not in self._events:
            self._events[namespace] = self._index_events(namespace)
        for stored in self._events[namespace].get(pod["metadata"]["uid"], ()):
            event = stored.get_object()
            is_in_scope = not container or event["involvedObject"].get("fieldPath", "").endswith(f"{{{container}}}")
            is_recent = (event.get("lastTimestamp") or "") >= (since or "")
            if event.get("reason") in reasons and event.get("message") and is_in_scope and is_recent:
                yield event

    def _index_events(self, namespace: str) -> dict[str, list[StoredObject]]:
        by_uid: dict[str, list[StoredObject]] = {}
        if self._is_allowed(AuthorizationAttributes("list", "", "v1", "events", "", namespace), "list events"):
            for event in sorted(self._registry.store.list(EVENTS, namespace), key=lambda event: -event.revision):
                by_uid.setdefault(event.get_field_value("involvedObject.uid"), []).append(event)
        return by_uid

    def _read_log(self, pod: JsonObject, container: str, *, previous: bool) -> list[str]:
        namespace = pod["metadata"]["namespace"]
        attributes = AuthorizationAttributes("get", "", "v1", "pods", "log", namespace, get_name(pod))
        if not self._is_allowed(attributes, "get pods/log"):
            return []
        request = WriteRequest(self._registry.table.get_by_group_resource(PODS), namespace, get_name(pod))
        try:
            contents = logs.read(self._registry, request, LogOptions(container, previous, tail_lines=LOG_LINES))
        except ApiError:  # For example, the node is gone.
            return []
        text = b"".join(chunk.text for chunk in contents.chunks).decode(errors="replace") if contents else ""
        return [line.removesuffix("\r") for line in text.split("\n") if line.strip()]

    def _is_allowed(self, attributes: AuthorizationAttributes, permission: str) -> bool:
        allowed = self._registry.authorizer.decide(self._user, attributes).allowed
        if not allowed:
            self.missing_permissions.add(permission)
        return allowed


def describe_finalizer_wait(obj: JsonObject) -> str | None:
    """Name the finalizers of a deleted object, if nothing else holds it."""
    metadata = obj["metadata"]
    if not is_terminating(obj) or not metadata.get("finalizers") or metadata.get("deletionGracePeriodSeconds"):
        return None
    return f"waiting for {format_noun_and_names('finalizer', metadata['finalizers'])}"


def describe_unmatched_selector(spec: JsonObject, nodes: Sequence[StoredObject]) -> str | None:
    """Show a pod spec's nodeSelector beside the labels that the nodes have, if it matches none of them."""
    selector = spec.get("nodeSelector")
    if not selector or any(selector.items() <= node.labels.items() for node in nodes):
        return None
    evidence = describe_label_values("node", [node.labels for node in nodes], selector)
    return f"the nodeSelector {format_labels(selector)} matches no node; {evidence}"


def describe_label_values(noun: str, candidates: Sequence[Mapping[str, str]], selector: dict[str, str]) -> str:
    """Say which values some objects have for the keys of a selector. `candidates` holds the labels of each object."""
    if not candidates:
        return f"there are no {noun}s"
    found = ({key: labels[key] for key in selector if key in labels} for labels in candidates)
    if values := sorted({format_labels(labels) for labels in found if labels}):
        return f"the {noun}s have {format_closest_names(format_labels(selector), values)}"
    return f"no {noun} has the label {' or '.join(sorted(selector))}"


def get_scheduling_message(pod: JsonObject) -> str | None:
    """Return why the scheduler has found no node for a pod, if it has said so."""
    message: str = get_scheduled_condition(pod).get("message") or ""
    # kube-scheduler appends an internal error to the message of a pod that fails before any node is tried.
    return (message.removesuffix(" not found") if message.endswith(". not found") else message) or None


def _is_healthy_simulated_node(node: JsonObject) -> bool:
    return has_simulated_kubelet(node) and is_node_ready(node) and get_node_fault(node).kind in ("", "bad-firmware")


def _get_selected_hostname(pod: JsonObject) -> str:
    return str((pod["spec"].get("nodeSelector") or {}).get(HOSTNAME_LABEL, ""))


def _list_containers(pod: JsonObject) -> Iterator[tuple[str, JsonObject, JsonObject]]:
    """Yield the noun, spec and status of each container that has a status."""
    for noun, spec_field, status_field in _SECTIONS:
        statuses = {status.get("name"): status for status in get_nested(pod, f"status.{status_field}") or ()}
        for spec in pod["spec"].get(spec_field) or ():
            if spec["name"] in statuses:
                yield noun, spec, statuses[spec["name"]]


def _diagnose_missing_status(pod: JsonObject) -> list[Problem]:
    """Explain why kubectl shows no ready container in a Ready pod. Only the first counts, as a board runs no other."""
    if reports_first_container_ready(pod):
        return []
    message = (
        f"its kubelet reports the pod as Ready, but not container {pod['spec']['containers'][0]['name']}, so kubectl "
        "counts it as not ready; status.containerStatuses needs an entry with its name, ready: true and state.running"
    )
    return [Problem(get_name(pod), message)]


def _diagnose_extra_containers(pod: JsonObject) -> Iterator[Problem]:
    """Explain why kubectl shows a Ready pod as 1/2, if its kubelet reports only the first container."""
    others = [spec["name"] for spec in pod["spec"]["containers"][1:]]
    if others and is_ready(pod) and reports_first_container_ready(pod) and len(pod["status"]["containerStatuses"]) == 1:
        yield Problem(
            get_name(pod),
            f"its kubelet has not started {format_noun_and_names('container', others)}, so kubectl shows "
            f"1/{len(others) + 1} ready; a board runs only a pod's first container",
        )


def reports_first_container_ready(pod: JsonObject) -> bool:
    """Return whether a pod's first container has the status that kubectl counts in the column READY."""
    name = pod["spec"]["containers"][0]["name"]
    return any(
        status.get("name") == name and status.get("ready") and "running" in (status.get("state") or ())
        for status in get_nested(pod, "status.containerStatuses") or ()
    )


def _find_awaited_probe(spec: JsonObject, status: JsonObject) -> str:
    """Return the kind of the probe that a running container must pass to become ready, or "" if there is none."""
    kind = "startup" if spec.get("startupProbe") and not status.get("started") else "readiness"
    return kind if spec.get(f"{kind}Probe") and not status.get("ready") else ""


def _get_exit_reason(ended: JsonObject) -> str:
    return str(ended.get("reason") or ("Error" if ended.get("exitCode") else "Completed"))


def _describe_exit(spec: JsonObject, ended: JsonObject, restarts: int, log: Sequence[str]) -> str:
    reason = _get_exit_reason(ended)
    if reason == "OOMKilled" and (limit := get_nested(spec, "resources.limits.memory")):
        reason += f", memory limit {limit}"
    message = (ended.get("message") or "").strip()
    if message and log and (log[-1].strip() == message.split("\n")[-1].strip() or message in log[-1]):
        message = ""  # The log shows it, as with FallbackToLogsOnError.
    return join_details(f"with code {ended.get('exitCode', 0)} ({reason}), restart count {restarts}", message)


def _to_line(text: str) -> str:
    shortened = text if len(text) <= MAX_LINE_LENGTH else f"{text[:MAX_LINE_LENGTH]}..."
    return escape_unprintable(shortened.expandtabs(4))


def join_details(*parts: str | None) -> str:
    return ": ".join(filter(None, parts))
