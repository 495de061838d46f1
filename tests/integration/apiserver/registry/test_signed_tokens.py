"""Test the signing and verification of ServiceAccount tokens."""

import base64
from pathlib import Path
from typing import Any
from unittest import mock

import orjson
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from jwt import PyJWK, api_jws

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.core import service_account_tokens
from kube32_sim.apiserver.authentication.key_files import read_verification_keys
from kube32_sim.apiserver.registry.reviews import AuthenticationResult
from kube32_sim.apiserver.registry.tokens import LEEWAY, BearerTokenAuthenticator
from tests.support.objects import with_metadata

ACCOUNT = {"metadata": {"name": "sa", "namespace": "ns", "uid": "u1"}}
NOW = 1_800_000_000
KEY = service_account_tokens.SigningKey()


def claims(**details: JsonObject) -> JsonObject:
    private_claims = {"namespace": "ns", "serviceaccount": {"name": "sa", "uid": "u1"}, **details}
    return {
        "aud": ["https://kubernetes.default.svc"],
        "exp": NOW + 100,
        "iss": service_account_tokens.ISSUER,
        "jti": "j",
        "sub": "system:serviceaccount:ns:sa",
        "kubernetes.io": private_claims,
    }


class FakeObjectReader:
    def __init__(self, objects: dict[tuple[str, str, str], JsonObject]) -> None:
        self._objects = {("serviceaccounts", "ns", "sa"): ACCOUNT, **objects}

    def get(self, group_resource: tuple[str, str], namespace: str, name: str) -> JsonObject | None:
        return self._objects.get((group_resource[1], namespace, name))

    def list(self, group_resource: tuple[str, str], namespace: str = "") -> list[JsonObject]:
        return []


def build_authenticator(now: float = NOW, **objects: JsonObject) -> BearerTokenAuthenticator:
    """Build an authenticator over objects keyed as `plural__namespace__name`."""
    by_key = {tuple(key.split("__")): obj for key, obj in objects.items()}
    return BearerTokenAuthenticator({b"static": User("ann")}, lambda: now, FakeObjectReader(by_key), KEY)


def authenticate(payload: JsonObject, now: float = NOW, **objects: Any) -> AuthenticationResult:
    """Sign a token with these claims, and authenticate it."""
    result = build_authenticator(now, **objects).authenticate_token(service_account_tokens.sign_token(payload, KEY))
    assert result is not None
    return result


def decode_segment(part: str) -> bytes:
    return base64.urlsafe_b64decode(part + "=" * (-len(part) % 4))


def test_token_verifies_against_published_jwks() -> None:
    token = service_account_tokens.sign_token(claims(), KEY)
    header, body, signature = token.split(".")
    (key,) = service_account_tokens.build_jwks(KEY)["keys"]
    assert orjson.loads(decode_segment(header)) == {"alg": "RS256", "kid": key["kid"]}
    assert (key["kty"], key["alg"], key["use"]) == ("RSA", "RS256", "sig")
    modulus, exponent = (int.from_bytes(decode_segment(key[name]), "big") for name in ("n", "e"))
    public = rsa.RSAPublicNumbers(exponent, modulus).public_key()
    public.verify(decode_segment(signature), f"{header}.{body}".encode(), padding.PKCS1v15(), SHA256())
    assert service_account_tokens.verify_token(token, KEY) == claims()


@pytest.mark.parametrize("curve", [None, ec.SECP256R1(), ec.SECP384R1(), ec.SECP521R1()])
def test_pyjwt_is_given_no_raw_key(curve: ec.EllipticCurve | None) -> None:
    """PyJWT 2.16 warns about a raw key, which fails a suite that turns warnings into errors. Older versions do not."""
    key = KEY
    if curve:
        # This key's leading zeros must survive the conversion to a JSON Web Key.
        pem = ec.derive_private_key(1, curve).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        key = service_account_tokens.SigningKey(pem)
    payload = {**claims(), "jti": "not in the cache of verified tokens"}

    with (
        mock.patch.object(api_jws, "encode", wraps=api_jws.encode) as encode,
        mock.patch.object(api_jws, "decode_complete", wraps=api_jws.decode_complete) as decode,
    ):
        token = service_account_tokens.sign_token(payload, key)
        assert service_account_tokens.verify_token(token, key) == payload

    assert isinstance(encode.call_args.args[1], PyJWK)
    assert isinstance(decode.call_args.args[1], PyJWK)


