"""Validate ValidatingAdmissionPolicy, MutatingAdmissionPolicy and their bindings.

Rules, error order and messages follow upstream's `pkg/apis/admissionregistration/validation`.
"""

import re
from collections.abc import Sequence

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.conditions import validate_conditions
from kube32_sim.apis.admissionregistration.expressions import APPLY, PATCH_FIELDS, RETURN_TYPES, ExpressionCompiler
from kube32_sim.apis.admissionregistration.literals import JSON_PATCH
from kube32_sim.apis.admissionregistration.webhook_validation import (
    FAILURE_POLICIES,
    OPERATIONS,
    REINVOCATION_POLICIES,
    validate_expression,
    validate_match_conditions,
    validate_match_resources,
)
from kube32_sim.apis.cel.types import BOOL, NULL, RESERVED_WORDS, STRING
from kube32_sim.apis.validation import (
    record_unique,
    validate_enum,
    validate_format,
    validate_kind,
    validate_label_selector,
    validate_optional_enum,
    validate_pointer_enum,
    validate_required,
)

_REASONS = ("Forbidden", "Invalid", "RequestEntityTooLarge")
_ACTIONS = ("Audit", "Deny", "Warn")
_NOT_FOUND_ACTIONS = ("Deny", "Allow")
_PATCH_TYPES = (APPLY, JSON_PATCH)
_MUTATING_OPERATIONS = ("*", "CONNECT", "CREATE", "UPDATE")
_MAX_ANNOTATIONS = 20
_MAX_VALUE_LENGTH = 5 * 1024
_EMPTY_POLICY_MSG = "validations or auditAnnotations must contain at least one item"
_is_identifier = re.compile("[_a-zA-Z][_a-zA-Z0-9]*").fullmatch


def validate_policy(policy: JsonObject) -> list[FieldError]:
    """Validate a ValidatingAdmissionPolicy, compiling its expressions."""
    spec = policy["spec"]
    path = "spec"
    compiler = ExpressionCompiler(params=spec.get("paramKind") is not None, composed=bool(spec.get("variables")))
    errors = _validate_common_policy_fields(spec, path, compiler)
    validations = spec.get("validations") or []
    annotations = spec.get("auditAnnotations") or []
    if not validations and not annotations:
        return errors + [required(f"spec.{field}", _EMPTY_POLICY_MSG) for field in ("validations", "auditAnnotations")]
    for index, validation in enumerate(validations):
        errors += _validate_validation_rule(validation, f"{path}.validations[{index}]", compiler)
    return errors + _validate_audit_annotations(
        annotations, policy["metadata"].get("name", ""), f"{path}.auditAnnotations", compiler
    )


def validate_mutating_policy(policy: JsonObject) -> list[FieldError]:
    """Validate a MutatingAdmissionPolicy, compiling its expressions."""
    spec = policy["spec"]
    path = "spec"
    compiler = ExpressionCompiler(params=spec.get("paramKind") is not None, composed=True)
    errors = _validate_common_policy_fields(spec, path, compiler, _MUTATING_OPERATIONS)
    if not spec.get("mutations"):
        errors.append(required(f"{path}.mutations", "mutations must contain at least one item"))
    for index, mutation in enumerate(spec.get("mutations") or ()):
        errors += _validate_mutation(mutation, f"{path}.mutations[{index}]", compiler)
    return errors + validate_pointer_enum(
        spec.get("reinvocationPolicy"), REINVOCATION_POLICIES, f"{path}.reinvocationPolicy"
    )


def _validate_common_policy_fields(
    spec: JsonObject, path: str, compiler: ExpressionCompiler, operations: Sequence[str] = OPERATIONS
) -> list[FieldError]:
    errors = validate_pointer_enum(spec.get("failurePolicy"), FAILURE_POLICIES, f"{path}.failurePolicy")
    if spec.get("paramKind") is not None:
        errors += _validate_param_kind(spec["paramKind"], f"{path}.paramKind")
    match = spec.get("matchConstraints")
    if match is None:
        errors.append(required(f"{path}.matchConstraints"))
    else:
        errors += validate_match_resources(match, f"{path}.matchConstraints")
        if not match.get("resourceRules"):
            errors.append(required(f"{path}.matchConstraints.resourceRules"))
        errors += _validate_operations(match, f"{path}.matchConstraints", operations)
    params = spec.get("paramKind") is not None
    errors += validate_match_conditions(spec, f"{path}.matchConditions", params=params)
    for index, variable in enumerate(spec.get("variables") or ()):
        errors += _validate_variable(variable, f"{path}.variables[{index}]", compiler)
    return errors


