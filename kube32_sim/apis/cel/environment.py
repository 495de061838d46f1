"""Compile and evaluate CEL expressions for admission policies, match conditions and CRD rules.

Example:
    environment = Environment({"object": DYN})
    program = environment.compile("object.spec.replicas <= 5", returns=(BOOL,))
    program.evaluate({"object": {"spec": {"replicas": 3}}})  # True

See `values.py` for the types of inputs and results, and `budget.py` for the limits on evaluation.

The CEL library's parser limits nesting to 32 levels instead of upstream's 250, and each operand in a chain of `+` adds
a level.
"""

from collections.abc import Mapping
from typing import Any

from kube32_sim.apimachinery.util.offload import report_work
from kube32_sim.apis.cel import interpreter, library
from kube32_sim.apis.cel.budget import EvaluationBudget
from kube32_sim.apis.cel.descriptors import collect_object_types
from kube32_sim.apis.cel.literal_checks import check_literals, check_no_quoted_fields, needs_literal_check
from kube32_sim.apis.cel.messages import CompileError, translate_compile_error
from kube32_sim.apis.cel.tree import SyntaxTree, decode
from kube32_sim.apis.cel.type_growth import check_type_growth, needs_growth_check
from kube32_sim.apis.cel.types import CelType, parse_type

_MAX_CODE_POINTS = 100_000
_WORK_PER_EXPRESSION, _WORK_PER_CODE_POINT = 1000, 20  # estimated compile time, in `report_work` units


class Environment:
    """The typed variables that are available to expressions, in addition to the Kubernetes functions.

    Names may contain dots (`authorizer.requestResource`). The type checker is created on first use. Set `typed` if
    upstream knows the types of variables that are declared as `dyn` here, which affects the cost of some operators.
    Set `bindings` to allow `cel.bind`.
    """

    def __init__(self, variables: Mapping[str, CelType], *, typed: bool = False, bindings: bool = False) -> None:
        self.bindings = bindings
        self.typed = typed
        self.variables = dict(variables)
        self._object_types = collect_object_types(self.variables.values())
        self._checker: library.LibraryEnvironment | None = None

    def extend(self, variables: Mapping[str, CelType]) -> Environment:
        """Return a new environment with additional variables."""
        return Environment({**self.variables, **variables}, typed=self.typed, bindings=self.bindings)

    def compile(self, expression: str) -> Program:
        """Type-check an expression and return a program that evaluates it, or raise `CompileError`."""
        self.check(expression)
        return Program(self, expression)

    def check(self, expression: str) -> CelType:
        """Return the result type of an expression, or raise `CompileError`."""
        compiled = self._compile(expression)
        if needs_literal_check(expression):
            check_literals(decode(compiled.serialize()), expression)
        return self._get_result_type(compiled)

    def _get_result_type(self, checked: library.Expression) -> CelType:
        try:
            return parse_type(str(checked.return_type()), self._object_types)
        except RuntimeError as error:  # The checker accepts a map whose keys are maps or lists, but cannot report it.
            raise CompileError(translate_compile_error(str(error))) from None

    def compile_to_tree(self, expression: str) -> tuple[CelType, SyntaxTree]:
        """Return the result type and the checked syntax tree of an expression, or raise `CompileError`."""
        compiled = self._compile(expression)
        tree = decode(compiled.serialize())
        if needs_literal_check(expression):
            check_literals(tree, expression)
        return self._get_result_type(compiled), tree

    def _compile(self, expression: str) -> library.Expression:
        if len(expression) > _MAX_CODE_POINTS:
            raise CompileError(
                "ERROR: <input>:-1:0: expression code point size exceeds limit: "
                f"size: {len(expression)}, limit {_MAX_CODE_POINTS}"
            )
        report_work(_WORK_PER_EXPRESSION + _WORK_PER_CODE_POINT * len(expression))
        if self._checker is None:
            self._checker = library.build_checker_environment(self.variables, bindings=self.bindings)
        try:
            if needs_growth_check(expression):
                check_type_growth(decode(self._checker.compile(expression, disable_check=True).serialize()).root)
            compiled = self._checker.compile(expression)
        except RuntimeError as error:
            raise CompileError(translate_compile_error(str(error))) from None
        check_no_quoted_fields(expression)
        return compiled

    def compile_for_runtime(self, expression: str) -> interpreter.Evaluator:
        """Compile an expression for evaluation. Literals are not checked, so maps may have values of mixed types."""
        tree = decode(self._compile(expression).serialize())
        return interpreter.ClosureCompiler(tree, typed=self.typed).compile(tree.root)


class Program:
    """A type-checked CEL expression that can be evaluated."""

    __slots__ = ("_environment", "_root", "source")

    def __init__(self, environment: Environment, source: str) -> None:
        self.source = source
        self._environment = environment
        self._root: interpreter.Evaluator | None = None

    def evaluate(self, variables: Mapping[str, Any], budget: EvaluationBudget | None = None) -> Any:
        """Return the expression's value and deduct its cost from `budget`. Raise `EvaluationError` if it fails."""
        if self._root is None:
            self._root = self._environment.compile_for_runtime(self.source)
        return interpreter.evaluate(self._root, variables, budget or EvaluationBudget())
