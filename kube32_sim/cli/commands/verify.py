"""Implement `preview --verify` by creating the previewed pods in a private simulator with the same state.

Each pod goes through a full create request, including admission and scheduling. No other cluster is modified.

Kestrel unbinds preemption victims immediately and reschedules them in order, whereas a cluster deletes them. To make
the results comparable, victims are unbound when their deletion starts and are then released one at a time.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from copy import deepcopy
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.prepare import unmerge_label_keys
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client import NAMESPACES, PODS
from kube32_sim.features.preview.boards import copy_nodes_without_pods, get_revision, release_pods
from kube32_sim.features.preview.kinds import OTHER_KINDS
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, Placement
from kube32_sim.features.preview.profiles import DEFAULT_PROFILE, PROFILES, resolve_priorities
from kube32_sim.scheduler.algorithms import load_algorithm
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.objects import get_binding_sort_key
from kube32_sim.storage.objects import StoredObject

if TYPE_CHECKING:
    from kube32_sim.cluster.cluster import Cluster


GROUP_RESOURCES = {
    "nodes": ("", "nodes"),
    "pods": ("", "pods"),
    "priority_classes": ("scheduling.k8s.io", "priorityclasses"),
    "limit_ranges": ("", "limitranges"),
}

POD_RESOURCE = ("", "pods")
EVICTED_GATES = [{"name": "sim.kube32.io/evicted"}]  # holds a victim back until it should be rescheduled
SCHEDULING_INTERVAL = "1s"  # long enough for one full scheduling pass


async def find_mismatches(
    placements: Sequence[Placement], state: ClusterState, profile: str = DEFAULT_PROFILE
) -> list[str]:
    """Create the previewed pods in a private simulator, and describe each difference from the preview.

    A pod differs if it is rejected, or if its node, scheduling error or preemption victims do not match.
    """
    from kube32_sim.cluster.cluster import Cluster
    from kube32_sim.options import ServeOptions

    # With a virtual clock, only our own requests change the cluster.
    options = ServeOptions(port=0, nodes=0, controllers="scheduler", clock="virtual", scheduler_profile=profile)
    if profile == "kubernetes" and state.objects.get("PersistentVolumeClaim"):  # Pods wait for their volumes.
        controllers = "scheduler,persistentvolume-binder"
        options = replace(options, profile=profile, controllers=controllers, storage_provisioners=("*",))
    state = release_pods(resolve_priorities(state), state.replaced)  # Free the replaced pods' resources.
    algorithm = load_algorithm(profile)
    async with Cluster(options) as cluster:
        for kind in (*algorithm.model.related_kinds.values(), "RuntimeClass"):
            await _store_objects(cluster, ((OTHER_KINDS[kind], obj) for obj in state.objects.get(kind, ())))
        await _store_objects(
            cluster, _order_by_revision(state) if PROFILES[profile].models_boards else _order_by_age(state)
        )
        namespaces = {placement.pod.namespace for placement in placements}
        await _create_namespaces(cluster, namespaces if state.namespaces is None else namespaces & {*state.namespaces})
        if PROFILES[profile].models_boards:
            messages = [await _verify_placement(cluster, placement) for placement in placements]
        else:
            messages = await PreemptionVerifier(cluster, state, algorithm).compare(placements)
    return [line for line in messages if line]


StoreItem = tuple[tuple[str, str], JsonObject]


def _order_by_revision(state: ClusterState) -> list[StoreItem]:
    """Return the objects in their original write order, because the scheduler compares revisions.

    A node's status includes every pod that is not newer than the node, so nodes come last among equal revisions.
    """
    items = [(group_resource, obj) for name, group_resource in GROUP_RESOURCES.items() for obj in getattr(state, name)]
    return sorted(items, key=lambda item: (get_revision(item[1]), item[0] == GROUP_RESOURCES["nodes"]))


def _order_by_age(state: ClusterState) -> list[StoreItem]:
    """Return the pods that need no scheduling, in binding order, followed by the non-pod objects.

    Nodes come last, so that the scheduler assumes that their reported free resources account for all pods. Deletion
    timestamps are removed, because Kestrel treats terminating pods like running pods.
    """
    from kube32_sim.scheduler.cache import needs_scheduling
    from kube32_sim.scheduler.kestrel.translation.objects import get_binding_sort_key

    pods = sorted(
        (_copy_without_deletion_metadata(pod) for pod in state.pods if not needs_scheduling(pod)),
        key=get_binding_sort_key,
    )
    others = [
        (GROUP_RESOURCES[name], obj)
        for name in ("priority_classes", "limit_ranges", "nodes")
        for obj in getattr(state, name)
    ]
    return [*((GROUP_RESOURCES["pods"], pod) for pod in pods), *others]


def _copy_without_deletion_metadata(pod: JsonObject) -> JsonObject:
    return {**pod, "metadata": {key: value for key, value in pod["metadata"].items() if not key.startswith("deletion")}}


async def _store_objects(cluster: Cluster, items: Iterable[StoreItem]) -> None:
    """Write objects directly to the store, in order."""
    for group_resource, obj in items:
        metadata = {key: value for key, value in obj["metadata"].items() if key != "resourceVersion"}
        key = "/".join(filter(None, (metadata.get("namespace"), metadata["name"])))
        plain = {name: value for name, value in obj.items() if name not in ("apiVersion", "kind")}
        if cluster.store.get(group_resource, key) is not None:
            await cluster.store.delete(group_resource, key, lambda _: None)
        await cluster.store.create(
            group_resource, key, {**plain, "metadata": {"uid": key.replace("/", "."), **metadata}}
        )


async def _create_namespaces(cluster: Cluster, names: Iterable[str]) -> None:
    existing = {obj["metadata"]["name"] for obj in (await cluster.client.list(NAMESPACES)).items}
    for name in sorted(set(names) - existing):
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": name}})


async def _verify_placement(cluster: Cluster, placement: Placement) -> str:
    pod = placement.pod
    await _delete_pods(cluster, pod.after_deleting)
    if pod.denied:
        return ""
    try:
        created = await create_pod(cluster, pod)
    except ApiError as error:
        return f"{pod.namespace}/{pod.name}: rejected: {error.message}"
    actual_node = created["spec"].get("nodeName", "")
    return describe_node_mismatch(placement, actual_node) or (
        "" if actual_node else describe_message_mismatch(placement, created)
    )


async def _delete_pods(cluster: Cluster, pods: Iterable[JsonObject]) -> None:
    """Delete existing pods, and update their boards' reports as a kubelet would."""
    store, nodes = cluster.store, GROUP_RESOURCES["nodes"]
    for pod in pods:
        if store.get(POD_RESOURCE, format_namespaced_name(pod)) is not None:
            await store.delete(POD_RESOURCE, format_namespaced_name(pod), lambda _: None)
        if (node := store.get(nodes, pod["spec"].get("nodeName", ""))) is not None:
            await store.update(nodes, node.key, partial(_copy_node_without_pod, pod))


