"""Test decoding and encoding the CEL library's serialized syntax trees."""

import pytest
from cel_expr_python import cel
from cel_expr_python.ext import ext_bindings, ext_optional

from kube32_sim.apimachinery.serializer.protobuf.wire import encode_bytes_field, encode_varint_field
from kube32_sim.apis.cel.tree import (
    DYN,
    Call,
    CheckedType,
    Comprehension,
    Constant,
    Ident,
    ListExpr,
    Reference,
    Select,
    StructExpr,
    SyntaxTree,
    decode,
)

_TYPE = cel.Type
_ENVIRONMENT = cel.NewEnv(
    variables={"self": _TYPE.DYN, "names": _TYPE.List(_TYPE.STRING), "sizes": _TYPE.Map(_TYPE.STRING, _TYPE.DOUBLE)},
    extensions=[ext_optional.ExtOptional(), ext_bindings.ExtBindings()],
)


def _tree(expression: str, *, checked: bool = True) -> SyntaxTree:
    return decode(_ENVIRONMENT.compile(expression, disable_check=not checked).serialize())


@pytest.mark.parametrize(
    ("expression", "kind", "value"),
    [
        ("null", "null", None),
        ("true", "bool", True),
        ("false", "bool", False),
        ("0", "int", 0),
        ("-9223372036854775808", "int", -(2**63)),
        ("18446744073709551615u", "uint", 2**64 - 1),
        ("-1.5", "double", -1.5),
        ("'grün'", "string", "grün"),
        (r"b'\xff'", "bytes", b"\xff"),
    ],
)
def test_decode_reads_constants(expression: str, kind: str, value: object) -> None:
    root = _tree(expression).root
    assert isinstance(root, Constant)
    assert (root.kind, root.value) == (kind, value)


def test_decode_reads_selections_and_calls() -> None:
    root = _tree("has(self.a.b) && names.size() > 1").root
    assert isinstance(root, Call)
    assert (root.function, root.target) == ("_&&_", None)
    presence, comparison = root.args
    assert isinstance(presence, Select)
    assert (presence.field, presence.test_only) == ("b", True)
    assert isinstance(presence.operand, Select)
    assert (presence.operand.field, presence.operand.test_only) == ("a", False)
    assert isinstance(comparison, Call)
    method = comparison.args[0]
    assert isinstance(method, Call)
    assert (method.function, method.args) == ("size", [])
    assert isinstance(method.target, Ident)
    assert method.target.name == "names"


def test_decode_reads_literals_with_optional_entries() -> None:
    root = _tree("[1, ?self.?b]").root
    assert isinstance(root, ListExpr)
    assert (len(root.elements), root.optional) == (2, [1])
    root = _tree("{'a': 1, ?'b': self.?b}").root
    assert isinstance(root, StructExpr)
    assert [entry.optional for entry in root.entries] == [False, True]
    root = _tree("google.protobuf.Duration{seconds: 5}").root
    assert isinstance(root, StructExpr)
    assert (root.message, root.entries[0].key) == ("google.protobuf.Duration", "seconds")


def test_macros_decode_as_comprehensions() -> None:
    root = _tree("names.all(name, name != '')").root
    assert isinstance(root, Comprehension)
    assert (root.iter_var, root.iter_var2) == ("name", "")
    assert isinstance(root.iter_range, Ident)
    assert isinstance(root.loop_condition, Call)
    assert root.loop_condition.function == "@not_strictly_false"
    assert isinstance(root.loop_step, Call)
    assert root.loop_step.function == "_&&_"


def test_a_checked_tree_has_types_and_overloads() -> None:
    tree = _tree("names[0] == string(sizes['a'])")
    assert isinstance(tree.root, Call)
    item, text = tree.root.args
    assert isinstance(item, Call)
    assert tree.get_type(item.args[0]) == CheckedType("list", (CheckedType("string"),))
    assert tree.get_type(item) == CheckedType("string")
    assert tree.get_overloads(item) == ("index_list",)
    assert isinstance(text, Call)
    assert isinstance(text.args[0], Call)
    assert tree.get_type(text.args[0].args[0]) == CheckedType("map", (CheckedType("string"), CheckedType("double")))
    assert tree.get_type(tree.root) == CheckedType("bool")
    assert tree.references[item.args[0].id] == Reference("names")


def test_decode_reads_special_types() -> None:
    assert _kind("self") == DYN
    assert _kind("null") == CheckedType("null")
    assert _kind("timestamp('2020-01-01T00:00:00Z')") == CheckedType("timestamp")
    assert _kind("duration('1s')") == CheckedType("duration")
    assert _kind("names[?0]") == CheckedType("opaque", (CheckedType("string"),), "optional_type")
    assert _kind("type(1)").kind == "type"


def _kind(expression: str) -> CheckedType:
    tree = _tree(expression)
    return tree.get_type(tree.root)


def test_an_unchecked_tree_has_no_types() -> None:
    tree = _tree("unknown.f(1)", checked=False)
    assert (tree.types, tree.references) == ({}, {})
    assert tree.get_overloads(tree.root) == ()


def _parsed(root: bytes) -> bytes:
    """Wrap an encoded root expression in a ParsedExpr, and that in an Any."""
    url = encode_bytes_field(1, "type.googleapis.com/cel.expr.ParsedExpr")
    return url + encode_bytes_field(2, encode_bytes_field(2, root))


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "not a CEL syntax tree: ''"),
        (b"\xff", "malformed Any"),
        (b"\x0a\xff", "malformed Any"),
        (b"\x0a\x05a", "malformed Any"),
        (b"\x0b", "malformed Any"),
        (encode_varint_field(1, 1), "not a CEL syntax tree"),
        (encode_bytes_field(1, "type.googleapis.com/other"), "not a CEL syntax tree: 'type.googleapis.com/other'"),
        (_parsed(encode_varint_field(2, 1)), "expression has no kind"),
        (_parsed(encode_bytes_field(3, b"")), "constant has no kind"),
        (_parsed(encode_bytes_field(2, b"") + encode_bytes_field(3, b"")), "constant has no kind"),
        (_parsed(encode_bytes_field(3, encode_bytes_field(5, b"short"))), "constant has no kind"),
        (encode_bytes_field(1, b"\xff"), "not a CEL syntax tree"),
    ],
)
def test_decode_rejects_malformed_data(data: bytes, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        decode(data)
