"""Decisions and messages of ValidatingAdmissionPolicies."""

from typing import Any

import pytest

from kube32_sim.apimachinery.authorization import AlwaysAllowAuthorizer, AuthorizationAttributes, Decision
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.admission.policy.validating import MAX_MESSAGE_BYTES
from tests.support.policies import (
    Cluster,
    binding,
    denial_reason,
    namespace,
    param_object,
    params_of,
    policy,
    request,
    stored_deployment,
    validate,
)

DENIED = "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: "
SMALL = request(stored_deployment(replicas=2))
LARGE = request(stored_deployment(replicas=9))


def denial(req: Any, policy_obj: Any, bindings: list[JsonObject] | None = None, **options: Any) -> ApiError:
    with pytest.raises(ApiError) as caught:
        validate(req, policy_obj, bindings, **options)
    return caught.value


def test_failed_validation_is_denied_as_invalid() -> None:
    limit = policy("object.spec.replicas <= 5")
    assert validate(SMALL, limit) == []
    message = f"{DENIED}failed expression: object.spec.replicas <= 5"
    assert denial(LARGE, limit).to_status() == {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Failure",
        "message": f'deployments.apps "web" is forbidden: {message}',
        "reason": "Invalid",
        "details": {"name": "web", "group": "apps", "kind": "deployments", "causes": [{"message": message}]},
        "code": 422,
    }


@pytest.mark.parametrize(
    ("validation", "message"),
    [
        ({"message": " too many \n"}, "too many"),
        ({"messageExpression": "'not ' + string(object.spec.replicas)"}, "not 9"),
        ({"message": "too many", "messageExpression": "'  better  '"}, "better"),
        ({"message": "too many", "messageExpression": "'   '"}, "too many"),
        ({"message": "too many", "messageExpression": "'a\\nb'"}, "too many"),
        ({"message": "too many", "messageExpression": "'a' + object.none"}, "too many"),
        ({"messageExpression": "'a' + object.none"}, "failed expression: object.spec.replicas < 5"),
        ({"message": "long", "messageExpression": f"'{'x' * MAX_MESSAGE_BYTES}' + 'x'"}, "long"),
        ({"message": "long", "messageExpression": f"'{'x' * MAX_MESSAGE_BYTES}'"}, "x" * MAX_MESSAGE_BYTES),
    ],
)
def test_message_expression_falls_back_to_message_then_source(validation: JsonObject, message: str) -> None:
    error = denial(LARGE, policy({"expression": "object.spec.replicas < 5 ", **validation}))
    assert denial_reason(error) == DENIED + message


@pytest.mark.parametrize(
    ("reason", "code"), [("Invalid", 422), ("Forbidden", 403), ("RequestEntityTooLarge", 413), ("Unauthorized", 401)]
)
def test_reason_determines_status_code(reason: str, code: int) -> None:
    error = denial(LARGE, policy({"expression": "false", "reason": reason}))
    assert (error.reason, error.code) == (reason, code)


@pytest.mark.parametrize(
    ("expression", "detail"),
    [
        ("object.spec.none > 1", "expression 'object.spec.none > 1' resulted in error: no such key: none"),
        ("1 / (object.spec.replicas - 9) > 0", "resulted in error: division by zero"),
        ("object.spec.replicas.x", "compilation error: must evaluate to bool but got dyn"),
        ("nothing", "compilation error: compilation failed: ERROR: <input>:1:1: undeclared reference to"),
    ],
)
def test_expression_error_follows_failure_policy(expression: str, detail: str) -> None:
    error = denial(LARGE, policy(expression))
    assert detail in error.message
    assert (error.reason, error.code) == ("Invalid", 422)
    assert validate(LARGE, policy(expression, failurePolicy="Ignore")) == []


def test_failure_policy_ignore_still_denies_false_expression() -> None:
    policy_obj = policy("object.none", "false", failurePolicy="Ignore")
    assert denial_reason(denial(LARGE, policy_obj)) == f"{DENIED}failed expression: false"


def test_binding_actions_select_deny_warn_or_audit() -> None:
    policy_obj = policy("object.spec.replicas < 5", {"expression": "false", "message": "never"})
    prefix = "Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b': "
    warned = [f"{prefix}failed expression: object.spec.replicas < 5", f"{prefix}never"]
    assert validate(LARGE, policy_obj, [binding(actions=["Warn", "Audit"])]) == warned
    assert validate(LARGE, policy_obj, [binding(actions=["Audit"])]) == []
    assert validate(LARGE, policy_obj, []) == []
    both = [binding(actions=["Warn"]), binding(name="c", actions=["Deny"])]
    warnings: list[str] = []
    error = denial(LARGE, policy_obj, both, warnings=warnings)
    assert "with binding 'c' denied request: failed" in error.message
    assert warnings == warned


