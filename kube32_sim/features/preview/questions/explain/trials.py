"""Try the changes that `--explain` is about to suggest in the simulation."""

from __future__ import annotations

from contextlib import suppress

import orjson
from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import NODES, PODS, QUOTAS
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.prepare import unmerge_label_keys
from kube32_sim.apis.core.quota_usage import compute_scoped_usage
from kube32_sim.client import PODS as POD_RESOURCE
from kube32_sim.client import PRIORITY_CLASSES, REPLICA_SETS, Resource
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.placements import describe_startup_problem
from kube32_sim.features.preview.source.decoding import RESOURCE_TYPES
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.scheduler.cache import get_pod_key


class SuggestionTrials:
    """Trials of changes to `pod`, which is pending in the simulation, or to `state`, which is all the rest."""

    def __init__(self, cluster: ClusterCopy, state: ClusterState, pod: JsonObject) -> None:
        self._cluster = cluster
        self._pod = pod
        self._nodes = {get_name(node): node for node in state.nodes}

    async def confirm(self, state: ClusterState, pod: JsonObject) -> bool:
        """Return whether the changed pod runs in the changed state without leaving another new pod pending."""
        cluster = self._cluster
        down_nodes = set(cluster.loaded.down_nodes)
        async with cluster.trial() as experiment:
            with suppress(ApiError):  # The pod stays pending or is gone.
                await self._make_changes(state, pod)
            await cluster.settle()
            stored = cluster.store.get(PODS, get_pod_key(pod))
            result = {} if stored is None else stored.get_object()
            runs = bool(result and result["spec"].get("nodeName")) and not describe_startup_problem(result)
            log = experiment.log
            # The workload may go on to create more pods like this one, and victims are reported with the suggestion.
            own = find_workload(cluster.store, pod)
            has_side_effects = any(
                record.latest.key in cluster.scheduler.cache.waiting
                for uid, record in log.created.items()
                if record.workload != own and (uid not in log.replacements.values() or is_tied_to_node(record.admitted))
            )
            # A StatefulSet scales down by its last pod, and brings back any other.
            has_side_effects |= any(cluster.store.get(PODS, get_pod_key(victim)) for victim in state.replaced)
        cluster.loaded.down_nodes |= down_nodes
        return runs and not has_side_effects

    async def _make_changes(self, state: ClusterState, pod: JsonObject) -> None:
        cluster = self._cluster
        if pod is not self._pod:
            await self._replace_pod(pod)
        for victim in state.replaced:
            await self._delete_for_good(victim)
        added = []
        for node in state.nodes:
            if get_name(node) not in self._nodes:
                added.append({"spec": {}, **node})
            elif node is not self._nodes[get_name(node)]:
                cluster.loaded.down_nodes.discard(get_name(node))
                await cluster.put(NODES, get_name(node), {**node, "metadata": dict(node["metadata"])})
        if added:
            await cluster.add_nodes(added)

    async def _replace_pod(self, pod: JsonObject) -> None:
        """Pass the changed pod through admission. Its controller does not run in between, and so does not notice."""
        cluster = self._cluster
        kept = ("name", "namespace", "labels", "annotations", "ownerReferences")
        resolved = ("priority", "preemptionPolicy", "overhead")
        spec = {name: value for name, value in pod["spec"].items() if name not in resolved}
        if pod["spec"].get("priority") != self._pod["spec"].get("priority"):
            spec["priorityClassName"] = "suggested"
            priority_class = {"metadata": {"name": "suggested"}, "value": pod["spec"]["priority"]}
            await cluster.client.create(PRIORITY_CLASSES, "", priority_class)
        new = {"metadata": {name: value for name, value in pod["metadata"].items() if name in kept}, "spec": spec}
        new = orjson.loads(orjson.dumps(new))
        unmerge_label_keys(new)
        await cluster.store.delete(PODS, get_pod_key(pod), lambda current: None)
        await self._release_quotas(pod["metadata"]["namespace"])
        await cluster.client.create(POD_RESOURCE, pod["metadata"]["namespace"], new)

    async def _release_quotas(self, namespace: str) -> None:
        """Stop charging the namespace's quotas for the deleted pod, as their controller would."""
        store = self._cluster.store
        for quota in store.list(QUOTAS, namespace):
            obj = quota.copy()
            used = obj.get("status", {}).get("used", {})
            for name, amount in compute_scoped_usage(obj["spec"], used, PODS, self._pod).items():
                used[name] = quantity.subtract(quantity.parse(used[name]), amount).text
            await self._cluster.put(QUOTAS, quota.key, obj)

    async def _delete_for_good(self, victim: JsonObject) -> None:
        cluster = self._cluster
        namespace, workload = find_workload(cluster.store, victim)
        kind, _, name = workload.partition("/")
        await cluster.client.delete(POD_RESOURCE, namespace, get_name(victim))
        reference = get_controller_ref(victim)
        if reference is None or cluster.store.get_by_uid(reference["uid"]) is None or kind not in RESOURCE_TYPES:
            return
        resource = Resource(RESOURCE_TYPES[kind].group, "v1", RESOURCE_TYPES[kind].plural)
        replicas = (await cluster.client.get(resource, namespace, name))["spec"].get("replicas")
        if replicas:
            # Scale the ReplicaSet too, or it might replace the pod before its Deployment scales it down.
            if reference["kind"] == "ReplicaSet" and kind == "Deployment":
                await cluster.client.patch(
                    REPLICA_SETS, namespace, reference["name"], {"spec": {"replicas": replicas - 1}}
                )
            await cluster.client.patch(resource, namespace, name, {"spec": {"replicas": replicas - 1}})
