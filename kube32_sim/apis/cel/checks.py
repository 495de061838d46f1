"""Static checks of CEL expressions beyond typing: invalid literals and unsupported optional values."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator

from kube32_sim.apimachinery.serializer.protobuf.wire import read
from kube32_sim.apis.cel.messages import CompileError
from kube32_sim.apis.cel.tree import Call, Comprehension, Constant, Expr, ListExpr, Select, StructExpr, Tree, Type, walk

_NEEDS_CHECK_RE = re.compile(r"[\[{?]|\b(?:matches|duration|timestamp|optional|dyn)\b")
_NULLABLE = ("message", "timestamp", "duration", "opaque", "any")
_NAMES = {"timestamp": "google.protobuf.Timestamp", "duration": "google.protobuf.Duration", "null": "null_type"}


def needs_literal_check(source: str) -> bool:
    """Whether an expression may have literals, or optional values in places that are to be looked at."""
    return _NEEDS_CHECK_RE.search(source) is not None


def check_literals(tree: Tree, source: str, fault_of: Callable[[str, str], str]) -> None:
    """Raises CompileError for a literal that is none.

    fault_of: why a function (`duration`, `timestamp`, `matches`) does not take a text, "" where it does.
    """
    faults = [*_find_mixed_types(tree), *_find_invalid_literals(tree, fault_of)]
    if faults:
        positions = _positions(tree)
        raise CompileError("\n".join(_format_error(source, positions.get(id_, 0), reason) for id_, reason in faults))


def _find_invalid_literals(tree: Tree, fault_of: Callable[[str, str], str]) -> Iterator[tuple[int, str]]:
    for expr in walk(tree.root):
        if isinstance(expr, Call) and expr.function in ("duration", "timestamp", "matches"):
            text = expr.args[-1] if expr.args else None
            if not isinstance(text, Constant) or not isinstance(text.value, str):
                continue
            if fault_of(expr.function, text.value):
                yield text.id, f"invalid {expr.function} argument"


def _find_mixed_types(tree: Tree) -> Iterator[tuple[int, str]]:
    """Elements, keys and values whose types are not that of those before them."""
    for expr in walk(tree.root):
        if isinstance(expr, ListExpr):
            plain = (item for index, item in enumerate(expr.elements) if index not in expr.optional)
            yield from _find_mismatches(tree, plain)
        elif isinstance(expr, StructExpr) and not expr.message:
            yield from _find_mismatches(tree, (entry.key for entry in expr.entries if not isinstance(entry.key, str)))
            yield from _find_mismatches(tree, (entry.value for entry in expr.entries if not entry.optional))


def _find_mismatches(tree: Tree, elements: Iterable[Expr]) -> Iterator[tuple[int, str]]:
    before: Type | None = None
    for element in elements:
        kind = tree.type_of(element)
        if before is not None and not _are_compatible(before, kind):
            yield element.id, f"expected type '{_format_type(before)}' but found '{_format_type(kind)}'"
            return
        before = kind if before is None or before.kind == "null" else before


def _are_compatible(one: Type, other: Type) -> bool:
    if "dyn" in (one.kind, other.kind) or "type_param" in (one.kind, other.kind):
        return True
    if "null" in (one.kind, other.kind):
        return one.kind == other.kind or one.kind in _NULLABLE or other.kind in _NULLABLE
    if one.kind != other.kind or one.name != other.name or len(one.params) != len(other.params):
        return False
    return all(map(_are_compatible, one.params, other.params))


def _format_type(kind: Type) -> str:
    name = kind.name or _NAMES.get(kind.kind, kind.kind)
    return f"{name}({', '.join(map(_format_type, kind.params))})" if kind.params else name


def _positions(tree: Tree) -> dict[int, int]:
    """Where expressions begin, by their ids: characters from the start."""
    return {one.number(1): one.number(2) for one in (read(raw) for raw in read(tree.source_info).raws(4))}


def _format_error(source: str, position: int, reason: str) -> str:
    start = source.rfind("\n", 0, position) + 1
    line, column = source.count("\n", 0, position) + 1, position - start
    text = source[start:].partition("\n")[0]
    return f"ERROR: <input>:{line}:{column + 1}: {reason}\n | {text}\n | {'.' * column}^"


# Optional values in places where the library would end the process over them, found before an expression runs. It
# cannot make Python values of maps with optional values; so these must not come about, neither in the open nor behind
# the type dyn. Upstream takes such expressions; what they would be good for is hard to say.

_OPTIONAL_PRODUCERS = ("_?._", "_[?_]", "first", "last", "or")
"""Functions that may make optional values even where the checker is not sure of it."""
_OPTIONAL_PROPAGATORS = ("_[_]", "_?._", "_[?_]")
"""Operators whose first argument is what a method is called on."""


def reject_hidden_optionals(tree: Tree) -> None:
    """Raises CompileError where an optional value may get into a map, or where nobody knows that it is one."""
    for expr in walk(tree.root):
        if any(_hides_optional(tree, expr)):
            raise CompileError("optional values in maps, in lists of other values or of unknown type are not supported")


def _hides_optional(tree: Tree, expr: Expr) -> Iterator[bool]:
    """Whether an expression puts optional values where they must not be, part by part."""
    if isinstance(expr, StructExpr):
        yield from _holds_optional(tree, ((entry.value, entry.optional) for entry in expr.entries))
    elif isinstance(expr, ListExpr) and not _has_optional(tree.type_of(expr)):
        yield from _holds_optional(tree, ((item, index in expr.optional) for index, item in enumerate(expr.elements)))
    elif isinstance(expr, Call) and _may_contain_optional(tree.type_of(expr)):
        typed = _has_optional(tree.type_of(expr))
        for arg in expr.args[1:] if expr.function in _OPTIONAL_PROPAGATORS else expr.args:
            open_place = typed or expr.function not in ("dyn", "_?_:_")
            yield _is_hidden(tree, arg) or (not open_place and _may_be_optional(tree, arg))


def _holds_optional(tree: Tree, values: Iterable[tuple[Expr, bool]]) -> Iterator[bool]:
    """Whether elements are optional; of those written `?x`, whether what is in them is."""
    for value, optional in values:
        yield any(map(_has_optional, tree.type_of(value).params)) if optional else _may_be_optional(tree, value)


def _is_hidden(tree: Tree, expr: Expr) -> bool:
    return not _has_optional(tree.type_of(expr)) and _may_be_optional(tree, expr)


def _may_be_optional(tree: Tree, expr: Expr) -> bool:
    if _has_optional(tree.type_of(expr)):
        return True
    if isinstance(expr, Select):
        return not expr.test_only and _may_be_optional(tree, expr.operand)
    if not _may_contain_optional(tree.type_of(expr)):
        return False
    if isinstance(expr, Comprehension):  # optMap is one, too
        return any(_may_be_optional(tree, part) for part in (expr.accu_init, expr.loop_step, expr.result))
    if not isinstance(expr, Call):
        return False
    if expr.function in _OPTIONAL_PRODUCERS:
        return True
    if expr.function == "orValue":
        return any(_may_be_optional(tree, arg) for arg in expr.args)
    return expr.function == "_[_]" and _may_be_optional(tree, expr.args[0])


def _may_contain_optional(kind: Type) -> bool:
    """Whether a value of a type can be optional, or have optional ones in it."""
    return (
        kind.kind in ("dyn", "type_param")
        or kind.name == "optional_type"
        or any(map(_may_contain_optional, kind.params))
    )


def _has_optional(kind: Type) -> bool:
    return kind.name == "optional_type" or any(map(_has_optional, kind.params))
