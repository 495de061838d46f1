"""Test type checking, evaluation and cel-go compatible errors of single CEL expressions."""

from collections.abc import Callable
from typing import Any

import pytest

from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Decision, SubjectRules
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.functions.authorizer import AuthorizerValue
from kube32_sim.apis.cel.messages import CompileError, EvaluationError
from kube32_sim.apis.cel.types import (
    AUTHORIZER,
    BOOL,
    DURATION,
    DYN,
    INT,
    LIST_STRING,
    RESOURCE_CHECK,
    STRING,
    TIMESTAMP,
    CelType,
    build_list_type,
    build_map_type,
    build_object_type,
    parse_type,
)
from kube32_sim.apis.cel.values import Duration, Timestamp

_INNER = build_object_type(
    "T_inner", {"labels": build_map_type(STRING), "any": DYN, "when": TIMESTAMP, "a_b": build_map_type(INT)}
)
_SELF = build_object_type(
    "T", {"n": INT, "names": LIST_STRING, "inner": _INNER, "lists": build_list_type(build_list_type(INT))}
)
_TYPED = Environment({"self": _SELF, "old.self": INT})
_DYN = Environment({"x": DYN})


@pytest.mark.parametrize(
    ("expression", "kind"),
    [
        ("self.n < 1.5", BOOL),
        ("self.names", LIST_STRING),
        ("self.inner", _INNER),
        ("self.inner.labels", build_map_type(STRING)),
        ("self.inner.a_b['x'] + old.self", INT),
        ("self.inner.any.whatever", DYN),
        ("self.inner.when", TIMESTAMP),
        ("self.inner.when - self.inner.when", DURATION),
        ("self.lists[0]", build_list_type(DYN)),
        ("quantity('1')", CelType("kubernetes.Quantity")),
        ("type(1)", CelType("type", (INT,))),
    ],
)
def test_check_infers_expression_type(expression: str, kind: CelType) -> None:
    assert _TYPED.check(expression) == kind


@pytest.mark.parametrize(
    ("expression", "column", "message"),
    [
        ("nope == 1", 1, "undeclared reference to 'nope' (in container '')"),
        ("1 == nope . x.y", 6, "undeclared reference to 'nope' (in container '')"),
        ("Nope{a: 1} == 1", 5, "undeclared reference to 'Nope' (in container '')"),
        ("self.nope", 5, "undefined field 'nope'"),
        ("self.n.x", 7, "type 'int' does not support field selection"),
        ("self.n == 'x'", 8, "found no matching overload for '_==_' applied to '(int, string)'"),
        ("self.names.all(x, x < 1)", 21, "found no matching overload for '_<_' applied to '(string, int)'"),
        ("[1, 'a']", 5, "expected type 'int' but found 'string'"),
        ("{'a': 1, 'b': [1]}", 15, "expected type 'int' but found 'list(int)'"),
        ("{'a': 1, 2: 1}", 10, "expected type 'string' but found 'int'"),
        ("'a'.matches('[')", 13, "invalid matches argument"),
        ("duration('1y')", 10, "invalid duration argument"),
        ("timestamp('today')", 11, "invalid timestamp argument"),
    ],
)
def test_compile_error_includes_position(expression: str, column: int, message: str) -> None:
    with pytest.raises(CompileError) as caught:
        _TYPED.compile(expression)
    expected = f"ERROR: <input>:1:{column}: {message}\n | {expression}\n | {'.' * (column - 1)}^"
    assert str(caught.value) == expected


def test_compile_error_names_the_limit_that_a_valid_pattern_exceeds() -> None:
    with pytest.raises(CompileError, match=r"invalid matches argument: .* \(kube32-sim allows 6,000 alternatives"):
        _TYPED.compile(f"'a'.matches('{'x{0,1000}' * 7}')")


def test_compile_error_points_to_line_of_multiline_expression() -> None:
    with pytest.raises(CompileError) as caught:
        _DYN.compile("x == 1 ||\n  [1, 'a'] == x")
    assert str(caught.value) == (
        "ERROR: <input>:2:7: expected type 'int' but found 'string'\n |   [1, 'a'] == x\n | ......^"
    )


@pytest.mark.parametrize(
    "expression", ["[1, dyn('a')]", "[null, x]", "[timestamp('2020-01-01T00:00:00Z'), null]", "[]"]
)
def test_list_literal_allows_dyn_and_null_elements(expression: str) -> None:
    _DYN.check(expression)


def test_reverse_is_not_defined_for_strings() -> None:
    with pytest.raises(CompileError, match="no matching overload"):
        _DYN.compile("'a'.reverse()")


