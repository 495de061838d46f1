"""Test decoding and encoding the CEL library's serialized syntax trees."""

from __future__ import annotations

from typing import Any

import pytest
from cel_expr_python import cel
from cel_expr_python.ext import ext_bindings, ext_optional
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.serializer.protobuf.wire import put_bytes, put_number, read, read_varints
from kube32_sim.apis.cel.tree import (
    DYN,
    Call,
    Comprehension,
    Constant,
    Entry,
    Ident,
    ListExpr,
    Reference,
    Select,
    StructExpr,
    Tree,
    Type,
    decode,
)
from kube32_sim.apis.cel.tree_encoder import encode

_TYPE = cel.Type
_ENVIRONMENT = cel.NewEnv(
    variables={"self": _TYPE.DYN, "names": _TYPE.List(_TYPE.STRING), "sizes": _TYPE.Map(_TYPE.STRING, _TYPE.DOUBLE)},
    extensions=[ext_optional.ExtOptional(), ext_bindings.ExtBindings()],
)


def _tree(expression: str, *, checked: bool = True) -> Tree:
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
    assert tree.type_of(item.args[0]) == Type("list", (Type("string"),))
    assert tree.type_of(item) == Type("string")
    assert tree.overloads_of(item) == ("index_list",)
    assert isinstance(text, Call)
    assert isinstance(text.args[0], Call)
    assert tree.type_of(text.args[0].args[0]) == Type("map", (Type("string"), Type("double")))
    assert tree.type_of(tree.root) == Type("bool")
    assert tree.references[item.args[0].id] == Reference("names")


def test_decode_reads_special_types() -> None:
    assert _kind("self") == DYN
    assert _kind("null") == Type("null")
    assert _kind("timestamp('2020-01-01T00:00:00Z')") == Type("timestamp")
    assert _kind("duration('1s')") == Type("duration")
    assert _kind("names[?0]") == Type("opaque", (Type("string"),), "optional_type")
    assert _kind("type(1)").kind == "type"


def _kind(expression: str) -> Type:
    tree = _tree(expression)
    return tree.type_of(tree.root)


def test_an_unchecked_tree_has_no_types() -> None:
    tree = _tree("unknown.f(1)", checked=False)
    assert (tree.checked, tree.types, tree.references) == (False, {}, {})
    assert tree.overloads_of(tree.root) == ()


_EXPRESSIONS = (
    "names.all(x, x.size() > 1) || has(self.a.b) && self['c'] == -5",
    "sizes.map(k, sizes[k] * 1.5e300)[0] == 2.0 || b'a' == b'\\xff'",
    "[1, ?self.?b][0] == 1 && {'a': 1u, ?'b': self.?c} != {} && null == null",
    "cel.bind(d, duration('1s'), d < duration('2s') && type(d) == type(google.protobuf.Duration{seconds: 1}))",
    "self.?a.optMap(x, timestamp(x)).hasValue() ? self.exists_one(x, x) : self.filter(x, true) == [dyn(1)]",
)


@pytest.mark.parametrize("checked", [True, False])
@pytest.mark.parametrize("expression", _EXPRESSIONS)
def test_compiled_tree_round_trips(expression: str, checked: bool) -> None:
    tree = _tree(expression, checked=checked)
    assert decode(encode(tree)) == tree


def test_enum_constants_are_encoded() -> None:
    tree = _tree("google.protobuf.NullValue.NULL_VALUE == 0")
    assert _ENVIRONMENT.deserialize(encode(tree)).eval(data={}).value() is True


@pytest.mark.parametrize("checked", [True, False])
def test_library_evaluates_encoded_tree(checked: bool) -> None:
    tree = _tree("names.exists(x, x.size() > 1 && x != '') ? sizes['a'] + 0.5 : -1.0", checked=checked)
    written = _ENVIRONMENT.deserialize(encode(tree))
    assert written.eval(data={"self": None, "names": ["a", "bc"], "sizes": {"a": 1.0}}).value() == 1.5


