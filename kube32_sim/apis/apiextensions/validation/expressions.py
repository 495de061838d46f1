"""The rules of a schema when its CustomResourceDefinition is stored: whether they compile, and what they may cost.

Follows apiextensions-apiserver's `validation.go`.  What else a rule's fields may say (lengths, reasons, fieldPath) is
checked by `openapi`; this is called for schemas that are in order otherwise.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.errors import FieldError, invalid_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.validation.formatting import format_rule
from kube32_sim.apis.cel.cost import estimate
from kube32_sim.apis.cel.cost_sizes import Cardinality, CostBudget, SizedType, sized_type
from kube32_sim.apis.cel.environment import CompileError, Environment
from kube32_sim.apis.cel.rules import EMBEDDED, RULES, validate_value
from kube32_sim.apis.cel.schema_types import to_cel_type
from kube32_sim.apis.cel.tree import Tree
from kube32_sim.apis.cel.types import BOOL, STRING, CelType, optional_of

_NO_TYPE = f"failed to retrieve type information for {RULES}"


class _SchemaNode(NamedTuple):
    """A schema within the whole.

    cardinality: how often it can occur in an object.  uncorrelated: path of the list above whose items of before and
    after are not told apart, "" for none.  root: whether its values are whole objects.
    """

    schema: JsonObject
    path: str
    cardinality: Cardinality
    uncorrelated: str
    root: bool


class _CompilationResult(NamedTuple):
    """cost: what one evaluation costs at most.  error: why it is none, "" for nothing."""

    cost: int
    error: str
    uses_old: bool


def check_schema_rules(schema: JsonObject, path: str, old_schema: JsonObject | None = None) -> list[FieldError]:
    """Failures of all rules of one version's schema.

    path: of the schema (`….openAPIV3Schema`).  old_schema: what it was before an update; where it is the same, a single
    rule may be as expensive as it is.
    """
    budget = CostBudget(per_expression=old_schema is None or old_schema != schema)
    spots = list(_walk_nodes(_SchemaNode(schema, path, Cardinality(), "", True)))
    found = [fault for spot in spots if spot.schema.get(RULES) for fault in _check_node(spot, budget)]
    found += budget.validate_total(path)
    return found or [fault for spot in spots for fault in _validate_default(spot)]


def _validate_default(spot: _SchemaNode) -> list[FieldError]:
    """Of a default that the rules do not allow."""
    default = spot.schema.get("default")
    return [] if default is None else validate_value(spot.schema, default, f"{spot.path}.default")


def _walk_nodes(spot: _SchemaNode) -> Iterator[_SchemaNode]:
    """All schemas below and this one, those below first, as upstream reports them."""
    schema, path = spot.schema, spot.path
    below = spot.cardinality.child(schema)
    for name, inner in sorted((schema.get("properties") or {}).items()):
        yield from _walk_nodes(_child_node(spot, inner, f"{path}.properties[{name}]", below))
    values = schema.get("additionalProperties")
    if isinstance(values, dict):
        yield from _walk_nodes(_child_node(spot, values, f"{path}.additionalProperties", below))
    items = schema.get("items")
    if isinstance(items, dict):
        uncorrelated = spot.uncorrelated if schema.get("x-kubernetes-list-type") == "map" else path
        yield from _walk_nodes(_child_node(spot._replace(uncorrelated=uncorrelated), items, f"{path}.items", below))
    if schema.get(RULES) or schema.get("default") is not None:
        yield spot
    for index, nested in enumerate(schema.get("allOf") or ()):
        if nested.get(RULES):
            merged = {**schema, RULES: nested[RULES], "default": None}
            yield spot._replace(schema=merged, path=f"{path}.allOf[{index}]")


def _child_node(spot: _SchemaNode, schema: JsonObject, path: str, cardinality: Cardinality) -> _SchemaNode:
    return _SchemaNode(schema, path, cardinality, spot.uncorrelated, bool(schema.get(EMBEDDED)))


def _check_node(spot: _SchemaNode, budget: CostBudget) -> list[FieldError]:
    sized = sized_type(spot.schema, resource_root=spot.root)
    if sized is None:
        return [FieldError("InternalError", f"{spot.path}.{RULES}", f"Internal error: internal error: {_NO_TYPE}")]
    checker = _RuleCompiler(sized)
    found: list[FieldError] = []
    for index, rule in enumerate(spot.schema[RULES]):
        found += _check_rule(spot, checker, rule, f"{spot.path}.{RULES}[{index}]", budget)
    return found


def _check_rule(
    spot: _SchemaNode, checker: _RuleCompiler, rule: JsonObject, at: str, budget: CostBudget
) -> list[FieldError]:
    optional = bool(rule.get("optionalOldSelf"))
    compiled = checker.compile(rule["rule"], BOOL, optional=optional)
    found = budget.rule(f"{at}.rule", compiled.cost, checker.sized, spot.cardinality)
    if compiled.error:
        detail = "cel expression must evaluate to a bool" if compiled.error == _WRONG_TYPE else compiled.error
        return [*found, invalid_value(f"{at}.rule", format_rule(rule), detail)]
    if rule.get("messageExpression"):
        found += _check_message(checker, rule, f"{at}.messageExpression", budget, optional=optional)
    if compiled.uses_old and spot.uncorrelated:
        reason = f"oldSelf cannot be used on the uncorrelatable portion of the schema within {spot.uncorrelated}"
        found.append(invalid_value(f"{at}.rule", rule["rule"], reason))
    if not compiled.uses_old and rule.get("optionalOldSelf") is not None:
        reason = "may not be set if oldSelf is not used in rule"
        found.append(invalid_value(f"{at}.optionalOldSelf", rule["optionalOldSelf"], reason))
    return found


def _check_message(
    checker: _RuleCompiler, rule: JsonObject, at: str, budget: CostBudget, *, optional: bool
) -> list[FieldError]:
    compiled = checker.compile(rule["messageExpression"], STRING, optional=optional)
    if not compiled.error:
        return budget.message_expression(at, compiled.cost)
    if compiled.error == _WRONG_TYPE:
        return [invalid_value(at, format_rule(rule), "messageExpression must evaluate to a string")]
    return [invalid_value(at, format_rule(rule), f"messageExpression {compiled.error}")]


_WRONG_TYPE = "wrong type"


class _RuleCompiler:
    """The environments of one schema's rules."""

    def __init__(self, sized: SizedType) -> None:
        self.sized = sized
        kind = to_cel_type(sized)
        self._plain = Environment({"self": kind, "oldSelf": kind})
        self._optional = Environment({"self": kind, "oldSelf": optional_of(kind)})

    def compile(self, source: str, returns: CelType, *, optional: bool) -> _CompilationResult:
        environment = self._optional if optional else self._plain
        try:
            kind, tree = environment.checked_tree(source)
        except CompileError as error:
            return _CompilationResult(0, f"compilation failed: {error}", False)
        if kind != returns:
            return _CompilationResult(0, _WRONG_TYPE, False)
        return _CompilationResult(estimate(tree, self.sized).max, "", _uses_old_self(tree))


def _uses_old_self(tree: Tree) -> bool:
    return any(reference.name == "oldSelf" for reference in tree.references.values())
