"""Test exact CEL cost estimates against the cases of upstream's TestCostEstimation."""

from collections.abc import Callable
from typing import Any

import pytest

from kube32_sim.apis.cel.cost import estimate_cost
from kube32_sim.apis.cel.cost_sizes import Range, build_sized_type
from kube32_sim.apis.cel.tree import Comprehension
from tests.support.crds import object_schema
from tests.unit.apis.cel.cost_helpers import compile_tree, estimate_expression

Schema = dict[str, Any]
Generator = Callable[[int | None], Schema]

_FORMATS = {"duration": "duration", "date": "date", "date-time": "date-time", "bytes": "byte"}


def _primitive(kind: str) -> Schema:
    if kind == "int-or-string":
        return {"x-kubernetes-int-or-string": True}
    return {"type": "string", "format": _FORMATS[kind]} if kind in _FORMATS else {"type": kind}


def _limited(schema: Schema, limit: str, maximum: int | None) -> Schema:
    return schema if maximum is None else {**schema, limit: maximum}


def _array(items: Schema) -> Generator:
    return lambda maximum: _limited({"type": "array", "items": items}, "maxItems", maximum)


def _map(values: Schema) -> Generator:
    return lambda maximum: _limited({"type": "object", "additionalProperties": values}, "maxProperties", maximum)


def _text(maximum: int | None, **extra: Any) -> Schema:
    return _limited({"type": "string", **extra}, "maxLength", maximum)


_ITEM: Schema = {
    "type": "object",
    "properties": {"required": {"type": "string"}, "optional": {"type": "string"}},
    "required": ["required"],
}
_NUMBERS = _array(_primitive("number"))
_MAX_NUMBERS = 1572863
_SQUARE = _MAX_NUMBERS * (3 * _MAX_NUMBERS + 5) + 2
_CUBE = _MAX_NUMBERS * (_SQUARE + 3) + 2
_STRINGS = _array(_primitive("string"))
_NUMBER_MAPS = _array(_map(_primitive("number"))(None))
_NUMBER_ARRAYS = _array(_NUMBERS(None))


def _texts(maximum: int | None) -> Schema:
    """Return a string array schema in which `maximum` limits both the item count and the string length."""
    return _array(_text(maximum))(maximum)


def _map_of_texts(maximum: int | None) -> Schema:
    return _map(_text(maximum))(maximum)


def _bytes(maximum: int | None) -> Schema:
    return _text(maximum, format="byte")


def _choice(maximum: int | None) -> Schema:
    return _text(maximum, enum=["A", "B", "C", "LongValue"])


def _array_of_maps(maximum: int | None) -> Schema:
    return _array(_map(_ITEM)(maximum))(maximum)


def _array_of_bounded_maps(maximum: int | None) -> Schema:
    return _array(_map(_ITEM)(maximum))(None)


def _replacement(maximum: int | None) -> Schema:
    return object_schema(str=_text(maximum), before=_text(2), after=_text(4))


def _separated(maximum: int | None) -> Schema:
    return object_schema(str=_text(maximum), separator=_text(maximum))


