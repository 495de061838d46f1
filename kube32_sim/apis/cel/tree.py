"""Decode and traverse CEL syntax trees.

cel-expr-python exposes a tree only as a serialized `cel.expr.CheckedExpr` or `cel.expr.ParsedExpr` in a
`google.protobuf.Any`. The field numbers come from `cel/expr/syntax.proto` and `checked.proto`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, fields
from functools import lru_cache

from kube32_sim.apimachinery.serializer.protobuf.wire import WireMessage, decode_double, read, read_varints, to_signed

CHECKED_TYPE_URL = "type.googleapis.com/cel.expr.CheckedExpr"
PARSED_TYPE_URL = "type.googleapis.com/cel.expr.ParsedExpr"

_CONSTANT_KINDS = ("", "null", "bool", "int", "uint", "double", "string", "bytes", "duration", "timestamp")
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
    envelope = read(serialized)
    url = envelope.get_string(1)
    body = read(envelope.get_bytes(2))
    if url == CHECKED_TYPE_URL:
        types = {item.get_varint(1): _decode_type(item.get_bytes(2)) for item in body.parse_messages(3)}
        references = {item.get_varint(1): _decode_reference(read(item.get_bytes(2))) for item in body.parse_messages(2)}
        return SyntaxTree(_decode_expr(read(body.get_bytes(4))), types, references, body.get_bytes(5))
    if url == PARSED_TYPE_URL:
        return SyntaxTree(_decode_expr(read(body.get_bytes(2))), source_info=body.get_bytes(3))
    raise ValueError(f"not a CEL syntax tree: {url!r}")


def _decode_reference(message: WireMessage) -> Reference:
    return Reference(message.get_string(1), tuple(message.get_repeated_strings(3)))


@lru_cache(maxsize=256)
def _decode_type(serialized: bytes) -> CheckedType:
    message = read(serialized)
    for number in message.list_field_numbers():
        reader = _TYPE_DECODERS.get(number)
        if reader is not None:
            return reader(message, number)
    return DYN


def _build_simple_type_decoder(kind: str) -> Callable[[WireMessage, int], CheckedType]:
    return lambda message, number: CheckedType(kind)


def _build_enum_type_decoder(names: tuple[str, ...]) -> Callable[[WireMessage, int], CheckedType]:
    def decoder(message: WireMessage, number: int) -> CheckedType:
        value = message.get_varint(number)
        return CheckedType(names[value] if value < len(names) else "dyn")

    return decoder


def _build_named_type_decoder(kind: str) -> Callable[[WireMessage, int], CheckedType]:
    return lambda message, number: CheckedType(kind, name=message.get_string(number))


def _build_generic_type_decoder(kind: str, *numbers: int) -> Callable[[WireMessage, int], CheckedType]:
    def decoder(message: WireMessage, number: int) -> CheckedType:
        inner = read(message.get_bytes(number))
        return CheckedType(kind, tuple(_decode_type(inner.get_bytes(param)) for param in numbers))

    return decoder


def _decode_opaque(message: WireMessage, number: int) -> CheckedType:
    inner = read(message.get_bytes(number))
    return CheckedType("opaque", tuple(map(_decode_type, inner.get_repeated_bytes(2))), inner.get_string(1))


_TYPE_DECODERS: dict[int, Callable[[WireMessage, int], CheckedType]] = {
    1: _build_simple_type_decoder("dyn"),
    2: _build_simple_type_decoder("null"),
    3: _build_enum_type_decoder(_PRIMITIVES),
    4: _build_enum_type_decoder(_PRIMITIVES),  # a wrapper, such as google.protobuf.Int64Value
    5: _build_enum_type_decoder(_WELL_KNOWN),
    6: _build_generic_type_decoder("list", 1),
    7: _build_generic_type_decoder("map", 1, 2),
    8: _build_simple_type_decoder("function"),
    9: _build_named_type_decoder("message"),
    10: _build_named_type_decoder("type_param"),
    11: _build_simple_type_decoder("type"),
    12: _build_simple_type_decoder("error"),
    14: _decode_opaque,
}


def _decode_expr(message: WireMessage) -> Expr:
    for number in message.list_field_numbers():
        reader = _EXPR_DECODERS.get(number)
        if reader is not None:
            return reader(message.get_varint(2), read(message.get_bytes(number)))
    raise ValueError("invalid CEL syntax tree: expression has no kind")


def _decode_constant(id_: int, message: WireMessage) -> Expr:
    for number in message.list_field_numbers():
        if 0 < number < len(_CONSTANT_KINDS):
            kind = _CONSTANT_KINDS[number]
            return Constant(id_, kind, _decode_constant_value(kind, message, number))
    raise ValueError("invalid CEL syntax tree: constant has no kind")


def _decode_constant_value(kind: str, message: WireMessage, number: int) -> bool | int | float | str | bytes | None:
    match kind:
        case "null":
            return None
        case "bool":
            return bool(message.get_varint(number))
        case "int":
            return to_signed(message.get_varint(number))
        case "uint":
            return message.get_varint(number)
        case "double":
            return decode_double(message.get_bytes(number))
        case "string":
            return message.get_string(number)
    return message.get_bytes(number)


def _decode_ident(id_: int, message: WireMessage) -> Expr:
    return Ident(id_, message.get_string(1))


def _decode_select(id_: int, message: WireMessage) -> Expr:
    return Select(id_, _decode_expr(read(message.get_bytes(1))), message.get_string(2), bool(message.get_varint(3)))


def _decode_call(id_: int, message: WireMessage) -> Expr:
    target = _decode_expr(read(message.get_bytes(1))) if message.has_field(1) else None
    return Call(id_, message.get_string(2), [_decode_expr(item) for item in message.parse_messages(3)], target)


def _decode_list(id_: int, message: WireMessage) -> Expr:
    return ListExpr(id_, [_decode_expr(item) for item in message.parse_messages(1)], read_varints(message, 2))


def _decode_struct(id_: int, message: WireMessage) -> Expr:
    return StructExpr(id_, message.get_string(1), [_decode_entry(item) for item in message.parse_messages(2)])


def _decode_entry(message: WireMessage) -> StructEntry:
    key = _decode_expr(read(message.get_bytes(3))) if message.has_field(3) else message.get_string(2)
    return StructEntry(
        message.get_varint(1), key, _decode_expr(read(message.get_bytes(4))), bool(message.get_varint(5))
    )


def _decode_comprehension(id_: int, message: WireMessage) -> Expr:
    parts = {number: _decode_expr(read(message.get_bytes(number))) for number in (2, 4, 5, 6, 7)}
    return Comprehension(
        id_,
        message.get_string(1),
        parts[2],
        message.get_string(3),
        parts[4],
        parts[5],
        parts[6],
        parts[7],
        message.get_string(8),
    )


_EXPR_DECODERS: dict[int, Callable[[int, WireMessage], Expr]] = {
    3: _decode_constant,
    4: _decode_ident,
    5: _decode_select,
    6: _decode_call,
    7: _decode_list,
    8: _decode_struct,
    9: _decode_comprehension,
}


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
