"""Implement the serviceaccounts/token subresource, and authenticate bearer tokens."""

import hashlib
import hmac
import secrets
from collections.abc import Callable, Mapping, Sequence

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.group_resources import NODES, SECRETS, SERVICE_ACCOUNTS
from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.core import service_account_tokens
from kube32_sim.apis.core.service_account_tokens import (
    INVALID_SINCE_LABEL,
    LAST_USED_LABEL,
    LEGACY_ISSUER,
    SigningKey,
    build_user_from_claims,
)
from kube32_sim.apiserver.registry import reviews
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.reviews import AUTHENTICATION_GROUP, AuthenticationResult

BINDABLE_KINDS = {"Pod": "pods", "Node": "nodes", "Secret": "secrets"}  # deleting the object revokes the token
LEEWAY = 60.0  # seconds for which a token stays valid after its object's deletionTimestamp
_PLURALS = {kind.lower(): plural for kind, plural in BINDABLE_KINDS.items()}


class BearerTokenAuthenticator:
    """Authenticator for static tokens and ServiceAccount tokens.

    Args:
        static: Users by token from the token file, or None if there is no such file.
        now: Returns seconds since the Unix epoch, for checking expiry.
        key: The key that signs ServiceAccount tokens.
        label_secret: Starts adding labels to the Secret with a namespace and name, to record a legacy token's use.
    """

    def __init__(
        self,
        static: Mapping[bytes, User] | None,
        now: Callable[[], float],
        cluster: ObjectReader,
        key: SigningKey,
        label_secret: Callable[[str, str, Mapping[str, str]], None] | None = None,
    ) -> None:
        self.static = static
        self._secret = secrets.token_bytes(32)
        self._users = {self._compute_digest(token): user for token, user in (static or {}).items()}
        self._now = now
        self._cluster = cluster
        self._key = key
        self._label_secret = label_secret

    def authenticate_token(self, token: str, audiences: Sequence[str] = ()) -> AuthenticationResult | None:
        """Authenticate a token, or return None if it is neither a static token nor from a known issuer."""
        targets = audiences or self._key.audiences
        user = self._find_static_user(token)
        if user is not None:
            return _check_audiences(user, self._key.audiences, targets)
        if service_account_tokens.read_unverified_issuer(token) not in (self._key.issuer, LEGACY_ISSUER):
            return None
        claims = service_account_tokens.verify_token(token, self._key)
        if claims is None:
            return AuthenticationResult(None)
        result = _check_audiences(build_user_from_claims(claims), claims.get("aud") or self._key.audiences, targets)
        failure = result.failure or self._check_expiry(claims) or self._check_revoked(claims, token)
        if not failure and claims["iss"] == LEGACY_ISSUER:
            failure = self._track_legacy_token(service_account_tokens.get_private_claims(claims))
        return AuthenticationResult(None, failure=failure) if failure else result

    def _track_legacy_token(self, details: JsonObject) -> str:
        """Record today as the last use of a Secret's token. Return an error if the token cleaner has invalidated it."""
        namespace = details["namespace"]
        name = details["secret"]["name"]
        labels = get_labels(self._cluster.get(SECRETS, namespace, name) or {"metadata": {}})
        today = format_rfc3339(self._now()).partition("T")[0]
        if self._label_secret is not None and labels.get(LAST_USED_LABEL) != today:
            self._label_secret(namespace, name, {LAST_USED_LABEL: today})
        if not labels.get(INVALID_SINCE_LABEL):
            return ""
        return (
            f"the token in secret {namespace}/{name} has been marked invalid; use the TokenRequest API, or remove the "
            f"label {INVALID_SINCE_LABEL} from the secret to allow this token again"
        )

    def _find_static_user(self, token: str) -> User | None:
        """Return the user of a static token, or None if the token is unknown.

        Tokens are looked up by keyed hash to prevent timing attacks.
        """
        return self._users.get(self._compute_digest(token.encode("utf-8", "surrogateescape")))

    def _compute_digest(self, token: bytes) -> bytes:
        return hashlib.blake2s(token, key=self._secret).digest()

    def _check_expiry(self, claims: JsonObject) -> str:
        return "service account token has expired" if self._now() >= claims.get("exp", float("inf")) else ""

    def _check_revoked(self, claims: JsonObject, token: str) -> str:
        """Return the reason why a ServiceAccount token is revoked, or an empty string if it is not.

        A token is revoked if its ServiceAccount or bound object was deleted or recreated. A legacy token is also
        revoked once its Secret no longer contains it.
        """
        details = service_account_tokens.get_private_claims(claims)
        namespace = details["namespace"]
        account = details["serviceaccount"]
        obj = self._cluster.get(SERVICE_ACCOUNTS, namespace, account["name"])
        if obj is None:
            return errors.not_found("", "serviceaccounts", account["name"]).message
        if self._is_deleted(obj):
            return f"service account {namespace}/{account['name']} has been deleted"
        if obj["metadata"]["uid"] != account["uid"]:
            return f"service account UID ({obj['metadata']['uid']}) does not match claim ({account['uid']})"
        # A pod-bound token survives the deletion of its node.
        bound = next((kind for kind in ("secret", "pod", "node") if kind in details), "")
        valid = not bound or self._bound_object_exists(bound, namespace, details[bound])
        if claims["iss"] == LEGACY_ISSUER:
            valid = valid and self._secret_has_token(namespace, details["secret"], token)
        return "" if valid else "service account token has been invalidated"

    def _bound_object_exists(self, kind: str, namespace: str, bound: JsonObject) -> bool:
        obj = self._cluster.get(("", _PLURALS[kind]), "" if kind == "node" else namespace, bound["name"])
        if obj is None or self._is_deleted(obj):
            return False
        return not bound.get("uid") or obj["metadata"]["uid"] == bound["uid"]

    def _is_deleted(self, obj: JsonObject) -> bool:
        since = obj["metadata"].get("deletionTimestamp")
        return since is not None and parse_time(since) < self._now() - LEEWAY

    def _secret_has_token(self, namespace: str, secret: JsonObject, token: str) -> bool:
        """Return whether a legacy token's Secret still contains that token."""
        obj = self._cluster.get(SECRETS, namespace, secret["name"]) or {}
        stored_token: str = (obj.get("data") or {}).get("token", "")
        return hmac.compare_digest(stored_token.encode(), reviews.encode_base64(token).encode())


