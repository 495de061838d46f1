"""Approve requests for kubelets' client certificates if the requester is authorized to have one.

Follows `pkg/controller/certificates/approver` of Kubernetes 1.36.
"""

from collections.abc import Iterable

from kube32_controllers.upstream.certificates.requests import (
    COMPONENT,
    KIND,
    check_kubelet_client,
    get_common_name,
    is_issued,
    read_request,
    with_request_condition,
)
from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer
from kube32_sim.apimachinery.meta import find_condition, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.certificates import GROUP, KUBELET_CLIENT_SIGNER
from kube32_sim.client import CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, SIGNING_REQUESTS, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, ReconcileResult, Update

_MESSAGES = {
    "selfnodeclient": "Auto approving self kubelet client certificate after SubjectAccessReview.",
    "nodeclient": "Auto approving kubelet client certificate after SubjectAccessReview.",
}


def _awaits_approval(csr: JsonObject) -> bool:
    is_decided = is_issued(csr) or find_condition(csr, "Approved") or find_condition(csr, "Denied")
    return csr["spec"]["signerName"] == KUBELET_CLIENT_SIGNER and not is_decided


class ApprovingController(Controller):
    """Approves kubelet client requests. Upstream retries an unauthorized one; this controller watches RBAC instead."""

    watches = (SIGNING_REQUESTS, CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS)

    def __init__(self, authorizer: Authorizer) -> None:
        self._authorizer = authorizer

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        requests = [obj] if resource == SIGNING_REQUESTS else lister.list(SIGNING_REQUESTS)
        return [get_name(csr) for csr in requests if _awaits_approval(csr)]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        csr = lister.get(SIGNING_REQUESTS, "", key)
        if csr is None or not _awaits_approval(csr):
            return ReconcileResult()
        subresource = self._find_permission(csr)
        if subresource is None:
            return ReconcileResult()
        approved = with_request_condition(csr, "Approved", "AutoApproved", _MESSAGES[subresource])
        message = f"the requester may create certificatesigningrequests/{subresource}"
        cause = Cause(COMPONENT, "AutoApproved", message, build_cause_ref(KIND, csr))
        return ReconcileResult((Update(SIGNING_REQUESTS, "", approved, subresource="approval", cause=cause),))

    def _find_permission(self, csr: JsonObject) -> str | None:
        """Return the subresource through which RBAC entitles the requester to the certificate, if any."""
        spec = csr["spec"]
        request = read_request(csr)
        if request is None or check_kubelet_client(request, spec["usages"]):
            return None
        user = User(spec.get("username", ""), spec.get("uid", ""), tuple(spec.get("groups", ())), spec.get("extra", {}))
        is_renewal = user.name == get_common_name(request)
        for subresource in ("selfnodeclient", "nodeclient") if is_renewal else ("nodeclient",):
            attributes = AuthorizationAttributes(
                verb="create", group=GROUP, version="*", resource=SIGNING_REQUESTS.plural, subresource=subresource
            )
            if self._authorizer.decide(user, attributes).allowed:
                return subresource
        return None
