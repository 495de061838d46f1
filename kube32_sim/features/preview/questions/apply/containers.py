"""Run the containers of new pods in a trial, and report those that fail.

Outside of this trial, the copy runs no scripts and keeps tasks running, so it cannot see a container that starts
and then fails.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import JOBS, NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_namespaced_name, get_nested
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.core.pod.state import is_ready, list_container_statuses
from kube32_sim.apis.sim.annotations import FOREVER, RUN_SECONDS, is_job_or_hook_pod
from kube32_sim.apis.sim.container_behaviors import matches_node, parse_container_behavior
from kube32_sim.client import CONTAINER_BEHAVIORS
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.gaps import MAX_RESTARTS
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    describe_startup_problem,
    find_running_init_container,
    fingerprint_pod,
    list_containers,
)
from kube32_sim.features.preview.cluster_copy.restarts import list_pods_in_the_way
from kube32_sim.features.preview.cluster_copy.running import STARTUP_PERIOD, ClusterCopy
from kube32_sim.features.preview.questions.apply.jobs import find_job_failure
from kube32_sim.features.preview.questions.apply.missing_services import find_doubt_about_services
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.references import iter_references
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.kubelet.state.rejection import CAPABILITY_FAILURE
from kube32_sim.storage.objects import StoredObject

# A preview runs the scripts of at most this many pods of each workload, and warns about the ones that it skips.
MAX_WATCHED_PODS = 32
_HANDLERS = ("startupProbe", "readinessProbe", "livenessProbe", "lifecycle.postStart")
# Matches a word of a command that names a shell or a script file.
_SHELL_WORD = re.compile(r"(^|/)(ba|da|a)?sh$|\.sh$")
# A pod whose JSON contains one of these strings lets its scripts find out on which node they run.
_NODE_FIELDS = (b'"spec.nodeName"', b'"status.hostIP', b'"hostPath"')


class ContainerProblem(NamedTuple):
    """What goes wrong in a pod of a workload. `is_fatal` means that the workload would not become available.

    `request` describes the last request of its scripts, if that has failed. `is_delay` means that the pod of a
    Job is merely still busy, so that only the Job's end can tell.
    """

    workload: Workload
    text: str
    is_fatal: bool
    request: str | None = None
    is_delay: bool = False


async def find_container_problems(cluster: ClusterCopy, pods: Iterable[JsonObject]) -> list[ContainerProblem]:
    """Start bound pods again, with their scripts, and watch them for `STARTUP_PERIOD`.

    Of the pods of a workload that a script cannot tell apart, only one is started. The same goes for standalone pods
    that are equal and run no script.
    """
    store = cluster.store
    by_workload: dict[Workload, list[StoredObject]] = defaultdict(list)
    for pod in pods:
        if (stored := store.get(PODS, get_namespaced_name(pod))) is not None:
            by_workload[find_workload(store, pod)].append(stored)
    watched: dict[Workload, list[str]] = {}
    originals: dict[bytes, Workload] = {}
    copies: dict[Workload, list[Workload]] = defaultdict(list)
    for workload, members in by_workload.items():
        first = members[0].get_object()
        if workload.kind == "Pod" and not runs_script(cluster, first["spec"]):
            original = originals.setdefault(fingerprint_pod(first), workload)
            if original != workload:
                copies[original].append(workload)
                continue
        keys = _select_distinct_pods(cluster, members)
        watched[workload] = keys[:MAX_WATCHED_PODS]
        cluster.warnings.add(
            Kind.NOT_CHECKED,
            keys[MAX_WATCHED_PODS:],
            reason=f"only {MAX_WATCHED_PODS} pods of a workload run their scripts",
        )
    if not watched:
        return []

    found = await _watch(cluster, watched, misses_services=True)
    reasons = {item.workload: find_doubt_about_services(cluster, item.workload, item.request) for item in found}
    doubts = {workload: reason for workload, reason in reasons.items() if reason}
    if doubts and any(runs_script(cluster, by_workload[item][0].get_object()["spec"]) for item in doubts):
        # A problem that goes away once requests are assumed to succeed is only a warning.
        remaining = await _watch(cluster, {item: watched[item] for item in doubts}, misses_services=False)
        unexcused = {item.workload for item in remaining}
        for workload, text, *_ in found:
            if workload in doubts and workload not in unexcused:
                cluster.warnings.add(Kind.SERVICE_ASSUMED, workload.display_name, problem=text, doubt=doubts[workload])
        found = [item for item in found if item.workload not in doubts] + remaining
    return [item._replace(workload=equal) for item in found for equal in (item.workload, *copies[item.workload])]


async def _watch(
    cluster: ClusterCopy, watched: Mapping[Workload, Sequence[str]], *, misses_services: bool
) -> list[ContainerProblem]:
    keys = dict.fromkeys(chain.from_iterable(watched.values()))
    in_the_way = list_pods_in_the_way(cluster, keys)
    async with cluster.trial(watched_pods=keys, without_pods=in_the_way, misses_services=misses_services):
        await cluster.clock.advance(STARTUP_PERIOD)
        return [item for workload, own in watched.items() for item in _collect_problems(cluster, workload, own)]


async def check_containers(
    cluster: ClusterCopy, pods: Iterable[JsonObject], new_jobs: Mapping[Workload, int | None] = {}
) -> list[str]:
    """Return the fatal problems that `find_container_problems` finds, and warn about the others.

    Then run each Job that has had a problem to its end, and the `new_jobs`, which come with their deadlines.
    """
    problems = await find_container_problems(cluster, pods)
    jobs = {item.workload for item in problems if item.workload.kind == "Job"} - cluster.scope.hooks
    jobs.update(job for job, deadline in new_jobs.items() if deadline or _has_more_to_show(cluster, job))
    # A failed request that has remained among the problems is known to fail in the cluster too.
    requests = {item.workload: item.request for item in problems if item.request}
    problems = [item for item in problems if not item.is_delay]
    troubled = {item.workload for item in problems}
    hopeless = {item.workload for item in problems if item.is_fatal}
    endings = {
        job: await find_job_failure(cluster, job, new_jobs.get(job), failed_request=requests.get(job))
        for job in sorted(jobs - hopeless)
    }
    failures = []
    for workload, text, is_fatal, *_ in problems:
        if is_fatal:
            failures.append(f"{workload.display_name}: {text}")
        elif (ending := endings.get(workload)) and ending.is_out_of_retries:
            failures.append(f"{workload.display_name}: {text}, and no retry would save the Job")
        else:
            cluster.warnings.add(Kind.POD_FAILED, workload.display_name, problem=text)
    for job, ending in endings.items():
        if ending and not (job in troubled and ending.is_out_of_retries):
            failures.append(f"{job.display_name}: {ending.text}")
    return failures


def _has_more_to_show(cluster: ClusterCopy, workload: Workload) -> bool:
    """Return whether a Job could still fail, although its first pods have shown no problem."""
    job = cluster.store.get(JOBS, f"{workload.namespace}/{workload.name}")
    if job is None:
        return False
    spec = job.get_object()["spec"]
    template = spec["template"]
    duration = get_annotations(template).get(RUN_SECONDS)
    if "activeDeadlineSeconds" in template["spec"]:
        return True
    has_later_pods = (spec.get("completions") or 1) > spec.get("parallelism", 1)
    return duration != FOREVER and (has_later_pods or bool(duration) or runs_script(cluster, template["spec"]))


async def check_replacements(cluster: ClusterCopy, pods: Iterable[JsonObject]) -> None:
    """Warn about new pods of existing workloads whose scripts fail, for example with a changed ConfigMap.

    These are not failures, because the old pods ran the same scripts, perhaps with the help of files that the copy
    lacks. Pods that are known to read such files, from a claim or from an object that was not read, are skipped.
    """

    def has_known_input(pod: JsonObject) -> bool:
        namespace = pod["metadata"]["namespace"]
        return not any(
            item.kind == "PersistentVolumeClaim"
            or (item.kind in ("ConfigMap", "Secret") and (item.kind, namespace, item.name) in assumed)
            for item in iter_references(pod["spec"])
        )

    assumed = cluster.loaded.assumed_objects
    # The trial is expensive, so skip programs that merely get variables or paths as arguments, as those of most
    # charts do. They are not simulated, and would be assumed to work.
    selected = [pod for pod in pods if _runs_shell(cluster, pod["spec"]) and has_known_input(pod)]
    for problem in await find_container_problems(cluster, selected):
        cluster.warnings.add(Kind.REPLACEMENT_MAY_FAIL, problem.workload.display_name, problem=problem.text)


def runs_script(cluster: ClusterCopy, spec: JsonObject) -> bool:
    """Return whether what a pod's containers do may depend on its name, its node or its files."""
    words = _iter_command_words(spec)
    return _runs_shell(cluster, spec) or any("$(" in word or is_mounted for word, is_mounted in words)


