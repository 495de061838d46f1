"""Build the server's TLS context from certificate files or a self-signed CA."""

import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.inputs.pem import load_certificates, load_key_pair, load_private_key
from kube32_sim.apimachinery.inputs.text import read_bytes
from kube32_sim.apiserver.server.exposure import warn_if_world_readable
from kube32_sim.options.errors import blame_option

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.certificate_authority import CertificateAuthority


def load_context_from_files(cert: Path, key: Path) -> tuple[ssl.SSLContext, bytes]:
    """Return a server context and the PEM chain for the kubeconfig, or raise OptionError for unusable files."""
    with blame_option(f"--tls-cert {cert}"):
        chain = load_certificates(read_bytes(cert))
    with blame_option(f"--tls-key {key}"):
        private_key = load_private_key(read_bytes(key))
    warn_if_world_readable("--tls-key", key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with blame_option(f"--tls-cert {cert}, --tls-key {key}"):
        load_key_pair(context, chain, private_key)
    return context, chain


def create_self_signed_context(
    hosts: Sequence[str], now: float, authority: CertificateAuthority
) -> tuple[ssl.SSLContext, bytes]:
    """Return a server context with a newly issued certificate, and the CA certificate in PEM.

    Args:
        hosts: Additional hostnames and IP addresses for the certificate.
        authority: The CA that signs the certificate.
    """
    from kube32_sim.apiserver.server.certificate_authority import issue_server_certificate

    chain, key = issue_server_certificate(hosts, now, authority)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, chain, key)
    return context, authority.certificate
