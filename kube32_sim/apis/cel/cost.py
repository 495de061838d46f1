"""Statically estimate the maximum cost of a CEL expression, in Kubernetes cost units.

The algorithm is that of cel-go's `checker/cost.go` as Kubernetes configures it (`has()` itself is free). Estimates must
match upstream exactly, because `CostBudget` uses them to accept or reject a CRD.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import reduce
from typing import NamedTuple

from kube32_sim.apis.cel.cost_calls import Operand, estimate_call_cost
from kube32_sim.apis.cel.cost_sizes import EMPTY_RANGE, ONE, UNKNOWN, ZERO, Range, SizedType, build_fixed_range
from kube32_sim.apis.cel.tree import (
    DYN,
    Call,
    CheckedType,
    Comprehension,
    Constant,
    Expr,
    Ident,
    ListExpr,
    Select,
    StructExpr,
    SyntaxTree,
)

Path = tuple[str, ...]

_ROOT_VARIABLES = {"self", "oldSelf"}
_ARITHMETIC = {"_+_", "_-_", "_*_", "_/_", "_%_"}
_SCALARS = {"bool", "int", "uint", "double", "timestamp", "duration"}


class EntrySizes(NamedTuple):
    """Key and value sizes of a list or map that the expression builds. `kind` is "list" or "map"."""

    kind: str
    key: Range
    value: Range

    def union(self, other: EntrySizes | None) -> EntrySizes | None:
        return other and EntrySizes(self.kind, self.key.union(other.key), self.value.union(other.value))


class Variable(NamedTuple):
    """A variable bound by a macro: a loop variable, an accumulator or a `cel.bind` variable."""

    path: Path
    size: Range | None
    entries: EntrySizes | None = None


class CostContext:
    """Schema paths and sizes of the subexpressions of one syntax tree, by expression ID.

    As in cel-go, a size comes from a literal, the schema, a function result or a bound variable.
    """

    def __init__(self, tree: SyntaxTree, root: SizedType | None) -> None:
        self._tree = tree
        self._root = root
        self._paths: dict[int, Path] = {}
        self._sizes: dict[int, Range] = {}
        self._entries: dict[int, EntrySizes] = {}
        self._variables: dict[str, list[Variable]] = {}

    def get_overloads(self, expr: Expr) -> tuple[str, ...]:
        return self._tree.get_overloads(expr)

    @contextmanager
    def bind(self, name: str, variable: Variable) -> Iterator[None]:
        """Bring a variable into scope for the duration of the `with` block."""
        stack = self._variables.setdefault(name, [])
        stack.append(variable)
        yield
        stack.pop()

    def _find_variable(self, expr: Expr) -> Variable | None:
        stack = self._variables.get(expr.name) if isinstance(expr, Ident) else None
        return stack[-1] if stack else None

    def build_variable(self, expr: Expr) -> Variable:
        """Return a variable that holds the value of `expr`."""
        return Variable(self.get_path(expr), self.get_size(expr), self.get_entries(expr))

    def build_key_variable(self, container: Expr) -> Variable:
        """Return the index or key variable of a two-variable comprehension."""
        entries = self.get_entries(container)
        step = "@indices" if self._get_container_kind(container) == "list" else "@keys"
        return Variable((*self.get_path(container), step), entries and entries.key)

    def build_value_variable(self, container: Expr) -> Variable:
        """Return the value variable of a two-variable comprehension."""
        entries = self.get_entries(container)
        step = "@items" if self._get_container_kind(container) == "list" else "@values"
        return Variable((*self.get_path(container), step), entries and entries.value)

    def build_loop_variable(self, container: Expr) -> Variable:
        """Return the variable of a one-variable comprehension: a list item or a map key."""
        is_list = self._get_container_kind(container) == "list"
        return self.build_value_variable(container) if is_list else self.build_key_variable(container)

    def _get_container_kind(self, container: Expr) -> str:
        entries = self.get_entries(container)
        return entries.kind if entries else self.get_type(container).kind

    def get_path(self, expr: Expr) -> Path:
        """Return the schema path of an expression, or `()` if it has none."""
        variable = self._find_variable(expr)
        return variable.path if variable else self._paths.get(expr.id, ())

    def set_path(self, expr: Expr, path: Path) -> None:
        self._paths[expr.id] = path

    def get_ident_path(self, expr: Ident) -> Path:
        variable = self._find_variable(expr)
        return variable.path if variable else (expr.name,)

    def _get_declared_type(self, expr: Expr) -> SizedType | None:
        return self._root.resolve_path(self.get_path(expr)) if self._root else None

    def get_type(self, expr: Expr) -> CheckedType:
        """Return the type that the checker inferred for an expression.

        If that type or one of its parameters is `dyn`, as for nested lists, the schema's type is used when it is known.
        """
        checked = self._tree.get_type(expr)
        if checked != DYN and DYN not in checked.params:
            return checked
        if isinstance(expr, Call) and expr.function in _ARITHMETIC:
            return self.get_type(expr.args[0])
        path = self.get_path(expr)
        if not path or path[0] not in _ROOT_VARIABLES:
            return checked
        declared = self._get_declared_type(expr)
        return declared.type if declared else checked

    def get_size(self, expr: Expr) -> Range | None:
        size = self._sizes.get(expr.id) or _get_literal_size(expr)
        if size:
            return size
        declared = self._get_declared_type(expr)
        if declared:
            self._sizes[expr.id] = declared.size
            return declared.size
        if _is_scalar(self.get_type(expr)):
            return ONE
        variable = self._find_variable(expr)
        return variable.size if variable else None

    def set_size(self, expr: Expr, size: Range | None) -> None:
        if size is not None:
            self._sizes[expr.id] = size

    def get_size_or_unknown(self, expr: Expr) -> Range:
        size = self.get_size(expr)
        return UNKNOWN if size is None else size

    def get_entries(self, expr: Expr) -> EntrySizes | None:
        entries = self._entries.get(expr.id)
        if entries:
            return entries
        variable = self._find_variable(expr)
        return variable.entries if variable else None

    def set_entries(self, expr: Expr, entries: EntrySizes | None) -> None:
        if entries is not None:
            self._entries[expr.id] = entries

    def copy_sizes(self, target: Expr, source: Expr) -> None:
        """Copy the size information of one expression to another that has the same value."""
        self.set_size(target, self.get_size(source))
        self.set_entries(target, self.get_entries(source))

    def build_operand(self, expr: Expr) -> Operand:
        kind = self.get_type(expr)
        element = kind.params[0] if kind.params else None
        path = self.get_path(expr)
        declared = self._root.resolve_path((*path, "@items")) if self._root and path and element else None
        return Operand(expr, kind, self.get_size(expr), element, declared.size if declared else None)


def _is_scalar(kind: CheckedType) -> bool:
    """Return whether all values of a type have the same size."""
    if kind.kind == "opaque" and kind.name == "optional_type":
        return _is_scalar(kind.params[0])
    return kind.kind in _SCALARS


def _get_literal_size(expr: Expr) -> Range | None:
    match expr:
        case Constant(value=str() | bytes() as value):
            return build_fixed_range(len(value))
        case Constant():
            return ONE
        case ListExpr():
            return build_fixed_range(len(expr.elements))
        case StructExpr(message=""):
            return build_fixed_range(len(expr.entries))
    return None


_LIST_CREATE_COST = build_fixed_range(10)
_MAP_CREATE_COST = build_fixed_range(30)
_MESSAGE_CREATE_COST = build_fixed_range(40)
_SELECTABLE_KINDS = {"map", "message", "type_param"}
_OPT_MAP_TARGET = "@target"
"""The variable to which the CEL library binds the receiver of `optMap` and `optFlatMap`."""


def estimate_cost(tree: SyntaxTree, root: SizedType | None = None) -> Range:
    """Return the minimum and maximum cost of evaluating an expression.

    Args:
        tree: A type-checked syntax tree. Calls in an unchecked tree have no cost.
        root: The type of `self` and `oldSelf`. If None, strings, lists and maps are unbounded.
    """
    return _CostEstimator(CostContext(tree, root)).estimate(tree.root)


class _CostEstimator:
    def __init__(self, context: CostContext) -> None:
        self._context = context
        self._target_costs: list[Range] = []

    def estimate(self, expr: Expr) -> Range:
        match expr:
            case Constant():
                return ZERO
            case Ident():
                self._context.set_path(expr, self._context.get_ident_path(expr))
                return self._target_costs[-1] if expr.name == _OPT_MAP_TARGET else ONE
            case Select():
                return self._estimate_select_cost(expr)
            case Call():
                return self._estimate_call_cost(expr)
            case ListExpr():
                return self._estimate_list_cost(expr)
            case StructExpr():
                return self._estimate_struct_cost(expr)
            case Comprehension() if expr.accu_var == _OPT_MAP_TARGET:
                return self._estimate_opt_map_cost(expr)
            case Comprehension():
                return self._estimate_bind_cost(expr) if _is_bind(expr) else self._estimate_comprehension_cost(expr)

    def _estimate_select_cost(self, expr: Select) -> Range:
        cost = self.estimate(expr.operand)
        if expr.test_only:
            return cost
        is_selectable = self._context.get_type(expr.operand).kind in _SELECTABLE_KINDS
        self._context.set_path(expr, (*self._context.get_path(expr.operand), expr.field))
        return cost.add(ONE) if is_selectable else cost

    def _estimate_call_cost(self, expr: Call) -> Range:
        context = self._context
        if expr.function == "dyn":
            cost = self.estimate(expr.args[0]).add(ONE)
            context.copy_sizes(expr, expr.args[0])
            return cost
        costs = []
        args = []
        for arg in expr.args:
            costs.append(self.estimate(arg))
            args.append(context.build_operand(arg))
        overloads = context.get_overloads(expr)
        if not overloads:
            return ZERO
        total = ZERO
        target = None
        if expr.target is not None:
            total = self.estimate(expr.target)
            target = context.build_operand(expr.target)
        call = EMPTY_RANGE
        size = None
        for overload in _find_matching_overloads(overloads, args):
            overload_cost, result_size = self._estimate_overload_cost(expr, overload, target, args, costs)
            call = call.union(overload_cost)
            size = result_size if size is None else size.union(result_size or size)
            size = self._resolve_index(expr, overload, size)
            size = context.get_size(expr) if size is None else size
        context.set_size(expr, size)
        return total.add(call)

    def _resolve_index(self, expr: Call, overload: str, size: Range | None) -> Range | None:
        """Return the result size of a call, and record its schema path if it indexes a list or map.

        For an index expression, this is the element size, or None if unknown. For any other call, it is `size`.
        """
        step = {"index_list": "@items", "index_map": "@values"}.get(overload)
        if step is None:
            return size
        context = self._context
        container = expr.args[0]
        entries = context.get_entries(container)
        context.set_path(expr, (*context.get_path(container), step))
        return entries.value if entries else None

    def _estimate_overload_cost(
        self, expr: Call, overload: str, target: Operand | None, args: list[Operand], costs: list[Range]
    ) -> tuple[Range, Range | None]:
        """Return the cost of a call including its arguments, and the result size if it is known."""
        match overload:
            case "logical_or" | "logical_and":
                return Range(costs[0].min, costs[0].add(costs[1]).max), None
            case "conditional":
                return self._estimate_conditional_cost(expr, args, costs)
            case "add_string" | "add_bytes" | "add_list":
                left, right = (self._context.get_entries(arg.expr) for arg in args)
                self._context.set_entries(expr, left and left.union(right))
        result = estimate_call_cost(expr.function, overload, target, args)
        return reduce(Range.add, costs, result.cost), result.size

    def _estimate_conditional_cost(
        self, expr: Call, args: list[Operand], costs: list[Range]
    ) -> tuple[Range, Range | None]:
        if_true = args[1]
        if_false = args[2]
        entries = self._context.get_entries(if_true.expr)
        self._context.set_entries(expr, entries and entries.union(self._context.get_entries(if_false.expr)))
        return costs[0].add(costs[1].union(costs[2])), if_true.size_or_unknown.union(if_false.size_or_unknown)

    def _estimate_list_cost(self, expr: ListExpr) -> Range:
        cost = _LIST_CREATE_COST
        size = EMPTY_RANGE if expr.elements else ZERO
        for element in expr.elements:
            cost = cost.add(self.estimate(element))
            size = size.union(self._context.get_size_or_unknown(element))
        self._context.set_entries(expr, EntrySizes("list", ONE, size))
        return cost

    def _estimate_struct_cost(self, expr: StructExpr) -> Range:
        cost = _MESSAGE_CREATE_COST if expr.message else _MAP_CREATE_COST
        keys = values = EMPTY_RANGE if expr.entries else ZERO
        for entry in expr.entries:
            if not isinstance(entry.key, str):
                cost = cost.add(self.estimate(entry.key))
                keys = keys.union(self._context.get_size_or_unknown(entry.key))
            cost = cost.add(self.estimate(entry.value))
            values = values.union(self._context.get_size_or_unknown(entry.value))
        if not expr.message:
            self._context.set_entries(expr, EntrySizes("map", keys, values))
        return cost

    def _estimate_opt_map_cost(self, expr: Comprehension) -> Range:
        """Estimate the cost of `optMap` or `optFlatMap`, matching how Kubernetes expands these macros.

        The CEL library evaluates the receiver once and binds it to a variable, whereas Kubernetes repeats the receiver.
        The binding is therefore free, and each use of the variable costs as much as the receiver.
        """
        context = self._context
        self._target_costs.append(self.estimate(expr.accu_init))
        with context.bind(expr.accu_var, context.build_variable(expr.accu_init)):
            cost = self.estimate(expr.result)
        self._target_costs.pop()
        context.copy_sizes(expr, expr.result)
        return cost

    def _estimate_bind_cost(self, expr: Comprehension) -> Range:
        context = self._context
        cost = self.estimate(expr.iter_range).add(self.estimate(expr.accu_init))
        with context.bind(expr.accu_var, context.build_variable(expr.accu_init)):
            cost = cost.add(self.estimate(expr.result))
        context.copy_sizes(expr, expr.result)
        return cost

    def _estimate_comprehension_cost(self, expr: Comprehension) -> Range:
        context = self._context
        cost = self.estimate(expr.iter_range).add(self.estimate(expr.accu_init))
        with context.bind(expr.accu_var, context.build_variable(expr.accu_init)):
            loop = self._estimate_iteration_cost(expr)
            cost = cost.add(self.estimate(expr.result))
        iterations = context.get_size_or_unknown(expr.iter_range)
        if isinstance(expr.accu_init, Constant):
            context.set_size(expr, context.get_size(expr.accu_init))
        elif isinstance(expr.accu_init, (ListExpr, StructExpr)):
            context.set_size(expr, iterations)
            context.set_entries(expr, context.get_entries(expr.loop_step))
        return cost.add(iterations.multiply(loop))

    def _estimate_iteration_cost(self, expr: Comprehension) -> Range:
        context = self._context
        container = expr.iter_range
        if not expr.iter_var2:
            with context.bind(expr.iter_var, context.build_loop_variable(container)):
                return self.estimate(expr.loop_condition).add(self.estimate(expr.loop_step))
        with (
            context.bind(expr.iter_var, context.build_key_variable(container)),
            context.bind(expr.iter_var2, context.build_value_variable(container)),
        ):
            return self.estimate(expr.loop_condition).add(self.estimate(expr.loop_step))


def _is_bind(expr: Comprehension) -> bool:
    """Return whether a comprehension is a `cel.bind`, which is an empty loop that only sets its accumulator."""
    container = expr.iter_range
    condition = expr.loop_condition
    return (
        isinstance(container, ListExpr)
        and not container.elements
        and isinstance(condition, Constant)
        and condition.value is False
    )


_SEQUENCE_KINDS = ("string", "bytes", "list")


def _find_matching_overloads(overloads: tuple[str, ...], args: list[Operand]) -> tuple[str, ...]:
    """Narrow ambiguous overloads by the argument types from the schema.

    Only strings, bytes, lists and maps are distinguished, because all other overloads cost the same.
    """
    kinds = {arg.type.kind for arg in args} - {"dyn"}
    if len(overloads) == 1 or not kinds:
        return overloads
    if kinds.isdisjoint((*_SEQUENCE_KINDS, "map", "message")):
        matching = [overload for overload in overloads if not overload.rstrip("_").endswith(_SEQUENCE_KINDS)]
    else:
        suffixes = tuple("map" if kind == "message" else kind for kind in kinds)
        matching = [overload for overload in overloads if overload.rstrip("_").endswith(suffixes)]
    return tuple(matching) or overloads