def list_node_matches(cluster: ClusterCopy) -> list[Mapping[str, str]]:
    """Return the `match` of each ContainerBehavior that applies only on some nodes."""
    behaviors = cluster.store.list(CONTAINER_BEHAVIORS.group_resource)
    matches = (stored.summarize(parse_container_behavior).match for stored in behaviors)
    return [match for match in matches if match.get("node") or match.get("nodeSelector")]


def _runs_shell(cluster: ClusterCopy, spec: JsonObject) -> bool:
    """Return whether a pod runs a shell or a script file, or may get its behavior from a ContainerBehavior."""
    has_behaviors = cluster.store.count(CONTAINER_BEHAVIORS.group_resource) > 0
    return has_behaviors or any(_SHELL_WORD.search(word) for word, _ in _iter_command_words(spec))


def _iter_command_words(spec: JsonObject) -> Iterator[tuple[str, bool]]:
    """Yield each word of the containers' commands, probes and hooks, and whether it is a path in a mounted volume."""
    for container in (*(spec.get("initContainers") or ()), *spec["containers"]):
        words = [*(container.get("command") or ()), *(container.get("args") or ())]
        words += (word for handler in _HANDLERS for word in get_nested(container, f"{handler}.exec.command") or ())
        mounts = tuple(f"{mount['mountPath'].rstrip('/')}/" for mount in container.get("volumeMounts") or ())
        yield from ((word, f"{word}/".startswith(mounts)) for word in words)


