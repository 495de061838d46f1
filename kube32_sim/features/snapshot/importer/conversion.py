"""Convert a real cluster's objects so that the simulator's controllers adopt them.

Before 0.2.0, kube32 has no ReplicaSet controller: a Deployment owns its pods directly. Every implementation also
computes the `pod-template-hash` and `controller-revision-hash` labels differently. Without conversion, every workload
would recreate its pods.
Nodes get the annotation that `kubelet.takeover.imported_nodes` reads.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import orjson
from kube32_controllers.common.util.daemons import HASH_LABEL as DAEMON_HASH_LABEL
from kube32_controllers.common.util.pod_control import compute_template_hash
from kube32_controllers.upstream.deployment.replica_sets import HASH_LABEL as DEPLOYMENT_HASH_LABEL
from kube32_controllers.upstream.deployment.replica_sets import compute_current_hash, strip_hash_label

from kube32_sim.apimachinery.group_resources import (
    CONTROLLER_REVISIONS,
    DAEMONSETS,
    DEPLOYMENTS,
    DEVICES,
    JOBS,
    NODES,
    PODS,
    REPLICA_SETS,
)
from kube32_sim.apimachinery.meta import find_condition, get_controller_of, get_labels
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_simulated_node_type, is_node_ready, reports_free_resources
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS, TAKEN_OVER
from kube32_sim.features.snapshot.foreign_workloads import (
    adopt_driver_pod,
    default_revision_template,
    has_current_template,
    replace_controller,
    with_job_selector,
)
from kube32_sim.features.snapshot.importer.validation import ValidatedObject
from kube32_sim.kubelet.takeover.imported_nodes import format_runs_as_annotation


@dataclass(frozen=True, slots=True)
class _TemplateRef:
    """The workload and the template hash to set on a pod."""

    owner: JsonObject
    hash: str


class WorkloadConverter:
    """Converter for the workloads of one import. Call `observe` for every object before `convert`.

    With `keep_replica_sets`, pods stay with their ReplicaSets. If a pod's ReplicaSet is missing from the snapshot, or
    it never had one, the pod is labeled so that its Deployment's next ReplicaSet adopts it.
    """

    def __init__(self, *, keep_replica_sets: bool = False) -> None:
        self._keep_replica_sets = keep_replica_sets
        self._deployments: dict[str, _TemplateRef] = {}
        self._by_name: dict[tuple[str, str], _TemplateRef] = {}
        self._replica_sets: dict[str, tuple[str, str]] = {}  # UID -> (Deployment UID, template hash)
        self._kept_uids: set[str] = set()
        self._daemon_sets: dict[str, _TemplateRef] = {}
        self._devices: dict[str, JsonObject] = {}
        self._latest_revisions: dict[str, tuple[int, str]] = {}  # owner UID -> (revision, hash label)
        self.reparented_pods = 0

    def observe(self, resource_type: ResourceType, obj: JsonObject) -> None:
        """Record a Device, or the template hash of a Deployment, ReplicaSet, DaemonSet or ControllerRevision.

        With `keep_replica_sets`, only the UID of a ReplicaSet is recorded. Other kinds are ignored.
        """
        metadata = obj["metadata"]
        uid = metadata.get("uid", "")
        if resource_type.group_resource == DEPLOYMENTS:
            pod_hash = (
                compute_current_hash(obj) if self._keep_replica_sets else compute_template_hash(obj["spec"]["template"])
            )
            template = _TemplateRef(_summarize_workload(resource_type, obj), pod_hash)
            self._deployments[uid] = self._by_name[metadata["namespace"], metadata["name"]] = template
        elif resource_type.group_resource == REPLICA_SETS and self._keep_replica_sets:
            self._kept_uids.add(uid)
        elif resource_type.group_resource == REPLICA_SETS:
            controller = get_controller_of(obj)
            if controller is not None and controller["kind"] == "Deployment":
                self._replica_sets[uid] = (
                    controller["uid"],
                    compute_template_hash(strip_hash_label(obj["spec"]["template"])),
                )
        elif resource_type.group_resource == DAEMONSETS:
            pod_hash = compute_template_hash(obj["spec"]["template"])
            self._daemon_sets[uid] = _TemplateRef(_summarize_workload(resource_type, obj), pod_hash)
        elif resource_type.group_resource == DEVICES:
            self._devices[uid] = obj
        elif resource_type.group_resource == CONTROLLER_REVISIONS:
            controller = get_controller_of(obj)
            if controller is not None:
                label = (metadata.get("labels") or {}).get(DAEMON_HASH_LABEL, "")
                latest = self._latest_revisions.get(controller["uid"], (-1, ""))
                self._latest_revisions[controller["uid"]] = max(latest, (int(obj.get("revision") or 0), label))

    def may_change(self, resource_type: ResourceType, *, owned: bool) -> bool:
        """Return whether `convert` may change an object of this type."""
        resource = resource_type.group_resource
        return resource == JOBS or (owned and resource in (PODS, CONTROLLER_REVISIONS))

    def convert(self, resource_type: ResourceType, obj: JsonObject) -> None:
        """Update a Job, or a workload's pod or revision, in place, so that our controllers keep the pods."""
        if resource_type.group_resource == JOBS:
            obj |= with_job_selector(obj)
        controller = get_controller_of(obj)
        if controller is None:
            return
        if resource_type.group_resource == CONTROLLER_REVISIONS:
            default_revision_template(obj)
        elif resource_type.group_resource == PODS:
            if controller["kind"] == "ReplicaSet":
                self._reparent(obj, controller)
            elif controller["kind"] == "Deployment":
                self._label_deployment_pod(obj, controller)
            elif controller["kind"] == "DaemonSet":
                self._label_daemon_pod(obj, controller["uid"])
            elif device := self._devices.get(controller["uid"]):
                adopt_driver_pod(obj, device)

    def _reparent(self, pod: JsonObject, controller: JsonObject) -> None:
        template = self._find_template(pod, controller)
        if template is None or controller["uid"] in self._kept_uids:
            return
        _set_label(pod, DEPLOYMENT_HASH_LABEL, template.hash)
        if self._keep_replica_sets:
            return  # The import drops the dangling owner reference.
        replace_controller(pod, template.owner)
        self.reparented_pods += 1

    def _label_deployment_pod(self, pod: JsonObject, controller: JsonObject) -> None:
        deployment = self._deployments.get(controller["uid"])
        if deployment is None:
            return
        metadata = pod["metadata"]
        if has_current_template(pod, deployment.owner):
            _set_label(pod, DEPLOYMENT_HASH_LABEL, deployment.hash)
            if self._keep_replica_sets:  # A ReplicaSet adopts only a pod that has no controller.
                metadata["ownerReferences"] = [each for each in metadata["ownerReferences"] if each is not controller]
        elif self._keep_replica_sets:
            # No ReplicaSet has this pod's template, so none would ever replace it.
            metadata.setdefault("deletionTimestamp", metadata["creationTimestamp"])

    def _find_template(self, pod: JsonObject, controller: JsonObject) -> _TemplateRef | None:
        replica_set = self._replica_sets.get(controller["uid"])
        if replica_set is not None:
            deployment = self._deployments.get(replica_set[0])
            return None if deployment is None else _TemplateRef(deployment.owner, replica_set[1])
        # The ReplicaSet is missing. Derive the Deployment from its name and assume the current template.
        return self._by_name.get((pod["metadata"]["namespace"], controller["name"].rpartition("-")[0]))

    def _label_daemon_pod(self, pod: JsonObject, uid: str) -> None:
        if self._keep_replica_sets and uid in self._latest_revisions:
            return  # Upstream's controller reads the hash from the imported revision.
        daemon_set = self._daemon_sets.get(uid)
        if daemon_set is None:
            return
        if uid in self._latest_revisions:
            is_current = get_labels(pod).get(DAEMON_HASH_LABEL) == self._latest_revisions[uid][1]
        else:
            is_current = has_current_template(pod, daemon_set.owner)
        if is_current:
            _set_label(pod, DAEMON_HASH_LABEL, daemon_set.hash)


