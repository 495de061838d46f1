"""Compile and evaluate a schema's `x-kubernetes-validations` rules.

Follows apiextensions-apiserver's `pkg/apiserver/schema/cel/validation.go`.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import Any, NamedTuple, NoReturn

from kube32_sim.apimachinery.errors import (
    NIL_PATH,
    OMITTED_VALUE,
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    required,
)
from kube32_sim.apimachinery.schema import RULES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import report_work
from kube32_sim.apis.apiextensions.field_paths import normalize_field_path
from kube32_sim.apis.apiextensions.structural.correlation import CorrelatedObject
from kube32_sim.apis.cel.budget import OUT_OF_BUDGET_MSG, EvaluationBudget
from kube32_sim.apis.cel.conversion import to_cel_value
from kube32_sim.apis.cel.cost_sizes import build_sized_type
from kube32_sim.apis.cel.environment import Environment, Program
from kube32_sim.apis.cel.messages import CompileError, CostLimitError, EvaluationError
from kube32_sim.apis.cel.types import DYN, build_optional_type
from kube32_sim.apis.cel.values import OptionalValue

# Rules were type-checked when the CRD was stored. Declaring `self` as `dyn` here lets CRDs share compiled programs.
_DEFAULT_ENV = Environment({"self": DYN, "oldSelf": DYN}, typed=True)
_OPTIONAL_OLD_SELF_ENV = Environment({"self": DYN, "oldSelf": build_optional_type(DYN)}, typed=True)


class CompiledRule(NamedTuple):
    """A compiled validation rule. If compilation failed, `program` is None and `error` has the reason."""

    rule: JsonObject
    program: Program | None
    error: str
    message: Program | None
    uses_old_self: bool
    optional_old_self: bool
    field: str

    @property
    def display_name(self) -> str:
        """The rule's message or source, which identifies it in error messages."""
        return str(self.rule.get("message") or self.rule["rule"]).strip()


class RuleNode:
    """A schema node that has rules or descendants with rules, like upstream's `Validator`."""

    def __init__(self, validations: JsonObject, schema: JsonObject) -> None:
        self.schema = schema
        self.type: str = schema.get("type", "")
        self.rules = [
            _compile_rule(rule, schema) for rule in validations.get(RULES) or () if rule.get("rule", "").strip()
        ]
        self.uses_old_self = any(rule.uses_old_self for rule in self.rules)
        self.items = _build_child(validations.get("items"), schema.get("items"))
        self.values = _build_child(validations.get("additionalProperties"), schema.get("additionalProperties"))
        self.properties = _build_property_nodes(validations, schema)
        nested = (build_rule_node(subschema, schema) for subschema in validations.get("allOf") or ())
        self.all_of = [node for node in nested if node is not None]

    def __bool__(self) -> bool:
        return bool(self.rules or self.items or self.values or self.properties or self.all_of)


def build_rule_node(validations: JsonObject, schema: JsonObject) -> RuleNode | None:
    """Build the tree of CEL rules declared in `validations`, or return None if there are none.

    `validations` is either `schema` itself or one of its `allOf` entries.
    """
    if not has_rules(validations):
        return None
    return RuleNode(validations, schema) or None


def has_rules(schema: Any) -> bool:
    """Return whether a schema has validation rules at any depth."""
    if not isinstance(schema, dict):
        return False
    if schema.get(RULES):
        return True
    inner = [schema.get("items"), schema.get("additionalProperties"), *(schema.get("allOf") or ())]
    return any(map(has_rules, (*(schema.get("properties") or {}).values(), *inner)))


def _build_child(validations: Any, schema: Any) -> RuleNode | None:
    return build_rule_node(validations, schema) if isinstance(validations, dict) and isinstance(schema, dict) else None