def test_all_policies_run_and_first_denial_is_returned() -> None:
    policies = [policy("true", name="o"), policy("false", name="p"), policy("false", name="q")]
    warning = binding("q", actions=["Warn"])
    warnings: list[str] = []
    error = denial(LARGE, policies, [binding("o"), binding("p"), warning], warnings=warnings)
    assert "'p' with binding 'b'" in error.message
    assert len(warnings) == 1


VARIABLES = [
    {"name": "base", "expression": "object.spec.replicas"},
    {"name": "twice", "expression": "variables.base * 2"},
    {"name": "broken", "expression": "object.spec.none + 1"},
    {"name": "onTop", "expression": "variables.broken + 1"},
]


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("variables.twice == 18", ""),
        ("variables.base == 9 && variables.twice > variables.base", ""),
        ("true || variables.broken > 1", ""),
        ("has(variables.twice)", ""),
        (
            "variables.broken > 1",
            "expression 'variables.broken > 1' resulted in error: composited variable \"broken\" fails to evaluate: "
            "no such key: none",
        ),
        (
            "variables.onTop > 1",
            "expression 'variables.onTop > 1' resulted in error: composited variable \"onTop\" fails to evaluate: "
            'composited variable "broken" fails to evaluate: no such key: none',
        ),
    ],
)
def test_variables_are_evaluated_lazily(expression: str, message: str) -> None:
    policy_obj = policy(expression, variables=VARIABLES)
    if message:
        assert denial_reason(denial(LARGE, policy_obj)) == DENIED + message
    else:
        assert validate(LARGE, policy_obj) == []


@pytest.mark.parametrize(
    ("value", "expression"),
    [
        ("object.spec.?none", "variables.x.orValue(3) == 3"),
        ("object.spec.?replicas", "variables.x.hasValue() && variables.x.value() == 9"),
        ("quantity('2Gi')", "variables.x.isGreaterThan(quantity('1'))"),
        ("timestamp('2029-01-01T00:00:00Z')", "variables.x < timestamp('2030-01-01T00:00:00Z')"),
        ("duration('2s')", "variables.x > duration('1s')"),
        ("url('https://a')", "variables.x.getHost() == 'a'"),
        ("authorizer.requestResource.check('get')", "variables.x.allowed()"),
        ("{'a': [1]}", "variables.x == {'a': [1]}"),
        ("b'x'", "variables.x == b'x'"),
        ("3u", "variables.x == 3u"),
        ("null", "variables.x == null"),
        ("object.spec.template.spec.containers", "variables.x.all(c, c.name == 'main')"),
    ],
)
def test_variables_support_all_value_types(value: str, expression: str) -> None:
    assert validate(LARGE, policy(expression, variables=[{"name": "x", "expression": value}])) == []


@pytest.mark.slow
@pytest.mark.parametrize("first", ["'0123456789'", "[1, 2, 3, 4]"])
def test_exponentially_growing_variables_hit_cost_limit(first: str) -> None:
    """Without the limit, the last variable would exhaust memory."""
    twice = "{0} + {0}"
    grown = [{"name": f"v{n}", "expression": twice.format(f"variables.v{n - 1}")} for n in range(1, 60)]
    error = denial(
        SMALL, policy("variables.v59 == variables.v59", variables=[{"name": "v0", "expression": first}, *grown])
    )
    assert "fails to evaluate: operation cancelled: actual cost limit exceeded" in denial_reason(error)


def test_error_in_opaque_typed_variable_is_reported() -> None:
    policy_obj = policy(
        "variables.x.isGreaterThan(quantity('1'))", variables=[{"name": "x", "expression": "quantity(object.a)"}]
    )
    assert 'composited variable "x" fails to evaluate: no such key: a' in denial(LARGE, policy_obj).message


@pytest.mark.parametrize(
    ("conditions", "failure_policy", "runs"),
    [
        ([("a", "object.spec.replicas > 5")], "Fail", True),
        ([("a", "object.spec.replicas < 5")], "Fail", False),
        ([("a", "object.none"), ("b", "false")], "Fail", False),
        ([("a", "object.none == 1")], "Ignore", False),
        ([("a", "request.userInfo.username != 'system:admin'")], "Fail", False),
    ],
)
def test_match_conditions_decide_whether_policy_runs(
    conditions: list[tuple[str, str]], failure_policy: str, runs: bool
) -> None:
    match_conditions = [{"name": name, "expression": expression} for name, expression in conditions]
    policy_obj = policy("false", failurePolicy=failure_policy, matchConditions=match_conditions)
    if runs:
        assert "failed expression: false" in denial(LARGE, policy_obj).message
    else:
        assert validate(LARGE, policy_obj) == []


