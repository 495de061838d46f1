"""Evaluate CEL expressions and matchConditions against an admission request.

A policy variable is evaluated when an expression first reads it.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer
from kube32_sim.apimachinery.errors import format_aggregate
from kube32_sim.apimachinery.group_resources import NAMESPACES
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import (
    VARIABLES,
    BudgetExhaustedError,
    Expression,
    ExpressionCompiler,
    ExpressionError,
)
from kube32_sim.apis.cel.budget import MATCH_CONDITIONS_COST_LIMIT, OUT_OF_BUDGET_MSG, EvaluationBudget
from kube32_sim.apis.cel.messages import EvaluationError
from kube32_sim.apis.cel.types import BOOL
from kube32_sim.apis.cel.values import (
    LazyObject,
)
from kube32_sim.apiserver.admission.request import (
    AdmissionRequest,
    build_request_fields,
    get_namespace_name,
)

if TYPE_CHECKING:
    from kube32_sim.apis.cel.functions.authorizer import AuthorizerValue

_HIDDEN_NAMESPACE_FIELDS = ("managedFields", "ownerReferences", "selfLink")  # omitted from `namespaceObject`


def build_request_variables(request: AdmissionRequest, resource_type: ResourceType) -> JsonObject:
    """Build the CEL variables that describe the request, in the version of the matched `resource_type`."""
    return {
        "object": request.get_versioned_object(resource_type),
        "oldObject": request.get_versioned_old_object(resource_type),
        "request": build_request_fields(request, resource_type),
        "namespaceObject": None
        if request.resource_type.group_resource == NAMESPACES
        else _build_namespace_object(request),
    }


def _build_namespace_object(request: AdmissionRequest) -> JsonObject | None:
    namespace = request.get_namespace_object()
    if namespace is None:
        return None
    metadata = {name: value for name, value in namespace["metadata"].items() if name not in _HIDDEN_NAMESPACE_FIELDS}
    return {name: value for name, value in namespace.items() if name in ("spec", "status")} | {"metadata": metadata}


class EvaluationContext:
    """The CEL context for evaluating one policy against a request and an optional parameter object.

    Attributes:
        budget: The budget of the current group of expressions, such as the matchConditions or the validations.
    """

    def __init__(
        self,
        request: AdmissionRequest,
        resource_type: ResourceType,
        authorizer: Authorizer,
        *,
        params: JsonObject | None = None,
        variables: Mapping[str, Expression] | None = None,
    ) -> None:
        self._request = request
        self._authorizer = authorizer
        self._authorizer_value: AuthorizerValue | None = None
        self._values = build_request_variables(request, resource_type) | {"params": params}
        self._variables = variables or {}
        self._results: JsonObject = {}  # the value or EvaluationError of each variable that has been read
        self.budget = EvaluationBudget()

    def evaluate(self, expression: Expression) -> Any:
        """Evaluate an expression. Raise ExpressionError if it fails or exhausts the budget."""
        try:
            return expression.evaluate(self._build_activation(expression), self.budget)
        finally:
            if self.budget.is_exhausted:
                raise BudgetExhaustedError(OUT_OF_BUDGET_MSG)

    def _build_activation(self, expression: Expression) -> JsonObject:
        """Return the CEL variables for an expression."""
        if expression.uses_authorizer and self._authorizer_value is None:
            self._bind_authorizer()
        return {**self._values, VARIABLES: LazyObject(self._variables, self._read_variable)}

    def _read_variable(self, name: str) -> Any:
        variable = self._variables[name]
        if variable.program is None:
            raise EvaluationError(f'composited variable "{name}" fails to compile: {variable.compile_error}')
        if self.budget.is_exhausted:
            raise EvaluationError(OUT_OF_BUDGET_MSG)
        if name not in self._results:
            try:
                self._results[name] = variable.program.evaluate(self._build_activation(variable), self.budget)
            except EvaluationError as error:
                self._results[name] = error
        result = self._results[name]
        if isinstance(result, EvaluationError):
            raise EvaluationError(f'composited variable "{name}" fails to evaluate: {result}')
        return result

    def _bind_authorizer(self) -> None:
        """Bind the `authorizer` variables. This is done lazily because few expressions use them."""
        from kube32_sim.apis.cel.functions.authorizer import AuthorizerValue

        request = self._request
        self._authorizer_value = AuthorizerValue(request.user, self._authorizer)
        resource_type = request.resource_type
        namespace = get_namespace_name(request)
        gvr = resource_type.group, resource_type.version, resource_type.plural
        attributes = AuthorizationAttributes("", *gvr, request.subresource, namespace, request.name)
        self._values["authorizer"] = self._authorizer_value.as_opaque()
        self._values["authorizer.requestResource"] = self._authorizer_value.build_request_resource_check(attributes)


class MatchConditions:
    """The matchConditions of a webhook or policy (apiserver's `pkg/admission/plugin/webhook/matchconditions`).

    Args:
        params: Whether expressions can refer to `params`.
        fail_open: Treat an evaluation error as no match instead of raising it.
    """

    def __init__(self, conditions: Sequence[JsonObject], *, params: bool = False, fail_open: bool = False) -> None:
        compiler = ExpressionCompiler(params=params)
        self._fail_open = fail_open
        # Compiling is slow, so defer it to `match`, which can run in a worker thread.
        self._compile = cache(lambda: [compiler.compile(item["expression"], returns=(BOOL,)) for item in conditions])

    def match(self, evaluation: EvaluationContext) -> bool:
        """Return whether all conditions are true.

        Raises:
            ExpressionError: The failurePolicy is Fail, and the conditions exhaust their budget, or one of them could
                not be evaluated and no other is false.
        """
        errors: list[str] = []
        matches = True
        evaluation.budget = EvaluationBudget(MATCH_CONDITIONS_COST_LIMIT)
        for expression in self._compile():
            try:
                matches &= evaluation.evaluate(expression) is not False
            except BudgetExhaustedError:
                if self._fail_open:
                    return False
                raise
            except ExpressionError as error:
                errors.append(str(error))
        if not matches:
            return False
        if errors and not self._fail_open:
            raise ExpressionError(format_aggregate(errors))
        return not errors