def forge_token(header: JsonObject, body: JsonObject, signature: str = "") -> str:
    parts = [base64.urlsafe_b64encode(orjson.dumps(part)).rstrip(b"=").decode() for part in (header, body)]
    return ".".join([*parts, signature])


@pytest.mark.parametrize("payload", [claims(), {**claims(), "exp": 1, "nbf": NOW * 2, "iat": NOW * 2, "aud": ["é"]}])
def test_token_format_is_stable_and_verification_ignores_real_time(payload: JsonObject) -> None:
    """Tokens outlive upgrades, so build one without PyJWT, as earlier releases did."""
    header = {"alg": "RS256", "kid": KEY.public_key.id}
    signature = KEY.private_key.sign(
        forge_token(header, payload).removesuffix(".").encode(), padding.PKCS1v15(), SHA256()
    )
    token = forge_token(header, payload, base64.urlsafe_b64encode(signature).rstrip(b"=").decode())
    assert service_account_tokens.verify_token(token, KEY) == payload
    assert service_account_tokens.sign_token(payload, KEY) == token


def test_forged_tokens_are_rejected() -> None:
    valid = service_account_tokens.sign_token(claims(), KEY)
    header, _, signature = valid.split(".")
    key = orjson.loads(decode_segment(header))["kid"]
    for token in (
        forge_token({"alg": "none"}, claims()),
        forge_token({"alg": "HS256", "kid": key}, claims(), signature),
        forge_token({"alg": "RS256", "kid": "other"}, claims(), signature),
        forge_token({"alg": "RS256", "kid": key}, {**claims(), "sub": "system:admin"}, signature),
        forge_token({"alg": "RS256", "kid": key}, claims(), "!!"),
        forge_token([], claims(), signature),  # type: ignore[arg-type]
        f"{valid}x",
        f"{valid}==",
        f"{valid}\udc80",
        valid[:-1] + chr(ord(valid[-1]) + 1),  # Differs only in unused base64 bits.
        valid.replace(header, base64.urlsafe_b64encode(b"[" * 30_000).decode()),
        forge_token({"alg": ["RS256"], "kid": key}, claims(), signature),
        forge_token({"alg": "RS256", "kid": key, "crit": [{}], "b64": False}, claims(), signature),
    ):
        result = build_authenticator().authenticate_token(token)
        assert result is not None
        assert result.user is None


@pytest.mark.parametrize("token", ["", "x", "a.b.c", "..", "é.ü.ß", "e30.e30.e30", "W10.W10.W10", "a.b", "\udc80.a.b"])
def test_malformed_tokens_are_unrecognized(token: str) -> None:
    assert build_authenticator().authenticate_token(token) is None
    assert service_account_tokens.verify_token(token, KEY) is None


def test_static_token_is_rejected_for_other_audiences() -> None:
    assert (build_authenticator().authenticate_token("static") or [None])[0] == User("ann")
    assert (build_authenticator().authenticate_token("static", ["vault"]) or [None])[0] is None


POD: JsonObject = {"metadata": {"name": "p", "uid": "p1"}}
TERMINATING_POD = with_metadata(POD, deletionTimestamp="2027-01-15T07:58:00Z")  # two minutes before NOW


