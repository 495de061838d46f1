"""Validation and write strategy for CertificateSigningRequest (certificates.k8s.io)."""

import base64
import re
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    format_go_value,
    invalid_value,
    not_supported,
    required,
    too_long,
)
from kube32_sim.apimachinery.meta import get_conditions
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.conditions import STATUSES
from kube32_sim.apimachinery.validation.names import validate_path_segment
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.validation import validate_enum

if TYPE_CHECKING:
    from cryptography.x509 import CertificateSigningRequest

GROUP = "certificates.k8s.io"
CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING_SIGNER = "kubernetes.io/kubelet-serving"
_LEGACY_SIGNER = "kubernetes.io/legacy-unknown"
_USAGES = (
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
)
_MIN_EXPIRATION_SECONDS = 600
_DECISIONS = ("Approved", "Denied")
_FINAL_CONDITIONS = (*_DECISIONS, "Failed")
_MAX_DOMAIN_LENGTH = 253
_MAX_SIGNER_LENGTH = 571
_PEM_BLOCK = re.compile(
    r"^-----BEGIN (?P<type>[^-\n]+)-----[ \t\r]*\n(?P<headers>(?>(?:[^-:\n][^:\n]*:.*\n)*))"
    r"(?P<content>[A-Za-z0-9+/=\s]*+)-----END (?P=type)-----",
    re.MULTILINE,
)


def parse_request(encoded: str) -> CertificateSigningRequest:
    """Parse and verify the base64 `spec.request` of a CertificateSigningRequest. Raise ValueError if it is invalid."""
    if not any(block["type"] == "CERTIFICATE REQUEST" for block in _find_pem_blocks(encoded)):
        raise ValueError("PEM block type must be CERTIFICATE REQUEST")
    from cryptography import exceptions, x509

    try:
        request = x509.load_pem_x509_csr(base64.b64decode(encoded))
        # The library decodes these parts on first use, which must not fail later in a controller.
        _ = request.subject, request.extensions, request.public_key()
        is_signed = request.is_signature_valid
    except (
        TypeError,
        ValueError,
        exceptions.UnsupportedAlgorithm,
        x509.DuplicateExtension,
        x509.InvalidVersion,
        x509.UnsupportedGeneralNameType,
    ):
        raise ValueError("x509: malformed certificate request") from None
    if not is_signed:
        raise ValueError("x509: the signature of the certificate request is invalid")
    return request


def list_organizations(request: CertificateSigningRequest) -> list[str]:
    """Return the organizations of a request's subject, which become the groups of a client certificate's user."""
    return [str(attribute.value) for attribute in request.subject if attribute.rfc4514_attribute_name == "O"]


def validate_signing_request(csr: JsonObject) -> list[FieldError]:
    spec = csr["spec"]
    errors: list[FieldError] = []
    request = spec.get("request") or ""
    try:
        parse_request(request)
    except ValueError as error:
        errors.append(invalid_value("spec.request", request or None, str(error)))
    usages = spec.get("usages") or []
    if not usages:
        errors.append(required("spec.usages"))
    errors += [
        not_supported(f"spec.usages[{index}]", usage, _USAGES)
        for index, usage in enumerate(usages)
        if usage not in _USAGES
    ]
    errors += [
        duplicate(f"spec.usages[{index}]", usage) for index, usage in enumerate(usages) if usage in usages[:index]
    ]
    errors += _validate_signer(spec.get("signerName", ""), "spec.signerName")
    seconds = spec.get("expirationSeconds")
    if seconds is not None and seconds < _MIN_EXPIRATION_SECONDS:
        reason = "may not specify a duration less than 600 seconds (10 minutes)"
        errors.append(invalid_value("spec.expirationSeconds", seconds, reason))
    status = csr.get("status") or {}
    errors += _validate_request_conditions(status.get("conditions") or [], "status.conditions")
    return errors


def _find_pem_blocks(encoded: str) -> list[re.Match[str]]:
    """Return the PEM blocks in base64 data. Like Go, skip any other text, including blocks that are not base64."""
    return list(_PEM_BLOCK.finditer(base64.b64decode(encoded).decode("latin-1")))


def _find_certificate_error(encoded: str) -> str | None:
    """Return the reason why base64 data is not a list of PEM certificates, or None if it is one."""
    from cryptography import x509

    blocks = _find_pem_blocks(encoded)
    for block in blocks:
        if block["type"] != "CERTIFICATE":
            return f"only CERTIFICATE PEM blocks are allowed, found {format_go_value(block['type'])}"
        if block["headers"]:
            return "no PEM block headers are permitted"
        try:
            x509.load_der_x509_certificate(base64.b64decode(block["content"]))
        except ValueError, x509.InvalidVersion:
            return "x509: malformed certificate"
    return None if blocks else "must contain at least one CERTIFICATE PEM block"


def _validate_request_conditions(conditions: list[JsonObject], path: str) -> list[FieldError]:
    """Validate the conditions of a CertificateSigningRequest.

    Types must be unique, and Approved and Denied are mutually exclusive. Approved, Denied and Failed must have the
    status True.
    """
    errors: list[FieldError] = []
    seen: list[str] = []
    for index, condition in enumerate(conditions):
        item_path = f"{path}[{index}]"
        kind = condition.get("type", "")
        status = condition.get("status", "")
        if not kind:
            errors.append(required(f"{item_path}.type"))
        allowed = ("True",) if kind in _FINAL_CONDITIONS else STATUSES
        errors += validate_enum(status, allowed, f"{item_path}.status")
        if kind in _DECISIONS and any(other in _DECISIONS and other != kind for other in seen):
            reason = "Approved and Denied conditions are mutually exclusive"
            errors.append(invalid_value(path, kind, reason))
        if kind in seen:
            errors.append(duplicate(f"{item_path}.type", kind))
        seen.append(kind)
    return errors


