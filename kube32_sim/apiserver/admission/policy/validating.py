"""ValidatingAdmissionPolicy: what is wrong with a request, and what follows from it.

Words and order are upstream's `apiserver/pkg/admission/plugin/policy/validating`.  Audit annotations are evaluated, for
their errors refuse requests, and then forgotten: nothing keeps an audit log.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import Expression, ExpressionError
from kube32_sim.apis.cel.types import BOOL, NULL, STRING
from kube32_sim.apiserver.admission.matching import EquivalentResourceMapper
from kube32_sim.apiserver.admission.policy.compiled import (
    Binding,
    Policy,
    PolicyFailure,
    PolicyWithBindings,
    compile_common_fields,
    find_invocations,
    forbidden_error,
)
from kube32_sim.apiserver.admission.policy.evaluation import Evaluation
from kube32_sim.apiserver.admission.request import AdmissionRequest

_EVALUATION_ERROR = ""
_CODES_BY_REASON = {"Forbidden": 403, "Invalid": 422, "RequestEntityTooLarge": 413, "Unauthorized": 401}
MAX_MESSAGE_BYTES = 5 * 1024
"""Bytes of what a messageExpression makes; of a longer one nothing is used."""


class Validation(NamedTuple):
    """fallback: the message where `message` makes none.  reason: a Kubernetes StatusReason."""

    expression: Expression
    message: Expression | None
    fallback: str
    reason: str


@dataclass(frozen=True, slots=True)
class ValidatingPolicy(Policy):
    validations: Sequence[Validation]
    annotations: Sequence[Expression]


class Denial(NamedTuple):
    """reason: _EVALUATION_ERROR where an expression went wrong."""

    message: str
    reason: str = _EVALUATION_ERROR


def compile_validating(obj: JsonObject) -> ValidatingPolicy:
    """A stored ValidatingAdmissionPolicy."""
    fields, scope = compile_common_fields(obj)
    spec = obj["spec"]
    validations = []
    for each in spec.get("validations") or ():
        source, built = each["expression"], each.get("messageExpression")
        fallback = each.get("message", "").strip() or f"failed expression: {source.strip()}"
        validations.append(
            Validation(
                scope.compile(source, returns=(BOOL,)),
                scope.compile(built, returns=(STRING,), authorizer=False) if built else None,
                fallback,
                each.get("reason") or "Invalid",
            )
        )
    annotations = [
        scope.compile(each["valueExpression"], returns=(STRING, NULL)) for each in spec.get("auditAnnotations") or ()
    ]
    return ValidatingPolicy(**fields, validations=validations, annotations=annotations)


def validate(
    bound: Iterable[PolicyWithBindings],
    request: AdmissionRequest,
    equivalents: EquivalentResourceMapper,
    authorizer: Authorizer,
) -> list[str]:
    """Ask all policies (ValidatingPolicy ones) that are for a request.  Answers warnings; raises ApiError to refuse."""
    refusals: list[tuple[Policy, Binding | None, Denial]] = []
    warnings: list[str] = []
    for invoked in find_invocations(bound, request, equivalents):
        if isinstance(invoked, PolicyFailure):
            if not invoked.policy.fail_open:
                refusals.append((invoked.policy, invoked.binding, Denial(invoked.why)))
            continue
        policy, binding = invoked.policy, invoked.binding
        assert isinstance(policy, ValidatingPolicy)
        run = Evaluation(request, invoked.resource_type, authorizer, params=invoked.params, variables=policy.variables)
        denials, unusable = _evaluate(policy, run)
        for denial in denials:
            if "Deny" in binding.actions:
                refusals.append((policy, binding, denial))
            if "Warn" in binding.actions:
                where = f"ValidatingAdmissionPolicy '{policy.name}' with binding '{binding.name}'"
                warnings.append(f"Validation failed for {where}: {denial.message}")
        refusals += [(policy, binding, denial) for denial in unusable]
    if refusals:
        error = _denied_error(request, *refusals[0])
        error.warnings = warnings
        raise error
    return warnings


def _denied_error(request: AdmissionRequest, policy: Policy, binding: Binding | None, denial: Denial) -> ApiError:
    by = f"ValidatingAdmissionPolicy '{policy.name}'" + (f" with binding '{binding.name}'" if binding else "")
    error = forbidden_error(request, f"{by} denied request: {denial.message}")
    error.reason = denial.reason or "Invalid"
    error.code = _CODES_BY_REASON.get(error.reason, 422)
    return error


def _evaluate(policy: ValidatingPolicy, run: Evaluation) -> tuple[list[Denial], list[Denial]]:
    """What is wrong with the request, and which audit annotations are, which always refuse it.

    What goes wrong itself counts unless the policy says that it is to be ignored.
    """
    try:
        if not policy.conditions.match(run):
            return [], []
    except ExpressionError as fault:
        return [Denial(str(fault))], []
    denials: list[Denial] = []
    for validation in policy.validations:
        try:
            if run.value(validation.expression) is not True:
                denials.append(Denial(_evaluate_message(validation, run), validation.reason))
        except ExpressionError as fault:
            denials.append(Denial(str(fault)))
    unusable: list[Denial] = []
    for annotation in policy.annotations:
        try:
            run.value(annotation)
        except ExpressionError as fault:
            unusable.append(Denial(str(fault)))
    if policy.fail_open:
        return [denial for denial in denials if denial.reason != _EVALUATION_ERROR], []
    return denials, unusable


def _evaluate_message(validation: Validation, run: Evaluation) -> str:
    """A messageExpression that goes wrong, or makes several lines, nothing or far too much, is as if it were not."""
    made: Any = ""
    if validation.message is not None:
        try:
            made = run.value(validation.message)
        except ExpressionError:
            made = ""
    text = made.strip() if isinstance(made, str) else ""
    usable = text and "\n" not in text and len(text.encode()) <= MAX_MESSAGE_BYTES
    return text if usable else validation.fallback