def _select_distinct_pods(cluster: ClusterCopy, pods: Sequence[StoredObject]) -> list[str]:
    """Return the key of one pod for each way in which a workload's pods can run.

    Those that differ in their behaviors come first, because the caller may cut the list short.
    """
    store = cluster.store
    matches = list_node_matches(cluster)
    by_matches: dict[tuple[bool, ...], list[StoredObject]] = defaultdict(list)
    for pod in pods:
        node = store.get(NODES, pod.get_field_value("spec.nodeName"))
        node_labels = {} if node is None else node.labels
        by_matches[tuple(matches_node(match, pod.get_object(), node_labels) for match in matches)].append(pod)
    groups = [_select_distinct_scripts(cluster, group) for group in by_matches.values()]
    return [keys[0] for keys in groups] + [key for keys in groups for key in keys[1:]]


def _select_distinct_scripts(cluster: ClusterCopy, pods: Sequence[StoredObject]) -> list[str]:
    """Return the key of one pod for each way in which the scripts of pods with the same behaviors can run."""
    first = pods[0].get_object()
    spec = first["spec"]
    if not runs_script(cluster, spec):
        return [pods[0].key]
    # StatefulSets and indexed Jobs give each pod its own host name. A script may act on the ordinal or index, so every
    # pod must be run.
    if "hostname" in spec:
        return [pod.key for pod in pods]
    if spec.get("hostNetwork") or any(field in pods[0].raw for field in _NODE_FIELDS):
        return list({pod.get_field_value("spec.nodeName"): pod.key for pod in pods}.values())
    # Pods that share a claim can get in each other's way, for example with a lock file.
    shares_files = any("persistentVolumeClaim" in volume for volume in spec.get("volumes") or ())
    return [pod.key for pod in pods[: 2 if shares_files else 1]]