def _copy_node_without_pod(pod: JsonObject, node: StoredObject) -> JsonObject:
    return copy_nodes_without_pods([node.copy()], [pod], node.revision)[0]


async def create_pod(cluster: Cluster, pod: CandidatePod) -> JsonObject:
    """Create a previewed pod through the API and return the created object.

    The pod gets a generated name unless it has ephemeral volumes.
    """
    metadata = {key: value for key, value in pod.obj["metadata"].items() if key != "name"}
    obj = {"metadata": {**metadata, "generateName": "preview-"}, "spec": deepcopy(pod.obj["spec"])}
    if any(volume.get("ephemeral") for volume in obj["spec"].get("volumes") or ()):
        obj["metadata"]["name"] = pod.name  # The claims are named after the pod.
    unmerge_label_keys(obj)
    return await cluster.client.create(PODS, pod.namespace, obj)


def describe_node_mismatch(placement: Placement, actual_node: str) -> str:
    """Return a message if the pod's actual node differs from the preview, otherwise ""."""
    if actual_node == placement.node:
        return ""
    pod = placement.pod
    return (
        f"{pod.namespace}/{pod.name}: previewed on {placement.node or '<none>'}, scheduled on {actual_node or '<none>'}"
    )


def describe_message_mismatch(placement: Placement, pending_pod: JsonObject) -> str:
    """Return a message if an unschedulable pod's reason differs from the preview, otherwise ""."""
    conditions = pending_pod.get("status", {}).get("conditions", ())
    message = next(
        (condition.get("message", "") for condition in conditions if condition["type"] == "PodScheduled"), ""
    )
    if not message or message == placement.message:
        return ""
    pod = placement.pod
    return f"{pod.namespace}/{pod.name}: the preview reported {placement.message!r}, the scheduler reported {message!r}"


