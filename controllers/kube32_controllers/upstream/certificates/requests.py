"""What the certificate controllers share: reading a request's state, and the rules of the built-in signers."""

import logging
from collections.abc import Callable, Mapping, Sequence

from cryptography import x509
from cryptography.x509 import CertificateSigningRequest

from kube32_sim.apimachinery.meta import get_conditions, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.certificates import (
    CLIENT_SIGNER,
    KUBELET_CLIENT_SIGNER,
    KUBELET_SERVING_SIGNER,
    list_organizations,
    parse_request,
)

log = logging.getLogger(__name__)

KIND = "CertificateSigningRequest"
COMPONENT = "certificate-controller"
_KEY_USAGES = ("digital signature", "key encipherment")


def is_issued(csr: JsonObject) -> bool:
    return bool((csr.get("status") or {}).get("certificate"))


def read_request(csr: JsonObject) -> CertificateSigningRequest | None:
    """Return the parsed `spec.request`, or log a warning and return None if it cannot be parsed.

    Only an object from a file can have such a request. It is not refused when it is loaded, because a real server may
    have accepted a request that our library cannot read.
    """
    try:
        return parse_request(csr["spec"]["request"])
    except ValueError as error:
        log.warning("%s %s is ignored: spec.request: %s", KIND, get_name(csr), error)
        return None


def with_request_condition(csr: JsonObject, kind: str, reason: str, message: str) -> JsonObject:
    """Return a copy of a request with another true condition. The API server adds the timestamps."""
    condition = {"type": kind, "status": "True", "reason": reason, "message": message}
    return {**csr, "status": {**csr.get("status", {}), "conditions": [*get_conditions(csr), condition]}}


def get_common_name(request: CertificateSigningRequest) -> str:
    names = [str(attribute.value) for attribute in request.subject if attribute.rfc4514_attribute_name == "CN"]
    return names[-1] if names else ""


def _list_alt_name_types(request: CertificateSigningRequest) -> set[str]:
    """Return the types of a request's subject alternative names, as upstream's messages spell them."""
    labels: dict[type, str] = {
        x509.DNSName: "DNS",
        x509.RFC822Name: "email",
        x509.IPAddress: "IP",
        x509.UniformResourceIdentifier: "URI",
    }
    return {
        labels.get(type(name), "")
        for extension in request.extensions
        if isinstance(extension.value, x509.SubjectAlternativeName)
        for name in extension.value
    }


def _check_client(request: CertificateSigningRequest, usages: Sequence[str]) -> str:
    for usage in usages:
        if usage not in (*_KEY_USAGES, "client auth"):
            return f"invalid usage for client certificate: {usage}"
    return "" if "client auth" in usages else "missing required usage for client certificate: client auth"


def check_kubelet_client(request: CertificateSigningRequest, usages: Sequence[str]) -> str:
    return (
        _check_node_organization(request)
        or _forbid_alt_names(request, "DNS", "email", "IP", "URI")
        or _check_node_name(request)
        or _check_node_usages(usages, "client auth")
    )


def _check_kubelet_serving(request: CertificateSigningRequest, usages: Sequence[str]) -> str:
    has_address = not _list_alt_name_types(request).isdisjoint(("DNS", "IP"))
    return (
        _check_node_organization(request)
        or ("" if has_address else "DNS or IP subjectAltName is required")
        or _forbid_alt_names(request, "email", "URI")
        or _check_node_usages(usages, "server auth")
        or _check_node_name(request)
    )


def _check_node_organization(request: CertificateSigningRequest) -> str:
    return "" if list_organizations(request) == ["system:nodes"] else "subject organization is not system:nodes"


def _check_node_name(request: CertificateSigningRequest) -> str:
    is_node = get_common_name(request).startswith("system:node:")
    return "" if is_node else "subject common name does not begin with system:node:"


def _forbid_alt_names(request: CertificateSigningRequest, *types: str) -> str:
    present = _list_alt_name_types(request)
    return next((f"{kind} subjectAltNames are not allowed" for kind in types if kind in present), "")


def _check_node_usages(usages: Sequence[str], purpose: str) -> str:
    expected = {*_KEY_USAGES, purpose}
    if {*usages, "key encipherment"} == expected:  # Only RSA keys need key encipherment.
        return ""
    return f"usages did not match [{' '.join(sorted(expected))}]"


SIGNER_RULES: Mapping[str, Callable[[CertificateSigningRequest, Sequence[str]], str]] = {
    CLIENT_SIGNER: _check_client,
    KUBELET_CLIENT_SIGNER: check_kubelet_client,
    KUBELET_SERVING_SIGNER: _check_kubelet_serving,
}
"""For each built-in signer, a function that returns why it refuses a request with these usages, or ""."""
