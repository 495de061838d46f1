"""Run the containers of new pods in a trial, and report those that fail.

Outside of this trial, the copy runs no scripts and keeps tasks running, so it cannot see a container that starts
and then fails.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.core.pod.state import is_ready, list_container_statuses
from kube32_sim.apis.sim.annotations import is_job_or_hook_pod
from kube32_sim.features.preview.cluster_copy.change_log import Workload, find_workload
from kube32_sim.features.preview.cluster_copy.running import STARTUP_PERIOD, ClusterCopy
from kube32_sim.features.preview.cluster_copy.scope import MAX_RESTARTS
from kube32_sim.features.preview.questions.apply.placements import describe_startup_problem
from kube32_sim.scheduler.cache import get_pod_key


class ContainerProblem(NamedTuple):
    """What goes wrong in a pod of a workload. `is_fatal` means that the workload would not become available."""

    workload: Workload
    text: str
    is_fatal: bool

    def __str__(self) -> str:
        return f"{self.workload[1]}: {self.text}"


async def find_container_problems(cluster: ClusterCopy, pods: Iterable[JsonObject]) -> list[ContainerProblem]:
    """Start one bound pod of each workload again, with its scripts, and watch it for `STARTUP_PERIOD`."""
    store = cluster.store
    samples: dict[Workload, str] = {}
    for pod in pods:
        if store.get(PODS, get_pod_key(pod)) is not None:
            samples.setdefault(find_workload(store, pod), get_pod_key(pod))
    if not samples:
        return []

    problems: list[ContainerProblem] = []
    async with cluster.trial(watched_pods=frozenset(samples.values())) as experiment:
        await cluster.clock.advance(STARTUP_PERIOD)
        for workload, key in samples.items():
            stored = store.get(PODS, key)
            assert stored is not None  # No controller runs in this trial.
            warning = experiment.log.pod_warnings.get(stored.uid, "")
            problems += _iter_problems(workload, stored.get_object(), warning, is_hook=workload in cluster.scope.hooks)
    return problems


def _iter_problems(workload: Workload, pod: JsonObject, warning: str, *, is_hook: bool) -> Iterator[ContainerProblem]:
    status = pod["status"]
    # The deadline may suit the real program, which the simulated container does not run.
    if status.get("phase") == "Succeeded" or status.get("reason") == "DeadlineExceeded":
        return
    # Neither kubectl nor Helm waits for the result of a task that is not a hook.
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
    if name := _find_running_init_container(pod):
        text = f'a pod would not start: init container "{name}" would still be running after {period}'
        yield ContainerProblem(workload, text, is_fatal=True)
    elif not has_exited and (problem := describe_startup_problem(pod, warning)):
        yield ContainerProblem(workload, f"a pod would not start: {problem}", is_fatal=True)
    # The runtime treats any other pod as a server, whose containers run until they are stopped.
    elif is_hook and is_job_or_hook_pod(pod["metadata"]) and is_ready(pod):
        yield ContainerProblem(workload, f"the hook would still be running after {period}", is_fatal=True)


def _find_running_init_container(pod: JsonObject) -> str:
    """Return the name of a running init container that is not a sidecar, or ""."""
    sidecars = {
        item["name"] for item in pod["spec"].get("initContainers") or () if item.get("restartPolicy") == "Always"
    }
    statuses = pod["status"].get("initContainerStatuses", ())
    return next((item["name"] for item in statuses if "running" in item["state"] and item["name"] not in sidecars), "")
