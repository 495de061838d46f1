"""The admission plugins for CertificateSigningRequests. The messages are upstream's."""

from kube32_sim.apimachinery.authorization import MASTERS_GROUP, AuthorizationAttributes
from kube32_sim.apimachinery.meta import get_conditions, get_nested
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.certificates import CLIENT_SIGNER, GROUP, list_organizations, parse_request
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error


def check_subject(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """CertificateSubjectRestriction: reject a request for a client certificate that would bypass authorization."""
    spec = obj["spec"]
    if spec["signerName"] == CLIENT_SIGNER and MASTERS_GROUP in list_organizations(parse_request(spec["request"])):
        reason = f"use of {CLIENT_SIGNER} signer with {MASTERS_GROUP} group is not allowed"
        raise build_forbidden_error(context, obj, reason)


def check_approval(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """CertificateApproval: require permission to `approve` for the request's signer."""
    _require_signer_permission("approve", obj, context)


def check_signing(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """CertificateSigning: require permission to `sign` for a change to the certificate or the conditions."""
    assert old is not None
    has_new_certificate = get_nested(obj, "status.certificate") != get_nested(old, "status.certificate")
    if has_new_certificate or get_conditions(obj) != get_conditions(old):
        _require_signer_permission("sign", obj, context)


def _require_signer_permission(verb: str, obj: JsonObject, context: WriteContext) -> None:
    signer = obj["spec"]["signerName"]
    domain = signer.partition("/")[0]
    for name in (signer, f"{domain}/*"):
        attributes = AuthorizationAttributes(verb=verb, group=GROUP, version="*", resource="signers", name=name)
        if context.authorizer.decide(context.user, attributes).allowed:
            return
    raise build_forbidden_error(context, obj, f'user not permitted to {verb} requests with signerName "{signer}"')