def test_match_condition_errors_are_aggregated() -> None:
    match_conditions = [{"name": "a", "expression": "object.x == 1"}, {"name": "b", "expression": "object.y == 1"}]
    error = denial(LARGE, policy("true", matchConditions=match_conditions))
    joined = ", ".join(f"expression 'object.{n} == 1' resulted in error: no such key: {n}" for n in "xy")
    assert denial_reason(error) == f"{DENIED}[{joined}]"


@pytest.mark.parametrize(
    ("req", "expression"),
    [
        (SMALL, "request.operation == 'CREATE' && oldObject == null"),
        (request(None, stored_deployment()), "object == null && oldObject.metadata.name == 'web'"),
        (request(stored_deployment(replicas=3), stored_deployment()), "object.spec.replicas > oldObject.spec.replicas"),
        (SMALL, "object.kind == 'Deployment' && object.apiVersion == 'apps/v1'"),
        (SMALL, "request.kind.kind == 'Deployment' && request.resource.resource == 'deployments'"),
        (SMALL, "request.name == 'web' && request.namespace == 'default' && !request.dryRun"),
        (SMALL, "!has(request.subResource) && !has(request.options)"),
        (request(stored_deployment(), options={"dryRun": ["All"]}), "request.options.dryRun == ['All']"),
        (
            request(stored_deployment(), stored_deployment(), path="apps/v1/deployments/status"),
            "request.subResource == 'status'",
        ),
        (request(stored_deployment(), user=User("eve", groups=("dev",))), "'dev' in request.userInfo.groups"),
        (request(stored_deployment(), user=User("eve", extra={"k": ["v"]})), "request.userInfo.extra['k'] == ['v']"),
        (
            request(stored_deployment(), cluster=Cluster(namespace(team="a"))),
            "namespaceObject.metadata.labels.team == 'a'",
        ),
        (SMALL, "namespaceObject.spec.finalizers == ['kubernetes']"),
        (SMALL, "!('managedFields' in dyn(namespaceObject.metadata))"),
        (request({"metadata": {"name": "n"}}, path="/v1/nodes", namespace=""), "namespaceObject == null"),
        (request({"metadata": {"name": "n"}}, path="/v1/namespaces", namespace=""), "namespaceObject == null"),
        (request({"metadata": {"name": "n"}}, path="/v1/namespaces", namespace=""), "request.namespace == 'n'"),
        (request({"metadata": {"name": "n"}}, path="/v1/nodes", namespace=""), "!has(request.namespace)"),
    ],
)
def test_expressions_can_access_request_variables(req: Any, expression: str) -> None:
    assert validate(req, policy(expression)) == []


def test_equivalent_resource_is_converted_to_version_of_rule() -> None:
    rule = {"operations": ["*"], "apiGroups": ["autoscaling"], "apiVersions": ["v1"]}
    rules = [rule | {"resources": ["horizontalpodautoscalers"]}]
    target = {"type": "Utilization", "averageUtilization": 50}
    metrics = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    obj = {"metadata": {"name": "h", "namespace": "default"}, "spec": {"maxReplicas": 3, "metrics": metrics}}
    req = request(obj, path="autoscaling/v2/horizontalpodautoscalers")
    seen = "object.apiVersion == 'autoscaling/v1' && object.spec.targetCPUUtilizationPercentage == 50"
    kinds = "request.kind.version == 'v1' && request.requestKind.version == 'v2' && request.resource.version == 'v1'"
    assert validate(req, policy(seen, kinds, rules=rules)) == []


class GetOnlyAuthorizer(AlwaysAllowAuthorizer):
    """Allows only the user eve to get `default/web`."""

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        matches = attributes.verb == "get" and attributes.namespace == "default" and attributes.name == "web"
        return Decision(matches and user.name == "eve", "because" if matches else "")


@pytest.mark.parametrize(
    "expression",
    [
        "authorizer.requestResource.check('get').allowed()",
        "authorizer.requestResource.check('get').reason() == 'because'",
        "!authorizer.requestResource.check('delete').allowed()",
        "authorizer.group('apps').resource('deployments').namespace('default').name('web').check('get').allowed()",
        "!authorizer.group('').resource('pods').check('get').allowed()",
        "variables.may",
    ],
)
def test_expressions_can_call_authorizer(expression: str) -> None:
    variables = [{"name": "may", "expression": "authorizer.requestResource.check('get').allowed()"}]
    req = request(stored_deployment(), user=User("eve"))
    assert validate(req, policy(expression, variables=variables), authorizer=GetOnlyAuthorizer()) == []


def test_audit_annotation_denies_only_on_evaluation_error() -> None:
    valid = [{"key": "a", "valueExpression": "'replicas: ' + string(object.spec.replicas)"}]
    assert validate(LARGE, policy("true", auditAnnotations=valid)) == []
    failing = [{"key": "a", "valueExpression": "'x' + object.none"}]
    error = denial(LARGE, policy("true", auditAnnotations=failing), [binding(actions=["Warn"])])
    assert denial_reason(error) == f"{DENIED}expression ''x' + object.none' resulted in error: no such key: none"
    assert validate(LARGE, policy("true", auditAnnotations=failing, failurePolicy="Ignore")) == []
    skipped = [{"name": "a", "expression": "false"}]
    assert validate(LARGE, policy("true", auditAnnotations=failing, matchConditions=skipped)) == []


