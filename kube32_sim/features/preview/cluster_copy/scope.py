"""Decide which part of the copy runs.

The cost of a preview must depend on the size of the change, not of the cluster. Controllers therefore ignore objects
at rest until those change, and kubelets leave running pods alone.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import chain

from kube32_controllers.common.util.pod_control import WorkloadKey

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.pod.state import is_terminating, list_container_statuses
from kube32_sim.apis.sim.annotations import FOREVER, RUN_SECONDS
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.gaps import MAX_RESTARTS, LoadedState
from kube32_sim.features.preview.cluster_copy.pod_roles import is_running_task
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

# The copy does not run these controllers. They affect no pod, or act only because time passes, or would delete objects
# whose namespace or node is merely missing from a partial export. The package `accounting` warns where that matters.
_OMITTED_CONTROLLERS = (
    "cronjob",
    "csrcleaner",
    "endpoints",
    "endpointslice",
    "endpointslice-mirroring",
    "event-ttl",
    "node-fault",
    "firmware-rollout",
    "ingress",
    "metrics-apiservice",
    "namespace",
    "pod-garbage-collector",
    "service-lb",
    "serviceaccount-token",
    "ttl-after-finished",
)
# The kinds that each controller manages. If the cluster and the manifests have none of them, the controller is not
# given the existing pods and nodes, which saves time on a large cluster.
_KINDS_BY_CONTROLLER = {
    "daemonset": ("DaemonSet",),
    "deployment": ("Deployment",),
    "disruption": ("PodDisruptionBudget",),
    "job": ("Job",),
    "replicaset": ("Deployment", "ReplicaSet"),
    "replicationcontroller": ("ReplicationController",),
    "statefulset": ("StatefulSet",),
}
# Controllers keep their own index of these resources, which they fill from watch events. They must therefore be given
# all existing objects at the start, even those at rest.
_INDEXED_RESOURCES = ("nodes", "volumeattachments")


@dataclass(frozen=True, slots=True)
class RunScope:
    """The controllers, objects and kubelets that are at work. Everything else stays as it is and costs no time.

    Attributes:
        planned_kinds: The kinds of the manifests that may be applied.
        hooks: The workloads whose pods run to completion.
        failed_nodes: The nodes whose kubelets are silent, as if their machines had lost power.
        watched_pods: The keys of the pods that run their scripts. If there are any, no other pod changes.
        watched_job: A Job whose further pods are watched too. Without one, no controller runs while pods are watched.
        misses_services: A script's request to a Service that does not exist fails. No other request is simulated.
    """

    store: Store
    loaded: LoadedState
    planned_kinds: Collection[str]
    hooks: set[Workload]
    failed_nodes: Collection[str] = ()
    watched_pods: Collection[str] = ()
    watched_job: Workload | None = None
    misses_services: bool = False

    def runs_controller(self, controller: str) -> bool:
        if (self.watched_pods and not self.watched_job) or controller in _OMITTED_CONTROLLERS:
            return False
        return controller != "node-lifecycle" or bool(self.failed_nodes)

    def may_reconcile(self, controller: str, key: str) -> bool:
        # Most nodes of the copy have no kubelet and send no heartbeats. The controller would mark all of them as
        # unreachable, so it may look only at the nodes that are meant to fail.
        if controller == "node-lifecycle":
            return key in self.failed_nodes
        if controller == "node-taint":
            return key in self.failed_nodes or key not in self.loaded.unhealthy_nodes
        # Keep the dependents of an owner that was not loaded, because that owner still exists in the real cluster.
        if controller == "garbage-collector":
            stored = self.store.get_by_uid(key)
            return stored is None or stored.deleting or self.loaded.unknown_owners.isdisjoint(stored.owners)
        target = WorkloadKey.parse(key)
        return (controller, target.namespace, target.name) not in self.loaded.paused_workloads

    def list_initial(
        self, controller: str, group_resource: GroupResource, *, is_trigger: bool
    ) -> Iterable[StoredObject]:
        """Return the objects that a controller reconciles when it starts. Others wait for their next change.

        `is_trigger` means that the controller starts only once an object of this resource needs it.
        """
        if group_resource == PODS and not self._needs_pods(controller):
            return ()
        # The node lifecycle controller needs all nodes, because its eviction rate depends on the share of healthy ones.
        # Discovery needs them because a fleet file or an export may lack the Devices of their sensors.
        if group_resource == NODES and controller in ("node-lifecycle", "device-discovery"):
            return self.store.list(NODES)
        # A controller that is triggered by pods starts only after the first pod that needs it has been created, and so
        # has missed that pod's watch event. Give it the pending pods as well.
        if group_resource == PODS and is_trigger:
            indexed = self._list(PODS, self.loaded.indexed_pods)
            pending = (pod for pod in indexed if pod.get_field_value("status.phase") == "Pending")
            return chain(self.list_active(PODS), pending)
        return self.list_active(group_resource)

    def list_observed(self, controller: str, group_resource: GroupResource) -> Iterable[StoredObject]:
        """Return the objects that a controller must index when it starts, although they need no work."""
        if not self._needs_pods(controller):
            return ()
        if group_resource == PODS:
            return self._list(PODS, self.loaded.indexed_pods)
        is_indexed = group_resource[1] in _INDEXED_RESOURCES and controller != "node-lifecycle"
        return self.store.list(group_resource) if is_indexed else ()

    def list_active(self, group_resource: GroupResource) -> Iterator[StoredObject]:
        """Yield the objects that are not at rest."""
        return self._list(group_resource, self.loaded.active[group_resource])

    def _list(self, group_resource: GroupResource, keys: Iterable[str]) -> Iterator[StoredObject]:
        for key in list(keys):
            if (stored := self.store.get(group_resource, key)) is not None:
                yield stored

    def _needs_pods(self, controller: str) -> bool:
        kinds = _KINDS_BY_CONTROLLER.get(controller, ())
        return not kinds or any(
            kind in self.planned_kinds or self.store.count(SCHEDULING_KINDS[kind]) for kind in kinds
        )

    def has_kubelet(self, node: str) -> bool:
        return node not in self.loaded.down_nodes and node not in self.failed_nodes

    def is_frozen(self, pod: JsonObject) -> bool:
        """Return whether kubelets must leave a pod as it is."""
        if self.watched_job:
            # A later pod of the Job may preempt another, which must then be able to stop.
            is_stopping = is_terminating(pod) and pod["metadata"]["uid"] not in self.loaded.stuck_pods
            return not is_stopping and find_workload(self.store, pod) != self.watched_job
        if self.watched_pods:
            return get_namespaced_name(pod) not in self.watched_pods or _keeps_failing(pod)
        if is_terminating(pod):
            return pod["metadata"]["uid"] in self.loaded.stuck_pods or self.is_overdue_task(pod)
        # Compare the node too. kube32 moves a pod without changing its UID, and it must then start on its new node.
        if self.loaded.frozen_pods.get(pod["metadata"]["uid"]) == pod["spec"].get("nodeName", ""):
            return True
        # Freeze a pod that keeps failing, because its restarts would keep the copy from settling. Also freeze a running
        # task: the copy cannot know when it ends, so it keeps its resources.
        return _keeps_failing(pod) or self._is_running_task(pod)

    def is_overdue_task(self, pod: JsonObject) -> bool:
        """Return whether a pod is a task that its kubelet would report as finished if it were not frozen."""
        return self._is_running_task(pod) and get_annotations(pod).get(RUN_SECONDS) != FOREVER

    def _is_running_task(self, pod: JsonObject) -> bool:
        return is_running_task(pod) and find_workload(self.store, pod) not in self.hooks


def _keeps_failing(pod: JsonObject) -> bool:
    """Return whether a container is waiting to retry a failed pull, or to restart after repeated exits."""
    for container in list_container_statuses(pod["status"]):
        reason = get_nested(container, "state.waiting.reason")
        if reason == "ImagePullBackOff" or (reason and container.get("restartCount", 0) >= MAX_RESTARTS):
            return True
    return False
