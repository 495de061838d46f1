"""Bind pods to nodes through the `pods/binding` subresource and the legacy `bindings` resource."""

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import set_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.pod_topology import select_topology_labels
from kube32_sim.apiserver.admission.request import CREATE, UPDATE
from kube32_sim.apiserver.registry.identity import build_precondition_error, ensure_namespace_matches
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry

SCHEDULER_USER = "system:kube-scheduler"  # only this user's bindings are rechecked for fit
SUCCESS: JsonObject = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}


async def create_binding(registry: Registry, request: WriteRequest, binding: JsonObject) -> JsonObject:
    """Handle a POST to `bindings`, where the Binding's name identifies the pod."""
    metadata = binding.setdefault("metadata", {})
    ensure_namespace_matches(request, metadata)
    request = request._replace(name=metadata.get("name", ""))
    binding = await registry.admit(request, CREATE, binding, request.resource_type)
    resource_type = registry.table.get_by_group_resource(PODS)
    return await bind(registry, request._replace(resource_type=resource_type, subresource="binding"), binding)


async def bind(registry: Registry, request: WriteRequest, binding: JsonObject) -> JsonObject:
    """Assign a pod to the Binding's target node and return a success Status.

    Raise an ApiError with status 400 or 422 for an invalid Binding, 404 for a missing pod, or 409 if the pod cannot be
    bound, for example because it already has a node.
    """
    metadata = binding.get("metadata") or {}
    if metadata.get("name", "") != request.name:
        raise errors.bad_request("name in URL does not match name in Binding object")
    node = _validate_target(request, binding.get("target") or {})
    if not request.name:
        raise errors.bad_request("Name parameter required.")
    stored_node = registry.store.get(NODES, node)
    copies_labels = "PodTopologyLabels" in registry.admission_config.plugins
    labels = select_topology_labels(stored_node.labels) if stored_node and copies_labels else {}

    def assign_node(pod: JsonObject) -> JsonObject:
        _check_preconditions(request, pod["metadata"], metadata)
        _check_bindable(request, pod)
        if registry.store.is_optimistic and request.user.name == SCHEDULER_USER:
            _check_fit(registry, request, pod, node)
        pod["spec"]["nodeName"] = node
        if metadata.get("annotations"):
            plan = registry.planner.get_plan(request.resource_type, UPDATE, request.subresource)
            plan.plugins.validate(binding, pod, registry.build_write_context(request))
            pod["metadata"]["annotations"] = (pod["metadata"].get("annotations") or {}) | metadata["annotations"]
        if added := labels | (metadata.get("labels") or {}):
            pod["metadata"]["labels"] = added | (pod["metadata"].get("labels") or {})
        status = pod.setdefault("status", {})
        status.pop("nominatedNodeName", None)
        times = {"lastProbeTime": None, "lastTransitionTime": registry.clock.now_rfc3339()}
        set_condition(status, {"type": "PodScheduled", "status": "True", **times})
        return pod

    await registry.update_without_strategy(request, assign_node, guarded=True)
    return dict(SUCCESS)


def _validate_target(request: WriteRequest, target: JsonObject) -> str:
    """Validate a Binding's target and return the node name.

    An invalid target raises a 422 ApiError. Upstream returns the same message with status 500.
    """
    kind = target.get("kind", "")
    node = str(target.get("name", ""))
    field_errors = [errors.not_supported("target.kind", kind, ["Node", "<empty>"])] if kind not in ("", "Node") else []
    if not node:
        field_errors.append(errors.required("target.name"))
    if field_errors:
        raise errors.invalid("", "Binding", request.name, field_errors)
    return node


def _check_fit(registry: Registry, request: WriteRequest, pod: JsonObject, node: str) -> None:
    """Raise a 409 ApiError if the pod no longer fits on the node, so that the scheduler retries.

    Another server may have bound pods to the node since the scheduler selected it.
    """
    if registry.pod_binding is None:
        return
    reason = registry.pod_binding.binder.check_fit(pod, node)
    if reason:
        raise errors.conflict(
            "", "pods/binding", request.name, f'pod {request.name} does not fit on node "{node}": {reason}'
        )


def _check_preconditions(request: WriteRequest, actual: JsonObject, expected: JsonObject) -> None:
    """Check the Binding's optional uid and resourceVersion against the pod."""
    for label, key in (("UID", "uid"), ("ResourceVersion", "resourceVersion")):
        if expected.get(key) and expected[key] != actual.get(key):
            raise build_precondition_error(request, label, expected[key], actual.get(key, ""))


def _check_bindable(request: WriteRequest, pod: JsonObject) -> None:
    reason = ""
    if "deletionTimestamp" in pod["metadata"]:
        reason = f"pod {request.name} is being deleted, cannot be assigned to a host"
    elif pod["spec"].get("nodeName"):
        reason = f'pod {request.name} is already assigned to node "{pod["spec"]["nodeName"]}"'
    elif pod["spec"].get("schedulingGates") and not request.resource_type.lenient:
        reason = f"pod {request.name} has non-empty .spec.schedulingGates"
    if reason:
        raise errors.conflict("", "pods/binding", request.name, reason)