def _build_property_nodes(validations: JsonObject, schema: JsonObject) -> dict[str, RuleNode]:
    """Build the rule nodes of an object's properties. As in upstream, properties without a CEL type are skipped."""
    declared = schema.get("properties") or {}
    nodes = {}
    for name, inner in (validations.get("properties") or {}).items():
        node = _build_child(inner, declared.get(name))
        if node is not None and build_sized_type(declared[name]) is not None:
            nodes[name] = node
    return nodes


def _compile_rule(rule: JsonObject, schema: JsonObject) -> CompiledRule:
    optional = bool(rule.get("optionalOldSelf"))
    program, error, uses_old = _compile_program(rule["rule"], optional)
    message = _compile_program(rule["messageExpression"], optional)[0] if rule.get("messageExpression") else None
    field = normalize_field_path(rule["fieldPath"], schema) if rule.get("fieldPath") else ""
    return CompiledRule(rule, program, error, message, uses_old, optional, field)


@lru_cache(maxsize=4096)
def _compile_program(source: str, optional: bool) -> tuple[Program | None, str, bool]:
    """Compile an expression and return `(program, error message, uses oldSelf)`.

    The program is None if compilation fails. `optional` declares `oldSelf` as a CEL optional.
    """
    environment = _OPTIONAL_OLD_SELF_ENV if optional else _DEFAULT_ENV
    try:
        program = environment.compile(source)
    except CompileError as error:
        return None, f"{error.stage} failed: {error}", False
    return program, "", uses_old_self(environment, source)


def uses_old_self(environment: Environment, source: str) -> bool:
    """Return whether a valid expression refers to `oldSelf`."""
    if "oldSelf" not in source:
        return False
    _, tree = environment.compile_to_tree(source)
    return tree.refers_to("oldSelf")


_MAX_MESSAGE_LENGTH = 5 * 1024  # bytes in the result of a messageExpression


class SchemaRules:
    """The validation rules of one CRD version, compiled on first use."""

    def __init__(self, schema: JsonObject) -> None:
        self._schema = schema

    @cached_property
    def _root(self) -> RuleNode | None:
        return build_rule_node(self._schema, self._schema)

    def validate(
        self,
        obj: JsonObject,
        old: JsonObject | None,
        *,
        api_version: str,
        kind: str,
        warn: Callable[[list[str]], None] | None = None,
    ) -> list[FieldError]:
        """Evaluate the rules on an object and return the field errors.

        `obj` and `old` must be pruned, defaulted and in this version. If an unchanged value violates a rule that does
        not use `oldSelf`, the message is passed to `warn` instead of being returned (ratcheting).
        """
        root = self._root
        if root is None:
            return []
        type_meta = {"apiVersion": api_version, "kind": kind}
        new = _build_root_value(obj, type_meta)
        old_root = None if old is None else _build_root_value(old, type_meta)
        evaluator = _RuleEvaluator()
        correlation = _Correlation(None if old_root is None else CorrelatedObject(self._schema, new, old_root), None)
        with suppress(_CostBudgetExceededError):
            evaluator.validate(root, "", new, old_root, correlation)
        if warn is not None:
            warn([str(error) for error in evaluator.ratcheted])
        return evaluator.errors


def validate_value(schema: JsonObject, value: Any, old: Any, path: str) -> list[FieldError]:
    """Evaluate a schema's rules on a standalone value, such as a default. `old` is None if there is no old value."""
    node = build_rule_node(schema, schema)
    evaluator = _RuleEvaluator()
    if node is not None:
        with suppress(_CostBudgetExceededError):
            evaluator.validate(node, path, value, old, _Correlation(None, None))
    return evaluator.errors


def _build_root_value(obj: JsonObject, type_meta: JsonObject) -> JsonObject:
    """Return the root value of `self`, whose metadata has only `name` and `generateName`."""
    metadata = obj.get("metadata") or {}
    names = {name: metadata[name] for name in ("name", "generateName") if name in metadata}
    return {**obj, **type_meta, "metadata": names}


