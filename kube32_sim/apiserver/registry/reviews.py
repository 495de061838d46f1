"""Handle access reviews, token reviews and token requests, none of which are stored."""

import base64
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.errors import FieldError, bad_request, invalid, method_not_allowed
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import SERVICE_ACCOUNT_PREFIX, User
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis import authorization
from kube32_sim.apis.core.service_account_tokens import SigningKey, sign_token
from kube32_sim.apis.validation import validate_format, validate_token_expiration

_AUTHORIZATION = "authorization.k8s.io"
AUTHENTICATION_GROUP = "authentication.k8s.io"
_HOUR = 3600


class AuthenticationResult(NamedTuple):
    """The result of authenticating a token.

    Attributes:
        user: The token's user, or None if the token is invalid.
        audiences: The requested audiences for which the token is valid.
        failure: The reason why the token is invalid, if known.
    """

    user: User | None
    audiences: Sequence[str] = ()
    failure: str = ""


class TokenAuthenticator(Protocol):
    """Authenticator for the bearer tokens in TokenReviews."""

    def authenticate_token(self, token: str, audiences: Sequence[str] = ()) -> AuthenticationResult | None:
        """Authenticate a token, or return None if it is unrecognized. The default audience is the API server."""


class ReviewContext(NamedTuple):
    """The requesting user, the RFC 3339 time, and the authorizer and authenticator that evaluate a review."""

    user: User
    now: str
    authorizer: Authorizer
    tokens: TokenAuthenticator


def review(resource_type: ResourceType, obj: JsonObject, context: ReviewContext) -> JsonObject:
    """Evaluate a review and return it with its status, apiVersion and kind. Raises ApiError 400, 405 or 422."""
    if resource_type.kind not in _HANDLERS:
        raise method_not_allowed()
    response = {key: value for key, value in obj.items() if key not in ("kind", "apiVersion", "status")}
    response.setdefault("metadata", {})
    response["status"] = _HANDLERS[resource_type.kind](response, context)
    return {"kind": resource_type.kind, "apiVersion": resource_type.api_version, **response}


def _review_self_subject(obj: JsonObject, context: ReviewContext) -> JsonObject:
    obj["metadata"] = {"creationTimestamp": context.now}
    return {"userInfo": context.user.to_user_info()}


def _review_self_access(obj: JsonObject, context: ReviewContext) -> JsonObject:
    _raise_if_invalid(authorization.validate_self_access_review(obj))
    return _authorize(obj["spec"], context.user, context)


def _review_subject_access(obj: JsonObject, context: ReviewContext) -> JsonObject:
    _raise_if_invalid(authorization.validate_subject_access_review(obj))
    return _authorize(obj["spec"], _parse_user(obj["spec"]), context)


def _review_local_access(obj: JsonObject, context: ReviewContext) -> JsonObject:
    _raise_if_invalid(authorization.validate_local_access_review(obj))
    return _authorize(obj["spec"], _parse_user(obj["spec"]), context)


def _raise_if_invalid(errors: list[FieldError]) -> None:
    if errors:
        raise invalid(_AUTHORIZATION, "", "", errors)


def _parse_user(spec: JsonObject) -> User:
    return User(spec.get("user", ""), spec.get("uid", ""), tuple(spec.get("groups") or ()), spec.get("extra") or {})


def _parse_attributes(spec: JsonObject) -> AuthorizationAttributes:
    path = spec.get("nonResourceAttributes")
    if path is not None:
        return AuthorizationAttributes(path.get("verb", ""), path=path.get("path", ""))
    attributes = spec["resourceAttributes"]
    names = ("verb", "group", "version", "resource", "subresource", "namespace", "name")
    return AuthorizationAttributes(**{name: attributes.get(name, "") for name in names})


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
    rules = context.authorizer.list_rules(context.user, namespace)
    status: JsonObject = {
        "resourceRules": list(rules.resource_rules),
        "nonResourceRules": list(rules.non_resource_rules),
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
    result = context.tokens.authenticate_token(token, spec.get("audiences") or ())
    if result is None or result.user is None:
        reason = result.failure if result is not None else ""
        return {"user": {}, "error": f"[invalid bearer token, {reason}]" if reason else "invalid bearer token"}
    return {"authenticated": True, "user": result.user.to_user_info(), "audiences": list(result.audiences)}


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
    key: SigningKey,
) -> JsonObject:
    """Issue a ServiceAccount token and return the response to a validated TokenRequest.

    Args:
        now: Seconds since the Unix epoch.
        binding: Claims for the bound object, such as `{"pod": {"name": ..., "uid": ...}}`.
    """
    spec = dict(request.get("spec") or {})
    spec["audiences"] = spec.get("audiences") or [key.audiences[0]]
    seconds = spec.setdefault("expirationSeconds", _HOUR)
    source = account["metadata"]
    token = sign_token(_build_claims(source, spec, int(now), ids, binding, key.issuer), key)
    metadata = {key: source[key] for key in ("name", "namespace", "uid") if key in source}
    return {
        "kind": "TokenRequest",
        "apiVersion": f"{AUTHENTICATION_GROUP}/v1",
        "metadata": {**request.get("metadata", {}), **metadata, "creationTimestamp": format_rfc3339(now)},
        "spec": spec,
        "status": {"token": token, "expirationTimestamp": format_rfc3339(now + seconds)},
    }


def check_token_request(request: JsonObject) -> None:
    """Raise a 422 if expirationSeconds is out of range."""
    seconds = (request.get("spec") or {}).get("expirationSeconds", _HOUR)
    if errors := validate_format(seconds, validate_token_expiration, "spec.expirationSeconds"):
        raise invalid(AUTHENTICATION_GROUP, "TokenRequest", "", errors)


def _build_claims(
    account: JsonObject, spec: JsonObject, issued_at: int, ids: IdGenerator, binding: JsonObject, issuer: str
) -> JsonObject:
    namespace = account.get("namespace", "")
    name = account.get("name", "")
    account_claims = {"namespace": namespace, "serviceaccount": {"name": name, "uid": account.get("uid", "")}}
    return {
        "aud": spec["audiences"],
        "exp": issued_at + spec["expirationSeconds"],
        "iat": issued_at,
        "iss": issuer,
        "jti": ids.generate_uid(),
        "kubernetes.io": {**account_claims, **binding},
        "nbf": issued_at,
        "sub": f"{SERVICE_ACCOUNT_PREFIX}{namespace}:{name}",
    }


def encode_base64(text: str) -> str:
    """Encode text as base64, for the data of a Secret."""
    return base64.b64encode(text.encode("utf-8", "surrogatepass")).decode()