def _collect_problems(cluster: ClusterCopy, workload: Workload, keys: Sequence[str]) -> list[ContainerProblem]:
    """Return the problems of a workload's watched pods. A problem that only some of them have names those."""
    names: dict[ContainerProblem, list[str]] = defaultdict(list)
    for key in keys:
        stored = cluster.store.get(PODS, key)
        # No controller runs in this trial, so nothing can have deleted the pod.
        assert stored is not None
        warning = cluster.experiment.log.pod_warnings.get(stored.uid, "")
        pod = stored.get_object()
        requests = (cluster.find_failed_request(pod, item["name"]) for item in list_containers(pod["spec"]))
        needed = next(filter(None, requests), None)
        is_hook = workload in cluster.scope.hooks
        for problem in _iter_problems(workload, pod, warning, is_hook=is_hook, has_failed_request=bool(needed)):
            text = f"{problem.text}; it needs {needed}" if needed else problem.text
            names[problem._replace(text=text, request=needed)].append(stored.name)
    return [
        problem if len(pods) == len(keys) else problem._replace(text=f"{problem.text} (in {format_names(pods)})")
        for problem, pods in names.items()
    ]


def _iter_problems(
    workload: Workload, pod: JsonObject, warning: str, *, is_hook: bool, has_failed_request: bool
) -> Iterator[ContainerProblem]:
    status = pod["status"]
    # Do not report an exceeded `activeDeadlineSeconds`. The real program of a bare pod may finish in time, whereas the
    # simulated container keeps running. For a Job, `find_job_failure` decides.
    if status.get("phase") == "Succeeded" or status.get("reason") == "DeadlineExceeded":
        return
    # A board reports its refusal as an exit of the container, which has never run.
    if status.get("reason") == CAPABILITY_FAILURE:
        yield ContainerProblem(workload, f"its board would refuse a pod: {status.get('message')}", is_fatal=True)
        return
    # A pod that runs to completion holds up a release only if it is a hook. A Job may still succeed on a retry.
    is_awaited = is_hook or pod["spec"].get("restartPolicy", "Always") == "Always"
    period = format_duration(STARTUP_PERIOD)
    has_exited = False
    for container in list_container_statuses(status):
        ended = get_nested(container, "state.terminated") or get_nested(container, "lastState.terminated")
        restarts = container.get("restartCount", 0)
        if not ended or not (ended["exitCode"] or restarts):
            continue
        has_exited = True
        text = f'container "{container["name"]}" would exit with code {ended["exitCode"]}'
        if restarts:
            text += " and restart" if restarts < MAX_RESTARTS else " and keep restarting"
        has_failed = restarts >= MAX_RESTARTS or status.get("phase") == "Failed"
        yield ContainerProblem(workload, text, is_fatal=has_failed and is_awaited)
    may_take_long = workload.kind == "Job" and not is_hook
    if name := find_running_init_container(pod):
        text = f'a pod would not start: init container "{name}" would still be running after {period}'
        yield ContainerProblem(workload, text, is_fatal=not may_take_long, is_delay=may_take_long)
    elif not has_exited and (problem := describe_startup_problem(pod, warning)):
        yield ContainerProblem(workload, f"a pod would not start: {problem}", is_fatal=True)
    # A hook that is still ready has not finished. That shows a problem only for the pods that the runtime expects to
    # exit. It keeps the containers of all other pods running, as if they were servers.
    elif is_hook and is_job_or_hook_pod(pod["metadata"]) and is_ready(pod):
        yield ContainerProblem(workload, f"the hook would still be running after {period}", is_fatal=True)
    elif may_take_long and has_failed_request and not has_exited:
        yield ContainerProblem(workload, f"it would still be running after {period}", is_fatal=False, is_delay=True)
