"""Test that a CEL expression whose types or values keep doubling is refused."""

import sys
from typing import Any

import pytest

from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.messages import CompileError, EvaluationError
from tests.support.capped import run_capped

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs a cap on CPU time")


def evaluate(expression: str) -> Any:
    try:
        return Environment({}, bindings=True).compile(expression).evaluate({})
    except (CompileError, EvaluationError) as error:
        return str(error)


def nest_macros(count: int, macro: str, body: str) -> str:
    """Wrap `body` in macros. In `macro`, `{n}` is the level, and `{m}` the level around it."""
    for level in range(count, 0, -1):
        body = macro.format(n=level, m=level - 1) + body + ")"
    return body


DOUBLING_TYPES = {
    "map": "[1]" + ".map(v, {v: v})" * 26 + ".size() > 0",
    "nested literals": "[1]" + ".map(v, {v: {v: {v: v}}})" * 14 + ".size() > 0",
    "transformMap": "[1]" + ".map(v, {v: 1}.transformMap(k, x, k))" * 24 + ".size() > 0",
    "optMap": "optional.of(1)" + ".optMap(v, {v: v})" * 26 + ".hasValue()",
    "bind": "cel.bind(v0, 1, " + nest_macros(26, "cel.bind(v{n}, {{v{m}: v{m}}}, ", "true") + ")",
    "inference": "[].all(v0, " + nest_macros(13, "[].all(v{n}, v{m} == {{v{n}: v{n}}} && ", "true") + ")",
}


@pytest.mark.sample(2)
@pytest.mark.parametrize("expression", DOUBLING_TYPES.values(), ids=DOUBLING_TYPES)
def test_cel_type_that_keeps_doubling_does_not_compile(expression: str) -> None:
    assert "exceeds the simulator's limit of 10 maps" in run_capped(evaluate, expression)


def test_cel_macros_side_by_side_may_build_many_maps() -> None:
    assert evaluate(" && ".join(["['a'].map(v, {v: v}).size() == 1"] * 20)) is True


def test_cel_result_with_a_map_as_key_does_not_compile() -> None:
    assert "Unsupported map key type" in evaluate("[1].map(v, {v: v}).map(v, {v: v})")


SHARED_LISTS = "[1]" + ".map(v, [v, v, v, v])" * 20


@pytest.mark.slow
@pytest.mark.parametrize("use", ["x == x", "x in [x]", "x.flatten(30)", "'%s'.format([x])", "[x, x].distinct()"])
def test_cel_value_that_keeps_doubling_exceeds_the_cost_limit(use: str) -> None:
    assert "cost limit exceeded" in run_capped(evaluate, f"{SHARED_LISTS}.map(x, {use}).size()")
