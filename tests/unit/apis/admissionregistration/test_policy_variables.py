"""Later expressions of a policy can use a variable of any type."""

import pytest

from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler


@pytest.mark.parametrize(
    ("variable", "use"),
    [
        ("{object.metadata.name: 1}", "variables.v['web'] == 1"),
        ("{object.spec.replicas: 1}", "variables.v[3] == 1"),
        ("[{3: 1}]", "variables.v[0][3] == 1"),
    ],
)
def test_variable_can_be_a_map_whose_keys_are_not_known_to_be_strings(variable: str, use: str) -> None:
    compiler = ExpressionCompiler(composed=True)
    compiler.add_variable("v", variable)
    assert not compiler.compile(use).compile_error


def test_type_does_not_double_with_each_variable() -> None:
    compiler = ExpressionCompiler(composed=True)
    compiler.add_variable("v0", "1")
    for number in range(40):
        compiler.add_variable(f"v{number + 1}", f"{{variables.v{number}: variables.v{number}}}")
    assert not compiler.compile("size(variables.v40) == 1").compile_error
