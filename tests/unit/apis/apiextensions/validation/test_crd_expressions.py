"""Compile errors and cost limits of CEL rules when a CRD is written."""

import json
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.field_paths import normalize_field_path
from kube32_sim.apis.apiextensions.validation.expressions import check_schema_rules
from tests.support.crds import object_schema

_INT = {"type": "integer"}


def _rule_errors(schema: JsonObject, old: JsonObject | None = None) -> list[tuple[str, str]]:
    return [(error.field, error.message) for error in check_schema_rules(schema, "s", old)]


def _with_rule(rule: str, schema: JsonObject, **fields: Any) -> JsonObject:
    return {**schema, "x-kubernetes-validations": [{"rule": rule, **fields}]}


def _format_rule(rule: str, message: str = "", optional: bool | None = None) -> str:
    fields = {"Rule": rule, "Message": "", "MessageExpression": message, "Reason": None, "FieldPath": ""}
    return json.dumps({**fields, "OptionalOldSelf": optional}, separators=(",", ":"))


_TYPES: JsonObject = {
    "type": "object",
    "properties": {
        "n": _INT,
        "text": {"type": "string", "maxLength": 10},
        "any": {"x-kubernetes-int-or-string": True},
        "when": {"type": "string", "format": "date-time"},
        "span": {"type": "string", "format": "duration"},
        "data": {"type": "string", "format": "byte", "maxLength": 10},
        "ratio": {"type": "number"},
        "map": {"type": "object", "additionalProperties": _INT, "maxProperties": 5},
        "lists": {"type": "array", "maxItems": 3, "items": {"type": "array", "maxItems": 3, "items": _INT}},
        "a-b": {"type": "object", "properties": {"if": {"type": "boolean"}}},
        "embedded": {"type": "object", "x-kubernetes-embedded-resource": True},
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        "unknown": {"x-kubernetes-preserve-unknown-fields": True},
        "fooBar": {"type": "object", "additionalProperties": _INT, "maxProperties": 5},
        "foo_Bar": {"type": "object", "additionalProperties": _INT, "maxProperties": 5},
    },
}


@pytest.mark.parametrize(
    "rule",
    [
        "self.n < 1.5 && self.ratio < 1 && self.any == 'x' && self.any == 1",
        "self.when < timestamp('2020-01-01T00:00:00Z') && self.span > duration('1h') && self.data == b'a'",
        "self.map['a'] == 1 && self.map.all(k, k != 'b' && self.map[k] > 1) && self.fooBar['a'] == self.foo_Bar['b']",
        "self.lists[0][0] == 1 && self.lists.all(l, l.all(x, x > 0))",
        "self.a__dash__b.__if__",
        "has(self.a__dash__b.if) && self.a__dash__b.if && self.a__dash__b.?if.orValue(true)",
        "self.embedded.metadata.name == self.embedded.kind && self.metadata.name == self.apiVersion",
        "has(self.n) && self.?n.orValue(1) == 1 && self == oldSelf",
    ],
)
def test_rules_compile_for_all_schema_types(rule: str) -> None:
    assert _rule_errors(_with_rule(rule, _TYPES)) == []


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        ("self.nope == 1", "undefined field 'nope'"),
        ("self.namespace == 'a'", "undefined field 'namespace'"),
        ("self.unknown == 1", "undefined field 'unknown'"),
        ("self.free.x == 1", "undefined field 'x'"),
        ("self.metadata.labels.a == 'b'", "undefined field 'labels'"),
        ("self.map.x == 'a'", "found no matching overload for '_==_' applied to '(int, string)'"),
        ("self.when == 'a'", "found no matching overload for '_==_' applied to '(timestamp, string)'"),
        ("self.text == self.n", "found no matching overload for '_==_' applied to '(string, int)'"),
        ("object.n == 1", "undeclared reference to 'object' (in container '')"),
    ],
)
def test_rule_that_does_not_match_schema_is_rejected(rule: str, message: str) -> None:
    (field, detail), *_ = _rule_errors(_with_rule(rule, _TYPES))
    assert field == "s.x-kubernetes-validations[0].rule"
    assert detail.startswith(f"Invalid value: {_format_rule(rule)}: compilation failed: ERROR: <input>:1:")
    assert f": {message}\n | {rule}\n | " in detail


@pytest.mark.parametrize("call", ["find('{}')", "findAll('{}')[0]", "findAll('{}', 1)[0]"])
@pytest.mark.parametrize(
    ("pattern", "reason"),
    [("(", "missing closing )"), ("a?" * 7000, "expression too large")],
    ids=["invalid", "oversized"],
)
def test_unusable_constant_pattern_in_find_is_rejected(call: str, pattern: str, reason: str) -> None:
    source = f"self.text.{call.format(pattern)}"
    [(_, detail)] = _rule_errors(_with_rule(f"{source} == ''", _TYPES))
    assert f": program instantiation failed: error parsing regexp: {reason}" in detail
    [(_, detail)] = _rule_errors(_with_rule("true", _TYPES, messageExpression=source))
    assert f": messageExpression instantiation failed: error parsing regexp: {reason}" in detail


