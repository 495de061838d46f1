"""Build the server's TLS context from certificate files or a self-signed CA."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.util.key_pairs import load_key_pair
from kube32_sim.apiserver.server.exposure import warn_if_world_readable
from kube32_sim.options import OptionError

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.certificate_authority import CertificateAuthority


def load_context_from_files(cert: Path, key: Path) -> tuple[ssl.SSLContext, bytes]:
    """Return a server context and the PEM chain for the kubeconfig, or raise OptionError for unusable files."""
    chain = _read_pem("--tls-cert", cert, b"CERTIFICATE-----", "certificate")
    _read_pem("--tls-key", key, b"PRIVATE KEY-----", "private key")
    warn_if_world_readable("--tls-key", key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    def reject_password() -> str:
        raise OptionError(f"--tls-key {key}: encrypted keys are not supported")

    try:
        context.load_cert_chain(cert, key, reject_password)
    except ssl.SSLError as error:
        mismatch = error.reason == "KEY_VALUES_MISMATCH"
        reason = "the key does not match the certificate" if mismatch else "the certificate or key is malformed"
        raise OptionError(f"--tls-cert {cert}, --tls-key {key}: {reason}") from error
    return context, chain


def _read_pem(option: str, path: Path, marker: bytes, description: str) -> bytes:
    """Read a PEM file, raising OptionError if it is unreadable or does not contain `marker`."""
    try:
        content = path.read_bytes()
    except OSError as error:
        raise OptionError(f"{option} {path}: {error.strerror}") from error
    if marker not in content:
        raise OptionError(f"{option} {path}: no PEM-encoded {description} found")
    return content


def create_self_signed_context(
    hosts: Sequence[str], now: float, authority: CertificateAuthority | None = None
) -> tuple[ssl.SSLContext, bytes]:
    """Return a server context with a newly issued certificate, and the CA certificate in PEM.

    Args:
        hosts: Additional hostnames and IP addresses for the certificate.
        authority: The CA that signs the certificate. By default, a new one is generated.
    """
    # A late import saves about 50 ms for servers without TLS.
    from kube32_sim.apiserver.server.certificate_authority import generate_ca, issue_server_certificate

    authority = authority or generate_ca(now)
    chain, key = issue_server_certificate(hosts, now, authority)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, chain, key)
    return context, authority.certificate