@pytest.mark.parametrize(
    ("details", "objects", "valid"),
    [
        ({}, {}, True),
        ({"pod": {"name": "p", "uid": "p1"}}, {"pods__ns__p": POD}, True),
        ({"pod": {"name": "p", "uid": "p1"}}, {}, False),
        ({"pod": {"name": "p", "uid": "p0"}}, {"pods__ns__p": POD}, False),
        ({"pod": {"name": "p", "uid": "p1"}}, {"pods__ns__p": TERMINATING_POD}, False),
        ({"pod": {"name": "p", "uid": "p1"}, "node": {"name": "n", "uid": "n1"}}, {"pods__ns__p": POD}, True),
        ({"node": {"name": "n", "uid": "p1"}}, {"nodes____n": POD}, True),
        ({"node": {"name": "n", "uid": "n1"}}, {}, False),
        ({"secret": {"name": "s", "uid": "p1"}}, {"secrets__ns__s": POD}, True),
        ({"secret": {"name": "s", "uid": "p1"}}, {"secrets__other__s": POD}, False),
    ],
)
def test_bound_token_requires_its_object(details: JsonObject, objects: dict[str, JsonObject], valid: bool) -> None:
    result = authenticate(claims(**details), **objects)
    assert (result.user is not None) is valid
    if not valid:
        assert result.failure == "service account token has been invalidated"


def test_token_of_terminating_pod_is_valid_within_leeway() -> None:
    payload = claims(pod={"name": "p", "uid": "p1"}) | {"exp": NOW * 2}
    deleted_at = NOW - 120
    assert authenticate(payload, deleted_at + LEEWAY, pods__ns__p=TERMINATING_POD).user is not None
    assert authenticate(payload, deleted_at + LEEWAY + 1, pods__ns__p=TERMINATING_POD).user is None


def test_user_extra_identifies_pod_and_node() -> None:
    details = {"pod": {"name": "p", "uid": "p1"}, "node": {"name": "n", "uid": "n1"}}
    assert service_account_tokens.build_user_from_claims(claims(**details)).extra == {
        "authentication.kubernetes.io/credential-id": ["JTI=j"],
        "authentication.kubernetes.io/pod-name": ["p"],
        "authentication.kubernetes.io/pod-uid": ["p1"],
        "authentication.kubernetes.io/node-name": ["n"],
        "authentication.kubernetes.io/node-uid": ["n1"],
    }


def test_rejected_token_reports_reason() -> None:
    assert authenticate(claims(), NOW + 100).failure == "service account token has expired"
    for account, failure in (
        (None, 'serviceaccounts "sa" not found'),
        ({"metadata": {**ACCOUNT["metadata"], "uid": "u2"}}, "service account UID (u2) does not match claim (u1)"),
        (with_metadata(ACCOUNT, **TERMINATING_POD["metadata"]), "service account ns/sa has been deleted"),
    ):
        assert authenticate(claims(), serviceaccounts__ns__sa=account).failure == failure


def test_legacy_token_is_valid_while_its_secret_holds_it_and_is_not_marked_invalid() -> None:
    payload = service_account_tokens.build_legacy_claims(ACCOUNT["metadata"], "s")
    token = service_account_tokens.sign_token(payload, KEY)
    secret = {"metadata": {"uid": "s1"}, "data": {"token": base64.b64encode(token.encode()).decode()}}
    assert authenticate(payload, secrets__ns__s=secret).user.name == "system:serviceaccount:ns:sa"
    for revoked in (secret | {"data": {}}, with_metadata(secret, deletionTimestamp="2027-01-01T00:00:00Z")):
        assert authenticate(payload, secrets__ns__s=revoked).failure == "service account token has been invalidated"
    marked = with_metadata(secret, labels={"kubernetes.io/legacy-token-invalid-since": "2027-01-01"})
    assert "has been marked invalid" in authenticate(payload, secrets__ns__s=marked).failure


def test_key_file_can_hold_private_and_public_keys(tmp_path: Path) -> None:
    private = KEY.private_key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    public = KEY.private_key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    (tmp_path / "keys.pem").write_bytes(private + public)
    assert [key.id for key in read_verification_keys(tmp_path / "keys.pem")] == [KEY.public_key.id] * 2