def _validate_operations(match: JsonObject, path: str, supported: Sequence[str]) -> list[FieldError]:
    """Reject operations that the policy kind does not support. As in upstream, the error path has no indexes."""
    if supported is OPERATIONS:
        return []
    return [
        not_supported(f"{path}.resourceRules.operations", operation, supported)
        for rule in match.get("resourceRules") or ()
        for operation in rule.get("operations") or ()
        if operation not in supported
    ]


def _validate_param_kind(kind: JsonObject, path: str) -> list[FieldError]:
    version = kind.get("apiVersion", "")
    name = kind.get("kind", "")
    errors = []
    if not version:
        errors.append(required(f"{path}.apiVersion"))
    elif version.count("/") > 1:
        reason = f"unexpected GroupVersion string: {version}"
        errors.append(invalid_value(f"{path}.apiVersion", version, reason))
    else:
        errors += _validate_group_version(version, f"{path}.apiVersion")
    return errors + validate_required(name, validate_kind, f"{path}.kind")


def _validate_group_version(text: str, path: str) -> list[FieldError]:
    group, _, version = text.rpartition("/")
    errors: list[FieldError] = []
    if group and (reasons := names.validate_dns1123_subdomain(group)):
        errors.append(invalid_value(path, group, ",".join(reasons)))
    if not version:
        errors.append(invalid_value(path, text, "version must be specified"))
    elif reasons := names.validate_dns1035_label(version):
        errors.append(invalid_value(path, version, ",".join(reasons)))
    return errors


def _validate_variable(variable: JsonObject, path: str, compiler: ExpressionCompiler) -> list[FieldError]:
    name = variable.get("name", "")
    errors = []
    if not name.strip():
        errors.append(required(f"{path}.name", "name is not specified"))
    elif not _is_identifier(name) or name in RESERVED_WORDS:
        errors.append(invalid_value(f"{path}.name", name, "must be a valid CEL identifier"))
    errors += _require_expression(variable, path, "expression")
    source = variable.get("expression", "")
    return (
        errors + validate_expression(compiler.add_variable(name, source), f"{path}.expression")
        if source.strip()
        else errors
    )


def _require_expression(owner: JsonObject, path: str, field: str) -> list[FieldError]:
    return [] if owner.get(field, "").strip() else [required(f"{path}.{field}", f"{field} is not specified")]


def _validate_validation_rule(validation: JsonObject, path: str, compiler: ExpressionCompiler) -> list[FieldError]:
    errors = _require_expression(validation, path, "expression")
    source = validation.get("expression", "")
    if source.strip():
        errors += validate_expression(compiler.compile(source, returns=(BOOL,)), f"{path}.expression")
    message_source = validation.get("messageExpression", "")
    message = validation.get("message", "")
    if message_source and not message_source.strip():
        errors.append(invalid_value(f"{path}.messageExpression", message_source, "must be non-empty if specified"))
    elif message_source:
        compiled = compiler.compile(message_source, returns=(STRING,), authorizer=False)
        errors += validate_expression(compiled, f"{path}.messageExpression")
    if message and not message.strip():
        errors.append(invalid_value(f"{path}.message", message, "must be non-empty if specified"))
    elif re.search(r"[\n\r]", message.strip()):
        errors.append(invalid_value(f"{path}.message", message, "must not contain line breaks"))
    return errors + validate_optional_enum(validation.get("reason"), _REASONS, f"{path}.reason")


def _validate_audit_annotations(
    annotations: Sequence[JsonObject], policy: str, path: str, compiler: ExpressionCompiler
) -> list[FieldError]:
    errors: list[FieldError] = []
    if len(annotations) > _MAX_ANNOTATIONS:
        formatted = [
            {"Key": item.get("key", ""), "ValueExpression": item.get("valueExpression", "")} for item in annotations
        ]
        errors.append(invalid_value(path, formatted, f"must not have more than {_MAX_ANNOTATIONS} auditAnnotations"))
    seen: set[str] = set()
    for index, annotation in enumerate(annotations):
        item_path = f"{path}[{index}]"
        key = annotation.get("key", "")
        full_key = f"{policy}/{key}"
        errors += validate_format(full_key, names.validate_qualified_name, f"{item_path}.key")
        errors += _require_expression(annotation, item_path, "valueExpression")
        value = annotation.get("valueExpression", "")
        if names.count_utf8_bytes(value.strip()) > _MAX_VALUE_LENGTH:
            errors.append(
                required(f"{item_path}.valueExpression", f"must not exceed {_MAX_VALUE_LENGTH} bytes in length")
            )
        elif value.strip():
            compiled = compiler.compile(value.strip(), returns=(STRING, NULL))
            errors += validate_expression(compiled, f"{item_path}.valueExpression", value)
        errors += record_unique(key, seen, f"{item_path}.key")
    return errors


