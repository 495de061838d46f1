"""Authenticate clients by TLS certificate, like kube-apiserver's --client-ca-file.

Certificates are optional, but an untrusted or expired one fails the TLS handshake. The common name is the username, and
the organizations are the groups (upstream's `CommonNameUserConversion`).
"""

import ssl
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.inputs.pem import trust_certificates
from kube32_sim.apimachinery.inputs.text import read_bytes
from kube32_sim.apimachinery.users import User
from kube32_sim.options.errors import blame_option

UID_OID = "1.3.6.1.4.1.57683.2"  # subject attribute that holds the user's UID
CREDENTIAL_ID_KEY = "authentication.kubernetes.io/credential-id"


def configure_tls(context: ssl.SSLContext, ca_file: Path | None) -> None:
    """Require TLS 1.2 or later without renegotiation, and request client certificates if `ca_file` is set."""
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    if ca_file is not None:
        with blame_option(f"--client-ca-file {ca_file}"):
            trust_client_ca(context, read_bytes(ca_file))


def trust_client_ca(context: ssl.SSLContext, pem: bytes) -> None:
    """Request client certificates, and accept those that a CA in `pem` has signed."""
    trust_certificates(context, pem)
    context.verify_mode = ssl.CERT_OPTIONAL


class _CertificateIdentity(NamedTuple):
    """A certificate's user (None without a common name) and the start and end of its validity in Unix seconds."""

    user: User | None
    not_before: float
    not_after: float


class X509Authenticator:
    """Authenticator for client certificates that TLS has verified. Validity is checked against real time."""

    def __init__(self) -> None:
        self._clock = RealClock()

    def authenticate(self, transport: Any) -> User | None:
        """Return a connection's user, or None if it has no certificate with a common name.

        Raises:
            ValueError: The certificate is outside its validity period.
        """
        tls = transport.get_extra_info("ssl_object") if transport is not None else None
        certificate = tls.getpeercert(True) if tls is not None else None
        if not certificate:
            return None
        identity = _parse_identity(certificate)
        if not identity.not_before <= self._clock.now() <= identity.not_after:
            raise ValueError("the client certificate has expired or is not yet valid")
        return identity.user


@lru_cache(maxsize=4096)
def _parse_identity(certificate: bytes) -> _CertificateIdentity:
    """Extract the user and validity period from a DER-encoded certificate."""
    from cryptography import x509
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.x509.oid import NameOID, ObjectIdentifier

    from kube32_sim.apiserver.server.certificate_authority import CA_COMMON_NAME

    parsed = x509.load_der_x509_certificate(certificate)
    start = parsed.not_valid_before_utc.timestamp()
    end = parsed.not_valid_after_utc.timestamp()

    def list_subject_values(oid: ObjectIdentifier) -> list[str]:
        return [str(attribute.value) for attribute in parsed.subject.get_attributes_for_oid(oid)]

    names = list_subject_values(NameOID.COMMON_NAME)
    uids = list_subject_values(ObjectIdentifier(UID_OID))
    if not names or not names[-1]:
        return _CertificateIdentity(None, start, end)
    groups = (*list_subject_values(NameOID.ORGANIZATION_NAME), "system:authenticated")
    extra = {CREDENTIAL_ID_KEY: [f"X509SHA256={parsed.fingerprint(SHA256()).hex()}"]}
    # A certificate from a CertificateSigningRequest must never make its holder an administrator by default.
    is_from_client_ca = parsed.issuer.rfc4514_string() != f"CN={CA_COMMON_NAME}"
    user = User(names[-1], uids[0] if uids else "", groups, extra, is_from_client_ca=is_from_client_ca)
    return _CertificateIdentity(user, start, end)
