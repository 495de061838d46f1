"""Convert between YAML and JSON values as sigs.k8s.io/yaml does: YAML 1.1 with Go's number syntax.

Values are built directly from libyaml's events, because PyYAML parses numbers differently (`1:30`, `1e3`), does not
limit alias expansion and does not report duplicate keys.
"""

import base64
import marshal
import math
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Literal, NamedTuple

from kube32_sim.apimachinery.serializer.field_validation import MAX_STRICT_ERRORS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import ContentCache
from kube32_sim.apimachinery.util.floats import convert_whole_float
from kube32_sim.apimachinery.util.integers import MAX_INT64, MAX_UINT64, MIN_INT64

_NULLS = frozenset(("", "~", "null", "Null", "NULL"))
_TRUE = frozenset(("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"))
_FALSE = frozenset(("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"))
_INTEGER = re.compile(r"[-+]?(?:0[xX][0-9a-fA-F]+|0[bB][01]+|0[oO]?[0-7]+|[1-9][0-9]{0,19}|0)|0b[-+][01]+")
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_DIGIT_SEPARATOR = re.compile(r"(?<=[0-9])_(?=[0-9])")
_NOT_FINITE = frozenset(
    (".nan", ".NaN", ".NAN", *(sign + name for sign in ("", "+", "-") for name in (".inf", ".Inf", ".INF")))
)
_TIME = r"[0-9]{1,2}:[0-9]{1,2}:[0-9]{1,2}(?:[.,][0-9]+)?"
_AMBIGUOUS_SCALAR = re.compile(
    rf"[0-9]{{4}}-[0-9]{{1,2}}-[0-9]{{1,2}}(?:[Tt]{_TIME}(?:Z|[-+][0-9]{{2}}:[0-9]{{2}})| {_TIME})?"
    rf"|[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?|<<|{_FLOAT.pattern}"
)
"""Strings that some YAML parsers read as timestamps, base-60 numbers, the merge key or, like `8e41234`, infinity."""
_STRING_TAG = "tag:yaml.org,2002:str"
_BINARY_TAG = "tag:yaml.org,2002:binary"
_NON_STRING_TAGS = frozenset(f"tag:yaml.org,2002:{name}" for name in ("bool", "float", "int", "null"))

# Limits how long parsing can block the event loop. Nodes from expanded aliases count too.
MAX_NODES = 200_000
# libyaml's cost per token grows with the nesting depth.
MAX_DEPTH = 250
# libyaml takes quadratic time in the number of `%TAG` directives, and holds the GIL meanwhile.
_MAX_TAGS = 20
_TAG_DIRECTIVE = re.compile(rb"(?:^|[\r\n]|\xc2\x85|\xe2\x80[\xa8\xa9])%TAG")
_POSSIBLE_ANCHOR = re.compile(rb"&(?<![^\s\[{,]&)[\w-]")  # This is quick, but also matches inside strings.
_UTF16_MARKS = (b"\xff\xfe", b"\xfe\xff")
# Aliases may expand to this many nodes, plus ten for each node in the source.
_MAX_ALIASED_NODES = 100_000
# An alias shares its value, but every later encoding of the document writes the value out in full.
MAX_ALIASED_BYTES = 3 << 20
_NODE_BYTES = 8  # estimated size of a node without its text
# Smaller documents parse quickly, and a stream of them would displace the large ones.
_MIN_CACHED_BYTES = 4096
_PARSED = ContentCache(max_bytes=16 << 20)


type Dialect = Literal["kubernetes", "kind"]
"""Whose rules apply. kind decodes with go-yaml v3 into string fields: `1.10` and `yes` stay text, and a mapping's own
keys win over those of `<<`."""


class YamlError(ValueError):
    """The input is invalid YAML or cannot be represented as JSON. Like Go's, not every message names the `line`."""

    line = 1


class NotFiniteError(YamlError):
    """The input is valid YAML, but contains `.inf` or `.nan`, which JSON lacks."""


@dataclass(slots=True)
class AliasBudget:
    """The estimated number of bytes that aliases may expand to. The documents of a stream can share one budget."""

    limit: int = MAX_ALIASED_BYTES
    used: int = 0


class _Anchor(NamedTuple):
    """An anchored value, with its number of nodes and its estimated bytes after alias expansion."""

    value: Any
    nodes: int
    size: int


