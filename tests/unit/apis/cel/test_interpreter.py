"""Compare the interpreter with the CEL library's evaluator on generated expressions.

Kubernetes uses cel-go, so error messages and the cases in which the library differs, such as ordering NaN, are in
`tests/conformance/apis/cel_results.yaml` instead.
"""

import json
import random

from cel_expr_python import cel

from kube32_sim.apis.cel import library
from kube32_sim.apis.cel.descriptors import new_pool
from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.messages import EvaluationError
from tests.unit.apis.cel.expression_generator import generate_expression


def test_interpreter_agrees_with_the_library_on_generated_expressions() -> None:
    config = cel.NewEnvConfigFromYaml(json.dumps({"extensions": library._EXTENSIONS}))
    reference = cel.NewEnv(descriptor_pool=new_pool([]), config=config)
    environment, rng = Environment({}), random.Random(1)
    for kind in ("bool", "bool", "int", "int", "uint", "string", "list", "map") * 50:
        source = generate_expression(rng, kind, rng.randint(1, 3))
        expected = reference.compile(source).eval(data={})
        try:
            actual = environment.compile(source).evaluate({})
        except EvaluationError:
            actual = None
        assert actual == (None if expected.type() == cel.Type.ERROR else expected.plain_value()), source
