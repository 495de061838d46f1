"""Compile and evaluate a schema's `x-kubernetes-validations` rules.

Follows apiextensions-apiserver's `schema/cel/validation.go`, messages included.  What is not upstream's: costs are not
measured (see `environment`), of a rule that runs too long only the library's own limit of iterations is noticed; the
order of lists that are sets or maps is left out of account between self and oldSelf, not against literals, and `+` of
them appends; what ratcheting forgives is not told as a warning.
"""

from __future__ import annotations

import re
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import Any, NamedTuple

from kube32_sim.apimachinery.errors import FieldError, duplicate, forbidden_field, invalid_value, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.correlation import CorrelatedObject
from kube32_sim.apis.cel.conversion import Converter, align_lists, build_converter, has_unordered_list
from kube32_sim.apis.cel.cost_sizes import sized_type
from kube32_sim.apis.cel.environment import (
    Activation,
    CompileError,
    Environment,
    EvaluationError,
    OptionalValue,
    Program,
)
from kube32_sim.apis.cel.messages import LIMIT_EXCEEDED
from kube32_sim.apis.cel.types import DYN, optional_of

_STEP = re.compile(r"\.([^.\[\]]+)|\['((?:\\.|[^'\\])*)'\]", re.DOTALL)
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)
_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


def normalize_field_path(path: str, schema: dict[str, Any]) -> str:
    """`.labels['a.b']` of a map is `labels[a.b]`, of properties `labels.a.b`; "" for a path that leads nowhere."""
    made, at = "", 0
    while at < len(path):
        found = _STEP.match(path, at)
        if found is None:
            return ""
        at = found.end()
        name = found[1] or _ESCAPED.sub(lambda each: _ESCAPES.get(each[1], each[1]), found[2])
        properties, values = schema.get("properties"), schema.get("additionalProperties")
        if properties:
            if name not in properties:
                return ""
            made, schema = f"{made}.{name}" if made else name, properties[name]
        elif isinstance(values, dict):
            made, schema = f"{made}[{name}]", values
        else:
            return ""
    return made


# The rules of one schema, compiled: a tree of the places that have rules at or below them (upstream's Validator).
# Expressions are compiled without the types of the schema, which were checked when the definition was stored: so one
# that many definitions have is compiled once.

RULES = "x-kubernetes-validations"
EMBEDDED = "x-kubernetes-embedded-resource"
_DEFAULT_ENV = Environment({"self": DYN, "oldSelf": DYN})
_OPTIONAL_OLD_SELF_ENV = Environment({"self": DYN, "oldSelf": optional_of(DYN)})


class CompiledRule(NamedTuple):
    """program: None for a rule that does not compile, then `error` says why.

    uses_old: whether the rule or its messageExpression mentions oldSelf.  optional_old: whether oldSelf is optional.
    """

    rule: JsonObject
    program: Program | None
    error: str
    message: Program | None
    uses_old: bool
    optional_old: bool
    field: str

    @property
    def display_name(self) -> str:
        """How errors name the rule."""
        return str(self.rule.get("message") or self.rule["rule"]).strip()


class RuleNode:
    """A place of a schema that has rules, or places with rules below it.

    schema: of the values.  convert: what makes them what `self` is, None for nothing.  aligns: whether lists that are
    sets or maps are to be put into the same order in the old value.
    """

    def __init__(self, validations: JsonObject, schema: JsonObject) -> None:
        self.schema = schema
        self.type: str = schema.get("type", "")
        self.rules = [
            _compile_rule(rule, schema) for rule in validations.get(RULES) or () if rule.get("rule", "").strip()
        ]
        self.uses_old = any(rule.uses_old for rule in self.rules)
        self.convert: Converter | None = build_converter(schema) if self.rules else None
        self.aligns = self.uses_old and has_unordered_list(schema)
        self.items = _build_child(validations.get("items"), schema.get("items"))
        self.values = _build_child(validations.get("additionalProperties"), schema.get("additionalProperties"))
        self.properties = _build_properties(validations, schema)
        nested = (build_rule_node(each, schema) for each in validations.get("allOf") or ())
        self.all_of = [place for place in nested if place is not None]

    def __bool__(self) -> bool:
        return bool(self.rules or self.items or self.values or self.properties or self.all_of)


