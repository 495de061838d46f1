"""Compile and evaluate CEL expressions for admission policies, match conditions and CRD rules.

Example:
    environment = Environment({"object": DYN})
    program = environment.compile("object.spec.replicas <= 5", returns=(BOOL,))
    program.evaluate({"object": {"spec": {"replicas": 3}}})  # True

Inputs and results are plain Python values, `OptionalValue` or `OpaqueValue`. An authorizer is passed as an
`AuthorizerValue`. `datetime` and `timedelta` values must not be nested in a dict.

Unlike Kubernetes, the CEL library does not track runtime cost. It stops after 10,000 comprehension iterations, which is
reported as `operation cancelled: actual cost limit exceeded`. It also limits nesting to 32 levels instead of 250, and
each operand in a chain of `+` adds a level.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from kube32_sim.apis.cel import library
from kube32_sim.apis.cel.checks import check_literals, needs_literal_check, reject_hidden_optionals
from kube32_sim.apis.cel.descriptors import collect_object_types
from kube32_sim.apis.cel.functions.authorizer import AuthorizerValue
from kube32_sim.apis.cel.functions.declarations import OpaqueValue
from kube32_sim.apis.cel.messages import CompileError, EvaluationError, translate_compile_error
from kube32_sim.apis.cel.rewrite import OptionalValue, rewrite_for_runtime
from kube32_sim.apis.cel.tree import Tree, decode
from kube32_sim.apis.cel.types import CelType, parse_type

__all__ = ["Activation", "CompileError", "Environment", "EvaluationError", "OpaqueValue", "OptionalValue", "Program"]

_MAX_CODE_POINTS = 100_000


class Activation:
    """Variable values, converted once so that several programs can share them."""

    __slots__ = ("_values", "native")

    def __init__(self, values: Mapping[str, Any]) -> None:
        self._values = values  # Keep the weakly referenced authorizers alive.
        self.native = library.new_activation({name: _convert_value(value) for name, value in values.items()})


class Environment:
    """The typed variables that are available to expressions, in addition to the Kubernetes functions.

    Names may contain dots (`authorizer.requestResource`). The type checker is created on first use.
    """

    def __init__(self, variables: Mapping[str, CelType]) -> None:
        self.variables = dict(variables)
        self._object_types = collect_object_types(self.variables.values())
        self._checker: library.LibraryEnvironment | None = None

    def extend(self, variables: Mapping[str, CelType]) -> Environment:
        """Return a new environment with additional variables."""
        return Environment({**self.variables, **variables})

    def compile(self, expression: str, *, returns: Sequence[CelType] = ()) -> Program:
        """Type-check an expression and return a program that evaluates it.

        Args:
            expression: The CEL source.
            returns: The allowed result types, in addition to `dyn`. If empty, any type is allowed.

        Raises:
            CompileError: The expression is invalid or has the wrong result type.
        """
        kind = self.check(expression)
        if returns and kind.name != "dyn" and kind not in returns:
            raise CompileError(_wrong_type_message(returns))
        return Program(self, expression, kind)

    def check(self, expression: str) -> CelType:
        """Return the result type of an expression, or raise `CompileError`."""
        return self._type_of(self.compile_checked(expression))

    def _type_of(self, checked: library.Expression) -> CelType:
        return parse_type(str(checked.return_type()), self._object_types)

    def compile_checked(self, expression: str) -> library.Expression:
        """Return the CEL library's type-checked expression, or raise `CompileError`."""
        compiled, tree = self._compile(expression)
        if tree is not None:
            check_literals(tree, expression, library.literal_error)
        return compiled

    def checked_tree(self, expression: str) -> tuple[CelType, Tree]:
        """Return the result type and the checked syntax tree of an expression, or raise `CompileError`."""
        compiled, tree = self._compile(expression)
        if tree is None:
            tree = decode(compiled.serialize())
        else:
            check_literals(tree, expression, library.literal_error)
        return self._type_of(compiled), tree

    def _compile(self, expression: str) -> tuple[library.Expression, Tree | None]:
        """Compile an expression and return `(compiled expression, syntax tree)`, or raise `CompileError`.

        The tree is None unless the expression's literals need to be checked.
        """
        if len(expression) > _MAX_CODE_POINTS:
            raise CompileError(
                "ERROR: <input>:-1:0: expression code point size exceeds limit: "
                f"size: {len(expression)}, limit {_MAX_CODE_POINTS}"
            )
        if self._checker is None:
            self._checker = library.checker_environment(self.variables)
        try:
            compiled = self._checker.compile(expression)
        except RuntimeError as error:
            raise CompileError(translate_compile_error(str(error))) from None
        if not needs_literal_check(expression):
            return compiled, None
        tree = decode(compiled.serialize())
        reject_hidden_optionals(tree)
        return compiled, tree

    def compile_for_runtime(self, expression: str) -> tuple[library.Expression, bool]:
        """Compile an expression for evaluation and return `(compiled expression, result is optional)`.

        Literals are not checked, so maps may have values of mixed types.
        """
        checked, _ = self._compile(expression)
        optional = str(checked.return_type()).startswith("optional_type")
        names = [name for name, kind in self.variables.items() if kind.name == "optional_type"]
        tree = rewrite_for_runtime(checked.serialize(), expression, names, optional_result=optional)
        return library.runtime_environment().deserialize(tree), optional

    def activation(self, values: Mapping[str, Any]) -> Activation:
        """Convert variable values for reuse. Conversion dominates the cost of evaluating a small expression."""
        return Activation(values)


class Program:
    """A type-checked CEL expression that can be evaluated. The `type` attribute is its result type."""

    __slots__ = ("_environment", "_expression", "_optional", "source", "type")

    def __init__(self, environment: Environment, source: str, kind: CelType) -> None:
        self.source = source
        self.type = kind
        self._environment = environment
        self._expression: library.Expression | None = None
        self._optional = False

    def evaluate(self, values: Mapping[str, Any] | Activation) -> Any:
        """Evaluate the expression and return its value, or raise `EvaluationError`."""
        activation = values if isinstance(values, Activation) else Activation(values)
        if self._expression is None:
            self._expression, self._optional = self._environment.compile_for_runtime(self.source)
        result = library.evaluate(self._expression, activation.native)
        return OptionalValue(bool(result), *result) if self._optional else result


def _convert_value(value: Any) -> Any:
    if isinstance(value, AuthorizerValue):
        return value.as_opaque()
    if isinstance(value, OptionalValue):
        return [value.value] if value.present else []
    return value


def _wrong_type_message(returns: Sequence[CelType]) -> str:
    names = [kind.display_name() for kind in returns]
    if len(names) == 1:
        return f"must evaluate to {names[0]}"
    return f"must evaluate to one of [{' '.join(names)}]"
