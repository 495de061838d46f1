"""Tests for parsing and matching label and field selectors."""

import contextlib
from itertools import product
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.field_selectors import compile_field_selector, parse_field_selector
from kube32_sim.apimachinery.selectors import (
    EVERYTHING,
    NOTHING,
    compile_label_selector,
    compile_map_selector,
    parse_label_selector,
)
from tests.support.strategies import get_type
from tests.support.validation_messages import BAD_NAME_PART

OBJECTS = {
    "a": {"t": "x", "env": "prod", "tier": "web"},
    "b": {"t": "x", "env": "prod"},
    "c": {"t": "x", "env": "dev", "tier": "db"},
    "d": {"t": "x", "tier": "web"},
    "e": {"t": "x", "env": ""},
}


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("", "abcde"),
        ("env=prod", "ab"),
        ("env==prod", "ab"),
        ("env!=prod,t=x", "cde"),
        ("env,t", "abce"),
        ("!env,t", "d"),
        ("! env", "d"),
        ("env in (prod,dev)", "abc"),
        ("env notin (prod),t", "cde"),
        ("env in (prod),tier=web", "a"),
        ("env=,t", "e"),
        ("env in (),t", "e"),
        ("t,env notin (prod, dev)", "de"),
        ("nosuch=1", ""),
        (" env = prod ", "ab"),
        ("env=prod,env=dev", ""),
        ("env in (,prod)", "abe"),
        ("env in (prod,)", "abe"),
        ("env=in", ""),
        ("tier,tier!=db,env", "a"),
        ("in", ""),
    ],
)
def test_label_selector_matches_expected_objects(text: str, names: str) -> None:
    selector = parse_label_selector(text)
    assert "".join(name for name, labels in OBJECTS.items() if selector.matches(labels)) == names
    assert selector.matches_all is (text == "")


@pytest.mark.parametrize(("text", "names"), [("n>3", "a"), ("n<5", "bc"), ("n>3,n<5", ""), ("n > 1", "ab")])
def test_numeric_operators_compare_integer_labels(text: str, names: str) -> None:
    objects = {"a": {"n": "5"}, "b": {"n": "3"}, "c": {"n": "-7"}, "d": {"n": "many"}, "e": {}}
    selector = parse_label_selector(text)
    assert "".join(name for name, labels in objects.items() if selector.matches(labels)) == names


LABEL_TERMS = ["{}", "!{}", "{}=1", "{}==2", "{}=", "{}!=1", "{} in (1,2)", "{} in (2,3)", "{} notin (2,)"]
LABEL_TERMS += ["{}>1", "{}>2", "{}<2", "{}<3"]
FIELD_TERMS = ["{}=1", "{}==2", "{}=", "{}!=1", "{}!=2", "{}!="]


@pytest.mark.parametrize(
    ("parse", "templates"), [(parse_label_selector, LABEL_TERMS), (parse_field_selector, FIELD_TERMS)]
)
def test_selector_matches_only_if_each_term_matches(parse, templates: list[str]) -> None:
    terms = [template.format(key) for template in templates for key in "ab"]
    objects = [{}, {"b": "1"}, *({"a": value, **rest} for value in ("", "1", "2", "3") for rest in ({}, {"b": "2"}))]
    for first, second, values in product(terms, terms, objects):
        expected = parse(first).matches(values) and parse(second).matches(values)
        assert parse(f"{first},{second}").matches(values) is expected, (first, second, values)


