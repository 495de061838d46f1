"""Test evaluating `x-kubernetes-validations` rules against custom resources."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.cel.budget import OUT_OF_BUDGET_MSG
from kube32_sim.apis.cel.rules import SchemaRules, has_rules
from tests.support.crds import object_schema


def _rules(*rules: str | JsonObject) -> JsonObject:
    return {"x-kubernetes-validations": [{"rule": rule} if isinstance(rule, str) else rule for rule in rules]}


def _spec(schema: JsonObject) -> SchemaRules:
    return SchemaRules(object_schema(spec=schema))


def _validate(rules: SchemaRules, new: Any, old: Any = None) -> list[str]:
    """Validate an object with the given new and old specs, and return the error messages."""
    old_obj = None if old is None else {"metadata": {"name": "x"}, "spec": old}
    obj = {"metadata": {"name": "x", "labels": {"a": "b"}}, "spec": new}
    return [str(error) for error in rules.validate(obj, old_obj, api_version="g.io/v1", kind="Thing")]


def _object(properties: JsonObject, *rules: str | JsonObject, **extra: Any) -> JsonObject:
    return {"type": "object", "properties": properties, **_rules(*rules), **extra}


_INT, _STRING = {"type": "integer"}, {"type": "string"}
_FAILS = "Invalid value: failed rule: "


def test_has_rules_finds_nested_rules() -> None:
    assert not has_rules(object_schema(a={"type": "array", "items": _STRING}))
    assert has_rules({"type": "object", "additionalProperties": {**_STRING, **_rules("true")}})
    assert has_rules({"type": "array", "items": {"type": "string", "allOf": [_rules("true")]}})
    assert _validate(SchemaRules({"type": "object"}), {}) == []


def test_error_uses_message_reason_and_field_path_of_rule() -> None:
    schema = _object(
        {"n": _INT, "m": {"type": "object", "additionalProperties": _INT}, "o": _object({"p.q": _INT})},
        " self.n > 10 ",
        {"rule": "self.n > 10", "message": " too small "},
        {"rule": "self.n > 10", "message": "no", "messageExpression": "'not ' + string(self.n)"},
        {"rule": "self.n > 10", "message": "instead", "messageExpression": "self.nope"},
        {"rule": "self.n > 10", "messageExpression": "' '"},
        {"rule": "self.n > 10", "messageExpression": "'a\\nb'"},
        {"rule": "self.n > 10", "reason": "FieldValueForbidden", "fieldPath": ".n"},
        {"rule": "self.n > 10", "reason": "FieldValueRequired", "fieldPath": ".m['a.b']"},
        {"rule": "self.n > 10", "reason": "FieldValueDuplicate", "fieldPath": ".o['p.q']"},
        {"rule": "self.n > 10", "reason": "FieldValueInvalid"},
    )
    assert _validate(_spec(schema), {"n": 1}) == [
        f"spec: {_FAILS}self.n > 10",
        "spec: Invalid value: too small",
        "spec: Invalid value: not 1",
        "spec: Invalid value: instead",
        f"spec: {_FAILS}self.n > 10",
        f"spec: {_FAILS}self.n > 10",
        "spec.n: Forbidden: failed rule: self.n > 10",
        "spec.m[a.b]: Required value: failed rule: self.n > 10",
        "spec.o.p.q: Duplicate value",
        f"spec: {_FAILS}self.n > 10",
    ]


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        ("self.nope == 1", "no such key: nope evaluating rule: self.nope == 1"),
        ({"rule": "self.n / 0 == 1", "message": "why"}, "division by zero evaluating rule: why"),
        (
            "self.any + 1 == 2",
            "'no such overload': call arguments did not match a supported operator, function or macro signature "
            "for rule: self.any + 1 == 2",
        ),
        ("self.gone(1)", None),
    ],
)
def test_evaluation_and_compile_errors_are_reported(rule: str | JsonObject, message: str | None) -> None:
    schema = _object({"n": _INT, "any": {"x-kubernetes-int-or-string": True}}, rule)
    errors = _validate(_spec(schema), {"n": 1, "any": "x"})
    if message is None:
        assert errors[0].startswith('spec: Invalid value: "object": rule compile error: compilation failed: ERROR: ')
    else:
        assert errors == [f'spec: Invalid value: "object": {message}']


def test_rules_of_one_object_share_a_cost_budget() -> None:
    schema = {"type": "array", "items": {"type": "string", **_rules("self.contains(self)")}}
    assert _validate(_spec(schema), ["x" * 9000] * 12) == []
    assert _validate(_spec(schema), ["x" * 9000] * 20) == [f'spec[12]: Invalid value: "string": {OUT_OF_BUDGET_MSG}']


def test_exceeding_cost_limit_skips_remaining_rules() -> None:
    rule = "self.all(a, a in self)"
    schema = {"type": "array", "items": _INT, **_rules(rule, "false")}
    message = (
        "'operation cancelled: actual cost limit exceeded': no further validation rules will be run due to call cost"
    )
    assert _validate(_spec(schema), list(range(1000))) == [
        f'spec: Invalid value: "array": {message} exceeds limit for rule: {rule}'
    ]


def test_rules_apply_at_every_level() -> None:
    """Rules run on items, map values, properties and allOf, but not on absent or null values."""
    schema = _object(
        {
            "list": {"type": "array", "items": {**_STRING, **_rules("self != 'bad'"), "nullable": True}},
            "map": {"type": "object", "additionalProperties": {**_INT, **_rules("self < 5")}},
            "absent": {**_INT, **_rules("false")},
            "null": {**_INT, "nullable": True, **_rules("false")},
            "unknown": {"x-kubernetes-preserve-unknown-fields": True, **_rules("false")},
        },
        allOf=[{**_rules("size(self.list) == 9"), "properties": {"list": {"items": _rules("self != 'worse'")}}}],
    )
    value = {"list": ["ok", "bad", None, "worse"], "map": {"a": 9, "b": 1}, "null": None, "unknown": 1}
    assert _validate(_spec(schema), value) == [
        f"spec: {_FAILS}size(self.list) == 9",
        "spec.list[3]: Invalid value: \"worse\": failed rule: self != 'worse'",
        "spec.list[1]: Invalid value: \"bad\": failed rule: self != 'bad'",
        "spec.map[a]: Invalid value: 9: failed rule: self < 5",
    ]


def test_root_rules_see_kind_and_name_but_not_labels() -> None:
    rules = SchemaRules(
        {
            "type": "object",
            **_rules(
                "self.kind == 'Thing' && self.apiVersion == 'g.io/v1' && self.metadata.name == 'x'",
                "has(self.metadata.labels)",
            ),
        }
    )
    assert _validate(rules, {}) == [f"<nil>: {_FAILS}has(self.metadata.labels)"]


def test_values_follow_schema_types_and_field_names_are_escaped() -> None:
    properties: JsonObject = {
        "number": {"type": "number"},
        "when": {"type": "string", "format": "date-time"},
        "day": {"type": "string", "format": "date"},
        "span": {"type": "string", "format": "duration"},
        "data": {"type": "string", "format": "byte"},
        "port": {"x-kubernetes-int-or-string": True},
        "list": {"type": "array", "items": {"type": "number"}},
        "map": {"type": "object", "additionalProperties": {"type": "string", "format": "duration"}},
        "a-b.c/d__e": _INT,
        "namespace": _object({"in": _INT}),
        "1st": _INT,
    }
    schema = _object(
        properties,
        "type(self.number) == double && self.number == 2.0 && self.list.all(x, type(x) == double)",
        "self.when == timestamp('2020-01-02T03:04:05.5Z') && self.day == timestamp('2020-01-02T00:00:00Z')",
        "self.span == duration('90m') && self.map['a-b'] == duration('48h')",
        "self.data == b'ab' && (type(self.port) == string ? self.port == 'http' : self.port == 80)",
        "self.a__dash__b__dot__c__slash__d__underscores__e == 1 && self.__namespace__.__in__ == 2",
    )
    value = {
        "number": 2,
        "when": "2020-01-02t04:04:05.5+01:00",
        "day": "2020-01-02",
        "span": "1h30m",
        "data": "YWI=",
        "port": 80,
        "list": [1, 2.5],
        "map": {"a-b": "2 days"},
        "a-b.c/d__e": 1,
        "namespace": {"in": 2},
        "1st": 1,
    }
    assert _validate(_spec(schema), value) == []
    assert _validate(_spec(schema), {**value, "port": "http"}) == []
    assert (
        len(_validate(_spec(schema), {**value, "number": 3, "when": "x", "span": "-1h", "data": "YQ==", "port": 1}))
        == 4
    )


@pytest.mark.parametrize("field", ["namespace", "__namespace__"])
def test_field_named_after_reserved_word_has_two_spellings(field: str) -> None:
    rule = f"has(self.{field}) && self.{field} != 'x' && self.?{field}.hasValue()"
    rules = _spec(_object({"namespace": _STRING}, rule))
    assert _validate(rules, {"namespace": "a"}) == []
    assert _validate(rules, {"namespace": "x"}) == _validate(rules, {}) == [f"spec: {_FAILS}{rule}"]


def test_stored_value_of_wrong_type_is_an_error_only_if_rule_reads_it() -> None:
    spec = {"n": "one", "m": 1}
    assert _validate(_spec(_object({"n": _INT, "m": _INT}, "self.m == 1")), spec, spec) == []
    numbers = {"type": "object", "additionalProperties": _INT, **_rules("self.all(key, key != '')")}
    assert _validate(_spec(numbers), spec, spec) == []
    problem = "invalid data, expected int, got string evaluating rule: self == oldSelf"
    assert _validate(_spec(_object({"n": _INT}, "self == oldSelf")), spec, spec) == [
        f'spec: Invalid value: "object": {problem}'
    ]
    rules = _spec(_object({"n": {**_INT, **_rules("self > 0", "self == oldSelf")}}))
    assert _validate(rules, {"n": 1}, spec) == [f'spec.n: Invalid value: "integer": {problem}']


def test_null_field_counts_as_absent() -> None:
    rules = _spec(_object({"n": {**_INT, "nullable": True}}, "!has(self.n) || self.n > 0", "self.?n.orValue(1) == 1"))
    assert _validate(rules, {"n": None}) == []
    assert _validate(rules, {"n": None}, {"n": None}) == []
    assert len(_validate(rules, {"n": 0})) == 2


def test_sets_and_list_maps_are_compared_without_order_and_merged() -> None:
    numbers = {"type": "array", "items": _INT, "x-kubernetes-list-type": "set"}
    ports = {
        "type": "array",
        "items": _object({"zone": _STRING, "n": _INT}),
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["zone"],
    }
    schema = _object(
        {"set": numbers, "a": ports, "b": ports},
        "self.set == [2, 1] && self.set != [1, 3] && [2, 1] != self.set && self.set[0] == 1 && 2 in self.set",
        "(self.set + [3, 2]).map(n, n) == [1, 2, 3] && self.set.all(index, n, n == index + 1)",
        "self.a != self.b && (self.a + self.b).map(port, port.n) == [3, 2, 4]",
    )
    first = [{"zone": "x", "n": 1}, {"zone": "y", "n": 2}]
    second = [{"zone": "z", "n": 4}, {"zone": "x", "n": 3}]
    assert _validate(_spec(schema), {"set": [1, 2], "a": first, "b": second}) == []


def test_transition_rules_need_an_old_value() -> None:
    schema = _object({"n": {**_INT, **_rules("self >= oldSelf")}}, "!has(oldSelf.n) || has(self.n)")
    rules = _spec(schema)
    assert _validate(rules, {"n": 1}) == []
    assert _validate(rules, {"n": 1}, {"n": 1}) == []
    assert _validate(rules, {"n": 1}, {"n": 2}) == ["spec.n: Invalid value: 1: failed rule: self >= oldSelf"]
    assert _validate(rules, {"n": 1}, {}) == []
    assert _validate(rules, {}, {"n": 1}) == [f"spec: {_FAILS}!has(oldSelf.n) || has(self.n)"]


def test_optional_old_self_runs_rule_without_old_value() -> None:
    rule = {
        "rule": "oldSelf.hasValue() ? oldSelf.value() <= self : self == 0",
        "optionalOldSelf": True,
        "messageExpression": "'was %d'.format([oldSelf.orValue(-1)])",
    }
    rules = _spec(_object({"n": {**_INT, **_rules(rule, "self >= oldSelf")}}))
    assert _validate(rules, {"n": 0}) == []
    assert _validate(rules, {"n": 1}) == ["spec.n: Invalid value: 1: was -1"]
    assert _validate(rules, {"n": 1}, {"n": 2}) == [
        "spec.n: Invalid value: 1: was 2",
        "spec.n: Invalid value: 1: failed rule: self >= oldSelf",
    ]


def test_map_list_items_are_correlated_by_key() -> None:
    items = _object({"name": _STRING, "n": _INT}, "self.n == oldSelf.n")
    listed = {"type": "array", "items": items, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    old = [{"name": "a", "n": 1}, {"name": "b", "n": 2}]
    new = [{"name": "c", "n": 9}, {"name": "b", "n": 2}, {"name": "a", "n": 3}]
    assert _validate(_spec(listed), new, old) == [f"spec[2]: {_FAILS}self.n == oldSelf.n"]
    assert _validate(_spec({**listed, "x-kubernetes-list-type": "atomic"}), new, old) == []


def test_ratcheting_ignores_errors_in_unchanged_values() -> None:
    """Transition rules and rules nested in `allOf` still fail."""
    items = _object({"name": _STRING, "n": {**_INT, **_rules("self > 5")}})
    keyed = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    schema = _object(
        {
            "a": {**_INT, **_rules("self > 5")},
            "b": {**_INT, **_rules("self > oldSelf")},
            "list": {"type": "array", "items": items, **keyed},
        },
        "self.a > 6",
        allOf=[{"properties": {"a": _rules("self > 7")}}],
    )
    old = {"a": 1, "b": 1, "list": [{"name": "x", "n": 1}, {"name": "y", "n": 1}]}
    nested = "spec.a: Invalid value: 1: failed rule: self > 7"
    assert _validate(_spec(schema), old, old) == [
        nested,
        "spec.b: Invalid value: 1: failed rule: self > oldSelf",
    ]
    changed = {**old, "b": 2, "list": [{"name": "y", "n": 2}, {"name": "x", "n": 1}]}
    assert _validate(_spec(schema), changed, old) == [
        f"spec: {_FAILS}self.a > 6",
        nested,
        "spec.list[0].n: Invalid value: 2: failed rule: self > 5",
    ]
    assert len(_validate(_spec(schema), old)) == 5


@pytest.mark.parametrize(
    ("extra", "new", "old", "same"),
    [
        ({}, ["a", "b"], ["b", "a"], False),
        ({"x-kubernetes-list-type": "set"}, ["a", "b"], ["b", "a"], True),
        ({"x-kubernetes-list-type": "set"}, ["a", "b"], ["b", "c"], False),
        ({"x-kubernetes-list-type": "set"}, ["a", "b"], ["b"], False),
    ],
)
def test_set_list_equality_ignores_order(extra: JsonObject, new: list[str], old: list[str], same: bool) -> None:
    schema = _object({"list": {"type": "array", "items": _STRING, **extra}}, "self.list == oldSelf.list")
    assert (_validate(_spec(schema), {"list": new}, {"list": old}) == []) is same


def test_map_list_equality_ignores_order() -> None:
    items = _object({"k": _STRING, "tags": {"type": "array", "items": _STRING, "x-kubernetes-list-type": "set"}})
    listed = {"type": "array", "items": items, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]}
    nested = {"type": "array", "items": {"type": "object", "additionalProperties": {**listed, **_rules()}}}
    rules = _spec({**nested, **_rules("self == oldSelf")})
    new = [{"v": [{"k": "a", "tags": ["x", "y"]}, {"k": "b"}]}]
    assert _validate(rules, new, [{"v": [{"k": "b"}, {"k": "a", "tags": ["y", "x"]}]}]) == []
    assert len(_validate(rules, new, [{"v": [{"k": "b"}, {"k": "a", "tags": ["z", "x"]}]}])) == 1
    assert len(_validate(rules, new, [{"v": [{"k": "b"}, {"k": "c"}]}])) == 1


def test_validation_does_not_modify_object() -> None:
    value = {"n": 1, "list": ["b", "a"]}
    schema = _object({"n": {"type": "number"}, "list": {"type": "array", "items": _STRING}}, "self.n < oldSelf.n")
    _validate(_spec(schema), value, {"n": 2, "list": ["a"]})
    assert value == {"n": 1, "list": ["b", "a"]}
    assert isinstance(value["n"], int)


def test_map_values_are_converted_when_all_entries_are_read() -> None:
    rule = "[1].transformMapEntry(i, v, self).a / 2.0 == 0.5"
    numbers = {"type": "object", "additionalProperties": {"type": "number"}, **_rules(rule)}
    assert _validate(_spec(numbers), {"a": 1}) == []


@pytest.mark.parametrize(("key", "is_equal"), [("zone", True), ("namespace", False)])
def test_map_list_comparison_does_not_find_key_named_after_reserved_word(key: str, is_equal: bool) -> None:
    """kube-apiserver has this bug, so such a rule must not pass here."""
    schema = {
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name", key],
        "items": _object({"name": _STRING, key: _STRING}),
        **_rules("self == oldSelf"),
    }
    distinct_names = [{"name": "a", key: "x"}, {"name": "b", key: "x"}]
    assert _validate(_spec(schema), distinct_names, distinct_names[::-1]) == []
    same_name = [{"name": "a", key: "x"}, {"name": "a", key: "y"}]
    assert (_validate(_spec(schema), same_name, same_name) == []) is is_equal


@pytest.mark.parametrize("prefix", ["'`' != ''", r'"\"`" != r"\d"', "'''a'`''' != ''", "true // it's `\n"])
def test_backtick_is_allowed_only_in_strings_and_comments(prefix: str) -> None:
    assert _validate(_spec(_object({"n": _INT}, f"{prefix} && self.n == 1")), {"n": 1}) == []
    [error] = _validate(_spec(_object({"n": _INT}, f"{prefix} && self.`n` == 1 && '' == ''")), {"n": 1})
    assert "unsupported syntax: '`'" in error
