"""Test the conversion of YAML to JSON values."""

from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.apimachinery.serializer.field_validation import MAX_STRICT_ERRORS
from kube32_sim.apimachinery.serializer.yamltext import MAX_DEPTH, MAX_NODES, YamlError, loads


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("a: 1", {"a": 1}),
        ("a: 0644", {"a": 420}),
        ("a: 0o17", {"a": 15}),
        ("a: 0x1F", {"a": 31}),
        ("a: 0b11", {"a": 3}),
        ("a: 1_000", {"a": 1000}),
        ("a: 1e3", {"a": 1000}),
        ("a: 1.5", {"a": 1.5}),
        ("a: 09", {"a": 9}),
        ("a: 8e41234", {"a": "8e41234"}),
        ("a: 0b-1", {"a": -1}),
        ("a: !!int '3'", {"a": 3}),
        ("a: 1:30", {"a": "1:30"}),
        ("a: 1.2.3", {"a": "1.2.3"}),
        ("a: 100m", {"a": "100m"}),
        ("a: '1'", {"a": "1"}),
        ("a: !!str 1", {"a": "1"}),
        ("a: yes\nb: Off\nc: 'no'", {"a": True, "b": False, "c": "no"}),
        ("a: ~\nb:\nc: null", {"a": None, "b": None, "c": None}),
        ("a: 2024-01-01", {"a": "2024-01-01"}),
        ("a: 2024-01-01T00:00:00Z", {"a": "2024-01-01T00:00:00Z"}),
        ("1: x\ntrue: w\n1.5: z", {"1": "x", "true": "w", "1.5": "z"}),
        ("a: !!binary aGk=", {"a": "hi"}),
        ("a: |\n  x\n  y\n", {"a": "x\ny\n"}),
        ("- 1\n- [2, {a: b}]", [1, [2, {"a": "b"}]]),
        ("a: &x {b: 1}\nc: *x", {"a": {"b": 1}, "c": {"b": 1}}),
        ("a: &x {b: 1, c: 2}\nd:\n  <<: *x\n  c: 3", {"a": {"b": 1, "c": 2}, "d": {"c": 3, "b": 1}}),
        (
            "a: &x {b: 1}\ne: &y {b: 2, f: 3}\nd: {<<: [*x, *y]}",
            {"a": {"b": 1}, "e": {"b": 2, "f": 3}, "d": {"b": 1, "f": 3}},
        ),
        ("a: 1\n---\nb: 2", {"a": 1}),
        ("", None),
        ("# nothing\n", None),
    ],
)
def test_yaml_converts_to_json_value(text: str, value: Any) -> None:
    actual, repeated = loads(text.encode())
    assert repeated == []
    assert actual == value


def test_duplicate_keys_are_reported_with_line_numbers() -> None:
    assert loads(b"a: 1\nb:\n  c: 1\n  c: 2\na: 3\n") == (
        {"a": 3, "b": {"c": 2}},
        ['line 4: key "c" already set in map', 'line 5: key "a" already set in map'],
    )


@pytest.mark.parametrize(
    "text",
    ["a: [b", "a: *x", "a: &x [*x]", "? [a]\n: b", "a: .inf", "<<: 5", "\t- a", "a: !!binary $", "\x00", "[" * 5000],
)
def test_invalid_or_non_json_yaml_is_rejected(text: str) -> None:
    with pytest.raises(YamlError):
        loads(text.encode())


def test_exponential_alias_expansion_is_rejected() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]" for n in range(1, 9)]
    with pytest.raises(YamlError, match="excessive aliasing"):
        loads("\n".join(lines).encode())


@pytest.mark.parametrize(
    ("anchor", "use"),
    [
        ("&a TEXT", "*a"),
        ("&a [[TEXT]]", "*a"),
        ("&a {k: TEXT}", "{<<: *a}"),
        ("&a TEXT", "{*a : 1}"),
        ("[&b TEXT, &a [*b]]", "*a"),
    ],
    ids=["scalar", "collection", "merge", "key", "alias of alias"],
)
def test_expanded_size_of_aliases_is_limited(anchor: str, use: str) -> None:
    definition = anchor.replace("TEXT", "x" * 100_000)
    value, _ = loads(f"[{definition}{f', {use}' * 30}]".encode())
    assert len(value) == 31
    with pytest.raises(YamlError, match="aliases expand to more than 3145728 bytes"):
        loads(f"[{definition}{f', {use}' * 32}]".encode())


