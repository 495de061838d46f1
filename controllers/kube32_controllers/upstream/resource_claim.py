"""Create ResourceClaims from the templates that pods name, and release claims that no pod uses any longer.

Follows `pkg/controller/resourceclaim` of Kubernetes 1.36.

Keys have the form `KIND/NAMESPACE/NAME`, where the kind is `pod` or `claim`.
"""

from collections.abc import Iterable, Iterator

from kube32_controllers.common.util.ownership import build_controller_reference
from kube32_controllers.upstream.claim_reservation import build_deallocation
from kube32_sim.apimachinery.meta import get_annotations, get_controller_of, get_name, has_controller
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.apis.resource.pod_claims import (
    FINALIZER,
    MAX_CONSUMERS,
    ClaimReference,
    build_consumer,
    get_allocation,
    get_consumers,
    is_reserved_for,
    list_claim_references,
)
from kube32_sim.client import PODS, RESOURCE_CLAIM_TEMPLATES, RESOURCE_CLAIMS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Create,
    Delete,
    Emit,
    Lister,
    ReconcileResult,
    Update,
    build_object_reference,
)

COMPONENT = "resource_claim"  # the source of upstream's Events
CONTROLLER = "resourceclaim-controller"
POD_CLAIM_NAME = "resource.kubernetes.io/pod-claim-name"
MAX_PREFIX_LENGTH = 57


class ResourceClaimController(Controller):
    """Manages ResourceClaims before and after the scheduler allocates them."""

    watches = (PODS, RESOURCE_CLAIMS, RESOURCE_CLAIM_TEMPLATES)

    def __init__(self) -> None:
        # A finalizer without an allocation is not enough to tell, because the scheduler adds the finalizer first.
        self._released: set[str] = set()  # keys of the deallocated claims that still have the finalizer

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        namespace = obj["metadata"]["namespace"]
        if resource == PODS:
            references = list_claim_references(obj)
            keys = [f"claim/{namespace}/{reference.claim}" for reference in references if reference.claim]
            return [f"pod/{namespace}/{get_name(obj)}", *keys] if references else []
        if resource == RESOURCE_CLAIM_TEMPLATES:
            pods = [pod for pod in _list_pods_with_claims(lister, namespace) if _awaits_template(pod, get_name(obj))]
            return [f"pod/{namespace}/{get_name(pod)}" for pod in pods]
        keys = [f"claim/{namespace}/{get_name(obj)}"]
        if (owner := get_controller_of(obj)) and owner["kind"] == "Pod":
            keys.append(f"pod/{namespace}/{owner['name']}")
        elif get_allocation(obj) is not None:  # Pods that bypassed the scheduler may be waiting for it.
            pods = [pod for pod in _list_pods_with_claims(lister, namespace) if _awaits_reservation(pod, obj)]
            keys += [f"pod/{namespace}/{get_name(pod)}" for pod in pods]
        return keys

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        kind, namespace, name = key.split("/")
        if kind == "pod":
            pod = lister.get(PODS, namespace, name)
            if pod is None or is_terminating(pod) or is_finished(pod):
                return ReconcileResult()
            return ReconcileResult((*_generate_claims(pod, lister), *_reserve_for_bound_pod(pod, lister)))
        claim = lister.get(RESOURCE_CLAIMS, namespace, name)
        if claim is None:
            self._released.discard(key)
            return ReconcileResult()
        action = self._release(key, claim, lister) or _delete_if_pod_is_done(claim, lister)
        return ReconcileResult((action,) if action else ())

    def _release(self, key: str, claim: JsonObject, lister: Lister) -> Action | None:
        """Return the next step of releasing a claim: removing consumers, then the allocation, then the finalizer."""
        metadata = claim["metadata"]
        namespace = metadata["namespace"]
        consumers = [consumer for consumer in get_consumers(claim) if _is_active(consumer, namespace, lister)]
        has_changed = len(consumers) < len(get_consumers(claim))
        # A claim without the finalizer was not allocated by the scheduler, and keeps its allocation.
        is_unused = not consumers and FINALIZER in metadata.get("finalizers", ())
        is_deleted = "deletionTimestamp" in metadata
        if is_unused and get_allocation(claim) is not None and (has_changed or is_deleted):
            self._released.add(key)
            return build_deallocation(claim, Cause(CONTROLLER, "Deallocated", "no pod uses the claim any longer"))
        if has_changed:
            updated = {**claim, "status": {**claim["status"], "reservedFor": consumers}}
            cause = Cause(CONTROLLER, "Unreserved", "a pod that used the claim is done")
            return Update(RESOURCE_CLAIMS, namespace, updated, "status", cause=cause)
        if is_unused and get_allocation(claim) is None and (key in self._released or is_deleted):
            finalizers = [name for name in metadata["finalizers"] if name != FINALIZER]
            cause = Cause(CONTROLLER, "Released", "the claim holds no devices")
            updated = {**claim, "metadata": {**metadata, "finalizers": finalizers}}
            return Update(RESOURCE_CLAIMS, namespace, updated, cause=cause)
        self._released.discard(key)
        return None


def _list_pods_with_claims(lister: Lister, namespace: str) -> list[JsonObject]:
    return [pod for pod in lister.list(PODS, namespace) if pod["spec"].get("resourceClaims")]


def _awaits_template(pod: JsonObject, template: str) -> bool:
    return any(reference.template == template for reference in list_claim_references(pod))


def _awaits_reservation(pod: JsonObject, claim: JsonObject) -> bool:
    uses_claim = any(reference.claim == get_name(claim) for reference in list_claim_references(pod))
    return uses_claim and "nodeName" in pod["spec"] and not is_reserved_for(claim, pod["metadata"]["uid"])