@pytest.mark.parametrize(
    ("parse", "term"),
    [
        *((parse_label_selector, term) for term in ("!x{}", "x{}!=1", "a!={}", "a in (999,{})", "a>{}", "a=999")),
        *((parse_field_selector, term) for term in ("a!={}", "a=999")),
    ],
)
def test_long_selector_reads_an_object_once(parse, term: str) -> None:
    content = {"a": "999"}
    values = Mock(wraps=content, __iter__=Mock(side_effect=content.__iter__))
    assert parse(",".join(map(term.format, range(100)))).matches(values)
    assert len(values.mock_calls) == 1


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("env in prod", "unable to parse requirement: found 'prod' expected: '('"),
        ("env=(prod)", "unable to parse requirement: found '(', expected: identifier"),
        ("=prod", "found '=', expected: !, identifier, or 'end of string'"),
        ("env===prod", "unable to parse requirement: found '=', expected: identifier"),
        ("bad key=x", "unable to parse requirement: found 'key', expected: in, notin, =, ==, !=, gt, lt"),
        ("env=bad value", "found 'value', expected: ',' or 'end of string'"),
        ("env in (a", "unable to parse requirement: found '', expected: ',' or ')'"),
        ("env!prod", "unable to parse requirement: found '!', expected: in, notin, =, ==, !=, gt, lt"),
        (
            "env>abc",
            'unable to parse requirement: values[0]: Invalid value: "abc": '
            "for 'Gt', 'Lt' operators, the value must be an integer",
        ),
        ("-x=1", f'unable to parse requirement: <nil>: Invalid value: "-x": {BAD_NAME_PART}'),
        (",,", "found ',', expected: !, identifier, or 'end of string'"),
        ("!", "unable to parse requirement: found '', expected: identifier"),
        ("a,,b", "found ',', expected: identifier after ','"),
        ("key@=1", f'unable to parse requirement: <nil>: Invalid value: "key@": {BAD_NAME_PART}'),
        ("a in (b=c)", "unable to parse requirement: found '=', expected: ',' or ')'"),
        ("!a=b", "found '=', expected: ',' or 'end of string'"),
        ("!a in (b)", "found 'in', expected: ',' or 'end of string'"),
        ("a in (=)", "unable to parse requirement: found '=', expected: ',', ')' or identifier"),
    ],
)
def test_invalid_label_selector_returns_upstream_error(text: str, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        parse_label_selector(text)
    assert (caught.value.code, caught.value.reason, caught.value.message) == (400, "BadRequest", message)


def test_label_value_errors_name_the_key() -> None:
    with pytest.raises(ApiError, match=r'values\[0\]\[env\]: Invalid value: "b@d": a valid label must be'):
        parse_label_selector("env=b@d")


@pytest.mark.parametrize(
    ("text", "canonical"),
    [
        ("b=1,a", "a,b=1"),
        (" a in ( y,x , y)", "a in (x,y)"),
        ("!a", "!a"),
        ("x notin (a)", "x notin (a)"),
        ("n>1", "n>1"),
    ],
)
def test_label_selector_text_is_canonical(text: str, canonical: str) -> None:
    assert parse_label_selector(text).text == canonical
    assert parse_label_selector(canonical).text == canonical


def test_label_selector_converts_api_object_form() -> None:
    expressions = [
        {"key": "env", "operator": "In", "values": ["prod", "dev"]},
        {"key": "x", "operator": "DoesNotExist"},
        {"key": "t", "operator": "Exists"},
    ]
    selector = compile_label_selector({"matchLabels": {"tier": "web"}, "matchExpressions": expressions})
    assert selector.text == "env in (dev,prod),t,tier=web,!x"
    assert [name for name, labels in OBJECTS.items() if selector.matches(labels)] == ["a"]
    assert compile_label_selector({}) is EVERYTHING
    assert compile_label_selector(None) is NOTHING
    assert not NOTHING.matches({})
    assert not NOTHING.matches_all
    assert compile_label_selector({"matchExpressions": [{"key": "a", "operator": "Near"}]}) is NOTHING
    assert compile_map_selector({"a": "b"}).text == "a=b"


def test_field_selector_parses_and_matches_requirements() -> None:
    selector = parse_field_selector("spec.nodeName=n1,status.phase!=Running,metadata.name==x")
    assert selector.requirements == (
        ("metadata.name", "=", "x"),
        ("spec.nodeName", "=", "n1"),
        ("status.phase", "!=", "Running"),
    )
    assert selector.matches({"metadata.name": "x", "spec.nodeName": "n1", "status.phase": "Pending"})
    assert not selector.matches({"metadata.name": "x", "spec.nodeName": "n1", "status.phase": "Running"})
    assert selector.get_required_value("spec.nodeName") == "n1"
    assert selector.get_required_value("status.phase") is None
    assert selector.without_requirement("spec.nodeName").text == "metadata.name=x,status.phase!=Running"
    contradiction = parse_field_selector("metadata.name=p1,metadata.name=p2")
    assert contradiction.without_requirement("metadata.name").text == "metadata.name=p2"
    assert parse_field_selector("spec.nodeName=").matches({})
    assert parse_field_selector("").matches_all


@pytest.mark.parametrize(
    ("text", "requirement"),
    [
        (r"a=x\,y", ("a", "=", "x,y")),
        (r"a=x\=y", ("a", "=", "x=y")),
        (r"a==x\\y", ("a", "=", "x\\y")),
        (r"a!=\=", ("a", "!=", "=")),
    ],
)
def test_field_values_may_be_escaped(text: str, requirement: tuple[str, str, str]) -> None:
    assert parse_field_selector(text).requirements == (requirement,)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a=b=c", "invalid field selector: unescaped character in value: 61"),
        ("a===b", "invalid field selector: unescaped character in value: 61"),
        (r"a=b\q", r"invalid field selector: invalid escape sequence: \q"),
        ("a=b\\", "invalid field selector: invalid escape sequence: \\"),
        (r"a=b\,c,d", r"invalid selector: 'a=b\,c,d'; can't understand 'd'"),
    ],
)
def test_field_selector_rejects_invalid_escaping(text: str, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        parse_field_selector(text)
    assert (caught.value.code, caught.value.message) == (400, message)


@pytest.mark.parametrize(
    ("plural", "text", "message"),
    [
        ("pods", "metadata.labels.x=1", "field label not supported: metadata.labels.x"),
        ("pods", "=x", "field label not supported: "),
        (
            "configmaps",
            "data.x=1",
            '"data.x" is not a known field selector: only "metadata.name", "metadata.namespace"',
        ),
        ("pods", "metadata.name", "invalid selector: 'metadata.name'; can't understand 'metadata.name'"),
        (
            "pods",
            "metadata.name in (a)",
            "invalid selector: 'metadata.name in (a)'; can't understand 'metadata.name in (a)'",
        ),
        ("nodes", "metadata.namespace=x", "field label not supported: metadata.namespace"),
    ],
)
def test_field_selector_rejects_unsupported_fields_and_syntax(plural: str, text: str, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        compile_field_selector(text, get_type("", plural))
    assert (caught.value.code, caught.value.message) == (400, message)


def test_field_selector_aliases_map_to_stored_fields() -> None:
    events = get_type("events.k8s.io", "events")
    assert compile_field_selector("regarding.name=p,reportingController=c", events).requirements == (
        ("involvedObject.name", "=", "p"),
        ("reportingComponent", "=", "c"),
    )
    assert compile_field_selector("spec.host=n", get_type("", "pods")).get_required_value("spec.nodeName") == "n"


@given(st.text(alphabet="ab=!(),<> in\tnot@-."))
def test_parsers_raise_only_api_errors_on_arbitrary_text(text: str) -> None:
    for parse in (parse_label_selector, parse_field_selector):
        with contextlib.suppress(ApiError):
            parse(text).matches({})


@pytest.mark.parametrize("text", [r"a!=x\,b!\=y", "a!=x,b!=y", r"a=x\\"])
def test_field_selector_text_keeps_escapes(text: str) -> None:
    """Watches share their events if their selectors have the same text."""
    assert parse_field_selector(text).text == text
