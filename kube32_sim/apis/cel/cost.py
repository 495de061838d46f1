"""Statically estimate the maximum cost of a CEL expression, in Kubernetes cost units.

The walk is that of cel-go's `checker/cost.go` as Kubernetes sets it up (`has()` costs nothing itself); figures must be
upstream's to the unit, for `CostBudget` decides by them whether a CustomResourceDefinition is accepted.
`cost_calls` estimates function calls.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import reduce
from typing import NamedTuple

from kube32_sim.apis.cel.cost_calls import Operand, call_cost
from kube32_sim.apis.cel.cost_sizes import EMPTY_RANGE, ONE, UNKNOWN, ZERO, Range, SizedType, fixed_range
from kube32_sim.apis.cel.tree import (
    DYN,
    Call,
    Comprehension,
    Constant,
    Expr,
    Ident,
    ListExpr,
    Select,
    StructExpr,
    Tree,
    Type,
)

# What is known of the parts of an expression while its cost is estimated: their places in the schema, their sizes.
# Follows the bookkeeping of cel-go's `checker/cost.go`: a size comes from a literal, from the schema at a part's path,
# from the functions that made a value, or from the variable that a macro binds.

Path = tuple[str, ...]

_ROOTS = {"self", "oldSelf"}
_ARITHMETIC = {"_+_", "_-_", "_*_", "_/_", "_%_"}
_SCALARS = {"bool", "int", "uint", "double", "timestamp", "duration"}


class EntrySizes(NamedTuple):
    """Sizes of the keys and values of a map, or of the items of a list that the expression itself makes.

    kind: list or map.
    """

    kind: str
    key: Range
    value: Range

    def union(self, other: EntrySizes | None) -> EntrySizes | None:
        return other and EntrySizes(self.kind, self.key.union(other.key), self.value.union(other.value))


class Variable(NamedTuple):
    """What a macro binds: a variable that runs over a range, an accumulator, or one of `cel.bind`."""

    path: Path
    size: Range | None
    entries: EntrySizes | None = None


class CostContext:
    """Of one tree.  Parts are told apart by their ids."""

    def __init__(self, tree: Tree, root: SizedType | None) -> None:
        self._tree = tree
        self._root = root
        self._paths: dict[int, Path] = {}
        self._sizes: dict[int, Range] = {}
        self._entries: dict[int, EntrySizes] = {}
        self._variables: dict[str, list[Variable]] = {}

    def overloads_of(self, expr: Expr) -> tuple[str, ...]:
        return self._tree.overloads_of(expr)

    @contextmanager
    def bind(self, name: str, variable: Variable) -> Iterator[None]:
        """While the part is looked at in which the variable has its value."""
        stack = self._variables.setdefault(name, [])
        stack.append(variable)
        yield
        stack.pop()

    def _variable(self, expr: Expr) -> Variable | None:
        stack = self._variables.get(expr.name) if isinstance(expr, Ident) else None
        return stack[-1] if stack else None

    def local(self, expr: Expr) -> Variable:
        """A variable with the value of an expression."""
        return Variable(self.path(expr), self.size(expr), self.entries(expr))

    def each_key(self, over: Expr) -> Variable:
        """The first of two variables that run over a list or a map."""
        entries = self.entries(over)
        step = "@indices" if self._container(over) == "list" else "@keys"
        return Variable((*self.path(over), step), entries and entries.key)

    def each_value(self, over: Expr) -> Variable:
        """The second of two variables."""
        entries = self.entries(over)
        step = "@items" if self._container(over) == "list" else "@values"
        return Variable((*self.path(over), step), entries and entries.value)

    def each(self, over: Expr) -> Variable:
        """The only variable that runs over a list's items or a map's keys."""
        return self.each_value(over) if self._container(over) == "list" else self.each_key(over)

    def _container(self, over: Expr) -> str:
        entries = self.entries(over)
        return entries.kind if entries else self.type(over).kind

    def path(self, expr: Expr) -> Path:
        """Where the value lies in the schema, () if nowhere."""
        variable = self._variable(expr)
        return variable.path if variable else self._paths.get(expr.id, ())

    def set_path(self, expr: Expr, path: Path) -> None:
        self._paths[expr.id] = path

    def ident_path(self, expr: Ident) -> Path:
        variable = self._variable(expr)
        return variable.path if variable else (expr.name,)

    def _declared(self, expr: Expr) -> SizedType | None:
        return self._root.at(self.path(expr)) if self._root else None

    def type(self, expr: Expr) -> Type:
        """What the checker found; where it knew nothing (lists in lists have no protobuf form), what the schema has."""
        found = self._tree.type_of(expr)
        if found != DYN and DYN not in found.params:
            return found
        if isinstance(expr, Call) and expr.function in _ARITHMETIC:
            return self.type(expr.args[0])
        path = self.path(expr)
        if not path or path[0] not in _ROOTS:
            return found
        declared = self._declared(expr)
        return declared.type if declared else found

    def size(self, expr: Expr) -> Range | None:
        known = self._sizes.get(expr.id) or _literal_size(expr)
        if known:
            return known
        declared = self._declared(expr)
        if declared:
            self._sizes[expr.id] = declared.size
            return declared.size
        if _is_scalar(self.type(expr)):
            return ONE
        variable = self._variable(expr)
        return variable.size if variable else None

    def set_size(self, expr: Expr, size: Range | None) -> None:
        if size is not None:
            self._sizes[expr.id] = size

    def size_or_unknown(self, expr: Expr) -> Range:
        """The size, even if nothing is known."""
        size = self.size(expr)
        return UNKNOWN if size is None else size

    def entries(self, expr: Expr) -> EntrySizes | None:
        known = self._entries.get(expr.id)
        if known:
            return known
        variable = self._variable(expr)
        return variable.entries if variable else None

    def set_entries(self, expr: Expr, entries: EntrySizes | None) -> None:
        if entries is not None:
            self._entries[expr.id] = entries

    def copy(self, to: Expr, of: Expr) -> None:
        """Sizes, where an expression has the value of another."""
        self.set_size(to, self.size(of))
        self.set_entries(to, self.entries(of))

    def operand(self, expr: Expr) -> Operand:
        kind = self.type(expr)
        element = kind.params[0] if kind.params else None
        path = self.path(expr)
        declared = self._root.at((*path, "@items")) if self._root and path and element else None
        return Operand(expr, kind, self.size(expr), element, declared.size if declared else None)


def _is_scalar(kind: Type) -> bool:
    """Of a size that does not depend on the value."""
    if kind.kind == "opaque" and kind.name == "optional_type":
        return _is_scalar(kind.params[0])
    return kind.kind in _SCALARS


def _literal_size(expr: Expr) -> Range | None:
    match expr:
        case Constant(value=str() | bytes() as value):
            return fixed_range(len(value))
        case Constant():
            return ONE
        case ListExpr():
            return fixed_range(len(expr.elements))
        case StructExpr(message=""):
            return fixed_range(len(expr.entries))
    return None


_LIST_CREATE_COST = fixed_range(10)
_MAP_CREATE_COST = fixed_range(30)
_MESSAGE_CREATE_COST = fixed_range(40)
_SELECTABLE_KINDS = {"map", "message", "type_param"}
_OPT_MAP_TARGET = "@target"
"""The variable to which the CEL library binds the receiver of `optMap` and `optFlatMap`."""


def estimate(tree: Tree, root: SizedType | None = None) -> Range:
    """The least and the most that an evaluation costs.

    tree: of a checked expression; functions of one that is not checked count for nothing.
    root: what the variables `self` and `oldSelf` are; without it nothing bounds strings, lists and maps.
    """
    return _CostEstimator(CostContext(tree, root)).cost(tree.root)


class _CostEstimator:
    def __init__(self, known: CostContext) -> None:
        self._known = known
        self._target_costs: list[Range] = []

    def cost(self, expr: Expr) -> Range:
        match expr:
            case Constant():
                return ZERO
            case Ident():
                self._known.set_path(expr, self._known.ident_path(expr))
                return self._target_costs[-1] if expr.name == _OPT_MAP_TARGET else ONE
            case Select():
                return self._select(expr)
            case Call():
                return self._call(expr)
            case ListExpr():
                return self._list(expr)
            case StructExpr():
                return self._struct(expr)
            case Comprehension() if expr.accu_var == _OPT_MAP_TARGET:
                return self._opt_map(expr)
            case Comprehension():
                return self._bind(expr) if _is_bind(expr) else self._comprehension(expr)

    def _select(self, expr: Select) -> Range:
        cost = self.cost(expr.operand)
        if expr.test_only:
            return cost
        # The type first: a path of its own would be the operand's.
        fields = self._known.type(expr.operand).kind in _SELECTABLE_KINDS
        self._known.set_path(expr, (*self._known.path(expr.operand), expr.field))
        return cost.plus(ONE) if fields else cost

    def _call(self, expr: Call) -> Range:
        known = self._known
        if expr.function == "dyn":
            cost = self.cost(expr.args[0]).plus(ONE)
            known.copy(expr, expr.args[0])
            return cost
        costs, args = [], []
        for arg in expr.args:
            costs.append(self.cost(arg))
            args.append(known.operand(arg))
        overloads = known.overloads_of(expr)
        if not overloads:
            return ZERO
        total, target = ZERO, None
        if expr.target is not None:
            total = self.cost(expr.target)
            target = known.operand(expr.target)
        call, size = EMPTY_RANGE, None
        for overload in _matching_overloads(overloads, args):
            one, made = self._function(expr, overload, target, args, costs)
            call = call.union(one)
            size = made if size is None else size.union(made or size)
            size = self._indexed(expr, overload, size)
            size = known.size(expr) if size is None else size
        known.set_size(expr, size)
        return total.plus(call)

    def _indexed(self, expr: Call, overload: str, size: Range | None) -> Range | None:
        """An element of a list or a map has a path of its own."""
        step = {"index_list": "@items", "index_map": "@values"}.get(overload)
        if step is None:
            return size
        known, of = self._known, expr.args[0]
        entries = known.entries(of)
        known.set_path(expr, (*known.path(of), step))
        return entries.value if entries else None

    def _function(
        self, expr: Call, overload: str, target: Operand | None, args: list[Operand], costs: list[Range]
    ) -> tuple[Range, Range | None]:
        """Cost of a call with its arguments, and the size of what it makes, if that is known."""
        match overload:
            case "logical_or" | "logical_and":
                return Range(costs[0].min, costs[0].plus(costs[1]).max), None
            case "conditional":
                return self._conditional(expr, args, costs)
            case "add_string" | "add_bytes" | "add_list":
                left, right = (self._known.entries(arg.expr) for arg in args)
                self._known.set_entries(expr, left and left.union(right))
        found = call_cost(expr.function, overload, target, args)
        return reduce(Range.plus, costs, found.cost), found.size

    def _conditional(self, expr: Call, args: list[Operand], costs: list[Range]) -> tuple[Range, Range | None]:
        yes, no = args[1], args[2]
        entries = self._known.entries(yes.expr)
        self._known.set_entries(expr, entries and entries.union(self._known.entries(no.expr)))
        return costs[0].plus(costs[1].union(costs[2])), yes.size_or_unknown.union(no.size_or_unknown)

    def _list(self, expr: ListExpr) -> Range:
        cost, size = _LIST_CREATE_COST, EMPTY_RANGE if expr.elements else ZERO
        for element in expr.elements:
            cost = cost.plus(self.cost(element))
            size = size.union(self._known.size_or_unknown(element))
        self._known.set_entries(expr, EntrySizes("list", ONE, size))
        return cost

    def _struct(self, expr: StructExpr) -> Range:
        cost = _MESSAGE_CREATE_COST if expr.message else _MAP_CREATE_COST
        keys = values = EMPTY_RANGE if expr.entries else ZERO
        for entry in expr.entries:
            if not isinstance(entry.key, str):
                cost = cost.plus(self.cost(entry.key))
                keys = keys.union(self._known.size_or_unknown(entry.key))
            cost = cost.plus(self.cost(entry.value))
            values = values.union(self._known.size_or_unknown(entry.value))
        if not expr.message:
            self._known.set_entries(expr, EntrySizes("map", keys, values))
        return cost

    def _opt_map(self, expr: Comprehension) -> Range:
        """Estimate `optMap` or `optFlatMap` as Kubernetes expands it.

        The library evaluates the receiver once and binds it to a variable, whereas Kubernetes repeats the receiver.
        The binding is therefore free, and each use of the variable costs as much as the receiver.
        """
        known = self._known
        self._target_costs.append(self.cost(expr.accu_init))
        with known.bind(expr.accu_var, known.local(expr.accu_init)):
            cost = self.cost(expr.result)
        self._target_costs.pop()
        known.copy(expr, expr.result)
        return cost

    def _bind(self, expr: Comprehension) -> Range:
        known = self._known
        cost = self.cost(expr.iter_range).plus(self.cost(expr.accu_init))
        with known.bind(expr.accu_var, known.local(expr.accu_init)):
            cost = cost.plus(self.cost(expr.result))
        known.copy(expr, expr.result)
        return cost

    def _comprehension(self, expr: Comprehension) -> Range:
        known = self._known
        cost = self.cost(expr.iter_range).plus(self.cost(expr.accu_init))
        with known.bind(expr.accu_var, known.local(expr.accu_init)):
            loop = self._loop(expr)
            cost = cost.plus(self.cost(expr.result))
        rounds = known.size_or_unknown(expr.iter_range)
        if isinstance(expr.accu_init, Constant):
            known.set_size(expr, known.size(expr.accu_init))
        elif isinstance(expr.accu_init, (ListExpr, StructExpr)):
            known.set_size(expr, rounds)
            known.set_entries(expr, known.entries(expr.loop_step))
        return cost.plus(rounds.times(loop))

    def _loop(self, expr: Comprehension) -> Range:
        """Cost of one round."""
        known, over = self._known, expr.iter_range
        if not expr.iter_var2:
            with known.bind(expr.iter_var, known.each(over)):
                return self.cost(expr.loop_condition).plus(self.cost(expr.loop_step))
        with known.bind(expr.iter_var, known.each_key(over)), known.bind(expr.iter_var2, known.each_value(over)):
            return self.cost(expr.loop_condition).plus(self.cost(expr.loop_step))


def _is_bind(expr: Comprehension) -> bool:
    """Whether this is `cel.bind`: a loop over nothing, only for its accumulator."""
    over, goes_on = expr.iter_range, expr.loop_condition
    return isinstance(over, ListExpr) and not over.elements and isinstance(goes_on, Constant) and goes_on.value is False


_SEQUENCE_KINDS = ("string", "bytes", "list")


def _matching_overloads(overloads: tuple[str, ...], args: list[Operand]) -> tuple[str, ...]:
    """Of several overloads, those for the types that schemas tell of where the checker knew none.

    Only the ones that differ in cost matter: those of texts, bytes, lists and maps.
    """
    kinds = {arg.type.kind for arg in args} - {"dyn"}
    if len(overloads) == 1 or not kinds:
        return overloads
    if kinds.isdisjoint((*_SEQUENCE_KINDS, "map", "message")):
        fitting = [one for one in overloads if not one.rstrip("_").endswith(_SEQUENCE_KINDS)]
    else:
        wanted = tuple("map" if kind == "message" else kind for kind in kinds)
        fitting = [one for one in overloads if one.rstrip("_").endswith(wanted)]
    return tuple(fitting) or overloads
