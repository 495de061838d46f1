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
from kube32_sim.apimachinery.managedfields.apply import merged
from kube32_sim.apimachinery.managedfields.compare import child_of, kind_of
from kube32_sim.apimachinery.managedfields.shapes import FREE_SHAPE, LEAF, Shape
from kube32_sim.apimachinery.managedfields.validation import faults
from kube32_sim.apimachinery.patch import apply_json_patch
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import APPLY, FIELDS, RETURNS, Expression, ExpressionError
from kube32_sim.apis.admissionregistration.literals import plain, type_faults
from kube32_sim.apiserver.admission.matching import Equivalents
from kube32_sim.apiserver.admission.policy.compiled import (
    Bound,
    Failure,
    Invocation,
    Policy,
    common_of,
    invocations,
    refusal,
)
from kube32_sim.apiserver.admission.policy.evaluation import Run
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.apiserver.registry.field_manager import shape_of_row

# What an evaluated mutation makes of an object: server-side apply without owners, or a JSON patch. Words are upstream's
# `apiserver/pkg/admission/plugin/policy/mutating/patch`. Objects carry apiVersion and kind, as a version shows them;
# none is changed.


def apply_configuration(row: ResourceType, shown: JsonObject, value: Any) -> JsonObject:
    """The object with what an `Object{...}` says; raises Fault.  row: its type."""
    _check_types(value)
    config = {**_json(value), "apiVersion": shown["apiVersion"], "kind": shown["kind"]}
    shape = shape_of_row(row)
    if found := faults(shape, config):
        why = found[0] if len(found) == 1 else "\n".join(["errors:", *(f"  {fault}" for fault in found)])
        raise ExpressionError(f"error applying patch: failed to convert patch object to typed object: {why}")
    if whole := _atomic(shape, config, ""):
        what = f"may not mutate atomic arrays, maps or structs: {', '.join(whole)}"
        raise ExpressionError(f"error applying patch: invalid ApplyConfiguration: {what}")
    made: JsonObject = merged(shape, shown, config)
    return made


def _atomic(shape: Shape, value: Any, path: str) -> list[str]:
    """The paths of lists and maps that are managed as a whole: whoever names a part of one would lose the rest."""
    if not isinstance(value, dict | list):
        return []
    if kind_of(shape, value) == LEAF:
        return [path]
    if isinstance(value, dict):
        return [one for name, item in value.items() for one in _atomic(child_of(shape, name), item, f"{path}.{name}")]
    of_items = shape.item or FREE_SHAPE
    return [one for index, item in enumerate(value) for one in _atomic(of_items, item, f"{path}[{index}]")]


def apply_operations(row: ResourceType, shown: JsonObject, value: Any) -> JsonObject:
    """The object with the operations of a list of `JSONPatch{...}`; raises Fault.

    An operation `test` that fails is no fault: the object is answered as it was.
    """
    made: Any = shown
    for operation in value:
        if "value" in operation:
            _check_types(operation["value"])
        try:
            made = apply_json_patch(made, [_json(operation)])
        except ApiError:
            if operation.get("op") == "test":
                return shown
            raise ExpressionError(_does_not_apply(operation)) from None
    if not isinstance(made, dict) or not made.get("kind"):
        raise ExpressionError(f"Object 'Kind' is missing in '{orjson.dumps(made).decode()}'")
    _check_known(row, made)
    return made


def _does_not_apply(operation: JsonObject) -> str:
    name, path = operation.get("op", ""), operation.get("path", "")
    if name not in ("add", "remove", "replace", "move", "copy"):
        return f"JSONPath: Unexpected kind: {name}"
    if name in ("move", "copy"):
        return f"JSONPath: {name} operation does not apply: doc is missing from path: {operation.get('from', '')}"
    shown = f'"{path}"' if name != "replace" else path
    return f"JSONPath: {name} operation does not apply: doc is missing path: {shown}: missing value"


def _check_types(value: Any) -> None:
    if found := type_faults(value):
        raise ExpressionError(f"type mismatch: {chr(10).join(found)}")


