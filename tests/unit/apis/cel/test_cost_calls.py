"""Test the cost of CEL calls, using the cases for apiserver's `pkg/cel/library/cost.go` if available."""

import pytest

from kube32_sim.apimachinery.util.integers import MAX_UINT64
from kube32_sim.apis.cel.cost_calls import CallCost, Operand, estimate_call_cost
from kube32_sim.apis.cel.cost_sizes import ONE, UNKNOWN, Range, build_fixed_range
from kube32_sim.apis.cel.tree import CheckedType, Constant
from tests.unit.apis.cel.cost_helpers import estimate_expression

_INTS = "[1, 2, 3, 4, 5]"
_UINTS = "[uint(1), uint(2), uint(3), uint(4), uint(5)]"
_DOUBLES = "[1.0, 2.0, 3.0, 4.0, 5.0]"
_BOOLS = "[false, true, false, true, false]"
_DURATIONS = "[duration('1s'), duration('2s'), duration('3s'), duration('4s'), duration('5s')]"
_TIMES = "[" + ", ".join(f"timestamp('2011-01-0{day}T00:00:00.000+01:00')" for day in range(1, 6)) + "]"


@pytest.mark.parametrize(
    ("items", "cost"),
    [
        (_INTS, Range(15, 15)),
        (_UINTS, Range(20, 20)),
        (_DOUBLES, Range(15, 15)),
        (_BOOLS, Range(15, 15)),
        (_DURATIONS, Range(20, 20)),
        (_TIMES, Range(20, 20)),
    ],
)
def test_list_functions_cost_one_traversal(items: str, cost: Range) -> None:
    for call in ("isSorted()", "min()", "max()", "sum()"):
        if call != "sum()" or items not in (_BOOLS, _TIMES):
            assert estimate_expression(f"{items}.{call}") == cost


@pytest.mark.parametrize(
    ("expression", "cost"),
    [
        (f"{_INTS}.indexOf(3)", build_fixed_range(15)),
        (f"{_UINTS}.lastIndexOf(uint(3))", build_fixed_range(21)),
        (f"{_DURATIONS}.indexOf(duration('3s'))", build_fixed_range(21)),
        ("'01234567890123456789012345678901234567890123456789'.indexOf('123')", build_fixed_range(5)),
        ("'01234567890123456789012345678901234567890123456789'.lastIndexOf('123')", build_fixed_range(5)),
        ("url('https:://kubernetes.io/').getScheme()", build_fixed_range(4)),
        ("url('https:://kubernetes.io/').getQuery()", build_fixed_range(4)),
        ("ip('192.168.0.1')", build_fixed_range(2)),
        ("ip('2001:db8:3333:4444:5555:6666:7777:8888')", build_fixed_range(4)),
        ("ip('192.168.0.1').family()", build_fixed_range(3)),
        ("ip.isCanonical('192.168.0.1')", build_fixed_range(3)),
        ("ip.isCanonical('2001:db8:3333:4444:5555:6666:7777:8888')", build_fixed_range(8)),
        ("ip.isCanonical('2001:db8::abcd')", build_fixed_range(3)),
        ("cidr('192.168.0.0/16')", build_fixed_range(2)),
        ("cidr('192.168.0.0/16').ip()", build_fixed_range(3)),
        ("cidr('192.168.0.0/16').masked()", build_fixed_range(3)),
        ("cidr('192.168.0.0/16').containsCIDR(cidr('192.0.0.0/30'))", Range(7, 11)),
        ("cidr('192.168.0.0/16').containsCIDR('192.0.0.0/30')", Range(7, 11)),
        ("cidr('192.168.0.0/16').containsIP(ip('192.0.0.1'))", Range(4, 7)),
        ("cidr('192.168.0.0/16').containsIP('192.0.0.1')", Range(4, 7)),
        ("cidr('192.168.0.0/16').containsIP('192.169.0.1')", Range(5, 8)),
        ("cidr('2001:db8::/32').containsIP('2001:db8:3333:4444:5555:6666:7777:8888')", Range(7, 10)),
        ("'ABCDEFGHIJ abcdefghij'.lowerAscii()", build_fixed_range(3)),
        ("'ABCDEFGHIJ abcdefghij'.upperAscii() == 'abcdefghij ABCDEFGHIJ'.upperAscii()", Range(7, 9)),
        ("strings.quote('ABCDEFGHIJ abcdefghij')", build_fixed_range(3)),
        ("strings.quote('ABCDEFGHIJ abcdefghij') == strings.quote('ABCDEFGHIJ abcdefghij')", Range(7, 11)),
        ("'abc 123 def 123'.replace('123', '456')", build_fixed_range(3)),
        ("'abc 123 def 123'.replace('', 'x')", build_fixed_range(3)),
        ("'abc 123 def 123'.replace('123', '456', 1)", build_fixed_range(3)),
        ("'abc 123 def 123'.split(' ')", build_fixed_range(3)),
        ("'abc 123 def 123'.split(' ', 1)", build_fixed_range(3)),
        ("'abc 123 def 123'.substring(5, 8)", build_fixed_range(2)),
        ("'  abc 123 def 123  '.trim()", build_fixed_range(2)),
        ("'abc 123 def 123'.find('123')", build_fixed_range(2)),
        ("'abc 123 def 123'.findAll('123', 1)", build_fixed_range(2)),
        ("'%s'.format(['a'])", build_fixed_range(11)),
        ("authorizer.path('/healthz')", build_fixed_range(2)),
        (
            "authorizer.group('apps').resource('deployments').subresource('status').namespace('t').name('b')",
            build_fixed_range(6),
        ),
        ("authorizer.path('/healthz').check('get').allowed()", build_fixed_range(350003)),
        ('quantity("12Mi")', build_fixed_range(1)),
        ('isQuantity("20M")', build_fixed_range(1)),
        ('quantity("200M") == quantity("200M")', build_fixed_range(3)),
        ('quantity("50M").isLessThan(quantity("50Mi"))', build_fixed_range(3)),
        ('quantity("200M").compareTo(quantity("0.2G")) > 0', build_fixed_range(4)),
        ('quantity("50k").add(20).sub(quantity("100k")).sub(-50000).asInteger() > 0', build_fixed_range(7)),
        ("sets.contains([], [])", build_fixed_range(21)),
        ("sets.contains([1], [1, 1])", build_fixed_range(23)),
        ("sets.contains([1, 2, 3, 4], [2, 3])", build_fixed_range(29)),
        ("sets.contains([[1], [2, 3]], [[2, 3]])", build_fixed_range(53)),
        ("!sets.contains([1], [1, 2])", build_fixed_range(24)),
        ("sets.equivalent([1], [1, 1])", build_fixed_range(25)),
        ("sets.intersects([1], [1])", build_fixed_range(22)),
        ("format.dns1123Label().validate('abc')", Range(33, 33)),
    ],
)
def test_function_cost_matches_upstream(expression: str, cost: Range) -> None:
    assert estimate_expression(expression) == cost


