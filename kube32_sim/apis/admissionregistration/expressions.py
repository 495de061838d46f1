"""Compile and evaluate the CEL expressions of admission policies and webhooks.

Variable types and messages follow apiserver's `pkg/admission/plugin/cel`.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.admissionregistration.literals import (
    JSON_PATCH,
    JSON_PATCH_TYPE,
    OBJECT,
    RewrittenSource,
    restore_type_names,
    rewrite_literals,
)
from kube32_sim.apis.cel.budget import EvaluationBudget
from kube32_sim.apis.cel.messages import CompileError, EvaluationError, LibraryMissingError
from kube32_sim.apis.cel.types import (
    AUTHORIZER,
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    LIST_STRING,
    NULL,
    RESOURCE_CHECK,
    STRING,
    TIMESTAMP,
    UINT,
    CelType,
    build_list_type,
    build_map_type,
    build_object_type,
)

if TYPE_CHECKING:  # the CEL library is expensive to import, and most clusters have no policies
    from kube32_sim.apis.cel.environment import Environment, Program

_KIND = build_object_type("kubernetes.GroupVersionKind", {"group": STRING, "version": STRING, "kind": STRING})
_RESOURCE = build_object_type(
    "kubernetes.GroupVersionResource", {"group": STRING, "version": STRING, "resource": STRING}
)
_USER = build_object_type(
    "kubernetes.UserInfo",
    {"username": STRING, "uid": STRING, "groups": LIST_STRING, "extra": build_map_type(LIST_STRING)},
)
REQUEST = build_object_type(
    "kubernetes.AdmissionRequest",
    {
        "kind": _KIND,
        "resource": _RESOURCE,
        "subResource": STRING,
        "requestKind": _KIND,
        "requestResource": _RESOURCE,
        "requestSubResource": STRING,
        "name": STRING,
        "namespace": STRING,
        "operation": STRING,
        "userInfo": _USER,
        "dryRun": BOOL,
        "options": DYN,
    },
)
_CONDITION = build_object_type(
    "kubernetes.NamespaceCondition",
    {"status": STRING, "type": STRING, "lastTransitionTime": TIMESTAMP, "message": STRING, "reason": STRING},
)
_NAMESPACE_METADATA = build_object_type(
    "kubernetes.NamespaceMetadata",
    {
        "name": STRING,
        "generateName": STRING,
        "namespace": STRING,
        "labels": build_map_type(STRING),
        "annotations": build_map_type(STRING),
        "UID": STRING,
        "creationTimestamp": TIMESTAMP,
        "deletionGracePeriodSeconds": INT,
        "deletionTimestamp": TIMESTAMP,
        "generation": INT,
        "resourceVersion": STRING,
        "finalizers": LIST_STRING,
    },
)
NAMESPACE = build_object_type(
    "kubernetes.Namespace",
    {
        "metadata": _NAMESPACE_METADATA,
        "spec": build_object_type("kubernetes.NamespaceSpec", {"finalizers": LIST_STRING}),
        "status": build_object_type(
            "kubernetes.NamespaceStatus", {"conditions": build_list_type(_CONDITION), "phase": STRING}
        ),
    },
)

_BASE_VARIABLES = {"object": DYN, "oldObject": DYN, "namespaceObject": NAMESPACE, "request": REQUEST}
_PARAMS = {"params": DYN}
_AUTHORIZER = {"authorizer": AUTHORIZER, "authorizer.requestResource": RESOURCE_CHECK}
VARIABLES = "variables"
APPLY = "ApplyConfiguration"
RETURN_TYPES = {APPLY: CelType(OBJECT), JSON_PATCH: build_list_type(JSON_PATCH_TYPE)}  # by patchType
PATCH_FIELDS = {APPLY: "applyConfiguration", JSON_PATCH: "jsonPatch"}  # patchType -> field with the expression

_PRESERVED_TYPES = (BOOL, BYTES, DOUBLE, DURATION, INT, NULL, STRING, TIMESTAMP, UINT)
"""Types that a policy variable retains in later expressions. Other scalar and object types become `dyn`."""


class ExpressionError(ValueError):
    """An expression failed to compile or evaluate. The message matches upstream."""


class BudgetExhaustedError(ExpressionError):
    """A group of expressions exceeded its total cost limit, so the remaining ones are skipped."""


class UnenforceableError(ApiError):
    """A request is subject to an expression that was stored elsewhere, and this installation has no CEL library.

    This rejects the request whatever the failurePolicy is, because the expression itself may be correct.
    """

    def __init__(self, source: str) -> None:
        super().__init__(403, "Forbidden", f"cannot evaluate the admission rule `{source}`: {LibraryMissingError()}")


class Expression(NamedTuple):
    """A compiled CEL expression.

    Attributes:
        program: None if compilation failed, in which case `compile_error` holds the message.
        is_library_missing: Whether compilation failed only because the CEL library is not installed.
    """

    source: str
    type: CelType
    program: Program | None
    compile_error: str
    is_library_missing: bool = False

    @property
    def uses_authorizer(self) -> bool:
        return "authorizer" in self.source

    def evaluate(self, variables: Mapping[str, Any], budget: EvaluationBudget) -> Any:
        """Evaluate the expression, raising `ExpressionError` on failure, or `UnenforceableError`."""
        if self.is_library_missing:
            raise UnenforceableError(self.source)
        if self.program is None:
            raise ExpressionError(f"compilation error: {self.compile_error}")
        try:
            return self.program.evaluate(variables, budget)
        except (CompileError, EvaluationError) as error:
            raise ExpressionError(f"expression '{self.source}' resulted in error: {error}") from None


@cache
def get_runtime_environment() -> Environment:
    """Return the environment for evaluating mutations, in which all variables are `dyn`."""
    from kube32_sim.apis.cel.environment import Environment

    return Environment(dict.fromkeys((*_BASE_VARIABLES, *_PARAMS, *_AUTHORIZER, VARIABLES), DYN))


@cache
def _build_checker_environment(params: bool, authorizer: bool) -> Environment:
    """Return the base environment for type checking. It does not declare a policy's `variables`."""
    from kube32_sim.apis.cel.environment import Environment

    return Environment(_BASE_VARIABLES | (_PARAMS if params else {}) | (_AUTHORIZER if authorizer else {}))


