"""Parse JSON with Go's error messages, number handling and duplicate key behavior.

Input that orjson rejects is parsed again with the standard library, which locates the error. This slow path also
accepts invalid UTF-8 and lone surrogates, replacing them with U+FFFD as Go does.
"""

import json
import math
import re
from collections.abc import Callable, Iterable
from typing import Any

import orjson

from kube32_sim.apimachinery.serializer.decode import MAX_DEPTH_MSG
from kube32_sim.apimachinery.serializer.decode.scalars import ExactNumber
from kube32_sim.apimachinery.types import JsonObject

MAX_VALUES = 300_000  # per body; one for every five bytes of the largest object that is stored by default
DEPTH_HEADROOM = 12  # nesting levels reserved for managedFields, which mirror the object inside its metadata
SURROGATE = re.compile("[\ud800-\udfff]")
# The text up to the next value in a collection, which follows a comma or a bracket that is not closed at once.
_UNTIL_NEXT_VALUE = r'(?:[^",\[{]++|"(?:[^"\\]++|\\.)*+"|[\[{]\s*+[\]}])*+[,\[{]'
_GO_ERROR_CONTEXTS = {
    "Expecting property name enclosed in double quotes": "looking for beginning of object key string",
    "Expecting ':' delimiter": "after object key",
    "Expecting ',' delimiter": "after object key:value pair",
    "Extra data": "after top-level value",
    "Invalid control character at": "in string literal",
    "Invalid \\escape": "in string escape code",
    "Invalid \\uXXXX escape": "in \\u hexadecimal character escape",
}

type _PairsHook = Callable[[list[tuple[str, Any]]], Any]


class JsonError(ValueError):
    """Invalid JSON. The message matches Go."""


class TooDeepError(JsonError):
    """A document is nested too deeply."""


class NumberOverflowError(JsonError):
    """A number such as `1e999`, which is too large for a float. orjson would write it as null."""


def loads(data: bytes) -> Any:
    """Parse JSON, keeping the last of any duplicate keys. Raise `JsonError` if it is invalid."""
    try:
        return orjson.loads(data)
    except orjson.JSONDecodeError:
        return _loads_slow(data, float, dict)


def loads_exact(data: bytes) -> Any:
    """Parse JSON, preserving the source text of every number that is not an int64 as an `ExactNumber`.

    As in Go, if a key is repeated and both of its values are objects, they are merged.
    """
    return _loads_slow(data, ExactNumber, merge_pairs)


def encode_within_limits(value: Any) -> bytes:
    """Encode a value as JSON, raising `JsonError` if it is nested too deeply to store or contains too many values.

    `MAX_VALUES` limits the time and memory needed to process one object.
    """
    try:
        encoded = orjson.dumps([[[[[[[[[[[[value]]]]]]]]]]]])[DEPTH_HEADROOM:-DEPTH_HEADROOM]
    except orjson.JSONEncodeError, RecursionError:
        raise TooDeepError(MAX_DEPTH_MSG) from None
    if len(encoded) > 2 * MAX_VALUES and count_values(value) > MAX_VALUES:
        raise _build_count_error()
    return encoded


def check_value_count(text: str, start: int, end: int) -> None:
    """Raise `JsonError` if the JSON value at `start` contains more than `MAX_VALUES` values. It ends by `end`.

    This reads no further than the limit. Parsing millions of values takes seconds, and may exhaust memory.
    """
    if end - start <= 2 * MAX_VALUES:
        return
    if head := re.compile(f"(?:{_UNTIL_NEXT_VALUE}){{{MAX_VALUES}}}+").match(text, start, end):
        try:
            json.JSONDecoder(parse_int=len).raw_decode(head[0])
        except json.JSONDecodeError as error:
            # Otherwise the text is not JSON. If there is no error, the values belong to several documents.
            if error.pos == len(head[0]):
                raise _build_count_error() from None


def _build_count_error() -> JsonError:
    return JsonError(f"the document contains more than {MAX_VALUES} values")


def count_values(value: Any) -> int:
    """Count the nodes of a JSON value, including the root."""
    count = 0
    stack = [value]
    while stack:
        node = stack.pop()
        count += 1
        if node.__class__ is dict:
            stack.extend(node.values())
        elif node.__class__ is list:
            stack.extend(node)
    return count


def merge_pairs(pairs: Iterable[tuple[str, Any]], into: JsonObject | None = None) -> JsonObject:
    """Build an object from key-value pairs. For duplicate keys, objects merge and other values are replaced."""
    merged = {} if into is None else into
    for name, value in pairs:
        earlier = merged.get(name)
        if isinstance(value, dict) and isinstance(earlier, dict):
            merge_pairs(value.items(), into=earlier)
        else:
            merged[name] = value
    return merged


