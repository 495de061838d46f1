"""Decode and traverse CEL syntax trees.

cel-expr-python exposes a tree only as a serialized `cel.expr.CheckedExpr` or `cel.expr.ParsedExpr` in a
`google.protobuf.Any`.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, fields
from functools import lru_cache
from typing import Any

from kube32_sim.apis.cel.tree_messages import parse_message

CHECKED_TYPE_URL = "type.googleapis.com/cel.expr.CheckedExpr"
PARSED_TYPE_URL = "type.googleapis.com/cel.expr.ParsedExpr"

_PRIMITIVES = ("dyn", "bool", "int", "uint", "double", "string", "bytes")
_WELL_KNOWN = ("dyn", "any", "timestamp", "duration")


@dataclass(slots=True)
class Constant:
    """A literal of the CEL type `kind`. Legacy duration and timestamp literals hold raw bytes."""

    id: int
    kind: str
    value: bool | int | float | str | bytes | None


@dataclass(slots=True)
class Ident:
    """An identifier."""

    id: int
    name: str


@dataclass(slots=True)
class Select:
    """A field selection `operand.field`, or `has(operand.field)` if `test_only` is set."""

    id: int
    operand: Expr
    field: str
    test_only: bool = False


@dataclass(slots=True)
class Call:
    """A call of a function or an operator such as `_==_`. `target` is the receiver of a method call."""

    id: int
    function: str
    args: list[Expr]
    target: Expr | None = None


@dataclass(slots=True)
class ListExpr:
    """A list literal. `optional` holds the indexes of the elements written as `?element`."""

    id: int
    elements: list[Expr]
    optional: list[int] = field(default_factory=list)


@dataclass(slots=True)
class StructEntry:
    """An entry of a map literal (`key` is an expression) or a message literal (`key` is a field name)."""

    id: int
    key: Expr | str
    value: Expr
    optional: bool = False


@dataclass(slots=True)
class StructExpr:
    """A message literal, or a map literal if `message` is empty."""

    id: int
    message: str
    entries: list[StructEntry]


@dataclass(slots=True)
class Comprehension:
    """The loop that a macro such as `all`, `map` or `cel.bind` expands to."""

    id: int
    iter_var: str
    iter_range: Expr
    accu_var: str
    accu_init: Expr
    loop_condition: Expr
    loop_step: Expr
    result: Expr
    iter_var2: str = ""


Expr = Constant | Ident | Select | Call | ListExpr | StructExpr | Comprehension


@dataclass(frozen=True, slots=True)
class CheckedType:
    """A type inferred by the checker.

    Attributes:
        kind: A primitive type name, or list, map, message, opaque, type_param, type, function or error.
        params: The type parameters of a list, map or opaque type.
        name: The name of a message, opaque type or type parameter.
    """

    kind: str
    params: tuple[CheckedType, ...] = ()
    name: str = ""


DYN = CheckedType("dyn")


@dataclass(slots=True)
class Reference:
    """The resolved name of an identifier, or the candidate overloads of a call."""

    name: str = ""
    overloads: tuple[str, ...] = ()


@dataclass(slots=True)
class SyntaxTree:
    """A syntax tree. If it is type-checked, `types` and `references` describe its nodes by ID."""

    root: Expr
    types: dict[int, CheckedType] = field(default_factory=dict)
    references: dict[int, Reference] = field(default_factory=dict)
    source_info: bytes = b""

    def get_type(self, expr: Expr) -> CheckedType:
        return self.types.get(expr.id, DYN)

    def get_overloads(self, expr: Expr) -> tuple[str, ...]:
        reference = self.references.get(expr.id)
        return reference.overloads if reference else ()

    def refers_to(self, name: str) -> bool:
        return any(reference.name == name for reference in self.references.values())


def decode(serialized: bytes) -> SyntaxTree:
    """Decode the output of `Expression.serialize()`, or raise `ValueError` if it is malformed."""
    envelope = parse_message("Any", serialized)
    if envelope.type_url == CHECKED_TYPE_URL:
        body = parse_message("CheckedExpr", envelope.value)
        types = {entry.id: _decode_type(entry.value) for entry in body.types}
        references = {entry.id: Reference(entry.value.name, tuple(entry.value.overloads)) for entry in body.references}
        return SyntaxTree(_decode_expr(body.expr), types, references, body.source_info)
    if envelope.type_url == PARSED_TYPE_URL:
        body = parse_message("ParsedExpr", envelope.value)
        return SyntaxTree(_decode_expr(body.expr), source_info=body.source_info)
    raise ValueError(f"not a CEL syntax tree: {envelope.type_url!r}")


def _get_variant(message: Any) -> tuple[str, Any]:
    """Return the name and the value of the alternative that an Expr, Constant or Type holds. The name is "" if none."""
    for descriptor, value in message.ListFields():
        if descriptor.name != "id":
            return descriptor.name, value
    return "", None


@lru_cache(maxsize=256)
def _decode_type(serialized: bytes) -> CheckedType:
    kind, value = _get_variant(parse_message("Type", serialized))
    match kind:
        case "primitive" | "wrapper" | "well_known":
            names = _WELL_KNOWN if kind == "well_known" else _PRIMITIVES
            return CheckedType(names[value] if value < len(names) else "dyn")
        case "list":
            return CheckedType(kind, (_decode_type(value.element),))
        case "map":
            return CheckedType(kind, (_decode_type(value.key), _decode_type(value.value)))
        case "message" | "type_param":
            return CheckedType(kind, name=value)
        case "opaque":
            return CheckedType(kind, tuple(map(_decode_type, value.params)), value.name)
    return CheckedType(kind or "dyn")


def _decode_expr(serialized: bytes) -> Expr:
    expr = parse_message("Expr", serialized)
    kind, node = _get_variant(expr)
    match kind:
        case "constant":
            return _decode_constant(expr.id, node)
        case "ident":
            return Ident(expr.id, node.name)
        case "select":
            return Select(expr.id, _decode_expr(node.operand), node.field, node.test_only)
        case "call":
            target = _decode_expr(node.target) if node.target else None
            return Call(expr.id, node.function, [_decode_expr(item) for item in node.args], target)
        case "list":
            return ListExpr(expr.id, [_decode_expr(item) for item in node.elements], list(node.optional_indices))
        case "struct":
            return StructExpr(expr.id, node.message_name, [_decode_entry(item) for item in node.entries])
        case "comprehension":
            return Comprehension(
                expr.id,
                node.iter_var,
                _decode_expr(node.iter_range),
                node.accu_var,
                _decode_expr(node.accu_init),
                _decode_expr(node.loop_condition),
                _decode_expr(node.loop_step),
                _decode_expr(node.result),
                node.iter_var2,
            )
    raise ValueError("invalid CEL syntax tree: expression has no kind")


def _decode_constant(id_: int, constant: Any) -> Constant:
    kind, value = _get_variant(constant)
    if not kind:
        raise ValueError("invalid CEL syntax tree: constant has no kind")
    return Constant(id_, kind, None if kind == "null" else value)


def _decode_entry(entry: Any) -> StructEntry:
    key = _decode_expr(entry.map_key) if entry.map_key else entry.field_key
    return StructEntry(entry.id, key, _decode_expr(entry.value), entry.optional)


def walk(expr: Expr) -> Iterator[Expr]:
    """Yield an expression and all of its subexpressions."""
    yield expr
    for attribute in fields(expr):
        value = getattr(expr, attribute.name)
        for item in value if isinstance(value, list) else (value,):
            if isinstance(item, StructEntry):
                for part in (item.key, item.value):
                    if isinstance(part, Expr):
                        yield from walk(part)
            elif isinstance(item, Expr):
                yield from walk(item)