class ExpressionCompiler:
    """Compiler for the expressions of one policy, binding or webhook.

    Args:
        params: Declare `params`, because the policy has a paramKind.
        composed: Declare `variables`, which `add_variable` populates.
        types: More specific types for variables such as `object`.
    """

    def __init__(
        self, *, params: bool = False, composed: bool = False, types: Mapping[str, CelType] | None = None
    ) -> None:
        self._params = params
        self._types = types or {}
        self._variables: dict[str, CelType] | None = {} if composed else None
        self._environments: dict[bool, Environment] = {}

    def add_variable(self, name: str, source: str) -> Expression:
        """Compile a policy variable. If the compiler is `composed`, later expressions can refer to the variable."""
        expression = self.compile(source)
        if self._variables is not None:
            self._variables[name] = DYN if expression.compile_error else _get_variable_type(expression.type)
            self._environments.clear()
        return expression

    def compile(
        self, source: str, *, returns: Sequence[CelType] = (), authorizer: bool = True, patch: bool = False
    ) -> Expression:
        """Compile an expression. Errors are returned in `Expression.compile_error` rather than raised.

        If `returns` is not empty, the result must have one of those types. `authorizer` declares the CEL variable of
        that name, and `patch` enables `Object` and `JSONPatch` literals.
        """
        literals = rewrite_literals(source) if patch else RewrittenSource(source, source, {}, {})
        environment = self._get_checker(literals.types, authorizer)
        try:
            kind = environment.check(literals.checked)
        except CompileError as error:
            message = f"{error.stage} failed: {restore_type_names(str(error), literals)}"
            return Expression(source, DYN, None, message, isinstance(error, LibraryMissingError))
        if returns and kind not in returns:
            message = restore_type_names(_format_wrong_type_message(returns, kind), literals)
            return Expression(source, kind, None, message)
        from kube32_sim.apis.cel.environment import Program

        program = Program(get_runtime_environment() if patch else environment, literals.evaluated)
        return Expression(source, kind, program, "")

    def _get_checker(self, literals: Mapping[str, CelType], authorizer: bool) -> Environment:
        environment = self._environments.get(authorizer)
        if environment is None:
            environment = _build_checker_environment(self._params, authorizer)
            extra = dict(self._types)
            if self._variables is not None:
                extra[VARIABLES] = build_object_type("kubernetes.variables", dict(self._variables))
            environment = self._environments[authorizer] = environment.extend(extra) if extra else environment
        if not literals:
            return environment
        return environment.extend({f"_literal_{name}": kind for name, kind in literals.items()})


def _format_wrong_type_message(returns: Sequence[CelType], kind: CelType) -> str:
    type_names = list(map(_format_type, returns))
    expected = type_names[0] if len(type_names) == 1 else f"one of [{' '.join(type_names)}]"
    return f"must evaluate to {expected} but got {_format_type(kind)}"


def _format_type(kind: CelType) -> str:
    return "null_type" if kind == NULL else kind.format_name()


def _get_variable_type(kind: CelType) -> CelType:
    if kind in _PRESERVED_TYPES:
        return kind
    if kind.name in ("list", "map"):
        return CelType(kind.name, tuple(map(_get_variable_type, kind.parameters)))
    return DYN
