"""Find the pods that already fail in the real cluster, for a cause that the copy does not have."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.features.preview.cluster_copy.change_log import Workload, find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    describe_startup_problem,
    list_images,
)
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.scheduler.cache import get_pod_key


class FailureEvidence:
    """What already fails in the real cluster."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster
        self._store = cluster.store
        loaded = cluster.loaded
        # Find the pods now, because an experiment may delete them.
        unusual = (
            self._store.get(PODS, key) for key, node in loaded.unusual_pods.items() if node not in loaded.down_nodes
        )
        self._frozen_pods = [stored for stored in unusual if stored and stored.uid in loaded.frozen_pods]

    def iter_failing_peers(
        self, workload: Workload, pod: JsonObject, predecessors: Sequence[JsonObject] = ()
    ) -> Iterator[str]:
        """Yield the key of each failing pod of a workload that has the same images as `pod`."""
        for other in (*filter(_is_failing, predecessors), *self._failing_pods_by_workload.get(workload, ())):
            # A pod on a node that is down is unready because of that node, and not because of its images.
            is_node_up = other["spec"].get("nodeName") not in self._cluster.loaded.down_nodes
            if is_node_up and list_images(other) == list_images(pod):
                yield get_pod_key(other)

    @cached_property
    def _failing_pods(self) -> list[JsonObject]:
        return list(filter(_is_failing, (stored.get_object() for stored in self._frozen_pods)))

    @cached_property
    def _failing_pods_by_workload(self) -> dict[Workload, list[JsonObject]]:
        pods = defaultdict(list)
        for pod in self._failing_pods:
            pods[find_workload(self._store, pod)].append(pod)
        return pods

    @cached_property
    def pods_without_sandbox(self) -> dict[str, str]:
        """The key of a pod that has long been waiting for its sandbox, for each node that has one."""
        return {pod["spec"]["nodeName"]: get_pod_key(pod) for pod in self._failing_pods if _lacks_sandbox(pod)}


def _is_failing(pod: JsonObject) -> bool:
    """Return whether a pod has a problem that does not come from a lack of room."""
    has_started = pod["status"].get("phase") == "Running" or pod["status"].get("containerStatuses")
    return bool(has_started and describe_startup_problem(pod))


def _lacks_sandbox(pod: JsonObject) -> bool:
    """Return whether a stuck pod waits for its sandbox, for example because its node has run out of IP addresses."""
    reasons = {get_nested(item, "state.waiting.reason") for item in list_container_statuses(pod["status"])}
    # A pod whose volumes cannot be mounted has the same status, and that says nothing about its node.
    volumes = [item for item in pod["spec"].get("volumes") or () if not item["name"].startswith("kube-api-access-")]
    may_wait_for_volume = any("emptyDir" not in volume for volume in volumes)
    return reasons == {"ContainerCreating"} and not pod["status"].get("podIP") and not may_wait_for_volume
