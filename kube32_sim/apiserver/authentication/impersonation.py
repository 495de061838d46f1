"""Acting as somebody else: `Impersonate-User` and its companions, as `kubectl --as` sends them.

Who may not `impersonate` may be allowed to do it for some requests only (constrained impersonation): with the verb
`impersonate-on:MODE:VERB` for what is asked, and `impersonate:MODE` for whom he acts as.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import unquote

from multidict import CIMultiDictProxy

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import MASTERS_GROUP, UNAUTHENTICATED_GROUP, Attributes, Authorizer
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.users import ANONYMOUS, SERVICE_ACCOUNT_PREFIX, User, service_account_groups
from kube32_sim.apimachinery.validation.names import validate_dns1123_subdomain
from kube32_sim.apiserver.authorization import authorize

EXTRA_PREFIX = "impersonate-extra-"
AUTHENTICATION_GROUP = "authentication.k8s.io"
_AUTHENTICATED = "system:authenticated"
NODE_USER_PREFIX, NODES_GROUP = "system:node:", "system:nodes"
NODE_NAME_KEY = "authentication.kubernetes.io/node-name"
"""In the extra of a ServiceAccount: where the pod runs that its token is bound to."""


def is_requested(headers: CIMultiDictProxy[str]) -> bool:
    return any(name[:12].lower() == "impersonate-" for name in headers)


class ImpersonatedUser(NamedTuple):
    """Whom somebody wants to act as.  account: namespace and name where it is a ServiceAccount.  node: where one."""

    user: User
    account: tuple[str, str] | None
    node: str

    @property
    def only_name(self) -> bool:
        return not (self.user.uid or self.user.groups or self.user.extra)


def impersonate(user: User, headers: CIMultiDictProxy[str], authorizer: Authorizer, asked: Attributes) -> User:
    """Who a request is to be taken for; ApiError 403 where the user may not act as that one.

    asked: what the request is about.
    """
    whom = _parse_headers(headers)
    groups: Sequence[str] = whom.user.groups
    try:
        for attributes in _build_attributes(whom, "impersonate", ""):
            authorize(authorizer, user, attributes)
    except ApiError:
        mode = _find_allowed_mode(user, whom, authorizer, asked)
        if not mode:
            raise
        if whom.node:
            groups = [NODES_GROUP]
    if whom.account and not groups:
        groups = service_account_groups(whom.account[0])
    return replace(whom.user, groups=_add_implicit_group(whom.user.name, groups))


def _parse_headers(headers: CIMultiDictProxy[str]) -> ImpersonatedUser:
    name = _sanitize_header(headers.get("Impersonate-User", ""))
    if not name:
        raise errors.bad_request("impersonating a group, a uid or extra fields needs Impersonate-User beside them")
    extra: dict[str, list[str]] = {}
    for header, value in headers.items():
        if header.lower().startswith(EXTRA_PREFIX):
            extra.setdefault(unquote(header[len(EXTRA_PREFIX) :].lower()), []).append(_sanitize_header(value))
    groups = tuple(map(_sanitize_header, headers.getall("Impersonate-Group", [])))
    node = name.removeprefix(NODE_USER_PREFIX) if name.startswith(NODE_USER_PREFIX) else ""
    if node and validate_dns1123_subdomain(node, prefix=False):
        node = ""
    return ImpersonatedUser(
        User(name, _sanitize_header(headers.get("Impersonate-Uid", "")), groups, extra),
        _split_service_account(name),
        node,
    )


def _sanitize_header(header: str) -> str:
    """A header that is no UTF-8 as it is shown in an answer."""
    return header.encode("utf-8", "surrogateescape").decode("utf-8", "replace")


def _find_allowed_mode(
    user: User, impersonated: ImpersonatedUser, authorizer: Authorizer, attributes: Attributes
) -> str:
    """The first mode of constrained impersonation that allows it; "" for none."""
    return next(
        (
            mode
            for mode in _candidate_modes(user, impersonated)
            if _is_mode_allowed(user, impersonated, authorizer, attributes, mode)
        ),
        "",
    )


def _candidate_modes(user: User, impersonated: ImpersonatedUser) -> Iterator[str]:
    if impersonated.node:
        if impersonated.only_name:
            if _split_service_account(user.name) and list(user.extra.get(NODE_NAME_KEY, ())) == [impersonated.node]:
                yield "associated-node"
            yield "arbitrary-node"
    elif impersonated.account:
        if impersonated.only_name:
            yield "serviceaccount"
    elif MASTERS_GROUP not in impersonated.user.groups and "" not in impersonated.user.groups:
        yield "user-info"


def _is_mode_allowed(
    user: User, impersonated: ImpersonatedUser, authorizer: Authorizer, attributes: Attributes, mode: str
) -> bool:
    verb = f"impersonate-on:{mode}:{attributes.verb}"
    if not authorizer.decide(user, attributes._replace(verb=verb)).allowed:
        return False
    wanted = list(_build_attributes(impersonated, f"impersonate:{mode}", AUTHENTICATION_GROUP))
    if mode == "associated-node":  # which of them it is has been looked at
        wanted = [each._replace(name="*") for each in wanted]
    return all(authorizer.decide(user, each).allowed for each in wanted)


def _split_service_account(name: str) -> tuple[str, str] | None:
    """(namespace, name) of the ServiceAccount of that user name."""
    namespace, colon, account = name.removeprefix(SERVICE_ACCOUNT_PREFIX).partition(":")
    whole = name.startswith(SERVICE_ACCOUNT_PREFIX) and colon and namespace and account and ":" not in account
    return (namespace, account) if whole else None


def _build_attributes(impersonated: ImpersonatedUser, verb: str, group: str) -> Iterator[Attributes]:
    """group: of users, groups and accounts.  Nodes are users where the group is the core one, as they ever were."""
    user = impersonated.user
    if impersonated.account is not None:
        namespace, name = impersonated.account
        yield Attributes(verb, group, "v1", "serviceaccounts", namespace=namespace, name=name)
    elif impersonated.node and group:
        yield Attributes(verb, group, "v1", "nodes", name=impersonated.node)
    else:
        yield Attributes(verb, group, "v1", "users", name=user.name)
    for each in user.groups:
        yield Attributes(verb, group, "v1", "groups", name=each)
    for key, values in user.extra.items():
        for value in values:
            yield Attributes(verb, AUTHENTICATION_GROUP, "v1", "userextras", key, name=value)
    if user.uid:
        yield Attributes(verb, AUTHENTICATION_GROUP, "v1", "uids", name=user.uid)


def _add_implicit_group(name: str, groups: Sequence[str]) -> tuple[str, ...]:
    """Everybody is known or unknown, whatever groups were asked for."""
    if name == ANONYMOUS.name:
        return tuple(groups) if UNAUTHENTICATED_GROUP in groups else (*groups, UNAUTHENTICATED_GROUP)
    told = _AUTHENTICATED in groups or UNAUTHENTICATED_GROUP in groups
    return tuple(groups) if told else (*groups, _AUTHENTICATED)
