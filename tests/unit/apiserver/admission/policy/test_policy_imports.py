"""What takes memory is loaded with the first expression: most clusters have none."""

from __future__ import annotations

import subprocess
import sys

QUIET = """
import sys
from kube32_sim.apis.builtin import builtin_table
from kube32_sim.apiserver.admission.policy.evaluation import MatchConditions
from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler
from kube32_sim.apiserver.registry import policies

builtin_table()
MatchConditions(())
assert not [name for name in sys.modules if name.startswith(("google.protobuf", "cel_expr_python"))]
ExpressionCompiler().compile("true")
assert "cel_expr_python" in sys.modules
"""


def test_nothing_is_loaded_without_expressions() -> None:
    subprocess.run([sys.executable, "-c", QUIET], check=True)
