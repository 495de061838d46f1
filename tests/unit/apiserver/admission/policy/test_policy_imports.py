"""The CEL library is imported lazily, because most clusters have no expressions."""

import subprocess
import sys

SCRIPT = """
import sys
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.admission.policy.evaluation import MatchConditions
from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler
from kube32_sim.apiserver.registry import policies

build_builtin_table()
MatchConditions(())
assert not [name for name in sys.modules if name.startswith(("google.protobuf", "cel_expr_python"))]
ExpressionCompiler().compile("true")
assert "cel_expr_python" in sys.modules
"""


def test_cel_library_is_imported_on_first_expression() -> None:
    subprocess.run([sys.executable, "-c", SCRIPT], check=True)
