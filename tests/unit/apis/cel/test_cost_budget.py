"""Test CEL cost budgets, rule cardinality and the errors for exceeding a budget."""

from typing import Any

import pytest

from kube32_sim.apis.cel.cost_sizes import Cardinality, CostBudget
from tests.support.strategies import error_texts
from tests.unit.apis.cel.cost_helpers import sized_type

_HINT = (
    "(try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are "
    "declared)"
)
_RULE = "properties[a].x-kubernetes-validations[0].rule"
_ONCE = Cardinality()


_TEXT = sized_type({"type": "string"})


@pytest.mark.parametrize(
    ("cost", "factor"),
    [
        (10_000_001, "1.000000x"),
        (14_999_999, "1.500000x"),
        (15_000_000, "1.5x"),
        (181_000_000, "18.1x"),
        (1_000_000_000, "100.0x"),
        (1_000_000_001, "more than 100x"),
        (2**64 - 1, "more than 100x"),
    ],
)
def test_rule_over_limit_is_rejected_with_factor(cost: int, factor: str) -> None:
    errors = CostBudget().add_rule(_RULE, cost, _TEXT, _ONCE)
    assert error_texts(errors) == [
        f"{_RULE}: Forbidden: estimated rule cost exceeds budget by factor of {factor} {_HINT}"
    ]
    assert errors[0].reason == "FieldValueForbidden"


def test_rule_at_cost_limit_is_accepted() -> None:
    assert CostBudget().add_rule(_RULE, 10_000_000, _TEXT, _ONCE) == []


def test_message_expression_over_limit_has_distinct_error() -> None:
    path = "x-kubernetes-validations[1].messageExpression"
    errors = CostBudget().add_message_expression(path, 20_000_000)
    text = "estimated messageExpression cost exceeds budget by factor of 2.0x"
    assert error_texts(errors) == [f"{path}: Forbidden: {text} {_HINT}"]


def test_an_unchanged_schema_may_keep_an_expensive_rule() -> None:
    budget = CostBudget(per_expression=False)
    assert budget.add_rule(_RULE, 50_000_000, _TEXT, _ONCE) == []
    assert budget.add_message_expression(_RULE, 60_000_000) == []
    assert len(budget.validate_total("openAPIV3Schema")) == 3


def _max_cardinality(*schemas: dict[str, Any]) -> int | None:
    cardinality = _ONCE
    for schema in schemas:
        cardinality = cardinality.compute_child_cardinality(schema)
    return cardinality.maximum


_OBJECT = {"type": "object", "properties": {}}
_LIST = {"type": "array", "maxItems": 10}
_MAP = {"type": "object", "additionalProperties": {}, "maxProperties": 7}


@pytest.mark.parametrize(
    ("ancestors", "expected"),
    [
        ((), 1),
        ((_OBJECT,), 1),
        ((_LIST,), 10),
        ((_OBJECT, _LIST, _MAP), 70),
        (({"type": "array", "maxItems": -1},), 0),
        (({"type": "array"},), None),
        (({"type": "object", "additionalProperties": {}},), None),
        (({"type": "array"}, _LIST), None),
        (({"type": "array", "maxItems": 2**62}, {"type": "array", "maxItems": 8}), 2**64 - 1),
        (({"x-kubernetes-int-or-string": True},), 1),
    ],
)
def test_lists_and_maps_multiply_cardinality(ancestors: tuple[dict[str, Any], ...], expected: int | None) -> None:
    assert _max_cardinality(*ancestors) == expected


def test_rule_cost_is_multiplied_by_cardinality() -> None:
    budget = CostBudget()
    budget.add_rule(_RULE, 3, _TEXT, Cardinality(20))
    assert budget.total == 60


@pytest.mark.parametrize(
    ("schema", "times"),
    [
        ({"type": "integer"}, 1572864),
        ({"type": "string"}, 1048576),
        ({"type": "boolean"}, 629145),
        ({"type": "array", "items": {"type": "string"}}, 1048576),
        ({"type": "object", "properties": {"ab": {"type": "integer"}}, "required": ["ab"]}, 3 * 1024 * 1024 // 10),
        ({"type": "object", "properties": {"ab": {"type": "integer", "default": 1}}, "required": ["ab"]}, 1048576),
    ],
)
def test_unbounded_cardinality_is_limited_by_request_size(schema: dict[str, Any], times: int) -> None:
    budget = CostBudget()
    budget.add_rule(_RULE, 1, sized_type(schema), Cardinality(None))
    assert budget.total == times


def test_total_cost_error_names_four_most_expensive_rules() -> None:
    budget = CostBudget()
    for index, millions in enumerate((9, 8, 10, 9.5, 0.5)):
        assert budget.add_rule(f"rule{index}", int(millions * 1_000_000), _TEXT, _ONCE) == []
    for _ in range(100):
        budget.add_message_expression("cheap", 999_999)
    contributed = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"
    total = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds budget by factor of"
    assert error_texts(budget.validate_total("spec.validation.openAPIV3Schema")) == [
        f"rule2: Forbidden: {contributed}",
        f"rule3: Forbidden: {contributed}",
        f"rule0: Forbidden: {contributed}",
        f"rule1: Forbidden: {contributed}",
        f"spec.validation.openAPIV3Schema: Forbidden: {total} 1.369999x {_HINT}",
    ]


def test_total_cost_at_limit_is_accepted() -> None:
    budget = CostBudget()
    for _ in range(10):
        budget.add_rule(_RULE, 10_000_000, _TEXT, _ONCE)
    assert budget.validate_total("openAPIV3Schema") == []


def test_total_cost_does_not_overflow() -> None:
    budget = CostBudget()
    budget.add_rule(_RULE, 2**63, _TEXT, Cardinality(4))
    budget.add_rule(_RULE, 2**63, _TEXT, Cardinality(4))
    assert budget.total == 2**64 - 1
