"""Warn a client that writes a status which a simulated kubelet or one of our controllers will overwrite.

Someone who is used to mocks may fake a failure in that way. The test could then pass without its program ever seeing
the failure. A wrong warning would be worse than none, so only the fields that are certain to be overwritten count.
"""

from collections.abc import Callable, Container

from kube32_controllers.common.job import find_finished_condition, is_managed
from kube32_controllers.common.node_monitor import is_marked_unknown

from kube32_sim.apimachinery.group_resources import DAEMONSETS, DEPLOYMENTS, JOBS, LEASES, NODES
from kube32_sim.apimachinery.meta import find_condition, get_annotations, get_conditions, get_name, get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.sim.annotations import TAKEN_OVER, get_node_fault
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.features.hints.cluster_address import ClusterAddress
from kube32_sim.options import Traits
from kube32_sim.storage.interface import Store

_CONTROLLERS = {DEPLOYMENTS: "deployment", DAEMONSETS: "daemonset", JOBS: "job"}
# The conditions that a simulated kubelet overwrites.
_BOARD_CONDITIONS = ("Ready", "MemoryPressure")
_LINUX_CONDITIONS = (*_BOARD_CONDITIONS, "DiskPressure", "PIDPressure")
_FAULTS_BY_CONDITION = {"Ready": "stopped", "MemoryPressure": "memory-pressure", "DiskPressure": "disk-pressure"}
_ROLLOUT_COUNTS = ("replicas", "updatedReplicas", "availableReplicas")
_DEPLOYMENT_COUNTS = (*_ROLLOUT_COUNTS, "readyReplicas", "unavailableReplicas", "observedGeneration")
_DAEMONSET_COUNTS = (
    "desiredNumberScheduled",
    "currentNumberScheduled",
    "updatedNumberScheduled",
    "numberMisscheduled",
    "numberReady",
    "numberAvailable",
    "numberUnavailable",
    "observedGeneration",
)


