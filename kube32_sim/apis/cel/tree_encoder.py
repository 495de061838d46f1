"""Serialize CEL syntax trees for the library's `Env.deserialize()`. This is the inverse of `tree.decode`."""

from __future__ import annotations

from kube32_sim.apimachinery.serializer.protobuf.wire import put_bytes, put_double, put_number, put_varint
from kube32_sim.apis.cel.tree import (
    CHECKED_TYPE_URL,
    PARSED_TYPE_URL,
    Call,
    Comprehension,
    Constant,
    Entry,
    Expr,
    Ident,
    ListExpr,
    Reference,
    Select,
    StructExpr,
    Tree,
    Type,
)

_PRIMITIVES = {"bool": 1, "int": 2, "uint": 3, "double": 4, "string": 5, "bytes": 6}
_WELL_KNOWN = {"any": 1, "timestamp": 2, "duration": 3}
_EMPTY_TYPE_FIELDS = {"dyn": 1, "function": 8, "type": 11, "error": 12}
_NAMED_TYPE_FIELDS = {"message": 9, "type_param": 10}
_SIMPLE_CONSTANTS = {"null": 1, "bool": 2, "int": 3, "uint": 4}
_OTHER_CONSTANTS = {"string": 6, "bytes": 7, "duration": 8, "timestamp": 9}


def encode(tree: Tree) -> bytes:
    """Serialize a tree. The library trusts its types and references without checking them again."""
    root = _encode_expr(tree.root)
    if not tree.checked:
        return put_bytes(1, PARSED_TYPE_URL) + put_bytes(2, put_bytes(2, root) + put_bytes(3, tree.source_info))
    references = b"".join(
        put_bytes(2, put_number(1, id_) + put_bytes(2, _encode_reference(reference)))
        for id_, reference in tree.references.items()
    )
    types = b"".join(
        put_bytes(3, put_number(1, id_) + put_bytes(2, _encode_type(type_))) for id_, type_ in tree.types.items()
    )
    return put_bytes(1, CHECKED_TYPE_URL) + put_bytes(
        2, references + types + put_bytes(4, root) + put_bytes(5, tree.source_info)
    )


def _encode_reference(reference: Reference) -> bytes:
    name = put_bytes(1, reference.name) if reference.name else b""
    constant = put_bytes(4, reference.constant) if reference.constant else b""
    return name + b"".join(put_bytes(3, overload) for overload in reference.overloads) + constant


def _encode_type(type_: Type) -> bytes:
    kind = type_.kind
    if kind in _PRIMITIVES:
        return put_number(3, _PRIMITIVES[kind])
    if kind in _WELL_KNOWN:
        return put_number(5, _WELL_KNOWN[kind])
    if kind in _NAMED_TYPE_FIELDS:
        return put_bytes(_NAMED_TYPE_FIELDS[kind], type_.name)
    match kind:
        case "null":
            return put_number(2, 0)
        case "list":
            return put_bytes(6, put_bytes(1, _encode_type(type_.params[0])))
        case "map":
            return put_bytes(
                7, put_bytes(1, _encode_type(type_.params[0])) + put_bytes(2, _encode_type(type_.params[1]))
            )
        case "opaque":
            return put_bytes(
                14, put_bytes(1, type_.name) + b"".join(put_bytes(2, _encode_type(item)) for item in type_.params)
            )
    return put_bytes(_EMPTY_TYPE_FIELDS[kind], b"")


def _encode_expr(expr: Expr) -> bytes:
    match expr:
        case Constant():
            body = put_bytes(3, _encode_constant(expr))
        case Ident():
            body = put_bytes(4, put_bytes(1, expr.name))
        case Select():
            test = put_number(3, 1) if expr.test_only else b""
            body = put_bytes(5, put_bytes(1, _encode_expr(expr.operand)) + put_bytes(2, expr.field) + test)
        case Call():
            target = put_bytes(1, _encode_expr(expr.target)) if expr.target is not None else b""
            body = put_bytes(
                6,
                target + put_bytes(2, expr.function) + b"".join(put_bytes(3, _encode_expr(item)) for item in expr.args),
            )
        case ListExpr():
            optional = put_bytes(2, b"".join(map(put_varint, expr.optional))) if expr.optional else b""
            body = put_bytes(7, b"".join(put_bytes(1, _encode_expr(item)) for item in expr.elements) + optional)
        case StructExpr():
            message = put_bytes(1, expr.message) if expr.message else b""
            body = put_bytes(8, message + b"".join(put_bytes(2, _encode_entry(item)) for item in expr.entries))
        case Comprehension():
            body = put_bytes(9, _encode_comprehension(expr))
    return put_number(2, expr.id) + body


def _encode_constant(constant: Constant) -> bytes:
    value, kind = constant.value, constant.kind
    if kind in _SIMPLE_CONSTANTS:
        return put_number(_SIMPLE_CONSTANTS[kind], int(value or 0))
    if isinstance(value, float):
        return put_double(5, value)
    if isinstance(value, (str, bytes)):
        return put_bytes(_OTHER_CONSTANTS[kind], value)
    raise ValueError(f"{value!r} is not a valid constant of kind {kind}")


def _encode_entry(entry: Entry) -> bytes:
    key = put_bytes(2, entry.key) if isinstance(entry.key, str) else put_bytes(3, _encode_expr(entry.key))
    optional = put_number(5, 1) if entry.optional else b""
    return put_number(1, entry.id) + key + put_bytes(4, _encode_expr(entry.value)) + optional


def _encode_comprehension(expr: Comprehension) -> bytes:
    second = put_bytes(8, expr.iter_var2) if expr.iter_var2 else b""
    return b"".join(
        (
            put_bytes(1, expr.iter_var),
            put_bytes(2, _encode_expr(expr.iter_range)),
            put_bytes(3, expr.accu_var),
            put_bytes(4, _encode_expr(expr.accu_init)),
            put_bytes(5, _encode_expr(expr.loop_condition)),
            put_bytes(6, _encode_expr(expr.loop_step)),
            put_bytes(7, _encode_expr(expr.result)),
            second,
        )
    )