def may_have_duplicate_keys(data: bytes, encoded: bytes) -> bool:
    """Return whether the JSON text `data` may contain duplicate keys. False positives are possible.

    `encoded` is the result of parsing and re-encoding `data`. Each key has one colon, so a dropped duplicate changes
    the number of colons.
    """
    return data.count(b":") != encoded.count(b":") or b"\\u003" in data


class _ObjectPairs(list[tuple[str, Any]]):
    """A JSON object as a list of pairs, including duplicate keys."""


def index_paths(data: bytes) -> tuple[dict[str, int], dict[str, int]]:
    """Return the positions of a JSON document's fields as two maps keyed by field path.

    The first map holds the first occurrence of each field, and the second holds the first repetition of each duplicate
    field. Positions are sequence numbers in document order, not byte offsets.
    """
    first: dict[str, int] = {}
    duplicates: dict[str, int] = {}
    _record_paths(_loads_slow(data, float, _ObjectPairs), "", first, duplicates)
    return first, duplicates


def _record_paths(value: Any, path: str, first: dict[str, int], duplicates: dict[str, int]) -> None:
    if isinstance(value, _ObjectPairs):
        seen: set[str] = set()
        for name, item in value:
            inner = f"{path}.{name}" if path else name
            positions = duplicates if name in seen else first
            positions.setdefault(inner, len(first) + len(duplicates))
            seen.add(name)
            _record_paths(item, inner, first, duplicates)
    elif isinstance(value, list):
        for index, item in enumerate(value):
            _record_paths(item, f"{path}[{index}]", first, duplicates)


def decode_prefix(text: str, start: int) -> tuple[Any, int]:
    """Return the value at an offset and the offset of its end, with no more memory than the value needs.

    Raises JSONDecodeError for a syntax error, and `JsonError` for an invalid number.
    """
    return _build_decoder(float, None).raw_decode(text, start)


def _build_decoder(parse_number: Callable[[str], Any], pairs_hook: _PairsHook | None) -> json.JSONDecoder:
    def parse_float(text: str) -> Any:
        if math.isinf(number := parse_number(text)):
            raise NumberOverflowError(f"json: cannot unmarshal number {text} into Go value of type float64")
        return number

    def parse_integer(text: str) -> Any:
        if len(text) < 19:
            return int(text)
        fits = len(text) <= 20 and -(2**63) <= int(text) < 2**63
        return int(text) if fits else parse_float(text)

    def reject_constant(text: str) -> Any:
        raise JsonError(f"invalid character {_quote_char(text.lstrip('-')[0])} looking for beginning of value")

    return json.JSONDecoder(
        object_pairs_hook=pairs_hook, parse_float=parse_float, parse_int=parse_integer, parse_constant=reject_constant
    )


def _loads_slow(data: bytes, parse_number: Callable[[str], Any], pairs_hook: _PairsHook) -> Any:
    text = data.decode("utf-8", "replace")
    try:
        value = _build_decoder(parse_number, pairs_hook).decode(text)
        return _replace_surrogates(value) if "\\u" in text else value
    except json.JSONDecodeError as error:
        raise JsonError(_format_go_error(text, error)) from None
    except RecursionError:
        raise TooDeepError(MAX_DEPTH_MSG) from None


def _replace_surrogates(value: Any) -> Any:
    if isinstance(value, str):
        return SURROGATE.sub("\ufffd", value)
    if isinstance(value, _ObjectPairs):
        return _ObjectPairs((SURROGATE.sub("\ufffd", name), _replace_surrogates(item)) for name, item in value)
    if isinstance(value, dict):
        return {SURROGATE.sub("\ufffd", name): _replace_surrogates(item) for name, item in value.items()}
    return [_replace_surrogates(item) for item in value] if isinstance(value, list) else value


def _format_go_error(text: str, error: json.JSONDecodeError) -> str:
    if error.pos >= len(text.rstrip()) or error.msg.startswith("Unterminated"):
        return "unexpected end of JSON input"
    context = _GO_ERROR_CONTEXTS.get(error.msg, "looking for beginning of value")
    return f"invalid character {_quote_char(text[error.pos])} {context}"


def _quote_char(char: str) -> str:
    return "'\\''" if char == "'" else repr(char) if char.isascii() else f"'{char}'"


def try_loads_object(data: bytes | str) -> dict[str, Any] | None:
    """Return the object that `data` encodes, or None if it is invalid JSON or another kind of value."""
    try:
        value = orjson.loads(data)
    except orjson.JSONDecodeError:
        return None
    return value if isinstance(value, dict) else None