def _validate_mutation(mutation: JsonObject, path: str, compiler: ExpressionCompiler) -> list[FieldError]:
    kind = mutation.get("patchType", "")
    if not kind:
        return [required(f"{path}.patchType")]
    if kind not in _PATCH_TYPES:
        return [not_supported(f"{path}.patchType", kind, _PATCH_TYPES)]
    field, other = (PATCH_FIELDS[name] for name in (_PATCH_TYPES if kind == _PATCH_TYPES[0] else _PATCH_TYPES[::-1]))
    errors: list[FieldError] = []
    if mutation.get(field) is None:
        errors.append(required(f"{path}.{field}", f"must be specified when patchType is {kind}"))
    else:
        source = mutation[field].get("expression", "").strip()
        item_path = f"{path}.{field}.expression"
        compiled = compiler.compile(source, returns=(RETURN_TYPES[kind],), patch=True) if source else None
        errors += [required(item_path)] if compiled is None else validate_expression(compiled, item_path)
    if mutation.get(other) is not None:
        reason = f"must not be specified when patchType is {kind}"
        errors.append(invalid_value(f"{path}.{other}", f"{{{other}}}", reason))
    return errors


def validate_policy_binding(spec: JsonObject, *, validating: bool) -> list[FieldError]:
    name = spec.get("policyName", "")
    errors = validate_required(name, names.validate_dns1123_subdomain, "spec.policyName")
    if spec.get("paramRef") is not None:
        errors += _validate_param_ref(spec["paramRef"], "spec.paramRef")
    match = spec.get("matchResources")
    errors += validate_match_resources(match, "spec.matchResources")
    if validating:
        return errors + _validate_actions(spec.get("validationActions") or [], "spec.validationActions")
    return errors + _validate_operations(match or {}, "spec.matchResources", _MUTATING_OPERATIONS)


def _validate_param_ref(reference: JsonObject, path: str) -> list[FieldError]:
    name = reference.get("name", "")
    selector = reference.get("selector")
    exclusive_msg = "name and selector are mutually exclusive"
    errors = validate_format(name, names.validate_path_segment, f"{path}.name")
    if name and selector is not None:
        errors.append(forbidden_field(f"{path}.name", exclusive_msg))
    errors += validate_label_selector(selector, f"{path}.selector")
    if name and selector is not None:
        errors.append(forbidden_field(f"{path}.selector", exclusive_msg))
    if not name and selector is None:
        errors.append(required(path, "one of name or selector must be specified"))
    return errors + validate_enum(
        reference.get("parameterNotFoundAction"), _NOT_FOUND_ACTIONS, f"{path}.parameterNotFoundAction"
    )


def _validate_actions(actions: Sequence[str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, action in enumerate(actions):
        errors += validate_optional_enum(action, _ACTIONS, f"{path}[{index}]")
        if action in actions[:index]:
            errors.append(duplicate(f"{path}[{index}]", action))
    if "Deny" in actions and "Warn" in actions:
        reason = (
            "must not contain both Deny and Warn (repeating the same validation failure information in the API "
            "response and headers serves no purpose)"
        )
        errors.append(invalid_value(path, list(actions), reason))
    return errors if actions else [*errors, required(path, "at least one validation action is required")]


def validate_policy_status(status: JsonObject) -> list[FieldError]:
    warnings = (status.get("typeChecking") or {}).get("expressionWarnings") or ()
    errors = [
        required(f"status.typeChecking.expressionWarnings[{index}].{field}")
        for index, warning in enumerate(warnings)
        for field in ("warning", "fieldRef")
        if not warning.get(field)
    ]
    return errors + validate_conditions(status.get("conditions"), "status.conditions")
