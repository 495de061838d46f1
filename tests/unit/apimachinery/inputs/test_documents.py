"""Test the parsing of JSON and YAML streams. The values are those of kubectl and kube-apiserver 1.34."""

import pytest

from kube32_sim.apimachinery.inputs.documents import parse_documents, parse_strictly
from kube32_sim.apimachinery.inputs.text import InputError, decode_chunks
from kube32_sim.apimachinery.serializer import yamltext


def parse(text: str) -> list[object]:
    return [document.value for document in parse_strictly(text)]


def test_final_block_of_a_file_ends_with_a_newline() -> None:
    assert parse("conf: |\n  host=a") == [{"conf": "host=a\n"}]


def test_comment_may_touch_a_separator() -> None:
    assert parse("a: 1\n---# Source: b.yaml\nb: 2") == [{"a": 1}, {"b": 2}]


def test_non_specific_tag_makes_a_string() -> None:
    assert parse("a: ! 1") == [{"a": "1"}]


def test_final_block_of_a_request_body_gets_no_newline() -> None:
    assert yamltext.loads(b"conf: |\n  host=a")[0] == {"conf": "host=a"}


@pytest.mark.parametrize(
    ("mapping", "expected"),
    [
        ("{k: own, <<: *a}", "a"),
        ("{<<: *a, k: own}", "own"),
        ("{k: own, <<: [*a, *b]}", "a"),
        ("{<<: *a, <<: *b}", "b"),
    ],
)
def test_merge_overwrites_only_the_keys_above_it(mapping: str, expected: str) -> None:
    assert parse(f"[&a {{k: a}}, &b {{k: b}}, {mapping}]")[0][2] == {"k": expected}


@pytest.mark.parametrize(
    "text",
    [
        '{"a": 1}{"b": 2}',
        '\ufeff{"a": 1}\r\n\ufeff{"b": 2}',
        '{"a": 1}\ufeff{"b": 2}',
        '{"a": 1}\n{"b": 2,}',
        '{"a": 1}\n---\nb: 2',
        '{"a": 1}\nb: 2',
        '{"a": 1} # one\n---\n{"b": 2}',
    ],
)
def test_every_object_of_a_json_stream_is_read(text: str) -> None:
    assert parse(text) == [{"a": 1}, {"b": 2}]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"a": 1}\n{"b": 2,}\n{"c": 3}', "line 2: invalid JSON"),
        ('{"a": 1}\n\n{"b": 1e999}', "line 3: json: cannot unmarshal number"),
        ("a: 1\n---\nb:\n\tc: 1", "line 4: .* spaces instead of tabs"),
        ("a: 1\nb:\u00a02\nc: 3", "line 3: .* no-break space"),
        ("a: [\n\n---\nb: 2", "line 1: did not find expected node content"),
        ("a:\n  b: c\n\t\n", "line 3: found a tab"),
        ("a: 1\nb:\u00a02", "line 2: .* no-break space"),
        ("a: 1\n---\nb: 2\n---b: 3", "line 4: invalid document separator"),
        ("----\na: 1", "line 1: invalid document separator"),
        ("{a: 1}\n{b: 2}", "line 2: did not find expected <document start>"),
        ("  a: 1\nb: 2", "line 2: did not find expected <document start>"),
        ("a: 1\n---\nb: 2\nc: *missing", "line 4: unknown anchor"),
        ("a: 1\n---\nb: é\nc: \x1b", "line 4: unacceptable character"),
        ("a: 1\r\n---\r\nb: 1\r\nb: 2", 'line 4: key "b" already set'),
    ],
)
def test_error_names_the_line_in_the_whole_stream(text: str, message: str) -> None:
    with pytest.raises(InputError, match=message):
        parse(text)


def test_document_that_was_parsed_as_a_request_body_is_still_checked_for_a_rest() -> None:
    text = f"{{a: {'x' * 5000}}}\n{{b: 2}}\n"
    yamltext.loads(text.encode())
    (document,) = parse_documents(text)
    assert document.error_message == "yaml: line 2: did not find expected <document start>"


def test_encoding_error_counts_the_lines_of_earlier_chunks() -> None:
    with pytest.raises(InputError, match="line 4: the text is not UTF-8"):
        list(decode_chunks([b"a\nb\xc3", b"\xa9\nc\n\xe9\n"]))