def build_rule_node(validations: JsonObject, schema: JsonObject) -> RuleNode | None:
    """validations: where the rules come from: the schema itself, or one of its `allOf`."""
    if not has_rules(validations):
        return None
    return RuleNode(validations, schema) or None


def has_rules(schema: Any) -> bool:
    """Whether there are rules in a schema."""
    if not isinstance(schema, dict):
        return False
    if schema.get(RULES):
        return True
    inner = [schema.get("items"), schema.get("additionalProperties"), *(schema.get("allOf") or ())]
    return any(map(has_rules, (*(schema.get("properties") or {}).values(), *inner)))


def _build_child(validations: Any, schema: Any) -> RuleNode | None:
    return build_rule_node(validations, schema) if isinstance(validations, dict) and isinstance(schema, dict) else None


def _build_properties(validations: JsonObject, schema: JsonObject) -> dict[str, RuleNode]:
    """Those that CEL has a type for; rules anywhere below others are not looked at, upstream neither."""
    declared, found = schema.get("properties") or {}, {}
    for name, inner in (validations.get("properties") or {}).items():
        place = _build_child(inner, declared.get(name))
        if place is not None and sized_type(declared[name]) is not None:
            found[name] = place
    return found


def _compile_rule(rule: JsonObject, schema: JsonObject) -> CompiledRule:
    optional = bool(rule.get("optionalOldSelf"))
    program, fault, uses_old = _compile_program(rule["rule"], optional)
    message = (
        _compile_program(rule.get("messageExpression") or "''", optional)[0] if rule.get("messageExpression") else None
    )
    field = normalize_field_path(rule["fieldPath"], schema) if rule.get("fieldPath") else ""
    return CompiledRule(rule, program, fault, message, uses_old, optional, field)


@lru_cache(maxsize=4096)
def _compile_program(source: str, optional: bool) -> tuple[Program | None, str, bool]:
    """The program, or why there is none; and whether it mentions oldSelf."""
    environment = _OPTIONAL_OLD_SELF_ENV if optional else _DEFAULT_ENV
    try:
        program = environment.compile(source)
    except CompileError as error:
        return None, f"compilation failed: {error}", False
    return program, "", uses_old_self(environment, source)


def uses_old_self(environment: Environment, source: str) -> bool:
    """Whether an expression that compiles mentions oldSelf."""
    if "oldSelf" not in source:
        return False
    _, tree = environment.checked_tree(source)
    return any(reference.name == "oldSelf" for reference in tree.references.values())


_MAX_MESSAGE_LENGTH = 5 * 1024
"""Bytes of what a messageExpression may evaluate to."""
NIL_PATH = "<nil>"
"""How upstream calls the field that a rule of the whole object is about."""


class SchemaRules:
    """The rules of one version's schema.  They are compiled with the first object; until then they take no memory."""

    def __init__(self, schema: JsonObject) -> None:
        self._schema = schema

    def __bool__(self) -> bool:
        """Whether there are any."""
        return has_rules(self._schema)

    @cached_property
    def _root(self) -> RuleNode | None:
        return build_rule_node(self._schema, self._schema)

    def validate(self, obj: JsonObject, old: JsonObject | None, *, api_version: str, kind: str) -> list[FieldError]:
        """The failures of an object.

        obj, old: as this version shows them, pruned and defaulted; they may lack apiVersion and kind.
        What did not change does not fail (ratcheting), except by rules that compare with what was before.
        """
        if self._root is None:
            return []
        typed = {"apiVersion": api_version, "kind": kind}
        new, before = _root_value(obj, typed), None if old is None else _root_value(old, typed)
        run = _RuleEvaluator()
        correlation = _Correlation(None if before is None else CorrelatedObject(self._schema, new, before), None)
        with suppress(_CostBudgetExceededError):
            run.validate(self._root, "", new, before, correlation)
        return run.errors