def test_formatting_invalid_utf8_is_an_evaluation_error() -> None:
    with pytest.raises(EvaluationError, match="invalid UTF-8"):
        _DYN.compile(r"'%s'.format([b'\xff'])").evaluate({})


@pytest.mark.parametrize("expression", ["cel.bind(a, 1, a)", "math.greatest(1, 2)", "base64.decode('x')"])
def test_extensions_absent_from_kubernetes_are_undeclared(expression: str) -> None:
    with pytest.raises(CompileError, match="undeclared reference"):
        _DYN.compile(expression)


@pytest.mark.parametrize(
    "expression",
    [
        "{'a': optional.of(1)}",
        "dyn(optional.of(1))",
        "{'a': [optional.of(x)]}",
        "true ? x.?a : x",
        "{?'a': optional.of(x.?b)}",
        "{'a': x[?x.s].b}",
        "{'a': optional.of(x).orValue(x.?b)}",
        "{'a': x.?b.optMap(q, x[?q]).value()}",
        "x[?x.s] == x ? x[?x.s] : x",
    ],
)
def test_optional_values_can_be_nested_in_other_values(expression: str) -> None:
    assert _DYN.compile(f"({expression}) == ({expression})").evaluate({"x": {"b": "s", "s": "b"}}) is True


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("x.?a.b.orValue(1)", 2),
        ("x[?'a'].?b.orValue(1)", 2),
        ("[?x.?a.b, ?x.?c]", [2]),
        ("x.?a.b.optMap(q, q + 1).orValue(0)", 3),
        ("x.?c.or(x.?a).b.value()", 2),
        ("[x.?a, x.?c].exists(i, !i.hasValue())", True),
        ("x.?c != optional.of(1) && x.?a.?b.optFlatMap(v, optional.of(v)).hasValue()", True),
    ],
)
def test_supported_optional_expressions_evaluate(expression: str, value: Any) -> None:
    assert _DYN.compile(expression).evaluate({"x": {"a": {"b": 2}}}) == value


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("x.nope", "no such key: nope"),
        ("x['a b']", "no such key: a b"),
        ("x.list[5]", "index out of bounds: 5"),
        ("x.list['a']", "unsupported index type 'string' in list"),
        ("x.n / 0", "division by zero"),
        ("x.n % 0", "modulus by zero"),
        ("x.n + 9223372036854775807", "integer overflow"),
        ("x.s + 1", "no such overload"),
        ("x.s < 1", "no such overload"),
        ("!x.s", "no such overload"),
        ("x.s && true", "no such overload"),
        ("x.s ? 1 : 2", "no such overload"),
        ("x.s.more", "no such key: more"),
        ("x.n.startsWith('a')", "no such overload: startsWith"),
        ("size(x.n)", "no such overload: size"),
        ("format.named(x.n)", "no such overload: format.named"),
        ("int(x.s)", "type conversion error from 'string' to 'int'"),
        ("timestamp(x.s)", "type conversion error from 'string' to 'google.protobuf.Timestamp'"),
        ("duration(x.s)", "type conversion error from 'string' to 'google.protobuf.Duration'"),
    ],
)
def test_evaluation_errors_match_cel_go(expression: str, message: str) -> None:
    values = {"list": [1], "n": 1, "s": "text"}
    with pytest.raises(EvaluationError) as caught:
        _DYN.compile(expression).evaluate({"x": values})
    assert str(caught.value) == message


def test_logical_or_and_has_tolerate_missing_keys() -> None:
    assert _DYN.compile("x.nope == 1 || true").evaluate({"x": {}}) is True
    assert _DYN.compile("has(x.nope)").evaluate({"x": {}}) is False
    assert _DYN.compile("has(x.no) && x.no == null").evaluate({"x": {"no": None}}) is True


def test_values_round_trip_through_evaluation() -> None:
    timestamp, span = Timestamp(1_577_934_245 * 10**9), Duration(3600 * 10**9)
    assert _DYN.compile("timestamp('2020-01-02T03:04:05Z')").evaluate({}) == timestamp
    for value in (
        timestamp,
        span,
        [timestamp],
        {"a": [1, 2.5, None, "b"]},
        b"ab",
        _DYN.compile("quantity('1')").evaluate({}),
    ):
        assert _DYN.compile("x").evaluate({"x": value}) == value
    result = _DYN.compile("x.getSeconds() == 3600").evaluate({"x": span})
    assert result is True


def test_unbound_variable_raises_evaluation_error() -> None:
    with pytest.raises(EvaluationError, match=r"^no such attribute\(s\): x$"):
        _DYN.compile("x").evaluate({})


