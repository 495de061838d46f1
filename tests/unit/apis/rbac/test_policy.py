"""Test RBAC decisions and their upstream-compatible reasons."""

import pytest

from kube32_sim.apimachinery.authorization import (
    ALWAYS_ALLOW,
    AlwaysDenyAuthorizer,
    AuthorizationAttributes,
    Decision,
    UnionAuthorizer,
    format_forbidden_message,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, ANONYMOUS, User
from kube32_sim.apis.rbac.authorizer import MAX_CACHED_USERS, MAX_RULE_EXPANSION, GrantIndex, RbacAuthorizer
from tests.support.rbac import binding, rule

ANN = User("ann", "", ("devs", "system:authenticated"))
ROBOT = User("system:serviceaccount:ns:robot", "", ("system:serviceaccounts",))


def policy_of(*rules: JsonObject, subject: str = "User:ann", namespace: str = "") -> RbacAuthorizer:
    """Build an authorizer with one role bound to one subject."""
    policy = RbacAuthorizer()
    policy.put_role("", "r", rules)
    policy.put_binding(namespace, "b", binding("b", "r", subject))
    return policy


@pytest.mark.parametrize(
    ("policy_rule", "attributes", "allowed"),
    [
        (rule("get", "pods"), AuthorizationAttributes("get", resource="pods"), True),
        (rule("*", "pods"), AuthorizationAttributes("made-up", resource="pods"), True),
        (rule("get", "pods"), AuthorizationAttributes("list", resource="pods"), False),
        (rule("get", "pods"), AuthorizationAttributes("get", "apps", resource="pods"), False),
        (rule("get", "pods", "*"), AuthorizationAttributes("get", "apps", resource="pods"), True),
        (rule("get", "pods"), AuthorizationAttributes("get", resource="pods", subresource="log"), False),
        (rule("get", "pods/log"), AuthorizationAttributes("get", resource="pods", subresource="log"), True),
        (rule("get", "pods/log"), AuthorizationAttributes("get", resource="pods"), False),
        (rule("get", "*/log"), AuthorizationAttributes("get", resource="pods", subresource="log"), True),
        (rule("get", "*/log"), AuthorizationAttributes("get", resource="pods", subresource="alog"), False),
        (rule("get", "*"), AuthorizationAttributes("get", resource="pods", subresource="log"), True),
        (rule("get", "pods/*"), AuthorizationAttributes("get", resource="pods", subresource="log"), False),
        (rule("get", "pods", names="a,b"), AuthorizationAttributes("get", resource="pods", name="b"), True),
        (rule("get", "pods", names="a"), AuthorizationAttributes("get", resource="pods", name="b"), False),
        (rule("list", "pods", names="a"), AuthorizationAttributes("list", resource="pods"), False),
        (rule("get", urls="/api"), AuthorizationAttributes("get", path="/api"), True),
        (rule("get", urls="/api"), AuthorizationAttributes("get", path="/api/v1"), False),
        (rule("get", urls="/api/*"), AuthorizationAttributes("get", path="/api/v1"), True),
        (rule("get", urls="/api/*"), AuthorizationAttributes("get", path="/api"), False),
        (rule("*", urls="*"), AuthorizationAttributes("post", path="/logs"), True),
        (rule("*", "*", "*"), AuthorizationAttributes("get", path="/api"), False),
        (rule("*", urls="*"), AuthorizationAttributes("get", resource="pods"), False),
    ],
)
def test_rule_matches_request_attributes(
    policy_rule: JsonObject, attributes: AuthorizationAttributes, allowed: bool
) -> None:
    assert policy_of(policy_rule).decide(ANN, attributes).allowed is allowed


READ = AuthorizationAttributes("get", resource="pods", namespace="ns")


@pytest.mark.parametrize(
    ("subject", "namespace", "user", "reason"),
    [
        ("User:ann", "", ANN, 'ClusterRoleBinding "b" of ClusterRole "r" to User "ann"'),
        ("Group:devs", "", ANN, 'ClusterRoleBinding "b" of ClusterRole "r" to Group "devs"'),
        ("User:ann", "ns", ANN, 'RoleBinding "b/ns" of ClusterRole "r" to User "ann"'),
        ("ServiceAccount:robot", "ns", ROBOT, 'RoleBinding "b/ns" of ClusterRole "r" to ServiceAccount "robot/ns"'),
        (
            "ServiceAccount:ns/robot",
            "",
            ROBOT,
            'ClusterRoleBinding "b" of ClusterRole "r" to ServiceAccount "robot/ns"',
        ),
        (f"User:{ROBOT.name}", "", ROBOT, f'ClusterRoleBinding "b" of ClusterRole "r" to User "{ROBOT.name}"'),
    ],
)
def test_allow_reason_names_binding_role_and_subject(subject: str, namespace: str, user: User, reason: str) -> None:
    decision = policy_of(rule("get", "pods"), subject=subject, namespace=namespace).decide(user, READ)
    assert decision == Decision(True, f"RBAC: allowed by {reason}")


@pytest.mark.parametrize(
    ("subject", "namespace"), [("User:bob", ""), ("User:ann", "other"), ("ServiceAccount:robot", ""), ("Robot:ann", "")]
)
def test_non_matching_binding_grants_nothing(subject: str, namespace: str) -> None:
    policy = policy_of(rule("get", "pods"), subject=subject, namespace=namespace)
    assert policy.decide(ANN, READ) == policy.decide(ROBOT, READ) == Decision(False)


def test_denial_reports_missing_roles() -> None:
    policy = RbacAuthorizer()
    for name in ("one", "two"):
        policy.put_binding("", name, binding(name, "gone", "User:ann"))
    assert policy.decide(ANN, READ).reason == 'RBAC: clusterrole.rbac.authorization.k8s.io "gone" not found'
    policy.put_binding("ns", "three", binding("three", "r", "Group:devs", kind="Role"))
    assert policy.decide(ANN, READ).reason == (
        'RBAC: [clusterrole.rbac.authorization.k8s.io "gone" not found, role.rbac.authorization.k8s.io "r" not found]'
    )
    policy.put_role("ns", "r", [rule("get", "pods")])
    assert policy.decide(ANN, READ).allowed


def test_rules_are_listed_per_binding() -> None:
    policy = policy_of(rule("get", "pods", names="a"), rule("get", urls="/api"))
    policy.put_binding("ns", "again", binding("again", "r", "Group:devs"))
    policy.put_binding("ns", "broken", binding("broken", "gone", "User:ann"))
    rules = policy.list_rules(ANN, "ns")
    assert rules.resource_rules == [rule("get", "pods", names="a")] * 2
    assert rules.non_resource_rules == [rule("get", urls="/api")] * 2
    assert rules.error == 'clusterrole.rbac.authorization.k8s.io "gone" not found'
    assert policy.list_rules(ANN, "other").resource_rules == [rule("get", "pods", names="a")]


def test_rule_above_expansion_limit_still_matches() -> None:
    resources = ",".join(f"r{number}" for number in range(MAX_RULE_EXPANSION))
    wide = rule("get,list", resources + ",pods/log", "a,b", names="n")
    grants = GrantIndex()
    grants.add("first", [wide])
    grants.add("second", [rule("get", "*", "*")])
    named = AuthorizationAttributes("list", "b", resource="r7", name="n")
    assert grants.decide(named) == Decision(True, "RBAC: allowed by first")
    assert grants.decide(named._replace(verb="get")) == Decision(True, "RBAC: allowed by first")
    assert grants.decide(named._replace(verb="get", name="o")) == Decision(True, "RBAC: allowed by second")
    assert grants.decide(named._replace(name="o")) is None
    for field in ("verb", "group", "resource"):
        assert grants.decide(named._replace(**{field: "other"})) is None


def test_decisions_stay_correct_when_user_cache_overflows() -> None:
    policy = policy_of(rule("get", "pods"), subject="Group:devs")
    users = [User(f"user-{number}", "", ("devs",) if number % 2 else ()) for number in range(MAX_CACHED_USERS + 3)]
    for _ in range(2):
        assert [policy.decide(user, READ).allowed for user in users] == [bool(user.groups) for user in users]


def test_union_authorizer_consults_modes_in_order() -> None:
    policy = policy_of(rule("get", "pods"))
    assert UnionAuthorizer([policy]).decide(ADMIN, AuthorizationAttributes("x", resource="y")) == Decision(True)
    assert UnionAuthorizer([AlwaysDenyAuthorizer()]).decide(ADMIN, READ).allowed
    assert UnionAuthorizer([AlwaysDenyAuthorizer()]).decide(ANN, READ) == Decision(False, "Everything is forbidden.")
    assert UnionAuthorizer([AlwaysDenyAuthorizer(), policy]).decide(ANN, READ).allowed
    broken = policy_of(subject="User:bob")
    broken.put_binding("", "c", binding("c", "gone", "User:ann"))
    assert UnionAuthorizer([AlwaysDenyAuthorizer(), broken]).decide(ANN, READ).reason == (
        'Everything is forbidden.\nRBAC: clusterrole.rbac.authorization.k8s.io "gone" not found'
    )
    both = UnionAuthorizer([ALWAYS_ALLOW, policy]).list_rules(ANN, "ns")
    assert both.resource_rules == [rule("*", "*", "*"), rule("get", "pods")]


def test_anonymous_user_can_get_healthz_but_not_subpaths() -> None:
    assert ALWAYS_ALLOW.decide(ANONYMOUS, AuthorizationAttributes("get", path="/healthz")).allowed
    assert not ALWAYS_ALLOW.decide(ANONYMOUS, AuthorizationAttributes("get", path="/healthz/ping")).allowed
    assert not ALWAYS_ALLOW.decide(ANONYMOUS, AuthorizationAttributes("post", path="/healthz")).allowed


def test_forbidden_messages_match_upstream() -> None:
    odd = User('<"&>')
    assert format_forbidden_message(odd, AuthorizationAttributes("get", path="/x"), "why <") == (
        'User "&lt;\\"&amp;&gt;" cannot get path "/x": why <'
    )
    assert format_forbidden_message(
        ANN, AuthorizationAttributes("get", "apps", resource="deployments", subresource="scale")
    ) == ('User "ann" cannot get resource "deployments/scale" in API group "apps" at the cluster scope')
