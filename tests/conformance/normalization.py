"""Substitute a case's variables, and select the parts of a response to compare."""

import copy
import fnmatch
import re
from collections.abc import Mapping, Sequence
from typing import Any

VARIABLE = re.compile(r"\$\{(\w+)\}")


def substitute(value: Any, variables: Mapping[str, Any]) -> Any:
    """Replace `${name}` recursively in all strings, leaving unknown names unchanged."""
    if isinstance(value, str):
        return VARIABLE.sub(lambda match: str(variables.get(match[1], match[0])), value)
    if isinstance(value, dict):
        return {substitute(key, variables): substitute(item, variables) for key, item in value.items()}
    if isinstance(value, list):
        return [substitute(item, variables) for item in value]
    return value


def segments(pointer: str) -> list[str]:
    return [segment.replace("~1", "/").replace("~0", "~") for segment in pointer.split("/")[1:]]


def resolve(value: Any, pointer: str) -> Any:
    """Return the value at a JSON pointer, or None."""
    for segment in segments(pointer):
        if isinstance(value, list):
            value = value[int(segment)] if segment.isdigit() and int(segment) < len(value) else None
        elif isinstance(value, dict):
            value = value.get(segment)
        else:
            return None
    return value


def drop(value: Any, path: Sequence[str]) -> None:
    """Delete the values at a path, in which `*` matches one segment and `**` any number."""
    if not path:
        return
    first, rest = path[0], path[1:]
    if first == "**":
        drop(value, rest)
        for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
            drop(item, path)
        return
    for key in matching_keys(value, first):
        if rest:
            drop(value[key], rest)
        else:
            del value[key]


def matching_keys(value: Any, pattern: str) -> list[Any]:
    """Return matching keys, or list indexes in reverse order so that they can be deleted in sequence."""
    if isinstance(value, dict):
        return [key for key in value if fnmatch.fnmatchcase(key, pattern)]
    if isinstance(value, list):
        return [index for index in reversed(range(len(value))) if pattern in ("*", str(index))]
    return []


def normalize_body(body: Any, step: Mapping[str, Any]) -> Any:
    """Apply a step's `select` and `ignore` options to a copy of the body."""
    if not isinstance(body, dict | list):
        return body
    body = copy.deepcopy(body)
    if step.get("select"):
        body = select(body, step["select"])
    ignored = ["/**/storageVersionHash", *step.get("ignore", ())]
    if not step.get("managedFields"):
        ignored.append("/**/managedFields")
    if not step.get("descriptions"):
        ignored.append("/**/columnDefinitions/*/description")
    for pointer in ignored:
        drop(body, segments(pointer))
    return body


def select(body: Any, selection: Mapping[str, Any]) -> Any:
    """Index a list by name (`rows`, `rowsByMeta`) or extract JSON pointers (`pick`)."""
    if "rows" in selection:
        body = by_name(resolve(body, selection["rows"]), f"/{selection.get('key', 'name')}", selection)
    elif "rowsByMeta" in selection:
        body = by_name(resolve(body, selection["rowsByMeta"]), "/metadata/name", selection)
    if "pick" in selection:
        body = {pointer: resolve(body, pointer) for pointer in selection["pick"]}
    return body


def by_name(rows: Any, key: str, selection: Mapping[str, Any]) -> dict[str, Any]:
    named = {str(resolve(row, key) or ""): row for row in rows or () if isinstance(row, dict)}
    only, then = selection.get("only"), selection.get("then")
    return {name: select(row, then) if then else row for name, row in named.items() if only is None or name in only}