def _summarize_workload(resource_type: ResourceType, obj: JsonObject) -> JsonObject:
    """Return the parts of a workload that its pods are compared with, to keep less of a large snapshot in memory."""
    metadata = obj["metadata"]
    return {
        "apiVersion": resource_type.api_version,
        "kind": resource_type.kind,
        "metadata": {
            "name": metadata["name"],
            "uid": metadata.get("uid", ""),
            "generation": metadata.get("generation"),
        },
        "spec": {"template": obj["spec"]["template"]},
        "status": obj.get("status"),
    }


def _set_label(pod: JsonObject, label: str, value: str) -> None:
    pod["metadata"]["labels"] = {**get_labels(pod), label: value}


def index_external_board_pods(objects: Sequence[ValidatedObject]) -> dict[str, list[bytes]]:
    """Map the node name of each real board in a snapshot to the JSON of the pods that are bound to it."""
    nodes = (orjson.loads(item.raw) for item in objects if item.resource_type.group_resource == NODES)
    pods = {
        node["metadata"]["name"]: list[bytes]()
        for node in nodes
        if reports_free_resources(node) and not get_simulated_node_type(node)
    }
    for item in objects if pods else ():
        if (
            item.resource_type.group_resource == PODS
            and (name := orjson.loads(item.raw)["spec"].get("nodeName")) in pods
        ):
            pods[name].append(item.raw)
    return pods


def adopt_node(node: JsonObject, simulated_nodes: Iterable[str], pods: Iterable[JsonObject]) -> bool:
    """Annotate an imported node in place so that a simulated kubelet runs it, unless it is in `simulated_nodes`.

    Returns:
        Whether the node was given the `stopped` fault because it is not Ready.
    """
    metadata = node["metadata"]
    if metadata["name"] in simulated_nodes:
        return False
    annotations = dict(metadata.get("annotations") or {})
    is_new = RUNS_AS in annotations and not find_condition(node, "Ready")  # Its kubelet will supply the status.
    stopped = not is_node_ready(node) and not is_new and FAULT not in annotations
    if stopped:
        annotations[FAULT] = "stopped"
    if RUNS_AS not in annotations:
        annotations[RUNS_AS] = format_runs_as_annotation(node, pods)
        annotations[TAKEN_OVER] = "stopped" if stopped else "running"
    metadata["annotations"] = annotations
    return stopped
