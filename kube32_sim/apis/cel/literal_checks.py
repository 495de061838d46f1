"""Check the literals of CEL expressions, which the type checker does not validate."""

import re
from collections.abc import Callable, Iterable, Iterator

from kube32_sim.apis.apiextensions.structural.patterns import PatternError, PatternLimitError, compile_matcher
from kube32_sim.apis.cel.functions.times import parse_duration, parse_timestamp
from kube32_sim.apis.cel.messages import CompileError, InstantiationError
from kube32_sim.apis.cel.tree import Call, CheckedType, Constant, Expr, ListExpr, StructExpr, SyntaxTree, walk
from kube32_sim.apis.cel.tree_messages import parse_message

_NEEDS_CHECK_RE = re.compile(r"[\[{]|\b(?:matches|find|findAll|duration|timestamp)\b")
_STRING_COMMENT_OR_BACKTICK_RE = re.compile(
    r"""[rR]("{3}|'{3}|"|').*?\1|("{3}|'{3}|"|')(?:\\.|[^\\])*?\2|//[^\n]*|`""", re.DOTALL
)
_PARSERS: dict[str, Callable[[str], object]] = {
    "duration": parse_duration,
    "timestamp": parse_timestamp,
    "matches": compile_matcher,
}
_NULLABLE_KINDS = ("message", "timestamp", "duration", "opaque", "any")
_TYPE_NAMES = {"timestamp": "google.protobuf.Timestamp", "duration": "google.protobuf.Duration", "null": "null_type"}


def needs_literal_check(source: str) -> bool:
    """Return whether a CEL expression may contain literals that need static checks."""
    return _NEEDS_CHECK_RE.search(source) is not None


def check_no_quoted_fields(source: str) -> None:
    """Raise `CompileError` if an otherwise valid expression has a field name in backticks, which Kubernetes forbids."""
    if "`" not in source:
        return
    for token in _STRING_COMMENT_OR_BACKTICK_RE.finditer(source):
        if token[0] == "`":
            raise CompileError(_format_error(source, token.start(), "unsupported syntax: '`'"))


def check_literals(tree: SyntaxTree, source: str) -> None:
    """Raise `CompileError` for a mixed-type list or map literal, or an invalid duration, timestamp or regex literal."""
    errors = [*_find_mixed_types(tree), *_find_invalid_literals(tree)]
    if errors:
        positions = _decode_positions(tree)
        raise CompileError("\n".join(_format_error(source, positions.get(id_, 0), reason) for id_, reason in errors))
    for pattern in _find_search_patterns(tree):
        try:
            compile_matcher(pattern)
        except PatternError as error:
            raise InstantiationError(str(error)) from None


def _find_search_patterns(tree: SyntaxTree) -> Iterator[str]:
    """Yield the constant patterns that are passed to `find` and `findAll`."""
    for expr in walk(tree.root):
        match expr:
            case Call(function="find" | "findAll", args=[Constant(value=str(pattern)), *_]):
                yield pattern


def _find_invalid_literals(tree: SyntaxTree) -> Iterator[tuple[int, str]]:
    for expr in walk(tree.root):
        if isinstance(expr, Call) and expr.function in _PARSERS:
            text = expr.args[-1] if expr.args else None
            if not isinstance(text, Constant) or not isinstance(text.value, str):
                continue
            try:
                _PARSERS[expr.function](text.value)
            except PatternLimitError as error:  # cel-go gives no reason, but it would accept this pattern.
                yield text.id, f"invalid {expr.function} argument: {error}"
            except ValueError:
                yield text.id, f"invalid {expr.function} argument"


def _find_mixed_types(tree: SyntaxTree) -> Iterator[tuple[int, str]]:
    """Yield (expression ID, message) for type mismatches in list and map literals.

    Only the first mismatch among each literal's elements, keys or values is reported. Arguments of `format` are exempt.
    """
    calls = (expr for expr in walk(tree.root) if isinstance(expr, Call) and expr.function == "format")
    exempt = {expr.id for call in calls for expr in walk(call)}
    for expr in walk(tree.root):
        if expr.id in exempt:
            continue
        if isinstance(expr, ListExpr):
            plain = (item for index, item in enumerate(expr.elements) if index not in expr.optional)
            yield from _find_mismatches(tree, plain)
        elif isinstance(expr, StructExpr) and not expr.message:
            yield from _find_mismatches(tree, (entry.key for entry in expr.entries if not isinstance(entry.key, str)))
            yield from _find_mismatches(tree, (entry.value for entry in expr.entries if not entry.optional))


def _find_mismatches(tree: SyntaxTree, elements: Iterable[Expr]) -> Iterator[tuple[int, str]]:
    expected: CheckedType | None = None
    for element in elements:
        kind = tree.get_type(element)
        if expected is not None and not _are_compatible(expected, kind):
            yield element.id, f"expected type '{_format_type(expected)}' but found '{_format_type(kind)}'"
            return
        expected = kind if expected is None or expected.kind == "null" else expected


def _are_compatible(left: CheckedType, right: CheckedType) -> bool:
    if "dyn" in (left.kind, right.kind) or "type_param" in (left.kind, right.kind):
        return True
    if "null" in (left.kind, right.kind):
        return left.kind == right.kind or left.kind in _NULLABLE_KINDS or right.kind in _NULLABLE_KINDS
    if left.kind != right.kind or left.name != right.name or len(left.params) != len(right.params):
        return False
    return all(map(_are_compatible, left.params, right.params))


def _format_type(kind: CheckedType) -> str:
    name = kind.name or _TYPE_NAMES.get(kind.kind, kind.kind)
    return f"{name}({', '.join(map(_format_type, kind.params))})" if kind.params else name


def _decode_positions(tree: SyntaxTree) -> dict[int, int]:
    """Return the character offset of each expression, by expression ID."""
    return {entry.id: entry.offset for entry in parse_message("SourceInfo", tree.source_info).positions}


def _format_error(source: str, position: int, reason: str) -> str:
    start = source.rfind("\n", 0, position) + 1
    line = source.count("\n", 0, position) + 1
    column = position - start
    text = source[start:].partition("\n")[0]
    return f"ERROR: <input>:{line}:{column + 1}: {reason}\n | {text}\n | {'.' * column}^"
