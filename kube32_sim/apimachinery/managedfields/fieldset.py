r"""Set operations on field paths, represented directly as FieldsV1 JSON.

A set maps path elements to child sets. `f:NAME` is a field, `k:{…}` a list item by key, `v:…` a list item by value, and
`i:N` a list item by index. An element is a member if it has no children or has a `.` child. This set contains a list
item and its port, but neither the list nor the spec:

    {"f:spec": {"f:ports": {"k:{\"port\":80}": {".": {}, "f:port": {}}}}}

Sets share subtrees and must not be modified.
"""

import json
import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any

import orjson

from kube32_sim.apimachinery.managedfields import gotext

FieldSet = dict[str, Any]

MEMBER = "."
EMPTY_SET: FieldSet = {}
_MEMBER_ONLY: FieldSet = {MEMBER: EMPTY_SET}
Path = tuple[str, ...]
_INDEX = re.compile("[+-]?[0-9]{1,18}", re.ASCII)
_HTML = re.compile("[<>&\u2028\u2029]")
SORT_CACHE_SIZE = 4096


def build_field_element(name: str) -> str:
    return "f:" + name


def build_value_element(value: Any) -> str:
    return "v:" + _encode_json(_normalize_number(value))


def build_key_element(keys: dict[str, Any]) -> str:
    for value in keys.values():
        if value.__class__ is float:
            return "k:" + _encode_json({name: _normalize_number(key_value) for name, key_value in keys.items()})
    return "k:" + _encode_json(keys)


def _normalize_number(value: Any) -> Any:
    """Convert a whole float to an int, so that 2.0 and 2 identify the same item."""
    return int(value) if isinstance(value, float) and value.is_integer() and abs(value) < 1e21 else value


def _encode_json(value: Any) -> str:
    """Encode JSON for a path element, escaping HTML characters as Go does."""
    try:
        text = orjson.dumps(value, option=orjson.OPT_SORT_KEYS).decode()
    except TypeError:  # orjson rejects very large integers and lone surrogates
        text = json.dumps(value, sort_keys=True, separators=(",", ":"))
    return _HTML.sub(lambda match: f"\\u{ord(match[0]):04x}", text) if _HTML.search(text) else text


def expand_node(node: FieldSet) -> FieldSet:
    """Return `{".": {}}`, the explicit form of a member without children, for an empty node, and otherwise `node`."""
    return node or {MEMBER: EMPTY_SET}


def _collapse_node(node: FieldSet) -> FieldSet:
    return EMPTY_SET if len(node) == 1 and MEMBER in node else node


def compute_union(fields: FieldSet, other: FieldSet) -> FieldSet:
    """Return the union of two sets, reusing `fields` if `other` adds nothing."""
    if not fields or not other or fields is other:
        return fields or other
    result: FieldSet | None = None
    for element, node in other.items():
        existing = fields.get(element)
        merged = node if existing is None else _merge_nodes(existing, node)
        if merged is not existing:
            if result is None:
                result = dict(fields)
            result[element] = merged
    return fields if result is None else result


def _merge_nodes(fields: FieldSet, other: FieldSet) -> FieldSet:
    if fields and other:
        return compute_union(fields, other)
    if not other:
        return fields if not fields or MEMBER in fields else {MEMBER: EMPTY_SET, **fields}
    return other if MEMBER in other else {MEMBER: EMPTY_SET, **other}


def compute_difference(fields: FieldSet, other: FieldSet) -> FieldSet:
    """Return the members of `fields` that are not in `other`, reusing `fields` if the sets are disjoint.

    Removing a member does not remove its children.
    """
    if not fields or not other:
        return fields
    result: FieldSet | None = None
    for element, excluded in other.items():
        node = fields.get(element)
        if node is None:
            continue
        remaining = None if element == MEMBER else _subtract_node(node, excluded)
        if remaining is node:
            continue
        if result is None:
            result = dict(fields)
        if remaining is None:
            del result[element]
        else:
            result[element] = remaining
    return fields if result is None else result


def _subtract_node(node: FieldSet, excluded: FieldSet) -> FieldSet | None:
    if not node:
        return node if excluded and MEMBER not in excluded else None
    remaining = compute_difference(node, excluded or _MEMBER_ONLY)
    return remaining if remaining is node else _collapse_node(remaining) if remaining else None


def compute_recursive_difference(fields: FieldSet, other: FieldSet) -> FieldSet:
    """Return `fields` without the members of `other` and all of their children."""
    if fields.keys().isdisjoint(other):
        return fields
    result = {}
    for element, node in fields.items():
        excluded = other.get(element)
        if excluded is None:
            result[element] = node
        elif excluded and MEMBER not in excluded:
            remaining = compute_recursive_difference(expand_node(node), excluded)
            if remaining:
                result[element] = _collapse_node(remaining)
    return result


def compute_intersection(fields: FieldSet, other: FieldSet) -> FieldSet:
    result: FieldSet = {}
    smaller, larger = (fields, other) if len(fields) < len(other) else (other, fields)
    for element, node in smaller.items():
        other_node = larger.get(element)
        if other_node is None:
            continue
        if element == MEMBER or not (node or other_node):
            result[element] = EMPTY_SET
            continue
        common = compute_intersection(node or _MEMBER_ONLY, other_node or _MEMBER_ONLY)
        if common:
            result[element] = _collapse_node(common)
    return result