def _check_audiences(user: User, audiences: Sequence[str], targets: Sequence[str]) -> AuthenticationResult:
    common = [audience for audience in targets if audience in audiences]
    if common:
        return AuthenticationResult(user, common)
    message = (
        f"token audiences {errors.format_go_list(audiences)} is invalid "
        f"for the target audiences {errors.format_go_list(targets)}"
    )
    return AuthenticationResult(None, failure=message)


def create_token(registry: Registry, request: WriteRequest, token_request: JsonObject) -> JsonObject:
    """Handle a TokenRequest for a ServiceAccount."""
    name = (token_request.get("metadata") or {}).get("name", "")
    if name and name != request.name:
        reason = "must match the service account name if specified"
        error = errors.invalid_value("metadata.name", name, reason)
        raise errors.invalid(AUTHENTICATION_GROUP, "TokenRequest", request.name, [error])
    account = registry.get(request).get_object()
    reviews.check_token_request(token_request)
    bound = (token_request.get("spec") or {}).get("boundObjectRef")
    claims = _build_bound_object_claims(registry, request, bound) if bound is not None else {}
    return reviews.issue_token(token_request, account, registry.clock.now(), registry.ids, claims, registry.signing_key)


def _build_bound_object_claims(registry: Registry, request: WriteRequest, reference: JsonObject) -> JsonObject:
    """Return the claims for a token's bound object and, for a pod, its node. Raises ApiError 400, 404 or 409."""
    group, _, version = reference.get("apiVersion", "").rpartition("/")
    kind = reference.get("kind", "")
    name = reference.get("name", "")
    if group or kind not in BINDABLE_KINDS:
        raise errors.bad_request(f"cannot bind token to object of type {group}/{version}, Kind={kind}")
    if not name:
        raise errors.bad_request("Name parameter required.")
    plural = BINDABLE_KINDS[kind]
    obj = registry.lookup.get(("", plural), "" if kind == "Node" else request.namespace, name)
    if obj is None:
        raise errors.not_found("", plural, name)
    if kind == "Pod" and obj["spec"].get("serviceAccountName", "") != request.name:
        raise errors.bad_request(
            f"cannot bind token for serviceaccount {errors.format_go_value(request.name)} to pod running with "
            "different serviceaccount name."
        )
    uid: str = obj["metadata"]["uid"]
    if reference.get("uid") and reference["uid"] != uid:
        reason = (
            f"the UID in the bound object reference ({reference['uid']}) does not match the UID in record. "
            "The object might have been deleted and then recreated"
        )
        raise errors.conflict("", kind, name, reason)
    claims = {kind.lower(): {"name": name, "uid": uid}}
    node = obj["spec"].get("nodeName", "") if kind == "Pod" else ""
    if node:
        node_object = registry.lookup.get(NODES, "", node)
        claims["node"] = (
            {"name": node} if node_object is None else {"name": node, "uid": node_object["metadata"]["uid"]}
        )
    return claims