@pytest.mark.parametrize(
    ("schema", "rule", "unbounded", "maximum", "bounded"),
    [
        (_NUMBERS, "self.all(x, true)", 4718591, 10, 32),
        (_STRINGS, "self.all(x, true)", 3145727, 20, 62),
        (_array(_primitive("boolean")), "self.all(x, true)", 1887437, 5, 17),
        (_NUMBER_ARRAYS, "self.all(x, true)", 3145727, 100, 302),
        (_array(_ITEM), "self.all(x, true)", 555128, 50, 152),
        (_map(_primitive("number")), "self.all(x, true)", 1348169, 10, 32),
        (_map(_primitive("string")), "self.all(x, true)", 1179647, 3, 11),
        (_map(_primitive("boolean")), "self.all(x, true)", 943718, 100, 302),
        (_map(_primitive("number")), "has(self.x)", 1, 100, 1),
        (_text, "self.contains('test')", 314574, 10, 5),
        (_text, "self.startsWith('test')", 2, 15, 2),
        (_text, "self.endsWith('test')", 2, 30, 2),
        (_text, 'size(self + "hello") > size("hello")', 314578, 4, 7),
        (_NUMBERS, "self[1] == 0.0", 2, 5000, 2),
        (_STRINGS, "self[1] == self[1]", 314577, 8, 314577),
        (_NUMBERS, "self.all(x, self.all(y, true))", _SQUARE, 10, 352),
        (_NUMBERS, "self.all(x, self.all(y, self.all(z, true)))", _CUBE, 10, 3552),
        (_text, 'self.matches("x")', 314574, 50, 22),
        (_text, '"".matches("(((((((((())))))))))[0-9]")', 7, 10, 7),
        (_text, 'self.matches("")', 1, 100, 1),
        (_map_of_texts, "self.all(x, x.contains(self[x]))", 2752507, 10, 72),
        (_NUMBERS, "self[3] == 0.0", 2, 0, 2),
        (_map(_primitive("number")), 'self["x"] == 0.0', 2, 0, 2),
        (_text, 'self == "x"', 2, 0, 1),
        (_bytes, 'self == b"x"', 2, 0, 1),
        (_NUMBERS, "self.all(x, x == 0.0)", 6291454, 3 * 1024 * 2048, 25165826),
        (_array_of_maps, 'self.all(x, x["y"].required == "z")', 7340027, 10, 72),
        (_array_of_bounded_maps, 'self.all(x, x["y"].required == "z")', 7340027, 10, 7340027),
        (_array(_primitive("int-or-string")), "self.all(x, true)", 4718591, 10, 32),
        (_array(_primitive("int-or-string")), "self[0] == 5", 3, 10, 3),
        (_array(_primitive("boolean")), "self[0] == false", 2, 25, 2),
        (_array(_ITEM), "self[0] == null", 2, 422, 2),
        (_NUMBER_ARRAYS, "self[0][0] == -1.0", 3, 51, 3),
        (_NUMBER_MAPS, "self.all(x, x.y == 25.2)", 6291452, 12, 74),
        (_NUMBER_MAPS, "self[0].x > 2.0", 4, 3000, 4),
        (_array(_primitive("duration")), "self.all(x, true)", 2359295, 5, 17),
        (_array(_primitive("duration")), "self[0].getHours() == 2", 4, 525, 4),
        (_array(_primitive("date")), "self.all(x, true)", 725936, 15, 47),
        (_array(_primitive("date")), "self[2].getDayOfMonth() == 13", 4, 42, 4),
        (_array(_primitive("date-time")), "self.all(x, true)", 428963, 25, 77),
        (_array(_primitive("date-time")), "self[2].getMinutes() == 45", 4, 99, 4),
        (_map(_primitive("int-or-string")), "self.all(x, true)", 1348169, 15, 47),
        (_map(_ITEM), "self.all(x, true)", 428963, 20, 62),
        (_map(_map(_primitive("number"))(None)), "self.all(x, true)", 1179647, 10, 32),
        (_map(_NUMBERS(None)), "self.all(x, true)", 1179647, 25, 77),
        (_map(_primitive("duration")), "self.all(x, true)", 1048577, 5, 17),
        (_map(_primitive("date")), "self.all(x, true)", 524288, 10, 32),
        (_map(_primitive("date-time")), "self.all(x, true)", 349526, 25, 77),
        (_text, "self.find('[0-9]+') == ''", 629147, 10, 11),
        (_texts, "self.join(' ') == 'aa bb'", 329853068905, 10, 43),
        (_texts, "self.isSorted() == true", 329854432052, 10, 52),
        (_replacement, "self.str.replace(self.before, self.after) == 'does not matter'", 629154, 4, 12),
        (_separated, "self.str.split(self.separator) == []", 629160, 10, 22),
        (_text, "self.lowerAscii() == 'lower!'", 314575, 10, 6),
        (_map(_primitive("integer")), "oldSelf.size() == self.size()", 5, 10, 5),
        (_map(_primitive("date-time")), 'self["a"] == self["b"]', 8, 7, 8),
        (_map(_primitive("duration")), 'self["c"] == self["d"]', 8, 42, 8),
        (_choice, "self.contains('A')", 2, 1000, 401),
    ],
)
def test_rule_cost_matches_upstream(schema: Generator, rule: str, unbounded: int, maximum: int, bounded: int) -> None:
    assert estimate_expression(rule, schema(None)).max == min(unbounded, 2**64 - 1)
    assert estimate_expression(rule, schema(maximum)).max == bounded


@pytest.mark.parametrize(
    ("rule", "cost"),
    [
        ('"Hello World!"', Range(0, 0)),
        ("[1, 2, 3]", Range(10, 10)),
        ('{"a": 1, "b": 2, "c": 3}', Range(30, 30)),
        ("google.protobuf.Duration{seconds: 1}", Range(40, 40)),
        ("[1, 2, 3].all(x, true)", Range(20, 20)),
        ("'123'.matches('[0-9]')", Range(2, 2)),
        ("true || false", Range(0, 0)),
        ("1 <= 2", Range(1, 1)),
        ("2 in [1, 2, 3]", Range(13, 13)),
        ("1 + 1", Range(1, 1)),
        ("true ? 1 : 2", Range(0, 0)),
        ('size("123")', Range(1, 1)),
        ("string(1)", Range(1, 1)),
        ("dyn([1, 2]).all(x, true)", Range(18, 18)),
    ],
)
def test_constant_expression_cost_matches_cel_go(rule: str, cost: Range) -> None:
    assert estimate_expression(rule) == cost


_OBJECT: Schema = object_schema(
    a=_array(_primitive("integer"))(10),
    b=_array(_primitive("integer"))(10),
    s=_text(25),
    t=_text(25),
    n=_primitive("integer"),
    o=object_schema(i=_primitive("integer")),
    lists=_array(_array(object_schema(s=_text(5)))(7))(50),
)


