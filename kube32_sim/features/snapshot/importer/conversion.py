"""What a real cluster's objects are changed into, so that the simulator's loops go on with them as they are.

kube32 has no ReplicaSets: a Deployment owns its pods, and the label `pod-template-hash` tells the template by a hash of
its own; so do the pods of a DaemonSet by `controller-revision-hash`.  Without a translation every Deployment would make
all its pods anew.  ReplicaSets and ControllerRevisions stay, as objects that nothing acts on.

Nodes of a real cluster have no board behind them: an annotation says as what they run here (`kubelet/imported_nodes`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import orjson
from kube32_controllers.daemonset import HASH_LABEL as DAEMON_HASH
from kube32_controllers.deployment.controller import HASH_LABEL as DEPLOYMENT_HASH
from kube32_controllers.util.pod_control import get_controller_ref, template_hash

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apps.rollouts import TEMPLATE_HASH_ANNOTATION
from kube32_sim.apis.core.node_state import reports_free_resources, simulated_node_type
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS
from kube32_sim.features.snapshot.importer.validation import ValidatedObject
from kube32_sim.kubelet.imported_nodes import format_runs_as
from kube32_sim.kubelet.node_status import is_ready

NODES, PODS = ("", "nodes"), ("", "pods")
DEPLOYMENTS, DAEMON_SETS = ("apps", "deployments"), ("apps", "daemonsets")
REPLICA_SETS, REVISIONS = ("apps", "replicasets"), ("apps", "controllerrevisions")


@dataclass(frozen=True, slots=True)
class _TemplateRef:
    """Which template a pod was made of: the owner it is to have, and what its hash label is to be."""

    owner: JsonObject
    hash: str


class WorkloadConverter:
    """Of one load: `observe` every object of the kinds it goes by, then `translate` each."""

    def __init__(self) -> None:
        self._deployments: dict[str, _TemplateRef] = {}
        self._by_name: dict[tuple[str, str], _TemplateRef] = {}
        self._replica_sets: dict[str, tuple[str, str]] = {}
        """(uid of the Deployment, hash of the template), by uid."""
        self._daemon_sets: dict[str, str] = {}
        """The hash of the template, by uid."""
        self._newest: dict[str, tuple[int, str]] = {}
        """Number and hash label of the newest ControllerRevision, by the owner's uid."""
        self.moved = 0
        """Pods that their Deployment owns now."""

    def observe(self, resource_type: ResourceType, obj: JsonObject) -> None:
        metadata = obj["metadata"]
        uid = metadata.get("uid", "")
        if resource_type.group_resource == DEPLOYMENTS:
            owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": metadata["name"], "uid": uid}
            found = _TemplateRef(owner, template_hash(obj["spec"]["template"]))
            self._deployments[uid] = self._by_name[metadata["namespace"], metadata["name"]] = found
        elif resource_type.group_resource == REPLICA_SETS:
            above = get_controller_ref(obj)
            if above is not None and above["kind"] == "Deployment":
                self._replica_sets[uid] = above["uid"], template_hash(_without_hash(obj["spec"]["template"]))
        elif resource_type.group_resource == DAEMON_SETS:
            self._daemon_sets[uid] = template_hash(obj["spec"]["template"])
        elif resource_type.group_resource == REVISIONS:
            above = get_controller_ref(obj)
            if above is not None:
                label = (metadata.get("labels") or {}).get(DAEMON_HASH, "")
                known = self._newest.get(above["uid"], (-1, ""))
                self._newest[above["uid"]] = max(known, (int(obj.get("revision") or 0), label))

    def changes(self, resource_type: ResourceType, *, owned: bool) -> bool:
        """Whether `translate` may change an object of the type."""
        return resource_type.group_resource == DEPLOYMENTS or (owned and resource_type.group_resource == PODS)

    def translate(self, resource_type: ResourceType, obj: JsonObject) -> None:
        """Change an object in place."""
        if resource_type.group_resource == PODS:
            above = get_controller_ref(obj)
            if above is not None and above["kind"] == "ReplicaSet":
                self._reparent(obj, above)
            elif above is not None and above["kind"] == "DaemonSet":
                self._label_daemon_pod(obj, above["uid"])
        elif resource_type.group_resource == DEPLOYMENTS:
            self._annotate_rollout(obj)

    def _reparent(self, pod: JsonObject, above: JsonObject) -> None:
        found = self._template_of(pod, above)
        if found is None:
            return
        metadata = pod["metadata"]
        others = [owner for owner in metadata["ownerReferences"] if owner is not above]
        metadata["ownerReferences"] = [{**found.owner, "controller": True, "blockOwnerDeletion": True}, *others]
        metadata["labels"] = {**(metadata.get("labels") or {}), DEPLOYMENT_HASH: found.hash}
        self.moved += 1

    def _template_of(self, pod: JsonObject, above: JsonObject) -> _TemplateRef | None:
        known = self._replica_sets.get(above["uid"])
        if known is not None:
            deployment = self._deployments.get(known[0])
            return None if deployment is None else _TemplateRef(deployment.owner, known[1])
        # Without the ReplicaSet: it is named after its Deployment, and has what is the current template.
        return self._by_name.get((pod["metadata"]["namespace"], above["name"].rpartition("-")[0]))

    def _label_daemon_pod(self, pod: JsonObject, uid: str) -> None:
        wanted = self._daemon_sets.get(uid)
        labels = pod["metadata"].get("labels") or {}
        newest = self._newest.get(uid, (0, labels.get(DAEMON_HASH, "")))[1]
        if wanted is not None and labels.get(DAEMON_HASH) == newest != wanted:
            pod["metadata"]["labels"] = {**labels, DAEMON_HASH: wanted}

    def _annotate_rollout(self, deployment: JsonObject) -> None:
        """What its controller has seen has its revision already."""
        metadata = deployment["metadata"]
        annotations = metadata.get("annotations") or {}
        seen = (deployment.get("status") or {}).get("observedGeneration", 0)
        known = self._deployments.get(metadata.get("uid", ""))
        if (
            known is not None
            and TEMPLATE_HASH_ANNOTATION not in annotations
            and seen
            and seen >= metadata.get("generation", 0)
        ):
            metadata["annotations"] = {**annotations, TEMPLATE_HASH_ANNOTATION: known.hash}


