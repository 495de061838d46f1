"""Support the CEL literals of mutating policies, such as `Object.spec{replicas: 3}` and `JSONPatch{op: "add"}`.

The type checker needs each type's fields in advance, so they are inferred from the source. It cannot nest types, so
`Object.spec` is checked as `Object_spec`. For evaluation, each literal becomes a map that is tagged with its type.
"""

import re
from typing import Any, NamedTuple

from kube32_sim.apis.cel.types import DYN, STRING, CelType, build_object_type

TYPE_KEY = "\x00type"  # map key that holds a literal's type name
OBJECT = "Object"
JSON_PATCH = "JSONPatch"
JSON_PATCH_TYPE = build_object_type(JSON_PATCH, {"op": STRING, "path": STRING, "from": STRING, "value": DYN})

_TOKEN = re.compile(
    r"""
    (?P<skip>\s+|//[^\n]*)
    |(?P<string>[rRbB]{0,2}(?:\"{3}(?:\\.|[^\\])*?\"{3}|'{3}(?:\\.|[^\\])*?'{3}|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'))
    |(?P<literal>(?:Object(?:\s*\.\s*[_a-zA-Z]\w*)*|JSONPatch)(?=\s*\{))
    |(?P<name>[_a-zA-Z]\w*|\d[\w.]*)
    |(?P<mark>.)
    """,
    re.VERBOSE | re.DOTALL,
)
_OPENING = "([{"
_CLOSING = ")]}"


class RewrittenSource(NamedTuple):
    """An expression with its literals rewritten.

    Attributes:
        checked: Source for type checking, with the same length as the original.
        evaluated: Source for evaluation.
        types: The literals' types, by their names in `checked`.
        names: The original spelling of each of those names.
    """

    checked: str
    evaluated: str
    types: dict[str, CelType]
    names: dict[str, str]


class _OpenBracket:
    """The scanner's state for one bracket that has not been closed yet.

    Attributes:
        type: Type name of the literal that the bracket opens, or "" for any other bracket.
        optional: Whether the literal's most recent field is marked optional with `?`.
    """

    __slots__ = ("optional", "type", "wrapped")

    def __init__(self, kind: str) -> None:
        self.type = kind
        self.optional = False
        self.wrapped = False  # inside `dyn(...)`, which lets a map's values have different types


class _LiteralScanner:
    """Single-pass scanner that rewrites an expression's literals and collects their fields."""

    def __init__(self) -> None:
        self.checked: list[str] = []
        self.evaluated: list[str] = []
        self.fields: dict[str, dict[str, CelType]] = {}
        self.names: dict[str, str] = {}
        self.stack = [_OpenBracket("")]
        self.previous = ""
        self.expects_field = False

    def scan(self, source: str) -> None:
        pending = ""
        for match in _TOKEN.finditer(source):
            kind = match.lastgroup
            text = match.group()
            if kind == "literal" and self.previous != ".":
                pending = self._scan_literal(text)
            elif kind == "mark":
                self._scan_punctuation(text, pending)
                pending = ""
            elif kind == "name" and self.expects_field:
                self._scan_field(text)
            else:
                self._copy(text)
            if kind != "skip":
                self.expects_field = bool(self.stack[-1].type) and (
                    text in "{," or (self.expects_field and text == "?")
                )
                self.previous = text

    def _copy(self, text: str) -> None:
        self.checked.append(text)
        self.evaluated.append(text)

    def _scan_literal(self, text: str) -> str:
        """Register a literal's type and return its name for type checking, such as `Object_spec`."""
        flat = re.sub(r"\s", "", text.replace(".", "_"))
        self.names[flat] = re.sub(r"\s", "", text)
        self.fields.setdefault(flat, {})
        self.checked.append(flat.ljust(len(text)))
        return flat

    def _scan_punctuation(self, text: str, pending: str) -> None:
        frame = self.stack[-1]
        if frame.wrapped and text in ",)]}":
            self.evaluated.append(")")
            frame.wrapped = False
        self._copy(text)
        if text in _OPENING:
            self.stack.append(_OpenBracket(pending))
            if pending:
                self.evaluated.append(f'"\\u0000type": dyn("{self.names[pending]}"), ')
        elif text in _CLOSING and len(self.stack) > 1:
            self.stack.pop()
        elif frame.type and text == ":" and not frame.wrapped and not frame.optional:
            self.evaluated.append("dyn(")
            frame.wrapped = True

    def _scan_field(self, text: str) -> None:
        frame = self.stack[-1]
        frame.optional = self.previous == "?"
        self.checked.append(text)
        self.evaluated.append(f'"{text}"')
        self.fields[frame.type].setdefault(text, DYN)


def rewrite_literals(source: str) -> RewrittenSource:
    """Rewrite an expression's literals for type checking and evaluation. Invalid CEL remains invalid."""
    scanner = _LiteralScanner()
    scanner.scan(source)
    types = {name: build_object_type(name, fields) for name, fields in scanner.fields.items() if name != JSON_PATCH}
    if JSON_PATCH in scanner.fields:
        types[JSON_PATCH] = JSON_PATCH_TYPE
    return RewrittenSource("".join(scanner.checked), "".join(scanner.evaluated), types, scanner.names)


def restore_type_names(text: str, literals: RewrittenSource) -> str:
    """Restore the original type names in a type checker message."""
    for flat, name in literals.names.items():
        text = re.sub(rf"\b{flat}\b", name, text)
    return text


def strip_type_tags(value: Any) -> Any:
    """Recursively remove the type tags from an evaluated value."""
    if isinstance(value, dict):
        return {name: strip_type_tags(item) for name, item in value.items() if name != TYPE_KEY}
    return [strip_type_tags(item) for item in value] if isinstance(value, list) else value


def validate_type_names(value: Any) -> list[str]:
    """Return upstream's error message for each literal whose type name does not match its field path."""
    type_name = value.get(TYPE_KEY) if isinstance(value, dict) else None
    return _validate_type_names(value, type_name) if type_name is not None else []


def _validate_type_names(value: Any, path: str) -> list[str]:
    if isinstance(value, list):
        return [error for item in value for error in _validate_type_names(item, path)]
    if not isinstance(value, dict):
        return []
    errors = []
    type_name = value.get(TYPE_KEY)
    if type_name is not None and type_name != path:
        detail = "which matches field name path from root Object type"
        errors.append(f'unexpected type name "{type_name}", expected "{path}", {detail}')
    for name, item in value.items():
        if name != TYPE_KEY:
            errors += _validate_type_names(item, path if type_name is None else f"{path}.{name}")
    return errors
