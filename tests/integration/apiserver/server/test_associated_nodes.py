"""Test that a ServiceAccount can impersonate only the node that its pod runs on."""

import pytest
from multidict import CIMultiDict, CIMultiDictProxy

from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, AuthorizationAttributes
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apis.rbac.authorizer import RbacAuthorizer
from kube32_sim.apiserver.authentication.impersonation import NODE_NAME_KEY, impersonate
from tests.support.rbac import binding, rule

AGENT = User("system:serviceaccount:ns:agent", extra={NODE_NAME_KEY: ["a"]})
LIST = AuthorizationAttributes("list", "", "v1", "pods")


def impersonate_user(name: str, agent: User = AGENT, attributes: AuthorizationAttributes = LIST) -> User:
    policy = RbacAuthorizer()
    rules = [
        rule("impersonate:associated-node", "nodes", "authentication.k8s.io", names="*"),
        rule("impersonate-on:associated-node:list", "pods"),
    ]
    policy.put_role("", "agent", rules)
    policy.put_binding("", "agent", binding("agent", "agent", "ServiceAccount:ns/agent"))
    headers = CIMultiDictProxy(CIMultiDict({"Impersonate-User": name}))
    return impersonate(agent, headers, policy, attributes)


def test_service_account_can_impersonate_associated_node() -> None:
    assert impersonate_user("system:node:a") == User("system:node:a", "", ("system:nodes", "system:authenticated"))


@pytest.mark.parametrize(
    ("name", "agent", "attributes"),
    [
        ("system:node:b", AGENT, LIST),
        ("system:node:a", User(AGENT.name), LIST),
        ("system:node:a", AGENT, LIST._replace(verb="get")),
        ("system:node:A", AGENT, LIST),
        ("a", AGENT, LIST),
    ],
)
def test_impersonation_with_other_node_or_verb_is_denied(
    name: str, agent: User, attributes: AuthorizationAttributes
) -> None:
    with pytest.raises(ApiError, match='cannot impersonate resource "users"'):
        impersonate_user(name, agent, attributes)


def test_invalid_utf8_in_impersonation_headers_is_replaced() -> None:
    """In aiohttp, invalid bytes become lone surrogates, which a response could not encode."""
    headers = {"Impersonate-User": "\udce9", "Impersonate-Group": "\udcff", "Impersonate-Uid": "\udc80"}
    multidict = CIMultiDictProxy(CIMultiDict(headers | {"Impersonate-Extra-a": "\udc81"}))
    user = impersonate(ADMIN, multidict, ALWAYS_ALLOW, LIST)
    assert user == User("\ufffd", "\ufffd", ("\ufffd", "system:authenticated"), {"a": ["\ufffd"]})
