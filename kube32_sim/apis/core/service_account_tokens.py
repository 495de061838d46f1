"""Sign and verify ServiceAccount tokens, which are JSON Web Tokens as in Kubernetes.

Every cluster has its own signing key, because copies and snapshots keep the UIDs that tokens refer to. A server with
persistent storage also persists its key (see `cluster.credentials`).
"""

import base64
import binascii
import hashlib
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import SERVICE_ACCOUNT_PREFIX, User, build_service_account_user
from kube32_sim.apis.sim.unknown_data import UNKNOWN_VALUE

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
    from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
    from jwt import PyJWK


ISSUER = "https://kubernetes.default.svc.cluster.local"
LEGACY_ISSUER = "kubernetes/serviceaccount"  # issuer of the non-expiring tokens stored in Secrets
AUDIENCE = "https://kubernetes.default.svc"
CONFIGURATION_PATH = "/.well-known/openid-configuration"
JWKS_PATH = "/openid/v1/jwks"
TOKEN_SECRET_TYPE = "kubernetes.io/service-account-token"
NAME_ANNOTATION = "kubernetes.io/service-account.name"
UID_ANNOTATION = "kubernetes.io/service-account.uid"
LAST_USED_LABEL = "kubernetes.io/legacy-token-last-used"  # on a token Secret; the value is a date
INVALID_SINCE_LABEL = "kubernetes.io/legacy-token-invalid-since"
_ALGORITHM_BY_CURVE = {"secp256r1": "ES256", "secp384r1": "ES384", "secp521r1": "ES512"}
_CREDENTIAL_PREFIX = "authentication.kubernetes.io/"
_LEGACY_PREFIX = "kubernetes.io/serviceaccount/"


class VerificationKey:
    """A public key that verifies tokens. Raises ValueError unless it is an RSA key or an ECDSA key on a NIST curve.

    Attributes:
        id: The key ID (`kid`) in token headers and in the JSON Web Key Set.
    """

    def __init__(self, key: PublicKeyTypes) -> None:
        from cryptography.hazmat.primitives.asymmetric import ec, rsa
        from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

        if isinstance(key, rsa.RSAPublicKey):
            self.algorithm = "RS256"
        elif isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in _ALGORITHM_BY_CURVE:
            self.algorithm = _ALGORITHM_BY_CURVE[key.curve.name]
        else:
            raise ValueError("the key must be an RSA key, or an ECDSA key on P-256, P-384 or P-521")
        self.key: rsa.RSAPublicKey | ec.EllipticCurvePublicKey = key
        der = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        self.id = _encode_base64url(hashlib.sha256(der).digest())


class SigningKey:
    """The key and issuer of a cluster's tokens.

    Args:
        pem: An RSA or ECDSA private key. If None, an RSA key is generated on first use.
        issuer: The issuer, which is also the API server's only audience. If None, the defaults apply.
        also_trusted: Further keys whose tokens are accepted.

    Attributes:
        audiences: The audiences that the API server accepts. The first is the default of new tokens.
    """

    def __init__(
        self,
        pem: bytes | None = None,
        *,
        issuer: str | None = None,
        also_trusted: Sequence[VerificationKey] = (),
    ) -> None:
        self._pem = pem
        self._also_trusted = also_trusted
        self.issuer: str = issuer or ISSUER
        self.audiences: tuple[str, ...] = (issuer,) if issuer else (AUDIENCE, ISSUER)

    @cached_property
    def private_key(self) -> RSAPrivateKey | EllipticCurvePrivateKey:
        """The private key. Raises ValueError or TypeError if `pem` is unusable."""
        from cryptography.hazmat.primitives.asymmetric import ec, rsa
        from cryptography.hazmat.primitives.serialization import load_pem_private_key

        if self._pem is None:
            return _generate_key()
        key = load_pem_private_key(self._pem, None)
        if not isinstance(key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey):
            raise ValueError("the key must be an RSA or ECDSA key")
        return key

    @cached_property
    def public_key(self) -> VerificationKey:
        return VerificationKey(self.private_key.public_key())

    @cached_property
    def private_jwk(self) -> PyJWK:
        """The private key as a JSON Web Key. PyJWT 2.16 deprecates raw keys."""
        from jwt import PyJWK, get_algorithm_by_name

        algorithm = self.public_key.algorithm
        return PyJWK(get_algorithm_by_name(algorithm).to_jwk(self.private_key, as_dict=True), algorithm)

    @cached_property
    def trusted_keys(self) -> Sequence[VerificationKey]:
        by_id = {key.id: key for key in (self.public_key, *self._also_trusted)}
        return tuple(by_id.values())


