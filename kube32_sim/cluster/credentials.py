"""What a cluster keeps in its store beside the objects, so that what was handed out goes on to be good after a restart:
the key that signs the tokens of ServiceAccounts, the certificate authority of `--tls-self-signed`, and the made-up
administrator's token.  A store in memory forgets them with all the rest.
"""

from __future__ import annotations

import secrets
from itertools import count
from typing import TYPE_CHECKING

from kube32_sim.apis.core.service_account_tokens import PROCESS_SIGNING_KEY, SigningKey, new_key
from kube32_sim.options import StoreConfig
from kube32_sim.storage.interface import Store

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.certificate_authority import CertificateAuthority


async def ensure_signing_key(store: Store, place: StoreConfig) -> SigningKey:
    """Where nothing is kept, the process's own, which is made when it is needed."""
    return (
        PROCESS_SIGNING_KEY
        if place.kind == "memory"
        else SigningKey(await store.get_or_create_private("account-tokens", new_key))
    )


async def ensure_ca(store: Store, now: float) -> CertificateAuthority:
    """now: of the real clock, by which clients go.

    Its certificate is renewed in good time before it ends, for the same key: who has the one before is served for as
    long as that one is good.
    """
    from kube32_sim.apiserver.server import certificate_authority

    key = await store.get_or_create_private("authority", certificate_authority.generate_key)
    for number in count(1):
        certificate = await store.get_or_create_private(
            f"authority-certificate-{number}", lambda: certificate_authority.create_ca_certificate(key, now)
        )
        if certificate_authority.outlives_server_certificate(certificate, now) and certificate_authority.has_key_usage(
            certificate
        ):
            return certificate_authority.CertificateAuthority(certificate, key)
    raise AssertionError("counting has no end")


async def ensure_admin_token(store: Store) -> str:
    return (await store.get_or_create_private("administrator", lambda: secrets.token_urlsafe(32).encode())).decode()


def last_revision(store: Store) -> int:
    """The revision to which earlier runs came; 0 where there were none."""
    return store.revision if any(map(store.count, store.group_resources())) else 0
