"""Kinds that store nothing: a POST is answered at once from who asks and what is asked.

SubjectAccessReview and its relatives, which the authorizer answers; TokenReview, which is told whose a token is; and
requests for tokens of ServiceAccounts (`apis.core.service_account_tokens` makes them).  Pure: time and chance come as
arguments.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.authorization import Attributes, Authorizer
from kube32_sim.apimachinery.errors import FieldError, bad_request, invalid, invalid_value, method_not_allowed
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import SERVICE_ACCOUNT_PREFIX, User
from kube32_sim.apimachinery.util.clock import rfc3339
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis import authorization
from kube32_sim.apis.core.service_account_tokens import AUDIENCE, ISSUER, PROCESS_SIGNING_KEY, SigningKey, sign_token

_AUTHORIZATION = "authorization.k8s.io"
_AUTHENTICATION = "authentication.k8s.io"
_MIN_EXPIRATION_SECONDS = 600
_MAX_EXPIRATION_SECONDS = 1 << 32
_HOUR = 3600


class AuthenticationResult(NamedTuple):
    """Whose a token is.

    user: None where it is nobody's; failure: why, "" where nothing can be told.  audiences: of those asked for, for
    whom it is.
    """

    user: User | None
    audiences: Sequence[str] = ()
    failure: str = ""


class TokenAuthenticator(Protocol):
    def known(self, token: str, audiences: Sequence[str] = ()) -> AuthenticationResult | None:
        """None for a token that nobody here has made.  audiences: for whom it has to be; none: for the API server."""


class ReviewContext(NamedTuple):
    """Who asks and when (RFC 3339), and who knows the answers."""

    user: User
    now: str
    authorizer: Authorizer
    tokens: TokenAuthenticator


def review(resource_type: ResourceType, obj: JsonObject, context: ReviewContext) -> JsonObject:
    """A decoded review object with its status, apiVersion and kind; raises ApiError 400, 405 and 422."""
    if resource_type.kind not in _HANDLERS:
        raise method_not_allowed()
    answered = {key: value for key, value in obj.items() if key not in ("kind", "apiVersion", "status")}
    answered.setdefault("metadata", {})
    answered["status"] = _HANDLERS[resource_type.kind](answered, context)
    return {"kind": resource_type.kind, "apiVersion": resource_type.api_version, **answered}


def _review_self_subject(obj: JsonObject, context: ReviewContext) -> JsonObject:
    obj["metadata"] = {"creationTimestamp": context.now}
    return {"userInfo": context.user.info()}


def _review_self_access(obj: JsonObject, context: ReviewContext) -> JsonObject:
    _raise_if_invalid(authorization.validate_self_access(obj))
    return _authorize(obj["spec"], context.user, context)


def _review_subject_access(obj: JsonObject, context: ReviewContext) -> JsonObject:
    _raise_if_invalid(authorization.validate_subject_access(obj))
    return _authorize(obj["spec"], _parse_user(obj["spec"]), context)


def _review_local_access(obj: JsonObject, context: ReviewContext) -> JsonObject:
    _raise_if_invalid(authorization.validate_local_access(obj))
    return _authorize(obj["spec"], _parse_user(obj["spec"]), context)


def _raise_if_invalid(errors: list[FieldError]) -> None:
    if errors:
        raise invalid(_AUTHORIZATION, "", "", errors)


def _parse_user(spec: JsonObject) -> User:
    return User(spec.get("user", ""), spec.get("uid", ""), tuple(spec.get("groups") or ()), spec.get("extra") or {})


def _parse_attributes(spec: JsonObject) -> Attributes:
    path = spec.get("nonResourceAttributes")
    if path is not None:
        return Attributes(path.get("verb", ""), path=path.get("path", ""))
    asked = spec["resourceAttributes"]
    names = ("verb", "group", "version", "resource", "subresource", "namespace", "name")
    return Attributes(**{name: asked.get(name, "") for name in names})


def _authorize(spec: JsonObject, user: User, context: ReviewContext) -> JsonObject:
    decision = context.authorizer.decide(user, _parse_attributes(spec))
    status: JsonObject = {"allowed": decision.allowed}
    if decision.reason:
        status["reason"] = decision.reason
    return status


def _review_self_rules(obj: JsonObject, context: ReviewContext) -> JsonObject:
    namespace = (obj.get("spec") or {}).get("namespace")
    if not namespace:
        raise bad_request("no namespace on request")
    rules = context.authorizer.rules(context.user, namespace)
    status: JsonObject = {
        "resourceRules": list(rules.resource),
        "nonResourceRules": list(rules.path),
        "incomplete": rules.incomplete,
    }
    if rules.error:
        status["evaluationError"] = rules.error
    return status


def _review_token(obj: JsonObject, context: ReviewContext) -> JsonObject:
    spec = obj.get("spec") or {}
    token = spec.get("token", "")
    if not token:
        raise bad_request("token is required for TokenReview in authentication")
    known = context.tokens.known(token, spec.get("audiences") or ())
    if known is None or known.user is None:
        reason = known.failure if known is not None else ""
        return {"user": {}, "error": f"[invalid bearer token, {reason}]" if reason else "invalid bearer token"}
    return {"authenticated": True, "user": known.user.info(), "audiences": list(known.audiences)}


_HANDLERS: dict[str, Callable[[JsonObject, ReviewContext], JsonObject]] = {
    "SelfSubjectReview": _review_self_subject,
    "SelfSubjectAccessReview": _review_self_access,
    "SubjectAccessReview": _review_subject_access,
    "LocalSubjectAccessReview": _review_local_access,
    "SelfSubjectRulesReview": _review_self_rules,
    "TokenReview": _review_token,
}


def issue_token(
    request: JsonObject,
    account: JsonObject,
    now: float,
    ids: IdGenerator,
    binding: JsonObject,
    key: SigningKey = PROCESS_SIGNING_KEY,
) -> JsonObject:
    """The answer to a checked TokenRequest for a stored ServiceAccount, with apiVersion and kind.

    now: seconds since 1970.  binding: claims about what the token is bound to: `{"pod": {"name": …, "uid": …}}`.
    """
    spec = dict(request.get("spec") or {})
    spec["audiences"] = spec.get("audiences") or [AUDIENCE]
    seconds = spec.setdefault("expirationSeconds", _HOUR)
    source = account["metadata"]
    token = sign_token(_build_claims(source, spec, int(now), ids, binding), key)
    metadata = {key: source[key] for key in ("name", "namespace", "uid") if key in source}
    return {
        "kind": "TokenRequest",
        "apiVersion": f"{_AUTHENTICATION}/v1",
        "metadata": {**metadata, "creationTimestamp": rfc3339(now)},
        "spec": spec,
        "status": {"token": token, "expirationTimestamp": rfc3339(now + seconds)},
    }


def check_token_request(request: JsonObject) -> None:
    """Raises ApiError 422 for a time that no token lasts."""
    seconds = (request.get("spec") or {}).get("expirationSeconds", _HOUR)
    reason = ""
    if seconds < _MIN_EXPIRATION_SECONDS:
        reason = "may not specify a duration less than 10 minutes"
    elif seconds > _MAX_EXPIRATION_SECONDS:
        reason = "may not specify a duration larger than 2^32 seconds"
    if reason:
        error = invalid_value("spec.expirationSeconds", seconds, reason)
        raise invalid(_AUTHENTICATION, "TokenRequest", "", [error])


def _build_claims(
    account: JsonObject, spec: JsonObject, started: int, ids: IdGenerator, binding: JsonObject
) -> JsonObject:
    namespace, name = account.get("namespace", ""), account.get("name", "")
    whose = {"namespace": namespace, "serviceaccount": {"name": name, "uid": account.get("uid", "")}}
    return {
        "aud": spec["audiences"],
        "exp": started + spec["expirationSeconds"],
        "iat": started,
        "iss": ISSUER,
        "jti": ids.uid(),
        "kubernetes.io": {**whose, **binding},
        "nbf": started,
        "sub": f"{SERVICE_ACCOUNT_PREFIX}{namespace}:{name}",
    }


def encode_base64(text: str) -> str:
    """A text as a Secret's data keeps it."""
    return base64.b64encode(text.encode("utf-8", "surrogatepass")).decode()