def _generate_key() -> RSAPrivateKey:
    from cryptography.hazmat.primitives.asymmetric import rsa

    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def generate_key_pem() -> bytes:
    """Generate a private key in PEM format."""
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    return _generate_key().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _encode_base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _decode_base64url(text: str) -> bytes:
    """Decode unpadded base64url. Raise `ValueError` if the encoding is not canonical."""
    data = base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    if _encode_base64url(data) != text:
        raise ValueError("the token has a non-canonical base64url encoding")
    return data


def sign_token(claims: JsonObject, key: SigningKey) -> str:
    """Return a signed token with the given claims."""
    from jwt import api_jws

    # Kubernetes tokens have no "typ" header.
    headers = {"kid": key.public_key.id, "typ": None}
    return api_jws.encode(orjson.dumps(claims), key.private_jwk, key.public_key.algorithm, headers=headers)


def read_unverified_issuer(token: str) -> str:
    """Return the `iss` claim of a token without verifying it, or "" if the token is malformed."""
    parts = token.split(".")
    if len(parts) != 3:
        return ""
    try:
        claims = orjson.loads(_decode_base64url(parts[1]))
    except ValueError, binascii.Error:
        return ""
    issuer = claims.get("iss") if isinstance(claims, dict) else None
    return issuer if isinstance(issuer, str) else ""


def verify_token(token: str, key: SigningKey) -> JsonObject | None:
    """Return a token's claims, or None if it is malformed, has an unknown issuer or was not signed by a trusted key.

    The caller must check the audience, and must check the expiry against the cluster's clock.
    """
    if read_unverified_issuer(token) not in (key.issuer, LEGACY_ISSUER):
        return None
    from jwt import PyJWTError

    for trusted_key in key.trusted_keys:
        with suppress(PyJWTError, ValueError, RecursionError):
            claims: JsonObject = orjson.loads(_verify_signature(token, trusted_key))
            return claims
    return None


@lru_cache(maxsize=64)
def _verify_signature(token: str, key: VerificationKey) -> bytes:
    """Return a token's payload, or raise if `key` did not sign it. Cached because clients reuse their token."""
    from jwt import PyJWK, api_jws

    verified = api_jws.decode_complete(token, PyJWK(_build_jwk(key)), algorithms=[key.algorithm])
    # PyJWT accepts several base64 spellings of one signature. Only the issued spelling is valid.
    if verified["header"].get("kid") != key.id or token.rpartition(".")[2] != _encode_base64url(verified["signature"]):
        raise ValueError("the token has the wrong key ID or a non-canonical signature")
    return bytes(verified["payload"])


def build_jwks(key: SigningKey) -> JsonObject:
    """Return the public halves of the keys that `key` trusts as a JSON Web Key Set."""
    return {"keys": [_build_jwk(trusted_key) for trusted_key in key.trusted_keys]}


def _build_jwk(key: VerificationKey) -> JsonObject:
    from jwt import get_algorithm_by_name

    jwk = get_algorithm_by_name(key.algorithm).to_jwk(key.key, as_dict=True)
    jwk.pop("key_ops", None)  # Upstream states the purpose only as `use`.
    return {"use": "sig", "kid": key.id, "alg": key.algorithm, **jwk}


