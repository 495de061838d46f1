"""Split a JSON or YAML stream into documents and parse them, as kubectl does.

Follows `YAMLOrJSONDecoder` in apimachinery's `pkg/util/yaml`: JSON values are read for as long as there are any, and
the rest is YAML. Each document is parsed separately, so that one syntax error does not hide those in other documents.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from io import BytesIO
from itertools import islice
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery.inputs.text import BYTE_ORDER_MARK, MAX_FILE_BYTES, InputError
from kube32_sim.apimachinery.serializer import field_validation, jsontext, yamltext
from kube32_sim.apimachinery.serializer.decode import MAX_DEPTH_MSG

_LINE = re.compile(r"\bline (\d+)")
_DOCUMENT_MARKER = re.compile(rb"\n(?:---(?!\S)|---#.*|\.\.\.(?!\S).*)")
_BROKEN_MARKER = re.compile(rb"\n---\S")
_CONTENT_LINE = re.compile(rb"^(?![#%])[^\S\n]*\S", re.MULTILINE)
_SPACE = re.compile(rf"[ \t\r\n{BYTE_ORDER_MARK}]*")  # Each of several joined files may have a byte order mark.
_JSON_OBJECT_START = re.compile(r'\{\s*"')
_LARGE_EXPORT_BYTES = 2 * jsontext.MAX_VALUES  # Programs write such files, so they are not searched for duplicate keys.
_MAX_ALIAS_GROWTH = 10  # bytes that YAML aliases may add for each byte of a stream


class Document(NamedTuple):
    """A parsed document, or the error of one.

    Attributes:
        line: The line of the error, or else the one on which the document starts.
        duplicate_keys: A message for each key that is repeated.
        error_message: Why parsing failed, with the line. It may quote the text.
    """

    value: Any
    line: int
    duplicate_keys: tuple[str, ...] = ()
    error_message: str | None = None

    @property
    def warnings(self) -> tuple[str, ...]:
        return tuple(f"{text}; the last value is used" for text in self.duplicate_keys)


def parse_strictly(text: str, *, dialect: yamltext.Dialect = "kubernetes") -> list[Document]:
    """Return the non-empty documents of a stream. Raise InputError for the first syntax error or duplicate key."""
    documents = []
    for document in parse_documents(text, dialect=dialect):
        if problem := document.error_message or next(iter(document.duplicate_keys), None):
            raise InputError(problem)
        documents.append(document)
    return documents


def parse_object(text: str, *, dialect: yamltext.Dialect = "kubernetes") -> dict[str, Any]:
    """Return the only object in a stream. Raise InputError if it is invalid, or if the stream holds anything else."""
    documents = parse_strictly(text, dialect=dialect)
    if len(documents) > 1:
        raise InputError(f"line {documents[1].line}: a second document starts here; the file must contain only one")
    if not documents or not isinstance(documents[0].value, dict):
        raise InputError("the file must contain an object")
    return documents[0].value


def parse_documents(
    text: str, *, limit_size: bool = True, dialect: yamltext.Dialect = "kubernetes"
) -> Iterator[Document]:
    """Yield the non-empty documents of a stream in order. With `limit_size`, each must be as small as a request."""
    offset = _skip_space(text, 0)
    line = 1 + text.count("\n", 0, offset)
    json_error = None
    yaml_start = 0
    while text.startswith(("{", "["), offset):
        try:
            document, yaml_start = _parse_json_value(text, offset, line, limit_size, is_first=not yaml_start)
        except json.JSONDecodeError as error:
            # This may be a YAML flow mapping. If it is not that either, a quoted key suggests that JSON was meant.
            if _JSON_OBJECT_START.match(text, offset):
                blamed = min(error.lineno, text.rstrip().count("\n") + 1)  # See `_parse_yaml_stream`.
                json_error = Document(None, blamed, error_message=f"line {blamed}: invalid JSON: {error.msg}")
            break
        yield document
        end = _skip_space(text, yaml_start)
        line += text.count("\n", offset, end)
        offset = end
    documents = _parse_yaml_stream(text[yaml_start:], text.count("\n", 0, yaml_start), limit_size, dialect)
    if first := next(documents, None):
        yield json_error if json_error and first.error_message else first
    yield from documents


def _skip_space(text: str, offset: int) -> int:
    match = _SPACE.match(text, offset)
    return match.end() if match else offset


def _parse_json_value(text: str, start: int, line: int, limit_size: bool, *, is_first: bool) -> tuple[Document, int]:
    """Return the JSON value at an offset, and the offset of its end. Raise JSONDecodeError for a syntax error."""
    end = len(text)
    try:
        if limit_size and is_first:  # For each of many documents, the search would read much of the next ones.
            jsontext.check_value_count(text, start, end)
        value, end = _load_json_value(text, start, limit_size)
        if not limit_size and end - start > _LARGE_EXPORT_BYTES:
            return Document(value, line), end
        data = text[start:end].encode()
        may_have_duplicates = jsontext.may_have_duplicate_keys(data, jsontext.encode_within_limits(value))
        duplicates = field_validation.find_strict_errors(data, ()) if may_have_duplicates else ()
        return Document(value, line, tuple(duplicates)), end
    except RecursionError:
        return Document(None, line, error_message=f"line {line}: {MAX_DEPTH_MSG}"), end
    except jsontext.JsonError as error:
        return Document(None, line, error_message=f"line {line}: {error}"), end


def _load_json_value(text: str, start: int, limit_size: bool) -> tuple[Any, int]:
    if len(text) > MAX_FILE_BYTES:  # orjson reserves twelve times the size of its input.
        return jsontext.decode_prefix(text, start)
    if start == 0:  # Most files hold one value, which orjson parses much faster than its end can be found.
        with suppress(orjson.JSONDecodeError):
            return orjson.loads(text), len(text)
    # Only the end is needed here, so discard the objects, and leave numbers to the parser that follows Go.
    end = json.JSONDecoder(object_pairs_hook=len, parse_int=len).raw_decode(text, start)[1]
    if limit_size:
        jsontext.check_value_count(text, start, end)
    return jsontext.loads(text[start:end].encode()), end


def _split_yaml_stream(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the line offset and the content of each document in a YAML stream."""
    first_line = start = 0
    # A search for one literal byte is several times faster than one for `^`, which matters for megabytes of CRDs. The
    # added newline lets a marker on the first line match, and makes `marker.start()` the marker's offset in `data`.
    for marker in _DOCUMENT_MARKER.finditer(b"\n" + data):
        yield first_line, data[start : marker.start()]
        # Drop a "..." or "---#" line, but keep a "---" line because content may follow the marker.
        end = marker.start() if marker[0] == b"\n---" else marker.end()
        first_line += data.count(b"\n", start, end)
        start = end
    yield first_line, data[start:]


