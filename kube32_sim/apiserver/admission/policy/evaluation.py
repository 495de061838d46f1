"""Evaluate CEL expressions and matchConditions against an admission request.

Variables of a policy (`variables.x`) are evaluated when the first expression that may ask for them is; one that goes
wrong is missing, and told of only where an expression really asks for it.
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

MAX_VARIABLE_SIZE, ELEMENT_SIZE = 10_000_000, 32
"""Of a variable: so many characters at most, of which each value that is in it counts as some."""
_HIDDEN_NAMESPACE_FIELDS = ("managedFields", "ownerReferences", "selfLink")
"""Metadata of a namespace that `namespaceObject` does not show."""
_search_missing_key = re.compile(rf"no such (?:key: |attribute\(s\): {VARIABLES}\.)(\w+)$").search


def build_request_variables(request: AdmissionRequest, resource_type: ResourceType) -> JsonObject:
    """The variables of the request itself.  resource_type: the type as which it was matched."""
    return {
        "object": request.versioned_object(resource_type),
        "oldObject": request.versioned_old_object(resource_type),
        "request": _build_request(request, resource_type),
        "namespaceObject": None
        if request.resource_type.group_resource == NAMESPACES
        else _build_namespace_object(request),
    }


def _build_request(request: AdmissionRequest, resource_type: ResourceType) -> JsonObject:
    """An AdmissionRequest of `admission.k8s.io` without uid and objects; what is empty is absent."""
    kind, own_kind = request.object_type(resource_type), request.object_type()
    made: JsonObject = {
        "kind": group_version_kind(kind),
        "resource": group_version_resource(resource_type),
        "requestKind": group_version_kind(own_kind),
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
    return made | {name: value for name, value in optional.items() if value}


def _build_namespace_object(request: AdmissionRequest) -> JsonObject | None:
    found = request.namespace_object()
    if found is None:
        return None
    metadata = {name: value for name, value in found["metadata"].items() if name not in _HIDDEN_NAMESPACE_FIELDS}
    return {name: value for name, value in found.items() if name in ("spec", "status")} | {"metadata": metadata}


class Evaluation:
    """One evaluation of a policy: with one request as it is now, and one object of parameters where it has any."""

    def __init__(
        self,
        request: AdmissionRequest,
        resource_type: ResourceType,
        authorizer: Authorizer,
        *,
        params: JsonObject | None = None,
        variables: Mapping[str, Expression] | None = None,
    ) -> None:
        """resource_type: the type as which the request was matched.  variables: the policy's; each sees those before
        it."""
        self._request = request
        self._authorizer = authorizer
        self._authorizer_value: AuthorizerValue | None = None
        self._values = build_request_variables(request, resource_type) | {"params": params}
        self._variables = variables or {}
        self._known: JsonObject = {}
        self._alone: JsonObject = {}
        self._errors: dict[str, str] = {}
        self._resolved: set[str] = set()
        self._activation: Activation | None = None

    def value(self, expression: Expression) -> Any:
        """Raises ExpressionError."""
        for name in expression.uses:
            self._resolve_variable(name)
        if expression.uses_authorizer and self._authorizer_value is None:
            self._bind_authorizer()
        if self._activation is None:
            self._activation = runtime_environment().activation({**self._values, **self._alone, VARIABLES: self._known})
        try:
            return expression.evaluate(self._activation)
        except ExpressionError as fault:
            missing = _search_missing_key(str(fault))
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
        except ExpressionError as fault:
            reason = str(fault).partition(" resulted in error: ")[2]
            self._errors[name] = f'composited variable "{name}" fails to evaluate: {reason}'
        else:
            if _is_too_large(value):
                self._errors[name] = f'composited variable "{name}" fails to evaluate: {LIMIT_EXCEEDED}'
            elif needs_own_binding(variable.type):
                self._alone[f"{VARIABLES}.{name}"] = value
            else:
                self._known[name] = value
            self._activation = None

    def _bind_authorizer(self) -> None:
        """Bind the authorizer, which few expressions want."""
        from kube32_sim.apis.cel.functions.authorizer import AuthorizerValue

        request = self._request
        self._authorizer_value = AuthorizerValue(request.user, self._authorizer)
        resource_type, where = request.resource_type, namespace_name(request)
        about = Attributes(
            "",
            resource_type.group,
            resource_type.version,
            resource_type.plural,
            request.subresource,
            where,
            request.name,
        )
        self._values["authorizer"] = self._authorizer_value.as_opaque()
        self._values["authorizer.requestResource"] = self._authorizer_value.request_resource(about)
        self._activation = None


def _is_too_large(value: Any) -> bool:
    """Whether a variable has become more than any object is: each could be twice the one before it."""
    left, inside = MAX_VARIABLE_SIZE, [value]
    while inside and left >= 0:
        found = inside.pop()
        left -= ELEMENT_SIZE
        if isinstance(found, str | bytes):
            left -= len(found)
        elif isinstance(found, dict):
            left -= sum(len(key) for key in found if isinstance(key, str))
            inside.extend(found.values())
        elif isinstance(found, list | tuple):
            inside.extend(found)
    return left < 0


# matchConditions: whether a webhook or policy that a request matches wants to hear of it. Upstream's
# `apiserver/pkg/admission/plugin/webhook/matchconditions`.


class MatchConditions:
    """Those of one webhook or policy, compiled.

    params: whether it has parameters.  ignore: of its failurePolicy; what cannot be evaluated is no match then.
    """

    def __init__(self, conditions: Sequence[JsonObject], *, params: bool = False, ignore: bool = False) -> None:
        scope = ExpressionCompiler(params=params)
        self._fail_open = ignore
        self._expressions: list[Expression] = [
            scope.compile(condition["expression"], returns=(BOOL,)) for condition in conditions
        ]

    def match(self, run: Evaluation) -> bool:
        """Whether all are true.  One that is false decides, whatever becomes of others; else raises Fault."""
        faults: list[str] = []
        for expression in self._expressions:
            try:
                if run.value(expression) is False:
                    return False
            except ExpressionError as fault:
                faults.append(str(fault))
        if faults and not self._fail_open:
            raise ExpressionError(aggregate(faults))
        return not faults
