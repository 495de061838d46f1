"""Run the containers of new pods in a trial, and report those that fail.

The main simulation runs no scripts and keeps tasks running, so it cannot see a container that starts and then fails.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import CONTAINER_BEHAVIORS, PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.apis.sim.annotations import is_job_or_hook_pod
from kube32_sim.features.preview.cluster_copy.change_log import Workload, find_workload
from kube32_sim.features.preview.cluster_copy.running import MAX_RESTARTS, STARTUP_PERIOD, ClusterCopy
from kube32_sim.features.preview.questions.apply.placements import describe_startup_problem
from kube32_sim.features.preview.questions.kestrel import may_fail_at_runtime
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
    has_behaviors = bool(store.count(CONTAINER_BEHAVIORS))
    samples: dict[Workload, str] = {}
    for pod in pods:
        is_hook = find_workload(store, pod) in cluster.hooks  # It must not even sleep for long.
        if (has_behaviors or is_hook or may_fail_at_runtime(pod)) and store.get(PODS, get_pod_key(pod)) is not None:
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
            pod = stored.get_object()
            problems += _iter_problems(workload, pod, warning)
            # Other pods run until they are stopped, unless a script says otherwise.
            if workload in cluster.hooks and is_job_or_hook_pod(pod["metadata"]) and is_ready(pod):
                text = f"the hook would still be running after {format_duration(STARTUP_PERIOD)}"
                problems.append(ContainerProblem(workload, text, is_fatal=True))
    return problems


def _iter_problems(workload: Workload, pod: JsonObject, warning: str) -> Iterator[ContainerProblem]:
    status = pod["status"]
    # The deadline may suit the real program, which the simulated container does not run.
    if status.get("phase") == "Succeeded" or status.get("reason") == "DeadlineExceeded":
        return
    is_task = pod["spec"].get("restartPolicy", "Always") != "Always"
    has_exited = False
    for container in (*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())):
        ended = get_nested(container, "state.terminated") or get_nested(container, "lastState.terminated")
        restarts = container.get("restartCount", 0)
        if not ended or not (ended["exitCode"] or restarts):
            continue
        has_exited = True
        text = f'container "{container["name"]}" would exit with code {ended["exitCode"]}'
        if restarts:
            text += " and restart" if restarts < MAX_RESTARTS else " and keep restarting"
        is_crash_loop = restarts >= MAX_RESTARTS and bool(ended["exitCode"])
        yield ContainerProblem(workload, text, is_fatal=is_crash_loop or status.get("phase") == "Failed")
    if not has_exited and not is_ready(pod) and not (is_task and status.get("phase") == "Running"):
        yield ContainerProblem(
            workload, f"a pod would not start: {describe_startup_problem(pod, warning)}", is_fatal=True
        )
