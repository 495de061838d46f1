"""Test the runtime cost of CEL expressions and the limits on their cost and work."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.cel.budget import OUT_OF_BUDGET_MSG, EvaluationBudget
from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.messages import LIMIT_EXCEEDED, EvaluationError
from kube32_sim.apis.cel.types import DYN
from tests.support import policies

ENVIRONMENT = Environment({"x": DYN})
COSTS_700_000 = "[1, 2].all(i, authorizer.path('/').check('get').allowed())"


@pytest.mark.parametrize(
    ("expression", "cost"),
    [
        ("x.data.word == 'text'", 4),
        ("has(x.data.word)", 2),
        ("[1, 2, 3].all(i, i > 0)", 16),
        ("[1, 2, 3].exists(i, i > 5)", 19),
        ("[1, 2, 3].map(i, i + 1)", 43),
        ("[1, 2, 3].filter(i, i > 1)", 33),
        ("[1, 2].transformMap(i, v, v)", 9),
        ("x.data['word']", 3),
        ("x.?data.?word.orValue('')", 3),
        ("x.?nope.?a.b.orValue('')", 1),
        ("x.data.word in ['a', 'b']", 3),
        ("true ? x.data.word : x.data.word", 2),
        ("{'a': x.data}", 32),
        ("duration('1s') > duration('2s')", 1),
        ("x.data.word.findAll('^[a-z]+$')", 5),
    ],
)
def test_cost_equals_cost_measured_on_kube_apiserver(expression: str, cost: int) -> None:
    budget = EvaluationBudget(cost)
    ENVIRONMENT.compile(expression).evaluate({"x": {"data": {"word": "text"}}}, budget)
    assert budget.cost == 0


@pytest.mark.parametrize(
    "expression",
    [
        "x.replace('x', x)",
        "x.replace('x', 'xxxxxxxxx').split('')",
        "lists.range(10000).map(i, x).join()",
        "'%.999999999f'.format([1.0])",
        "lists.range(9223372036854775807)",
        "lists.range(710).distinct()",
        "lists.range(100).all(i, lists.range(100).all(j, x.startsWith('x')))",
    ],
)
def test_expensive_expression_is_cancelled_even_if_its_result_is_not_needed(expression: str) -> None:
    with pytest.raises(EvaluationError, match=LIMIT_EXCEEDED):
        ENVIRONMENT.compile(f"dyn({expression}) == 0 || true").evaluate({"x": "x" * 460_000})


@pytest.mark.parametrize("expression", ["x == x", "x in [x]", "x.flatten(99)", "'%s'.format([x])", "x.indexOf(1)"])
def test_traversing_an_exponentially_large_value_exhausts_the_work_limit(expression: str) -> None:
    value: list[Any] = []
    for _ in range(60):
        value = [value, value]
    with pytest.raises(EvaluationError, match=LIMIT_EXCEEDED):
        ENVIRONMENT.compile(expression).evaluate({"x": value}, EvaluationBudget(work=10_000))


def test_validations_of_a_policy_share_a_cost_budget() -> None:
    request = policies.request(policies.stored_deployment())
    assert policies.validate(request, policies.policy(*[COSTS_700_000] * 14)) == []
    assert policies.validate(request, policies.policy(*[COSTS_700_000] * 15, failurePolicy="Ignore")) == []
    with pytest.raises(ApiError, match=OUT_OF_BUDGET_MSG):
        policies.validate(request, policies.policy(*[COSTS_700_000] * 15))


def test_match_conditions_exhaust_their_budget_even_after_a_false_condition() -> None:
    request = policies.request(policies.stored_deployment())
    conditions = [{"expression": source} for source in ("false", *[COSTS_700_000] * 4)]
    assert policies.validate(request, policies.policy("false", matchConditions=conditions[:-1])) == []
    with pytest.raises(ApiError, match=OUT_OF_BUDGET_MSG):
        policies.validate(request, policies.policy("true", matchConditions=conditions))


@pytest.mark.slow
def test_mutation_with_a_huge_result_is_rejected() -> None:
    patch = "[JSONPatch{op: 'add', path: '/a', value: [lists.range(90000)].map(l, lists.range(99).map(i, l))}]"
    with pytest.raises(ApiError, match=LIMIT_EXCEEDED):
        policies.mutate(policies.request(policies.stored_deployment()), policies.mutating_policy(patch))