class _CostBudgetExceededError(Exception):
    """The cost limit was exceeded, so no further rules are evaluated."""


class _Correlation(NamedTuple):
    """The old/new value pairs that determine whether a rule violation is ignored (ratcheted).

    Attributes:
        current: The pair for the current node, or None if the node cannot be matched to an old value.
        nearest: The pair for the nearest ancestor that could be matched, if any.
    """

    current: CorrelatedObject | None
    nearest: CorrelatedObject | None

    @property
    def should_ratchet(self) -> bool:
        """Whether the node's value is unchanged. A node with no old counterpart uses its nearest matched ancestor."""
        pair = self.current or self.nearest
        return pair is not None and pair.is_equal

    def correlate_field(self, name: str) -> _Correlation:
        if self.current is None:
            return self
        if self.nearest is None and name in ("apiVersion", "kind"):
            return _Correlation(None, None)
        return _Correlation(self.current.correlate_field(name), self.current)

    def correlate_item(self, index: int) -> _Correlation:
        return self if self.current is None else _Correlation(self.current.correlate_item(index), self.current)


class _RuleEvaluator:
    """Evaluator that walks a rule tree and collects field errors."""

    def __init__(self) -> None:
        self.errors: list[FieldError] = []
        self.ratcheted: list[FieldError] = []
        self._budget = EvaluationBudget()

    def validate(self, node: RuleNode, path: str, new: Any, old: Any, correlation: _Correlation) -> None:
        if new is None:
            return  # Rules do not apply to null values.
        if node.rules:
            self._evaluate(node, path or NIL_PATH, new, old, correlation)
        for nested in node.all_of:
            self.validate(nested, path, new, old, _Correlation(None, correlation.nearest))
        if isinstance(new, list) and node.items is not None:
            old_items = _index_old_items(node.schema, old)
            for index, item in enumerate(new):
                old_item = old_items.get(_build_item_key(node.schema, item)) if old_items else None
                self.validate(node.items, f"{path}[{index}]", item, old_item, correlation.correlate_item(index))
        elif isinstance(new, dict):
            self._validate_object(node, path, new, old if isinstance(old, dict) else {}, correlation)

    def _validate_object(self, node: RuleNode, path: str, new: Any, old: JsonObject, correlation: _Correlation) -> None:
        if node.values is not None:
            for key, value in new.items():
                self.validate(node.values, f"{path}[{key}]", value, old.get(key), correlation.correlate_field(key))
        for name, inner in node.properties.items():
            if name in new:
                child_path = f"{path}.{name}" if path else name
                self.validate(inner, child_path, new[name], old.get(name), correlation.correlate_field(name))

    def _evaluate(self, node: RuleNode, path: str, new: Any, old: Any, correlation: _Correlation) -> None:
        values = _build_variables(node, new, old)
        for rule in node.rules:
            if rule.uses_old_self and old is None and not rule.optional_old_self:
                continue  # Transition rules need an old value.
            if rule.program is None:
                self.errors.append(invalid_value(path, node.type, f"rule compile error: {rule.error}"))
                continue
            variables = values
            if rule.optional_old_self and not isinstance(values.get("oldSelf"), ValueError):
                variables = values | {"oldSelf": OptionalValue(old is not None, values.get("oldSelf"))}
            result = self._run_program(rule.program, variables)
            if self._budget.is_exhausted:
                self._abort(path, node.type, OUT_OF_BUDGET_MSG)
            if isinstance(result, EvaluationError):
                self._add_evaluation_error(path, node.type, rule, result)
            elif result is not True:
                self._add_violation(node, path, rule, new, variables, correlation)

    def _run_program(self, program: Program, variables: JsonObject) -> Any:
        """Return the value of an expression, or its `EvaluationError`."""
        report_work(5)  # Even an expression without cost takes time.
        try:
            return program.evaluate(variables, self._budget)
        except EvaluationError as error:
            return error

    def _abort(self, path: str, kind: str, detail: str) -> NoReturn:
        self.errors.append(invalid_value(path, kind, detail))
        raise _CostBudgetExceededError

    def _add_evaluation_error(self, path: str, kind: str, rule: CompiledRule, error: EvaluationError) -> None:
        # Upstream, too, selects this wording by the start of the message.
        if str(error).startswith("no such overload"):
            reason = f"'{error}': call arguments did not match a supported operator, function or macro signature"
            self.errors.append(invalid_value(path, kind, f"{reason} for rule: {rule.display_name}"))
        elif isinstance(error, CostLimitError):
            reason = f"'{error}': no further validation rules will be run due to call cost exceeds limit"
            self._abort(path, kind, f"{reason} for rule: {rule.display_name}")
        else:
            self.errors.append(invalid_value(path, kind, f"{error} evaluating rule: {rule.display_name}"))

    def _add_violation(
        self,
        node: RuleNode,
        path: str,
        rule: CompiledRule,
        value: Any,
        variables: JsonObject,
        correlation: _Correlation,
    ) -> None:
        if rule.field:
            path = rule.field if path == NIL_PATH else f"{path}.{rule.field}"
        message = "" if rule.message is None else self._run_program(rule.message, variables)
        if self._budget.is_exhausted:
            self._abort(path, node.type, OUT_OF_BUDGET_MSG.replace("validation", "messageExpression evaluation", 1))
        if isinstance(message, CostLimitError):
            reason = "no further validation rules will be run due to call cost exceeds limit for messageExpression"
            self._abort(path, node.type, f'{reason}: "{rule.rule["messageExpression"]}"')
        target = self.ratcheted if correlation.should_ratchet and not rule.uses_old_self else self.errors
        shown = OMITTED_VALUE if node.type in ("object", "array") else value
        target.append(_build_field_error(path, shown, _format_failure_message(rule, message), rule.rule.get("reason")))


