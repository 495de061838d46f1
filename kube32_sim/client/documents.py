"""The documents of a file: what kubectl's decoder takes apart, JSON texts or YAML, as JSON values.

YAML becomes JSON as the API server reads it (`apimachinery.serializer.yamltext`): no dates, keys are texts, aliases
expand to no more than it allows.  A stream is taken apart before it is parsed, so that one broken document does not
hide the others' faults.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

_UTF16_BOMS = (b"\xff\xfe", b"\xfe\xff")
_UTF8_BOM = b"\xef\xbb\xbf"
_LINE = re.compile(r"\bline (\d+)")
_DOCUMENT_MARKER = re.compile(rb"(?:---|\.\.\.)(?=\s|$)")
_SPACE = re.compile(r"\s*")


class Document(NamedTuple):
    """value: JSON, never None.  warnings: about keys that occur twice.  problem: why there is no value, else ""."""

    value: Any
    warnings: tuple[str, ...] = ()
    problem: str = ""


def parse_documents(data: bytes) -> Iterator[Document]:
    """Those that have content, in order."""
    if data.startswith(_UTF16_BOMS):
        data = data.decode("utf-16", "replace").encode()
    data = data.removeprefix(_UTF8_BOM)
    found = _parse_json_stream(data) if data.lstrip().startswith(b"{") else None
    if found is not None:
        yield from found
        return
    for line, part in _split_yaml_stream(data):
        document = _parse_yaml_document(part, line)
        if document.value is not None or document.problem:
            yield document


def _parse_json_stream(data: bytes) -> list[Document] | None:
    """The objects of a JSON text, one after the other; None where it is none, such as a map in YAML's braces."""
    from kube32_sim.apimachinery.serializer import jsontext

    try:
        return [_parse_json_document(data)]
    except jsontext.JsonError:
        pass
    try:
        text = data.decode()
        return [_parse_json_document(text[start:end].encode()) for start, end in _find_json_spans(text)]
    except (ValueError, RecursionError):
        return None


def _parse_json_document(data: bytes) -> Document:
    from kube32_sim.apimachinery.serializer import field_validation, jsontext

    value = jsontext.loads(data)
    repeats = jsontext.may_have_duplicate_keys(data, jsontext.check_limits(value))
    return Document(
        value, tuple(map(_format_duplicate_warning, field_validation.find_strict_errors(data, ()))) if repeats else ()
    )


def _find_json_spans(text: str) -> Iterator[tuple[int, int]]:
    """From where to where each of several JSON texts goes."""
    decoder, at = json.JSONDecoder(), _skip_whitespace(text, 0)
    while at < len(text):
        end = decoder.raw_decode(text, at)[1]
        yield at, end
        at = _skip_whitespace(text, end)


def _skip_whitespace(text: str, at: int) -> int:
    found = _SPACE.match(text, at)
    return found.end() if found else at


def _split_yaml_stream(data: bytes) -> Iterator[tuple[int, bytes]]:
    """The documents of a YAML stream, and how many lines come before each."""
    started, lines = 0, list[bytes]()
    for number, line in enumerate(data.splitlines(keepends=True)):
        if _DOCUMENT_MARKER.match(line):
            yield started, _strip_directives(lines)
            # the end of a document is none itself; what begins one may have content behind it
            ends = line.startswith(b"...")
            started, lines = number + ends, [] if ends else [line]
        else:
            lines.append(line)
    yield started, _strip_directives(lines)


def _strip_directives(lines: Sequence[bytes]) -> bytes:
    """Directives belong to the document behind them, which would be missed here, and says nothing that matters."""
    told = [line for line in lines if line.strip() and not line.startswith(b"#")]
    return b"" if all(line.startswith(b"%") for line in told) else b"".join(lines)


def _parse_yaml_document(part: bytes, line: int) -> Document:
    from kube32_sim.apimachinery.serializer import yamltext

    try:
        value, repeated = yamltext.loads(part)
    except yamltext.YamlError as error:
        return Document(None, problem=_offset_line_numbers(str(error), line))
    return Document(value, tuple(_format_duplicate_warning(_offset_line_numbers(text, line)) for text in repeated))


def _offset_line_numbers(text: str, lines: int) -> str:
    """A message about a part of a text, with the line it is in the whole."""
    return _LINE.sub(lambda found: f"line {int(found[1]) + lines}", text, count=1)


def _format_duplicate_warning(text: str) -> str:
    return f"{text}; the last one counts"