def validate_value(schema: JsonObject, value: Any, path: str) -> list[FieldError]:
    """The failures of a value that is in the schema itself, such as a default.  path: of the value."""
    place, run = build_rule_node(schema, schema), _RuleEvaluator()
    if place is not None:
        with suppress(_CostBudgetExceededError):
            run.validate(place, path, value, None, _Correlation(None, None))
    return run.errors


def _root_value(obj: JsonObject, typed: JsonObject) -> JsonObject:
    """Of metadata, rules see no more than names."""
    metadata = obj.get("metadata") or {}
    named = {name: metadata[name] for name in ("name", "generateName") if name in metadata}
    return {**obj, **typed, "metadata": named}


class _CostBudgetExceededError(Exception):
    """No further rules are evaluated."""


class _Correlation(NamedTuple):
    """current: the value and what it was; None where that cannot be told.  nearest: of the closest place above."""

    current: CorrelatedObject | None
    nearest: CorrelatedObject | None

    @property
    def should_ratchet(self) -> bool:
        """Whether failures here are of what did not change."""
        pair = self.current or self.nearest
        return pair is not None and pair.equal

    def field(self, name: str) -> _Correlation:
        if self.current is None:
            return self
        if self.nearest is None and name in ("apiVersion", "kind"):
            return _Correlation(None, None)
        return _Correlation(self.current.field(name), self.current)

    def item(self, index: int) -> _Correlation:
        return self if self.current is None else _Correlation(self.current.item(index), self.current)


class _RuleEvaluator:
    """One evaluation of all rules.  found: the failures so far."""

    def __init__(self) -> None:
        self.errors: list[FieldError] = []

    def validate(self, place: RuleNode, path: str, new: Any, old: Any, correlation: _Correlation) -> None:
        if new is None:
            return  # a rule on a nullable value is for its other values
        if place.rules:
            self._evaluate(place, path or NIL_PATH, new, old, correlation)
        for nested in place.all_of:
            self.validate(nested, path, new, old, _Correlation(None, correlation.nearest))
        if isinstance(new, list) and place.items is not None:
            before = _index_old_items(place.schema, old)
            for index, item in enumerate(new):
                was = before.get(_item_key(place.schema, item)) if before else None
                self.validate(place.items, f"{path}[{index}]", item, was, correlation.item(index))
        elif isinstance(new, dict):
            self._validate_object(place, path, new, old if isinstance(old, dict) else {}, correlation)

    def _validate_object(
        self, place: RuleNode, path: str, new: Any, old: JsonObject, correlation: _Correlation
    ) -> None:
        if place.values is not None:
            for key, value in new.items():
                self.validate(place.values, f"{path}[{key}]", value, old.get(key), correlation.field(key))
        for name, inner in place.properties.items():
            if name in new:
                below = f"{path}.{name}" if path else name
                self.validate(inner, below, new[name], old.get(name), correlation.field(name))

    def _evaluate(self, place: RuleNode, path: str, new: Any, old: Any, correlation: _Correlation) -> None:
        values = _RuleVariables(place, new, old)
        for rule in place.rules:
            if rule.uses_old and old is None and not rule.optional_old:
                continue  # a transition wants something to come from
            if rule.program is None:
                self.errors.append(invalid_value(path, place.type, f"rule compile error: {rule.error}"))
                continue
            activation = values.activation(optional=rule.optional_old and rule.uses_old)
            try:
                if rule.program.evaluate(activation) is True:
                    continue
            except EvaluationError as error:
                self._failed(path, place.type, rule, str(error))
                continue
            self._add(place, path, rule, activation, correlation)

    def _failed(self, path: str, kind: str, rule: CompiledRule, error: str) -> None:
        """A rule that has no value."""
        if error.startswith("no such overload"):
            reason = f"'{error}': call arguments did not match a supported operator, function or macro signature"
            self.errors.append(invalid_value(path, kind, f"{reason} for rule: {rule.display_name}"))
        elif error == LIMIT_EXCEEDED:
            reason = f"'{error}': no further validation rules will be run due to call cost exceeds limit"
            self.errors.append(invalid_value(path, kind, f"{reason} for rule: {rule.display_name}"))
            raise _CostBudgetExceededError
        else:
            self.errors.append(invalid_value(path, kind, f"{error} evaluating rule: {rule.display_name}"))

    def _add(
        self, place: RuleNode, path: str, rule: CompiledRule, activation: Activation, correlation: _Correlation
    ) -> None:
        """A rule that is false."""
        if correlation.should_ratchet and not rule.uses_old:
            return
        if rule.field:
            path = rule.field if path == NIL_PATH else f"{path}.{rule.field}"
        self.errors.append(_field_error(path, place.type, _failure_message(rule, activation), rule.rule.get("reason")))