class PreemptionVerifier:
    """Verifier that compares previewed placements and preemption victims with the scheduler's decisions.

    The cluster must use a virtual clock and run only the scheduler.
    """

    def __init__(self, cluster: Cluster, state: ClusterState, algorithm: type[SchedulingAlgorithm]) -> None:
        self._cluster, self._upstream = cluster, algorithm.event_driven
        bound = (pod for pod in state.pods if pod["spec"].get("nodeName") and not is_finished(pod))
        self._bind_order = {
            format_namespaced_name(pod): number for number, pod in enumerate(sorted(bound, key=get_binding_sort_key))
        }
        self._previewed = {name: name for name in self._bind_order}  # maps names in the cluster to names in the preview

    async def compare(self, placements: Sequence[Placement]) -> list[str]:
        """Create all pods, then return a mismatch message for each one, or "" if it matches the preview."""
        names: list[str] = []
        lines: list[str] = []
        for placement in placements:
            name, line = await self._create(placement)
            names.append(name)
            lines.append(line)
        for index, (name, placement) in enumerate(zip(names, placements, strict=True)):
            if not lines[index]:
                pod = self._get_pod(name) if name else None
                lines[index] = describe_node_mismatch(
                    placement, pod["spec"].get("nodeName", "") if pod is not None else ""
                )
        return lines

    async def _create(self, placement: Placement) -> tuple[str, str]:
        """Create a pod. Return its name in the cluster ("" if rejected or deleted) and any mismatch message."""
        pod = placement.pod
        await _delete_pods(self._cluster, pod.after_deleting)
        if pod.denied:
            return "", ""
        try:
            created = await create_pod(self._cluster, pod)
        except ApiError as error:
            return "", f"{pod.namespace}/{pod.name}: rejected: {error.message}"
        name = format_namespaced_name(created)
        if self._upstream:
            await self._cluster.advance(0)
            created = self._get_pod(name) or created
        if not created["spec"].get("nodeName") and not created["status"].get("nominatedNodeName"):
            line = describe_message_mismatch(placement, created) if not placement.node and not placement.note else ""
            await self._cluster.client.delete(PODS, pod.namespace, created["metadata"]["name"])
            return "", line
        self._bind_order[name] = len(self._bind_order)
        self._previewed[name] = f"{pod.namespace}/{pod.name}"
        victims = await self._complete_preemption() if not created["spec"].get("nodeName") else {}
        previewed = {victim.pod: victim.node for victim in placement.victims}
        if victims == previewed:
            return name, ""
        expected, actual = _format_victims(previewed), _format_victims(victims)
        return name, f"{pod.namespace}/{pod.name}: the preview evicted {expected}, but the scheduler evicted {actual}"

    async def _complete_preemption(self) -> dict[str, str]:
        """Unbind the victims, let the preemptor bind, reschedule the victims and return their new nodes."""
        await self._cluster.advance(SCHEDULING_INTERVAL)
        victims = [
            stored.get_object()
            for stored in self._cluster.store.list(POD_RESOURCE)
            if is_terminating(stored.get_object())
        ]
        order = sorted(
            victims,
            key=lambda pod: (-(pod["spec"].get("priority") or 0), self._bind_order[format_namespaced_name(pod)]),
        )
        for victim in order:
            await self._update_pod(victim, _gate_victim)
        await self._cluster.advance(SCHEDULING_INTERVAL)
        nodes = {}
        for victim in order:
            if not self._upstream or get_controller_ref(victim):
                await self._update_pod(victim, _ungate_victim)
            await self._cluster.advance(SCHEDULING_INTERVAL)
            current = self._get_pod(format_namespaced_name(victim))
            nodes[self._previewed[format_namespaced_name(victim)]] = node = (
                current["spec"].get("nodeName", "") if current else ""
            )
            if not node:
                await self._update_pod(victim, _gate_victim)
        return nodes

    async def _update_pod(self, pod: JsonObject, transform: Any) -> None:
        await self._cluster.store.update(
            POD_RESOURCE, format_namespaced_name(pod), lambda stored: transform(stored.copy())
        )

    def _get_pod(self, name: str) -> JsonObject | None:
        stored = self._cluster.store.get(POD_RESOURCE, name)
        return None if stored is None else stored.get_object()


def _gate_victim(pod: JsonObject) -> JsonObject:
    metadata = {key: value for key, value in pod["metadata"].items() if not key.startswith("deletion")}
    metadata["generation"] = metadata.get("generation", 0) + 1
    spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
    return {
        **pod,
        "metadata": metadata,
        "spec": {**spec, "schedulingGates": EVICTED_GATES},
        "status": {"phase": "Pending"},
    }


def _ungate_victim(pod: JsonObject) -> JsonObject:
    """Return a copy of a preemption victim with no scheduling gates and with preemption disabled.

    In Kestrel, a rescheduled victim never preempts other pods.
    """
    spec = {key: value for key, value in pod["spec"].items() if key != "schedulingGates"}
    metadata = {**pod["metadata"], "generation": pod["metadata"].get("generation", 0) + 1}
    return {**pod, "metadata": metadata, "spec": {**spec, "preemptionPolicy": "Never"}}


def _format_victims(nodes: dict[str, str]) -> str:
    return ", ".join(f"{pod} (then on {node or '<none>'})" for pod, node in sorted(nodes.items())) or "no pods"