def validate_signing_request_update(new: JsonObject, old: JsonObject, subresource: str) -> list[FieldError]:
    """Validate changes to the conditions and certificate of a CertificateSigningRequest.

    Approved, Denied and Failed conditions cannot be removed. Only `/approval` can add Approved and Denied.
    The certificate can be set only once, through `/status`.
    """
    path = "status.conditions"
    errors = []
    status = new.get("status") or {}
    old_status = old.get("status") or {}
    certificate = status.get("certificate")
    is_certificate_changed = certificate != old_status.get("certificate")
    if certificate and is_certificate_changed and (reason := _find_certificate_error(certificate)):
        errors.append(invalid_value("status.certificate", "<certificate data>", reason))
    for kind in _FINAL_CONDITIONS:
        if len(_select_conditions_of_type(status, kind)) < len(_select_conditions_of_type(old_status, kind)):
            errors.append(forbidden_field(path, f"updates may not remove a condition of type {format_go_value(kind)}"))
    for kind in _DECISIONS if subresource != "approval" else ():
        current = _select_conditions_of_type(status, kind)
        previous = _select_conditions_of_type(old_status, kind)
        if len(current) > len(previous):
            errors.append(forbidden_field(path, f"updates may not add a condition of type {format_go_value(kind)}"))
    if is_certificate_changed:
        if subresource != "status":
            errors.append(forbidden_field("status.certificate", "updates may not set certificate content"))
        elif old_status.get("certificate"):
            errors.append(forbidden_field("status.certificate", "updates may not modify existing certificate content"))
    return errors


def _select_conditions_of_type(status: JsonObject, kind: str) -> list[JsonObject]:
    return [condition for condition in status.get("conditions") or () if condition.get("type") == kind]


def _validate_signer(name: str, path: str) -> list[FieldError]:
    if not name:
        return [required(path)]
    if name == _LEGACY_SIGNER:
        return [invalid_value(path, name, "the legacy signerName is not allowed via this API version")]
    parts = name.split("/")
    if len(parts) != 2:
        reason = "must be a fully qualified domain and path of the form 'example.com/signer-name'"
        return [invalid_value(path, name, reason)]
    domain, rest = parts
    errors = [too_long(path, _MAX_DOMAIN_LENGTH)] if len(domain) > _MAX_DOMAIN_LENGTH else []
    errors += _validate_dns_labels(domain, names.validate_dns1123_label, path)
    if "." not in domain:
        errors.append(invalid_value(path, domain, "should be a domain with at least two segments separated by dots"))
    errors += _validate_dns_labels(rest, names.validate_dns1123_subdomain, path)
    return [*errors, too_long(path, _MAX_SIGNER_LENGTH)] if len(name) > _MAX_SIGNER_LENGTH else errors


def _validate_dns_labels(text: str, validate: Any, path: str) -> list[FieldError]:
    """Return the errors of the first invalid dot-separated label."""
    for label in text.split("."):
        if reasons := validate(label):
            return [
                invalid_value(path, text, f"validating label {format_go_value(label)}: {reason}") for reason in reasons
            ]
    return []


class CertificateSigningRequestStrategy(SpecStrategy):
    """Strategy for CSRs. The server records the requesting user, and the spec is immutable."""

    validate_name = staticmethod(validate_path_segment)

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        spec = obj["spec"]
        for name in ("username", "groups", "uid", "extra"):
            spec.pop(name, None)
        spec.update(context.user.to_user_info())

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        conditions = (obj.get("status") or {}).get("conditions") or []
        super().prepare_update(obj, old, context)
        obj["spec"] = old["spec"]
        if context.subresource == "approval":
            timestamped = _populate_timestamps(conditions, get_conditions(old), context.now)
            status = {**(old.get("status") or {}), "conditions": timestamped}
            obj["status"] = {field: value for field, value in status.items() if value}

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_status_update(obj, old, context)
        if conditions := get_conditions(obj):
            # Only `/approval` can change Approved or Denied, so restore them. Validation rejects adding or removing.
            decisions = {item["type"]: item for item in get_conditions(old) if item["type"] in _DECISIONS}
            conditions = [decisions.get(item.get("type"), item) for item in conditions]
            timestamped = _populate_timestamps(conditions, get_conditions(old), context.now)
            obj["status"] = {**obj["status"], "conditions": timestamped}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_signing_request(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_signing_request_update(obj, old, context.subresource)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate_update(obj, old, context)


def _populate_timestamps(conditions: list[JsonObject], old_conditions: list[JsonObject], now: str) -> list[JsonObject]:
    """Return copies of the conditions with missing timestamps set to `now`.

    A missing `lastTransitionTime` is instead taken from an old condition with the same type and status, if there is
    one.
    """
    transition_times = {
        (condition.get("type"), condition.get("status")): condition.get("lastTransitionTime")
        for condition in old_conditions
    }
    return [
        condition
        | {
            "lastUpdateTime": condition.get("lastUpdateTime") or now,
            "lastTransitionTime": condition.get("lastTransitionTime")
            or transition_times.get((condition.get("type"), condition.get("status")))
            or now,
        }
        for condition in conditions
    ]


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (GROUP, "CertificateSigningRequest"): CertificateSigningRequestStrategy(),
}