class _RuleVariables:
    """The variables of one place's rules, converted when they are wanted first."""

    def __init__(self, place: RuleNode, new: Any, old: Any) -> None:
        self._place, self._new, self._old = place, new, old
        self._made: dict[bool, Activation] = {}

    def activation(self, *, optional: bool) -> Activation:
        """optional: whether oldSelf is an optional value."""
        made = self._made.get(optional)
        if made is None:
            made = self._made[optional] = Activation(self._values(optional))
        return made

    def _values(self, optional: bool) -> JsonObject:
        place, old = self._place, self._old
        values = {"self": self._converted(self._new)}
        if place.uses_old and old is not None:
            old = self._converted(align_lists(place.schema, self._new, old) if place.aligns else old)
        if optional:
            values["oldSelf"] = OptionalValue(old is not None, old)
        elif place.uses_old and old is not None:
            values["oldSelf"] = old
        return values

    def _converted(self, value: Any) -> Any:
        return value if self._place.convert is None else self._place.convert(value)


def _index_old_items(schema: JsonObject, old: Any) -> dict[str, Any]:
    """The items of an old list by their keys; only lists that are maps have any."""
    if not isinstance(old, list) or schema.get("x-kubernetes-list-type") != "map":
        return {}
    return {_item_key(schema, item): item for item in reversed(old)}


def _item_key(schema: JsonObject, item: Any) -> str:
    keys = schema.get("x-kubernetes-list-map-keys") or ()
    return repr([item.get(key) for key in keys]) if isinstance(item, dict) else ""


def _failure_message(rule: CompiledRule, activation: Activation) -> str:
    """What a failure says: what its messageExpression comes to, else its message, else the rule."""
    if rule.message is not None:
        try:
            text = str(rule.message.evaluate(activation)).strip()
        except EvaluationError as error:
            if str(error) == LIMIT_EXCEEDED:
                source = rule.rule["messageExpression"]
                reason = "no further validation rules will be run due to call cost exceeds limit for messageExpression"
                return f'{reason}: "{source}"'
            text = ""
        if text and "\n" not in text and len(text.encode()) <= _MAX_MESSAGE_LENGTH:
            return text
    message = rule.rule.get("message")
    return str(message).strip() if message else f"failed rule: {rule.display_name}"


def _field_error(path: str, kind: str, detail: str, reason: str | None) -> FieldError:
    match reason:
        case "FieldValueForbidden":
            return forbidden_field(path, detail)
        case "FieldValueRequired":
            return required(path, detail)
        case "FieldValueDuplicate":
            return duplicate(path, kind)
    return invalid_value(path, kind, detail)