def _parse_yaml_stream(text: str, lines_before: int, limit_size: bool, dialect: yamltext.Dialect) -> Iterator[Document]:
    # With a budget for each document, a stream of many small documents could still exhaust memory.
    alias_budget = yamltext.AliasBudget(yamltext.MAX_ALIASED_BYTES + _MAX_ALIAS_GROWTH * len(text))
    if "\r" in text:  # YAML treats all three kinds of line break alike.
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    text = text.removeprefix(BYTE_ORDER_MARK).replace(f"\n{BYTE_ORDER_MARK}", "\n")
    if not text.endswith("\n"):  # kubectl ends every line, which changes the value of a final `|` block.
        text += "\n"
    for part_offset, part in _split_yaml_stream(text.encode()):
        if not _CONTENT_LINE.search(part):  # Directives such as `%YAML` cannot be parsed without a document.
            continue
        offset = lines_before + part_offset
        if broken := _BROKEN_MARKER.search(b"\n" + part):  # YAML would take it for a key, and merge two documents.
            line = offset + part.count(b"\n", 0, broken.start()) + 1
            yield Document(
                None, line, error_message=f"line {line}: invalid document separator; put --- on its own line"
            )
            continue
        try:
            value, repeated = yamltext.loads(
                part, alias_budget, limit_size=limit_size, allow_rest=False, dialect=dialect
            )
        except yamltext.YamlError as error:
            # For a bracket or quote that is left open, the parser blames the line after the document's last.
            line = offset + min(error.line, part.rstrip(b"\n ").count(b"\n") + 1)
            problem = re.sub(r"^yaml: (line \d+: )?", "", str(error))
            problem += _describe_invisible_cause(part, error.line)
            yield Document(None, line, error_message=f"yaml: line {line}: {problem}")
            continue
        if value is not None:
            yield Document(value, offset + 1, tuple(offset_line_number(message, offset) for message in repeated))


def _describe_invisible_cause(document: bytes, line: int) -> str:
    """Return the end of a message if a character near a line looks like a space, but is not one in YAML."""
    # The parser notices that a key has no colon and space only on the next line.
    nearby = list(islice(BytesIO(document), max(line - 2, 0), line))
    if any(text.lstrip(b" ").startswith(b"\t") for text in nearby[-1:]):
        return "; indent this line with spaces instead of tabs"
    if any("\u00a0".encode() in text for text in nearby):
        return "; this line or the one above has a no-break space (U+00A0)"
    return ""


def offset_line_number(message: str, lines: int) -> str:
    """Add `lines` to the first line number in a message, which makes the number relative to the whole stream."""
    return _LINE.sub(lambda match: f"line {int(match[1]) + lines}", message, count=1)
