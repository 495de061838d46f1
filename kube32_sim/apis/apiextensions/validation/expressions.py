"""Check that the CEL rules of a CRD schema compile and stay within the cost limits.

Follows apiextensions-apiserver's `pkg/apis/apiextensions/validation/validation.go`. This runs after `openapi` has
validated the rules' other fields.
"""

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.errors import FieldError, invalid_value
from kube32_sim.apimachinery.schema import EMBEDDED, RULES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.validation.formatting import format_rule
from kube32_sim.apis.cel.cost import estimate_cost
from kube32_sim.apis.cel.cost_sizes import Cardinality, CostBudget, SizedType, build_sized_type
from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.messages import CompileError
from kube32_sim.apis.cel.rules import validate_value
from kube32_sim.apis.cel.schema_types import to_cel_type
from kube32_sim.apis.cel.types import BOOL, STRING, build_optional_type

_NO_TYPE = f"failed to retrieve type information for {RULES}"


class _SchemaNode(NamedTuple):
    """A subschema and its position in the root schema.

    Attributes:
        cardinality: How many times its value can occur in one object.
        uncorrelated_list_path: Path of an enclosing list whose old and new items cannot be matched, or "".
        is_resource_root: Whether its values are whole resources.
        is_in_map: Whether it is at or under an `additionalProperties`.
    """

    schema: JsonObject
    path: str
    cardinality: Cardinality
    uncorrelated_list_path: str
    is_resource_root: bool
    is_in_map: bool = False


class _CompilationResult(NamedTuple):
    """An expression's worst-case cost, its error (or ""), and whether it uses `oldSelf`."""

    cost: int
    error: str
    uses_old_self: bool


def check_schema_rules(schema: JsonObject, path: str, old_schema: JsonObject | None = None) -> list[FieldError]:
    """Check that a schema's CEL rules compile, stay within the cost limits and accept the schema's defaults.

    The per-expression cost limit is waived if `schema` equals `old_schema`.
    """
    budget = CostBudget(per_expression=old_schema is None or old_schema != schema)
    nodes = list(_walk_nodes(_SchemaNode(schema, path, Cardinality(), "", True)))
    errors = [error for node in nodes if node.schema.get(RULES) for error in _check_node(node, budget)]
    errors += budget.validate_total(path)
    return errors or [error for node in nodes for error in _validate_default(node)]


def _validate_default(node: _SchemaNode) -> list[FieldError]:
    """Evaluate a node's rules against its default, first as an unchanged value and then as a new one."""
    default = node.schema.get("default")
    if default is None or node.is_in_map:  # Upstream does not check the defaults under `additionalProperties`.
        return []
    path = f"{node.path}.default"
    return validate_value(node.schema, default, default, path) or validate_value(node.schema, default, None, path)


def _walk_nodes(node: _SchemaNode) -> Iterator[_SchemaNode]:
    """Yield the subschemas that have rules or defaults. Children come first, to match upstream's error order."""
    schema = node.schema
    path = node.path
    cardinality = node.cardinality.compute_child_cardinality(schema)
    for name, inner in sorted((schema.get("properties") or {}).items()):
        yield from _walk_nodes(_build_child_node(node, inner, f"{path}.properties[{name}]", cardinality))
    values = schema.get("additionalProperties")
    if isinstance(values, dict):
        child = _build_child_node(node, values, f"{path}.additionalProperties", cardinality)
        yield from _walk_nodes(child._replace(is_in_map=True))
    items = schema.get("items")
    if isinstance(items, dict):
        uncorrelated = node.uncorrelated_list_path if schema.get("x-kubernetes-list-type") == "map" else path
        yield from _walk_nodes(
            _build_child_node(node._replace(uncorrelated_list_path=uncorrelated), items, f"{path}.items", cardinality)
        )
    if schema.get(RULES) or schema.get("default") is not None:
        yield node
    for index, nested in enumerate(schema.get("allOf") or ()):
        if nested.get(RULES):
            merged = {**schema, RULES: nested[RULES], "default": None}
            yield node._replace(schema=merged, path=f"{path}.allOf[{index}]")


def _build_child_node(node: _SchemaNode, schema: JsonObject, path: str, cardinality: Cardinality) -> _SchemaNode:
    return node._replace(schema=schema, path=path, cardinality=cardinality, is_resource_root=bool(schema.get(EMBEDDED)))


def _check_node(node: _SchemaNode, budget: CostBudget) -> list[FieldError]:
    sized = build_sized_type(node.schema, resource_root=node.is_resource_root)
    if sized is None:
        return [FieldError("InternalError", f"{node.path}.{RULES}", f"Internal error: internal error: {_NO_TYPE}")]
    compiler = _RuleCompiler(sized)
    errors: list[FieldError] = []
    for index, rule in enumerate(node.schema[RULES]):
        errors += _check_rule(node, compiler, rule, f"{node.path}.{RULES}[{index}]", budget)
    return errors


def _check_rule(
    node: _SchemaNode, compiler: _RuleCompiler, rule: JsonObject, path: str, budget: CostBudget
) -> list[FieldError]:
    optional = bool(rule.get("optionalOldSelf"))
    compiled = compiler.compile(rule["rule"], is_message=False, optional=optional)
    errors = budget.add_rule(f"{path}.rule", compiled.cost, compiler.sized, node.cardinality)
    if compiled.error:
        errors.append(invalid_value(f"{path}.rule", format_rule(rule), compiled.error))
    elif rule.get("messageExpression"):
        errors += _check_message_expression(compiler, rule, f"{path}.messageExpression", budget, optional=optional)
    if compiled.uses_old_self and node.uncorrelated_list_path:
        reason = (
            f"oldSelf cannot be used on the uncorrelatable portion of the schema within {node.uncorrelated_list_path}"
        )
        errors.append(invalid_value(f"{path}.rule", rule["rule"], reason))
    if not compiled.uses_old_self and rule.get("optionalOldSelf") is not None:
        reason = "may not be set if oldSelf is not used in rule"
        errors.append(invalid_value(f"{path}.optionalOldSelf", rule["optionalOldSelf"], reason))
    return errors


def _check_message_expression(
    compiler: _RuleCompiler, rule: JsonObject, path: str, budget: CostBudget, *, optional: bool
) -> list[FieldError]:
    compiled = compiler.compile(rule["messageExpression"], is_message=True, optional=optional)
    if not compiled.error:
        return budget.add_message_expression(path, compiled.cost)
    return [invalid_value(path, format_rule(rule), compiled.error)]


class _RuleCompiler:
    """Type checker and cost estimator for the rules of one subschema."""

    def __init__(self, sized: SizedType) -> None:
        self.sized = sized
        kind = to_cel_type(sized)
        self._plain = Environment({"self": kind, "oldSelf": kind})
        self._optional = Environment({"self": kind, "oldSelf": build_optional_type(kind)})

    def compile(self, source: str, *, is_message: bool, optional: bool) -> _CompilationResult:
        """Compile a rule or, if `is_message` is true, its messageExpression."""
        environment = self._optional if optional else self._plain
        try:
            kind, tree = environment.compile_to_tree(source)
        except CompileError as error:
            return _CompilationResult(0, f"{error.message_stage if is_message else error.stage} failed: {error}", False)
        if is_message and kind != STRING:
            return _CompilationResult(0, "messageExpression must evaluate to a string", False)
        if not is_message and kind != BOOL:
            return _CompilationResult(0, "cel expression must evaluate to a bool", False)
        return _CompilationResult(estimate_cost(tree, self.sized).max, "", tree.refers_to("oldSelf"))