@pytest.mark.parametrize(
    ("data", "result"), [([2, 3], True), ([2, 1], True), ([-1, 3], False), ({2: 5}, True), ({5: 2}, False)]
)
def test_comprehension_supports_second_variable(data: Any, result: bool) -> None:
    """The library has no two-variable macros. The first variable is the index or key, and the second the value."""
    tree = _tree("self.all(value, key <= value)", checked=False)
    assert isinstance(tree.root, Comprehension)
    tree.root.iter_var, tree.root.iter_var2 = "key", "value"
    assert _ENVIRONMENT.deserialize(encode(tree)).eval(data={"self": data}).value() is result


_URL = "type.googleapis.com/cel.expr.ParsedExpr"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "not a CEL syntax tree: ''"),
        (b"\xff", "unexpected end of message"),
        (b"\x0a\xff", "unexpected end of message"),
        (b"\x0a\x05a", "unexpected end of message"),
        (b"\x0b", "unsupported wire type 3"),
        (put_number(1, 1), "field 1 is a number"),
        (put_bytes(1, "type.googleapis.com/other"), "not a CEL syntax tree: 'type.googleapis.com/other'"),
        (put_bytes(1, _URL) + put_bytes(2, put_bytes(2, put_number(2, 1))), "expression has no kind"),
        (put_bytes(1, _URL) + put_bytes(2, put_bytes(2, put_bytes(3, b""))), "constant has no kind"),
        (
            put_bytes(1, _URL) + put_bytes(2, put_bytes(2, put_bytes(2, b"") + put_bytes(3, b""))),
            "field 2 is not a number",
        ),
        (put_bytes(1, _URL) + put_bytes(2, put_bytes(2, put_bytes(3, put_bytes(5, b"short")))), "eight bytes"),
        (put_bytes(1, b"\xff"), "invalid start byte"),
    ],
)
def test_decode_rejects_malformed_data(data: bytes, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        decode(data)


_ids = st.integers(0, 99)
_texts = st.text(max_size=5)
_constants = st.one_of(
    st.builds(Constant, _ids, st.just("int"), st.integers(-(2**63), 2**63 - 1)),
    st.builds(Constant, _ids, st.just("string"), _texts),
    st.builds(Constant, _ids, st.just("double"), st.floats(allow_nan=False)),
)


def _compound_expressions(inner: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    children = st.lists(inner, max_size=3)
    entries = st.lists(st.builds(Entry, _ids, inner | _texts, inner, st.booleans()), max_size=2)
    return st.one_of(
        st.builds(Select, _ids, inner, _texts, st.booleans()),
        st.builds(Call, _ids, _texts, children, st.none() | inner),
        st.builds(ListExpr, _ids, children, st.lists(st.integers(0, 300), max_size=2)),
        st.builds(StructExpr, _ids, _texts, entries),
        st.builds(Comprehension, _ids, _texts, inner, _texts, inner, inner, inner, inner, _texts),
    )


_expressions = st.recursive(_constants | st.builds(Ident, _ids, _texts), _compound_expressions, max_leaves=8)


@given(root=_expressions, source_info=st.binary(max_size=5))
def test_arbitrary_tree_round_trips(root: Any, source_info: bytes) -> None:
    tree = Tree(root, source_info=source_info)
    assert decode(encode(tree)) == tree


def test_types_round_trip() -> None:
    types = [Type("message", name="a.B"), Type("type_param", name="T"), Type("any"), Type("function"), Type("error")]
    tree = Tree(Ident(0, "x"), dict(enumerate(types)), checked=True)
    assert decode(encode(tree)) == tree


def test_reader_accepts_unpacked_varints_and_fixed32_fields() -> None:
    four_bytes = b"\x7d" + bytes(4)
    message = read(put_number(2, 0) + put_number(2, 300) + four_bytes)
    assert read_varints(message, 2) == [0, 300]


def test_encode_rejects_constant_of_wrong_kind() -> None:
    with pytest.raises(ValueError, match="not a valid constant of kind"):
        encode(Tree(Constant(1, "string", None)))