_TEXT = CheckedType("string")


def _text(size: Range | None) -> Operand:
    return Operand(Constant(1, "string", ""), _TEXT, size)


def _message(name: str, size: Range | None = None) -> Operand:
    return Operand(Constant(1, "null", None), CheckedType("message", name=name), size)


@pytest.mark.parametrize(
    ("size", "old", "new", "expected"),
    [
        (build_fixed_range(16), build_fixed_range(3), build_fixed_range(3), build_fixed_range(16)),
        (build_fixed_range(16), build_fixed_range(3), build_fixed_range(4), Range(16, 24)),
        (build_fixed_range(16), build_fixed_range(3), build_fixed_range(0), Range(0, 16)),
        (build_fixed_range(16), build_fixed_range(0), build_fixed_range(2), build_fixed_range(50)),
        (Range(4, 10), Range(0, 5), Range(1, 2), Range(1, 32)),
        (UNKNOWN, Range(0, 5), Range(1, 2), Range(0, MAX_UINT64)),
    ],
)
def test_replace_estimates_result_size(size: Range, old: Range, new: Range, expected: Range) -> None:
    estimate = estimate_call_cost("replace", "string_replace_string_string", _text(size), [_text(old), _text(new)])
    assert estimate.size == expected


def test_split_estimates_result_size() -> None:
    text, limit = _text(build_fixed_range(16)), Operand(Constant(2, "int", 3), CheckedType("int"), ONE)
    no_limit = Operand(Constant(2, "int", -1), CheckedType("int"), ONE)
    assert estimate_call_cost("split", "", text, [_text(ONE)]).size == Range(0, 16)
    assert estimate_call_cost("split", "", text, [_text(ONE), limit]).size == Range(0, 3)
    assert estimate_call_cost("split", "", text, [_text(ONE), no_limit]).size == Range(0, MAX_UINT64)


def test_join_counts_separators_and_items() -> None:
    items = Operand(Constant(1, "null", None), CheckedType("list", (_TEXT,)), Range(0, 10), _TEXT, Range(0, 4))
    assert estimate_call_cost("join", "", items, []) == CallCost(Range(0, 4), Range(0, 40))
    assert estimate_call_cost("join", "", items, [_text(ONE)]) == CallCost(Range(0, 5), Range(0, 49))


def test_equality_of_kubernetes_types_has_bounded_cost() -> None:
    for name in ("kubernetes.Quantity", "kubernetes.Semver", "net.IP", "net.CIDR"):
        assert estimate_call_cost("_==_", "equals", None, [_message(name), _message(name)]) == CallCost(ONE)
        assert estimate_call_cost("_!=_", "not_equals", None, [_message(name), _message(name)]).cost.max > 10**18
    name = "kubernetes.NamedFormat"
    assert estimate_call_cost("_==_", "equals", None, [_message(name), _message(name)]) == CallCost(Range(1, 7))
    name = "kubernetes.URL"
    assert estimate_call_cost(
        "_==_", "equals", None, [_message(name), _message(name, build_fixed_range(30))]
    ) == CallCost(Range(1, 3))
    assert estimate_call_cost("_==_", "equals", None, [_message(name), _message("net.IP")]).cost.max > 10**18


def test_selector_cost_includes_parsed_requirements() -> None:
    for function in ("fieldSelector", "labelSelector"):
        estimate = estimate_call_cost(
            function, "", _message("kubernetes.authorization.ResourceCheck"), [_text(Range(0, 10))]
        )
        assert estimate == CallCost(Range(10, 10 + 1 + 5 * 50))


def test_unknown_function_costs_one() -> None:
    assert estimate_call_cost("unheardOf", "unheard_of", None, []) == CallCost(ONE)
    assert estimate_call_cost("trim", "global_trim", None, [_text(build_fixed_range(100))]) == CallCost(ONE)


def test_string_and_bytes_conversions_estimate_result_size() -> None:
    assert estimate_call_cost("bytes", "string_to_bytes", None, [_text(Range(4, 30))]) == CallCost(
        Range(1, 3), Range(4, 120)
    )
    assert estimate_call_cost("string", "bytes_to_string", None, [_text(Range(4, 30))]) == CallCost(
        Range(1, 3), Range(1, 30)
    )