def has_path(fields: FieldSet, path: Path) -> bool:
    node = fields
    for element in path:
        child = node.get(element)
        if child is None:
            return False
        node = child
    return not node or MEMBER in node


def build_set_from_path(path: Path) -> FieldSet:
    result: FieldSet = EMPTY_SET
    for element in reversed(path):
        result = {element: result}
    return result


def sort_field_set(fields: FieldSet) -> FieldSet:
    """Return a copy of the set in FieldsV1 serialization order."""
    result = {}
    for element in _sort_elements(fields):
        node = fields[element]
        result[element] = sort_field_set(node) if node else node
    return result


def _sort_elements(fields: FieldSet) -> list[str]:
    """Sort path elements: `.` first, then fields, then list items by key, by value and by index."""
    elements = sorted(fields)
    if len(elements) > 1 and elements[-1][0] != "f":
        elements.sort(key=_build_element_sort_key)
    return elements


@lru_cache(maxsize=SORT_CACHE_SIZE)
def _build_element_sort_key(element: str) -> tuple[Any, ...]:
    kind = element[0]
    value = element[2:]
    if kind == "k":
        keys = _loads(value)
        if len(keys) == 1:
            ((name, key_value),) = keys.items()
            return (2, ((name, _build_value_sort_key(key_value)),))
        return (2, tuple((name, _build_value_sort_key(key_value)) for name, key_value in sorted(keys.items())))
    if kind == "v":
        return (3, _build_value_sort_key(json.loads(value)))
    if kind == "i":
        return (4, int(value))
    return (int(kind == "f"), value)


def _loads(text: str) -> Any:
    try:
        return orjson.loads(text)
    except orjson.JSONDecodeError:  # orjson is stricter than Go
        return json.loads(text)


def _build_value_sort_key(value: Any) -> tuple[int, Any]:
    """Return a key that orders JSON values by type: number, string, boolean, list, map, null."""
    if isinstance(value, bool):
        return (2, value)
    if isinstance(value, int | float):
        return (0, value)
    if isinstance(value, str):
        return (1, value)
    return (3 if isinstance(value, list) else 4 if value is not None else 5, _encode_json(value))


def iter_paths(fields: FieldSet, prefix: Path = ()) -> Iterator[Path]:
    """Yield the path of each member of the set. At each level, all members come before any of their children."""
    elements = [element for element in _sort_elements(fields) if element != MEMBER]
    for element in elements:
        if not fields[element] or MEMBER in fields[element]:
            yield (*prefix, element)
    for element in elements:
        yield from iter_paths(fields[element], (*prefix, element))


def format_path(path: Path) -> str:
    """Format a path for a message, as in `.spec.ports[port=80,protocol="TCP"].name`."""
    return "".join(map(_format_element, path))


def _format_element(element: str) -> str:
    kind = element[0]
    value = element[2:]
    if kind == "f":
        return "." + value
    if kind == "i":
        return f"[{value}]"
    decoded = json.loads(value)
    if kind == "v":
        return f"[={_format_value(decoded)}]"
    return "[" + ",".join(f"{name}={_format_value(item)}" for name, item in sorted(decoded.items())) + "]"


def _format_value(value: Any) -> str:
    if isinstance(value, str):
        return gotext.quote(value)
    if isinstance(value, list):
        return "[" + ",".join(map(_format_value, value)) + "]"
    if isinstance(value, dict):
        return "".join(f"{name}={_format_value(item)}" for name, item in value.items())
    return "null" if value is None else gotext.format_value(value)


def parse_fields_v1(value: Any) -> FieldSet | None:
    """Parse and normalize a FieldsV1 value from a client. Return None if it is invalid.

    As in upstream, unknown element types are dropped for forward compatibility.
    """
    try:
        result = _parse_node(value)
    except ValueError:
        return None
    result.pop(MEMBER, None)
    return result


def _parse_node(value: Any) -> FieldSet:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise ValueError("a FieldsV1 node must be an object")
    result: FieldSet = {}
    for element, node in value.items():
        if element == MEMBER:
            result[MEMBER] = EMPTY_SET
            continue
        normalized = _normalize_element(element)
        if normalized is not None:
            result[normalized] = _collapse_node(_parse_node(node))
    return result


def _normalize_element(text: str) -> str | None:
    """Return the canonical form of a path element, or None for an unknown type. Raise ValueError if malformed."""
    kind = text[:2]
    value = text[2:]
    if kind[1:] != ":":
        raise ValueError("a FieldsV1 key must start with a type prefix such as 'f:'")
    if kind == "f:":
        return text
    if kind == "v:":
        return build_value_element(orjson.loads(value))
    if kind == "k:":
        keys = orjson.loads(value)
        if not isinstance(keys, dict):
            raise ValueError("the FieldsV1 prefix 'k:' must be followed by a JSON object")
        return build_key_element(keys)
    if kind == "i:":
        if not _INDEX.fullmatch(value):
            raise ValueError("the FieldsV1 prefix 'i:' must be followed by an integer")
        return f"i:{int(value)}"
    return None