def test_binding_match_resources_narrow_policy() -> None:
    match = {"matchPolicy": "Equivalent", "namespaceSelector": {"matchLabels": {"env": "test"}}, "objectSelector": {}}
    bound = [binding(matchResources=match)]
    assert validate(LARGE, policy("false"), bound) == []
    req = request(stored_deployment(), cluster=Cluster(namespace(env="test")))
    assert "denied request" in denial(req, policy("false"), bound).message


def test_missing_namespace_is_configuration_error() -> None:
    selecting = policy("true")
    selecting["spec"]["matchConstraints"]["namespaceSelector"] = {"matchLabels": {"a": "b"}}
    req = request(stored_deployment(), namespace="gone")
    detail = 'denied request: failed to configure policy: namespaces "gone" not found'
    assert denial_reason(denial(req, selecting)) == f"ValidatingAdmissionPolicy 'p' {detail}"
    selecting["spec"]["failurePolicy"] = "Ignore"
    assert validate(req, selecting) == []


LIMIT = {"apiVersion": "v1", "kind": "ConfigMap"}
STORED = Cluster(
    namespace(),
    param_object("limit", {"most": "3"}, env="test"),
    param_object("generous", {"most": "10"}, env="test"),
    param_object("elsewhere", {"most": "1"}, "kube-system"),
)


@pytest.mark.parametrize(
    ("reference", "replicas", "detail"),
    [
        (params_of("limit"), 3, ""),
        (params_of("limit"), 4, "failed expression"),
        (params_of("elsewhere", namespace="kube-system"), 2, "failed expression"),
        (params_of("generous"), 4, ""),
        (params_of(selector={"matchLabels": {"env": "test"}}), 4, "failed expression"),
        (params_of(selector={"matchLabels": {"env": "test"}}), 3, ""),
        (params_of(selector={}), 4, "failed expression"),
        (params_of("none"), 3, "no params found for policy binding with `Deny` parameterNotFoundAction"),
        (params_of("none", parameterNotFoundAction="Allow"), 30, ""),
        (params_of(selector={"matchLabels": {"env": "none"}}), 3, "no params found"),
        (None, 3, "resulted in error: no such key: data"),
    ],
)
def test_params_are_resolved_from_binding_reference(reference: JsonObject | None, replicas: int, detail: str) -> None:
    policy_obj = policy("object.spec.replicas <= int(params.data.most)", paramKind=LIMIT)
    req = request(stored_deployment(replicas=replicas), cluster=STORED)
    bound = [binding(paramRef=reference)]
    if detail:
        assert detail in denial(req, policy_obj, bound).message
    else:
        assert validate(req, policy_obj, bound) == []


def test_params_include_kind_and_api_version() -> None:
    policy_obj = policy("params.kind == 'ConfigMap' && params.apiVersion == 'v1'", paramKind=LIMIT)
    assert (
        validate(request(stored_deployment(), cluster=STORED), policy_obj, [binding(paramRef=params_of("limit"))]) == []
    )


@pytest.mark.parametrize(
    ("kind", "reference", "ns", "detail"),
    [
        (
            {"apiVersion": "rules.example.com/v1", "kind": "Limit"},
            params_of("limit"),
            "default",
            "'p' denied request: failed to configure policy: failed to find resource referenced by paramKind: "
            "'rules.example.com/v1, Kind=Limit'",
        ),
        (
            {"apiVersion": "v1", "kind": "Node"},
            params_of("n", namespace="default"),
            "default",
            "'p' with binding 'b' denied request: failed to configure binding: paramRef.namespace must not be provided "
            "for a cluster-scoped `paramKind`",
        ),
        (
            LIMIT,
            params_of("limit"),
            "",
            "'p' with binding 'b' denied request: failed to configure binding: cannot use namespaced paramRef in "
            "policy binding that matches cluster-scoped resources",
        ),
    ],
)
def test_unresolvable_params_follow_failure_policy(
    kind: JsonObject, reference: JsonObject, ns: str, detail: str
) -> None:
    req = request({"metadata": {"name": "n"}}, path="/v1/nodes" if not ns else "/v1/pods", namespace=ns)
    bound = [binding(paramRef=reference)]
    assert denial_reason(denial(req, policy("true", paramKind=kind), bound)) == f"ValidatingAdmissionPolicy {detail}"
    assert validate(req, policy("true", paramKind=kind, failurePolicy="Ignore"), bound) == []
