"""Split a JSON or YAML stream into documents and parse them, as kubectl does.

YAML is converted by the API server's rules (see `apimachinery.serializer.yamltext`). Each document is parsed
separately, so that one syntax error does not hide the errors in other documents.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from kube32_sim.apimachinery.serializer import field_validation, jsontext, yamltext
from kube32_sim.apimachinery.serializer.yamltext import UTF16_MARKS

_UTF8_BOM = b"\xef\xbb\xbf"
_LINE = re.compile(r"\bline (\d+)")
_DOCUMENT_MARKER = re.compile(rb"\n(?:---(?!\S)|\.\.\.(?!\S).*)")
_CONTENT_LINE = re.compile(rb"^(?![#%])[^\S\n]*\S", re.MULTILINE)
_SPACE = re.compile(r"\s*")
_LARGE_EXPORT_BYTES = 2 * jsontext.MAX_VALUES  # Programs write such files, so they are not searched for duplicate keys.
_MAX_ALIAS_GROWTH = 10  # bytes that YAML aliases may add for each byte of a stream


class Document(NamedTuple):
    """A parsed document with its duplicate-key warnings. If parsing failed, `error_message` holds the error."""

    value: Any
    warnings: tuple[str, ...] = ()
    error_message: str = ""


def parse_documents(data: bytes, *, limit_size: bool = True) -> Iterator[Document]:
    """Yield the non-empty documents of a stream in order. With `limit_size`, each must be as small as a request."""
    if data.startswith(UTF16_MARKS):
        data = data.decode("utf-16", "replace").encode()
    data = data.removeprefix(_UTF8_BOM)
    try:
        documents = _parse_json_stream(data, limit_size) if data.lstrip().startswith(b"{") else None
    except jsontext.NumberOverflowError as error:  # The YAML parser would turn the number into a string.
        documents = [Document(None, error_message=str(error))]
    if documents is not None:
        yield from documents
        return
    yield from _parse_yaml_stream(data, limit_size)


def _parse_json_stream(data: bytes, limit_size: bool) -> list[Document] | None:
    """Parse concatenated JSON values. Return None for anything else, such as a YAML flow mapping."""
    try:
        return [_parse_json_document(data, limit_size)]
    except jsontext.JsonError:
        pass
    try:
        text = data.decode()
        return [_parse_json_document(text[start:end].encode(), limit_size) for start, end in _find_json_spans(text)]
    except jsontext.NumberOverflowError:
        raise
    except (ValueError, RecursionError):
        return None


def _parse_json_document(data: bytes, limit_size: bool) -> Document:
    value = jsontext.loads(data)
    if not limit_size and len(data) > _LARGE_EXPORT_BYTES:
        return Document(value)
    may_have_duplicates = jsontext.may_have_duplicate_keys(data, jsontext.encode_within_limits(value))
    duplicates = field_validation.find_strict_errors(data, ()) if may_have_duplicates else ()
    return Document(value, tuple(map(_format_duplicate_warning, duplicates)))


def _find_json_spans(text: str) -> Iterator[tuple[int, int]]:
    """Yield the start and end offsets of concatenated JSON values."""
    decoder = json.JSONDecoder()
    offset = _skip_whitespace(text, 0)
    while offset < len(text):
        end = decoder.raw_decode(text, offset)[1]
        yield offset, end
        offset = _skip_whitespace(text, end)


def _skip_whitespace(text: str, offset: int) -> int:
    match = _SPACE.match(text, offset)
    return match.end() if match else offset


def _split_yaml_stream(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the line offset and the content of each document in a YAML stream."""
    first_line = start = 0
    # A search for one literal byte is several times faster than one for `^`, which matters for megabytes of CRDs. The
    # added newline lets a marker on the first line match, and makes `marker.start()` the marker's offset in `data`.
    for marker in _DOCUMENT_MARKER.finditer(b"\n" + data):
        yield first_line, data[start : marker.start()]
        # Drop a "..." line, but keep a "---" line because content may follow the marker.
        end = marker.start() if marker[0] == b"\n---" else marker.end()
        first_line += data.count(b"\n", start, end)
        start = end
    yield first_line, data[start:]


def _parse_yaml_stream(data: bytes, limit_size: bool) -> Iterator[Document]:
    # With a budget for each document, a stream of many small documents could still exhaust memory.
    alias_budget = yamltext.AliasBudget(yamltext.MAX_ALIASED_BYTES + _MAX_ALIAS_GROWTH * len(data))
    if b"\r" in data:  # YAML treats all three kinds of line break alike.
        data = data.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
    for line, part in _split_yaml_stream(data):
        if not _CONTENT_LINE.search(part):  # Directives such as `%YAML` cannot be parsed without a document.
            continue
        try:
            value, repeated = yamltext.loads(part, alias_budget, limit_size=limit_size)
        except yamltext.YamlError as error:
            yield Document(None, error_message=_offset_line_numbers(str(error), line))
            continue
        if value is not None:
            warnings = (_format_duplicate_warning(_offset_line_numbers(text, line)) for text in repeated)
            yield Document(value, tuple(warnings))


def _offset_line_numbers(text: str, lines: int) -> str:
    """Add `lines` to the first line number in a message, which makes the number relative to the whole stream."""
    return _LINE.sub(lambda match: f"line {int(match[1]) + lines}", text, count=1)


def _format_duplicate_warning(text: str) -> str:
    return f"{text}; the last value is used"
