"""Test RBAC privilege escalation prevention and role aggregation."""

from typing import Any, NamedTuple

import pytest

from kube32_sim.apimachinery.authorization import Authorizer, UnionAuthorizer
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apis.rbac.aggregation import aggregate_rules
from kube32_sim.apis.rbac.authorizer import RbacAuthorizer
from kube32_sim.apis.rbac.escalation import check_binding, check_role, describe_rules, find_uncovered_rules
from tests.support.rbac import binding, rule

GROUP = "rbac.authorization.k8s.io"


@pytest.mark.parametrize(
    ("held", "requested", "missing"),
    [
        (rule("*", "*", "*"), rule("get,list", "pods,pods/log", ",apps"), []),
        (rule("get", "*/log,pods"), rule("get", "pods/log,pods"), []),
        (rule("get", "*/log"), rule("get", "pods"), ['{APIGroups:[""], Resources:["pods"], Verbs:["get"]}']),
        (
            rule("get", "pods"),
            rule("get,list,watch", "pods,nodes"),
            [
                '{APIGroups:[""], Resources:["nodes"], Verbs:["get" "list" "watch"]}',
                '{APIGroups:[""], Resources:["pods"], Verbs:["list" "watch"]}',
            ],
        ),
        (rule("get", "pods", names="a,b"), rule("get", "pods", names="a"), []),
        (
            rule("get", "pods", names="a"),
            rule("get", "pods", names="a,c"),
            ['{APIGroups:[""], Resources:["pods"], ResourceNames:["c"], Verbs:["get"]}'],
        ),
        (rule("get", "pods", names="a"), rule("get", "pods"), ['{APIGroups:[""], Resources:["pods"], Verbs:["get"]}']),
        (rule("get", urls="/api/*"), rule("get", urls="/api/v1"), []),
        (rule("get", urls="/api/*"), rule("get", urls="/apis"), ['{NonResourceURLs:["/apis"], Verbs:["get"]}']),
        (rule("*", "*", "*"), rule("get", urls="/api"), ['{NonResourceURLs:["/api"], Verbs:["get"]}']),
        (rule("get", "pods"), rule("*", "pods"), ['{APIGroups:[""], Resources:["pods"], Verbs:["*"]}']),
    ],
)
def test_uncovered_permissions_are_listed(held: JsonObject, requested: JsonObject, missing: list[str]) -> None:
    assert describe_rules(find_uncovered_rules([held], [requested])) == missing


def test_multiple_rules_combine_to_cover_a_rule() -> None:
    held = [rule("get", "pods"), rule("list", "pods,nodes")]
    assert find_uncovered_rules(held, [rule("get,list", "pods")]) == []


@pytest.mark.slow
def test_coverage_check_scales_to_thousands_of_rules() -> None:
    """A pairwise check would need 400 million comparisons."""
    held = [rule("get,list", f"r{number}", f"g{number}", names=f"n{number}") for number in range(10_000)]
    assert find_uncovered_rules(held, held) == []
    other = [rule("get,list", f"r{number}", f"g{number + 1}", names=f"n{number}") for number in range(5_000)]
    assert len(find_uncovered_rules(held, other)) == 10_000


def test_covered_wide_rule_is_not_expanded() -> None:
    wide = rule(*(",".join(f"{prefix}{number}" for number in range(300)) for prefix in "vrg"))
    assert find_uncovered_rules([rule("get", "pods"), wide], [wide] * 100) == []


class FakeWriteContext(NamedTuple):
    authorizer: Authorizer
    user: User = User("ann", "", ("devs",))
    namespace: str = ""
    name: str = "r"


def context_with(*rules: JsonObject, **fields: Any) -> FakeWriteContext:
    policy = RbacAuthorizer()
    policy.put_role("", "own", rules)
    policy.put_binding("", "own", binding("own", "own", "User:ann"))
    policy.put_role("ns", "reader", [rule("get", "secrets")])
    return FakeWriteContext(UnionAuthorizer([policy]), **fields)


def role(*rules: JsonObject, **fields: Any) -> JsonObject:
    return {"metadata": {"name": "r"}, "rules": list(rules), **fields}


def code_and_message(error: pytest.ExceptionInfo[ApiError]) -> tuple[int, str]:
    return error.value.code, error.value.message


ESCALATION_MESSAGE = (
    'is forbidden: user "ann" (groups=["devs"]) is attempting to grant RBAC permissions not currently held:\n'
    '{APIGroups:[""], Resources:["pods"], Verbs:["get"]}'
)


def test_role_cannot_grant_permissions_writer_lacks() -> None:
    with pytest.raises(ApiError) as error:
        check_role(role(rule("get", "pods")), None, context_with(), "clusterroles")
    assert code_and_message(error) == (403, f'clusterroles.{GROUP} "r" {ESCALATION_MESSAGE}')
    check_role(role(rule("get", "pods")), None, context_with(rule("get", "pods")), "clusterroles")
    check_role(role(rule("get", "pods")), None, context_with(user=ADMIN), "clusterroles")