@dataclass(slots=True)
class _OpenCollection:
    """A mapping or sequence that is being built. `key` is the mapping key that awaits its value."""

    value: Any
    anchor: str | None
    first_node_index: int
    start_offset: int
    key: str | None = None
    is_key_quoted: bool = False
    expects_key: bool = False
    merged_keys: set[str] = field(default_factory=set)  # keys that so far only `<<` has set


@dataclass(slots=True)
class _ParserState:
    alias_budget: AliasBudget
    limit_size: bool
    dialect: Dialect
    stack: list[_OpenCollection] = field(default_factory=list)
    anchors: dict[str, _Anchor] = field(default_factory=dict)
    duplicate_keys: list[str] = field(default_factory=list)
    plain_scalar_cache: dict[str, Any] = field(default_factory=dict)
    root: Any = None
    node_count: int = 0
    aliased_node_count: int = 0
    expanded_size: int = 0  # estimated bytes so far, including expanded aliases


def loads(
    data: bytes,
    alias_budget: AliasBudget | None = None,
    *,
    limit_size: bool = True,
    allow_rest: bool = True,
    dialect: Dialect = "kubernetes",
) -> tuple[Any, list[str]]:
    """Parse the first document of a YAML stream, raising `YamlError` if it is invalid or too large.

    Return the document's value (None if it is empty) and up to `MAX_STRICT_ERRORS` messages about duplicate keys.
    Without `limit_size`, the document may have more than `MAX_NODES` nodes. Like the API server, ignore what follows
    the document, unless `allow_rest` is false.
    """
    import yaml

    is_cacheable = limit_size and dialect == "kubernetes" and len(data) >= _MIN_CACHED_BYTES
    cache_key = data + bytes([allow_rest]) if is_cacheable else b""
    if is_cacheable and (cached := _PARSED.get(cache_key)):
        value, duplicate_keys = marshal.loads(cached)
        return value, duplicate_keys
    state = _ParserState(alias_budget or AliasBudget(), limit_size, dialect)
    handlers = _get_event_handlers()
    events = _parse_events(data)
    try:
        for event in events:
            handler = handlers.get(event.__class__)
            if handler is not None:
                handler(state, event)
            elif event.__class__ is yaml.DocumentEndEvent and allow_rest:
                break
    except yaml.YAMLError as error:
        raise _convert_error(error, data) from None
    except YamlError as error:
        error.line = event.start_mark.line + 1
        raise
    if is_cacheable and not state.anchors:  # Whether aliases are accepted depends on the caller's budget.
        _PARSED.add(cache_key, marshal.dumps((state.root, state.duplicate_keys)))
    return state.root, state.duplicate_keys


def has_anchor(data: bytes) -> bool:
    """Return whether YAML defines an anchor before its first error, which is left for `loads` to report."""
    import yaml

    depth = 0
    with suppress(yaml.YAMLError, YamlError):
        for event in _parse_events(data) if _POSSIBLE_ANCHOR.search(data) else ():
            if getattr(event, "anchor", None):
                return True
            depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
            if depth > MAX_DEPTH:
                break
    return False


def dumps(value: Any, *, sort_keys: bool = False, allow_unicode: bool = False) -> str:
    """Serialize a JSON value as YAML that `loads`, kubectl and PyYAML all read back unchanged.

    PyYAML's own dumper does not quote strings such as `y` and `1e3`, which Go reads as other types. Lone surrogates,
    which YAML cannot encode, become backslash escapes.
    """
    import yaml

    text: str = yaml.dump(value, Dumper=_get_dumper(), sort_keys=sort_keys, allow_unicode=allow_unicode, width=1 << 30)
    # libyaml ends the document if a string ends with a blank line, which would cut off a list that is written in parts.
    return text.removesuffix("...\n") if text.endswith("\n...\n") else text


@cache
def _get_dumper() -> Any:
    import yaml

    class Dumper(yaml.CSafeDumper):
        def ignore_aliases(self, data: Any) -> bool:
            return True

    Dumper.add_representer(str, _represent_string)
    return Dumper