def test_rule_must_return_bool_and_message_expression_string() -> None:
    path = "s.x-kubernetes-validations[0]"
    assert _rule_errors(_with_rule("self.n", _TYPES)) == [
        (f"{path}.rule", f"Invalid value: {_format_rule('self.n')}: cel expression must evaluate to a bool")
    ]
    assert _rule_errors(_with_rule("true", _TYPES, messageExpression="self.n")) == [
        (
            f"{path}.messageExpression",
            f"Invalid value: {_format_rule('true', 'self.n')}: messageExpression must evaluate to a string",
        )
    ]
    ((field, detail),) = _rule_errors(_with_rule("true", _TYPES, messageExpression="self.nope"))
    assert field == f"{path}.messageExpression"
    assert detail.startswith(
        f"Invalid value: {_format_rule('true', 'self.nope')}: messageExpression compilation failed: ERROR"
    )


def test_optional_old_self_changes_type_and_requires_old_self() -> None:
    assert _rule_errors(_with_rule("oldSelf.orValue(1) == self", _INT, optionalOldSelf=True)) == []
    assert len(_rule_errors(_with_rule("oldSelf.orValue(1) == self", _INT))) == 1
    assert _rule_errors(_with_rule("self == 1", _INT, optionalOldSelf=False)) == [
        (
            "s.x-kubernetes-validations[0].optionalOldSelf",
            "Invalid value: false: may not be set if oldSelf is not used in rule",
        )
    ]


@pytest.mark.parametrize(("kind", "error_count"), [("map", 0), ("set", 1), ("atomic", 1), (None, 1)])
def test_old_self_is_allowed_only_in_items_of_map_lists(kind: str | None, error_count: int) -> None:
    items = object_schema(k=_with_rule("self == oldSelf", _INT))
    listed = {"type": "array", "maxItems": 3, "items": items, "x-kubernetes-list-map-keys": ["k"]}
    schema = object_schema(l={**listed, "x-kubernetes-list-type": kind})
    errors = _rule_errors(
        {**schema, "properties": {"l": {**listed, **({"x-kubernetes-list-type": kind} if kind else {})}}}
    )
    detail = "oldSelf cannot be used on the uncorrelatable portion of the schema within s.properties[l]"
    path = "s.properties[l].items.properties[k].x-kubernetes-validations[0].rule"
    assert errors == [(path, f'Invalid value: "self == oldSelf": {detail}')] * error_count


_TEXTS = {"type": "array", "items": {"type": "string"}}
_EXPENSIVE = object_schema(l=_with_rule("self.all(x, x.contains('a'))", _TEXTS))


def test_rule_over_cost_limit_is_rejected() -> None:
    errors = _rule_errors(_EXPENSIVE)
    path = "s.properties[l].x-kubernetes-validations[0].rule"
    exceeds = (
        "exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, "
    )
    total = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema"
    assert [field for field, _ in errors] == [path, path, "s"]
    assert errors[0][1].startswith(f"Forbidden: estimated rule cost {exceeds}")
    assert errors[2][1].startswith(f"Forbidden: {total} {exceeds}")


def test_per_rule_cost_limit_is_skipped_for_unchanged_schema() -> None:
    cheaper = {"type": "array", "items": {"type": "string", "maxLength": 100}}
    expensive = _with_rule("self.all(x, x.contains('a'))", cheaper)
    assert [message.split(" ")[1] for _, message in _rule_errors(expensive)] == ["estimated"]
    assert _rule_errors(expensive, expensive) == []
    assert len(_rule_errors(expensive, {**expensive, "description": "before"})) == 1


def test_defaults_must_satisfy_rules() -> None:
    schema = object_schema(n=_with_rule("self > 5", {**_INT, "default": 1}))
    assert _rule_errors(schema) == [("s.properties[n].default", "Invalid value: 1: failed rule: self > 5")]


def test_rule_on_untyped_value_is_rejected() -> None:
    schema = object_schema(u=_with_rule("true", {"x-kubernetes-preserve-unknown-fields": True}))
    detail = "Internal error: internal error: failed to retrieve type information for x-kubernetes-validations"
    assert _rule_errors(schema) == [("s.properties[u].x-kubernetes-validations", detail)]


def test_object_with_too_many_fields_is_not_type_checked() -> None:
    schema = {"type": "object", "properties": {f"f{index}": _INT for index in range(5000)}}
    assert _rule_errors(_with_rule("self.f1 == 'x'", schema)) == []


def test_rules_in_all_of_use_enclosing_schema() -> None:
    nested = {"x-kubernetes-validations": [{"rule": "self.n == 1"}, {"rule": "self.nope == 1"}]}
    ((field, _),) = _rule_errors({**_TYPES, "allOf": [nested]})
    assert field == "s.allOf[0].x-kubernetes-validations[1].rule"


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (".n", "n"),
        (".a-b.if", "a-b.if"),
        ("['a-b']['if']", "a-b.if"),
        (".map.x", "map[x]"),
        (r".map['it\'s\n']", "map[it's\n]"),
        (".nope", ""),
        (".n.x", ""),
        ("n", ""),
        (".map[0]", ""),
    ],
)
def test_field_path_is_normalized_against_schema(path: str, expected: str) -> None:
    assert normalize_field_path(path, _TYPES) == expected