def test_escalate_verb_bypasses_check_for_named_role() -> None:
    escalate = rule("escalate", "clusterroles", GROUP, names="r")
    new, old = role(rule("get", "pods")), role()
    check_role(new, old, context_with(escalate), "clusterroles")
    with pytest.raises(ApiError):
        check_role(new, old, context_with(escalate, name="other"), "clusterroles")
    with pytest.raises(ApiError):  # resourceNames cannot match a create.
        check_role(new, None, context_with(escalate), "clusterroles")


def test_denial_includes_resolution_errors() -> None:
    context = context_with()
    context.authorizer.rule_resolver.put_binding("", "x", binding("x", "gone", "User:ann"))  # type: ignore[attr-defined]
    with pytest.raises(ApiError) as error:
        check_role(role(rule("get", "pods")), None, context, "clusterroles")
    assert error.value.message.endswith(f'; resolution errors: [clusterrole.{GROUP} "gone" not found]')


def test_aggregation_rule_requires_cluster_admin_or_escalate() -> None:
    aggregated = role(aggregationRule={"clusterRoleSelectors": []})
    message = f'clusterroles.{GROUP} "r" is forbidden: must have cluster-admin privileges to use the aggregationRule'
    for new, old in ((aggregated, None), (aggregated, role()), (role(), aggregated)):
        with pytest.raises(ApiError) as error:
            check_role(new, old, context_with(rule("get", "*", "*")), "clusterroles")
        assert code_and_message(error) == (403, message)
    check_role(aggregated, None, context_with(rule("escalate", "clusterroles", GROUP)), "clusterroles")


def test_garbage_collection_metadata_changes_skip_check() -> None:
    old = role(rule("get", "pods"))
    new = {**old, "metadata": {"name": "r", "finalizers": ["x"], "ownerReferences": [], "resourceVersion": "9"}}
    check_role(new, old, context_with(), "clusterroles")
    with pytest.raises(ApiError):
        check_role({**old, "metadata": {"name": "r", "labels": {"a": "b"}}}, old, context_with(), "clusterroles")


@pytest.mark.parametrize("held", [rule("bind", "roles", GROUP), rule("get", "secrets"), rule("*", "*", "*")])
def test_binding_is_allowed_with_bind_verb_or_role_permissions(held: JsonObject) -> None:
    check_binding(binding("b", "reader", kind="Role"), None, context_with(held, namespace="ns"), "rolebindings")


def test_bind_verb_for_other_roles_is_insufficient() -> None:
    context = context_with(
        rule("bind", "clusterroles", GROUP), rule("bind", "roles", GROUP, names="else"), namespace="ns"
    )
    with pytest.raises(ApiError) as error:
        check_binding(binding("b", "reader", kind="Role"), None, context, "rolebindings")
    text = ESCALATION_MESSAGE.replace("pods", "secrets")
    assert code_and_message(error) == (403, f'rolebindings.{GROUP} "b" {text}')


def test_binding_missing_role_requires_bind_verb() -> None:
    unknown = binding("b", "gone")
    with pytest.raises(ApiError) as error:
        check_binding(unknown, None, context_with(), "clusterrolebindings")
    assert code_and_message(error) == (404, f'clusterroles.{GROUP} "gone" not found')
    check_binding(unknown, None, context_with(rule("bind", "clusterroles", GROUP, names="gone")), "clusterrolebindings")


def labelled(name: str, *rules: JsonObject, **labels: str) -> JsonObject:
    return {"metadata": {"name": name, "labels": labels}, "rules": list(rules)}


def test_aggregation_orders_and_deduplicates_rules() -> None:
    first, second, third = rule("get", "a"), rule("get", "b"), rule("get", "c")
    selectors = [{"matchLabels": {"two": "x"}}, {"matchExpressions": [{"key": "one", "operator": "Exists"}]}]
    aggregated = {**labelled("whole", third, one="x"), "aggregationRule": {"clusterRoleSelectors": selectors}}
    others = [labelled("z", first, one="x"), labelled("a", second, first, one="y"), labelled("m", second, two="x")]
    assert aggregate_rules(aggregated, [*others, aggregated, labelled("n", third)]) == [second, first]


def test_aggregation_scales_to_thousands_of_rules() -> None:
    """Pairwise deduplication would need 200 million comparisons."""
    rules = [rule("get", f"r{number}") for number in range(20_000)]
    aggregated = {**labelled("whole"), "aggregationRule": {"clusterRoleSelectors": [{}]}}
    assert aggregate_rules(aggregated, [labelled("a", *rules), labelled("b", *rules)]) == rules
