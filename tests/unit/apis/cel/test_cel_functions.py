"""Test the Kubernetes CEL library functions. `tests/conformance/apis/cel_results.yaml` has more cases."""

from typing import Any

import pytest

from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.messages import EvaluationError
from kube32_sim.apis.cel.types import DYN, build_optional_type
from kube32_sim.apis.cel.values import Duration, OptionalValue

_X: dict[str, Any] = {"list": [3, 1, 2], "mixed": [1, "a"], "objects": [{"a": 1}], "nothing": None}
_ENVIRONMENT = Environment({"x": DYN, "maybe": build_optional_type(DYN), "none": build_optional_type(DYN)})
_VALUES = {"x": _X, "maybe": OptionalValue(True, {"a": 5}), "none": OptionalValue(False)}


def _evaluate(expression: str) -> Any:
    return _ENVIRONMENT.compile(expression).evaluate(_VALUES)


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("[1, 2, 2].isSorted()", True),
        ("['b', 'a'].isSorted()", False),
        ("[duration('1s'), duration('1m')].isSorted()", True),
        ("[1, 3].sum()", 4),
        ("[1.5, 2.0].sum()", 3.5),
        ("[duration('1m'), duration('1s')].sum()", Duration(61 * 10**9)),
        ("x.list.sum()", 6),
        ("lists.range(4).reverse().slice(1, 3)", [2, 1]),
        ("[[2], [1, 2]].flatten().distinct().sort()", [1, 2]),
        ("['aa', 'b'].sortBy(s, size(s))", ["b", "aa"]),
        ("[].sum()", 0),
        ("x.list.min()", 1),
        ("['a', 'b'].max()", "b"),
        ("[timestamp('2020-01-01T00:00:00Z')].max() == timestamp('2020-01-01T00:00:00Z')", True),
        ("[1, 2, 2].indexOf(2)", 1),
        ("x.list.indexOf(2.0)", 2),
        ("[true].indexOf(true)", 0),
        ("dyn([true]).indexOf(dyn(1))", -1),
        ("x.objects.indexOf({'a': 1})", 0),
        ("[1, 2, 2].lastIndexOf(2)", 2),
        ("['a'].lastIndexOf('b')", -1),
        ("'abcb'.indexOf('b') + 'abcb'.lastIndexOf('b')", 4),
        ("'abc 123'.find('[0-9]+')", "123"),
        ("'abc'.find('[0-9]+')", ""),
        ("'ab12'.find('(?P<letter>b)(1)')", "b1"),
        ("'a(b'.find('[(]b')", "(b"),
        (r"'a(b'.find('\\(b')", "(b"),
        ("'1a 2b'.findAll('([0-9])[a-z]')", ["1a", "2b"]),
        ("'1a 2b'.findAll('[0-9]', 1)", ["1"]),
        ("'abc'.matches('^a')", True),
    ],
)
def test_list_and_regex_functions_return_expected_values(expression: str, value: Any) -> None:
    assert _evaluate(expression) == value


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("format.dns1123Label().validate('ok').hasValue()", False),
        ("format.dns1123Label().validate('Not').value()[0].startsWith('a lowercase RFC 1123 label')", True),
        ("format.dns1123LabelPrefix().validate('ok-').hasValue()", False),
        ("format.dns1123Subdomain().validate('a..b').hasValue()", True),
        (
            "format.dns1035Label().validate('1a').hasValue() && !format.dns1035LabelPrefix().validate('a-').hasValue()",
            True,
        ),
        ("format.qualifiedName().validate('example.com/a b').hasValue()", True),
        ("format.labelValue().validate('-').hasValue()", True),
        ("format.uri().validate('x').orValue([])", ['parse "x": invalid URI for request']),
        ("format.uuid().validate('1').orValue([])", ["does not match the UUID format"]),
        ("format.uuid().validate('123e4567-e89b-12d3-a456-426614174000').hasValue()", False),
        ("format.byte().validate('a').orValue([])", ["invalid base64"]),
        ("format.date().validate('2021-02-30').orValue([])", ["invalid date"]),
        ("format.datetime().validate('2021-02-03T25:00:00Z').orValue([])", ["invalid datetime"]),
        ("format.datetime().validate('2021-02-03 05:06:07Z').orValue([])", ["invalid datetime"]),
        ("format.datetime().validate('2021-02-03T05:06:07').orValue([])", ["invalid datetime"]),
        ("format.datetime().validate('2021-02-03T05:06:07.89Z').hasValue()", False),
        ("format.named('uuid').value().validate('1').hasValue()", True),
        ("format.named('none').hasValue()", False),
        ("format.dns1123Label().validate('ok')", OptionalValue(False)),
        ("sets.contains([1, 2], [2]) && sets.equivalent([1, 1], [1]) && !sets.intersects([1], [2])", True),
        ("'a,b'.split(',').join('-') + 'ABC'.lowerAscii().charAt(1).upperAscii()", "a-bB"),
        ("' x '.trim().replace('x', 'y') + 'hello'.substring(1, 3) + strings.quote('a\"')", 'yel"a\\""'),
        ("'%s is %d'.format([dyn('a'), dyn(1)])", "a is 1"),
        ("jsonpatch.escapeKey('a/b~c')", "a~1b~0c"),
        ("1 < 1.5 && 2u > 1 && 1.0 <= 1u && -1 < 1u", True),
        ("x.list.all(i, v, v > 0) && x.list.exists(i, v, i == 2 && v == 2)", True),
        ("x.list.existsOne(i, v, v > 2)", True),
        ("x.list.transformList(i, v, v > 1, v * 10 + i)", [30, 22]),
        ("{'a': 1}.transformMap(k, v, v + 1)", {"a": 2}),
        ("{'a': 'b'}.transformMapEntry(k, v, {v: k})", {"b": "a"}),
        ("maybe.?a.orValue(1) + none.?a.orValue(1)", 6),
        ("maybe.hasValue() && !none.hasValue()", True),
        ("x.list.exists(maybe, maybe == 3)", True),
        ("none", OptionalValue(False)),
        ("maybe", OptionalValue(True, {"a": 5})),
        ("optional.of(1)", OptionalValue(True, 1)),
        ("{?'a': optional.of(1), ?'b': optional.none()}", {"a": 1}),
        ("x.?nope.orValue('d') + x[?'nope'].orValue('e')", "de"),
    ],
)
def test_format_string_set_and_optional_functions_return_expected_values(expression: str, value: Any) -> None:
    assert _evaluate(expression) == value


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("x.mixed.isSorted()", "no such overload"),
        ("x.objects.sum()", "no such overload"),
        ("dyn(ip('::1')).isGreaterThan(quantity('1'))", "no such overload: isGreaterThan"),
        ("[1].slice(0, 2)", "cannot slice(0, 2), list is length 1"),
        ("[[1]].flatten(-1)", "level must be non-negative"),
    ],
)
def test_functions_reject_invalid_arguments(expression: str, message: str) -> None:
    with pytest.raises(EvaluationError) as failed:
        _evaluate(expression)
    assert str(failed.value) == message
