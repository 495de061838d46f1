"""Evaluate MutatingAdmissionPolicies and apply their patches.

Order and messages follow apiserver's `pkg/admission/plugin/policy/mutating`. Patches operate on versioned
objects, which include apiVersion and kind, and never modify their input.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.managedfields.apply import merge_values
from kube32_sim.apimachinery.managedfields.compare import get_child_shape, get_effective_kind
from kube32_sim.apimachinery.managedfields.shapes import FREE_SHAPE, LEAF, Shape
from kube32_sim.apimachinery.managedfields.validation import validate_value
from kube32_sim.apimachinery.patch import apply_json_patch
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import report_work
from kube32_sim.apis.admissionregistration.expressions import (
    APPLY,
    PATCH_FIELDS,
    RETURN_TYPES,
    Expression,
    ExpressionError,
    UnenforceableError,
)
from kube32_sim.apis.admissionregistration.literals import strip_type_tags, validate_type_names
from kube32_sim.apis.cel.functions.times import format_time
from kube32_sim.apis.cel.messages import LIMIT_EXCEEDED
from kube32_sim.apiserver.admission.matching import EquivalentResourceMapper
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error
from kube32_sim.apiserver.admission.policy.compiled import (
    Policy,
    PolicyFailure,
    PolicyInvocation,
    PolicyWithBindings,
    compile_common_fields,
    find_invocations,
)
from kube32_sim.apiserver.admission.policy.evaluation import EvaluationContext
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.apiserver.registry.field_manager import get_resource_shape


def apply_configuration(resource_type: ResourceType, obj: JsonObject, value: Any) -> JsonObject:
    """Return `obj` merged with an `Object{...}` value by server-side apply rules, or raise ExpressionError."""
    _check_types(value)
    config = {**_to_json(value), "apiVersion": obj["apiVersion"], "kind": obj["kind"]}
    shape = get_resource_shape(resource_type)
    if errors := validate_value(shape, config):
        reason = errors[0] if len(errors) == 1 else "\n".join(["errors:", *(f"  {error}" for error in errors)])
        raise ExpressionError(f"error applying patch: failed to convert patch object to typed object: {reason}")
    if atomic_paths := _find_atomic_paths(shape, config, ""):
        detail = f"may not mutate atomic arrays, maps or structs: {', '.join(atomic_paths)}"
        raise ExpressionError(f"error applying patch: invalid ApplyConfiguration: {detail}")
    result: JsonObject = merge_values(shape, obj, config)
    return result


def _find_atomic_paths(shape: Shape, value: Any, path: str) -> list[str]:
    """Return the paths in a patch that set an atomic list or map, which cannot be merged."""
    if not isinstance(value, dict | list):
        return []
    if get_effective_kind(shape, value) == LEAF:
        return [path]
    if isinstance(value, dict):
        children = [(get_child_shape(shape, name), item, f"{path}.{name}") for name, item in value.items()]
    else:
        children = [(shape.item or FREE_SHAPE, item, f"{path}[{index}]") for index, item in enumerate(value)]
    return [atomic for child in children for atomic in _find_atomic_paths(*child)]


def apply_operations(resource_type: ResourceType, obj: JsonObject, value: Any) -> JsonObject:
    """Return `obj` with a list of `JSONPatch{...}` operations applied, or raise ExpressionError.

    If a `test` operation fails, the object is returned unchanged.
    """
    result: Any = obj
    for operation in value:
        if "value" in operation:
            _check_types(operation["value"])
        try:
            result = apply_json_patch(result, [_to_json(operation)])
        except ApiError:
            if operation.get("op") == "test":
                return obj
            raise ExpressionError(_format_patch_error(operation)) from None
    if not isinstance(result, dict) or not result.get("kind"):
        raise ExpressionError(f"Object 'Kind' is missing in '{orjson.dumps(result).decode()}'")
    _check_unknown_fields(resource_type, result)
    return result


def _format_patch_error(operation: JsonObject) -> str:
    name = operation.get("op", "")
    path = operation.get("path", "")
    if name not in ("add", "remove", "replace", "move", "copy"):
        return f"JSONPath: Unexpected kind: {name}"
    if name in ("move", "copy"):
        return f"JSONPath: {name} operation does not apply: doc is missing from path: {operation.get('from', '')}"
    display_path = f'"{path}"' if name != "replace" else path
    return f"JSONPath: {name} operation does not apply: doc is missing path: {display_path}: missing value"


def _check_types(value: Any) -> None:
    if errors := validate_type_names(value):
        raise ExpressionError(f"type mismatch: {chr(10).join(errors)}")


def _check_unknown_fields(resource_type: ResourceType, obj: JsonObject) -> None:
    if not resource_type.schema:
        return
    try:
        unknown = decode_value(obj, resource_type.schema, lenient=resource_type.lenient)[1]
    except DecodeError as error:
        raise ExpressionError(str(error)) from None
    if unknown:
        raise ExpressionError("strict decoding error: " + ", ".join(f'unknown field "{path}"' for path in unknown))


def _to_json(value: Any) -> JsonObject:
    """Convert a CEL value to plain JSON data, with timestamps and durations as strings."""
    try:
        result: JsonObject = orjson.loads(orjson.dumps(strip_type_tags(value), default=format_time))
    except orjson.JSONEncodeError as error:
        raise ExpressionError(f"a value of the patch could not be marshalled to JSON: {error}") from None
    return result


_MAX_PATCH_SIZE, _ELEMENT_SIZE = 10_000_000, 32  # in characters
_MAX_PATCH_DEPTH = 240
_REINVOCATION_KEY = "MutatingAdmissionPolicy"  # key in `AdmissionRequest.plugin_state`


class Mutation(NamedTuple):
    """A compiled mutation. `kind` is its patchType."""

    kind: str
    expression: Expression


@dataclass(frozen=True, slots=True)
class MutatingPolicy(Policy):
    """A compiled MutatingAdmissionPolicy. `reinvoke` is true if its reinvocationPolicy is IfNeeded."""

    mutations: Sequence[Mutation]
    reinvoke: bool


def compile_mutating(obj: JsonObject) -> MutatingPolicy:
    """Compile a stored MutatingAdmissionPolicy."""
    fields, compiler = compile_common_fields(obj)
    spec = obj["spec"]
    mutations = []
    for mutation in spec.get("mutations") or ():
        kind = mutation["patchType"]
        source = mutation[PATCH_FIELDS[kind]]["expression"]
        mutations.append(Mutation(kind, compiler.compile(source, returns=(RETURN_TYPES[kind],), patch=True)))
    return MutatingPolicy(**fields, mutations=mutations, reinvoke=spec.get("reinvocationPolicy") == "IfNeeded")


def mutate(
    policies: Iterable[PolicyWithBindings],
    request: AdmissionRequest,
    equivalents: EquivalentResourceMapper,
    authorizer: Authorizer,
    *,
    reinvocation: bool,
) -> None:
    """Apply all matching policies to the request's object. Raise ApiError to deny the request.

    On reinvocation, only IfNeeded policies that ran in the first pass are applied.
    """
    invoked = request.plugin_state.setdefault(_REINVOCATION_KEY, set())
    failures: list[tuple[str, str]] = []
    # Match all policies before any of them changes the object.
    for invocation in list(find_invocations(policies, request, equivalents)):
        if isinstance(invocation, PolicyFailure):
            if not invocation.policy.fail_open:
                failures.append((_format_failure(invocation), ""))
            continue
        policy = invocation.policy
        assert isinstance(policy, MutatingPolicy)
        if reinvocation and invocation.key not in invoked:
            continue
        try:
            if not policy.conditions.match(_create_evaluation(invocation, request, authorizer)):
                continue
            errors = _apply_mutations(invocation, request, authorizer)
            if policy.reinvoke:
                invoked.add(invocation.key)
        except ExpressionError as error:
            errors = [str(error)]
        if not policy.fail_open:
            failures += [
                (_format_failure(PolicyFailure(policy, invocation.binding, reason)), "Invalid") for reason in errors
            ]
    if failures:
        raise _build_denied_error(request, failures)


def _format_failure(failure: PolicyFailure) -> str:
    name = failure.policy.name
    binding = failure.binding
    subject = f'policy "{name}"' if binding is None else f"policy '{name}' with binding '{binding.name}'"
    return f"{subject} denied request: {failure.message}"


def _build_denied_error(request: AdmissionRequest, failures: Sequence[tuple[str, str]]) -> ApiError:
    """Build the ApiError that denies a request, from the (message, reason) pairs of the failed policies.

    As in upstream, the status code is 403 even if the reason is Invalid.
    """
    message, reason = failures[0]
    details = build_forbidden_error(request, request.obj or {}, message).details or {}
    details["causes"] = [{"message": message} for message, _ in failures]
    return ApiError(403, reason or "Forbidden", message, details)


def _apply_mutations(invocation: PolicyInvocation, request: AdmissionRequest, authorizer: Authorizer) -> list[str]:
    """Apply a policy's mutations in order and return the messages of those that failed."""
    policy = invocation.policy
    assert isinstance(policy, MutatingPolicy)
    failures: list[str] = []
    for mutation in policy.mutations:
        try:
            _apply_mutation(mutation, invocation, request, authorizer)
        except ExpressionError as expression_error:
            failures.append(str(expression_error))
        except UnenforceableError:
            raise
        except ApiError as error:
            failures.append(error.message)
    return failures