def _represent_string(dumper: Any, text: str) -> Any:
    """Quote a string if Go could parse it as another type. Multiline strings use the literal block style."""
    plain = _is_plain_string(text) and _AMBIGUOUS_SCALAR.fullmatch(text) is None
    style = "|" if "\n" in text else None if plain else '"'
    if text.endswith(("\u2028", "\u2029")):  # A block would end without a newline, and so hide the next `---`.
        style = '"'
    return dumper.represent_scalar(_STRING_TAG, text.encode(errors="backslashreplace").decode(), style=style)


@cache
def _get_event_handlers() -> dict[type, Callable[[_ParserState, Any], None]]:
    import yaml

    return {
        yaml.ScalarEvent: _handle_scalar,
        yaml.AliasEvent: _handle_alias,
        yaml.MappingStartEvent: lambda state, event: _open_collection(state, {}, event),
        yaml.SequenceStartEvent: lambda state, event: _open_collection(state, [], event),
        yaml.MappingEndEvent: _close_collection,
        yaml.SequenceEndEvent: _close_collection,
    }


def _parse_events(data: bytes) -> Iterator[Any]:
    import yaml

    if data.startswith(_UTF16_MARKS):
        data = data.decode("utf-16", "replace").encode("utf-8", "replace")
    if data.count(b"%TAG") > _MAX_TAGS and any(
        count == _MAX_TAGS for count, _ in enumerate(_TAG_DIRECTIVE.finditer(data))
    ):
        raise YamlError(f"yaml: document contains more than {_MAX_TAGS} %TAG directives")
    return yaml.parse(data, Loader=yaml.CSafeLoader)


def _convert_error(error: Exception, data: bytes) -> YamlError:
    mark = getattr(error, "problem_mark", None)
    problem = getattr(error, "problem", None) or str(error).splitlines()[0]
    converted = YamlError(f"yaml: line {mark.line + 1}: {problem}" if mark else f"yaml: {problem}")
    converted.line = 1 + (mark.line if mark else data.count(b"\n", 0, getattr(error, "position", 0)))
    return converted


def _count_node(state: _ParserState) -> None:
    state.node_count += 1
    if state.node_count + state.aliased_node_count > MAX_NODES and state.limit_size:
        raise YamlError(f"yaml: document contains more than {MAX_NODES} nodes; send it as JSON")


def _handle_scalar(state: _ParserState, event: Any) -> None:
    _count_node(state)
    if event.tag is None and event.implicit[0]:
        text = event.value
        value = state.plain_scalar_cache.get(text, state)
        if value is state:
            is_text = state.dialect == "kind" and text not in _NULLS
            value = state.plain_scalar_cache[text] = text if is_text else _resolve_plain(text)
    else:
        value = _resolve_scalar(event)
    size = _NODE_BYTES + len(event.value)
    state.expanded_size += size
    if event.anchor:
        state.anchors[event.anchor] = _Anchor(value, nodes=1, size=size)
    _add_to_parent(state, value, event)


def _handle_alias(state: _ParserState, event: Any) -> None:
    name = event.anchor
    if name is None or name not in state.anchors:
        raise YamlError(f"yaml: unknown anchor '{name}' referenced")
    anchor = state.anchors[name]
    state.aliased_node_count += anchor.nodes - 1
    max_nodes = _MAX_ALIASED_NODES + 10 * state.node_count
    if state.aliased_node_count > max_nodes:
        raise _build_aliasing_error(f"{max_nodes} nodes")
    state.expanded_size += anchor.size
    state.alias_budget.used += anchor.size
    if state.alias_budget.used > state.alias_budget.limit:
        raise _build_aliasing_error(f"{state.alias_budget.limit} bytes")
    _count_node(state)
    _add_to_parent(state, anchor.value, event)


def _build_aliasing_error(limit: str) -> YamlError:
    return YamlError(f"yaml: document contains excessive aliasing: aliases expand to more than {limit}")


def _open_collection(state: _ParserState, value: Any, event: Any) -> None:
    _count_node(state)
    if len(state.stack) >= MAX_DEPTH:
        raise YamlError(f"yaml: document is nested more than {MAX_DEPTH} levels deep; send it as JSON")
    collection = _OpenCollection(
        value,
        event.anchor,
        first_node_index=state.node_count + state.aliased_node_count,
        start_offset=state.expanded_size,
        expects_key=value.__class__ is dict,
    )
    state.stack.append(collection)
    state.expanded_size += _NODE_BYTES


