"""Evaluate ValidatingAdmissionPolicies.

Order and messages follow apiserver's `pkg/admission/plugin/policy/validating`. Audit annotations are evaluated
because an error in one denies the request, but their values are discarded.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import Expression, ExpressionError
from kube32_sim.apis.cel.budget import OUT_OF_BUDGET_MSG, EvaluationBudget
from kube32_sim.apis.cel.types import BOOL, NULL, STRING
from kube32_sim.apiserver.admission.matching import EquivalentResourceMapper
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error
from kube32_sim.apiserver.admission.policy.compiled import (
    Binding,
    Policy,
    PolicyFailure,
    PolicyWithBindings,
    compile_common_fields,
    find_invocations,
)
from kube32_sim.apiserver.admission.policy.evaluation import EvaluationContext
from kube32_sim.apiserver.admission.request import AdmissionRequest

_EVALUATION_ERROR = ""
_CODES_BY_REASON = {"Forbidden": 403, "Invalid": 422, "RequestEntityTooLarge": 413, "Unauthorized": 401}
MAX_MESSAGE_BYTES = 5 * 1024  # a longer messageExpression result is ignored


class Validation(NamedTuple):
    """A compiled validation. `fallback_message` is used if the `message` expression is missing or unusable."""

    expression: Expression
    message: Expression | None
    fallback_message: str
    reason: str


@dataclass(frozen=True, slots=True)
class ValidatingPolicy(Policy):
    """A compiled ValidatingAdmissionPolicy."""

    validations: Sequence[Validation]
    annotations: Sequence[Expression]


class Denial(NamedTuple):
    """A failed validation. `reason` is a StatusReason, or `_EVALUATION_ERROR` if evaluation failed."""

    message: str
    reason: str = _EVALUATION_ERROR


def compile_validating(obj: JsonObject) -> ValidatingPolicy:
    """Compile a stored ValidatingAdmissionPolicy."""
    fields, compiler = compile_common_fields(obj)
    spec = obj["spec"]
    validations = []
    for item in spec.get("validations") or ():
        source = item["expression"]
        message_source = item.get("messageExpression")
        fallback = item.get("message", "").strip() or f"failed expression: {source.strip()}"
        expression = compiler.compile(source, returns=(BOOL,))
        message = compiler.compile(message_source, returns=(STRING,), authorizer=False) if message_source else None
        validations.append(Validation(expression, message, fallback, item.get("reason") or "Invalid"))
    annotations = [
        compiler.compile(item["valueExpression"], returns=(STRING, NULL)) for item in spec.get("auditAnnotations") or ()
    ]
    return ValidatingPolicy(**fields, validations=validations, annotations=annotations)


def validate(
    policies: Iterable[PolicyWithBindings],
    request: AdmissionRequest,
    equivalents: EquivalentResourceMapper,
    authorizer: Authorizer,
) -> None:
    """Evaluate all matching policies and send their warnings. Raise ApiError to deny the request."""
    rejections: list[tuple[Policy, Binding | None, Denial]] = []
    warnings: list[str] = []
    for invocation in find_invocations(policies, request, equivalents):
        if isinstance(invocation, PolicyFailure):
            if not invocation.policy.fail_open:
                rejections.append((invocation.policy, invocation.binding, Denial(invocation.message)))
            continue
        policy = invocation.policy
        binding = invocation.binding
        assert isinstance(policy, ValidatingPolicy)
        evaluation = EvaluationContext(
            request, invocation.resource_type, authorizer, params=invocation.params, variables=policy.variables
        )
        denials, annotation_errors = _evaluate(policy, evaluation)
        for denial in denials:
            if "Deny" in binding.actions:
                rejections.append((policy, binding, denial))
            if "Warn" in binding.actions:
                subject = f"ValidatingAdmissionPolicy '{policy.name}' with binding '{binding.name}'"
                warnings.append(f"Validation failed for {subject}: {denial.message}")
        rejections += [(policy, binding, denial) for denial in annotation_errors]
    request.warn(warnings)
    if rejections:
        raise _build_denied_error(request, *rejections[0])


def _build_denied_error(request: AdmissionRequest, policy: Policy, binding: Binding | None, denial: Denial) -> ApiError:
    subject = f"ValidatingAdmissionPolicy '{policy.name}'" + (f" with binding '{binding.name}'" if binding else "")
    message = f"{subject} denied request: {denial.message}"
    error = build_forbidden_error(request, request.obj or {}, message, cause={"message": message})
    error.reason = denial.reason or "Invalid"
    error.code = _CODES_BY_REASON.get(error.reason, 422)
    return error


def _evaluate(policy: ValidatingPolicy, evaluation: EvaluationContext) -> tuple[list[Denial], list[Denial]]:
    """Return a policy's failed validations and its audit annotation errors.

    Annotation errors deny the request regardless of validationActions. If the failurePolicy is Ignore, errors from
    evaluating validations and annotations are dropped.
    """
    try:
        if not policy.conditions.match(evaluation):
            return [], []
    except ExpressionError as error:
        return [Denial(str(error))], []
    denials: list[Denial] = []
    evaluation.budget = EvaluationBudget()
    for validation in policy.validations:
        try:
            if evaluation.evaluate(validation.expression) is not True:
                denials.append(Denial(_evaluate_message(validation, evaluation), validation.reason))
        except ExpressionError as error:
            denials.append(Denial(str(error)))
        if evaluation.budget.is_exhausted:
            return [] if policy.fail_open else [Denial(OUT_OF_BUDGET_MSG)], []
    annotation_errors: list[Denial] = []
    evaluation.budget = EvaluationBudget()
    for annotation in policy.annotations:
        try:
            evaluation.evaluate(annotation)
        except ExpressionError as error:
            annotation_errors.append(Denial(str(error)))
        if evaluation.budget.is_exhausted:
            return [] if policy.fail_open else [Denial(OUT_OF_BUDGET_MSG)], []
    if policy.fail_open:
        return [denial for denial in denials if denial.reason != _EVALUATION_ERROR], []
    return denials, annotation_errors


def _evaluate_message(validation: Validation, evaluation: EvaluationContext) -> str:
    """Return the message for a failed validation.

    This is the result of the messageExpression. The fallback message is used if the expression is missing or fails, or
    if its result is empty, multiline or too long.
    """
    result: Any = ""
    if validation.message is not None:
        with suppress(ExpressionError):
            result = evaluation.evaluate(validation.message)
    text = result.strip() if isinstance(result, str) else ""
    usable = text and "\n" not in text and len(text.encode()) <= MAX_MESSAGE_BYTES
    return text if usable else validation.fallback_message
