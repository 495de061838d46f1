"""Delete old CertificateSigningRequests. Upstream checks once an hour, so it deletes them up to an hour later.

Follows `pkg/controller/certificates/cleaner` of Kubernetes 1.36.
"""

from kube32_controllers.upstream.certificates.requests import COMPONENT, KIND, is_issued
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.client import SIGNING_REQUESTS
from kube32_sim.client.runtime.controller import Controller, Delete, Lister, ReconcileResult

FINISHED_TTL = 3600.0  # seconds
PENDING_TTL = 24 * 3600.0


def _find_deadline(csr: JsonObject) -> tuple[float, str]:
    """Return when to delete a request, and a description of its state at that time."""
    created = csr["metadata"]["creationTimestamp"]
    if ended := find_condition(csr, "Denied") or find_condition(csr, "Failed"):
        return parse_time(ended.get("lastUpdateTime") or created) + FINISHED_TTL, f"{ended['type']} for an hour"
    approved = find_condition(csr, "Approved")
    since = parse_time(approved.get("lastUpdateTime") or created)
    if approved and is_issued(csr):
        return since + FINISHED_TTL, "Approved for an hour"
    return since + PENDING_TTL, "waiting for a certificate for a day"


class CleanerController(Controller):
    """Deletes a request an hour after it was issued, denied or failed, and otherwise after a day."""

    watches = (SIGNING_REQUESTS,)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        csr = lister.get(SIGNING_REQUESTS, "", key)
        if csr is None or "deletionTimestamp" in csr["metadata"]:
            return ReconcileResult()
        deadline, state = _find_deadline(csr)
        if now < deadline:
            return ReconcileResult(requeue_at=deadline)
        cause = Cause(COMPONENT, "Expired", f"the request has been {state}", build_cause_ref(KIND, csr))
        return ReconcileResult((Delete(SIGNING_REQUESTS, "", key, csr["metadata"]["uid"], cause=cause),))
