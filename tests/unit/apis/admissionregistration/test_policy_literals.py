"""Tests for rewriting the Object and JSONPatch literals of CEL mutations."""

from typing import Any

import pytest

from kube32_sim.apis.admissionregistration.literals import (
    TYPE_KEY,
    restore_type_names,
    rewrite_literals,
    strip_type_tags,
    validate_type_names,
)


def tagged(name: str, fields: str = "") -> str:
    """Return the tagged map that a literal is rewritten to."""
    return f'{{"\\u0000type": dyn("{name}"), {fields}}}'


@pytest.mark.parametrize(
    ("source", "checked", "evaluated"),
    [
        ("object.spec", "object.spec", "object.spec"),
        ("Object{}", "Object{}", tagged("Object")),
        ("Object{spec: x}", "Object{spec: x}", tagged("Object", '"spec":dyn( x)')),
        (
            "Object{spec: Object.spec{replicas: 3}}",
            "Object{spec: Object_spec{replicas: 3}}",
            tagged("Object", '"spec":dyn( ' + tagged("Object.spec", '"replicas":dyn( 3)') + ")"),
        ),
        ("Object.a . b {c: 1}", "Object_a_b   {c: 1}", " " + tagged("Object.a.b", '"c":dyn( 1)')),
        (
            'Object{?a: x ? y : z, b: {"c": d}}',
            'Object{?a: x ? y : z, b: {"c": d}}',
            tagged("Object", '?"a": x ? y : z, "b":dyn( {"c": d})'),
        ),
        (
            "Object{a: f(x, y), b: [p ? q : r, s], c: p ? q : r}",
            "Object{a: f(x, y), b: [p ? q : r, s], c: p ? q : r}",
            tagged("Object", '"a":dyn( f(x, y)), "b":dyn( [p ? q : r, s]), "c":dyn( p ? q : r)'),
        ),
        ('"Object{a: 1}"', '"Object{a: 1}"', '"Object{a: 1}"'),
        ("// Object{a: 1}\nx", "// Object{a: 1}\nx", "// Object{a: 1}\nx"),
        ("x.Object{a: 1}", "x.Object{a: 1}", "x.Object{a: 1}"),
        ("Objects{a: 1}", "Objects{a: 1}", "Objects{a: 1}"),
        ("Object.spec", "Object.spec", "Object.spec"),
        ('[JSONPatch{op: "add"}]', '[JSONPatch{op: "add"}]', "[" + tagged("JSONPatch", '"op":dyn( "add")') + "]"),
        ("}}Object{a", "}}Object{a", '}}{"\\u0000type": dyn("Object"), "a"'),
    ],
)
def test_rewrite_literals_produces_checked_and_evaluated_source(source: str, checked: str, evaluated: str) -> None:
    result = rewrite_literals(source)
    assert result.checked == checked
    assert len(result.checked) == len(source)
    assert result.evaluated.strip() == evaluated.strip()


def test_literal_types_collect_fields_from_expression() -> None:
    result = rewrite_literals("x ? Object{spec: Object.spec{a: 1}} : Object{metadata: y, spec: Object.spec{b: 2}}")
    fields = {name: list(kind.fields or ()) for name, kind in result.types.items()}
    assert fields == {"Object": ["spec", "metadata"], "Object_spec": ["a", "b"]}
    assert restore_type_names("no 'Object_spec' in Object_spec{", result) == "no 'Object.spec' in Object.spec{"


def test_strip_type_tags_removes_nested_tags() -> None:
    value = {TYPE_KEY: "Object", "a": [{TYPE_KEY: "Object.a", "b": 1}]}
    assert strip_type_tags(value) == {"a": [{"b": 1}]}


@pytest.mark.parametrize(
    ("value", "error"),
    [
        ({TYPE_KEY: "Object", "spec": {TYPE_KEY: "Object.spec", "x": 1}}, ""),
        ({TYPE_KEY: "Object", "spec": {TYPE_KEY: "Object.wrong"}}, 'unexpected type name "Object.wrong", expected'),
        ({TYPE_KEY: "Object", "a": [{TYPE_KEY: "Object.a", "b": {TYPE_KEY: "Object.a.b"}}]}, ""),
        ({TYPE_KEY: "Object", "a": {"k": {TYPE_KEY: "Object.b"}}}, '"Object.b", expected "Object.a"'),
        ({TYPE_KEY: "Object.spec", "x": {TYPE_KEY: "Object.spec.x"}}, ""),
    ],
)
def test_type_name_must_match_field_path(value: Any, error: str) -> None:
    result = validate_type_names(value)
    assert bool(result) == bool(error)
    assert error in "".join(result)
