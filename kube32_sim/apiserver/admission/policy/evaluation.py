"""Evaluate CEL expressions and matchConditions against an admission request.

Policy variables are evaluated lazily, before the first expression that refers to them. A variable that fails is left
unbound, so its error is reported only if an expression actually reads it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.authorization import Attributes, Authorizer
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import (
    VARIABLES,
    Expression,
    ExpressionError,
    needs_own_binding,
    runtime_environment,
)
from kube32_sim.apis.cel.messages import LIMIT_EXCEEDED
from kube32_sim.apiserver.admission.matching import namespace_name
from kube32_sim.apiserver.admission.request import (
    NAMESPACES,
    AdmissionRequest,
    group_version_kind,
    group_version_resource,
)

if TYPE_CHECKING:
    from kube32_sim.apis.cel.environment import Activation
    from kube32_sim.apis.cel.functions.authorizer import AuthorizerValue


from collections.abc import Sequence

from kube32_sim.apimachinery.errors import aggregate
from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler
from kube32_sim.apis.cel.types import BOOL

MAX_VARIABLE_SIZE, ELEMENT_SIZE = 10_000_000, 32  # in characters; each nested value adds ELEMENT_SIZE
_HIDDEN_NAMESPACE_FIELDS = ("managedFields", "ownerReferences", "selfLink")  # omitted from `namespaceObject`
_search_missing_key = re.compile(rf"no such (?:key: |attribute\(s\): {VARIABLES}\.)(\w+)$").search


def build_request_variables(request: AdmissionRequest, resource_type: ResourceType) -> JsonObject:
    """Build the CEL variables that describe the request, in the version of the matched `resource_type`."""
    return {
        "object": request.versioned_object(resource_type),
        "oldObject": request.versioned_old_object(resource_type),
        "request": _build_request(request, resource_type),
        "namespaceObject": None
        if request.resource_type.group_resource == NAMESPACES
        else _build_namespace_object(request),
    }


def _build_request(request: AdmissionRequest, resource_type: ResourceType) -> JsonObject:
    """Build an `admission.k8s.io` AdmissionRequest without its UID, objects and empty fields."""
    kind, request_kind = request.object_type(resource_type), request.object_type()
    fields: JsonObject = {
        "kind": group_version_kind(kind),
        "resource": group_version_resource(resource_type),
        "requestKind": group_version_kind(request_kind),
        "requestResource": group_version_resource(request.resource_type),
        "operation": request.operation,
        "userInfo": request.user.info(),
        "dryRun": request.dry_run,
    }
    optional = {
        "subResource": request.subresource,
        "requestSubResource": request.subresource,
        "name": request.name,
        "namespace": namespace_name(request),
        "options": request.options,
    }
    return fields | {name: value for name, value in optional.items() if value}


def _build_namespace_object(request: AdmissionRequest) -> JsonObject | None:
    namespace = request.namespace_object()
    if namespace is None:
        return None
    metadata = {name: value for name, value in namespace["metadata"].items() if name not in _HIDDEN_NAMESPACE_FIELDS}
    return {name: value for name, value in namespace.items() if name in ("spec", "status")} | {"metadata": metadata}


class Evaluation:
    """The CEL context for evaluating one policy against a request and an optional parameter object."""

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
        self._variable_values: JsonObject = {}
        self._qualified_bindings: JsonObject = {}
        self._errors: dict[str, str] = {}
        self._resolved: set[str] = set()
        self._activation: Activation | None = None

    def value(self, expression: Expression) -> Any:
        """Evaluate an expression, resolving the variables that it uses. Raise ExpressionError on failure."""
        for name in expression.uses:
            self._resolve_variable(name)
        if expression.uses_authorizer and self._authorizer_value is None:
            self._bind_authorizer()
        if self._activation is None:
            self._activation = runtime_environment().activation(
                {**self._values, **self._qualified_bindings, VARIABLES: self._variable_values}
            )
        try:
            return expression.evaluate(self._activation)
        except ExpressionError as error:
            missing = _search_missing_key(str(error))
            reason = self._errors.get(missing.group(1)) if missing and missing.group(1) in expression.uses else None
            if reason is None:
                raise
            raise ExpressionError(f"expression '{expression.source}' resulted in error: {reason}") from None

    def _resolve_variable(self, name: str) -> None:
        variable = self._variables.get(name)
        if variable is None or name in self._resolved:
            return
        self._resolved.add(name)
        if variable.program is None:
            self._errors[name] = f'composited variable "{name}" fails to compile: {variable.compile_error}'
            return
        try:
            value = self.value(variable)
        except ExpressionError as error:
            reason = str(error).partition(" resulted in error: ")[2]
            self._errors[name] = f'composited variable "{name}" fails to evaluate: {reason}'
        else:
            if _is_too_large(value):
                self._errors[name] = f'composited variable "{name}" fails to evaluate: {LIMIT_EXCEEDED}'
            elif needs_own_binding(variable.type):
                self._qualified_bindings[f"{VARIABLES}.{name}"] = value
            else:
                self._variable_values[name] = value
            self._activation = None

    def _bind_authorizer(self) -> None:
        """Bind the `authorizer` variables. This is done lazily because few expressions use them."""
        from kube32_sim.apis.cel.functions.authorizer import AuthorizerValue

        request = self._request
        self._authorizer_value = AuthorizerValue(request.user, self._authorizer)
        resource_type, namespace = request.resource_type, namespace_name(request)
        gvr = resource_type.group, resource_type.version, resource_type.plural
        attributes = Attributes("", *gvr, request.subresource, namespace, request.name)
        self._values["authorizer"] = self._authorizer_value.as_opaque()
        self._values["authorizer.requestResource"] = self._authorizer_value.request_resource(attributes)
        self._activation = None


def _is_too_large(value: Any) -> bool:
    """Return whether a value exceeds the size limit. Chained variables could otherwise grow exponentially."""
    budget, stack = MAX_VARIABLE_SIZE, [value]
    while stack and budget >= 0:
        item = stack.pop()
        budget -= ELEMENT_SIZE
        if isinstance(item, str | bytes):
            budget -= len(item)
        elif isinstance(item, dict):
            budget -= sum(len(key) for key in item if isinstance(key, str))
            stack.extend(item.values())
        elif isinstance(item, list | tuple):
            stack.extend(item)
    return budget < 0


class MatchConditions:
    """The compiled matchConditions of a webhook or policy (upstream's `plugin/webhook/matchconditions`).

    Args:
        params: Whether expressions can refer to `params`.
        fail_open: Treat an evaluation error as no match instead of raising it.
    """

    def __init__(self, conditions: Sequence[JsonObject], *, params: bool = False, fail_open: bool = False) -> None:
        compiler = ExpressionCompiler(params=params)
        self._fail_open = fail_open
        self._expressions: list[Expression] = [
            compiler.compile(condition["expression"], returns=(BOOL,)) for condition in conditions
        ]

    def match(self, evaluation: Evaluation) -> bool:
        """Return whether all conditions are true.

        Raises:
            ExpressionError: A condition could not be evaluated, no other is false, and the failurePolicy is Fail.
        """
        errors: list[str] = []
        for expression in self._expressions:
            try:
                if evaluation.value(expression) is False:
                    return False
            except ExpressionError as error:
                errors.append(str(error))
        if errors and not self._fail_open:
            raise ExpressionError(aggregate(errors))
        return not errors
