"""Generate the CA and the server certificate for `--tls-self-signed`.

Clients store the CA certificate, so a server with a persistent store also persists its CA (see `cluster.credentials`).
The server certificate is reissued at every start.
"""

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass, field

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kube32_sim.apimachinery.clock.timestamps import to_datetime
from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.util.hosts import DEFAULT_HOSTNAMES, normalize_host, parse_address

CA_COMMON_NAME = "kube32-sim-ca"
CA_VALIDITY_DAYS = 3650
SERVER_VALIDITY_DAYS = 365

# Strict X.509 verification, the default since Python 3.13, rejects a CA certificate without this extension.
_CA_KEY_USAGE = x509.KeyUsage(
    digital_signature=True,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)


@dataclass(frozen=True, slots=True)
class CertificateAuthority:
    """A CA certificate and its private key, both PEM-encoded."""

    certificate: bytes
    key: bytes = field(repr=False)


def generate_ca(now: float) -> CertificateAuthority:
    """Generate a CA with a new key."""
    key = generate_key()
    return CertificateAuthority(create_ca_certificate(key, now), key)


def generate_key() -> bytes:
    """Generate a PEM-encoded P-256 private key."""
    return _encode_private_key(ec.generate_private_key(ec.SECP256R1()))


def create_ca_certificate(key: bytes, now: float) -> bytes:
    """Create a self-signed, PEM-encoded CA certificate for `key` that is valid for ten years."""
    ca_key = _load_private_key(key)
    certificate = (
        _create_builder(_to_x509_name(CA_COMMON_NAME), ca_key.public_key(), now, CA_VALIDITY_DAYS)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_CA_KEY_USAGE, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(ca_key.public_key()), critical=False)
        .sign(ca_key, hashes.SHA256())
    )
    return certificate.public_bytes(serialization.Encoding.PEM)


def outlives_server_certificate(certificate: bytes, now: float) -> bool:
    """Return whether a CA certificate stays valid for as long as a server certificate issued now."""
    expiry = x509.load_pem_x509_certificate(certificate).not_valid_after_utc
    return expiry >= to_datetime(now) + timedelta(days=SERVER_VALIDITY_DAYS)


def issue_server_certificate(hosts: Sequence[str], now: float, authority: CertificateAuthority) -> tuple[bytes, bytes]:
    """Issue a one-year server certificate and return it with its private key, both PEM-encoded.

    It is valid for `hosts`, the default hostnames and the loopback addresses.
    """
    usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    names = x509.SubjectAlternativeName(_build_alt_names(hosts))
    return _issue_certificate(_to_x509_name("kube32-sim"), [names, usage], now, authority)


def issue_client_certificate(user: str, group: str, now: float, authority: CertificateAuthority) -> tuple[bytes, bytes]:
    """Issue a one-year client certificate and return it with its private key, both PEM-encoded."""
    subject = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, group), *_to_x509_name(user)])
    return _issue_certificate(subject, [x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])], now, authority)


def _issue_certificate(
    subject: x509.Name, extensions: list[x509.ExtensionType], now: float, authority: CertificateAuthority
) -> tuple[bytes, bytes]:
    ca_key = _load_private_key(authority.key)
    key = ec.generate_private_key(ec.SECP256R1())
    builder = _create_builder(subject, key.public_key(), now, SERVER_VALIDITY_DAYS)
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    certificate = (
        builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()), critical=False)
        .sign(ca_key, hashes.SHA256())
    )
    return certificate.public_bytes(serialization.Encoding.PEM), _encode_private_key(key)


def _create_builder(name: x509.Name, key: ec.EllipticCurvePublicKey, now: float, days: int) -> x509.CertificateBuilder:
    """Create a certificate builder with the common fields, backdated by an hour to allow for clock skew."""
    start = to_datetime(now)
    return (
        x509.CertificateBuilder(_to_x509_name(CA_COMMON_NAME), name, key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(start - timedelta(hours=1))
        .not_valid_after(start + timedelta(days=days))
    )


def _to_x509_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _encode_private_key(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _load_private_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    key = serialization.load_pem_private_key(pem, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    return key


def _build_alt_names(hosts: Sequence[str]) -> list[x509.GeneralName]:
    names = dict.fromkeys(DEFAULT_HOSTNAMES)
    addresses = dict.fromkeys(map(ipaddress.ip_address, ("127.0.0.1", "::1")))
    for host in hosts:
        address = parse_address(host)
        if address is not None:
            addresses[address] = None
        elif normalize_host(host):
            names[normalize_host(host)] = None
    return [*map(x509.DNSName, names), *map(x509.IPAddress, addresses)]
