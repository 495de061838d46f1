"""Compile a type-checked CEL syntax tree into Python closures that track upstream's runtime cost.

The CEL library's own evaluator cannot measure cost or be interrupted, and it stops after 10,000 iterations. Here, a CEL
error is a `ValueError` with cel-go's message.
"""

from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any

from kube32_sim.apimachinery.util.offload import report_work
from kube32_sim.apis.cel.budget import (
    CURRENT_BUDGET,
    EXPRESSION_COST_LIMIT,
    EvaluationBudget,
    LimitExceededError,
    charge_work,
)
from kube32_sim.apis.cel.descriptors import KUBERNETES_TYPES
from kube32_sim.apis.cel.functions import RUNTIME_OVERLOADS
from kube32_sim.apis.cel.messages import LIMIT_EXCEEDED, CostLimitError, EvaluationError
from kube32_sim.apis.cel.runtime_cost import CALL_COSTS, LIST_COST, MAP_COST, RESOLVED_CALL_COSTS
from kube32_sim.apis.cel.tree import (
    Call,
    Comprehension,
    Constant,
    Expr,
    Ident,
    ListExpr,
    Select,
    StructExpr,
    SyntaxTree,
    walk,
)
from kube32_sim.apis.cel.values import (
    NO_OVERLOAD_MSG,
    NONE,
    NUMBERS,
    TYPE_NAMES,
    Duration,
    MapOfMaps,
    OpaqueValue,
    OptionalValue,
    TypeValue,
    UInt,
    get_type_name,
)

_ACCUMULATOR = "@result"  # the variable in which macros such as `all` and `map` build their result
_TYPES = {name: TypeValue(name) for name in (*TYPE_NAMES.values(), *KUBERNETES_TYPES)}
_ZEROS = {"uint": UInt(0), "double": 0.0, "duration": Duration(0)}
_KEY_TYPES = (str, bool, *NUMBERS)
_COST_CHECK_INTERVAL = 1000  # cost units


class _Frame:
    """The variables and the accumulated cost of one evaluation."""

    __slots__ = ("cost", "reported", "variables")

    def __init__(self, variables: Mapping[str, Any]) -> None:
        self.variables = variables
        self.cost = self.reported = 0

    def check_cost(self) -> None:
        """Raise `LimitExceededError` if the cost exceeds the per-expression limit.

        Otherwise, pass the cost incurred since the last check to `report_work`.
        """
        if self.cost > EXPRESSION_COST_LIMIT:
            raise LimitExceededError
        report_work(self.cost - self.reported)
        self.reported = self.cost


Evaluator = Callable[[_Frame], Any]
"""A compiled node of the syntax tree, which returns its value or raises `ValueError`."""


def evaluate(root: Evaluator, variables: Mapping[str, Any], budget: EvaluationBudget) -> Any:
    """Run a compiled expression and deduct its cost from `budget`. Raise `EvaluationError` if it fails."""
    frame = _Frame(variables)
    token = CURRENT_BUDGET.set(budget)
    try:
        result = _try_evaluate(root, frame)
        frame.check_cost()
    except LimitExceededError, RecursionError:
        raise CostLimitError(LIMIT_EXCEEDED) from None
    finally:
        CURRENT_BUDGET.reset(token)
        budget.cost -= frame.cost
    if isinstance(result, ValueError):
        raise EvaluationError(str(result))
    return result


