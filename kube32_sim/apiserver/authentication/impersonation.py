"""Handle the `Impersonate-*` headers that `kubectl --as` sends.

A user without the `impersonate` verb can still use constrained impersonation, which requires `impersonate-on:MODE:VERB`
on the requested resource and `impersonate:MODE` on the impersonated identity.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import unquote

from multidict import CIMultiDictProxy

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import (
    MASTERS_GROUP,
    UNAUTHENTICATED_GROUP,
    AuthorizationAttributes,
    Authorizer,
)
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.users import ANONYMOUS, SERVICE_ACCOUNT_PREFIX, User, get_service_account_groups
from kube32_sim.apimachinery.util.caches import memoize_short_strings
from kube32_sim.apimachinery.validation.names import validate_dns1123_subdomain
from kube32_sim.apiserver.authorization import authorize
from kube32_sim.apiserver.registry.reviews import AUTHENTICATION_GROUP

EXTRA_PREFIX = "impersonate-extra-"
_AUTHENTICATED = "system:authenticated"
NODE_USER_PREFIX = "system:node:"
NODES_GROUP = "system:nodes"
NODE_NAME_KEY = "authentication.kubernetes.io/node-name"  # user extra: the node of a token's bound pod


def is_impersonation_requested(headers: CIMultiDictProxy[str]) -> bool:
    """Return whether a request has an impersonation header."""
    return any(map(_is_impersonation_header, headers))


@memoize_short_strings
def _is_impersonation_header(name: str) -> bool:
    return name.lower().startswith("impersonate-")


class ImpersonatedUser(NamedTuple):
    """The identity that a request asks to impersonate.

    `account` is the (namespace, name) if the user is a ServiceAccount, otherwise None. `node` is the node name if the
    user is a node, otherwise an empty string.
    """

    user: User
    account: tuple[str, str] | None
    node: str

    @property
    def has_only_name(self) -> bool:
        return not (self.user.uid or self.user.groups or self.user.extra)


def impersonate(
    user: User, headers: CIMultiDictProxy[str], authorizer: Authorizer, request_attributes: AuthorizationAttributes
) -> User:
    """Return the user that the headers impersonate.

    Raise a 400 ApiError if Impersonate-User is missing, or a 403 if `user` may not impersonate that identity.
    """
    target = _parse_headers(headers)
    groups: Sequence[str] = target.user.groups
    try:
        for attributes in _build_attributes(target, "impersonate", ""):
            authorize(authorizer, user, attributes)
    except ApiError:
        modes = _iter_candidate_modes(user, target)
        if not any(_is_mode_allowed(user, target, authorizer, request_attributes, mode) for mode in modes):
            raise
        if target.node:
            groups = [NODES_GROUP]
    if target.account and not groups:
        groups = get_service_account_groups(target.account[0])
    return replace(target.user, groups=_add_implicit_group(target.user.name, groups))


def _parse_headers(headers: CIMultiDictProxy[str]) -> ImpersonatedUser:
    name = _sanitize_header(headers.get("Impersonate-User", ""))
    if not name:
        raise errors.bad_request("impersonating a group, a uid or extra fields requires the Impersonate-User header")
    extra: dict[str, list[str]] = {}
    for header, value in headers.items():
        if header.lower().startswith(EXTRA_PREFIX):
            extra.setdefault(unquote(header[len(EXTRA_PREFIX) :].lower()), []).append(_sanitize_header(value))
    groups = tuple(map(_sanitize_header, headers.getall("Impersonate-Group", [])))
    node = name.removeprefix(NODE_USER_PREFIX) if name.startswith(NODE_USER_PREFIX) else ""
    if node and validate_dns1123_subdomain(node, prefix=False):
        node = ""
    uid = _sanitize_header(headers.get("Impersonate-Uid", ""))
    return ImpersonatedUser(User(name, uid, groups, extra), _split_service_account(name), node)


def _sanitize_header(header: str) -> str:
    """Replace invalid UTF-8 so that the header value can appear in a response."""
    return header.encode("utf-8", "surrogateescape").decode("utf-8", "replace")


def _iter_candidate_modes(user: User, impersonated: ImpersonatedUser) -> Iterator[str]:
    if impersonated.node:
        if impersonated.has_only_name:
            if _split_service_account(user.name) and list(user.extra.get(NODE_NAME_KEY, ())) == [impersonated.node]:
                yield "associated-node"
            yield "arbitrary-node"
    elif impersonated.account:
        if impersonated.has_only_name:
            yield "serviceaccount"
    elif MASTERS_GROUP not in impersonated.user.groups and "" not in impersonated.user.groups:
        yield "user-info"


def _is_mode_allowed(
    user: User, impersonated: ImpersonatedUser, authorizer: Authorizer, attributes: AuthorizationAttributes, mode: str
) -> bool:
    verb = f"impersonate-on:{mode}:{attributes.verb}"
    if not authorizer.decide(user, attributes._replace(verb=verb)).allowed:
        return False
    required = list(_build_attributes(impersonated, f"impersonate:{mode}", AUTHENTICATION_GROUP))
    if mode == "associated-node":  # `_iter_candidate_modes` has already checked the node name
        required = [permission._replace(name="*") for permission in required]
    return all(authorizer.decide(user, permission).allowed for permission in required)


def _split_service_account(name: str) -> tuple[str, str] | None:
    """Return the (namespace, name) in a ServiceAccount username, or None for other users."""
    namespace, colon, account = name.removeprefix(SERVICE_ACCOUNT_PREFIX).partition(":")
    valid = name.startswith(SERVICE_ACCOUNT_PREFIX) and colon and namespace and account and ":" not in account
    return (namespace, account) if valid else None


def _build_attributes(impersonated: ImpersonatedUser, verb: str, group: str) -> Iterator[AuthorizationAttributes]:
    """Yield the authorization attributes to check before a caller may impersonate an identity.

    `group` is the API group in which the username and groups are checked. If it is the core group, a node is checked as
    an ordinary user.
    """
    user = impersonated.user
    if impersonated.account is not None:
        namespace, name = impersonated.account
        yield AuthorizationAttributes(verb, group, "v1", "serviceaccounts", namespace=namespace, name=name)
    elif impersonated.node and group:
        yield AuthorizationAttributes(verb, group, "v1", "nodes", name=impersonated.node)
    else:
        yield AuthorizationAttributes(verb, group, "v1", "users", name=user.name)
    for user_group in user.groups:
        yield AuthorizationAttributes(verb, group, "v1", "groups", name=user_group)
    for key, values in user.extra.items():
        for value in values:
            yield AuthorizationAttributes(verb, AUTHENTICATION_GROUP, "v1", "userextras", key, name=value)
    if user.uid:
        yield AuthorizationAttributes(verb, AUTHENTICATION_GROUP, "v1", "uids", name=user.uid)


def _add_implicit_group(name: str, groups: Sequence[str]) -> tuple[str, ...]:
    """Return `groups` with the user's implicit group added if it is missing.

    The anonymous user gets `system:unauthenticated`. Other users get `system:authenticated`, unless `groups` contains
    `system:unauthenticated`.
    """
    if name == ANONYMOUS.name:
        return tuple(groups) if UNAUTHENTICATED_GROUP in groups else (*groups, UNAUTHENTICATED_GROUP)
    present = _AUTHENTICATED in groups or UNAUTHENTICATED_GROUP in groups
    return tuple(groups) if present else (*groups, _AUTHENTICATED)