def _without_hash(template: JsonObject) -> JsonObject:
    """The Deployment's template that a ReplicaSet's was made of."""
    metadata = template.get("metadata") or {}
    labels = {key: value for key, value in (metadata.get("labels") or {}).items() if key != DEPLOYMENT_HASH}
    return {**template, "metadata": {**metadata, "labels": labels}}


def index_external_board_pods(objects: Sequence[ValidatedObject]) -> dict[str, list[bytes]]:
    """Group the encoded pods of non-simulated boards by node name. Pods are decoded only if there is such a board."""
    nodes = (orjson.loads(one.raw) for one in objects if one.resource_type.group_resource == NODES)
    pods = {
        node["metadata"]["name"]: list[bytes]()
        for node in nodes
        if reports_free_resources(node) and not simulated_node_type(node)
    }
    for one in objects if pods else ():
        if one.resource_type.group_resource == PODS and (name := orjson.loads(one.raw)["spec"].get("nodeName")) in pods:
            pods[name].append(one.raw)
    return pods


def adopt_node(node: JsonObject, played: Iterable[str], pods: Iterable[JsonObject]) -> bool:
    """Say in a node's annotations as what it is run; answers whether it is off, as it was when it was saved.

    played: the names of the nodes that boards run already.  pods: the pods bound to the node.
    """
    metadata = node["metadata"]
    if metadata["name"] in played:
        return False
    annotations = dict(metadata.get("annotations") or {})
    off = not is_ready(node) and FAULT not in annotations
    if off:
        annotations[FAULT] = "stopped"
    annotations.setdefault(RUNS_AS, format_runs_as(node, pods))
    metadata["annotations"] = annotations
    return off
