"""Do what the real cluster's webhooks, operators and programs would, and note each assumption for the user."""

from copy import deepcopy
from functools import partial

from kube32_controllers.kube32.eviction import compute_eviction_time

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import AUTOSCALERS, EVENTS, LEASES, NODES, PODS, SERVICES
from kube32_sim.apimachinery.meta import (
    get_annotations,
    get_conditions,
    get_controller_of,
    get_name,
    get_namespaced_name,
    get_nested,
    set_condition,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.sim.annotations import FOREVER, RUN_SECONDS
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.apiserver.admission.webhook.configuration import Webhook
from kube32_sim.apiserver.admission.webhook.review import build_webhook_failure_error
from kube32_sim.client import PODS as POD_RESOURCE
from kube32_sim.features.preview.cluster_copy.change_log import find_workload, without_node
from kube32_sim.features.preview.cluster_copy.injection import UNKNOWN_WEBHOOK, repeat_injection
from kube32_sim.features.preview.cluster_copy.node_failures import MAX_TOLERATION
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import MAX_FAILED_PODS, ClusterCopy
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

_WEBHOOK_KINDS = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")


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
            self._remove_if_lost(stored)

    def _answer_webhook(
        self, webhook: Webhook, request: AdmissionRequest, is_mutating: bool
    ) -> list[JsonObject] | None:
        """Note that a webhook was not called, and return the JSON Patch that it presumably would have.

        Raises ApiError if the call would fail because no pod of the webhook is ready.
        """
        cluster = self._cluster
        group_resource = request.resource_type.group_resource
        if request.subresource == "status" or group_resource in (EVENTS, LEASES):
            return None
        obj = request.obj or request.old or {}
        is_replica = group_resource == PODS and not request.subresource and get_controller_of(obj) is not None
        workload = find_workload(cluster.store, obj) if is_replica else None
        subject = f"the pods of {workload.display_name}" if workload else f"{request.resource_type.kind}/{request.name}"
        if request.subresource:
            subject = f"the {request.subresource} of {subject}"
        if not webhook.fail_open and "service" in webhook.client_config:
            self._check_reachable(webhook, subject)
        if webhook.name != UNKNOWN_WEBHOOK:
            # Most webhooks admit most requests, but one that matches evictions exists in order to delay them.
            kind = Kind.EVICTION_WEBHOOK if request.subresource == "eviction" else Kind.WEBHOOK_NOT_CALLED
            cluster.warnings.add(kind, f'"{webhook.name}"', request=subject)
        sample = cluster.loaded.samples.get(workload) if workload else None
        if group_resource != PODS or request.subresource or not is_mutating or request.old is not None:
            return None
        if sample is None:
            if webhook.name != UNKNOWN_WEBHOOK:
                cluster.unknown_injections.add(find_workload(cluster.store, obj))
            return None
        spec = repeat_injection(sample, obj["spec"], is_pinned=is_tied_to_node(obj))
        if spec == obj["spec"]:
            return None
        cluster.warnings.add(Kind.INJECTION_REPEATED, subject)
        return [{"op": "replace", "path": "/spec", "value": spec}]

    def _check_reachable(self, webhook: Webhook, subject: str) -> None:
        """Raise the API server's error if a webhook's Service has no ready pod, or warn if that is only likely."""
        cluster = self._cluster
        state = cluster.state
        reference = webhook.client_config["service"]
        namespace = reference["namespace"]
        name = reference["name"]
        key = f"{namespace}/{name}"
        backend = cluster.backends.find_service(key)
        if backend is not None and not cluster.backends.is_available(backend):
            problem = "has no ready pod"
            reason = f'no endpoints available for service "{name}"'
            is_known = cluster.backends.was_ever_available(backend) or self._is_known_to_be_down(webhook, namespace)
        elif cluster.store.get(SERVICES, key) is None and state.has_listed("Service", namespace):
            problem = "does not exist"
            reason = f'service "{name}" not found'
            is_known = (state.is_live or state.is_complete) and self._is_known_to_be_down(webhook, namespace)
        else:
            return
        cluster.warnings.add(
            Kind.WEBHOOK_DOWN,
            subject,
            service=key,
            state=problem,
            webhook=webhook.name,
            certainty="would" if is_known else "may",
        )
        if is_known:
            raise build_webhook_failure_error(webhook.name, reason)

    def _is_known_to_be_down(self, webhook: Webhook, namespace: str) -> bool:
        """Return whether a webhook that has had no ready pod in the copy has none in the real cluster either.

        A simulator may route the calls to a local program. An export may lack the pods of the webhook's namespace. And
        if the manifests install the webhook, the real order of its start and of the other requests is unknown.
        """
        state = self._cluster.state
        configurations = (obj for kind in _WEBHOOK_KINDS for obj in state.objects.get(kind, ()))
        if state.server_profile or all(get_name(obj) != webhook.key[0] for obj in configurations):
            return False
        return (
            state.is_live or state.is_complete or any(pod["metadata"]["namespace"] == namespace for pod in state.pods)
        )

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
            self._remove_if_lost(stored)
        elif is_started and pod["spec"].get("readinessGates"):
            self._cluster.defer("gates", stored.key, partial(self._set_readiness_gates, stored.key))

    def _prolong_if_interrupted(self, stored: StoredObject) -> None:
        if stored.deleting and self._cluster.scope.is_overdue_task(stored.get_object()):
            self._cluster.defer("task", stored.key, partial(self._prolong_task, stored.key))

    def _remove_if_lost(self, stored: StoredObject) -> None:
        """Remove a terminating pod from a board that was already down, as kube32 does once its toleration has ended.

        The copy's node lifecycle controller looks only at the nodes that a question fails.
        """
        cluster = self._cluster
        name = stored.get_field_value("spec.nodeName")
        if not (stored.deleting and cluster.traits.unbinds_lost_pods and name in cluster.loaded.down_nodes):
            return
        node = cluster.store.get(NODES, name)
        is_lost = node is not None and not is_node_ready(node.get_object())
        delay = compute_eviction_time(stored.get_object(), 0, keeps_tied_pods=cluster.traits.keeps_tied_pods)
        if is_lost and delay <= MAX_TOLERATION:
            cluster.warnings.add(Kind.LOST_POD_DELAY, stored.key)
            cluster.defer("removal", stored.key, partial(self._remove, stored.uid))

    async def _remove(self, uid: str) -> None:
        if (stored := self._cluster.store.get_by_uid(uid)) is not None:
            await self._cluster.store.delete(PODS, stored.key, lambda current: None)

    def _wake_autoscalers(self, stored: StoredObject) -> None:
        """Have the idle autoscalers of a changed workload look at it. Real ones poll, but those at rest here do not."""
        cluster = self._cluster
        kind = cluster.registry.table.get_by_group_resource(stored.group_resource).kind
        for autoscaler in list_autoscalers(cluster.store, Workload(stored.namespace, f"{kind}/{stored.name}")):
            if autoscaler.key not in cluster.loaded.active[AUTOSCALERS]:
                cluster.defer("autoscaler", autoscaler.key, partial(self._touch_autoscaler, autoscaler.key))

    def _replace_if_managed(self, pod: JsonObject) -> None:
        """Recreate a deleted pod if an absent controller would."""
        cluster = self._cluster
        owner = get_controller_of(pod)
        if owner is not None and cluster.has_absent_controller(pod) and not is_tied_to_node(pod):
            cluster.warnings.add(Kind.OPERATOR_REPLACES_PODS, f"{owner['kind']}/{owner['name']}")
            cluster.defer("replacement", get_namespaced_name(pod), partial(self._recreate, pod))

    async def _recreate(self, pod: JsonObject) -> None:
        key = get_namespaced_name(pod)
        cluster = self._cluster
        failed_pods = cluster.experiment.failed_pods
        # Count the replacements of this pod, and stop at MAX_FAILED_PODS. Otherwise, a taint that evicts every
        # replacement would cause an endless loop.
        failed_pods[key] += 1
        if cluster.store.get(PODS, key) is not None or failed_pods[key] > MAX_FAILED_PODS:
            return
        if cluster.traits.has_upstream_workloads:
            try:
                await cluster.client.create(POD_RESOURCE, pod["metadata"]["namespace"], deepcopy(build_twin(pod)))
                return
            except ApiError as error:
                # The real operator would send its own version of the pod and retry, so this error is only a hint. Warn
                # about it, and assume that the pod is created anyway.
                if error.reason != "Invalid":
                    cluster.warnings.add(Kind.REPLACEMENT_MAY_FAIL, key, problem=error.message)
        await cluster.create_unchecked(PODS, build_twin(pod))

    async def _set_readiness_gates(self, key: str) -> None:
        cluster = self._cluster
        if (stored := cluster.store.get(PODS, key)) is None:
            return
        pod = stored.copy()
        known = {condition["type"] for condition in get_conditions(pod)}
        gates = {gate["conditionType"] for gate in pod["spec"]["readinessGates"]} & cluster.loaded.working_gates - known
        for gate in sorted(gates):
            set_condition(pod["status"], {"type": gate, "status": "True"})
            cluster.warnings.add(Kind.READINESS_GATE_ASSUMED, gate)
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
    autoscalers = store.list(AUTOSCALERS, workload.namespace)
    return [item for item in autoscalers if get_scale_target(item.get_object()) == workload.display_name]


def get_scale_target(autoscaler: JsonObject) -> str:
    """Return the kind and name of an autoscaler's workload, such as `Deployment/web`."""
    return f"{get_nested(autoscaler, 'spec.scaleTargetRef.kind')}/{get_nested(autoscaler, 'spec.scaleTargetRef.name')}"
