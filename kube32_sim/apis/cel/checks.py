"""Static checks of CEL expressions beyond typing: invalid literals and unsupported optional values."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator

from kube32_sim.apimachinery.serializer.protobuf.wire import read
from kube32_sim.apis.cel.messages import CompileError
from kube32_sim.apis.cel.tree import Call, Comprehension, Constant, Expr, ListExpr, Select, StructExpr, Tree, Type, walk

_NEEDS_CHECK_RE = re.compile(r"[\[{?]|\b(?:matches|duration|timestamp|optional|dyn)\b")
_NULLABLE_KINDS = ("message", "timestamp", "duration", "opaque", "any")
_TYPE_NAMES = {"timestamp": "google.protobuf.Timestamp", "duration": "google.protobuf.Duration", "null": "null_type"}


def needs_literal_check(source: str) -> bool:
    """Return whether a CEL expression may contain literals or optional values that need static checks."""
    return _NEEDS_CHECK_RE.search(source) is not None


def check_literals(tree: Tree, source: str, literal_error: Callable[[str, str], str]) -> None:
    """Raise `CompileError` for mixed-type lists and maps and for invalid string literals.

    `literal_error(function, text)` returns the reason why `duration`, `timestamp` or `matches` rejects the text, or ""
    if it is valid.
    """
    errors = [*_find_mixed_types(tree), *_find_invalid_literals(tree, literal_error)]
    if errors:
        positions = _decode_positions(tree)
        raise CompileError("\n".join(_format_error(source, positions.get(id_, 0), reason) for id_, reason in errors))


def _find_invalid_literals(tree: Tree, literal_error: Callable[[str, str], str]) -> Iterator[tuple[int, str]]:
    for expr in walk(tree.root):
        if isinstance(expr, Call) and expr.function in ("duration", "timestamp", "matches"):
            text = expr.args[-1] if expr.args else None
            if not isinstance(text, Constant) or not isinstance(text.value, str):
                continue
            if literal_error(expr.function, text.value):
                yield text.id, f"invalid {expr.function} argument"


def _find_mixed_types(tree: Tree) -> Iterator[tuple[int, str]]:
    """Yield (expression ID, message) for type mismatches in list and map literals.

    Only the first mismatch among each literal's elements, keys or values is reported.
    """
    for expr in walk(tree.root):
        if isinstance(expr, ListExpr):
            plain = (item for index, item in enumerate(expr.elements) if index not in expr.optional)
            yield from _find_mismatches(tree, plain)
        elif isinstance(expr, StructExpr) and not expr.message:
            yield from _find_mismatches(tree, (entry.key for entry in expr.entries if not isinstance(entry.key, str)))
            yield from _find_mismatches(tree, (entry.value for entry in expr.entries if not entry.optional))


def _find_mismatches(tree: Tree, elements: Iterable[Expr]) -> Iterator[tuple[int, str]]:
    expected: Type | None = None
    for element in elements:
        kind = tree.type_of(element)
        if expected is not None and not _are_compatible(expected, kind):
            yield element.id, f"expected type '{_format_type(expected)}' but found '{_format_type(kind)}'"
            return
        expected = kind if expected is None or expected.kind == "null" else expected


def _are_compatible(left: Type, right: Type) -> bool:
    if "dyn" in (left.kind, right.kind) or "type_param" in (left.kind, right.kind):
        return True
    if "null" in (left.kind, right.kind):
        return left.kind == right.kind or left.kind in _NULLABLE_KINDS or right.kind in _NULLABLE_KINDS
    if left.kind != right.kind or left.name != right.name or len(left.params) != len(right.params):
        return False
    return all(map(_are_compatible, left.params, right.params))


def _format_type(kind: Type) -> str:
    name = kind.name or _TYPE_NAMES.get(kind.kind, kind.kind)
    return f"{name}({', '.join(map(_format_type, kind.params))})" if kind.params else name


def _decode_positions(tree: Tree) -> dict[int, int]:
    """Return the character offset of each expression, by expression ID."""
    return {entry.number(1): entry.number(2) for entry in (read(raw) for raw in read(tree.source_info).raws(4))}


def _format_error(source: str, position: int, reason: str) -> str:
    start = source.rfind("\n", 0, position) + 1
    line, column = source.count("\n", 0, position) + 1, position - start
    text = source[start:].partition("\n")[0]
    return f"ERROR: <input>:{line}:{column + 1}: {reason}\n | {text}\n | {'.' * column}^"


_OPTIONAL_PRODUCERS = ("_?._", "_[?_]", "first", "last", "or")
"""Functions that may return an optional value even if the type checker does not infer one."""
_OPTIONAL_PROPAGATORS = ("_[_]", "_?._", "_[?_]")  # Their first argument is a receiver and may be optional.


def reject_hidden_optionals(tree: Tree) -> None:
    """Raise `CompileError` if an optional value could end up in a map or behind the type `dyn`.

    Kubernetes accepts such expressions, but the CEL library aborts the process when it converts a map with optional
    values to Python.
    """
    for expr in walk(tree.root):
        if any(_hides_optional(tree, expr)):
            raise CompileError("optional values in maps, in lists of other values or of unknown type are not supported")


def _hides_optional(tree: Tree, expr: Expr) -> Iterator[bool]:
    """Yield for each operand whether it is an optional value in an unsupported position."""
    if isinstance(expr, StructExpr):
        yield from _holds_optional(tree, ((entry.value, entry.optional) for entry in expr.entries))
    elif isinstance(expr, ListExpr) and not _has_optional(tree.type_of(expr)):
        yield from _holds_optional(tree, ((item, index in expr.optional) for index, item in enumerate(expr.elements)))
    elif isinstance(expr, Call) and _may_contain_optional(tree.type_of(expr)):
        typed = _has_optional(tree.type_of(expr))
        for arg in expr.args[1:] if expr.function in _OPTIONAL_PROPAGATORS else expr.args:
            allows_optional = typed or expr.function not in ("dyn", "_?_:_")
            yield _is_hidden(tree, arg) or (not allows_optional and _may_be_optional(tree, arg))


def _holds_optional(tree: Tree, values: Iterable[tuple[Expr, bool]]) -> Iterator[bool]:
    """Yield, for each element of a list or map literal, whether it may hold a CEL optional value.

    For an element written as `?x`, the unwrapped value is checked.
    """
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
    if isinstance(expr, Comprehension):  # includes optMap
        return any(_may_be_optional(tree, part) for part in (expr.accu_init, expr.loop_step, expr.result))
    if not isinstance(expr, Call):
        return False
    if expr.function in _OPTIONAL_PRODUCERS:
        return True
    if expr.function == "orValue":
        return any(_may_be_optional(tree, arg) for arg in expr.args)
    return expr.function == "_[_]" and _may_be_optional(tree, expr.args[0])


def _may_contain_optional(kind: Type) -> bool:
    return (
        kind.kind in ("dyn", "type_param")
        or kind.name == "optional_type"
        or any(map(_may_contain_optional, kind.params))
    )


def _has_optional(kind: Type) -> bool:
    return kind.name == "optional_type" or any(map(_has_optional, kind.params))