def _is_done(pod: JsonObject) -> bool:
    """Return whether a pod will never run again."""
    return is_finished(pod) or (is_terminating(pod) and not pod["spec"].get("nodeName"))


def _is_active(consumer: JsonObject, namespace: str, lister: Lister) -> bool:
    if consumer.get("apiGroup") or consumer["resource"] != "pods":
        return True  # Other consumers remove themselves.
    pod = lister.get(PODS, namespace, consumer["name"])
    return pod is not None and pod["metadata"]["uid"] == consumer["uid"] and not _is_done(pod)


def _delete_if_pod_is_done(claim: JsonObject, lister: Lister) -> Delete | None:
    """Delete a generated claim once its pod is done. If the pod is gone, the garbage collector does that."""
    metadata = claim["metadata"]
    owner = get_controller_of(claim)
    if owner is None or owner["kind"] != "Pod" or get_consumers(claim) or "deletionTimestamp" in metadata:
        return None
    pod = lister.get(PODS, metadata["namespace"], owner["name"])
    if pod is None or pod["metadata"]["uid"] != owner["uid"] or not _is_done(pod):
        return None
    cause = Cause(CONTROLLER, "PodDone", "the pod that the claim was created for is done", build_cause_ref("Pod", pod))
    return Delete(RESOURCE_CLAIMS, metadata["namespace"], metadata["name"], metadata["uid"], cause=cause)


def _generate_claims(pod: JsonObject, lister: Lister) -> Iterator[Action]:
    """Create a pod's missing claims. The next reconciliation finds their generated names and reports them."""
    namespace = pod["metadata"]["namespace"]
    uid = pod["metadata"]["uid"]
    owned = [claim for claim in lister.list_owned(RESOURCE_CLAIMS, uid) if has_controller(claim, uid)]
    unreported = {get_annotations(claim).get(POD_CLAIM_NAME): get_name(claim) for claim in owned}
    found = {}
    for reference in list_claim_references(pod):
        if not reference.template or reference.claim in map(get_name, owned):
            continue
        if reference.name in unreported:
            found[reference.name] = unreported[reference.name]
        else:
            yield _create_claim(pod, reference, lister)
    if found:
        statuses = [entry for entry in pod["status"].get("resourceClaimStatuses", ()) if entry["name"] not in found]
        statuses += [{"name": name, "resourceClaimName": claim} for name, claim in found.items()]
        updated = {**pod, "status": {**pod["status"], "resourceClaimStatuses": statuses}}
        cause = Cause(CONTROLLER, "ResourceClaimCreated", f"created the ResourceClaim {', '.join(found.values())}")
        yield Update(PODS, namespace, updated, "status", cause=cause)


def _create_claim(pod: JsonObject, reference: ClaimReference, lister: Lister) -> Action:
    namespace = pod["metadata"]["namespace"]
    template = lister.get(RESOURCE_CLAIM_TEMPLATES, namespace, reference.template)
    if template is None:
        missing = f'resourceclaimtemplate.resource.k8s.io "{reference.template}" not found'
        return _build_failure_event(pod, reference, f'resource claim template "{reference.template}": {missing}')
    template_metadata = template["spec"].get("metadata") or {}
    metadata = {
        "generateName": _build_name_prefix(get_name(pod), reference.name),
        "labels": template_metadata.get("labels") or {},
        "annotations": {**template_metadata.get("annotations", {}), POD_CLAIM_NAME: reference.name},
        "ownerReferences": [build_controller_reference("v1", "Pod", pod)],
    }
    message = f"the pod names the ResourceClaimTemplate {reference.template}"
    return Create(
        RESOURCE_CLAIMS,
        namespace,
        {"metadata": metadata, "spec": template["spec"]["spec"]},
        failure_event=_build_failure_event(pod, reference, "create ResourceClaim : {error}"),
        cause=Cause(CONTROLLER, "ResourceClaimCreated", message, build_cause_ref("Pod", pod)),
    )


def _build_name_prefix(pod_name: str, claim_name: str) -> str:
    """Join both names. If the result is too long, shorten them in proportion, as upstream does."""
    prefix = f"{pod_name}-{claim_name}-"
    if len(prefix) <= MAX_PREFIX_LENGTH:
        return prefix
    return "-".join(name[: len(name) * MAX_PREFIX_LENGTH // len(prefix)] for name in (pod_name, claim_name))


def _build_failure_event(pod: JsonObject, reference: ClaimReference, error: str) -> Emit:
    message = f"PodResourceClaim {reference.name}: {error}"
    return Emit(build_object_reference("v1", "Pod", pod), "Warning", "FailedResourceClaimCreation", message, COMPONENT)


def _reserve_for_bound_pod(pod: JsonObject, lister: Lister) -> Iterator[Action]:
    """Reserve allocated claims for a pod that bypassed the scheduler."""
    if not pod["spec"].get("nodeName"):
        return
    namespace = pod["metadata"]["namespace"]
    uid = pod["metadata"]["uid"]
    for name, template in {reference.claim: reference.template for reference in list_claim_references(pod)}.items():
        claim = lister.get(RESOURCE_CLAIMS, namespace, name)
        if claim is None or get_allocation(claim) is None or (template and not has_controller(claim, uid)):
            continue
        if not is_reserved_for(claim, uid) and len(get_consumers(claim)) < MAX_CONSUMERS:
            status = {**claim["status"], "reservedFor": [*get_consumers(claim), build_consumer(pod)]}
            cause = Cause(CONTROLLER, "Reserved", "a bound pod uses the claim", build_cause_ref("Pod", pod))
            yield Update(RESOURCE_CLAIMS, namespace, {**claim, "status": status}, "status", cause=cause)
