"""Issue certificates for approved requests to the built-in signers, with upstream's default policy.

Follows `pkg/controller/certificates/signer` and `pkg/controller/certificates/authority` of Kubernetes 1.36.
"""

import base64
from collections.abc import Callable, Sequence
from typing import cast

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.x509.oid import ExtendedKeyUsageOID

from kube32_controllers.upstream.certificates.requests import (
    COMPONENT,
    KIND,
    SIGNER_RULES,
    is_issued,
    read_request,
    with_request_condition,
)
from kube32_sim.apimachinery.clock.timestamps import to_datetime
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.client import SIGNING_REQUESTS
from kube32_sim.client.runtime.controller import Controller, Lister, ReconcileResult, Update

MAX_LIFETIME = timedelta(days=365)  # upstream's --cluster-signing-duration
BACKDATE = timedelta(minutes=5)  # allows for clock skew
SHORT_LIFETIME = timedelta(hours=8)  # backdating does not shorten a lifetime below this
_EXTENDED_USAGES = {"server auth": ExtendedKeyUsageOID.SERVER_AUTH, "client auth": ExtendedKeyUsageOID.CLIENT_AUTH}


class SigningController(Controller):
    """Signs approved requests, or marks those as failed that break their signer's rules.

    Args:
        certificate: The CA's certificate in PEM format.
        key: The CA's ECDSA key in PEM format.
        real_now: Returns real Unix time, because TLS peers check a certificate against their own clocks.
    """

    watches = (SIGNING_REQUESTS,)

    def __init__(self, certificate: bytes, key: bytes, real_now: Callable[[], float]) -> None:
        self._ca = x509.load_pem_x509_certificate(certificate)
        self._key = cast(EllipticCurvePrivateKey, serialization.load_pem_private_key(key, None))
        self._real_now = real_now

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        csr = lister.get(SIGNING_REQUESTS, "", key)
        if csr is None or csr["spec"]["signerName"] not in SIGNER_RULES:
            return ReconcileResult()
        if is_issued(csr) or not find_condition(csr, "Approved") or find_condition(csr, "Failed"):
            return ReconcileResult()
        spec = csr["spec"]
        request = read_request(csr)
        if request is None:
            return ReconcileResult()
        trigger = build_cause_ref(KIND, csr)
        if problem := SIGNER_RULES[spec["signerName"]](request, spec["usages"]):
            updated = with_request_condition(csr, "Failed", "SignerValidationFailure", problem)
            cause = Cause(COMPONENT, "SignerValidationFailure", problem, trigger)
        else:
            certificate = self._issue(request, spec["usages"], spec.get("expirationSeconds"))
            updated = {**csr, "status": {**csr["status"], "certificate": base64.b64encode(certificate).decode()}}
            cause = Cause(COMPONENT, "Issued", f"the request to {spec['signerName']} was approved", trigger)
        return ReconcileResult((Update(SIGNING_REQUESTS, "", updated, subresource="status", cause=cause),))

    def _issue(self, request: x509.CertificateSigningRequest, usages: Sequence[str], seconds: int | None) -> bytes:
        now = to_datetime(self._real_now())
        lifetime = MAX_LIFETIME if seconds is None else min(timedelta(seconds=seconds), MAX_LIFETIME)
        expiry = now + lifetime if lifetime < SHORT_LIFETIME else now + lifetime - BACKDATE
        builder = (
            x509.CertificateBuilder(self._ca.subject, request.subject, request.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - BACKDATE)
            .not_valid_after(min(expiry, self._ca.not_valid_after_utc))
        )
        if "digital signature" in usages or "key encipherment" in usages:
            builder = builder.add_extension(_build_key_usage(usages), critical=True)
        purposes = [oid for usage, oid in _EXTENDED_USAGES.items() if usage in usages]
        builder = (
            builder.add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )
        # No other requested extension is copied, so that nobody can ask for a CA certificate.
        for extension in request.extensions:
            if isinstance(extension.value, x509.SubjectAlternativeName):
                builder = builder.add_extension(extension.value, critical=not request.subject)
        return builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def _build_key_usage(usages: Sequence[str]) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature="digital signature" in usages,
        key_encipherment="key encipherment" in usages,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
