"""Load a server's tokens, keys and certificates.

The ServiceAccount signing key, the self-signed CA and the generated admin token are kept in the store, so that what
they have issued stays valid after a restart.
"""

import secrets
import ssl
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.group_resources import SECRETS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apimachinery.util.hosts import list_certificate_hosts
from kube32_sim.apis.core.service_account_tokens import (
    TOKEN_SECRET_TYPE,
    SigningKey,
    generate_key_pem,
    reissue_stored_token,
)
from kube32_sim.apiserver.authentication.authenticator import read_tokens, select_kubeconfig_token
from kube32_sim.apiserver.authentication.client_certificates import configure_tls, trust_client_ca
from kube32_sim.apiserver.authentication.credentials import Credentials
from kube32_sim.apiserver.authentication.key_files import read_signing_key, read_verification_keys
from kube32_sim.apiserver.server.tls import create_self_signed_context, load_context_from_files
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.options import ServeOptions
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.certificate_authority import CertificateAuthority


def is_credential(name: str) -> bool:
    """Return whether one of a store's private entries belongs to this module."""
    return name.startswith(("account-tokens", "authority", "administrator"))


async def ensure_signing_key(store: Store, options: ServeOptions) -> SigningKey:
    """Load or create the token signing key. Raise OptionError if a key file is unusable."""
    if options.service_account_signing_key_file is not None:
        pem = read_signing_key(options.service_account_signing_key_file)
    elif options.store_config.kind == "memory":
        pem = None  # generated on first use, because that takes about 100 ms
    else:
        pem = await store.get_or_create_private("account-tokens", generate_key_pem)
    also_trusted = [key for path in options.service_account_key_files for key in read_verification_keys(Path(path))]
    return SigningKey(pem, issuer=options.service_account_issuer, also_trusted=also_trusted)


async def ensure_ca(store: Store, now: float) -> CertificateAuthority:
    """Load the certificate authority from the store, or create it.

    A CA certificate that would expire before a new server certificate is reissued with the same key. `now` must be real
    Unix time, because clients validate certificates against their own clocks.
    """
    from kube32_sim.apiserver.server import certificate_authority

    key = await store.get_or_create_private("authority", certificate_authority.generate_key)
    for generation in count(1):
        certificate = await store.get_or_create_private(
            f"authority-certificate-{generation}", lambda: certificate_authority.create_ca_certificate(key, now)
        )
        if certificate_authority.outlives_server_certificate(certificate, now):
            return certificate_authority.CertificateAuthority(certificate, key)
    raise AssertionError("unreachable")


async def ensure_admin_token(store: Store) -> str:
    return (await store.get_or_create_private("administrator", lambda: secrets.token_urlsafe(32).encode())).decode()


async def reissue_stored_tokens(store: Store, key: SigningKey) -> None:
    """Replace the ServiceAccount tokens in a cloned store's Secrets, which another cluster's key has signed."""

    def reissue(stored: StoredObject) -> JsonObject:
        secret = stored.copy()
        reissue_stored_token(secret, key)
        return secret

    for stored in store.list(SECRETS):
        if stored.get_field_value("type") == TOKEN_SECRET_TYPE:
            await store.update(SECRETS, stored.key, reissue)


async def load_credentials(options: ServeOptions, store: Store) -> Credentials:
    users_by_token, token = await _load_tokens(options, store)
    key = await ensure_signing_key(store, options)
    context, ca = await _build_server_tls(options, store)
    authority = None
    if context is not None and "csrsigning" in resolve_profile(options).controllers:
        authority = await ensure_ca(store, RealClock().now())
        trust_client_ca(context, authority.certificate)
    return Credentials(users_by_token=users_by_token, token=token, key=key, context=context, ca=ca, authority=authority)


async def _load_tokens(options: ServeOptions, store: Store) -> tuple[dict[bytes, User] | None, str]:
    if options.token_file is not None:
        tokens = read_tokens(options.token_file)
        return tokens, select_kubeconfig_token(tokens, options).decode()
    if options.tls:
        token = await ensure_admin_token(store)
        return {token.encode(): ADMIN}, token
    return None, ""


async def _build_server_tls(options: ServeOptions, store: Store) -> tuple[ssl.SSLContext | None, bytes | None]:
    """Return the server's TLS context and the PEM certificate that clients trust. Both are None without TLS."""
    if options.tls_cert is not None and options.tls_key is not None:
        context, ca = load_context_from_files(options.tls_cert, options.tls_key)
    elif options.requires_authentication:  # kubectl sends a token only over TLS.
        # Clients validate certificates against real time, so do not use the virtual clock.
        now = RealClock().now()
        authority = await ensure_ca(store, now)
        context, ca = create_self_signed_context(
            list_certificate_hosts(options.host, options.allowed_hosts), now, authority
        )
    else:
        return None, None
    configure_tls(context, options.client_ca_file)
    return context, ca