@pytest.mark.parametrize(
    ("rule", "cost"),
    [
        ("(self.a + self.b).all(x, true)", Range(6, 66)),
        ("(self.n > 2 ? self.a : self.b).all(y, true)", Range(6, 36)),
        ('"abcdefg".contains(self.s + self.t)', Range(4, 44)),
        ("self.s.startsWith(self.t)", Range(4, 14)),
        ("self.s < self.t", Range(5, 14)),
        ("self.n in self.a", Range(4, 14)),
        ("has(self.o) && self.o.i > 1", Range(1, 5)),
        ("has(self.o.i)", Range(2, 2)),
        ("self.lists.all(x, x.all(y, y.s == 'a'))", Range(3, 50 * (2 + 1 + 2 + 7 * (2 + 1 + 3)) + 3)),
        ("self.a.exists(x, x == 1)", Range(3, 53)),
        ("self.a.map(x, x + 1).all(y, true)", Range(14, 13 + 10 * 14 + 1 + 30)),
        ("self.a.filter(x, x > 1).all(y, true)", Range(14, 13 + 10 * 15 + 1 + 30)),
        ("self.?s.optMap(x, x == 'a').orValue(true)", Range(5, 20)),
        ("self.?s.optFlatMap(x, optional.of(x == 'a')).orValue(true)", Range(5, 20)),
        ("self.?n.optMap(x, x + 1).optMap(y, y > 1).orValue(true)", Range(7, 54)),
        ("self.?s.optFlatMap(x, optional.of(self.n + 1).optMap(y, y > 1)).orValue(true)", Range(5, 40)),
        ("optional.of(self.s.contains('abc')).optMap(x, !x).orValue(true)", Range(6, 42)),
    ],
)
def test_sizes_propagate_through_operators_and_macros(rule: str, cost: Range) -> None:
    assert estimate_expression(rule, _OBJECT) == cost


_NESTED: Schema = object_schema(
    texts=_array(_array(_text(5))(4))(3),
    numbers=_NUMBER_ARRAYS(None),
    maps=_array(_array(_map(_text(5))(2))(4))(3),
    lists=_array(_array(_array(_primitive("integer"))(7))(4))(3),
)


@pytest.mark.parametrize(
    ("rule", "cost"),
    [
        ("self.texts[0][0] + self.texts[0][1] == 'ab'", Range(9, 13)),
        ("self.texts[0][0] < self.texts[0][1]", Range(9, 10)),
        ("self.numbers[0][0] + self.numbers[0][1] == self.numbers[1][0] * self.numbers[1][1]", Range(19, 19)),
        ("self.numbers[0][0] < self.numbers[0][1]", Range(9, 9)),
        ("self.maps[0][0]['a'].startsWith('b')", Range(6, 6)),
        ("'a' in self.maps[0][0]", Range(5, 5)),
        ("self.lists[0][0][0] + 1 == 5", Range(7, 7)),
        ("5 in self.lists[0][0]", Range(4, 11)),
        ("(self.lists[0][0] + self.lists[0][1]).all(x, x > 0)", Range(10, 10 + 14 * 5)),
        ("self.texts.all(x, x.isSorted())", Range(3, 3 + 3 * (2 + 1 + 1 + 4 * 3))),
        ("self.texts.map(x, x[0])[0] == dyn(self.texts)[0][0]", Range(20, 13 + 3 * 14 + 1 + 5 + 2)),
    ],
)
def test_nested_list_types_come_from_schema(rule: str, cost: Range) -> None:
    """The checker has no types for nested lists, so several overloads would otherwise apply."""
    assert estimate_expression(rule, _NESTED) == cost


@pytest.mark.parametrize(
    ("rule", "cost"),
    [
        ("[self.s, self.t].all(x, x.contains('a'))", Range(21, 23)),
        ("{'k': self.s}.all(k, k.contains('a'))", Range(36, 37)),
    ],
)
def test_literal_items_use_size_of_root_object(rule: str, cost: Range) -> None:
    """Upstream looks up sizes by path, which leads these items to the root object, whose size is zero."""
    assert estimate_expression(rule, _OBJECT) == cost


def test_integer_converted_to_string_has_unbounded_length() -> None:
    schema = object_schema(attempts={"type": "integer", "maximum": 5})
    assert estimate_expression("'invalid attempts: ' + string(self.attempts)", schema).max > 10**18


def test_two_variable_comprehension_sizes_key_and_value() -> None:
    tree = compile_tree("self.all(x, x.contains(x))", _map_of_texts(10))
    root = tree.root
    assert isinstance(root, Comprehension)
    root.iter_var, root.iter_var2 = "key", "x"
    assert estimate_cost(tree, build_sized_type(_map_of_texts(10))).max == 2 + 10 * (2 + 1 + 2 + 4 * 4)
    root.iter_var, root.iter_var2 = "x", "value"
    assert estimate_cost(tree, build_sized_type(_map_of_texts(10))).max == 2 + 10 * (2 + 1 + 2)


def test_unchecked_call_has_zero_cost() -> None:
    tree = compile_tree("self.contains('a')", _text(10))
    tree.references.clear()
    assert estimate_cost(tree, build_sized_type(_text(10))) == Range(0, 0)