def _apply_mutation(
    mutation: Mutation, invocation: PolicyInvocation, request: AdmissionRequest, authorizer: Authorizer
) -> None:
    """Apply one mutation. Raise ExpressionError if it fails, or ApiError if the result cannot be decoded."""
    resource_type = request.get_object_type(invocation.resource_type)
    obj = request.get_versioned_object(invocation.resource_type)
    if obj is None:
        return
    value = _create_evaluation(invocation, request, authorizer).evaluate(mutation.expression)
    if _is_too_large(value):
        raise ExpressionError(f"expression '{mutation.expression.source}' resulted in error: {LIMIT_EXCEEDED}")
    apply_patch = apply_configuration if mutation.kind == APPLY else apply_operations
    request.replace_object(apply_patch(resource_type, obj, value), invocation.resource_type)


def _is_too_large(patch: Any) -> bool:
    """Return whether a patch is too large or too deeply nested to apply.

    The CEL cost limit does not prevent this, because an expression can cheaply reference one value many times.
    """
    size = 0
    pending = [(patch, 0)]
    while pending:
        value, depth = pending.pop()
        if isinstance(value, str | bytes):
            size += len(value)
        elif isinstance(value, list | dict):
            size += _ELEMENT_SIZE * len(value)
            report_work(10 * len(value))
        if size > _MAX_PATCH_SIZE or depth > _MAX_PATCH_DEPTH:
            return True
        if isinstance(value, list | dict):
            pending += ((item, depth + 1) for item in (value if isinstance(value, list) else (*value, *value.values())))
    return False


def _create_evaluation(
    invocation: PolicyInvocation, request: AdmissionRequest, authorizer: Authorizer
) -> EvaluationContext:
    variables = invocation.policy.variables
    return EvaluationContext(
        request, invocation.resource_type, authorizer, params=invocation.params, variables=variables
    )
