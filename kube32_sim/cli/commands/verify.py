"""Does a cluster do what the preview says?  A private simulator gets the same state, and the pods are created in it.

Nothing is written anywhere else.  Each pod takes the whole way of a create request, with admission and the scheduler.

Kestrel unbinds preemption victims immediately and reschedules them in order, whereas a cluster deletes them. To make
the results comparable, victims are unbound when their deletion starts and are then released one at a time.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from copy import deepcopy
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.prepare import unmerge_label_keys
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client import NAMESPACES, PODS
from kube32_sim.features.preview.boards import release_pods, revision_of
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, Placement
from kube32_sim.features.preview.profiles import DEFAULT_PROFILE, PROFILES
from kube32_sim.scheduler.kestrel import binding_order
from kube32_sim.scheduler.translation.affinity import namespaced_name

if TYPE_CHECKING:
    from kube32_sim.cluster.cluster import Cluster


GROUP_RESOURCES = {
    "nodes": ("", "nodes"),
    "pods": ("", "pods"),
    "priority_classes": ("scheduling.k8s.io", "priorityclasses"),
    "limit_ranges": ("", "limitranges"),
}

POD_RESOURCE = ("", "pods")
EVICTED_GATES = [{"name": "sim.kube32.io/evicted"}]
"""The scheduling gates of an evicted pod whose turn has not come."""
SCHEDULING_INTERVAL = "1s"
"""After so much time the scheduler has looked at everything again."""


async def find_mismatches(
    placements: Sequence[Placement], state: ClusterState, profile: str = DEFAULT_PROFILE
) -> list[str]:
    """One line for each pod that goes elsewhere than the preview says, or is refused in other words."""
    from kube32_sim.cluster.cluster import Cluster
    from kube32_sim.options import ServeOptions

    # On a clock that stands still nothing moves but what is created.
    options = ServeOptions(port=0, nodes=0, controllers="scheduler", clock="virtual", scheduler_profile=profile)
    state = release_pods(state, state.replaced)  # what runs is in the nodes' reports still, by either profile
    async with Cluster(options) as cluster:
        await _load(cluster, _order_by_revision(state) if PROFILES[profile].models_boards else _order_by_age(state))
        wanted = {placement.pod.namespace for placement in placements}
        await _create_namespaces(cluster, wanted if state.namespaces is None else wanted & {*state.namespaces})
        if PROFILES[profile].models_boards:
            found = [await _verify_placement(cluster, placement) for placement in placements]
        else:
            found = await KestrelVerifier(cluster, state).differences(placements)
    return [line for line in found if line]


StoreItem = tuple[tuple[str, str], JsonObject]


def _order_by_revision(state: ClusterState) -> list[StoreItem]:
    """In the order in which everything was written, as the scheduler compares revisions.

    A pod that is not newer than its node is in the node's report, also where the two are of the same time.
    """
    there = [(group_resource, obj) for name, group_resource in GROUP_RESOURCES.items() for obj in getattr(state, name)]
    return sorted(there, key=lambda one: (revision_of(one[1]), one[0] == GROUP_RESOURCES["nodes"]))


def _order_by_age(state: ClusterState) -> list[StoreItem]:
    """Pods as they came to their nodes, without those that wait for one; reports include all that run.

    To Kestrel a pod that is being deleted counts as any other, until it has gone.
    """
    from kube32_sim.scheduler.cache import needs_scheduling
    from kube32_sim.scheduler.kestrel import binding_order

    pods = sorted((_clear_deletion(pod) for pod in state.pods if not needs_scheduling(pod)), key=binding_order)
    others = [
        (GROUP_RESOURCES[name], obj)
        for name in ("priority_classes", "limit_ranges", "nodes")
        for obj in getattr(state, name)
    ]
    return [*((GROUP_RESOURCES["pods"], pod) for pod in pods), *others]


def _clear_deletion(pod: JsonObject) -> JsonObject:
    return {**pod, "metadata": {key: value for key, value in pod["metadata"].items() if not key.startswith("deletion")}}


async def _load(cluster: Cluster, there: Iterable[StoreItem]) -> None:
    """Store everything as it is, in this order."""
    for group_resource, obj in there:
        metadata = {key: value for key, value in obj["metadata"].items() if key != "resourceVersion"}
        key = "/".join(filter(None, (metadata.get("namespace"), metadata["name"])))
        plain = {name: value for name, value in obj.items() if name not in ("apiVersion", "kind")}
        if cluster.store.get(group_resource, key) is None:
            await cluster.store.create(group_resource, key, {**plain, "metadata": metadata})


async def _create_namespaces(cluster: Cluster, names: Iterable[str]) -> None:
    there = {obj["metadata"]["name"] for obj in (await cluster.client.list(NAMESPACES)).items}
    for name in sorted(set(names) - there):
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": name}})


async def _verify_placement(cluster: Cluster, placement: Placement) -> str:
    from kube32_sim.apimachinery.errors import ApiError

    pod = placement.pod
    try:
        created = await create_pod(cluster, pod)
    except ApiError as error:
        return f"{pod.namespace}/{pod.name}: refused: {error.message}"
    went = created["spec"].get("nodeName", "")
    return node_mismatch(placement, went) or ("" if went else message_mismatch(placement, created))


async def create_pod(cluster: Cluster, pod: CandidatePod) -> JsonObject:
    """As a client would send it; under a name that is surely free."""
    metadata = {key: value for key, value in pod.obj["metadata"].items() if key != "name"}
    obj = {"metadata": {**metadata, "generateName": "preview-"}, "spec": deepcopy(pod.obj["spec"])}
    unmerge_label_keys(obj)
    return await cluster.client.create(PODS, pod.namespace, obj)


def node_mismatch(placement: Placement, went: str) -> str:
    """The line about a pod that went to another node than previewed, or ""."""
    if went == placement.node:
        return ""
    pod = placement.pod
    return f"{pod.namespace}/{pod.name}: previewed on {placement.node or '<none>'}, went to {went or '<none>'}"


def message_mismatch(placement: Placement, waiting: JsonObject) -> str:
    """The line about a pod that fits nowhere, as previewed, and is told so in other words, or ""."""
    conditions = waiting.get("status", {}).get("conditions", ())
    message = next((one.get("message", "") for one in conditions if one["type"] == "PodScheduled"), "")
    if not message or message == placement.message:
        return ""
    pod = placement.pod
    return f"{pod.namespace}/{pod.name}: previewed with {placement.message!r}, refused with {message!r}"


class KestrelVerifier:
    """cluster: of that state, on a virtual clock, with nothing but the scheduler."""

    def __init__(self, cluster: Cluster, state: ClusterState) -> None:
        self._cluster = cluster
        bound = (pod for pod in state.pods if pod["spec"].get("nodeName") and not is_finished(pod))
        self._bind_order = {namespaced_name(pod): number for number, pod in enumerate(sorted(bound, key=binding_order))}
        self._previewed = {name: name for name in self._bind_order}
        """By the name in the cluster the name in the preview."""

    async def differences(self, placements: Sequence[Placement]) -> list[str]:
        """A line for each pod that fares otherwise, looked at when all have been created, as the preview has it."""
        names: list[str] = []
        lines: list[str] = []
        for placement in placements:
            name, line = await self._create(placement)
            names.append(name)
            lines.append(line)
        for index, (name, placement) in enumerate(zip(names, placements, strict=True)):
            if not lines[index]:
                pod = self._pod(name) if name else None
                lines[index] = node_mismatch(placement, pod["spec"].get("nodeName", "") if pod is not None else "")
        return lines

    async def _create(self, placement: Placement) -> tuple[str, str]:
        """(name in the cluster, "" where it is not there any more; a line about what was otherwise)."""
        wanted = placement.pod
        try:
            created = await create_pod(self._cluster, wanted)
        except ApiError as error:
            return "", f"{wanted.namespace}/{wanted.name}: refused: {error.message}"
        name = namespaced_name(created)
        if not created["spec"].get("nodeName") and not created["status"].get("nominatedNodeName"):
            line = message_mismatch(placement, created) if not placement.node and not placement.note else ""
            await self._cluster.client.delete(PODS, wanted.namespace, created["metadata"]["name"])
            return "", line
        self._bind_order[name] = len(self._bind_order)
        self._previewed[name] = f"{wanted.namespace}/{wanted.name}"
        victims = await self._complete_preemption() if not created["spec"].get("nodeName") else {}
        previewed = {victim.pod: victim.node for victim in placement.victims}
        if victims == previewed:
            return name, ""
        says, does = _format_victims(previewed), _format_victims(victims)
        return name, f"{wanted.namespace}/{wanted.name}: previewed evicting {says}, evicted {does}"

    async def _complete_preemption(self) -> dict[str, str]:
        """Have the victims go, the pod come, and the victims look for a place; answers where each is now."""
        await self._cluster.advance(SCHEDULING_INTERVAL)
        victims = [
            stored.object() for stored in self._cluster.store.list(POD_RESOURCE) if is_terminating(stored.object())
        ]
        order = sorted(
            victims, key=lambda pod: (-(pod["spec"].get("priority") or 0), self._bind_order[namespaced_name(pod)])
        )
        for victim in order:
            await self._change(victim, _gate_victim)
        await self._cluster.advance(SCHEDULING_INTERVAL)
        places = {}
        for victim in order:
            await self._change(victim, _ungate_victim)
            await self._cluster.advance(SCHEDULING_INTERVAL)
            now = self._pod(namespaced_name(victim))
            places[self._previewed[namespaced_name(victim)]] = node = now["spec"].get("nodeName", "") if now else ""
            if not node:
                await self._change(victim, _gate_victim)
        return places

    async def _change(self, pod: JsonObject, change: Any) -> None:
        await self._cluster.store.update(POD_RESOURCE, namespaced_name(pod), lambda stored: change(stored.copy()))

    def _pod(self, name: str) -> JsonObject | None:
        stored = self._cluster.store.get(POD_RESOURCE, name)
        return None if stored is None else stored.object()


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
    """A victim never preempts, whatever its spec says."""
    spec = {key: value for key, value in pod["spec"].items() if key != "schedulingGates"}
    metadata = {**pod["metadata"], "generation": pod["metadata"].get("generation", 0) + 1}
    return {**pod, "metadata": metadata, "spec": {**spec, "preemptionPolicy": "Never"}}


def _format_victims(places: dict[str, str]) -> str:
    def one(item: tuple[str, str]) -> str:
        return f"{item[0]} (then on {item[1] or '<none>'})"

    return ", ".join(map(one, sorted(places.items()))) or "nobody"
