"""Property test that compares the indexed RBAC authorizer with a reference implementation."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.rbac.authorizer import RbacAuthorizer
from tests.support.rbac import ReferenceAuthorizer, binding

VERBS, GROUPS, NAMES = ("get", "list", "*"), ("", "apps", "*"), ("a", "b", "")
RESOURCES = ("pods", "pods/log", "deployments", "*", "*/log", "*/scale")
PATHS = ("/api", "/api/*", "/apis/x", "*", "/healthz")
NAMESPACES = ("", "n1", "n2")
USERS = ("ann", "bob", "system:serviceaccount:n1:sa", "system:serviceaccount:n2:sa")


def subsets(values: tuple[str, ...], min_size: int = 1) -> st.SearchStrategy[list[str]]:
    return st.lists(st.sampled_from(values), min_size=min_size, max_size=3, unique=True)


resource_rules = st.fixed_dictionaries(
    {"verbs": subsets(VERBS), "apiGroups": subsets(GROUPS), "resources": subsets(RESOURCES)},
    optional={"resourceNames": subsets(NAMES[:2])},
)
path_rules = st.fixed_dictionaries({"verbs": subsets(VERBS), "nonResourceURLs": subsets(PATHS)})
role_names = st.sampled_from(("r1", "r2", "r3"))
keys = st.tuples(st.sampled_from(NAMESPACES), role_names)
subjects = st.sampled_from(
    ("User:ann", "User:bob", "Group:devs", "Group:ops", "ServiceAccount:sa", "ServiceAccount:n1/sa", "User:" + USERS[3])
)
bindings = st.builds(
    lambda name, role, words, kind: binding(name, role, *words, kind=kind),
    role_names,
    role_names,
    st.lists(subjects, max_size=3),
    st.sampled_from(("Role", "ClusterRole")),
)
changes = st.one_of(
    st.tuples(st.just("role"), keys, st.lists(resource_rules | path_rules, max_size=3)),
    st.tuples(st.just("binding"), st.tuples(st.sampled_from(NAMESPACES), role_names), bindings),
    st.tuples(st.sampled_from(("no role", "no binding")), keys, st.none()),
)
request_attributes = st.one_of(
    st.builds(
        AuthorizationAttributes,
        st.sampled_from(("get", "list", "delete")),
        st.sampled_from(("", "apps", "batch")),
        st.just("v1"),
        st.sampled_from(("pods", "deployments")),
        st.sampled_from(("", "log", "scale")),
        st.sampled_from(NAMESPACES),
        st.sampled_from(NAMES),
    ),
    st.builds(lambda verb, path: AuthorizationAttributes(verb, path=path), st.sampled_from(("get", "head")),
              st.sampled_from(("/api", "/api/v1", "/apis/x", "/healthz", "/other"))),
)  # fmt: skip
users = st.builds(
    lambda name, groups: User(name, "", tuple(groups)), st.sampled_from(USERS), subsets(("devs", "ops", "no"), 0)
)


@pytest.mark.slow
@settings(max_examples=150)
@given(st.lists(changes, max_size=14), st.lists(st.tuples(users, request_attributes), min_size=1, max_size=8))
def test_indexed_authorizer_matches_reference(
    history: list[tuple[str, tuple[str, str], Any]], requests: list[tuple[User, AuthorizationAttributes]]
) -> None:
    authorizer = RbacAuthorizer()
    roles: dict[tuple[str, str], Any] = {}
    stored: dict[tuple[str, str], Any] = {}
    reference = ReferenceAuthorizer(roles, stored)
    for kind, key, obj in history:
        if kind == "role":
            roles[key] = obj
            authorizer.put_role(*key, obj)
        elif kind == "binding":
            stored[key] = obj
            authorizer.put_binding(*key, obj)
        elif kind == "no role":
            roles.pop(key, None)
            authorizer.drop_role(*key)
        else:
            stored.pop(key, None)
            authorizer.drop_binding(*key)
        user, attributes = requests[0]
        assert authorizer.decide(user, attributes) == reference.decide(user, attributes)
    for user, attributes in requests:
        assert authorizer.decide(user, attributes) == reference.decide(user, attributes)