class ClosureCompiler:
    """Compiler for the nodes of one syntax tree.

    Args:
        typed: Charge every call as if it had one overload, because upstream knows types that are `dyn` in this tree.
    """

    def __init__(self, tree: SyntaxTree, *, typed: bool) -> None:
        self._tree = tree
        self._typed = typed

    def compile(self, expr: Expr) -> Evaluator:
        match expr:
            case Constant():
                value = UInt(expr.value or 0) if expr.kind == "uint" else expr.value
                return lambda frame: value
            case Ident():
                return _compile_identifier(expr.name.removeprefix("."))
            case Select():
                return self._compile_select(expr)
            case ListExpr():
                return self._compile_list(expr)
            case StructExpr():
                return self._compile_map(expr)
            case Comprehension():
                return self._compile_comprehension(expr)
            case Call():
                return self._compile_call(expr)

    def _compile_select(self, expr: Select) -> Evaluator:
        operand = self.compile(expr.operand)
        field = expr.field
        if expr.test_only:
            return lambda frame: _look_up_member(operand(frame), field, optional=True).present

        def select(frame: _Frame) -> Any:
            value = operand(frame)
            result = (
                value[field]
                if type(value) is dict and field in value
                else _look_up_member(value, field, optional=False)
            )
            frame.cost += result is not NONE
            return result

        return select

    def _compile_list(self, expr: ListExpr) -> Evaluator:
        elements = list(map(self.compile, expr.elements))
        optional = frozenset(expr.optional)

        def build(frame: _Frame) -> list[Any]:
            frame.cost += LIST_COST
            values = []
            for index, element in enumerate(elements):
                values += _convert_optional_to_list(element(frame)) if index in optional else [element(frame)]
            return values

        return _fold_constant(expr, build)

    def _compile_map(self, expr: StructExpr) -> Evaluator:
        entries = [
            (self.compile(entry.key), self.compile(entry.value), entry.optional)
            for entry in expr.entries
            if not isinstance(entry.key, str)
        ]
        message = expr.message

        def build(frame: _Frame) -> dict[Any, Any]:
            if message:
                raise ValueError(f"literals of type {message} are not supported")
            frame.cost += MAP_COST
            values: dict[Any, Any] = {}
            for key_node, value_node, optional in entries:
                key = key_node(frame)
                value = value_node(frame)
                if type(key) not in _KEY_TYPES:
                    raise ValueError(NO_OVERLOAD_MSG)
                for item in _convert_optional_to_list(value) if optional else (value,):
                    values[key] = item
            return values

        return _fold_constant(expr, build)

    def _compile_comprehension(self, expr: Comprehension) -> Evaluator:
        parts = expr.iter_range, expr.accu_init, expr.loop_condition, expr.loop_step, expr.result
        source, initial, condition, step, result = map(self.compile, parts)
        first = expr.iter_var
        second = expr.iter_var2
        accumulator = expr.accu_var
        # Charge work for each iteration, because a step that has only literals and `&&` has no cost to limit the loop.
        step_work = 1 + sum(1 for _ in walk(expr.loop_step)) // 8

        def fold(frame: _Frame) -> Any:
            values = source(frame)
            outer = frame.variables
            if not isinstance(values, list | dict):
                raise ValueError(f"got '{get_type_name(values)}', expected iterable type")
            is_list = isinstance(values, list)
            start = initial(frame)
            if isinstance(start, list | dict) and not start:
                start = start.copy()  # The step extends it in place.
            scope = frame.variables = {**outer, accumulator: start}
            try:
                for index, item in enumerate(values):
                    if second:
                        scope[first], scope[second] = (index, item) if is_list else (item, values[item])
                    else:
                        scope[first] = item
                    if condition(frame) is False:
                        break
                    charge_work(visits=step_work)
                    # An error does not end the loop, because a later element can still decide `all` or `exists`.
                    scope[accumulator] = _try_evaluate(step, frame)
                    if frame.cost - frame.reported > _COST_CHECK_INTERVAL:
                        frame.check_cost()
                return result(frame)
            finally:
                frame.variables = outer

        return fold

    def _compile_call(self, expr: Call) -> Evaluator:
        name = expr.function
        operands = expr.args if expr.target is None else [expr.target, *expr.args]
        args = list(map(self.compile, operands))
        resolved = self._typed or len(self._tree.get_overloads(expr)) <= 1
        cost = (RESOLVED_CALL_COSTS if resolved else CALL_COSTS).get(name)
        match name, operands:
            case "_&&_" | "_||_", _:
                return _compile_logical(args, decisive=name == "_||_")
            case "_?_:_", _:
                return _compile_conditional(
                    *args, discounted=[isinstance(item, Ident | Select) for item in operands[1:]]
                )
            case "@not_strictly_false", _:
                return _compile_loop_condition(*args)
            case "or" | "orValue", _:
                return _compile_optional_or(*args, unwrap=name == "orValue")
            case "_[_]" | "_[?_]" | "_?._", [_, key]:
                return _compile_index(*args, optional="?" in name, cost=0 if isinstance(key, Ident | Select) else 1)
            case "_+_", [Ident(name=variable), ListExpr()] if variable == _ACCUMULATOR:
                return _compile_function("@extend", args, None)
            case "@in", [_, ListExpr() as values] if _is_constant(values):
                return _compile_function(name, args, lambda *_: 0)  # Upstream turns this into a set lookup.
            case "duration" | "timestamp" | "dyn" | "int" | "uint" | "double" | "string" | "bytes", [Constant()]:
                return _compile_function(name, args, lambda *_: 0)  # Upstream converts literals in advance.
            case "sum", _:  # The sum of an empty list has the list's element type.
                zero = _ZEROS.get(self._tree.get_type(expr).kind, 0)
                return _compile_function("@sum", [*args, lambda frame: zero], cost)
        return _compile_function(name, args, cost)


def _is_constant(expr: Expr | str) -> bool:
    """Return whether an expression is a scalar literal, or a list or map of literals that cannot fail."""
    if isinstance(expr, ListExpr):
        return not expr.optional and all(map(_is_constant, expr.elements))
    if isinstance(expr, StructExpr) and not expr.message:
        return all(
            isinstance(entry.key, Constant) and type(entry.key.value) in _KEY_TYPES and _is_constant(entry.value)
            for entry in expr.entries
        )
    return isinstance(expr, Constant)


def _fold_constant(expr: Expr, node: Evaluator) -> Evaluator:
    """If `expr` is constant, return a cost-free evaluator for its precomputed value. Otherwise return `node`."""
    if not _is_constant(expr):
        return node
    value = node(_Frame({}))
    return lambda frame: value


def _try_evaluate(node: Evaluator, frame: _Frame) -> Any:
    try:
        return node(frame)
    except ValueError as error:
        return ValueError(str(error))  # A copy does not accumulate tracebacks when it is raised repeatedly.


