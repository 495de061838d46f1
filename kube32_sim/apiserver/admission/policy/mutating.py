"""Evaluate MutatingAdmissionPolicies and apply their patches.

Words and order are upstream's `apiserver/pkg/admission/plugin/policy/mutating`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.managedfields.apply import merge_values
from kube32_sim.apimachinery.managedfields.compare import child_shape, effective_kind
from kube32_sim.apimachinery.managedfields.shapes import FREE_SHAPE, LEAF, Shape
from kube32_sim.apimachinery.managedfields.validation import validate_value
from kube32_sim.apimachinery.patch import apply_json_patch
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import (
    APPLY,
    PATCH_FIELDS,
    RETURN_TYPES,
    Expression,
    ExpressionError,
)
from kube32_sim.apis.admissionregistration.literals import strip_type_tags, validate_type_names
from kube32_sim.apiserver.admission.matching import EquivalentResourceMapper
from kube32_sim.apiserver.admission.policy.compiled import (
    Invocation,
    Policy,
    PolicyFailure,
    PolicyWithBindings,
    compile_common_fields,
    find_invocations,
    forbidden_error,
)
from kube32_sim.apiserver.admission.policy.evaluation import Evaluation
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.apiserver.registry.field_manager import get_resource_shape

# What an evaluated mutation makes of an object: server-side apply without owners, or a JSON patch. Words are upstream's
# `apiserver/pkg/admission/plugin/policy/mutating/patch`. Objects carry apiVersion and kind, as a version shows them;
# none is changed.


def apply_configuration(resource_type: ResourceType, shown: JsonObject, value: Any) -> JsonObject:
    """The object with what an `Object{...}` says; raises Fault.  resource_type: its type."""
    _check_types(value)
    config = {**_to_json(value), "apiVersion": shown["apiVersion"], "kind": shown["kind"]}
    shape = get_resource_shape(resource_type)
    if found := validate_value(shape, config):
        reason = found[0] if len(found) == 1 else "\n".join(["errors:", *(f"  {fault}" for fault in found)])
        raise ExpressionError(f"error applying patch: failed to convert patch object to typed object: {reason}")
    if whole := _find_atomic_paths(shape, config, ""):
        what = f"may not mutate atomic arrays, maps or structs: {', '.join(whole)}"
        raise ExpressionError(f"error applying patch: invalid ApplyConfiguration: {what}")
    made: JsonObject = merge_values(shape, shown, config)
    return made


def _find_atomic_paths(shape: Shape, value: Any, path: str) -> list[str]:
    """The paths of lists and maps that are managed as a whole: whoever names a part of one would lose the rest."""
    if not isinstance(value, dict | list):
        return []
    if effective_kind(shape, value) == LEAF:
        return [path]
    if isinstance(value, dict):
        return [
            one
            for name, item in value.items()
            for one in _find_atomic_paths(child_shape(shape, name), item, f"{path}.{name}")
        ]
    of_items = shape.item or FREE_SHAPE
    return [one for index, item in enumerate(value) for one in _find_atomic_paths(of_items, item, f"{path}[{index}]")]


def apply_operations(resource_type: ResourceType, shown: JsonObject, value: Any) -> JsonObject:
    """The object with the operations of a list of `JSONPatch{...}`; raises Fault.

    An operation `test` that fails is no fault: the object is answered as it was.
    """
    made: Any = shown
    for operation in value:
        if "value" in operation:
            _check_types(operation["value"])
        try:
            made = apply_json_patch(made, [_to_json(operation)])
        except ApiError:
            if operation.get("op") == "test":
                return shown
            raise ExpressionError(_format_patch_error(operation)) from None
    if not isinstance(made, dict) or not made.get("kind"):
        raise ExpressionError(f"Object 'Kind' is missing in '{orjson.dumps(made).decode()}'")
    _check_unknown_fields(resource_type, made)
    return made


def _format_patch_error(operation: JsonObject) -> str:
    name, path = operation.get("op", ""), operation.get("path", "")
    if name not in ("add", "remove", "replace", "move", "copy"):
        return f"JSONPath: Unexpected kind: {name}"
    if name in ("move", "copy"):
        return f"JSONPath: {name} operation does not apply: doc is missing from path: {operation.get('from', '')}"
    shown = f'"{path}"' if name != "replace" else path
    return f"JSONPath: {name} operation does not apply: doc is missing path: {shown}: missing value"


def _check_types(value: Any) -> None:
    if found := validate_type_names(value):
        raise ExpressionError(f"type mismatch: {chr(10).join(found)}")


def _check_unknown_fields(resource_type: ResourceType, made: JsonObject) -> None:
    if not resource_type.schema:
        return
    try:
        unknown = decode_value(made, resource_type.schema)[1]
    except DecodeError as error:
        raise ExpressionError(str(error)) from None
    if unknown:
        raise ExpressionError("strict decoding error: " + ", ".join(f'unknown field "{path}"' for path in unknown))


def _to_json(value: Any) -> JsonObject:
    """A value as JSON has it; times become their texts."""
    try:
        made: JsonObject = orjson.loads(orjson.dumps(strip_type_tags(value), option=orjson.OPT_UTC_Z))
    except orjson.JSONEncodeError as error:
        raise ExpressionError(f"a value of the patch could not be marshalled to JSON: {error}") from None
    return made


_REINVOCATION_KEY = "MutatingAdmissionPolicy"
"""Under which a request remembers the policies that may be asked again."""


class Mutation(NamedTuple):
    """kind: its patchType."""

    kind: str
    expression: Expression


@dataclass(frozen=True, slots=True)
class MutatingPolicy(Policy):
    """reinvoke: its reinvocationPolicy lets it be asked again."""

    mutations: Sequence[Mutation]
    reinvoke: bool


def compile_mutating(obj: JsonObject) -> MutatingPolicy:
    """A stored MutatingAdmissionPolicy."""
    fields, scope = compile_common_fields(obj)
    spec = obj["spec"]
    mutations = []
    for each in spec.get("mutations") or ():
        kind = each["patchType"]
        source = each[PATCH_FIELDS[kind]]["expression"]
        mutations.append(Mutation(kind, scope.compile(source, returns=(RETURN_TYPES[kind],), patch=True)))
    return MutatingPolicy(**fields, mutations=mutations, reinvoke=spec.get("reinvocationPolicy") == "IfNeeded")


def mutate(
    bound: Iterable[PolicyWithBindings],
    request: AdmissionRequest,
    equivalents: EquivalentResourceMapper,
    authorizer: Authorizer,
    *,
    again: bool,
) -> None:
    """Let all policies (MutatingPolicy ones) that are for a request change its object.  Raises ApiError to refuse.

    again: only those that were asked before and let themselves be asked again.
    """
    invoked = request.notes.setdefault(_REINVOCATION_KEY, set())
    faults: list[tuple[str, str]] = []
    # Which ones the request matches is found out before any of them changes it.
    for found in list(find_invocations(bound, request, equivalents)):
        if isinstance(found, PolicyFailure):
            if not found.policy.fail_open:
                faults.append((_format_failure(found), ""))
            continue
        policy = found.policy
        assert isinstance(policy, MutatingPolicy)
        if again and found.key not in invoked:
            continue
        try:
            if not policy.conditions.match(_create_evaluation(found, request, authorizer)):
                continue
            happened = _apply_mutations(found, request, authorizer)
            if policy.reinvoke:
                invoked.add(found.key)
        except ExpressionError as fault:
            happened = [str(fault)]
        if not policy.fail_open:
            faults += [
                (_format_failure(PolicyFailure(policy, found.binding, reason)), "Invalid") for reason in happened
            ]
    if faults:
        raise _denied_error(request, faults)


def _format_failure(failure: PolicyFailure) -> str:
    name, binding = failure.policy.name, failure.binding
    by = f'policy "{name}"' if binding is None else f"policy '{name}' with binding '{binding.name}'"
    return f"{by} denied request: {failure.why}"


def _denied_error(request: AdmissionRequest, faults: Sequence[tuple[str, str]]) -> ApiError:
    """A 403 even where its reason is Invalid, as upstream's."""
    message, reason = faults[0]
    details = forbidden_error(request, message).details or {}
    details["causes"] = [{"message": message} for message, _ in faults]
    return ApiError(403, reason or "Forbidden", message, details)