@pytest.mark.sample(1)
@pytest.mark.parametrize("text", ["[{}]", "x: &x [1, 1, 1]\ny: [{}]"], ids=["nodes", "nodes behind aliases"])
def test_parser_stops_at_node_limit(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    item, size = ("*x", 4) if "&x" in text else ("1", 1)
    seen = 0

    def counted(data: bytes) -> Iterator[Any]:
        nonlocal seen
        for event in events(data):
            seen += 1
            yield event

    events = yamltext._parse_events
    monkeypatch.setattr(yamltext, "_parse_events", counted)
    monkeypatch.setattr(yamltext, "_MAX_ALIASED_NODES", 10 * MAX_NODES)
    body = text.replace("{}", f"{item}," * (3 * MAX_NODES // size)).encode()
    with pytest.raises(YamlError, match="more than 200000 nodes"):
        loads(body)
    assert seen <= MAX_NODES // size + 40
    fitting, _ = loads(text.replace("{}", f"{item}," * ((MAX_NODES - 10) // size)).encode())
    assert fitting


def test_duplicate_key_reports_are_limited() -> None:
    value, repeated = loads(b"a: 1\n" * 1000)
    assert value == {"a": 1}
    assert len(repeated) == MAX_STRICT_ERRORS


def test_merge_sources_are_not_copied() -> None:
    first, second = {"a": 1}, {"a": 2, "b": 3}
    direct, nested = yamltext._iter_merge_sources([[first], second])
    assert nested is first
    assert direct is second


def test_nesting_depth_is_limited() -> None:
    assert loads(b"[" * MAX_DEPTH + b"]" * MAX_DEPTH)[0]
    with pytest.raises(YamlError, match="nested more than 250 levels"):
        loads(b"[" * (MAX_DEPTH + 1) + b"]" * (MAX_DEPTH + 1))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
@pytest.mark.parametrize("line", ["\n", "\r", "\u2028"])
def test_tag_directive_count_is_limited(encoding: str, line: str) -> None:
    assert loads(f"%TAG !a! b{line}---{line}x: 1".encode(encoding))[0] == {"x": 1}
    text = "".join(f"%TAG !a{n}! b{line}" for n in range(30))
    with pytest.raises(YamlError, match="%TAG directives"):
        loads(f"{text}---{line}x: 1".encode(encoding))


def test_aliases_count_against_the_budget_of_every_parse() -> None:
    padding = b"#" * 5000 + b"\n"  # Small documents are not cached.
    data = padding + b"a: &x [1]\nb: *x"
    loads(data)
    with pytest.raises(YamlError, match="excessive aliasing"):
        loads(data, yamltext.AliasBudget(limit=1))


LIKE_NUMBERS = ("1e3", "0x1F", "010", "0o14", "1_000", "1:30", ".5", ".inf")
LIKE_OTHER_TYPES = ("y", "no", "~", "null", "", "=", "<<", "2026-01-01")
LIKE_SYNTAX = ("-", "a: b", "#", "a #b", "'", '"', "%")
NEED_ESCAPES_OR_FOLDING = ("a\nb\n", " a\n  b", "a\r\nb", "é\u0085\u2028", "\t", "\x07", "x" * 300)


@pytest.mark.parametrize("text", LIKE_NUMBERS + LIKE_OTHER_TYPES + LIKE_SYNTAX + NEED_ESCAPES_OR_FOLDING)
def test_yaml_strings_round_trip(text: str) -> None:
    data = yamltext.dumps({"k": text, text: [text]}, allow_unicode=True).encode()
    assert yamltext.loads(data) == ({"k": text, text: [text]}, [])
    assert yaml.safe_load(data) == {"k": text, text: [text]}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2026-01-02T03:04:05Z", '"2026-01-02T03:04:05Z"'),
        ("2026-01-02T03:04:05.678901+01:00", '"2026-01-02T03:04:05.678901+01:00"'),
        ("2026-01-02", '"2026-01-02"'),
        ("1:30", '"1:30"'),
        ("<<", '"<<"'),
        ("", '""'),
        ("null", '"null"'),
        ("yes", '"yes"'),
        ("10", '"10"'),
        ("a: b", "'a: b'"),
        ("10.0.0.1", "10.0.0.1"),
        ("10m", "10m"),
        ("plain text", "plain text"),
    ],
)
def test_yaml_string_quoting_matches_go(text: str, expected: str) -> None:
    assert yamltext.dumps({"k": text}) == f"k: {expected}\n"


@pytest.mark.parametrize("text", ["a\n\n", "a\n...\n", "a\n\u2028"])
def test_items_that_are_dumped_separately_form_one_list(text: str) -> None:
    item = yamltext.dumps([text], allow_unicode=True)
    assert yaml.safe_load(item + item) == [text, text]