@pytest.mark.parametrize("expression", ["1" + " + 1" * 3000, "(" * 3000 + "1" + ")" * 3000, "[" * 100 + "]" * 100])
def test_deeply_nested_expression_is_rejected(expression: str) -> None:
    with pytest.raises(CompileError, match="recursion"):
        _DYN.compile(expression)


@pytest.mark.slow
def test_expression_at_code_point_limit_compiles() -> None:
    assert _DYN.check(f"'{'é' * 99_998}'") == STRING


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        pytest.param(
            f"'{'é' * 99_999}'",
            "-1:0: expression code point size exceeds limit: size: 100001, limit 100000",
            id="too-long",
        ),
        ("1 2", "1:3: Syntax error: extraneous input '2' expecting <EOF>\n | 1 2\n | ..^"),
        ("(1", "1:3: Syntax error: missing ')' at '<EOF>'\n | (1\n | ..^"),
        ("no.all(v, true)", "1:1: undeclared reference to 'no' (in container '')\n | no.all(v, true)\n | ^"),
    ],
)
def test_compile_errors_match_kube_apiserver(expression: str, message: str) -> None:
    with pytest.raises(CompileError) as caught:
        _DYN.compile(expression)
    assert str(caught.value) == f"ERROR: <input>:{message}"


def test_parse_type_reads_nested_runtime_type_names() -> None:
    parsed = parse_type("MAP<STRING, LIST<optional_type<T>>>", {"T": _SELF})
    assert parsed.format_name() == "map(string, list(optional_type(T)))"
    assert parsed.parameters[1].parameters[0].parameters[0].fields is _SELF.fields


class _FakeAuthorizer:
    """An authorizer that decides with a predicate and records its calls."""

    def __init__(self, allows: Callable[[User, AuthorizationAttributes], bool]) -> None:
        self._allows = allows
        self.calls: list[tuple[str, AuthorizationAttributes]] = []

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        self.calls.append((user.name, attributes))
        allowed = self._allows(user, attributes)
        return Decision(allowed, "because" if allowed else "")

    def list_rules(self, user: User, namespace: str) -> SubjectRules:
        return SubjectRules((), ())


_AUTHORIZED = Environment({"authorizer": AUTHORIZER, "authorizer.requestResource": RESOURCE_CHECK})


@pytest.mark.parametrize(
    ("expression", "value", "expected_call"),
    [
        (
            "authorizer.path('/healthz').check('get').allowed()",
            True,
            ("jane", AuthorizationAttributes("get", path="/healthz")),
        ),
        (
            "authorizer.group('apps').resource('deployments').subresource('scale').namespace('ns').name('x')"
            ".check('update').reason()",
            "because",
            ("jane", AuthorizationAttributes("update", "apps", "*", "deployments", "scale", "ns", "x")),
        ),
        (
            "authorizer.serviceAccount('ns', 'sa').group('').resource('pods').fieldSelector('a=b').labelSelector('c=d')"
            ".check('list').allowed()",
            False,
            ("system:serviceaccount:ns:sa", AuthorizationAttributes("list", "", "*", "pods")),
        ),
        (
            "authorizer.requestResource.check('custom').errored() || "
            "authorizer.requestResource.check('custom').error() != ''",
            False,
            ("jane", AuthorizationAttributes("custom", "apps", "*", "deployments", "", "ns", "me")),
        ),
    ],
)
def test_authorizer_check_passes_user_and_attributes(
    expression: str, value: Any, expected_call: tuple[str, AuthorizationAttributes]
) -> None:
    fake = _FakeAuthorizer(lambda user, attributes: user.name == "jane")
    authorizer = AuthorizerValue(User("jane"), fake)
    request = authorizer.build_request_resource_check(
        AuthorizationAttributes("create", "apps", "v1", "deployments", "", "ns", "me")
    )
    values = {"authorizer": authorizer.as_opaque(), "authorizer.requestResource": request}
    assert _AUTHORIZED.compile(expression).evaluate(values) == value
    assert fake.calls[-1] == expected_call


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("authorizer.path(' ')", "path must not be empty"),
        ("authorizer.group('').resource('')", "resource must not be empty"),
        ("authorizer.serviceAccount('ns', 'not@valid')", "Invalid service account name"),
        ("authorizer.serviceAccount('a.b', 'sa')", "Invalid service account namespace"),
    ],
)
def test_authorizer_rejects_invalid_arguments(expression: str, message: str) -> None:
    authorizer = AuthorizerValue(User("jane"), _FakeAuthorizer(lambda user, attributes: True))
    with pytest.raises(EvaluationError, match=f"^{message}$"):
        _AUTHORIZED.compile(expression).evaluate({"authorizer": authorizer.as_opaque()})