def _compile_identifier(name: str) -> Evaluator:
    def read(frame: _Frame) -> Any:
        if name not in frame.variables:
            if name in _TYPES:
                return _TYPES[name]
            raise ValueError(f"no such attribute(s): {name}")
        frame.cost += 1
        value = frame.variables[name]
        if type(value) is ValueError:
            raise value
        return value

    return read


def _compile_logical(operands: list[Evaluator], *, decisive: bool) -> Evaluator:
    """Compile `&&` or `||`. If either operand has the `decisive` value, an error in the other is ignored."""

    def combine(frame: _Frame) -> Any:
        error = None
        for operand in operands:
            value = _try_evaluate(operand, frame)
            if value is decisive:
                return decisive
            if type(value) is not bool and error is None:
                error = value if type(value) is ValueError else ValueError(NO_OVERLOAD_MSG)
        if error is not None:
            raise error
        return not decisive

    return combine


def _compile_conditional(condition: Evaluator, *branches: Evaluator, discounted: list[bool]) -> Evaluator:
    """Compile `a ? b : c`. As in upstream, a `discounted` branch, which is a variable or field, costs one unit less."""

    def choose(frame: _Frame) -> Any:
        value = condition(frame)
        if type(value) is not bool:
            raise ValueError(NO_OVERLOAD_MSG)
        frame.cost -= discounted[not value]
        return branches[not value](frame)

    return choose


def _compile_loop_condition(operand: Evaluator) -> Evaluator:
    def should_continue(frame: _Frame) -> bool:
        frame.cost += 1
        return _try_evaluate(operand, frame) is not False

    return should_continue


def _compile_optional_or(first: Evaluator, second: Evaluator, *, unwrap: bool) -> Evaluator:
    def choose(frame: _Frame) -> Any:
        optional = first(frame)
        if type(optional) is not OptionalValue:
            return optional
        if not optional.present:
            return second(frame)
        return optional.value if unwrap else optional

    return choose


def _convert_optional_to_list(optional: Any) -> list[Any]:
    """Return the value of an optional as a list of at most one element."""
    if type(optional) is not OptionalValue:
        raise ValueError(NO_OVERLOAD_MSG)
    return [optional.value] if optional.present else []


def _compile_index(container: Evaluator, key: Evaluator, *, optional: bool, cost: int) -> Evaluator:
    def index(frame: _Frame) -> Any:
        result = _look_up_member(container(frame), key(frame), optional=optional)
        frame.cost += 0 if result is NONE else cost
        return result

    return index


def _look_up_member(container: Any, key: Any, *, optional: bool) -> Any:
    """Return a field or element. The result is an optional if `optional` is set or the container is an optional."""
    if type(container) is OptionalValue:
        return _look_up_member(container.value, key, optional=True) if container.present else NONE
    if type(key) not in _KEY_TYPES:
        raise ValueError(f"invalid qualifier type: {get_type_name(key)}")
    if isinstance(container, list):
        if type(key) not in NUMBERS:
            raise ValueError(f"unsupported index type '{get_type_name(key)}' in list")
        if key % 1:
            raise ValueError(f"unsupported index value {key} in list")
        key = int(key)
        present = 0 <= key < len(container)
        problem = "index out of bounds"
    else:
        present = isinstance(container, dict) and (key in container or type(container) is MapOfMaps)
        problem = "no such key"
    if optional:
        return OptionalValue(True, container[key]) if present else NONE
    if not present:
        charge_work(characters=len(str(key)))
        raise ValueError(f"{problem}: {key}")
    return container[key]


def _compile_function(name: str, args: list[Evaluator], cost: Callable[..., int] | None) -> Evaluator:
    def call(frame: _Frame) -> Any:
        values = []
        signature = []
        characters = 0
        for arg in args:
            value = arg(frame)
            kind = type(value)
            values.append(value)
            signature.append(value.type if kind is OpaqueValue else TYPE_NAMES[kind])
            if kind is str or kind is OpaqueValue:
                characters += len(value if kind is str else value.text)
        implementation = _find_implementation(name, *signature)
        if implementation is None:
            raise ValueError(f"{NO_OVERLOAD_MSG}: {name}" if name[0].isalpha() else NO_OVERLOAD_MSG)
        frame.cost += 1 if cost is None else cost(*values)
        if frame.cost - frame.reported + characters > _COST_CHECK_INTERVAL:
            frame.check_cost()
            report_work(characters)  # Parsing or matching a string can take much longer than its cost suggests.
        return implementation(*values)

    return call


@lru_cache(maxsize=4096)
def _find_implementation(name: str, *signature: str) -> Callable[..., Any] | None:
    """Return the implementation of a function for the runtime types of its arguments, ignoring element types."""
    for overload in RUNTIME_OVERLOADS:
        if overload.name == name and len(overload.arg_types) == len(signature):
            pairs = zip(overload.arg_types, signature, strict=True)
            if all(declared[0] == "~" or declared.partition("<")[0] == actual for declared, actual in pairs):
                return overload.implementation
    return None
