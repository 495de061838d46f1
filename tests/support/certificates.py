"""Generate certificates that stand in for user-provided ones."""

import base64
import datetime
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, ObjectIdentifier

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.certificates import CLIENT_SIGNER
from kube32_sim.apiserver.authentication.client_certificates import UID_OID
from kube32_sim.apiserver.server.certificate_authority import generate_ca, issue_server_certificate


def certificates_for(host: str) -> tuple[bytes, bytes, bytes]:
    """Return a PEM CA certificate, server certificate and server key."""
    authority = generate_ca(time.time())
    return authority.certificate, *issue_server_certificate([host], time.time(), authority)


NOW = datetime.datetime.now(datetime.UTC)
DAY = datetime.timedelta(days=1)
WHOAMI = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
PEM = serialization.Encoding.PEM
_REQUEST_KEY = ec.generate_private_key(ec.SECP256R1())
REQUEST_KEY_PEM = _REQUEST_KEY.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())


def encode_request(subject: str, dns_name: str = "") -> str:
    """Return a `spec.request` for the key `REQUEST_KEY_PEM` and a subject such as `CN=jane,O=developers`."""
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string(subject))
    if dns_name:
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(dns_name)]), critical=False)
    return base64.b64encode(builder.sign(_REQUEST_KEY, hashes.SHA256()).public_bytes(PEM)).decode()


def signing_request(name: str, subject: str, dns_name: str = "", **spec: object) -> JsonObject:
    """Return a CertificateSigningRequest, by default for a client certificate."""
    defaults = {"request": encode_request(subject, dns_name), "signerName": CLIENT_SIGNER, "usages": ["client auth"]}
    return {"metadata": {"name": name}, "spec": defaults | spec}


@dataclass
class CertificateAuthority:
    """A certificate authority that writes its certificates to a directory."""

    directory: Path
    name: str = "authority"

    def __post_init__(self) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, self.name)])
        builder = x509.CertificateBuilder(subject, subject, self.key.public_key(), 1, NOW - 9 * DAY, NOW + 9 * DAY)
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        self.certificate = builder.sign(self.key, hashes.SHA256())
        self.file = self.directory / f"{self.name}.pem"
        self.file.write_bytes(self.certificate.public_bytes(PEM))

    def client(
        self,
        common_name: str,
        groups: Sequence[str] = (),
        days: tuple[int, int] = (-1, 1),
        usage: ObjectIdentifier = ExtendedKeyUsageOID.CLIENT_AUTH,
        uid: str = "",
    ) -> Path:
        """Issue a client certificate and return the file that holds it and its key."""
        key = ec.generate_private_key(ec.SECP256R1())
        parts = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
        parts += [x509.NameAttribute(NameOID.COMMON_NAME, common_name)] if common_name else []
        parts += [x509.NameAttribute(ObjectIdentifier(UID_OID), uid)] if uid else []
        start, end = (NOW + day * DAY for day in days)
        builder = x509.CertificateBuilder(self.certificate.subject, x509.Name(parts), key.public_key(), 2, start, end)
        certificate = builder.add_extension(x509.ExtendedKeyUsage([usage]), critical=False).sign(
            self.key, hashes.SHA256()
        )
        path = self.directory / f"{self.name}-client-{common_name}.pem"
        private = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        path.write_bytes(certificate.public_bytes(PEM) + private)
        return path