def _build_variables(node: RuleNode, new: Any, old: Any) -> JsonObject:
    """Return the CEL value of `self`, and that of `oldSelf` if there is an old value and a rule uses it."""
    values = {"self": _convert_variable(node.schema, new)}
    if node.uses_old_self and old is not None:
        values["oldSelf"] = _convert_variable(node.schema, old)
    return values


def _convert_variable(schema: JsonObject, value: Any) -> Any:
    """Return the CEL value, or the conversion error, which the interpreter raises if a rule reads the variable."""
    try:
        return to_cel_value(schema, value)
    except ValueError as error:
        return error


def _index_old_items(schema: JsonObject, old: Any) -> dict[str, Any]:
    """Index the old items of an `x-kubernetes-list-type: map` list by key. Return {} for other lists."""
    if not isinstance(old, list) or schema.get("x-kubernetes-list-type") != "map":
        return {}
    return {_build_item_key(schema, item): item for item in reversed(old)}


def _build_item_key(schema: JsonObject, item: Any) -> str:
    keys = schema.get("x-kubernetes-list-map-keys") or ()
    return repr([item.get(key) for key in keys]) if isinstance(item, dict) else ""


def _format_failure_message(rule: CompiledRule, result: Any) -> str:
    """Return the error message for a failed rule.

    The `result` of `messageExpression` is preferred, then the rule's `message`, then `failed rule: <source>`.
    """
    text = result.strip() if isinstance(result, str) else ""
    if text and "\n" not in text and len(text.encode()) <= _MAX_MESSAGE_LENGTH:
        return text
    message = rule.rule.get("message")
    return str(message).strip() if message else f"failed rule: {rule.display_name}"


def _build_field_error(path: str, value: Any, detail: str, reason: str | None) -> FieldError:
    match reason:
        case "FieldValueForbidden":
            return forbidden_field(path, detail)
        case "FieldValueRequired":
            return required(path, detail)
        case "FieldValueDuplicate":
            return duplicate(path, value)
    return invalid_value(path, value, detail)
