"""Matching of requests against the rules and selectors of webhooks and admission policies."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.admission.matching import (
    EquivalentResourceMapper,
    RequestMatcher,
    build_policy_matcher,
    build_webhook_matcher,
)
from kube32_sim.apiserver.admission.request import AdmissionRequest
from tests.support import policies

EQUIVALENTS = EquivalentResourceMapper(policies.TABLE)
CLUSTER = policies.Cluster(policies.namespace("default", team="a"), policies.namespace("other"))


def request(
    path: str = "apps/v1/deployments",
    operation: str = "CREATE",
    namespace: str = "default",
    *,
    name: str = "web",
    labels: JsonObject | None = None,
    old_labels: JsonObject | None = None,
) -> AdmissionRequest:
    """Build an admission request for `group/version/plural[/subresource]`."""
    obj = None if operation == "DELETE" else {"metadata": {"name": name, "labels": labels or {}}}
    old = None if operation == "CREATE" else {"metadata": {"name": name, "labels": old_labels or {}}}
    return policies.request(obj, old, path=path, namespace=namespace, cluster=CLUSTER, operation=operation)


def rule(*resources: str, **fields: Any) -> JsonObject:
    defaults = {"operations": ["*"], "apiGroups": ["apps"], "apiVersions": ["v1"], "resources": list(resources)}
    return defaults | fields


def policy(*rules: JsonObject, **fields: Any) -> RequestMatcher:
    defaults = {"matchPolicy": "Equivalent", "namespaceSelector": {}, "objectSelector": {}}
    return build_policy_matcher({**defaults, "resourceRules": list(rules), **fields})


def matched(matcher: RequestMatcher, req: AdmissionRequest) -> str:
    resource_type = matcher.find_matching_type(req, EQUIVALENTS, req.cluster)
    return "" if resource_type is None else f"{resource_type.group}/{resource_type.version}/{resource_type.plural}"


@pytest.mark.parametrize(
    ("match_rule", "req", "expected"),
    [
        (rule("deployments"), request(), True),
        (rule("*"), request(), True),
        (rule("deployments"), request("apps/v1/deployments/scale"), False),
        (rule("*"), request("apps/v1/deployments/scale"), False),
        (rule("deployments/*"), request("apps/v1/deployments/scale"), True),
        (rule("deployments/*"), request(), True),
        (rule("*/scale"), request("apps/v1/deployments/scale"), True),
        (rule("*/scale"), request(), False),
        (rule("*/*"), request("apps/v1/deployments/status"), True),
        (rule("deployments", operations=["UPDATE", "DELETE"]), request(), False),
        (rule("deployments", operations=["UPDATE", "DELETE"]), request(operation="DELETE"), True),
        (rule("deployments", apiGroups=["*"], apiVersions=["*"]), request(), True),
        (rule("deployments", apiGroups=[""]), request(), False),
        (rule("deployments", apiVersions=["v1beta1"]), request(), False),
        (rule("deployments", resourceNames=["web", "db"]), request(), True),
        (rule("deployments", resourceNames=["db"]), request(), False),
        (rule("deployments", scope="Namespaced"), request(), True),
        (rule("deployments", scope="Cluster"), request(), False),
        (rule("namespaces", apiGroups=[""], scope="Cluster"), request("/v1/namespaces", "UPDATE", "web"), True),
        (rule("namespaces", apiGroups=[""], scope="Namespaced"), request("/v1/namespaces", "UPDATE", "web"), False),
        (rule("nodes", apiGroups=[""], scope="Cluster"), request("/v1/nodes", namespace=""), True),
    ],
)
def test_rule_matches_operation_resource_name_and_scope(
    match_rule: JsonObject, req: AdmissionRequest, expected: bool
) -> None:
    matcher = policy(match_rule)
    assert bool(matched(matcher, req)) is expected
    if expected:
        assert matcher.could_match(req.resource_type, req.subresource, req.operation, EQUIVALENTS)


def test_exclude_rules_take_precedence() -> None:
    matcher = policy(rule("*"), excludeResourceRules=[rule("deployments", resourceNames=["web"])])
    assert not matched(matcher, request())
    assert matched(matcher, request(name="db"))


def test_empty_rules_match_everything_for_policy_and_nothing_for_webhook() -> None:
    assert matched(policy(), request())
    selectors: JsonObject = {"namespaceSelector": {}, "objectSelector": {}, "rules": []}
    assert not matched(build_webhook_matcher(selectors), request())
    assert matched(build_webhook_matcher(selectors | {"rules": [rule("deployments")]}), request())


def test_equivalent_resource_matches_in_version_of_rule() -> None:
    req = request("autoscaling/v1/horizontalpodautoscalers")
    match_rule = rule("horizontalpodautoscalers", apiGroups=["autoscaling"], apiVersions=["v2"])
    assert matched(policy(match_rule), req) == "autoscaling/v2/horizontalpodautoscalers"
    assert not matched(policy(match_rule, matchPolicy="Exact"), req)
    assert not policy(match_rule, matchPolicy="Exact").could_match(req.resource_type, "", "CREATE", EQUIVALENTS)
    assert not matched(policy(match_rule | {"operations": ["DELETE"]}), req)
    status = request("autoscaling/v1/horizontalpodautoscalers/status", "UPDATE")
    assert matched(policy(match_rule | {"resources": ["*/status"]}), status)
    both = rule("horizontalpodautoscalers", apiGroups=["autoscaling"], apiVersions=["v2", "v1"])
    assert matched(policy(both), req) == "autoscaling/v1/horizontalpodautoscalers"


def test_equivalent_resources_track_table_changes() -> None:
    table = build_builtin_table()
    equivalents = EquivalentResourceMapper(table)
    resource_type = table.get_by_path("autoscaling", "v2", "horizontalpodautoscalers")
    other = table.get_by_path("autoscaling", "v1", "horizontalpodautoscalers")
    assert resource_type is not None
    assert other is not None
    assert list(equivalents.find(resource_type, "")) == [other]
    table.remove(other)
    assert list(equivalents.find(resource_type, "")) == []


SELECTED: JsonObject = {"matchLabels": {"team": "a"}}


@pytest.mark.parametrize(
    ("req", "expected"),
    [
        (request(), True),
        (request(namespace="other"), False),
        (request("/v1/nodes", namespace=""), True),
        (request("/v1/namespaces", "CREATE", "", labels={"team": "a"}), True),
        (request("/v1/namespaces", "CREATE", "", labels={"team": "b"}), False),
        (request("/v1/namespaces", "DELETE", "", name="default"), True),
        (request("/v1/namespaces", "DELETE", "", name="other"), False),
        (request("/v1/namespaces/status", "UPDATE", "", name="other", labels={"team": "a"}), False),
    ],
)
def test_namespace_selector_matches_namespace_labels(req: AdmissionRequest, expected: bool) -> None:
    matcher = policy(rule("*", apiGroups=["*"]), namespaceSelector=SELECTED)
    assert bool(matched(matcher, req)) is expected


def test_missing_namespace_is_error_only_if_rules_match() -> None:
    req = request(namespace="gone")
    assert not matched(policy(rule("pods", apiGroups=[""]), namespaceSelector=SELECTED), req)
    with pytest.raises(ApiError, match='namespaces "gone" not found'):
        matched(policy(rule("deployments"), namespaceSelector=SELECTED), req)


@pytest.mark.parametrize(
    ("req", "expected"),
    [
        (request(labels={"team": "a"}), True),
        (request(labels={"team": "b"}), False),
        (request(operation="UPDATE", labels={}, old_labels={"team": "a"}), True),
        (request(operation="DELETE", old_labels={"team": "a"}), True),
        (request(operation="DELETE", old_labels={}), False),
    ],
)
def test_object_selector_matches_old_or_new_labels(req: AdmissionRequest, expected: bool) -> None:
    assert bool(matched(policy(rule("*"), objectSelector=SELECTED), req)) is expected


def test_object_without_metadata_matches_only_empty_selector() -> None:
    req = request("/v1/pods/exec", "CONNECT")
    req.obj, req.old = {"command": ["sh"]}, None
    exec_rule = rule("pods/exec", apiGroups=[""])
    assert matched(policy(exec_rule), req)
    absent: JsonObject = {"matchExpressions": [{"key": "team", "operator": "DoesNotExist"}]}
    assert not matched(policy(exec_rule, objectSelector=absent), req)