def _apply_mutations(invocation: Invocation, request: AdmissionRequest, authorizer: Authorizer) -> list[str]:
    """Apply the mutations one after the other; answers what went wrong."""
    policy = invocation.policy
    assert isinstance(policy, MutatingPolicy)
    faults: list[str] = []
    for mutation in policy.mutations:
        try:
            _apply(mutation, invocation, request, authorizer)
        except ExpressionError as fault:
            faults.append(str(fault))
        except ApiError as error:
            faults.append(error.message)
    return faults


def _apply(mutation: Mutation, invocation: Invocation, request: AdmissionRequest, authorizer: Authorizer) -> None:
    """Raises ExpressionError, and ApiError where what comes out is no object of its kind."""
    resource_type, shown = (
        request.object_type(invocation.resource_type),
        request.versioned_object(invocation.resource_type),
    )
    if shown is None:
        return
    value = _create_evaluation(invocation, request, authorizer).value(mutation.expression)
    patched = apply_configuration if mutation.kind == APPLY else apply_operations
    request.change(patched(resource_type, shown, value), invocation.resource_type)


def _create_evaluation(invocation: Invocation, request: AdmissionRequest, authorizer: Authorizer) -> Evaluation:
    variables = invocation.policy.variables
    return Evaluation(request, invocation.resource_type, authorizer, params=invocation.params, variables=variables)