class FakedStatusHook(KindHook):
    """Hook that warns about a faked status of a Node, Deployment, DaemonSet or Job.

    Args:
        controllers: The names of the enabled controllers.
        own_managers: The field managers of our controllers and kubelets, including those of `kube32-sim kubelet`.
    """

    def __init__(
        self,
        store: Store,
        *,
        address: ClusterAddress,
        has_local_kubelet: Callable[[str], bool],
        controllers: Container[str],
        own_managers: Container[str],
        traits: Traits,
    ) -> None:
        self._store = store
        self._address = address
        self._has_local_kubelet = has_local_kubelet
        self._controllers = controllers
        self._own_managers = own_managers
        self._has_upstream_workloads = traits.has_upstream_workloads

    def applies_to(self, resource_type: ResourceType) -> bool:
        resource = resource_type.group_resource
        return resource == NODES or _CONTROLLERS.get(resource) in self._controllers

    def prepare(self, write: Write) -> None:
        # A client may send back an old status without a conflict, if it drops the resourceVersion or the server is
        # strict. Only this step still sees the version that the client has sent.
        sent, stored = (get_nested(obj, "metadata.resourceVersion") for obj in (write.obj, write.old))
        write.may_be_outdated = sent != stored and bool(get_nested(write.obj, "metadata.uid"))

    async def commit(self, write: Write) -> None:
        request = write.request
        if write.old is None or write.may_be_outdated or request.dry_run or request.manager in self._own_managers:
            return
        is_node = request.resource_type.group_resource == NODES
        warning = self._check_node(write, write.old) if is_node else self._check_workload(write, write.old)
        if warning:
            write.warnings.append(warning)

    def _check_node(self, write: Write, old: JsonObject) -> str | None:
        new = write.obj
        # The own kubelet of a node from a snapshot may report any status just before it takes the node back.
        if not has_simulated_kubelet(new) or TAKEN_OVER in get_annotations(new):
            return None
        changed = _list_changed_conditions(old, new)
        is_board = reports_free_resources(old)
        kinds = _BOARD_CONDITIONS if is_board else _LINUX_CONDITIONS
        kind = next((kind for kind in kinds if kind in changed), None)
        if kind is None or not self._is_reporting(old) or get_node_fault(new).silences_node:
            return None
        name = get_name(new)
        problem = f"the simulated kubelet of node {name} will overwrite the condition {kind} with its next report"
        if kind == "MemoryPressure" and is_board:
            return f"{problem}; use up the board's memory with pods, or give a Linux node the fault memory-pressure"
        fault = _FAULTS_BY_CONDITION.get(kind)
        if fault is None:
            return problem
        command = self._address.build_commands(write.request.http_request).kube32_sim("faults", "node", name, fault)
        return (
            f'{problem}; instead, call fault("{name}", "{fault}") or run `{command}`, '
            "and wait until the condition changes"
        )

    def _is_reporting(self, node: JsonObject) -> bool:
        """Return whether the simulated kubelet of a node is alive."""
        name = get_name(node)
        # `kube32-sim kubelet` dates its Lease by its own clock, so only the node controller can tell that it has ended.
        is_monitored = "node-lifecycle" in self._controllers and self._store.get(LEASES, f"{LEASE_NAMESPACE}/{name}")
        is_silent = is_marked_unknown(node) or get_node_fault(node).silences_node
        return bool(self._has_local_kubelet(name) or is_monitored) and not is_silent

    def _check_workload(self, write: Write, old: JsonObject) -> str | None:
        new = write.obj
        if write.request.subresource != "status" or is_terminating(new):
            return None
        resource = write.request.resource_type.group_resource
        if resource == DEPLOYMENTS:
            conditions = [kind for kind in _list_changed_conditions(old, new) if self._is_recomputed(kind, new)]
            fields = _list_changed_counts(old, new, _DEPLOYMENT_COUNTS)
            fields += (f"the condition {kind}" for kind in conditions)
        elif resource == DAEMONSETS:
            fields = _list_changed_counts(old, new, _DAEMONSET_COUNTS)
        else:
            fields = _list_changed_counts(old, new, self._list_recomputed_job_counts(old, new))
        if not fields:
            return None
        controller = _CONTROLLERS[resource]
        return (
            f"the {controller} controller will overwrite {', '.join(fields)}; use set_behavior, a ContainerBehavior "
            "or a pod fault to decide what the pods do; "
            f"to leave that controller out, use --controllers '*,-{controller}'"
        )

    def _is_recomputed(self, condition: str, deployment: JsonObject) -> bool:
        """Return whether the controller of a Deployment ignores the stored value of one of its conditions."""
        if not self._has_upstream_workloads or condition == "Available":  # kube32's own replaces the whole list.
            return True
        spec = deployment["spec"]
        # During a rollout, Kubernetes keeps the Progressing condition until the rollout makes progress.
        is_complete = all(deployment["status"].get(count, 0) == spec["replicas"] for count in _ROLLOUT_COUNTS)
        return condition in ("Progressing", "ReplicaFailure") and is_complete and not spec.get("paused")

    def _list_recomputed_job_counts(self, old: JsonObject, new: JsonObject) -> tuple[str, ...]:
        """Return the counts that a Job's controller takes from its pods. Both controllers keep its conditions."""
        is_finished = find_finished_condition(new) is not None
        if not self._has_upstream_workloads:
            # kube32's own controller ignores `managedBy`, and keeps counting the pods of a finished Job.
            return ("succeeded", "failed") if is_finished else ("active", "ready", "succeeded", "failed")
        # Kubernetes believes these fields. They can end the Job, and so make its other counts true.
        may_end = _list_changed_counts(old, new, ("succeeded", "failed")) or _list_changed_conditions(old, new)
        return () if is_finished or may_end or not is_managed(new) else ("active", "ready", "terminating")


def _list_changed_counts(old: JsonObject, new: JsonObject, counts: tuple[str, ...]) -> list[str]:
    paths = (f"status.{count}" for count in counts)
    return [path for path in paths if (get_nested(old, path) or 0) != (get_nested(new, path) or 0)]


def _list_changed_conditions(old: JsonObject, new: JsonObject) -> list[str]:
    """Return the types of the conditions that are new or have another status.

    A removed condition does not count, because a merge patch that adds a client's own condition replaces the list.
    """
    statuses = {condition.get("type", ""): condition.get("status") for condition in get_conditions(new)}
    return [kind for kind, status in statuses.items() if status != find_condition(old, kind).get("status")]
