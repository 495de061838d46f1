"""A small cluster on a virtual clock, with shortcuts for tests of one pod's containers."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import groupby
from typing import Any

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.client import CONTAINER_BEHAVIORS, EVENTS, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.storage.objects import Event


def container(name: str = "main", **fields: Any) -> JsonObject:
    return {"name": name, "image": f"{name}:1", **fields}


def sim_annotations(**values: str) -> JsonObject:
    """Build metadata with `sim.kube32.io` annotations, as in `sim_annotations(run_seconds="5")`."""
    return {"annotations": {f"sim.kube32.io/{key.replace('_', '-')}": value for key, value in values.items()}}


def _format_state(state: JsonObject) -> str:
    if "terminated" in state:
        return f"{state['terminated']['reason']}:{state['terminated']['exitCode']}"
    return state["waiting"]["reason"] if "waiting" in state else "Running"


def _list_entries(status: JsonObject) -> list[JsonObject]:
    return [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]


def _summarize(status: JsonObject) -> str:
    words = [status["phase"] + (f"/{status['reason']}" if "reason" in status else "")]
    for entry in _list_entries(status):
        words.append(_format_state(entry["state"]) + (f"({entry['restartCount']})" if entry["restartCount"] else ""))
    return " ".join([*words, "Ready"] if is_ready({"status": status}) else words)


class PodCluster:
    """Each method that writes lets the cluster settle. The pod is named `p` unless `name` is given."""

    def __init__(self, cluster: Engine) -> None:
        self.cluster = cluster
        self.client = cluster.client
        self.advance = cluster.advance
        self.revisions: list[JsonObject] = []  # what a watch of all pods has received, except deletions
        self._deleted: set[str] = set()
        self._operations = ClusterOperations(cluster)
        cluster.store.subscribe(self._on_event, [PODS.group_resource])

    def _on_event(self, event: Event) -> None:
        if event.type == "DELETED":
            self._deleted.add(event.stored.name)
        else:
            self.revisions.append(event.stored.get_object())

    def list_statuses(self, name: str = "p") -> list[str]:
        """Summarize the statuses since the kubelet's first report, omitting repetitions, and then any deletion.

        `Failed/Evicted Completed:0 Error:137(2) Ready` stands for the phase and reason, the state and any restart count
        of each init and regular container, and the Ready condition if it is true.
        """
        summaries = map(_summarize, self._list_reports(name))
        return [summary for summary, _ in groupby(summaries)] + (["deleted"] if name in self._deleted else [])

    def list_container_statuses(self, container_name: str = "main", name: str = "p") -> list[JsonObject]:
        """Return the successive statuses of a container."""
        entries = (entry for status in self._list_reports(name) for entry in _list_entries(status))
        return [entry for entry, _ in groupby(entry for entry in entries if entry["name"] == container_name)]

    def _list_reports(self, name: str) -> list[JsonObject]:
        statuses = (pod["status"] for pod in self.revisions if pod["metadata"]["name"] == name)
        return [status for status in statuses if "startTime" in status]

    async def fault(self, target: str, fault: str, container: str = "") -> None:
        await self._operations.fault(target, fault, container=container)
        await self.cluster.settle()

    async def heal(self, node: str) -> None:
        await self._operations.heal(node)
        await self.cluster.settle()

    async def read_log(self, container_name: str = "main", name: str = "p", *, previous: bool = False) -> str:
        """Return a container's log, or the status code and message of the error."""
        try:
            return await self._operations.logs(name, container=container_name, previous=previous)
        except ApiError as error:
            return f"{error.code}: {error.message}"

    async def set_behavior(self, name: str = "b", **spec: Any) -> None:
        """Create or replace a ContainerBehavior."""
        existing = {item["metadata"]["name"] for item in (await self.client.list(CONTAINER_BEHAVIORS)).items}
        write = self.client.update if name in existing else self.client.create
        await write(CONTAINER_BEHAVIORS, "", {"metadata": {"name": name}, "spec": spec})
        await self.cluster.settle()

    async def create(
        self, *containers: JsonObject, name: str = "p", metadata: JsonObject | None = None, wait: float = 0, **spec: Any
    ) -> None:
        """Create a pod, and then let `wait` seconds pass."""
        body = {"containers": list(containers) or [container()], **spec}
        await self.client.create(PODS, "default", {"metadata": {"name": name, **(metadata or {})}, "spec": body})
        await self.cluster.settle()
        if wait:
            await self.advance(wait)

    async def run_once(self, *containers: JsonObject, **fields: Any) -> str:
        """Create a pod that never restarts, and return the state of its main container."""
        await self.create(*containers, restartPolicy="Never", **fields)
        return await self.get_state()

    async def expect_exit(self, state: str, *, after: float) -> None:
        """Advance by `after` seconds, and assert that the main container reaches `state` only in the last one."""
        for seconds, expected in ((after - 1, "Running"), (1, state)):
            await self.advance(seconds)
            actual = await self.get_state()
            assert actual == expected, f"the container's state is {actual}, not {expected}"

    async def patch(self, spec: JsonObject, subresource: str = "", name: str = "p") -> None:
        await self.client.patch(PODS, "default", name, {"spec": spec}, kind="strategic", subresource=subresource)
        await self.cluster.settle()

    async def annotate(self, name: str = "p", **values: str) -> None:
        """Set the pod's `sim.kube32.io` annotations, which are named as for `sim_annotations`."""
        await self.client.patch(PODS, "default", name, {"metadata": sim_annotations(**values)})
        await self.cluster.settle()

    async def delete(self, name: str = "p", **options: Any) -> None:
        await self.client.delete(PODS, "default", name, options=options)
        await self.cluster.settle()

    async def get_pod(self, name: str = "p") -> JsonObject:
        return await self.client.get(PODS, "default", name)

    async def list_phases(self) -> list[str]:
        """Return the sorted phases of all pods."""
        return sorted(pod["status"]["phase"] for pod in (await self.client.list(PODS)).items)

    async def list_events(self, name: str = "p", reason: str = "") -> list[JsonObject]:
        """Return the Events about a pod or node, optionally only those with one reason."""
        events = await self.client.list(EVENTS, "default", field_selector=f"involvedObject.name={name}")
        return [event for event in events.items if reason in ("", event["reason"])]

    async def get_status(self, name: str = "p") -> JsonObject:
        status: JsonObject = (await self.get_pod(name))["status"]
        return status

    async def get_container(self, container_name: str = "main", name: str = "p") -> JsonObject:
        status = await self.get_status(name)
        fields = ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses")
        return next(entry for field in fields for entry in status.get(field, ()) if entry["name"] == container_name)

    async def get_state(self, container_name: str = "main", name: str = "p") -> str:
        """Return `Running`, a waiting reason, or a termination reason and exit code such as `Error:1`."""
        return _format_state((await self.get_container(container_name, name))["state"])

    async def get_condition(self, condition_type: str, name: str = "p") -> JsonObject:
        """Return a condition of the pod, or {} if it has none of this type."""
        conditions = (await self.get_status(name))["conditions"]
        return next((condition for condition in conditions if condition["type"] == condition_type), {})

    async def count_events(self, name: str = "p") -> dict[str, int]:
        """Return how often the kubelet has recorded each `Reason: message` about the pod, in order of occurrence."""
        events = await self.client.list(EVENTS, "default", field_selector=f"involvedObject.name={name},source=kubelet")
        counts: dict[str, int] = {}
        for event in events.items:
            text = f"{event['reason']}: {event['message']}"
            counts[text] = counts.get(text, 0) + event["count"]
        return counts


@asynccontextmanager
async def running_pod_cluster(profile: str = "kubernetes", **options: Any) -> AsyncIterator[PodCluster]:
    """Start a cluster whose pods start and stop without latency, so that a container's times count from `create`."""
    defaults = {"nodes": 1, "pod_start_latency": 0, "pod_stop_latency": 0}
    async with Engine(profile=profile, clock="virtual", **(defaults | options)) as cluster:
        yield PodCluster(cluster)
