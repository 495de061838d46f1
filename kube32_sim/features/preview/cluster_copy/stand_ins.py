"""Do what the real cluster's webhooks, operators and programs would, and note each assumption for the user."""

from __future__ import annotations

from functools import partial

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.group_resources import AUTOSCALERS, EVENTS, LEASES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_nested, set_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import FOREVER, RUN_SECONDS
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.features.preview.cluster_copy.change_log import Workload, find_workload, without_node
from kube32_sim.features.preview.cluster_copy.injection import UNKNOWN_WEBHOOK, repeat_injection
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import MAX_FAILED_PODS, ClusterCopy
from kube32_sim.scheduler.cache import get_pod_key
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject


class StandIns:
    """The components that the real cluster has and its copy lacks."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster

    def start(self) -> None:
        cluster = self._cluster
        cluster.on_webhook = self._answer_webhook
        cluster.store.subscribe(self._observe)
        for stored in cluster.scope.list_active(PODS):
            self._prolong_if_interrupted(stored)

    def _answer_webhook(self, name: str, request: AdmissionRequest, is_mutating: bool) -> list[JsonObject] | None:
        """Note that a webhook was not called, and return the JSON Patch that it presumably would have."""
        cluster = self._cluster
        group_resource = request.resource_type.group_resource
        if request.subresource == "status" or group_resource in (EVENTS, LEASES):
            return None
        obj = request.obj or request.old or {}
        is_replica = group_resource == PODS and not request.subresource and get_controller_ref(obj) is not None
        workload = find_workload(cluster.store, obj) if is_replica else ("", "")
        subject = f"the pods of {workload[1]}" if is_replica else f"{request.resource_type.kind}/{request.name}"
        if request.subresource:
            subject = f"the {request.subresource} of {subject}"
        if name != UNKNOWN_WEBHOOK:
            cluster.experiment.note(f'admission webhook "{name}" was not called, and may change or reject', subject)
        sample = cluster.loaded.samples.get(workload)
        if sample is None or not is_mutating or request.old is not None:
            return None
        spec = repeat_injection(sample, obj["spec"], is_pinned=is_tied_to_node(obj))
        if spec == obj["spec"]:
            return None
        cluster.experiment.note("assuming that admission adds the same as to the running pods to", subject)
        return [{"op": "replace", "path": "/spec", "value": spec}]

    def _observe(self, event: Event) -> None:
        stored = event.stored
        if stored.group_resource[0] == "apps":
            self._wake_autoscalers(stored)
        if stored.group_resource != PODS:
            return
        pod = stored.get_object()
        is_started = pod["status"].get("phase") == "Running" and stored.uid not in self._cluster.loaded.frozen_pods
        if event.type == "DELETED":
            self._replace_if_managed(pod)
        elif stored.deleting:
            self._prolong_if_interrupted(stored)
        elif is_started and pod["spec"].get("readinessGates"):
            self._cluster.defer("gates", stored.key, partial(self._set_readiness_gates, stored.key))

    def _prolong_if_interrupted(self, stored: StoredObject) -> None:
        if stored.deleting and self._cluster.scope.is_overdue_task(stored.get_object()):
            self._cluster.defer("task", stored.key, partial(self._prolong_task, stored.key))

    def _wake_autoscalers(self, stored: StoredObject) -> None:
        """Have the idle autoscalers of a changed workload look at it. Real ones poll, but those at rest here do not."""
        cluster = self._cluster
        kind = cluster.registry.table.get_by_group_resource(stored.group_resource).kind
        for autoscaler in list_autoscalers(cluster.store, (stored.namespace, f"{kind}/{stored.name}")):
            if autoscaler.key not in cluster.loaded.active[AUTOSCALERS]:
                cluster.defer("autoscaler", autoscaler.key, partial(self._touch_autoscaler, autoscaler.key))

    def _replace_if_managed(self, pod: JsonObject) -> None:
        """Recreate a deleted pod if an absent controller would, or if Kestrel would look for a new node for it."""
        cluster = self._cluster
        owner = get_controller_ref(pod)
        if owner is None:
            is_preempted = pod["metadata"]["uid"] in cluster.experiment.log.preemptors
            is_displaced = is_preempted or pod["spec"].get("nodeName") in cluster.scope.failed_nodes
            if not (is_displaced and cluster.requeues_standalone_pods):
                return
        elif cluster.has_absent_controller(pod) and not is_tied_to_node(pod):
            cluster.experiment.note("assuming that deleted pods are replaced by", f"{owner['kind']}/{owner['name']}")
        else:
            return
        cluster.defer("replacement", get_pod_key(pod), partial(self._recreate, pod))

    async def _recreate(self, pod: JsonObject) -> None:
        key = get_pod_key(pod)
        failed_pods = self._cluster.experiment.failed_pods
        failed_pods[key] += 1  # Something may delete every replacement at once.
        if self._cluster.store.get(PODS, key) is None and failed_pods[key] <= MAX_FAILED_PODS:
            await self._cluster.create_unchecked(PODS, build_twin(pod))

    async def _set_readiness_gates(self, key: str) -> None:
        cluster = self._cluster
        if (stored := cluster.store.get(PODS, key)) is None:
            return
        pod = stored.copy()
        known = {condition["type"] for condition in get_conditions(pod)}
        gates = {gate["conditionType"] for gate in pod["spec"]["readinessGates"]} & cluster.loaded.working_gates - known
        for gate in sorted(gates):
            set_condition(pod["status"], {"type": gate, "status": "True"})
            cluster.experiment.note("assuming that a controller sets, as on the running pods, the readiness gate", gate)
        if gates:
            await cluster.put(PODS, key, pod)

    async def _prolong_task(self, key: str) -> None:
        """Let a deleted task end through SIGTERM. Its Job would otherwise count it as a success and not replace it."""
        if (stored := self._cluster.store.get(PODS, key)) is not None:
            pod = stored.copy()
            pod["metadata"]["annotations"] = {**get_annotations(pod), RUN_SECONDS: FOREVER}
            await self._cluster.put(PODS, key, pod)

    async def _touch_autoscaler(self, key: str) -> None:
        if (stored := self._cluster.store.get(AUTOSCALERS, key)) is not None:
            await self._cluster.put(AUTOSCALERS, key, stored.copy())


def build_twin(pod: JsonObject) -> JsonObject:
    """Return a pod as its controller would create it again: pending, and without a node."""
    kept = ("name", "namespace", "labels", "annotations", "ownerReferences")
    metadata = {name: value for name, value in pod["metadata"].items() if name in kept}
    return {"metadata": metadata, "spec": without_node(pod)["spec"], "status": {"phase": "Pending"}}


def list_autoscalers(store: Store, workload: Workload) -> list[StoredObject]:
    namespace, name = workload
    return [item for item in store.list(AUTOSCALERS, namespace) if get_scale_target(item.get_object()) == name]


def get_scale_target(autoscaler: JsonObject) -> str:
    """Return the kind and name of an autoscaler's workload, such as `Deployment/web`."""
    return f"{get_nested(autoscaler, 'spec.scaleTargetRef.kind')}/{get_nested(autoscaler, 'spec.scaleTargetRef.name')}"