def _check_known(row: ResourceType, made: JsonObject) -> None:
    if not row.schema:
        return
    try:
        unknown = decode_value(made, row.schema)[1]
    except DecodeError as error:
        raise ExpressionError(str(error)) from None
    if unknown:
        raise ExpressionError("strict decoding error: " + ", ".join(f'unknown field "{path}"' for path in unknown))


def _json(value: Any) -> JsonObject:
    """A value as JSON has it; times become their texts."""
    try:
        made: JsonObject = orjson.loads(orjson.dumps(plain(value), option=orjson.OPT_UTC_Z))
    except orjson.JSONEncodeError as error:
        raise ExpressionError(f"a value of the patch could not be marshalled to JSON: {error}") from None
    return made


_INVOKED = "MutatingAdmissionPolicy"
"""Under which a request remembers the policies that may be asked again."""


class Mutation(NamedTuple):
    """kind: its patchType."""

    kind: str
    expression: Expression


@dataclass(frozen=True, slots=True)
class MutatingPolicy(Policy):
    """again: its reinvocationPolicy lets it be asked again."""

    mutations: Sequence[Mutation]
    again: bool


def compile_mutating(obj: JsonObject) -> MutatingPolicy:
    """A stored MutatingAdmissionPolicy."""
    fields, scope = common_of(obj)
    spec = obj["spec"]
    mutations = []
    for each in spec.get("mutations") or ():
        kind = each["patchType"]
        source = each[FIELDS[kind]]["expression"]
        mutations.append(Mutation(kind, scope.compile(source, returns=(RETURNS[kind],), patch=True)))
    return MutatingPolicy(**fields, mutations=mutations, again=spec.get("reinvocationPolicy") == "IfNeeded")


def mutate(
    bound: Iterable[Bound], request: AdmissionRequest, equivalents: Equivalents, authorizer: Authorizer, *, again: bool
) -> None:
    """Let all policies (MutatingPolicy ones) that are for a request change its object.  Raises ApiError to refuse.

    again: only those that were asked before and let themselves be asked again.
    """
    invoked = request.notes.setdefault(_INVOKED, set())
    faults: list[tuple[str, str]] = []
    # Which ones the request matches is found out before any of them changes it.
    for found in list(invocations(bound, request, equivalents)):
        if isinstance(found, Failure):
            if not found.policy.ignore:
                faults.append((_told(found), ""))
            continue
        policy = found.policy
        assert isinstance(policy, MutatingPolicy)
        if again and found.key not in invoked:
            continue
        try:
            if not policy.conditions.match(_bound(found, request, authorizer)):
                continue
            happened = _run(found, request, authorizer)
            if policy.again:
                invoked.add(found.key)
        except ExpressionError as fault:
            happened = [str(fault)]
        if not policy.ignore:
            faults += [(_told(Failure(policy, found.binding, why)), "Invalid") for why in happened]
    if faults:
        raise _refused(request, faults)


def _told(failure: Failure) -> str:
    name, binding = failure.policy.name, failure.binding
    by = f'policy "{name}"' if binding is None else f"policy '{name}' with binding '{binding.name}'"
    return f"{by} denied request: {failure.why}"


def _refused(request: AdmissionRequest, faults: Sequence[tuple[str, str]]) -> ApiError:
    """A 403 even where its reason is Invalid, as upstream's."""
    message, reason = faults[0]
    details = refusal(request, message).details or {}
    details["causes"] = [{"message": message} for message, _ in faults]
    return ApiError(403, reason or "Forbidden", message, details)


def _run(invocation: Invocation, request: AdmissionRequest, authorizer: Authorizer) -> list[str]:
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
    row, shown = request.kind_row(invocation.row), request.shown(invocation.row)
    if shown is None:
        return
    value = _bound(invocation, request, authorizer).value(mutation.expression)
    patched = apply_configuration if mutation.kind == APPLY else apply_operations
    request.change(patched(row, shown, value), invocation.row)


def _bound(invocation: Invocation, request: AdmissionRequest, authorizer: Authorizer) -> Run:
    variables = invocation.policy.variables
    return Run(request, invocation.row, authorizer, params=invocation.params, variables=variables)
