"""The secrets with which a server authenticates itself and its clients."""

import ssl
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.users import User
from kube32_sim.apis.core.service_account_tokens import SigningKey

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.certificate_authority import CertificateAuthority


@dataclass(frozen=True, slots=True, kw_only=True)
class Credentials:
    """A cluster's credentials.

    Attributes:
        users_by_token: Static bearer tokens, or None if the server requires no authentication.
        token: Admin token for the kubeconfig.
        key: Signs ServiceAccount tokens.
        context: The server's TLS context, or None without TLS.
        ca: The PEM certificate that clients trust, or None without TLS.
        authority: Signs CertificateSigningRequests, and the server accepts its client certificates. If None, requests
            are signed by a temporary CA that nothing trusts.
    """

    users_by_token: dict[bytes, User] | None = field(repr=False)
    token: str = field(repr=False)
    key: SigningKey = field(repr=False)
    context: ssl.SSLContext | None
    ca: bytes | None
    authority: CertificateAuthority | None = None

    @property
    def ca_text(self) -> str:
        """The CA certificate as ConfigMaps and Secrets publish it: empty without TLS."""
        return (self.ca or b"").decode()
