"""Build the server's TLS context from certificate files or a self-signed CA."""

import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.inputs.pem import load_certificates, load_key_pair, load_private_key
from kube32_sim.apimachinery.inputs.text import InputError, read_bytes
from kube32_sim.apiserver.server.exposure import warn_if_world_readable
from kube32_sim.options import OptionError

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.certificate_authority import CertificateAuthority


def load_context_from_files(cert: Path, key: Path) -> tuple[ssl.SSLContext, bytes]:
    """Return a server context and the PEM chain for the kubeconfig, or raise OptionError for unusable files."""
    chain = _read_pem("--tls-cert", cert, load_certificates)
    private_key = _read_pem("--tls-key", key, load_private_key)
    warn_if_world_readable("--tls-key", key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        load_key_pair(context, chain, private_key)
    except InputError as error:
        raise OptionError(f"--tls-cert {cert}, --tls-key {key}: {error}") from error
    return context, chain


def _read_pem(option: str, path: Path, load: Callable[[bytes], bytes]) -> bytes:
    try:
        return load(read_bytes(path))
    except InputError as error:
        raise OptionError(f"{option} {path}: {error}") from error


def create_self_signed_context(
    hosts: Sequence[str], now: float, authority: CertificateAuthority | None = None
) -> tuple[ssl.SSLContext, bytes]:
    """Return a server context with a newly issued certificate, and the CA certificate in PEM.

    Args:
        hosts: Additional hostnames and IP addresses for the certificate.
        authority: The CA that signs the certificate. By default, a new one is generated.
    """
    from kube32_sim.apiserver.server.certificate_authority import generate_ca, issue_server_certificate

    authority = authority or generate_ca(now)
    chain, key = issue_server_certificate(hosts, now, authority)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, chain, key)
    return context, authority.certificate