def _close_collection(state: _ParserState, event: Any) -> None:
    collection = state.stack.pop()
    if collection.anchor:
        state.anchors[collection.anchor] = _Anchor(
            collection.value,
            nodes=state.node_count + state.aliased_node_count - collection.first_node_index + 1,
            size=state.expanded_size - collection.start_offset,
        )
    _add_to_parent(state, collection.value, event)


def _iter_merge_sources(source: Any) -> Iterator[JsonObject]:
    """Yield the maps that a `<<` key merges, lowest precedence first."""
    stack = [source]
    while stack:
        item = stack.pop()
        if isinstance(item, list):
            stack.extend(item)
        elif isinstance(item, dict):
            yield item
        else:
            raise YamlError("yaml: map merge requires map or sequence of maps as the value")


def _add_to_parent(state: _ParserState, value: Any, event: Any) -> None:
    if not state.stack:
        state.root = value
        return
    parent = state.stack[-1]
    if parent.value.__class__ is list:
        parent.value.append(value)
    elif parent.expects_key:
        parent.key = _resolve_key(value, event)
        parent.is_key_quoted = bool(getattr(event, "style", None))
        parent.expects_key = False
    else:
        _set_mapping_value(state, parent, value, event)
        parent.expects_key = True


def _set_mapping_value(state: _ParserState, parent: _OpenCollection, value: Any, event: Any) -> None:
    name = parent.key or ""
    if name == "<<" and not parent.is_key_quoted:
        for mapping in _iter_merge_sources(value):
            parent.merged_keys.update(key for key in mapping if key not in parent.value)
            # Unlike the YAML specification, Kubernetes lets a merge overwrite the keys above it.
            keys = mapping if state.dialect == "kubernetes" else parent.merged_keys
            parent.value.update(item for item in mapping.items() if item[0] in keys)
        return
    if name in parent.merged_keys:
        parent.merged_keys.remove(name)
    elif name in parent.value and len(state.duplicate_keys) < MAX_STRICT_ERRORS:
        state.duplicate_keys.append(f'line {event.start_mark.line + 1}: key "{name}" already set in map')
    parent.value[name] = value


def _resolve_key(value: Any, event: Any) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int | float):
        return repr(value)
    if value is None:
        return "null"
    raise YamlError(f"yaml: line {event.start_mark.line + 1}: invalid map key")


def _resolve_scalar(event: Any) -> Any:
    text: str = event.value
    if event.tag == _BINARY_TAG:
        return _resolve_binary(text)
    return _resolve_plain(text) if event.tag in _NON_STRING_TAGS else text


def _resolve_binary(text: str) -> str:
    try:
        return base64.b64decode("".join(text.split()), validate=True).decode("utf-8", "replace")
    except ValueError:
        raise YamlError("yaml: !!binary value contains invalid base64 data") from None


def _resolve_plain(text: str) -> Any:
    if text in _NULLS:
        return None
    if text in _TRUE:
        return True
    if text in _FALSE:
        return False
    if text[0] not in "+-.0123456789":
        return text
    return _resolve_number(text)


def _is_plain_string(text: str) -> bool:
    """Return whether `text` parses as the same string when written without quotes."""
    try:
        return bool(_resolve_plain(text) == text)
    except YamlError:
        return False


def _resolve_number(text: str) -> Any:
    """Return the number that Go reads from an unquoted scalar, or else the text, as for `1.2.3` and `8e41234`."""
    if text in _NOT_FINITE:
        raise NotFiniteError(f"json: unsupported value: {text.lower().replace('.', '').replace('inf', 'Inf')}")
    # Go ignores all underscores, except in a number that starts with a dot, where they must be between digits.
    digits = _DIGIT_SEPARATOR.sub("", text) if text[0] == "." else text.replace("_", "")
    if _INTEGER.fullmatch(digits):
        signed = re.sub(r"^0b([-+])", r"\g<1>0b", digits)
        value = int(re.sub(r"^([-+]?)0(?=[0-7])", r"\g<1>0o", signed), 0)
        if MIN_INT64 <= value <= (MAX_INT64 if signed[0] == "+" else MAX_UINT64):
            return value
    if _FLOAT.fullmatch(digits) and math.isfinite(number := float(digits)):
        return convert_whole_float(number)
    return text