def build_openid_configuration(address: str, key: SigningKey) -> JsonObject:
    """Return the OpenID provider configuration. `address` is the server's `host:port`."""
    return {
        "issuer": key.issuer,
        "jwks_uri": f"https://{address}{JWKS_PATH}",
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": sorted({trusted.algorithm for trusted in key.trusted_keys}),
    }


def build_legacy_claims(account: JsonObject, secret: str) -> JsonObject:
    """Build the claims of a legacy token from the ServiceAccount's metadata and the name of its Secret."""
    namespace = account["namespace"]
    name = account["name"]
    return {
        "iss": LEGACY_ISSUER,
        f"{_LEGACY_PREFIX}namespace": namespace,
        f"{_LEGACY_PREFIX}secret.name": secret,
        f"{_LEGACY_PREFIX}service-account.name": name,
        f"{_LEGACY_PREFIX}service-account.uid": account["uid"],
        "sub": f"{SERVICE_ACCOUNT_PREFIX}{namespace}:{name}",
    }


def holds_token(secret: JsonObject) -> bool:
    """Return whether a Secret is a ServiceAccount token Secret that contains a JSON Web Token, or a hidden one."""
    if secret.get("type") != TOKEN_SECRET_TYPE:
        return False
    token = (secret.get("data") or {}).get("token") or ""
    return token == UNKNOWN_VALUE or bool(read_unverified_issuer(base64.b64decode(token).decode("ascii", "replace")))


def reissue_stored_token(secret: JsonObject, key: SigningKey) -> None:
    """Replace the token in a Secret that was copied from another cluster, where that token is still valid.

    The Secret is modified in place. Nothing happens unless `holds_token` is true for it.
    """
    if not holds_token(secret):
        return
    metadata = secret["metadata"]
    annotations = metadata.get("annotations") or {}
    if not annotations.get(UID_ANNOTATION):
        del secret["data"]["token"]  # The token controller adds the UID and a new token.
        return
    # The old token's claims are unverified, so signing them would let the Secret's author choose any identity.
    account = {
        "namespace": metadata["namespace"],
        "name": annotations.get(NAME_ANNOTATION, ""),
        "uid": annotations[UID_ANNOTATION],
    }
    token = sign_token(build_legacy_claims(account, metadata["name"]), key)
    secret["data"]["token"] = base64.b64encode(token.encode()).decode()


def get_private_claims(claims: JsonObject) -> JsonObject:
    """Return a token's `namespace` and `serviceaccount` claims, and any bound `pod`, `node` or `secret`."""
    if claims.get("iss") != LEGACY_ISSUER:
        details: JsonObject = claims["kubernetes.io"]
        return details
    account = {
        "name": claims[f"{_LEGACY_PREFIX}service-account.name"],
        "uid": claims[f"{_LEGACY_PREFIX}service-account.uid"],
    }
    return {
        "namespace": claims[f"{_LEGACY_PREFIX}namespace"],
        "serviceaccount": account,
        "secret": {"name": claims[f"{_LEGACY_PREFIX}secret.name"]},
    }


def build_user_from_claims(claims: JsonObject) -> User:
    """Return the user that a ServiceAccount token with these claims authenticates as."""
    details = get_private_claims(claims)
    extra: dict[str, list[str]] = {}
    if "jti" in claims:
        extra[f"{_CREDENTIAL_PREFIX}credential-id"] = [f"JTI={claims['jti']}"]
    for kind in ("node", "pod"):
        if kind in details:
            extra[f"{_CREDENTIAL_PREFIX}{kind}-name"] = [details[kind]["name"]]
            if details[kind].get("uid"):
                extra[f"{_CREDENTIAL_PREFIX}{kind}-uid"] = [details[kind]["uid"]]
    account = details["serviceaccount"]
    return build_service_account_user(details["namespace"], account["name"], uid=account["uid"], extra=extra)
